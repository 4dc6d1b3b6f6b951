//! Decides whether each client function, such as `write`, kept succeeding after the *trial*, which is the fault-free
//! first phase of a run.
//!
//! The trial only shows that a function can work. If nearly all later calls fail, the checkers see almost nothing and a
//! pass means little. So a pass counts only if each function keeps working in at least one run. This module gathers the
//! evidence for that *obligation*.
//!
//! The cluster counts as *healthy* while no fault is active, no multi-step admin task is running, and all servers are
//! serving.

use std::collections::BTreeMap;

use crate::{
    check::evidence::ObligationStatus::{self, Against, Lacking, Met},
    run::state::{Phase, RunState},
    spec::{obligations::Obligation, terms::UnmetReason},
};

/// A client function, such as `write`, counts as working only if at least one in this many of its calls succeeds.
pub const CALLS_PER_SUCCESS_MAX: u64 = 10;

/// The number of calls to a healthy cluster that are needed before their failures show that a client function is
/// broken. Fewer prove nothing, because a system needs some time to recover after each fault.
pub const HEALTHY_CALLS_MIN: u64 = 5;

/// How often each client function, such as `write`, succeeded after the fault-free first phase of the run. The key
/// names the function, in the form of the requirement that it keeps working.
#[derive(Default)]
pub struct Successes(BTreeMap<Obligation, FunctionStats>);

/// A call of a client function, such as `write`, that has returned.
pub struct FinishedCall {
    pub began_ns: u64,
    /// Whether the cluster was healthy when the call began: no fault was active, no multi-step admin task was running,
    /// and all servers were serving.
    pub was_healthy: bool,
    /// Whether the call succeeded, or was refused in a valid way, as a `cas` may be.
    pub has_worked: bool,
}

/// The success rates of one client function, such as `write`, after the fault-free first phase of the run.
#[derive(Default)]
struct FunctionStats {
    /// The calls that began during the fault phase.
    during_faults: SuccessRate,
    /// The calls that began after the fault phase.
    after_faults: SuccessRate,
    /// The calls in either phase that began while the cluster was healthy.
    while_healthy: SuccessRate,
    /// The number of calls to a healthy cluster that have failed since the last call that worked.
    healthy_failure_streak: u64,
}

/// A count of calls, and of those among them that succeeded or were validly refused.
#[derive(Default)]
struct SuccessRate {
    calls: u64,
    worked: u64,
}

impl SuccessRate {
    fn add(&mut self, has_worked: bool) {
        self.calls += 1;
        self.worked += u64::from(has_worked);
    }

    /// Whether fewer than one in `CALLS_PER_SUCCESS_MAX` calls worked. This is false if there were no calls.
    fn is_too_low(&self) -> bool {
        self.worked * CALLS_PER_SUCCESS_MAX < self.calls
    }
}

impl FunctionStats {
    /// Returns whether this run showed that the client function keeps working (`Met`), showed that it does not
    /// (`Against`), or is inconclusive (`Lacking`). A low success rate during the fault phase counts against the
    /// function only if its calls to a healthy cluster also failed.
    fn evidence(&self) -> ObligationStatus {
        if self.during_faults.is_too_low() {
            let fails_when_healthy = self.while_healthy.calls >= HEALTHY_CALLS_MIN && self.while_healthy.is_too_low();
            if fails_when_healthy {
                Against(UnmetReason::FailsAfterTrial.into())
            } else {
                Lacking(UnmetReason::FewSuccesses.into())
            }
        } else if self.during_faults.worked + self.after_faults.worked > 0 {
            Met
        } else {
            Lacking(UnmetReason::NoLaterSuccess.into())
        }
    }
}

impl Successes {
    /// Counts a finished call of `function`. A call that began before the fault phase only registers the function.
    pub fn add(&mut self, run: &RunState<'_>, function: Obligation, call: &FinishedCall) {
        let stats = self.0.entry(function).or_default();
        if run.phase() < Phase::Work || call.began_ns < run.faults_began_ns() {
            return;
        }

        if run.phase() == Phase::Healed && call.began_ns >= run.healed_ns() {
            stats.after_faults.add(call.has_worked);
        } else {
            stats.during_faults.add(call.has_worked);
        }
        if call.was_healthy {
            stats.while_healthy.add(call.has_worked);
        }

        if call.has_worked {
            stats.healthy_failure_streak = 0;
        } else if call.was_healthy {
            stats.healthy_failure_streak += 1;
        }
    }

    /// Returns, for each client function that was called, whether this run showed that it keeps working once faults
    /// begin.
    pub fn evidence(&self) -> impl Iterator<Item = (Obligation, ObligationStatus)> {
        self.0.iter().map(|(function, stats)| (function.clone(), stats.evidence()))
    }

    /// Returns the client functions that have failed several times on a healthy cluster, and never worked again.
    pub fn stuck_functions(&self) -> impl Iterator<Item = &Obligation> {
        self.0
            .iter()
            .filter(|(_, stats)| stats.healthy_failure_streak >= HEALTHY_CALLS_MIN)
            .map(|(function, _)| function)
    }
}
