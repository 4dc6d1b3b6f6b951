//! Shrinks the operations, such as database commands, that a plan's `apply` and `begin` steps send to the system.
//!
//! The operations of all steps are treated as one sequence, so a removed range may span several steps.

use harness::{Outcome, Plan, shrink::without_step};

use super::Candidate;
use crate::{
    run::used,
    spec::{
        Installed,
        operations::Lines,
        steps::{Action, StepKind},
    },
};

/// The maximum number of chunks into which `shrink` splits a plan's operations, to try removing each one. Every chunk
/// costs a run.
const CHUNKS_MAX: usize = 64;

/// A word from a failure's message counts as rare if it occurs in at most one in this many of the plan's operations.
const RARE_WORD_ONE_IN: usize = 16;

/// How many words at the start of a failure's quoted output are looked up in the plan's operations.
const QUOTED_WORDS_MAX: usize = 40;

/// The maximum number of shrink candidates that keep only the operations with one rare word from the failure.
const RARE_WORD_CANDIDATES_MAX: usize = 3;

/// Returns variants of a failing plan with fewer or simpler operations, such as database commands, in the `apply` and
/// `begin` steps that send them.
///
/// Targeted guesses come first. The remaining candidates each remove one half of the operations, then one quarter, and
/// so on.
pub fn fewer_operations(plan: &Plan<Installed>, result: &Outcome) -> Vec<Candidate> {
    let count: usize = plan.steps.iter().map(|step| step.action.operations().len()).sum();
    if count == 0 {
        return Vec::new();
    }
    let mut candidates = select_by_rare_words(plan, result);
    candidates.extend(truncate_after_failure(plan, result));

    // A `begin` step lets a crash interrupt its operation. That costs an extra run to learn the expected state, and
    // most failures do not depend on it, so try an `apply` step instead.
    for (position, step) in plan.steps.iter().enumerate() {
        if step.action.step_kind() == StepKind::Begin {
            let mut simpler = plan.clone();
            simpler.steps[position].action = Action::Apply { operations: Lines(step.action.operations().to_vec()) };
            candidates.push((format!("step {} waits for its operation", position + 1), simpler));
        }
    }

    let mut chunk_size = count;
    while chunk_size > 1 {
        chunk_size = chunk_size.div_ceil(2);
        if count.div_ceil(chunk_size) > CHUNKS_MAX {
            break;
        }
        for start in (0..count).step_by(chunk_size) {
            let removed = start..count.min(start + chunk_size);
            let description = format!("with {} operations", count - removed.len());
            candidates.push((description, retain_operations(plan, |index| !removed.contains(&index))));
        }
    }
    candidates
}

/// Returns variants of a failing plan that keep only the operations which share a rare word, such as a key name, with
/// the output that the failure quotes. This often saves dozens of runs.
fn select_by_rare_words(plan: &Plan<Installed>, result: &Outcome) -> Vec<Candidate> {
    let operations: Vec<&str> =
        plan.steps.iter().flat_map(|step| step.action.operations()).map(|line| line.0.as_str()).collect();

    // For each rare word, a flag per operation that says whether it contains the word.
    let mut selections: Vec<(&str, Vec<bool>)> = Vec::new();
    for word in words(result.quoted_output()).take(QUOTED_WORDS_MAX) {
        let selected: Vec<bool> = operations.iter().map(|line| words(line).any(|other| other == word)).collect();
        let selected_count = selected.iter().filter(|is_selected| **is_selected).count();
        let is_rare = (1..=operations.len() / RARE_WORD_ONE_IN).contains(&selected_count);
        if is_rare && selections.iter().all(|(_, earlier)| *earlier != selected) {
            selections.push((word, selected));
        }
    }

    let to_candidate = |(word, selected): (&str, Vec<bool>)| {
        (format!("with only the operations that have `{word}`"), retain_operations(plan, |index| selected[index]))
    };
    selections.into_iter().take(RARE_WORD_CANDIDATES_MAX).map(to_candidate).collect()
}

/// Splits a text into its runs of letters and digits.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty())
}

/// Returns the plan without the steps that its run never reached, or `None` if there are none. It keeps one step beyond
/// the last that took effect, because that is the step during which the run failed.
fn truncate_after_failure(plan: &Plan<Installed>, result: &Outcome) -> Option<Candidate> {
    let failing_position = used::RunNotes::from_result(result).effective.into_iter().max().map_or(0, |last| last + 1);
    if failing_position + 1 >= plan.steps.len() {
        return None;
    }
    let steps = plan.steps[..=failing_position].to_vec();
    Some(("without the steps after the failure".to_owned(), Plan { steps, ..plan.clone() }))
}

/// Returns a copy of the plan with only the operations that `should_keep` selects. It receives each operation's index,
/// counted across all steps. Removes the `apply` and `begin` steps that have no operation left.
fn retain_operations(plan: &Plan<Installed>, should_keep: impl Fn(usize) -> bool) -> Plan<Installed> {
    let mut next_index = 0;
    let mut keep_next = || {
        let keep = should_keep(next_index);
        next_index += 1;
        keep
    };

    let mut plan = plan.clone();
    let mut empty_steps = Vec::new();
    for (position, step) in plan.steps.iter_mut().enumerate() {
        let is_empty = match &mut step.action {
            Action::Apply { operations: Lines(lines) } => {
                lines.retain(|_| keep_next());
                lines.is_empty()
            }
            Action::Begin { .. } => !keep_next(),
            _ => false,
        };
        if is_empty {
            empty_steps.push(position);
        }
    }

    for position in empty_steps.into_iter().rev() {
        plan = without_step(&plan, position);
    }
    plan
}
