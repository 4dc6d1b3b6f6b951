//! The scenario in which a follower needs a snapshot while other events can interfere with it.
//!
//! The follower misses entries that others have compacted, comes back from a crash, or is new.
//! Meanwhile stores compact, collect snapshots, split regions and crash. Upstream had five such
//! bugs, from disk statistics that cannot be read to a raft log that ends after the snapshot.

use super::{
    History, Scenario,
    recipe::{self, Recipe},
};
use crate::situations::{settings::*, snapshots::*};

pub static SNAPSHOT_GC: Scenario = Scenario {
    name: "snapshot-gc",
    doc: "A follower needs a snapshot while stores compact logs, collect snapshots, split regions and crash.",
    histories: &[
        History {
            name: "tikv-18030",
            doc: "A store builds a snapshot and cannot read the statistics of its disk traffic.",
            check: "no-panic",
            trigger: &["snapshot-statistics-unreadable"],
        },
        History {
            name: "tikv-2923",
            doc: "A store finds the files of an earlier snapshot and deletes them before it opens them.",
            check: "no-panic",
            trigger: &["collection-wanted-while-building"],
        },
        History {
            name: "tikv-11746",
            doc: "A store deletes the files of an applied snapshot before the new region state is durable.",
            check: "durable-applying-has-files",
            trigger: &["snapshot-met-while-applying"],
        },
        History {
            name: "tikv-4716",
            doc: "A store builds a snapshot while applied entries are not in the engine yet.",
            check: "snapshot-equals-state",
            trigger: &["snapshot-asked-before-flush"],
        },
        History {
            name: "tikv-12618",
            doc: "A store with a stale log crashes after it wrote a snapshot to its engine and before it wrote its log.",
            check: "log-terms-agree-with-snapshot",
            trigger: &["restarted-while-applying-a-snapshot"],
        },
    ],
    generate: |seed, options| recipe::plan(&SNAPSHOT_GC, seed, options, recipe),
};

fn recipe(history: &str) -> Recipe {
    // In a merge, the stores that send snapshots apply entries slowly.
    let merges = history == "tikv-4716";
    match history {
        "tikv-2923" => Recipe::repeated(SNAPSHOTS, 3, 2_500, repeated_snapshot),
        _ => Recipe::repeated(SNAPSHOTS, 3, 2_500, move |focus, stream| interrupted_snapshot(focus, merges, stream)),
    }
}
