//! Decides whether a command that has never succeeded reveals a bug, or a mistake in the system file.
//!
//! A control run tries the command again without faults. If it works there, the system is to blame, and the violation
//! stands. If it fails there too, the system file is to blame, and the run has no verdict.

use harness::{
    Plan,
    plan::{Nanos, Step, When},
    result::{RunResult, SystemNotes},
    verdict::{Class, Verdict},
};

use crate::{
    run::{core::SuspectedMistake, parts::servers::ADMIN_WORKS},
    spec::{
        Installed, knobs,
        steps::{Action, StepKind, Target},
    },
};

/// The number of seeds with which a failing admin command is retried on a fresh cluster before the system file is
/// blamed. One is not enough, because a race can make the command fail without any fault.
const ADMIN_CONTROL_SEEDS: u64 = 3;

/// The simulated run time of a control that runs only one admin command. Querying the role that the command targets may
/// take five seconds.
const ADMIN_CONTROL_TIME: Nanos = Nanos::secs(6);

/// Returns the final result of a run that failed in a command that has never succeeded.
///
/// If the same command fails in every control run that reaches a verdict, and in at least one, the result blames the
/// system file and has no verdict. Otherwise `result` is returned unchanged.
///
/// `possible_mistake` identifies the command. `run_control` runs a control plan, and likewise identifies the command if
/// the control fails in one that has never succeeded.
pub fn decide(
    plan: &Plan<Installed>,
    result: RunResult,
    possible_mistake: SuspectedMistake,
    run_control: impl Fn(&Plan<Installed>) -> (RunResult, Option<SuspectedMistake>),
) -> RunResult {
    let (check, controls) = match &possible_mistake.table {
        Some((name, node)) => {
            let controls = (0..ADMIN_CONTROL_SEEDS).map(|offset| admin_only_plan(plan, name, node.as_ref(), offset));
            (ADMIN_WORKS, controls.collect())
        }
        None => ("client-works", vec![without_faults(plan)]),
    };

    let mut first_same_failure = None;
    for control in controls {
        // If the plan already is its own control, there is no need to run it again.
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
fn into_setup_mistake(mut result: RunResult, check: &str, message: String) -> RunResult {
    let stats = &result.stats;
    let verdict = Verdict::new(Class::Harness, check, message, stats.steps, stats.simulated_ns, result.trace_hash);
    result.set_verdict(verdict);
    result.state = None;
    result.notes = SystemNotes::default();
    result.timeline.clear();
    result
}

/// Returns a control plan whose only step runs the admin table `name` for `node`, right after the first start. Its seed
/// is that of `plan` plus `seed_offset`.
fn admin_only_plan(plan: &Plan<Installed>, name: &str, node: Option<&String>, seed_offset: u64) -> Plan<Installed> {
    let action = Action::Admin { name: name.to_owned(), node: node.map(Target::new) };
    let steps = vec![Step { when: When::At(Nanos::ZERO), action }];
    let mut knobs = plan.default_knobs();
    knobs.set(knobs::TIME, ADMIN_CONTROL_TIME);
    let seed = plan.seed.wrapping_add(seed_offset);
    Plan { seed, steps, knobs, trigger: vec!["admin-ended".to_owned()], ..plan.clone() }
}

/// Returns a copy of a plan without its fault steps, and with the knobs that inject faults reset.
///
/// Admin steps, upgrades, checks and steps that control the workload stay. A fault that comes before one of them is
/// replaced by a `mark` step, which does nothing, so that the steps keep their numbers and can still follow it.
pub fn without_faults(plan: &Plan<Installed>) -> Plan<Installed> {
    let mut plan = Plan { trigger: Vec::new(), recorded: None, ..plan.clone() };
    if plan.setup.standalone_test().is_some() {
        plan.knobs = plan.default_knobs();
    }
    for knob in knobs::USAGES.iter().filter(|knob| knob.is_fault) {
        plan.knobs.reset(knob.name);
    }

    let length = plan.steps.iter().rposition(stays_without_faults).map_or(0, |last| last + 1);
    plan.steps.truncate(length);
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
