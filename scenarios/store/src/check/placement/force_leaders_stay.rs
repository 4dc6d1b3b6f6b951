//! Checks that force leaders do not step down too early, and that they commit entries.
//!
//! The placement driver may need several attempts until all regions that need a force leader have one. In the meantime,
//! a force leader must not step down because of the plan. A force leader commits the entries that all surviving voters
//! have. So it must soon commit its own first entry, regardless of what learners do.
//!
//! If a voter is on a lost store that the recovery does not name, the region must commit only in the next recovery.

use std::sync::Arc;

use failpoints::mark;
use node::{
    fact::Fact,
    pd::fact,
    region::{PeerId, Region, RegionId},
    store::fact::{raft, recovery, region},
};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    event::{Body, Event, NodeId, SimulatorEvent, Topic},
    plan::knobs,
    site::check as site,
};

pub const FORCE_LEADERS_STAY: CheckSpec<Store> = CheckSpec {
    name: "force-leaders-stay",
    family: "placement",
    class: Class::Liveness,
    property: "A force leader does not step down while an unsafe recovery still creates force leaders.",
    source: "pd#5085",
    topics: &[Topic::Placement, Topic::Recovery],
    make: || Box::new(ForceLeadersStay::default()),
};

pub const FORCE_LEADER_COMMITS: CheckSpec<Store> = CheckSpec {
    name: "force-leader-commits",
    family: "placement",
    class: Class::Liveness,
    property: "A force leader commits an entry within 10 s after all faults have ended, or within six election timeouts if that is longer.",
    source: "tikv#18197",
    topics: &[
        Topic::Raft,
        Topic::Serving,
        Topic::Committed,
        Topic::Recovery,
        Topic::Region,
        Topic::Process,
        Topic::Plan,
    ],
    make: || Box::new(ForceLeaderCommits::default()),
};

/// A force leader must commit an entry within this true time after all faults have ended. It needs
/// every surviving voter, so a partition delays it for as long as the partition lasts.
const BOUND_NS: u64 = 10_000_000_000;

/// The bound in election timeouts, if that is longer. A force leader waits five for a voter that refuses its snapshot.
const BOUND_TIMEOUTS: u64 = 6;

#[derive(Default)]
struct ForceLeadersStay {
    /// The recovery is in a stage that creates force leaders.
    creates_leaders: bool,
    judged: u64,
}

impl Check<Store> for ForceLeadersStay {
    fn on(&mut self, event: &Event, _context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Placement(fact::Fact::RecoveryStage { stage, .. })) => {
                self.creates_leaders = stage.as_str().starts_with("force-leader");
                Ok(())
            }
            Body::Node(Fact::Recovery(recovery::Fact::ForceLeaderEntered { .. })) => {
                self.judged += 1;
                Ok(())
            }
            Body::Node(Fact::Recovery(recovery::Fact::ForceLeaderExited { region, peer, reason, .. }))
                if self.creates_leaders && reason.as_str() == "plan" =>
            {
                let detail =
                    format!("peer {peer} of region {region} steps down, but the recovery still creates force leaders");
                Err(Violation::new("stepped-down", detail))
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

#[derive(Default)]
struct ForceLeaderCommits {
    waiting: SortedVectorMap<(NodeId, RegionId), (PeerId, u64)>,
    /// The members of each region, as each store knows them.
    regions: SortedVectorMap<(NodeId, RegionId), Arc<Region>>,
    judged: u64,
}

impl Check<Store> for ForceLeaderCommits {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Recovery(fact)) => match fact {
                recovery::Fact::ForceLeaderEntered { region, peer, .. } => {
                    self.waiting.insert((event.node, *region), (*peer, event.time_ns));
                }
                recovery::Fact::CommitForwarded { region, .. } | recovery::Fact::ForceLeaderExited { region, .. } => {
                    self.judged += u64::from(self.waiting.remove(&(event.node, *region)).is_some());
                }
                _ => {}
            },
            Body::Node(Fact::Raft(raft::Fact::PeerClosed { region, .. })) => {
                self.waiting.remove(&(event.node, *region));
            }
            Body::Node(Fact::Region(region::Fact::Changed { region, .. })) => {
                self.regions.insert((event.node, region.id), region.clone());
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                self.waiting.retain(|(node, _), _| *node != event.node)
            }
            _ => {}
        }
        if self.waiting.is_empty() {
            return Ok(());
        }
        let has_lost_voter = |region: &Arc<Region>| context.cuts().has_lost_voter(region);
        self.waiting.retain(|leader, _| !self.regions.get(leader).is_some_and(has_lost_voter));
        let timeout_ns = context.knobs().map_or(0, |all| knobs::election_timeout(all).0);
        let bound_ns = BOUND_NS.max(BOUND_TIMEOUTS * timeout_ns);
        let Some(healed_ns) = context.health().healed_ns() else {
            let waits = |(_, since): &(PeerId, u64)| event.time_ns.saturating_sub(*since) > bound_ns;
            mark!(context.marks(), site::FORCE_LEADER_IS_CUT_OFF, self.waiting.values().any(waits));
            return Ok(());
        };
        let is_late = |since: u64| event.time_ns.saturating_sub(since.max(healed_ns)) > bound_ns;
        let late = self.waiting.iter().find(|(_, (_, since))| is_late(*since));
        let Some(((_, region), (peer, _))) = late else { return Ok(()) };
        let seconds = bound_ns / 1_000_000_000;
        let detail = format!(
            "peer {peer} has been force leader of region {region} for more than {seconds} s and has committed nothing"
        );
        Err(Violation::new("commits-nothing", detail))
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
