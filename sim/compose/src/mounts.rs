//! The volumes, bind mounts, secrets and configs of a service.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use crate::{Context, Error, Node, Place, Service, Value, clean};

/// The key under which a secret or a config gets the value of the variable that its `environment` names.
pub const VALUE: &str = "x-#value";

/// Something that a service sees at a path.
#[derive(Clone, Debug)]
pub struct Mount {
    /// The place in the compose file.
    pub place: Place,
    /// The thing.
    pub source: Source,
    /// The path.
    pub target: String,
    /// Whether the service cannot change it.
    pub is_read_only: bool,
    /// The mode of a file with a text, if the service names one.
    pub mode: Option<u32>,
    /// The name of its volume, whatever the options of the driver make of that.
    volume: Option<String>,
}

/// The thing behind a mount.
#[derive(Clone, Debug, PartialEq, Eq)]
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
pub fn read(service: &Node, context: &mut Context<'_>) -> Result<Vec<Mount>, Error> {
    let items = |key| service.get(key).map_or(Ok(&[][..]), Node::items);
    let mut mounts = Vec::new();
    for item in items("volumes")? {
        // Only an item with a mistake still has the short form.
        if !matches!(item.value, Value::Map(_)) {
            parts(item)?;
        }
        mounts.push(long(item, context)?);
    }
    for item in items("tmpfs")? {
        mounts.push(mount(item, Source::Memory, item.text()?.split(':').next().unwrap_or_default(), false)?);
    }
    for key in ["secrets", "configs"] {
        for item in items(key)? {
            let name = item.get("source").unwrap_or(item).text()?;
            let target = target(key, item).ok_or_else(|| item.error("expected a path in `target`"))?;
            let source = file(declared(key, name, item, context)?, context)?;
            // Compose mounts a file as it is. The service's own user gets one with a text.
            let mode = item.get("mode").filter(|_| matches!(source, Source::Text(_))).map(mode).transpose()?;
            let unused = ["uid", "gid", "mode"].into_iter().filter(|key| *key != "mode" || mode.is_none());
            context.ignored.extend(unused.filter(|own| item.get(own).is_some()).map(|own| format!("{key}.{own}")));
            mounts.push(Mount { mode, ..mount(item, source, &target, true)? });
        }
    }
    // Of two mounts at one path, the later one counts.
    let mut targets = BTreeSet::new();
    mounts.reverse();
    mounts.retain(|mount| targets.insert(mount.target.clone()));
    mounts.reverse();
    Ok(mounts)
}

/// A mode is a number, or a text with octal digits.
fn mode(node: &Node) -> Result<u32, Error> {
    let radix = if matches!(node.value, Value::Literal(_)) { 10 } else { 8 };
    let mode = u32::from_str_radix(node.text()?, radix).ok().filter(|mode| *mode <= 0o7777);
    mode.ok_or_else(|| node.error("expected a mode such as 0755"))
}

/// The path at which an item of `volumes`, `secrets` or `configs` is mounted. `None` if the item has a mistake.
pub fn target(key: &str, item: &Node) -> Option<String> {
    let written = item.text_of("target").ok()?;
    if key == "volumes" {
        return written.or_else(|| Some(parts(item).ok()?.1.to_owned()));
    }
    let name = item.get("source").unwrap_or(item).text().ok()?;
    let folder = Path::new(if key == "secrets" { "/run/secrets" } else { "/" });
    Some(folder.join(written.as_deref().unwrap_or(name)).to_string_lossy().into_owned())
}

/// The source and the target of a mount in the short form, and whether it is read-only.
fn parts(item: &Node) -> Result<(Option<&str>, &str, bool), Error> {
    match item.text()?.split(':').collect::<Vec<_>>()[..] {
        [target] => Ok((None, target, false)),
        [source, target] if !source.is_empty() => Ok((Some(source), target, false)),
        [source, target, options] if !source.is_empty() => {
            Ok((Some(source), target, options.split(',').any(|option| option == "ro")))
        }
        _ => Err(item.error("expected `SOURCE:TARGET` or `SOURCE:TARGET:ro`")),
    }
}

/// Gives an item of `volumes` the long form, in which the source of a bind mount can be any path.
pub fn spell_out(item: &mut Node) {
    let Ok((source, target, is_read_only)) = parts(item) else { return };
    let mut long = Node::new(item.place.clone(), Value::Null);
    let kind = if source.is_some_and(|source| source.starts_with(['.', '/', '~'])) { "bind" } else { "volume" };
    let (target, is_read_only) = (clean(Path::new(target)), is_read_only.to_string());
    let texts =
        [("type", Some(kind)), ("source", source), ("target", target.to_str()), ("read_only", Some(&is_read_only))];
    for (key, text) in texts {
        long.insert(key, text.map_or(Value::Null, |text| Value::Text(text.to_owned())));
    }
    *item = long;
}

/// Whether the flags `o` of a volume make it a bind mount.
pub fn binds(flags: &str) -> bool {
    flags.split(',').any(|flag| ["bind", "rbind"].contains(&flag.trim()))
}

fn long(item: &Node, context: &mut Context<'_>) -> Result<Mount, Error> {
    if let Some(subpath) = item.get("volume").and_then(|volume| volume.get("subpath")) {
        return Err(subpath.error("`subpath` is not supported; use a volume for each directory"));
    }
    let (target, is_read_only) = (item.text_of("target")?.unwrap_or_default(), item.flag("read_only")? == Some(true));
    let source = match (item.text_of("type")?.as_deref(), item.text_of("source")?) {
        (Some("volume"), Some(name)) => return volume(item, &name, &target, is_read_only, context),
        (Some("volume"), None) => Source::Volume(None),
        (Some("bind"), Some(path)) => Source::Path(context.path(&path)),
        (Some("tmpfs"), _) => Source::Memory,
        _ => return Err(item.error("a mount needs the `type` `volume` or `tmpfs`, or `bind` with a `source`")),
    };
    mount(item, source, &target, is_read_only)
}

fn mount(item: &Node, source: Source, target: &str, is_read_only: bool) -> Result<Mount, Error> {
    let target = clean(Path::new(target));
    if !target.is_absolute() || target.file_name().is_none() {
        return Err(item.error("the target of a mount must be a path below `/`"));
    }
    Ok(Mount {
        place: item.place.clone(),
        source,
        target: target.to_string_lossy().into(),
        is_read_only,
        mode: None,
        volume: None,
    })
}

/// The remedy for a volume that simulated machines cannot have.
const PLAIN: &str = "remove `driver` and `driver_opts` to test with an ordinary volume";

/// A volume begins empty, also one that is `external`. Docker passes the options of its driver to `mount`, so they can
/// make it a bind mount or a folder in memory. Other file systems lose other writes than a disk does, and are refused.
fn volume(
    item: &Node,
    name: &str,
    target: &str,
    is_read_only: bool,
    context: &mut Context<'_>,
) -> Result<Mount, Error> {
    let declared = declared("volumes", name, item, context)?;
    if let Some(driver) = declared.get("driver")
        && !["local", ""].contains(&driver.text()?)
    {
        return Err(driver.error(format!("the volume `{name}` has a driver other than `local`; {PLAIN}")));
    }
    let options = declared.get("driver_opts");
    for (key, node) in options.map(Node::map).transpose()?.into_iter().flatten() {
        match &key[..] {
            "type" | "o" | "device" => {}
            "size" => drop(context.ignored.insert("driver_opts.size".to_owned())),
            _ => return Err(node.error(format!("unknown option `{key}`; expected `type`, `o`, `device` or `size`"))),
        }
    }
    let (place, option) = (options.unwrap_or(declared), |key| options.map_or(Ok(None), |all| all.text_of(key)));
    let (kind, device, flags) = (option("type")?, option("device")?, option("o")?.unwrap_or_default());
    let is_bind = binds(&flags);
    let flags: Vec<&str> = flags.split(',').map(str::trim).filter(|flag| !flag.is_empty()).collect();
    let source = match (kind.as_deref(), device.filter(|device| !device.is_empty())) {
        (_, Some(device)) if is_bind => Source::Path(context.path(&device)),
        _ if is_bind => return Err(place.error(format!("the volume `{name}` binds nothing; give it a `device`"))),
        (Some("tmpfs" | "ramfs"), _) => Source::Memory,
        (None, None) if flags.is_empty() => Source::Volume(Some(name.to_owned())),
        _ => return Err(place.error(format!("the volume `{name}` has neither `type: tmpfs` nor `o: bind`; {PLAIN}"))),
    };
    let unused = flags.iter().filter(|flag| !["bind", "rbind", "ro", "rw"].contains(flag));
    context.ignored.extend(unused.map(|flag| format!("driver_opts.o.{}", flag.split('=').next().unwrap_or(flag))));
    let mount = mount(item, source, target, is_read_only || flags.contains(&"ro"))?;
    Ok(Mount { volume: Some(name.to_owned()), ..mount })
}

/// In Docker, all mounts of a volume in memory show the same files. Here, each would have a folder of its own.
pub fn refuse_shared_memory(services: &[Service]) -> Result<(), Error> {
    let mut mounted = BTreeSet::new();
    for service in services.iter().filter(|service| service.replicas > 0) {
        for mount in service.mounts.iter().filter(|mount| mount.source == Source::Memory) {
            if let Some(name) = mount.volume.as_ref().filter(|name| !mounted.insert(*name) || service.replicas > 1) {
                let remedy =
                    "remove its `driver_opts` to share a directory that keeps its files, or use the key `tmpfs`";
                return Err(mount
                    .place
                    .error(format!("the volume `{name}` is in memory, and cannot be shared; {remedy}")));
            }
        }
    }
    Ok(())
}

/// The source of a secret or a config.
fn file(declared: &Node, context: &Context<'_>) -> Result<Source, Error> {
    match (declared.text_of("file")?, declared.text_of("content")?, declared.text_of("environment")?) {
        (Some(file), ..) => Ok(Source::Path(context.path(&file))),
        (_, Some(text), _) => Ok(Source::Text(text)),
        (.., Some(name)) => {
            let missing = || declared.error(format!("set the variable `{name}`"));
            declared.text_of(VALUE)?.map(Source::Text).ok_or_else(missing)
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
    /// A path of this computer, with `~` for the home folder. A relative one begins at the folder of the project.
    pub fn path(&self, written: &str) -> PathBuf {
        match (written.strip_prefix('~'), self.variables.get("HOME")) {
            (Some(rest), Some(home)) => clean(&Path::new(home).join(rest.trim_start_matches('/'))),
            _ => clean(Path::new(written)),
        }
    }
}
