//! The scenario in which stores leave and join a cluster.
//!
//! Stores are drained, become tombstones, register late, or die with all their replicas. To other
//! stores, a deleted store looks like one that has not registered yet, and upstream confused the
//! two. The placement driver has to know which replicas a store still has, and which of two
//! outdated replicas to keep. Upstream had four such bugs.

use harness::Stream;
use node::wire::placement::StoreState;

use super::{
    History, Scenario,
    recipe::{self, Recipe},
};
use crate::{
    plan::{Action, Cluster, Key, Nanos, On},
    situations::{
        focus::Focus,
        settings::*,
        step_group::{StepGroup, delayed, one},
        stores,
    },
};

pub static STORE_REMOVAL: Scenario = Scenario {
    name: "store-removal",
    doc: "Stores are drained and deleted, register late, or die with all their replicas.",
    histories: &[
        History {
            name: "tikv-17875",
            doc: "The placement driver deletes a drained store before other stores look up its address again.",
            check: "retries-are-bounded",
            trigger: &["deleted-store-asked-for"],
        },
        History {
            name: "tikv-19980",
            doc: "Other stores send messages to a store before it has registered.",
            check: "registered-stores-are-reachable",
            trigger: &["registered-after-it-was-asked-for"],
        },
        History {
            name: "pd-3664",
            doc: "A dead store becomes a tombstone with replicas on it, and its record is deleted.",
            check: "peers-have-stores",
            trigger: &["placement-tombstone-has-peers"],
        },
        History {
            name: "pd-4045",
            doc: "A TiFlash replica moves to an unreachable store, and the placement driver gives up the move.",
            check: "last-copy-stays",
            trigger: &["placement-surplus-of-unhealthy"],
        },
    ],
    generate: |seed, options| recipe::plan(&STORE_REMOVAL, seed, options, recipe),
};

fn recipe(history: &str) -> Recipe {
    match history {
        "tikv-19980" => Recipe::once(NEW_STORE, 7_000, late).with(|plan| plan.setup.cluster.spare = 1),
        _ => Recipe::once(REMOVALS, 8_000, removal).with(|plan| plan.setup.cluster.regions = 6),
    }
}

/// A store crashes and becomes a tombstone, and a TiFlash store leaves.
fn removal(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let mut steps = stores::table(focus.plan, true, stream);
    steps.extend(delayed(Nanos::millis(stream.range(1_200..=2_500)), stores::tombstone(focus.plan, stream)));
    // Soon after that, no region has a peer on the tombstone, and no store asks for its address.
    let tombstone = On::new("placement-store-put", Nanos::secs(20)).with("state", StoreState::Tombstone.name());
    let removal = (tombstone, one(Action::RemoveTombstone {}));
    Some(StepGroup { steps, then: vec![removal.clone(), removal] })
}

/// A store registers long after a region got a replica on it.
fn late(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let (late_ms, asked_ms) = (stream.range(2_500..=5_000), stream.range(600..=1_500));
    let mut steps = stores::join(focus.plan, late_ms, stream);
    let store = Cluster::store(focus.plan.setup.cluster.stores + 1);
    steps.push((Nanos::millis(asked_ms), Action::AddPeer { key: Key::numbered(0), store, learner: true }));
    Some(steps.into())
}
