//! The steps in which the operator waits: `check`, `work` and `idle`. The steps after them count from their end.
//!
//! A check reports only data that no lag explains. If the machines do not agree, it holds the clients, whose writes
//! would hide that. The last checks then decide, so a check adds no rule of its own.

use harness::plan::{Nanos, When};

use super::{invariants::hold_now, load::Load, rest::outlasts_clients, start::check_ready};
use crate::{
    facts::{Fact, excuse::Excused},
    run::{
        core::{Core, NoEffect, Phase, Stop, Task},
        parts::{invariants::are_due, pairs::Activity},
        world::{
            World,
            data::{Agreement, Comparisons, Occasion},
            steps::begin_step,
            workload::Stage,
        },
    },
    spec::{
        knobs,
        operator::Invariant,
        steps::{Action, Kind},
        terms::Gap,
    },
};

/// The time between two looks at the clients and the programs.
const LOOK: Nanos = Nanos::millis(100);

/// The longest pause between two rounds of a check.
const PAUSE_MAX: Nanos = Nanos::secs(10);

/// A check waits for a machine that starts within this time.
const DOWN_MAX: Nanos = Nanos::secs(1);

/// The time of the step `work` for a system in which no operation has succeeded.
const WITHOUT_OPERATIONS: Nanos = Nanos::secs(2);

/// Begins the admin step at a position.
type Operate<'f> = &'f dyn Fn(&mut World<'_>, usize) -> Result<(), Stop>;

/// The things that the operator does while a step waits.
pub struct Operator<'f> {
    pub begin: Operate<'f>,
    /// Repeats the commands that have failed, until they succeed.
    pub repeat_commands: &'f dyn Fn(&mut World<'_>) -> Result<(), Stop>,
}

/// Carries out the step at a position.
pub fn carry_out(world: &mut World<'_>, position: usize, operator: &Operator<'_>) -> Result<(), Stop> {
    begin_step(world, position);
    let done = match world.plan().steps[position].action {
        Action::Check { lasting } => {
            let checked = check(world, lasting, are_due(world.core(), position))?;
            // The next restart may clear away what the failed call has left.
            if checked.is_ok() && follows_failed_call(world.core()) {
                (operator.repeat_commands)(world)?;
            }
            checked
        }
        Action::Work { writes, lasting } => {
            world.recorder().hide_step(position);
            work(world, (writes, lasting), operator.begin).map(Ok)?
        }
        Action::Idle { lasting } => idle(world, lasting).map(Ok)?,
        _ => unreachable!("no other step waits for the operator"),
    };
    world.end_step(position, done.map(|()| None));
    Ok(())
}

/// Whether a call has failed since the last check.
fn follows_failed_call(core: &Core<'_>) -> bool {
    let kinds = core.effective_until(u64::MAX).map(|position| core.plan.steps[position].action.sort());
    kinds.filter(|kind| [Kind::FailedCall, Kind::Check].contains(kind)).last() == Some(Kind::FailedCall)
}

/// Lets time pass until something holds, a time has come, or the faults end.
fn wait(world: &mut World<'_>, until_ns: u64, holds: &dyn Fn(&mut World<'_>) -> bool) -> Result<(), Stop> {
    while world.phase() == Phase::Work && world.now_ns() < until_ns && !holds(world) {
        world.pause(LOOK)?;
    }
    Ok(())
}

fn work(world: &mut World<'_>, (writes, lasting): (u64, Nanos), operate: Operate<'_>) -> Result<(), Stop> {
    let mut load = Load::new(world);
    serve(world, u64::MAX, operate, &mut |world| {
        load.follow(world);
        let now_ns = world.now_ns();
        let core = world.core();
        let follows =
            |task| matches!(task, Task::Step(next) if matches!(core.plan.steps[next].when, When::After { .. }));
        !world.operator().has_commands()
            && !core.recorder.is_waiting(now_ns)
            && !core.tasks().any(|(_, task)| follows(task))
    })?;
    load.end(world);
    // In a drawn plan, one step must not take the time of all others.
    let is_drawn = world.plan().knobs.get(knobs::OVERTIME) > Nanos::ZERO;
    let before = written(world);
    let lasting = if is_drawn { lasting.min(Nanos(world.core().time().0 / 8)) } else { lasting };
    let mut until_ns = world.after(if before == 0 { lasting.min(WITHOUT_OPERATIONS) } else { lasting });
    if outlasts_clients(world) {
        until_ns = until_ns.min(world.core().began_ns() + world.system().limits.time.0);
    }
    serve(world, until_ns, operate, &mut |world| written(world) >= before + writes)
}

/// Waits like [`wait`], and begins each admin step at its time.
fn serve(
    world: &mut World<'_>,
    until_ns: u64,
    operate: Operate<'_>,
    holds: &mut dyn FnMut(&mut World<'_>) -> bool,
) -> Result<(), Stop> {
    let steps = &world.plan().steps;
    let admin =
        |world: &World<'_>| world.operator().queued().find(|at| matches!(steps[*at].action, Action::Admin { .. }));
    while world.phase() == Phase::Work && world.now_ns() < until_ns {
        if let Some(position) = admin(world) {
            world.operator_mut().dequeue(position);
            operate(world, position)?;
        } else if holds(world) {
            break;
        } else {
            let look_ns = world.after(LOOK);
            world.go_on(look_ns, &|world| admin(world).is_some())?;
        }
    }
    Ok(())
}

/// The number of operations other than reads that have succeeded. A machine may answer reads before the system has
/// recovered.
fn written(world: &World<'_>) -> u64 {
    world.clients().counts().iter().filter(|(function, _)| function.is_write).map(|(_, counts)| counts.succeeded).sum()
}

fn idle(world: &mut World<'_>, lasting: Nanos) -> Result<(), Stop> {
    world.note_activity(Activity::Idle);
    world.play(Stage::Interrupt)?;
    hold(world, world.takes_orders());
    world.pause_questions(true);
    let until_ns = world.after(lasting);
    world.go_on(until_ns, &|world| world.phase() != Phase::Work)?;
    world.pause_questions(false);
    hold(world, false);
    world.play(Stage::Resume)
}

fn hold(world: &mut World<'_>, stand: bool) {
    world.operator_mut().set_holds_clients(stand);
    world.hold_clients(stand);
}

fn check(world: &mut World<'_>, lasting: Option<Nanos>, has_invariants: bool) -> Result<Result<(), NoEffect>, Stop> {
    wait(world, u64::MAX, &|world| !world.operator().has_commands())?;
    if let Some(why) = obstacle(world) {
        return Ok(Err(why));
    }
    hold(world, true);
    // As at the end, syncs take no time.
    world.cluster().set_sync_time(0);
    let until_ns = lasting.map_or(u64::MAX, |lasting| world.after(lasting));
    let checked = insist(world, until_ns, has_invariants)?;
    if world.phase() == Phase::Work {
        let sync_time = world.plan().knobs.get(knobs::SYNC_TIME);
        world.cluster().set_sync_time(sync_time.0);
    }
    hold(world, false);
    if checked.is_err() {
        world.gap(Gap::UnfinishedCheck);
    }
    Ok(checked)
}

/// The reason why the machines need not agree now.
fn obstacle(world: &mut World<'_>) -> Option<NoEffect> {
    let soon_ns = world.after(DOWN_MAX);
    let takes_orders = world.takes_orders();
    let core = world.core();
    let servers = world.servers();
    let is_down = core.tasks().any(|(at_ns, task)| matches!(task, Task::Start(_)) && at_ns > soon_ns);
    let is_damaged = core.machines.members().into_iter().any(|node| core.is_excused(node, Excused::Silence));
    let upgradable = || core.machines.members().into_iter().filter(|node| core.system.nodes[*node].upgrade.is_some());
    let is_mixed =
        upgradable().any(|node| servers.wants_upgrade(node)) && !upgradable().all(|node| servers.wants_upgrade(node));
    let all = [
        (core.phase() != Phase::Work, NoEffect::FaultPhaseOver),
        (!takes_orders || !core.machines.has_operator(), NoEffect::ClientsNotPausable),
        (world.faults().lasts() || is_down, NoEffect::FaultActive),
        (is_damaged, NoEffect::MachineDamaged),
        (is_mixed && !core.system.has_rollback, NoEffect::MixedReleases),
    ];
    all.into_iter().find(|(applies, _)| *applies).map(|(_, why)| why)
}

/// The result of a round of a check.
enum Round {
    Right,
    /// The data or the answers to an invariant are not right yet.
    Different,
    Silent,
}

/// Makes rounds until one finds everything right, or until a fault makes them worthless.
fn insist(world: &mut World<'_>, until_ns: u64, has_invariants: bool) -> Result<Result<(), NoEffect>, Stop> {
    let invariants = if has_invariants { &world.system().operator.invariants[..] } else { &[] };
    let faults = world.faults().count();
    let mut pause = LOOK;
    let is_calm = |world: &World<'_>| world.faults().count() == faults && world.phase() == Phase::Work;
    let are_up = |world: &mut World<'_>| {
        let is_up = |world: &mut World<'_>, node| {
            world.servers().is_done(node) || world.servers().is_up(node) && world.is_listening(node).is_ok()
        };
        world.machines().members().into_iter().all(|node| is_up(world, node))
    };
    wait(world, until_ns, &|world| !is_calm(world) || are_up(world))?;
    let late_ns = world.after(Nanos(world.system().limits.recovery.0 / 2));
    let mut data = Comparisons::begin(world, Occasion::Check);
    let has_subject = !data.are_done() || !invariants.is_empty();
    while is_calm(world) && world.now_ns() < until_ns {
        match round(world, &mut data, invariants, &is_calm)? {
            Round::Right if is_calm(world) => {
                if has_subject {
                    world.fact(0, Fact::Checked {});
                }
                return Ok(Ok(()));
            }
            // The reader itself may be to blame, and no write hides that a machine is silent.
            Round::Silent if world.now_ns() >= late_ns => return Ok(Err(NoEffect::NoData)),
            Round::Different if world.now_ns() >= late_ns && until_ns == u64::MAX => end_overtime(world),
            Round::Right | Round::Different | Round::Silent => {}
        }
        let next_ns = world.after(pause);
        world.go_on(next_ns, &|world| !is_calm(world))?;
        pause = PAUSE_MAX.min(Nanos(pause.0 * 2));
    }
    Ok(Err(NoEffect::NoAgreement))
}

/// Ends the faults now if the plan has overtime. Minutes of waiting would only cost time.
fn end_overtime(world: &mut World<'_>) {
    if world.core().time() > world.system().limits.time && world.phase() == Phase::Work {
        world.end_fault_phase_early();
    }
}

/// Asks whether all machines are ready, return the right data, and answer the invariants.
fn round(
    world: &mut World<'_>,
    data: &mut Comparisons,
    invariants: &[Invariant],
    is_calm: &dyn Fn(&World<'_>) -> bool,
) -> Result<Round, Stop> {
    if !data.are_done() {
        for node in world.machines().members() {
            if check_ready(world, node)?.is_err() {
                return Ok(Round::Silent);
            }
        }
        let starts = |world: &World<'_>| world.machines().nodes().map(|node| world.core().starts(node)).sum::<u32>();
        let before = starts(world);
        if !data.ask(world)? || !is_calm(world) || starts(world) != before {
            return Ok(Round::Silent);
        }
        if data.compare(world)? != Agreement::Right {
            return Ok(Round::Different);
        }
    }
    // An answer must not overtake an older one.
    world.pause_questions(true);
    world.go_on(u64::MAX, &|world| !world.questions().are_open())?;
    let mut all_hold = true;
    for invariant in invariants {
        all_hold = all_hold && is_calm(world) && hold_now(world, invariant)?;
    }
    world.pause_questions(false);
    Ok(if all_hold { Round::Right } else { Round::Different })
}
