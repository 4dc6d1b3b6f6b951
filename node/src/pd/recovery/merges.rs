//! Decides the outcome of each unfinished merge that an unsafe recovery finds.
//!
//! The source and the target of a merge are on the same stores, so they lose their majority together. But their
//! surviving logs need not agree on the outcome:
//!
//! * If the log of the target's force leader contains the commit, the merge happens. The source gets no force leader,
//!   because that would overwrite the entry that prepared the merge.
//! * If a survivor shows that the source has moved on, that commit is a leftover of an isolated leader. The force
//!   leader drops it from its log.
//! * Without a commit, the merge does not happen. A force leader never proposes one, and the source rolls back when it
//!   is asked to demote.

use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use super::survey::{ReportedPeer, Survey};
use crate::{region::RegionId, wire::recovery::PendingMerge};

/// The outcomes of the merges in the logs of force leaders.
#[derive(Default)]
pub(super) struct Merges {
    /// The sources of the merges that happen.
    pub sources: SortedVectorSet<RegionId>,
    /// The first merge that each target must drop. The rest of its log goes with it.
    pub dropped: SortedVectorMap<RegionId, PendingMerge>,
}

impl Merges {
    /// Decides on the merges in the logs of `leaders`, which are force leaders or will become ones.
    pub(super) fn of<'a>(survey: &Survey<'a>, leaders: impl Iterator<Item = ReportedPeer<'a>>) -> Merges {
        let mut merges = Merges::default();
        for leader in leaders {
            for merge in &leader.report.pending.merges {
                if !merge.is_nested && !is_committed(survey, merge) && has_moved_on(survey, merge, &leader) {
                    merges.dropped.insert(merge.target, *merge);
                    break;
                }
                merges.sources.insert(merge.source);
            }
        }
        merges
    }
}

fn peers_of<'s, 'a>(survey: &'s Survey<'a>, region: RegionId) -> impl Iterator<Item = &'s ReportedPeer<'a>> {
    survey.peers.get(&region).into_iter().flatten().filter(|peer| peer.report.is_initialized())
}

fn is_committed(survey: &Survey<'_>, merge: &PendingMerge) -> bool {
    peers_of(survey, merge.target).any(|peer| peer.report.commit >= merge.index)
}

/// Whether the source is no longer prepared for the merge. Only a rollback lets a prepared region change its version,
/// or lose a peer on a store that the target needs.
fn has_moved_on(survey: &Survey<'_>, merge: &PendingMerge, leader: &ReportedPeer<'_>) -> bool {
    let is_newer = |source: &ReportedPeer<'_>| {
        source.region().epoch.version > merge.source_version || source.report.pending.rollbacks.contains(&merge.commit)
    };
    let mut all_merges = survey.peers.values().flatten().flat_map(|peer| &peer.report.pending.merges);
    let is_later = |other: &PendingMerge| other.source == merge.source && other.source_version > merge.source_version;
    // The recovery may have destroyed a learner of the source. The target's learner on that store then goes, too.
    let needs_source = |target: &&ReportedPeer<'_>| {
        target.store == leader.store || (target.can_campaign() && survey.is_newest(target))
    };
    let lacks_source = |target: &ReportedPeer<'_>| peers_of(survey, merge.source).all(|it| it.store != target.store);
    peers_of(survey, merge.source).any(is_newer)
        || all_merges.any(is_later)
        || peers_of(survey, merge.target).filter(needs_source).any(lacks_source)
}
