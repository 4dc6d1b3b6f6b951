//! Compiles `go test` and `cargo test` on the host, so that runs only start the test programs.
//!
//! Both tools can hand each test program to another command. That command only records the call. So the tools
//! themselves interpret their options, and a run repeats the recorded calls. nextest runs in the simulation, and only
//! finds its programs built.
//!
//! Each command compiles once: its first run holds a lock and stores the calls for the others. The next command asks
//! the tool again, because only the tool knows which files a build depends on.
//!
//! A build may write only to the tool's build directory and caches. Its writes to the project, such as `Cargo.lock` or
//! the file of `-coverprofile`, are discarded. It can run code of the project, so it has no network. If it fails, the
//! tool downloads the dependencies in a command of its own, and the build runs once more.

mod cargo;
mod go;
mod runner;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    os::unix::{fs::PermissionsExt as _, process::parent_id},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use harness::cli::{called::word, is_worker};
use machine::native::{Confined, Finished};
use xxhash_rust::xxh3::xxh3_128;

use crate::{
    run::{
        core::{IoError, WithPath as _},
        workloads::test::compile_error::{BuildError, CompileError},
    },
    runners::{Commands, Part, Runner, Tool},
    spec::{
        SystemFile, files,
        test::{self, PROJECT, Surroundings, Test},
    },
};

/// The directory below `target` that has the test programs of Go, and the calls of the last commands.
const DIRECTORY: &str = "reenact-tests";

/// The age at which files in `DIRECTORY` are removed.
const AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// The name of the recorder, which the tools find in their `PATH`.
const RECORD: &str = "reenact-record";

/// The names of the temporary directories with the records of a build start with this text.
const RECORDS_PREFIX: &str = ".tmp";

/// Writes the directory and the arguments of a call into a new directory. Go removes its test programs afterwards, so
/// they get a second name. Go reports the name of that directory as the output of a package.
///
/// The variables include the user's secrets, so they go to a file of the same name in [`Confined::MEMORY`].
const RECORDER: &str = r#"#!/bin/sh
set -e
record=$(mktemp -d "${0%/*}/calls/XXXXXX")
env -0 >"@MEMORY@/${record##*/}"
printf '%s\0' "$(pwd -P)" "$@" >"$record/call"
case $1 in *.test) ln "$1" "$record/program" 2>&- || cp "$1" "$record/program" ;; esac
! grep -qF RUST_TEST_TIME_UNIT "$1" || : >"$record/libtest"
echo "${0##*/} ${record##*/}"
"#;

/// With these options, a tool would start no test program, or would start it on the host.
const REFUSED: [&str; 4] = ["-c", "-fuzz", "--no-run", "--doc"];

/// The variables that the recorder's shell sets, or that belong to the host.
const OF_RECORDER: [&str; 6] = ["PATH", "PWD", "OLDPWD", "SHLVL", "_", "GOCOVERDIR"];

/// The lines of the tool's output that an error shows.
const LINES_SHOWN: usize = 30;

/// Returns the commands that run a test, and compiles it first if its runner needs that.
pub fn commands(system: &SystemFile, test: &Test) -> Result<Commands, CompileError> {
    let (runner, at) = Runner::of(test);
    // Saved plans of these tables must repeat their runs, in which the tool may have compiled.
    let was_compiled = || test.words[at] == "test" && test.words[1..at].iter().all(|word| word.starts_with('+'));
    let Some(tool) = runner.tool.filter(|_| test.surroundings != Surroundings::Released || was_compiled()) else {
        return Ok(Commands::of_line(Runner::asking(test)));
    };
    let commands = Build::new(system, test, tool, at).and_then(|build| build.once());
    commands.map_err(|source| CompileError { command: test.line.clone(), source })
}

/// A call of a test program that the recorder has seen.
struct Call {
    /// The directory of its record.
    record: PathBuf,
    directory: String,
    /// The variables that the tool has added, as `NAME=VALUE`.
    variables: Vec<String>,
    words: Vec<String>,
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
    fn new(system: &SystemFile, test: &'a Test, tool: Tool, at: usize) -> Result<Self, BuildError> {
        let project = Path::new(&system.folder).canonicalize().with_path(&system.folder)?;
        let directory = project.join(files::OUTPUT).join(DIRECTORY);
        fs::create_dir_all(&directory).with_path(&directory)?;
        Ok(Self { test, tool, at, project, directory })
    }

    fn once(&self) -> Result<Commands, BuildError> {
        let lock_path = self.directory.join("lock");
        let lock = File::create(&lock_path).with_path(&lock_path)?;
        lock.lock().with_path(&lock_path)?;
        let Test { words, env, directory, surroundings, .. } = self.test;
        let key = format!("{:?}", (this_command()?, words, env, directory, surroundings, self.variables()));
        let stored = self.directory.join(format!("{:032x}.json", xxh3_128(key.as_bytes())));
        if let Ok(text) = fs::read_to_string(&stored) {
            return Ok(serde_json::from_str(&text)?);
        }
        self.remove_old_files();
        let commands = self.compile()?;
        // Another run must not find a part of the file.
        let partial = stored.with_extension("new");
        fs::write(&partial, serde_json::to_string(&commands)?).with_path(&partial)?;
        fs::rename(&partial, &stored).with_path(&stored)?;
        Ok(commands)
    }

    fn compile(&self) -> Result<Commands, BuildError> {
        if let Some(option) = self.options().find(|word| REFUSED.contains(&word.split('=').next().unwrap_or(word))) {
            return Err(BuildError::UnsupportedOption { option: option.to_owned() });
        }
        let records =
            tempfile::TempDir::with_prefix_in(RECORDS_PREFIX, &self.directory).map_err(|error| IoError::new(&error))?;
        let calls_directory = records.path().join("calls");
        for directory in [&calls_directory, &records.path().join("tmp")] {
            fs::create_dir(directory).with_path(directory)?;
        }
        let recorder = records.path().join(RECORD);
        fs::write(&recorder, RECORDER.replace("@MEMORY@", Confined::MEMORY)).with_path(&recorder)?;
        fs::set_permissions(&recorder, fs::Permissions::from_mode(0o755)).with_path(&recorder)?;

        let command = self.command(records.path());
        let (finished, metadata) = self.build(&command, &calls_directory)?;
        if self.tool == Tool::Nextest {
            return Ok(Commands::of_line(Runner::asking(self.test)));
        }
        let mut calls = Vec::new();
        for record in fs::read_dir(&calls_directory).with_path(&calls_directory)? {
            calls.push(self.call(record.with_path(&calls_directory)?.path(), &command, &finished.files)?);
        }
        if self.test.surroundings == Surroundings::Released {
            return self.in_one_line(&calls).map(Commands::of_line);
        }
        let (mut parts, parallel_max, doctests) = match metadata {
            None => (go::parts(self, calls, &finished.output), go::parallel_max(self), None),
            Some(metadata) => (cargo::parts(self, calls), 1, metadata.doctests(self)),
        };
        parts.sort_by(|one, other| (&one.name, &one.line).cmp(&(&other.name, &other.line)));
        Ok(Commands { parts, parallel_max, doctests })
    }

    /// Returns one line that makes all calls, for a table that does not ask for results.
    fn in_one_line(&self, calls: &[Call]) -> Result<String, BuildError> {
        let mut lines = Vec::from_iter(calls.iter().map(|call| format!("({})", self.line(call))));
        if lines.is_empty() {
            return Err(BuildError::NoTestProgram);
        }
        lines.sort();
        // A known failure of one program must not hide those of the others.
        let lines: String = lines.iter().map(|call| format!("{call} || status=$?\n")).collect();
        Ok(format!("status=0\n{lines}exit $status"))
    }

    /// Returns a call as a command for the shell. It names the project by the path that the plan has recorded.
    fn line(&self, Call { directory, variables, words, .. }: &Call) -> String {
        let recorded = self.test.directory.as_deref().filter(|_| self.test.shell.is_some());
        let real = self.project.to_string_lossy();
        let moved = |text: &String| match recorded {
            Some(recorded) if text.ends_with(&*real) || text.contains(&format!("{real}/")) => {
                text.replace(&*real, recorded)
            }
            _ => text.clone(),
        };
        let words = Vec::from_iter(variables.iter().chain(words).map(moved));
        format!("cd {} && exec env {}", word(Path::new(&moved(directory))), test::line(&words))
    }

    fn part(&self, name: String, call: &Call, has_cases: bool) -> Part {
        Part { name, line: self.line(call), has_cases }
    }

    /// Runs the command of the build, whose recorder writes to the directory `calls`.
    fn build(&self, command: &Command, calls: &Path) -> Result<(Finished, Option<cargo::Metadata>), BuildError> {
        let mut limits = Confined::default();
        limits.scratch.push(self.project.clone());
        limits.writable.push(self.directory.canonicalize().with_path(&self.directory)?);
        let (download, metadata) = match self.tool {
            Tool::Go => {
                go::add_caches(self, &mut limits)?;
                let mut download = self.tool();
                download.args(["mod", "download"]);
                (download, None)
            }
            Tool::Cargo | Tool::Nextest => {
                (cargo::command(self, &["fetch"]), Some(cargo::Metadata::ask(self, &mut limits)?))
            }
        };
        let attempt = || -> Result<Finished, BuildError> {
            fs::remove_dir_all(calls).and_then(|()| fs::create_dir(calls)).with_path(calls)?;
            let finished = limits.run(command)?;
            metadata.iter().for_each(|metadata| metadata.forget_scripts(&finished.discarded));
            Ok(finished)
        };
        let first = attempt()?;
        if first.is_success {
            return Ok((first, metadata));
        }
        let downloaded = online(&limits).run(&download)?;
        if !downloaded.is_success {
            return Err(BuildError::DownloadFailed {
                build_output: output_tail(&first),
                download_output: output_tail(&downloaded),
            });
        }
        let second = attempt()?;
        if second.is_success { Ok((second, metadata)) } else { Err(failure(&second)) }
    }

    /// Returns the user's command, with the recorder in the place of each test program.
    fn command(&self, records: &Path) -> Command {
        let mut command = self.tool();
        command.env("PATH", format!("{}:{}", records.display(), self.variable("PATH").unwrap_or_default()));
        // Discarded files would take memory.
        command.envs(["TMPDIR", "GOTMPDIR"].map(|name| (name, records.join("tmp"))));
        let words = &self.test.words;
        match self.tool {
            Tool::Go => go::add_arguments(self, &mut command),
            Tool::Cargo => cargo::add_recorder(self, command.arg("test")),
            Tool::Nextest => {
                _ = command.args(&words[self.own_words()..=self.at]).arg("--no-run").env("CARGO_NET_OFFLINE", "true")
            }
        }
        if self.tool != Tool::Go {
            command.args(&words[self.at + 1..]);
        }
        command
    }

    /// The number of words before the tool's subcommand.
    fn own_words(&self) -> usize {
        self.test.words[..self.at].iter().position(|word| word == "nextest").unwrap_or(self.at)
    }

    /// The variables of the tool. Those of the recorded shell count unless they name a path, which another host lacks.
    fn variables(&self) -> Vec<(String, String)> {
        let recorded =
            self.test.shell.iter().flat_map(|shell| &shell.recorded).filter(|(_, value)| !value.contains('/'));
        recorded.chain(&self.test.env).map(|(name, text)| (name.clone(), self.with_project(text))).collect()
    }

    /// Returns the tool with the words before its subcommand, and with the directory and the variables of the test.
    fn tool(&self) -> Command {
        let mut command = Command::new(&self.test.words[0]);
        command.args(&self.test.words[1..self.own_words()]).current_dir(&self.project).envs(self.variables());
        // In a shared directory, the two builds that `confirm` compares would replace each other.
        let is_copy = self.test.directory.as_ref().is_some_and(|directory| self.project != Path::new(directory));
        if self.tool != Tool::Go && is_copy {
            command.env("CARGO_TARGET_DIR", self.project.join(files::OUTPUT));
        }
        command
    }

    /// Returns the value that a variable has for the tool.
    fn variable(&self, name: &str) -> Option<String> {
        self.variables()
            .into_iter()
            .rfind(|(own, _)| own == name)
            .map(|(_, value)| value)
            .or_else(|| std::env::var(name).ok())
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

    /// Reads a recorded call. It has the variables that the tool has added to `given`.
    fn call(
        &self,
        record: PathBuf,
        given: &Command,
        environments: &BTreeMap<PathBuf, String>,
    ) -> Result<Call, BuildError> {
        let split = |text: &str| Vec::from_iter(text.split_terminator('\0').map(str::to_owned));
        let call_file = record.join("call");
        let mut words = split(&String::from_utf8_lossy(&fs::read(&call_file).with_path(&call_file)?));
        let environment = record.file_name().and_then(|name| environments.get(Path::new(name)));
        let environment =
            environment.ok_or_else(|| BuildError::MissingVariables { record: record.display().to_string() })?;
        let directory = words.remove(0);
        if self.tool == Tool::Go {
            words[0] = self.keep(&record.join("program"), &words[0])?.display().to_string();
            words.retain(|word| !go::is_output(word));
        }
        // The recorded text has lost its invalid bytes, so these must lose them too.
        let inherited =
            Vec::from_iter(std::env::vars_os().map(|(name, value)| format!("{}={}", name.display(), value.display())));
        let is_of_tool = |variable: &String| {
            let (name, value) = variable.split_once('=').unwrap_or((variable, ""));
            let is_given = given.get_envs().any(|(own, text)| own == name && text == Some(value.as_ref()));
            // Cargo may have started this program, too, with the same values.
            let is_inherited = inherited.contains(variable) && !test::describes_cargo_package(name);
            !is_given && !is_inherited && !OF_RECORDER.contains(&name)
        };
        let mut variables: Vec<String> = split(environment).into_iter().filter(is_of_tool).collect();
        variables.sort();
        Ok(Call { record, directory, variables, words })
    }

    /// Stores a test program of Go under the hash of its contents, so that another build cannot replace it.
    fn keep(&self, program: &Path, name: &str) -> Result<PathBuf, IoError> {
        let directory = self.directory.join(format!("{:032x}", xxh3_128(&fs::read(program).with_path(program)?)));
        fs::create_dir_all(&directory).with_path(&directory)?;
        let path = directory.join(Path::new(name).file_name().unwrap_or_default());
        if !path.exists() {
            fs::rename(program, &path).with_path(&path)?;
        }
        File::open(&directory)
            .and_then(|file| file.set_modified(std::time::SystemTime::now()))
            .with_path(&directory)?;
        Ok(path)
    }

    /// Also removes the records of interrupted builds, in which earlier releases left all variables. The caller holds
    /// the lock, so no build is using them.
    fn remove_old_files(&self) {
        let is_old = |entry: &fs::DirEntry| {
            let age = entry.metadata().and_then(|file| file.modified()).ok().and_then(|time| time.elapsed().ok());
            age.is_some_and(|age| age > AGE_MAX) || entry.file_name().to_string_lossy().starts_with(RECORDS_PREFIX)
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
fn created(directory: &Path) -> Result<PathBuf, IoError> {
    fs::create_dir_all(directory).and_then(|()| directory.canonicalize()).with_path(directory)
}

/// Returns the last lines of a failed command as an error.
fn failure(finished: &Finished) -> BuildError {
    BuildError::ToolFailed { output: output_tail(finished) }
}

/// Returns the last lines that a tool printed, without those of the recorder.
fn output_tail(finished: &Finished) -> String {
    let output = go::as_text(&finished.output);
    let lines: Vec<&str> =
        output.lines().chain(finished.errors.lines()).filter(|line| !line.starts_with(RECORD)).collect();
    lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n")
}

/// Returns a text that no other command has: the boot of the host, the process, and the time of its start.
fn this_command() -> Result<String, IoError> {
    const START_TIME: usize = 19;
    const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
    let pid = if is_worker() { parent_id() } else { std::process::id() };
    let stat_path = format!("/proc/{pid}/stat");
    let stat = fs::read_to_string(&stat_path).with_path(&stat_path)?;
    let started = stat.rsplit(')').next().and_then(|rest| rest.split_whitespace().nth(START_TIME)).unwrap_or_default();
    Ok(format!("{} {pid} {started}", fs::read_to_string(BOOT_ID).with_path(BOOT_ID)?))
}
