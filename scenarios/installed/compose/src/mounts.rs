//! The volumes, bind mounts, secrets and configs of a service.

use std::path::{Path, PathBuf};

use crate::{Context, Error, Node, Place, Value, clean};

/// Something that a service sees at a path.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Mount {
    /// The place in the compose file.
    pub place: Place,
    /// The thing.
    pub source: Source,
    /// The path.
    pub target: String,
    /// Whether the service cannot change it.
    pub is_read_only: bool,
}

/// The thing behind a mount.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Source {
    /// A volume, with its name if it has one.
    Volume(Option<String>),
    /// A file or a folder of this computer. A relative path begins at the folder of the compose file.
    Path(PathBuf),
    /// A folder in memory.
    Memory,
    /// A file with this text.
    Text(String),
}

/// All mounts of a service.
pub fn read(service: &Node, context: &Context<'_>) -> Result<Vec<Mount>, Error> {
    let items = |key| service.get(key).map_or(Ok(&[][..]), Node::items);
    let mut mounts = Vec::new();
    for item in items("volumes")? {
        mounts.push(if matches!(item.value, Value::Map(_)) { long(item, context)? } else { short(item, context)? });
    }
    for item in items("tmpfs")? {
        mounts.push(mount(item, Source::Memory, item.text()?.split(':').next().unwrap_or_default(), false)?);
    }
    for (key, folder) in [("secrets", "/run/secrets"), ("configs", "/")] {
        for item in items(key)? {
            let name = item.get("source").unwrap_or(item).text()?;
            let target = Path::new(folder).join(item.text_of("target")?.as_deref().unwrap_or(name));
            mounts.push(mount(
                item,
                file(declared(key, name, item, context)?, context)?,
                &target.to_string_lossy(),
                true,
            )?);
        }
    }
    // Of two mounts at one path, the later one counts.
    let mut targets = std::collections::BTreeSet::new();
    mounts.reverse();
    mounts.retain(|mount| targets.insert(mount.target.clone()));
    mounts.reverse();
    Ok(mounts)
}

fn short(item: &Node, context: &Context<'_>) -> Result<Mount, Error> {
    let (source, target, options) = match item.text()?.split(':').collect::<Vec<_>>()[..] {
        [target] => return mount(item, Source::Volume(None), target, false),
        [source, target] if !source.is_empty() => (source, target, ""),
        [source, target, options] if !source.is_empty() => (source, target, options),
        _ => return Err(item.error("expected `SOURCE:TARGET` or `SOURCE:TARGET:ro`")),
    };
    let source = if source.starts_with(['.', '/', '~']) {
        Source::Path(context.path(source))
    } else {
        volume(source, item, context)?
    };
    mount(item, source, target, options.split(',').any(|option| option == "ro"))
}

fn long(item: &Node, context: &Context<'_>) -> Result<Mount, Error> {
    if let Some(subpath) = item.get("volume").and_then(|volume| volume.get("subpath")) {
        return Err(subpath.error("`subpath` is not supported; use a volume for each folder"));
    }
    let source = match (item.text_of("type")?.as_deref(), item.text_of("source")?) {
        (Some("volume"), Some(name)) => volume(&name, item, context)?,
        (Some("volume"), None) => Source::Volume(None),
        (Some("bind"), Some(path)) => Source::Path(context.path(&path)),
        (Some("tmpfs"), _) => Source::Memory,
        _ => return Err(item.error("a mount needs the `type` `volume` or `tmpfs`, or `bind` with a `source`")),
    };
    mount(item, source, &item.text_of("target")?.unwrap_or_default(), item.flag("read_only")?.unwrap_or(false))
}

fn mount(item: &Node, source: Source, target: &str, is_read_only: bool) -> Result<Mount, Error> {
    let target = clean(Path::new(target));
    if !target.is_absolute() || target.file_name().is_none() {
        return Err(item.error("the target of a mount must be a path below `/`"));
    }
    Ok(Mount { place: item.place.clone(), source, target: target.to_string_lossy().into(), is_read_only })
}

/// A volume begins empty, also one that is `external`. Options of the driver can make it a bind mount.
fn volume(name: &str, item: &Node, context: &Context<'_>) -> Result<Source, Error> {
    let options = declared("volumes", name, item, context)?.get("driver_opts");
    let option = |key| options.map_or(Ok(None), |options| options.text_of(key));
    Ok(match option("device")? {
        Some(device) if option("o")?.is_some_and(|o| o.contains("bind")) => Source::Path(context.path(&device)),
        _ => Source::Volume(Some(name.to_owned())),
    })
}

/// The source of a secret or a config.
fn file(declared: &Node, context: &Context<'_>) -> Result<Source, Error> {
    match (declared.text_of("file")?, declared.text_of("content")?, declared.text_of("environment")?) {
        (Some(file), ..) => Ok(Source::Path(context.path(&file))),
        (_, Some(text), _) => Ok(Source::Text(text)),
        (.., Some(name)) => {
            let text = context.variables.get(&name).ok_or_else(|| declared.error(format!("set the variable `{name}`")));
            Ok(Source::Text(text?.clone()))
        }
        _ => Err(declared.error("only Docker has its contents; give it the key `file`")),
    }
}

/// The entry with a name in a table at the top of the file.
pub fn declared<'a>(table: &str, name: &str, user: &Node, context: &Context<'a>) -> Result<&'a Node, Error> {
    let found = context.file.get(table).map(Node::map).transpose()?.and_then(|all| all.get(name));
    found.ok_or_else(|| user.error(format!("`{name}` is not declared; add it to `{table}` at the top of the file")))
}

impl Context<'_> {
    /// A path of this computer, with `~` for the home folder.
    pub fn path(&self, written: &str) -> PathBuf {
        match (written.strip_prefix('~'), self.variables.get("HOME")) {
            (Some(rest), Some(home)) => clean(&Path::new(home).join(rest.trim_start_matches('/'))),
            _ => clean(Path::new(written)),
        }
    }
}
