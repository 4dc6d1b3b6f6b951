//! Handles the panics and uncaught exceptions that end only one thread or task of a server.
//!
//! A Rust panic fails the run at its end, unless it would be excused as an exit. Other runtimes use exceptions for
//! ordinary errors too, so the summary only quotes those. Neither adds an event before the end, so traces stay.

use harness::system::always_accepts;

use super::{ExitContext, Servers, crashes::Termination, excuses::ExitManner, withheld::Sign};
use crate::{
    check::PROGRAMS_GO_ON,
    facts::{excuse::Excused, frozen},
    log_tail::{self, ThreadFailure},
    run::{
        core::Core,
        parts::{calls, failpoints},
    },
    spec::terms::Notice,
};

/// The errors with which locks, channels, join handles and tokio tell a thread that another one is gone.
const FOLLOW_UP_ERRORS: [&str; 9] = [
    "PoisonError",
    "SendError",
    "RecvError",
    "JoinError",
    "Disconnected",
    "Any { .. }",
    "channel closed",
    "a scoped thread panicked",
    "is being shutdown",
];

impl Servers {
    /// Handles the failures of threads that the servers have logged since the last call.
    pub fn poll_thread_failures(&mut self, context: &mut ExitContext<'_, '_>) {
        for (node, at_ns, failure) in context.logs.take_thread_failures() {
            match failure {
                ThreadFailure::Exception(line) => context.core.record_notice(Notice::ThreadException, node, &line),
                // The system file is at fault, and the run has already stopped without a verdict.
                ThreadFailure::Panic { message, .. }
                    if message.contains(failpoints::UNSUPPORTED_RETURN)
                        && failpoints::current(context.core, node).is_some() => {}
                ThreadFailure::Panic { message, .. } if self.is_panic_excused(context, node, &message) => {
                    self.by_node[node].tolerated_panic_start = Some(context.core.start_count(node));
                    context.core.record_notice(Notice::ExcusedPanic, node, &message);
                }
                ThreadFailure::Panic { location, message } => {
                    self.withhold_panic(context.core, node, at_ns, &location, &message);
                }
            }
        }
    }

    /// Whether a thread only gave up: after an injected error or damage, because a peer is unreachable, or because
    /// another thread is gone for an accepted reason.
    fn is_panic_excused(&self, context: &mut ExitContext<'_, '_>, node: usize, message: &str) -> bool {
        let may_lack_thread =
            !self.is_up(node) || self.by_node[node].tolerated_panic_start == Some(context.core.start_count(node));
        let has_lost_peer = log_tail::names_network_error(message) && !calls::reports_unintended_crash(message) && !calls::reports_broken_state(message);
        let is_damaged = context.core.is_excused(node, Excused::Silence);
        may_lack_thread && is_follow_up(message)
            || has_lost_peer
            || is_damaged
            || self.injected_cause(context, node, ExitManner::Crash, message).is_some()
    }

    /// Stores a panic for the end of the run. One that `known` accepts in every run is only counted, and one that
    /// follows from a stored panic is dropped.
    fn withhold_panic(&mut self, core: &mut Core<'_>, node: usize, at_ns: u64, location: &str, message: &str) {
        if self.by_node[node].withheld_panic_start == Some(core.start_count(node)) && is_follow_up(message) {
            return;
        }
        // The line and the directory change with unrelated edits, and with the version of a dependency.
        let file = location.rsplit('/').next().and_then(|name| name.split(':').next()).unwrap_or_default();
        let file = log_tail::display_line(file);
        let site = format!("{}: {file}{}", core.machine_kind(node), log_tail::fingerprint_clauses(message));
        let site = site + &log_tail::message_clause(message);
        let fingerprint = format!("{PROGRAMS_GO_ON}/{}/{site}", frozen::THREAD_PANICKED);

        if always_accepts(&core.system.known, &fingerprint) {
            self.by_node[node].tolerated_panic_start = Some(core.start_count(node));
            core.record_known_failure(fingerprint);
        } else {
            self.by_node[node].withheld_panic_start = Some(core.start_count(node));
            self.withhold(core, node, Sign::Panic, at_ns, Termination::thread_panic(site, location, message));
        }
    }
}

pub(super) fn is_follow_up(message: &str) -> bool {
    FOLLOW_UP_ERRORS.iter().any(|error| message.contains(error))
}
