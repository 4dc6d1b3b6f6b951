//! Checks that all peers of a region apply the same entry at the same index.
//!
//! The checker compares the term, the kind and the data of each applied entry.
//!
//! After an unsafe recovery, the region uses the indexes of lost entries again.

use node::{fact::Fact, region::RegionId, store::fact::apply};
use sorted_vector_map::SortedVectorMap;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation, log_ring::LogRing};
use crate::event::{Body, Event, Topic};

pub const STATE_MACHINE_SAFETY: CheckSpec<Store> = CheckSpec {
    name: "state-machine-safety",
    family: "raft",
    class: Class::Safety,
    property: "All peers of a region apply the same entry at the same index.",
    source: "Ongaro's thesis, figure 3.2, State Machine Safety",
    topics: &[Topic::Applied, Topic::Region, Topic::Recovery],
    make: || Box::new(StateMachineSafety::default()),
};

/// The number of indexes for which the checker keeps applied entries.
const KEPT_INDEXES: usize = 32_768;

#[derive(Default)]
struct StateMachineSafety {
    /// The first application of each entry, with the number of its event.
    regions: SortedVectorMap<RegionId, LogRing<(Applied, u64)>>,
    compared: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Applied {
    term: u64,
    digest: u64,
}

impl Check<Store> for StateMachineSafety {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if let Some(cut) = context.cuts().new_cut() {
            if let Some(log) = self.regions.get_mut(&cut.region) {
                log.truncate(cut.from);
            }
            return Ok(());
        }
        let Body::Node(Fact::Apply(apply::Fact::Applied { region, peer, index, term, kind, command })) = &event.body
        else {
            return Ok(());
        };
        let applied = Applied { term: *term, digest: xxh3_64_with_seed(command, kind.as_str().len() as u64) };
        let log = self.regions.entry(*region).or_insert_with(|| LogRing::new(KEPT_INDEXES));
        let Some(slot) = log.slot(*index) else { return Ok(()) };
        let (first, applied_at) = *slot.get_or_insert((applied, event.seq));
        self.compared += 1;
        if first == applied {
            return Ok(());
        }
        let detail = format!(
            "peer {peer} of region {region} applies an entry of term {term} at index {index}, but a peer has applied \
             another entry of term {} there",
            first.term
        );
        Err(Violation::new("entries-differ", detail).against(applied_at, "this peer applies the other entry"))
    }

    fn reached(&self) -> u64 {
        self.compared
    }
}
