//! A command on the real kernel that sees the host as it is, but can change only the directories that it is given.
//!
//! A compiler needs the user's tools, settings and sources at their real paths. It may also run code of the project,
//! such as a build script. This protects the host from accidents. It does not contain a program that wants to escape.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs,
    io::{self, Write as _},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
    thread,
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};

use crate::{
    MachineError, Role, Tried as _,
    control::{self, set_role},
    isolate, root,
};

/// The variable with the job of the isolated process.
const JOB: &str = "REENACT_CONFINED";

/// The time between two checks whether a command with a time limit has ended.
const LOOK: Duration = Duration::from_millis(5);

/// The limits of a command. It reaches no socket, FIFO, process or IPC object of the host.
#[derive(Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Confined {
    /// The directories in which its writes are real.
    pub writable: Vec<PathBuf>,
    /// The directories in which its writes succeed, and are then discarded. Elsewhere they fail, or are discarded, too.
    pub scratch: Vec<PathBuf>,
    /// Whether it uses the network of the host. Otherwise it has only a loopback interface of its own.
    pub has_network: bool,
    /// The time after which it is killed. With a limit, its output is discarded, so that no process which it leaves
    /// behind keeps the caller waiting.
    pub time_max: Option<Duration>,
}

/// The result of a command.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finished {
    /// Whether it exited with status 0.
    pub is_success: bool,
    /// Its standard output.
    pub output: String,
    /// Its standard error.
    pub errors: String,
    /// The files in [`Confined::scratch`] that it wrote in vain.
    pub discarded: Vec<PathBuf>,
    /// The texts of the files that it left in [`Confined::MEMORY`], by their paths within that directory.
    pub files: BTreeMap<PathBuf, String>,
}

#[derive(Serialize, Deserialize)]
struct Job {
    limits: Confined,
    program: OsString,
    arguments: Vec<OsString>,
    /// The variables that the command sets, or removes.
    variables: Vec<(OsString, Option<OsString>)>,
    directory: PathBuf,
    /// The user who has asked. The isolated process itself is root in its namespace.
    user: u32,
}

impl Confined {
    /// The command's directory for files that may contain secrets. They never reach a disk, even if it is killed.
    pub const MEMORY: &str = root::host::MEMORY;

    /// Runs a command in an isolated process of this program, which must call [`Confined::inside`].
    pub fn run(&self, command: &Command) -> Result<Finished, MachineError> {
        let job = Job {
            limits: self.clone(),
            program: command.get_program().into(),
            arguments: command.get_args().map(Into::into).collect(),
            variables: command.get_envs().map(|(name, value)| (name.into(), value.map(Into::into))).collect(),
            directory: std::path::absolute(command.get_current_dir().unwrap_or(Path::new(".")))
                .tried("find a directory")?,
            user: rustix::process::getuid().as_raw(),
        };
        let mut isolated = Command::new("/proc/self/exe");
        set_role(isolated.env(JOB, serde_json::to_string(&job).tried("describe a command")?), Role::Control);
        // Ctrl-C must end the process that waits for the namespace, and so the command.
        isolate::handle_signals(&mut isolated);
        isolate::isolate_for_user(&mut isolated, self.has_network);
        let answer = isolated.stdin(Stdio::null()).stderr(Stdio::inherit()).output().map_err(control::refused)?;
        root::disk_layers::remove_abandoned();
        let ended = |_| io::Error::other(format!("the isolated process ended with {}", answer.status));
        let finished = serde_json::from_slice::<Result<Finished, String>>(&answer.stdout).map_err(ended);
        finished.and_then(|finished| finished.map_err(io::Error::other)).tried("run the command in isolation")
    }

    /// The `main` function of the isolated process, if [`Confined::run`] has started it.
    pub fn inside() -> Option<ExitCode> {
        let job: Job = serde_json::from_str(&std::env::var(JOB).ok()?).ok()?;
        let answer = serde_json::to_vec(&job.run().map_err(|error| error.to_string())).ok()?;
        let written = io::stdout().write_all(&answer).and_then(|()| io::stdout().flush());
        Some(ExitCode::from(u8::from(written.is_err())))
    }
}

impl Job {
    fn run(self) -> Result<Finished, MachineError> {
        let Confined { writable, scratch, has_network, time_max } = &self.limits;
        let overlays = root::host::make(writable, scratch).tried("protect the files of the host")?;
        if !has_network {
            isolate::raise_loopback().tried("switch on the loopback interface")?;
        }
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).current_dir(&self.directory).env_remove(JOB);
        set_role(&mut command, Role::Outside);
        for (name, value) in &self.variables {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        if self.user != 0 {
            isolate::pretend_user(&mut command, self.user);
        }
        // With `kill 0`, a script would otherwise reach the group of the user's shell.
        command.process_group(0).stdin(Stdio::null());
        let start = format!("start `{}`", self.program.display());
        if let Some(time_max) = time_max {
            let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().tried(&start)?;
            let is_success = succeeds_within(child.id(), *time_max);
            isolate::end_all_others();
            let files = files_in_memory();
            return Ok(Finished {
                is_success,
                output: String::new(),
                errors: String::new(),
                discarded: Vec::new(),
                files,
            });
        }
        let output = command.output().tried(&start)?;
        let mut discarded = Vec::new();
        overlays.iter().for_each(|(place, upper)| list_files(upper, place, &mut discarded));
        Ok(Finished {
            is_success: output.status.success(),
            output: String::from_utf8_lossy(&output.stdout).into_owned(),
            errors: String::from_utf8_lossy(&output.stderr).into_owned(),
            discarded,
            files: files_in_memory(),
        })
    }
}

/// Waits for a child. This is the first process of its namespace, so it also collects the orphans.
fn succeeds_within(pid: u32, time_max: Duration) -> bool {
    let began = Instant::now();
    while began.elapsed() < time_max {
        if let Some((_, status)) = isolate::reap().into_iter().find(|(ended, _)| *ended == pid) {
            return status.success();
        }
        thread::sleep(LOOK);
    }
    false
}

fn files_in_memory() -> BTreeMap<PathBuf, String> {
    let memory = Path::new(Confined::MEMORY);
    let mut names = Vec::new();
    list_files(memory, Path::new(""), &mut names);
    names.retain(|name| memory.join(name).is_file());
    let read = |name: PathBuf| {
        let bytes = fs::read(memory.join(&name)).ok()?;
        Some((name, String::from_utf8_lossy(&bytes).into_owned()))
    };
    names.into_iter().filter_map(read).collect()
}

/// Adds the files below a directory, with the paths that they would have at `place`.
fn list_files(directory: &Path, place: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = place.join(&*entry.file_name().to_string_lossy());
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            list_files(&entry.path(), &path, files);
        } else {
            files.push(path);
        }
    }
}
