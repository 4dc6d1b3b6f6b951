//! Runs the user's test on the real kernel, as the current user and with the current shell's variables and files.
//! `reenact test` compares this baseline with a simulated run before it tries any seeds.
//!
//! The test must not damage real data here either. So it runs in a sandbox, in which it sees the host through overlays
//! and cannot reach any server. Its output and reports may contain secrets, so they are kept in memory.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::Duration,
};

use harness::{
    plan::Nanos,
    pool::{disks, interrupt},
};
use machine::native::Confined;

use super::compile;
use crate::{
    facts::ProcessStatus,
    run::{commands::append_expanded, workloads::test::environment},
    runners::{self, RESULTS_VARIABLE, ResultCollector, ResultFiles, TestCommands, TestReport},
    spec::{
        SystemFile, secrets,
        settings::Variables,
        test::{PROJECT, Test},
    },
};

/// If a signal kills a program, the shell reports this number plus the signal's number as the exit status.
const SIGNAL_STATUS_OFFSET: i32 = 128;

/// The advice that is shown to the user if this host's overlay file systems cannot replace a directory, as
/// [`can_replace_directories`] finds out.
pub const OVERLAY_REMEDY: &str =
    "before Linux 6.6, overlays need a disk; set TMPDIR to a directory on ext4, XFS or btrfs";

/// The shell script that runs one part of a test, such as the program of one Go package, in the sandbox. Its arguments
/// are a directory and the part's number `N`. It runs `N.sh`, and writes the output to `N.out` and the exit status to
/// `N.status`.
///
/// It traps signals because a test that calls `kill 0` also signals this script.
const RUN_PART_SCRIPT: &str =
    "trap : INT TERM HUP\nsh \"$1/$2.sh\" >\"$1/$2.out\" 2>&1 </dev/null\necho $? >\"$1/$2.status\"\n";

/// The user's test, compiled and ready to run in a sandbox on the real kernel instead of in the simulation.
pub struct NativeTest {
    test: Test,
    /// The shell commands that run the test.
    pub commands: TestCommands,
    /// The sandbox's scratch directories and time limit.
    sandbox: Confined,
    /// The canonical path of the project directory, in which the test runs.
    project: PathBuf,
    /// The environment variables that the test receives in addition to those of this process.
    added_variables: Variables,
    mask: secrets::Mask,
}

/// The exit status and the combined output of a shell command in the sandbox. The status is `None` if the command did
/// not finish within the time limit.
pub type StatusAndOutput = (Option<i32>, String);

impl NativeTest {
    /// Compiles `test` if necessary, and prepares its environment and sandbox. Each run may take up to `time_max`.
    pub fn new(system: &SystemFile, test: &Test, time_max: Duration) -> io::Result<Self> {
        let project = Path::new(&system.directory).canonicalize()?;
        // Outside the simulation, the project is only available at its real path.
        let directory = test.directory.as_ref().map(|_| project.display().to_string());
        let test = Test { directory, ..test.clone() };
        let commands = compile::commands(system, &test).map_err(io::Error::other)?;

        let mut variables: Variables = secrets::process_environment().into_iter().collect();
        let inherited_count = variables.len();
        if std::env::var_os(PROJECT).is_none() {
            variables.push((PROJECT.to_owned(), project.display().to_string()));
        }
        variables.extend(system.choices.iter().cloned());
        append_expanded(&mut variables, &test.env);

        // The test may write to the same directories as in the simulation, and those writes are discarded.
        let mut shell = machine::Shell::default();
        shell.project.clone_from(&project);
        shell.mentioned_paths = environment::absolute_paths_in(
            variables.iter().map(|(_, value)| value.as_str()).chain([&*test.command_line]),
        );
        let sandbox = Confined {
            scratch: shell.writable_directories().into_iter().collect(),
            time_max: Some(time_max),
            ..Confined::default()
        };

        let added_variables = variables.split_off(inherited_count);
        Ok(Self { test, commands, sandbox, project, added_variables, mask: secrets::Mask::for_system(system) })
    }

    /// Runs the test, and returns the results that its test runner reported. The `bool` is true if each of the test's
    /// shell commands that started exited with status 0.
    pub fn run_and_report(&self) -> io::Result<(TestReport, bool)> {
        // The results directory is writable by all users, so it needs a private parent.
        let parent = disks::private_directory()?;
        let directory = parent.path().join("results");
        runners::prepare_results_directory(&directory, &self.commands)?;
        let lines: Vec<String> =
            self.commands.parts.iter().map(|part| format!("export PYTHONUNBUFFERED=1; {}", part.line)).collect();
        let mut results = ResultCollector::new(&self.test, &self.commands, &self.mask);
        let (outcomes, files) = self.run_lines(&lines, &directory)?;

        for (part, outcome) in outcomes.iter().enumerate() {
            let Some((shell_status, output)) = outcome else { continue };
            results.start(part);
            for line in output.lines() {
                _ = results.push_line(part, line);
            }
            if let Some(shell_status) = shell_status {
                results.end(part, decode_shell_status(*shell_status));
            }
        }

        let limit = Nanos::secs(self.sandbox.time_max.unwrap_or_default().as_secs());
        let report = results.conclude(&files, &limit.to_string());
        let all_succeeded = outcomes.iter().flatten().all(|(shell_status, _)| *shell_status == Some(0));
        Ok((report, all_succeeded))
    }

    /// Runs one shell command in the test's sandbox and environment, without collecting results from a test runner.
    pub fn run_line(&self, line: &str) -> io::Result<StatusAndOutput> {
        let directory = disks::private_directory()?;
        let (mut outcomes, _) = self.run_lines(&[line.to_owned()], directory.path())?;
        Ok(outcomes.pop().flatten().unwrap_or_default())
    }

    /// Runs shell commands in one sandbox, as many at a time as the test allows. The sandbox's in-memory results
    /// directory starts as a copy of `directory`.
    ///
    /// Returns the outcome of each command, or `None` if it never started, and the files in the results directory.
    fn run_lines(&self, lines: &[String], directory: &Path) -> io::Result<(Vec<Option<StatusAndOutput>>, ResultFiles)> {
        let directory = directory.canonicalize()?;
        let main_script = self.write_scripts(lines, &directory)?;

        let mut command = Command::new("/bin/sh");
        command.arg(main_script).arg(Confined::MEMORY).current_dir(&self.project);
        command.envs(self.added_variables.iter().cloned()).env(RESULTS_VARIABLE, Confined::MEMORY);
        let mut sandbox = self.sandbox.clone();
        sandbox.writable.push(directory);
        let mut files = sandbox.run_until(&command, interrupt::happened).map_err(io::Error::other)?.files;
        // Without this check, a test that never started would look like one without failures.
        if !lines.is_empty() && !files.contains_key(&part_file(0, "out")) {
            return Err(io::Error::other("the test did not start; check that `sh`, `cp` and `xargs` are installed"));
        }

        let take_outcome = |part: usize| {
            let output = files.remove(&part_file(part, "out"))?;
            let status = files.get(&part_file(part, "status")).and_then(|text| text.trim().parse().ok());
            Some((status, output))
        };
        let outcomes = (0..lines.len()).map(take_outcome).collect();
        Ok((outcomes, files))
    }

    /// Writes one script for each of `lines` to `directory`, along with a main script, whose path it returns. The main
    /// script copies `directory` to the directory in its first argument, and runs the other scripts from there.
    fn write_scripts(&self, lines: &[String], directory: &Path) -> io::Result<PathBuf> {
        let cpus = thread::available_parallelism().map_or(1, |cpus| cpus.get() as u64);
        for (part, line) in lines.iter().enumerate() {
            fs::write(directory.join(part_file(part, "sh")), line)?;
        }
        fs::write(directory.join("one.sh"), RUN_PART_SCRIPT)?;

        let parts = (0..lines.len()).map(|part| part.to_string()).collect::<Vec<_>>().join(" ");
        // Parallel parts use `xargs`, because a program that a shell starts with `&` would ignore SIGINT.
        let run_parts = match cpus.min(self.commands.parallel_max).min(lines.len() as u64) {
            0 | 1 => format!(r#"for part in {parts}; do sh "$1/one.sh" "$1" $part; done"#),
            count => format!(r#"echo {parts} | xargs -n 1 -P {count} sh "$1/one.sh" "$1""#),
        };
        let copy = r#"(umask 0; command -p cp -R "${0%/*}"/* "$1") || exit"#;
        let main_script = directory.join("all.sh");
        fs::write(&main_script, format!("trap : INT TERM HUP\n{copy}\n{run_parts}\n"))?;
        Ok(main_script)
    }
}

/// Returns the name of the script, output or status file for one part of a test, such as `0.out`.
fn part_file(part: usize, extension: &str) -> PathBuf {
    PathBuf::from(format!("{part}.{extension}"))
}

/// Converts a shell's `$?` into either an exit code or the signal that killed the program.
fn decode_shell_status(shell_status: i32) -> ProcessStatus {
    if shell_status > SIGNAL_STATUS_OFFSET {
        ProcessStatus { code: None, signal: Some(shell_status - SIGNAL_STATUS_OFFSET) }
    } else {
        ProcessStatus { code: Some(shell_status), signal: None }
    }
}

/// Probes whether a sandboxed test on this host can remove an existing directory and create it again through an
/// overlay. Before Linux 6.6, that works only if `TMPDIR` is on a suitable disk file system.
pub fn can_replace_directories() -> io::Result<bool> {
    let scratch = tempfile::tempdir()?;
    let directory = scratch.path().canonicalize()?;
    fs::create_dir(directory.join("old"))?;

    let mut sandbox = Confined::default();
    sandbox.scratch.push(directory.clone());
    let mut command = Command::new("/bin/sh");
    command.args(["-c", "command -p rmdir old && command -p mkdir old"]).current_dir(directory);
    Ok(sandbox.run(&command).map_err(io::Error::other)?.is_success)
}
