//! Checks that a store limits its requests, reconnections and log lines about a missing store.
//!
//! * A store logs at most one line a minute about a missing store.
//! * It learns at most 12 times in 10 s that the store is missing. The checker counts answers, not
//!   requests, because a store should ask again if the placement driver does not answer.
//! * It does not reconnect to the placement driver because a store is missing.
//! * It waits at least the minimum interval between two reconnections.
//!
//! The checker uses true time and allows for clocks that drift. It checks only stores, because an operator uses a new
//! client for each command.

use std::collections::VecDeque;

use node::{
    fact::Fact, pd::ClientOptions, region::StoreId, store::fact::lifecycle, store::resolver::MISSING_LOG_INTERVAL,
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, Topic};

/// A store may get this many answers in [`WINDOW_NS`] that one store is missing.
const NOT_FOUND_MAX: usize = 12;

const WINDOW_NS: u64 = 10_000_000_000;

pub const RETRIES_ARE_BOUNDED: CheckSpec<Store> = CheckSpec {
    name: "retries-are-bounded",
    family: "placement",
    class: Class::Safety,
    property: "A store limits its requests, reconnections and log lines about a missing store.",
    source: "tikv#17875",
    topics: &[Topic::Store, Topic::Process],
    make: || Box::new(RetriesAreBounded::default()),
};

#[derive(Default)]
struct RetriesAreBounded {
    logged_ns: SortedVectorMap<(NodeId, StoreId), u64>,
    not_found_ns: SortedVectorMap<(NodeId, StoreId), VecDeque<u64>>,
    reconnected_ns: SortedVectorMap<NodeId, u64>,
    stores: SortedVectorSet<NodeId>,
    judged: u64,
}

/// Nine tenths of a duration, because the clock of a store may run fast.
fn nearly(duration: std::time::Duration) -> u64 {
    duration.as_nanos() as u64 / 10 * 9
}

impl RetriesAreBounded {
    fn store(&mut self, node: NodeId, now_ns: u64, fact: &lifecycle::Fact, context: &CheckContext) -> Judged {
        let name = context.node_name(node);
        match fact {
            lifecycle::Fact::Identified { .. } => {
                self.stores.insert(node);
            }
            lifecycle::Fact::LogLine { about, store } => {
                self.judged += 1;
                let before = self.logged_ns.insert((node, *store), now_ns);
                if before.is_some_and(|before| now_ns - before < nearly(MISSING_LOG_INTERVAL)) {
                    let detail = format!("{name} logs `{about}` about store {store} twice within a minute");
                    return Err(Violation::new("log-lines", detail));
                }
            }
            lifecycle::Fact::ResolveFailed { store, reason } if reason.as_str() == "not-found" => {
                self.judged += 1;
                let answers = self.not_found_ns.entry((node, *store)).or_default();
                answers.push_back(now_ns);
                while answers.front().is_some_and(|first| now_ns - first > WINDOW_NS) {
                    answers.pop_front();
                }
                if answers.len() > NOT_FOUND_MAX {
                    let detail = format!("{name} asks {} times in 10 s for the missing store {store}", answers.len());
                    return Err(Violation::new("questions", detail));
                }
            }
            lifecycle::Fact::PlacementReconnected { cause, .. } if self.stores.contains(&node) => {
                self.judged += 1;
                if cause.as_str() == "not found" {
                    let detail = format!("{name} reconnects to the placement driver because a store was not found");
                    return Err(Violation::new("reconnections", detail).at("not found"));
                }
                let before = self.reconnected_ns.insert(node, now_ns);
                let least = nearly(ClientOptions::default().reconnect_min);
                if before.is_some_and(|before| now_ns - before < least) {
                    let detail =
                        format!("{name} reconnects to the placement driver before the minimum interval has passed");
                    return Err(Violation::new("reconnections", detail).at("too soon"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Check<Store> for RetriesAreBounded {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Store(fact)) => self.store(event.node, event.time_ns, fact, context),
            // A new incarnation does not know when the last one logged, asked or reconnected.
            Body::Simulator(crate::event::SimulatorEvent::ProcessStarted { .. }) => {
                self.logged_ns.retain(|(node, _), _| *node != event.node);
                self.not_found_ns.retain(|(node, _), _| *node != event.node);
                self.reconnected_ns.remove(&event.node);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
