//! Reads all keys from each machine that stores data, and decides whether the replicas are correct or still lagging.
//!
//! The keys come from the user's `dump` command, or from one read per key. They are compared between the machines, and
//! with the *ledger*, which knows the values that each key may have after the clients' operations. That comparison only
//! decides whether to read again. The callers record the contents as events, and the checkers report any violation.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{client_id, key_clients, key_clients_mut, requests::obtain_query_client};
use crate::{
    check::{
        ledger::{Contents, INVENTED, encode_entries, normalize_value},
        shards::Shards,
        unstated,
    },
    client::orders::{KeyOperation, Request, RequestAction},
    facts::{
        Entries, Fact,
        frozen::{self, FrozenText},
        json_to_text,
    },
    run::{
        components::{
            clients::{CLIENT_RESPONSE_TIMEOUT, OperationError},
            commands::client_shell_program,
        },
        phases::requests::{QueryError, request_batch},
        state::{CommandError, Phase, Stop, fail},
        world::{FIRST_CLIENT, WHOLE_SYSTEM, World, answers::Answers},
    },
    spec::{
        obligations::ObligationKind,
        settings::StoredData,
        terms::{CoverageGap, Question},
    },
};

/// The number of times in a row that a failed read of a key is retried at once. One more failure ends the attempt to
/// read that machine.
const READ_RETRIES_MAX: u32 = 2;

/// The way in which the run finds out which keys and values a machine stores.
pub enum ReadMethod {
    /// Runs the user's `dump` command, which prints all keys.
    Dump,
    /// Has a client read these keys one by one.
    EachKey(BTreeSet<String>),
}

impl ReadMethod {
    /// The name of the `[client]` command that this method uses, for messages.
    pub const fn command_name(&self) -> &'static str {
        match self {
            Self::Dump => "dump",
            Self::EachKey(_) => "read",
        }
    }
}

/// The machine on which the commands and clients run that read a node's keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ReadFrom {
    /// A client machine. With `restarts_on_failure`, a failed read is retried by a new client with new connections.
    Client { restarts_on_failure: bool },
    /// The machine for admin commands, which keeps running while a `check` step pauses the client machines.
    Operator,
}

/// The keys and values of each node that stores data, with the node's index. A shard's contents are completed with the
/// keys of the other shards, so that each entry can be checked as a full replica.
pub type Replicas = Vec<(usize, Contents)>;

/// The result of comparing the replicas with each other and with the clients' writes.
pub enum ReplicaCheck {
    Correct,
    /// Some keys differ or are out of date, but their machines may still catch up.
    Lagging,
    /// The replica at this index in [`Replicas`] is wrong in a way that replication lag cannot explain.
    Wrong(usize),
}

/// The reason why the keys of a machine could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Dump(CommandError),
    #[error(transparent)]
    Operation(OperationError),
    #[error("no client can read")]
    NoReader,
}

impl FrozenText for ReadError {
    fn frozen_text(&self) -> String {
        match self {
            Self::Dump(error) => error.frozen_text(),
            Self::Operation(error) => error.frozen_text(),
            Self::NoReader => frozen::NO_READER.to_owned(),
        }
    }
}

/// Reads the keys of a set of nodes, in as many attempts as their replicas need to converge. If it reads the keys one
/// by one, a later attempt only reads those that failed or looked wrong. With `dump`, it reads only such nodes.
pub struct ReplicaReader {
    nodes: BTreeMap<usize, NodeProgress>,
    /// The nodes whose latest read succeeded.
    answers: Answers,
}

/// The progress of reading one node's keys.
struct NodeProgress {
    /// The latest value that the node returned for each key that exists.
    contents: Contents,
    /// The keys that the next attempt must read. `dump` does not use them.
    keys_to_read: BTreeSet<String>,
}

/// Reads the keys of all nodes that store data, again and again, until the nodes agree and contain every acknowledged
/// write. Replicas have the `recovery` timeout to catch up. Stops early at a value that lag cannot explain.
///
/// Returns the result of the last attempt: the replicas, correct or not, or the error of a node that did not respond.
pub fn read_until_converged(
    world: &mut World<'_>,
    method: &ReadMethod,
) -> Result<Result<Replicas, QueryError<ReadError>>, Stop> {
    let mut reader = ReplicaReader::new(method, world.machines().data_nodes());
    // Each attempt produces a result for the caller, and wraps it in `Err` to ask for another attempt.
    let (Ok(result) | Err(result)) = world.retry(|world, is_late| {
        let from = ReadFrom::Client { restarts_on_failure: is_late };
        let (skipped, awaited) = reader.split_for_retry(world, method);
        let mut result = reader.read_nodes(world, method, from, &awaited)?;
        // No later check would notice that a skipped node has changed, so a pass or a timeout needs its current data.
        if result.is_ok()
            && !skipped.is_empty()
            && (is_late || awaited.iter().all(|node| reader.matches_ledger(world, *node)))
        {
            result = reader.read_nodes(world, method, from, &skipped)?;
        }
        if let Err(error) = result {
            return Ok(Err(Err(error)));
        }
        Ok(match reader.compare(world, method) {
            (replicas, ReplicaCheck::Lagging) => Err(Ok(replicas)),
            (replicas, ReplicaCheck::Correct | ReplicaCheck::Wrong(_)) => Ok(Ok(replicas)),
        })
    })?;
    if result.is_ok() && world.phase() == Phase::Healed {
        reader.record_shards(world);
    }
    Ok(result)
}

impl ReplicaReader {
    /// Prepares to read the keys of `nodes`. It reads nothing yet.
    pub fn new(method: &ReadMethod, nodes: Vec<usize>) -> Self {
        let keys = match method {
            ReadMethod::Dump => BTreeSet::new(),
            ReadMethod::EachKey(keys) => keys.clone(),
        };
        let unread = |node| (node, NodeProgress { contents: Contents::new(), keys_to_read: keys.clone() });
        Self { nodes: nodes.into_iter().map(unread).collect(), answers: Answers::default() }
    }

    /// Makes one attempt to read each node's keys, and stops at the first node that does not respond. The inner error
    /// names that node. A retry keeps the dumps that were correct.
    pub fn read(
        &mut self,
        world: &mut World<'_>,
        method: &ReadMethod,
        from: ReadFrom,
    ) -> Result<Result<(), QueryError<ReadError>>, Stop> {
        let (_, awaited) = self.split_for_retry(world, method);
        self.read_nodes(world, method, from, &awaited)
    }

    /// Reads the keys of `nodes`, and stops at the first one that does not respond.
    fn read_nodes(
        &mut self,
        world: &mut World<'_>,
        method: &ReadMethod,
        from: ReadFrom,
        nodes: &[usize],
    ) -> Result<Result<(), QueryError<ReadError>>, Stop> {
        for (&node, progress) in self.nodes.iter_mut().filter(|(node, _)| nodes.contains(node)) {
            let asked = Answers::epoch(world);
            if let Err(error) = read_node(world, node, method, progress, from)? {
                self.answers.remove(node);
                return Ok(Err(QueryError { node, error }));
            }
            self.answers.add(node, asked);
        }
        Ok(Ok(()))
    }

    /// Returns the nodes that the next attempt can skip because their dumps were correct, and those that it must read.
    ///
    /// It skips no shard, because keys can move between shards. If all dumps were correct but differ, any of them may
    /// be the outdated one, so it skips none either.
    fn split_for_retry(&self, world: &World<'_>, method: &ReadMethod) -> (Vec<usize>, Vec<usize>) {
        let is_sharded = self.nodes.keys().any(|node| world.system().nodes[*node].stores == StoredData::Part);
        let may_skip = matches!(method, ReadMethod::Dump) && !is_sharded;
        let is_correct =
            |node: &usize| may_skip && self.answers.is_valid(world, *node) && self.matches_ledger(world, *node);
        let (correct, others): (Vec<_>, Vec<_>) = self.nodes.keys().copied().partition(is_correct);
        if others.is_empty() { (Vec::new(), correct) } else { (correct, others) }
    }

    /// Whether the clients' writes allow the contents that were last read from a full replica.
    fn matches_ledger(&self, world: &World<'_>, node: usize) -> bool {
        let results = world.recorder().with_state(|ledger| ledger.check_contents(&self.nodes[&node].contents, ""));
        results.iter().all(|(key, result)| result.is_ok() || has_paused_write(world, key))
    }

    /// Compares the replicas that were read with each other and with the clients' writes. Returns their contents, and
    /// the result. If they may just be lagging, it marks the affected keys to be read again.
    pub fn compare(&mut self, world: &mut World<'_>, method: &ReadMethod) -> (Replicas, ReplicaCheck) {
        let config = &world.system().client;
        // `dump` may show a replica that serves no reads.
        let must_be_fresh = if matches!(method, ReadMethod::Dump) { Some(false) } else { config.linearizable };
        let may_lag = !config.are_reads_fresh && must_be_fresh != Some(true);

        let replicas = self.replicas(world);
        let mut unsettled_keys = BTreeSet::new();
        for (index, (node, contents)) in replicas.iter().enumerate() {
            let (_, reference) = &replicas[0];
            for key in contents.keys().chain(reference.keys()) {
                if contents.get(key) != reference.get(key) && !has_paused_write(world, key) {
                    unsettled_keys.insert(key.clone());
                }
            }

            let node_name = world.machine_name(*node);
            for (key, result) in world.recorder().with_state(|ledger| ledger.check_contents(contents, &node_name)) {
                let Err(violation) = result else { continue };
                if has_paused_write(world, &key) {
                    continue;
                }
                // Lag cannot explain a value that no client wrote.
                if !may_lag || violation.rule == INVENTED {
                    return (replicas, ReplicaCheck::Wrong(index));
                }
                if must_be_fresh.is_none() {
                    world.obligations().ask(Question::StaleRead.with(&[unstated::CLIENT_KEY]));
                }
                unsettled_keys.insert(key);
            }
        }

        // A key that is on fewer machines than the `copies` setting requires may still be replicating.
        if let Some(shards) = self.shards_fact(world).as_ref().and_then(Shards::from_fact) {
            world
                .recorder()
                .with_state(|ledger| unsettled_keys.extend(shards.under_replicated_keys(ledger).map(str::to_owned)));
        }

        for progress in self.nodes.values_mut() {
            progress.keys_to_read.clone_from(&unsettled_keys);
        }
        let check = if unsettled_keys.is_empty() { ReplicaCheck::Correct } else { ReplicaCheck::Lagging };
        (replicas, check)
    }

    /// Returns the contents that were read from each node. The keys that a shard lacks are filled in from the other
    /// shards, because the comparison with the acknowledged writes expects full replicas.
    fn replicas(&self, world: &World<'_>) -> Replicas {
        let is_shard = |node: usize| world.system().nodes[node].stores == StoredData::Part;
        let shards = self.nodes.iter().filter(|(node, _)| is_shard(**node));
        let all_shards: Contents = shards.flat_map(|(_, progress)| progress.contents.clone()).collect();

        let mut replicas = Vec::new();
        for (&node, progress) in &self.nodes {
            let mut contents = if is_shard(node) { all_shards.clone() } else { Contents::new() };
            contents.extend(progress.contents.clone());
            replicas.push((node, contents));
        }
        replicas
    }

    /// For a sharded system, records which keys each machine itself returned, so that the checkers can count the
    /// replicas of a key and name the machine that has a wrong value. Does nothing for other systems.
    pub fn record_shards(&self, world: &mut World<'_>) {
        let Some(fact) = self.shards_fact(world) else { return };
        if let Fact::Parts { copies: 1.., .. } = fact {
            let configured_replicas = world.system().client.replicas_min;
            world.obligations().meet(ObligationKind::ReplicaCount.named(&configured_replicas.to_string()));
        }
        world.record_fact(WHOLE_SYSTEM, fact);
    }

    /// Builds the event that lists the keys that each machine itself returned, and the number of machines that must
    /// store each key. Returns `None` if none of the nodes is a shard.
    fn shards_fact(&self, world: &World<'_>) -> Option<Fact> {
        let run = world.run();
        let entries_of_nodes = |stores: StoredData| -> Vec<(String, Entries)> {
            let nodes = self.nodes.iter().filter(|(node, _)| run.system.nodes[**node].stores == stores);
            nodes.map(|(node, progress)| (run.machine_name(*node), encode_entries(&progress.contents))).collect()
        };
        let shards = entries_of_nodes(StoredData::Part);
        if shards.is_empty() {
            return None;
        }

        // Replicas are only counted after the faults. Each machine that a step removed for good may have held one.
        let removed_nodes = run.system.data_nodes().len().saturating_sub(self.nodes.len()) as u64;
        let counts_replicas = run.phase() == Phase::Healed && key_clients(world).has_history();
        let required_replicas =
            if counts_replicas { run.system.client.replicas_min.saturating_sub(removed_nodes) } else { 0 };
        Some(Fact::Parts { parts: shards, whole: entries_of_nodes(StoredData::All), copies: required_replicas })
    }
}

/// Whether a client was paused in the middle of a write to `key`.
fn has_paused_write(world: &World<'_>, key: &str) -> bool {
    world.operator().keeps_clients_paused() && world.recorder().with_state(|ledger| ledger.has_pending_write(key))
}

/// If any of several replicas contradicts the clients' writes, records the keys in which the replicas differ. The
/// report of the violation can then say what the other machines returned.
pub fn record_differences(world: &mut World<'_>, replicas: &Replicas) {
    let is_wrong = |contents: &Contents| {
        world
            .recorder()
            .with_state(|ledger| ledger.check_contents(contents, "").iter().any(|(_, result)| result.is_err()))
    };
    if replicas.len() < 2 || !replicas.iter().any(|(_, contents)| is_wrong(contents)) {
        return;
    }

    let mut differences = Vec::new();
    for (node, contents) in replicas {
        let mut differing = contents.clone();
        differing.retain(|key, value| replicas.iter().any(|(_, other)| other.get(key) != Some(value)));
        differences.push((world.machine_name(*node), encode_entries(&differing)));
    }
    let (first_node, _) = replicas[0];
    world.record_fact(first_node, Fact::Differences { copies: differences });
}

/// Whether the clients' writes so far allow `key` to have `value`. An empty value stands for a missing key.
pub fn is_allowed_value(world: &World<'_>, key: &str, value: &str) -> bool {
    let contents = Contents::from([(key.to_owned(), value.to_owned())]);
    let results = world.recorder().with_state(|ledger| ledger.check_contents(&contents, ""));
    results.iter().any(|(checked_key, result)| checked_key == key && result.is_ok())
}

/// Returns every key that the clients' recorded operations used, or that existed before them.
pub fn known_keys(world: &World<'_>) -> BTreeSet<String> {
    world.recorder().with_state(|ledger| ledger.keys().into_iter().map(str::to_owned).collect())
}

/// Reads one node's keys into `progress`. The inner error says why that failed. If a client succeeds without ever
/// contacting that node, the run's summary lists the node's replica as not checked.
fn read_node(
    world: &mut World<'_>,
    node: usize,
    method: &ReadMethod,
    progress: &mut NodeProgress,
    from: ReadFrom,
) -> Result<Result<(), ReadError>, Stop> {
    let is_from_client = from != ReadFrom::Operator;
    let machines = world.machines();
    let host = if is_from_client { machines.client(0) } else { machines.operator() };
    if is_from_client {
        world.cluster().wire.forget_contacts();
    }

    let result = match method {
        ReadMethod::Dump => match run_dump_from(world, host, node)? {
            Ok(output) => {
                progress.contents = parse_dump(world, &output)?;
                Ok(())
            }
            Err(error) => Err(ReadError::Dump(error)),
        },
        ReadMethod::EachKey(_) if progress.keys_to_read.is_empty() => return Ok(Ok(())),
        ReadMethod::EachKey(_) => read_each_key(world, node, progress, from)?,
    };

    if is_from_client {
        if result.is_ok() && !world.system().client.routes && !world.note_replica_read(node) {
            let node_name = world.machine_name(node);
            world.record_gap(CoverageGap::CopyNotAsked.with(&[&node_name, method.command_name()]));
        }
        world.cluster().wire.forget_contacts();
    }
    Ok(result)
}

/// Has a client read the remaining keys of `progress` through `node`, and stores their values there. The reads are not
/// added to the history. Gives up after too many failures in a row.
fn read_each_key(
    world: &mut World<'_>,
    node: usize,
    progress: &mut NodeProgress,
    from: ReadFrom,
) -> Result<Result<(), ReadError>, Stop> {
    let node_name = world.machine_name(node);
    let read_request = |key: &String| Request {
        what: RequestAction::Key { kind: KeyOperation::Read, key: key.clone(), value: None, old: None },
        node: node_name.clone(),
    };

    let (mut failures, mut began_ns) = (0, world.now_ns());
    while !progress.keys_to_read.is_empty() {
        let client = match from {
            ReadFrom::Client { restarts_on_failure } => {
                obtain_query_client(world, KeyOperation::Read, restarts_on_failure && failures > 0)?
            }
            ReadFrom::Operator => {
                key_clients(world).check_reader().filter(|client| !world.clients().get(client_id(*client)).is_gone())
            }
        };
        let Some(client) = client else { return Ok(Err(ReadError::NoReader)) };

        key_clients_mut(world).set_recorded(client, false);
        let requests = progress.keys_to_read.iter().map(read_request).collect();
        // The replies are in the order of the keys, and end at the first failure.
        for reply in request_batch(world, client_id(client), requests)? {
            match reply {
                Ok(value) => {
                    let Some(key) = progress.keys_to_read.pop_first() else { break };
                    (failures, began_ns) = (0, world.now_ns());
                    let value = normalize_value(&json_to_text(&value));
                    if value.is_empty() {
                        progress.contents.remove(&key);
                    } else {
                        progress.contents.insert(key, value);
                    }
                }
                Err(_) if super::requests::is_still_routing(world, began_ns, failures) => failures += 1,
                Err(error) if failures >= READ_RETRIES_MAX => return Ok(Err(ReadError::Operation(error))),
                Err(_) => failures += 1,
            }
        }
        // Only the clients of the system file go back to being recorded.
        let is_configured_client = client < world.system().client.count as usize;
        key_clients_mut(world).set_recorded(client, is_configured_client);
    }
    Ok(Ok(()))
}

/// Runs the user's `dump` command for `node` on the first client machine, and returns its output.
pub fn run_dump(world: &mut World<'_>, node: usize) -> Result<Result<String, CommandError>, Stop> {
    run_dump_from(world, world.machines().client(0), node)
}

/// Runs the user's `dump` command for `node` on the simulated machine `host`, and returns its output.
pub fn run_dump_from(world: &mut World<'_>, host: usize, node: usize) -> Result<Result<String, CommandError>, Stop> {
    let command = world.system().client.dump.as_ref().expect("the system file has the command");
    let mut program = client_shell_program(world.machines(), command, FIRST_CLIENT);
    program.environment.push(("NODE".to_owned(), world.machine_name(node)));
    world.run_command(host, &program, CLIENT_RESPONSE_TIMEOUT)
}

/// Parses the output of the user's `dump` command into keys and values. Each line is either `KEY VALUE` or a JSON
/// object. Keys with an empty value count as missing. Stops the run if a client wrote a value with a line break, and
/// the output is not all JSON.
pub fn parse_dump(world: &World<'_>, output: &str) -> Result<Contents, Stop> {
    world.recorder().with_state(|ledger| {
        let known_keys = ledger.keys();
        let key_len_max = known_keys.iter().map(|key| key.len()).max().unwrap_or(0);
        let lines = || output.lines().filter(|line| !line.trim().is_empty());
        if ledger.has_multiline_value() && lines().any(|line| parse_json_entry(line).is_none()) {
            let remedy = r#"let `dump` print lines `{"key": …, "value": …}`"#;
            return fail("client-works", format!("a line `KEY VALUE` cannot hold a value with a line break; {remedy}"));
        }

        let mut contents = Contents::new();
        for line in lines() {
            let (key, value) =
                parse_json_entry(line).unwrap_or_else(|| split_text_entry(line, &known_keys, key_len_max));
            let value = normalize_value(&value);
            if let Some(earlier) = contents.get_mut(&key)
                && *earlier != value
            {
                // The key appears with two values. No client wrote their combination, so the checker reports it.
                *earlier = format!("{earlier}, and also {value}");
            } else if !value.is_empty() {
                contents.insert(key, value);
            }
        }
        Ok(contents)
    })
}

/// Parses a `dump` line of the form `{"key": …, "value": …}` into its key and value. Returns `None` for any other line.
fn parse_json_entry(line: &str) -> Option<(String, String)> {
    if !line.trim_start().starts_with('{') {
        return None;
    }
    let entry: Value = line.parse().ok()?;
    Some((json_to_text(entry.get("key")?), json_to_text(entry.get("value")?)))
}

/// Splits a `dump` line of the form `KEY VALUE` into its key and value. A key may contain spaces, so the split comes
/// after the longest of the `known_keys` that the line starts with, or else at the first space or tab. The value keeps
/// that separator.
///
/// Values can be long, so only the first `key_len_max` bytes are searched for a known key.
fn split_text_entry(line: &str, known_keys: &BTreeSet<&str>, key_len_max: usize) -> (String, String) {
    let is_word_end = |at: usize| matches!(line.as_bytes().get(at), None | Some(b' ' | b'\t'));
    let known_key_end =
        (0..=key_len_max.min(line.len())).rfind(|at| is_word_end(*at) && known_keys.contains(&line[..*at]));
    let key_end = known_key_end.or_else(|| line.find([' ', '\t'])).unwrap_or(line.len());
    (line[..key_end].to_owned(), line[key_end..].to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_split_after_the_longest_known_key() {
        let known_keys = BTreeSet::from(["a", "a b", "é"]);
        for (line, key, value) in [
            ("a b c d", "a b", " c d"),
            ("a bc", "a", " bc"),
            ("a b", "a b", ""),
            ("é\tx", "é", "\tx"),
            ("unknown key x", "unknown", " key x"),
            ("ééé", "ééé", ""),
        ] {
            let key_len_max = 3;
            assert_eq!(split_text_entry(line, &known_keys, key_len_max), (key.to_owned(), value.to_owned()), "{line}");
        }
    }
}
