//! Tells the user what is going on, for code that must not print.
//!
//! The command line installs a [`Listener`] that writes to standard error. Without one, as in a test that calls the
//! library, notices are dropped.

pub mod progress;

use std::{collections::BTreeSet, sync::OnceLock};

use parking_lot::Mutex;

/// Shows notices to the user.
pub(crate) trait Listener: Sync {
    /// Shows lines that may contain untrusted text.
    fn note(&self, lines: &str);
    /// Begins to show the progress of some work, until the result is dropped.
    fn begin(&self, work: progress::Work) -> Box<dyn progress::Indicator>;
}

static LISTENER: OnceLock<&'static dyn Listener> = OnceLock::new();

pub(crate) fn listen(listener: &'static dyn Listener) {
    LISTENER.get_or_init(|| listener);
}

/// Gives the user a hint.
pub fn hint(text: &str) {
    note(&format!("hint: {text}"));
}

/// Gives the user a hint, unless this command has already given it.
pub(crate) fn hint_once(text: &'static str) {
    static GIVEN: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
    if GIVEN.lock().insert(text) {
        hint(text);
    }
}

/// Shows lines such as a warning or a worker's log.
pub(crate) fn note(lines: &str) {
    if let Some(listener) = LISTENER.get() {
        listener.note(lines);
    }
}
