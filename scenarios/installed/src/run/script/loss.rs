//! The loss of writes that a procedure may cause. It must keep what a survivor had, or a machine at `remember`.

use histories::workload::Kind;
use machine::cluster::HostId;

use super::{
    promises::{self, read_copy, start_worker, wait_for_worker},
    requests::dismiss,
};
use crate::{
    facts::{
        Fact,
        excuse::{Cause, Kept},
    },
    run::{
        core::Stop,
        parts::{
            crew::{Crew, Seat},
            programs::ClientId,
        },
        world::World,
    },
    spec::{machines::Machines, settings::Holds},
};

/// The attempts to read the data of the workload. Faults go on meanwhile.
const ATTEMPTS: usize = 3;

/// The nodes with data that are left without the `lost` ones, if writes may be lost. By default that is so if no
/// majority of the copies is left.
pub fn survivors(machines: &Machines<'_>, lost: &[usize], may_lose: Option<bool>) -> Option<Vec<usize>> {
    let (lost, left): (Vec<usize>, Vec<usize>) = machines.holders().iter().partition(|node| lost.contains(node));
    let has_part = lost.iter().any(|node| machines.settings.nodes[*node].holds == Holds::Part);
    may_lose.unwrap_or(!lost.is_empty() && left.len() <= lost.len() && !has_part).then_some(left)
}

/// Reads the data of the workload other than keys on these nodes. Returns the number of these reads, if they have shown
/// what the nodes themselves have.
pub fn read_workload(world: &mut World<'_>, nodes: &[usize]) -> Result<Option<u64>, Stop> {
    // A read would empty a queue, and a lease has none.
    let has_reads = |crew: &&Crew<'_>| !matches!(crew.table().kind, Kind::Queue | Kind::Lease);
    for _ in 0..ATTEMPTS {
        let Some(number) = world.crew.as_ref().filter(has_reads).map(|crew| crew.all().end as u64) else { break };
        let reader = start_worker(world, Seat::Reader(number))?;
        let mut is_read = wait_for_worker(world, reader)?.is_ok();
        for node in nodes {
            is_read = is_read && read_node(world, reader, *node)?;
        }
        dismiss(world, ClientId::Worker(reader));
        if is_read {
            return Ok(Some(number));
        }
    }
    Ok(None)
}

/// Returns whether the reads have succeeded, and have asked no other copy.
fn read_node(world: &mut World<'_>, reader: usize, node: usize) -> Result<bool, Stop> {
    // The questions of invariants come from the same machine.
    world.go_on(u64::MAX, &|world| !world.questions.are_open())?;
    world.clients.has_talked(&world.core);
    world.core.cluster.wire.forget_contacts();
    let is_read = read_copy(world, reader, node)?.is_ok();
    let (machines, wire) = (&world.core.machines, &world.core.cluster.wire);
    let was_asked = |node: &usize| wire.have_talked(machines.operator() as HostId, *node as HostId);
    let asked: Vec<usize> = machines.holders().into_iter().filter(was_asked).collect();
    Ok(is_read && (asked == [node] || machines.holders() == [node]))
}

/// Excuses the loss of all writes but the `kept` ones, for the table with this name and its node. The invariants of the
/// `survivor` go on.
pub fn excuse(
    world: &mut World<'_>,
    (name, node): (&str, usize),
    kept: Kept,
    survivor: Option<usize>,
) -> Result<(), Stop> {
    if kept.keys.is_none() && world.core.system.client.has_program() {
        let remedy = "that needs `dump`, and a survivor or the step `remember`";
        world.core.gap(format!("the writes that `{name}` must keep: {remedy}"));
    }
    if let Some(kind) = world.crew.as_ref().map(|crew| crew.table().kind) {
        let why = match kind {
            Kind::Queue | Kind::Lease => "no read shows what a copy has",
            _ => "that needs a survivor or the step `remember`, and reads that ask only `$NODE`",
        };
        if kept.reads.is_none() {
            world.core.gap(format!("the writes of the workload before `{name}`, for the {}: {why}", kind.as_str()));
        }
        promises::stop(world);
        world.for_crew().0.allow_loss(kept.reads)?;
    }
    let others: Vec<usize> = world.core.machines.nodes().filter(|node| Some(*node) != survivor).collect();
    world.core.fact(node, Fact::MayLose { kept: None, has_excuse: true });
    world.core.excuse(Cause::Loss(name, kept), &others);
    if world.core.recorder.has_violation() { Err(Stop::Violated) } else { Ok(()) }
}
