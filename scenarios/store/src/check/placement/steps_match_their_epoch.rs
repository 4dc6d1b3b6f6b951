//! Checks that each operator step from the placement driver matches the epoch of its region.
//!
//! A step for the wrong epoch rarely has a visible effect: it does harm only if the change between the two epochs
//! involves the same peer.

use harness::verdict::Class;
use node::{
    fact::Fact,
    pd::fact,
    region::{Epoch, RegionId},
    store::fact::region,
};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, Topic};

pub const STEPS_MATCH_THEIR_EPOCH: CheckSpec<Store> = CheckSpec {
    name: "steps-match-their-epoch",
    family: "placement",
    class: Class::Safety,
    property: "The placement driver never goes back to an older epoch, and sends steps for its newest one. Only a peer of that epoch takes them.",
    source: "pd's checkStaleOperator and PreCheckPutRegion",
    topics: &[Topic::Placement, Topic::Region],
    make: || Box::new(StepsMatchTheirEpoch::default()),
};

#[derive(Default)]
struct StepsMatchTheirEpoch {
    /// The epochs that the placement driver has reported since its start, with the events.
    known: SortedVectorMap<RegionId, (Epoch, u64)>,
    judged: u64,
}

impl Check<Store> for StepsMatchTheirEpoch {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Placement(fact)) if context.knobs().is_some() => self.placement(fact, event.seq),
            Body::Node(Fact::Region(region::Fact::StepTaken { region, peer, version, conf_ver })) => {
                let Some(replica) = context.processes().replica(event.node, *region) else { return Ok(()) };
                let meant = Epoch { version: *version, conf_ver: *conf_ver };
                self.judged += 1;
                if replica.region.as_ref().is_some_and(|own| own.epoch == meant) {
                    return Ok(());
                }
                let detail =
                    format!("peer {peer} of region {region} takes a step for {meant:?}, which is not its epoch");
                Err(Violation::new("stale-step-taken", detail))
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl StepsMatchTheirEpoch {
    fn placement(&mut self, fact: &fact::Fact, seq: u64) -> Judged {
        let (rule, region, epoch, before) = match fact {
            fact::Fact::RegionKnown { region, .. } => {
                ("older-epoch-accepted", region.id, region.epoch, self.known.insert(region.id, (region.epoch, seq)))
            }
            fact::Fact::StepSent { region, version, conf_ver } => {
                let epoch = Epoch { version: *version, conf_ver: *conf_ver };
                ("stale-step-sent", *region, epoch, self.known.get(region).copied())
            }
            fact::Fact::Started { .. } | fact::Fact::RegionsForgotten { .. } => {
                self.known.clear();
                return Ok(());
            }
            // An unsafe recovery can bring a region back that a lost merge had displaced.
            fact::Fact::RegionDisplaced { region, .. } => {
                self.known.remove(region);
                return Ok(());
            }
            _ => return Ok(()),
        };
        self.judged += 1;
        match before.filter(|(known, _)| epoch.version < known.version || epoch.conf_ver < known.conf_ver) {
            Some((known, seq)) => {
                let detail = format!("the placement driver uses {epoch:?} of region {region} after {known:?}");
                Err(Violation::new(rule, detail).against(seq, "it learned the newer epoch here"))
            }
            None => Ok(()),
        }
    }
}
