//! Compiles `go test` and `cargo test` on the host, so that runs only start the test programs.
//!
//! Both tools can hand each test program to another command. That command only records the call. So the tools
//! themselves interpret their options, and a run repeats the recorded calls.
//!
//! Each command compiles once: its first run holds a lock and stores the calls for the others. The next command asks
//! the tool again, because only the tool knows which files a build depends on.
//!
//! A build may write only to the tool's build directory and caches. Its writes to the project, such as `Cargo.lock` or
//! the file of `-coverprofile`, are discarded. It can run code of the project, so it has no network. If it fails, the
//! tool downloads the dependencies in a command of its own, and the build runs once more.

mod cargo;
mod go;

use std::{
    fs::{self, File},
    io,
    os::unix::{fs::PermissionsExt as _, process::parent_id},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use harness::cli::{called::word, is_worker};
use machine::native::{Confined, Finished};
use xxhash_rust::xxh3::xxh3_128;

use crate::spec::{
    SystemFile, files,
    test::{self, PROJECT, Test},
};

/// The directory below `target` that has the test programs of Go, and the calls of the last commands.
const DIRECTORY: &str = "reenact-tests";

/// The age at which files in `DIRECTORY` are removed.
const AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// The name of the recorder, which the tools find in their `PATH`.
const RECORD: &str = "reenact-record";

/// Writes the directory, the arguments and the variables of a call into a new directory. Go removes its test programs
/// afterwards, so they get a second name.
const RECORDER: &str = r#"#!/bin/sh
set -e
record=$(mktemp -d "${0%/*}/calls/XXXXXX")
env -0 >"$record/env"
printf '%s\0' "$(pwd -P)" "$@" >"$record/call"
case $1 in *.test) ln "$1" "$record/program" 2>&- || cp "$1" "$record/program" ;; esac
"#;

/// With these options, a tool would start no test program, or would start it on the host.
const REFUSED: [&str; 6] = ["-c", "-exec", "-fuzz", "--exec", "--no-run", "--doc"];

/// The variables that the recorder's shell sets, or that belong to the host.
const OF_RECORDER: [&str; 6] = ["PATH", "PWD", "OLDPWD", "SHLVL", "_", "GOCOVERDIR"];

/// The lines of the tool's output that an error shows.
const LINES_SHOWN: usize = 30;

#[derive(Clone, Copy, PartialEq)]
enum Tool {
    Go,
    Cargo,
}

/// Returns the line for the shell that runs the compiled programs, or `None` if the test needs no compiler.
pub fn compiled(system: &SystemFile, test: &Test) -> Option<Result<String, String>> {
    // `cargo +nightly test` names a toolchain first.
    let at = test.words.iter().skip(1).position(|word| !word.starts_with('+'))? + 1;
    if test.words[at] != "test" {
        return None;
    }
    let tool = match Path::new(&test.words[0]).file_name()?.to_str()? {
        "go" => Tool::Go,
        "cargo" => Tool::Cargo,
        _ => return None,
    };
    let line = Build::new(system, test, tool, at).and_then(|build| build.once());
    Some(line.map_err(|error| format!("cannot compile the tests of `{}`: {error}", test.line)))
}

struct Build<'a> {
    test: &'a Test,
    tool: Tool,
    /// The position of the word `test`.
    at: usize,
    project: PathBuf,
    directory: PathBuf,
}

impl<'a> Build<'a> {
    fn new(system: &SystemFile, test: &'a Test, tool: Tool, at: usize) -> io::Result<Self> {
        let project = Path::new(&system.folder).canonicalize()?;
        let directory = project.join(files::OUTPUT).join(DIRECTORY);
        fs::create_dir_all(&directory)?;
        Ok(Self { test, tool, at, project, directory })
    }

    fn once(&self) -> io::Result<String> {
        let lock = File::create(self.directory.join("lock"))?;
        lock.lock()?;
        let key = format!("{:?}", (this_command()?, &self.test.words, &self.test.env));
        let stored = self.directory.join(format!("{:032x}.sh", xxh3_128(key.as_bytes())));
        if let Ok(line) = fs::read_to_string(&stored) {
            return Ok(line);
        }
        self.remove_old_files();
        let line = self.compile()?;
        // A part of the line would run only some of the tests.
        fs::write(stored.with_extension("new"), &line)?;
        fs::rename(stored.with_extension("new"), stored).map(|()| line)
    }

    fn compile(&self) -> io::Result<String> {
        if let Some(option) = self.options().find(|word| REFUSED.contains(&word.split('=').next().unwrap_or(word))) {
            return Err(io::Error::other(format!("`{option}` leaves no test program for the runs; remove it")));
        }
        let records = tempfile::tempdir_in(&self.directory)?;
        ["calls", "tmp"].into_iter().try_for_each(|name| fs::create_dir(records.path().join(name)))?;
        fs::write(records.path().join(RECORD), RECORDER)?;
        fs::set_permissions(records.path().join(RECORD), fs::Permissions::from_mode(0o755))?;
        let command = self.command(records.path());
        self.build(&command, &records.path().join("calls"))?;
        let calls = fs::read_dir(records.path().join("calls"))?.map(|record| self.call(&record?.path(), &command));
        let mut calls = calls.collect::<io::Result<Vec<String>>>()?;
        if calls.is_empty() {
            return Err(io::Error::other("it has no test program; name a package that has tests"));
        }
        calls.sort();
        // A known failure of one program must not hide those of the others.
        let calls: String = calls.iter().map(|call| format!("{call} || status=$?\n")).collect();
        Ok(format!("status=0\n{calls}exit $status"))
    }

    /// Runs the command of the build, whose recorder writes to the directory `calls`.
    fn build(&self, command: &Command, calls: &Path) -> io::Result<()> {
        let mut limits = Confined::default();
        limits.scratch.push(self.project.clone());
        limits.writable.push(self.directory.canonicalize()?);
        let (download, metadata) = match self.tool {
            Tool::Go => {
                go::add_caches(self, &mut limits)?;
                let mut download = self.tool();
                download.args(["mod", "download"]);
                (download, None)
            }
            Tool::Cargo => (cargo::command(self, &["fetch"]), Some(cargo::Metadata::ask(self, &mut limits)?)),
        };
        let attempt = || {
            fs::remove_dir_all(calls).and_then(|()| fs::create_dir(calls))?;
            let finished = limits.run(command).map_err(io::Error::other)?;
            metadata.iter().for_each(|metadata| metadata.forget_scripts(&finished.discarded));
            io::Result::Ok(finished)
        };
        let first = attempt()?;
        if first.is_success {
            return Ok(());
        }
        let downloaded = online(&limits).run(&download).map_err(io::Error::other)?;
        if !downloaded.is_success {
            return Err(io::Error::other(format!("{}\n{}", failure(&first), failure(&downloaded))));
        }
        let second = attempt()?;
        if second.is_success { Ok(()) } else { Err(failure(&second)) }
    }

    /// Returns the user's command, with the recorder in the place of each test program.
    fn command(&self, records: &Path) -> Command {
        let mut command = self.tool();
        command.env("PATH", format!("{}:{}", records.display(), self.variable("PATH").unwrap_or_default()));
        // Discarded files would take memory.
        command.envs(["TMPDIR", "GOTMPDIR"].map(|name| (name, records.join("tmp"))));
        command.arg("test");
        match self.tool {
            Tool::Go => _ = command.args(["-exec", RECORD]),
            Tool::Cargo => cargo::add_recorder(self, &mut command),
        }
        command.args(&self.test.words[self.at + 1..]);
        command
    }

    /// Returns the tool with the words before `test`, and with the directory and the variables of the test.
    fn tool(&self) -> Command {
        let mut command = Command::new(&self.test.words[0]);
        command.args(&self.test.words[1..self.at]).current_dir(&self.project);
        command.envs(self.test.env.iter().map(|(name, text)| (name, self.with_project(text))));
        // In a shared directory, the two builds that `confirm` compares would replace each other.
        let is_copy = self.test.directory.as_ref().is_some_and(|directory| self.project != Path::new(directory));
        if self.tool == Tool::Cargo && is_copy {
            command.env("CARGO_TARGET_DIR", self.project.join(files::OUTPUT));
        }
        command
    }

    /// Returns the value that a variable has for the tool.
    fn variable(&self, name: &str) -> Option<String> {
        let of_test = self.test.env.iter().rfind(|(own, _)| own == name);
        of_test.map(|(_, text)| self.with_project(text)).or_else(|| std::env::var(name).ok())
    }

    fn with_project(&self, text: &str) -> String {
        text.replace(&format!("${PROJECT}"), &self.project.to_string_lossy())
    }

    /// Returns the words of the user's command that are meant for the tool, and not for the test programs.
    fn options(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.test.words.iter().map(String::as_str).take_while(|word| !["--", "-args"].contains(word))
    }

    /// Returns the values of an option of the tool, from `OPTION VALUE` and from `OPTION=VALUE`.
    fn values(&self, option: &'a str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.options().zip(self.options().skip(1)).filter_map(move |(before, word)| {
            if before == option { Some(word) } else { word.strip_prefix(option)?.strip_prefix('=') }
        })
    }

    /// Returns the recorded call as a command for the shell. It has the variables that the tool has added to `given`.
    fn call(&self, record: &Path, given: &Command) -> io::Result<String> {
        let parts = |name: &str| {
            let text = String::from_utf8_lossy(&fs::read(record.join(name))?).into_owned();
            io::Result::Ok(text.split_terminator('\0').map(str::to_owned).collect::<Vec<_>>())
        };
        let mut words = parts("call")?;
        let directory = words.remove(0);
        if self.tool == Tool::Go {
            words[0] = self.keep(&record.join("program"), &words[0])?.display().to_string();
            words.retain(|word| !go::is_output(word));
        }
        let is_of_tool = |variable: &String| {
            let (name, value) = variable.split_once('=').unwrap_or((variable, ""));
            let is_given = given.get_envs().any(|(own, text)| own == name && text == Some(value.as_ref()));
            // Cargo may have started this program, too, with the same values.
            let is_inherited = std::env::var(name).is_ok_and(|own| own == value) && !name.starts_with("CARGO_PKG_");
            !is_given && !is_inherited && !OF_RECORDER.contains(&name)
        };
        let mut variables: Vec<String> = parts("env")?.into_iter().filter(is_of_tool).collect();
        variables.sort();
        Ok(format!("(cd {} && exec env {})", word(Path::new(&directory)), test::line(&[variables, words].concat())))
    }

    /// Stores a test program of Go under the hash of its contents, so that another build cannot replace it.
    fn keep(&self, program: &Path, name: &str) -> io::Result<PathBuf> {
        let directory = self.directory.join(format!("{:032x}", xxh3_128(&fs::read(program)?)));
        fs::create_dir_all(&directory)?;
        let path = directory.join(Path::new(name).file_name().unwrap_or_default());
        if !path.exists() {
            fs::rename(program, &path)?;
        }
        File::open(&directory)?.set_modified(std::time::SystemTime::now()).map(|()| path)
    }

    fn remove_old_files(&self) {
        let is_old = |entry: &fs::DirEntry| {
            let age = entry.metadata().and_then(|file| file.modified()).ok().and_then(|time| time.elapsed().ok());
            age.is_some_and(|age| age > AGE_MAX)
        };
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten().filter(is_old) {
            // A file that stays only takes space.
            let _ = fs::remove_dir_all(entry.path()).or_else(|_| fs::remove_file(entry.path()));
        }
    }
}

/// Returns the same limits with the network of the host, for a command that runs no code of the project.
fn online(limits: &Confined) -> Confined {
    let mut limits = limits.clone();
    limits.has_network = true;
    limits
}

/// Creates a directory if it is missing, and returns its path without links.
fn created(directory: &Path) -> io::Result<PathBuf> {
    fs::create_dir_all(directory).and_then(|()| directory.canonicalize())
}

/// Returns the last lines of a failed command as an error.
fn failure(finished: &Finished) -> io::Error {
    let lines: Vec<&str> = finished.output.lines().chain(finished.errors.lines()).collect();
    io::Error::other(lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n"))
}

/// Returns a text that no other command has: the boot of the host, the process, and the time of its start.
fn this_command() -> io::Result<String> {
    const START_TIME: usize = 19;
    let pid = if is_worker() { parent_id() } else { std::process::id() };
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let started = stat.rsplit(')').next().and_then(|rest| rest.split_whitespace().nth(START_TIME)).unwrap_or_default();
    Ok(format!("{} {pid} {started}", fs::read_to_string("/proc/sys/kernel/random/boot_id")?))
}
