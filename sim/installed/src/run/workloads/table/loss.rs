//! Lets a `[workload.KIND]` table take part in a procedure that may lose writes, such as restoring a backup.
//!
//! Such a procedure must still keep whatever the backup or the surviving machine had. So before the loss, a worker
//! reads the data on those machines, and the checker later requires every write that these reads saw. After the loss,
//! the clients stay stopped until all replicas have dropped the lost writes.

use std::collections::BTreeSet;

use harness::plan::Nanos;
use histories::workload::Kind;
use machine::cluster::HostId;
use serde_json::Value;

use super::{
    TableWorkload, pool,
    requests::{kill_all_workers, read_all_data, start_worker, wait_for_worker},
    state::{WorkerPool, WorkerRole},
    worker_id,
};
use crate::{
    client::results::contains_written_data,
    facts::excuse::{Excused, RetainedData},
    run::{
        phases::{loss::has_time_left, requests::kill_client},
        state::{Phase, Stop},
        world::{
            World,
            data::{DataAccess, Lag},
            workload::Stage,
        },
    },
    spec::terms::CoverageGap,
};

/// The number of attempts to read the data that an admin procedure, such as a restore, must keep, before the run gives
/// up on checking it. An attempt can fail, because faults continue in the meantime.
const READ_ATTEMPTS: usize = 2;

/// The pause before the data that an admin procedure, such as a restore, must keep is read again.
pub const REREAD_PAUSE: Nanos = Nanos::millis(250);

/// The pause between two checks of whether the replicas agree again after an admin procedure lost writes.
const AGREEMENT_POLL_INTERVAL: Nanos = Nanos::millis(500);

/// A machine's log counts as fully read once it has returned no new entry for this long.
const LOG_IDLE_TIME: Nanos = Nanos::millis(1500);

impl DataAccess for TableWorkload {
    fn has_reads(&self, world: &World<'_>) -> bool {
        readable_kind(world).is_some()
    }

    fn read(&self, world: &mut World<'_>, admin_name: &str, nodes: &[usize]) -> Result<Option<u64>, Stop> {
        let Some(kind) = readable_kind(world) else { return Ok(None) };
        let read = |world: &mut World<'_>| read_data_to_keep(world, kind, admin_name, nodes);
        // A reader would never reach the end of a log that keeps growing.
        if kind == Kind::Log { without_load(world, read) } else { read(world) }
    }

    fn check_before_loss(&self, world: &mut World<'_>, admin_name: &str, lag: Lag) -> Result<(), Stop> {
        super::earlier_loss::check(world, admin_name, lag)
    }

    fn excuse_loss(&self, world: &mut World<'_>, admin_name: &str, kept: &RetainedData) -> Result<(), Stop> {
        let Some(kind) = world.find_state::<WorkerPool>().map(|pool| pool.table().kind) else { return Ok(()) };
        if kept.reads.is_empty() {
            let gap = if self.has_reads(world) { CoverageGap::KeptWithoutReads } else { CoverageGap::KeptUnreadable };
            world.record_gap(gap.with(&[admin_name, kind.as_str()]));
        }
        pool(world).allow_loss(&kept.reads)
    }

    /// Lists the workload as not checked in this step of an admin procedure, because its client processes were stopped
    /// at an earlier step that may lose writes.
    fn forbid_later_loss(&self, world: &mut World<'_>, admin_name: &str) {
        if world.find_state::<WorkerPool>().is_some() {
            world.record_gap(CoverageGap::WorkloadInLaterSteps.with(&[admin_name]));
        }
    }

    /// Rereads the replicas until they agree, for as long as one of the `stale` nodes still stores data. It gives up
    /// when the `recovery` timeout after the faults expires.
    fn await_replicas(&self, world: &mut World<'_>, admin_name: &str, stale: &BTreeSet<usize>) -> Result<(), Stop> {
        let began_ns = world.now_ns();
        let mut has_waited = false;
        while readable_kind(world).is_some() && world.machines().data_nodes().iter().any(|node| stale.contains(node)) {
            if probe_replicas(world)? || !has_time_left(world, began_ns) {
                break;
            }
            world.run_for(AGREEMENT_POLL_INTERVAL)?;
            has_waited = true;
        }
        // If the wait outlasted the fault phase, the clients never resume.
        if has_waited && world.phase() == Phase::Healed {
            world.record_gap(CoverageGap::WorkloadAfterLoss.with(&[admin_name]));
        }
        Ok(())
    }
}

/// Returns the kind of the run's `[workload.KIND]` table, if there is one and its data can be read without changing it.
/// Reading would empty a queue, and a lease has no data.
pub fn readable_kind(world: &World<'_>) -> Option<Kind> {
    let kind = world.find_state::<WorkerPool>()?.table().kind;
    if matches!(kind, Kind::Queue | Kind::Lease) { None } else { Some(kind) }
}

/// Returns whether a new worker finds the same items on all replicas.
pub fn probe_replicas(world: &mut World<'_>) -> Result<bool, Stop> {
    let probe = start_worker(world, WorkerRole::Probe)?;
    let do_agree = wait_for_worker(world, probe)?.is_ok() && do_replicas_agree(world, probe)?;
    kill_client(world, worker_id(probe));
    Ok(do_agree)
}

/// Has the worker `probe` read the workload's data from each node that stores it, except damaged ones. Returns whether
/// all reads succeeded and returned the same items.
fn do_replicas_agree(world: &mut World<'_>, probe: usize) -> Result<bool, Stop> {
    let mut distinct_replicas = BTreeSet::new();
    for node in world.machines().data_nodes() {
        // A node may refuse requests (`Excused::Silence`) exactly if one of its files was corrupted.
        if world.run().is_excused(node, Excused::Silence) {
            continue;
        }
        let Ok(results) = read_all_data(world, probe, node)? else { return Ok(false) };
        distinct_replicas.insert(flatten_items(&results));
    }
    Ok(distinct_replicas.len() <= 1)
}

/// Reads the workload's data on `nodes` with a new worker, to find out which writes the admin procedure `admin_name`
/// must not lose. Returns the number that identifies these reads in the history, or `None` if no attempt showed the
/// data of exactly those nodes.
fn read_data_to_keep(
    world: &mut World<'_>,
    kind: Kind,
    admin_name: &str,
    nodes: &[usize],
) -> Result<Option<u64>, Stop> {
    let began_ns = world.now_ns();
    let mut attempts = 0;
    let mut may_lag = world.machines().data_nodes().len() > 1;
    loop {
        // The reader's own index is a number that no other group of reads has.
        let read_group = pool(world).indices().end as u64;
        let reader = start_worker(world, WorkerRole::LossReader(read_group))?;
        let mut has_succeeded = wait_for_worker(world, reader)?.is_ok();
        let mut results = Vec::new();
        for &node in nodes {
            has_succeeded = has_succeeded && read_node_data(world, reader, node, may_lag, began_ns, &mut results)?;
        }
        kill_client(world, worker_id(reader));
        if has_succeeded && !results.iter().any(|result| contains_written_data(kind, result)) {
            // The procedure would excuse an earlier loss of all writes, so read again, and require them.
            if may_lag && was_all_data_lost(world, kind, began_ns)? {
                may_lag = false;
                continue;
            }
            world.record_gap(CoverageGap::KeptNoWrite.with(&[admin_name, kind.as_str()]));
        }
        if has_succeeded {
            return Ok(Some(read_group));
        }

        attempts += 1;
        if attempts >= READ_ATTEMPTS && !should_wait_for_missing_writes(world, began_ns) {
            return Ok(None);
        }
        world.run_for(REREAD_PAUSE)?;
    }
}

/// Whether no node that stores data returns any write, which replication lag cannot explain. It waits for nodes that a
/// fault affects, and returns false if one of them stays unreadable.
fn are_all_replicas_empty(world: &mut World<'_>, kind: Kind, began_ns: u64) -> Result<bool, Stop> {
    for node in world.machines().data_nodes() {
        let results = loop {
            let probe = start_worker(world, WorkerRole::Probe)?;
            let is_ready = wait_for_worker(world, probe)?.is_ok();
            let results = if is_ready { read_all_data(world, probe, node)?.ok() } else { None };
            kill_client(world, worker_id(probe));
            if results.is_some() || !has_time_left(world, began_ns) {
                break results;
            }
            world.run_for(REREAD_PAUSE)?;
        };
        if results.is_none_or(|results| results.iter().any(|result| contains_written_data(kind, result))) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether all writes were lost before the procedure, given that the nodes that it must keep are empty.
fn was_all_data_lost(world: &mut World<'_>, kind: Kind, began_ns: u64) -> Result<bool, Stop> {
    let may_stay_silent = |node| world.servers().is_held_down(node) || world.run().is_excused(node, Excused::Silence);
    if world.machines().data_nodes().into_iter().any(may_stay_silent) {
        return Ok(false);
    }
    // New writes would fill the replicas in the meantime.
    without_load(world, |world| are_all_replicas_empty(world, kind, began_ns))
}

/// Stops the workload's clients while `work` runs.
pub fn without_load<T>(world: &mut World<'_>, work: impl FnOnce(&mut World<'_>) -> Result<T, Stop>) -> Result<T, Stop> {
    if !pool(world).is_generating_load() {
        return work(world);
    }
    kill_all_workers(world);
    let result = work(world)?;
    world.run_stage(Stage::Resume)?;
    Ok(result)
}

/// Has the worker `reader` read all of the workload's data on one node before a loss of writes, and appends the results
/// to `all_results`. Returns false if a read fails, or if it may show the data of another replica.
///
/// `began_ns` is the start of the first attempt, from which the recovery time is measured.
pub fn read_node_data(
    world: &mut World<'_>,
    reader: usize,
    node: usize,
    may_lag: bool,
    began_ns: u64,
    all_results: &mut Vec<Value>,
) -> Result<bool, Stop> {
    // The commands of invariants run on the same machine, so their traffic would be mistaken for the reader's.
    world.run_until(u64::MAX, &|world| !world.invariant_queries().any_pending())?;
    world.forget_contacts();

    // If no other replica can be ahead, this one must contain every acknowledged write, just as in the final reads.
    let is_only_replica = world.machines().data_nodes() == [node];
    if !may_lag && world.machines().data_nodes().contains(&node) {
        let node_name = world.machine_name(node);
        pool(world).set_final_read_target(reader, node_name);
    }

    let is_replicated_log = readable_kind(world) == Some(Kind::Log) && !is_only_replica;
    let idle_time = if is_replicated_log { LOG_IDLE_TIME } else { Nanos::ZERO };
    let mut is_first_read = true;
    let mut idle_until_ns = 0;
    loop {
        let Ok(results) = read_all_data(world, reader, node)? else { return Ok(false) };
        if is_first_read && !is_only_replica && !has_operator_contacted_only(world, node) {
            return Ok(false);
        }
        if is_first_read || !results.is_empty() {
            idle_until_ns = world.deadline_after(idle_time);
        }
        is_first_read = false;
        all_results.extend(results);

        if world.now_ns() >= idle_until_ns && !should_wait_for_missing_writes(world, began_ns) {
            return Ok(true);
        }
        world.run_for(REREAD_PAUSE)?;
    }
}

/// Whether the machine for admin commands, on which the reading worker runs, contacted `node` and no other node that
/// stores data. Only then do its reads show that node's own replica. This covers the time since
/// [`World::forget_contacts`].
fn has_operator_contacted_only(world: &World<'_>, node: usize) -> bool {
    let machines = world.machines();
    let wire = &world.run().cluster.wire;
    let was_contacted = |other: &usize| wire.have_talked(machines.operator() as HostId, *other as HostId);
    machines.data_nodes().into_iter().filter(was_contacted).eq([node])
}

/// Whether to keep reading a replica that may not lag, because its reads lack an acknowledged write and it still has
/// time to return it. It has the `recovery` timeout, counted from `began_ns` or from the end of the faults, whichever
/// is later.
fn should_wait_for_missing_writes(world: &mut World<'_>, began_ns: u64) -> bool {
    has_time_left(world, began_ns) && pool(world).are_final_reads_incomplete()
}

/// Collects the set elements, log entries or transaction steps in the results of some reads, as JSON. Two replicas can
/// then be compared regardless of the order of their items, and of how those were split among the reads.
fn flatten_items(results: &[Value]) -> BTreeSet<String> {
    let mut items = BTreeSet::new();
    for result in results {
        if let Some(list) = result.as_array() {
            items.extend(list.iter().map(Value::to_string));
        } else {
            items.insert(result.to_string());
        }
    }
    items
}
