//! Runs jobs in parallel, and measures each one.
//!
//! All steps share one queue, so no CPU waits for the slowest test of a test binary. nextest cannot do this job: the
//! queue also contains builds, it counts CPU time, and the README's test command must work without further tools.

use std::collections::VecDeque;
use std::io::Read as _;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;

use crate::cpu::{Cost, Stopwatch};

/// A command to run. `Label` identifies it for the caller.
pub struct Job<Label> {
    pub label: Label,
    pub command: Command,
    /// The cargo build directory that the command locks. Jobs with the same one run one at a time, in their order.
    pub lock: Option<&'static str>,
}

/// The result of a job.
pub struct Finished<Label> {
    pub label: Label,
    pub succeeded: bool,
    /// Standard output and standard error, interleaved.
    pub output: String,
    pub cost: Cost,
}

/// Starts the jobs in their order, at most `slots` at a time, and passes each result to `on_finished`.
pub fn run<Label: Send>(jobs: Vec<Job<Label>>, slots: usize, mut on_finished: impl FnMut(Finished<Label>)) {
    let mut pending = VecDeque::from(jobs);
    let mut locks_of_running: Vec<Option<&'static str>> = Vec::new();
    let (sender, results) = mpsc::channel();
    thread::scope(|scope| {
        while !pending.is_empty() || !locks_of_running.is_empty() {
            let can_start = |job: &Job<Label>| job.lock.is_none() || !locks_of_running.contains(&job.lock);
            let next = if locks_of_running.len() < slots { pending.iter().position(can_start) } else { None };
            if let Some(job) = next.and_then(|index| pending.remove(index)) {
                locks_of_running.push(job.lock);
                let sender = sender.clone();
                // The CPU counter includes all descendants of a thread, so each job needs a new thread.
                scope.spawn(move || sender.send((job.lock, execute(job))).ok());
                continue;
            }
            let (lock, finished) = results.recv().expect("this thread holds a sender");
            let index = locks_of_running.iter().position(|held| *held == lock).expect("the job was started");
            locks_of_running.swap_remove(index);
            on_finished(finished);
        }
    });
}

fn execute<Label>(job: Job<Label>) -> Finished<Label> {
    let stopwatch = Stopwatch::start();
    let program = job.command.get_program().display().to_string();
    let (succeeded, output) =
        capture(job.command).unwrap_or_else(|error| (false, format!("error: run {program}: {error}\n")));
    Finished { label: job.label, succeeded, output, cost: stopwatch.stop() }
}

/// Runs a command, and returns whether it succeeded and what it printed.
fn capture(mut command: Command) -> std::io::Result<(bool, String)> {
    let (mut reader, writer) = std::io::pipe()?;
    let mut child = command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer).spawn()?;
    // The command holds the write ends, and reading ends only when all of them are closed.
    drop(command);
    let mut output = Vec::new();
    reader.read_to_end(&mut output)?;
    Ok((child.wait()?.success(), String::from_utf8_lossy(&output).into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(label: &'static str, script: &str, lock: Option<&'static str>) -> Job<&'static str> {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Job { label, command, lock }
    }

    fn results(jobs: Vec<Job<&'static str>>, slots: usize) -> Vec<(&'static str, bool, String)> {
        let mut results = Vec::new();
        run(jobs, slots, |finished| results.push((finished.label, finished.succeeded, finished.output)));
        results
    }

    #[test]
    fn jobs_that_fail_crash_or_cannot_start_are_failures_and_the_others_still_run() {
        let jobs = vec![
            shell("fails", "echo out; echo error >&2; exit 1", None),
            shell("crashes", "kill -KILL $$", None),
            Job { label: "missing", command: Command::new("/no/such/program"), lock: None },
            shell("passes", "true", None),
        ];
        let results = results(jobs, 1);
        let succeeded: Vec<_> = results.iter().map(|(label, succeeded, _)| (*label, *succeeded)).collect();
        assert_eq!(succeeded, [("fails", false), ("crashes", false), ("missing", false), ("passes", true)]);
        assert_eq!(results[0].2, "out\nerror\n");
    }

    #[test]
    fn a_job_that_waits_for_a_lock_leaves_its_slot_to_a_later_one() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let fifo = directory.path().join("fifo").display().to_string();
        assert!(Command::new("mkfifo").arg(&fifo).status().expect("mkfifo starts").success());
        // The first job ends only after the third has run.
        let jobs = vec![
            shell("first", &format!("cat {fifo} && rm {fifo}"), Some("target")),
            shell("second", &format!("test ! -e {fifo}"), Some("target")),
            shell("third", &format!(": >{fifo}"), None),
        ];
        let results = results(jobs, 2);
        assert!(results.len() == 3 && results.iter().all(|(_, succeeded, _)| *succeeded), "{results:?}");
    }
}
