//! The parts of a plan that are specific to the store: steps, knobs, cluster and workload.

pub mod action;
pub mod builder;
mod field_values;
pub mod knobs;
pub mod name;
pub mod setup;

pub use harness::plan::{
    Between, Endpoint, FactSpec, FactValue, Field, FieldKind, KnobSpec, Knobs, Nanos, Node, Nodes, On, PlanError,
    PointAction, Problem, Ratio, Sides, SignedNanos, Site, Size, Vocabulary, When,
};

pub use self::{
    action::{Action, Actor, Effect, NodeChange},
    builder::PlanBuilder,
    name::{Key, Keys, MessageKind, ReadKind, Task},
    setup::{Cluster, DEFAULT_CONVERGE_WITHIN, Mix, Setup, Workload},
};
pub use crate::sim_env::{
    CrashKeep,
    runner::{Action as General, DiskFault, FilterAction, Release, STALL},
};

/// A plan of the store.
pub type Plan = harness::Plan<crate::Store>;

/// A step of such a plan.
pub type Step = harness::plan::Step<Action>;

#[cfg(test)]
mod tests;
