//! Makes the text of a system file from a compose file.
//!
//! Plans contain this text, so they do not need the compose file. Each key stands on a line of its own,
//! and an error in that line is reported at the place from which the key came.

use std::{collections::BTreeMap, path::Path};

use compose::{Condition, EXTENSION, Node, Place, Project, Service, Source, Value};
use harness::{
    cli::{called::word, output::hint},
    plan::{Context, Spot, Vocabulary, field::quoted, read_file},
};
use images::{Image, Store};

use super::{SystemError, SystemFile, container::NUMBER, error::explained, images::TEMPLATES, secrets};

/// Bind mounts of these paths pass on settings of this host, and a run must not depend on those.
const OF_THE_COMPUTER: [&str; 3] = ["/etc/localtime", "/etc/timezone", "/dev/shm"];

type Table = BTreeMap<String, Node>;

/// Whether a path is that of a compose file.
pub fn is_named(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("yaml") || ending.eq_ignore_ascii_case("yml"))
}

/// The system of a compose file in `folder`.
pub fn of_compose_file(path: &Path, folder: &Path) -> Result<SystemFile, SystemError> {
    translate(path, folder, Path::new(""), None)
}

/// The system of a system file with the key `compose`. `None` if it has no such key.
pub fn of_system_file(path: &Path, text: &str, folder: &Path) -> Option<Result<SystemFile, SystemError>> {
    let read = |file: &harness::plan::Fields<'_, '_>| {
        let Some(name) = file.optional::<String>("compose")? else { return Ok(None) };
        let own = file
            .spots()
            .filter(|(_, spot)| spot.key != "compose")
            .map(|(_, spot)| (spot.key.to_owned(), of_toml(&spot, path)));
        Ok(Some((name, Node::new(Place::new(path, 1, 1), Value::Map(own.collect())))))
    };
    let (name, own) = read_file(text, "the system file", &Vocabulary::default(), read).ok()??;
    Some(translate(&folder.join(&name), folder, Path::new(&name).parent().unwrap_or(Path::new("")), Some(own)))
}

fn of_toml(spot: &Spot<'_, '_>, path: &Path) -> Node {
    let Context { text, .. } = spot.context;
    let place = harness::plan::Place::of(text, spot.value.span().start);
    let value = match (spot.text(""), spot.items(""), spot.fields("")) {
        (Ok(text), ..) => Value::Text(text.to_owned()),
        (_, Ok(items), _) => Value::List(items.map(|item| of_toml(&item, path)).collect()),
        (.., Ok(fields)) => {
            Value::Map(fields.spots().map(|(_, spot)| (spot.key.to_owned(), of_toml(&spot, path))).collect())
        }
        _ => Value::Literal(text[spot.value.span()].to_owned()),
    };
    Node::new(Place::new(path, place.line, place.column), value)
}

/// Translates a compose file into a system. `inner` leads from the directory of the system to that of the compose file.
/// The keys of `own` override all others.
fn translate(path: &Path, folder: &Path, inner: &Path, own: Option<Node>) -> Result<SystemFile, SystemError> {
    let environment = secrets::environment();
    let mut project = compose::read(path, &environment)?;
    // Mistakes in the file come before missing images, which take long to get.
    parse(&tables(&project, inner, own.as_ref()), folder)?;
    let mut hidden = compose::read_with_references(path, &environment, folder)?;
    for (service, hidden) in project.services.iter_mut().zip(&mut hidden.services) {
        service.image = older_name(service, &project.name, folder).unwrap_or(service.image.clone());
        hidden.image.clone_from(&service.image);
    }
    let mut file = tables(&project, inner, own.as_ref());
    let mut exposed = Vec::new();
    let services: Vec<&Service> = project.services.iter().filter(|service| service.replicas > 0).collect();
    let images = find_images(&services, &file, (path, folder))?;
    hide(&mut file, &tables(&hidden, inner, own.as_ref()), folder, &mut exposed);
    let mut whole = Node::new(file.place.clone(), Value::Map(defaults(&project, &images, &file)));
    merge(&mut whole, &file);
    give_hints(path, &project, &exposed);
    parse(&whole, folder)
}

/// The tables of the system file that a project has by itself.
fn tables(project: &Project, inner: &Path, own: Option<&Node>) -> Node {
    let mut nodes = Table::new();
    for service in project.services.iter().filter(|service| service.replicas > 0) {
        let mut node = Node::new(service.written.place.clone(), Value::Map(node(service, project, inner)));
        service.extension().into_iter().for_each(|more| merge(&mut node, more));
        nodes.insert(service.name.clone(), node);
    }
    let top = Place::new(&project.services[0].written.place.file, 1, 1);
    let mut file = Node::new(top.clone(), Value::Map([("node".to_owned(), Node::new(top, Value::Map(nodes)))].into()));
    project.extension.iter().chain(own).for_each(|more| merge(&mut file, more));
    file
}

/// Replaces each value of `node` with that of `hidden`, which has references to variables, if the references give the
/// same value. `exposed` gets the places of the other values, such as a command in which one variable has several
/// arguments.
fn hide(node: &mut Node, hidden: &Node, folder: &Path, exposed: &mut Vec<Place>) {
    if let (Value::Map(table), Value::Map(others)) = (&mut node.value, &hidden.value) {
        for (key, node) in table {
            match others.get(key) {
                Some(hidden) => hide(node, hidden, folder, exposed),
                None => exposed.push(node.place.clone()),
            }
        }
    } else if secrets::with_values(&inline(hidden), folder).is_ok_and(|text| text == inline(node)) {
        node.clone_from(hidden);
    } else {
        exposed.push(node.place.clone());
    }
}

fn give_hints(path: &Path, project: &Project, exposed: &[Place]) {
    let mounts = project.services.iter().flat_map(|service| &service.mounts);
    let passed_on = mounts.filter(|mount| OF_THE_COMPUTER.contains(&&mount.target[..]));
    let mut ignored = project.ignored.clone();
    ignored.extend(passed_on.map(|mount| format!("the mount {}", mount.target)));
    for (what, all) in [("these keys have no effect", &ignored), ("these variables are not set", &project.unset)] {
        if !all.is_empty() {
            hint(&format!("{}: {what}: {}", path.display(), Vec::from_iter(all.clone()).join(", ")));
        }
    }
    for file in &project.overrides {
        let name = word(Path::new(path.file_name().unwrap_or_default()));
        hint(&format!("{} changes {}; COMPOSE_FILE={name} leaves it out", file.display(), path.display()));
    }
    for place in exposed {
        let problem = "plans contain the values of these variables; let each stand for one argument or one value";
        hint(&place.error(problem).to_string());
    }
}

/// The name that Compose 1 gives to the image of a service, if only that exists.
fn older_name(service: &Service, project: &str, folder: &Path) -> Option<String> {
    let store = Store::of_user();
    let older = format!("{project}_{}", service.name);
    let is_missing = || matches!(store.find(&service.image, folder), Err(images::Error::Missing { .. }));
    (service.written.get("image").is_none() && is_missing() && store.find(&older, folder).is_ok()).then_some(older)
}

/// The image of each service. The error names all that are missing.
fn find_images<'a>(
    services: &[&'a Service],
    file: &Node,
    (path, folder): (&Path, &Path),
) -> Result<Vec<(&'a Service, Image)>, SystemError> {
    let store = Store::of_user();
    let mut found = BTreeMap::new();
    let mut errors = Vec::new();
    let mut all = Vec::new();
    for service in services {
        let written = file.get("node").and_then(|nodes| nodes.get(&service.name)?.get("image"));
        let Some(Node { value: Value::Text(name), place, .. }) = written else { continue };
        let find = || match file.get("images").and_then(|images| images.get(name)) {
            Some(Node { value: Value::Text(digest), .. }) => store.pinned(name, folder, digest),
            _ => store.find(name, folder),
        };
        let image = found.entry(name).or_insert_with(|| {
            let build = service.is_built.then(|| format!("docker compose --file {} build", word(path)));
            find().map_err(|error| errors.push(place.error(explained(&error, build)))).ok()
        });
        all.extend(image.clone().map(|image| (*service, image)));
    }
    if errors.is_empty() { Ok(all) } else { Err(SystemError::Compose(errors)) }
}

/// The keys that follow from the images and from the other services. `file` has the keys that the user wrote.
fn defaults(project: &Project, images: &[(&Service, Image)], file: &Node) -> Table {
    let is_job = |service: &Service| {
        project.services.iter().any(|other| other.depends_on.get(&service.name) == Some(&Condition::Completed))
    };
    let has_templates = |(service, image): &(&Service, Image)| {
        let is_near =
            |path: &Path| path.starts_with(TEMPLATES) || Path::new(TEMPLATES).starts_with(path) && path != "/opt";
        let place = image.tree.resolve(TEMPLATES).unwrap_or_else(|| TEMPLATES.to_owned());
        let is_linked = place != TEMPLATES && service.mounts.iter().any(|mount| mount.target == place);
        image.tree.get(TEMPLATES).or(image.tree.get(&place)).is_some()
            || is_linked
            || service.mounts.iter().any(|mount| is_near(Path::new(&mount.target)))
    };
    let has_plain_server = images.iter().any(|own| !is_job(own.0) && !has_templates(own));
    let mut nodes = Table::new();
    for own @ (service, image) in images {
        let at = |value| Node::new(service.written.place.clone(), value);
        let mut node = Table::new();
        let test = image.config.healthcheck.as_ref().and_then(|check| check.test.as_deref()?.split_first());
        if let Some((kind, rest)) = test.filter(|(kind, _)| service.healthcheck.is_none() && *kind != "NONE") {
            let shell = ["/bin/sh", "-c"].map(str::to_owned).into_iter().filter(|_| kind == "CMD-SHELL");
            node.insert("ready".to_owned(), at(list(&service.written.place, shell.chain(rest.iter().cloned()))));
        }
        // Workloads that were written for Antithesis keep their state in files that they do not sync.
        if is_job(service) || has_templates(own) && has_plain_server {
            node.insert("keep-up".to_owned(), at(Value::Literal("true".to_owned())));
            // A default under the other name would conflict with the user's key.
            if file.get("node").and_then(|nodes| nodes.get(&service.name)?.get("stores")).is_none() {
                node.insert("holds".to_owned(), at(Value::Text("nothing".to_owned())));
            }
        }
        nodes.insert(service.name.clone(), at(Value::Map(node)));
    }
    images
        .first()
        .map(|(first, _)| ("node".to_owned(), Node::new(first.written.place.clone(), Value::Map(nodes))))
        .into_iter()
        .collect()
}

/// The keys of the node of a service.
fn node(service: &Service, project: &Project, inner: &Path) -> Table {
    let text = |text: &String| Value::Text(text.clone());
    let texts = |key: &str, all: &Vec<String>| list(service.place(key), all.iter().cloned());
    let table = |key: &str, all: Vec<(&String, String)>| {
        let entry = |(name, value): (&String, String)| {
            (name.clone(), Node::new(service.place(key).clone(), Value::Text(value)))
        };
        (!all.is_empty()).then(|| Value::Map(all.into_iter().map(entry).collect()))
    };
    let state = |condition: &Condition| match condition {
        Condition::Healthy => "ready".to_owned(),
        Condition::Completed => "done".to_owned(),
        _ => "started".to_owned(),
    };
    let restart = service.restart.as_deref().map(|policy| match policy {
        "no" => "never",
        "on-failure" => "on-failure",
        _ => "always",
    });
    let has_many = service.replicas > 1;
    let aliases: Vec<String> = service.aliases.iter().chain(has_many.then_some(&service.name)).cloned().collect();
    let aliases = [aliases, container_name(service, project).into_iter().collect()].concat();
    let mounts = service.mounts.iter().filter(|mount| !OF_THE_COMPUTER.contains(&&mount.target[..]));
    let mounts: Vec<Node> = mounts.map(|own| mount(own, inner)).collect();
    let some = |key: &str, all: &Vec<String>| (!all.is_empty()).then(|| texts(key, all));
    let keys = [
        ("image", "image", Some(text(&service.image))),
        ("count", "deploy", has_many.then(|| Value::Literal(service.replicas.to_string()))),
        ("entrypoint", "entrypoint", service.entrypoint.as_ref().map(|all| texts("entrypoint", all))),
        ("command", "command", service.command.as_ref().map(|all| texts("command", all))),
        ("ready", "healthcheck", service.healthcheck.as_ref().and_then(|all| some("healthcheck", all))),
        (
            "literal-env",
            "environment",
            table("environment", service.environment.iter().map(|(name, value)| (name, value.clone())).collect()),
        ),
        (
            "after",
            "depends_on",
            table("depends_on", service.depends_on.iter().map(|(name, own)| (name, state(own))).collect()),
        ),
        ("user", "user", service.user.as_ref().map(text)),
        ("groups", "group_add", some("group_add", &service.groups)),
        ("folder", "working_dir", service.working_dir.as_ref().map(text)),
        ("restart", "restart", restart.map(|policy| Value::Text(policy.to_owned()))),
        ("stop-signal", "stop_signal", service.stop_signal.as_ref().map(text)),
        (
            "stop-grace",
            "stop_grace_period",
            service.stop_grace.map(|time| Value::Text(format!("{}ms", time.as_millis()))),
        ),
        ("stdin-open", "stdin_open", service.is_stdin_open.then(|| Value::Literal("true".to_owned()))),
        ("hostname", "hostname", service.hostname.as_ref().map(text)),
        ("aliases", "networks", some("networks", &aliases)),
        ("address", "networks", service.address.map(|address| Value::Text(address.to_string()))),
        ("mounts", "volumes", (!mounts.is_empty()).then_some(Value::List(mounts))),
    ];
    keys.into_iter()
        .filter_map(|(key, from, value)| Some((key.to_owned(), Node::new(service.place(from).clone(), value?))))
        .collect()
}

/// The name that Compose gives to the containers of a service. If the project has the name of its directory, they get
/// it only if the file mentions it, so that runs do not depend on the checkout.
fn container_name(service: &Service, project: &Project) -> Option<String> {
    let name = format!("{}-{}-", project.name, service.name);
    let mentions = |other: &Service| {
        let commands = [&other.entrypoint, &other.command, &other.healthcheck].into_iter().flatten().flatten();
        commands.chain(other.environment.values()).any(|text| text.contains(&name))
    };
    let is_used = project.is_named
        || project.services.iter().any(mentions)
        || project.extension.iter().any(|ours| inline(ours).contains(&name));
    (is_used && service.written.get("container_name").is_none()).then(|| format!("{name}{NUMBER}"))
}

fn mount(mount: &compose::Mount, inner: &Path) -> Node {
    let yes = || Value::Literal("true".to_owned());
    let source = match &mount.source {
        Source::Volume(name) => name.clone().map(|name| ("volume", Value::Text(name))),
        Source::Path(path) => Some(("path", Value::Text(inner.join(path).display().to_string()))),
        Source::Text(text) => Some(("text", Value::Text(text.clone()))),
        _ => Some(("memory", yes())),
    };
    let keys = source.into_iter().chain([("target", Value::Text(mount.target.clone()))]);
    let keys = keys.chain(mount.is_read_only.then(|| ("read-only", yes())));
    let keys = keys.chain(mount.mode.map(|mode| ("mode", Value::Literal(mode.to_string()))));
    let at = |value| Node::new(mount.place.clone(), value);
    at(Value::Map(keys.map(|(key, value)| (key.to_owned(), at(value))).collect()))
}

fn list(place: &Place, texts: impl Iterator<Item = String>) -> Value {
    Value::List(texts.map(|text| Node::new(place.clone(), Value::Text(text))).collect())
}

/// Adds the keys of `more` to a table. They replace those that it has, but further mounts are added.
fn merge(node: &mut Node, more: &Node) {
    let (Value::Map(table), Value::Map(others)) = (&mut node.value, &more.value) else { return node.clone_from(more) };
    for (key, other) in others {
        match (table.get_mut(key), &other.value) {
            (Some(Node { value: Value::List(mounts), .. }), Value::List(further)) if key == "mounts" => {
                mounts.extend(further.clone())
            }
            (Some(known), _) => merge(known, other),
            (None, _) => drop(table.insert(key.clone(), other.clone())),
        }
    }
}

/// Reads the text of a file, and reports an error at the place of its key.
fn parse(file: &Node, folder: &Path) -> Result<SystemFile, SystemError> {
    let mut lines = Vec::new();
    let wrong = |_| file.place.error(format!("`{EXTENSION}` must have lines of the form `key: value`"));
    write_table(file.map().map_err(wrong)?, "", &mut lines);
    let text: String = lines.iter().flat_map(|(line, _)| [line, "\n"]).collect();
    SystemFile::parse(text.trim_start(), &folder.to_string_lossy()).map_err(|error| {
        let skipped = lines.iter().take_while(|(line, _)| line.is_empty()).count();
        let place = lines.get(skipped + error.place.line - 1).map_or(&file.place, |(_, place)| place);
        place.error(error.problem.to_string()).into()
    })
}

/// Appends the keys of a table, and then the tables in it.
fn write_table<'a>(table: &'a Table, path: &str, lines: &mut Vec<(String, &'a Place)>) {
    for (key, node) in table {
        match &node.value {
            Value::Map(_) | Value::Null => {}
            Value::List(items) if items.iter().any(|item| matches!(item.value, Value::Map(_))) => {
                lines.push((format!("{} = [", name(key)), &node.place));
                lines.extend(items.iter().map(|item| (format!("  {},", inline(item)), &item.place)));
                lines.push(("]".to_owned(), &node.place));
            }
            _ => lines.push((format!("{} = {}", name(key), inline(node)), &node.place)),
        }
    }
    for (key, node) in table {
        let Value::Map(inner) = &node.value else { continue };
        let path = format!("{path}{}", name(key));
        if inner.is_empty() || inner.values().any(|node| !matches!(node.value, Value::Map(_))) {
            lines.extend([(String::new(), &node.place), (format!("[{path}]"), &node.place)]);
        }
        write_table(inner, &format!("{path}."), lines);
    }
}

fn inline(node: &Node) -> String {
    match &node.value {
        Value::Literal(text) => text.clone(),
        Value::Text(text) => quoted(text),
        Value::List(items) => format!("[{}]", items.iter().map(inline).collect::<Vec<_>>().join(", ")),
        Value::Map(map) => {
            let entries: Vec<String> =
                map.iter().map(|(key, node)| format!("{} = {}", name(key), inline(node))).collect();
            format!("{{ {} }}", entries.join(", "))
        }
        _ => quoted(""),
    }
}

fn name(key: &str) -> String {
    let is_bare = !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    if is_bare { key.to_owned() } else { quoted(key) }
}
