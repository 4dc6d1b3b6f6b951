//! Translates a Docker Compose project into a system file.
//!
//! The result is ordinary system file text. Plans embed it, so they don't need the compose file, and nothing after this
//! point knows about Compose.
//!
//! The translation builds a tree of `compose::Node`s, which are YAML values with their source positions, and not the
//! nodes of a system. It merges these sources, of which later ones take precedence:
//!
//! 1. defaults that follow from the images and from the dependencies between services;
//! 2. the Compose keys of each service, which `service` translates;
//! 3. the Reenact extension of each service, and then that of the project;
//! 4. the keys of the system file, if it refers to the project with a `compose` key.
//!
//! `toml_text` then prints the tree and parses it. To keep secrets out of plans, the text refers to variables by
//! name; see `spec::secrets`.

mod service;
mod toml_text;

use std::{collections::BTreeMap, path::Path};

use compose::{Condition, Node, Place, Project, Service, Value};
use harness::{called::word, notices::hint, plan::Fields};
use images::{Image, Store};

use self::service::{is_host_setting, string_list};
use super::{
    SystemError, SystemFile, error::describe_image_error, images::TEMPLATE_DIRECTORY, read::parse_toml, secrets,
};

/// A table of the system file that is being built. Each value knows the source position that it came from.
type Table = BTreeMap<String, Node>;

/// Whether a path ends in `.yaml` or `.yml`, and so names a compose file.
pub fn has_yaml_extension(path: &Path) -> bool {
    path.extension()
        .is_some_and(|extension| extension.eq_ignore_ascii_case("yaml") || extension.eq_ignore_ascii_case("yml"))
}

/// Translates the compose file at `path` into a system file. `directory` contains the compose file.
pub fn load_compose_file(path: &Path, directory: &Path) -> Result<SystemFile, SystemError> {
    let compose_subdirectory = Path::new("");
    translate(path, directory, compose_subdirectory, None)
}

/// Loads a system file that refers to a compose file through a `compose` key. Its other keys override those that come
/// from the compose file.
///
/// Returns `None` if `text` is not valid TOML, or has no `compose` key with a string. The caller then parses it as an
/// ordinary system file, which reports any error.
pub fn load_from_compose_key(path: &Path, text: &str, directory: &Path) -> Option<Result<SystemFile, SystemError>> {
    let read = |file: &Fields<'_, '_>| {
        let Some(compose_path) = file.optional::<String>("compose")? else { return Ok(None) };
        let other_keys = file
            .spots()
            .filter(|(_, spot)| spot.key != "compose")
            .map(|(_, spot)| (spot.key.to_owned(), toml_text::to_tree(&spot, path)))
            .collect();
        Ok(Some((compose_path, Node::new(Place::new(path, 1, 1), Value::Map(other_keys)))))
    };
    let (compose_path, overrides) = parse_toml(text, read).ok().flatten()?;

    let compose_subdirectory = Path::new(&compose_path).parent().unwrap_or(Path::new(""));
    Some(translate(&directory.join(&compose_path), directory, compose_subdirectory, Some(overrides)))
}

/// Translates the compose file at `path` into a system file, and prints hints about anything that it could not keep.
///
/// `directory` becomes the system's directory, and `compose_subdirectory` is the compose file's directory relative to
/// it. `overrides` holds system file keys that take precedence over all others.
fn translate(
    path: &Path,
    directory: &Path,
    compose_subdirectory: &Path,
    overrides: Option<Node>,
) -> Result<SystemFile, SystemError> {
    let tree_for = |project: &Project| build_tree(project, compose_subdirectory, overrides.as_ref());

    let environment = secrets::process_environment();
    let mut project = compose::read(path, &environment)?;
    // Report mistakes in the file before missing images, which take a long time to get.
    toml_text::parse_tree(&tree_for(&project), directory)?;

    // Read the project a second time, with references in place of the values of variables.
    let mut redacted = compose::read_with_references(path, &environment, directory)?;
    for (service, redacted_service) in project.services.iter_mut().zip(&mut redacted.services) {
        if let Some(image) = compose_v1_image_name(service, &project.name, directory) {
            service.image = image;
        }
        redacted_service.image.clone_from(&service.image);
    }

    let mut tree = tree_for(&project);
    let services: Vec<&Service> = project.services.iter().filter(|service| service.replicas > 0).collect();
    let images = find_images(&services, &tree, path, directory)?;

    redact_variables(&mut tree, &tree_for(&redacted), directory)?;

    let mut with_defaults = Node::new(tree.place.clone(), Value::Map(inferred_defaults(&project, &images, &tree)));
    merge(&mut with_defaults, &tree);
    print_hints(path, &project);
    toml_text::parse_tree(&with_defaults, directory)
}

/// Builds the tree of a system file from a compose project, its Reenact extensions and `overrides`, without looking at
/// any image. Each service with at least one replica becomes a `[node.NAME]` table.
fn build_tree(project: &Project, compose_subdirectory: &Path, overrides: Option<&Node>) -> Node {
    let mut nodes = Table::new();
    for service in project.services.iter().filter(|service| service.replicas > 0) {
        let table = service::node_table(service, project, compose_subdirectory);
        let mut node = Node::new(service.written.place.clone(), Value::Map(table));
        if let Some(extension) = service.extension() {
            merge(&mut node, extension);
        }
        nodes.insert(service.name.clone(), node);
    }

    let file_start = Place::new(&project.services[0].written.place.file, 1, 1);
    let top_level = Table::from([("node".to_owned(), Node::new(file_start.clone(), Value::Map(nodes)))]);
    let mut tree = Node::new(file_start, Value::Map(top_level));
    for extra_keys in project.extension.iter().chain(overrides) {
        merge(&mut tree, extra_keys);
    }
    tree
}

/// Keeps the values of compose variables out of `tree`, and so out of plans.
///
/// `redacted` is the same tree, with references to the variables in place of their values. Each value in `tree` is
/// replaced by its counterpart. It is an error if expanding the references does not give the same value back, for
/// example because one variable supplies several arguments of a command.
fn redact_variables(tree: &mut Node, redacted: &Node, directory: &Path) -> Result<(), compose::Error> {
    const PROBLEM: &str = "plans would contain the value of a variable here, which may be a secret; let each variable \
                           stand for one argument or one value, or write the value into the file";

    if let (Value::Map(table), Value::Map(redacted_table)) = (&mut tree.value, &redacted.value) {
        for (key, child) in table {
            let redacted_child = redacted_table.get(key).ok_or_else(|| child.place.error(PROBLEM))?;
            redact_variables(child, redacted_child, directory)?;
        }
        return Ok(());
    }

    let expanded = secrets::expand_in_toml(&toml_text::format_inline(redacted), directory);
    if !expanded.is_ok_and(|text| text == toml_text::format_inline(tree)) {
        return Err(tree.place.error(PROBLEM));
    }
    tree.clone_from(redacted);
    Ok(())
}

/// Tells the user about compose keys that have no effect, variables that are not set, and override files that were
/// merged in.
fn print_hints(path: &Path, project: &Project) {
    let mounts = project.services.iter().flat_map(|service| &service.mounts);
    let dropped_mounts = mounts.filter(|mount| is_host_setting(mount));
    let mut ignored = project.ignored.clone();
    ignored.extend(dropped_mounts.map(|mount| format!("the mount {}", mount.target)));

    for (problem, names) in [("these keys have no effect", &ignored), ("these variables are not set", &project.unset)] {
        if !names.is_empty() {
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            hint(&format!("{}: {problem}: {}", path.display(), names.join(", ")));
        }
    }
    for file in &project.overrides {
        let name = word(Path::new(path.file_name().unwrap_or_default()));
        hint(&format!("{} changes {}; COMPOSE_FILE={name} leaves it out", file.display(), path.display()));
    }
}

/// Returns the image name to use if a service's image was built by Compose v1, which names it `PROJECT_SERVICE`.
/// Returns `None` if the service sets `image`, if the host has an image under the current default name, or if it has
/// none under the old one.
fn compose_v1_image_name(service: &Service, project: &str, directory: &Path) -> Option<String> {
    let store = Store::of_user();
    let v1_name = format!("{project}_{}", service.name);
    let has_only_v1_image = service.written.get("image").is_none()
        && matches!(store.find(&service.image, directory), Err(images::Error::Missing { .. }))
        && store.find(&v1_name, directory).is_ok();
    has_only_v1_image.then_some(v1_name)
}

/// Returns each service with the image that `tree` names for it. An image is looked up by its digest if the `[images]`
/// table pins it. The error lists every image that is unavailable, so that the user can get them all at once.
fn find_images<'a>(
    services: &[&'a Service],
    tree: &Node,
    compose_path: &Path,
    directory: &Path,
) -> Result<Vec<(&'a Service, Image)>, SystemError> {
    let store = Store::of_user();
    let find = |name: &str| match tree.get("images").and_then(|digests| digests.get(name)) {
        Some(Node { value: Value::Text(digest), .. }) => store.pinned(name, directory, digest),
        _ => store.find(name, directory),
    };

    // Services can share an image, which is looked up and reported only once.
    let mut lookups = BTreeMap::new();
    let mut errors = Vec::new();
    let mut service_images = Vec::new();
    for service in services {
        let Some(Node { value: Value::Text(name), place, .. }) = node_key(tree, service, "image") else { continue };
        let image = lookups.entry(name).or_insert_with(|| match find(name) {
            Ok(image) => Some(image),
            Err(error) => {
                let build_command =
                    service.is_built.then(|| format!("docker compose --file {} build", word(compose_path)));
                errors.push(place.error(describe_image_error(&error, build_command)));
                None
            }
        });
        if let Some(image) = image {
            service_images.push((*service, image.clone()));
        }
    }
    if errors.is_empty() { Ok(service_images) } else { Err(SystemError::Compose(errors)) }
}

/// Returns the value of `key` in the `[node.NAME]` table that `tree` has for a service.
fn node_key<'a>(tree: &'a Node, service: &Service, key: &str) -> Option<&'a Node> {
    tree.get("node")?.get(&service.name)?.get(key)
}

/// Returns a top-level table with the node keys that follow from the images and from the other services. `tree` holds
/// the keys that the user wrote, which the caller merges on top.
///
/// A node's `ready` defaults to the health check of its image. Jobs and test drivers are not part of the system under
/// test, so they default to `keep-up = true` and `stores = "nothing"`.
fn inferred_defaults(project: &Project, images: &[(&Service, Image)], tree: &Node) -> Table {
    let Some((first_service, _)) = images.first() else { return Table::new() };
    let has_plain_server =
        images.iter().any(|(service, image)| !is_job(service, project) && !has_templates(service, image));

    let mut nodes = Table::new();
    for (service, image) in images {
        let at_service = |value| Node::new(service.written.place.clone(), value);
        let mut node = Table::new();
        if service.healthcheck.is_none()
            && let Some(command) = image_health_check(image)
        {
            node.insert("ready".to_owned(), at_service(string_list(&service.written.place, &command)));
        }
        // Workloads that were written for Antithesis keep their state in files that they don't sync.
        if is_job(service, project) || (has_templates(service, image) && has_plain_server) {
            node.insert("keep-up".to_owned(), at_service(Value::Literal("true".to_owned())));
            // `holds` is an alias of `stores`, and a table must not have both.
            if node_key(tree, service, "holds").is_none() {
                node.insert("stores".to_owned(), at_service(Value::Text("nothing".to_owned())));
            }
        }
        nodes.insert(service.name.clone(), at_service(Value::Map(node)));
    }
    Table::from([("node".to_owned(), Node::new(first_service.written.place.clone(), Value::Map(nodes)))])
}

/// Whether a compose service is a job that is meant to exit. It counts as one if another service waits for it to
/// complete.
fn is_job(service: &Service, project: &Project) -> bool {
    project.services.iter().any(|other| other.depends_on.get(&service.name) == Some(&Condition::Completed))
}

/// Whether a compose service appears to provide Antithesis test templates (directories of test commands), in its image
/// or through a mount.
fn has_templates(service: &Service, image: &Image) -> bool {
    // In the image, the template directory may be reached through a symlink.
    let resolved = image.tree.resolve(TEMPLATE_DIRECTORY).unwrap_or_else(|| TEMPLATE_DIRECTORY.to_owned());
    let is_in_image = image.tree.get(TEMPLATE_DIRECTORY).is_some() || image.tree.get(&resolved).is_some();
    let is_link_target_mounted =
        resolved != TEMPLATE_DIRECTORY && service.mounts.iter().any(|mount| mount.target == resolved);

    // A mount may be inside the template directory or above it, but one at `/opt` does not count.
    let overlaps_templates = |target: &Path| {
        target.starts_with(TEMPLATE_DIRECTORY)
            || (Path::new(TEMPLATE_DIRECTORY).starts_with(target) && target != "/opt")
    };
    let is_mounted = service.mounts.iter().any(|mount| overlaps_templates(Path::new(&mount.target)));

    is_in_image || is_link_target_mounted || is_mounted
}

/// Returns the command of an image's `HEALTHCHECK` as a list of arguments, or `None` if the image has none.
fn image_health_check(image: &Image) -> Option<Vec<String>> {
    let (kind, arguments) = image.config.healthcheck.as_ref()?.test.as_deref()?.split_first()?;
    let shell: &[&str] = match kind.as_str() {
        "NONE" => return None,
        "CMD-SHELL" => &["/bin/sh", "-c"],
        _ => &[],
    };
    Some(shell.iter().map(|word| (*word).to_owned()).chain(arguments.iter().cloned()).collect())
}

/// Merges `overrides` into `base`. Tables are merged key by key, and `mounts` lists are concatenated. Any other value
/// in `overrides` replaces the one in `base`.
fn merge(base: &mut Node, overrides: &Node) {
    let (Value::Map(table), Value::Map(override_table)) = (&mut base.value, &overrides.value) else {
        base.clone_from(overrides);
        return;
    };
    for (key, new) in override_table {
        match (table.get_mut(key), &new.value) {
            (Some(Node { value: Value::List(mounts), .. }), Value::List(new_mounts)) if key == "mounts" => {
                mounts.extend(new_mounts.clone());
            }
            (Some(old), _) => merge(old, new),
            (None, _) => {
                table.insert(key.clone(), new.clone());
            }
        }
    }
}
