//! Reads compose files as Docker Compose does.
//!
//! The result contains the keys that matter on simulated machines, each in one normalized form. The `oracle` test
//! compares it with the output of `docker compose config`.
//!
//! | module | contents |
//! |---|---|
//! | `yaml` | parses YAML into a tree, with anchors, merge keys and source locations |
//! | `variables` | `${VARIABLE}` interpolation, and env files |
//! | `scope` | the variables that a file can use, and the references that keep their values out of plans |
//! | `join` | override files, `include` and `extends` |
//! | `merge` | how a later value changes an earlier one; `!reset` and `!override` |
//! | `forms` | normalizes keys that can be written in several forms |
//! | `paths` | rewrites relative paths in included and extended files |
//! | `keys` | all service keys: supported, ignored or refused |
//! | `service` | reads a service |
//! | `mounts` | volumes, bind mounts, secrets and configs |
//! | `words` | splits a command into arguments |

mod forms;
mod join;
mod keys;
mod merge;
mod mounts;
mod paths;
mod scope;
mod service;
mod variables;
pub mod words;
mod yaml;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use text_files::Error as TextError;

use self::scope::Sources;
pub use self::{
    keys::{KEYS, Use},
    mounts::{Mount, Source},
    scope::{Reference, is_outline, is_secret, outline, references},
    service::{Condition, Service},
    variables::Variables,
    yaml::{Node, Place, Value},
};

/// The key under which a compose file has the settings that only Reenact reads.
pub const EXTENSION: &str = "x-reenact";

/// The longest compose file or file of variables.
const BYTES_MAX: u64 = 1 << 20;

/// The path that stands for no file of variables.
const NO_FILE: &str = "/dev/null";

/// The meaning of a compose file.
#[derive(Clone, Debug)]
pub struct Project {
    /// Its name, with which the names of built images begin.
    pub name: String,
    /// Whether that name is given. Otherwise it is that of the folder.
    pub is_named: bool,
    /// The files that have changed the named one.
    pub overrides: Vec<PathBuf>,
    /// The services that start, in the order of their names.
    pub services: Vec<Service>,
    /// The value of [`EXTENSION`].
    pub extension: Option<Node>,
    /// The keys that have no effect on simulated machines.
    pub ignored: BTreeSet<String>,
    /// The variables that the file uses although they are not set.
    pub unset: BTreeSet<String>,
}

/// A mistake in a file, or something that simulated machines cannot do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}:{}:{}: {problem}", place.file.display(), place.line, place.column)]
pub struct Error {
    /// The place.
    pub place: Place,
    /// The problem, and its remedy.
    pub problem: String,
}

/// The things that all services of a file share.
struct Context<'a> {
    file: &'a Node,
    /// The folder at which relative paths begin.
    folder: &'a Path,
    name: &'a str,
    variables: &'a Variables,
    /// The same for values that only programs read.
    shown: &'a Variables,
    sources: &'a Sources<'a>,
    ignored: BTreeSet<String>,
    unset: BTreeSet<String>,
}

/// Reads a compose file, with the file `.env` and the override file beside it. `environment` has the variables of the
/// caller.
pub fn read(path: &Path, environment: &Variables) -> Result<Project, Error> {
    read_with(path, &Sources { environment, base: None })
}

/// The same with a [`Reference`] for each variable in commands, in the environment of services, and in secrets. The
/// paths in references begin at `base`.
pub fn read_with_references(path: &Path, environment: &Variables, base: &Path) -> Result<Project, Error> {
    read_with(path, &Sources { environment, base: Some(base) })
}

fn read_with(path: &Path, sources: &Sources<'_>) -> Result<Project, Error> {
    let folder = path.parent().filter(|folder| *folder != Path::new("")).unwrap_or(Path::new("."));
    let (defaults, mut reader) =
        (path.with_file_name(".env"), join::Reader { sources, unset: BTreeSet::new(), reads: 0 });
    let mut scope =
        sources.scope(std::slice::from_ref(&defaults), &sources.of_environment(&defaults), &mut reader.unset)?;
    let overrides = join::further_files(path, &scope);
    let paths = [&[path.to_owned()], &overrides[..]].concat();
    let written = paths.iter().map(|path| yaml::parse(&text_of(path)?, path)).collect::<Result<Vec<_>, _>>()?;
    let written_name = written.iter().flatten().rev().find_map(|file| file.get("name"));
    let is_named = written_name.is_some() || scope.values.contains_key("COMPOSE_PROJECT_NAME");
    let name = project_name(written_name, folder, &scope.values)?;
    for all in [&mut scope.values, &mut scope.shown] {
        all.insert("COMPOSE_PROJECT_NAME".to_owned(), name.clone());
    }
    let file = reader.files(&paths, join::Level { folder: &path.with_file_name(""), scope: &scope, depth: 0 })?;
    if written.iter().all(Vec::is_empty) {
        return Err(file.error("the file is empty; it needs the key `services`"));
    }
    for (key, node) in file.map()? {
        match &key[..] {
            "version" | "name" | "services" | "networks" | "volumes" | "secrets" | "configs" => {}
            "models" => return Err(node.error(format!("`{key}` is not supported; {}", keys::FLATTEN))),
            key if file.get(EXTENSION).is_none() && is_typo(key) => {
                return Err(node.error(format!("unknown key `{key}`; did you mean `{EXTENSION}`?")));
            }
            key if key.starts_with("x-") => {}
            _ => {
                return Err(node.error(format!("unknown key `{key}`; a compose file lists its programs in `services`")));
            }
        }
    }
    let (ignored, unset) = (BTreeSet::new(), reader.unset);
    let mut context = Context {
        file: &file,
        folder,
        name: &name,
        variables: &scope.values,
        shown: &scope.shown,
        sources,
        ignored,
        unset,
    };
    let services = services(&mut context)?;
    let Context { ignored, unset, .. } = context;
    Ok(Project { name, is_named, overrides, services, extension: file.get(EXTENSION).cloned(), ignored, unset })
}

/// Whether a key has the letters of [`EXTENSION`], but for one. Ignoring it would drop the whole test.
fn is_typo(key: &str) -> bool {
    let key = key.to_lowercase();
    let surplus = |one: &str, other: &str| {
        let letters = BTreeSet::from_iter(one.chars()).into_iter();
        letters.map(|letter| one.matches(letter).count().saturating_sub(other.matches(letter).count())).sum::<usize>()
    };
    key.starts_with("x-r") && surplus(&key, EXTENSION) <= 1 && surplus(EXTENSION, &key) <= 1
}

fn services(context: &mut Context<'_>) -> Result<Vec<Service>, Error> {
    let listed = context.file.get("services").ok_or_else(|| context.file.error("the file needs the key `services`"))?;
    let profiles = context.variables.get("COMPOSE_PROFILES").map_or("", String::as_str);
    let is_active = |own: &String| profiles.split(',').any(|profile| [own, "*"].contains(&profile.trim()));
    let mut services = Vec::new();
    for (name, node) in listed.map()? {
        let own = node.get("profiles").map(Node::texts).transpose()?.unwrap_or_default();
        if own.is_empty() || own.iter().any(is_active) {
            services.push(Service::read(name, node, context)?);
        }
    }
    if services.is_empty() {
        return Err(listed.error("no service starts; add one, or name a profile in COMPOSE_PROFILES"));
    }
    mounts::refuse_shared_memory(&services)?;
    service::connect(&mut services, &mut context.ignored)?;
    Ok(services)
}

fn project_name(written: Option<&Node>, folder: &Path, variables: &Variables) -> Result<String, Error> {
    let written = match (variables.get("COMPOSE_PROJECT_NAME").filter(|name| !name.is_empty()), written) {
        (Some(name), _) => name.clone(),
        (None, Some(node)) => {
            let lookup = |name: &str| variables.get(name).map(String::as_str);
            variables::replace(node.text()?, &lookup, &mut BTreeSet::new()).map_err(|problem| node.error(problem))?
        }
        (None, None) => clean(&std::path::absolute(folder).unwrap_or_default())
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into(),
    };
    let name: String =
        written.to_lowercase().matches(|c: char| c.is_ascii_alphanumeric() || "_-".contains(c)).collect();
    Ok(name.trim_start_matches(['_', '-']).to_owned())
}

/// A path without `.`, and without `..` after a name.
fn clean(path: &Path) -> PathBuf {
    let mut clean = PathBuf::new();
    for part in path.components().filter(|part| *part != std::path::Component::CurDir) {
        if part != std::path::Component::ParentDir || clean.file_name().is_none() {
            clean.push(part);
        } else {
            clean.pop();
        }
    }
    if clean == Path::new("") { ".".into() } else { clean }
}

/// The text of a file, without what editors add to it.
fn text_of(path: &Path) -> Result<String, Error> {
    let error = |line, problem: String| Error { place: Place::new(path, line, 1), problem };
    let text = text_files::read_at_most(path, BYTES_MAX).map_err(|cause| match cause {
        TextError::Io(cause) => error(1, format!("cannot read the file: {cause}")),
        TextError::TooLarge => error(1, format!("the file has more than {BYTES_MAX} bytes; mount long texts as files")),
        TextError::NotUtf8 { line } => error(line, "the file is not valid UTF-8; save it as UTF-8".to_owned()),
    })?;
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    Ok(if text.ends_with('\n') { text } else { text + "\n" })
}

type Map = BTreeMap<String, Node>;
