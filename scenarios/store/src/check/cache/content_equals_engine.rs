//! Checks that the cache and the engine hold the same data of a region at the same time.
//!
//! A store compares the two before it serves a region from the cache, and regularly afterwards. It reports both
//! digests. `content-equals-reference` checks the data in the engine itself.

use node::{cache::fact, fact::Fact};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, Topic};

pub const CACHE_CONTENT_EQUALS_ENGINE: CheckSpec<Store> = CheckSpec {
    name: "cache-content-equals-engine",
    family: "cache",
    class: Class::Safety,
    property: "The cache and the engine hold the same data of each cached region.",
    source: "tikv#17645; TiKV's cross check of the in-memory engine",
    topics: &[Topic::Cache],
    make: || Box::new(ContentEqualsEngine { judged: 0 }),
};

struct ContentEqualsEngine {
    judged: u64,
}

impl Check<Store> for ContentEqualsEngine {
    fn on(&mut self, event: &Event, _context: &CheckContext) -> Judged {
        let Body::Node(Fact::Cache(fact::Fact::CrossChecked {
            region,
            version,
            cached,
            cached_keys,
            engine,
            engine_keys,
            why,
        })) = &event.body
        else {
            return Ok(());
        };
        self.judged += 1;
        let Some(rule) = super::broken_rule((*cached, *cached_keys), (*engine, *engine_keys)) else { return Ok(()) };
        let detail = format!(
            "the cache holds {cached_keys} keys of region {region} at version {version} with digest {:016x}, but the \
             engine holds {engine_keys} keys with digest {:016x} ({why})",
            cached.0, engine.0
        );
        Err(Violation::new(rule, detail).at(why.as_str()))
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
