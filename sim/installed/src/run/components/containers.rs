//! Runs programs on the machines that have a container image, much as Docker would.
//!
//! Before a run, `install` opens the images and the mounted host paths, and `builder` assembles each machine's disk and
//! root directory from them. `layout` chooses the files that go on that disk, and `user` looks up the container's user.
//! During the run, [`Containers`] adapts each program to its image: its root, its environment and its entry point.

mod builder;
mod error;
mod install;
mod layout;
mod user;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

use harness::run::Failure;
use images::Image;
use machine::{
    HERE, MachineError, Program,
    cluster::{Cluster, HostId, Root},
};

pub use self::install::ContainerSources;
use self::user::User;
use super::{assertions, commands::DEFAULT_PATH};
use crate::{
    run::state::{RunState, Stop, fail},
    spec::{
        container::{self, Container},
        settings::Variables,
    },
};

/// Environment variables that Reenact normally sets, but omits on any machine whose container image or compose service
/// defines them.
const OVERRIDABLE_VARIABLES: [&str; 4] = ["NODE", "NODES", "MEMBERS", "ADDRESSES"];

/// Environment variables that Reenact normally sets, but omits on a server's machine if its container image or compose
/// service defines them. Clients always get Reenact's values.
const OVERRIDABLE_NODE_VARIABLES: [&str; 4] = ["ADDRESS", "PEER_ADDRESSES", "FIRST", "PYTHONUNBUFFERED"];

/// The installed container images of a run's machines. Machines without an image have no entries here.
#[derive(Default)]
pub struct Containers {
    /// The images of each machine: the initial one, and then the one to upgrade to, if any.
    images: BTreeMap<usize, Vec<InstalledImage>>,
    /// For each machine, the index in `images` of the one that it currently runs. A missing entry means 0.
    active_image: BTreeMap<usize, usize>,
    /// The bind mounts in which the cluster tracks the files that programs use.
    project_mounts: BTreeSet<ProjectMount>,
}

/// A bind mount of the system file's directory, or of one of its ancestors. Reenact writes its results there, so only
/// the files that programs actually use count as part of the build under test.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ProjectMount {
    /// The mount point in the machine's root, with symbolic links resolved.
    target: String,
    /// The host path, as written in the system file.
    source: PathBuf,
}

/// A container image as installed on one machine, with the system file's overrides applied to its configuration.
struct InstalledImage {
    root: Root,
    /// The defaults for `PATH`, `HOME` and `HOSTNAME`, followed by the variables of the image and of the service.
    env: Variables,
    entrypoint: Vec<String>,
    /// The arguments for `entrypoint` if the node has no `command` of its own.
    default_command: Vec<String>,
    /// The signal that asks the server to stop.
    stop_signal: i32,
}

impl InstalledImage {
    /// Merges the configuration of `image` with the settings in `container`, which take precedence.
    fn new(container: &Container, image: &Image, root: Root, user: &User) -> Self {
        let config = &image.config;

        let default_env = [("PATH", DEFAULT_PATH), ("HOME", &user.home), ("HOSTNAME", &root.name)];
        let image_env = config.env.iter().flatten().filter_map(|variable| variable.split_once('='));
        let mut env: Variables =
            default_env.into_iter().chain(image_env).map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        env.extend(container.env.iter().cloned());

        let entrypoint = container.entrypoint.as_ref().or(config.entrypoint.as_ref());
        let entrypoint = entrypoint.into_iter().flatten().skip_while(|word| word.is_empty()).cloned().collect();
        // The image's default arguments are meant for its own entry point.
        let overrides_entrypoint = container.entrypoint.as_ref().is_some_and(|words| !words.is_empty());
        let default_command = if overrides_entrypoint { Vec::new() } else { config.cmd.clone().unwrap_or_default() };

        let stop_signal = config.stop_signal.as_deref().and_then(container::parse_signal);
        Self { root, env, entrypoint, default_command, stop_signal: stop_signal.unwrap_or(libc::SIGTERM) }
    }

    /// Merges the image's variables into a program's `environment`. `is_node` is false on a client's machine.
    ///
    /// The program's variables normally win. The exceptions are the default directories in `$PATH`, because the image
    /// knows where its executables are, and a few generic names that the image may use for its own settings.
    fn merge_environment(&self, environment: &mut Variables, is_node: bool) {
        let image_path = self.env.iter().rfind(|(name, _)| name == "PATH").map_or(DEFAULT_PATH, |(_, value)| value);
        for (_, value) in environment.iter_mut().filter(|(name, _)| name == "PATH") {
            *value = value.replace(DEFAULT_PATH, image_path);
        }

        // Clients need Reenact's other variables, so an image can override those only on a node.
        let is_overridable =
            |name: &str| OVERRIDABLE_VARIABLES.contains(&name) || is_node && OVERRIDABLE_NODE_VARIABLES.contains(&name);
        let is_defined_by_image = |name: &str| self.env.iter().any(|(defined, _)| defined == name);
        environment.retain(|(name, _)| !(is_overridable(name) && is_defined_by_image(name)));

        environment.splice(..0, self.env.iter().cloned());
    }
}

impl Containers {
    /// Returns the image that a machine currently runs, if it has any.
    fn current_image(&self, host: usize) -> Option<&InstalledImage> {
        let images = self.images.get(&host)?;
        let index = self.active_image.get(&host).copied().unwrap_or(0);
        images.get(index).or(images.first())
    }

    /// Whether the machine runs its programs in a container image.
    pub fn has_image(&self, host: usize) -> bool {
        self.images.contains_key(&host)
    }

    /// Returns the files that programs used through bind mounts of the system file's directory or its ancestors. The
    /// paths begin with `/here`. They include files that a program created, which do not exist on the host.
    pub fn used_files(&self, cluster: &mut Cluster) -> Vec<PathBuf> {
        let watched = cluster.watched_files();
        let mut used = Vec::new();
        for ProjectMount { target, source } in &self.project_mounts {
            for relative in watched.iter().filter_map(|path| path.strip_prefix(target).ok()) {
                // Going through the components removes each `.` from the path.
                used.push(Path::new(HERE).join(source).join(relative).components().collect());
            }
        }
        used
    }

    /// Returns the signal that asks a machine's server to stop: the one that its image specifies, or else SIGTERM.
    pub fn stop_signal(&self, host: usize) -> i32 {
        self.current_image(host).map_or(libc::SIGTERM, |image| image.stop_signal)
    }

    /// Selects the initial or the upgraded image for the programs that start on a node from now on.
    pub fn select_image(&mut self, node: usize, is_upgraded: bool) {
        self.active_image.insert(node, is_upgraded.into());
    }

    /// Returns `program` as it must be started on the machine `host`. Every program gets the variables for the
    /// Antithesis SDKs.
    ///
    /// If the machine has an image, this also makes that image its root, merges in the image's variables, and runs a
    /// command that was written as a list without a shell. Only a node's server (`is_server`) gets the entry point.
    pub fn prepare_program(
        &self,
        run: &mut RunState<'_>,
        host: usize,
        is_server: bool,
        program: &Program,
    ) -> Result<Program, Stop> {
        let mut program = program.clone();
        program.environment.splice(..0, assertions::sdk_variables());
        let image = self.current_image(host);
        if let Some(image) = image {
            image.merge_environment(&mut program.environment, host < run.system.nodes.len());
        }
        super::sanitizers::turn_off_leak_check(&mut program.environment);
        let Some(image) = image else { return Ok(program) };

        let mut root = image.root.clone();
        root.is_stdin_open &= is_server;
        run.cluster.set_root(host as HostId, root);

        let Some(mut words) = command_as_list(&program) else { return Ok(program) };
        if is_server {
            let arguments = if words.is_empty() { &image.default_command } else { &words };
            words = [&image.entrypoint[..], arguments].concat();
        }
        let Some((path, arguments)) = words.split_first() else {
            return fail("commands", format!("`{}` has no command, and neither has its image", run.machine_name(host)));
        };
        Ok(Program { path: path.into(), arguments: arguments.to_vec(), ..program })
    }

    /// Converts the error from starting `program` into the reason to stop the run. If the machine has an image and the
    /// executable is missing or not executable, the message says how to fix that.
    pub fn start_error(&self, run: &RunState<'_>, host: usize, program: &Program, error: MachineError) -> Stop {
        if !self.has_image(host) {
            return error.into();
        }
        let remedy = match error.kind() {
            io::ErrorKind::NotFound if program.path == Path::new("/bin/sh") => {
                "its image has no shell; write the command as a list"
            }
            io::ErrorKind::NotFound => "its image lacks this program, or the interpreter that the program names",
            io::ErrorKind::PermissionDenied => "the file is not executable",
            _ => return error.into(),
        };
        let detail = format!("`{}` cannot start {}: {remedy}", run.machine_name(host), program.path.display());
        Stop::Failed(Failure::harness("commands", detail))
    }
}

/// Returns the words of a command that the system file gives as a list, or `None` for a shell command. The parser
/// encodes such a command as a JSON array, as in a Dockerfile, so it arrives here as the script of `/bin/sh -c`.
fn command_as_list(program: &Program) -> Option<Vec<String>> {
    if program.path != Path::new("/bin/sh") {
        return None;
    }
    serde_json::from_str(program.arguments.get(1)?).ok()
}
