//! Checks that the region cache refuses a load or evicts a region only when the reason that it gives is true.
//!
//! Reads that miss the cache fall back to the engine, so clients would not notice a cache that is always empty.

use std::sync::Arc;

use harness::verdict::Class;
use node::{
    cache::fact,
    fact::{Fact, Text},
    region::{Region, RegionId},
    store::fact::region,
};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    event::{Body, Event, NodeId, SimulatorEvent, Topic},
    plan::knobs,
};

pub const CACHE_DECISIONS_HAVE_REASONS: CheckSpec<Store> = CheckSpec {
    name: "cache-decisions-have-reasons",
    family: "cache",
    class: Class::Safety,
    property: "The cache refuses or gives up a load, or evicts a region, only for a true reason, and serves only active regions.",
    source: "TiKV's region_manager.rs",
    topics: &[Topic::Cache, Topic::Region, Topic::Process],
    make: || Box::new(CacheDecisionsHaveReasons::default()),
};

/// The cache evicts a region in its tenth round with few reads. It counts reads at the beginning of a round, and
/// reports the end. So the checker may miss one round at either side.
const COLD_ROUNDS_MIN: u64 = 8;

/// A version takes at most this many times as much room in the cache as in its entry.
const OVERHEAD_MAX: u64 = 8;

#[derive(Default)]
struct CacheDecisionsHaveReasons {
    caches: SortedVectorMap<NodeId, Cache>,
    judged: u64,
}

#[derive(Default)]
struct Cache {
    cached: SortedVectorMap<RegionId, Cached>,
    /// The range of each version of each region of the store.
    ranges: SortedVectorMap<(RegionId, u64), Arc<Region>>,
    /// The number of regions that have split and still have readers.
    historical: u64,
    /// The pending region and its version, if the last transition has replaced it.
    replaced: Option<(RegionId, u64)>,
}

struct Cached {
    state: Text,
    version: u64,
    /// The cause of the load, or `split` for a part of another region.
    cause: Text,
    /// The reads in this round.
    reads: u64,
    cold_rounds: u64,
    /// The load that has started since the last change of the state.
    load: Option<u64>,
}

impl Check<Store> for CacheDecisionsHaveReasons {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let Some(knobs) = context.knobs().filter(|knobs| knobs.get(knobs::CACHE_ENABLED)) else { return Ok(()) };
        let cache = self.caches.entry(event.node).or_default();
        match &event.body {
            Body::Node(Fact::Cache(fact)) => {
                self.judged += 1;
                if let fact::Fact::LoadFailed { region, load, cause } = fact
                    && !cache.may_fail(*region, *load, cause.as_str(), event.node, context)
                {
                    let detail = format!("the load of region {region} fails as `{cause}`, which cannot be true");
                    return Err(Violation::new("false-failure", detail).at(cause.as_str()));
                }
                return cache.on(fact, knobs.get(knobs::CACHE_HOT_READS));
            }
            Body::Node(Fact::Region(region::Fact::Changed { region, .. })) => {
                cache.ranges.insert((region.id, region.epoch.version), region.clone());
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => *cache = Cache::default(),
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl Cache {
    fn on(&mut self, fact: &fact::Fact, hot_reads: u64) -> Judged {
        match fact {
            fact::Fact::Transition { region, to, version, cause, .. } => {
                return self.transition(*region, *version, to, cause);
            }
            fact::Fact::LoadRefused { region, version, why, .. } if !self.is_true(why.as_str(), *region, *version) => {
                let detail = format!("the cache refuses region {region} as `{why}`, but it is {}", self.state(*region));
                return Err(Violation::new("false-refusal", detail).at(why.as_str()));
            }
            fact::Fact::ReadsServed { region, version, reads } => match self.cached.get_mut(region) {
                Some(cached) if cached.state.as_str() == "active" && cached.version == *version => {
                    cached.reads += reads
                }
                _ => {
                    let detail = format!("the cache serves version {version} of region {region}, which is not active");
                    return Err(Violation::new("inactive-serves", detail));
                }
            },
            fact::Fact::MemoryUsed { .. } => {
                for cached in self.cached.values_mut() {
                    // A quarter of the hot reads keeps a region. These reads may belong to two rounds.
                    let is_warm = 2 * std::mem::take(&mut cached.reads) >= hot_reads;
                    cached.cold_rounds = if is_warm { 0 } else { cached.cold_rounds + 1 };
                }
            }
            fact::Fact::LoadStarted { region, load } => {
                self.cached.get_mut(region).into_iter().for_each(|cached| cached.load = Some(*load));
            }
            fact::Fact::Split { historical, .. } => self.historical += u64::from(*historical),
            fact::Fact::HistoricalRemoved { .. } => self.historical = self.historical.saturating_sub(1),
            _ => {}
        }
        Ok(())
    }

    fn transition(&mut self, region: RegionId, version: u64, to: &Text, cause: &Text) -> Judged {
        let replaced = (cause.as_str() == "replaced").then_some((region, version));
        if std::mem::replace(&mut self.replaced, replaced) == Some((region, version)) {
            let detail = format!("the cache replaces the pending region {region} by the same version, {version}");
            return Err(Violation::new("replaced-by-itself", detail));
        }
        let new = Cached { state: to.clone(), version, cause: cause.clone(), reads: 0, cold_rounds: 0, load: None };
        match (to.as_str(), cause.as_str(), self.cached.get_mut(&region)) {
            ("removed", ..) => drop(self.cached.remove(&region)),
            (_, "split", _) | (.., None) => drop(self.cached.insert(region, new)),
            ("pending-evict", "auto", Some(cached)) if !cached.may_be_cold() => {
                let Cached { cause, cold_rounds, .. } = cached;
                let detail = format!("region {region} ({cause}) is evicted as cold after {cold_rounds} cold rounds");
                return Err(Violation::new("evicted-as-cold", detail));
            }
            (.., Some(cached)) => (cached.state, cached.version, cached.load) = (new.state, version, None),
        }
        Ok(())
    }

    fn state(&self, region: RegionId) -> &str {
        self.cached.get(&region).map_or("not cached", |cached| cached.state.as_str())
    }

    /// Whether the cause of a failed load can be true.
    fn may_fail(&self, region: RegionId, load: u64, cause: &str, node: NodeId, context: &CheckContext) -> bool {
        let limit = context.knobs().map_or(0, |knobs| knobs.get(knobs::CACHE_MEMORY).0);
        match cause {
            "canceled" => {
                self.state(region) != "loading" || self.cached.get(&region).is_none_or(|it| it.load != Some(load))
            }
            "memory-limit" => context.jobs().applied_bytes.saturating_mul(OVERHEAD_MAX) >= limit,
            "read-failed" => context.processes().get(node).is_some_and(|process| process.had_fault),
            _ => true,
        }
    }

    /// Whether the reason for a refusal can be true.
    fn is_true(&self, why: &str, region: RegionId, version: u64) -> bool {
        match why {
            "cached" => matches!(self.state(region), "loading" | "active"),
            "being-evicted" => matches!(self.state(region), "loading-canceled" | "pending-evict" | "evicting"),
            "pending" => self.state(region) == "pending",
            "historical-readers" => self.historical > 0,
            // Apply tells the cache of a split before the store reports the new ranges.
            "overlaps" => self.cached.iter().any(|(other, cached)| {
                let both = self.ranges.get(&(region, version)).zip(self.ranges.get(&(*other, cached.version)));
                *other != region && both.is_none_or(|(own, other)| own.overlaps(other))
            }),
            _ => true,
        }
    }
}

impl Cached {
    /// Only a region that was loaded for its reads goes when they end.
    fn may_be_cold(&self) -> bool {
        self.cause.as_str() == "split" || (self.cause.as_str() == "auto" && self.cold_rounds >= COLD_ROUNDS_MIN)
    }
}
