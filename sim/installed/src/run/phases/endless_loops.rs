//! Reports a server that is stuck in an endless loop as a liveness violation.
//!
//! The simulator aborts a run in which a thread computes for too long without a system call. If the loop may be waiting
//! for something, such as the end of a fault, the run has no verdict.

use harness::{event::Text, run::Failure};

use crate::{
    facts::{Fact, frozen},
    log_tail::display_line,
    run::{
        components::{computations::SUSPECT_AFTER, programs::Owner},
        state::{Phase, Stop},
        world::World,
    },
};

/// Extends a run with servers for as long as a thread stays in one long computation. That either ends, or the simulator
/// aborts the run. Otherwise an endless loop would pass whenever it begins late in the run.
pub fn await_suspect(world: &mut World<'_>) -> Result<(), Stop> {
    let mut suspects = world.cluster().computations_ns();
    suspects.retain(|_, computed_ns| *computed_ns > SUSPECT_AFTER.0);
    while world.system().has_servers() && !suspects.is_empty() {
        world.run_for(SUSPECT_AFTER)?;
        let earlier = std::mem::replace(&mut suspects, world.cluster().computations_ns());
        suspects.retain(|tid, computed_ns| earlier.get(tid).is_some_and(|earlier_ns| *computed_ns > *earlier_ns));
    }
    Ok(())
}

/// Converts the `failure` that aborted a run into a liveness violation, if its cause is an endless loop in a server.
/// Returns `Ok` if it recorded that violation.
///
/// It returns `failure` unchanged as the error if the loop may not be a bug, because it occurred during the first
/// startup or an active fault. It does the same if the run already has a violation.
pub fn report(world: &mut World<'_>, failure: Failure) -> Result<(), Failure> {
    let Some(busy_loop) = world.cluster().endless_loop().cloned() else { return Err(failure) };
    let Some(program) = busy_loop.program else { return Err(failure) };
    let (Owner::Server(node), _) = world.programs().owner_and_host(program) else { return Err(failure) };

    let may_await_end_of_fault = world.faults().any_active();
    let is_starting = world.phase() == Phase::Start;
    if may_await_end_of_fault || is_starting || world.recorder().has_violation() {
        return Err(failure);
    }

    let location = busy_loop.location.map(|place| format!(", and was last seen in {place}")).unwrap_or_default();
    let message = format!(
        "the program is stuck in a loop: `{}` computes without end{location}",
        display_line(&busy_loop.process)
    );
    let fact = Fact::Silent {
        why: Text::from(message),
        site: world.run().machine_kind(node),
        missing_file: None,
        headline: Some(frozen::ENDLESS_LOOP.to_owned()),
    };
    world.record_fact(node, fact);
    Ok(())
}
