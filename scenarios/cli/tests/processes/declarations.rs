//! Tests that a search does what the test declares, or fails.

use std::io;

use cluster::{Me, check};
use env::Env;

use crate::{Cluster, Fact, ONCE, SECOND, power_loss, server};

failpoints::sites! {
    /// The failpoints of the node.
    pub mod site in "node" {
        /// Before each save; `return` fails it.
        BEFORE_SAVE: Async = "before-save";
    }
}

/// A node that saves ten times a second. With `hides_error`, it reports the wrong key after a failed save.
fn saver(has_site: bool, hides_error: bool) -> Cluster {
    let node = move |env: Env<Fact>, _: Me| async move {
        loop {
            let has_failed = has_site && failpoints::point!(env.points, site::BEFORE_SAVE).await.is_some();
            if has_failed && !hides_error {
                return io::Result::<()>::Err(io::Error::other("cannot save"));
            }
            env.emit(Fact::Stored { key: has_failed.into() });
            env.sleep(SECOND / 10).await;
        }
    };
    Cluster::new().nodes("node", 1..=1, node).failpoints(site::TABLE).recovers_within(2 * SECOND).invariant(
        "saved",
        || (),
        |(), event| check!(*event.fact? == Fact::Stored { key: 0 }),
    )
}

#[test]
fn the_first_random_plans_turn_a_failpoint_on() {
    saver(true, false).test_command("run --seeds 1..2", 0, "an exit of `node`");
    saver(true, true).test_command("run --seeds 1..2", 1, "saved/violated");
}

#[test]
#[ignore = "slow: it needs 80 runs"]
fn a_default_search_goes_on_and_then_names_a_failpoint_that_no_run_reaches() {
    saver(false, false).test_command("run", 3, "never tested: the failpoint `before-save` of `node`");
    saver(false, false).exempt(["before-save"]).test_command("run", 0, "20 runs");
}

#[test]
fn a_spot_check_fails_if_no_property_checks_anything() {
    let idle = server(None).invariant("idle", || (), |(), _| None).scenario("s", power_loss);
    idle.test_command(ONCE, 3, "`idle`");
}

#[test]
fn the_operation_that_adds_a_spare_counts() {
    let spare = crate::only_joins(crate::joiners().spare("node", "add"), "node-spare");
    spare.test_command("run join-node-spare --seed 1 --json", 0, r#""term":["admin","add"]}"#);
}
