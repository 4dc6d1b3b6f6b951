//! Checks that epochs never go back, and that each epoch of a region has one meaning.
//!
//! Within one incarnation of a process, both parts of an epoch only grow. If two peers, or two
//! incarnations, know a region with the same epoch, they must know the same range and the same
//! peers. A crash may take a peer back to its durable epoch. Then only the second rule applies.
//!
//! After an unsafe recovery, epochs above the epoch of the force leader may get another meaning.

use std::sync::Arc;

use node::{
    fact::Fact,
    region::{Epoch, PeerId, Region, RegionId},
    store::fact::region,
};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, Topic};

pub const EPOCHS_GROW: CheckSpec<Store> = CheckSpec {
    name: "epochs-grow",
    family: "region",
    class: Class::Safety,
    property: "Epochs never go back, and each epoch of a region stands for one range and one set of peers.",
    source: "TiKV's RegionEpoch",
    topics: &[Topic::Region, Topic::Recovery],
    make: || Box::new(EpochsGrow::default()),
};

#[derive(Default)]
struct EpochsGrow {
    /// The incarnation and the epoch that each peer reported last, with the number of the event.
    peers: SortedVectorMap<(NodeId, PeerId), (u32, Epoch, u64)>,
    /// The first region with each epoch, with the number of the event.
    meanings: SortedVectorMap<(RegionId, Epoch), (Arc<Region>, u64)>,
    judged: u64,
}

impl EpochsGrow {
    fn judge(&mut self, event: &Event, region: &Arc<Region>, peer: PeerId) -> Judged {
        if !region.is_initialized() {
            return Ok(());
        }
        self.judged += 1;
        let now = region.epoch;
        let last = self.peers.insert((event.node, peer), (event.incarnation, now, event.seq));
        if let Some((incarnation, last, seq)) = last
            && incarnation == event.incarnation
            && (now.version < last.version || now.conf_ver < last.conf_ver)
        {
            let detail = format!(
                "peer {peer} of region {} goes back from epoch {}.{} to {}.{}",
                region.id, last.version, last.conf_ver, now.version, now.conf_ver
            );
            return Err(Violation::new("epoch-went-back", detail).against(seq, "the peer had the newer epoch here"));
        }
        let (meaning, seq) = self.meanings.entry((region.id, now)).or_insert_with(|| (region.clone(), event.seq));
        if Arc::ptr_eq(meaning, region) || is_same_region(meaning, region) {
            return Ok(());
        }
        let detail = format!("one epoch has two meanings: peer {peer} has {region}; another peer has {meaning}");
        Err(Violation::new("one-epoch-two-meanings", detail).against(*seq, "here the epoch means another region"))
    }
}

/// Whether both have the same range and the same peers in any order.
fn is_same_region(a: &Region, b: &Region) -> bool {
    let sorted = |region: &Region| {
        let mut peers = region.peers.clone();
        peers.sort_unstable();
        peers
    };
    a.start == b.start && a.end == b.end && (a.peers == b.peers || sorted(a) == sorted(b))
}

impl Check<Store> for EpochsGrow {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if let Some(cut) = context.cuts().new_cut() {
            let newer = |epoch: &Epoch| epoch.version > cut.epoch.version || epoch.conf_ver > cut.epoch.conf_ver;
            self.meanings.retain(|(region, epoch), _| *region != cut.region || !newer(epoch));
            return Ok(());
        }
        match &event.body {
            Body::Node(Fact::Region(
                region::Fact::Changed { region, peer, .. } | region::Fact::ConfChanged { region, peer, .. },
            )) => self.judge(event, region, *peer),
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
