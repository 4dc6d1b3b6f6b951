//! Checks that a peer does only what its state allows. For example, it must not read or write data that it has given
//! up.
//!
//! Such a mistake rarely has a visible effect: it does harm only together with a rare second event, such as a restart
//! or a late message.

use harness::verdict::Class;
use node::{
    fact::Fact,
    region::{PeerId, Role},
    store::fact::{apply, raft, region, snapshot},
};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const PEERS_ACT_IN_THEIR_STATE: CheckSpec<Store> = CheckSpec {
    name: "peers-act-in-their-state",
    family: "region",
    class: Class::Safety,
    property: "A peer does only what its state allows: as a leader, while it hibernates, and when its data is gone.",
    source: "TiKV's peer state machine",
    topics: &[Topic::Raft, Topic::Region, Topic::Serving, Topic::Persisted, Topic::Snapshot, Topic::Process],
    make: || Box::new(PeersActInTheirState::default()),
};

#[derive(Default)]
struct PeersActInTheirState {
    /// The peers whose data is deleted or being replaced, with the number of the event.
    without_data: SortedVectorMap<(NodeId, PeerId), u64>,
    judged: u64,
}

impl Check<Store> for PeersActInTheirState {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let node = event.node;
        match &event.body {
            _ if context.knobs().is_none() => {}
            Body::Node(
                Fact::Raft(raft::Fact::PeerDestroyed { peer, .. })
                | Fact::Snapshot(snapshot::Fact::ApplyStarted { peer, .. }),
            ) => drop(self.without_data.insert((node, *peer), event.seq)),
            Body::Node(Fact::Snapshot(snapshot::Fact::Applied { peer, .. })) => {
                self.without_data.remove(&(node, *peer));
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                self.without_data.retain(|(other, _), _| *other != node);
            }
            Body::Node(
                Fact::Apply(apply::Fact::Persisted { peer, .. }) | Fact::Raft(raft::Fact::ReadServed { peer, .. }),
            ) => {
                self.judged += 1;
                if let Some(seq) = self.without_data.get(&(node, *peer)) {
                    let detail = format!("peer {peer} reads or writes data that it has given up");
                    return Err(Violation::new("data-is-gone", detail).against(*seq, "the peer gave it up here"));
                }
            }
            // Without an epoch, every report about the region looks newer to the peer after a restart.
            Body::Node(Fact::Region(region::Fact::StateWritten { region, peer, state, .. }))
                if state.as_str() != "tombstone" && region.epoch.conf_ver == 0 =>
            {
                let detail = format!("peer {peer} of region {} saves its state without an epoch", region.id);
                return Err(Violation::new("no-epoch", detail));
            }
            Body::Node(Fact::Raft(fact)) => return raft(node, fact, context),
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

fn raft(node: NodeId, fact: &raft::Fact, context: &CheckContext) -> Judged {
    let (raft::Fact::StaleSuspected { region, peer } | raft::Fact::Proposed { region, peer, .. }) = fact else {
        return Ok(());
    };
    let Some(replica) = context.processes().replica(node, *region) else { return Ok(()) };
    if replica.hibernates {
        // Without ticks, it would not repeat a lost message.
        let detail = format!("peer {peer} of region {region} reports `{}` while it hibernates", fact.name());
        return Err(Violation::new("acts-asleep", detail));
    }
    let role = || Some(replica.region.as_ref()?.peer(*peer)?.role());
    if matches!(fact, raft::Fact::StaleSuspected { .. }) && replica.leads && role() == Some(Role::Voter) {
        return Err(Violation::new(
            "leader-misses-leader",
            format!("peer {peer} leads region {region}, but misses a leader"),
        ));
    }
    Ok(())
}
