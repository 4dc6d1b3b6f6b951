//! Runs a command on the real kernel so that it sees the host's files, but can change only the directories it is given.
//!
//! A compiler needs the user's tools, settings and sources at their real paths. But it may also run the project's code,
//! such as a build script. Confinement protects the host from accidents. It does not stop a program that tries to
//! escape.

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
    ErrorContext as _, MachineError, Role,
    control::{self, set_role},
    isolate, root,
};

/// The environment variable that passes the [`Job`] to the isolated process, as JSON.
const JOB_VARIABLE: &str = "REENACT_CONFINED";

/// How often the isolated process checks whether a command with a time limit has exited.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The permissions of a command that runs on the real kernel: where it may write, whether it may use the network, and
/// for how long it may run. It is cut off from the host's processes, IPC objects, FIFOs and socket files.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Confined {
    /// The directories in which the command's writes change the host's real files.
    pub writable: Vec<PathBuf>,
    /// The directories in which its writes succeed, but are discarded afterwards. Writes to any other directory either
    /// fail or are discarded too.
    pub scratch: Vec<PathBuf>,
    /// Whether it can use the host's network. Otherwise it has only its own loopback interface.
    pub has_network: bool,
    /// The real time after which it is killed. If this is set, its output is not captured, so that a background process
    /// that inherited the pipes cannot keep the caller waiting.
    pub time_max: Option<Duration>,
}

/// The result of a confined command.
#[derive(Serialize, Deserialize)]
pub struct Finished {
    /// Whether it exited with status 0.
    pub is_success: bool,
    /// Its standard output. Empty if it had a time limit.
    pub output: String,
    /// Its standard error. Empty if it had a time limit.
    pub errors: String,
    /// The files in the [`Confined::scratch`] directories whose changes were discarded. Empty if it had a time limit.
    pub discarded: Vec<PathBuf>,
    /// The contents of the files that it left in [`Confined::MEMORY`], by their paths relative to that directory.
    pub files: BTreeMap<PathBuf, String>,
}

/// A command and its permissions, in the form in which the parent sends them to the isolated process.
#[derive(Serialize, Deserialize)]
struct Job {
    /// The command's permissions and its time limit.
    limits: Confined,
    program: OsString,
    arguments: Vec<OsString>,
    /// The changes to the inherited environment. A value of `None` removes the variable.
    variables: Vec<(OsString, Option<OsString>)>,
    /// The working directory, as an absolute path.
    directory: PathBuf,
    /// The caller's user ID, which the command should see as its own. The isolated process is root in its namespace.
    user: u32,
}

impl Confined {
    /// An in-memory directory in which the command can leave files for the caller. They may contain secrets, because
    /// they never reach a disk, even if the command is killed.
    pub const MEMORY: &str = root::confined::MEMORY_DIR;

    /// Runs `command` with these permissions, and waits for it. It starts this executable as an isolated process, whose
    /// `main` function must call [`Confined::inside`].
    pub fn run(&self, command: &Command) -> Result<Finished, MachineError> {
        self.run_until(command, || false)
    }

    /// Runs `command` like [`Confined::run`], but kills it and fails as soon as `is_stopped` returns true.
    pub fn run_until(&self, command: &Command, is_stopped: fn() -> bool) -> Result<Finished, MachineError> {
        let directory = command.get_current_dir().unwrap_or(Path::new("."));
        let job = Job {
            limits: self.clone(),
            program: command.get_program().into(),
            arguments: command.get_args().map(Into::into).collect(),
            variables: command.get_envs().map(|(name, value)| (name.into(), value.map(Into::into))).collect(),
            directory: std::path::absolute(directory).context("find a directory")?,
            user: rustix::process::getuid().as_raw(),
        };

        let mut isolated = Command::new("/proc/self/exe");
        isolated.env(JOB_VARIABLE, serde_json::to_string(&job).context("describe a command")?);
        set_role(&mut isolated, Role::Control);
        // Ctrl-C must kill the intermediate process outside the namespace, which takes the command down with it.
        isolate::use_default_signal_actions(&mut isolated);
        isolate::isolate_for_user(&mut isolated, self.has_network);
        let mut child = isolated.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().map_err(control::spawn_error)?;
        let pipe = child.stdout.take().expect("standard output is a pipe");
        let reader = thread::spawn(|| io::read_to_string(pipe));
        while !reader.is_finished() {
            if is_stopped() {
                child.kill().context("stop the isolated process")?;
            }
            thread::sleep(EXIT_POLL_INTERVAL);
        }
        let status = child.wait().context("wait for the isolated process")?;
        let output = reader.join().expect("reading does not panic").context("read from the isolated process")?;
        root::disk_layers::remove_abandoned();

        let result = match serde_json::from_str::<Result<Finished, String>>(&output) {
            Ok(response) => response.map_err(io::Error::other),
            Err(_) => Err(io::Error::other(format!("the isolated process ended with {status}"))),
        };
        result.context("run the command in isolation")
    }

    /// The `main` function of the isolated process that [`Confined::run`] starts. It runs the command, and prints the
    /// result as JSON. Returns `None` if this process was started in some other way.
    pub fn inside() -> Option<ExitCode> {
        let job: Job = serde_json::from_str(&std::env::var(JOB_VARIABLE).ok()?).ok()?;
        let result = job.run().map_err(|error| error.to_string());
        let response = serde_json::to_vec(&result).ok()?;
        let written = io::stdout().write_all(&response).and_then(|()| io::stdout().flush());
        Some(if written.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

impl Job {
    /// Switches the isolated process to the confined file system, runs the command there, and collects its results.
    fn run(self) -> Result<Finished, MachineError> {
        let Confined { writable, scratch, has_network, time_max } = &self.limits;
        let scratch_overlays = root::confined::build(writable, scratch).context("protect the files of the host")?;
        if !has_network {
            isolate::bring_up_loopback().context("switch on the loopback interface")?;
        }
        let mut command = self.command();
        let start_action = format!("start `{}`", self.program.display());

        if let Some(time_max) = time_max {
            let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().context(&start_action)?;
            let is_success = succeeds_within(child.id(), *time_max);
            isolate::kill_all_others();
            return Ok(Finished {
                is_success,
                output: String::new(),
                errors: String::new(),
                discarded: Vec::new(),
                files: read_memory_files(),
            });
        }

        let output = command.output().context(&start_action)?;
        let mut discarded = Vec::new();
        for overlay in &scratch_overlays {
            list_files(&overlay.upper_layer, &overlay.mount_point, &mut discarded);
        }
        Ok(Finished {
            is_success: output.status.success(),
            output: String::from_utf8_lossy(&output.stdout).into_owned(),
            errors: String::from_utf8_lossy(&output.stderr).into_owned(),
            discarded,
            files: read_memory_files(),
        })
    }

    /// Rebuilds the caller's command, with the caller's user ID and without the isolated process's own variables.
    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).current_dir(&self.directory).env_remove(JOB_VARIABLE);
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
        // Without its own process group, a script that runs `kill 0` would signal the user's shell.
        command.process_group(0).stdin(Stdio::null());
        command
    }
}

/// Waits up to `time_max` for the child `pid`, and returns whether it exited with status 0 in that time. This process
/// is PID 1 of its namespace, so it also reaps orphans while it waits.
fn succeeds_within(pid: u32, time_max: Duration) -> bool {
    let start = Instant::now();
    while start.elapsed() < time_max {
        if let Some((_, status)) = isolate::reap().into_iter().find(|(reaped, _)| *reaped == pid) {
            return status.success();
        }
        thread::sleep(EXIT_POLL_INTERVAL);
    }
    false
}

/// Reads the regular files that the command left in [`Confined::MEMORY`]. The keys are relative to that directory.
fn read_memory_files() -> BTreeMap<PathBuf, String> {
    let memory_dir = Path::new(Confined::MEMORY);
    let mut names = Vec::new();
    list_files(memory_dir, Path::new(""), &mut names);
    names.retain(|name| memory_dir.join(name).is_file());
    let read = |name: PathBuf| {
        let bytes = fs::read(memory_dir.join(&name)).ok()?;
        Some((name, String::from_utf8_lossy(&bytes).into_owned()))
    };
    names.into_iter().filter_map(read).collect()
}

/// Appends everything below `directory`, except for directories, to `files`. In each path, `prefix` takes the place of
/// `directory`.
fn list_files(directory: &Path, prefix: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = prefix.join(&*entry.file_name().to_string_lossy());
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            list_files(&entry.path(), &path, files);
        } else {
            files.push(path);
        }
    }
}
