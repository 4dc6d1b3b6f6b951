//! The faults of a failing run in the order in which they took effect, and plans that have only some of them.

use harness::{
    Plan,
    plan::{Nanos, On, Step, When},
    result::RunResult,
    shrink::without_step,
};

use crate::{
    run::used::{Notes, Timing},
    spec::{
        Installed, knobs,
        steps::{Action, Kind},
    },
};

/// The time for which a plan with a few faults goes on after them.
const REST: Nanos = Nanos::secs(1);

/// The faults and admin steps before the failure of a run. Those that took effect at one time count as one.
pub struct Faults<'p> {
    plan: &'p Plan<Installed>,
    notes: Notes,
    /// For each fault, the places of its steps in `notes.timings`.
    groups: Vec<Vec<usize>>,
    /// The numbers of the faults that may have caused the failure, the most likely first.
    pub suspects: Vec<usize>,
}

impl<'p> Faults<'p> {
    pub fn of(plan: &'p Plan<Installed>, result: &RunResult) -> Self {
        let notes = Notes::of(result);
        let timings = &notes.timings;
        let failed_ns = result.verdict.time_ns.saturating_sub(result.stats.began_ns);
        let is_fault =
            |timing: &Timing| plan.steps.get(timing.position).is_some_and(|step| !step.action.sort().is_passive());
        let places =
            Vec::from_iter((0..timings.len()).filter(|at| is_fault(&timings[*at]) && timings[*at].at_ns <= failed_ns));
        let groups =
            Vec::from_iter(places.chunk_by(|one, next| timings[*one].at_ns == timings[*next].at_ns).map(<[_]>::to_vec));
        let number_of =
            |position: usize| groups.iter().position(|group| group.iter().any(|at| timings[*at].position == position));
        let of_story = result.story.iter().flat_map(|story| story.suspects.iter().copied());
        let of_failure = result.about().and_then(|about| about.step).map(|step| step - 1);
        let mut suspects = Vec::new();
        for number in of_story.chain(of_failure).filter_map(number_of).chain((0..groups.len()).rev()) {
            suspects.extend((!suspects.contains(&number)).then_some(number));
        }
        Self { plan, notes, groups, suspects }
    }

    pub fn count(&self) -> usize {
        self.groups.len()
    }

    /// The steps of the fault with this number, counted from 0.
    pub fn steps(&self, number: usize) -> impl Iterator<Item = &Timing> {
        self.groups[number].iter().map(|at| &self.notes.timings[*at])
    }

    /// Returns the action of a step, with the name of the machine that it has hit.
    pub fn action(&self, position: usize) -> Action {
        let action = &self.plan.steps[position].action;
        let node = self.notes.targets.get(&position).and_then(|node| self.plan.setup.nodes.get(*node));
        node.map_or_else(|| action.clone(), |node| action.aimed_at(&node.name))
    }

    /// Returns the positions of the steps from the fault with the number `count` on, and of those that never began.
    fn later(&self, count: usize) -> Vec<usize> {
        let timings = &self.notes.timings;
        let (before, after) = timings.split_at(self.groups.get(count).map_or(timings.len(), |group| group[0]));
        let last = before.iter().map(|timing| timing.position).max();
        let is_among = |all: &[Timing], position: usize| all.iter().any(|timing| timing.position == position);
        (0..self.plan.steps.len()).filter(|at| is_among(after, *at) || Some(*at) > last).collect()
    }

    /// Returns the plan in which only the first `count` faults happen. Its run is the same until the next one.
    pub fn first(&self, count: usize) -> Plan<Installed> {
        let mut plan = Plan { trigger: Vec::new(), recorded: None, ..self.plan.clone() };
        for position in self.later(count) {
            let action = &mut plan.steps[position].action;
            if !action.sort().is_passive() {
                *action = Action::Mark {};
            }
        }
        plan
    }

    /// Returns the plan without any step from the fault with the number `count` on.
    pub fn cut_before(&self, count: usize) -> Plan<Installed> {
        let plan = Plan { trigger: Vec::new(), ..self.plan.clone() };
        self.later(count).into_iter().rev().fold(plan, |plan, position| without_step(&plan, position))
    }

    /// Returns a plan that has only these faults, as they happened, and that ends soon after them.
    pub fn only(&self, numbers: impl Iterator<Item = usize>) -> Plan<Installed> {
        let mut plan = Plan { trigger: Vec::new(), steps: Vec::new(), ..self.plan.clone() };
        let mut last: Option<&Timing> = None;
        for timing in numbers.flat_map(|number| self.steps(number)) {
            let when = match self.event(timing.position) {
                Some(on) => self.waiting(on, last, &mut plan.steps),
                None => following(last, timing.at_ns, plan.steps.len()),
            };
            plan.steps.push(Step { when, action: self.as_it_lasted(timing) });
            last = Some(timing);
        }
        plan.knobs.set(knobs::REST, REST.min(plan.knobs.get(knobs::REST)));
        plan
    }

    /// Returns the event at which a step has taken effect, if it has waited for one.
    fn event(&self, position: usize) -> Option<&'p On> {
        match &self.plan.steps[position].when {
            When::On(on) => Some(on),
            When::After { step, wait: Nanos::ZERO } => {
                let earlier = *step as usize - 1;
                let has_come =
                    self.plan.steps[earlier].action.sort() == Kind::Await && self.notes.effective.contains(&earlier);
                has_come.then(|| self.event(earlier)).flatten()
            }
            When::At(_) | When::After { .. } => None,
        }
    }

    /// Returns the condition of a step that waits for an event from the same time on as before. It may add a `mark`.
    fn waiting(&self, on: &On, last: Option<&Timing>, steps: &mut Vec<Step<Action>>) -> When {
        let earlier = on.after.and_then(|step| self.notes.timings.iter().find(|it| it.position == step as usize - 1));
        let Some(since_ns) = earlier.map(|timing| timing.at_ns).filter(|at_ns| *at_ns > 0) else {
            return When::On(On { after: None, ..on.clone() });
        };
        if last.is_none_or(|last| last.at_ns != since_ns) {
            steps.push(Step { when: following(last, since_ns, steps.len()), action: Action::Mark {} });
        }
        When::On(On { after: Some(steps.len() as u64), ..on.clone() })
    }

    /// Returns the action of a step with the time for which it has lasted, since a step `heal` may have ended it.
    fn as_it_lasted(&self, timing: &Timing) -> Action {
        let ends_it = |later: &&Timing| match &self.plan.steps[later.position].action {
            Action::Heal { node: None } => true,
            Action::Heal { .. } => self.notes.targets.get(&later.position) == self.notes.targets.get(&timing.position),
            _ => false,
        };
        let heal = self.notes.timings.iter().skip_while(|other| other.position != timing.position).find(ends_it);
        let mut action = self.action(timing.position);
        if let Some((lasting, heal)) = action.lasting_mut().zip(heal) {
            *lasting = Nanos(heal.at_ns - timing.at_ns).max(Nanos::millis(1)).min(*lasting);
        }
        action
    }
}

/// Returns the condition for a step at a time. It follows `last`, which is the step with the number `number`.
fn following(last: Option<&Timing>, at_ns: u64, number: usize) -> When {
    match last.and_then(|last| at_ns.checked_sub(last.at_ns)) {
        Some(wait_ns) => When::After { step: number as u64, wait: Nanos(wait_ns) },
        None => When::At(Nanos(at_ns)),
    }
}
