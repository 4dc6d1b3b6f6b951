//! Records exits and crashes as facts, and keeps the crashes that fail a run only later.
//!
//! A crash during the first start may be a mistake of the system file, so it waits until that is known. After a panic
//! that `restart` or a wrapper survives, the run goes on, as a real system does. It fails at its end, so that a worse
//! effect, such as a crash loop or a lost write, gives the fingerprint.

use harness::{Body, event::Text};

use super::{Around, QUIET_START, Servers, errors::Manner};
use crate::{
    facts::{Fact, Status, excuse::Excused, frozen},
    last_words::{self, CrashReport},
    run::{
        core::Core,
        parts::{missing, programs::Programs},
    },
};

/// The most frames of a stack that a report shows.
const FRAMES_MAX: usize = 8;

/// An exit or a crash.
#[derive(Clone)]
pub struct End {
    /// The description for people. `site` is the one for the fingerprint.
    how: String,
    pub site: String,
    /// The function in which the program crashed.
    function: Option<String>,
    /// Clauses for the description: one about the program's stack, and one about a missing file.
    stack: String,
    missing: String,
    /// A clause about an earlier error. It stays out of `how`, whose words decide whether the set-up is to blame.
    earlier: String,
    status: Status,
    missing_file: Option<String>,
}

/// A crash that is reported at the end of the run.
pub struct LateCrash {
    node: usize,
    /// The number of the node's start in which the program crashed.
    start: u32,
    at_ns: u64,
    end: End,
}

impl End {
    /// Describes an exit or a crash of a node. `how` is for people, and `kind` for the fingerprint. `reason` is from
    /// the log.
    pub fn new(core: &Core<'_>, node: usize, [how, kind]: [&str; 2], reason: Option<&str>) -> Self {
        let site = format!("{}: {kind}{}", core.kind(node), last_words::clauses(reason.unwrap_or_default()));
        let how = reason.map_or_else(|| how.to_owned(), |reason| format!("{how}: {}", last_words::shown(reason)));
        Self {
            how,
            site,
            function: None,
            stack: String::new(),
            missing: String::new(),
            earlier: String::new(),
            status: Status::default(),
            missing_file: None,
        }
    }

    /// Adds the exit status or the signal.
    pub fn with_status(self, status: impl Into<Status>) -> Self {
        Self { status: status.into(), ..self }
    }

    /// Adds the function in which the program crashed, unless one is known.
    pub fn with_function(self, function: Option<&str>) -> Self {
        Self { function: self.function.or_else(|| function.map(last_words::shown)), ..self }
    }

    /// Adds the function that a crash report names as the place of the crash, unless one is known.
    pub fn with_report(self, report: Option<&CrashReport>) -> Self {
        self.with_function(report.and_then(|report| report.function.as_deref()))
    }

    /// Adds the stack. A single frame says no more than the function, and Go prints its stack itself.
    pub fn with_stack(self, frames: &[String]) -> Self {
        let names: Vec<_> =
            frames.iter().take(FRAMES_MAX).map(|name| format!("`{}`", last_words::shown(name))).collect();
        let more = if frames.len() > FRAMES_MAX { " and more" } else { "" };
        if frames.len() < 2 {
            self
        } else {
            Self { stack: format!(", and its stack is {}{more}", names.join(", ")), ..self }
        }
    }

    /// Adds who has removed a file that the error calls missing.
    pub fn with_missing(self, core: &Core<'_>, programs: &Programs, node: usize, error: Option<&str>) -> Self {
        let error = error.unwrap_or_default();
        let missing_file = missing::removal(core, node, error).map(|removal| removal.path);
        Self { missing: missing::explanation(core, programs, node, error), missing_file, ..self }
    }

    /// Adds a fatal error from before the last lines of the log. The fingerprint lacks it, because some servers log
    /// such lines for each client that they refuse.
    pub fn with_earlier_error(self, line: Option<&str>) -> Self {
        let earlier = line.map(|line| format!("; some seconds before, it logged: {line}")).unwrap_or_default();
        Self { earlier, ..self }
    }

    fn words(&self) -> String {
        self.function.as_ref().map_or_else(|| self.how.clone(), |name| format!("{}; it crashed in `{name}`", self.how))
    }
}

impl Servers {
    /// Records an exit or a crash that has happened now.
    pub(super) fn report(&mut self, core: &mut Core<'_>, node: usize, end: End) {
        let now_ns = core.now_ns();
        self.report_at(core, node, now_ns, end);
    }

    fn report_at(&mut self, core: &mut Core<'_>, node: usize, at_ns: u64, end: End) {
        let how = Text::from(end.words() + &end.stack + &end.missing + &end.earlier);
        let fact = Fact::Ended { how, site: end.site, status: end.status, missing_file: end.missing_file };
        if !core.is_excused(node, Excused::Ends) && !core.recorder.has_violation() {
            self.crashed_in = end.function;
        }
        core.record(node, at_ns, Body::Node(fact));
    }

    /// The function in which the crash happened that fails the run.
    pub fn crashed_in(&self) -> Option<&str> {
        self.crashed_in.as_deref()
    }

    /// Keeps the first crash of a program during the first start of the system.
    pub(super) fn keep_early_crash(&mut self, core: &mut Core<'_>, node: usize, end: End) {
        let server = &mut self.all[node];
        let is_guessed = core.system.nodes[node].ready.is_none();
        if server.early_crash.is_none() {
            server.was_ready |= is_guessed && core.now_ns() >= server.started_ns + QUIET_START.0;
            server.early_crash = Some(end);
        }
    }

    /// Notes that a program has answered during the first start of the system.
    pub fn note_first_answer(&mut self, node: usize) {
        self.all[node].was_ready |= self.all[node].early_crash.is_none();
    }

    /// The words for a crash during the first start.
    pub fn early_crash(&self, node: usize) -> Option<String> {
        self.all[node].early_crash.as_ref().map(End::words)
    }

    /// Whether a crash during the first start is a bug even if the system does not start: the program was ready, and
    /// its message does not point to the set-up.
    pub fn has_crashed_when_ready(&self, node: usize) -> bool {
        let server = &self.all[node];
        server.was_ready && server.early_crash.as_ref().is_some_and(|end| !last_words::may_be_of_setup(&end.how))
    }

    /// Records the crash of a program during the first start, if it had one.
    pub fn report_early_crash(&mut self, core: &mut Core<'_>, node: usize) {
        if let Some(end) = self.all[node].early_crash.take() {
            self.report(core, node, end);
        }
    }

    /// Keeps a crash for the end of the run. The exit of a program says more than the report that came before it.
    pub(super) fn keep_late_crash(&mut self, core: &mut Core<'_>, node: usize, end: End) {
        let start = core.starts(node);
        if self.late_crash.as_ref().is_none_or(|known| (known.node, known.start) == (node, start)) {
            self.late_crash = Some(LateCrash { node, start, at_ns: core.now_ns(), end });
        }
    }

    /// Records the crash that was kept for the end of the run, with the time at which it happened.
    pub fn report_late_crash(&mut self, core: &mut Core<'_>) {
        if let Some(LateCrash { node, at_ns, end, .. }) = self.late_crash.take() {
            self.report_at(core, node, at_ns, end);
        }
    }

    /// Notices a process that its runtime has ended while the program goes on, as under a supervisor.
    pub fn watch_reports(&mut self, around: &mut Around<'_, '_>) {
        for node in 0..self.all.len() {
            let is_open = self.late_crash.is_none() && self.runs(node);
            let Some(report) = around.logs.fatal_report(node).filter(|_| is_open) else { continue };
            // The rest of the report can name the function, or show that the program has recovered.
            if report.is_complete(around.core.now_ns()) {
                let report = report.clone();
                self.keep_survived_crash(around, node, &report);
            }
        }
    }

    fn keep_survived_crash(&mut self, around: &mut Around<'_, '_>, node: usize, report: &CrashReport) {
        let is_damaged = around.core.is_excused(node, Excused::Silence);
        if !is_damaged && !report.gives_up() && self.error(around, node, Manner::Crash, report.error()).is_none() {
            let end = End::new(around.core, node, ["one of its processes crashes", frozen::EXIT], Some(report.error()));
            self.keep_late_crash(around.core, node, end.with_report(Some(report)));
        }
        around.logs.settle_fatal_report(node);
    }
}
