//! Checks many power losses after one run.
//!
//! The run has kept all operations of its disks and its clients. For each chosen time, all machines get the disks that
//! a power loss then might have left. They must start, and have each key that was acknowledged until then.
//!
//! Clocks and clients are not turned back, so a state that fails here is only a suspect. `run/controls/sweeps` decides.

use harness::plan::Nanos;
use machine::{cluster::HostId, disk::DiskModel};

use super::start::check_ready;
use crate::{
    run::{
        core::Stop,
        parts::sweep::{Kept, Moment},
        world::{
            World,
            data::{Agreement, Comparisons, Occasion},
        },
    },
    spec::terms::Gap,
};

/// The time until the first check of a state, and the longest time between two checks.
const LOOKS: [Nanos; 2] = [Nanos::millis(100), Nanos::secs(2)];

/// Checks the states of all sweeps of a run whose last checks have passed. Returns the first power loss that fails.
pub fn check_all(world: &mut World<'_>) -> Result<Option<Moment>, Stop> {
    let mut draws = 1..;
    let all = world.take_sweeps();
    if !all.is_empty() {
        // A violation of the run itself must not be taken for one of the first state.
        world.pause(Nanos::ZERO)?;
    }
    for kept in all {
        if !kept.members.iter().map(|member| member.node).eq(world.machines().members()) {
            world.gap(Gap::SweepAfterChange);
            continue;
        }
        for (at_ns, draw) in kept.moments.iter().zip(&mut draws) {
            match passes(world, &kept, *at_ns, draw) {
                Ok(true) => world.note_swept_state(),
                Ok(false) | Err(Stop::Violated | Stop::Doubted(_)) => {
                    let at_ns = at_ns - world.core().began_ns();
                    let name = |node| world.name(node);
                    let members = kept.members.iter().map(|member| name(member.node)).collect();
                    return Ok(Some(Moment { at_ns, draw, members, only: kept.only.map(name) }));
                }
                Err(stop) => return Err(stop),
            }
        }
    }
    Ok(None)
}

fn passes(world: &mut World<'_>, kept: &Kept, at_ns: u64, draw: u64) -> Result<bool, Stop> {
    world.cancel_all_starts();
    for member in &kept.members {
        let loses_power = kept.only.is_none_or(|node| node == member.node);
        let model = if loses_power { world.system().limits.disk } else { DiskModel::Kill };
        world.kill(member.node);
        world.replace_disk(member.node, |cluster| {
            cluster.rewind(member.node as HostId, (&member.past, at_ns), model, draw)
        })?;
        world.choose_release(member.node, member.is_upgraded);
    }
    kept.members.iter().try_for_each(|member| world.start(member.node))?;
    let present = world.recorder().with_state(|ledger| {
        let earlier = ledger.at(at_ns);
        std::mem::replace(ledger, earlier)
    });
    let recovers = recovers(world);
    world.recorder().with_state(|ledger| *ledger = present);
    recovers
}

/// Whether all machines get ready in time, and return the keys of the ledger.
fn recovers(world: &mut World<'_>) -> Result<bool, Stop> {
    let until_ns = world.after(world.system().limits.recovery);
    let mut pause = LOOKS[0];
    let mut data = Comparisons::begin(world, Occasion::Sweep);
    while world.now_ns() < until_ns {
        world.pause(pause)?;
        pause = LOOKS[1].min(Nanos(2 * pause.0));
        if !are_ready(world)? {
            continue;
        }
        if data.ask(world)? {
            match data.compare(world)? {
                Agreement::Right => return Ok(true),
                Agreement::Wrong => return Ok(false),
                Agreement::Lagging => {}
            }
        }
    }
    Ok(false)
}

fn are_ready(world: &mut World<'_>) -> Result<bool, Stop> {
    for node in world.machines().members() {
        if check_ready(world, node)?.is_err() {
            return Ok(false);
        }
    }
    Ok(true)
}
