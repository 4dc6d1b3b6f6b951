//! The end of a run: all data is read, and a write must succeed again.

use harness::{
    event::{SimulatorEvent, Text},
    run::Failure,
    verdict,
};

use super::{
    Props,
    comeback::await_programs,
    contents::dump,
    invariants::ask_at_rest,
    start::check_ready,
    survival, templates, test,
    work::repeat_commands,
    workload::{self, Workload, each},
};
use crate::{
    facts::{Fact, excuse::Excused},
    last_words::{cause, clauses, files},
    run::{
        core::{Reply, Stop},
        parts::{
            clients::{ANSWER_MAX, has_asked},
            commands::of_client,
            keys::judged,
            missing,
        },
        world::World,
    },
    spec::{obligations::Sort, terms::Gap},
};

/// Lets the checkers see whether the system has recovered. Returns the failure if the workload proves too little.
pub fn recover(world: &mut World<'_>, props: Props<'_>) -> Result<Option<Failure>, Stop> {
    // A task kills each program that takes too long.
    world.go_on(u64::MAX, &|world| !world.servers.is_any_stopping())?;
    lose_damaged(world, works)?;
    survival::end(world)?;
    each(world, Workload::end_work)?;
    await_programs(world)?;
    each(world, Workload::await_clients)?;
    world.clients.has_talked(&world.core);
    each(world, Workload::look)?;
    // A command that succeeds only now may also destroy data only now.
    if repeat_commands(world, props.disks)? {
        each(world, Workload::look)?;
    }
    let mut failure = None;
    for workload in workload::all(world) {
        failure = failure.or(workload.final_reads(world)?);
    }
    each(world, Workload::finish)?;
    ask_at_rest(world)?;
    survival::look_at_rest(world)?;
    verify(world)?;
    test::run_after_faults(world, props)?;
    templates::end(world)?;
    world.end_all_lines()?;
    world.core.happened(0, SimulatorEvent::AtRest {});
    Ok(failure)
}

/// Takes the damaged machines out of the system that do not pass `probe` in time.
pub fn lose_damaged(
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

/// Takes a node that refuses to answer out of the system, if damage to its files excuses that. Returns whether it has.
pub fn lose_if_damaged(world: &mut World<'_>, node: usize) -> Result<bool, Stop> {
    let is_excused = world.core.is_excused(node, Excused::Silence) && !world.core.machines.is_absent(node);
    if is_excused {
        let name = world.core.name(node);
        world.core.gap(Gap::DamagedCopy.with(&[&name]));
        world.servers.abandon(&mut world.core, node)?;
    }
    Ok(is_excused)
}

/// Reports that a machine has not recovered, and ends the run. `words` tell this failure from others.
pub fn silent<T>(world: &mut World<'_>, node: usize, why: String, words: &str) -> Result<T, Stop> {
    let ended = world.logs.last_reason(node).filter(|_| !world.servers.runs(node));
    let ended = ended.map_or_else(|| files(words), |lines| clauses(&lines));
    let site = format!("{}: {}{ended}", world.core.kind(node), cause(words));
    // The fingerprint has the first clause of the text, so the explanation must not become a part of that.
    let explained = why.clone() + &missing::explanation(&world.core, &world.programs, node, &why);
    let why = if verdict::cause(&explained) == verdict::cause(&why) { explained } else { why };
    world.core.fact(node, Fact::Silent { why: Text::from(why), site });
    Err(Stop::Violated)
}

/// Runs the command `verify`, and records its verdict.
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
