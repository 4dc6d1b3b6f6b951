//! A plan of any system.

use std::{any::Any, fmt, sync::Arc};

use super::AnySystem;
use crate::{
    plan::{Action as _, Plan, Recorded},
    system::{Setup as _, System},
};

/// A plan of any system. Commands change its fields as they change those of a [`Plan`].
#[derive(Clone)]
pub(crate) struct AnyPlan {
    pub system: &'static AnySystem,
    pub scenario: String,
    pub history: Option<String>,
    pub seed: u64,
    pub defects: Vec<String>,
    pub test_defects: Vec<String>,
    pub recorded: Option<Recorded>,
    pub body: Arc<Body>,
}

/// The part of a plan that only its system can change.
pub(crate) struct Body {
    /// The kind of each step.
    pub steps: Vec<&'static str>,
    /// The processes and the clients.
    pub endpoints: Vec<String>,
    /// See [`Setup::known_failures`](crate::system::Setup::known_failures).
    pub known_failures: Vec<String>,
    /// The [`Plan`]. The fields of [`AnyPlan`] override its own.
    typed: Box<dyn Any + Send + Sync>,
}

impl AnyPlan {
    /// The plan without its type. `system` must be `S`.
    pub fn new<S: System>(system: &'static AnySystem, plan: Plan<S>) -> Self {
        Self {
            system,
            scenario: plan.scenario.clone(),
            history: plan.history.clone(),
            seed: plan.seed,
            defects: plan.defects.clone(),
            test_defects: plan.test_defects.clone(),
            recorded: plan.recorded.clone(),
            body: Arc::new(Body {
                steps: plan.steps.iter().map(|step| step.action.kind()).collect(),
                endpoints: plan.setup.endpoints(),
                known_failures: plan.setup.known_failures().to_vec(),
                typed: Box::new(plan),
            }),
        }
    }

    /// The same for a plan from outside of the command line.
    pub fn of<S: System>(plan: &Plan<S>) -> Self {
        Self::new(AnySystem::of::<S>(), plan.clone())
    }

    /// The plan with its type.
    pub(super) fn typed<S: System>(&self) -> Plan<S> {
        let plan: &Plan<S> = self.body.typed.downcast_ref().expect("a system gets only its own plans");
        let Self { scenario, history, seed, defects, test_defects, recorded, .. } = self.clone();
        Plan { scenario, history, seed, defects, test_defects, recorded, ..plan.clone() }
    }
}

impl fmt::Display for AnyPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.system.typed.text(self))
    }
}
