//! Shrinks a plan to the faults that most likely caused its failure.
//!
//! [`InjectedFaults`] ranks the faults, starting with those that happened close to the item that the failure is about.
//! If that ranking is right, `shrink` can drop most of the plan in a single run.

use harness::{Outcome, Plan};

use super::Candidate;
use crate::{
    spec::{Installed, steps::StepKind},
    system::{
        cuts::{self, Cut},
        faults::InjectedFaults,
    },
};

/// The number of top-ranked faults that `shrink` tries as the only fault of a plan.
const SINGLE_FAULT_CANDIDATES_MAX: usize = 2;

/// `shrink` tries the most likely fault together with the ones just before it, in groups of up to this many faults.
const RECENT_FAULTS_MAX: usize = 5;

/// If the run suggests which fault did the damage, returns the plan cut down to that fault, the shortest cut first.
pub fn damaging_fault(plan: &Plan<Installed>, result: &Outcome) -> Vec<Candidate> {
    let faults = InjectedFaults::new(plan, result);
    let damage = result.story.iter().flat_map(|story| &story.file_damages).find(|damage| damage.is_suspect);
    let Some(damaging) = damage.and_then(|damage| faults.index_of(damage.step)) else { return Vec::new() };
    let revealing = damage.and_then(|damage| faults.index_of(damage.revealing_step?));

    let mut candidates = Vec::new();
    for (extent, revealing) in cuts::attempts(revealing) {
        let cut = Cut::new(plan, &faults, damaging, extent, revealing);
        candidates.push(("cut down to the damaging fault".to_owned(), cut.plan));
    }
    shorter_than(plan, candidates)
}

/// Returns the next guesses for `shrink`: a plan for each of the most likely faults alone, and then the original plan
/// cut off after the most likely one.
pub fn likeliest_faults(plan: &Plan<Installed>, result: &Outcome) -> Vec<Candidate> {
    let faults = InjectedFaults::new(plan, result);
    let mut candidates = Vec::new();
    if can_keep_only_faults(plan) {
        for &suspect in faults.suspects.iter().take(SINGLE_FAULT_CANDIDATES_MAX) {
            candidates.push(("with only the likeliest fault".to_owned(), faults.plan_with_only(suspect..=suspect)));
        }
    }
    if let Some(suspect) = faults.suspects.first() {
        let truncated = faults.plan_truncated_to(suspect + 1);
        candidates.push(("without the steps after the likeliest fault".to_owned(), truncated));
    }
    shorter_than(plan, candidates)
}

/// Returns the guesses for `shrink` in case no single fault is enough. These are plans with the most likely fault and a
/// growing number of those before it, and then the original plan cut off after half and three quarters of its faults.
pub fn fault_ranges(plan: &Plan<Installed>, result: &Outcome) -> Vec<Candidate> {
    let faults = InjectedFaults::new(plan, result);
    let Some(suspect) = faults.suspects.first() else { return Vec::new() };
    let end = suspect + 1;

    let mut candidates = Vec::new();
    if can_keep_only_faults(plan) {
        for count in (2..=end.min(RECENT_FAULTS_MAX)).chain([end]) {
            candidates.push((format!("with only {count} faults"), faults.plan_with_only(end - count..end)));
        }
    }
    for count in [faults.count() / 2, faults.count() * 3 / 4] {
        if count > 0 {
            candidates.push((format!("with the first {count} faults"), faults.plan_truncated_to(count)));
        }
    }
    shorter_than(plan, candidates)
}

/// Whether it makes sense to rebuild a plan from some of its faults alone, without its other steps. Returns false if
/// the plan applies operations, reads or compares state, or has a `sweep` step (which tries many power losses), because
/// the failure depends on those steps.
fn can_keep_only_faults(plan: &Plan<Installed>) -> bool {
    plan.steps.iter().map(|step| step.action.step_kind()).all(|kind| !kind.is_state_step() && kind != StepKind::Sweep)
}

/// Returns those shrink `candidates` that have fewer steps than `plan`.
fn shorter_than(plan: &Plan<Installed>, mut candidates: Vec<Candidate>) -> Vec<Candidate> {
    candidates.retain(|(_, candidate)| candidate.steps.len() < plan.steps.len());
    candidates
}
