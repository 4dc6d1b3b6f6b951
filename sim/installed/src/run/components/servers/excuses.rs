//! Decides whether an injected fault explains a server's exit, so that the checkers tolerate it.
//!
//! A server may give up after a disk error or a failed system call, and its own watchdog may stop it while a thread is
//! suspended. It then restarts, and must work and have all its data like any other server.

use harness::plan::Nanos;
use machine::cluster::HostId;
use serde::{Deserialize, Serialize};

use super::{ExitContext, Servers, threads::is_follow_up};
use crate::{
    facts::excuse::{ExcuseReason, Excused},
    log_tail::{self, CrashReport},
    run::components::{calls, failpoints},
};

/// A server's exit or crash within this time after an I/O error is attributed to that error.
pub(super) const ERROR_EFFECT_WINDOW: Nanos = Nanos::secs(1);

/// A crash within this time after a failed system call counts as a deliberate abort, if the server printed a message.
const DELIBERATE_ABORT_WINDOW: Nanos = Nanos::millis(1);

/// Whether a server that exited by itself appears to have done so on purpose.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ExitManner {
    /// The server logged a message and exited, with any status.
    Clean,
    /// The server panicked, aborted, or exited without logging anything.
    Crash,
    /// The server did not catch the exception for an error of the kind that steps inject.
    InjectedException,
    /// The server did not catch some other exception.
    OtherException,
}

impl ExitManner {
    /// Classifies an exit that was not clean by the crash report in the server's log, if there is one.
    pub fn of_crash(report: Option<&CrashReport>) -> Self {
        match report.filter(|report| report.is_exception() && !report.gives_up()) {
            Some(report) if calls::is_injected_exception(report.error(), &report.errors_and_causes()) => {
                Self::InjectedException
            }
            Some(_) => Self::OtherException,
            None => Self::Crash,
        }
    }
}

/// A server's clean exit during or just after a long `hold` step, which suspended one of its threads. Only a control
/// run (a rerun without the later steps) can show whether the server's own watchdog caused it, in which case it is not
/// a bug.
#[derive(Clone, Serialize, Deserialize)]
pub struct ExitDuringHold {
    /// The position of the `hold` step in the plan.
    pub hold: usize,
    /// The positions of the steps that took effect before the `hold` step.
    pub earlier: Vec<usize>,
    /// Whether the thread was still suspended when the server exited.
    pub is_held: bool,
    /// The part of the fingerprint that tells this exit from others.
    pub site: String,
}

impl Servers {
    /// Tells the checkers to tolerate a server's exit or crash if an injected disk error or a failed system call
    /// explains it. `reason` is the explanation from its log.
    pub(super) fn excuse_injected_error(
        &self,
        context: &mut ExitContext<'_, '_>,
        node: usize,
        manner: ExitManner,
        reason: &str,
    ) {
        if let Some(cause) = self.injected_cause(context, node, manner, reason) {
            context.run.excuse(cause, &[node]);
        }
    }

    /// Returns the injected error that explains why a server has just exited or crashed, if any: a disk error, the
    /// panic of a failpoint, or a system call that a step made fail. `reason` is the explanation from its log.
    pub(super) fn injected_cause(
        &self,
        context: &mut ExitContext<'_, '_>,
        node: usize,
        manner: ExitManner,
        reason: &str,
    ) -> Option<ExcuseReason<'static>> {
        let is_broken = harness::failure::reports_broken_state(reason);
        if !is_broken && self.is_due_to_disk_fault(context, node, reason) {
            return Some(ExcuseReason::DiskError);
        }

        if !is_broken && manner == ExitManner::Clean && reason.contains(harness::run::AFTER_FAILPOINT) {
            return Some(ExcuseReason::ReturnedFailpoint);
        }

        let ExitContext { run, logs, .. } = context;
        let follows_panic = logs.injected_panic_ns(node).is_some()
            && (is_follow_up(reason) || failpoints::is_panic_message(run, node, reason));
        if follows_panic || failpoints::names_injected_panic(run, node, reason) {
            return Some(ExcuseReason::InjectedPanic(Excused::Ends));
        }

        let started_ns = self.by_node[node].started_ns;
        let failed_ns = run.cluster.failed_call_ns(node as HostId).filter(|at_ns| *at_ns >= started_ns)?;
        let elapsed_ns = run.now_ns() - failed_ns;

        let is_prompt = elapsed_ns <= ERROR_EFFECT_WINDOW.0;
        let is_recent = elapsed_ns <= calls::ERROR_REPORT_WINDOW.0;
        let has_printed = logs.has_printed_since(node, failed_ns);
        let has_logged_error = logs.has_logged_injected_error(node, failed_ns);

        let is_explained = match manner {
            ExitManner::Clean => {
                // An orderly shutdown takes time. But if it ends with another error, that error is the reason.
                let has_shut_down = has_logged_error && is_recent && !log_tail::reports_error(reason);
                let gave_up =
                    is_prompt && has_printed || has_shut_down || calls::names_injected_error(run, node, reason);
                gave_up && !calls::reports_segfault(reason)
            }
            ExitManner::Crash => {
                // A server may abort at once with a message, or log the error and then panic with another message.
                let is_deliberate =
                    has_printed && elapsed_ns <= DELIBERATE_ABORT_WINDOW.0 || has_logged_error && is_prompt;
                is_deliberate && !calls::reports_unintended_crash(reason)
                    || calls::reports_injected_error(run, node, reason)
            }
            ExitManner::InjectedException => is_recent,
            ExitManner::OtherException => false,
        };
        (is_explained && !is_broken).then_some(ExcuseReason::FailedCall(Excused::Ends))
    }

    /// Whether a disk fault explains why a server has just exited or crashed. The fault must have made a system call
    /// fail since the server started. In addition, the disk must still be full, or that error must be recent. The
    /// time limit is longer if the `reason` from the server's log names a disk error.
    fn is_due_to_disk_fault(
        &self,
        ExitContext { run, faults, .. }: &mut ExitContext<'_, '_>,
        node: usize,
        reason: &str,
    ) -> bool {
        let started_ns = self.by_node[node].started_ns;
        let Some(error_ns) = run.cluster.disk_error_ns(node as HostId).filter(|at_ns| *at_ns >= started_ns) else {
            return false;
        };
        let elapsed_ns = run.now_ns() - error_ns;
        faults.is_disk_full(node) || elapsed_ns <= ERROR_EFFECT_WINDOW.0 || calls::names_disk_fault(run, node, reason)
    }

    /// Handles a server's clean exit that may come from its watchdog, because a `hold` step suspended one of its
    /// threads for a long time. `site` is the part of the fingerprint that identifies the exit. If a control run
    /// already attributed that site to a watchdog, the checkers tolerate the exit. Otherwise it is stored, so that a
    /// control run can find out.
    pub(super) fn excuse_watchdog(&mut self, context: &mut ExitContext<'_, '_>, node: usize, site: &str) {
        let ExitContext { run, logs, faults, .. } = context;
        let Some((hold, span_ns)) = faults.recent_long_hold(run, node) else { return };
        // An exit is attributed to a watchdog only if the server logged something after the suspension began.
        if !logs.has_printed_since(node, span_ns.start) {
            return;
        }

        if self.watchdog_sites.iter().any(|known| known == site) {
            run.excuse(ExcuseReason::Watchdog, &[node]);
        } else if !run.recorder.has_violation() {
            let earlier = run.effective_steps_until(u64::MAX).take_while(|position| *position != hold).collect();
            let is_held = span_ns.contains(&run.now_ns());
            self.exit_during_hold = Some(ExitDuringHold { hold, earlier, is_held, site: site.to_owned() });
        }
    }

    /// Allows certain server exits while a `hold` step suspends a thread for long, because control runs showed that a
    /// watchdog causes them. `sites` identifies each exit by the last part of its fingerprint.
    pub fn allow_watchdogs(&mut self, sites: &[String]) {
        self.watchdog_sites = sites.to_vec();
    }

    /// Returns the server exit that failed the run, if it happened while a `hold` step suspended a thread for long, and
    /// so may be due to the server's watchdog.
    pub fn exit_during_hold(&self) -> Option<&ExitDuringHold> {
        self.exit_during_hold.as_ref()
    }
}
