//! Proposes variants of a failing plan that may show its bug with more seeds. The harness measures them.
//!
//! A variant must pass once the bug is fixed. So it injects only faults that the plan has, never more of them at once,
//! and lets the system recover before it repeats them.

use std::collections::BTreeSet;

use harness::{
    Outcome, Plan,
    outcome::cause::Place,
    plan::{FactValue, Nanos, On, Step, When},
};

use crate::{
    spec::{
        Installed, knobs, operator,
        steps::{Action, StepKind},
    },
    system::{
        cuts::{Cut, Extent},
        faults::InjectedFaults,
    },
};

/// The number of rounds in a plan that repeats its steps.
const ROUNDS: u64 = 4;

/// A plan with more steps is too expensive to repeat as a whole.
const REPEATED_STEPS_MAX: usize = 16;

/// Each round starts later than the one before by this time, so that it meets periodic work in another phase.
const ROUND_SHIFT: Nanos = Nanos::millis(37);

/// The longest time for which a round waits for its faults to end by themselves.
const FAULT_WAIT_MAX: Nanos = Nanos::secs(5);

/// The time for which a plan continues after its last round.
const REST: Nanos = Nanos::millis(200);

/// The number of writes before an aimed fault.
const AIMED_WRITES: u64 = 4;

/// The event of a rename, and its field with the new path.
pub(super) const RENAME: (&str, &str) = ("file-renamed", "to");

/// The events after which a file is likely to have unsynced data.
const DATA_EVENTS: [(&str, &str); 2] = [RENAME, ("file-written", "path")];

/// Returns the variants of a plan whose run gave `result`, each with the number of steps in one of its rounds
/// if it has any.
pub fn variants(plan: &Plan<Installed>, result: &Outcome) -> Vec<(Plan<Installed>, Option<usize>)> {
    let mut variants: Vec<_> = with_rounds(plan, result).into_iter().map(|(plan, round)| (plan, Some(round))).collect();
    let loses_power = plan.steps.iter().any(|step| step.action.step_kind() == StepKind::PowerLoss);
    if loses_power && !plan.knobs.get(knobs::LOSE_ALL) {
        // A bug that needs a torn write does not show then, so the other variants stay.
        let losing_all = |(mut plan, round): (Plan<Installed>, _)| {
            plan.knobs.set(knobs::LOSE_ALL, true);
            (plan, round)
        };
        let first = [(plan.clone(), None)].into_iter().chain(variants.first().cloned());
        variants.splice(..0, first.map(losing_all).collect::<Vec<_>>());
    }
    variants
}

/// Returns the variants that repeat some of the plan's steps, each with the number of steps in a round.
fn with_rounds(plan: &Plan<Installed>, result: &Outcome) -> Vec<(Plan<Installed>, usize)> {
    let faults = InjectedFaults::new(plan, result);
    let guilty = result.guilty_step();
    let suspect = guilty.and_then(|guilty| faults.index_of(guilty.step)).or(faults.suspects.first().copied());
    let is_repeatable = plan.steps.iter().all(|step| can_repeat(&step.action, plan));
    let Some(suspect) = suspect.filter(|_| is_repeatable) else { return Vec::new() };

    let mut rounds = Vec::new();
    if plan.steps.len() <= REPEATED_STEPS_MAX {
        rounds.push(plan.steps.clone());
    }
    rounds.extend(aimed_at_file(plan, result, &faults, suspect));
    if faults.count() > 1 {
        let revealing = guilty.and_then(|guilty| faults.index_of(guilty.revealing_step?));
        rounds.extend(
            [Extent::Bare, Extent::Alone].map(|extent| Cut::new(plan, &faults, suspect, extent, revealing).plan.steps),
        );
    }

    let mut variants = Vec::new();
    for variant in rounds.iter().map(|round| repeated(plan, round)) {
        if !variants.contains(&variant) {
            variants.push(variant);
        }
    }
    variants
}

/// Whether a correct system survives this step several times, and is then where it was before.
fn can_repeat(action: &Action, plan: &Plan<Installed>) -> bool {
    use StepKind::{Clock, Damage, DiskFault, DiskFull, Finish, Sweep, Upgrade};
    if let Action::Admin { name, .. } = action {
        // A procedure with several steps may remove or wipe a machine.
        return plan
            .setup
            .operator
            .admins
            .iter()
            .any(|admin| admin.name == *name && admin.is_in_random_plans && admin.steps.len() <= 1);
    }
    let kind = action.step_kind();
    !kind.is_state_step() && !matches!(kind, Clock | Damage | DiskFault | DiskFull | Finish | Sweep | Upgrade)
}

/// Returns rounds that inject the suspected fault right after an operation on the file that it damaged.
fn aimed_at_file(
    plan: &Plan<Installed>,
    result: &Outcome,
    faults: &InjectedFaults<'_>,
    suspect: usize,
) -> Vec<Vec<Step<Action>>> {
    let positions: Vec<usize> = faults.steps(suspect).map(|timing| timing.position).collect();
    let damages = result.story.iter().flat_map(|story| &story.file_damages);
    let guess = damages.filter(|damage| positions.contains(&damage.step)).find_map(|damage| damage.cause.as_ref());
    let Some(Place::File { file, .. }) = result.confirmed_cause().or(guess).map(|cause| &cause.place) else {
        return Vec::new();
    };
    let actions: Vec<Action> = positions.iter().map(|position| faults.resolved_action(*position)).collect();
    let is_crash = |action: &Action| matches!(action.step_kind(), StepKind::Kill | StepKind::PowerLoss);
    if !actions.iter().all(is_crash) {
        return Vec::new();
    }
    // Where all machines are alike, any of them will do.
    let nodes = &plan.setup.nodes;
    let follows_event = actions.len() == 1 && nodes.iter().all(|node| node.kind == nodes[0].kind);

    let time = plan.setup.limits.time;
    let round = |(fact, field): (&str, &str)| {
        let fields = [(field.to_owned(), FactValue::Text(file.clone()))].into();
        let mut steps = vec![
            Step { when: When::At(Nanos::ZERO), action: Action::Work { writes: AIMED_WRITES, lasting: time } },
            Step { when: When::On(On { fields, after: Some(1), ..On::new(fact, time) }), action: Action::Mark {} },
        ];
        for action in &actions {
            let action = if follows_event { action.aimed_at(operator::SAME) } else { action.clone() };
            // The program gets a moment to rely on the file.
            steps.push(Step { when: When::After { step: 2, wait: ROUND_SHIFT }, action });
        }
        steps
    };
    DATA_EVENTS.map(round).into()
}

/// Returns `plan` with [`ROUNDS`] repetitions of `round` as its steps, and the number of steps in each repetition.
fn repeated(plan: &Plan<Installed>, round: &[Step<Action>]) -> (Plan<Installed>, usize) {
    let limits = &plan.setup.limits;
    let unhealed = round.iter().rev().take_while(|step| step.action != Action::Heal { node: None });
    let durations = unhealed.filter_map(|step| step.action.clone().fault_duration_mut().copied());
    let fault_wait = durations.max().unwrap_or(Nanos::ZERO).min(FAULT_WAIT_MAX);

    let mut steps: Vec<Step<Action>> = Vec::new();
    for index in 0..ROUNDS {
        let shift = When::After { step: steps.len() as u64, wait: Nanos(ROUND_SHIFT.0 * index) };
        steps.push(Step { when: if index == 0 { When::At(Nanos::ZERO) } else { shift }, action: Action::Mark {} });
        let start = steps.len() as u64;
        for step in round {
            let when = match step.when.clone() {
                When::At(wait) => When::After { step: start, wait },
                When::After { step, wait } => When::After { step: start + step, wait },
                When::On(on) => When::On(On { after: Some(start + on.after.unwrap_or(0)), ..on }),
            };
            steps.push(Step { when, action: step.action.clone() });
        }

        // `work` waits for the round's other steps, so the next round starts even if one of them misses its event.
        let when = When::After { step: start + last_certain_step(round), wait: Nanos::ZERO };
        steps.push(Step { when, action: Action::Work { writes: 0, lasting: limits.time } });
        for (wait, action) in
            [(fault_wait, Action::Heal { node: None }), (Nanos::ZERO, Action::Check { lasting: None })]
        {
            steps.push(Step { when: When::After { step: steps.len() as u64, wait }, action });
        }
    }

    let round_length = steps.len() / ROUNDS as usize;
    let mut repeated = Plan { steps, recorded: None, ..plan.clone() };
    let longest = Nanos::secs(86_400);
    let round_time = limits.time.0 + plan.knobs.get(knobs::OVERTIME).0 + fault_wait.0;
    repeated.knobs.set(knobs::OVERTIME, Nanos(round_time * ROUNDS).min(longest));
    repeated.knobs.set(knobs::REST, REST);
    repeated.knobs.reset("time");
    (repeated, round_length)
}

/// Returns the number of the last step that begins whether or not any event occurs, or 0 if there is none.
fn last_certain_step(steps: &[Step<Action>]) -> u64 {
    let mut certain = BTreeSet::from([0]);
    for (number, step) in (1..).zip(steps) {
        let is_certain = match &step.when {
            When::At(_) => true,
            When::After { step, .. } => certain.contains(step),
            When::On(on) => step.action.step_kind() == StepKind::Await && certain.contains(&on.after.unwrap_or(0)),
        };
        if is_certain {
            certain.insert(number);
        }
    }
    certain.last().copied().unwrap_or(0)
}
