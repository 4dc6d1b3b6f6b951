//! Checks that the regions cover the key space, and that regions of one version do not overlap.
//!
//! A split gives the parent and its children the next version. A merge gives its target a version
//! above both regions. So two regions that share a key never share a version. A merge has the same
//! result on every peer, and a committed merge is never rolled back. When a store reports a merge, it
//! has written the new range of the target. The target's peer reports that range a little later.
//!
//! When the run is at rest or has converged, the newest ranges of all regions must follow each
//! other without a gap, from the first key to the last. Before that, a gap may be a new region that
//! no store has reported yet.
//!
//! When stores are declared failed, and when an unsafe recovery ends, only the regions of surviving
//! stores count. When an empty region replaces lost regions, the checker forgets the lost ones.
//! An unsafe recovery also destroys learners. The checker then forgets the merges and ranges that
//! only these learners knew. A survivor may still be applying such a merge, from its log or from a snapshot. So the
//! merge counts again when a survivor reports its result, unless the source has continued on its own.

use std::sync::Arc;

use bytes::Bytes;
use failpoints::mark;
use node::{
    fact::Fact,
    pd::fact as placement,
    region::{Region, RegionId},
    store::fact::{recovery, region},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    event::{Body, Event, NodeId, SimulatorEvent, Topic},
    site::check as site,
};

pub const KEY_SPACE_COVERED: CheckSpec<Store> = CheckSpec {
    name: "key-space-covered",
    family: "region",
    class: Class::Safety,
    property: "The regions cover the whole key space, and no two regions of the same version overlap.",
    source: "TiKV's RegionEpoch",
    topics: &[Topic::Region, Topic::Placement, Topic::Recovery, Topic::Plan],
    make: || Box::new(KeySpaceCovered::default()),
};

#[derive(Default)]
struct KeySpaceCovered {
    versions: SortedVectorMap<u64, SortedVectorMap<RegionId, Arc<Region>>>,
    newest: SortedVectorMap<RegionId, Arc<Region>>,
    /// By source region: the target, the index of the merge there, and the last entry of the
    /// source.
    merged: SortedVectorMap<RegionId, (RegionId, u64, u64)>,
    /// The entries of `merged` whose result no survivor had reported during an unsafe recovery.
    forgotten: SortedVectorMap<RegionId, (RegionId, u64, u64)>,
    /// The last region state that each store has written for a region.
    written: SortedVectorMap<(NodeId, RegionId), Arc<Region>>,
    judged: u64,
}

impl KeySpaceCovered {
    fn learn(&mut self, region: &Arc<Region>) -> Judged {
        let same_version = self.versions.entry(region.epoch.version).or_default();
        if !region.is_initialized() || same_version.contains_key(&region.id) {
            return Ok(());
        }
        self.judged += 1;
        if let Some(other) = same_version.values().find(|other| other.overlaps(region)) {
            let detail = format!("regions {} and {} overlap at version {}", other.id, region.id, region.epoch.version);
            return Err(Violation::new("overlap", detail));
        }
        same_version.insert(region.id, region.clone());
        let newest = self.newest.entry(region.id).or_insert_with(|| region.clone());
        if newest.epoch.version < region.epoch.version {
            *newest = region.clone();
        }
        Ok(())
    }

    /// Forgets all regions that no surviving store has.
    fn keep_surviving_regions(&mut self, context: &CheckContext) -> Judged {
        self.versions.clear();
        self.newest.clear();
        self.forget_lost_merges(context);
        let left: Vec<_> = context.cuts().surviving_regions().cloned().collect();
        left.iter().try_for_each(|region| self.learn(region))
    }

    /// A merge has no effect if only lost stores and destroyed peers knew of it.
    fn forget_lost_merges(&mut self, context: &CheckContext) {
        for source in context.cuts().newest_surviving_regions() {
            if let Some(merge) = self.merged.remove(&source.id) {
                mark!(context.marks(), site::MERGE_IS_FORGOTTEN);
                self.forgotten.insert(source.id, merge);
            }
        }
    }

    /// Restores the forgotten merges into `target` if a surviving peer of it now has the keys of the source.
    fn restore_merges(&mut self, target: &Arc<Region>, context: &CheckContext) {
        let survives = || context.cuts().surviving_regions().any(|region| region == target);
        let is_replaced = |source: &Arc<Region>| source.epoch.version < target.epoch.version && source.overlaps(target);
        self.forgotten.retain(|source, merge| {
            let (merged_into, ..) = *merge;
            let took_effect =
                merged_into == target.id && self.newest.get(source).is_some_and(is_replaced) && survives();
            if took_effect {
                mark!(context.marks(), site::FORGOTTEN_MERGE_SURVIVES);
                self.merged.insert(*source, *merge);
            }
            !took_effect
        });
    }

    /// Forgets the ranges that only lost stores and destroyed peers knew. The next regions may get
    /// the same versions.
    fn forget_lost_versions(&mut self, context: &CheckContext) {
        let left: SortedVectorSet<RegionId> = context.cuts().surviving_regions().map(|region| region.id).collect();
        self.versions.values_mut().for_each(|regions| regions.retain(|id, _| left.contains(id)));
        for region in context.cuts().newest_surviving_regions() {
            for (_, regions) in self.versions.range_mut(region.epoch.version + 1..) {
                regions.remove(&region.id);
            }
            if self.newest.get(&region.id).is_some_and(|newest| newest.epoch.version > region.epoch.version) {
                mark!(context.marks(), site::VERSION_IS_FORGOTTEN);
                self.newest.insert(region.id, region);
            }
        }
    }

    /// An empty region replaces regions that no store has any more.
    fn replace_lost_regions(&mut self, empty: &Region, context: &CheckContext) {
        // If only a part of a region survives outside this range, its older, larger range does not
        // count.
        let is_left =
            |id: RegionId| context.cuts().surviving_regions().any(|region| region.id == id && region.overlaps(empty));
        let stays = |other: &Region| other.id == empty.id || !other.overlaps(empty) || is_left(other.id);
        self.versions.values_mut().for_each(|regions| regions.retain(|_, other| stays(other)));
        self.newest.retain(|_, other| stays(other));
    }

    fn judge_coverage(&mut self) -> Judged {
        self.judged += 1;
        let mut regions: Vec<&Arc<Region>> =
            self.newest.values().filter(|region| !self.merged.contains_key(&region.id)).collect();
        regions.sort_by(|a, b| a.start.cmp(&b.start));
        let mut covered = Bytes::new();
        for (position, region) in regions.iter().enumerate() {
            let (id, from) = (region.id, covered.escape_ascii());
            if region.start < covered || (position > 0 && covered.is_empty()) {
                return Err(Violation::new(
                    "overlap-at-rest",
                    format!("region {id} overlaps the region before it, which ends at `{from}`"),
                ));
            }
            if region.start > covered {
                return Err(Violation::new("hole", format!("no region has the keys from `{from}` up to region {id}")));
            }
            covered = region.end.clone();
        }
        match regions.last() {
            Some(last) if !last.end.is_empty() => {
                let detail = format!("no region has the keys from `{}` on", last.end.escape_ascii());
                Err(Violation::new("hole", detail))
            }
            _ => Ok(()),
        }
    }
}

impl Check<Store> for KeySpaceCovered {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Region(region::Fact::MergeCommitted { region, source, index, commit, .. })) => {
                self.judged += 1;
                self.forgotten.remove(source);
                let first = *self.merged.entry(*source).or_insert((*region, *index, *commit));
                if first == (*region, *index, *commit) {
                    let written = self.written.get(&(event.node, *region)).cloned();
                    return written.map_or(Ok(()), |target| self.learn(&target));
                }
                let detail = format!(
                    "region {source} merges into region {region} at index {index} with its entries up to {commit}; on \
                     another peer it merges into region {} at index {} with its entries up to {}",
                    first.0, first.1, first.2
                );
                Err(Violation::new("two-merges", detail))
            }
            Body::Node(Fact::Region(region::Fact::StateWritten { region, .. })) => {
                self.written.insert((event.node, region.id), region.clone());
                Ok(())
            }
            Body::Node(Fact::Region(region::Fact::MergeRolledBack { region, index, .. })) => {
                self.judged += 1;
                // A lagging peer may still roll back an earlier merge.
                self.forgotten.retain(|source, (.., commit)| source != region || *commit >= *index);
                match self.merged.get(region).filter(|(.., commit)| commit < index) {
                    None => Ok(()),
                    Some((target, ..)) => {
                        let detail = format!(
                            "region {region} rolls back its merge at index {index}, but region {target} has committed \
                             it"
                        );
                        Err(Violation::new("merged-and-undone", detail))
                    }
                }
            }
            Body::Node(Fact::Region(region::Fact::StateRecovered { state, .. })) if state.as_str() == "tombstone" => {
                Ok(())
            }
            Body::Node(Fact::Region(region::Fact::Changed { region, reason, .. })) if reason.as_str() == "create" => {
                self.replace_lost_regions(region, context);
                self.learn(region)
            }
            Body::Node(Fact::Region(
                region::Fact::Changed { region, .. } | region::Fact::StateRecovered { region, .. },
            )) => {
                self.restore_merges(region, context);
                self.learn(region)
            }
            Body::Node(Fact::Recovery(recovery::Fact::ForceLeaderEntered { region, .. })) => {
                self.forgotten.remove(region);
                Ok(())
            }
            Body::Node(Fact::Placement(
                placement::Fact::RecoveryStoreFailed { .. } | placement::Fact::RecoveryEnded { .. },
            )) => self.keep_surviving_regions(context),
            // Before this stage, the recovery may have destroyed learners that knew of a merge.
            Body::Node(Fact::Placement(placement::Fact::RecoveryStage { .. })) => {
                self.forget_lost_merges(context);
                self.forget_lost_versions(context);
                Ok(())
            }
            Body::Simulator(SimulatorEvent::ConvergeEnded { reasons })
                if reasons.is_empty() && context.begins_with_new_cluster() =>
            {
                self.judge_coverage()
            }
            Body::Simulator(SimulatorEvent::AtRest {}) if context.begins_with_new_cluster() => self.judge_coverage(),
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
