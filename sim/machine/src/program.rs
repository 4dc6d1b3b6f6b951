//! Describes a program to run, and starts it on a simulated machine with the shim loaded.

use std::{
    collections::BTreeMap,
    fs::{self, OpenOptions},
    path::{Path, PathBuf},
    process::Command,
};

use rustix::fs::{CWD, FileType, Mode, mknodat};

use crate::{
    DISK, ErrorContext, MACHINE_DIR, MachineError,
    control::ROLE_VARIABLE,
    inject,
    isolate::{self, MachineView},
    kernel::outside::REAL_PROC,
};

/// A program to run on a machine, with its arguments, input and environment.
#[derive(Clone, Debug)]
pub struct Program {
    /// The path of the executable on the machine.
    pub path: PathBuf,
    /// The arguments, without the program's name.
    pub arguments: Vec<String>,
    /// The text on its standard input.
    pub input: String,
    /// Environment variables, which add to or override the default `PATH`, `HOME` and `LANG`.
    pub environment: Vec<(String, String)>,
}

/// The kind of standard input that a simulated program gets.
#[derive(Clone, Copy)]
pub(crate) enum Input {
    /// A regular file that contains [`Program::input`].
    Text,
    /// An empty pipe that is never closed, so a read blocks instead of reaching the end of the input.
    OpenPipe,
}

impl Program {
    /// Describes another instance of the current executable, with the role [`Role::Program`](crate::Role::Program). It
    /// inherits this process's arguments and `REENACT_*` variables.
    pub fn own(input: impl Into<String>) -> Self {
        // In a test binary, the arguments make Rust's test harness run the same test again.
        let arguments = std::env::args().skip(1).collect();
        let is_inherited = |(name, _): &(String, String)| name.starts_with("REENACT_") && name != ROLE_VARIABLE;
        let role = (ROLE_VARIABLE.to_owned(), "program".to_owned());
        let environment = std::env::vars().filter(is_inherited).chain([role]).collect();
        Self { path: Path::new(MACHINE_DIR).join("program"), arguments, input: input.into(), environment }
    }

    /// Describes a program that runs `command` with `/bin/sh -c`.
    pub fn shell(command: &str, input: impl Into<String>) -> Self {
        let arguments = vec!["-c".to_owned(), command.to_owned()];
        Self { path: "/bin/sh".into(), arguments, input: input.into(), environment: Vec::new() }
    }

    /// Builds a command that runs the program in the directory `home`, which is also its `$HOME`. The command inherits
    /// none of this process's environment variables.
    pub(crate) fn command(&self, home: &Path) -> Command {
        let mut command = Command::new(&self.path);
        command.args(&self.arguments).current_dir(home);
        command.env_clear().envs(self.variables_with_home(&home.to_string_lossy()));
        command
    }

    /// Returns the complete environment that the program gets on a machine, including the defaults.
    pub fn variables(&self) -> BTreeMap<&str, &str> {
        self.variables_with_home(DISK)
    }

    /// Returns the default variables, with `home` as `$HOME`, overridden by [`Program::environment`].
    fn variables_with_home<'a>(&'a self, home: &'a str) -> BTreeMap<&'a str, &'a str> {
        let path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
        let defaults = [("PATH", path), ("HOME", home), ("LANG", "C.UTF-8")];
        let overrides = self.environment.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        defaults.into_iter().chain(overrides).collect()
    }

    /// Starts the program as the process `pid`, with the shim loaded. It runs at once, so the kernel model must already
    /// name its thread as the one that may run.
    ///
    /// Its standard input is a new file or pipe, as `input` says, named `input_name` in `/machine`. In a cluster,
    /// `view` provides the mounts and the hostname of its machine.
    pub(crate) fn start(
        &self,
        pid: u32,
        (input_name, input): (&str, Input),
        view: Option<MachineView>,
    ) -> Result<(), MachineError> {
        // Make the kernel give `pid` to the next process, which saves `spawn_with_pid` a second fork. The file may be
        // read-only.
        let _ = fs::write(format!("{REAL_PROC}/sys/kernel/ns_last_pid"), (pid - 1).to_string());

        let machine_dir = Path::new(MACHINE_DIR);
        let input_path = machine_dir.join(input_name);
        match input {
            Input::Text => fs::write(input_path, &self.input).context("write the input")?,
            // The program's own descriptor for the pipe is also open for writing, so reads never see its end.
            Input::OpenPipe => {
                mknodat(CWD, input_path, FileType::Fifo, Mode::from(0o644), 0).context("make the input")?
            }
        }
        let open_stream = |name| {
            OpenOptions::new().read(true).write(true).open(machine_dir.join(name)).context("open a standard stream")
        };
        let mut command = self.command(Path::new(DISK));
        command.stdin(open_stream(input_name)?).stdout(open_stream("output")?).stderr(open_stream("errors")?);

        // Docker sets no locale, and an image may not contain the default one.
        let is_container = view.as_ref().is_some_and(MachineView::has_root);
        if is_container && self.environment.iter().all(|(name, _)| name != "LANG") {
            command.env_remove("LANG");
        }

        isolate::spawn_with_pid(&mut command, pid);
        isolate::use_default_signal_actions(&mut command);
        if let Some(view) = view {
            view.apply(&mut command);
        }
        inject::trace_from_start(&mut command);

        let mut child = command.spawn().context("start a program")?;
        if child.id() != pid {
            // This child only created the process with the right PID, and then exited.
            child.wait().context("start a program")?;
        }
        inject::inject_into_child(pid).context("put the shim into a program")
    }
}
