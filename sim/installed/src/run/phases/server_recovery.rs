//! Waits until all servers are ready and stay up, after the faults have ended.
//!
//! A server with the `restart` key may fail in the same way at every start. More restarts would then only cost time, so
//! the run skips them. But the server may be waiting for a lock or a session to expire. It is therefore started one
//! last time when the `recovery` timeout expires, and the run fails if that start does too.

use harness::plan::Nanos;

use super::{recovery::report_no_recovery, start::wait_until_ready_or_abort};
use crate::{
    facts::{Fact, frozen::NoRecovery},
    run::{components::servers::NotReady, state::Stop, world::World},
};

/// A server that exited earlier must outlive its longest previous uptime by this margin to count as staying up.
pub const UPTIME_MARGIN: Nanos = Nanos::secs(2);

/// A server that did not become ready, or did not stay up, after the faults ended.
struct UnrecoveredServer {
    node: usize,
    /// The message for the report.
    message: String,
    /// The same failure in the fixed wording that fingerprints use.
    frozen: NoRecovery,
    /// The time at which the server's `recovery` timeout expires.
    deadline_ns: u64,
}

/// Waits until every server is ready and stays up. Reports the first one that does not as a violation, and stops the
/// run.
pub fn await_servers(world: &mut World<'_>) -> Result<(), Stop> {
    let mut unrecovered = find_unrecovered(world)?;

    // Skip the remaining restarts of a crash loop, and try once more at the deadline.
    if let Some(UnrecoveredServer { node, deadline_ns, .. }) = unrecovered
        && world.servers().node_in_crash_loop() == Some(node)
        && world.now_ns() < deadline_ns
    {
        world.cancel_start(node);
        world.run_until(deadline_ns, &|_| false)?;
        world.start_server(node)?;
        unrecovered = find_unrecovered(world)?;
    }

    match unrecovered {
        Some(UnrecoveredServer { node, message, frozen, .. }) => report_no_recovery(world, node, message, &frozen),
        None => Ok(()),
    }
}

/// Waits for each server to become ready within the `recovery` timeout, and then to stay up. Returns the first one that
/// fails to. A crash loop of any server cuts the wait for readiness short.
fn find_unrecovered(world: &mut World<'_>) -> Result<Option<UnrecoveredServer>, Stop> {
    let recovery = world.system().limits.recovery;
    let deadline_ns = world.deadline_after(recovery);
    let has_crash_loop = |world: &World<'_>| world.servers().node_in_crash_loop().is_some();
    for node in world.machines().members() {
        if let Err(reason) = wait_until_ready_or_abort(world, node, deadline_ns, &has_crash_loop)? {
            // Blame the server in the crash loop, because the awaited one may depend on it.
            let (node, reason) = match world.servers().node_in_crash_loop() {
                Some(crashing) => (crashing, world.logs().with_log_tail(crashing, NotReady::Exited)),
                None => (node, reason),
            };
            let frozen = NoRecovery::not_ready(recovery, reason.error.frozen_summary(&world.run().mask));
            let message = format!("{recovery} after all faults had ended: {reason}");
            return Ok(Some(UnrecoveredServer { node, message, frozen, deadline_ns }));
        }
        world.obligations().note_serving(node);
        world.record_fact(node, Fact::Ready {});
    }

    for node in world.machines().nodes() {
        let deadline_ns = world.deadline_after(recovery);
        if !stays_up(world, node)? {
            let (message, frozen) = describe_crash_loop(world, node);
            return Ok(Some(UnrecoveredServer { node, message, frozen, deadline_ns }));
        }
    }
    Ok(None)
}

/// Reports a server that exits after every restart as a violation, and stops the run.
pub fn report_crash_loop(world: &mut World<'_>, node: usize) -> Result<(), Stop> {
    let (message, frozen) = describe_crash_loop(world, node);
    report_no_recovery(world, node, message, &frozen)
}

/// Describes a server that exits after every restart. Returns the report's message, and the fixed wording for the
/// fingerprint.
fn describe_crash_loop(world: &World<'_>, node: usize) -> (String, NoRecovery) {
    let message = world.logs().with_log_tail(node, "it ends again and again, although all faults have ended");
    (message.to_string(), NoRecovery::crash_loop(message.log_tail.as_deref()))
}

/// Waits to see whether a server that failed earlier, and was restarted by its `restart` key, stays up. Returns true if
/// it runs for longer than it did before any of those failures. It has until the `recovery` timeout to do so. A server
/// without failures passes immediately.
fn stays_up(world: &mut World<'_>, node: usize) -> Result<bool, Stop> {
    let (failures, longest_uptime) = world.servers().allowed_failures(node);
    if failures == 0 || world.machines().is_absent(node) {
        return Ok(true);
    }

    let required_uptime = Nanos(longest_uptime.0 + UPTIME_MARGIN.0).min(world.system().limits.recovery);
    let is_in_crash_loop = |world: &World<'_>| world.servers().node_in_crash_loop() == Some(node);
    // An attempt returns `Ok` with the final answer, or `Err` if the server failed again but may still recover.
    let outcome = world.retry(|world, _| {
        let (failures_before, _) = world.servers().allowed_failures(node);
        let until_ns = world.deadline_after(required_uptime);
        world.run_until(until_ns, &is_in_crash_loop)?;
        if is_in_crash_loop(world) {
            return Ok(Ok(false));
        }
        let (failures_after, _) = world.servers().allowed_failures(node);
        Ok(if failures_after == failures_before { Ok(true) } else { Err(()) })
    })?;
    Ok(outcome == Ok(true))
}
