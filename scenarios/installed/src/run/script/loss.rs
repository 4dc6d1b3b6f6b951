//! The loss of writes that a procedure may cause. It must keep what a survivor had, or a machine at `remember`.

use std::collections::BTreeSet;

use crate::{
    facts::{
        Fact,
        excuse::{Cause, Kept},
    },
    run::{
        core::{Phase, Stop},
        world::{
            World,
            workload::{Happening, Stage},
        },
    },
    spec::{machines::Machines, settings::Holds},
};

/// The data and the losses of a procedure so far. Its nested tables share them.
#[derive(Default)]
pub struct Losses {
    /// The data at the last `remember`.
    pub remembered: Option<Kept>,
    /// Whether the last `remember` has asked all nodes with data.
    pub has_whole_backup: bool,
    /// The nodes that the procedure has wiped, and not started again. They have no copy.
    pub emptied: BTreeSet<usize>,
    /// The nodes that may still have writes whose loss is excused.
    pub stale: BTreeSet<usize>,
    /// The groups of reads that a survivor has answered before a failover, each as its node and its number. A loss that
    /// this node survives must keep what they have shown.
    pub early: Vec<(usize, u64)>,
    /// The data that the procedure's last loss had to keep.
    last: Option<Kept>,
}

impl Losses {
    /// The nodes with data that are left without the `lost` ones, if writes may be lost. By default that is so if no
    /// majority of the copies is left.
    pub fn survivors(&self, machines: &Machines<'_>, lost: &[usize], may_lose: Option<bool>) -> Option<Vec<usize>> {
        let copies = machines.holders().into_iter().filter(|node| !self.emptied.contains(node));
        let (lost, left): (Vec<usize>, Vec<usize>) = copies.partition(|node| lost.contains(node));
        // The other parts are no copies of a lost one, but a backup of all is.
        let has_part = lost.iter().any(|node| machines.system.nodes[*node].holds == Holds::Part);
        let by_default = if has_part { self.has_whole_backup } else { !lost.is_empty() && left.len() <= lost.len() };
        may_lose.unwrap_or(by_default).then_some(left)
    }

    /// Waits until the copies agree after a loss. A copy that has not yet dropped the lost writes would show them to
    /// the clients.
    pub fn settle(&self, world: &mut World<'_>, name: &str) -> Result<(), Stop> {
        world.data().try_for_each(|data| data.await_copies(world, name, &self.stale))
    }

    /// Notes that a step of the table `name` takes copies away, but must lose no write.
    pub fn forbid(&self, world: &mut World<'_>, name: &str) {
        if self.last.is_some() {
            world.data().for_each(|data| data.forbid_later_loss(world, name));
        }
    }

    /// Excuses the loss of all writes but the `kept` ones, for the table with this name and its node. The invariants of
    /// the `survivor` go on.
    pub fn excuse(
        &mut self,
        world: &mut World<'_>,
        (name, node): (&str, usize),
        mut kept: Kept,
        survivor: Option<usize>,
    ) -> Result<(), Stop> {
        // The new survivor may be a machine that has lost what the last one had.
        let last = self.last.take().unwrap_or_default();
        kept.adds_keys = kept.keys.is_some() && last.keys.is_some();
        kept.reads.extend(self.early.drain(..).filter(|(node, _)| Some(*node) == survivor).map(|(_, read)| read));
        if !kept.reads.is_empty() {
            kept.reads = last.reads.into_iter().chain(kept.reads).collect::<BTreeSet<_>>().into_iter().collect();
        }
        world.play(Stage::Interrupt)?;
        world.data().try_for_each(|data| data.excuse_loss(world, name, &kept))?;
        // One part is no copy of another.
        let is_copy = |node: usize| world.system().nodes[node].holds != Holds::Part;
        let has_copy = survivor.is_some_and(is_copy) || self.remembered.is_some();
        world.tell(Happening::Loss { has_copy });
        self.last = Some(kept.clone());
        let others: Vec<usize> = world.machines().nodes().filter(|node| Some(*node) != survivor).collect();
        world.fact(node, Fact::MayLose { kept: None, has_excuse: true });
        world.excuse(Cause::Loss(name, kept), &others);
        if world.recorder().has_violation() { Err(Stop::Violated) } else { Ok(()) }
    }
}

/// Whether a wait may go on: until the time of recovery has passed after the faults.
pub fn has_time(world: &mut World<'_>, began_ns: u64) -> bool {
    let until_ns = began_ns.max(world.core().healed_ns()).saturating_add(world.system().limits.recovery.0);
    world.phase() != Phase::Healed || world.now_ns() < until_ns
}

/// Lets the clients read the data on `nodes`, for the admin table `table`. Returns the numbers of the groups of reads
/// that have shown what the nodes themselves have.
pub fn read(world: &mut World<'_>, table: &str, nodes: &[usize]) -> Result<Vec<u64>, Stop> {
    world.data().filter_map(|data| data.read(world, table, nodes).transpose()).collect()
}
