//! Waits until all programs are ready and stay up, once all faults have ended.
//!
//! A program with the key `restart` may fail in the same way at each start. Further starts then only cost time, so the
//! run leaves them out. But the program may be waiting for a lock or a session to expire. So it gets one last start at
//! the end of the time of recovery, and that start decides.

use harness::plan::Nanos;

use super::{recovery::silent, start::wait_until_ready_unless};
use crate::{
    facts::{Fact, frozen::NoRecovery},
    run::{core::Stop, parts::servers::NotReady, world::World},
};

/// A program must stay up for this much longer than it did before any of its failures.
pub const MARGIN: Nanos = Nanos::secs(2);

/// A program that has not come back.
struct Absence {
    node: usize,
    /// The sentence for the report.
    why: String,
    /// The description for the fingerprint.
    frozen: NoRecovery,
    /// The end of the time that the program had.
    until_ns: u64,
}

/// Reports the first program that does not come back.
pub fn await_programs(world: &mut World<'_>) -> Result<(), Stop> {
    let mut absence = first_absence(world)?;
    if let Some(Absence { node, until_ns, .. }) = absence
        && world.servers().crash_loop() == Some(node)
        && world.now_ns() < until_ns
    {
        world.cancel_start(node);
        world.go_on(until_ns, &|_| false)?;
        world.start(node)?;
        absence = first_absence(world)?;
    }
    absence.map_or(Ok(()), |Absence { node, why, frozen, .. }| silent(world, node, why, &frozen))
}

/// Waits for each program, at most for the time of recovery. A crash loop of any program ends the wait.
fn first_absence(world: &mut World<'_>) -> Result<Option<Absence>, Stop> {
    let recovery = world.system().limits.recovery;
    let until_ns = world.after(recovery);
    let has_loop = |world: &World<'_>| world.servers().crash_loop().is_some();
    for node in world.machines().members() {
        if let Err(why) = wait_until_ready_unless(world, node, until_ns, &has_loop)? {
            // The awaited program may need the one that fails.
            let (node, why) = match world.servers().crash_loop() {
                Some(failing) => (failing, world.logs().with_last_words(failing, NotReady::Exited)),
                None => (node, why),
            };
            let frozen = NoRecovery::not_ready(recovery, why.error.frozen_summary());
            let why = format!("{recovery} after all faults had ended: {why}");
            return Ok(Some(Absence { node, why, frozen, until_ns }));
        }
        world.witness().serves(node);
        world.fact(node, Fact::Ready {});
    }
    for node in world.machines().nodes() {
        let until_ns = world.after(recovery);
        if !stays_up(world, node)? {
            let (why, frozen) = describe_crash_loop(world, node);
            return Ok(Some(Absence { node, why, frozen, until_ns }));
        }
    }
    Ok(None)
}

/// Reports a program that never stays up.
pub fn report_loop(world: &mut World<'_>, node: usize) -> Result<(), Stop> {
    let (why, frozen) = describe_crash_loop(world, node);
    silent(world, node, why, &frozen)
}

/// Returns the message for a program that never stays up, and the description for its fingerprint.
fn describe_crash_loop(world: &World<'_>, node: usize) -> (String, NoRecovery) {
    let message = world.logs().with_last_words(node, "it ends again and again, although all faults have ended");
    (message.to_string(), NoRecovery::crash_loop(message.log_tail.as_deref()))
}

/// Whether the program of a node stays up. If it has exited with a failure, as `restart` allows, it must now run for
/// longer than it did then.
fn stays_up(world: &mut World<'_>, node: usize) -> Result<bool, Stop> {
    let (failures, longest_life) = world.servers().failures(node);
    if failures == 0 || world.machines().is_absent(node) {
        return Ok(true);
    }
    let life = Nanos(longest_life.0 + MARGIN.0).min(world.system().limits.recovery);
    let has_loop = |world: &World<'_>| world.servers().crash_loop() == Some(node);
    let stays = world.persist(|world, _| {
        let failures = world.servers().failures(node).0;
        let until_ns = world.after(life);
        world.go_on(until_ns, &has_loop)?;
        Ok(match () {
            () if has_loop(world) => Ok(false),
            () if world.servers().failures(node).0 == failures => Ok(true),
            () => Err(()),
        })
    })?;
    Ok(stays == Ok(true))
}
