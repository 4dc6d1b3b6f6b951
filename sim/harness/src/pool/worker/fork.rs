//! Gives each run a process of its own, with fresh globals and the same addresses.
//!
//! Libraries keep counters in globals, and seed their hashers from addresses. So a worker runs no plan itself, but
//! forks a child for each, and the pool starts workers without address randomisation.
#![allow(unsafe_code)]

use std::{
    io::{self, Read as _, Write as _},
    os::unix::process::{ExitStatusExt as _, parent_id},
    process::ExitStatus,
    sync::OnceLock,
    time::Duration,
};

use rustix::process::{Signal, set_parent_process_death_signal};

use crate::exit;

/// The argument for which `personality` only returns the current flags.
const QUERY: libc::c_ulong = 0xffff_ffff;

static OWN_PROCESS: OnceLock<OwnProcess> = OnceLock::new();

/// A process that exits after its job, or restores its memory. So its run may leave memory behind.
#[derive(Clone, Copy, Debug)]
pub struct OwnProcess {
    /// The real time after which the run should stop.
    pub limit: Option<Duration>,
    /// Whether the job runs on the thread of [`layout::spawn`](super::layout::spawn), and may just die of any problem.
    pub is_restored: bool,
}

impl OwnProcess {
    /// Returns `None` unless a worker has forked this process.
    pub fn current() -> Option<Self> {
        OWN_PROCESS.get().copied()
    }

    /// Returns the child, or `None` in the child, which dies with the calling thread.
    pub(super) fn fork(self) -> io::Result<Option<libc::pid_t>> {
        let parent = std::process::id();
        // SAFETY: the child has only this thread. The worker's other threads just wait, and hold no lock.
        match unsafe { libc::fork() } {
            ..0 => Err(io::Error::last_os_error()),
            0 => {
                // The signal is never sent if the parent died before the request.
                if set_parent_process_death_signal(Some(Signal::KILL)).is_err() || parent_id() != parent {
                    exit_child(exit::VOID);
                }
                OWN_PROCESS.get_or_init(|| self);
                Ok(None)
            }
            child => Ok(Some(child)),
        }
    }

    /// Calls `run` in a child, and returns its text. If the child dies instead, this process dies in the same way.
    pub(super) fn run(self, run: impl FnOnce() -> String) -> io::Result<String> {
        let (mut reader, mut writer) = io::pipe()?;
        let Some(child) = self.fork()? else {
            let written = writer.write_all(run().as_bytes());
            let _ = io::stdout().flush();
            exit_child(if written.is_ok() { exit::PASSED } else { exit::VOID });
        };

        drop(writer);
        let mut text = String::new();
        let read = reader.read_to_string(&mut text);
        let status = wait(child)?;
        if !status.success() || text.is_empty() {
            die_like(status);
        }
        read.map(|_| text)
    }
}

/// Exits without the handlers of `atexit`, which belong to the worker. A profiling build needs them to save its counts.
pub(super) fn exit_child(status: u8) -> ! {
    // SAFETY: both functions accept any status.
    unsafe {
        if std::env::var_os("LLVM_PROFILE_FILE").is_some() {
            libc::exit(status.into());
        }
        libc::_exit(status.into())
    }
}

pub(super) fn wait(child: libc::pid_t) -> io::Result<ExitStatus> {
    let mut status = 0;
    // SAFETY: the kernel fills `status`.
    while unsafe { libc::waitpid(child, &mut status, 0) } < 0 {
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
    Ok(ExitStatus::from_raw(status))
}

fn die_like(status: ExitStatus) -> ! {
    if let Some(signal) = status.signal() {
        // SAFETY: the default action runs no code of this process.
        unsafe {
            libc::signal(signal, libc::SIG_DFL);
            libc::raise(signal);
        }
    }
    std::process::exit(status.code().unwrap_or(exit::VOID.into()))
}

/// Calls `spawn`, whose children then load their code at fixed addresses, unless a seccomp filter forbids that.
pub(crate) fn with_fixed_addresses<T>(spawn: impl FnOnce() -> T) -> T {
    // SAFETY: the flag belongs to this thread, and affects only the programs that it executes.
    let personality = |flags| unsafe { libc::personality(flags) };
    let Ok(before) = libc::c_ulong::try_from(personality(QUERY)) else { return spawn() };
    personality(before | libc::ADDR_NO_RANDOMIZE as libc::c_ulong);
    let spawned = spawn();
    personality(before);
    spawned
}

/// Whether workers load their code at the same addresses each time.
pub(crate) fn can_fix_addresses() -> bool {
    // SAFETY: the call changes nothing.
    let flags = with_fixed_addresses(|| unsafe { libc::personality(QUERY) });
    flags >= 0 && flags & libc::ADDR_NO_RANDOMIZE != 0
}
