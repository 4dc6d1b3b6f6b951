//! The scenario in which cached regions split, merge, receive snapshots and drop old versions.
//!
//! The cache has to follow every change of a region's range, epoch and data, on followers too. A
//! load has to include writes that have not reached the engine yet. The cache must not delete
//! versions that a reader still needs. Upstream had five such bugs.

use super::{
    History, Scenario,
    recipe::{self, Recipe},
};
use crate::situations::{cached, settings::CACHES};

pub static CACHE_SPLIT: Scenario = Scenario {
    name: "cache-split",
    doc: "Cached regions split, merge, get snapshots and drop old versions.",
    histories: &[
        History {
            name: "tikv-17405",
            doc: "A follower caches its region, misses a split and then gets a snapshot.",
            check: "cache-epoch-current",
            trigger: &["snapshot-meets-cached-region"],
        },
        History {
            name: "tikv-18008",
            doc: "A store loads a region into its cache while a merge is prepared, and the merge is rolled back.",
            check: "cache-epoch-current",
            trigger: &["rollback-meets-cached-region"],
        },
        History {
            name: "tikv-17403",
            doc: "A region splits after its load into the cache was scheduled, but before the load begins.",
            check: "pending-regions-load",
            trigger: &["split-before-load-begins"],
        },
        History {
            name: "tikv-17645",
            doc: "A store begins to load a region while some of its applied writes are not in the engine yet.",
            check: "cache-content-equals-engine",
            trigger: &["load-scheduled-before-flush"],
        },
        History {
            name: "tikv-17282",
            doc: "A region splits during a long read, and the cache drops old versions that the read needs.",
            check: "cache-snapshot-reads-engine",
            trigger: &["collection-held-by-history"],
        },
    ],
    generate: |seed, options| recipe::plan(&CACHE_SPLIT, seed, options, recipe),
};

fn recipe(history: &str) -> Recipe {
    let situation = match history {
        "tikv-17405" => cached::snapshot_of_a_cached_region,
        "tikv-18008" => cached::load_in_a_cancelled_merge,
        "tikv-17403" => cached::split_before_a_load,
        "tikv-17645" => cached::loads_between_writes,
        "tikv-17282" => cached::long_cached_reads,
        _ => unreachable!("`{history}` has no recipe"),
    };
    Recipe::repeated(CACHES, 6, 1_500, situation)
}
