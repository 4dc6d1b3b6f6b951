//! The end of a run: every key is read, and a write must succeed again.

use harness::{
    event::{SimulatorEvent, Text},
    plan::Nanos,
    run::Failure,
};

use super::{
    comeback::await_programs,
    contents::{Question, dump, read_all, tell_differences},
    invariants::ask_at_rest,
    last_write::write_again,
    promises,
    requests::answering,
    start::check_ready,
    templates,
    work::repeat_commands,
};
use crate::spec::terms::Gap;
use crate::{
    check::ledger,
    client::orders::Kind,
    facts::{Fact, excuse::Excused},
    last_words::{cause, clauses, files},
    run::{
        core::{Reply, Stop, fail},
        parts::{
            bursts::key,
            clients::{ANSWER_MAX, has_asked},
            commands::of_client,
            disks::Disks,
            keys::judged,
            programs::ClientId,
        },
        world::World,
    },
    spec::obligations::Sort,
};

/// The most keys that are read at the end although no operation had them.
const UNUSED_KEYS_MAX: u64 = 8;

/// Lets the checkers see whether the system has recovered. Returns the failure if the workload proves too little.
pub fn recover(world: &mut World<'_>, disks: &Disks) -> Result<Option<Failure>, Stop> {
    // A task kills each program that takes too long.
    world.go_on(u64::MAX, &|world| !world.servers.is_any_stopping())?;
    lose_damaged(world, works)?;
    promises::end_rounds(world)?;
    await_programs(world)?;
    wait_for_clients(world)?;
    world.clients.has_talked(&world.core);
    judge_contents(world)?;
    // A command that succeeds only now may also destroy data only now.
    if repeat_commands(world, disks)? {
        judge_contents(world)?;
    }
    write_again(world)?;
    // The keys come first, because a machine that refuses a log may still give wrong keys.
    lose_damaged(world, promises::probe_log)?;
    let failure = promises::judge_workload(world)?;
    for client in world.keys.all().filter(|client| world.keys.takes_orders(*client)) {
        world.clients.order(ClientId::Keys(client), None)?;
    }
    // The bytes of the run's own questions do not count as talk.
    world.core.cluster.wire.forget_contacts();
    wait_for_clients(world)?;
    if world.core.system.client.is_linearizable {
        world.core.fact(0, Fact::HistoryEnded {});
    }
    ask_at_rest(world)?;
    verify(world)?;
    templates::end(world)?;
    world.end_all_lines()?;
    world.core.happened(0, SimulatorEvent::AtRest {});
    Ok(failure)
}

/// Takes the damaged machines out of the system that do not pass `probe` in time.
fn lose_damaged(
    world: &mut World<'_>,
    probe: fn(&mut World<'_>, usize) -> Result<Reply<()>, Stop>,
) -> Result<(), Stop> {
    for node in world.core.machines.members() {
        if world.core.is_excused(node, Excused::Silence) && world.persist(|world, _| probe(world, node))?.is_err() {
            lose_if_damaged(world, node)?;
        }
    }
    Ok(())
}

/// Whether a damaged node is ready and gives its data, unless it is lost already.
fn works(world: &mut World<'_>, node: usize) -> Result<Reply<()>, Stop> {
    let reply = match check_ready(world, node)? {
        Ok(()) if world.core.system.client.dump.is_some() && !world.core.machines.is_absent(node) => {
            dump(world, node)?.map(drop)
        }
        reply => reply,
    };
    Ok(if world.core.machines.is_absent(node) { Ok(()) } else { reply })
}

/// A node refuses to answer. Returns whether that is excused, so that the node is now lost.
pub fn lose_if_damaged(world: &mut World<'_>, node: usize) -> Result<bool, Stop> {
    let is_excused = world.core.is_excused(node, Excused::Silence) && !world.core.machines.is_absent(node);
    if is_excused {
        let name = world.core.name(node);
        world.core.gap(Gap::DamagedCopy.with(&[&name]));
        world.servers.abandon(&mut world.core, node)?;
    }
    Ok(is_excused)
}

/// A machine has not recovered. `words` tell this failure from others.
pub fn silent<T>(world: &mut World<'_>, node: usize, why: String, words: &str) -> Result<T, Stop> {
    let ended = world.logs.last_reason(node).filter(|_| !world.servers.runs(node));
    let ended = ended.map_or_else(|| files(words), |lines| clauses(&lines));
    let site = format!("{}: {}{ended}", world.core.kind(node), cause(words));
    world.core.fact(node, Fact::Silent { why: Text::from(why), site });
    Err(Stop::Violated)
}

/// Waits until the clients have done their work. One that goes on for too long makes the run worthless.
fn wait_for_clients(world: &mut World<'_>) -> Result<(), Stop> {
    // After an early end, their last orders may last until the planned one.
    let ends_ns = world.core.now_ns().max(world.core.began_ns().saturating_add(world.core.time().0));
    let until_ns =
        ends_ns.saturating_add(world.core.system.client.timeout.0).saturating_add(world.core.system.limits.recovery.0);
    world.go_on(until_ns, &|world| world.keys.are_idle(&world.clients))?;
    let Some(client) = world.keys.all().find(|client| !world.clients.get(ClientId::Keys(*client)).is_idle()) else {
        return Ok(());
    };
    let remedy = match (!world.keys.has_open_operation(client), world.keys.takes_orders(client)) {
        (false, _) => "an operation never ends; give its connection a timeout",
        (true, true) => "it must end when `reenact.run` returns",
        (true, false) => "it must end by itself after `$SECONDS_TO_RUN`",
    };
    let (name, time) =
        (world.core.name(world.clients.get(ClientId::Keys(client)).host()), world.core.system.limits.time);
    fail("client-ends", format!("`{name}` still runs long after the {time} of the run; {remedy}"))
}

/// Lets the checkers see all that each machine has.
fn judge_contents(world: &mut World<'_>) -> Result<(), Stop> {
    let question = match world.core.system.client.dump.is_some() {
        true if !world.core.system.client.has_program() => return Ok(()),
        true => Question::Dump,
        false if !world.keys.has_history() || answering(world, Kind::Read, false)?.is_none() => return Ok(()),
        false => {
            let used = world
                .core
                .recorder
                .with_state(|ledger| ledger.keys().into_iter().map(str::to_owned).collect::<Vec<_>>());
            let has_own_keys = !world.keys.takes_orders(0);
            let numbers = (0..world.core.system.client.keys).rev().take_while(|_| !has_own_keys);
            Question::Read(numbers.take(UNUSED_KEYS_MAX as usize).map(key).chain(used).collect())
        }
    };
    let name = question.name();
    match read_all(world, &question)? {
        Ok(copies) => {
            if matches!(question, Question::Dump) && world.keys.has_history() {
                world.core.witness.meet(Sort::Dump.named(""));
            }
            tell_differences(world, &copies);
            for (node, contents) in copies {
                world
                    .core
                    .fact(node, Fact::Contents { machine: world.core.name(node), entries: ledger::entries(&contents) });
            }
            world.pause(Nanos::ZERO)
        }
        Err((node, _)) if lose_if_damaged(world, node)? => judge_contents(world),
        Err((node, why)) => silent(world, node, format!("`{name}` fails although all faults have ended: {why}"), &why),
    }
}

/// Runs the user's own verdict.
fn verify(world: &mut World<'_>) -> Result<(), Stop> {
    let Some(verify) = &world.core.system.client.verify else { return Ok(()) };
    let program = of_client(&world.core.machines, verify, 0);
    let verdict = world.ask(world.core.machines.client(0), &program, ANSWER_MAX)?;
    let objection = verdict.err().map(|why| format!("`verify` fails: {why}")).unwrap_or_default();
    world.core.witness.meet(Sort::Verify.named(""));
    world.faults.note_test(world.core.machines.nodes().any(|node| has_asked(&world.core, node)));
    let host = world.core.machines.client(0);
    judged(&mut world.core, host, objection)
}
