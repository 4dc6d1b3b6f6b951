//! Tracks which machine stores which key in a sharded system, where nodes set `stores = "part"`.
//!
//! The checkers compare complete data sets, so the run fills in the keys that a shard lacks from the other shards. This
//! module keeps the data as each machine returned it. Reports use that data to name the machine that a value really
//! came from. It also shows whether each key is on as many machines as the `copies` setting requires.

use harness::check::{Judged, Violation};

use super::ledger::{Contents, Ledger, abbreviated, decode_entries, quoted};
use crate::facts::{Entries, Fact};

/// The name of the rule that is violated if fewer machines store a key than the `copies` setting requires.
pub const LOST_COPY: &str = "lost-copy";

/// Stands in for a machine name in messages about a key that no single shard is responsible for, such as a key that all
/// shards lack.
pub const ALL_SHARDS: &str = "all parts together";

/// The keys that each machine of a sharded system returned, before the shards were merged. Empty for other systems.
#[derive(Default)]
pub struct Shards {
    /// The name and the data of each machine that stores only some of the keys.
    shards: Vec<(String, Contents)>,
    /// The name and the data of each machine that stores all keys.
    full_replicas: Vec<(String, Contents)>,
    /// The number of machines that must store each key, or 0 if that is not checked.
    required_replicas: u64,
}

impl Shards {
    /// Reads the machines' data from a `parts` event, which lists the keys that each machine of a sharded system
    /// returned. Returns `None` for any other event.
    pub fn from_fact(fact: &Fact) -> Option<Self> {
        let Fact::Parts { parts, whole, copies } = fact else { return None };
        let parse = |machines: &[(String, Entries)]| {
            machines.iter().map(|(name, entries)| (name.clone(), decode_entries(entries))).collect()
        };
        Some(Self { shards: parse(parts), full_replicas: parse(whole), required_replicas: *copies })
    }

    /// Whether no shard was read, as in a system that is not sharded.
    pub fn is_empty(&self) -> bool {
        self.shards.is_empty()
    }

    /// Returns the name and the data of every machine: first the shards, then the full replicas.
    fn machines(&self) -> impl Iterator<Item = &(String, Contents)> {
        self.shards.iter().chain(&self.full_replicas)
    }

    /// Returns the machine that supplied the value of `key` in the merged data of `machine`.
    ///
    /// That is `machine` itself, unless it is a shard that lacks the key. Then it is the last shard that stores the
    /// key, or [`ALL_SHARDS`] if none does.
    pub fn source_machine<'a>(&'a self, machine: &'a str, key: &str) -> &'a str {
        let is_shard_without_key = self.shards.iter().any(|(name, data)| name == machine && !data.contains_key(key));
        if !is_shard_without_key {
            return machine;
        }
        self.shards.iter().rfind(|(_, data)| data.contains_key(key)).map_or(ALL_SHARDS, |(name, _)| name)
    }

    /// Returns a clause such as `; db-2 has "v1"` for each machine other than `machine` that stores `key`.
    pub fn describe_other_machines(&self, key: &str, machine: &str) -> String {
        let others = self.machines().filter(|(name, _)| name != machine);
        others.filter_map(|(name, data)| Some(format!("; {name} has {}", abbreviated(data.get(key)?)))).collect()
    }

    /// Returns the keys that are stored on fewer machines than the `copies` setting requires. It skips keys that no
    /// machine stores, and keys that the `ledger` allows to be missing.
    pub fn under_replicated_keys<'a>(&'a self, ledger: &'a Ledger) -> impl Iterator<Item = &'a str> {
        let is_under_replicated = |key: &&str| {
            let replicas = self.machines_with_key(key).count() as u64;
            (1..self.required_replicas).contains(&replicas)
        };
        ledger.keys().into_iter().filter(is_under_replicated).filter(|key| ledger.must_exist(key))
    }

    /// Returns the names of the machines that store `key`.
    fn machines_with_key(&self, key: &str) -> impl Iterator<Item = &str> {
        self.machines().filter(move |(_, data)| data.contains_key(key)).map(|(name, _)| name.as_str())
    }

    /// Returns a `lost-copy` violation for the first key that is stored on too few machines.
    pub fn check_replica_counts(&self, ledger: &Ledger) -> Judged {
        let Some(key) = self.under_replicated_keys(ledger).next() else { return Ok(()) };
        let machines = self.machines_with_key(key).collect::<Vec<_>>().join(" and ");
        let required = self.required_replicas;
        let detail = format!("{} is only on {machines}, although it needs {required} copies", quoted(key));
        Err(Violation::new(LOST_COPY, detail))
    }
}
