//! Checks that a snapshot of the cache reads the same data as an engine snapshot of the same time.
//!
//! A store repeats some scans of the cache in the engine, and compares the results. Writes, splits,
//! evictions and garbage collection during a scan must not change its result.

use node::{cache::fact, fact::Fact};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, Topic};

pub const CACHE_SNAPSHOT_READS_ENGINE: CheckSpec<Store> = CheckSpec {
    name: "cache-snapshot-reads-engine",
    family: "cache",
    class: Class::Safety,
    property: "A snapshot of the cache reads the same data as a snapshot of the engine of the same time.",
    source: "tikv#17282",
    topics: &[Topic::Cache],
    make: || Box::new(SnapshotReadsEngine { judged: 0 }),
};

struct SnapshotReadsEngine {
    judged: u64,
}

impl Check<Store> for SnapshotReadsEngine {
    fn on(&mut self, event: &Event, _context: &CheckContext) -> Judged {
        let Body::Node(Fact::Cache(fact::Fact::ScanCompared {
            region,
            version,
            cached,
            cached_keys,
            engine,
            engine_keys,
        })) = &event.body
        else {
            return Ok(());
        };
        self.judged += 1;
        let Some(rule) = super::broken_rule((*cached, *cached_keys), (*engine, *engine_keys)) else { return Ok(()) };
        let detail = format!(
            "a scan of region {region} at version {version} finds {cached_keys} keys with digest {:016x} in the cache, \
             but {engine_keys} keys with digest {:016x} in the engine",
            cached.0, engine.0
        );
        Err(Violation::new(rule, detail))
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
