//! Decides with control runs whether the fault that a `known` entry blames (`caused by …`) really caused a failure.
//!
//! A long plan contains many faults, so it often has a matching step that did no harm. The decision is part of the
//! run's result, so all commands agree on it. If a control run proves nothing, the failure is not known.

use std::{cell::RefCell, collections::BTreeMap};

use harness::{Outcome, Plan, evidence::Row, run::FAULTS_TOOK_EFFECT, system::KnownEntry, verdict::Class};

use super::{explain::cause, shrink::sweeps};
use crate::{
    run::{jump_counter, used::RunNotes},
    spec::{
        Installed,
        steps::{Action, StepKind},
    },
};

/// Runs a changed plan.
type RunControl<'a> = &'a dyn Fn(&Plan<Installed>) -> Outcome;

/// The result of removing the faults that one `caused by` part names.
enum Control {
    /// The failure needs them.
    Passes,
    /// This plan without them still fails, perhaps because it hits known bugs twice.
    Fails(Box<(Plan<Installed>, Outcome)>),
    ProvesNothing,
}

/// Compares a run's failures with the system file's `known` list. If entries accept them all, stores the causes that
/// control runs confirm in `result`, and adds the note of the first entry to its hints. Otherwise the first failure
/// without an entry becomes the verdict, and gets the notes of the entries that it resembles.
pub fn identify(plan: &Plan<Installed>, result: &mut Outcome, run_control: RunControl<'_>) {
    if !result.verdict.class.is_violation() {
        return;
    }
    // Several entries and several failures often need the same control.
    let results = RefCell::new(BTreeMap::new());
    let run_control = &|plan: &Plan<Installed>| {
        results.borrow_mut().entry(plan.to_string()).or_insert_with(|| run_control(plan)).clone()
    };

    let (mut confirmed_parts, mut first_entry, mut new_failure) = (Vec::new(), None, None);
    for (index, failure) in result.failures.iter().enumerate().filter(|(_, failure)| failure.needs_known_entry()) {
        let Some((entry, confirmed)) = accepting_entry(plan, result, &failure.fingerprint, run_control) else {
            new_failure = Some(index);
            break;
        };
        confirmed_parts.extend(confirmed);
        first_entry.get_or_insert(entry);
    }
    match new_failure {
        None => {
            result.confirmed_parts = confirmed_parts;
            if let Some(note) = first_entry.and_then(KnownEntry::note) {
                result.hints.push(format!("This is a known bug: {note}"));
            }
            return;
        }
        Some(0) => {}
        Some(index) => result.lead_with(index),
    }

    result.hints.extend(plan.setup.known.iter().find_map(|entry| entry.correction(&result.verdict.fingerprint)));

    let ingredients = cause::possible_causes(plan, result);
    for hint in &plan.setup.known_hints {
        let is_similar = hint.resembles(&result.verdict.fingerprint, &ingredients);
        if is_similar && let Some(note) = hint.note() {
            let sentence = format!("This resembles a known bug, but may be a new one: {note}");
            if !result.hints.contains(&sentence) {
                result.hints.push(sentence);
            }
        }
    }
}

/// Returns an entry that accepts one failure of a run, and the `caused by` parts that control runs confirmed.
fn accepting_entry<'p>(
    plan: &'p Plan<Installed>,
    result: &Outcome,
    fingerprint: &str,
    run_control: RunControl<'_>,
) -> Option<(&'p KnownEntry, Vec<String>)> {
    let ingredients = cause::possible_causes(plan, result);
    let mut candidates = Vec::new();
    for entry in &plan.setup.known {
        let alternatives = entry.causes_to_confirm(fingerprint, &ingredients);
        candidates.extend(alternatives.into_iter().map(|parts| (entry, parts)));
    }
    // Prefer the entries that cost the fewest runs.
    candidates.sort_by_key(|(_, parts)| parts.len());

    let mut first_undecided = None;
    'candidates: for (entry, parts) in candidates {
        let mut still_failing = Vec::new();
        for part in &parts {
            match remove_part(plan, result, fingerprint, part, run_control) {
                Control::Passes => {}
                Control::Fails(control) => still_failing.push(control),
                Control::ProvesNothing => continue 'candidates,
            }
        }
        if still_failing.is_empty() {
            return Some((entry, parts));
        }
        first_undecided.get_or_insert((entry, parts, still_failing));
    }

    // One control that fails without a known cause makes the failure new, so no other order of the entries is tried.
    // The recursion ends, because each control has fewer faults.
    let (entry, parts, controls) = first_undecided?;
    let are_known = controls.iter().all(|it| accepting_entry(&it.0, &it.1, fingerprint, run_control).is_some());
    are_known.then_some((entry, parts))
}

/// Tests whether the failure needs the faults that match `part`.
fn remove_part(
    plan: &Plan<Installed>,
    result: &Outcome,
    fingerprint: &str,
    part: &str,
    run_control: RunControl<'_>,
) -> Control {
    let plan = sweeps::with_single_power_loss(plan, result).unwrap_or_else(|| plan.clone());
    let notes = RunNotes::from_result(result);
    let plan = jump_counter::plan_as_run(plan, notes.counts_all_jumps);
    let faults = cause::fault_labels(&plan, &notes);
    let (matching, mut others): (Vec<usize>, Vec<usize>) =
        faults.keys().partition(|position| faults[*position].matches(part));
    if matching.is_empty() {
        return Control::ProvesNothing;
    }

    let fails_alike = |other: &Outcome| other.failures.iter().any(|failure| failure.fingerprint == fingerprint);
    // A fault that did nothing in the real run could take the place of the removed ones, and hit the same bug.
    let is_unused_fault = |position: &usize| {
        let kind = plan.steps[*position].action.step_kind();
        !kind.is_passive()
            && !matches!(kind, StepKind::Admin | StepKind::Upgrade)
            && !notes.effective.contains(position)
    };
    let plan = without_steps(&plan, &Vec::from_iter((0..plan.steps.len()).filter(is_unused_fault)));
    let control_plan = without_steps(&plan, &matching);
    let control = run_control(&control_plan);
    if fails_alike(&control) {
        return Control::Fails(Box::new((control_plan, control)));
    }
    if control.verdict.class != Class::Pass && control.verdict.check != FAULTS_TOOK_EFFECT {
        return Control::ProvesNothing;
    }

    // Other faults may have missed their events in the control, and one of those may be the real cause.
    others.retain(|position| is_idle(&control, position + 1));
    let is_cause = others.is_empty() || fails_alike(&run_control(&without_steps(&plan, &others)));
    if is_cause { Control::Passes } else { Control::ProvesNothing }
}

/// Whether the step with this number, counted from 1, had no effect in a run.
fn is_idle(result: &Outcome, number: usize) -> bool {
    result.evidence.count(&Row::Needless(number)) > 0 || result.stats.idle_steps.iter().any(|idle| idle.step == number)
}

/// Returns a copy of the plan in which the steps at `positions` do nothing. Later steps can still refer to them.
pub(super) fn without_steps(plan: &Plan<Installed>, positions: &[usize]) -> Plan<Installed> {
    let mut plan = Plan { trigger: Vec::new(), recorded: None, ..plan.clone() };
    for position in positions {
        plan.steps[*position].action = Action::Mark {};
    }
    plan
}
