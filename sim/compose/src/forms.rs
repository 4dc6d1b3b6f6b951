//! Normalizes the service keys that can be written in several forms, such as a list or a map, to the form that Compose
//! uses internally.
//!
//! The form determines what a later file can change. For example, `!reset` removes a map entry, but not a list item.

use std::collections::BTreeMap;

use crate::{Map, Node, Value, mounts};

/// Gives a service the forms that it has after each document, and drops the items that later ones replace.
pub fn normalize(service: &mut Node) {
    if let Some(dependencies) = service.get_mut("depends_on") {
        as_dependencies(dependencies);
    }
    service.entries_mut("depends_on").for_each(|(_, dependency)| complete(dependency));
    if let Some(networks) = service.get_mut("networks") {
        as_networks(networks);
    }
    for key in ["env_file", "volumes"] {
        service.get_mut(key).filter(|node| node.text().is_ok()).into_iter().for_each(as_list);
    }
    service.items_mut("env_file").iter_mut().for_each(spell_out_file);
    // Compose compares targets as they are written, and once more without a `/` at their end.
    keep_last(service, "volumes", |item| mounts::target("volumes", item));
    service.items_mut("volumes").iter_mut().for_each(mounts::spell_out);
    keep_last(service, "environment", |item| Some(item.text().ok()?.split('=').next()?.to_owned()));
    keep_last(service, "env_file", |item| item.text_of("path").ok()?);
    for key in ["volumes", "secrets", "configs"] {
        keep_last(service, key, |item| mounts::target(key, item));
    }
}

/// Of the items with one name, the last one remains. It takes the position of the first.
fn keep_last(service: &mut Node, key: &str, name: impl Fn(&Node) -> Option<String>) {
    let Some(Node { value: Value::List(items), .. }) = service.get_mut(key) else { return };
    let mut positions = BTreeMap::new();
    for item in std::mem::take(items) {
        let position = name(&item).map_or(items.len(), |name| *positions.entry(name).or_insert(items.len()));
        match items.get_mut(position) {
            Some(known) => *known = item,
            None => items.push(item),
        }
    }
}

/// Gives an item of `env_file` the long form.
fn spell_out_file(item: &mut Node) {
    if !matches!(item.value, Value::Map(_)) {
        let path = std::mem::replace(&mut item.value, Value::Null);
        item.insert("path", path);
    }
    if item.get("required").is_none() {
        item.insert("required", Value::Literal("true".to_owned()));
    }
}

/// Makes a list of a single text, and one of `NAME=VALUE` and `NAME` of a map.
pub fn as_list(node: &mut Node) {
    let item = |(name, node): (&String, &Node)| match &node.value {
        Value::Null => Node::new(node.place.clone(), Value::Text(name.clone())),
        Value::Text(text) | Value::Literal(text) => {
            Node::new(node.place.clone(), Value::Text(format!("{name}={text}")))
        }
        _ => node.clone(),
    };
    node.value = Value::List(match &node.value {
        Value::List(_) | Value::Null => return,
        Value::Map(map) => map.iter().map(item).collect(),
        _ => vec![node.clone()],
    });
}

/// Makes a map of a list of services. Each gets the default options, so it replaces those of an earlier file.
pub fn as_dependencies(node: &mut Node) {
    as_map(node, complete);
}

/// Makes a map of a list of networks.
pub fn as_networks(node: &mut Node) {
    as_map(node, |_| {});
}

/// A value with a mistake stays as it is, so that its reader reports it.
fn as_map(node: &mut Node, fill: fn(&mut Node)) {
    let entry = |item: &Node| {
        let mut options = Node::new(item.place.clone(), Value::Null);
        fill(&mut options);
        Some((item.text().ok()?.to_owned(), options))
    };
    if let Some(map) = node.items().ok().and_then(|items| items.iter().map(entry).collect::<Option<Map>>()) {
        node.value = Value::Map(map);
    }
}

fn complete(dependency: &mut Node) {
    for (key, default) in [("condition", "service_started"), ("required", "true")] {
        if dependency.get(key).is_none() {
            dependency.insert(key, Value::Text(default.to_owned()));
        }
    }
}
