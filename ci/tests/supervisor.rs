//! Tests the supervisor under which `cargo check-all check` runs each test and each step.

use std::path::Path;
use std::process::Command;

/// Starts an orphan in a session of its own, which keeps the output open. Prints its process ID.
const DAEMON: &str = "(setsid sleep 1d & echo $!)";

/// Returns whether the script passed, its standard output, and its standard error.
fn supervise(limit_seconds: &str, script: &str) -> (bool, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ci"));
    let output = command.args(["supervise", limit_seconds, "--", "sh", "-c", script]).output().expect("it starts");
    let [out, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    (output.status.success(), out, errors)
}

#[track_caller]
fn assert_gone(output: &str, count: usize) {
    let pids: Vec<&str> = output.lines().filter(|line| line.parse::<u32>().is_ok()).collect();
    assert_eq!(pids.len(), count, "{output}");
    for pid in pids {
        assert!(!Path::new("/proc").join(pid).exists(), "process {pid} survived");
    }
}

#[test]
fn a_job_that_hangs_fails_and_all_its_processes_are_killed() {
    let (passed, output, errors) = supervise("5", &format!("trap '' TERM; {DAEMON}; sleep 1d & echo $!; wait"));
    assert!(!passed && errors.contains("timed out after 5 s"), "{errors}");
    assert_gone(&output, 2);
}

#[test]
fn a_job_that_exits_keeps_its_result_and_leaves_no_process() {
    for (end, is_success) in [("exit 0", true), ("exit 3", false), ("kill -KILL $$", false)] {
        let (passed, output, errors) = supervise("600", &format!("{DAEMON}; {end}"));
        assert_eq!((passed, errors.as_str()), (is_success, ""), "{end}");
        assert_gone(&output, 1);
    }
}
