//! Merges a value from a later file into the earlier one. The tags `!reset` and `!override` discard the earlier value
//! instead.

use crate::{EXTENSION, Node, Value, forms, yaml::Tag};

/// Changes a value by a later one. `path` has the keys that lead to both.
pub fn merge<'a>(node: &mut Node, more: &'a Node, path: &mut Vec<&'a str>) {
    let of_service = if path.first() == Some(&"services") { path.get(2..).unwrap_or_default() } else { &[] };
    let form = match of_service {
        ["command" | "entrypoint"] | ["healthcheck", "test"] => return node.clone_from(more),
        ["environment" | "labels" | "extra_hosts" | "env_file" | "tmpfs"] => forms::as_list,
        ["depends_on"] => forms::as_dependencies,
        ["networks"] => forms::as_networks,
        _ => return merge_plainly(node, more, path),
    };
    let mut more = more.clone();
    form(node);
    form(&mut more);
    merge_plainly(node, &more, &mut Vec::new());
}

/// Joins two maps or two lists. Other values are replaced, and so are the lists of Reenact, which are often commands.
fn merge_plainly<'a>(node: &mut Node, more: &'a Node, path: &mut Vec<&'a str>) {
    match (&mut node.value, &more.value) {
        (_, Value::Null) => {}
        (Value::Map(own), Value::Map(others)) => {
            for (key, other) in others {
                path.push(key);
                match own.get_mut(key) {
                    Some(known) => merge(known, other, path),
                    None => drop(own.insert(key.clone(), other.clone())),
                }
                path.pop();
            }
        }
        (Value::List(items), _) if !path.contains(&EXTENSION) => {
            // Compose skips an item that the list has, even if another item with that name has followed it.
            let is_new = |item: &&Node| !items.iter().any(|known| are_equal(known, item));
            let new: Vec<Node> = more.items().unwrap_or_default().iter().filter(is_new).cloned().collect();
            items.extend(new);
        }
        _ => node.clone_from(more),
    }
}

fn are_equal(one: &Node, other: &Node) -> bool {
    match (&one.value, &other.value) {
        (Value::Null, Value::Null) => true,
        (Value::Text(one), Value::Text(other)) | (Value::Literal(one), Value::Literal(other)) => one == other,
        (Value::List(one), Value::List(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| are_equal(one, other))
        }
        (Value::Map(one), Value::Map(other)) => {
            one.keys().eq(other.keys()) && one.values().zip(other.values()).all(|(one, other)| are_equal(one, other))
        }
        _ => false,
    }
}

/// The paths at which a document has `!reset` or `!override`. Both remove the earlier value there.
#[derive(Default)]
pub struct Tags(Vec<Vec<String>>);

impl Tags {
    /// Finds the tags of a document, and removes its values with `!reset`.
    pub fn take(document: &mut Node) -> Self {
        let mut tags = Self::default();
        tags.take_below(document, Some(&[]));
        tags
    }

    /// There is no path within a list, because Compose removes no item of an earlier list.
    fn take_below(&mut self, node: &mut Node, path: Option<&[String]>) {
        match &mut node.value {
            // Compose looks for no tags within a tagged value, so a `!reset` there has no effect.
            _ if node.tag != Tag::None => {}
            Value::Map(map) => map.retain(|key, inner| {
                let path = path.map(|path| [path, std::slice::from_ref(key)].concat());
                self.take_below(inner, path.as_deref());
                self.0.extend(path.filter(|_| inner.tag != Tag::None));
                inner.tag != Tag::Reset
            }),
            Value::List(items) => items.retain_mut(|item| {
                self.take_below(item, None);
                item.tag != Tag::Reset
            }),
            _ => {}
        }
    }

    /// Removes the tagged keys within an earlier value, to which the keys `at` lead.
    pub fn clear(&self, earlier: &mut Node, at: &[&str]) {
        for path in self.0.iter().filter(|path| path.iter().take(at.len()).eq(at)) {
            let Some((last, way)) = path[at.len()..].split_last() else { continue };
            if let Some(map) = way.iter().try_fold(&mut *earlier, |node, key| node.get_mut(key)) {
                map.remove(last);
            }
        }
    }
}
