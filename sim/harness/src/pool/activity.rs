//! The latest status message of a long run, which the progress bar displays.
//!
//! Runs execute in workers, but the parent process draws the bar. So a worker sends each message to its pool, as a line
//! on standard output before its reply.

use std::{
    io::Write as _,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use crate::pool::worker::is_worker;

/// Marks a line on a worker's standard output as a status message, so that the pool does not parse it as a reply.
pub(crate) const PREFIX: &str = "activity: ";

/// The line with which a worker says that its job begins another run.
pub(crate) const NEXT_RUN: &str = "reenact: next run";

/// The progress bar stops showing a status message after this time. A run that is still going sends a newer one.
const AGE_MAX: Duration = Duration::from_secs(5);

/// The latest status message, and the time at which it arrived.
static LATEST_MESSAGE: Mutex<Option<(Instant, String)>> = Mutex::new(None);

/// Reports what the current run is doing, for display beside the progress bar. A worker process sends the text to its
/// parent, which draws the bar. Any other process stores it for its own bar.
pub fn set(text: &str) {
    if is_worker() {
        // Ignore the error: if the pool is gone, writing the reply fails, too.
        let _ = writeln!(std::io::stdout(), "{PREFIX}{text}");
    } else {
        *LATEST_MESSAGE.lock() = Some((Instant::now(), text.to_owned()));
    }
}

/// Gives the run that now begins a timeout of its own. A job may need control runs to reach its verdict.
pub fn begin_run() {
    if is_worker() {
        let _ = writeln!(std::io::stdout(), "\n{NEXT_RUN}");
    }
}

/// Returns the latest status message of a run for the progress bar, or an empty string if there is none or it expired.
pub(crate) fn recent() -> String {
    match &*LATEST_MESSAGE.lock() {
        Some((arrived, text)) if arrived.elapsed() < AGE_MAX => text.clone(),
        _ => String::new(),
    }
}
