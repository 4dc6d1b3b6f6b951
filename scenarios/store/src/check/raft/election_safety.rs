//! Checks that a region elects at most one leader in each term.
//!
//! Two leaders of one term need a voter that voted twice. So this checker also finds votes that a
//! restart forgot, and peers that returned with an old id.
//!
//! After an unsafe recovery, a term in which a lost peer was leader may occur again.

use node::{
    fact::Fact,
    region::{PeerId, RegionId},
    store::fact::raft,
};
use sorted_vector_map::{SortedVectorMap, map::Entry as Slot};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, Topic};

pub const ELECTION_SAFETY: CheckSpec<Store> = CheckSpec {
    name: "election-safety",
    family: "raft",
    class: Class::Safety,
    property: "A region elects at most one leader in each term.",
    source: "Ongaro's thesis, figure 3.2, Election Safety",
    topics: &[Topic::Raft, Topic::Region, Topic::Recovery],
    make: || Box::new(ElectionSafety::default()),
};

#[derive(Default)]
struct ElectionSafety {
    /// The leader of each term, with the event of its election.
    leaders: SortedVectorMap<(RegionId, u64), (PeerId, u64)>,
    elections: u64,
}

impl Check<Store> for ElectionSafety {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if let Some(cut) = context.cuts().new_cut() {
            let (region, term) = (cut.region, cut.term);
            let survives = |peer: PeerId| context.cuts().has_surviving_peer(region, peer);
            self.leaders.retain(|(id, elected_in), (peer, _)| *id != region || *elected_in < term || survives(*peer));
            return Ok(());
        }
        let Body::Node(Fact::Raft(raft::Fact::Elected { region, peer, term, .. })) = &event.body else { return Ok(()) };
        self.elections += 1;
        match self.leaders.entry((*region, *term)) {
            Slot::Vacant(slot) => {
                slot.insert((*peer, event.seq));
                Ok(())
            }
            Slot::Occupied(slot) if slot.get().0 == *peer => Ok(()),
            Slot::Occupied(slot) => {
                let (first, elected_at) = slot.get();
                let detail = format!("region {region} has two leaders in term {term}: peer {first} and peer {peer}");
                Err(Violation::new("two-leaders", detail).against(*elected_at, "this is the first leader of the term"))
            }
        }
    }

    fn reached(&self) -> u64 {
        self.elections
    }
}
