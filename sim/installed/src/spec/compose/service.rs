//! Translates the keys of one compose service into the keys of a `[node.NAME]` table.

use std::path::Path;

use compose::{Condition, Mount, Node, Place, Project, Service, Source, Value};

use super::{Table, toml_text};
use crate::spec::container::MACHINE_NUMBER_PLACEHOLDER;

/// Mount targets that compose files use to pass the host's settings into a container. A run must not depend on the
/// host, so such mounts are dropped.
const HOST_SETTING_TARGETS: [&str; 3] = ["/etc/localtime", "/etc/timezone", "/dev/shm"];

/// Whether a compose mount only passes on a setting of the host, such as its time zone, and is therefore dropped.
pub fn is_host_setting(mount: &Mount) -> bool {
    HOST_SETTING_TARGETS.contains(&mount.target.as_str())
}

/// Returns the `[node.NAME]` table for a compose service. `compose_subdirectory` is the compose file's directory
/// relative to the system's, and is prepended to the relative paths of bind mounts.
pub fn node_table(service: &Service, project: &Project, compose_subdirectory: &Path) -> Table {
    let text = |text: &String| Value::Text(text.clone());
    let list = |compose_key: &str, items: &[String]| string_list(service.place(compose_key), items);
    let non_empty_list = |compose_key: &str, items: &[String]| (!items.is_empty()).then(|| list(compose_key, items));

    let has_replicas = service.replicas > 1;
    // Replicas have numbered hostnames, so the plain name of the service becomes an alias.
    let mut aliases: Vec<String> = service.aliases.iter().cloned().collect();
    if has_replicas {
        aliases.push(service.name.clone());
    }
    aliases.extend(container_name_alias(service, project));

    let mounts: Vec<Node> = service
        .mounts
        .iter()
        .filter(|mount| !is_host_setting(mount))
        .map(|mount| mount_table(mount, compose_subdirectory))
        .collect();
    let environment = service.environment.iter().map(|(name, value)| (name, value.as_str()));
    let dependencies = service.depends_on.iter().map(|(name, condition)| (name, awaited_state(condition)));
    let stop_grace = service.stop_grace.map(|time| Value::Text(format!("{}ms", time.as_millis())));

    // Each row has a node key, the compose key at which an error in it is reported, and its value, if any.
    let rows = [
        ("image", "image", Some(text(&service.image))),
        ("count", "deploy", has_replicas.then(|| Value::Literal(service.replicas.to_string()))),
        ("entrypoint", "entrypoint", service.entrypoint.as_ref().map(|words| list("entrypoint", words))),
        ("command", "command", service.command.as_ref().map(|words| list("command", words))),
        ("ready", "healthcheck", service.healthcheck.as_ref().and_then(|words| non_empty_list("healthcheck", words))),
        ("literal-env", "environment", non_empty_string_table(service.place("environment"), environment)),
        ("after", "depends_on", non_empty_string_table(service.place("depends_on"), dependencies)),
        ("user", "user", service.user.as_ref().map(text)),
        ("groups", "group_add", non_empty_list("group_add", &service.groups)),
        ("folder", "working_dir", service.working_dir.as_ref().map(text)),
        ("restart", "restart", service.restart.as_deref().map(|policy| Value::Text(restart_policy(policy).to_owned()))),
        ("stop-signal", "stop_signal", service.stop_signal.as_ref().map(text)),
        ("stop-grace", "stop_grace_period", stop_grace),
        ("stdin-open", "stdin_open", service.is_stdin_open.then(literal_true)),
        ("hostname", "hostname", service.hostname.as_ref().map(text)),
        ("aliases", "networks", non_empty_list("networks", &aliases)),
        ("address", "networks", service.address.map(|address| Value::Text(address.to_string()))),
        ("mounts", "volumes", (!mounts.is_empty()).then_some(Value::List(mounts))),
    ];

    let mut table = Table::new();
    for (node_key, compose_key, value) in rows {
        if let Some(value) = value {
            table.insert(node_key.to_owned(), Node::new(service.place(compose_key).clone(), value));
        }
    }
    table
}

/// Translates a `depends_on` condition into the state that a node's `after` key waits for.
fn awaited_state(condition: &Condition) -> &'static str {
    match condition {
        Condition::Healthy => "ready",
        Condition::Completed => "done",
        _ => "started",
    }
}

/// Translates a compose restart policy into a value for a node's `restart` key.
fn restart_policy(compose_policy: &str) -> &'static str {
    match compose_policy {
        "no" => "never",
        "on-failure" => "on-failure",
        _ => "always",
    }
}

/// Returns a hostname alias for the container names that Compose generates, `PROJECT-SERVICE-NUMBER`. Returns `None`
/// if the service sets its own `container_name`.
///
/// A project without an explicit name is named after its directory. Runs should not depend on where the project is
/// checked out, so such a project gets the alias only if it mentions that name.
fn container_name_alias(service: &Service, project: &Project) -> Option<String> {
    let prefix = format!("{}-{}-", project.name, service.name);
    let mentions_prefix = |other: &Service| {
        let arguments = [&other.entrypoint, &other.command, &other.healthcheck].into_iter().flatten().flatten();
        arguments.chain(other.environment.values()).any(|text| text.contains(&prefix))
    };
    let is_wanted = project.is_named
        || project.services.iter().any(mentions_prefix)
        || project.extension.iter().any(|extension| toml_text::format_inline(extension).contains(&prefix));
    (is_wanted && service.written.get("container_name").is_none())
        .then(|| format!("{prefix}{MACHINE_NUMBER_PLACEHOLDER}"))
}

/// Translates a compose mount into an entry for a node's `mounts` key.
fn mount_table(mount: &Mount, compose_subdirectory: &Path) -> Node {
    let mut table = Table::new();
    let mut set = |key: &str, value| {
        table.insert(key.to_owned(), Node::new(mount.place.clone(), value));
    };

    match &mount.source {
        Source::Volume(Some(name)) => set("volume", Value::Text(name.clone())),
        // An anonymous volume needs only a target.
        Source::Volume(None) => {}
        Source::Path(path) => set("path", Value::Text(compose_subdirectory.join(path).display().to_string())),
        Source::Text(text) => set("text", Value::Text(text.clone())),
        // This is `Source::Memory`. The enum is non-exhaustive, so the arm needs a wildcard.
        _ => set("memory", literal_true()),
    }
    set("target", Value::Text(mount.target.clone()));
    if mount.is_read_only {
        set("read-only", literal_true());
    }
    if let Some(mode) = mount.mode {
        set("mode", Value::Literal(mode.to_string()));
    }
    Node::new(mount.place.clone(), Value::Map(table))
}

/// Builds a list of strings, all attributed to the source position `place`.
pub fn string_list(place: &Place, items: &[String]) -> Value {
    Value::List(items.iter().map(|item| Node::new(place.clone(), Value::Text(item.clone()))).collect())
}

/// Builds a table of strings, all attributed to the source position `place`. Returns `None` if there are no entries.
fn non_empty_string_table<'a>(place: &Place, entries: impl Iterator<Item = (&'a String, &'a str)>) -> Option<Value> {
    let table: Table =
        entries.map(|(key, value)| (key.clone(), Node::new(place.clone(), Value::Text(value.to_owned())))).collect();
    (!table.is_empty()).then_some(Value::Map(table))
}

/// Returns the TOML boolean `true`, as a value for the tree of a system file.
fn literal_true() -> Value {
    Value::Literal("true".to_owned())
}
