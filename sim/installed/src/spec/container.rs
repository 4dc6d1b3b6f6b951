//! The keys for a machine whose root file system is a container image, such as `entrypoint` and `mounts`.
//!
//! This module also parses two related parts of the system file: a node's `after` key, which corresponds to Compose's
//! `depends_on`, and the `[images]` table, which pins each image to a digest.

use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

use harness::plan::{Field as _, Fields, PlanError, Problem, Spot};

use super::{
    dns,
    settings::{Variables, read_patterns, read_scalar, read_variable_table},
};

harness::closed_list! {
    /// The state that a node must reach before another node, which names it in `after`, first starts.
    StartCondition, "state", "started|ready|done" {
        /// The node's program started.
        Started = "started",
        /// The node's program is ready to serve requests.
        Ready = "ready",
        /// The node's program exited with status 0.
        Done = "done",
    }
}

/// The keys of `[node.NAME]` and `[client]` that are valid only if the table also sets `image`.
const IMAGE_ONLY_KEYS: [&str; 8] =
    ["entrypoint", "folder", "groups", "mounts", "hostname", "aliases", "address", "stdin-open"];

/// A placeholder at the end of a hostname alias. Each machine replaces it with its own number within its `[node.NAME]`
/// table.
pub const MACHINE_NUMBER_PLACEHOLDER: char = '#';

/// The maximum length of a hostname on Linux.
const HOSTNAME_BYTES_MAX: usize = 64;

/// The signals that `stop-signal` accepts by name, without the `SIG` prefix.
const STOP_SIGNALS: [(&str, i32); 12] = [
    ("TERM", libc::SIGTERM),
    ("INT", libc::SIGINT),
    ("QUIT", libc::SIGQUIT),
    ("HUP", libc::SIGHUP),
    ("ABRT", libc::SIGABRT),
    ("ALRM", libc::SIGALRM),
    ("CONT", libc::SIGCONT),
    ("KILL", libc::SIGKILL),
    ("USR1", libc::SIGUSR1),
    ("USR2", libc::SIGUSR2),
    ("WINCH", libc::SIGWINCH),
    ("PWR", libc::SIGPWR),
];

/// The settings of a machine whose root file system is a container image. Where an image has a corresponding setting,
/// such as its entrypoint or user, `None` selects the image's.
#[derive(Clone, Debug, Default)]
pub struct Container {
    /// The name of the image, followed by the name of the image to upgrade to, if there is one.
    pub images: Vec<String>,
    /// The program and its first arguments. A list in `command` follows them.
    pub entrypoint: Option<Vec<String>>,
    /// The `literal-env` key: environment variables in whose values `$` is not expanded.
    pub env: Variables,
    /// The user who runs the commands, as `USER` or `USER:GROUP`.
    pub user: Option<String>,
    /// The user's supplementary groups.
    pub groups: Vec<String>,
    /// The working directory of the commands.
    pub working_directory: Option<String>,
    /// The volumes, files and directories to mount into the image.
    pub mounts: Vec<Mount>,
    /// The hostname that programs see. It defaults to the machine's name.
    pub hostname: Option<String>,
    /// Additional names under which other machines can reach this one. A trailing `#` stands for the machine's number.
    pub aliases: Vec<String>,
    /// A fixed IP address for the machine.
    pub address: Option<Ipv4Addr>,
    /// Whether the program's standard input stays open and empty.
    pub is_stdin_open: bool,
}

/// An entry of the `mounts` key: a volume, file or directory that is mounted into a machine's image.
#[derive(Clone, Debug)]
pub struct Mount {
    pub source: MountSource,
    /// The absolute path at which the machine sees the mount.
    pub target: String,
    pub is_read_only: bool,
    /// The permission bits of the file, if the source is [`MountSource::Text`].
    pub mode: Option<u32>,
}

/// Where the contents of a [`Mount`] come from.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MountSource {
    /// A directory that starts out with the image's files at the target path. Machines that use the same volume name
    /// share it. `None` is an anonymous volume.
    Volume(Option<String>),
    /// A file or directory on the host. A relative path starts at the system file's directory.
    Path(PathBuf),
    /// A file with these contents.
    Text(String),
    /// A directory in memory, like a tmpfs. It is emptied whenever the server ends.
    Memory,
}

impl Container {
    /// Parses the container keys of a node's or the client's table. Returns `None` if the table has no `image`, and
    /// rejects any other container key in that case.
    pub fn read(table: &Fields<'_, '_>) -> Result<Option<Self>, PlanError> {
        let Some(image) = table.optional::<String>("image")? else {
            let mut spots = IMAGE_ONLY_KEYS.iter().filter_map(|key| table.spot(key));
            return match spots.find(|spot| spot.key != "address" || !has_dynamic_address(table)) {
                Some(spot) if spot.key == "address" => {
                    Err(spot.wrong_value("write `dynamic`; a fixed address needs `image`"))
                }
                Some(spot) => Err(spot.error(Problem::Conflict(format!("`{}` needs `image`", spot.key)))),
                None => Ok(None),
            };
        };
        let mut images = vec![image];
        if let Some(upgrade) = upgrade_table(table) {
            images.push(upgrade.required("image", Some("image = \"db:2\""))?);
        }
        let mounts = table.spot("mounts").map(|spot| spot.items("a list of mounts")).transpose()?;

        let container = Self {
            images,
            entrypoint: table.spot("entrypoint").map(|spot| read_scalars(&spot)).transpose()?,
            env: read_variable_table(table, "literal-env")?,
            user: table.spot("user").map(|spot| read_scalar(&spot)).transpose()?,
            groups: table.spot("groups").map(|spot| read_scalars(&spot)).transpose()?.unwrap_or_default(),
            working_directory: table.optional("folder")?,
            mounts: mounts.into_iter().flatten().map(|spot| read_mount(&spot)).collect::<Result<_, _>>()?,
            hostname: table.optional("hostname")?,
            aliases: read_patterns(table.spot("aliases"))?,
            address: read_address(table)?,
            is_stdin_open: table.optional("stdin-open")?.unwrap_or(false),
        };
        container.validate_names(table)?;
        Ok(Some(container))
    }

    /// Rejects a `hostname` or an entry of `aliases` that is too long, or that contains invalid characters. The error
    /// points into `table`, from which they were parsed.
    fn validate_names(&self, table: &Fields<'_, '_>) -> Result<(), PlanError> {
        let invalid = |spot: Spot<'_, '_>, bytes_max: usize| {
            Err(spot.wrong_value(format!("a name has at most {bytes_max} letters, digits, `-`, `_` and `.`")))
        };

        if let (Some(spot), Some(hostname)) = (table.spot("hostname"), &self.hostname)
            && (!is_valid_hostname(hostname) || hostname.len() > HOSTNAME_BYTES_MAX)
        {
            return invalid(spot, HOSTNAME_BYTES_MAX);
        }

        let is_valid_alias = |alias: &String| {
            is_valid_hostname(alias.strip_suffix(MACHINE_NUMBER_PLACEHOLDER).unwrap_or(alias))
                && alias.len() <= dns::NAME_BYTES_MAX
        };
        if let Some(spot) = table.spot("aliases")
            && !self.aliases.iter().all(is_valid_alias)
        {
            return invalid(spot, dns::NAME_BYTES_MAX);
        }
        Ok(())
    }
}

/// Whether `name` uses only the characters that are allowed in the hostname of a machine with an image. As in Compose,
/// these include `_` and `.`, which a machine without an image must not have in its name.
pub fn is_valid_hostname(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

/// Whether the table lets its machines return with new addresses.
pub fn has_dynamic_address(table: &Fields<'_, '_>) -> bool {
    table.spot("address").is_some_and(|spot| spot.text("") == Ok("dynamic"))
}

/// Parses the `address` key, a fixed IPv4 address. It must be an ordinary unicast address, and the table must not have
/// a `count`, because machines cannot share it.
fn read_address(table: &Fields<'_, '_>) -> Result<Option<Ipv4Addr>, PlanError> {
    let Some(spot) = table.spot("address").filter(|_| !has_dynamic_address(table)) else { return Ok(None) };
    // The addresses from 224.0.0.0 on are multicast or reserved.
    let is_unicast = |ip: Ipv4Addr| !(ip.is_loopback() || ip.is_unspecified() || ip.octets()[0] >= 224);
    match spot.text("an address")?.parse() {
        Ok(address) if is_unicast(address) && table.spot("count").is_none() => Ok(Some(address)),
        _ => Err(spot.wrong_value("expected `dynamic`, or an address such as 10.5.0.2, for one machine")),
    }
}

/// Parses the `stop-signal` key into a signal number.
pub fn read_signal(spot: &Spot<'_, '_>) -> Result<i32, PlanError> {
    parse_signal(&read_scalar(spot)?).ok_or_else(|| spot.wrong_value("expected a signal such as SIGINT"))
}

/// Converts a stop signal, given as `SIGINT`, `INT` or `2`, to its number. Returns `None` for an unsupported name, or
/// for a number outside of 1 to 31.
pub fn parse_signal(name: &str) -> Option<i32> {
    let bare_name = name.strip_prefix("SIG").unwrap_or(name);
    match STOP_SIGNALS.iter().find(|(known, _)| known.eq_ignore_ascii_case(bare_name)) {
        Some((_, number)) => Some(*number),
        None => name.parse().ok().filter(|number| (1..32).contains(number)),
    }
}

/// Parses a node's `command`, `ready` or `upgrade` key, and returns the command, or `None` if there is none.
///
/// Without an image, the value is a shell command. With an image, there are more forms:
///
/// * A list holds arguments that run without a shell. It is returned as a JSON array, as in a Dockerfile.
/// * If `command` is absent, the result is `[]`, which stands for the image's default command.
/// * `upgrade` may be a table with an `image`. Its `command` defaults to the node's.
pub fn read_command(node: &Fields<'_, '_>, key: &str) -> Result<Option<String>, PlanError> {
    if node.spot("image").is_none() {
        return node.optional(key);
    }
    if key == "upgrade"
        && let Some(upgrade) = upgrade_table(node)
    {
        upgrade.only(&["image", "command"])?;
        return match upgrade.spot("command") {
            Some(spot) => read_shell_or_exec_form(&spot).map(Some),
            None => read_command(node, "command"),
        };
    }
    match node.spot(key) {
        Some(spot) => read_shell_or_exec_form(&spot).map(Some),
        None if key == "command" => Ok(Some("[]".to_owned())),
        None => Ok(None),
    }
}

/// Parses a command for a machine with an image. A string is returned as it is, and a list of arguments as a JSON
/// array.
fn read_shell_or_exec_form(spot: &Spot<'_, '_>) -> Result<String, PlanError> {
    if spot.items("").is_ok() {
        Ok(serde_json::to_string(&read_scalars(spot)?).expect("a list is plain data"))
    } else {
        String::read(spot)
    }
}

/// Returns a node's `upgrade` key if it is a table, as in `upgrade = { image = "db:2" }`, and not a command.
fn upgrade_table<'a, 'i>(node: &Fields<'a, 'i>) -> Option<Fields<'a, 'i>> {
    node.spot("upgrade")?.fields("the table `upgrade`").ok()
}

/// Reads a TOML array of strings, numbers or booleans, each as text.
fn read_scalars(spot: &Spot<'_, '_>) -> Result<Vec<String>, PlanError> {
    spot.items("a list")?.map(|item| read_scalar(&item)).collect()
}

/// Parses an entry of the `mounts` key, which is either a table or just the target path of an anonymous volume. Rejects
/// mounts that involve `/`, the kernel's file systems or a socket on the host.
fn read_mount(spot: &Spot<'_, '_>) -> Result<Mount, PlanError> {
    let mount = match spot.text("") {
        Ok(target) => {
            Mount { source: MountSource::Volume(None), target: target.to_owned(), is_read_only: false, mode: None }
        }
        Err(_) => read_mount_table(spot)?,
    };

    if !mount.target.starts_with('/') || is_root_or_kernel_path(Path::new(&mount.target)) {
        return Err(spot.wrong_value("the target must be a path below `/`, and outside of /dev, /proc and /sys"));
    }
    if let MountSource::Path(path) = &mount.source
        && (is_root_or_kernel_path(path) || path.extension().is_some_and(|extension| extension == "sock"))
    {
        return Err(
            spot.wrong_value("a machine sees neither the kernel nor the sockets of this host; remove the mount")
        );
    }
    Ok(mount)
}

/// Parses a mount that is written as a table, such as `{ volume = "data", target = "/data" }`.
fn read_mount_table(spot: &Spot<'_, '_>) -> Result<Mount, PlanError> {
    let fields = spot.fields("a mount")?;
    fields.only(&["target", "volume", "path", "text", "memory", "read-only", "mode"])?;

    let path = fields.optional::<String>("path")?;
    let memory = fields.optional::<bool>("memory")?;
    let volume = fields.optional("volume")?;
    let text = fields.optional("text")?;
    let source = match (volume, path, text, memory) {
        (name, None, None, None | Some(false)) => MountSource::Volume(name),
        // Collecting the components drops repeated slashes and inner `.` components.
        (None, Some(path), None, None) => MountSource::Path(PathBuf::from(path).components().collect()),
        (None, None, Some(text), None) => MountSource::Text(text),
        (None, None, None, Some(true)) => MountSource::Memory,
        _ => return Err(spot.wrong_value("a mount has one of `volume`, `path`, `text` and `memory`")),
    };

    let target = fields.required("target", Some("target = \"/data\""))?;
    let mode = fields.optional::<u64>("mode")?;
    if mode.is_some_and(|mode| mode > 0o7777 || !matches!(source, MountSource::Text(_))) {
        return Err(spot.wrong_value("only a mount with `text` has a `mode`, such as 0o755"));
    }
    let is_read_only = fields.optional("read-only")?.unwrap_or(false);
    Ok(Mount { source, target, is_read_only, mode: mode.map(|mode| mode as u32) })
}

/// Whether a path is `/`, or lies in `/dev`, `/proc` or `/sys`. Such a path can be neither the source nor the target of
/// a mount.
fn is_root_or_kernel_path(path: &Path) -> bool {
    path == "/" || ["/dev", "/proc", "/sys"].iter().any(|kernel_path| path.starts_with(kernel_path))
}

/// Parses the `after` keys of all nodes, and rejects circular dependencies.
///
/// `kinds` holds the name of each machine's `[node.NAME]` table. For each of these machines, the result lists the
/// indexes of the machines that it waits for before its first start, and the state that each must reach.
pub fn read_start_dependencies(
    file: &Fields<'_, '_>,
    kinds: &[&str],
) -> Result<Vec<Vec<(usize, StartCondition)>>, PlanError> {
    let machines_of = |kind: &str| (0..kinds.len()).filter(|node| kinds[*node] == kind).collect::<Vec<_>>();

    let mut dependencies = vec![Vec::new(); kinds.len()];
    let tables = file.spot("node").map(|spot| spot.fields("the table of nodes")).transpose()?;
    for (_, table) in tables.iter().flat_map(Fields::spots) {
        let Some(after) = table.fields("a node")?.spot("after") else { continue };
        for (_, awaited) in after.fields("the table `after`")?.spots() {
            if !kinds.contains(&awaited.key) {
                let allowed = kinds.iter().map(|kind| (*kind).to_owned()).collect();
                return Err(awaited.unknown("node", awaited.key, allowed));
            }
            let state = StartCondition::read(&awaited)?;
            for waiter in machines_of(table.key) {
                dependencies[waiter].extend(machines_of(awaited.key).into_iter().map(|machine| (machine, state)));
            }
        }
        // Check after each table, so that the error points at the key that closes the cycle.
        if has_cycle(&dependencies) {
            return Err(after.wrong_value("machines wait for each other in a circle; remove one of these conditions"));
        }
    }
    Ok(dependencies)
}

/// Whether some machines could never start because they wait for each other. `dependencies` lists, for each machine,
/// the indexes of those that it waits for.
fn has_cycle(dependencies: &[Vec<(usize, StartCondition)>]) -> bool {
    let mut waiting: Vec<usize> = (0..dependencies.len()).collect();
    while let Some(startable) =
        waiting.iter().position(|node| dependencies[*node].iter().all(|(awaited, _)| !waiting.contains(awaited)))
    {
        waiting.swap_remove(startable);
    }
    !waiting.is_empty()
}

/// Parses the `[images]` table, which maps each image name to its pinned digest.
pub fn read_digests(file: &Fields<'_, '_>) -> Result<BTreeMap<String, String>, PlanError> {
    let mut digests = BTreeMap::new();
    let Some(table) = file.spot("images") else { return Ok(digests) };
    for (_, spot) in table.fields("the table `images`")?.spots() {
        let digest = spot.text("a digest")?;
        if !images::is_digest(digest) {
            return Err(spot.wrong_value("a digest is `sha256:` and 64 digits"));
        }
        digests.insert(spot.key.to_owned(), digest.to_owned());
    }
    Ok(digests)
}
