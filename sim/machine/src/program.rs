//! A program, and its start on a simulated machine.

use std::{
    collections::BTreeMap,
    fs::{self, OpenOptions},
    path::{Path, PathBuf},
    process::Command,
};

use rustix::fs::{CWD, FileType, Mode, mknodat};

use crate::{
    DISK, MachineError, SYSTEM, Tried,
    control::PART,
    inject,
    isolate::{self, View},
    kernel::outside::REAL_PROC,
};

/// A program for the machine.
#[derive(Clone, Debug)]
pub struct Program {
    /// Its file.
    pub path: PathBuf,
    /// Its arguments.
    pub arguments: Vec<String>,
    /// Its standard input.
    pub input: String,
    /// Variables of its environment, besides those that every program gets.
    pub environment: Vec<(String, String)>,
}

/// The standard input of a program.
#[derive(Clone, Copy)]
pub(crate) enum Input {
    /// A file with [`Program::input`].
    Text,
    /// An empty pipe that stays open.
    Open,
}

impl Program {
    /// This program itself, in the role [`Role::Program`](crate::Role::Program).
    pub fn own(input: impl Into<String>) -> Self {
        // The test harness of Rust finds a test by its arguments.
        let arguments = std::env::args().skip(1).collect();
        let is_passed = |(name, _): &(String, String)| name.starts_with("REENACT_") && name != PART;
        let part = (PART.to_owned(), "program".to_owned());
        let environment = std::env::vars().filter(is_passed).chain([part]).collect();
        Self { path: Path::new(SYSTEM).join("program"), arguments, input: input.into(), environment }
    }

    /// A command for the shell.
    pub fn shell(command: &str, input: impl Into<String>) -> Self {
        let arguments = vec!["-c".to_owned(), command.to_owned()];
        Self { path: "/bin/sh".into(), arguments, input: input.into(), environment: Vec::new() }
    }

    /// The command of the program, with the environment that all programs get. It begins in its home.
    pub(crate) fn command(&self, home: &Path) -> Command {
        let mut command = Command::new(&self.path);
        command.args(&self.arguments).env_clear().envs(self.variables_in(&home.to_string_lossy())).current_dir(home);
        command
    }

    /// All variables that it gets on a machine.
    pub fn variables(&self) -> BTreeMap<&str, &str> {
        self.variables_in(DISK)
    }

    fn variables_in<'a>(&'a self, home: &'a str) -> BTreeMap<&'a str, &'a str> {
        let path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
        let own = self.environment.iter().map(|(name, value)| (&name[..], &value[..]));
        [("PATH", path), ("HOME", home), ("LANG", "C.UTF-8")].into_iter().chain(own).collect()
    }

    /// Starts the program with the shim in it, as the process `pid`. The model must have given it the turn. `input`
    /// names the file for its standard input, and `view` has the folders of its host.
    pub(crate) fn start(&self, pid: u32, (input, kind): (&str, Input), view: Option<View>) -> Result<(), MachineError> {
        let system = Path::new(SYSTEM);
        // The next process gets the next number. That saves `with_number` a process, unless the file is read-only.
        let _ = fs::write(format!("{REAL_PROC}/sys/kernel/ns_last_pid"), (pid - 1).to_string());
        match kind {
            Input::Text => fs::write(system.join(input), &self.input).tried("write the input")?,
            // The program itself has the pipe open for writing, so no read meets its end.
            Input::Open => {
                mknodat(CWD, system.join(input), FileType::Fifo, Mode::from(0o644), 0).tried("make the input")?
            }
        }
        let open =
            |name| OpenOptions::new().read(true).write(true).open(system.join(name)).tried("open a standard stream");
        let mut command = self.command(Path::new(DISK));
        command.stdin(open(input)?).stdout(open("output")?).stderr(open("errors")?);
        // Docker sets no locale, and an image may lack this one.
        if view.as_ref().is_some_and(View::has_root) && self.environment.iter().all(|(name, _)| name != "LANG") {
            command.env_remove("LANG");
        }
        isolate::with_number(&mut command, pid);
        isolate::handle_signals(&mut command);
        view.into_iter().for_each(|view| view.apply(&mut command));
        inject::trace(&mut command);
        let mut child = command.spawn().tried("start a program")?;
        if child.id() != pid {
            child.wait().tried("start a program")?;
        }
        inject::begin(pid).tried("put the shim into a program")
    }
}
