//! Demands that a function still works after the faults.
//!
//! `verify` or the end of a client may have removed the data by then. So a function is to blame only while a write
//! works.

use harness::plan::Nanos;

use super::recovery::silent;
use crate::{
    facts::frozen::{FrozenText, NoRecovery},
    run::{core::Stop, world::World},
    spec::terms::Gap,
};

/// The reason why an attempt to call a function has failed.
pub enum Failed<E> {
    /// The client does not get as far as the function.
    Before,
    /// The function fails with this error.
    Itself(E),
}

/// Repeats an attempt until it succeeds, at most for the time of recovery plus `further`.
pub fn demand<E: FrozenText>(
    world: &mut World<'_>,
    name: &str,
    further: Nanos,
    mut attempt: impl FnMut(&mut World<'_>, bool) -> Result<Result<(), Failed<E>>, Stop>,
) -> Result<(), Stop> {
    let time = Nanos(world.system().limits.recovery.0.saturating_add(further.0));
    let mut error = None;
    let last = world.persist_for(time, |world, is_late| {
        Ok(match attempt(world, is_late)? {
            Ok(()) => Ok(()),
            Err(Failed::Before) => Err(()),
            Err(Failed::Itself(why)) => {
                error = Some(why);
                Err(())
            }
        })
    })?;
    match (last, error) {
        (Ok(()), _) => Ok(()),
        (Err(()), Some(why)) => {
            let first = world.machines().holders()[0];
            let frozen = NoRecovery::function_fails(name, why.frozen_text());
            silent(world, first, format!("no `{name}` works although all faults have ended: {why}"), &frozen)
        }
        (Err(()), None) => {
            world.gap(Gap::LastCalls.with(&[name]));
            Ok(())
        }
    }
}
