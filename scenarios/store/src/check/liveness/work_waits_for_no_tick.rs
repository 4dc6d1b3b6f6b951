//! Checks that a store continues its work as soon as it can, instead of waiting for the next tick.
//!
//! Ticks and heartbeats hide a lost wake-up, because the work still finishes eventually. But a read or a split then
//! takes a whole tick, which is a second in production. The checker measures the delay between each cause and its
//! effect.

use std::collections::BTreeMap;

use harness::verdict::Class;
use node::{
    fact::Fact,
    pd::fact as placement,
    region::{RegionId, StoreId},
    store::fact::{apply, lifecycle, raft, region, snapshot},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    event::{Body, Event, NodeId, SimulatorEvent, Topic},
    plan::knobs,
};

pub const WORK_WAITS_FOR_NO_TICK: CheckSpec<Store> = CheckSpec {
    name: "work-waits-for-no-tick",
    family: "liveness",
    class: Class::Liveness,
    property: "A store goes on with its work when it can, not at its next tick or heartbeat.",
    source: "lost wake-ups",
    topics: &[
        Topic::Raft,
        Topic::Handled,
        Topic::Serving,
        Topic::Persisted,
        Topic::Region,
        Topic::Snapshot,
        Topic::Store,
        Topic::Placement,
        Topic::Process,
    ],
    make: || Box::new(WorkWaitsForNoTick::default()),
};

/// The limit within a store. Its tasks take no simulated time but for the scheduler's, and the raft loop waits for
/// neither disk nor network.
const LOCAL_NS: u64 = 5_000_000;

/// The limit for a few messages and syncs on the default machines, on which each takes at most 2 ms.
const REMOTE_NS: u64 = 40_000_000;

/// In a store with more peers, messages wait for each other.
const PEERS_MAX: usize = 32;

#[derive(Default)]
struct WorkWaitsForNoTick {
    /// The last cause of each kind, by process and region.
    causes: SortedVectorMap<(NodeId, RegionId), Causes>,
    /// The elections that the placement driver has not heard of, by region and term.
    elections: SortedVectorMap<(RegionId, u64), Cause>,
    connected: SortedVectorSet<(NodeId, StoreId)>,
    /// The hibernated leaders that have lost the connection to a follower.
    alarmed: BTreeMap<(NodeId, RegionId), Cause>,
    judged: u64,
}

#[derive(Default)]
struct Causes {
    persisted: Option<Cause>,
    /// Anything that a read on a follower can wait for: a message, apply or a snapshot.
    progress: Option<Cause>,
    /// The region worker has applied a snapshot, and the raft loop may not know it yet. The worker first removes the
    /// files, so messages cannot end the wait of a read.
    removes_snapshot: bool,
    generated: Option<Cause>,
}

#[derive(Clone, Copy)]
struct Cause {
    seq: u64,
    time_ns: u64,
    node: NodeId,
}

/// Work that follows a cause.
enum Effect {
    /// It needs only the tasks of one store.
    Local(&'static str),
    /// It needs messages and syncs, too.
    Remote(&'static str),
}

impl Check<Store> for WorkWaitsForNoTick {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if let Some(cause) = self.alarmed.values().next().copied().filter(|it| event.time_ns > it.time_ns + LOCAL_NS) {
            self.alarmed.pop_first();
            self.judge(cause, Effect::Local("a hibernated leader wakes up for a lost follower"), event, context)?;
        }
        let now = Cause { seq: event.seq, time_ns: event.time_ns, node: event.node };
        match &event.body {
            Body::Node(fact) => {
                self.note(fact, now, context);
                if let Some((cause, effect)) = self.effect(fact, event.node, context) {
                    return self.judge(cause, effect, event, context);
                }
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                self.connected.retain(|(node, _)| *node != event.node);
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl WorkWaitsForNoTick {
    /// Notes a fact that is a cause.
    fn note(&mut self, fact: &Fact, now: Cause, context: &CheckContext) {
        let node = now.node;
        match fact {
            Fact::Apply(apply::Fact::Persisted { region, .. }) => {
                let causes = self.causes(node, *region);
                (causes.persisted, causes.progress, causes.removes_snapshot) = (Some(now), Some(now), false);
            }
            Fact::Raft(raft::Fact::MessagesHandled { region, .. }) => self.causes(node, *region).progress = Some(now),
            Fact::Snapshot(snapshot::Fact::Applied { region, .. }) => {
                self.causes(node, *region).removes_snapshot = true
            }
            Fact::Snapshot(snapshot::Fact::Generated { region, .. }) => {
                self.causes(node, *region).generated = Some(now)
            }
            Fact::Raft(raft::Fact::Elected { region, term, .. }) => drop(self.elections.insert((*region, *term), now)),
            Fact::Raft(raft::Fact::Woken { region, .. } | raft::Fact::PeerClosed { region, .. }) => {
                self.alarmed.remove(&(node, *region));
            }
            Fact::Store(lifecycle::Fact::Connected { store }) => drop(self.connected.insert((node, *store))),
            Fact::Store(lifecycle::Fact::Disconnected { store, .. }) if self.connected.remove(&(node, *store)) => {
                let peers = context.processes().get(node).into_iter().flat_map(|process| process.peers.values());
                let asleep = peers.filter(|peer| peer.leads && peer.hibernates).filter_map(|peer| peer.region.as_ref());
                self.alarmed.extend(asleep.filter(|it| it.peer_on(*store).is_some()).map(|it| ((node, it.id), now)));
            }
            _ => {}
        }
    }

    /// The cause of a fact that is an effect.
    fn effect(&mut self, fact: &Fact, node: NodeId, context: &CheckContext) -> Option<(Cause, Effect)> {
        Some(match fact {
            Fact::Region(region::Fact::ConfChanged { region, .. }) => {
                (self.causes(node, region.id).persisted?, Effect::Local("a peer takes over a membership change"))
            }
            Fact::Region(region::Fact::SplitChild { source, .. }) => {
                (self.causes(node, *source).persisted?, Effect::Local("the store creates the child of a split"))
            }
            Fact::Raft(raft::Fact::ReadServed { region, .. }) if !context.processes().replica(node, *region)?.leads => {
                let causes = self.causes(node, *region);
                if std::mem::take(&mut causes.removes_snapshot) {
                    causes.progress = None;
                }
                (causes.progress?, Effect::Local("a follower serves a read"))
            }
            Fact::Snapshot(snapshot::Fact::Sending { region, .. }) => {
                (self.causes(node, *region).generated.take()?, Effect::Remote("a leader sends its new snapshot"))
            }
            Fact::Placement(placement::Fact::RegionKnown { region, term, .. }) => {
                (self.elections.remove(&(region.id, *term))?, Effect::Remote("the placement driver hears of a leader"))
            }
            _ => return None,
        })
    }

    fn causes(&mut self, node: NodeId, region: RegionId) -> &mut Causes {
        self.causes.entry((node, region)).or_default()
    }

    fn judge(&mut self, cause: Cause, effect: Effect, event: &Event, context: &CheckContext) -> Judged {
        let Some((knobs, process)) = context.knobs().zip(context.processes().get(cause.node)) else { return Ok(()) };
        let is_slower =
            |name: &str| ["net.", "disk.", knobs::ENGINE_MEMTABLE.name()].iter().any(|it| name.starts_with(it));
        let is_calm = || !context.processes().has_seen_fault() && !knobs.iter().any(|(name, _)| is_slower(name));
        let (what, limit_ns) = match effect {
            _ if process.serves_since_ns.is_none_or(|since_ns| since_ns > cause.time_ns) => return Ok(()),
            _ if process.was_held_up || process.peers.len() > PEERS_MAX => return Ok(()),
            Effect::Local(what) => (what, LOCAL_NS),
            Effect::Remote(what) if is_calm() => (what, REMOTE_NS),
            Effect::Remote(_) => return Ok(()),
        };
        self.judged += 1;
        let took_ns = event.time_ns - cause.time_ns;
        if took_ns <= limit_ns {
            return Ok(());
        }
        let (name, took_ms) = (context.node_name(cause.node), took_ns / 1_000_000);
        let detail = format!("no fault delays {name}, but at least {took_ms} ms pass until {what}");
        Err(Violation::new("late", detail).at(what).against(cause.seq, "the work was possible from here on"))
    }
}
