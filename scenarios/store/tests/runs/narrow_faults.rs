//! Tests that each narrow fault (a message filter, a suspended task or a corrupt file) has its intended effect and no
//! other.

use harness::{RunOptions, plan::Vocabulary, verdict::Class};
use scenarios::{Store, plan::Plan, run};

/// Runs steps in a cluster in which store-1 leads two regions. Returns whether the run reaches the trigger.
fn reaches(knobs: &str, steps: &str, trigger: &str) -> bool {
    let text = format!(
        r#"reenact = 1
scenario = "hand-written"
seed = "1"
cluster = {{ stores = 3, release = "8.5.0", regions = 2 }}
workload = {{ keys = 16, clients = 8, rate = 100, for = "4s" }}
knobs = {{ "raft.log-gc-entries" = 1000000, {knobs} }}
trigger = ["{trigger}"]
steps = [
  {{ at = "0s", do = "transfer-leader", key = "k0000", to = "store-1" }},
  {{ at = "0s", do = "transfer-leader", key = "k0015", to = "store-1" }},
  {steps}
]
"#
    );
    let plan = Plan::parse(&text.replace(",  }", " }"), &Vocabulary::of::<Store>());
    let plan = plan.unwrap_or_else(|error| panic!("{}", error.render("plan", &text)));
    let verdict = run::run(&plan, &RunOptions::default()).verdict;
    assert!(matches!(verdict.class, Class::Pass | Class::Unarmed), "{steps}: {verdict:?}");
    verdict.class == Class::Pass
}

/// Steps with which store-3 needs a snapshot of the first region, if this filter keeps its entries away.
fn lagging(filter: &str) -> String {
    format!(
        r#"{{ at = "500ms", do = "filter", to = "store-3", {filter} }},
        {{ at = "1500ms", do = "compact-log", node = "store-1", key = "k0000" }}, {{ at = "1800ms", do = "lift" }},"#
    )
}

#[test]
fn a_filter_takes_only_its_kind_and_region() {
    for (filter, needs_snapshot) in [
        (r#"action = "drop", message = "append", key = "k0000""#, true),
        (r#"action = "drop", message = "append", key = "k0015""#, false),
        (r#"action = "drop", message = "read-index-response", key = "k0000""#, false),
        (r#"action = "duplicate", message = "append", key = "k0000""#, false),
        (r#"action = "delay", message = "append", key = "k0000", delay = "5ms", count = 3"#, false),
    ] {
        assert_eq!(reaches("", &lagging(filter), "snapshot-wanted"), needs_snapshot, "{filter}");
    }
}

#[test]
fn held_messages_arrive_when_the_filter_is_lifted() {
    let steps = |action| {
        format!(
            r#"{{ at = "500ms", do = "filter", action = "{action}", message = "timeout-now", to = "store-3" }},
            {{ at = "600ms", do = "transfer-leader", key = "k0000", to = "store-3" }},
            {{ at = "800ms", do = "lift", node = "store-3" }},
            {{ after = 5, on = {{ fact = "elected", node = "store-3" }}, within = "100ms", do = "split", key = "k0003" }},"#
        )
    };
    assert!(reaches("", &steps("hold"), "split-applied"));
    assert!(!reaches("", &steps("drop"), "split-applied"));
}

#[test]
fn a_held_task_fills_its_queue() {
    for (knob, task) in [("apply", "apply"), ("log", "log-writer"), ("mailbox", "raft-loop"), ("requests", "reader")] {
        let limit = format!(r#""client.timeout" = "100ms", "queue.{knob}" = 12"#);
        let hold = |lasting| {
            format!(r#"{{ at = "1s", do = "hold-task", node = "store-1", task = "{task}", for = "{lasting}" }}"#)
        };
        assert!(reaches(&limit, &hold("2s"), "queue-full"), "{task}");
        assert!(!reaches(&limit, &hold("10ms"), "queue-full"), "{task}");
    }
}

#[test]
fn a_store_notices_damage_to_each_kind_of_file() {
    let blobs = r#""engine.blob-threshold" = "256B", "engine.memtable" = "16KiB""#;
    for path in ["raft*.log", "engine/*.log", "*MANIFEST*", "*CURRENT*"] {
        let steps = format!(
            r#"{{ at = "2s", do = "damage-file", node = "store-2", path = "{path}", for = "500ms" }},
            {{ at = "2s", do = "restart", node = "store-2" }}"#
        );
        let knobs = if path == "engine/*.log" { "" } else { blobs };
        let splits = (1..=4).map(|at| format!(r#"{{ at = "{at}00ms", do = "split", key = "k000{at}" }}, "#));
        assert!(reaches(knobs, &(splits.collect::<String>() + &steps), "store-failed"), "{path}");
    }
    let transit = lagging(r#"action = "drop", message = "append""#) + r#"{ at = "1s", do = "damage-snapshot" }"#;
    assert!(reaches("", &transit, "snapshot-receive-failed then snapshot-applied"));
}

#[test]
fn triggers_count_from_the_first_step_and_in_their_order() {
    let pause = r#"{ at = "1s", do = "pause", node = "store-1", for = "10ms" }"#;
    assert!(!reaches("", pause, "snapshot-applied"), "only the start of the cluster has snapshots");
    let steps = format!(
        r#"{pause}, {{ at = "2s", do = "split", key = "k0003" }}, {{ at = "3s", do = "merge", key = "k0000" }}"#
    );
    assert!(reaches("", &steps, "split-applied then merge-committed"));
    assert!(!reaches("", &steps, "merge-committed then split-applied"));
}

#[test]
fn a_narrow_fault_that_meets_nothing_leaves_the_run_unarmed() {
    for (step, effective) in [
        (r#"do = "filter", action = "drop", for = "1s", count = 0"#, "count = 1"),
        (r#"do = "hang-disk", node = "store-1", for = "0s""#, r#"for = "1s""#),
        (r#"do = "hold-task", node = "store-1", for = "1s", task = "merge-entries""#, r#"task = "apply""#),
    ] {
        let (same, _) = step.rsplit_once(", ").expect("the step has several keys");
        assert!(!reaches("", &format!(r#"{{ at = "1s", {step} }}"#), "proposed"), "{step}");
        assert!(reaches("", &format!(r#"{{ at = "1s", {same}, {effective} }}"#), "proposed"), "{effective}");
    }
}

#[test]
fn a_leader_that_only_sends_heartbeats_may_block_its_region() {
    let filter = r#"{ at = "1s", do = "filter", action = "drop", message = "append", from = "store-1", for = "100s" }"#;
    assert!(reaches(r#""raft.tick" = "200ms""#, filter, "proposed"));
}
