//! Reads what a loss of writes must keep, and waits until the copies agree after it.

use std::collections::BTreeSet;

use harness::plan::Nanos;
use histories::workload::Kind;
use machine::cluster::HostId;
use serde_json::Value;

use super::{
    Table,
    requests::{read_copy, start_worker, stop, wait_for_worker},
    state::{Seat, Workers},
    worker_id, workers,
};
use crate::{
    check::judge::Judge,
    client::results::has_content,
    facts::excuse::{Excused, Kept},
    run::{
        core::{Phase, Stop},
        script::{loss::has_time, requests::dismiss},
        world::{World, data::Data, workload::Stage},
    },
    spec::terms::Gap,
};

/// The attempts to read the data of the workload, and the pause between two reads. Faults go on meanwhile.
const ATTEMPTS: usize = 2;

const AGAIN: Nanos = Nanos::millis(250);

/// A reader of a log that gets no entry for this time has all of the log.
const QUIET: Nanos = Nanos::millis(1500);

impl Data for Table {
    fn has_reads(&self, world: &World<'_>) -> bool {
        readable(world).is_some()
    }

    fn read(&self, world: &mut World<'_>, table: &str, nodes: &[usize]) -> Result<Option<u64>, Stop> {
        read_workload(world, table, nodes)
    }

    fn excuse_loss(&self, world: &mut World<'_>, table: &str, kept: &Kept) -> Result<(), Stop> {
        let Some(kind) = world.find_state::<Workers>().map(|workers| workers.table().kind) else { return Ok(()) };
        if kept.reads.is_empty() {
            let gap = if self.has_reads(world) { Gap::KeptWithoutReads } else { Gap::KeptUnreadable };
            world.gap(gap.with(&[table, kind.as_str()]));
        }
        workers(world).allow_loss(&kept.reads)
    }

    /// The workers stopped at the earlier loss, so the run cannot check their workload in this step.
    fn forbid_later_loss(&self, world: &mut World<'_>, table: &str) {
        if world.find_state::<Workers>().is_some() {
            world.gap(Gap::WorkloadInLaterSteps.with(&[table]));
        }
    }

    fn await_copies(&self, world: &mut World<'_>, name: &str, stale: &BTreeSet<usize>) -> Result<(), Stop> {
        let began_ns = world.now_ns();
        let mut has_waited = false;
        let is_asked = |world: &World<'_>, node: usize| !world.core().is_excused(node, Excused::Silence);
        while readable(world).is_some() && world.machines().holders().iter().any(|node| stale.contains(node)) {
            let probe = start_worker(world, Seat::Probe)?;
            let mut copies = BTreeSet::from_iter(wait_for_worker(world, probe)?.is_err().then_some(None));
            for node in world.machines().holders() {
                if is_asked(world, node) && !copies.contains(&None) {
                    copies.insert(read_copy(world, probe, node)?.ok().map(|results| parts(&results)));
                }
            }
            dismiss(world, worker_id(probe));
            if copies.len() <= 1 && !copies.contains(&None) || !has_time(world, began_ns) {
                break;
            }
            world.pause(Nanos(2 * AGAIN.0))?;
            has_waited = true;
        }
        if has_waited && world.phase() == Phase::Healed {
            world.gap(Gap::WorkloadAfterLoss.with(&[name]));
        }
        Ok(())
    }
}

/// The kind of the run's workload, if reads show its data. A read would empty a queue, and a lease has
/// none.
fn readable(world: &World<'_>) -> Option<Kind> {
    world
        .find_state::<Workers>()
        .map(|workers| workers.table().kind)
        .filter(|kind| !matches!(kind, Kind::Queue | Kind::Lease))
}

/// Reads the data of the workload on `nodes`. Returns the number of this group of reads, if they have
/// shown what the nodes themselves have.
fn read_workload(world: &mut World<'_>, name: &str, nodes: &[usize]) -> Result<Option<u64>, Stop> {
    let Some(kind) = readable(world) else { return Ok(None) };
    // A log that grows has no end.
    let stands = kind == Kind::Log && workers(world).is_working();
    if stands {
        stop(world);
    }
    let mut attempts = 0;
    let began_ns = world.now_ns();
    let read = loop {
        let number = workers(world).all().end as u64;
        let reader = start_worker(world, Seat::Reader(number))?;
        let mut is_read = wait_for_worker(world, reader)?.is_ok();
        let mut shown = Vec::new();
        for node in nodes {
            is_read = is_read && read_node(world, (reader, *node), began_ns, &mut shown)?;
        }
        if is_read && !shown.iter().any(|result| shows_write(kind, result)) {
            let kind = kind.as_str();
            world.gap(Gap::KeptNoWrite.with(&[name, kind]));
        }
        dismiss(world, worker_id(reader));
        attempts += 1;
        if is_read || attempts >= ATTEMPTS && !must_go_on(world, began_ns) {
            break is_read.then_some(number);
        }
        world.pause(AGAIN)?;
    };
    if stands {
        world.play(Stage::Resume)?;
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
    world.go_on(u64::MAX, &|world| !world.questions().are_open())?;
    world.forget_contacts();
    // The only copy must have every write, as at the end.
    let is_only = world.machines().holders() == [node];
    if is_only {
        let (workers, around) = world.lend::<Workers>();
        workers.read_copy(reader, around.core.name(node));
    }
    let quiet = if readable(world) == Some(Kind::Log) && !is_only { QUIET } else { Nanos::ZERO };
    let mut until_ns = None;
    let mut asks_others = None;
    loop {
        let Ok(results) = read_copy(world, reader, node)? else { return Ok(false) };
        let machines = world.machines();
        let wire = &world.core().cluster.wire;
        let was_asked = |node: &usize| wire.have_talked(machines.operator() as HostId, *node as HostId);
        if *asks_others.get_or_insert_with(|| !is_only && !machines.holders().into_iter().filter(was_asked).eq([node]))
        {
            return Ok(false);
        }
        until_ns = until_ns.filter(|_| quiet == Nanos::ZERO || results.is_empty()).or(Some(world.after(quiet)));
        shown.extend(results);
        if Some(world.now_ns()) >= until_ns && !must_go_on(world, began_ns) {
            return Ok(true);
        }
        world.pause(AGAIN)?;
    }
}

/// Whether the reads of the only copy lack a write, and the copy still has time to show it.
fn must_go_on(world: &mut World<'_>, began_ns: u64) -> bool {
    has_time(world, began_ns) && workers(world).judge().is_some_and(Judge::lacks_something)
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
