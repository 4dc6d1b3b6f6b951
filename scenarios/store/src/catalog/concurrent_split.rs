//! The scenario in which regions split and merge while leaders, members and stores change.
//!
//! A replica that applies a split late can meet newer peers of the new region. A replica that
//! misses a merge gets a snapshot of the merged region and still has the source. Stores forget
//! votes, leaders remove themselves, and leases are too long. Upstream had twelve such bugs.

use harness::Stream;

use super::{
    History, Scenario,
    recipe::{self, Recipe},
};
use crate::{
    plan::{
        Action, Cluster, General, Key, Nanos, On,
        builder::{failpoint, partition, restart},
        knobs,
    },
    situations::{
        commands, elections,
        focus::Focus,
        merges,
        settings::*,
        snapshots, splits,
        step_group::{StepGroup, keep, one},
    },
};

pub static CONCURRENT_SPLIT: Scenario = Scenario {
    name: "concurrent-split",
    doc: "Regions split and merge while leaders and members change, replicas lag and stores crash.",
    histories: &[
        History {
            name: "tikv-8783",
            doc: "A replica applies a split late, when its store already has a newer peer of the new region.",
            check: "region-maps-agree",
            trigger: &["split-child-left-alone"],
        },
        History {
            name: "tikv-17469",
            doc: "A split replaces an uninitialized peer that still has messages in its mailbox.",
            check: "closed-peer-handles-no-message",
            trigger: &["messages-left-behind"],
        },
        History {
            name: "tikv-9208",
            doc: "Clients read from a new leader before it has committed an entry in its term.",
            check: "linearizable",
            trigger: &["read-index-asked-early"],
        },
        History {
            name: "tikv-15035",
            doc: "A follower restarts and is asked for its vote while the lease of the old leader still holds.",
            check: "one-lease",
            trigger: &["restarted-store-asked-to-vote-early"],
        },
        History {
            name: "tikv-994",
            doc: "A store acknowledges appended entries while its syncs are slow.",
            check: "acknowledged-is-durable",
            trigger: &["fresh-append-acknowledged"],
        },
        History {
            name: "tikv-7002",
            doc: "A store restarts while it applies a snapshot of two merged regions, one of which it still has.",
            check: "one-owner-per-key",
            trigger: &["restarted-after-a-snapshot-took-its-sources"],
        },
        History {
            name: "tikv-12663",
            doc: "A region merges while one replica lags, and the target's leader has the source only from a snapshot.",
            check: "log-matches-model",
            trigger: &["merge-without-the-source-log"],
        },
        History {
            name: "tikv-10533",
            doc: "A store removes a replica and then a newer one without data, while an isolated peer asks for votes.",
            check: "removed-peer-never-returns",
            trigger: &["removed-peer-asked-after-a-newcomer-went"],
        },
        History {
            name: "tikv-9579",
            doc: "A replica without data votes, restarts, and is asked for its vote again in the same term.",
            check: "election-safety",
            trigger: &["newcomer-asked-again-in-its-term"],
        },
        History {
            name: "tikv-10595",
            doc: "Of two replicas, the one that is being removed is elected, and applies its removal before the other.",
            check: "converges",
            trigger: &["leader-removed-with-one-voter-left"],
        },
        History {
            name: "tikv-15296",
            doc: "The cluster is restored from volume snapshots, and peers ask for votes right after the restart.",
            check: "converges",
            trigger: &["restoring-store-asked-to-vote"],
        },
        History {
            name: "tikv-9728",
            doc: "The lease is longer than the election timeout, and the other stores replace a paused leader.",
            check: "one-lease",
            trigger: &["elected-within-a-lease-too-long"],
        },
    ],
    generate: |seed, options| recipe::plan(&CONCURRENT_SPLIT, seed, options, recipe),
};

fn recipe(history: &str) -> Recipe {
    match history {
        "tikv-8783" => Recipe::repeated(SPLITS, 3, 2_500, splits::overtaken_splits),
        "tikv-17469" => Recipe::repeated(SPLITS, 5, 2_500, splits::late_splits),
        "tikv-9208" => Recipe::repeated(SLOW_SUCCESSORS, 4, 4_000, elections::slow_successor).with(|plan| {
            (plan.setup.workload.rate, plan.setup.workload.keys) = (500, 4);
        }),
        "tikv-15035" => Recipe::repeated(EARLY_ELECTIONS, 8, 2_000, elections::restart_before_an_election),
        "tikv-994" => Recipe::repeated(SPLITS, 3, 2_000, commands::commands_on_a_slow_disk),
        "tikv-7002" => {
            Recipe::repeated(SNAPSHOTS, 3, 2_500, |focus, stream| snapshots::interrupted_snapshot(focus, true, stream))
        }
        "tikv-12663" => Recipe::once(SNAPSHOTS, 4_000, merges::merge_behind_a_snapshot).with(|plan| {
            (plan.setup.cluster.stores, plan.setup.workload.clients, plan.setup.workload.rate) = (5, 3, 30);
            plan.knobs.set(knobs::PD_REPLICAS, 5);
        }),
        "tikv-10533" => Recipe::once(SPLITS, 9_000, removed_without_data).with(|plan| {
            plan.setup.cluster.stores = 4;
            plan.knobs.set(knobs::PD_REPLICAS, 4);
            plan.knobs.set(knobs::RAFT_STALE_PEER_TICK, Nanos::millis(300));
        }),
        "tikv-9579" => Recipe::once(SPLITS, 14_000, forgotten_vote)
            .with(|plan| (plan.setup.cluster.stores, plan.setup.cluster.spare) = (2, 1)),
        "tikv-10595" => Recipe::repeated(TWO_VOTERS, 4, 2_500, |focus, stream| {
            elections::unfinished_change(focus, Some(false), stream)
        }),
        "tikv-15296" => Recipe::once(RESTORES, 2_000, |_, _| Some(Action::from(General::Restore {}).into())),
        // The lease is twice as long as the election timeout.
        "tikv-9728" => Recipe::repeated(OLD_ANSWERS, 3, 3_000, elections::old_answers).with(|plan| {
            plan.knobs.set(knobs::RAFT_LEASE, Nanos(20 * plan.knobs.get(knobs::RAFT_TICK).0));
        }),
        _ => unreachable!("`{history}` has no recipe"),
    }
}

/// A store loses its replica, gets another one that never receives data, and loses that one too. A
/// peer that was cut off during both changes asks the first replica for its vote.
///
/// Overtaken splits lead to the same bug, but without the second replica.
fn removed_without_data(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let stores = focus.shuffled_stores(stream);
    let [old, leader, place, other] = &stores[..] else { return None };
    let key = Key::numbered(0);
    let mut steps = one(Action::TransferLeader { key: key.clone(), to: leader.clone() });
    // The new replica gets no snapshot.
    let slow = |node| (Nanos::millis(700), failpoint(node, "snapshot-before-generate", "sleep(6s)"));
    steps.extend([leader, other].map(slow));
    let rest = [leader.clone(), other.clone()];
    steps.push((Nanos::millis(800), partition(std::slice::from_ref(old), &rest, Some(Nanos::secs(7)))));
    let removal = Action::RemovePeer { key, store: place.clone() };
    steps.push((Nanos::millis(stream.range(820..=1_000)), removal.clone()));
    // The placement driver adds another replica there, which is then cut off and removed.
    let created = On::new("peer-created", Nanos::secs(8)).by(place).with("initialized", false);
    let cut = partition(std::slice::from_ref(place), &rest, Some(Nanos::secs(5)));
    let removed = (Nanos::millis(stream.range(50..=200)), removal);
    Some(StepGroup { steps, then: vec![(created, vec![(Nanos::ZERO, cut), removed])] })
}

/// A new replica votes for both older replicas in the same term.
///
/// Late splits lead to the same bug, but then another checker finds it first.
fn forgotten_vote(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let stores = focus.shuffled_stores(stream);
    let [first, other] = &stores[..] else { return None };
    let (newcomer, key) = (Cluster::store(3), Key::numbered(0));
    let mut steps = one(Action::TransferLeader { key: key.clone(), to: first.clone() });
    steps.extend([first, other].map(|node| (Nanos::millis(500), failpoint(node, "snapshot-before-send", "return"))));
    steps.push((Nanos::millis(600), restart(&newcomer, None)));
    let add = Action::AddPeer { key, store: newcomer.clone(), learner: false };
    // The other replica has applied the new membership and is then cut off.
    let apart_ms = stream.range(400..=600);
    let bounce = |node, stream: &mut Stream| {
        let down = Nanos::millis(stream.range(5..=100));
        General::PowerLoss { node, keep: keep(stream), down }.into()
    };
    let apart = vec![
        (Nanos::millis(apart_ms), General::Isolate { node: other.clone(), lasting: None }.into()),
        (Nanos::millis(apart_ms + 50), bounce(first.clone(), stream)),
    ];
    let elected = vec![
        (Nanos::ZERO, General::Heal {}.into()),
        (Nanos::ZERO, General::Isolate { node: first.clone(), lasting: Some(Nanos::secs(7)) }.into()),
        (Nanos::ZERO, bounce(newcomer.clone(), stream)),
    ];
    let on = |fact, node| On::new(fact, Nanos::secs(8)).by(node);
    let then = vec![
        (on("store-started", &newcomer), one(add)),
        (on("peer-created", &newcomer), apart),
        (on("elected", first), elected),
    ];
    Some(StepGroup { steps, then })
}
