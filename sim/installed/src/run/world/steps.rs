//! Executes the steps of a plan, and removes all faults when the fault phase ends.
//!
//! The event loop calls this module when a step becomes due. It injects faults directly. Steps that take time, such as
//! `admin` and `check`, go into a queue (the operator's queue), from which the script executes them.

use harness::{
    event::SimulatorEvent,
    plan::{Action as _, Endpoint, Nanos, On, Sides, When},
    system::Setup as _,
};
use machine::{
    cluster::HostId,
    disk::DiskModel,
    kernel::fault::{Effect, Fault},
};

use super::{
    WHOLE_SYSTEM, World, damage::corrupt_file, expectations, failpoints, outages, targets::resolve_target,
    workload::Notification,
};
use crate::{
    facts::Fact,
    run::{
        components::{
            delays,
            faults::{ActiveFault, Hold, LinkQuality},
            inbox,
            pairs::Activity,
        },
        state::{NoEffect, Phase, RunState, Stop, Task},
    },
    spec::{
        faults::{LINK_FAULTS, effective_disk_model},
        steps::{Action, DiskFault, Isolation, StepKind},
    },
};

/// How long a server stays down after a `kill-process` step picked its oldest process, which kills the whole server.
const KILL_PROCESS_DOWNTIME: Nanos = Nanos::secs(1);

/// A one-way network link, as the indices of the sending and the receiving machine.
type Link = (usize, usize);

/// Executes the plan step at `position`, which has become due. A step that needs to wait, such as `admin` or `check`,
/// is queued for the script instead. After the fault phase, steps do nothing.
pub fn execute(world: &mut World<'_>, position: usize) -> Result<(), Stop> {
    let step = &world.run.plan.steps[position];
    let action = &step.action;
    if world.run.phase() != Phase::Work {
        return Ok(());
    }
    let kind = action.step_kind();
    if matches!(kind, StepKind::Admin | StepKind::Check | StepKind::Work | StepKind::Idle) || kind.is_state_step() {
        world.operator.enqueue(position);
        return Ok(());
    }

    let resolved_node = match action.target() {
        Some(name) => resolve_target(world, position, name.as_str())?.map(Some),
        None if kind == StepKind::Await => Ok(complete_await(&mut world.run, position)),
        None => Ok(world.run.implied_node(position)),
    };
    // Resolving a role runs a command, so the fault phase may have ended in the meantime.
    if world.run.phase() != Phase::Work {
        return Ok(());
    }

    if let Ok(Some(node)) = resolved_node {
        world.run.journal.note_last_file_operation(position, &mut world.run.cluster, node);
    }
    begin_step(world, position);
    let first_effect = world.run.event_feed.end();
    let began_ns = world.run.now_ns();
    let outcome = if world.faults.are_suspended(world.run.now_ns()) {
        Err(NoEffect::FaultsSuspended)
    } else {
        match resolved_node {
            Ok(Some(node)) if action.target().is_some() && world.run.machines.is_absent(node) => {
                Err(NoEffect::MachineAbsent { machine: world.run.machine_name(node) })
            }
            Ok(node) => match outages::admit(world, action, node) {
                Ok(()) => apply_action(world, position, action, node.unwrap_or(0))?.map(|()| node),
                Err(reason) => Err(reason),
            },
            Err(reason) => Err(reason),
        }
    };

    if let Ok(node) = &outcome
        && !kind.is_passive()
    {
        let node = node.filter(|_| !LINK_FAULTS.contains(&kind));
        world.run.event_feed.add_fault(first_effect, node, began_ns, position, action);
        world.faults.note_fault(&mut world.run, action.kind());
        let hosts = world.disturbances.note_fault(&mut world.run, action, node);
        world.clients.open_calls_mut().disturb(world.run.now_ns());
        if kind == StepKind::Forget {
            world.clients.note_silent_connections(|host| hosts.contains(&host));
        }
        world.notify_workloads(Notification::Fault);
    }
    // Steps that only wait or query would clutter the timeline.
    let is_timed_mark = kind == StepKind::Mark && !matches!(step.when, When::On(_));
    if is_timed_mark || matches!(action, Action::Ask { .. } | Action::Await {}) {
        world.run.recorder.hide_step(position);
    }
    world.run.end_step(position, outcome);
    Ok(())
}

/// Cancels the timeout of an `await` step that has become due. Returns the node that the following step targets if it
/// has `node = "same"`.
///
/// This is the node of the awaited event, or else the node that the step names, or else an arbitrary one. Only current
/// members without the `keep-up` key qualify, so the result can be `None`.
fn complete_await(run: &mut RunState<'_>, position: usize) -> Option<usize> {
    run.cancel_tasks(|task| task == Task::AwaitTimeout(position));

    let mut eligible = run.machines.members();
    eligible.retain(|node| !run.system.nodes[*node].is_kept_up);
    let named = match &run.plan.steps[position].when {
        When::On(On { node: Some(name), .. }) => run.machines.resolve_name(name.as_str()).first().copied(),
        _ => None,
    };
    let arbitrary = position.checked_rem(eligible.len()).map(|index| eligible[index]);
    [run.implied_node(position), named, arbitrary].into_iter().flatten().find(|node| eligible.contains(node))
}

/// Records in the timeline and the log that the plan step at `position` is starting. If no step ran before it, this
/// also notifies the workloads.
pub fn begin_step(world: &mut World<'_>, position: usize) {
    let is_first_step = world.faults.note_step();
    if is_first_step {
        world.notify_workloads(Notification::FirstStep);
    }

    let run = &mut world.run;
    let action = &run.plan.steps[position].action;
    let now_ns = run.now_ns();
    run.recorder.step_done(position, action, now_ns);
    run.print_log_line(None, || format!("step {}: {}", position + 1, action.kind()));
}

/// Ends the fault phase: removes all faults and delays, resumes the clients, and starts the servers that are down.
pub fn end_fault_phase(world: &mut World<'_>) -> Result<(), Stop> {
    world.run.enter_phase(Phase::Healed);
    world.run.cluster.set_sync_time(0);
    delays::disable(&mut world.run);
    world.run.cluster.wire.set_segment_bytes(0);
    world.run.cluster.wire.set_duplicate_ppm(0);
    world.set_clients_paused(false);
    world.faults.end_all(&mut world.run);

    // Releases that cannot be rolled back need not work together indefinitely, so complete a partial upgrade.
    let system = world.run.system;
    if !system.has_rollback && world.run.machines.nodes().any(|node| world.servers.wants_upgrade(node)) {
        for node in world.run.machines.nodes() {
            if system.nodes[node].upgrade.is_some() && !world.servers.wants_upgrade(node) {
                world.servers.choose_release(node, true);
                world.stop_server(node, Nanos::ZERO);
            }
        }
    }

    for node in world.run.machines.nodes() {
        inbox::append(&world.run, node, inbox::HEAL)?;
        world.start_server(node)?;
    }
    world.run.record_simulator_event(WHOLE_SYSTEM, SimulatorEvent::Healed {});
    Ok(())
}

/// Executes a `heal` step without a node: ends all active faults early, and starts the servers that were waiting for a
/// restart. The fault phase continues.
fn heal_all(world: &mut World<'_>) -> Result<(), Stop> {
    let down_nodes: Vec<usize> = world.run.machines.nodes().filter(|node| world.run.will_start(*node)).collect();
    world.run.cancel_tasks(|task| matches!(task, Task::EndFault(_) | Task::StartServer(_)));
    world.servers.cancel_downtimes();
    world.faults.end_all(&mut world.run);
    world.run.machines.nodes().try_for_each(|node| inbox::append(&world.run, node, inbox::HEAL))?;
    if std::mem::take(&mut world.clients_paused_until_ns) > world.run.now_ns() {
        world.run.cancel_tasks(|task| task == Task::ResumeClients);
        world.run.schedule(Nanos::ZERO, Task::ResumeClients);
    }

    for node in down_nodes {
        world.start_server(node)?;
        world.note_activity(Activity::Return);
    }
    Ok(())
}

/// Executes a `heal` step for one node: ends the active faults that targeted it or suspended one of its threads, and
/// starts its server if that was waiting for a restart.
fn heal_node(world: &mut World<'_>, node: usize) -> Result<(), Stop> {
    let World { run, faults, .. } = world;
    let mut positions: Vec<usize> =
        (0..run.plan.steps.len()).filter(|position| run.target_node(*position) == Some(node)).collect();
    positions.extend(faults.healable_holds(node));
    for position in positions {
        run.cancel_tasks(|task| task == Task::EndFault(position));
        faults.end(run, position);
    }

    if !run.will_start(node) {
        return Ok(());
    }
    run.cancel_tasks(|task| task == Task::StartServer(node));
    world.start_server(node)
}

/// Applies the action of the plan step at `position`, which usually injects a fault. `node` is the step's resolved
/// target, and is 0 if it has none. The inner error says why the action had no effect.
fn apply_action(
    world: &mut World<'_>,
    position: usize,
    action: &Action,
    node: usize,
) -> Result<Result<(), NoEffect>, Stop> {
    let machine_names = world.run.system.endpoints();
    let machine_index = |endpoint: &Endpoint| find_endpoint(&machine_names, endpoint);
    let machine_down = || Ok(Err(NoEffect::MachineDown { machine: machine_names[node].clone() }));

    match action {
        Action::Kill { down, .. } => {
            if !world.servers.is_running(node) {
                return machine_down();
            }
            world.kill_server(node)?;
            world.run.schedule(*down, Task::StartServer(node));
        }
        Action::KillProcess { younger, .. } => {
            if !world.servers.is_running(node) {
                return machine_down();
            }
            if world.servers.kill_process(&mut world.run, node, *younger) {
                world.faults.note_killed_process(node, world.run.cluster.now_ns());
            } else {
                world.kill_server(node)?;
                world.run.schedule(KILL_PROCESS_DOWNTIME, Task::StartServer(node));
            }
        }
        Action::PowerLoss { down, disk, draw, .. } => {
            if world.servers.is_off(node) {
                return machine_down();
            }
            cut_power(world, node, *disk, *draw)?;
            world.run.schedule(*down, Task::StartServer(node));
        }
        Action::Restart { down, .. } => {
            if !world.stop_server(node, *down) {
                return machine_down();
            }
        }
        // With `back`, the step is a rollback.
        Action::Upgrade { back, .. } => return Ok(switch_release(world, node, !back)),
        Action::Pause { lasting, .. } => {
            if !world.servers.is_running(node) {
                return machine_down();
            }
            world.run.record_simulator_event(node, SimulatorEvent::Paused {});
            world.faults.begin(&mut world.run, position, ActiveFault::Pause(node), *lasting);
        }
        Action::Partition { sides, lasting } => {
            let links = partition_links(&machine_names, sides);
            world.faults.begin(&mut world.run, position, ActiveFault::Cuts(links), *lasting);
        }
        Action::Cut { from, to, lasting } => {
            let from = machine_index(from);
            let to = machine_index(to);
            if from == to {
                return Ok(Err(NoEffect::LinkToItself));
            }
            world.faults.begin(&mut world.run, position, ActiveFault::Cuts(vec![(from, to)]), *lasting);
        }
        Action::SlowLink { from, to, delay, loss, rate, lasting } => {
            let quality = LinkQuality { delay: *delay, loss: *loss, rate: *rate };
            let fault = ActiveFault::SlowLink(machine_index(from), machine_index(to), quality);
            world.faults.begin(&mut world.run, position, fault, *lasting);
        }
        Action::Reset { from, to } => {
            let connections = world.run.cluster.reset(machine_index(from) as HostId, machine_index(to) as HostId);
            if connections == 0 {
                return Ok(Err(NoEffect::NoConnection));
            }
        }
        Action::Forget { from, to } => {
            let connections = world.run.cluster.forget(machine_index(from) as HostId, machine_index(to) as HostId);
            if connections == 0 {
                return Ok(Err(NoEffect::NoConnection));
            }
        }
        Action::Clock { by, drift, .. } => {
            world.run.cluster.step_clock(node as HostId, by.0);
            world.run.cluster.set_clock_drift(node as HostId, *drift);
        }
        Action::DiskFault { kind, skip, count, .. } => {
            let effect = match kind {
                DiskFault::WriteEio => Effect::WriteFails,
                DiskFault::NoSpace => Effect::DiskIsFull,
                DiskFault::SyncEio => Effect::SyncFails,
                DiskFault::Stall => Effect::SyncStalls,
            };
            world.faults.note_disk_fault(position);
            return Ok(inject_disk_fault(&mut world.run, node, effect, *skip, *count).map(drop));
        }
        Action::DiskFull { lasting, .. } => {
            let skip = 0;
            let count = u64::MAX;
            match inject_disk_fault(&mut world.run, node, Effect::DiskIsFull, skip, count) {
                Ok(fault_id) => {
                    world.faults.begin(&mut world.run, position, ActiveFault::DiskFull(node, fault_id), *lasting)
                }
                Err(reason) => return Ok(Err(reason)),
            }
        }
        Action::Isolate { lasting, how: isolation, .. } => {
            let links = isolation_links(world, node, *isolation);
            if links.is_empty() {
                return Ok(Err(NoEffect::NoOtherMachine));
            }
            world.faults.begin(&mut world.run, position, ActiveFault::Cuts(links), *lasting);
        }
        Action::Stall { lasting, .. } => {
            let until_ns = fault_end_ns(&mut world.run, *lasting);
            world.run.cluster.stall(node as HostId, until_ns);
            world.faults.begin(&mut world.run, position, ActiveFault::DiskStall(node, until_ns), *lasting);
        }
        Action::Hold { lasting } => return Ok(hold_thread(world, position, node, *lasting)),
        Action::FailedCall {} => {
            if !runs_at_event(&world.run, position) {
                return Ok(Err(NoEffect::NotWaitingForCall));
            }
            return Ok(world.calls.fail_pending_call(&mut world.run, &mut world.programs));
        }
        Action::Failpoint { lasting, .. } => failpoints::begin(world, position, node, *lasting),
        Action::NewAddress { down, reuses, .. } => {
            if !world.run.system.nodes[node].has_dynamic_address {
                return Ok(Err(NoEffect::FixedAddress { machine: machine_names[node].clone() }));
            }
            if world.servers.is_running(node) {
                world.kill_server(node)?;
                world.run.schedule(*down, Task::StartServer(node));
            }
            world.addresses.change(&mut world.run, node, *reuses);
        }
        Action::Damage { path, place, kind, .. } => return corrupt_file(world, node, path, *place, *kind),
        Action::Ask { .. } => {
            let include_slow = true;
            world.query_invariants(node, include_slow)?;
        }
        Action::Heal { node: None } => heal_all(world)?,
        Action::Heal { node: Some(_) } => heal_node(world, node)?,
        Action::Finish {} => world.run.end_fault_phase_early(),
        Action::Sweep { states, node: named_node } => {
            let only_node = named_node.is_some().then_some(node);
            return Ok(world.sweep.save_snapshot(&mut world.run, &world.servers, *states, only_node));
        }
        Action::Start { release, is_clean, .. } => start_anew(world, node, *release, *is_clean)?,
        Action::PauseClients { lasting } => world.keep_clients_paused_for(*lasting),
        Action::Tell { line, .. } => inbox::append(&world.run, node, line)?,
        Action::Expect {} | Action::Forbid {} => expectations::decide(&mut world.run, position),
        Action::Mark {} | Action::Await {} => {}
        Action::Admin { .. }
        | Action::Check { .. }
        | Action::Work { .. }
        | Action::Idle { .. }
        | Action::Apply { .. }
        | Action::Begin { .. }
        | Action::ReadState {}
        | Action::CompareState {} => unreachable!("the operator takes this step"),
    }
    Ok(Ok(()))
}

/// Executes a `start` step. `release` counts from 1.
fn start_anew(world: &mut World<'_>, node: usize, release: Option<u64>, is_clean: bool) -> Result<(), Stop> {
    if let Some(number) = release {
        world.servers.set_release(node, number.saturating_sub(1) as usize);
        world.note_activity(Activity::Upgrade);
    }
    if is_clean && world.stop_server(node, Nanos::ZERO) {
        return Ok(());
    }
    if world.servers.is_running(node) {
        world.kill_server(node)?;
    }
    world.cancel_start(node);
    world.start_server(node)
}

/// Returns the index of the machine that a network fault names.
fn find_endpoint(machine_names: &[String], endpoint: &Endpoint) -> usize {
    machine_names.iter().position(|name| name == endpoint.as_str()).expect("the parser knows the name")
}

/// Cuts a node's power, so that it may lose unsynced writes. `disk_model` overrides the system file's disk model, and
/// `survivor_choice` selects which of those writes survive.
fn cut_power(
    world: &mut World<'_>,
    node: usize,
    disk_model: Option<DiskModel>,
    survivor_choice: u64,
) -> Result<(), Stop> {
    // The power loss matters even if the server was already killed, because its writes may still be unsynced.
    if world.servers.is_running(node) {
        world.kill_server(node)?;
    }

    let includes_partial_lines = true;
    world.logs.read_files(&mut world.run, node, includes_partial_lines)?;
    let disk_model = effective_disk_model(world.run.system, disk_model);
    let (unsynced, lost) = world.servers.cut_power(&mut world.run, node, (disk_model, survivor_choice))?;
    world.logs.reopen_files(&world.run, node);
    world.run.record_fact(node, Fact::PowerLost { changes: unsynced as u64, lost: lost as u64 });
    Ok(())
}

/// Executes an `upgrade` step: restarts a node's server with the upgraded release if `is_upgrade` is set, and with the
/// original one otherwise. With `rolling = false`, all nodes that have a second release switch together. The error says
/// why there was nothing to switch.
fn switch_release(world: &mut World<'_>, node: usize, is_upgrade: bool) -> Result<(), NoEffect> {
    let system = world.run.system;
    if system.nodes[node].upgrade.is_none() || world.run.machines.first_release() + 1 == system.release_count() {
        return Err(NoEffect::NoOtherRelease { machine: world.run.machine_name(node) });
    }
    if world.servers.wants_upgrade(node) == is_upgrade {
        return Err(NoEffect::SameRelease { machine: world.run.machine_name(node) });
    }
    if !is_upgrade && world.operator.has_ended_rollback() {
        return Err(NoEffect::RollbackEnded);
    }

    world.note_activity(Activity::Upgrade);
    for other in world.run.machines.nodes() {
        if other == node || (!system.is_rolling && system.nodes[other].upgrade.is_some()) {
            // A server that is down switches at its next start.
            world.stop_server(other, Nanos::ZERO);
            world.servers.choose_release(other, is_upgrade);
        }
    }
    Ok(())
}

/// Returns the links that a `partition` step cuts: from every machine to every machine on a different side.
fn partition_links(machine_names: &[String], sides: &Sides) -> Vec<Link> {
    let resolve = |side: &Vec<Endpoint>| side.iter().map(|endpoint| find_endpoint(machine_names, endpoint)).collect();
    let sides: Vec<Vec<usize>> = sides.0.iter().map(resolve).collect();

    let mut links = Vec::new();
    for (sending_side, senders) in sides.iter().enumerate() {
        for (receiving_side, receivers) in sides.iter().enumerate() {
            if sending_side == receiving_side {
                continue;
            }
            for &from in senders {
                links.extend(receivers.iter().map(|&to| (from, to)));
            }
        }
    }
    links
}

/// Returns the links that an `isolate` step cuts to separate `node` from the other nodes.
fn isolation_links(world: &World<'_>, node: usize, isolation: Isolation) -> Vec<Link> {
    let machines = &world.run.machines;
    let mut outside: Vec<usize> = machines.nodes().filter(|other| *other != node).collect();
    // Cut only the link to the busiest of the other nodes.
    if isolation == Isolation::OneLink {
        outside = world.traffic.busiest_first(&world.run, outside);
        outside.truncate(1);
    }
    if isolation == Isolation::Fully {
        outside.extend(machines.client(0)..machines.names().len());
    }
    let mut inside = Vec::new();
    if isolation == Isolation::WithClients {
        inside.extend(machines.client(0)..machines.operator());
    }
    inside.push(node);

    let mut links = Vec::new();
    for &inner in &inside {
        for &outer in &outside {
            // A deaf node can still send, and a mute one can still receive.
            if isolation != Isolation::Deaf {
                links.push((inner, outer));
            }
            if isolation != Isolation::Mute {
                links.push((outer, inner));
            }
        }
    }
    links
}

/// Executes a `hold` step: suspends the thread that caused the awaited event for `duration`, while other threads run.
/// Fails if no thread is stopped at such an event.
fn hold_thread(world: &mut World<'_>, position: usize, node: usize, duration: Nanos) -> Result<(), NoEffect> {
    let duration_ns = fault_end_ns(&mut world.run, duration) - world.run.cluster.now_ns();
    if !runs_at_event(&world.run, position) || !world.run.cluster.hold(duration_ns) {
        return Err(NoEffect::NoThreadToHold);
    }

    world.function_entries.note_hold(&mut world.run, position, duration_ns);
    let hold = Hold::new(&mut world.run, node, duration_ns);
    world.faults.begin(&mut world.run, position, ActiveFault::Hold(hold), duration);
    Ok(())
}

/// Whether the plan step at `position` executes while the thread that caused an awaited event is still stopped there.
/// That is the case if the step waits for the event itself, or follows an `await` step without a delay.
fn runs_at_event(run: &RunState<'_>, position: usize) -> bool {
    match &run.plan.steps[position].when {
        When::On(_) => true,
        When::After { step, wait } => {
            // Plans number their steps from 1.
            *wait == Nanos::ZERO && run.plan.steps[*step as usize - 1].action.step_kind() == StepKind::Await
        }
        When::At(_) => false,
    }
}

/// Returns the time at which a disk stall or thread suspension that starts now must end: after `duration`, but no later
/// than the planned end of the fault phase. The limit is applied up front, because nothing can cut a stall short once a
/// thread is waiting for it.
fn fault_end_ns(run: &mut RunState<'_>, duration: Nanos) -> u64 {
    let phase_end_ns = run.faults_began_ns().saturating_add(run.fault_phase_length().0);
    run.deadline_after(duration).min(phase_end_ns).max(run.cluster.now_ns())
}

/// Makes `count` of a node's disk calls fail or stall, as `effect` says, after letting `skip` matching calls pass.
/// Returns the ID with which the fault can be removed.
fn inject_disk_fault(
    run: &mut RunState<'_>,
    node: usize,
    effect: Effect,
    skip: u64,
    count: u64,
) -> Result<usize, NoEffect> {
    let fault = Fault { effect, from_ns: run.cluster.now_ns(), skip, count };
    run.cluster.add_disk_fault(node as HostId, fault).ok_or(NoEffect::TooManyDiskFaults)
}
