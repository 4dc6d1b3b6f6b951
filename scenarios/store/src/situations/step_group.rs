//! Groups of related steps, and generators for the random values that most groups need, such as fault durations.

use harness::Stream;

use super::regions;
use crate::plan::{Action, CrashKeep, General, Nanos, On, PlanBuilder, When, builder::one_of};
pub use crate::sim_env::runner::random::any_duration;

/// Steps, each with the time since the beginning of the group.
pub type Steps = Vec<(Nanos, Action)>;

/// Steps that belong together.
#[derive(Clone, Debug, Default)]
pub struct StepGroup {
    pub steps: Steps,
    /// Further steps. Each list begins when a process reports a fact after the beginning of the
    /// list before it.
    pub then: Vec<(On, Steps)>,
}

impl From<Steps> for StepGroup {
    fn from(steps: Steps) -> Self {
        Self { steps, then: Vec::new() }
    }
}

impl From<Action> for StepGroup {
    fn from(action: Action) -> Self {
        one(action).into()
    }
}

impl StepGroup {
    pub fn actions(&self) -> impl Iterator<Item = &Action> {
        let then = self.then.iter().flat_map(|(_, steps)| steps);
        self.steps.iter().chain(then).map(|(_, action)| action)
    }

    pub fn actions_mut(&mut self) -> impl Iterator<Item = &mut Action> {
        let then = self.then.iter_mut().flat_map(|(_, steps)| steps);
        self.steps.iter_mut().chain(then).map(|(_, action)| action)
    }

    /// Removes the steps for which `keep` is false.
    pub fn retain(&mut self, keep: impl Fn(&Action) -> bool) {
        self.steps.retain(|(_, action)| keep(action));
        self.then.iter_mut().for_each(|(_, steps)| steps.retain(|(_, action)| keep(action)));
    }

    pub fn is_empty(&self) -> bool {
        self.actions().next().is_none()
    }
}

/// When a group begins.
#[derive(Clone, Debug)]
pub enum Start {
    /// At a time since the steps began.
    At(Nanos),
    /// Some time after a process reports a fact.
    Fact(On, Nanos),
}

/// A single step.
pub fn one(action: Action) -> Steps {
    vec![(Nanos::ZERO, action)]
}

/// The duration of a fault that ends by itself.
pub fn fault_duration(stream: &mut Stream) -> Nanos {
    Nanos::millis(stream.range(50..=4_000))
}

/// A short pause, or none.
pub fn short_pause(stream: &mut Stream) -> Nanos {
    match stream.below(4) {
        0 => Nanos::ZERO,
        1 => Nanos::millis(stream.range(1..=15)),
        2 => Nanos::millis(stream.range(10..=120)),
        _ => Nanos::millis(stream.range(100..=800)),
    }
}

/// The unsynced data that a disk keeps after a power loss.
pub fn keep(stream: &mut Stream) -> CrashKeep {
    one_of(
        stream,
        &[
            CrashKeep::Seeded,
            CrashKeep::Ext4,
            CrashKeep::Nothing,
            CrashKeep::Prefix,
            CrashKeep::Sectors,
            CrashKeep::Everything,
        ],
    )
}

/// Delays all steps.
pub fn delayed(by: Nanos, steps: Steps) -> Steps {
    steps.into_iter().map(|(wait, action)| (Nanos(wait.0 + by.0), action)).collect()
}

/// Adds the steps of all groups to the plan. Steps that others wait for, or that wait for a fact,
/// come first. The rest follows in the order of time.
pub fn place(builder: &mut PlanBuilder, groups: impl Iterator<Item = (Start, StepGroup)>) {
    let mut groups: Vec<_> = groups.collect();
    regions::aim(&builder.plan.setup, &mut groups);
    let mut timed = Vec::new();
    for (start, StepGroup { steps, then }) in groups {
        let (when, wait) = match start {
            Start::At(start) if then.is_empty() => {
                timed.extend(steps.into_iter().map(|(wait, action)| (Nanos(start.0 + wait.0), action)));
                continue;
            }
            Start::At(start) => (When::At(start), Nanos::ZERO),
            Start::Fact(on, wait) => (When::On(on), wait),
        };
        let mut last = chain(builder, when, wait, steps);
        for (on, steps) in then {
            last = chain(builder, When::On(on.after(last)), Nanos::ZERO, steps);
        }
    }
    timed.sort_by_key(|(at, _)| *at);
    for (at, action) in timed {
        builder.at(at, action);
    }
}

/// Adds steps that begin some time after `when`. Returns the number of the first step.
fn chain(builder: &mut PlanBuilder, when: When, wait: Nanos, steps: Steps) -> u64 {
    let mut steps = steps.into_iter().peekable();
    let begins_at_once = wait == Nanos::ZERO && steps.peek().is_some_and(|(wait, _)| *wait == Nanos::ZERO);
    let first = if begins_at_once { steps.next() } else { None };
    let first = builder.push(when, first.map_or(General::Note {}.into(), |(_, action)| action));
    for (later, action) in steps {
        builder.after(first, Nanos(wait.0 + later.0), action);
    }
    first
}
