//! The last operations on keys. A system that only returns its old data has not recovered.

use super::{
    bursts::key,
    client_id,
    contents::{ReadError, dump, parse_dump},
    keys, keys_mut,
    programs::operations,
    proof::has_writes,
    requests::{answering, request_key, request_of_any},
    state::{Keys, counts},
};
use crate::{
    check::ledger::{Contents, plain, quoted},
    client::orders::{Kind, What},
    facts::{
        Fact, Function,
        frozen::{self, FrozenText, NoRecovery},
    },
    run::{
        core::{Stop, fail},
        parts::clients::{ANSWER_MAX, OperationError},
        script::{
            recovery::silent,
            requests::{dismiss, request_one},
        },
        world::World,
    },
    spec::obligations::Sort,
};

/// The reason why the write after the last fault did not work.
#[derive(Debug, thiserror::Error)]
enum LastWriteError {
    #[error(transparent)]
    Write(OperationError),
    #[error(transparent)]
    Read(ReadError),
    /// The write was acknowledged, but reads return other values.
    #[error("{} was confirmed, but no read returns it", quoted(.value))]
    NotVisible { value: String },
}

impl FrozenText for LastWriteError {
    fn frozen_text(&self) -> String {
        match self {
            Self::Write(error) => error.frozen_text(),
            Self::Read(error) => error.frozen_text(),
            Self::NotVisible { value } => frozen::write_not_visible(&quoted(value)),
        }
    }
}

/// Demands that a write succeeds, if the clients make any.
pub fn write_again(world: &mut World<'_>) -> Result<(), Stop> {
    let reply = if keys(world).can(Kind::Write) {
        write_and_read(world)?
    } else if has_writes(world) {
        run_program_again(world)?.map_err(LastWriteError::Write)
    } else {
        return Ok(());
    };
    let first = world.machines().holders()[0];
    match reply {
        Ok(()) => world.fact(first, Fact::Ready {}),
        Err(why) => {
            let frozen = NoRecovery::write_fails(why.frozen_text());
            silent(world, first, format!("no write works although all faults have ended: {why}"), &frozen)?
        }
    }
    if world.system().client.is_linearizable { try_wrong_cas(world) } else { Ok(()) }
}

/// Writes a value, and reads it.
fn write_and_read(world: &mut World<'_>) -> Result<Result<(), LastWriteError>, Stop> {
    let key = key(0);
    let write = |world: &mut World<'_>, is_late| {
        let writer = answering(world, Kind::Write, is_late)?.expect("a client can write");
        keys_mut(world).record(writer, true);
        request_of_any(world, writer, Kind::Write, &key)
    };
    let mut values = match world.persist(write)? {
        Ok(value) => vec![value],
        Err(error) => return Ok(Err(LastWriteError::Write(error))),
    };
    let can_read = answering(world, Kind::Read, false)?.is_some();
    world.persist(|world, is_late| {
        let reader = if can_read { answering(world, Kind::Read, is_late)? } else { None };
        reader.into_iter().for_each(|reader| keys_mut(world).record(reader, false));
        let mut last_error = None;
        let mut may_be_replaced = false;
        for node in world.machines().holders() {
            let error = match value_on(world, reader, &key, node)?.map(|found| plain(&found)) {
                Ok(found) if values.contains(&found) => return Ok(Ok(())),
                Ok(found) => {
                    let found = Contents::from([(key.clone(), found)]);
                    let judged = world.recorder().with_state(|ledger| ledger.judge(&found, ""));
                    may_be_replaced |= judged.iter().any(|(known, judged)| *known == key && judged.is_ok());
                    LastWriteError::NotVisible { value: values[0].clone() }
                }
                Err(error) => LastWriteError::Read(error),
            };
            last_error = Some(error);
        }
        // An earlier write without an answer may have come last. It cannot do so twice.
        if may_be_replaced {
            values.extend(write(world, is_late)?);
        }
        Ok(Err(last_error.expect("a machine has data")))
    })
}

/// The value of a key on a node. Without a client that reads, `dump` shows it.
fn value_on(
    world: &mut World<'_>,
    reader: Option<usize>,
    key: &str,
    node: usize,
) -> Result<Result<String, ReadError>, Stop> {
    match reader {
        Some(reader) => Ok(request_key(world, reader, Kind::Read, key, node)?.map_err(ReadError::Operation)),
        None => match dump(world, node)? {
            Ok(output) => Ok(Ok(parse_dump(world, &output)?.remove(key).unwrap_or_default())),
            Err(error) => Ok(Err(ReadError::Dump(error))),
        },
    }
}

/// Makes a `cas` with an old value that no client has written. Most other `cas` operations expect the last value, and
/// so would succeed without any comparison. The system works again, so a refusal shows that it has compared.
fn try_wrong_cas(world: &mut World<'_>) -> Result<(), Stop> {
    let Some(client) = answering(world, Kind::Cas, false)? else { return Ok(()) };
    keys_mut(world).record(client, true);
    world.witness().declare(Sort::Comparison.named(""));
    let refusals = |world: &World<'_>| {
        counts(world.clients()).find(|(it, _)| *it == Function::Cas).map(|(_, counts)| counts.failed)
    };
    let before = refusals(world);
    for node in world.machines().holders() {
        let [value, old] = [(); 2].map(|()| Some(keys_mut(world).bursts().value(client)));
        // The answer goes into the history, where the checker sees it.
        drop(request_one(world, client_id(client), What::Key { kind: Kind::Cas, key: key(0), value, old }, node)?);
    }
    if refusals(world) > before {
        world.witness().meet(Sort::Comparison.named(""));
    }
    Ok(())
}

/// Starts a program that chooses its own operations again, until it has written something. These operations are
/// no part of the history, because the program may assume that it is the first one.
fn run_program_again(world: &mut World<'_>) -> Result<Result<(), OperationError>, Stop> {
    let mut attempts = 0;
    let mut has_tried = false;
    let reply = world.persist(|world, _| {
        attempts += 1;
        let mut program = operations(world.machines(), 0);
        let seed = world.plan().seed.wrapping_add(attempts).to_string();
        program.environment.extend([("SECONDS_TO_RUN".to_owned(), "2".to_owned()), ("SEED".to_owned(), seed)]);
        let (state, mut around) = world.lend::<Keys>();
        let client = state.start(&mut around, 0, program)?;
        let id = client_id(client);
        let until_ns = world.after(ANSWER_MAX);
        world.go_on(until_ns, &|world| {
            world.clients().get(id).is_gone() || keys(world).last_write(client).is_some_and(Result::is_ok)
        })?;
        has_tried |= keys(world).last_write(client).is_some();
        let reply =
            keys(world).last_write(client).cloned().unwrap_or_else(|| Err(world.clients().get(id).trouble().into()));
        dismiss(world, id);
        Ok(reply)
    })?;
    match reply {
        Err(why) if !has_tried => {
            fail("client-works", format!("the client makes no write when it starts again at the end: {why}"))
        }
        reply => Ok(reply),
    }
}
