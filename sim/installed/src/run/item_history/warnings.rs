//! Finds the warnings and errors that the servers logged only after the first fault.

use std::collections::BTreeSet;

use harness::Body;

use crate::{facts::Fact, log_tail, run::state::RunState};

/// The beginnings of the lower-case words that mark a log line as a warning or an error.
const WARNING_WORDS: [&str; 15] = [
    "warn", "wrn", "err", "fatal", "ftl", "panic", "crit", "fail", "cannot", "unable", "corrupt", "invalid", "missing",
    "discard", "truncat",
];

/// Further lower-case marks of such lines, which may occur anywhere.
const WARNING_PHRASES: [&str; 7] = ["error", "exception", "could not", "can't", "no such", " w | ", " e | "];

/// The maximum number of distinct warnings that are compared with the damaged files.
const WARNINGS_MAX: usize = 1_000;

/// The first occurrence of a warning in a machine's log.
pub struct Warning<'j> {
    pub at_ns: u64,
    pub node: usize,
    pub line: &'j str,
}

/// Returns, in the order of the logs, the warnings from `first_fault_ns` to `failed_ns` that no server printed earlier.
/// Lines that differ only in numbers count as the same warning.
pub fn find_new<'j>(run: &'j RunState<'_>, first_fault_ns: u64, failed_ns: u64) -> Vec<Warning<'j>> {
    let mut usual = BTreeSet::new();
    let mut seen = BTreeSet::new();
    let mut warnings = Vec::new();
    for entry in run.journal.entries() {
        let Body::Node(Fact::Log { line }) = &entry.body else { continue };
        if entry.at_ns > failed_ns || !run.machines.nodes().contains(&entry.host) || !is_warning(line) {
            continue;
        }
        // Every fault breaks connections, so these errors say nothing about the damage.
        if log_tail::NetworkError::named_in(line).is_some() {
            continue;
        }
        let wording = log_tail::cause_with_files(line);
        if entry.at_ns < first_fault_ns {
            usual.insert(wording);
        } else if !usual.contains(&wording) && seen.insert((entry.host, wording)) {
            warnings.push(Warning { at_ns: entry.at_ns, node: entry.host, line });
        }
        if warnings.len() == WARNINGS_MAX {
            break;
        }
    }
    warnings
}

/// Whether a log line looks like a warning or an error.
fn is_warning(line: &str) -> bool {
    let line = line.to_lowercase();
    let mut words = line.split(|c: char| !c.is_alphabetic());
    WARNING_PHRASES.iter().any(|phrase| line.contains(phrase))
        || words.any(|word| WARNING_WORDS.iter().any(|start| word.starts_with(start)))
}
