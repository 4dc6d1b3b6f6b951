//! Checks that a merged region covers both ranges, has a newer version than both regions, and keeps the greater safe
//! point and timestamp.
//!
//! A counter that decreases rarely has a visible effect: it does harm only if a late message or an old read runs into
//! it.

use std::sync::Arc;

use harness::verdict::Class;
use node::{fact::Fact, region::Region, store::fact::region};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, Topic};

pub const MERGES_CARRY_COUNTERS: CheckSpec<Store> = CheckSpec {
    name: "merges-carry-counters",
    family: "region",
    class: Class::Safety,
    property: "A merged region has both ranges, a newer version than both regions, and the greater safe point and timestamp.",
    source: "TiKV's exec_commit_merge",
    topics: &[Topic::Region],
    make: || Box::new(MergesCarryCounters::default()),
};

#[derive(Default)]
struct MergesCarryCounters {
    /// The merge that each store commits at the moment.
    merges: SortedVectorMap<NodeId, Merge>,
    judged: u64,
}

#[derive(Default)]
struct Merge {
    /// The source, and then the target.
    parts: Vec<Counters>,
    /// Whether compactions have got the safe point of the merged region.
    has_set_safe_point: bool,
}

struct Counters {
    region: Arc<Region>,
    safe_point: u64,
    newest: u64,
}

impl Check<Store> for MergesCarryCounters {
    fn on(&mut self, event: &Event, _context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Region(region::Fact::MergeCounters { region, part, safe_point, newest })) => {
                let counters = Counters { region: region.clone(), safe_point: *safe_point, newest: *newest };
                match part.as_str() {
                    "source" => {
                        drop(self.merges.insert(event.node, Merge { parts: vec![counters], ..Merge::default() }))
                    }
                    "target" => self.merges.entry(event.node).or_default().parts.push(counters),
                    _ => {
                        self.judged += 1;
                        return self.merges.remove(&event.node).unwrap_or_default().judge(&counters);
                    }
                }
            }
            Body::Node(Fact::Region(region::Fact::SafePointSet { .. })) => {
                self.merges.get_mut(&event.node).into_iter().for_each(|merge| merge.has_set_safe_point = true);
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl Merge {
    fn judge(&self, merged: &Counters) -> Judged {
        let [source, target] = &self.parts[..] else { return Ok(()) };
        let (from, into, result) = (&source.region, &target.region, &merged.region);
        let is_left = !from.end.is_empty() && from.end == into.start;
        let (left, right) = if is_left { (from, into) } else { (into, from) };
        let has_both_ranges = left.end == right.start && (&result.start, &result.end) == (&left.start, &right.end);
        let wrong = [
            ("range", !has_both_ranges),
            ("version", result.epoch.version <= from.epoch.version.max(into.epoch.version)),
            ("members", result.epoch.conf_ver != into.epoch.conf_ver || result.peers != into.peers),
            ("safe point", merged.safe_point < source.safe_point.max(target.safe_point) || !self.has_set_safe_point),
            ("newest timestamp", merged.newest < source.newest.max(target.newest)),
        ];
        let Some((what, _)) = wrong.into_iter().find(|(_, is_wrong)| *is_wrong) else { return Ok(()) };
        let detail = format!("the merge of {from} into {into} gives {result}, with the wrong {what}");
        Err(Violation::new("not-carried", detail).at(what))
    }
}
