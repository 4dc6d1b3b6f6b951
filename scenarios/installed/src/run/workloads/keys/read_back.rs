//! Reads the keys through the client at the end, if machines hold only parts.
//!
//! `dump` shows that some part has a key. It does not show that the key is on the machine where the client looks for
//! it.

use super::{
    contents::{Asker, Question, Readings},
    keys,
    requests::{answering, request_key},
};
use crate::{
    check::ledger::{Contents, entries, plain},
    client::orders::Kind,
    facts::{
        Fact,
        frozen::{FrozenText as _, NoRecovery},
    },
    run::{core::Stop, parts::clients::OperationError, script::recovery::silent, world::World},
    spec::{settings::Holds, terms::Gap},
};

/// Lets the checkers see each key that the client still reads wrongly after the time of recovery.
pub fn read_back(world: &mut World<'_>) -> Result<(), Stop> {
    let is_part = |node: &usize| world.system().nodes[*node].holds == Holds::Part;
    let parts: Vec<usize> = world.machines().holders().into_iter().filter(is_part).collect();
    // Without `dump`, the recovery has read all keys.
    if parts.is_empty() || world.system().client.dump.is_none() || !keys(world).has_history() {
        return Ok(());
    }
    let reader = answering(world, Kind::Read, false)?.filter(|reader| keys(world).has(*reader, Kind::Read));
    let right = if reader.is_some() { right_keys(world)? } else { None };
    let Some(mut left) = right else {
        world.gap(Gap::ReadBack);
        return Ok(());
    };
    let mut found = Contents::new();
    let mut error = None;
    // The checker gets the values that are left, so the result does not matter here.
    let _ = world.persist(|world, is_late| {
        let reader = answering(world, Kind::Read, is_late)?.expect("a client can read");
        error = None;
        for key in std::mem::take(&mut left) {
            let reply = read(world, reader, &key, &parts)?;
            left.extend((!reply.as_ref().is_ok_and(|value| is_right(world, &key, value))).then(|| key.clone()));
            match reply {
                Ok(value) => drop(found.insert(key, value)),
                Err(why) => error = Some(why),
            }
        }
        Ok(if left.is_empty() { Ok(()) } else { Err(()) })
    })?;
    world.fact(world.machines().client(0), Fact::ReadBack { entries: entries(&found) });
    match error {
        _ if world.recorder().has_violation() => Err(Stop::Violated),
        Some(why) => {
            let frozen = NoRecovery::read_fails("read", why.frozen_text());
            silent(world, parts[0], format!("`read` fails although all faults have ended: {why}"), &frozen)
        }
        None => Ok(()),
    }
}

/// The keys that are right in the dumps. `verify` and the ends and starts of clients may have changed the others.
fn right_keys(world: &mut World<'_>) -> Result<Option<Vec<String>>, Stop> {
    let mut readings = Readings::new(&Question::Dump, world.machines().holders());
    if readings.ask(world, &Question::Dump, Asker::Client { is_late: false })?.is_err() {
        return Ok(None);
    }
    let (copies, _) = readings.compare(world, &Question::Dump);
    Ok(Some(world.recorder().with_state(|ledger| {
        let mut keys = ledger.keys();
        for (key, _) in copies.iter().flat_map(|(_, copy)| ledger.judge(copy, "")).filter(|(_, it)| it.is_err()) {
            keys.remove(&key[..]);
        }
        keys.into_iter().map(str::to_owned).collect()
    })))
}

/// Reads a key with each part as `$NODE`. A part may lack the key or refuse it, but must give no wrong value.
fn read(
    world: &mut World<'_>,
    reader: usize,
    key: &str,
    parts: &[usize],
) -> Result<Result<String, OperationError>, Stop> {
    let mut replies = Vec::new();
    for part in parts {
        replies.push(request_key(world, reader, Kind::Read, key, *part)?.map(|value| plain(&value)));
    }
    let weight = |reply: &Result<String, OperationError>| match reply {
        Ok(value) if !value.is_empty() => 2 + u8::from(!is_right(world, key, value)),
        Ok(_) => 1,
        Err(_) => 0,
    };
    Ok(replies.into_iter().max_by_key(weight).expect("there is a part"))
}

fn is_right(world: &World<'_>, key: &str, value: &str) -> bool {
    let found = Contents::from([(key.to_owned(), value.to_owned())]);
    let judged = world.recorder().with_state(|ledger| ledger.judge(&found, ""));
    judged.iter().any(|(known, judged)| known == key && judged.is_ok())
}
