//! The trial: before the first fault, each kind of operation succeeds once.
//!
//! An operation that never works shows a mistake of the set-up. Without the trial, it would pass for an effect of the
//! faults, and the run would either test nothing or blame the system.

use harness::plan::Nanos;

use super::{
    bursts::key,
    client_id,
    contents::{Question, dump, parse_dump, read_all},
    keys, keys_mut,
    requests::{answering, request_of_any},
    state::{Keys, counts},
};
use crate::{
    check::ledger::{self, Contents, plain, quoted},
    client::orders::{Kind, What},
    facts::{Fact, Function},
    last_words::shown,
    run::{
        core::{LOOK, Stop, fail},
        parts::clients::Counts,
        script::requests::{QueryError, request_one},
        world::World,
    },
    spec::settings::Holds,
};

/// The longest time that the faults wait for the first operation of a program that chooses its own.
const FIRST_OPERATION: Nanos = Nanos::secs(1);

/// The longest time that the faults wait for the first operation after a client has talked to a machine. A client with
/// its own checks may have little to do.
const AFTER_TALK: Nanos = Nanos::millis(100);

/// The most keys that the run reads before the first write. With more keys, it reads only one.
const FIRST_KEYS_MAX: u64 = 1000;

/// Starts the clients, and returns when they have shown that they work.
pub fn try_clients(world: &mut World<'_>) -> Result<(), Stop> {
    let system = world.system();
    let has_setup = system.client.setup.is_some() || system.nodes.iter().any(|node| node.setup.is_some());
    match system.client.dump.is_some() {
        true => read_first_contents(world, Question::Dump)?,
        false => note_first_contents(world, (!has_setup).then(Contents::new).as_ref()),
    }
    let (state, mut around) = world.lend::<Keys>();
    state.start_all(&mut around)?;
    wait_for_first_lines(world)?;
    let (ordered, free): (Vec<usize>, Vec<usize>) =
        keys(world).all().partition(|client| keys(world).takes_orders(*client));
    let before = keys(world).all();
    let (state, mut around) = world.lend::<Keys>();
    state.start_more(&mut around)?;
    if keys(world).all() != before {
        let until_ns = world.after(system.limits.recovery);
        world.go_on(until_ns, &|world| keys(world).are_idle(world.clients()))?;
    }
    if system.client.dump.is_none() && !ordered.is_empty() && answering(world, Kind::Read, false)?.is_some() {
        let is_read = has_setup && system.client.keys <= FIRST_KEYS_MAX;
        read_first_contents(
            world,
            Question::Read((0..if is_read { system.client.keys } else { 1 }).map(key).collect()),
        )?;
        if has_setup && !is_read {
            note_first_contents(world, None);
        }
    }
    ordered.iter().try_for_each(|client| try_orders(world, *client))?;
    if free.iter().any(|client| keys(world).has_operations(*client)) {
        try_program(world)?;
    }
    Ok(())
}

fn note_first_contents(world: &mut World<'_>, contents: Option<&Contents>) {
    let entries = contents.map(ledger::entries);
    let are_reads_fresh = world.system().client.are_reads_fresh;
    world.fact(0, Fact::FirstContents { entries, are_reads_fresh });
}

/// Asks every machine with data what it has before the first write.
fn read_first_contents(world: &mut World<'_>, question: Question) -> Result<(), Stop> {
    let is_known_empty = world.recorder().with_state(|ledger| ledger.first().is_some());
    let name = question.name();
    let what = "although no fault occurred";
    let remedy = "if a machine stores only part of the data or none, say so with `stores`";
    let copies = match read_all(world, &question)? {
        Ok(copies) => copies,
        Err(QueryError { node, error }) => {
            let remedy = if world.system().nodes.len() > 1 { format!("; {remedy}") } else { String::new() };
            return fail("client-works", format!("`{name}` fails for `{}`, {what}: {error}{remedy}", world.name(node)));
        }
    };
    let first = &copies[0].1;
    if let Some((other, _)) = copies.iter().find(|(_, contents)| contents != first) {
        let one = world.name(copies[0].0);
        let other = world.name(*other);
        return fail("client-works", format!("`{name}` differs for `{one}` and `{other}`, {what}; {remedy}"));
    }
    if let Some((key, value)) = first.first_key_value().filter(|_| is_known_empty) {
        let key = quoted(key);
        let value = shown(&quoted(value));
        let remedy = "for a key that does not exist, it must print nothing, or return `None`";
        return fail("client-works", format!("`read` gives {value} for {key} before any write; {remedy}"));
    }
    note_first_contents(world, Some(first));
    Ok(())
}

/// Waits until each client has shown its form: it takes orders, prints an operation, or does neither for a while.
fn wait_for_first_lines(world: &mut World<'_>) -> Result<(), Stop> {
    let limits = &world.system().limits;
    let mut quiet_ns = world.after(Nanos(FIRST_OPERATION.0.min(limits.time.0 / 4)));
    let until_ns = world.after(limits.recovery);
    loop {
        if world.have_clients_talked() {
            quiet_ns = quiet_ns.min(world.after(AFTER_TALK));
        }
        let now_ns = world.now_ns();
        // A program that has imported the module may wait for the system before it calls `run`.
        let is_silent = |takes_orders| now_ns >= if takes_orders { until_ns } else { quiet_ns };
        let has_commands = world.system().client.command.is_none();
        let has_form = |client: usize| {
            let known = world.clients().get(client_id(client));
            known.is_idle() || keys(world).has_operations(client) || is_silent(known.has_imported() || has_commands)
        };
        if keys(world).all().all(has_form) {
            return Ok(());
        }
        world.pause(LOOK)?;
    }
}

/// Lets a client that takes orders make each of its operations.
fn try_orders(world: &mut World<'_>, client: usize) -> Result<(), Stop> {
    let has = |world: &World<'_>, kind| keys(world).has(client, kind);
    if keys(world).kinds(client).is_some_and(<[Kind]>::is_empty) {
        return fail("client-works", "`reenact.run` has no function; give it `write` and `read`");
    }
    demand_final_read(world, has(world, Kind::Write))?;
    if has(world, Kind::Cas) {
        try_cas(world, client)?;
    }
    if has(world, Kind::Remove) {
        if has(world, Kind::Write) {
            try_once(world, client, Kind::Write, &key(0))?;
        }
        try_once(world, client, Kind::Remove, &key(0))?;
    }
    // This write stays, so that even a fault at the very beginning has something to lose.
    let key = if client == 0 { keys_mut(world).bursts().unused_key() } else { None }.unwrap_or_else(|| key(0));
    let written = if has(world, Kind::Write) { Some(try_once(world, client, Kind::Write, &key)?) } else { None };
    if has(world, Kind::Read) {
        keys_mut(world).record(client, false);
        let found = plain(&try_once(world, client, Kind::Read, &key)?);
        keys_mut(world).record(client, true);
        if let Some(written) = written.as_ref().filter(|written| found.contains(*written) && found != **written) {
            let found = shown(&quoted(&found));
            let written = quoted(written);
            return fail(
                "client-works",
                format!("`read` gives {found} for the value {written}; it must give the value alone"),
            );
        }
    }
    written.filter(|_| client == 0).map_or(Ok(()), |value| try_dump(world, &key, &value))
}

/// Repeats an operation until it succeeds on one of the machines. Returns its result.
fn try_once(world: &mut World<'_>, client: usize, kind: Kind, key: &str) -> Result<String, Stop> {
    let reply = world.persist(|world, _| request_of_any(world, client, kind, key))?;
    reply.or_else(|why| {
        fail("client-works", format!("no {} succeeded, although no fault occurred: {why}", kind.as_str()))
    })
}

/// Makes sure that a `cas` with the right old value succeeds. A `cas` that never stores its value would otherwise pass
/// for one that always finds another value.
fn try_cas(world: &mut World<'_>, client: usize) -> Result<(), Stop> {
    if !keys(world).has(client, Kind::Write) {
        return fail("client-works", "the client has `cas`, but no `write` that gives a key its first value");
    }
    let mut last_error = None;
    for node in world.machines().holders() {
        let old = Some(try_once(world, client, Kind::Write, &key(0))?);
        let value = Some(keys_mut(world).bursts().value(client));
        match request_one(world, client_id(client), What::Key { kind: Kind::Cas, key: key(0), value, old }, node)? {
            Ok(_) => return Ok(()),
            Err(error) => last_error = Some(error),
        }
    }
    let error = last_error.expect("a machine has data");
    fail("client-works", format!("no cas succeeded, although it expected the last value: {error}"))
}

/// Checks that `dump` prints a new key in a form that the run understands, and nothing that changes with it.
fn try_dump(world: &mut World<'_>, key: &str, value: &str) -> Result<(), Stop> {
    if world.system().client.dump.is_none() {
        return Ok(());
    }
    let Ok(output) = dump(world, world.machines().holders()[0])? else { return Ok(()) };
    let found = parse_dump(world, &output)?;
    let is_wrong = world.recorder().with_state(|ledger| {
        let known = ledger.keys();
        found.keys().any(|key| !known.contains(&key[..]))
    });
    let has_key_alone = output.lines().any(|line| line.trim() == key);
    if has_key_alone || output.contains(value) && (is_wrong || found.get(key).is_none_or(|found| found != value)) {
        let remedy =
            r#"it must print only lines `KEY VALUE`, or `{"key": …, "value": …}`, with the keys as `write` got them"#;
        let key = quoted(key);
        let value = quoted(value);
        let output = shown(&quoted(output.trim()));
        return fail("client-works", format!("after a write of {value} to {key}, `dump` prints {output}; {remedy}"));
    }
    let is_whole = world.system().nodes[world.machines().holders()[0]].holds == Holds::All;
    if is_whole && !found.contains_key(key) { demand_key_in_dump(world, key) } else { Ok(()) }
}

/// Ends the run if `dump` omits the key `lacking`, which was just written. A copy may lag, and a system may lose all
/// writes. But a `dump` that goes on to lack the key, and shows a later write of another one, omits keys.
fn demand_key_in_dump(world: &mut World<'_>, lacking: &str) -> Result<(), Stop> {
    let node = world.machines().holders()[0];
    let ask =
        |world: &mut World<'_>| dump(world, node)?.map_or(Ok(Contents::new()), |output| parse_dump(world, &output));
    if world.persist(|world, _| Ok(ask(world)?.get(lacking).map(drop).ok_or(())))?.is_ok() || lacking == key(0) {
        return Ok(());
    }
    let value = try_once(world, 0, Kind::Write, &key(0))?;
    match world
        .persist(|world, _| Ok(Some(ask(world)?).filter(|found| found.get(&key(0)) == Some(&value)).ok_or(())))?
    {
        Ok(found) if !found.contains_key(lacking) => {
            let shown = quoted(&key(0));
            let lacking = quoted(lacking);
            fail(
                "client-works",
                format!(
                    "`dump` shows a write of {shown}, but never the earlier one of {lacking}, although no fault occurred; it must print every key"
                ),
            )
        }
        _ => Ok(()),
    }
}

/// Waits until a program that chooses its own operations has had a success with each kind.
fn try_program(world: &mut World<'_>) -> Result<(), Stop> {
    let limits = &world.system().limits;
    let has_ended = |world: &World<'_>| keys(world).are_idle(world.clients());
    let until_ns = world.after(Nanos(FIRST_OPERATION.0.min(limits.time.0 / 4)));
    let has = |world: &World<'_>, function| {
        counts(world.clients()).any(|(known, counts)| known == function && counts.succeeded > 0)
    };
    world.go_on(until_ns, &|world| has_ended(world) || has(world, Function::Write) && has(world, Function::Read))?;
    let until_ns = world.after(limits.recovery);
    world.go_on(until_ns, &|world| has_ended(world) || never_worked(world).is_none())?;
    if let Some(problem) = never_worked(world) {
        return fail("client-works", format!("although no fault occurred, {problem}"));
    }
    let first = world.recorder().with_state(|ledger| ledger.keys().first().map(|key| (*key).to_owned()));
    if let Some(key) = first.filter(|_| world.system().client.dump.is_none())
        && let Some(reader) = answering(world, Kind::Read, false)?
    {
        try_once(world, reader, Kind::Read, &key)?;
    }
    Ok(())
}

/// Describes a kind of operation that has begun, but never worked.
pub fn never_worked(world: &World<'_>) -> Option<String> {
    let has_worked = |function, counts: &Counts| counts.succeeded > 0 || function == Function::Cas && counts.failed > 0;
    let (function, counts) = counts(world.clients()).find(|(function, counts)| !has_worked(*function, counts))?;
    let words = counts.error.clone().or_else(|| keys(world).reason(world.clients()));
    let words = words.map_or_else(|| "the client names no error".to_owned(), |words| shown(&words));
    Some(format!("no {} succeeded: {words}", function.as_str()))
}

/// Ends the run if the client writes, but no command can read at the end. Those writes would never be checked.
pub fn demand_final_read(world: &World<'_>, has_writes: bool) -> Result<(), Stop> {
    let file = &world.system().client;
    if has_writes && file.dump.is_none() && file.read.is_none() && !keys(world).can(Kind::Read) {
        let remedy = "add `read` or `dump` to [client], or give `reenact.run` a function `read`";
        return fail("data-judged", format!("the client writes, but no key can be read at the end; {remedy}"));
    }
    Ok(())
}
