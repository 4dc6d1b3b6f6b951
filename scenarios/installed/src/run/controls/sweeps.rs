//! Decides by a control whether a state that has failed in a sweep shows a bug.
//!
//! Runs repeat exactly, so the same plan with an ordinary power loss at the time of that state has the same disks. Its
//! run takes the place of the sweep. So a sweep adds no rule of its own, and its failures have the usual fingerprints.

use harness::{
    Plan,
    evidence::Row,
    plan::{Nanos, Step, When},
    result::RunResult,
};

use crate::spec::{
    Installed,
    steps::{Action, Kind, Target},
    terms::Gap,
};

pub use crate::run::parts::sweep::Moment;

/// The name under which runs count the states of their sweeps.
pub const STATES: &str = "sweep-states";

impl Moment {
    /// The plan with this power loss in the place of its sweeps. The other steps keep their numbers.
    pub fn ordinary(&self, plan: &Plan<Installed>) -> Plan<Installed> {
        let mut plan = Plan { trigger: Vec::new(), ..plan.clone() };
        let sweeps = plan.steps.iter_mut().filter(|step| step.action.sort() == Kind::Sweep);
        sweeps.for_each(|step| step.action = Action::Mark {});
        let end = |name: &String| match (Target::new(name), self.only.as_ref().is_none_or(|only| only == name)) {
            (node, true) => Action::PowerLoss { node, down: Nanos::secs(1), disk: None, draw: self.draw },
            (node, false) => Action::Kill { node, down: Nanos::millis(500) },
        };
        // Later writes would hide a lost one.
        let actions = self.members.iter().map(end).chain([Action::Finish {}]);
        plan.steps.extend(actions.map(|action| Step { when: When::At(Nanos(self.at_ns)), action }));
        plan
    }
}

/// The outcome of a plan whose sweep has failed at the power loss `suspect`. `run` runs the control for a power loss.
pub fn decide(suspect: &Moment, run: impl Fn(&Moment) -> RunResult) -> RunResult {
    // If a timer has woken the thread at this very time, a step comes before its operation.
    let later = Moment { at_ns: suspect.at_ns + 1, ..suspect.clone() };
    let first = run(suspect);
    let (moment, mut result) =
        if first.verdict.class.is_violation() { (suspect, first) } else { (&later, run(&later)) };
    if result.verdict.class.is_violation() {
        let whom = moment.only.as_deref().unwrap_or("every machine");
        let at = Nanos(moment.at_ns);
        result.add_clause(&format!("the sweep has found this with a power loss of {whom} at {at}"));
    } else {
        result.stats.idle_steps.clear();
        result.evidence.set(Row::Gap(Gap::UnfinishedSweep.into()), 1);
    }
    result
}
