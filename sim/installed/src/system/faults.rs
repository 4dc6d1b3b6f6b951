//! Lists the faults that a failing run injected, and builds plans that keep only some of them.
//!
//! A plan's steps do not say what actually happened: a step may wait for an event that never occurs, or aim at a role
//! such as `leader` instead of a machine. So this module works from the [`RunNotes`] that the run recorded.
//! `explain/culprit` and `shrink/suspects` use it.

use harness::{
    Outcome, Plan,
    plan::{Nanos, On, Step, When},
    shrink::without_step,
};

use crate::{
    run::used::{RunNotes, StepTiming},
    spec::{
        Installed, knobs,
        steps::{Action, StepKind},
    },
};

/// The longest time that a plan reduced to a few faults keeps running after them, before its final checks.
const TIME_AFTER_FAULTS: Nanos = Nanos::secs(1);

/// The faults and admin steps that took effect before a run's failure, in chronological order.
///
/// Steps that took effect at the same instant, such as kills of several machines, count as one fault. A fault is
/// identified by its zero-based *index*, and a step by its zero-based *position* in the plan.
pub struct InjectedFaults<'p> {
    plan: &'p Plan<Installed>,
    /// The failing run's record of which steps took effect, when, and on which machine.
    notes: RunNotes,
    /// For each fault, the indices of its steps in `notes.timings`.
    groups: Vec<Vec<usize>>,
    /// The indices of all faults, ordered by how likely each is to have caused the failure, most likely first.
    pub suspects: Vec<usize>,
    /// The index of the fault that probably did the damage, if the run has direct evidence for one.
    pub damaging: Option<usize>,
}

impl<'p> InjectedFaults<'p> {
    /// Collects and ranks the faults of the failing run of `plan` that produced `result`.
    pub fn new(plan: &'p Plan<Installed>, result: &Outcome) -> Self {
        let notes = RunNotes::from_result(result);
        let timings = &notes.timings;
        let failed_ns = result.verdict.time_ns.saturating_sub(result.stats.began_ns);
        let is_earlier_fault = |timing: &StepTiming| {
            let is_fault = plan.steps.get(timing.position).is_some_and(|step| !step.action.step_kind().is_passive());
            is_fault && timing.at_ns <= failed_ns
        };
        let fault_timings: Vec<usize> = (0..timings.len()).filter(|index| is_earlier_fault(&timings[*index])).collect();
        let groups: Vec<Vec<usize>> = fault_timings
            .chunk_by(|one, next| timings[*one].at_ns == timings[*next].at_ns)
            .map(<[usize]>::to_vec)
            .collect();

        // Rank first the steps that happened close to the item that is wrong (the story's suspects), then the step that
        // the failure itself names, and then all other faults, latest first.
        let story_suspects = result.story.iter().flat_map(|story| story.suspects.iter().copied());
        let failing_step = result.failure_details().and_then(|about| about.step).map(|number| number - 1);
        let fault_of_step = |position: usize| {
            groups.iter().position(|group| group.iter().any(|index| timings[*index].position == position))
        };
        let mut suspects = Vec::new();
        for index in story_suspects.chain(failing_step).filter_map(fault_of_step).chain((0..groups.len()).rev()) {
            if !suspects.contains(&index) {
                suspects.push(index);
            }
        }
        let damaging = result.story.as_ref().and_then(|story| story.damaging_step).and_then(fault_of_step);
        Self { plan, notes, groups, suspects, damaging }
    }

    /// Returns the number of faults. Simultaneous steps count as one.
    pub fn count(&self) -> usize {
        self.groups.len()
    }

    /// Returns the index of the fault to which the step at `position` belongs.
    pub fn index_of(&self, position: usize) -> Option<usize> {
        (0..self.count()).find(|index| self.steps(*index).any(|timing| timing.position == position))
    }

    /// Returns the plan position and the time of each step that belongs to the fault with this index.
    pub fn steps(&self, index: usize) -> impl Iterator<Item = &StepTiming> {
        self.groups[index].iter().map(|timing_index| &self.notes.timings[*timing_index])
    }

    /// Returns the action of the step at `position`, with a target such as `leader` replaced by the name of the machine
    /// that the step actually hit.
    pub fn resolved_action(&self, position: usize) -> Action {
        let action = &self.plan.steps[position].action;
        match self.machine(position) {
            Some(name) => action.aimed_at(name),
            None => action.clone(),
        }
    }

    /// Returns the report line with the time, the number and the resolved action of a step.
    pub fn describe(&self, timing: &StepTiming) -> String {
        let millis = timing.at_ns / 1_000_000;
        let action = self.resolved_action(timing.position).in_words();
        format!("{:>4}.{:03}s  step {}: {action}", millis / 1000, millis % 1000, timing.position + 1)
    }

    /// Returns the name of the machine that the step at `position` hit.
    pub fn machine(&self, position: usize) -> Option<&str> {
        let node = self.plan.setup.nodes.get(*self.notes.targets.get(&position)?)?;
        Some(&node.name)
    }

    /// Returns the plan positions of the steps that come after the first `count` faults. A step counts if it took
    /// effect with the next fault or later. It also counts if the plan lists it after every step that took effect
    /// before that fault.
    fn positions_from(&self, count: usize) -> Vec<usize> {
        let timings = &self.notes.timings;
        let split = self.groups.get(count).map_or(timings.len(), |group| group[0]);
        let (earlier, later) = timings.split_at(split);
        let last_earlier = earlier.iter().map(|timing| timing.position).max();

        let is_later = |position: &usize| {
            later.iter().any(|timing| timing.position == *position) || last_earlier.is_none_or(|last| *position > last)
        };
        (0..self.plan.steps.len()).filter(is_later).collect()
    }

    /// Returns a copy of the plan in which only the first `count` faults are injected. The later ones become `mark`
    /// steps, which do nothing, so the run is identical to the failing one up to the first disabled fault.
    pub fn plan_disabling_from(&self, count: usize) -> Plan<Installed> {
        let mut plan = Plan { trigger: Vec::new(), recorded: None, ..self.plan.clone() };
        for position in self.positions_from(count) {
            let action = &mut plan.steps[position].action;
            if !action.step_kind().is_passive() {
                *action = Action::Mark {};
            }
        }
        plan
    }

    /// Returns a copy of the plan that stops just before the fault with index `count`. All later steps are removed,
    /// including those that are not faults.
    pub fn plan_truncated_to(&self, count: usize) -> Plan<Installed> {
        let mut plan = Plan { trigger: Vec::new(), ..self.plan.clone() };
        for position in self.positions_from(count).into_iter().rev() {
            plan = without_step(&plan, position);
        }
        plan
    }

    /// Returns a plan with only the faults at these ascending `indices`, which ends soon after them. Each fault hits
    /// the same machine, at the same time or event, and for the same duration as in the failing run.
    pub fn plan_with_only(&self, indices: impl Iterator<Item = usize>) -> Plan<Installed> {
        let mut plan = Plan { trigger: Vec::new(), steps: Vec::new(), ..self.plan.clone() };
        let mut previous: Option<&StepTiming> = None;
        for timing in indices.flat_map(|index| self.steps(index)) {
            let when = match self.triggering_event(timing.position) {
                Some(on) => self.schedule_on_event(on, previous, &mut plan.steps),
                None => schedule_at(timing.at_ns, previous, plan.steps.len()),
            };
            plan.steps.push(Step { when, action: self.action_with_actual_duration(timing) });
            previous = Some(timing);
        }
        plan.knobs.set(knobs::REST, TIME_AFTER_FAULTS.min(plan.knobs.get(knobs::REST)));
        plan
    }

    /// Returns the event condition that triggered the step at `position`: its own, or that of an `await` step that it
    /// immediately follows and whose event occurred. Returns `None` for a step that waited for a time.
    fn triggering_event(&self, position: usize) -> Option<&'p On> {
        match &self.plan.steps[position].when {
            When::On(on) => Some(on),
            When::After { step, wait: Nanos::ZERO } => {
                let earlier = *step as usize - 1;
                let is_await = self.plan.steps[earlier].action.step_kind() == StepKind::Await;
                if is_await && self.notes.effective.contains(&earlier) { self.triggering_event(earlier) } else { None }
            }
            When::At(_) | When::After { .. } => None,
        }
    }

    /// Returns the schedule for a step that waits for the event `on`, and is about to be appended to the reduced plan's
    /// `steps`.
    ///
    /// The step must start to wait at the same time as in the failing run, although its predecessor there may be gone.
    /// So this appends a `mark` step, which does nothing, at that time. No mark is needed if `previous`, the last of
    /// `steps`, took effect at that same time.
    fn schedule_on_event(&self, on: &On, previous: Option<&StepTiming>, steps: &mut Vec<Step<Action>>) -> When {
        let predecessor =
            on.after.and_then(|number| self.notes.timings.iter().find(|timing| timing.position == number as usize - 1));
        let since_ns = predecessor.map_or(0, |timing| timing.at_ns);
        if since_ns == 0 {
            return When::On(On { after: None, ..on.clone() });
        }

        if previous.is_none_or(|previous| previous.at_ns != since_ns) {
            steps.push(Step { when: schedule_at(since_ns, previous, steps.len()), action: Action::Mark {} });
        }
        When::On(On { after: Some(steps.len() as u64), ..on.clone() })
    }

    /// Returns a step's [resolved action](Self::resolved_action). If a later `heal` step ended the fault early, its
    /// duration is shortened to match, so that a reduced plan does not need the `heal`.
    fn action_with_actual_duration(&self, timing: &StepTiming) -> Action {
        let heals_this_fault = |later: &&StepTiming| match &self.plan.steps[later.position].action {
            Action::Heal { node: None } => true,
            Action::Heal { .. } => self.notes.targets.get(&later.position) == self.notes.targets.get(&timing.position),
            _ => false,
        };
        let mut later_timings = self.notes.timings.iter().skip_while(|other| other.position != timing.position);
        let heal = later_timings.find(heals_this_fault);

        let mut action = self.resolved_action(timing.position);
        if let Some(duration) = action.fault_duration_mut()
            && let Some(heal) = heal
        {
            *duration = Nanos(heal.at_ns - timing.at_ns).max(Nanos::millis(1)).min(*duration);
        }
        action
    }
}

/// Returns the schedule for a step that must take effect at `at_ns`. The time is relative to the `previous` step, whose
/// one-based number is `previous_number`. It is absolute if there is no previous step, or if that step took effect
/// later.
fn schedule_at(at_ns: u64, previous: Option<&StepTiming>, previous_number: usize) -> When {
    match previous.and_then(|previous| at_ns.checked_sub(previous.at_ns)) {
        Some(wait_ns) => When::After { step: previous_number as u64, wait: Nanos(wait_ns) },
        None => When::At(Nanos(at_ns)),
    }
}
