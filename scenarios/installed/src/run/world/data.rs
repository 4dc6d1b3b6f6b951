//! The ways in which a run reads the data of a workload before the final reads: in a step `check`, in a sweep, and
//! before a procedure may lose writes.

use std::collections::BTreeSet;

use super::World;
use crate::{
    check::ledger::Contents,
    facts::excuse::Kept,
    run::core::{CommandError, Stop},
};

/// The data of a workload. Each member has a default that reads nothing.
pub trait Data {
    /// Whether a damaged node still gives its data.
    fn probe(&self, _world: &mut World<'_>, _node: usize) -> Result<bool, Stop> {
        Ok(true)
    }

    /// Begins to compare the copies with what was acknowledged, if there is anything to compare.
    fn comparison(&self, _world: &World<'_>, _occasion: Occasion) -> Option<Box<dyn Comparison>> {
        None
    }

    /// Whether [`Data::dump`] works.
    fn has_dump(&self, _world: &World<'_>) -> bool {
        false
    }

    /// Asks a node for all its keys. No other node takes part in the answer.
    fn dump(&self, _world: &mut World<'_>, _node: usize) -> Result<Result<Contents, CommandError>, Stop> {
        Ok(Ok(Contents::new()))
    }

    /// Whether [`Data::read`] works.
    fn has_reads(&self, _world: &World<'_>) -> bool {
        false
    }

    /// Lets a client read the data on `nodes`, for the admin table `table`. Returns the number of this group of reads,
    /// if they have shown what the nodes themselves have.
    fn read(&self, _world: &mut World<'_>, _table: &str, _nodes: &[usize]) -> Result<Option<u64>, Stop> {
        Ok(None)
    }

    /// Accepts that the admin table `table` loses all writes but the `kept` ones. The clients are interrupted.
    fn excuse_loss(&self, _world: &mut World<'_>, _table: &str, _kept: &Kept) -> Result<(), Stop> {
        Ok(())
    }

    /// Notes that the admin table `table` takes further copies away after a loss, and must lose no write then.
    fn forbid_later_loss(&self, _world: &mut World<'_>, _table: &str) {}

    /// Waits until the `stale` nodes have dropped the writes that the admin table `table` has lost.
    fn await_copies(&self, _world: &mut World<'_>, _table: &str, _stale: &BTreeSet<usize>) -> Result<(), Stop> {
        Ok(())
    }
}

/// The reason for a comparison.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Occasion {
    /// A step `check`. The clients stand still, and a wrong copy is a violation.
    Check,
    /// A state of a sweep. A wrong copy is only a suspect.
    Sweep,
}

/// A comparison of the copies. It takes several rounds if a copy lags.
pub trait Comparison {
    /// Asks the machines. Returns whether all have answered.
    fn ask(&mut self, world: &mut World<'_>) -> Result<bool, Stop>;

    /// Compares the answers with each other, and with what was acknowledged.
    fn compare(&mut self, world: &mut World<'_>) -> Result<Agreement, Stop>;
}

/// The result of a round of a comparison, from the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Agreement {
    Right,
    /// A machine may still catch up.
    Lagging,
    /// No lag explains a copy.
    Wrong,
}

/// The comparisons of all workloads that are not right yet.
pub struct Comparisons(Vec<Box<dyn Comparison>>);

impl Comparisons {
    pub fn begin(world: &World<'_>, occasion: Occasion) -> Self {
        Self(world.data().filter_map(|data| data.comparison(world, occasion)).collect())
    }

    pub fn are_done(&self) -> bool {
        self.0.is_empty()
    }

    /// Asks the machines. Returns whether all have answered.
    pub fn ask(&mut self, world: &mut World<'_>) -> Result<bool, Stop> {
        for comparison in &mut self.0 {
            if !comparison.ask(world)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the worst result, and ends the comparisons that are right.
    pub fn compare(&mut self, world: &mut World<'_>) -> Result<Agreement, Stop> {
        let mut worst = Agreement::Right;
        for mut comparison in std::mem::take(&mut self.0) {
            let found = comparison.compare(world)?;
            worst = worst.max(found);
            self.0.extend((found != Agreement::Right).then_some(comparison));
        }
        Ok(worst)
    }
}
