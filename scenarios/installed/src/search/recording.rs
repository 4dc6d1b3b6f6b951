//! A recording run records the file operations, calls and log lines at which faults can aim.

use std::{cell::RefCell, collections::BTreeMap};

use harness::{
    Body, Plan,
    event::SimulatorEvent,
    plan::{Nanos, On},
};
use machine::kernel::failable::Failable;
use serde::{Deserialize, Serialize};

use crate::{
    facts::{COMMAND, Fact},
    run::{self, Computed, Job, Observed, Observer, Purpose, counts::Counted},
    spec::{
        Installed,
        calls::{CALL, CALLS, OF},
        secrets::Mask,
    },
};

/// The most system calls of a recording run. A program in a loop must not hold up all plans.
const CALLS_MAX: u64 = 5_000_000;

/// The most events that a recording run keeps. A program in a loop must not use up the memory.
const EVENTS_MAX: usize = 200_000;

/// The most calls of one kind that a recording run keeps between two steps. A start may read a file in many pieces.
const REPEATS_MAX: u32 = 64;

/// A kind of event that a step can wait for. Its pattern has no numbers, so it matches in other runs, too.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Moment {
    /// The fact, and the field that has the pattern.
    pub fact: String,
    pub field: String,
    /// The pattern.
    pub pattern: String,
    /// The kind of the call, if the event is one.
    pub call: Option<String>,
}

/// An event of a recording run.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Seen {
    pub at_ns: u64,
    pub host: usize,
    /// The position of the event's kind in `Recording::moments`. The exit of a program has none.
    pub moment: Option<usize>,
}

/// The record of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Recording {
    pub moments: Vec<Moment>,
    pub events: Vec<Seen>,
    /// For each step that has had an effect, by position: its time, and the number of events before it.
    pub steps: BTreeMap<usize, (u64, usize)>,
    /// The entries of functions, if the run has counted them.
    pub functions: BTreeMap<String, Counted>,
    /// How the run has ended.
    pub observed: Observed,
}

impl Moment {
    pub fn is_of_file(&self) -> bool {
        self.field == "path" || self.field == "to"
    }

    pub fn is_call(&self) -> bool {
        self.call.is_some()
    }

    pub fn is_call_of(&self, kinds: &[Failable]) -> bool {
        kinds.iter().any(|kind| self.call.as_deref() == Some(kind.name()))
    }

    /// Whether the pattern is one of paths.
    pub fn has_path(&self) -> bool {
        self.is_of_file() || self.is_call() && !self.is_call_of(&[Failable::Allocate, Failable::Connect])
    }

    /// The words for the event in summaries.
    pub fn label(&self) -> String {
        format!("{} {}", self.call.as_ref().unwrap_or(&self.fact), self.pattern)
    }

    /// The condition of a step that waits for the event.
    pub fn on(&self, within: Nanos) -> On {
        let on = On::new(&self.fact, within).with(&self.field, &self.pattern[..]);
        self.call.iter().fold(on, |on, call| on.with(CALL, &call[..]))
    }

    pub fn is_sync(&self) -> bool {
        self.fact.ends_with("-synced")
    }
}

/// Runs a plan up to the end of its steps, in an isolated process, unless the cache has its record. A run that fails
/// has fewer kinds of events, or none.
pub fn of(plan: &Plan<Installed>, purpose: Purpose) -> Recording {
    let look = |has_user| {
        let answer = Job::new(plan, purpose, has_user, None).ask_cache_first(plan);
        answer.unwrap_or_else(|why| Recording { observed: Observed::Broken(why.to_string()), ..Recording::default() })
    };
    let as_root: Recording = look(false);
    if as_root.observed == Observed::NeedsUser { look(true) } else { as_root }
}

/// Makes a recording run in this isolated process.
pub fn inside(plan: &Plan<Installed>, job: &Job) -> Computed<Recording> {
    let recording = RefCell::new(Recording::default());
    let mut positions = BTreeMap::new();
    let repeats = RefCell::new(BTreeMap::<(usize, usize), u32>::new());
    let on = |host: usize, at_ns: u64, body: &Body<Installed>| {
        let Recording { moments, events, .. } = &mut *recording.borrow_mut();
        let moment = moment(body, host < plan.setup.nodes.len(), &job.mask).map(|moment| {
            *positions.entry(moment).or_insert_with_key(|new| {
                moments.push(new.clone());
                moments.len() - 1
            })
        });
        if let Some(call) = moment.filter(|at| moments[*at].is_call())
            && *repeats.borrow_mut().entry((host, call)).and_modify(|count| *count += 1).or_default() >= REPEATS_MAX
        {
            return;
        }
        let is_exit = matches!(body, Body::Simulator(SimulatorEvent::ProcessExited { .. }));
        events.extend(((moment.is_some() || is_exit) && events.len() < EVENTS_MAX).then_some(Seen {
            at_ns,
            host,
            moment,
        }));
    };
    let on_step = |position: usize, at_ns: u64| {
        let Recording { steps, events, .. } = &mut *recording.borrow_mut();
        steps.insert(position, (at_ns, events.len()));
        repeats.borrow_mut().clear();
    };
    let mut inputs = None;
    let on_inputs = Box::new(|found| inputs = Some(found));
    let wants_calls = matches!(job.purpose, Purpose::Recording);
    let observer =
        Observer { on: Box::new(on), on_step: Box::new(on_step), on_inputs, calls_max: CALLS_MAX, wants_calls };
    let (observed, functions) = match job.purpose {
        Purpose::RecordingFunctions => run::counts::observe(plan, job, observer),
        _ => (run::observe(plan, job, observer), BTreeMap::new()),
    };
    let observed = match observed {
        Observed::Violated(fingerprint) => Observed::Violated(job.mask.hide(&fingerprint)),
        Observed::Stopped(why) => Observed::Stopped(job.mask.hide(&why)),
        Observed::Broken(why) => Observed::Broken(job.mask.hide(&why)),
        Observed::Ended | Observed::NeedsUser => observed,
    };
    let inputs = inputs.filter(|_| !matches!(observed, Observed::Broken(_)));
    Computed { value: Recording { observed, functions, ..recording.into_inner() }, inputs }
}

/// The kind of an event, if a step can wait for it.
fn moment(body: &Body<Installed>, is_of_node: bool, mask: &Mask) -> Option<Moment> {
    if let Body::Node(Fact::Calls { call, of }) = body {
        let call = Some(call.to_string());
        let exact = Moment { fact: CALLS.to_owned(), field: OF.to_owned(), pattern: mask.hide(of), call };
        return Some(if exact.has_path() { Moment { pattern: path_pattern(&exact.pattern), ..exact } } else { exact });
    }
    let (fact, field, pattern) = awaited(body, is_of_node, mask)?;
    Some(Moment { fact: fact.to_owned(), field: field.to_owned(), pattern, call: None })
}

/// The fact, the field and the pattern with which a step waits for an event other than a call.
fn awaited(body: &Body<Installed>, is_of_node: bool, mask: &Mask) -> Option<(&'static str, &'static str, String)> {
    match body {
        Body::Node(Fact::Log { line } | Fact::Alarm { line, .. }) if is_of_node => {
            Some(("log", "line", line_pattern(&mask.hide(line))?))
        }
        Body::Node(fact @ Fact::Event { name, .. }) => Some((fact.name(), "name", mask.hide(name.as_str()))),
        Body::Node(fact @ Fact::AssertionHeld { message, kind }) if kind.as_str() != COMMAND => {
            Some((fact.name(), "message", mask.hide(message.as_str())))
        }
        Body::Simulator(event) => ["path", "to"]
            .into_iter()
            .find_map(|field| Some((event.name(), field, path_pattern(&mask.hide(event.path(field)?))))),
        _ => None,
    }
}

/// A path with `*` in the place of each word that has a digit.
pub fn path_pattern(path: &str) -> String {
    let mut pattern = String::new();
    for part in path.split_inclusive(|c: char| !c.is_alphanumeric()) {
        let word = part.trim_end_matches(|c: char| !c.is_alphanumeric());
        pattern.extend([if word.contains(char::is_numeric) { "*" } else { word }, &part[word.len()..]]);
    }
    pattern
}

/// The longest run of plain words in a line, which is mostly its message.
fn line_pattern(line: &str) -> Option<String> {
    const WORDS_MAX: usize = 8;
    let is_plain = |word: &&str| !word.is_empty() && word.chars().all(|c| c.is_alphabetic() || c == '-');
    let clauses = line.split(|c: char| !c.is_alphanumeric() && c != ' ' && c != '-');
    let clauses: Vec<Vec<&str>> = clauses.map(|clause| clause.split(' ').collect()).collect();
    let runs = clauses.iter().flat_map(|words| words.split(|word| !is_plain(word)));
    let longest = runs.rev().filter(|run| run.len() > 1).max_by_key(|run| run.len())?;
    Some(format!("*{}*", longest[..longest.len().min(WORDS_MAX)].join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_have_no_numbers() {
        assert_eq!(path_pattern("data/snap/0002-00a1.snap.tmp"), "data/snap/*-*.snap.tmp");
        let line = r#"{"ts":"12:01","caller":"a/b.go:55","msg":"finished the compaction","took":"1.2ms"}"#;
        assert_eq!(line_pattern(line).as_deref(), Some("*finished the compaction*"));
        assert_eq!(line_pattern("7:M 01 Jan * Saving to disk by pid 17").as_deref(), Some("*Saving to disk by pid*"));
        assert_eq!(line_pattern("17 = 3"), None);
    }
}
