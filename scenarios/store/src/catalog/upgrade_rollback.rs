//! The scenario in which stores are upgraded and rolled back under client load.
//!
//! One release has to read what another one wrote, and a bug shows only when such a file exists. So
//! values are large enough for blob files, and memtables are small enough to be flushed. Upstream
//! had four such bugs, three about blob files and their records in the manifest, and one about the
//! raft log's directory.

use super::{
    History, Scenario,
    recipe::{self, Recipe},
};
use crate::{
    plan::Release,
    situations::{
        releases::{change_to, forgotten_export},
        settings::UPGRADES,
    },
};

pub static UPGRADE_ROLLBACK: Scenario = Scenario {
    name: "upgrade-rollback",
    doc: "Stores change to later releases and back under load, one by one or all at once.",
    histories: &[
        History {
            name: "titan-323",
            doc: "A release that allows a rollback writes blob files, and then it is rolled back.",
            check: "written-is-readable",
            trigger: &["blob-file-noted-with-a-way-back"],
        },
        History {
            name: "titan-329",
            doc: "A release that writes an old blob header opens files with a newer header from its predecessor.",
            check: "opened-is-readable",
            trigger: &["newer-blob-file-met"],
        },
        History {
            name: "titan-221",
            doc: "A release that writes long blob headers opens files with the shortest header.",
            check: "opened-is-readable",
            trigger: &["oldest-blob-file-met"],
        },
        History {
            name: "tikv-12045",
            doc: "The store refuses a rollback without a raft log export, and the later release starts again.",
            check: "acknowledged-is-durable",
            trigger: &["started-again-after-a-refused-rollback"],
        },
    ],
    generate: |seed, options| recipe::plan(&UPGRADE_ROLLBACK, seed, options, recipe),
};

fn recipe(history: &str) -> Recipe {
    match history {
        "titan-323" => changes(&["8.1.0", "8.1.2-pre", "8.1.0"]),
        "titan-329" => changes(&["7.5.5", "7.5.6"]),
        "titan-221" => changes(&["4.0.16", "5.4.0"]),
        // With three stores, every store has peers and thus a raft log.
        "tikv-12045" => Recipe::repeated(UPGRADES, 2, 2_500, |focus, stream| {
            Some(forgotten_export(focus.plan, "5.4.0", "6.1.0", 600, stream).into())
        })
        .with(|plan| (plan.setup.cluster.stores, plan.setup.cluster.release) = (3, Release::new("6.1.0"))),
        _ => unreachable!("`{history}` has no recipe"),
    }
}

/// All stores run these releases in turn.
fn changes(releases: &'static [&'static str]) -> Recipe {
    Recipe::once(UPGRADES, 7_000, move |focus, stream| Some(change_to(focus.plan, &releases[1..], stream).into()))
        .with(move |plan| plan.setup.cluster.release = Release::new(releases[0]))
}
