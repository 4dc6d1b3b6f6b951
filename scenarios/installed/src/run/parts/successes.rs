//! Counts how each function of the clients has fared after the trial, for its obligation.
//!
//! The trial only shows that a function can work. A run tests the system only if it goes on working.

use std::collections::BTreeMap;

use crate::{
    check::evidence::Evidence::{self, Against, Lacking, Met},
    run::core::{Core, Phase},
    spec::{obligations::Obligation, terms::Why},
};

/// Of the operations of a kind that begin while no fault lasts, one in this many must succeed.
pub const CALM_SHARE: u64 = 10;

/// The fewest operations without a lasting fault whose failures count. Fewer say nothing, because a system needs some
/// time after each fault.
pub const CALM_MIN: u64 = 5;

/// The calls of all functions after the trial.
#[derive(Default)]
pub struct Successes(BTreeMap<Obligation, Calls>);

/// A call that has ended.
pub struct Call {
    pub began_ns: u64,
    /// Whether no fault lasted when the call began.
    pub is_calm: bool,
    /// Whether the call has succeeded, or has got a refusal that is a valid answer, as a `cas` may.
    pub has_worked: bool,
}

#[derive(Default)]
struct Calls {
    /// The calls that began before the end of the faults. `calm` has those that began while no fault lasted, and
    /// `healed` those after the end.
    among_faults: Share,
    calm: Share,
    healed: Share,
    /// The calls that have failed while no fault lasted, since the last one that has worked.
    last_failures: u64,
}

#[derive(Default)]
struct Share {
    all: u64,
    worked: u64,
}

impl Share {
    fn add(&mut self, has_worked: bool) {
        self.all += 1;
        self.worked += u64::from(has_worked);
    }

    fn is_small(&self) -> bool {
        self.worked * CALM_SHARE < self.all
    }
}

impl Successes {
    pub fn add(&mut self, core: &Core<'_>, function: Obligation, call: &Call) {
        let calls = self.0.entry(function).or_default();
        if core.phase() < Phase::Work || call.began_ns < core.began_ns() {
            return;
        }
        if core.phase() == Phase::Healed && call.began_ns >= core.healed_ns() {
            calls.healed.add(call.has_worked);
        } else {
            calls.among_faults.add(call.has_worked);
        }
        if call.is_calm {
            calls.calm.add(call.has_worked);
        }
        calls.last_failures = if call.has_worked { 0 } else { calls.last_failures + u64::from(call.is_calm) };
    }

    /// The evidence for each function that was called.
    pub fn evidence(&self) -> impl Iterator<Item = (Obligation, Evidence)> {
        let evidence = |Calls { among_faults, calm, healed, .. }: &Calls| {
            if among_faults.is_small() {
                let has_no_excuse = calm.all >= CALM_MIN && calm.is_small();
                if has_no_excuse { Against(Why::FailsAfterTrial.into()) } else { Lacking(Why::FewSuccesses.into()) }
            } else if among_faults.worked + healed.worked > 0 {
                Met
            } else {
                Lacking(Why::NoLaterSuccess.into())
            }
        };
        self.0.iter().map(move |(function, calls)| (function.clone(), evidence(calls)))
    }

    /// The functions whose last calls have all failed, although no fault lasted.
    pub fn stuck(&self) -> impl Iterator<Item = &Obligation> {
        self.0.iter().filter(|(_, calls)| calls.last_failures >= CALM_MIN).map(|(function, _)| function)
    }
}
