//! Builds plans. All generators of the catalog and of the swarm use this builder.

use harness::{Seed, Stream};

use super::{Action, Endpoint, General, Nanos, Node, Plan, PointAction, Release, Sides, Site, Step, When};

/// A plan to which a generator adds steps.
pub struct PlanBuilder {
    pub plan: Plan,
    seed: Seed,
}

impl PlanBuilder {
    /// `seed` is the root of all random streams of the generator.
    pub fn new(plan: Plan, seed: Seed) -> Self {
        Self { plan, seed }
    }

    /// The random stream for one purpose. A new purpose does not change the draws of the others.
    pub fn stream(&self, purpose: &str) -> Stream {
        self.seed.split(purpose).stream()
    }

    /// The seed for one purpose that needs several streams.
    pub fn seed(&self, purpose: &str) -> Seed {
        self.seed.split(purpose)
    }

    /// Adds a step and returns its number, counted from 1.
    pub fn push(&mut self, when: When, action: Action) -> u64 {
        self.plan.steps.push(Step { when, action });
        self.plan.steps.len() as u64
    }

    /// Adds a step that takes effect at a time since the steps began.
    pub fn at(&mut self, at: Nanos, action: Action) -> u64 {
        self.push(When::At(at), action)
    }

    /// Adds a step that takes effect some time after the step with this number.
    pub fn after(&mut self, step: u64, wait: Nanos, action: Action) -> u64 {
        self.push(When::After { step, wait }, action)
    }
}

/// Sets a failpoint.
pub fn failpoint(node: &Node, site: &str, action: impl Into<String>) -> Action {
    General::Failpoint { node: node.clone(), site: Site::new(site), action: PointAction::new(action) }.into()
}

/// Starts a process, as another release if one is given.
pub fn restart(node: &Node, release: Option<Release>) -> Action {
    Action::Restart { node: node.clone(), release, prepared: true }
}

/// Cuts the network between two groups of processes in both directions.
pub fn partition(one: &[Node], other: &[Node], lasting: Option<Nanos>) -> Action {
    let side = |nodes: &[Node]| nodes.iter().map(Endpoint::from).collect();
    General::Partition { sides: Sides(vec![side(one), side(other)]), symmetric: true, lasting }.into()
}

/// Draws one element of a list that is not empty.
pub fn one_of<T: Clone>(stream: &mut Stream, list: &[T]) -> T {
    stream.pick(list).expect("the list is not empty").clone()
}
