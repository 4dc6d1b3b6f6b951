//! Keeps the panics and crashes that a server survived or restarted from, until the run ends.
//!
//! The run continues, as a real system would, so that it also shows their effects. One bug often has several signs: a
//! signal, a panic in the log, an exit and a crash loop. They count as one failure, with the fingerprint of the last.

use std::collections::BTreeSet;

use harness::plan::Nanos;

use super::crashes::Termination;
use crate::log_tail;

/// An exit within this time after a caught signal is the end of that signal's handler, or of a wrapper script.
const EXIT_AFTER_SIGNAL: Nanos = Nanos::secs(1);

/// The start of a message is enough to recognise it, and survives the truncation of long lines.
const QUOTED_CHARS_MAX: usize = 60;

/// A shorter message, such as `ready`, may occur in another by chance.
const QUOTED_CHARS_MIN: usize = 8;

/// How the run learned of a failure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Sign {
    /// The log has the panic or the uncaught exception of one thread.
    Panic,
    /// The handler of a crash signal never returned.
    CaughtSignal,
    /// The log has a report that one process died.
    CrashReport,
    /// The server exited, or a signal killed one of its processes.
    Exit,
}

#[derive(Clone)]
pub struct ServerFailure {
    pub node: usize,
    pub at_ns: u64,
    /// When the run learned of it. A signal handler may run for long before the process exits.
    pub noticed_ns: u64,
    pub sign: Sign,
    pub termination: Termination,
}

#[derive(Default)]
pub struct WithheldFailures {
    failures: Vec<ServerFailure>,
    /// The fingerprint sites and panic locations in `failures`. A crash loop repeats them.
    seen: BTreeSet<(String, Option<String>)>,
    /// The exit that the checkers reported.
    reported: Option<ServerFailure>,
}

impl WithheldFailures {
    pub fn add(&mut self, failure: ServerFailure) {
        if self.seen.insert((failure.termination.site.clone(), failure.termination.panic_location.clone())) {
            self.failures.push(failure);
        }
    }

    pub fn contains(&self, termination: &Termination) -> bool {
        self.seen.contains(&(termination.site.clone(), termination.panic_location.clone()))
    }

    /// Drops the failure of a thread that has turned out to be excused.
    pub fn remove(&mut self, site: &str) {
        self.failures.retain(|failure| failure.sign != Sign::Panic || failure.termination.site != site);
        self.seen.retain(|(other, location)| location.is_none() || other != site);
    }

    pub fn set_reported(&mut self, failure: ServerFailure) {
        self.reported = Some(failure);
    }

    /// Returns the signal that a handler caught just before a server exited at `now_ns`.
    pub fn signal_before_exit(&self, node: usize, now_ns: u64) -> Option<&Termination> {
        let signal = self.failures.iter().rfind(|failure| failure.is_signal_before(node, now_ns))?;
        Some(&signal.termination)
    }

    /// Returns the failures that are not just an earlier sign of another one, in the order in which they were noticed.
    pub fn distinct(&self) -> impl Iterator<Item = &ServerFailure> {
        let is_later_sign = |failure: &&ServerFailure| matches!(failure.sign, Sign::CrashReport | Sign::Exit);
        let later_signs: Vec<_> = self.failures.iter().chain(&self.reported).filter(is_later_sign).collect();
        self.failures.iter().filter(move |failure| !later_signs.iter().any(|other| failure.is_sign_of(other)))
    }
}

impl ServerFailure {
    /// Whether `text`, the message of another failure on `node`, repeats what the server logged about this one.
    pub fn is_quoted_in(&self, node: usize, text: &str) -> bool {
        // Many panics have the same message, such as that of `unwrap`.
        if let Some(location) = &self.termination.panic_location
            && !location.is_empty()
            && text.contains(".rs:")
        {
            return node == self.node && text.contains(location);
        }
        let text = comparable(text);
        let is_quoted = |line: &String| {
            let start: String = comparable(&log_tail::without_numbers(line)).chars().take(QUOTED_CHARS_MAX).collect();
            start.len() >= QUOTED_CHARS_MIN && text.contains(&start)
        };
        node == self.node && self.termination.log_lines.iter().any(is_quoted)
    }

    fn is_sign_of(&self, other: &Self) -> bool {
        match self.sign {
            Sign::CaughtSignal => self.is_signal_before(other.node, other.noticed_ns),
            Sign::Panic | Sign::CrashReport if other.sign != self.sign => {
                self.is_quoted_in(other.node, &other.termination.log_lines.join("\n"))
            }
            _ => false,
        }
    }

    fn is_signal_before(&self, node: usize, at_ns: u64) -> bool {
        self.sign == Sign::CaughtSignal && self.node == node && self.noticed_ns.abs_diff(at_ns) <= EXIT_AFTER_SIGNAL.0
    }
}

/// Drops what differs between two prints of one message: words with digits, their masks, and punctuation.
fn comparable(text: &str) -> String {
    let words = text.split_whitespace().filter(|word| !word.contains(|c: char| c.is_numeric() || c == '#'));
    words.flat_map(str::chars).filter(|c| c.is_alphabetic()).collect()
}
