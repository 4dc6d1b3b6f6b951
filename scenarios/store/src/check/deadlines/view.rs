//! A view of the cluster at one point in time: its newest regions, and since when each job has been unaffected by
//! faults.

use std::{cell::OnceCell, cmp::Reverse, collections::BTreeMap, sync::Arc};

use node::region::{Peer, Region, RegionId, has_majority};

use super::{Job, Needs};
use crate::{
    check::{CheckContext, context::health::Condition},
    event::NodeId,
    plan::Knobs,
};

pub(super) struct View<'a> {
    pub(super) context: &'a CheckContext,
    pub(super) knobs: &'a Knobs,
    /// The newest description of each region that a running store has, unless a newer region overlaps it.
    pub(super) regions: BTreeMap<RegionId, &'a Arc<Region>>,
    all_majorities_ns: OnceCell<Option<u64>>,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a CheckContext, knobs: &'a Knobs) -> Self {
        let peers = context.processes().serving().flat_map(|(_, process)| process.peers.values());
        let mut known: Vec<_> =
            peers.filter_map(|peer| peer.region.as_ref()).filter(|it| it.is_initialized()).collect();
        known.sort_by_key(|region| Reverse((region.epoch.version, region.epoch.conf_ver)));
        let (mut by_start, mut regions) = (BTreeMap::<&[u8], &Arc<Region>>::new(), BTreeMap::new());
        for region in known {
            let start = &region.start[..];
            let (before, after) = (by_start.range(..=start).next_back(), by_start.range(start..).next());
            if !regions.contains_key(&region.id) && !before.iter().chain(&after).any(|(_, it)| it.overlaps(region)) {
                by_start.insert(start, region);
                regions.insert(region.id, region);
            }
        }
        Self { context, knobs, regions, all_majorities_ns: OnceCell::new() }
    }

    pub(super) fn node_of(&self, peer: &Peer) -> Option<NodeId> {
        self.context.processes().present_node_of(peer.store)
    }

    pub(super) fn is_healthy(&self, node: NodeId) -> bool {
        self.context.health().condition(node) == Condition::Healthy
    }

    /// The healthy process that leads a region.
    pub(super) fn leader(&self, region: &Region) -> Option<NodeId> {
        let leads = |node: &NodeId| self.context.processes().replica(*node, region.id).is_some_and(|it| it.leads);
        region.peers.iter().filter_map(|peer| self.node_of(peer)).find(|node| leads(node) && self.is_healthy(*node))
    }

    /// The time from which no fault holds up a job. `None` if one may do so now.
    pub(super) fn free_from_ns(&self, needs: Needs, job: Job) -> Option<u64> {
        let placement = &self.context.jobs().placement;
        let with_placement = || Some(self.healthy_ns(job.node)?.max(self.healthy_ns(placement.node?)?));
        let others_ns = match needs {
            Needs::Process => return self.context.health().works_from_ns(job.node),
            Needs::Placement => 0,
            Needs::Majority => self.majority_ns(self.regions.get(&job.region)?)?,
            Needs::AllMajorities => (*self.all_majorities_ns.get_or_init(|| self.all_majorities_ns()))?,
            Needs::AllStores => {
                let stores = placement.stores.iter().filter(|(_, state)| state.as_str() != "tombstone");
                latest(stores.map(|(store, _)| self.healthy_ns(self.context.processes().present_node_of(*store)?)))?
            }
        };
        Some(with_placement()?.max(others_ns).max(placement.recovered_ns))
    }

    fn healthy_ns(&self, node: NodeId) -> Option<u64> {
        self.is_healthy(node).then(|| self.context.health().is_known_from_ns(node))
    }

    fn majority_ns(&self, region: &Region) -> Option<u64> {
        let (health, processes) = (self.context.health(), self.context.processes());
        let takes_part = |peer: &Peer| {
            let serves = |node| processes.get(node).is_some_and(|process| process.serves_since_ns.is_some());
            processes.runs(region.id, peer) && self.node_of(peer).is_some_and(|it| self.is_healthy(it) && serves(it))
        };
        if self.context.jobs().placement.recovery.is_some() || !has_majority(region, |peer| !takes_part(peer), false) {
            return None;
        }
        let nodes = region.peers.iter().filter_map(|peer| self.node_of(peer));
        latest(nodes.map(|node| (health.condition(node) != Condition::Unsteady).then(|| health.is_known_from_ns(node))))
    }

    /// A range without any running peer has no majority either.
    fn all_majorities_ns(&self) -> Option<u64> {
        let mut borders: Vec<_> = self.regions.values().map(|region| (&region.start, &region.end)).collect();
        borders.sort();
        let has_no_gap = borders.windows(2).all(|pair| pair[0].1 == pair[1].0);
        let is_covered = has_no_gap && borders.first()?.0.is_empty() && borders.last()?.1.is_empty();
        latest(self.regions.values().map(|region| self.majority_ns(region))).filter(|_| is_covered)
    }
}

/// The latest of these times, if all are known.
fn latest(mut times: impl Iterator<Item = Option<u64>>) -> Option<u64> {
    times.try_fold(0, |latest, time| Some(time?.max(latest)))
}
