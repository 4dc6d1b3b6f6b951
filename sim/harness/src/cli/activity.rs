//! The last news from a long run, for the lines of progress.
//!
//! A worker sends each one to its pool, on the line before its reply.

use std::{
    io::Write as _,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use super::is_worker;

/// The beginning of such a line of a worker.
pub(crate) const PREFIX: &str = "activity: ";

/// A run that is still going on has newer news than this.
const AGE_MAX: Duration = Duration::from_secs(5);

static LAST: Mutex<Option<(Instant, String)>> = Mutex::new(None);

/// A run says what it is doing.
pub fn set(text: &str) {
    if is_worker() {
        // If the pool has gone, the reply fails, too.
        let _ = writeln!(std::io::stdout(), "{PREFIX}{text}");
    } else {
        *LAST.lock() = Some((Instant::now(), text.to_owned()));
    }
}

/// Returns the news, or an empty text if there are no recent ones.
pub(crate) fn recent() -> String {
    LAST.lock().as_ref().filter(|(at, _)| at.elapsed() < AGE_MAX).map(|(_, text)| text.clone()).unwrap_or_default()
}
