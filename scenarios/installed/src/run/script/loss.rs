//! The loss of writes that a procedure may cause. It must keep what a survivor had, or a machine at `remember`.

use std::collections::BTreeSet;

use harness::plan::Nanos;
use histories::workload::Kind;
use machine::cluster::HostId;
use serde_json::Value;

use super::{
    promises::{self, read_copy, start_worker, wait_for_worker},
    proof::has_writes,
    requests::dismiss,
};
use crate::spec::terms::Gap;
use crate::{
    check::judge::Judge,
    client::results::has_content,
    facts::{
        Fact,
        excuse::{Cause, Excused, Kept},
    },
    run::{
        core::{Phase, Stop},
        parts::{
            programs::ClientId,
            workers::{Seat, Workers},
        },
        world::World,
    },
    spec::{machines::Machines, settings::Holds},
};

/// The attempts to read the data of the workload, and the pause between two reads. Faults go on meanwhile.
const ATTEMPTS: usize = 2;
const AGAIN: Nanos = Nanos::millis(250);

/// A reader of a log that gets no entry for this time has all of the log.
const QUIET: Nanos = Nanos::millis(1500);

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
    /// the workers.
    pub fn settle(&self, world: &mut World<'_>, name: &str) -> Result<(), Stop> {
        let (began_ns, mut has_waited) = (world.core.now_ns(), false);
        let is_asked = |world: &World<'_>, node: usize| !world.core.is_excused(node, Excused::Silence);
        while readable(world).is_some() && world.core.machines.holders().iter().any(|node| self.stale.contains(node)) {
            let probe = start_worker(world, Seat::Probe)?;
            let mut copies = BTreeSet::from_iter(wait_for_worker(world, probe)?.is_err().then_some(None));
            for node in world.core.machines.holders() {
                if is_asked(world, node) && !copies.contains(&None) {
                    copies.insert(read_copy(world, probe, node)?.ok().map(|results| parts(&results)));
                }
            }
            dismiss(world, ClientId::Worker(probe));
            if copies.len() <= 1 && !copies.contains(&None) || !has_time(world, began_ns) {
                break;
            }
            world.pause(Nanos(2 * AGAIN.0))?;
            has_waited = true;
        }
        if has_waited && world.core.phase() == Phase::Healed {
            world.core.gap(Gap::WorkloadAfterLoss.with(&[name]));
        }
        Ok(())
    }

    /// Notes that a step of the table `name` takes copies away, but must lose no write. After an earlier loss, the
    /// workers have stopped, so the run cannot check their workload there.
    pub fn forbid(&self, world: &mut World<'_>, name: &str) {
        if self.last.is_some() && world.workers.is_some() {
            world.core.gap(Gap::WorkloadInLaterSteps.with(&[name]));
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
        if kept.keys.is_none() && world.core.system.client.has_program() {
            world.core.gap(Gap::KeptWithoutDump.with(&[name]));
        }
        if kept.keys.as_ref().is_some_and(Vec::is_empty) && has_writes(world) {
            world.core.gap(Gap::KeptNothing.with(&[name]));
        }
        if let Some(kind) = world.workers.as_ref().map(|workers| workers.table().kind) {
            let gap =
                if matches!(kind, Kind::Queue | Kind::Lease) { Gap::KeptUnreadable } else { Gap::KeptWithoutReads };
            if kept.reads.is_empty() {
                world.core.gap(gap.with(&[name, kind.as_str()]));
            }
            promises::stop(world);
            world.for_workers().0.allow_loss(&kept.reads)?;
        }
        world.survival.allow_loss(survivor.is_some() || self.remembered.is_some());
        self.last = Some(kept.clone());
        let others: Vec<usize> = world.core.machines.nodes().filter(|node| Some(*node) != survivor).collect();
        if world.core.system.client.is_linearizable {
            world.core.fact(0, Fact::HistoryEnded {});
        }
        world.core.fact(node, Fact::MayLose { kept: None, has_excuse: true });
        world.core.excuse(Cause::Loss(name, kept), &others);
        if world.core.recorder.has_violation() { Err(Stop::Violated) } else { Ok(()) }
    }
}

/// The kind of the run's workload other than keys, if reads show its data. A read would empty a queue, and a lease has
/// none.
pub fn readable(world: &World<'_>) -> Option<Kind> {
    world.workers.as_ref().map(|workers| workers.table().kind).filter(|kind| !matches!(kind, Kind::Queue | Kind::Lease))
}

/// Reads the data of the workload other than keys on `nodes`. Returns the number of this group of reads, if they have
/// shown what the nodes themselves have.
pub fn read_workload(world: &mut World<'_>, name: &str, nodes: &[usize]) -> Result<Option<u64>, Stop> {
    let Some(kind) = readable(world) else { return Ok(None) };
    // A log that grows has no end.
    let stands = kind == Kind::Log && world.for_workers().0.is_working();
    if stands {
        promises::stop(world);
    }
    let (mut attempts, began_ns) = (0, world.core.now_ns());
    let read = loop {
        let number = world.for_workers().0.all().end as u64;
        let reader = start_worker(world, Seat::Reader(number))?;
        let mut is_read = wait_for_worker(world, reader)?.is_ok();
        let mut shown = Vec::new();
        for node in nodes {
            is_read = is_read && read_node(world, (reader, *node), began_ns, &mut shown)?;
        }
        if is_read && !shown.iter().any(|result| shows_write(kind, result)) {
            let kind = kind.as_str();
            world.core.gap(Gap::KeptNoWrite.with(&[name, kind]));
        }
        dismiss(world, ClientId::Worker(reader));
        attempts += 1;
        if is_read || attempts >= ATTEMPTS && !must_go_on(world, began_ns) {
            break is_read.then_some(number);
        }
        world.pause(AGAIN)?;
    };
    if stands {
        promises::resume(world)?;
    }
    Ok(read)
}

/// Reads the data of the workload on one node, and adds the results to `shown`. Returns whether the reads have
/// succeeded, and have asked no other copy.
fn read_node(
    world: &mut World<'_>,
    (reader, node): (usize, usize),
    began_ns: u64,
    shown: &mut Vec<Value>,
) -> Result<bool, Stop> {
    // The questions of invariants come from the same machine.
    world.go_on(u64::MAX, &|world| !world.questions.are_open())?;
    world.clients.has_talked(&world.core);
    world.core.cluster.wire.forget_contacts();
    // The only copy must have every write, as at the end.
    let is_only = world.core.machines.holders() == [node];
    if is_only {
        let (workers, around) = world.for_workers();
        workers.read_copy(reader, around.core.name(node));
    }
    let quiet = if readable(world) == Some(Kind::Log) && !is_only { QUIET } else { Nanos::ZERO };
    let (mut until_ns, mut asks_others) = (None, None);
    loop {
        let Ok(results) = read_copy(world, reader, node)? else { return Ok(false) };
        let (machines, wire) = (&world.core.machines, &world.core.cluster.wire);
        let was_asked = |node: &usize| wire.have_talked(machines.operator() as HostId, *node as HostId);
        if *asks_others.get_or_insert_with(|| !is_only && !machines.holders().into_iter().filter(was_asked).eq([node]))
        {
            return Ok(false);
        }
        until_ns = until_ns.filter(|_| quiet == Nanos::ZERO || results.is_empty()).or(Some(world.core.after(quiet)));
        shown.extend(results);
        if Some(world.core.now_ns()) >= until_ns && !must_go_on(world, began_ns) {
            return Ok(true);
        }
        world.pause(AGAIN)?;
    }
}

/// Whether the reads of the only copy lack a write, and the copy still has time to show it.
fn must_go_on(world: &mut World<'_>, began_ns: u64) -> bool {
    has_time(world, began_ns) && world.workers.as_ref().and_then(Workers::judge).is_some_and(Judge::lacks_something)
}

/// Whether a wait may go on: until the time of recovery has passed after the faults.
pub fn has_time(world: &mut World<'_>, began_ns: u64) -> bool {
    let until_ns = began_ns.max(world.core.healed_ns()).saturating_add(world.core.system.limits.recovery.0);
    world.core.phase() != Phase::Healed || world.core.now_ns() < until_ns
}

/// Whether a result has anything that a client has written.
fn shows_write(kind: Kind, result: &Value) -> bool {
    match kind {
        Kind::Transactions => result.as_array().is_some_and(|steps| steps.iter().any(|step| has_content(&step[2]))),
        _ => has_content(result) && *result != 0 && result.as_object().is_none_or(|accounts| !accounts.is_empty()),
    }
}

/// The elements, entries or steps of some results, whatever their order and their pages.
fn parts(results: &[Value]) -> BTreeSet<String> {
    let of = |result: &Value| {
        result.as_array().map_or_else(|| vec![result.to_string()], |all| all.iter().map(Value::to_string).collect())
    };
    results.iter().flat_map(of).collect()
}
