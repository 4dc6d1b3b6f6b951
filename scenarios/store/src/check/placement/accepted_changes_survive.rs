//! Checks that the placement driver restarts with the records that it had accepted, by comparing them with a model.
//!
//! The driver saves a change before it reports it. So if it exited in the middle of a save, the number of records that
//! differ may be as large as the number of changes in that save.

use harness::verdict::Class;
use node::{fact::Fact, pd::fact};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const ACCEPTED_CHANGES_SURVIVE: CheckSpec<Store> = CheckSpec {
    name: "accepted-changes-survive",
    family: "placement",
    class: Class::Safety,
    property: "After a restart, the placement driver has exactly the stores, rules and reservations that it had accepted.",
    source: "the placement driver's guarantee to its clients",
    topics: &[Topic::Placement, Topic::Process, Topic::Disk],
    make: || Box::new(AcceptedChangesSurvive::default()),
};

#[derive(Default)]
struct Records {
    /// The content of each store's record and each table's rule, as text.
    all: SortedVectorMap<(&'static str, u64), String>,
    deleted_stores: u64,
    ids: u64,
    timestamps: u64,
}

#[derive(Default)]
struct AcceptedChangesSurvive {
    node: Option<NodeId>,
    accepted: Records,
    /// The records that a start has reported so far.
    found: Option<Records>,
    /// The changes of the last write, and the time at which their reports began.
    saving: u64,
    reported_ns: Option<u64>,
    /// The changes that may be saved without a report.
    uncertain: u64,
    judged: u64,
}

impl Check<Store> for AcceptedChangesSurvive {
    fn on(&mut self, event: &Event, _context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Placement(fact)) => {
                self.node = Some(event.node);
                return self.placement(fact, event.time_ns);
            }
            _ if self.node != Some(event.node) => {}
            // A step can end the process at any fact, so that the later facts of the same moment are missing.
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => {
                let is_reported = self.reported_ns.is_some_and(|reported_ns| reported_ns < event.time_ns);
                self.uncertain += if is_reported { 0 } else { self.saving };
                self.saving = 0;
            }
            Body::Simulator(SimulatorEvent::DiskWiped {}) => self.accepted = Records::default(),
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl AcceptedChangesSurvive {
    fn placement(&mut self, fact: &fact::Fact, now_ns: u64) -> Judged {
        self.reported_ns.get_or_insert(now_ns);
        let records = self.found.as_mut().unwrap_or(&mut self.accepted);
        match fact {
            fact::Fact::Started { .. } => self.found = Some(Records::default()),
            fact::Fact::Saving { changes } => (self.saving, self.reported_ns) = (*changes, None),
            fact::Fact::StorePut { store, address, state, release, .. }
            | fact::Fact::StoreRecovered { store, address, state, release } => {
                records.all.insert(("store", *store), format!("{state} at {address} as {release}"));
            }
            fact::Fact::StoreDeleted { store } => {
                records.deleted_stores += u64::from(records.all.remove(&("store", *store)).is_some());
            }
            fact::Fact::RulePut { table, start, end, count } => {
                let rule = format!("{count} replicas of [{}, {})", start.escape_ascii(), end.escape_ascii());
                records.all.insert(("table", *table), rule);
            }
            fact::Fact::RuleRemoved { table } => drop(records.all.remove(&("table", *table))),
            fact::Fact::IdsReserved { upto } => records.ids = *upto,
            fact::Fact::TimestampsReserved { upto } => records.timestamps = *upto,
            fact::Fact::Recovered { deleted, ids, timestamps } => {
                let all = self.found.take().unwrap_or_default().all;
                let found = Records { all, deleted_stores: *deleted, ids: *ids, timestamps: *timestamps };
                self.judged += 1;
                let accepted = std::mem::replace(&mut self.accepted, found);
                return compare(&accepted, &self.accepted, std::mem::take(&mut self.uncertain));
            }
            _ => {}
        }
        Ok(())
    }
}

fn compare(accepted: &Records, found: &Records, uncertain: u64) -> Judged {
    let keys = accepted.all.keys().chain(found.all.keys().filter(|key| !accepted.all.contains_key(key)));
    if let Some(key @ (kind, id)) =
        keys.filter(|key| accepted.all.get(key) != found.all.get(key)).nth(uncertain as usize)
    {
        let [before, now] = [accepted, found].map(|records| records.all.get(key).map_or("no record", String::as_str));
        let detail = format!("the placement driver starts with {now} for {kind} {id}, and had accepted {before}");
        return Err(Violation::new("record-differs", detail).at(kind));
    }
    let counters =
        |it: &Records| [("deleted stores", it.deleted_stores), ("ids", it.ids), ("timestamps", it.timestamps)];
    match counters(accepted).into_iter().zip(counters(found)).find(|(before, now)| now.1 < before.1) {
        Some(((what, before), (_, now))) => {
            let detail = format!("the placement driver starts with {now} as its count of {what}, and had {before}");
            Err(Violation::new("count-falls", detail).at(what))
        }
        None => Ok(()),
    }
}
