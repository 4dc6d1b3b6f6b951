//! Checks that the raft log drops entries only after the state that replaces them is durable in the engine.
//!
//! For a log compaction, this is the applied state. For a snapshot it is the state `Applying`, and for a removed peer
//! it is the tombstone. The raft log and the engine use separate files, so if the order is wrong, a power loss can
//! leave a peer with neither the entries nor the state.
//!
//! The checker does not know the offsets of these states in the write-ahead log. It trusts the store's report that the
//! applied state was synced. For the other two states, it requires the store to sync that log after writing them.

use harness::verdict::Class;
use node::{
    fact::Fact,
    raftlog::fact as raftlog,
    region::PeerId,
    store::fact::{apply, region},
};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const STATE_DURABLE_BEFORE_LOG_CUT: CheckSpec<Store> = CheckSpec {
    name: "state-durable-before-log-cut",
    family: "raft",
    class: Class::Safety,
    property: "The raft log drops entries only after the state that replaces them is durable in the engine.",
    source: "Ongaro's thesis, section 5.1",
    topics: &[Topic::RaftLog, Topic::Persisted, Topic::Region, Topic::DiskSynced, Topic::Process],
    make: || Box::new(StateDurableBeforeLogCut::default()),
};

#[derive(Default)]
struct StateDurableBeforeLogCut {
    /// The greatest applied index that each peer has written with a sync.
    applied: SortedVectorMap<(NodeId, PeerId), u64>,
    /// The states that were written, and that the raft log has not followed yet. The oldest comes first.
    written: Vec<Written>,
    judged: u64,
}

struct Written {
    node: NodeId,
    peer: PeerId,
    state: State,
    seq: u64,
    /// Whether the engine has synced its write-ahead log since.
    is_synced: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The peer applies the snapshot with this index.
    Applying(u64),
    Tombstone,
}

impl Check<Store> for StateDurableBeforeLogCut {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if context.knobs_unless_historic().is_none() {
            return Ok(());
        }
        let node = event.node;
        match &event.body {
            Body::Node(Fact::Apply(apply::Fact::Persisted { peer, index, synced: true, .. })) => {
                let applied = self.applied.entry((node, *peer)).or_default();
                *applied = (*applied).max(*index);
            }
            Body::Node(Fact::Region(region::Fact::StateWritten { peer, state, index, .. })) => {
                let state = match state.as_str() {
                    "applying" => State::Applying(*index),
                    "tombstone" => State::Tombstone,
                    _ => return Ok(()),
                };
                self.written.push(Written { node, peer: *peer, state, seq: event.seq, is_synced: false });
            }
            Body::Node(Fact::RaftLog(raftlog::Fact::Compacted { region, peer, index })) => {
                self.judged += 1;
                let applied = self.applied.get(&(node, *peer)).copied().unwrap_or(0);
                if *index > applied + 1 {
                    let detail = format!(
                        "peer {peer} of region {region} drops its entries before {index}, but its applied state is \
                         durable only up to {applied}"
                    );
                    return Err(Violation::new("applied-state-not-durable", detail));
                }
            }
            Body::Node(Fact::RaftLog(raftlog::Fact::Restarted { peer, index, .. })) => {
                return self.require(node, *peer, State::Applying(*index));
            }
            Body::Node(Fact::RaftLog(raftlog::Fact::Cleared { peer, .. })) => {
                return self.require(node, *peer, State::Tombstone);
            }
            Body::Simulator(SimulatorEvent::FileSynced { path, .. }) if is_write_ahead_log(path.as_str()) => {
                self.written.iter_mut().for_each(|written| written.is_synced |= written.node == node);
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                self.written.retain(|written| written.node != node);
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl StateDurableBeforeLogCut {
    /// A peer drops its whole log because of a state.
    fn require(&mut self, node: NodeId, peer: PeerId, state: State) -> Judged {
        self.judged += 1;
        let position = self.written.iter().position(|it| (it.node, it.peer, it.state) == (node, peer, state));
        let found = position.map(|position| self.written.remove(position));
        let Some(written) = found.filter(|written| !written.is_synced) else { return Ok(()) };
        let (rule, what) = match state {
            State::Applying(_) => ("applying-not-durable", "the state of its snapshot"),
            State::Tombstone => ("tombstone-not-durable", "its tombstone"),
        };
        let detail = format!("peer {peer} drops its log, but the engine has not synced {what}");
        Err(Violation::new(rule, detail).against(written.seq, "the store wrote the state here"))
    }
}

fn is_write_ahead_log(path: &str) -> bool {
    path.starts_with("engine/") && path.ends_with(".log")
}
