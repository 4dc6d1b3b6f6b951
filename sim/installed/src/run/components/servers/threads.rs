//! Handles the panics and uncaught exceptions that end only one thread or task of a server.
//!
//! Either fails the run at its end, unless it would be excused as an exit. Neither adds an event before the end.

use harness::{plan::Nanos, system::always_accepts};

use super::{ExitContext, Servers, crashes::Termination, excuses::ExitManner, withheld::Sign};
use crate::{
    check::PROGRAMS_GO_ON,
    facts::{excuse::Excused, frozen},
    log_tail::{self, NetworkError, ThreadFailure},
    run::{
        components::{calls, failpoints},
        state::RunState,
    },
    spec::terms::Notice,
};

/// The errors with which locks, channels, join handles and executors tell a thread that another one is gone.
const FOLLOW_UP_ERRORS: [&str; 12] = [
    "PoisonError",
    "SendError",
    "RecvError",
    "JoinError",
    "Disconnected",
    "Any { .. }",
    "channel closed",
    "a scoped thread panicked",
    "is being shutdown",
    "RejectedExecutionException",
    "cannot schedule new futures",
    "Event loop is closed",
];

/// The exceptions that a read raises if its peer closes the connection in the middle of a message.
const END_OF_STREAM_ERRORS: [&str; 4] = ["EOFError", "EOFException", "IncompleteRead", "ClosedChannelException"];

impl Servers {
    /// Handles the failures of threads that the servers have logged since the last call.
    pub fn poll_thread_failures(&mut self, context: &mut ExitContext<'_, '_>) {
        for (node, at_ns, failure) in context.logs.take_thread_failures() {
            if matches!(failure, ThreadFailure::Panic { .. }) {
                self.by_node[node].panic_began_ns = None;
            }
            match failure {
                // The service's own hook prints the panic that has just begun.
                ThreadFailure::Mention(line)
                    if context.logs.injected_panic_ns(node) < self.by_node[node].panic_began_ns
                        && context.logs.has_panic(node) =>
                {
                    self.by_node[node].panic_began_ns = None;
                    self.withhold_panic(context.run, node, at_ns, frozen::OWN_PANIC_HOOK, &line);
                }
                ThreadFailure::Mention(line) => context.run.record_notice(Notice::ThreadException, node, &line),
                ThreadFailure::Exception(error) => self.handle_exception(context, node, at_ns, &error),
                ThreadFailure::Cause(cause) => {
                    if self.is_exception_excused(context, node, &cause)
                        && let Some(site) = self.by_node[node].excusable_exception.take()
                    {
                        self.withheld.remove(&site);
                        context.run.record_notice(Notice::ThreadException, node, &cause);
                    }
                }
                // The system file is at fault, and the run has already stopped without a verdict.
                ThreadFailure::Panic { message, .. }
                    if message.contains(failpoints::UNSUPPORTED_RETURN)
                        && failpoints::current(context.run, node).is_some() => {}
                ThreadFailure::Panic { message, .. }
                    if context.run.system.excuses_panics
                        && self.has_given_up(context, node, ExitManner::Crash, &message) =>
                {
                    self.by_node[node].tolerated_panic_start = Some(context.run.start_count(node));
                    context.run.record_notice(Notice::ExcusedPanic, node, &message);
                }
                ThreadFailure::Panic { location, message } => {
                    self.withhold_panic(context.run, node, at_ns, &location, &message);
                }
            }
        }
    }

    /// Notes that a thread of a server has begun to panic.
    pub fn note_panic(&mut self, run: &mut RunState<'_>, node: usize) {
        self.by_node[node].panic_began_ns.get_or_insert(run.now_ns());
    }

    /// Handles the panics that the log still lacks after `hook_time`, because the program has its own panic hook.
    pub fn poll_unprinted_panics(&mut self, context: &mut ExitContext<'_, '_>, hook_time: Nanos) {
        let ExitContext { run, logs, .. } = context;
        for node in 0..self.by_node.len() {
            let is_due = |at_ns: &mut u64| *at_ns + hook_time.0 <= run.now_ns() || logs.has_panic(node);
            let Some(at_ns) = self.by_node[node].panic_began_ns.take_if(is_due) else { continue };
            if !logs.has_panic(node) && !run.recorder.has_violation() {
                let line = logs.last_error_line(node).filter(|_| logs.has_printed_since(node, at_ns));
                self.withhold_panic(run, node, at_ns, frozen::OWN_PANIC_HOOK, &line.unwrap_or_default());
            }
        }
    }

    /// Stores an uncaught exception for the end of the run, unless its thread only gave up.
    fn handle_exception(&mut self, context: &mut ExitContext<'_, '_>, node: usize, at_ns: u64, error: &str) {
        self.by_node[node].excusable_exception = None;
        if self.is_exception_excused(context, node, error) {
            self.by_node[node].tolerated_panic_start = Some(context.run.start_count(node));
            context.run.record_notice(Notice::ThreadException, node, error);
            return;
        }
        let site = context.run.machine_kind(node).to_owned() + &context.run.mask.clauses(error);
        let termination = Termination::thread_exception(site.clone(), error);
        if !self.withheld.contains(&termination) && !harness::failure::reports_broken_state(error) {
            self.by_node[node].excusable_exception = Some(site);
        }
        self.withhold_unless_known(context.run, node, at_ns, error, termination);
    }

    fn is_exception_excused(&self, context: &mut ExitContext<'_, '_>, node: usize, error: &str) -> bool {
        let is_injected = calls::is_injected_exception(error, error);
        let manner = if is_injected { ExitManner::InjectedException } else { ExitManner::OtherException };
        END_OF_STREAM_ERRORS.iter().any(|name| error.contains(name))
            && !harness::failure::reports_broken_state(error)
            && self.may_lack_peer(context, node, NetworkError::Closed)
            || self.has_given_up(context, node, manner, error)
    }

    /// Whether a thread only gave up: after an injected error or damage, because a peer is unreachable, or because
    /// another thread is gone for an accepted reason.
    fn has_given_up(&self, context: &mut ExitContext<'_, '_>, node: usize, manner: ExitManner, message: &str) -> bool {
        let may_lack_thread =
            !self.is_up(node) || self.by_node[node].tolerated_panic_start == Some(context.run.start_count(node));
        let has_lost_peer = NetworkError::named_in(message)
            .is_some_and(|error| self.may_lack_peer(context, node, error))
            && !calls::reports_unintended_crash(message)
            && !harness::failure::reports_broken_state(message);
        let is_damaged = context.run.is_excused(node, Excused::Silence);
        may_lack_thread && is_follow_up(message)
            || has_lost_peer
            || is_damaged
            || self.injected_cause(context, node, manner, message).is_some()
    }

    /// Whether a connection of the node may have failed through no fault of its server, or because that is stopping.
    pub(super) fn may_lack_peer(&self, context: &mut ExitContext<'_, '_>, node: usize, error: NetworkError) -> bool {
        !self.is_up(node) || context.disturbances.explain(context.run, node, error)
    }

    /// Stores a panic for the end of the run.
    fn withhold_panic(&mut self, run: &mut RunState<'_>, node: usize, at_ns: u64, location: &str, message: &str) {
        // The line and the directory change with unrelated edits, and with the version of a dependency.
        let file = location.rsplit('/').next().and_then(|name| name.split(':').next()).unwrap_or_default();
        let file = log_tail::display_line(file);
        let site = format!("{}: {file}{}", run.machine_kind(node), run.mask.clauses(message));
        self.withhold_unless_known(run, node, at_ns, message, Termination::thread_panic(site, location, message));
    }

    /// Stores the failure of a thread. One that `known` accepts in every run is only counted, and one that follows from
    /// a stored failure is dropped.
    fn withhold_unless_known(
        &mut self,
        run: &mut RunState<'_>,
        node: usize,
        at_ns: u64,
        message: &str,
        how: Termination,
    ) {
        if self.by_node[node].withheld_panic_start == Some(run.start_count(node)) && is_follow_up(message) {
            return;
        }
        let fingerprint = format!("{PROGRAMS_GO_ON}/{}/{}", frozen::THREAD_PANICKED, how.site);

        if always_accepts(&run.system.known, &fingerprint) {
            self.by_node[node].tolerated_panic_start = Some(run.start_count(node));
            run.record_known_failure(fingerprint);
        } else {
            self.by_node[node].withheld_panic_start = Some(run.start_count(node));
            self.withhold(run, node, Sign::Panic, at_ns, how);
        }
    }
}

pub(super) fn is_follow_up(message: &str) -> bool {
    FOLLOW_UP_ERRORS.iter().any(|error| message.contains(error))
}
