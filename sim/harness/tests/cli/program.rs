//! Runs the test binary in a temporary directory with small plans, and reads its output.

use std::{
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

/// The path of the program.
pub const PROGRAM: &str = env!("CARGO_BIN_EXE_counter");

/// A plan that passes.
pub const PASSES: &str = "reenact = 1\nscenario = \"hand-written\"\nseed = \"7\"\n\
                          steps = [{ at = \"1ms\", do = \"add\" }, { at = \"2ms\", do = \"crash\" }]\n";

/// A temporary folder with a plan that passes, one that fails, and one for each defect of workers.
pub fn folder() -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a temporary folder");
    write(folder.path(), "passes.toml", PASSES);
    write(folder.path(), "fails.toml", harness::counter::CANARY);
    for defect in ["aborts", "allocates", "hangs", "overflows-stack", "panics"] {
        write(folder.path(), &format!("{defect}.toml"), &format!("test-defects = [\"worker-{defect}\"]\n{PASSES}"));
    }
    folder
}

/// Writes a file.
pub fn write(folder: &Path, name: &str, text: &str) {
    std::fs::write(folder.join(name), text).expect("the folder is writable");
}

/// Reads a file.
pub fn read(folder: &Path, name: &str) -> String {
    std::fs::read_to_string(folder.join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// The program with these arguments, outside of any CI server.
pub fn command(folder: &Path, args: &[&str]) -> Command {
    command_of(PROGRAM, folder, args)
}

fn command_of(program: &str, folder: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(args).current_dir(folder).stdout(Stdio::piped()).stderr(Stdio::piped());
    for name in ["CI_NODE_INDEX", "JOB_COMPLETION_INDEX", "SLURM_ARRAY_TASK_ID", "BUILDKITE_PARALLEL_JOB"] {
        command.env_remove(name);
    }
    for name in ["GITHUB_ACTIONS", "GITHUB_STEP_SUMMARY"] {
        command.env_remove(name);
    }
    command
}

/// Runs the program to its end.
pub fn run(folder: &Path, args: &[&str]) -> Output {
    command(folder, args).output().expect("the program starts")
}

/// Runs the program, checks its exit status, and returns all its output.
pub fn output(folder: &Path, args: &[&str], status: i32) -> String {
    text(&run(folder, args), status)
}

/// All output, after a check of the exit status.
pub fn text(output: &Output, status: i32) -> String {
    let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_eq!(output.status.code(), Some(status), "{text}");
    text
}

/// Checks that the text contains each of the words.
pub fn assert_contains(text: &str, words: &[&str]) {
    for word in words {
        assert!(text.contains(word), "`{word}` is missing in:\n{text}");
    }
}

/// The arguments of a campaign over these plans.
pub fn fuzz<'a>(plans: &[&'a str], rest: &[&'a str]) -> Vec<&'a str> {
    let plans = plans.iter().flat_map(|plan| ["--plan", plan]);
    ["fuzz", "--json", "--jobs", "2", "--corpus", "c"].into_iter().chain(plans).chain(rest.iter().copied()).collect()
}

/// The JSON lines with this event.
pub fn events(output: &str, kind: &str) -> Vec<Value> {
    let lines = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines.filter(|line| line["event"] == kind).collect()
}

/// The seeds that a campaign ran, sorted.
pub fn seeds(output: &str) -> Vec<u64> {
    let seed = |line: &Value| line["seed"].as_str().expect("seeds are text").parse().expect("seeds are numbers");
    let mut seeds: Vec<u64> = events(output, "run").iter().map(seed).collect();
    seeds.sort_unstable();
    seeds
}

/// The last line of a campaign.
pub fn report(output: &str) -> Value {
    events(output, "report").pop().unwrap_or_else(|| panic!("the report is missing in:\n{output}"))
}

/// All files below a folder.
pub fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// The child processes of a process.
pub fn children(parent: u32) -> Vec<i32> {
    // The kernel lists a child with the thread that started it.
    let tasks = std::fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten();
    let listed = tasks.filter_map(|task| std::fs::read_to_string(task.path().join("children")).ok());
    listed.flat_map(|text| text.split_whitespace().filter_map(|pid| pid.parse().ok()).collect::<Vec<_>>()).collect()
}

/// Sends a signal to a process, which may have ended.
pub fn kill(pid: i32, signal: Signal) {
    let _ = kill_process(Pid::from_raw(pid).expect("a process id is positive"), signal);
}

/// Starts the program, reads some lines, and then disturbs it. Returns the standard output and the
/// exit status.
pub fn disturbed(
    folder: &Path,
    args: &[&str],
    lines: usize,
    disturb: impl FnOnce(&mut Child),
) -> (String, Option<i32>) {
    let mut child = command(folder, args).spawn().expect("the program starts");
    let mut reader = BufReader::new(child.stdout.take().expect("standard output is a pipe"));
    let mut output = String::new();
    for _ in 0..lines {
        reader.read_line(&mut output).expect("the output is text");
    }
    disturb(&mut child);
    while reader.read_line(&mut output).expect("the output is text") > 0 {}
    (output, child.wait().expect("the program was started").code())
}

/// A temporary folder with the system file `s` of the program `scripted`.
pub struct Script(tempfile::TempDir);

impl Script {
    pub fn new(words: &str) -> Self {
        let script = Self(tempfile::tempdir().expect("a temporary folder"));
        script.write("s", words);
        script
    }

    /// Runs the program with the words of a line, checks its exit status, and returns all its output.
    pub fn output(&self, line: &str, status: i32) -> String {
        let args: Vec<&str> = line.split(' ').collect();
        let output = command_of(env!("CARGO_BIN_EXE_scripted"), self.0.path(), &args).output();
        text(&output.expect("the program starts"), status)
    }

    /// Returns the number of runs so far, including second runs and controls.
    pub fn run_count(&self) -> usize {
        self.read("runs").lines().count()
    }

    pub fn write(&self, name: &str, text: &str) {
        write(self.0.path(), name, text);
    }

    pub fn read(&self, name: &str) -> String {
        read(self.0.path(), name)
    }
}
