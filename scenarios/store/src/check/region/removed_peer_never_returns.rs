//! Checks that a peer never returns with the same id after its region has removed it.
//!
//! No later configuration of the region may name the peer. The store that destroyed the peer must
//! not create it again in the same incarnation of its process. This also holds for the peer of a
//! region that was merged into another one. After a crash, a store may recover a peer whose
//! destruction was not durable, but it must not create the peer.
//!
//! After an unsafe recovery, the checker ignores removals that the force leader does not know of.

use node::{
    fact::Fact,
    region::{PeerId, Region, RegionId},
    store::fact::{raft, region},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, Topic};

pub const REMOVED_PEER_NEVER_RETURNS: CheckSpec<Store> = CheckSpec {
    name: "removed-peer-never-returns",
    family: "region",
    class: Class::Safety,
    property: "A peer never returns with the same id after its region has removed it.",
    source: "tikv#10533",
    topics: &[Topic::Region, Topic::Raft, Topic::Recovery],
    make: || Box::new(RemovedPeer::default()),
};

#[derive(Default)]
struct RemovedPeer {
    /// Removed peers, with the conf_ver and the event of their removal.
    removed: SortedVectorMap<(RegionId, PeerId), (u64, u64)>,
    destroyed: SortedVectorSet<(NodeId, u32, PeerId)>,
    judged: u64,
}

impl RemovedPeer {
    fn judge(&self, region: &Region) -> Judged {
        let returned = region.peers.iter().find_map(|peer| {
            let (conf_ver, seq) = self.removed.get(&(region.id, peer.id))?;
            (region.epoch.conf_ver >= *conf_ver).then_some((peer, *seq))
        });
        let Some((returned, removed_at)) = returned else { return Ok(()) };
        let detail =
            format!("region {} at conf_ver {} names peer {} again", region.id, region.epoch.conf_ver, returned.id);
        Err(Violation::new("named-again", detail).against(removed_at, "the region had removed the peer"))
    }
}

impl Check<Store> for RemovedPeer {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if let Some(cut) = context.cuts().new_cut() {
            self.removed.retain(|(region, _), (from, _)| *region != cut.region || *from <= cut.epoch.conf_ver);
            return Ok(());
        }
        match &event.body {
            Body::Node(Fact::Region(region::Fact::ConfChanged { region, removed, .. })) => {
                if *removed != 0 && region.peer(*removed).is_none() {
                    self.judged += 1;
                    self.removed.entry((region.id, *removed)).or_insert((region.epoch.conf_ver, event.seq));
                }
                self.judge(region)
            }
            Body::Node(Fact::Region(region::Fact::Changed { region, .. })) if !self.removed.is_empty() => {
                self.judge(region)
            }
            Body::Node(Fact::Region(region::Fact::SourceDestroyed { peer, .. })) => {
                self.judged += 1;
                self.destroyed.insert((event.node, event.incarnation, *peer));
                Ok(())
            }
            Body::Node(Fact::Raft(raft::Fact::PeerDestroyed { region, peer, .. })) => {
                if self.removed.contains_key(&(*region, *peer)) {
                    self.destroyed.insert((event.node, event.incarnation, *peer));
                }
                Ok(())
            }
            Body::Node(Fact::Raft(raft::Fact::PeerCreated { region, peer, .. })) => {
                if !self.destroyed.contains(&(event.node, event.incarnation, *peer)) {
                    return Ok(());
                }
                let detail =
                    format!("peer {peer} of region {region} is created again, but it was removed and destroyed before");
                Err(Violation::new("created-again", detail))
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
