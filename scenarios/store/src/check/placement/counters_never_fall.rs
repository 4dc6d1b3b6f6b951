//! Checks that the placement driver's counters (ids, recovery steps and the safe point) never decrease, even across
//! restarts, and that no store collects versions above the safe point.
//!
//! These mistakes rarely have a visible effect. A reused id or recovery step does harm only if it collides with its
//! first use, and collecting too many versions does harm only if a client asks for them.

use harness::verdict::Class;
use node::{cache::fact as cache, fact::Fact, pd::fact, store::fact::region};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const COUNTERS_NEVER_FALL: CheckSpec<Store> = CheckSpec {
    name: "counters-never-fall",
    family: "placement",
    class: Class::Safety,
    property: "Ids, recovery steps and the safe point never fall, and no store collects above the safe point.",
    source: "pd's id allocator and GC safe point",
    topics: &[Topic::Placement, Topic::Region, Topic::Cache, Topic::Disk],
    make: || Box::new(CountersNeverFall::default()),
};

const SAFE_POINT: &str = "safe point";

#[derive(Default)]
struct CountersNeverFall {
    /// The last value of each counter, with the number of the event.
    counters: SortedVectorMap<&'static str, (u64, u64)>,
    placement: Option<NodeId>,
    /// Whether the placement driver has started and not reported its safe point yet.
    is_starting: bool,
    /// Whether the plan has wiped its disk. It then promises nothing.
    is_wiped: bool,
    judged: u64,
}

impl Check<Store> for CountersNeverFall {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        // In event files of the first release, the placement driver does not report the safe point that it recovers.
        let knows_safe_point = context.knobs().is_some();
        match &event.body {
            _ if self.is_wiped => {}
            Body::Node(Fact::Placement(fact)) => match fact {
                fact::Fact::Started { .. } => (self.placement, self.is_starting) = (Some(event.node), knows_safe_point),
                fact::Fact::RulePut { .. } => {}
                fact::Fact::SafePointRecovered { timestamp } => {
                    self.is_starting = false;
                    return self.count(SAFE_POINT, *timestamp, 0, event);
                }
                _ => return self.placement(fact, event),
            },
            Body::Node(
                Fact::Region(region::Fact::SafePointSet { region, timestamp })
                | Fact::Cache(cache::Fact::Collected { region, until: timestamp, .. }),
            ) if knows_safe_point => {
                self.judged += 1;
                let allowed = self.counters.get(SAFE_POINT).map_or(0, |(value, _)| *value);
                if *timestamp > allowed {
                    let detail = format!("region {region} collects up to {timestamp}, but the safe point is {allowed}");
                    return Err(Violation::new("collected-too-far", detail));
                }
            }
            Body::Simulator(SimulatorEvent::DiskWiped {}) => self.is_wiped = self.placement == Some(event.node),
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl CountersNeverFall {
    fn placement(&mut self, fact: &fact::Fact, event: &Event) -> Judged {
        if std::mem::take(&mut self.is_starting) {
            self.count(SAFE_POINT, 0, 0, event)?;
        }
        match fact {
            fact::Fact::SafePointRaised { timestamp } => self.count(SAFE_POINT, *timestamp, 1, event),
            fact::Fact::IdsReserved { upto } => self.count("last id", *upto, 1, event),
            fact::Fact::RecoveryBegun { step, .. } => self.count("recovery step", *step, 1, event),
            fact::Fact::RecoveryStage { step, .. } => self.count("recovery step", *step, 0, event),
            _ => Ok(()),
        }
    }

    fn count(&mut self, counter: &'static str, value: u64, growth_min: u64, event: &Event) -> Judged {
        self.judged += 1;
        match self.counters.insert(counter, (value, event.seq)) {
            Some((before, seq)) if value < before.saturating_add(growth_min) => {
                let detail = format!("the {counter} of the placement driver is {value} after {before}");
                Err(Violation::new("fallen", detail).at(counter).against(seq, "this was the value before"))
            }
            _ => Ok(()),
        }
    }
}
