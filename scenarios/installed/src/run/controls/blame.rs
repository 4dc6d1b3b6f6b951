//! Decides by experiment whether a command that has never worked shows a bug, or a mistake of the system file.
//!
//! The experiment is a *control*: another run without faults. If the command works there, the system is to blame.

use harness::{
    Plan,
    plan::{Nanos, Step, When},
    result::{Notes, RunResult},
    verdict::{Class, Verdict},
};

use crate::{
    run::{core::Doubt, parts::servers::ADMIN_WORKS},
    spec::{
        Installed, knobs,
        steps::{Action, Kind, Target},
    },
};

/// The seeds with which an admin table may show that it works. A race may let it fail without any fault.
const SEEDS: u64 = 3;

/// The time with operations in the control of an admin table. The question for its role may take five seconds.
const TIME: Nanos = Nanos::secs(6);

/// Returns the outcome of a plan whose run has failed in a command that has never worked. `doubt` says which control
/// decides. `run` runs a control, and returns a `Doubt` too if that control fails in such a command.
pub fn decide(
    plan: &Plan<Installed>,
    (result, doubt): (RunResult, Doubt),
    run: impl Fn(&Plan<Installed>) -> (RunResult, Option<Doubt>),
) -> RunResult {
    let (check, controls) = match &doubt.table {
        Some(table) => (ADMIN_WORKS, (0..SEEDS).map(|number| alone(plan, table, number)).collect()),
        None => ("client-works", vec![without_faults(plan)]),
    };
    let mut first = None;
    for control in controls {
        match if control == *plan { (result.clone(), Some(doubt.clone())) } else { run(&control) } {
            (result, Some(again)) if again.table == doubt.table => drop(first.get_or_insert((result, again.mistake))),
            (control, _) if control.verdict.class.is_void() => {}
            _ => return result,
        }
    }
    let Some((mut control, mistake)) = first else { return result };
    let verdict = Verdict::new(
        Class::Harness,
        check,
        mistake,
        control.stats.steps,
        control.stats.simulated_ns,
        control.trace_hash,
    );
    control.set_verdict(verdict);
    control.state = None;
    control.notes = Notes::default();
    control.timeline.clear();
    control
}

/// Returns the control for an admin table: a plan in which only that table runs, right after the first start.
fn alone(plan: &Plan<Installed>, (name, node): &(String, Option<String>), number: u64) -> Plan<Installed> {
    let action = Action::Admin { name: name.clone(), node: node.as_ref().map(Target::new) };
    let steps = vec![Step { when: When::At(Nanos::ZERO), action }];
    let mut knobs = plan.default_knobs();
    knobs.set(knobs::TIME, TIME);
    Plan { seed: plan.seed.wrapping_add(number), steps, knobs, trigger: vec!["admin-ended".to_owned()], ..plan.clone() }
}

/// Returns a copy of a plan without its faults. Admin steps, upgrades and waits stay, and a `mark` keeps the place of a
/// step that they follow.
pub fn without_faults(plan: &Plan<Installed>) -> Plan<Installed> {
    let kept = [Kind::Admin, Kind::Upgrade, Kind::Check, Kind::Work, Kind::Idle];
    let is_kept = |step: &Step<Action>| kept.contains(&step.action.sort()) || step.action.sort().is_of_state();
    let mut plan = Plan { trigger: Vec::new(), recorded: None, ..plan.clone() };
    if plan.setup.lone_test().is_some() {
        plan.knobs = plan.default_knobs();
    }
    for knob in knobs::USAGES.iter().filter(|knob| knob.is_fault) {
        plan.knobs.reset(knob.name);
    }
    plan.steps.truncate(plan.steps.iter().rposition(is_kept).map_or(0, |last| last + 1));
    plan.steps
        .iter_mut()
        .filter(|step| !is_kept(step) && step.action.sort() != Kind::Await)
        .for_each(|step| step.action = Action::Mark {});
    plan
}
