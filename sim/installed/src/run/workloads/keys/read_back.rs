//! Checks that a client can read every key of a sharded system after the faults.
//!
//! The final reads use `dump`, which shows that some shard stores a key. It does not show that the key is on the
//! machine where a client looks for it.

use super::{
    contents::{ReadFrom, ReadMethod, ReplicaReader, is_allowed_value},
    key_clients,
    requests::{KEEP_CONNECTIONS, obtain_query_client, request_on_node},
};
use crate::{
    check::ledger::{Contents, encode_entries, normalize_value},
    client::orders::KeyOperation,
    facts::{
        Fact,
        frozen::{FrozenText as _, NoRecovery},
    },
    run::{components::clients::OperationError, phases::recovery::report_no_recovery, state::Stop, world::World},
    spec::{settings::StoredData, terms::CoverageGap},
};

/// Reads each key of a sharded system through a client, retrying wrong and failed reads for the recovery time, and
/// passes the last values to the checkers. Reports a violation if a read still fails.
///
/// Does nothing for a system without shards. It also does nothing without `dump`, because the final reads then already
/// went through a client.
pub fn check_sharded_reads(world: &mut World<'_>) -> Result<(), Stop> {
    let is_shard = |node: &usize| world.system().nodes[*node].stores == StoredData::Part;
    let shards: Vec<usize> = world.machines().data_nodes().into_iter().filter(is_shard).collect();
    if shards.is_empty() || world.system().client.dump.is_none() || !key_clients(world).has_history() {
        return Ok(());
    }

    let reader = obtain_query_client(world, KeyOperation::Read, KEEP_CONNECTIONS)?;
    let can_read = reader.is_some_and(|reader| key_clients(world).supports(reader, KeyOperation::Read));
    let keys = if can_read { keys_correct_in_dumps(world)? } else { None };
    let Some(mut remaining_keys) = keys else {
        world.record_gap(CoverageGap::ReadBack);
        return Ok(());
    };

    let mut values = Contents::new();
    let mut last_error = None;
    // The checker reports the values that stay wrong, so it does not matter here whether the retries succeed.
    let _ = world.retry(|world, is_late| {
        let reader = obtain_query_client(world, KeyOperation::Read, is_late)?.expect("a client can read");
        last_error = None;
        for key in std::mem::take(&mut remaining_keys) {
            match read_through_each_shard(world, reader, &key, &shards)? {
                Ok(value) => {
                    if !is_allowed_value(world, &key, &value) {
                        remaining_keys.push(key.clone());
                    }
                    values.insert(key, value);
                }
                Err(error) => {
                    remaining_keys.push(key);
                    last_error = Some(error);
                }
            }
        }
        Ok(if remaining_keys.is_empty() { Ok(()) } else { Err(()) })
    })?;

    world.record_fact(world.machines().client(0), Fact::ReadBack { entries: encode_entries(&values) });
    if world.recorder().has_violation() {
        return Err(Stop::Violated);
    }
    if let Some(error) = last_error {
        let frozen = NoRecovery::read_fails("read", error.frozen_text());
        return report_no_recovery(
            world,
            shards[0],
            format!("`read` fails although all faults have ended: {error}"),
            &frozen,
        );
    }
    Ok(())
}

/// Dumps all nodes again, and returns the keys whose values still match the clients' writes, or `None` if a dump fails.
/// The other keys cannot be checked: `verify`, or a client that exited or started, may have changed them since the
/// final reads.
fn keys_correct_in_dumps(world: &mut World<'_>) -> Result<Option<Vec<String>>, Stop> {
    let mut reader = ReplicaReader::new(&ReadMethod::Dump, world.machines().data_nodes());
    if reader.read(world, &ReadMethod::Dump, ReadFrom::Client { restarts_on_failure: false })?.is_err() {
        return Ok(None);
    }
    let (replicas, _) = reader.compare(world, &ReadMethod::Dump);

    let correct_keys = world.recorder().with_state(|ledger| {
        let mut keys = ledger.keys();
        for (_, contents) in &replicas {
            for (key, result) in ledger.check_contents(contents, "") {
                if result.is_err() {
                    keys.remove(key.as_str());
                }
            }
        }
        keys.into_iter().map(str::to_owned).collect()
    });
    Ok(Some(correct_keys))
}

/// Reads `key` once with each shard as `$NODE`, and returns the reply that matters most to the checker.
///
/// A shard may lack the key or refuse the read, but must not return a wrong value. So a wrong value outranks a correct
/// one, which outranks a missing key, which outranks an error.
fn read_through_each_shard(
    world: &mut World<'_>,
    reader: usize,
    key: &str,
    shards: &[usize],
) -> Result<Result<String, OperationError>, Stop> {
    let mut replies = Vec::new();
    for &shard in shards {
        replies
            .push(request_on_node(world, reader, KeyOperation::Read, key, shard)?.map(|value| normalize_value(&value)));
    }
    let rank = |reply: &Result<String, OperationError>| match reply {
        Err(_) => 0,
        Ok(value) if value.is_empty() => 1,
        Ok(value) if is_allowed_value(world, key, value) => 2,
        Ok(_) => 3,
    };
    Ok(replies.into_iter().max_by_key(rank).expect("there is a part"))
}
