//! Checks that the log of a restarted peer agrees with the state that the peer starts from.
//!
//! A store does not write the state and the log of a peer atomically. After a crash between the two
//! writes, the state may include a snapshot that is newer than the log. The store must then drop or
//! repair the log. The log must reach the index of the snapshot and have its term there. Later
//! entries must not have a lower term. No entry may contradict one that any peer has applied.
//!
//! After an unsafe recovery, the checker forgets the lost entries.

use std::sync::Arc;

use node::{
    fact::{Fact, Mark},
    raftlog::fact as raftlog,
    region::{PeerId, RegionId},
    store::fact::{apply, raft},
};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation, log_ring::LogRing};
use crate::event::{Body, Event, NodeId, Topic};

pub const LOG_TERMS_AGREE_WITH_SNAPSHOT: CheckSpec<Store> = CheckSpec {
    name: "log-terms-agree-with-snapshot",
    family: "snapshot",
    class: Class::Safety,
    property: "After a restart, the log of a peer agrees with the snapshot or state that the peer starts from.",
    source: "tikv#12618",
    topics: &[Topic::RaftLog, Topic::Raft, Topic::Applied, Topic::Region, Topic::Recovery],
    make: || Box::new(LogTermsAgree::default()),
};

/// The number of indexes for which the checker keeps the applied term.
const KEPT_INDEXES: usize = 16_384;

#[derive(Default)]
struct LogTermsAgree {
    applied: SortedVectorMap<RegionId, LogRing<u64>>,
    recovered: SortedVectorMap<(NodeId, PeerId), Recovered>,
    judged: u64,
}

/// The entries of a log at its recovery, with the incarnation of the process.
type Recovered = (u32, Arc<[Mark]>);

impl Check<Store> for LogTermsAgree {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if let Some(cut) = context.cuts().new_cut() {
            if let Some(terms) = self.applied.get_mut(&cut.region) {
                terms.truncate(cut.from);
            }
            return Ok(());
        }
        match &event.body {
            Body::Node(Fact::Apply(apply::Fact::Applied { region, index, term, .. })) => {
                let terms = self.applied.entry(*region).or_insert_with(|| LogRing::new(KEPT_INDEXES));
                if let Some(slot) = terms.slot(*index) {
                    slot.get_or_insert(*term);
                }
                Ok(())
            }
            Body::Node(Fact::RaftLog(raftlog::Fact::Recovered { peer, marks, .. })) => {
                self.recovered.insert((event.node, *peer), (event.incarnation, marks.0.clone()));
                Ok(())
            }
            Body::Node(Fact::Raft(raft::Fact::PeerRecovered {
                region,
                peer,
                commit,
                truncated_index,
                truncated_term,
                last_index,
                last_term,
                ..
            })) => {
                self.judged += 1;
                let (start, start_term) = (*truncated_index, *truncated_term);
                let recovered = self.recovered.remove(&(event.node, *peer));
                let marks =
                    recovered.filter(|(incarnation, _)| *incarnation == event.incarnation).map(|(_, marks)| marks);
                // The store has dropped the entries after the last index.
                let live = || marks.iter().flat_map(|marks| marks.iter()).filter(|mark| mark.index <= *last_index);
                let name = context.node_name(event.node);
                let violation = |rule, text: String| {
                    let detail = format!(
                        "peer {peer} of region {region} on {name} starts from index {start} and term {start_term}, but \
                         {text}"
                    );
                    Err(Violation::new(rule, detail))
                };
                if *last_index < start {
                    return violation("log-behind", format!("its log ends at {last_index}"));
                }
                if *last_index == start && *last_term != start_term && *last_term != 0 {
                    return violation("other-term", format!("its log has term {last_term} there"));
                }
                if *last_index > start {
                    if *last_term < start_term {
                        return violation(
                            "stale-log",
                            format!("its log ends with entry {last_index} of the lower term {last_term}"),
                        );
                    }
                    if let Some(mark) = live().find(|mark| mark.index == start && mark.term != start_term) {
                        return violation("other-term", format!("its log has term {} there", mark.term));
                    }
                    if let Some(mark) = live().find(|mark| mark.index > start && mark.term < start_term) {
                        return violation(
                            "stale-log",
                            format!("a later entry {} of its log has the lower term {}", mark.index, mark.term),
                        );
                    }
                }
                let terms = self.applied.get(region);
                let committed = |mark: &&Mark| {
                    let applied = terms.and_then(|terms| terms.get(mark.index));
                    mark.index > start && mark.index <= *commit && applied.is_some_and(|term| *term != mark.term)
                };
                if let Some(mark) = live().find(committed) {
                    return violation(
                        "not-what-was-committed",
                        format!(
                            "entry {} of its log has term {}, which is not the term that was applied there",
                            mark.index, mark.term
                        ),
                    );
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
