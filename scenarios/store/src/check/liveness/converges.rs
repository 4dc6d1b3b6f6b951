//! Checks that the cluster converges after all faults have ended.
//!
//! Every region must have a leader, replicas must agree, and clients must make progress. The runner waits for this. If
//! it times out, it reports the unmet conditions, each as `condition: detail`. The checker reports them as one
//! violation, with the first condition as its site.

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, SimulatorEvent, Topic};

pub const CONVERGES: CheckSpec<Store> = CheckSpec {
    name: "converges",
    family: "liveness",
    class: Class::Liveness,
    property: "After all faults have ended, the cluster converges within the time limit of the plan.",
    source: "liveness after stabilisation",
    topics: &[Topic::Plan],
    make: || Box::new(Converges { ended: 0 }),
};

struct Converges {
    ended: u64,
}

impl Check<Store> for Converges {
    fn on(&mut self, event: &Event, _context: &CheckContext) -> Judged {
        let Body::Simulator(SimulatorEvent::ConvergeEnded { reasons }) = &event.body else { return Ok(()) };
        self.ended += 1;
        let Some(first) = reasons.first() else { return Ok(()) };
        let condition = first.as_str().split(':').next().unwrap_or_default();
        let all: Vec<&str> = reasons.iter().map(|reason| reason.as_str()).collect();
        Err(Violation::new("not-converged", all.join("; ")).at(condition))
    }

    fn reached(&self) -> u64 {
        self.ended
    }
}
