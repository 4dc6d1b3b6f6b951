//! Handles the signals that stop a command: SIGINT from Ctrl-C, and SIGTERM from job schedulers.
//!
//! The first signal only sets a flag, so that the command can save its results before it exits. A second signal
//! terminates the process immediately.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use signal_hook::{
    consts::{SIGINT, SIGTERM},
    iterator::Signals,
};

use crate::exit;

/// Signals that arrive within this time after the first do not force an exit. The `timeout` command signals both the
/// process and its group, so one request to stop can arrive twice.
const DUPLICATE_SIGNAL_WINDOW: Duration = Duration::from_secs(1);

/// Set once this process receives SIGINT or SIGTERM, so that commands can wind down and save their results.
static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Set while a [`Cancellation`] exists. It aborts the preliminary runs that other threads perform to generate plans,
/// once the command no longer needs those plans.
static IS_CANCELLED: AtomicBool = AtomicBool::new(false);

/// Starts a thread that handles SIGINT and SIGTERM. Poll [`happened`] to find out whether one arrived.
pub fn listen() -> std::io::Result<()> {
    let mut signals = Signals::new([SIGINT, SIGTERM])?;
    thread::spawn(move || {
        let mut first_signal_at = None;
        for _ in signals.forever() {
            if first_signal_at.get_or_insert_with(Instant::now).elapsed() > DUPLICATE_SIGNAL_WINDOW {
                std::process::exit(i32::from(exit::INTERRUPTED));
            }
            IS_INTERRUPTED.store(true, Ordering::Relaxed);
        }
    });
    Ok(())
}

/// Whether this process received SIGINT or SIGTERM since the call to [`listen`].
pub fn happened() -> bool {
    IS_INTERRUPTED.load(Ordering::Relaxed)
}

/// A guard that aborts the generation of further plans while it exists. Generating a plan can need a slow recording
/// run, which finds the points at which to inject faults. `run` uses the guard to stop promptly once a failure makes
/// those plans unnecessary.
pub(crate) struct Cancellation(());

impl Cancellation {
    /// Aborts this process's recording runs until the returned guard is dropped.
    pub fn begin() -> Self {
        IS_CANCELLED.store(true, Ordering::Relaxed);
        Self(())
    }
}

impl Drop for Cancellation {
    fn drop(&mut self) {
        IS_CANCELLED.store(false, Ordering::Relaxed);
    }
}

/// Whether the runs that this process is performing should be aborted, because the user interrupted the command or the
/// command no longer needs their results.
pub fn should_abort_runs() -> bool {
    happened() || IS_CANCELLED.load(Ordering::Relaxed)
}
