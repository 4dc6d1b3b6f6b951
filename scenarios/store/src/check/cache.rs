//! Checkers of the region cache.

use node::fact::Digest;

mod content_equals_engine;
mod decisions_have_reasons;
mod epoch_current;
mod legal_transitions;
mod pending_regions_load;
mod snapshot_reads_engine;

pub use content_equals_engine::CACHE_CONTENT_EQUALS_ENGINE;
pub use decisions_have_reasons::CACHE_DECISIONS_HAVE_REASONS;
pub use epoch_current::CACHE_EPOCH_CURRENT;
pub use legal_transitions::LEGAL_CACHE_TRANSITIONS;
pub use pending_regions_load::PENDING_REGIONS_LOAD;
pub use snapshot_reads_engine::CACHE_SNAPSHOT_READS_ENGINE;

/// The rule that is broken if the cache and the engine differ. Each side is a digest and a number
/// of keys.
fn broken_rule(cached: (Digest, u64), engine: (Digest, u64)) -> Option<&'static str> {
    match (cached == engine, cached.1 < engine.1) {
        (true, _) => None,
        (false, true) => Some("keys-missing"),
        (false, false) => Some("content-differs"),
    }
}
