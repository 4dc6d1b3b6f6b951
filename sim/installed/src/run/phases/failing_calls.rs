//! Asks whether calls may keep failing although no fault is active. [`harness::failing_calls`] has the rule.

use harness::{failing_calls::Probe, plan::Nanos};
use serde_json::Value;

use super::{
    calm_period::{CalmWorkload, await_idle},
    recovery::report_no_recovery,
    requests::{kill_client, request_one},
};
use crate::{
    facts::frozen::{FrozenText as _, NoRecovery},
    run::{
        components::{clients::OperationError, programs::ClientId},
        state::Stop,
        world::World,
    },
    spec::terms::{CoverageGap, Question},
};

const KEY: &str = "client.may-fail";

type Reply = Result<Value, OperationError>;

/// A function that failed too often in a probe.
struct Failing {
    function: &'static str,
    last_error: OperationError,
    has_succeeded: bool,
}

/// Probes a workload whose calm period had these `replies`, if too many of them are errors.
pub fn probe(world: &mut World<'_>, workload: &impl CalmWorkload, replies: &[Reply]) -> Result<(), Stop> {
    let (client, nodes) = (&world.system().client, world.machines().data_nodes());
    let failures = replies.iter().filter(|reply| has_failed(reply)).count();
    let probe = Probe::after(failures as u64, replies.len() as u64, nodes.len() as u64, client.routes);
    let Some(probe) = probe.filter(|_| client.may_fail != Some(true)) else { return Ok(()) };
    if find_failing(world, workload, probe, Nanos::ZERO)?.is_none() {
        return Ok(());
    }
    world.run_for(world.system().limits.recovery)?;
    let Some(Failing { function, last_error, has_succeeded }) = find_failing(world, workload, probe, client.every)?
    else {
        return Ok(());
    };

    let may_have_removed_data = client.verify.is_some() || world.statuses().any(|status| status.changes_data_at_rest);
    if may_have_removed_data && !has_succeeded {
        world.record_gap(CoverageGap::LastCalls.with(&[function]));
    } else if client.may_fail == Some(false) {
        let message = format!("`{function}` keeps failing although no fault is active: {last_error}");
        return report_no_recovery(world, nodes[0], message, &NoRecovery::calls_fail(last_error.frozen_text()));
    } else {
        world.obligations().ask(Question::CallsFail.with(&[KEY, function]));
    }
    Ok(())
}

fn has_failed(reply: &Reply) -> bool {
    !matches!(reply, Ok(_) | Err(OperationError::Slow))
}

/// Probes each function with a fresh client, which waits for `pause` before each call.
fn find_failing<W: CalmWorkload>(
    world: &mut World<'_>,
    workload: &W,
    probe: Probe,
    pause: Nanos,
) -> Result<Option<Failing>, Stop> {
    let client = workload.start_client(world, 0)?;
    let mut failing = None;
    if await_idle(world, &[client])? {
        for function in workload.sure_functions(world, client) {
            if failing.is_none() {
                failing = probe_function(world, workload, client, function, probe, pause)?;
            }
        }
    }
    kill_client(world, client);
    Ok(failing)
}

fn probe_function<W: CalmWorkload>(
    world: &mut World<'_>,
    workload: &W,
    client: ClientId,
    (function, name): (W::Function, &'static str),
    probe: Probe,
    pause: Nanos,
) -> Result<Option<Failing>, Stop> {
    // The node that has accepted a call stays first.
    let mut nodes = world.machines().data_nodes();
    let (mut failures, mut has_succeeded) = (0, false);
    for _ in 0..probe.calls {
        world.run_for(pause)?;
        let mut error = None;
        for _ in 0..probe.attempts {
            if world.clients().get(client).is_gone() || world.clients().open_calls().overdue().is_some() {
                return Ok(None);
            }
            let call = workload.call(world, client, function);
            let reply = request_one(world, client, call, nodes[0])?;
            if !has_failed(&reply) {
                (error, has_succeeded) = (None, true);
                break;
            }
            error = reply.err();
            nodes.rotate_left(1);
        }
        failures += u64::from(error.is_some());
        if let Some(last_error) = error.filter(|_| failures > probe.failures_max) {
            return Ok(Some(Failing { function: name, last_error, has_succeeded }));
        }
    }
    Ok(None)
}
