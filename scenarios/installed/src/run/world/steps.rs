//! Carries out the steps of a plan, and heals everything at their end.

use harness::{
    event::SimulatorEvent,
    plan::{Action as _, Endpoint, Nanos, On, When},
    system::Setup as _,
};
use machine::{
    cluster::HostId,
    kernel::fault::{Effect, Fault},
};

use super::{World, damage::damage, targets::target, workload::Happening};
use crate::{
    facts::Fact,
    run::{
        core::{Core, NoEffect, Phase, Stop, Task},
        parts::{
            delays,
            faults::{Hold, Lasting, Quality},
            pairs::Activity,
        },
    },
    spec::{
        faults::disk_of,
        steps::{Action, DiskFault, Isolation, Kind},
    },
};

/// The time after which a program starts again whose first process was killed.
const RESTART: Nanos = Nanos::secs(1);

/// A step of the plan takes effect.
pub fn step(world: &mut World<'_>, position: usize) -> Result<(), Stop> {
    let action = &world.core.plan.steps[position].action;
    if world.core.phase() != Phase::Work {
        return Ok(());
    }
    if matches!(action.sort(), Kind::Admin | Kind::Check | Kind::Work | Kind::Idle) || action.sort().is_of_state() {
        world.operator.queue(position);
        return Ok(());
    }
    let node = match action.target() {
        Some(name) => target(world, position, name.as_str())?.map(Some),
        None if action.sort() == Kind::Await => Ok(end_wait(&mut world.core, position)),
        None => Ok(world.core.subject(position)),
    };
    // The question for a role takes time.
    if world.core.phase() != Phase::Work {
        return Ok(());
    }
    if let Ok(Some(node)) = node {
        world.core.journal.before_step(position, &mut world.core.cluster, node);
    }
    begin_step(world, position);
    let done = match node {
        _ if world.faults.are_suspended(world.core.now_ns()) => Err(NoEffect::FaultsSuspended),
        Ok(Some(node)) if action.target().is_some() && world.core.machines.is_absent(node) => {
            Err(NoEffect::MachineAbsent { machine: world.core.name(node) })
        }
        Ok(node) => cause(world, position, action, node.unwrap_or(0))?.map(|()| node),
        Err(why) => Err(why),
    };
    if done.is_ok() && !action.sort().is_passive() {
        world.faults.note_fault(&mut world.core, action.kind());
        world.tell(Happening::Fault);
    }
    let only_waits = action.sort() == Kind::Mark && !matches!(world.core.plan.steps[position].when, When::On(_));
    if only_waits || matches!(action, Action::Count { .. } | Action::Ask { .. } | Action::Await {}) {
        world.core.recorder.hide_step(position);
    }
    world.core.end_step(position, done);
    Ok(())
}

/// Carries out a step `await` whose event has not come in time. The step counts as without effect, so that a regression
/// test notices if an event of its failure no longer comes.
pub fn give_up(core: &Core<'_>, position: usize) {
    if let When::On(on) = &core.plan.steps[position].when {
        core.recorder.step_did_nothing(position, format!("`{}` did not come within {}", on.fact, on.within));
    }
    core.recorder.step_is_due(position);
}

/// Ends the wait of a step `await`. Returns the machine of its event, or else another one that plans may inject faults
/// into.
fn end_wait(core: &mut Core<'_>, position: usize) -> Option<usize> {
    core.cancel(|task| task == Task::GiveUp(position));
    let mut members = core.machines.members();
    members.retain(|node| !core.system.nodes[*node].is_kept_up);
    let named = match &core.plan.steps[position].when {
        When::On(On { node: Some(name), .. }) => core.machines.called(name.as_str()).first().copied(),
        _ => None,
    };
    let any = position.checked_rem(members.len()).map(|at| members[at]);
    [core.subject(position), named, any].into_iter().flatten().find(|node| members.contains(node))
}

/// Notes that a step begins.
pub fn begin_step(world: &mut World<'_>, position: usize) {
    if world.faults.note_step() {
        world.tell(Happening::FirstStep);
    }
    let core = &mut world.core;
    let action = &core.plan.steps[position].action;
    let now_ns = core.now_ns();
    core.recorder.step_done(position, action, now_ns);
    core.log(None, || format!("step {}: {}", position + 1, action.kind()));
}

/// Ends all faults, and starts the programs that are down.
pub fn heal(world: &mut World<'_>) -> Result<(), Stop> {
    world.core.enter(Phase::Healed);
    world.core.cluster.set_sync_time(0);
    delays::end(&mut world.core);
    world.core.cluster.wire.set_segment_bytes(0);
    world.core.cluster.wire.set_duplicate_ppm(0);
    world.hold_clients(false);
    world.faults.end_all(&mut world.core);
    let system = world.core.system;
    let nodes = world.core.machines.nodes();
    // Releases without a way back need not work together for ever.
    if !world.core.system.has_rollback && nodes.clone().any(|node| world.servers.wants_upgrade(node)) {
        for node in nodes.clone() {
            if system.nodes[node].upgrade.is_some() && !world.servers.wants_upgrade(node) {
                world.servers.choose_release(node, true);
                world.ask_to_stop(node, Nanos::ZERO);
            }
        }
    }
    nodes.into_iter().try_for_each(|node| world.start(node))?;
    world.core.happened(0, SimulatorEvent::Healed {});
    Ok(())
}

/// Ends all lasting faults early, and starts the programs that they keep down.
fn end_faults(world: &mut World<'_>) -> Result<(), Stop> {
    let down: Vec<usize> = world.core.machines.nodes().filter(|node| world.core.will_start(*node)).collect();
    world.core.cancel(|task| matches!(task, Task::End(_) | Task::Start(_)));
    world.servers.shorten_stops();
    world.faults.end_all(&mut world.core);
    down.into_iter().try_for_each(|node| {
        world.start(node)?;
        world.note_activity(Activity::Return);
        Ok(())
    })
}

/// Ends the lasting faults whose steps have named `node` early, and starts its program if a fault keeps it down.
fn end_faults_of(world: &mut World<'_>, node: usize) -> Result<(), Stop> {
    let World { core, faults, .. } = world;
    let named = (0..core.plan.steps.len()).filter(|at| core.target(*at) == Some(node));
    for position in named.chain(faults.holds_of(core, node)).collect::<Vec<_>>() {
        core.cancel(|task| task == Task::End(position));
        faults.end(core, position);
    }
    if !core.will_start(node) {
        return Ok(());
    }
    core.cancel(|task| task == Task::Start(node));
    world.start(node)
}

/// The links that the step `isolate` cuts.
fn isolation(world: &World<'_>, node: usize, how: Isolation) -> Vec<(usize, usize)> {
    let machines = &world.core.machines;
    let mut others: Vec<usize> = machines.nodes().filter(|other| *other != node).collect();
    if how == Isolation::OneLink {
        others = world.traffic.ranked(&world.core, others).into_iter().take(1).collect();
    }
    let clients = (machines.client(0)..machines.operator()).filter(|_| how == Isolation::WithClients);
    let links = clients.chain([node]).flat_map(|inner| others.iter().map(move |other| (inner, *other)));
    let is_cut = |(from, to): &(usize, usize)| match how {
        Isolation::Deaf => *to == node,
        Isolation::Mute => *from == node,
        Isolation::Alone | Isolation::WithClients | Isolation::OneLink => true,
    };
    links.flat_map(|(a, b)| [(a, b), (b, a)]).filter(is_cut).collect()
}

/// Carries out an action. `node` is the machine that it names, if any. Returns the reason if it does nothing.
fn cause(world: &mut World<'_>, position: usize, action: &Action, node: usize) -> Result<Result<(), NoEffect>, Stop> {
    let endpoints = world.core.system.endpoints();
    let machine = |name: &str| endpoints.iter().position(|known| known == name).expect("the parser knows the name");
    let name = &endpoints[node];
    let is_down = || Ok(Err(NoEffect::MachineDown { machine: name.clone() }));
    match action {
        Action::Kill { down, .. } => {
            if !world.servers.runs(node) {
                return is_down();
            }
            world.kill(node);
            world.core.at(*down, Task::Start(node));
        }
        Action::KillProcess { younger, .. } => {
            if !world.servers.runs(node) {
                return is_down();
            }
            if world.servers.kill_process(&mut world.core, node, *younger) {
                world.faults.note_killed_process(node, world.core.cluster.now_ns());
            } else {
                world.kill(node);
                world.core.at(RESTART, Task::Start(node));
            }
        }
        Action::PowerLoss { down, disk, draw, .. } => {
            if world.servers.is_off(node) {
                return is_down();
            }
            // After a kill, the disk has not written everything yet.
            if world.servers.runs(node) {
                world.kill(node);
            }
            world.logs.read_files(&mut world.core, node, true)?;
            let disk = disk_of(world.core.system, *disk);
            let (changes, lost) = world.servers.cut_power(&mut world.core, node, (disk, *draw))?;
            world.logs.reopen_files(&world.core, node);
            world.core.fact(node, Fact::PowerLost { changes: changes as u64, lost: lost as u64 });
            world.core.at(*down, Task::Start(node));
        }
        Action::Restart { down, .. } => {
            if !world.ask_to_stop(node, *down) {
                return is_down();
            }
        }
        Action::Upgrade { back, .. } => {
            if world.core.system.nodes[node].upgrade.is_none() {
                return Ok(Err(NoEffect::NoOtherRelease { machine: name.clone() }));
            }
            if world.servers.wants_upgrade(node) != *back {
                return Ok(Err(NoEffect::SameRelease { machine: name.clone() }));
            }
            world.note_activity(Activity::Upgrade);
            let system = world.core.system;
            let is_rolling = world.core.system.is_rolling;
            let changes = |other: &usize| *other == node || !is_rolling && system.nodes[*other].upgrade.is_some();
            for node in world.core.machines.nodes().filter(changes) {
                // A program that is down changes its release with its next start.
                world.ask_to_stop(node, Nanos::ZERO);
                world.servers.choose_release(node, !back);
            }
        }
        Action::Pause { lasting, .. } => {
            if !world.servers.runs(node) {
                return is_down();
            }
            world.core.happened(node, SimulatorEvent::Paused {});
            world.faults.begin(&mut world.core, position, Lasting::Pause(node), *lasting);
        }
        Action::Partition { sides, lasting } => {
            let side = |ends: &Vec<Endpoint>| -> Vec<usize> { ends.iter().map(|end| machine(end.as_str())).collect() };
            let sides: Vec<Vec<usize>> = sides.0.iter().map(side).collect();
            let mut cuts = Vec::new();
            for (one, other) in sides.iter().enumerate().flat_map(|(at, one)| {
                sides.iter().enumerate().filter(move |(place, _)| *place != at).map(move |(_, other)| (one, other))
            }) {
                cuts.extend(one.iter().flat_map(|from| other.iter().map(move |to| (*from, *to))));
            }
            world.faults.begin(&mut world.core, position, Lasting::Cuts(cuts), *lasting);
        }
        Action::Cut { from, to, lasting } => {
            let link = (machine(from.as_str()), machine(to.as_str()));
            if link.0 == link.1 {
                return Ok(Err(NoEffect::LinkToItself));
            }
            world.faults.begin(&mut world.core, position, Lasting::Cuts(vec![link]), *lasting);
        }
        Action::SlowLink { from, to, delay, loss, rate, lasting } => {
            let quality = Quality { delay: *delay, loss: *loss, rate: *rate };
            world.faults.begin(
                &mut world.core,
                position,
                Lasting::Slow(machine(from.as_str()), machine(to.as_str()), quality),
                *lasting,
            );
        }
        Action::Reset { from, to } => {
            let from = machine(from.as_str()) as HostId;
            let to = machine(to.as_str()) as HostId;
            if world.core.cluster.reset(from, to) == 0 {
                return Ok(Err(NoEffect::NoConnection));
            }
        }
        Action::Forget { from, to } => {
            let from = machine(from.as_str()) as HostId;
            let to = machine(to.as_str()) as HostId;
            if world.core.cluster.forget(from, to) == 0 {
                return Ok(Err(NoEffect::NoConnection));
            }
        }
        Action::Clock { by, drift, .. } => {
            let host = node as HostId;
            world.core.cluster.step_clock(host, by.0);
            world.core.cluster.set_clock_drift(host, *drift);
        }
        Action::DiskFault { kind, skip, count, .. } => {
            let effect = match kind {
                DiskFault::WriteEio => Effect::WriteFails,
                DiskFault::NoSpace => Effect::DiskIsFull,
                DiskFault::SyncEio => Effect::SyncFails,
                DiskFault::Stall => Effect::SyncStalls,
            };
            return Ok(disk_fault(&mut world.core, node, effect, (*skip, *count)).map(|_| ()));
        }
        Action::DiskFull { lasting, .. } => {
            match disk_fault(&mut world.core, node, Effect::DiskIsFull, (0, u64::MAX)) {
                Ok(number) => world.faults.begin(&mut world.core, position, Lasting::Disk(node, number), *lasting),
                Err(why) => return Ok(Err(why)),
            }
        }
        Action::Isolate { lasting, how, .. } => {
            let cuts = isolation(world, node, *how);
            if cuts.is_empty() {
                return Ok(Err(NoEffect::NoOtherMachine));
            }
            world.faults.begin(&mut world.core, position, Lasting::Cuts(cuts), *lasting);
        }
        Action::Stall { lasting, .. } => {
            let until_ns = end_of(&mut world.core, *lasting);
            world.core.cluster.stall(node as HostId, until_ns);
            world.faults.begin(&mut world.core, position, Lasting::Stall, *lasting);
        }
        Action::Hold { lasting } => {
            let lasting_ns = end_of(&mut world.core, *lasting) - world.core.cluster.now_ns();
            if !is_at_event(&world.core, position) || !world.core.cluster.hold(lasting_ns) {
                return Ok(Err(NoEffect::NoThreadToHold));
            }
            world.entries.note_hold(&mut world.core, position, lasting_ns);
            let hold = Hold::new(&mut world.core, node, lasting_ns);
            world.faults.begin(&mut world.core, position, Lasting::Hold(hold), *lasting);
        }
        Action::FailedCall {} if !is_at_event(&world.core, position) => {
            return Ok(Err(NoEffect::NotWaitingForCall));
        }
        Action::FailedCall {} => return Ok(world.calls.fail(&mut world.core)),
        Action::Damage { path, place, kind, .. } => return damage(world, node, path, *place, *kind),
        Action::Ask { .. } => world.question(node, true)?,
        Action::Heal { node: None } => end_faults(world)?,
        Action::Heal { node: Some(_) } => end_faults_of(world, node)?,
        Action::Finish {} => world.core.finish(),
        Action::Sweep { states, node: only } => {
            return Ok(world.sweep.keep(&mut world.core, &world.servers, *states, only.as_ref().map(|_| node)));
        }
        Action::Count { is_pair: true, .. } => {
            let hold = world.core.earlier(position).and_then(|admin| world.core.earlier(admin));
            let is_hold = |step: &usize| world.core.plan.steps[*step].action.sort() == Kind::Hold;
            if hold.filter(is_hold).is_some_and(|hold| !world.faults.still_lasts(hold)) {
                return Ok(Err(NoEffect::HoldAlreadyOver));
            }
        }
        Action::Mark {} | Action::Await {} | Action::Count { .. } => {}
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

/// Whether a step acts while the thread that caused an awaited event stands still.
fn is_at_event(core: &Core<'_>, position: usize) -> bool {
    match &core.plan.steps[position].when {
        When::After { step, wait } => {
            *wait == Nanos::ZERO && core.plan.steps[*step as usize - 1].action.sort() == Kind::Await
        }
        when => matches!(when, When::On(_)),
    }
}

/// The time at which a fault ends that begins now. Nothing can end a stall early once a thread waits for it.
fn end_of(core: &mut Core<'_>, lasting: Nanos) -> u64 {
    let healed_ns = core.began_ns().saturating_add(core.time().0);
    core.after(lasting).min(healed_ns).max(core.cluster.now_ns())
}

fn disk_fault(core: &mut Core<'_>, node: usize, effect: Effect, (skip, count): (u64, u64)) -> Result<usize, NoEffect> {
    let fault = Fault { effect, from_ns: core.cluster.now_ns(), skip, count };
    core.cluster.add_disk_fault(node as HostId, fault).ok_or(NoEffect::TooManyDiskFaults)
}
