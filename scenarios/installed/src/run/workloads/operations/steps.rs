//! The steps `read-state`, `compare-state`, `apply` and `begin`, and the last comparison of the states.
//!
//! From a reading of the states until their comparison, the clients stand still. So nothing may change the states, and
//! no model of the operations is needed.

use std::collections::BTreeMap;

use harness::plan::Nanos;
use machine::cluster::ProgramId;

use super::{
    readings::{self, Read, events},
    state::{Copies, Expected, Reading, Survival, are_alike},
    survival, survival_mut,
};
use crate::{
    check::{evidence::Evidence::Against, state::Varying},
    facts::{Fact, frozen::FrozenText as _},
    last_words::{cause_with_files, shown},
    run::{
        core::{NoEffect, Phase, Stop, fail},
        parts::{commands::of_client, invariants::OBJECTION, programs::Owner},
        script::{comeback::await_programs, proof::unarmed},
        world::{World, steps::begin_step, targets::target, workload::Stage},
    },
    spec::{
        operations::{Line, Table},
        operator::Property,
        steps::Action,
        terms::{Gap, Relaxed, Sort, Why},
    },
};

/// The number of operations that the event of a step quotes.
const QUOTED: usize = 3;

/// A run proves nothing if so many operations have never changed a state. A few may well have no effect.
const IDLE_MAX: u64 = 10;

/// A control has no faults for this time after its operation has begun.
const CALM: Nanos = Nanos::secs(86_400);

/// The second control begins its operation this much later, so that times in seconds differ.
const LATER: Nanos = Nanos::secs(2);

/// Carries out the step at a position.
pub fn carry_out(world: &mut World<'_>, position: usize) -> Result<(), Stop> {
    let action = &world.plan().steps[position].action;
    let unpausable = world.statuses().find_map(|status| status.unpausable);
    if let Some(programs) = unpausable {
        begin_step(world, position);
        world.end_step(position, Err(NoEffect::ProgramsNotPausable { programs }));
        return Ok(());
    }
    let was_expected = survival(world).expected().is_some();
    if matches!(action, Action::CompareState {}) || is_due(world) {
        compare(world)?;
    }
    if matches!(action, Action::Begin { .. }) && survival(world).expected().is_none() {
        read(world)?;
    }
    begin_step(world, position);
    world.recorder().hide_step(position);
    let done = match action {
        Action::Apply { operations } => apply(world, position, &operations.0)?,
        Action::Begin { operation } => return begin(world, position, operation),
        Action::ReadState {} => read(world).map(Ok)?,
        _ => release(world).map(|()| if was_expected { Ok(()) } else { Err(NoEffect::NoExpectedState) })?,
    };
    world.end_step(position, done.map(|()| None));
    Ok(())
}

/// Compares the states when all faults have ended, and lets the clients go on.
pub fn end(world: &mut World<'_>) -> Result<(), Stop> {
    if survival(world).expected().is_some() {
        await_programs(world)?;
        compare(world)?;
    }
    release(world)
}

/// Reads the states at rest, unless nothing has happened since their last comparison.
pub fn look_at_rest(world: &mut World<'_>) -> Result<(), Stop> {
    match survival(world).expected() {
        Some(_) if is_due(world) => compare(world),
        Some(_) => Ok(()),
        None => read_all(world, None).map(drop),
    }
}

/// Compares the states once more, because a program may lose lines a while after its start. Then it reports a
/// difference that has waited for the end of the run.
pub fn look_last(world: &mut World<'_>) -> Result<(), Stop> {
    let has_restarted = world.machines().members().into_iter().any(|node| world.core().starts(node) > 1);
    // A test may have changed the states since the last reading.
    if has_restarted && !world.statuses().any(|status| status.changes_data_at_rest) {
        compare(world)?;
    }
    let seed = world.plan().seed;
    let Some((node, fact)) = survival_mut(world).take_deferred(seed) else { return Ok(()) };
    world.fact(node, fact);
    Err(Stop::Violated)
}

/// Ends a run whose operations have tested nothing.
pub fn demand_proof(world: &mut World<'_>) -> Result<(), Stop> {
    for (number, state) in world.system().operator.states.iter().enumerate() {
        let was_compared = survival(world).compared().iter().any(|(own, _)| *own == number);
        if survival(world).applied() > 0 && !survival(world).has_had_lines(number) && !was_compared {
            let obligation = Sort::Invariant.of(&state.invariant.name, Property::Survives.as_str());
            world.witness().show(obligation, Against(Why::NoLine.into()));
        }
    }
    let survival = survival(world);
    match survival.error() {
        Some(why) if survival.applied() == 0 => fail("apply-works", format!("`apply` never succeeded: {why}")),
        _ if survival.applied() >= IDLE_MAX && !survival.has_changed() => {
            unarmed(format!("{} operations never changed a line of a state", survival.applied()))
        }
        _ => Ok(()),
    }
}

/// Whether something has happened since the states were read.
fn is_due(world: &World<'_>) -> bool {
    survival(world).expected().is_some_and(|expected| expected.events != Some(events(world)))
}

fn hold(world: &mut World<'_>) -> Result<(), Stop> {
    if world.has_clients() && survival_mut(world).hold_clients(true) {
        world.play(Stage::Interrupt)?;
        world.hold_clients(true);
    }
    Ok(())
}

fn note_effect(world: &mut World<'_>) {
    let (survival, around) = world.lend::<Survival>();
    survival.note_effect(around.core);
}

/// Lets the clients go on, so that the states are unknown from now on.
fn release(world: &mut World<'_>) -> Result<(), Stop> {
    if !survival_mut(world).hold_clients(false) {
        return Ok(());
    }
    survival_mut(world).expect(None);
    world.hold_clients(false);
    world.play(Stage::Resume)
}

/// Reads and checks all states.
fn read_all(world: &mut World<'_>, expected: Option<&Expected>) -> Result<Vec<Read>, Stop> {
    let mut all = Vec::new();
    for number in 0..world.system().operator.states.len() {
        let read = readings::settle(world, number, expected)?;
        readings::judge(world, number, &read, expected)?;
        all.push(read);
    }
    Ok(all)
}

/// Holds the clients, and reads the states that must survive from now on.
fn read(world: &mut World<'_>) -> Result<(), Stop> {
    hold(world)?;
    let reads = read_all(world, None)?;
    expect(world, reads.into_iter().map(|read| read.copies).collect());
    Ok(())
}

fn expect(world: &mut World<'_>, states: Vec<Copies>) {
    let at = Nanos::millis((world.now_ns() - world.core().began_ns()) / 1_000_000);
    let origin = format!("what it was at {at}");
    let events = Some(events(world));
    let expected = Expected {
        allowed: vec![states],
        origin,
        events,
        emptied: Default::default(),
        has_part: false,
        varying: BTreeMap::new(),
    };
    survival_mut(world).expect(Some(expected));
}

/// Compares the states with the expected ones. Their deadlines may have moved, so the new ones take their place.
fn compare(world: &mut World<'_>) -> Result<(), Stop> {
    let Some(expected) = survival_mut(world).expect(None) else { return Ok(()) };
    let mut reads = read_all(world, Some(&expected))?;
    if readings::is_mixed(world, &reads, &expected) {
        // The operation may have taken effect between two readings.
        reads = read_all(world, Some(&Expected { has_part: true, ..expected.only(1) }))?;
    }
    let states: Vec<Copies> = reads.into_iter().map(|read| read.copies).collect();
    if expected.allowed.len() > 1 && are_alike(&states, &expected.allowed[0]) {
        // The interrupted operation may still take effect.
        let events = Some(events(world));
        survival_mut(world).expect(Some(Expected { events, ..expected }));
    } else {
        expect(world, states);
    }
    Ok(())
}

fn table<'a>(world: &World<'a>) -> &'a Table {
    world.system().operator.operations.as_ref().expect("the parser demands the table")
}

/// Applies operations, and reads the states after them.
fn apply(world: &mut World<'_>, position: usize, operations: &[Line]) -> Result<Result<(), NoEffect>, Stop> {
    let program = match start(world, position, operations)? {
        Ok(program) => program,
        Err(why) => return Ok(Err(why)),
    };
    let before = events(world);
    survival_mut(world).expect(None);
    let reply = finish(world, program, operations.len(), &|_| false)?;
    if reply.is_ok() {
        read(world)?;
        note_effect(world);
    }
    if reply.is_err() || events(world) != before {
        world.gap(Gap::FailedApply);
    }
    Ok(reply)
}

/// Begins an operation. If a fault interrupts it, the states before it and those after it are allowed.
fn begin(world: &mut World<'_>, position: usize, operation: &Line) -> Result<(), Stop> {
    let foresight = survival_mut(world).foresight();
    if foresight.is_late && foresight.wanted == Some(position) {
        world.pause(LATER)?;
    }
    let started = start(world, position, std::slice::from_ref(operation))?;
    let node = survival(world).reference();
    world.end_step(position, started.clone().map(|_| node));
    let Ok(program) = started else { return Ok(()) };
    let is_control = survival_mut(world).foresight().wanted == Some(position);
    if is_control {
        world.suspend_faults(CALM);
    }
    let faults = world.faults().count();
    let before = survival_mut(world).expect(None);
    let reply = finish(world, program, 1, &|world| world.faults().count() != faults)?;
    if is_control {
        return foresee(world, position, reply.is_ok());
    }
    let Some((before, result)) = before.zip(survival_mut(world).foresight().results.remove(&position)) else {
        world.gap(Gap::UnknownResult);
        return Ok(());
    };
    let after = parsed(world, &result);
    let other = survival_mut(world).foresight().others.remove(&position).filter(|_| reply.is_err());
    let varying = other.map(|other| varying(&before, &after, &parsed(world, &other))).unwrap_or_default();
    if !varying.is_empty() {
        world.gap(Gap::VaryingWords);
    }
    let origin = format!("the state after `{}`", shown(&operation.0));
    let allowed = match reply {
        Ok(()) => vec![after],
        Err(_) if table(world).is_atomic(&operation.0) => before.allowed.into_iter().chain([after]).collect(),
        Err(_) => {
            world.count_excuse(Relaxed::NotAtomic.into());
            return Ok(());
        }
    };
    // `after` comes from the control run, so compare it even if no fault follows.
    survival_mut(world).expect(Some(Expected {
        allowed,
        origin,
        events: None,
        emptied: before.emptied,
        has_part: false,
        varying,
    }));
    note_effect(world);
    Ok(())
}

fn parsed(world: &mut World<'_>, reading: &Reading) -> Vec<Copies> {
    let states = world.system().operator.states.iter().zip(reading);
    states.map(|(state, answers)| readings::parse(world, state, answers)).collect()
}

/// Returns the words of an operation's result that differ between two controls, for each invariant and node.
fn varying(before: &Expected, after: &[Copies], other: &[Copies]) -> BTreeMap<(usize, usize), Varying> {
    let copies = after.iter().enumerate().flat_map(|(state, copies)| copies.iter().map(move |copy| (state, copy)));
    let of_copy = |(state, (node, lines)): (usize, (&usize, _))| {
        let varying = Varying::new(before.allowed.last()?[state].get(node)?, lines, other[state].get(node)?);
        (!varying.is_empty()).then_some(((state, *node), varying))
    };
    copies.filter_map(of_copy).collect()
}

/// Ends a control with the states after its operation. The run itself reports their differences.
fn foresee(world: &mut World<'_>, position: usize, has_succeeded: bool) -> Result<(), Stop> {
    if has_succeeded {
        let numbers = 0..world.system().operator.states.len();
        let result = numbers.map(|number| readings::settle(world, number, None).map(|read: Read| read.answers));
        let result = result.collect::<Result<_, _>>()?;
        survival_mut(world).foresight().results.insert(position, result);
    }
    Err(Stop::Observed)
}

/// Starts the command `apply` with these operations, once the system has recovered from earlier steps.
fn start(world: &mut World<'_>, position: usize, operations: &[Line]) -> Result<Result<ProgramId, NoEffect>, Stop> {
    // A reading waits for the system. It also shows that no request of a client is under way.
    if survival(world).expected().is_none() && (world.has_clients() || world.faults().has_faulted()) {
        read(world)?;
    }
    let table = table(world);
    let machines = world.machines();
    let first = machines.holders().into_iter().chain(machines.members()).next().unwrap_or(0);
    let found = match &table.node {
        Some(name) => world.persist(|world, _| target(world, position, name))?,
        None => Ok(first),
    };
    let node = match found {
        Ok(node) => node,
        Err(why) => {
            survival_mut(world).note_error(&why);
            return Ok(Err(why));
        }
    };
    survival_mut(world).note_target(node);
    let quoted: Vec<String> = operations.iter().take(QUOTED).map(|line| format!("`{}`", shown(&line.0))).collect();
    let first = quoted.join(", ") + if operations.len() > QUOTED { ", …" } else { "" };
    world.fact(node, Fact::Applies { operations: operations.len() as u64, first });
    let mut program = of_client(world.machines(), &table.apply, 0);
    program.input = operations.iter().flat_map(|line| [&line.0, "\n"]).collect();
    program.environment.push(("NODE".to_owned(), world.name(node)));
    let host = world.machines().operator();
    world.run(host, Owner::Harness, &program).map(Ok)
}

/// Waits for the command `apply`, and counts its operations. It is killed if `is_interrupted`, because a second attempt
/// might have another result than that of the control.
fn finish(
    world: &mut World<'_>,
    program: ProgramId,
    count: usize,
    is_interrupted: &dyn Fn(&World<'_>) -> bool,
) -> Result<Result<(), NoEffect>, Stop> {
    let timeout = table(world).timeout;
    let before = events(world);
    let until_ns = world.after(timeout);
    world.go_on(until_ns, &|world| world.programs().has_ended(program) || is_interrupted(world))?;
    let reply = world.result(program, timeout)?;
    survival_mut(world).count(count as u64, reply.is_ok());
    let Err(why) = reply else { return Ok(Ok(())) };
    if world.programs().status(program) == Some(OBJECTION) && world.phase() >= Phase::Work {
        let node = survival(world).reference().unwrap_or(0);
        let site = format!("apply: {}", cause_with_files(&why.frozen_text()));
        let why = format!("on {}: {why}", world.name(node)).into();
        world.fact(node, Fact::Objected { name: "apply".into(), why, site });
        return Err(Stop::Violated);
    }
    if events(world) == before {
        survival_mut(world).note_error(&why);
    }
    Ok(Err(NoEffect::ApplyFailed(why)))
}
