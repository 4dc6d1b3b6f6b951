//! Requires a client function, such as `cas`, to work after the faults.
//!
//! These calls come at the very end, when `verify` or an exiting client may already have removed the data. A function
//! is therefore blamed only if the write that prepares its call succeeds.

use harness::plan::Nanos;

use super::recovery::report_no_recovery;
use crate::{
    facts::frozen::{FrozenText, NoRecovery},
    run::{state::Stop, world::World},
    spec::terms::CoverageGap,
};

/// The point at which an attempt to call a client function after the faults failed.
pub enum CallFailure<E> {
    /// The function was never called, because the client or a preceding write failed.
    Preparation,
    /// The function was called, and failed with this error.
    Function(E),
}

/// Retries `attempt`, which calls the client function `name`, for up to the `recovery` timeout plus `extra_time`. The
/// boolean argument of `attempt` says whether half of that time has passed.
///
/// If no attempt succeeds, and the function itself failed at least once, this reports a violation. If no attempt got as
/// far as calling the function, it only records that the function was not checked.
pub fn require_function<E: FrozenText>(
    world: &mut World<'_>,
    name: &str,
    extra_time: Nanos,
    mut attempt: impl FnMut(&mut World<'_>, bool) -> Result<Result<(), CallFailure<E>>, Stop>,
) -> Result<(), Stop> {
    let timeout = Nanos(world.system().limits.recovery.0.saturating_add(extra_time.0));
    let mut last_function_error = None;
    let outcome = world.retry_for(timeout, |world, is_late| {
        Ok(match attempt(world, is_late)? {
            Ok(()) => Ok(()),
            Err(CallFailure::Preparation) => Err(()),
            Err(CallFailure::Function(error)) => {
                last_function_error = Some(error);
                Err(())
            }
        })
    })?;
    if outcome.is_ok() {
        return Ok(());
    }

    let Some(error) = last_function_error else {
        world.record_gap(CoverageGap::LastCalls.with(&[name]));
        return Ok(());
    };
    let first_data_node = world.machines().data_nodes()[0];
    let frozen = NoRecovery::function_fails(name, error.frozen_text());
    report_no_recovery(
        world,
        first_data_node,
        format!("no `{name}` works although all faults have ended: {error}"),
        &frozen,
    )
}
