//! Checks that tables get their columnar replicas after all faults have ended.
//!
//! The placement driver knows the regions of a table. Columnar stores report the peers that have
//! caught up. Each region needs one such peer to be readable. It must get as many as the table asks
//! for, or one on each columnar store if there are fewer stores. If a region lists a peer that no
//! store has, its table waits for ever.
//!
//! The checker skips a table that no columnar store can serve.

use node::{
    fact::Fact,
    pd::fact,
    region::{PeerId, RegionId},
    store::fact::recovery,
};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, SimulatorEvent, Topic};

pub const TABLE_REPLICAS_BECOME_AVAILABLE: CheckSpec<Store> = CheckSpec {
    name: "table-replicas-become-available",
    family: "placement",
    class: Class::Liveness,
    property: "After all faults have ended, every table gets its columnar replicas within the time limit of the plan.",
    source: "TiDB's availability of TiFlash replicas; tikv#18458, pd#9624",
    topics: &[Topic::Placement, Topic::Recovery, Topic::Plan],
    make: || Box::new(TableReplicas { tables: Tables::default(), destroyed: SortedVectorMap::new(), judged: 0 }),
};

/// The tables with a placement rule, as the placement driver reports them.
#[derive(Debug, Default)]
pub struct Tables(SortedVectorMap<u64, Table>);

#[derive(Debug)]
struct Table {
    count: u64,
    progress: Option<Progress>,
}

#[derive(Clone, Copy, Debug)]
struct Progress {
    regions: u64,
    peers: u64,
    available: u64,
    stores: u64,
}

impl Tables {
    /// Handles a fact of the placement driver.
    pub fn on(&mut self, fact: &fact::Fact) {
        match *fact {
            // The driver reports all rules after its start.
            fact::Fact::Started { .. } => self.0.clear(),
            fact::Fact::RulePut { table, count, .. } => {
                self.0.insert(table, Table { count, progress: None });
            }
            fact::Fact::RuleRemoved { table } => {
                self.0.remove(&table);
            }
            fact::Fact::TableProgress { table, count, regions, peers, available, stores } => {
                self.0.insert(table, Table { count, progress: Some(Progress { regions, peers, available, stores }) });
            }
            _ => {}
        }
    }

    /// The missing conditions, each as `condition: detail`.
    pub fn missing(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|(table, state)| {
            let Some(Progress { regions, peers, available, stores }) = state.progress else {
                return Some(format!("table replicas unknown: table {table}"));
            };
            let most = state.count.min(stores);
            if most > 0 && available < regions {
                let detail = format!("table {table} has a caught-up replica of {available} of {regions} regions");
                return Some(format!("table replicas not available: {detail}"));
            }
            (peers < regions * most).then(|| {
                let detail = format!("table {table} has {peers} caught-up replicas of {} wanted", regions * most);
                format!("table replicas incomplete: {detail}")
            })
        })
    }

    fn len(&self) -> u64 {
        self.0.len() as u64
    }
}

struct TableReplicas {
    tables: Tables,
    /// Peers that an unsafe recovery destroyed, and the events.
    destroyed: SortedVectorMap<(RegionId, PeerId), u64>,
    judged: u64,
}

impl TableReplicas {
    /// Names the destroyed peers that their regions still list.
    fn explain(&self, mut violation: Box<Violation>, context: &CheckContext) -> Box<Violation> {
        for region in context.cuts().newest_surviving_regions() {
            for peer in &region.peers {
                if let Some(&seq) = self.destroyed.get(&(region.id, peer.id)) {
                    let why =
                        format!("the recovery destroys peer {} here, but region {} still lists it", peer.id, region.id);
                    violation = violation.against(seq, why);
                }
            }
        }
        violation
    }
}

impl Check<Store> for TableReplicas {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Placement(fact)) => self.tables.on(fact),
            Body::Node(Fact::Recovery(recovery::Fact::PeerTombstoned { region, peer })) => {
                self.destroyed.insert((*region, *peer), event.seq);
            }
            Body::Simulator(SimulatorEvent::ConvergeEnded { .. }) => {
                self.judged += self.tables.len();
                if let Some(missing) = self.tables.missing().next() {
                    let (condition, detail) = missing.split_once(": ").unwrap_or((&missing, ""));
                    let rule = if condition.ends_with("incomplete") { "incomplete" } else { "not-available" };
                    return Err(self.explain(Violation::new(rule, detail), context));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
