//! Fails a run if the cluster does not meet a step's expectation, such as `expect` or `forbid`, within its time limit.
//!
//! If such a step never begins, it has checked nothing, so the run does not count as a pass.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use harness::{
    check::Violation,
    plan::Action as _,
    recorder::{IdleStep, Stamp},
    run::Failure,
    verdict::Class,
};
use parking_lot::Mutex;

use crate::{
    cluster::Cluster,
    plan::{Action, FactValue, When},
};

/// The name that reports show in place of a checker.
const CHECK: &str = "expectations-met";

/// The pause between two looks at a step that waits for an expected fact.
const POLL: Duration = Duration::from_millis(1);

/// The expectations of a plan.
#[derive(Clone)]
pub(crate) struct Expectations {
    cluster: Arc<Cluster>,
    /// The positions of those that have not been met yet.
    open: Arc<Mutex<BTreeSet<usize>>>,
}

impl Expectations {
    pub(super) fn new(cluster: Arc<Cluster>) -> Self {
        let steps = cluster.plan().steps.iter().enumerate();
        let open = steps.filter(|(_, step)| step.action.is_expectation()).map(|(position, _)| position).collect();
        Self { cluster, open: Arc::new(Mutex::new(open)) }
    }

    /// Watches the steps `expect` and `forbid`. Call it after the steps have begun.
    pub(crate) fn watch(&self) {
        for (position, step) in self.cluster.plan().steps.iter().enumerate() {
            if matches!(step.action, Action::Expect {} | Action::Forbid {}) {
                self.cluster.recorder().step_is_command(position);
                self.cluster.sim().spawn(self.clone().wait_out(position));
            }
        }
    }

    async fn wait_out(self, position: usize) {
        let (sim, recorder) = (self.cluster.sim(), self.cluster.recorder());
        let until_ns = loop {
            match recorder.step_waits_until(position) {
                Some(until_ns) => break until_ns,
                None => sim.sleep(POLL).await,
            }
        };
        sim.sleep(Duration::from_nanos((until_ns + 1).saturating_sub(sim.true_ns()))).await;
        if self.open.lock().contains(&position) {
            self.decide(position, false);
        }
    }

    /// Decides a step `expect` or `forbid`, because its fact has come or its time is up.
    pub(super) fn decide(&self, position: usize, has_come: bool) {
        let step = &self.cluster.plan().steps[position];
        let When::On(on) = &step.when else { unreachable!("the parser requires `on`") };
        match (&step.action, has_come) {
            (Action::Expect {}, true) => return self.met(position),
            // The step stays open, because it could never have failed.
            (Action::Forbid {}, false) if self.cluster.plan().awaits_impossible_value(position) => return,
            (Action::Forbid {}, false) => {
                self.cluster.recorder().step_confirmed_absence(position);
                return self.met(position);
            }
            _ => {}
        }
        let verb = match (&on.node, has_come) {
            (Some(node), true) => format!("{node} reported"),
            (Some(node), false) => format!("{node} did not report"),
            (None, true) => "a process reported".to_owned(),
            (None, false) => "no process reported".to_owned(),
        };
        let field = |(name, value): (&String, &FactValue)| match value {
            FactValue::Number(number) => format!(", {name} = {number}"),
            FactValue::Text(text) => format!(", {name} = {text:?}"),
            FactValue::Flag(flag) => format!(", {name} = {flag}"),
        };
        let fields: String = on.fields.iter().map(field).collect();
        let number = if on.nth > 1 { format!(" {} times", on.nth) } else { String::new() };
        self.missed(position, &format!("{verb} `{}{fields}`{number} within {}", on.fact, on.within));
    }

    pub(super) fn met(&self, position: usize) {
        self.open.lock().remove(&position);
    }

    /// Ends the run with a violation. It names the steps that did nothing, because they are often the reason.
    pub(super) fn missed(&self, position: usize, why: &str) {
        let kind = self.cluster.plan().steps[position].action.kind();
        let mut detail = format!("step {}: {why}", position + 1);
        for IdleStep { step, kind, why } in self.cluster.recorder().ineffective_steps() {
            detail += &format!("; step {step} (`{kind}`) did nothing: {why}");
        }
        let violation = Violation::new("missed", detail).at(kind);
        let violation = Violation { check: CHECK.to_owned(), class: Class::Liveness, ..*violation };
        self.cluster.recorder().report_violation(violation, self.now());
    }

    /// At the end of a run, makes it unarmed if the step of an expectation never began.
    pub(crate) fn all_checked(&self) -> Result<(), Failure> {
        let Some(position) = self.open.lock().first().copied() else { return Ok(()) };
        // A violation at the end of the run comes first.
        self.cluster.recorder().finish(self.now());
        let why = match self.cluster.plan().awaits_impossible_value(position) {
            true => "it names a value that its fact can never have",
            false => "the step never began",
        };
        let detail = format!("the expectation of step {} was not checked, because {why}", position + 1);
        Err(Failure { class: Class::Unarmed, check: CHECK, detail })
    }

    fn now(&self) -> Stamp {
        let now = self.cluster.sim().stamp_now();
        Stamp { step: now.step, time_ns: now.true_ns }
    }
}
