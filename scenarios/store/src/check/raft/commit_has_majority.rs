//! Checks that a majority has an entry before any peer counts it as committed.
//!
//! A leader commits entries after a majority has acknowledged them in its term. The checker tracks these
//! acknowledgements. It verifies a commit index when the first peer of the region learns it. A leader that learns of a
//! later term in the same turn reports the commit with this later term.
//!
//! Apply changes the membership of a region before consensus uses it. So a majority of the current or of the previous
//! membership is enough. A force leader commits without a majority, so regions that ever had one are skipped.

use std::sync::Arc;

use failpoints::mark;
use node::{
    fact::Fact,
    region::{PeerId, Region, RegionId, has_majority},
    store::fact::{raft, region},
};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    event::{Body, Event, NodeId, Topic},
    site::check as site,
};

pub const COMMIT_HAS_MAJORITY: CheckSpec<Store> = CheckSpec {
    name: "commit-has-majority",
    family: "raft",
    class: Class::Safety,
    property: "An entry is committed only after a majority of the region's voters has it.",
    source: "Ongaro's thesis, section 3.5",
    topics: &[Topic::Raft, Topic::Committed, Topic::Acknowledged, Topic::Region],
    make: || Box::new(CommitHasMajority::default()),
};

#[derive(Default)]
struct CommitHasMajority {
    /// The terms in which each peer acknowledged entries, in order, with the highest index in each. A leader that was
    /// paused may count an acknowledgement many terms later, so a term stays until its entries are committed.
    acknowledged: SortedVectorMap<(RegionId, PeerId), Vec<(u64, u64)>>,
    /// The highest commit index that a peer of the region knows.
    committed: SortedVectorMap<RegionId, u64>,
    /// The region as each process last knew it, and before that.
    regions: SortedVectorMap<(NodeId, RegionId), [Arc<Region>; 2]>,
    judged: u64,
}

impl Check<Store> for CommitHasMajority {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Raft(raft::Fact::Acknowledged { region, peer, term, index })) => {
                let terms = self.acknowledged.entry((*region, *peer)).or_default();
                match terms.last_mut() {
                    Some((last, up_to)) if last == term => *up_to = (*up_to).max(*index),
                    Some((last, _)) if *last > *term => {}
                    _ => {
                        let committed = self.committed.get(region).copied().unwrap_or(0);
                        terms.retain(|(_, up_to)| *up_to > committed);
                        terms.push((*term, *index));
                    }
                }
                Ok(())
            }
            Body::Node(Fact::Region(region::Fact::Changed { region, .. })) if region.is_initialized() => {
                let new = || [region.clone(), region.clone()];
                let known = self.regions.entry((event.node, region.id)).or_insert_with(new);
                if known[0] != *region {
                    *known = [region.clone(), known[0].clone()];
                }
                Ok(())
            }
            // The log of a recovered peer may know a commit index that its leader never reported.
            Body::Node(Fact::Raft(raft::Fact::PeerRecovered { region, commit, .. })) => {
                self.learn(*region, *commit);
                Ok(())
            }
            Body::Node(Fact::Raft(raft::Fact::Committed { region, peer, term, index })) => {
                let is_new = self.learn(*region, *index);
                if !is_new || context.cuts().had_force_leader(*region) {
                    return Ok(());
                }
                let Some(known) = self.regions.get(&(event.node, *region)) else { return Ok(()) };
                self.judged += 1;
                let has_in_last = |terms| known.iter().any(|region| self.majority_has(region, *term, *index, terms));
                // Two terms nearly always suffice. The mark shows that a run needed more.
                if has_in_last(2) {
                    return Ok(());
                }
                if has_in_last(usize::MAX) {
                    mark!(context.marks(), site::OLD_ACKNOWLEDGEMENT_COUNTS);
                    return Ok(());
                }
                let detail = format!(
                    "peer {peer} of region {region} counts entry {index} as committed in term {term}, but no majority \
                     of {} has acknowledged it in one term",
                    known[0]
                );
                Err(Violation::new("committed-without-majority", detail))
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl CommitHasMajority {
    /// Notes a commit index. Returns whether it is the highest one so far.
    fn learn(&mut self, region: RegionId, index: u64) -> bool {
        let known = self.committed.entry(region).or_default();
        let is_new = index > *known;
        *known = index.max(*known);
        is_new
    }

    /// Whether a majority has acknowledged the entry in one term, up to `term`. Only the last `terms_max` terms of
    /// each peer count.
    fn majority_has(&self, region: &Region, term: u64, index: u64, terms_max: usize) -> bool {
        let of = |peer: PeerId| self.acknowledged.get(&(region.id, peer)).into_iter().flatten().rev().take(terms_max);
        let candidates = region.peers.iter().flat_map(|peer| of(peer.id)).map(|(in_term, _)| *in_term);
        candidates.filter(|in_term| *in_term <= term).any(|in_term| {
            let has = |peer: PeerId| of(peer).any(|(other, up_to)| *other == in_term && *up_to >= index);
            has_majority(region, |peer| !has(peer.id), false)
        })
    }
}
