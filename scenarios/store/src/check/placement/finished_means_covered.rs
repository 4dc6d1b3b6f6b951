//! Checks that a finished unsafe recovery leaves a usable cluster.
//!
//! When the placement driver reports that the recovery has finished, the newest regions of the
//! surviving stores must cover the key space. Each must have a majority of its voters on surviving
//! stores. At the end of the run, no region that had a force leader in the last recovery may have a
//! peer on a failed store. If the cluster has converged, this holds for all regions.
//!
//! A leader may propose a membership change after its store's report, and lose its majority before the placement driver
//! hears of it. That is the same as a change right after the recovery, and the operator has to recover again.
//!
//! A store may also lose its disk after its last report. That excuses the regions that had a voter there.

use std::sync::Arc;

use bytes::Bytes;
use failpoints::mark;
use node::{
    fact::Fact,
    pd::fact,
    region::{Region, RegionId, has_majority},
    store::fact::{raft, recovery, region},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    event::{Body, Event, NodeId, SimulatorEvent, Topic},
    site::check as site,
};

pub const FINISHED_MEANS_COVERED: CheckSpec<Store> = CheckSpec {
    name: "finished-means-covered",
    family: "placement",
    class: Class::Safety,
    property: "An unsafe recovery leaves every key in a region that can elect a leader, and no peer on a failed store.",
    source: "pd#6859; tikv#18440, tikv#18458",
    topics: &[Topic::Placement, Topic::Recovery, Topic::Region, Topic::Serving, Topic::Plan],
    make: || Box::new(Finished::default()),
};

#[derive(Default)]
struct Finished {
    /// The last recovery has finished.
    finished: bool,
    /// The regions that had a force leader in the last recovery.
    led: SortedVectorSet<RegionId>,
    /// The regions that have changed on each store since its last report.
    unreported: SortedVectorMap<(NodeId, RegionId), Arc<Region>>,
    /// The newest members of each region that a report or a heartbeat has told the placement driver.
    told: SortedVectorMap<RegionId, Arc<Region>>,
    /// The leaders that have proposed a membership change in this recovery, and whose stores have not reported since.
    proposed: SortedVectorSet<(NodeId, RegionId)>,
    /// The regions that had a voter on a lost store that the last recovery did not name.
    excused: Vec<Arc<Region>>,
    judged: u64,
}

impl Finished {
    fn is_excused(&self, region: &Region) -> bool {
        self.excused.iter().any(|excused| excused.overlaps(region))
    }

    fn tell(&mut self, region: &Arc<Region>) {
        let told = self.told.entry(region.id).or_insert_with(|| region.clone());
        if told.epoch.conf_ver < region.epoch.conf_ver {
            *told = region.clone();
        }
    }
}

fn judge_coverage(state: &Finished, context: &CheckContext) -> Judged {
    let can_elect = |region: &Region| has_majority(region, |peer| context.cuts().is_failed_store(peer.store), false);
    let mut reached = Some(Bytes::new());
    let hole = |from: &Bytes| {
        Violation::new(
            "hole",
            format!("the recovery has finished, but no region has the keys from `{}` on", from.escape_ascii()),
        )
    };
    let mut regions = context.cuts().newest_surviving_regions();
    regions.extend(state.excused.iter().cloned());
    regions.sort_by(|a, b| a.start.cmp(&b.start));
    for region in regions {
        let Some(from) = &reached else { break };
        if region.start > *from {
            return Err(hole(from));
        }
        if !can_elect(&region) && !state.is_excused(&region) {
            let is_proposed_late = state.proposed.iter().any(|(_, id)| *id == region.id);
            let was_sound = |told: &Arc<Region>| told.epoch.conf_ver < region.epoch.conf_ver && can_elect(told);
            if !(is_proposed_late && state.told.get(&region.id).is_some_and(was_sound)) {
                let detail = format!("the recovery has finished, but a region cannot elect a leader: {region}");
                return Err(Violation::new("no-majority", detail));
            }
            mark!(context.marks(), site::MAJORITY_LOST_AFTER_THE_REPORTS);
        }
        reached = (!region.end.is_empty()).then(|| from.max(&region.end).clone());
    }
    reached.map_or(Ok(()), |from| Err(hole(&from)))
}

fn judge_failed_stores(context: &CheckContext, judged: impl Fn(&Region) -> bool) -> Judged {
    for region in context.cuts().newest_surviving_regions().iter().filter(|region| judged(region)) {
        let lost = region.peers.iter().find(|peer| context.cuts().is_failed_store(peer.store));
        if let Some(lost) = lost {
            let detail = format!("region {} still has peer {} on the failed store {}", region.id, lost.id, lost.store);
            return Err(Violation::new("names-a-failed-store", detail));
        }
    }
    Ok(())
}

impl Check<Store> for Finished {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Placement(fact::Fact::RecoveryBegun { .. })) => {
                self.finished = false;
                self.led.clear();
                self.proposed.clear();
                Ok(())
            }
            Body::Node(Fact::Raft(raft::Fact::Proposed { region, kind, .. })) if kind.as_str() == "conf-change" => {
                self.proposed.insert((event.node, *region));
                Ok(())
            }
            Body::Node(Fact::Region(region::Fact::Changed { region, .. })) if region.is_initialized() => {
                self.unreported.insert((event.node, region.id), region.clone());
                Ok(())
            }
            Body::Node(Fact::Recovery(recovery::Fact::Reported { .. })) => {
                self.proposed.retain(|(node, _)| *node != event.node);
                for ((node, id), region) in std::mem::take(&mut self.unreported) {
                    if node == event.node {
                        self.tell(&region);
                    } else {
                        self.unreported.insert((node, id), region);
                    }
                }
                Ok(())
            }
            Body::Node(Fact::Placement(fact::Fact::RegionKnown { region, .. })) => {
                self.tell(region);
                Ok(())
            }
            Body::Node(Fact::Recovery(recovery::Fact::ForceLeaderEntered { region, .. })) => {
                self.led.insert(*region);
                Ok(())
            }
            Body::Node(Fact::Placement(fact::Fact::RecoveryEnded { outcome, .. })) => {
                self.finished = outcome.as_str() == "finished";
                self.excused = context.cuts().regions_with_lost_voters();
                if !self.finished || !context.begins_with_new_cluster() {
                    return Ok(());
                }
                self.judged += 1;
                judge_coverage(self, context)
            }
            // `recovery-ends` judges a recovery that did not finish.
            Body::Simulator(SimulatorEvent::ConvergeEnded { reasons }) if self.finished => {
                let must_be_repaired = |region: &Region| reasons.is_empty() || self.led.contains(&region.id);
                judge_failed_stores(context, |region| must_be_repaired(region) && !self.is_excused(region))
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
