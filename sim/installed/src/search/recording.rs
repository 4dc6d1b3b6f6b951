//! Performs one recording run: a run that records the file operations, system calls and log lines that later plans can
//! target with faults.
//!
//! The planner calls [`record`], which starts an isolated process or finds the result in the cache. That process calls
//! [`record_in_this_process`]. Events are stored as patterns without numbers, so that they also match in other runs.
//! The types here are serialized, both to leave the isolated process and for the cache.

use std::{cell::RefCell, collections::BTreeMap};

use harness::{
    Body, Plan,
    event::SimulatorEvent,
    plan::{Nanos, On},
};
use machine::kernel::failable::Failable;
use serde::{Deserialize, Serialize};

pub use crate::facts::path_pattern;
use crate::{
    facts::{COMMAND_ASSERTION, Fact},
    run::{self, Cacheable, Job, Observer, Purpose, RecordingOutcome, counts::FunctionEntryTimes},
    spec::{
        Installed,
        calls::{CALL_FIELD, CALLS_FACT, SUBJECT_FIELD},
        secrets::Mask,
    },
};

/// The maximum number of system calls in a recording run, so that a program in an endless loop cannot block all plans.
const CALLS_MAX: u64 = 5_000_000;

/// The maximum number of events that a recording run stores, so that a program in a loop cannot exhaust the memory.
const EVENTS_MAX: usize = 200_000;

/// How many system calls with the same pattern a recording run stores per machine between two steps. It drops the rest,
/// because a program that starts up may read a file in very many pieces.
const REPEATED_CALLS_MAX: u32 = 64;

/// A kind of event that a step can wait for, such as the rename of a file to `snap/*.db`. Paths and log lines have
/// wildcards in place of their numbers, so the pattern also matches in other runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EventPattern {
    /// The name of the event, such as `file-renamed` or `log`.
    pub fact: String,
    /// The event's field that must match `pattern`, such as `path` or `line`.
    pub field: String,
    /// The value of the field, in which `*` matches any text.
    pub pattern: String,
    /// The kind of system call, such as `write`, if the event is a call that can be made to fail.
    pub call: Option<String>,
}

/// One event that occurred in a recording run.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct RecordedEvent {
    pub at_ns: u64,
    /// The index of the simulated machine on which the event occurred.
    pub host: usize,
    /// The index of the event's pattern in [`Recording::patterns`]. `None` means that a program exited.
    #[serde(rename = "moment")]
    pub pattern_index: Option<usize>,
}

/// The raw result of one recording run, which looks for the events that faults can target: its events, the times of its
/// steps, and how it ended.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Recording {
    /// The distinct kinds of events that occurred. `events` refer to them by index.
    #[serde(rename = "moments")]
    pub patterns: Vec<EventPattern>,
    /// The events in chronological order.
    pub events: Vec<RecordedEvent>,
    /// Maps the zero-based index of each step that took effect to its time in nanoseconds, and to the number of
    /// `events` before it.
    pub steps: BTreeMap<usize, (u64, usize)>,
    /// The times at which each function was entered, by function name. Empty unless the run counted function entries.
    pub functions: BTreeMap<String, FunctionEntryTimes>,
    /// How the run ended: normally, with a violation, or with an error.
    pub observed: RecordingOutcome,
}

impl Recording {
    /// Returns the time in nanoseconds of the step with this number (from 1), and the number of events before it.
    /// Returns `None` if the step did not take effect.
    pub fn step(&self, number: u64) -> Option<(u64, usize)> {
        self.steps.get(&(number as usize - 1)).copied()
    }

    /// Returns the time of the step with this number (from 1), or `None` if it did not take effect.
    pub fn step_time_ns(&self, number: u64) -> Option<u64> {
        self.step(number).map(|(at_ns, _)| at_ns)
    }

    /// Whether the step with this number (from 1) took effect in the recording run.
    pub fn took_effect(&self, number: u64) -> bool {
        self.step(number).is_some()
    }
}

impl EventPattern {
    /// Whether the event is a completed file operation, such as a sync or a rename. Failable calls do not count.
    pub fn is_file_operation(&self) -> bool {
        self.field == "path" || self.field == "to"
    }

    /// Whether the event is a system call that a plan can make fail.
    pub fn is_call(&self) -> bool {
        self.call.is_some()
    }

    /// Whether the event is a failable system call of one of these kinds.
    pub fn is_call_among(&self, kinds: &[Failable]) -> bool {
        kinds.iter().any(|kind| self.call.as_deref() == Some(kind.name()))
    }

    /// Whether the event is the sync of a file or a directory.
    pub fn is_sync(&self) -> bool {
        self.fact.ends_with("-synced")
    }

    /// Whether `pattern` matches file paths, as opposed to log lines or the destination of a connection, for example.
    pub fn has_path(&self) -> bool {
        self.is_file_operation()
            || self.is_call() && !self.is_call_among(&[Failable::Allocate, Failable::Connect, Failable::Accept])
    }

    /// Returns the pattern for the same operation on any file in the same directory.
    pub fn for_whole_directory(&self) -> Self {
        let pattern = match self.pattern.rsplit_once('/') {
            Some((directory, _)) => format!("{directory}/*"),
            None => "*".to_owned(),
        };
        Self { pattern, ..self.clone() }
    }

    /// Describes the event for coverage summaries, as in `file-renamed snap/*.db`.
    pub fn label(&self) -> String {
        format!("{} {}", self.call.as_ref().unwrap_or(&self.fact), self.pattern)
    }

    /// Returns the `on` clause for a step that waits up to `within` for this event.
    pub fn to_on(&self, within: Nanos) -> On {
        let on = On::new(&self.fact, within).with(&self.field, self.pattern.as_str());
        match &self.call {
            Some(call) => on.with(CALL_FIELD, call.as_str()),
            None => on,
        }
    }
}

/// Runs `plan` in an isolated process to record the events that faults can target, or loads the result from the cache.
/// `purpose` says whether the run counts function entries.
///
/// The run ends after the plan's last step. If it fails before that, the recording has fewer events or none, and its
/// `observed` field says why. If the system refuses to start as root, this repeats the run as an ordinary user.
pub fn record(plan: &Plan<Installed>, purpose: Purpose) -> Recording {
    let attempt = |as_user| match Job::new(plan, purpose, as_user, None).run_cached(plan) {
        Ok(recording) => recording,
        Err(error) => Recording { observed: RecordingOutcome::Broken(error.to_string()), ..Recording::default() },
    };
    let as_root = attempt(false);
    if as_root.observed == RecordingOutcome::NeedsUser { attempt(true) } else { as_root }
}

/// Executes a recording run. This is the part of [`record`] that runs inside the isolated process.
///
/// The result lists the host files that the run depended on, so that it can be cached. A run whose setup failed omits
/// them, and is therefore not cached.
pub fn record_in_this_process(plan: &Plan<Installed>, job: &Job) -> Cacheable<Recording> {
    let recording = RefCell::new(Recording::default());
    let mut pattern_indices = BTreeMap::new();
    // The number of failable calls since the last step, by machine and pattern index.
    let call_counts = RefCell::new(BTreeMap::<(usize, usize), u32>::new());

    let on_event = |host: usize, at_ns: u64, body: &Body<Installed>| {
        let Recording { patterns, events, .. } = &mut *recording.borrow_mut();
        let is_node = host < plan.setup.nodes.len();
        let pattern_index = event_pattern(body, is_node, &job.mask).map(|pattern| {
            *pattern_indices.entry(pattern).or_insert_with_key(|new| {
                patterns.push(new.clone());
                patterns.len() - 1
            })
        });

        if let Some(index) = pattern_index
            && patterns[index].is_call()
        {
            let mut call_counts = call_counts.borrow_mut();
            let count = call_counts.entry((host, index)).or_default();
            *count += 1;
            if *count > REPEATED_CALLS_MAX {
                return;
            }
        }

        let is_exit = matches!(body, Body::Simulator(SimulatorEvent::ProcessExited { .. }));
        if (pattern_index.is_some() || is_exit) && events.len() < EVENTS_MAX {
            events.push(RecordedEvent { at_ns, host, pattern_index });
        }
    };
    let on_step = |index: usize, at_ns: u64| {
        let Recording { steps, events, .. } = &mut *recording.borrow_mut();
        steps.insert(index, (at_ns, events.len()));
        call_counts.borrow_mut().clear();
    };
    let mut inputs = None;
    let observer = Observer {
        on_event: Box::new(on_event),
        on_step: Box::new(on_step),
        on_inputs: Box::new(|found| inputs = Some(found)),
        system_calls_max: CALLS_MAX,
        wants_failable_calls: matches!(job.purpose, Purpose::Recording),
    };

    let (observed, functions) = match job.purpose {
        Purpose::RecordingFunctions => run::counts::record_functions_inside(plan, job, observer),
        _ => (run::record_events_inside(plan, job, observer), BTreeMap::new()),
    };

    // These messages leave the isolated process, so they must not contain secrets.
    let observed = match observed {
        RecordingOutcome::Violated(fingerprint) => RecordingOutcome::Violated(job.mask.hide(&fingerprint)),
        RecordingOutcome::Stopped(reason) => RecordingOutcome::Stopped(job.mask.hide(&reason)),
        RecordingOutcome::Broken(reason) => RecordingOutcome::Broken(job.mask.hide(&reason)),
        RecordingOutcome::Ended | RecordingOutcome::NeedsUser => observed,
    };
    if matches!(observed, RecordingOutcome::Broken(_)) {
        inputs = None;
    }
    Cacheable { value: Recording { observed, functions, ..recording.into_inner() }, inputs }
}

/// Returns the pattern with which a step can wait for an event like this one, or `None` if recording runs ignore such
/// events. Log lines count only if they come from a server (`is_node`). `mask` hides secrets in the pattern.
fn event_pattern(body: &Body<Installed>, is_node: bool, mask: &Mask) -> Option<EventPattern> {
    let (fact, field, pattern) = match body {
        Body::Node(Fact::Calls { call, of }) => return Some(call_pattern(call.to_string(), mask.hide(of))),
        Body::Node(Fact::Log { line } | Fact::Alarm { line, .. }) if is_node => {
            ("log", "line", line_pattern(&mask.hide(line))?)
        }
        Body::Node(fact @ Fact::Event { name, .. }) => (fact.name(), "name", mask.hide(name.as_str())),
        Body::Node(fact @ Fact::AssertionHeld { message, kind }) if kind.as_str() != COMMAND_ASSERTION => {
            (fact.name(), "message", mask.hide(message.as_str()))
        }
        Body::Simulator(event) => {
            let (field, path) = ["path", "to"].into_iter().find_map(|field| Some((field, event.path(field)?)))?;
            (event.name(), field, path_pattern(&mask.hide(path)))
        }
        _ => return None,
    };
    Some(EventPattern { fact: fact.to_owned(), field: field.to_owned(), pattern, call: None })
}

/// Returns the pattern for a failable system call of the kind `call`. `operand` is what the call acts on, usually a
/// path.
fn call_pattern(call: String, operand: String) -> EventPattern {
    let mut event = EventPattern {
        fact: CALLS_FACT.to_owned(),
        field: SUBJECT_FIELD.to_owned(),
        pattern: operand,
        call: Some(call),
    };
    if event.has_path() {
        event.pattern = path_pattern(&event.pattern);
    }
    event
}

/// Returns a pattern that matches a log line regardless of its timestamps and other values.
///
/// The pattern contains the longest sequence of words without digits or punctuation, which is usually the message.
/// Returns `None` if the line does not have two such words in a row.
fn line_pattern(line: &str) -> Option<String> {
    /// The maximum number of words in the pattern for a log line.
    const WORDS_MAX: usize = 8;

    let clauses = line.split(|c: char| !c.is_alphanumeric() && c != ' ' && c != '-');
    let clauses: Vec<Vec<&str>> = clauses.map(|clause| clause.split(' ').collect()).collect();
    let is_plain = |word: &&str| !word.is_empty() && word.chars().all(|c| c.is_alphabetic() || c == '-');
    let phrases = clauses.iter().flat_map(|words| words.split(|word| !is_plain(word)));

    // `max_by_key` returns the last maximum, so reversing selects the first of several equally long phrases.
    let longest = phrases.rev().filter(|phrase| phrase.len() > 1).max_by_key(|phrase| phrase.len())?;
    Some(format!("*{}*", longest[..longest.len().min(WORDS_MAX)].join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_and_log_line_patterns_contain_no_numbers() {
        assert_eq!(path_pattern("data/snap/0002-00a1.snap.tmp"), "data/snap/*-*.snap.tmp");
        let line = r#"{"ts":"12:01","caller":"a/b.go:55","msg":"finished the compaction","took":"1.2ms"}"#;
        assert_eq!(line_pattern(line).as_deref(), Some("*finished the compaction*"));
        assert_eq!(line_pattern("7:M 01 Jan * Saving to disk by pid 17").as_deref(), Some("*Saving to disk by pid*"));
        assert_eq!(line_pattern("17 = 3"), None);
    }
}
