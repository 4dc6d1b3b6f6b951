//! How each kind of step affects the cluster.

use std::slice;

use harness::plan::Node;

use super::{Action, General};

/// How a step affects the cluster. Other modules ask for the effect and never list kinds of steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Effect<'a> {
    pub actor: Actor,
    /// The processes that the step is aimed at. Steps that are aimed at regions or links have none.
    pub nodes: &'a [Node],
    /// How the step changes these processes.
    pub change: Option<NodeChange>,
    /// The store on which a region gets a replica.
    pub adds_replica_to: Option<&'a Node>,
    /// The store on which a region loses its replica.
    pub removes_replica_from: Option<&'a Node>,
}

/// The component that carries out a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Actor {
    /// The simulator changes processes, disks, clocks and the network at once.
    Simulator,
    /// The operator sends a command to the cluster, which may refuse it.
    Operator,
}

/// How a step changes a process or its place in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeChange {
    /// The process ends. Its disk stays.
    Stop,
    /// The process starts.
    Start,
    /// The store comes back with an empty disk, as a new store.
    Replace,
    /// The store never comes back.
    Lose,
    /// The placement driver moves all regions off the store.
    Drain,
    /// The placement driver takes a drained store back.
    Return,
    /// Unsafe recovery gives up the store.
    GiveUp,
}

/// A kind of fault that lasts until a later step ends it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Blocker {
    Pause,
    Partition,
    Cut,
    SlowLink,
    Lossy,
    Filter,
    HeldTask,
    DiskFault,
    HungDisk,
    Stop,
}

impl Blocker {
    pub(crate) const COUNT: usize = Self::Stop as usize + 1;
}

impl Action {
    /// Whether the step is a fault, and not a command, a note or the end of a fault.
    pub fn is_fault(&self) -> bool {
        match self {
            Self::General(action) => action.is_fault(),
            Self::Restart { .. } => false,
            _ => self.effect().actor == Actor::Simulator,
        }
    }

    /// How the step can keep a process from working or from reaching another, until a later step ends that.
    pub(crate) fn blocker(&self) -> Option<Blocker> {
        let action = match self {
            Self::General(action) => action,
            Self::Filter { lasting: None, count: None, .. } => return Some(Blocker::Filter),
            _ => return None,
        };
        Some(match action {
            General::Pause { lasting: None, .. } => Blocker::Pause,
            General::Partition { lasting: None, .. } | General::Isolate { lasting: None, .. } => Blocker::Partition,
            General::Cut { lasting: None, .. } => Blocker::Cut,
            General::SlowLink { lasting: None, .. } => Blocker::SlowLink,
            General::Lossy { lasting: None, .. } => Blocker::Lossy,
            General::HoldTask { lasting: None, .. } => Blocker::HeldTask,
            General::DiskFault { lasting: None, count: None, .. } => Blocker::DiskFault,
            General::HangDisk { lasting: None, .. } => Blocker::HungDisk,
            _ => return None,
        })
    }

    /// Whether the run fails if the cluster does not do what the step expects.
    pub(crate) fn is_expectation(&self) -> bool {
        match self {
            Self::Write { deadline, .. } | Self::Read { deadline, .. } => deadline.is_some(),
            other => {
                matches!(other, Self::General(General::Expect {} | General::Forbid {}) | Self::ExpectLeader { .. })
            }
        }
    }

    /// The effect of the step.
    pub fn effect(&self) -> Effect<'_> {
        use NodeChange::*;
        let on =
            |actor, nodes| Effect { actor, nodes, change: None, adds_replica_to: None, removes_replica_from: None };
        let simulator = |node| on(Actor::Simulator, slice::from_ref(node));
        let operator = |node| on(Actor::Operator, slice::from_ref(node));
        let region = on(Actor::Operator, &[]);
        match self {
            Self::General(action) => {
                let change = match action {
                    General::Crash { .. } | General::PowerLoss { .. } | General::Stop { .. } => Some(Stop),
                    General::Wipe { .. } => Some(Replace),
                    General::Lose { .. } => Some(Lose),
                    _ => None,
                };
                Effect { change, ..action.node().map_or(on(Actor::Simulator, &[]), simulator) }
            }
            Self::Restart { node, .. } => Effect { change: Some(Start), ..simulator(node) },
            Self::Upgrade { .. } | Self::Filter { .. } | Self::DamageSnapshot { .. } => on(Actor::Simulator, &[]),

            Self::TombstoneStore { node } => Effect { change: Some(Lose), ..operator(node) },
            Self::RemoveStore { node, .. } => Effect { change: Some(Drain), ..operator(node) },
            Self::UpStore { node } => Effect { change: Some(Return), ..operator(node) },
            Self::UnsafeRecover { stores, .. } => Effect { change: Some(GiveUp), ..on(Actor::Operator, &stores.0) },
            Self::AddPeer { store, .. } => Effect { adds_replica_to: Some(store), ..region },
            Self::RemovePeer { store, .. } => Effect { removes_replica_from: Some(store), ..region },
            Self::ReplacePeer { from, to, .. } => {
                Effect { adds_replica_to: Some(to), removes_replica_from: Some(from), ..region }
            }
            Self::Flush { node }
            | Self::Compact { node }
            | Self::CompactLog { node, .. }
            | Self::GcSnapshots { node } => operator(node),
            Self::CacheLoad { node, .. }
            | Self::CacheEvict { node, .. }
            | Self::Write { node, .. }
            | Self::Read { node, .. }
            | Self::ExpectLeader { node, .. } => on(Actor::Operator, node.as_slice()),
            Self::Split { .. }
            | Self::BatchSplit { .. }
            | Self::Merge { .. }
            | Self::TransferLeader { .. }
            | Self::RemoveTombstone {}
            | Self::SetTiflashReplica { .. }
            | Self::ComputeHash { .. } => region,
        }
    }
}
