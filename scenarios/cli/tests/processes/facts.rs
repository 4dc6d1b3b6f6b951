//! Tests that a fact reaches the invariants, or that the test does not pass.

use std::thread;

use cluster::{Script, check};
use tracing::Level;

use crate::{ONCE, SECOND};

env::facts! {
    /// A read was served.
    Served "read served" { index: Number } { is_stale: bool, note: Option<String> }
    /// The node runs.
    Ticked "ticked" {} {}
}

/// A node that calls `report` twice a second.
fn cluster(report: fn(u64)) -> cluster::Cluster<Fact, processes::Processes> {
    let node = move |_| {
        for index in 1..u64::MAX {
            tracing::debug!("ticked");
            report(index);
            thread::sleep(SECOND / 2);
        }
    };
    cluster::Cluster::new()
        .processes("db", 1..=1, node)
        .invariant("fresh", || (), |(), event| check!(!matches!(event.fact?, Fact::Served { is_stale: true, .. })))
        .recovers_within(2 * SECOND)
        .scenario("s", |plan: &mut Script| _ = plan.wait(SECOND).pause("db-1", SECOND))
}

#[test]
fn only_an_option_may_be_missing() {
    cluster(|index| tracing::info!(index, is_stale = false, "read served")).test_command(ONCE, 0, "1 pass");
    cluster(|index| tracing::info!(index, stale = true, "read served")).test_command(ONCE, 3, "field `is_stale`");
    cluster(|position| tracing::debug!(position, is_stale = true, "read served")).test_command(
        ONCE,
        3,
        "field `index`",
    );
}

#[test]
fn a_guard_hides_no_fact() {
    let guarded = |index| {
        if tracing::enabled!(Level::DEBUG) {
            tracing::debug!(index, is_stale = true, "read served");
        }
    };
    cluster(guarded).test_command(ONCE, 1, "fresh/violated");
}

#[test]
fn a_search_owes_a_fact_whose_message_was_changed() {
    let search = "run s --seeds 1..20";
    cluster(|index| tracing::info!(index, "compacted")).test_command(search, 0, "not checked: the fact `read served`");
    let reworded = |index| tracing::info!(index, is_stale = true, "served a read");
    cluster(reworded).test_command(search, 3, "a node logs `served a read` instead");
}

#[test]
fn the_events_of_a_client_are_facts() {
    let user = |_, _| async {
        tracing::info!(index = 1, is_stale = true, "read served");
        std::future::pending::<()>().await;
    };
    cluster(|_| ()).clients("user", 1, user).test_command(ONCE, 1, "fresh/violated");
}

#[test]
fn a_line_of_code_may_log_facts_and_other_messages() {
    let report = |index| tracing::debug!("{}", if index == 1 { "read refused" } else { "read served" });
    cluster(report).test_command(ONCE, 3, "field `index`");
}
