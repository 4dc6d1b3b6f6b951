//! Checks that the placement driver changes a region only when the region needs it.
//!
//! The next repair undoes an unnecessary change, so the cluster would still converge. But each change copies a whole
//! replica, and the region has less redundancy in the meantime.

use harness::verdict::Class;
use node::{
    fact::Fact,
    pd::fact,
    region::{Peer, Region, RegionId, Role, StoreId},
};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    event::{Body, Event, Topic},
    plan::{Knobs, knobs},
};

pub const OPERATORS_HAVE_REASONS: CheckSpec<Store> = CheckSpec {
    name: "operators-have-reasons",
    family: "placement",
    class: Class::Safety,
    property: "The placement driver adds and removes a replica only if the region needs it, one operator at a time.",
    source: "pd's replica checker and operator controller",
    topics: &[Topic::Placement],
    make: || Box::new(OperatorsHaveReasons::default()),
};

#[derive(Default)]
struct OperatorsHaveReasons {
    running: SortedVectorMap<RegionId, Operator>,
    /// The range of each table, and the number of TiFlash replicas that it wants.
    rules: SortedVectorMap<u64, (Region, u64)>,
    judged: u64,
}

struct Operator {
    seq: u64,
    created_ns: u64,
    has_asked_removal: bool,
}

impl Check<Store> for OperatorsHaveReasons {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let (Body::Node(Fact::Placement(fact)), Some(knobs)) = (&event.body, context.knobs()) else { return Ok(()) };
        match fact {
            fact::Fact::Started { .. } => (self.running, self.rules) = Default::default(),
            fact::Fact::RulePut { table, start, end, count } => {
                let range = Region { start: start.clone(), end: end.clone(), ..Region::default() };
                self.rules.insert(*table, (range, *count));
            }
            fact::Fact::RuleRemoved { table } => drop(self.rules.remove(table)),
            fact::Fact::OperatorCreated { region, kind, store } => {
                self.judged += 1;
                let operator = Operator { seq: event.seq, created_ns: event.time_ns, has_asked_removal: false };
                if let Some(other) = self.running.insert(*region, operator) {
                    let detail = format!("region {region} gets the operator {kind}, but its last one has not ended");
                    return Err(Violation::new("two-operators", detail).against(other.seq, "the last one began here"));
                }
                let known = context.records().region(*region);
                if let Some(why) = known.and_then(|known| self.objection(kind.as_str(), known, *store, context)) {
                    let detail = format!("region {region} gets the operator {kind} for store {store}, but {why}");
                    return Err(Violation::new("needless", detail).at(kind.as_str()));
                }
            }
            fact::Fact::RemovalAsked { region, peer, .. } => {
                let Some(operator) = self.running.get_mut(region) else { return Ok(()) };
                if std::mem::replace(&mut operator.has_asked_removal, true) {
                    let detail = format!("the operator of region {region} reports a second removal, of peer {peer}");
                    return Err(Violation::new("second-removal", detail));
                }
            }
            fact::Fact::OperatorEnded { region, outcome, .. } => {
                if let Some(operator) = self.running.remove(region).filter(|_| outcome.as_str() == "timeout") {
                    return operator.timed_out(event, knobs, context);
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

impl Operator {
    fn timed_out(&self, event: &Event, knobs: &Knobs, context: &CheckContext) -> Judged {
        let (age_ns, limit) = (event.time_ns - self.created_ns, knobs.get(knobs::PD_OPERATOR_TIMEOUT));
        let had_fault = context.processes().get(event.node).is_some_and(|process| process.had_fault);
        if had_fault || age_ns + super::report_delay_ns(knobs) >= limit.0 {
            return Ok(());
        }
        let detail = format!("an operator times out after {} ms, not {limit}", age_ns / 1_000_000);
        Err(Violation::new("early-timeout", detail).against(self.seq, "the operator began here"))
    }
}

impl OperatorsHaveReasons {
    /// Why a region does not need an operator. `None` also if the records of its stores are not certain.
    fn objection(&self, kind: &str, region: &Region, store: StoreId, context: &CheckContext) -> Option<&'static str> {
        let (knobs, records, processes) = (context.knobs()?, context.records(), context.processes());
        let (mut voters, mut columnar) = (0, 0);
        for peer in &region.peers {
            let record = records.store(peer.store)?;
            voters += u64::from(!record.is_columnar && peer.role() == Role::Voter);
            columnar += u64::from(record.is_columnar && peer.role() == Role::Learner);
        }
        let (target, replicas) = (records.store(store)?, knobs.get(knobs::PD_REPLICAS));
        let is_needed = |peer: &Peer| match (peer.role(), target.is_columnar) {
            (Role::Voter, false) => voters <= replicas,
            (Role::Learner, true) => columnar <= self.columnar_min(region) && processes.runs(region.id, peer),
            _ => false,
        };
        // An entry of the engine is at most a few times as large as its part of a raft entry.
        let may_be_large = || 4 * context.jobs().applied_bytes >= knobs.get(knobs::REGION_SPLIT_SIZE).0;
        let adds = matches!(kind, "add-peer" | "add-learner" | "replace-peer" | "replace-learner" | "balance-peer");
        Some(match kind {
            _ if adds && !target.is_up() => "that store leaves",
            _ if adds && region.peer_on(store).is_some() => "that store has a replica",
            "add-peer" if voters >= replicas => "it has enough voters",
            "add-learner" if columnar >= self.columnar_max(region) => "it has enough TiFlash replicas",
            "promote-peer" if voters > replicas => "it has too many voters",
            "remove-peer" if target.is_up() && is_needed(region.peer_on(store)?) => "it needs that replica",
            "split" if !self.has_border(region) && !may_be_large() => "it is small, and lies within one table",
            "balance-peer" if !knobs.get(knobs::PD_BALANCE_REGIONS) => "the plan balances no regions",
            "balance-leader" if !knobs.get(knobs::PD_BALANCE_LEADERS) => "the plan balances no leaders",
            _ => return None,
        })
    }

    /// Whether a table begins or ends inside a region.
    fn has_border(&self, region: &Region) -> bool {
        let borders = self.rules.values().flat_map(|(range, _)| [&range.start, &range.end]);
        borders.into_iter().any(|border| *border > region.start && region.contains(border))
    }

    fn columnar_min(&self, region: &Region) -> u64 {
        self.counts(region).min().unwrap_or(0)
    }

    fn columnar_max(&self, region: &Region) -> u64 {
        self.counts(region).sum()
    }

    /// The numbers of TiFlash replicas that the tables in a region want.
    fn counts(&self, region: &Region) -> impl Iterator<Item = u64> {
        self.rules.values().filter(|(range, _)| range.overlaps(region)).map(|(_, count)| *count)
    }
}
