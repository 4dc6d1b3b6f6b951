//! The *calm period*, in which fresh clients work after all faults and checks.
//!
//! A later fault excuses a call that hangs, and most plans end with one. So only this period shows whether a server
//! that has restarted answers every request. Its calls are not part of the history.

use harness::plan::Nanos;

use super::{failing_calls, open_calls::await_answers, requests::kill_client};
use crate::{
    client::orders::{Order, OrderStart, Request, RequestAction},
    run::{components::programs::ClientId, state::Stop, world::World},
    spec::knobs,
};

/// The calls come in this many bursts, which all clients start together.
const BURSTS: u64 = 6;

/// The built-in client kills a command only this long after the command is overdue.
const PATIENCE_MARGIN: Nanos = Nanos::secs(2);

/// The clients and the operations of one workload.
pub trait CalmWorkload {
    type Function: Copy;

    fn client_count(&self, world: &World<'_>) -> usize;

    /// Starts a client whose calls are not recorded.
    fn start_client(&self, world: &mut World<'_>, number: usize) -> Result<ClientId, Stop>;

    /// Generates at least one random request.
    fn requests(&self, world: &mut World<'_>, client: ClientId) -> Vec<Request>;

    /// Returns the client's functions that some node of a healthy system always accepts, each with its name.
    fn sure_functions(&self, world: &World<'_>, client: ClientId) -> Vec<(Self::Function, &'static str)>;

    /// Generates a call of such a function.
    fn call(&self, world: &mut World<'_>, client: ClientId, function: Self::Function) -> RequestAction;
}

/// Lets a workload make the calls that the plan's `calm-calls` knob asks for.
pub fn run(world: &mut World<'_>, workload: &impl CalmWorkload) -> Result<(), Stop> {
    let calls = world.plan().knobs.get(knobs::CALM_CALLS);
    if calls == 0 || world.clients().open_calls().overdue().is_some() {
        return Ok(());
    }
    let patience = Nanos(world.system().limits.recovery.0.saturating_add(PATIENCE_MARGIN.0));
    world.workload_context().clients.set_patience(Some(patience));
    let clients: Vec<ClientId> = (0..workload.client_count(world))
        .map(|number| workload.start_client(world, number))
        .collect::<Result<_, _>>()?;

    let burst_length = calls.div_ceil(BURSTS * clients.len() as u64) as usize;
    let mut are_idle = await_idle(world, &clients)?;
    for _ in 0..BURSTS {
        let mut ready = clients.clone();
        ready.retain(|id| world.clients().get(*id).takes_orders() && !world.clients().get(*id).is_gone());
        if !are_idle || ready.is_empty() {
            break;
        }
        for client in ready {
            send_burst(world, workload, client, burst_length)?;
        }
        let next_ns = world.deadline_after(Nanos(world.system().limits.time.0 / BURSTS / 2));
        are_idle = await_idle(world, &clients)?;
        world.run_until(next_ns, &|_| false)?;
    }
    await_answers(world)?;

    let mut replies = Vec::new();
    for client in clients {
        replies.extend(world.workload_context().clients.take_replies(client));
        kill_client(world, client);
    }
    if world.clients().open_calls().overdue().is_none() {
        failing_calls::probe(world, workload, &replies)?;
    }
    world.workload_context().clients.set_patience(None);
    Ok(())
}

fn send_burst(world: &mut World<'_>, workload: &impl CalmWorkload, id: ClientId, length: usize) -> Result<(), Stop> {
    let mut requests = Vec::new();
    while requests.len() < length {
        requests.extend(workload.requests(world, id));
    }
    requests.truncate(length);
    let start = if world.clients().get(id).is_worker() { OrderStart::At(0.0) } else { OrderStart::Pause(0.0) };
    world.workload_context().clients.send_order(id, Some(&Order { start, until: Some(f64::MAX), requests }))
}

/// Returns whether the clients finish in time, with no call overdue. One that chooses its operations works for `time`.
pub(super) fn await_idle(world: &mut World<'_>, clients: &[ClientId]) -> Result<bool, Stop> {
    let limits = &world.system().limits;
    let until_ns = world.deadline_after(Nanos(limits.time.0.saturating_add(limits.recovery.0)));
    let are_idle = |world: &World<'_>| clients.iter().all(|id| world.clients().get(*id).is_idle());
    let has_overdue = |world: &World<'_>| world.clients().open_calls().overdue().is_some();
    world.run_until(until_ns, &|world| are_idle(world) || has_overdue(world))?;
    Ok(are_idle(world) && !has_overdue(world))
}
