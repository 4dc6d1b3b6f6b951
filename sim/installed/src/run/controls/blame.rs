//! Decides whether a command that has never succeeded reveals a bug, or a mistake in the system file.
//!
//! A control run tries the command again without faults. If it works there, the system is to blame, and the violation
//! stands. If it fails there too, the system file is to blame, and the run has no verdict.
//!
//! Whether an admin step has ever succeeded is tracked separately for each machine that the plan names.

use harness::{
    Outcome, Plan,
    outcome::SystemNotes,
    plan::{Nanos, Step, When},
    verdict::{Class, Verdict},
};

use crate::{
    run::{components::servers::ADMIN_WORKS, state::SuspectedMistake},
    spec::{
        Installed, knobs,
        steps::{Action, StepKind, Target},
    },
};

/// The number of seeds with which a failing admin command is retried on a fresh cluster before the system file is
/// blamed. One is not enough, because a race can make the command fail without any fault.
const ADMIN_CONTROL_SEEDS: u64 = 3;

/// The simulated run time of a control run that retries one admin command without faults. It leaves time to find the
/// machine that the command targets, such as the leader, which may take five seconds.
const ADMIN_CONTROL_TIME: Nanos = Nanos::secs(6);

/// Decides whether a command that failed, and has never succeeded, reveals a bug or a mistake in the system file. It
/// retries the command in control runs without faults, and returns the run's final result.
///
/// Control runs without a verdict are ignored. If the same command fails in all the others, and there is at least one,
/// the returned result blames the system file and has no verdict. Otherwise `result` is returned unchanged.
///
/// `possible_mistake` identifies the command. `run_control` runs a control plan, and returns its result along with its
/// own possible mistake, if any.
pub fn decide(
    plan: &Plan<Installed>,
    result: Outcome,
    possible_mistake: SuspectedMistake,
    run_control: impl Fn(&Plan<Installed>) -> (Outcome, Option<SuspectedMistake>),
) -> Outcome {
    let (check, controls) = match &possible_mistake.table {
        Some((name, node)) => {
            let controls = (0..ADMIN_CONTROL_SEEDS).map(|offset| admin_only_plan(plan, name, node.as_ref(), offset));
            (ADMIN_WORKS, controls.collect())
        }
        None => ("client-works", vec![without_faults(plan)]),
    };

    let mut first_same_failure = None;
    for control in controls {
        // If the control is identical to the original plan, its result is already known.
        let (control_result, control_mistake) =
            if control == *plan { (result.clone(), Some(possible_mistake.clone())) } else { run_control(&control) };
        match control_mistake {
            Some(repeated) if repeated.table == possible_mistake.table => {
                first_same_failure.get_or_insert((control_result, repeated.mistake));
            }
            _ if control_result.verdict.class.is_void() => {}
            _ => return result,
        }
    }

    match first_same_failure {
        Some((control_result, message)) => into_setup_mistake(control_result, check, message),
        None => result,
    }
}

/// Turns a control run's violation into a result without a verdict, whose `message` blames the system file. It drops
/// the disks, the notes and the timeline, which describe the violation.
fn into_setup_mistake(mut result: Outcome, check: &str, message: String) -> Outcome {
    let stats = &result.stats;
    let verdict = Verdict::new(Class::Harness, check, message, stats.steps, stats.simulated_ns, result.trace_hash);
    result.set_verdict(verdict);
    (result.state, result.state_file) = (None, None);
    result.notes = SystemNotes::default();
    result.timeline.clear();
    result
}

/// Returns a plan without faults, whose only step runs the system file's `[admin.NAME]` task `name` for `node`, right
/// after the first start. It shows whether that task can work at all. Its seed is that of `plan` plus `seed_offset`.
fn admin_only_plan(plan: &Plan<Installed>, name: &str, node: Option<&String>, seed_offset: u64) -> Plan<Installed> {
    let action = Action::admin(name, node.map(Target::new));
    let steps = vec![Step { when: When::At(Nanos::ZERO), action }];
    let mut knobs = plan.default_knobs();
    knobs.set(knobs::TIME, ADMIN_CONTROL_TIME);
    let seed = plan.seed.wrapping_add(seed_offset);
    Plan { seed, steps, knobs, trigger: vec!["admin-ended".to_owned()], ..plan.clone() }
}

/// Returns a copy of a plan without its fault steps, and with the settings that inject faults reset to their defaults.
///
/// Admin steps, upgrades, checks and steps that control the workload stay. A fault that comes before one of them is
/// replaced by a `mark` step, which does nothing, so that later steps keep their numbers and can still refer to it.
/// Later faults with a fixed time become marks too, so that the run does not end before a failure that only needs time.
pub fn without_faults(plan: &Plan<Installed>) -> Plan<Installed> {
    let mut plan = Plan { trigger: Vec::new(), recorded: None, ..plan.clone() };
    if plan.setup.standalone_test().is_some() {
        plan.knobs = plan.default_knobs();
    }
    for knob in knobs::USAGES.iter().filter(|knob| knob.is_fault) {
        plan.knobs.reset(knob.name);
    }

    let length = plan.steps.iter().rposition(stays_without_faults).map_or(0, |last| last + 1);
    let later_steps = plan.steps.split_off(length);
    plan.steps.extend(later_steps.into_iter().filter(|step| matches!(step.when, When::At(_))));
    for step in &mut plan.steps {
        if !stays_without_faults(step) && step.action.step_kind() != StepKind::Await {
            step.action = Action::Mark {};
        }
    }
    plan
}

/// Whether a step does something other than inject a fault or wait, so that the fault-free control plan keeps it.
fn stays_without_faults(step: &Step<Action>) -> bool {
    let kind = step.action.step_kind();
    matches!(kind, StepKind::Admin | StepKind::Upgrade | StepKind::Check | StepKind::Work | StepKind::Idle)
        || kind.is_state_step()
}
