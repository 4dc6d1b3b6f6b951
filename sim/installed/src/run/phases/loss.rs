//! Decides which writes an admin procedure may lose.
//!
//! A restore or a forced failover loses recent writes by design. It must still preserve the data that its last
//! `remember` step read, or else the data of a surviving node.

use std::collections::BTreeSet;

use crate::{
    facts::{
        Fact,
        excuse::{ExcuseReason, RetainedData},
    },
    run::{
        state::{Phase, Stop},
        world::{
            World,
            data::Lag,
            workload::{Notification, Stage},
        },
    },
    spec::{machines::Machines, settings::StoredData},
};

/// Tracks which data a running admin procedure, such as a restore, must preserve, and which losses it was allowed so
/// far. Nested procedures share the tracker of the outermost one.
#[derive(Default)]
pub struct LossTracker {
    /// The data that the last `remember` step read. It must survive any later loss.
    pub remembered: Option<RetainedData>,
    /// Whether the last `remember` step covered every node that stores data.
    pub has_full_backup: bool,
    /// The nodes that the procedure wiped and has not started since. They do not count as replicas.
    pub wiped_nodes: BTreeSet<usize>,
    /// The nodes that may still hold writes that the procedure was allowed to lose.
    pub stale_nodes: BTreeSet<usize>,
    /// The reads that were made on the expected survivor before a failover.
    pub failover_reads: Vec<FailoverRead>,
    /// The data that had to survive the procedure's previous loss. `None` if it has not lost any yet.
    previously_kept: Option<RetainedData>,
    /// The time at which the last check of the acknowledged writes ended.
    checked_ns: Option<u64>,
}

/// A group of reads that showed a node's data just before a failover to it. If this node survives the loss that
/// follows, that data must survive too.
pub struct FailoverRead {
    pub node: usize,
    /// The ID that the workload assigned to the group of reads.
    pub read_id: u64,
}

impl LossTracker {
    /// Decides whether a procedure step that removes the `lost` nodes may lose writes. If so, returns the replicas that
    /// remain. Returns `None` if it must not lose any.
    ///
    /// `may_lose` is the step's `may-lose` key. By default, writes may be lost unless a majority of the replicas
    /// remains. If a shard is removed, they may be lost only after a `remember` step covered all data.
    pub fn survivors_if_lossy(
        &self,
        machines: &Machines<'_>,
        lost: &[usize],
        may_lose: Option<bool>,
    ) -> Option<Vec<usize>> {
        let replicas = machines.data_nodes().into_iter().filter(|node| !self.wiped_nodes.contains(node));
        let (lost_replicas, survivors): (Vec<usize>, Vec<usize>) = replicas.partition(|node| lost.contains(node));

        // The other shards do not replicate a lost shard, but a full backup does.
        let loses_shard = lost_replicas.iter().any(|node| machines.system.nodes[*node].stores == StoredData::Part);
        let loses_majority = !lost_replicas.is_empty() && survivors.len() <= lost_replicas.len();
        let may_lose_by_default = if loses_shard { self.has_full_backup } else { loses_majority };
        may_lose.unwrap_or(may_lose_by_default).then_some(survivors)
    }

    /// Requires the acknowledged writes, before the first step of the procedure named `table` that may lose some.
    pub fn check_before_loss(&mut self, world: &mut World<'_>, table: &str, lag: Lag) -> Result<(), Stop> {
        if self.previously_kept.is_none() && self.checked_ns != Some(world.now_ns()) {
            for data in world.readable_data() {
                data.check_before_loss(world, table, lag)?;
            }
            self.checked_ns = Some(world.now_ns());
        }
        Ok(())
    }

    /// Waits until the replicas agree at the end of the admin procedure named `table`. A replica that has not discarded
    /// the lost writes yet would otherwise show them to the clients.
    pub fn await_stale_replicas(&self, world: &mut World<'_>, table: &str) -> Result<(), Stop> {
        for data in world.readable_data() {
            data.await_replicas(world, table, &self.stale_nodes)?;
        }
        Ok(())
    }

    /// Handles a step of the admin procedure named `table` that removes replicas, but must not lose writes. If an
    /// earlier step was allowed to lose some, this tells the workloads, because their clients may still be stopped.
    pub fn forbid_loss(&self, world: &mut World<'_>, table: &str) {
        if self.previously_kept.is_some() {
            for data in world.readable_data() {
                data.forbid_later_loss(world, table);
            }
        }
    }

    /// Tells the workloads and the checkers that the admin procedure named `table`, which works on the node `target`,
    /// may lose all earlier writes except those in `must_keep`.
    ///
    /// `survivor` is the node from which `must_keep` was read, if any. The invariant outputs of all other nodes may
    /// contradict their earlier ones from here on.
    pub fn excuse_loss(
        &mut self,
        world: &mut World<'_>,
        table: &str,
        target: usize,
        mut must_keep: RetainedData,
        survivor: Option<usize>,
    ) -> Result<(), Stop> {
        // Data that had to survive the previous loss must survive this one too, even if the new survivor lacks it.
        let previous = self.previously_kept.take().unwrap_or_default();
        must_keep.adds_keys = must_keep.keys.is_some() && previous.keys.is_some();
        for read in self.failover_reads.drain(..) {
            if Some(read.node) == survivor {
                must_keep.reads.push(read.read_id);
            }
        }
        if !must_keep.reads.is_empty() {
            must_keep.reads.extend(previous.reads);
            must_keep.reads.sort_unstable();
            must_keep.reads.dedup();
        }

        world.run_stage(Stage::Interrupt)?;
        for data in world.readable_data() {
            data.excuse_loss(world, table, &must_keep)?;
        }
        // A surviving shard does not replicate the lost one.
        let has_replica = survivor.is_some_and(|node| world.system().nodes[node].stores != StoredData::Part);
        let has_copy = has_replica || self.remembered.is_some();
        world.notify_workloads(Notification::Loss { has_copy, unstated_in: must_keep.unstated_in.as_deref() });
        self.previously_kept = Some(must_keep.clone());

        let other_nodes: Vec<usize> = world.machines().nodes().filter(|node| Some(*node) != survivor).collect();
        world.record_fact(target, Fact::MayLose { kept: None, has_excuse: true });
        world.excuse(ExcuseReason::Loss(table, must_keep), &other_nodes);
        if world.recorder().has_violation() { Err(Stop::Violated) } else { Ok(()) }
    }
}

/// Whether an admin procedure may continue a wait that started at `began_ns`. There is no limit during the fault phase.
/// After it, the `recovery` timeout applies, counted from `began_ns` or from the end of the faults, whichever is later.
pub fn has_time_left(world: &mut World<'_>, began_ns: u64) -> bool {
    let deadline_ns = began_ns.max(world.run().healed_ns()).saturating_add(world.system().limits.recovery.0);
    world.phase() != Phase::Healed || world.now_ns() < deadline_ns
}

/// Reads each workload's data on `nodes` through a client, to learn which writes the admin procedure named `table` must
/// not lose. Returns the IDs of the groups of reads that succeeded, and were served by those nodes themselves.
pub fn read_data_to_keep(world: &mut World<'_>, table: &str, nodes: &[usize]) -> Result<Vec<u64>, Stop> {
    let mut read_ids = Vec::new();
    for data in world.readable_data() {
        if let Some(read_id) = data.read(world, table, nodes)? {
            read_ids.push(read_id);
        }
    }
    Ok(read_ids)
}
