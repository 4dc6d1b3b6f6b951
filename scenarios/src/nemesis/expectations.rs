//! Fails a run if the cluster does not do what a step of the plan expects by its deadline.
//!
//! An expectation whose step never begins has checked nothing, so its run does not count as passed.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use harness::{check::Violation, plan::Action as _, recorder::Stamp, run::Failure, verdict::Class};
use parking_lot::Mutex;

use crate::{
    cluster::Cluster,
    plan::{Action, On, When},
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

    /// Watches the steps that wait for an expected fact. Call it after the steps have begun.
    pub(crate) fn watch(&self) {
        for (position, step) in self.cluster.plan().steps.iter().enumerate() {
            if let (Action::Expect {}, When::On(on)) = (&step.action, &step.when) {
                self.cluster.sim().spawn(self.clone().wait_for(position, on.clone()));
            }
        }
    }

    async fn wait_for(self, position: usize, on: On) {
        let (sim, recorder) = (self.cluster.sim(), self.cluster.recorder());
        let until_ns = loop {
            match recorder.step_waits_until(position) {
                Some(until_ns) => break until_ns,
                None => sim.sleep(POLL).await,
            }
        };
        sim.sleep(Duration::from_nanos((until_ns + 1).saturating_sub(sim.true_ns()))).await;
        if self.open.lock().contains(&position) {
            let reporter =
                on.node.map_or_else(|| "no process reported".to_owned(), |node| format!("{node} did not report"));
            let number = if on.nth > 1 { format!(" {} times", on.nth) } else { String::new() };
            let fields = if on.fields.is_empty() { "" } else { " with these fields" };
            self.missed(position, &format!("{reporter} `{}`{fields}{number} within {}", on.fact, on.within));
        }
    }

    pub(super) fn met(&self, position: usize) {
        self.open.lock().remove(&position);
    }

    /// Ends the run with a violation.
    pub(super) fn missed(&self, position: usize, why: &str) {
        let kind = self.cluster.plan().steps[position].action.kind();
        let violation = Violation::new("missed", format!("step {}: {why}", position + 1)).at(kind);
        let violation = Violation { check: CHECK.to_owned(), class: Class::Liveness, ..*violation };
        self.cluster.recorder().violate(violation, self.now());
    }

    /// At the end of a run, makes it unarmed if the step of an expectation never began.
    pub(crate) fn all_checked(&self) -> Result<(), Failure> {
        let Some(position) = self.open.lock().first().copied() else { return Ok(()) };
        // A violation at the end of the run comes first.
        self.cluster.recorder().finish(self.now());
        let detail = format!("the expectation of step {} was not checked, because the step never began", position + 1);
        Err(Failure { class: Class::Unarmed, check: CHECK, detail })
    }

    fn now(&self) -> Stamp {
        let now = self.cluster.sim().stamp_now();
        Stamp { step: now.step, time_ns: now.true_ns }
    }
}
