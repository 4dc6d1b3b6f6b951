//! Checks that every command and background job finishes before its deadline; see `deadlines` for the table.
//!
//! The checker records the first missed deadline, but reports it only at the end of the run. If the work never
//! finishes, another checker may then report that first, along with the state in which the cluster is stuck.

use std::collections::BTreeMap;

use harness::verdict::Class;

use super::super::{
    Check, CheckContext, CheckSpec, Judged, Store, Violation,
    deadlines::{Job, Work, open_work},
};
use crate::event::{Body, Event, Topic};

pub const WORK_ENDS_IN_TIME: CheckSpec<Store> = CheckSpec {
    name: "work-ends-in-time",
    family: "liveness",
    class: Class::Liveness,
    property: "Each accepted command and each background job ends before the deadline that follows from the knobs, also during a fault of a minority.",
    source: "the table of deadlines",
    topics: &[
        Topic::Raft,
        Topic::Handled,
        Topic::Snapshot,
        Topic::Engine,
        Topic::Store,
        Topic::Cache,
        Topic::Placement,
        Topic::Plan,
        Topic::Client,
    ],
    make: || Box::new(WorkEndsInTime::default()),
};

/// The time between two looks at the work. The shortest deadline is several times as long.
const LOOK_NS: u64 = 250_000_000;

#[derive(Default)]
struct WorkEndsInTime {
    /// The time and the event at which each piece of work was first seen.
    seen: BTreeMap<(&'static str, Job), (u64, u64)>,
    next_look_ns: u64,
    missed: Option<Box<Violation>>,
    judged: u64,
}

impl Check<Store> for WorkEndsInTime {
    #[inline]
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if (event.time_ns >= self.next_look_ns || matches!(event.body, Body::Simulator(_))) && self.missed.is_none() {
            self.look(event, context);
        }
        Ok(())
    }

    fn finish(&mut self, _context: &CheckContext) -> Judged {
        self.missed.take().map_or(Ok(()), Err)
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl WorkEndsInTime {
    fn look(&mut self, event: &Event, context: &CheckContext) {
        self.next_look_ns = event.time_ns + LOOK_NS;
        let before = std::mem::take(&mut self.seen);
        for work in open_work(context) {
            let (seen_ns, seq) = before.get(&work.identity()).copied().unwrap_or((event.time_ns, event.seq));
            self.judged += 1;
            self.seen.insert(work.identity(), (seen_ns, seq));
            if event.time_ns > work.deadline_ns(seen_ns) && self.missed.is_none() {
                let missed = violation(&work, event.time_ns - seen_ns, context).against(seq, "the work had begun here");
                self.missed = Some(missed.against(event.seq, "its deadline had passed here"));
            }
        }
    }
}

fn violation(work: &Work, took_ns: u64, context: &CheckContext) -> Box<Violation> {
    let Work { kind, job: Job { node, region, .. }, limit_ns, .. } = *work;
    let region = if region == 0 { String::new() } else { format!(", region {region},") };
    let (name, took_ms, limit_ms) = (context.node_name(node), took_ns / 1_000_000, limit_ns / 1_000_000);
    let detail = format!(
        "the {kind} on {name}{region} makes no progress for {took_ms} ms; without faults, the limit is {limit_ms} ms"
    );
    Violation::new("overdue", detail).at(kind)
}
