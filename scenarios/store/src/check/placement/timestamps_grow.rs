//! Checks that the placement driver's timestamps always increase.
//!
//! A timestamp is allocated after the client requests it, so it must be greater than every timestamp that any client
//! received before the request. This holds even if the placement driver restarts or its clock steps back in between.
//!
//! After a restart, the driver continues above the upper bound that it saved. So no client may receive a timestamp
//! above that bound, even in a run in which the driver never restarts.

use node::{fact::Fact, pd::fact};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, ClientEvent, Event, Topic};

pub const TIMESTAMPS_GROW: CheckSpec<Store> = CheckSpec {
    name: "timestamps-grow",
    family: "placement",
    class: Class::Safety,
    property: "A new timestamp is above all timestamps that clients had before they asked for it.",
    source: "Peng and Dabek 2010, section 2.3",
    topics: &[Topic::Client, Topic::Placement],
    make: || Box::new(TimestampsGrow::default()),
};

#[derive(Default)]
struct TimestampsGrow {
    /// The newest timestamp that a client has got.
    newest: u64,
    /// For each operation, the newest timestamp when it began or got its last timestamp.
    floors: SortedVectorMap<u64, u64>,
    /// The greatest bound that the placement driver has saved, or 0 before the first one.
    reserved: u64,
    judged: u64,
}

impl Check<Store> for TimestampsGrow {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Client(ClientEvent::Invoked { op, .. }) => drop(self.floors.insert(*op, self.newest)),
            Body::Client(ClientEvent::Returned { op, .. }) => drop(self.floors.remove(op)),
            Body::Client(ClientEvent::Stamped { op, timestamp, .. }) => {
                self.judged += 1;
                self.newest = self.newest.max(*timestamp);
                let floor = self.floors.insert(*op, self.newest).unwrap_or(0);
                if *timestamp <= floor {
                    let detail = format!(
                        "operation {op} gets timestamp {timestamp}, but a client had timestamp {floor} before that \
                         operation asked"
                    );
                    return Err(Violation::new("not-above-earlier", detail));
                }
                if (1..*timestamp).contains(&self.reserved) && context.knobs_unless_historic().is_some() {
                    let bound = self.reserved;
                    let detail = format!("operation {op} gets timestamp {timestamp}, but the saved bound is {bound}");
                    return Err(Violation::new("above-saved-bound", detail));
                }
            }
            Body::Node(Fact::Placement(
                fact::Fact::TimestampsReserved { upto } | fact::Fact::Recovered { timestamps: upto, .. },
            )) => self.reserved = self.reserved.max(*upto),
            Body::Node(_) | Body::Simulator(_) => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
