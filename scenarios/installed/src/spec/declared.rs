//! A workload as the system file declares it.
//!
//! Each workload lives in `run/workloads`, with its state and its phases. This layer cannot name anything there, so it
//! reaches the workloads through these two traits.

use std::{fmt, sync::Arc};

use harness::plan::{Fields, PlanError};

use super::{
    Parsed,
    obligations::{Obligation, Sort},
};

/// The part of a workload that the parser and the search need.
pub trait Declared: fmt::Debug + Send + Sync {
    /// The name under which the programs and tasks of a run belong to this workload.
    fn name(&self) -> &'static str;

    /// Whether programs of this workload change the data at times of their own choice.
    fn has_clients(&self) -> bool {
        true
    }

    /// The things that some run must show before a pass counts.
    fn obligations(&self, _system: &Parsed) -> Vec<Obligation> {
        vec![Sort::Workload.named(self.name())]
    }
}

/// The list of all kinds of workloads.
pub trait Registry {
    type Workload: Declared + ?Sized;

    /// The names of the tables `[workload.NAME]` that workloads read themselves.
    fn tables() -> Vec<&'static str>;

    /// Returns the workloads of a file. `system` has all other tables.
    fn read(system: &Parsed, file: &Fields<'_, '_>) -> Result<Vec<Arc<Self::Workload>>, PlanError>;
}
