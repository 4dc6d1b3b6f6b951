//! Checks that entries with the same index and term are the same on all peers.
//!
//! The checker compares the entries that peers write to their logs and read back from them. It also
//! compares the terms of the entries before them. By induction, the logs are then the same up to
//! these entries.
//!
//! A power loss can destroy entries that no other process has. If the term was not durable either, the peer may lead
//! this term again, with other entries. So when a store opens its log, the checker forgets all entries that only this
//! store had, and then reads back those that are left.
//!
//! After an unsafe recovery, new entries may reuse the terms of lost ones. The checker then forgets
//! all entries after the last one of the force leader.

use node::{
    fact::{Fact, Mark},
    raftlog::fact as raftlog,
    region::RegionId,
};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation, log_ring::LogRing};
use crate::event::{Body, Event, NodeId, Topic};

pub const LOG_MATCHING: CheckSpec<Store> = CheckSpec {
    name: "log-matching",
    family: "raft",
    class: Class::Safety,
    property: "If two peers have an entry with the same index and term, their logs are the same up to this entry.",
    source: "Ongaro's thesis, figure 3.2, Log Matching",
    topics: &[Topic::RaftLog, Topic::Appended, Topic::Region, Topic::Recovery],
    make: || Box::new(LogMatching::default()),
};

/// The number of indexes for which the checker keeps entries.
const KEPT_INDEXES: usize = 16_384;

#[derive(Default)]
struct LogMatching {
    regions: SortedVectorMap<RegionId, LogRing<IndexEntries>>,
    compared: u64,
}

/// The entries at one index. There is nearly always only one.
struct IndexEntries {
    first: Link,
    others: Vec<Link>,
}

#[derive(Clone, Copy)]
struct Link {
    term: u64,
    digest: u64,
    /// The term of the entry before; 0 if unknown.
    before: u64,
    /// The number of the event that reported it.
    seq: u64,
    /// The only process that has had the entry. `None` if there are several.
    only: Option<NodeId>,
}

impl LogMatching {
    /// Forgets the entries that only this process had.
    fn forget_entries_of(&mut self, node: NodeId) {
        let is_left = |link: &Link| link.only != Some(node);
        for log in self.regions.values_mut() {
            log.retain(|entries| {
                entries.others.retain(is_left);
                if !is_left(&entries.first) {
                    let Some(next) = entries.others.pop() else { return false };
                    entries.first = next;
                }
                true
            });
        }
    }

    fn judge(&mut self, region: RegionId, marks: &[Mark], node: NodeId, seq: u64) -> Judged {
        let log = self.regions.entry(region).or_insert_with(|| LogRing::new(KEPT_INDEXES));
        let mut before = 0;
        for mark in marks {
            let link = Link { term: mark.term, digest: mark.digest, before, seq, only: Some(node) };
            before = mark.term;
            let Some(slot) = log.slot(mark.index) else { continue };
            let Some(known) = slot else {
                *slot = Some(IndexEntries { first: link, others: Vec::new() });
                continue;
            };
            let same_term = std::iter::once(&mut known.first).chain(&mut known.others);
            let Some(same) = same_term.into_iter().find(|other| other.term == link.term) else {
                known.others.push(link);
                continue;
            };
            self.compared += 1;
            if same.digest != link.digest {
                let detail = format!(
                    "region {region} has two different entries with index {} and term {}",
                    mark.index, mark.term
                );
                return Err(Violation::new("entries-differ", detail).against(same.seq, "this log has the other entry"));
            }
            if same.before != 0 && link.before != 0 && same.before != link.before {
                let detail = format!(
                    "in region {region}, entry {} of term {} follows an entry of term {} on one peer, and of term {} \
                     on another",
                    mark.index, mark.term, same.before, link.before
                );
                let violation = Violation::new("predecessors-differ", detail);
                return Err(violation.against(same.seq, "this log has the other entry before"));
            }
            same.before = same.before.max(link.before);
            same.only = same.only.filter(|only| *only == node);
        }
        Ok(())
    }
}

impl Check<Store> for LogMatching {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if let Some(cut) = context.cuts().new_cut() {
            if let Some(log) = self.regions.get_mut(&cut.region) {
                log.truncate(cut.last_index + 1);
            }
            return Ok(());
        }
        match &event.body {
            Body::Node(Fact::RaftLog(raftlog::Fact::Opened { .. })) => {
                self.forget_entries_of(event.node);
                Ok(())
            }
            Body::Node(Fact::RaftLog(
                raftlog::Fact::Appended { region, marks, .. } | raftlog::Fact::Recovered { region, marks, .. },
            )) => self.judge(*region, &marks.0, event.node, event.seq),
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.compared
    }
}
