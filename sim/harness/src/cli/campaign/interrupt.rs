//! Signals that stop the program: Ctrl-C, and SIGTERM from schedulers.
//!
//! After the first signal, a command saves its results and ends. A second signal ends the program
//! at once.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use signal_hook::{
    consts::{SIGINT, SIGTERM},
    iterator::Signals,
};

use crate::cli::exit;

/// Signals within this time count as one, because the command `timeout` signals both the process
/// and its group.
const TOGETHER: Duration = Duration::from_secs(1);

static HAPPENED: AtomicBool = AtomicBool::new(false);
static IS_CANCELLED: AtomicBool = AtomicBool::new(false);

/// Listens for signals from now on.
pub fn listen() -> std::io::Result<()> {
    let mut signals = Signals::new([SIGINT, SIGTERM])?;
    thread::spawn(move || {
        let mut first = None;
        for _ in signals.forever() {
            if first.get_or_insert_with(Instant::now).elapsed() > TOGETHER {
                std::process::exit(i32::from(exit::INTERRUPTED));
            }
            HAPPENED.store(true, Ordering::Relaxed);
        }
    });
    Ok(())
}

/// Whether a signal has arrived.
pub fn happened() -> bool {
    HAPPENED.load(Ordering::Relaxed)
}

/// Stops the recording runs that other threads make for further plans, until this is dropped.
pub(crate) struct Cancellation(());

impl Cancellation {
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

/// Whether the command no longer needs the runs that this process is making.
#[doc(hidden)]
pub fn stops_runs() -> bool {
    happened() || IS_CANCELLED.load(Ordering::Relaxed)
}
