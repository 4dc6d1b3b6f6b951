//! The scenario in which regions change leaders while disks are slow and the network duplicates messages.
//!
//! In three such situations, a bug in raft-rs violates a guarantee of raft. In a fourth, a bug in this store did.
//! `FINDINGS.md` describes these bugs. The network may delay and duplicate any message, so the plans need only delays,
//! pauses and stalled disks.

use super::{
    History, Scenario,
    recipe::{self, Recipe},
};
use crate::{
    plan::{Between, Nanos, knobs},
    situations::{elections, settings::*, splits, stores},
};

pub static LEADER_CHANGE: Scenario = Scenario {
    name: "leader-change",
    doc: "Regions change their leader while disks are slow and the network repeats messages.",
    histories: &[
        History {
            name: "etcd-20418",
            doc: "A leader is paused and replaced. Then copies of old read index requests and answers reach it.",
            check: "one-lease",
            trigger: &["deposed-leader-asked-again"],
        },
        History {
            name: "raft-rs-489",
            doc: "A region loses one of its two voters. The other one campaigns while its disk is slow.",
            check: "no-panic",
            trigger: &["election-delayed"],
        },
        History {
            name: "raft-rs-sole-voter",
            doc: "The only voter of a region loses power right after its election, while a learner follows it.",
            check: "log-matching",
            trigger: &["elected-twice-in-a-term"],
        },
        History {
            name: "raft-rs-unguarded",
            doc: "The events of raft-rs-489 meet a store that has none of its guards against the bugs of raft-rs.",
            check: "no-panic",
            trigger: &["election-delayed"],
        },
        History {
            name: "split-repeats-vote",
            doc: "A split replaces a peer that is writing its vote, and the candidate asks for this vote again.",
            check: "votes-durable",
            trigger: &["vote-asked-again-while-written"],
        },
    ],
    generate: |seed, options| recipe::plan(&LEADER_CHANGE, seed, options, recipe),
};

fn recipe(history: &str) -> Recipe {
    match history {
        "etcd-20418" => Recipe::repeated(OLD_ANSWERS, 3, 3_000, elections::old_answers),
        // A round outlasts its slow disk, so that the region has two voters again when the next one begins.
        "raft-rs-489" | "raft-rs-unguarded" => Recipe::repeated(TWO_VOTERS, 5, 6_000, |focus, stream| {
            elections::unfinished_change(focus, Some(true), stream)
        })
        .with(|plan| plan.knobs.set(knobs::RAFT_TICK, Nanos::millis(20))),
        "raft-rs-sole-voter" => Recipe::once(ONE_VOTER, 4_000, |focus, stream| {
            let mut group = elections::power_loss_in_an_election(focus, stream)?;
            group.steps.splice(0..0, stores::table(focus.plan, false, stream));
            Some(group)
        })
        .with(|plan| (plan.setup.workload.clients, plan.setup.workload.rate) = (12, 300)),
        "split-repeats-vote" => Recipe::repeated(SPLITS, 6, 2_500, splits::splits_on_a_slow_log).with(|plan| {
            plan.setup.workload.keys = 512;
            // About as long as a write to the slow log takes.
            plan.knobs.set(knobs::NET_DELAY, Between::new(Nanos::micros(100), Nanos::millis(20)));
        }),
        _ => unreachable!("`{history}` has no recipe"),
    }
}
