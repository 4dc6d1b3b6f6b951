//! Checks that a healthy cluster answers its clients.
//!
//! After the cluster converges, clients keep working for a while without any faults. Stores may refuse a small share of
//! the requests, for example because a client still knows an old leader. No operation may take long.

use node::{fact::Fact, store::fact::raft};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, ClientEvent, Event, OpOutcome, SimulatorEvent, Topic};

pub const AVAILABLE_AT_REST: CheckSpec<Store> = CheckSpec {
    name: "available-at-rest",
    family: "liveness",
    class: Class::Liveness,
    property: "A cluster that has converged answers every client soon, and refuses few requests.",
    source: "availability without faults",
    topics: &[Topic::Client, Topic::Raft, Topic::Plan],
    make: || Box::new(AvailableAtRest::default()),
};

/// The longest time that an operation may take.
const LONGEST_NS: u64 = 4_000_000_000;

/// Refused requests that the checker always accepts. Clients begin without any routes.
const REFUSED_MIN: u64 = 40;

#[derive(Default)]
struct AvailableAtRest {
    has_converged: bool,
    /// The beginning of each operation, in true time.
    open: SortedVectorMap<u64, u64>,
    ended: u64,
    refused: u64,
}

impl Check<Store> for AvailableAtRest {
    #[inline]
    fn on(&mut self, event: &Event, _context: &CheckContext) -> Judged {
        match &event.body {
            Body::Simulator(SimulatorEvent::ConvergeEnded { reasons }) => self.has_converged = reasons.is_empty(),
            _ if !self.has_converged => {}
            Body::Client(ClientEvent::Invoked { op, .. }) => drop(self.open.insert(*op, event.time_ns)),
            Body::Client(ClientEvent::Returned { op, outcome, .. }) => {
                let Some(begun) = self.open.remove(op) else { return Ok(()) };
                self.ended += 1;
                // A compare-and-swap fails if another client was faster.
                let is_answer = match outcome {
                    OpOutcome::Failed { found, .. } => found.is_some(),
                    outcome => *outcome != OpOutcome::Unknown,
                };
                if !is_answer {
                    let detail = format!("operation {op} gets no answer, although no fault is active: {outcome:?}");
                    return Err(Violation::new("no-answer", detail));
                }
                let took_ns = event.time_ns - begun;
                if took_ns > LONGEST_NS {
                    let detail =
                        format!("operation {op} takes {} ms, although no fault is active", took_ns / 1_000_000);
                    return Err(Violation::new("slow-answer", detail));
                }
            }
            Body::Node(Fact::Raft(raft::Fact::Refused { .. })) => self.refused += 1,
            Body::Simulator(SimulatorEvent::AtRest {}) if self.refused > REFUSED_MIN.max(self.ended / 2) => {
                let (refused, ended) = (self.refused, self.ended);
                let detail = format!("stores refuse {refused} requests during {ended} operations");
                return Err(Violation::new("many-refusals", detail));
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.ended
    }
}
