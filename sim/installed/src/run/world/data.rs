//! Traits for reading a workload's data before the final reads.
//!
//! The script knows no specific workload. It uses these traits in a `check` step, in a sweep (which tests power losses
//! at many earlier times), and before an admin procedure that may lose writes, such as a restore.

use std::collections::BTreeSet;

use super::{World, answers::Answers};
use crate::{
    check::ledger::Contents,
    facts::excuse::RetainedData,
    run::state::{CommandError, Stop},
};

/// Lets the script read the data that a workload has stored in the system. Every method has a default that reads
/// nothing.
pub trait DataAccess {
    /// Returns whether a node with a corrupted file still responds to a read of this workload's data. A node that does
    /// not is removed from the system.
    fn probe(&self, _world: &mut World<'_>, _node: usize) -> Result<bool, Stop> {
        Ok(true)
    }

    /// Starts a comparison of the replicas with the acknowledged writes. Returns `None` if there is nothing to compare.
    fn comparison(&self, _world: &World<'_>, _purpose: ComparisonPurpose) -> Option<Box<dyn Comparison>> {
        None
    }

    /// Whether this workload supports [`DataAccess::dump`] in this run.
    fn has_dump(&self, _world: &World<'_>) -> bool {
        false
    }

    /// Fetches all keys and values that one node stores locally, by running the user's `dump` command. No other node is
    /// involved.
    fn dump(&self, _world: &mut World<'_>, _node: usize) -> Result<Result<Contents, CommandError>, Stop> {
        Ok(Ok(Contents::new()))
    }

    /// Whether this workload supports [`DataAccess::read`] in this run.
    fn has_reads(&self, _world: &World<'_>) -> bool {
        false
    }

    /// Reads the data on `nodes` through a client, to learn which writes must survive an admin procedure that may lose
    /// others, such as a restore. `table` is the name of that procedure.
    ///
    /// Returns an ID for this group of reads. Returns `None` if they failed, or may have been served by other nodes.
    fn read(&self, _world: &mut World<'_>, _table: &str, _nodes: &[usize]) -> Result<Option<u64>, Stop> {
        Ok(None)
    }

    /// Requires the acknowledged writes on all replicas, before the admin procedure named `table` may lose some.
    fn check_before_loss(&self, _world: &mut World<'_>, _table: &str, _lag: Lag) -> Result<(), Stop> {
        Ok(())
    }

    /// Allows the admin procedure named `table`, such as a restore, to lose all earlier writes except those in
    /// `must_keep`. The script runs [`Stage::Interrupt`](super::workload::Stage::Interrupt) first.
    fn excuse_loss(&self, _world: &mut World<'_>, _table: &str, _must_keep: &RetainedData) -> Result<(), Stop> {
        Ok(())
    }

    /// Notes that the admin procedure named `table` removes more replicas in a step that must not lose writes, after an
    /// earlier step was allowed to.
    fn forbid_later_loss(&self, _world: &mut World<'_>, _table: &str) {}

    /// Waits until the `stale` nodes have discarded the writes that the admin procedure named `table` lost, so that the
    /// clients cannot see those writes again.
    fn await_replicas(&self, _world: &mut World<'_>, _table: &str, _stale: &BTreeSet<usize>) -> Result<(), Stop> {
        Ok(())
    }
}

/// The consequence if replicas keep differing before a loss of writes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lag {
    /// They must catch up within the `recovery` time.
    MustEnd,
    /// An earlier step of the procedure may have detached one.
    MayLast,
}

/// Why the replicas are being compared. This decides whether wrong data is reported.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ComparisonPurpose {
    /// For a `check` step. The clients are paused, and wrong data is a violation.
    Check,
    /// For one of the power losses that a `sweep` step tests after the run. Wrong data is not reported, because a
    /// separate run must confirm it first.
    Sweep,
}

/// An ongoing comparison of one workload's replicas with each other and with the acknowledged writes. The caller
/// repeats `query` and `compare` while a replica lags.
pub trait Comparison {
    /// Fetches the data from the nodes. Returns whether all of them responded.
    fn query(&mut self, world: &mut World<'_>) -> Result<bool, Stop>;

    /// Compares the responses to the last query with each other, and with the acknowledged writes.
    fn compare(&mut self, world: &mut World<'_>) -> Result<Agreement, Stop>;
}

/// The result of comparing the replicas once. The variants are ordered from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Agreement {
    /// All replicas hold the expected data.
    Right,
    /// A replica differs, but may still catch up.
    Lagging,
    /// A replica holds data that replication lag cannot explain.
    Wrong,
}

/// The replica comparisons of all workloads. Each one is removed as soon as it finds the expected data.
pub struct PendingComparisons {
    pending: Vec<Box<dyn Comparison>>,
    /// The nodes that were ready in an earlier attempt.
    pub ready: Answers,
}

impl PendingComparisons {
    /// Starts a comparison for each workload that has something to compare.
    pub fn begin(world: &World<'_>, purpose: ComparisonPurpose) -> Self {
        let pending = world.readable_data().filter_map(|data| data.comparison(world, purpose)).collect();
        Self { pending, ready: Answers::default() }
    }

    /// Whether no comparison is left, because all found the expected data, or because there was nothing to compare.
    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Fetches the data for every pending comparison. Returns whether all nodes responded, and stops at the first one
    /// that does not.
    pub fn query(&mut self, world: &mut World<'_>) -> Result<bool, Stop> {
        for comparison in &mut self.pending {
            if !comparison.query(world)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Evaluates the fetched data, and removes the comparisons that found it correct. Returns the worst result.
    pub fn compare(&mut self, world: &mut World<'_>) -> Result<Agreement, Stop> {
        let mut worst = Agreement::Right;
        for mut comparison in std::mem::take(&mut self.pending) {
            let agreement = comparison.compare(world)?;
            worst = worst.max(agreement);
            if agreement != Agreement::Right {
                self.pending.push(comparison);
            }
        }
        Ok(worst)
    }
}
