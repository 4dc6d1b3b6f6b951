//! Cuts a failing plan down to one suspected fault, and builds the variants that test whether that fault matters.

use std::collections::BTreeSet;

use harness::{
    Plan,
    plan::{Nanos, On, Step, When},
    shrink::without_step,
};
use machine::disk::DiskModel;

use super::faults::InjectedFaults;
use crate::spec::{
    Installed, knobs,
    steps::{Action, StepKind},
};

/// The time by which a crash is postponed so that it misses the file operation that it interrupted. It is not round,
/// so that the crash does not hit the next repetition of periodic work.
const CRASH_POSTPONEMENT: Nanos = Nanos::millis(73);

/// The longest wait before a revealing restart, after the suspected fault has ended.
const REVEAL_DELAY_MAX: Nanos = Nanos::secs(2);

/// The number of writes before the fault of a bare cut, and the time that they may take.
const BARE_WRITES: u64 = 4;
const BARE_WORK_TIME: Nanos = Nanos::secs(15);

/// The time that a server gets to write out its own buffers, so that a power loss takes away only unsynced data.
const BARE_IDLE_TIME: Nanos = Nanos::millis(200);

/// The time for which a bare cut continues after its check.
const BARE_REST: Nanos = Nanos::millis(100);

/// Returns the extents to try, the cheapest first, each with the `revealing` fault if that cut should include it.
pub fn attempts(revealing: Option<usize>) -> [(Extent, Option<usize>); 4] {
    [(Extent::Bare, None), (Extent::Bare, revealing), (Extent::Alone, revealing), (Extent::Prefix, revealing)]
}

/// How much of the time before the suspected fault a cut keeps.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// In a plan with rounds, only some writes, the step that leads to the fault, the fault, and a check. In other
    /// plans, the same as `Alone`.
    Bare,
    /// Only the fault, or its round (the steps between two `check` steps).
    Alone,
    /// Every earlier step, so that the fault does exactly the same damage.
    Prefix,
}

/// A plan that has no fault after the suspected one, except for a restart that reveals its damage.
pub struct Cut {
    pub plan: Plan<Installed>,
    /// The positions in `plan` of the suspected fault's steps, each with its action aimed at the machine that it hit.
    pub suspects: Vec<(usize, Action)>,
}

impl Cut {
    /// Cuts `plan` down to the fault with this `index`, followed by the fault `revealing`.
    pub fn new(
        plan: &Plan<Installed>,
        faults: &InjectedFaults<'_>,
        index: usize,
        extent: Extent,
        revealing: Option<usize>,
    ) -> Self {
        let positions: Vec<usize> = faults.steps(index).map(|timing| timing.position).collect();
        let kinds = || plan.steps.iter().map(|step| step.action.step_kind());
        let has_rounds = kinds().any(|kind| kind == StepKind::Check || kind.is_state_step());
        let can_be_bare =
            has_rounds && kinds().any(|kind| kind == StepKind::Work) && !kinds().any(StepKind::is_state_step);
        let (cut_plan, cut_positions) = if extent == Extent::Bare && can_be_bare {
            bare_round(plan, faults, &positions)
        } else if extent != Extent::Prefix && !has_rounds {
            let alone = faults.plan_with_only(index..=index);
            let is_fault = |position: &usize| !alone.steps[*position].action.step_kind().is_passive();
            let cut_positions = (0..alone.steps.len()).filter(is_fault).collect();
            (alone, cut_positions)
        } else {
            keep_rounds(plan, &faults.plan_disabling_from(index + 1), &positions, extent)
        };

        let actions = positions.iter().map(|position| faults.resolved_action(*position));
        let suspects = cut_positions.into_iter().zip(actions).collect();
        let mut cut = Self { plan: Plan { recorded: None, trigger: Vec::new(), ..cut_plan }, suspects };
        if let Some(revealing) = revealing {
            let time_ns = |index| faults.steps(index).next().map_or(0, |timing| timing.at_ns);
            let duration_ns = cut.suspects[0].1.fault_duration_mut().map_or(0, |duration| duration.0);
            let gap_ns = time_ns(revealing).saturating_sub(time_ns(index));
            let wait = Nanos(gap_ns.min(duration_ns.saturating_add(REVEAL_DELAY_MAX.0)));
            let step = cut.plan.steps.len() as u64;
            for timing in faults.steps(revealing) {
                let action = faults.resolved_action(timing.position);
                cut.plan.steps.push(Step { when: When::After { step, wait }, action });
            }
        }
        cut
    }

    /// Returns the cut with `mark` steps, which do nothing, in place of the suspected fault.
    pub fn without_suspect(&self) -> Plan<Installed> {
        let mut plan = self.plan.clone();
        for (position, _) in &self.suspects {
            plan.steps[*position].action = Action::Mark {};
        }
        plan
    }

    /// Returns the cut with the suspected fault a little later.
    pub fn postponed(&self) -> Plan<Installed> {
        let mut plan = self.without_suspect();
        for (position, action) in &self.suspects {
            let when = When::After { step: *position as u64 + 1, wait: CRASH_POSTPONEMENT };
            plan.steps.push(Step { when, action: action.clone() });
        }
        plan
    }

    /// Returns the cut with another disk model for the suspected power loss.
    pub fn with_disk_model(&self, model: DiskModel) -> Plan<Installed> {
        let mut plan = self.plan.clone();
        for (position, _) in &self.suspects {
            if let Action::PowerLoss { disk, .. } = &mut plan.steps[*position].action {
                *disk = Some(model);
            }
        }
        plan
    }

    /// Whether the cut has a fault besides the suspected one. Admin commands and upgrades do not count.
    pub fn has_other_faults(&self) -> bool {
        !self.other_faults().is_empty()
    }

    /// Returns the kinds of faults that the cut has besides the suspected one.
    pub fn other_faults(&self) -> BTreeSet<&'static str> {
        let is_fault = |kind: StepKind| !kind.is_passive() && !matches!(kind, StepKind::Admin | StepKind::Upgrade);
        let kinds = self.without_suspect().steps.into_iter().map(|step| step.action.step_kind());
        kinds.filter(|kind| is_fault(*kind)).map(StepKind::as_str).collect()
    }
}

/// Returns the plan of an [`Extent::Bare`] cut, and the positions of the `suspects` in it.
fn bare_round(
    plan: &Plan<Installed>,
    faults: &InjectedFaults<'_>,
    suspects: &[usize],
) -> (Plan<Installed>, Vec<usize>) {
    let kind = |position: usize| plan.steps[position].action.step_kind();
    let after = |step: usize| When::After { step: step as u64, wait: Nanos::ZERO };
    let work = |writes| Action::Work { writes, lasting: BARE_WORK_TIME };
    let first = suspects[0];
    let event = if let When::On(on) = &plan.steps[first].when { Some(on) } else { None };

    // The step that leads to the fault is the one whose event it waits for, or else the round's last command.
    let awaited = event.and_then(|on| on.after).map(|number| number as usize - 1);
    let mut earlier = (0..first).rev().take_while(|position| kind(*position) != StepKind::Check);
    let command = earlier.find(|position| matches!(kind(*position), StepKind::Admin | StepKind::Upgrade));
    let leading = awaited.filter(|position| !kind(*position).is_passive()).or(command);

    let mut steps = vec![Step { when: When::At(Nanos::ZERO), action: work(BARE_WRITES) }];
    if let Some(leading) = leading {
        steps.push(Step { when: after(steps.len()), action: faults.resolved_action(leading) });
        if event.is_none() {
            steps.push(Step { when: after(steps.len()), action: work(0) });
        }
    }
    if leading.is_none() && event.is_none() && kind(first) == StepKind::PowerLoss {
        steps.push(Step { when: after(steps.len()), action: Action::Idle { lasting: BARE_IDLE_TIME } });
    }
    let start = steps.len();
    for position in suspects {
        let when = match event {
            Some(on) if *position == first => When::On(On { after: Some(start as u64), ..on.clone() }),
            _ => after(steps.len()),
        };
        steps.push(Step { when, action: faults.resolved_action(*position) });
    }
    steps.push(Step { when: after(start), action: work(0) });
    if let Some(check) = plan.steps.iter().find(|step| step.action.step_kind() == StepKind::Check) {
        steps.push(Step { when: after(steps.len()), action: check.action.clone() });
    }

    let mut bare = Plan { steps, ..plan.clone() };
    bare.knobs.set(knobs::REST, BARE_REST);
    for knob in knobs::USAGES.iter().filter(|knob| knob.is_fault) {
        bare.knobs.reset(knob.name);
    }
    (bare, (start..start + suspects.len()).collect())
}

/// Returns the rounds of `plan` up to that of the `suspects`, without the faults that `disabled` lacks, and the new
/// positions of the suspects.
fn keep_rounds(
    plan: &Plan<Installed>,
    disabled: &Plan<Installed>,
    suspects: &[usize],
    extent: Extent,
) -> (Plan<Installed>, Vec<usize>) {
    let kind = |position: usize| plan.steps[position].action.step_kind();
    let first = suspects.iter().copied().min().unwrap_or(0);
    let last = suspects.iter().copied().max().unwrap_or(0);
    let earlier_check = (0..first).rfind(|position| kind(*position) == StepKind::Check);
    let start = earlier_check.filter(|_| extent != Extent::Prefix).map_or(0, |check| check + 1);
    let ends_round = |position: &usize| matches!(kind(*position), StepKind::Check | StepKind::CompareState);
    let end = (last..plan.steps.len()).find(ends_round).map_or(plan.steps.len(), |check| check + 1);

    let is_kept = |position: usize| {
        let is_disabled = disabled.steps[position].action != plan.steps[position].action;
        (start..end).contains(&position) && !(is_disabled && position > last)
    };
    let mut cut = disabled.clone();
    for position in (0..plan.steps.len()).rev().filter(|position| !is_kept(*position)) {
        cut = without_step(&cut, position);
    }
    (cut, suspects.iter().map(|suspect| (0..*suspect).filter(|position| is_kept(*position)).count()).collect())
}
