//! Describes the exits and crashes of servers, and records them as events for the checkers.
//!
//! An *early crash* happens during the system's first start. It may be a mistake in the system file, so it is recorded
//! only once the run knows whether the system starts. A crash that the server recovers from goes to `withheld`.

use harness::{Body, event::Text};

use super::{
    ExitContext, STARTUP_GRACE, Servers,
    excuses::ExitManner,
    withheld::{ServerFailure, Sign},
};
use crate::{
    facts::{Fact, ProcessStatus, excuse::Excused, frozen},
    log_tail::{self, CrashReport},
    run::{
        components::{missing_files, programs::Programs},
        state::RunState,
    },
    spec::{settings::Restart, terms::Notice},
};

/// The maximum number of stack frames that the message about a crash lists.
const FRAMES_MAX: usize = 8;

/// The description of a server's exit or crash, from which the event for the checkers is built.
#[derive(Clone, Default)]
pub struct Termination {
    /// The start of the message: how the server terminated, and the reason from its log.
    summary: String,
    /// The explanation from the server's log.
    reason: Option<String>,
    /// All that the log says about it, by which other signs of the same failure are recognised.
    pub log_lines: Vec<String>,
    /// If only one thread ended, the place of its panic, such as `src/log.rs:3:5`. An exception has an empty one.
    pub panic_location: Option<String>,
    /// The part of the fingerprint that tells this exit from others. It omits details that vary between runs.
    pub site: String,
    status: ProcessStatus,
    /// The function in which the server crashed.
    function: Option<String>,
    /// A clause for the message that lists the stack frames. It may be empty.
    stack_clause: String,
    /// The path of a removed file that the server's error calls missing.
    missing_file: Option<String>,
    /// A clause for the message that says how `missing_file` disappeared. It may be empty.
    missing_file_clause: String,
    /// A clause for the message that quotes an earlier fatal error. It is kept out of `summary`, whose text decides
    /// whether the setup is to blame.
    earlier_error_clause: String,
}

impl Termination {
    /// Describes an exit or a crash of a node's server. `headline` says how it terminated, for the message.
    /// `frozen_headline` says the same for the fingerprint, in words that never change between releases. `reason` is
    /// the explanation from its log.
    pub fn new(run: &RunState<'_>, node: usize, headline: &str, frozen_headline: &str, reason: Option<&str>) -> Self {
        let clauses = run.mask.clauses(reason.unwrap_or_default());
        let site = format!("{}: {frozen_headline}{clauses}", run.machine_kind(node));
        let summary = match reason {
            Some(reason) => format!("{headline}: {}", log_tail::display_line(reason)),
            None => headline.to_owned(),
        };
        let reason = reason.map(str::to_owned);
        Self { summary, log_lines: reason.iter().cloned().collect(), reason, site, ..Self::default() }
    }

    /// Describes the panic of one thread at `location`. `site` is the end of its fingerprint.
    pub fn thread_panic(site: String, location: &str, message: &str) -> Self {
        let summary = log_tail::display_line(&format!("a thread panicked at {location}: {message}"));
        let panic_location = Some(location.to_owned());
        Self { summary, site, log_lines: vec![message.to_owned()], panic_location, ..Self::default() }
    }

    /// Describes the uncaught exception of one thread. `site` is the end of its fingerprint.
    pub fn thread_exception(site: String, error: &str) -> Self {
        let summary = log_tail::display_line(&format!("a thread did not catch {error}"));
        Self { summary, ..Self::thread_panic(site, "", error) }
    }

    /// Adds a line that the server logged about this failure.
    pub fn with_log_line(mut self, line: Option<&str>) -> Self {
        self.log_lines.extend(line.map(str::to_owned));
        self
    }

    /// Adds the function and the stack of a crash signal that a handler caught before this exit.
    pub fn with_caught_signal(self, signal: Option<&Self>) -> Self {
        let Some(signal) = signal else { return self };
        Self { stack_clause: signal.stack_clause.clone(), ..self.with_function(signal.function.as_deref()) }
    }

    /// Sets the exit code or the signal.
    pub fn with_status(self, status: impl Into<ProcessStatus>) -> Self {
        Self { status: status.into(), ..self }
    }

    /// Sets the function in which the server crashed, unless one is already known.
    pub fn with_function(self, function: Option<&str>) -> Self {
        Self { function: self.function.or_else(|| function.map(log_tail::display_line)), ..self }
    }

    /// Takes the function in which the server crashed from a panic or exception report, unless one is already known.
    pub fn with_report(self, report: Option<&CrashReport>) -> Self {
        let Some(report) = report else { return self };
        self.with_function(report.function.as_deref()).with_log_line(Some(report.error()))
    }

    /// Adds the first stack frames to the message. A single frame is left out, because it says no more than the
    /// function does. Go prints its stack itself.
    pub fn with_stack(self, frames: &[String]) -> Self {
        if frames.len() < 2 {
            return self;
        }
        let names: Vec<_> =
            frames.iter().take(FRAMES_MAX).map(|name| format!("`{}`", log_tail::display_line(name))).collect();
        let more = if frames.len() > FRAMES_MAX { " and more" } else { "" };
        Self { stack_clause: format!(", and its stack is {}{more}", names.join(", ")), ..self }
    }

    /// If the server's `error` calls a file missing, adds that file and an explanation of how it disappeared.
    /// A file that never existed is not reported, because the cluster only remembers removals.
    pub fn with_missing_file(self, run: &RunState<'_>, programs: &Programs, node: usize, error: Option<&str>) -> Self {
        let error = error.unwrap_or_default();
        let missing_file = missing_files::find_removal(run, node, error).map(|removal| removal.path);
        let missing_file_clause = missing_files::explanation(run, programs, node, error);
        Self { missing_file, missing_file_clause, ..self }
    }

    /// Quotes a fatal error that the server logged before its last lines. The fingerprint does not include it, because
    /// some servers log such a line for each client that they refuse.
    pub fn with_earlier_error(self, line: Option<&str>) -> Self {
        let clause = line.map(|line| format!("; some seconds before, it logged: {line}")).unwrap_or_default();
        Self { earlier_error_clause: clause, ..self }
    }

    /// Returns the message without its optional clauses: how and why the server terminated, and in which function.
    fn short_message(&self) -> String {
        match &self.function {
            Some(name) => format!("{}; it crashed in `{name}`", self.summary),
            None => self.summary.clone(),
        }
    }

    /// Returns the event for the checkers.
    pub fn to_fact(&self) -> Fact {
        let message =
            self.short_message() + &self.stack_clause + &self.missing_file_clause + &self.earlier_error_clause;
        let Self { site, status, missing_file, panic_location, .. } = self.clone();
        Fact::Ended { how: Text::from(message), site, status, missing_file, is_thread: panic_location.is_some() }
    }

    /// Whether the log suggests a mistake in the system file.
    pub fn may_be_setup_mistake(&self) -> bool {
        log_tail::may_be_setup_mistake(&self.summary)
    }
}

impl Servers {
    /// Tells the checkers that a server has just exited or crashed. That fails the run, unless they were told to
    /// tolerate it.
    pub(super) fn report(&mut self, run: &mut RunState<'_>, node: usize, termination: Termination) {
        let now_ns = run.now_ns();
        let termination = termination.with_caught_signal(self.withheld.signal_before_exit(node, now_ns));
        self.record(run, ServerFailure { node, at_ns: now_ns, noticed_ns: now_ns, sign: Sign::Exit, termination });
    }

    fn record(&mut self, run: &mut RunState<'_>, failure: ServerFailure) {
        let ServerFailure { node, at_ns, ref termination, .. } = failure;
        let is_excused = run.is_excused(node, Excused::Ends);
        if !is_excused && self.blame_refused_call(run, node, termination) {
            return;
        }
        if is_excused && let Some(reason) = &termination.reason {
            let is_routine = termination.status.code == Some(0)
                && run.system.nodes[node].restart == Restart::Always
                && !log_tail::reports_error(reason);
            if !is_routine {
                run.record_notice(Notice::ExcusedExit, node, reason);
            }
        }

        let is_first_violation = !is_excused && !run.recorder.has_violation();
        run.record(node, at_ns, Body::Node(termination.to_fact()));
        if is_first_violation {
            self.crashed_in.clone_from(&termination.function);
            self.withheld.set_reported(failure);
        }
    }

    /// Returns the function in which a server crashed, if that crash is the run's first violation.
    pub fn crashed_in(&self) -> Option<&str> {
        self.crashed_in.as_deref()
    }

    /// Stores a crash that happened during the system's first start, until the run knows whether the setup is to blame.
    /// Only a node's first such crash is kept.
    pub(super) fn defer_early_crash(&mut self, run: &mut RunState<'_>, node: usize, termination: Termination) {
        let server = &mut self.by_node[node];
        if server.early_crash.is_some() {
            return;
        }
        // Without a `ready` command, having run for a while is taken as having been ready.
        let has_ready_command = run.system.nodes[node].ready.is_some();
        server.was_ready_before_crash |= !has_ready_command && run.now_ns() >= server.started_ns + STARTUP_GRACE.0;
        server.early_crash = Some(termination);
    }

    /// Notes that a server passed its readiness check during the system's first start. A crash after this point is
    /// likely to be a bug, and not a setup mistake.
    pub fn note_first_readiness(&mut self, node: usize) {
        let server = &mut self.by_node[node];
        if server.early_crash.is_none() {
            server.was_ready_before_crash = true;
        }
    }

    /// Describes the crash of a node's server during the system's first start, if it had one that is not reported yet.
    pub fn early_crash_message(&self, node: usize) -> Option<String> {
        self.by_node[node].early_crash.as_ref().map(Termination::short_message)
    }

    /// Whether the node's server crashed during the system's first start in a way that is a bug even if the system
    /// never starts: it had been ready, and its error does not point to the setup.
    pub fn has_crashed_when_ready(&self, node: usize) -> bool {
        let server = &self.by_node[node];
        server.was_ready_before_crash && server.early_crash.as_ref().is_some_and(|crash| !crash.may_be_setup_mistake())
    }

    /// If the node's server crashed during the system's first start, records that crash now, which fails the run.
    pub fn report_early_crash(&mut self, run: &mut RunState<'_>, node: usize) {
        if let Some(termination) = self.by_node[node].early_crash.take() {
            self.report(run, node, termination);
        }
    }

    /// Stores a failure that the server recovers from, so that it fails the run only at the end.
    pub(super) fn withhold(&mut self, run: &mut RunState<'_>, node: usize, sign: Sign, at_ns: u64, how: Termination) {
        if self.blame_refused_call(run, node, &how) {
            return;
        }
        let noticed_ns = run.now_ns();
        let termination = how.with_caught_signal(self.withheld.signal_before_exit(node, noticed_ns));
        self.withheld.add(ServerFailure { node, at_ns, noticed_ns, sign, termination });
    }

    /// Records the first withheld crash, if any, with its original time. That ends the run.
    pub fn report_late_crash(&mut self, run: &mut RunState<'_>) {
        let is_reportable =
            |failure: &&ServerFailure| failure.sign != Sign::Panic && !run.is_excused(failure.node, Excused::Ends);
        let crash = self.withheld.distinct().find(is_reportable).cloned();
        if let Some(crash) = crash {
            self.record(run, crash);
        }
    }

    /// Returns the failures that did not end the run, and the early crashes that a violation has cut off.
    pub fn withheld_failures(&self, run: &mut RunState<'_>) -> Vec<ServerFailure> {
        let mut failures: Vec<ServerFailure> = self.withheld.distinct().cloned().collect();
        let now_ns = run.now_ns();
        for (node, server) in self.by_node.iter().enumerate().filter(|_| run.recorder.has_violation()) {
            if let Some(termination) = server.early_crash.clone().filter(|_| self.has_crashed_when_ready(node)) {
                failures.push(ServerFailure { node, at_ns: now_ns, noticed_ns: now_ns, sign: Sign::Exit, termination });
            }
        }
        failures
    }

    /// Notes that a withheld failure, and not the last exit, is the run's verdict.
    pub fn set_verdict(&mut self, failure: Option<&ServerFailure>) {
        self.crashed_in = failure.and_then(|failure| failure.termination.function.clone());
    }

    /// Looks in the logs for a process that crashed while its server keeps running, as under a supervisor. Such a crash
    /// is stored, and fails the run at its end.
    pub fn poll_crash_reports(&mut self, context: &mut ExitContext<'_, '_>) {
        for node in 0..self.by_node.len() {
            if !self.is_running(node) {
                continue;
            }
            let Some(report) = context.logs.fatal_report(node) else { continue };
            // The rest of the report can name the function, or show that the program recovered.
            if report.is_complete(context.run.now_ns()) {
                let report = report.clone();
                self.handle_survived_crash(context, node, &report);
            }
        }
    }

    /// Stores the crash of one process of a running server for the end of the run. The crash is ignored if a damaged
    /// file or an injected error explains it, or if the process only gave up, for example because it could not reach a
    /// peer.
    fn handle_survived_crash(&mut self, context: &mut ExitContext<'_, '_>, node: usize, report: &CrashReport) {
        // A node is allowed to stop responding after a step damaged one of its files.
        let is_damaged = context.run.is_excused(node, Excused::Silence);
        let has_given_up =
            report.gives_up() && report.network_error().is_none_or(|error| self.may_lack_peer(context, node, error));
        if !is_damaged
            && (!has_given_up || harness::failure::reports_broken_state(report.error()))
            && self.injected_cause(context, node, ExitManner::of_crash(Some(report)), report.error()).is_none()
        {
            let reason = Some(report.error());
            let termination = Termination::new(context.run, node, "one of its processes crashes", frozen::EXIT, reason);
            let now_ns = context.run.now_ns();
            self.withhold(context.run, node, Sign::CrashReport, now_ns, termination.with_report(Some(report)));
        } else {
            context.run.record_notice(Notice::ExcusedExit, node, report.error());
        }
        context.logs.mark_fatal_report_handled(node);
    }
}
