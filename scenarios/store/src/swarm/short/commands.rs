//! The table of the commands in short plans, with the events that each causes.

use std::collections::BTreeSet;

use harness::Stream;

use super::{Change, ShortPlan};
use crate::{
    plan::{Action, Key, Keys, Node, Setup, Task, knobs},
    situations::{commands::role, effects},
    workload,
};

/// Draws the steps of a command that concerns a store.
pub(super) type Draw = fn(&mut ShortPlan, &Node) -> Vec<Action>;

pub(super) struct Command {
    pub(super) draw: Draw,
    /// The events that it causes in stores.
    pub(super) events: &'static [&'static str],
    /// The tasks that work on it, besides those that work on every command.
    pub(super) tasks: &'static [Task],
    /// Whether it makes sense on several stores in a row.
    pub(super) is_for_each_store: bool,
    pub(super) suits: fn(Change) -> bool,
}

const OF_REGIONS: Command = Command { draw: split, events: &[], tasks: &[], is_for_each_store: false, suits: |_| true };

pub(super) const SNAPSHOT_TASKS: &[Task] =
    &[Task::RegionWorker, Task::BuildSnapshot, Task::SendSnapshot, Task::ApplySnapshot];

const SPLIT: Command = Command {
    events: effects::SPLIT,
    tasks: &[Task::AskSplit, Task::ReportSplit, Task::RegionHeartbeat],
    ..OF_REGIONS
};

pub(super) const COMMANDS: &[Command] = &[
    SPLIT,
    Command { draw: batch_split, ..SPLIT },
    Command {
        draw: merge,
        events: effects::MERGE,
        tasks: &[Task::MergeEntries, Task::TargetCheck, Task::RegionHeartbeat],
        ..OF_REGIONS
    },
    Command {
        draw: |plan, to| vec![Action::TransferLeader { key: plan.regions.key(), to: to.clone() }],
        events: effects::TRANSFER,
        ..OF_REGIONS
    },
    Command {
        draw: |plan, _| {
            let key = plan.regions.key();
            vec![Action::CompactLog { node: role("leader", &key), key: Some(key) }]
        },
        events: effects::LOG_COMPACTION,
        ..OF_REGIONS
    },
    // The placement driver gives the region a new replica.
    Command {
        draw: |plan, store| {
            let key = plan.regions.key();
            let store = if *store == plan.chain.laggard { store.clone() } else { role("follower", &key) };
            vec![Action::RemovePeer { key, store }]
        },
        events: effects::REMOVAL,
        tasks: SNAPSHOT_TASKS,
        suits: |change| change != Change::Wipe,
        ..OF_REGIONS
    },
    Command {
        draw: |plan, _| {
            let (key, learner) = (plan.regions.key(), plan.stream.ratio(1, 2));
            vec![Action::AddPeer { store: role("outsider", &key), key, learner }]
        },
        events: effects::NEW_PEER,
        tasks: SNAPSHOT_TASKS,
        suits: |change| change == Change::Spare,
        ..OF_REGIONS
    },
    Command {
        draw: |plan, from| {
            let key = plan.regions.key();
            vec![Action::ReplacePeer { from: from.clone(), to: role("outsider", &key), key }]
        },
        events: effects::NEW_PEER,
        tasks: SNAPSHOT_TASKS,
        suits: |change| change == Change::Spare,
        ..OF_REGIONS
    },
    // The placement driver begins to drain a store, and takes it back.
    Command {
        draw: |plan, node| {
            let drain = Action::RemoveStore { node: node.clone(), destroyed: false };
            let write = Action::Write { key: plan.regions.key(), node: None, deadline: None };
            vec![drain, write, Action::UpStore { node: node.clone() }]
        },
        events: effects::NEW_PEER,
        tasks: SNAPSHOT_TASKS,
        suits: |change| change == Change::Spare,
        ..OF_REGIONS
    },
    Command {
        draw: |plan, node| {
            let collect = Action::GcSnapshots { node: node.clone() };
            let mut steps = vec![Action::Flush { node: node.clone() }, Action::Compact { node: node.clone() }, collect];
            if plan.builder.plan.knobs.get(knobs::CACHE_ENABLED) {
                steps.push(Action::CacheLoad { node: Some(node.clone()), key: plan.regions.key() });
            }
            steps
        },
        events: effects::MAINTENANCE,
        tasks: &[Task::EngineFlush, Task::EngineCompact, Task::EngineWrite],
        is_for_each_store: true,
        ..OF_REGIONS
    },
    Command {
        draw: |plan, _| plan.change_release(),
        events: effects::START,
        suits: |change| change == Change::Releases,
        ..OF_REGIONS
    },
];

pub(super) fn split(plan: &mut ShortPlan, _: &Node) -> Vec<Action> {
    vec![Action::Split { key: plan.regions.split(&mut plan.stream) }]
}

fn batch_split(plan: &mut ShortPlan, _: &Node) -> Vec<Action> {
    let first = plan.regions.split(&mut plan.stream);
    let second = plan.regions.split_from(first.clone());
    vec![Action::BatchSplit { keys: Keys(vec![first, second]) }]
}

/// Merges the region into a neighbour, or a neighbour into it.
pub(super) fn merge(plan: &mut ShortPlan, store: &Node) -> Vec<Action> {
    let mut steps = if plan.regions.borders.is_empty() { split(plan, store) } else { Vec::new() };
    let (own, neighbour) = (plan.regions.key(), plan.regions.merge(&mut plan.stream));
    let (key, into) = if plan.stream.ratio(1, 2) { (own, neighbour) } else { (neighbour, own) };
    steps.push(Action::Merge { key, into: Some(into) });
    steps
}

/// The regions that exist if all commands so far have succeeded, and the key that the round is about.
pub(super) struct Regions {
    /// The first keys of all regions but the first.
    borders: BTreeSet<Key>,
    keys: u64,
    number: u64,
}

impl Regions {
    pub(super) fn new(setup: &Setup) -> Self {
        let borders = workload::borders(&setup.workload, setup.cluster.regions).into_iter().collect();
        Self { borders, keys: setup.workload.keys, number: 0 }
    }

    pub(super) fn choose_key(&mut self, stream: &mut Stream) {
        self.number = stream.range(1..=self.keys - 1);
    }

    pub(super) fn key(&self) -> Key {
        Key::numbered(self.number)
    }

    /// Returns a new border on either side of the key.
    fn split(&mut self, stream: &mut Stream) -> Key {
        self.split_from(Key::numbered(self.number + stream.below(2)))
    }

    /// Returns the first new border at or just behind `key`.
    fn split_from(&mut self, mut key: Key) -> Key {
        while !self.borders.insert(key.clone()) {
            key = Key::new(format!("{}a", key.as_str()));
        }
        key
    }

    /// Removes a border of the key's region, and returns a key of the neighbour behind it.
    fn merge(&mut self, stream: &mut Stream) -> Key {
        let key = self.key();
        let mut before = self.borders.range(..=&key).rev().cloned();
        let left = before.next().map(|border| (border, before.next().unwrap_or(Key::numbered(0))));
        let right = self.borders.iter().find(|border| **border > key).map(|border| (border.clone(), border.clone()));
        let sides: Vec<(Key, Key)> = left.into_iter().chain(right).collect();
        let (border, neighbour) = stream.pick(&sides).expect("there are two regions").clone();
        self.borders.remove(&border);
        neighbour
    }
}
