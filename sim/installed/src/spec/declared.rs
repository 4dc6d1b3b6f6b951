//! The interface between the system file parser and the workloads.
//!
//! Each workload is implemented in `run/workloads`, which is a higher layer that `spec` may not import. So the parser
//! reaches the workloads through the two traits here, which that layer implements.

use std::{fmt, sync::Arc};

use harness::plan::{Fields, PlanError};

use super::{
    ParsedSystem,
    obligations::{Obligation, ObligationKind},
};

/// A workload as the system file declares it: what the parser and the search need to know without running it.
pub trait Declared: fmt::Debug + Send + Sync {
    /// Returns the workload's name. A run uses it to attribute programs and tasks to this workload.
    fn name(&self) -> &'static str;

    /// Whether this workload runs clients that change the data on their own schedule, and not only when a plan step
    /// tells them to.
    fn has_clients(&self) -> bool {
        true
    }

    /// Returns what at least one run must exercise before a pass counts. By default, a result of the workload must have
    /// been checked.
    fn obligations(&self, _system: &ParsedSystem) -> Vec<Obligation> {
        vec![ObligationKind::Workload.named(self.name())]
    }
}

/// Gives the parser access to all kinds of workloads. `run/workloads` implements it for `Installed`.
pub trait Registry {
    /// The trait object through which a run drives a workload.
    type Workload: Declared + ?Sized;

    /// Returns the names of the `[workload.NAME]` tables that a workload parses itself, so that the parser accepts
    /// them.
    fn tables() -> Vec<&'static str>;

    /// Builds the workloads that a system file defines. `file` is its top-level table, and `system` is already complete
    /// except for its `workloads` field.
    fn read(system: &ParsedSystem, file: &Fields<'_, '_>) -> Result<Vec<Arc<Self::Workload>>, PlanError>;
}
