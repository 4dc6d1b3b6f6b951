//! Kills a test or a step that hangs, with all processes that it has started.
//!
//! A process group would miss the servers that start a session of their own, and would not get the user's Ctrl-C. So
//! the supervisor is a subreaper: orphans become its children, and it finds every descendant in `/proc`.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, ensure};
use rustix::process::{self, Pid, Signal, WaitOptions};

/// The limit of a test in CI. It is only a safety net: on an overloaded host, a test can take minutes.
pub const TEST: Duration = Duration::from_mins(30);

/// The limit of a step or of a nightly test, which may compile a whole workspace while other jobs have the CPUs.
pub const BUILD: Duration = Duration::from_mins(60);

const KILL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns a command that runs `program` under [`supervise`].
pub fn command(limit: Duration, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(crate::OWN_PROGRAM);
    command.args(["supervise", &limit.as_secs().to_string(), "--"]).arg(program);
    command
}

/// Runs a program, and returns whether it succeeded. No process that it has started survives this call.
pub fn supervise(limit: Duration, program: &OsStr, arguments: &[OsString]) -> anyhow::Result<bool> {
    within(limit, || {
        let child = Command::new(program).args(arguments).spawn();
        let child = Pid::from_child(&child.with_context(|| format!("run {}", program.display()))?);
        let status = loop {
            match process::wait(WaitOptions::empty()).context("wait for the job")? {
                Some((pid, status)) if pid == child => break status,
                _ => {}
            }
        };
        if let Some(signal) = status.terminating_signal() {
            println!("signal {signal} killed {}", program.display());
        }
        // A survivor could keep the job's output open, and the queue would wait for it forever.
        while let Ok(exited) = process::wait(WaitOptions::NOHANG) {
            if exited.is_none() {
                kill_descendants();
                thread::sleep(KILL_INTERVAL);
            }
        }
        Ok(status.exit_status() == Some(0))
    })
}

/// Calls `work`, which waits for child processes. After `limit`, it kills all descendants of this process, and fails.
pub fn within<T>(limit: Duration, work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
    process::set_child_subreaper(Some(process::getpid())).context("become a subreaper")?;
    let (working, done) = mpsc::channel::<()>();
    let watchdog = thread::spawn(move || {
        let has_expired = done.recv_timeout(limit) == Err(RecvTimeoutError::Timeout);
        if has_expired {
            // A step may start its next command after the kill.
            while done.recv_timeout(KILL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                kill_descendants();
            }
        }
        has_expired
    });
    let result = work();
    drop(working);
    let has_expired = watchdog.join().expect("the watchdog does not panic");
    ensure!(!has_expired, "timed out after {} s; killed all its processes", limit.as_secs());
    result
}

fn kill_descendants() {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?));
    let processes: Vec<(Pid, Option<Pid>)> = pids.map(|pid| (pid, parent(pid))).collect();
    let mut ancestors = vec![process::getpid()];
    while let Some(ancestor) = ancestors.pop() {
        for (pid, _) in processes.iter().filter(|(_, parent)| *parent == Some(ancestor)) {
            // It may have exited meanwhile.
            let _ = process::kill_process(*pid, Signal::KILL);
            ancestors.push(*pid);
        }
    }
}

fn parent(pid: Pid) -> Option<Pid> {
    let status = fs::read(format!("/proc/{}/status", pid.as_raw_nonzero())).ok()?;
    let status = String::from_utf8_lossy(&status);
    Pid::from_raw(status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok()?)
}
