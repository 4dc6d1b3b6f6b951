//! Compiles the tests of `go test` and `cargo test` on the host, so that simulated runs only start the test programs.
//!
//! Both tools can hand each test program to another command instead of running it. Reenact passes them the *recorder*,
//! a script that only saves how it was called. The tools therefore interpret their own options, and a run repeats the
//! recorded calls. nextest is different: it runs in the simulation, and only its programs are built in advance.
//!
//! Each Reenact command compiles once: its first run takes a lock, builds, and stores the calls for the other runs. The
//! next command invokes the tool again, because only the tool knows which files a build depends on.
//!
//! A build runs in a sandbox, and may write only to the tool's build directory and caches. Its writes to the project,
//! such as `Cargo.lock` or the file of `-coverprofile`, are discarded. It has no network, because it can run the
//! project's code. If it fails, a separate command downloads the dependencies, and the build is tried once more.
//!
//! | module | contents |
//! |---|---|
//! | `recorder` | the recorder script, and reading the calls that it saved |
//! | `cargo`, `go` | the parts of a build that are specific to each tool |
//! | `runner` | finds the wrapper program that a cargo project configures for its tests |

mod cargo;
mod go;
mod recorder;
mod runner;

use std::{
    fs::{self, File},
    os::unix::process::parent_id,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use harness::{Plan, called::word, pool::worker::is_worker};
use machine::native::{Confined, Finished};
use xxhash_rust::xxh3::xxh3_128;

use self::recorder::{RECORDER_NAME, RecordedCall};
use crate::{
    run::{
        state::{IoError, WithPath as _},
        workloads::test::compile_error::{BuildError, CompileError},
    },
    runners::{BuildTool, Runner, Selector, TestCommands, TestPart},
    spec::{
        Installed, SystemFile, knobs, project_files,
        test::{self, PROJECT, Test},
    },
};

/// The directory below the project's `target` in which Reenact keeps compiled Go test programs, and the results of
/// recent builds.
const OUTPUT_SUBDIRECTORY: &str = "reenact-tests";

/// The age after which a build removes a stored test program or build result from `target/reenact-tests`.
const STORED_FILE_AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// The prefix for the name of a build's temporary directory, which holds the script that stands in for the test
/// programs, and the calls that this script saves.
const TEMPORARY_PREFIX: &str = ".tmp";

/// The options of `go test` and `cargo test` that Reenact rejects. With them, the tool would either start no test
/// program, or run it on the host instead of handing it to Reenact's script, which only records the call.
const UNSUPPORTED_OPTIONS: [&str; 4] = ["-c", "-fuzz", "--no-run", "--doc"];

/// The number of lines from the end of a failed build's output that the error message includes.
const ERROR_TAIL_LINES: usize = 30;

/// Returns the shell commands that run `test`. For a Go or Rust test, it first compiles the test programs on the host,
/// unless another run of the same Reenact command already did.
pub fn commands(system: &SystemFile, test: &Test) -> Result<TestCommands, CompileError> {
    let (runner, subcommand_index) = Runner::detect(test);
    let Some(tool) = runner.tool else { return Ok(TestCommands::single(Runner::instrumented_command(test))) };
    let commands = Build::new(system, test, tool, subcommand_index).and_then(|build| build.load_or_compile());
    commands.map_err(|source| CompileError { command: test.command_line.clone(), source })
}

/// Returns the commands that run the cases of `test` that a plan selects, in the plan's order.
pub fn commands_for_plan(plan: &Plan<Installed>, test: &Test) -> Result<TestCommands, CompileError> {
    let mut commands = commands(&plan.setup, test)?;
    if let Some(selector) = Selector::for_test(test) {
        selector.apply(&mut commands, &test.rerun.cases, plan.knobs.get(knobs::SHUFFLE_SEED));
        if test::has_own_shuffle(plan) {
            selector.verify_shuffle(&mut commands);
        }
    }
    Ok(commands)
}

/// The compilation of one Go or Rust test on the host: the user's command, and the directories that it uses.
struct Build<'a> {
    test: &'a Test,
    tool: BuildTool,
    /// The index, in the words of the user's command, of the subcommand that runs the tests: `test`, or nextest's
    /// `run`.
    subcommand_index: usize,
    /// The canonical path of the project directory.
    project: PathBuf,
    /// The directory `target/reenact-tests` in the project, which holds the lock, the results and Go's test programs.
    output_directory: PathBuf,
}

impl<'a> Build<'a> {
    /// Prepares a build, and creates its output directory.
    fn new(system: &SystemFile, test: &'a Test, tool: BuildTool, subcommand_index: usize) -> Result<Self, BuildError> {
        let project = Path::new(&system.directory).canonicalize().with_path(&system.directory)?;
        let output_directory = project.join(project_files::OUTPUT_DIRECTORY).join(OUTPUT_SUBDIRECTORY);
        fs::create_dir_all(&output_directory).with_path(&output_directory)?;
        Ok(Self { test, tool, subcommand_index, project, output_directory })
    }

    /// Returns the commands that another run of the same Reenact command stored for this test. If there are none, it
    /// compiles the test and stores them. A file lock lets only one process per project build at a time.
    fn load_or_compile(&self) -> Result<TestCommands, BuildError> {
        let lock_path = self.output_directory.join("lock");
        let lock = File::create(&lock_path).with_path(&lock_path)?;
        lock.lock().with_path(&lock_path)?;

        let Test { command_words: words, env, directory, environment_mode, .. } = self.test;
        let key = format!("{:?}", (invocation_id()?, words, env, directory, environment_mode, self.tool_variables()));
        let stored = self.output_directory.join(format!("{:032x}.json", xxh3_128(key.as_bytes())));
        if let Ok(json) = fs::read_to_string(&stored) {
            return Ok(serde_json::from_str(&json)?);
        }

        self.remove_stale_files();
        let commands = self.compile()?;
        // Write and then rename, so that no other run can read a partial file.
        let partial = stored.with_extension("new");
        fs::write(&partial, serde_json::to_string(&commands)?).with_path(&partial)?;
        fs::rename(&partial, &stored).with_path(&stored)?;
        Ok(commands)
    }

    /// Builds the test programs by running the user's command, with a script that records how each program would be
    /// started. Returns those calls as shell commands for the simulated runs.
    fn compile(&self) -> Result<TestCommands, BuildError> {
        let is_unsupported = |word: &&str| UNSUPPORTED_OPTIONS.contains(&word.split('=').next().unwrap_or(word));
        if let Some(option) = self.tool_words().find(is_unsupported) {
            return Err(BuildError::UnsupportedOption { option: option.to_owned() });
        }

        let temporary = tempfile::TempDir::with_prefix_in(TEMPORARY_PREFIX, &self.output_directory)
            .map_err(|error| IoError::new(&error))?;
        let calls_directory = temporary.path().join("calls");
        for directory in [&calls_directory, &temporary.path().join("tmp")] {
            fs::create_dir(directory).with_path(directory)?;
        }
        recorder::install(temporary.path())?;

        let command = self.recording_command(temporary.path());
        let (finished, cargo_metadata) = self.run_in_sandbox(&command, &calls_directory)?;
        if self.tool == BuildTool::Nextest {
            return Ok(TestCommands::single(Runner::instrumented_command(self.test)));
        }

        let mut calls = Vec::new();
        for entry in fs::read_dir(&calls_directory).with_path(&calls_directory)? {
            let record = entry.with_path(&calls_directory)?.path();
            calls.push(RecordedCall::read(self, record, &command, &finished.files)?);
        }

        // Only a Go build has no cargo metadata.
        let mut commands = match cargo_metadata {
            None => TestCommands {
                parts: go::test_parts(self, calls, &finished.output),
                parallel_max: go::parallel_max(self),
                ..TestCommands::default()
            },
            Some(metadata) => TestCommands {
                parts: cargo::test_parts(self, calls),
                parallel_max: 1,
                doctests: metadata.doctest_line(self),
                ..TestCommands::default()
            },
        };
        commands.parts.sort_by(|left, right| (&left.name, &left.line).cmp(&(&right.name, &right.line)));
        Ok(commands)
    }

    /// Returns the shell command that repeats a recorded call of a test program. If the plan saved the user's shell
    /// environment, the project's path on this host is replaced by the path that the plan saved.
    fn shell_line(&self, call: &RecordedCall) -> String {
        let recorded_path = self.test.directory.as_deref().filter(|_| self.test.shell.is_some());
        let real_path = self.project.to_string_lossy();
        let relocate = |text: &String| match recorded_path {
            Some(recorded_path) if text.ends_with(&*real_path) || text.contains(&format!("{real_path}/")) => {
                text.replace(&*real_path, recorded_path)
            }
            _ => text.clone(),
        };

        let env_arguments: Vec<String> = call.variables.iter().chain(&call.words).map(relocate).collect();
        let directory = relocate(&call.working_directory);
        format!("cd {} && exec env {}", word(Path::new(&directory)), test::shell_join(&env_arguments))
    }

    /// Returns the separately runnable part of the test that starts one test program, as recorded in `call`.
    /// `has_cases` says whether the program reports its test cases individually. Otherwise, the whole program counts as
    /// one case.
    fn test_part(&self, name: String, call: &RecordedCall, has_cases: bool) -> TestPart {
        TestPart { name, line: self.shell_line(call), has_cases, source: None }
    }

    /// Runs the build `command` in a sandbox without a network. If it fails, downloads the dependencies and tries once
    /// more. Each attempt first empties `calls_directory`, in which the build saves how it would start each test
    /// program.
    ///
    /// Returns the successful attempt's output and, unless the tool is Go, cargo's metadata.
    fn run_in_sandbox(
        &self,
        command: &Command,
        calls_directory: &Path,
    ) -> Result<(Finished, Option<cargo::Metadata>), BuildError> {
        let mut sandbox = Confined::default();
        sandbox.scratch.push(self.project.clone());
        sandbox.writable.push(self.output_directory.canonicalize().with_path(&self.output_directory)?);
        let (download_command, cargo_metadata) = match self.tool {
            BuildTool::Go => {
                go::allow_cache_writes(self, &mut sandbox)?;
                let mut download_command = self.tool_command();
                download_command.args(["mod", "download"]);
                (download_command, None)
            }
            BuildTool::Cargo | BuildTool::Nextest => {
                let download_command = cargo::workspace_command(self, &["fetch"]);
                (download_command, Some(cargo::Metadata::query(self, &mut sandbox)?))
            }
        };

        let attempt = || -> Result<Finished, BuildError> {
            fs::remove_dir_all(calls_directory).with_path(calls_directory)?;
            fs::create_dir(calls_directory).with_path(calls_directory)?;
            if let Some(metadata) = &cargo_metadata
                && let Some(examples) = metadata.examples_command(self)
            {
                // If the tests do not compile either, their own build says so.
                metadata.invalidate_build_scripts(&sandbox.run(&examples)?.discarded);
            }
            let finished = sandbox.run(command)?;
            if let Some(metadata) = &cargo_metadata {
                metadata.invalidate_build_scripts(&finished.discarded);
            }
            Ok(finished)
        };
        let first = attempt()?;
        if first.is_success {
            return Ok((first, cargo_metadata));
        }

        let download = with_network(&sandbox).run(&download_command)?;
        if !download.is_success {
            return Err(BuildError::DownloadFailed {
                build_output: output_tail(&first),
                download_output: output_tail(&download),
            });
        }
        let second = attempt()?;
        if second.is_success { Ok((second, cargo_metadata)) } else { Err(tool_error(&second)) }
    }

    /// Returns the user's command, changed so that it builds the test programs but does not run them: Go and cargo hand
    /// them to the script in `temporary_directory` that records their calls, and nextest stops after the build.
    fn recording_command(&self, temporary_directory: &Path) -> Command {
        let mut command = self.tool_command();
        let path = format!("{}:{}", temporary_directory.display(), self.variable("PATH").unwrap_or_default());
        command.env("PATH", path);
        // Put temporary files on disk, because the sandbox would keep them in memory until it discards them.
        command.envs(["TMPDIR", "GOTMPDIR"].map(|name| (name, temporary_directory.join("tmp"))));

        let words = &self.test.command_words;
        let user_arguments = &words[self.subcommand_index + 1..];
        match self.tool {
            BuildTool::Go => go::add_test_arguments(self, &mut command),
            BuildTool::Cargo => {
                command.arg("test");
                cargo::add_recorder(self, &mut command);
                command.args(user_arguments);
            }
            BuildTool::Nextest => {
                command.args(&words[self.first_subcommand_index()..=self.subcommand_index]);
                command.arg("--no-run").env("CARGO_NET_OFFLINE", "true");
                command.args(user_arguments);
            }
        }
        command
    }

    /// Returns the index of the first subcommand in the user's command, which is `nextest` or else `test`. The words
    /// before it are the tool and its global options.
    fn first_subcommand_index(&self) -> usize {
        let leading_words = &self.test.command_words[..self.subcommand_index];
        leading_words.iter().position(|word| word == "nextest").unwrap_or(self.subcommand_index)
    }

    /// Returns the environment variables to set for the build tool: those that were saved from the user's shell,
    /// followed by the test's `env`. Saved variables that contain a path are left out, because that path may not exist
    /// on this host.
    fn tool_variables(&self) -> Vec<(String, String)> {
        let recorded =
            self.test.shell.iter().flat_map(|shell| &shell.recorded).filter(|(_, value)| !value.contains('/'));
        recorded.chain(&self.test.env).map(|(name, value)| (name.clone(), self.expand_project(value))).collect()
    }

    /// Returns a command for `go` or `cargo` that has no subcommand yet. It has the user's global options, runs in the
    /// project directory, and sets the test's variables.
    fn tool_command(&self) -> Command {
        let mut command = Command::new(&self.test.command_words[0]);
        command.args(&self.test.command_words[1..self.first_subcommand_index()]);
        command.current_dir(&self.project).envs(self.tool_variables());
        // A copy of the project needs its own target directory. In a shared one, the two builds that `confirm` compares
        // would overwrite each other.
        let is_copy = self.test.directory.as_ref().is_some_and(|directory| self.project != Path::new(directory));
        if self.tool != BuildTool::Go && is_copy {
            command.env("CARGO_TARGET_DIR", self.project.join(project_files::OUTPUT_DIRECTORY));
        }
        command
    }

    /// Returns the value that the build tool sees for an environment variable: the test's value if it sets one, and
    /// otherwise that of this process.
    fn variable(&self, name: &str) -> Option<String> {
        match self.tool_variables().into_iter().rfind(|(set_name, _)| set_name == name) {
            Some((_, value)) => Some(value),
            None => std::env::var(name).ok(),
        }
    }

    /// Replaces `$PROJECT` in `text` with the project's path on this host.
    fn expand_project(&self, text: &str) -> String {
        text.replace(&format!("${PROJECT}"), &self.project.to_string_lossy())
    }

    /// Returns the words of the user's command up to `--` or `-args`. The words after those are meant for the test
    /// programs, and not for the build tool.
    fn tool_words(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.test.command_words.iter().map(String::as_str).take_while(|word| !["--", "-args"].contains(word))
    }

    /// Returns every value that the user's command gives to an option of the build tool, either as `OPTION VALUE` or as
    /// `OPTION=VALUE`.
    fn option_values(&self, option: &'a str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.tool_words().zip(self.tool_words().skip(1)).filter_map(move |(previous, word)| {
            if previous == option { Some(word) } else { word.strip_prefix(option)?.strip_prefix('=') }
        })
    }

    /// Removes the test programs and build results that are older than [`STORED_FILE_AGE_MAX`].
    ///
    /// It also removes the temporary directories of interrupted builds, because earlier releases saved all variables
    /// there, including secrets. The caller must hold the lock, so that no build is using them.
    fn remove_stale_files(&self) {
        let is_stale = |entry: &fs::DirEntry| {
            let modified = entry.metadata().and_then(|metadata| metadata.modified()).ok();
            let age = modified.and_then(|time| time.elapsed().ok());
            age.is_some_and(|age| age > STORED_FILE_AGE_MAX)
                || entry.file_name().to_string_lossy().starts_with(TEMPORARY_PREFIX)
        };
        for entry in fs::read_dir(&self.output_directory).into_iter().flatten().flatten().filter(is_stale) {
            // A file that cannot be removed only takes up space.
            let _ = fs::remove_dir_all(entry.path()).or_else(|_| fs::remove_file(entry.path()));
        }
    }
}

/// Returns a copy of `sandbox` that can use the host's network. Use it only for commands that run none of the project's
/// code.
fn with_network(sandbox: &Confined) -> Confined {
    let mut sandbox = sandbox.clone();
    sandbox.has_network = true;
    sandbox
}

/// Creates a directory if it is missing, and returns its canonical path.
fn ensure_directory(directory: &Path) -> Result<PathBuf, IoError> {
    fs::create_dir_all(directory).and_then(|()| directory.canonicalize()).with_path(directory)
}

/// Returns the error for a failed `go` or `cargo` command. It quotes the end of the command's output.
fn tool_error(finished: &Finished) -> BuildError {
    BuildError::ToolFailed { output: output_tail(finished) }
}

/// Returns the last lines of a build tool's standard output and standard error, for an error message. The lines that
/// Reenact's recorder script printed are left out.
fn output_tail(finished: &Finished) -> String {
    let output = go::json_to_plain_output(&finished.output);
    let lines: Vec<&str> =
        output.lines().chain(finished.errors.lines()).filter(|line| !line.starts_with(RECORDER_NAME)).collect();
    lines[lines.len().saturating_sub(ERROR_TAIL_LINES)..].join("\n")
}

/// Returns a text that uniquely identifies the running Reenact command, and is the same in all of its workers. It
/// consists of the host's boot ID, and the PID and start time of the main process.
pub(in crate::run) fn invocation_id() -> Result<String, IoError> {
    /// The index of `starttime` among the fields of `/proc/PID/stat` that follow the process's name.
    const START_TIME_FIELD: usize = 19;
    const BOOT_ID_PATH: &str = "/proc/sys/kernel/random/boot_id";

    let pid = if is_worker() { parent_id() } else { std::process::id() };
    let stat_path = format!("/proc/{pid}/stat");
    let stat = fs::read_to_string(&stat_path).with_path(&stat_path)?;
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    let start_time = after_name.split_whitespace().nth(START_TIME_FIELD).unwrap_or_default();
    let boot_id = fs::read_to_string(BOOT_ID_PATH).with_path(BOOT_ID_PATH)?;
    Ok(format!("{boot_id} {pid} {start_time}"))
}
