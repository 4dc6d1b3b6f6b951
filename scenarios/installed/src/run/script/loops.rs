//! Reports a server that is stuck in an endless loop as a failure of liveness.
//!
//! The machine notices such a loop by its CPU time, and then ends the run. A loop that waits for another thread looks
//! the same, although it would end on Linux. If that is possible, the run stays without a verdict.

use harness::{event::Text, plan::Nanos, run::Failure};

use crate::{
    facts::{Fact, frozen},
    last_words::shown,
    run::{core::Phase, parts::programs::Owner, world::World},
};

/// A loop counts as endless once the other threads have run for this time without ending it.
pub const PATIENCE: Nanos = Nanos::secs(10);

/// Takes the error that has ended a run. If it is the endless loop of a server that was ready, this records a
/// violation. Otherwise it returns the error.
pub fn report(world: &mut World<'_>, error: Failure) -> Result<(), Failure> {
    let Some(found) = world.cluster().endless_loop().cloned() else { return Err(error) };
    let Some((Owner::Server(node), _)) = found.program.map(|program| world.programs().place(program)) else {
        return Err(error);
    };
    let may_wait_for_fault = world.faults().lasts();
    if !found.is_endless || may_wait_for_fault || world.phase() == Phase::Start || world.recorder().has_violation() {
        return Err(error);
    }
    let place = found.place.map(|place| format!(", and was last seen in {place}")).unwrap_or_default();
    let why = format!("the program is stuck in a loop: `{}` computes without end{place}", shown(&found.process));
    let site = world.core().kind(node);
    world.fact(
        node,
        Fact::Silent {
            why: Text::from(why),
            site,
            missing_file: None,
            headline: Some(frozen::ENDLESS_LOOP.to_owned()),
        },
    );
    Ok(())
}
