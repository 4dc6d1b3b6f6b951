//! Starts, signals and waits for the real processes in an isolated process's PID namespace.

use std::{
    io,
    os::{
        fd::{AsRawFd as _, OwnedFd, RawFd},
        unix::process::{CommandExt as _, ExitStatusExt as _},
    },
    process::{Command, ExitStatus},
    time::Duration,
};

use rustix::{
    event::{PollFd, PollFlags, poll},
    process::{self, Pid, PidfdFlags, WaitOptions},
};

use super::check_errno;
use crate::kernel::INTERRUPT;

/// A file descriptor that refers to a process. It can be used to wait for the process's exit without reaping it.
pub struct PidFd(OwnedFd);

impl PidFd {
    /// Opens a pidfd for the process `pid`, which need not be a child of this one.
    pub fn open(pid: u32) -> io::Result<Self> {
        let pid = Pid::from_raw(pid as i32).ok_or(io::ErrorKind::InvalidInput)?;
        Ok(Self(process::pidfd_open(pid, PidfdFlags::empty())?))
    }

    /// Opens a pidfd for the calling process.
    pub(super) fn current() -> io::Result<Self> {
        Ok(Self(process::pidfd_open(process::getpid(), PidfdFlags::empty())?))
    }

    pub fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }

    /// Waits for the process to exit. Returns false only if `timeout` passes first, so an error counts as an exit.
    pub fn exits_within(&self, timeout: Duration) -> bool {
        poll(&mut [PollFd::new(&self.0, PollFlags::IN)], timeout.try_into().ok().as_ref()) != Ok(0)
    }
}

/// Makes `command` run with the given `pid`. This must be the first `pre_exec` hook that is added to the command.
///
/// If the kernel gives the forked child a different PID, that child creates a sibling with the right one, and exits.
/// The `Child` that `spawn` returns is then not the process that runs the program, and the caller must reap it.
pub fn spawn_with_pid(command: &mut Command, pid: u32) {
    let switch_to_pid = move || {
        if process::getpid().as_raw_pid() as u32 == pid {
            return Ok(());
        }
        // SAFETY: zero is valid for every field of `clone_args`, and the call only reads them. Both processes have a
        // single thread.
        unsafe {
            let flags = libc::CLONE_PARENT as u64;
            let set_tid = &raw const pid as u64;
            let arguments = libc::clone_args { flags, set_tid, set_tid_size: 1, ..std::mem::zeroed() };
            match libc::syscall(libc::SYS_clone3, &arguments, size_of_val(&arguments)) {
                1.. => libc::_exit(0),
                result => check_errno(result as libc::c_int),
            }
        }
    };
    // SAFETY: the closure only makes system calls and does not allocate, so it can run after `fork`.
    unsafe { command.pre_exec(switch_to_pid) };
}

/// Blocks until the child `pid` exits, reaps it, and returns its status.
pub fn wait_for(pid: u32) -> io::Result<ExitStatus> {
    let waited = rustix::io::retry_on_intr(|| process::waitpid(Pid::from_raw(pid as i32), WaitOptions::empty()))?;
    Ok(ExitStatus::from_raw(waited.map_or(0, |(_, status)| status.as_raw())))
}

/// Reaps all children that have already exited, without blocking. Returns the PID and status of each.
pub fn reap() -> Vec<(u32, ExitStatus)> {
    let exited = std::iter::from_fn(|| process::wait(WaitOptions::NOHANG).ok().flatten());
    exited.map(|(pid, status)| (pid.as_raw_pid() as u32, ExitStatus::from_raw(status.as_raw()))).collect()
}

/// Sends a real signal to a process, and ignores errors.
pub fn kill(pid: u32, signal: i32) {
    // SAFETY: the call takes no pointers.
    unsafe { libc::kill(pid as i32, signal) };
}

/// Kills every other process in this PID namespace, and waits until all of them are gone.
pub fn kill_all_others() {
    signal_all_others(libc::SIGKILL);
    while process::wait(WaitOptions::empty()).is_ok() {}
}

/// Suspends every other process in this PID namespace with `SIGSTOP`.
pub fn stop_all_others() {
    signal_all_others(libc::SIGSTOP);
}

/// Sends a signal to every other process in this PID namespace. Panics unless this process is PID 1, because outside a
/// namespace the signal would reach all of the user's processes.
fn signal_all_others(signal: i32) {
    assert_eq!(std::process::id(), 1, "the process is isolated");
    // SAFETY: the call takes no pointers.
    unsafe { libc::kill(-1, signal) };
}

/// Sends a simulated thread the signal that makes the shim check whether it is spinning in a wait loop.
pub fn interrupt(tid: u32) {
    // SAFETY: the call takes no pointers. If the thread has exited, it just fails.
    unsafe { libc::syscall(libc::SYS_tkill, tid, INTERRUPT) };
}

/// Returns the user and the system CPU time, in seconds, of this process and all the children that it has reaped.
pub fn cpu_seconds() -> [f64; 2] {
    let to_seconds = |time: libc::timeval| time.tv_sec as f64 + time.tv_usec as f64 / 1e6;
    let mut user_seconds = 0.0;
    let mut system_seconds = 0.0;
    for who in [libc::RUSAGE_SELF, libc::RUSAGE_CHILDREN] {
        // SAFETY: the structure consists of integers, for which zero is valid, and it outlives the call.
        let usage = unsafe {
            let mut usage: libc::rusage = std::mem::zeroed();
            libc::getrusage(who, &mut usage);
            usage
        };
        user_seconds += to_seconds(usage.ru_utime);
        system_seconds += to_seconds(usage.ru_stime);
    }
    [user_seconds, system_seconds]
}
