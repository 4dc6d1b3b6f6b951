//! Tests of the steps that are used to script an incident report: requests, client pauses and expectations.

use harness::{
    Outcome, RunOptions,
    plan::Vocabulary,
    verdict::{Class, Verdict},
};
use scenarios::{Store, plan::Plan, run};

/// Runs a plan in which store-1 leads the only region from step 2 on. The given steps begin with number 3.
fn outcome(lines: &str, steps: &[&str]) -> Outcome {
    let text = format!(
        "reenact = 1\nscenario = 'hand-written'\nseed = '1'\ncluster = {{ stores = 3, release = '8.5.0' }}\n\
         workload = {{ for = '1s' }}\n{lines}\nsteps = [\n\
         {{ at = '10ms', do = 'transfer-leader', key = 'k0000', to = 'store-1' }},\n\
         {{ after = 1, do = 'expect-leader', key = 'k0000', node = 'store-1', deadline = '2s' }},\n{}\n]",
        steps.join(",\n")
    );
    let plan = Plan::parse(&text, &Vocabulary::of::<Store>());
    run::run(&plan.unwrap_or_else(|error| panic!("{}", error.render("plan", &text))), &RunOptions::default())
}

#[track_caller]
fn passes(steps: &[&str]) {
    let verdict = outcome("", steps).verdict;
    assert_eq!(verdict.class, Class::Pass, "{verdict:?}");
}

/// The last step must miss its expectation.
#[track_caller]
fn misses(steps: &[&str], kind: &str) {
    let Verdict { class, fingerprint, detail, .. } = outcome("", steps).verdict;
    assert_eq!((class, fingerprint), (Class::Liveness, format!("expectations-met/missed/{kind}")), "{detail}");
    assert!(detail.contains(&format!("step {}:", steps.len() + 2)), "{detail}");
}

const ISOLATE: &str = "{ at = '500ms', do = 'isolate', node = 'store-1', for = '6s' }";

#[test]
fn a_leader_counts_only_if_it_can_reach_a_majority() {
    passes(&[ISOLATE, "{ after = 3, do = 'expect-leader', key = 'k0000', deadline = '5s' }"]);
    misses(&[ISOLATE, "{ after = 3, do = 'expect-leader', key = 'k0000', deadline = '200ms' }"], "expect-leader");
    let soon = "{ after = 3, do = 'expect-leader', key = 'k0000', deadline = '200ms' }";
    for fault in [
        "'pause', node = 'store-1', for = '6s'",
        "'stop', node = 'store-1'",
        "'filter', action = 'drop', from = 'store-1'",
        "'filter', action = 'hold', key = 'k0000', to = 'store-1'",
    ] {
        misses(&[&format!("{{ at = '500ms', do = {fault} }}"), soon], "expect-leader");
    }
    passes(&["{ at = '500ms', do = 'filter', action = 'drop', from = 'store-1', to = 'store-2' }", soon]);
    misses(&["{ after = 2, do = 'expect-leader', key = 'k0000', node = 'store-2', deadline = '1s' }"], "expect-leader");
}

#[test]
fn a_request_goes_only_to_the_store_that_its_step_names() {
    passes(&[
        "{ after = 2, do = 'write', key = 'a', node = 'store-1', deadline = '1s' }",
        "{ after = 3, do = 'read', key = 'a', node = 'store-2', by = 'replica', deadline = '1s' }",
        "{ after = 4, do = 'read', key = 'a', deadline = '1s' }",
    ]);
    misses(&["{ after = 2, do = 'write', key = 'a', node = 'store-2', deadline = '1s' }"], "write");
    misses(&["{ after = 2, do = 'read', key = 'a', node = 'store-2', deadline = '1s' }"], "read");
}

#[test]
fn a_request_without_a_deadline_may_fail() {
    let outcome = outcome("", &["{ after = 2, do = 'write', key = 'a', node = 'store-2' }"]);
    assert_eq!(outcome.verdict.class, Class::Pass, "{:?}", outcome.verdict);
    assert!(outcome.stats.idle_steps.iter().any(|idle| idle.step == 3), "{:?}", outcome.stats.idle_steps);
}

#[test]
fn an_expected_fact_must_come_in_time() {
    passes(&[ISOLATE, "{ after = 3, on = { fact = 'elected' }, within = '5s', do = 'expect' }"]);
    misses(&[ISOLATE, "{ after = 3, on = { fact = 'elected' }, within = '200ms', do = 'expect' }"], "expect");
}

#[test]
fn a_forbidden_fact_must_not_come_in_time() {
    passes(&["{ after = 2, on = { fact = 'elected' }, within = '2s', do = 'forbid' }"]);
    misses(&[ISOLATE, "{ after = 3, on = { fact = 'elected' }, within = '5s', do = 'forbid' }"], "forbid");
}

#[test]
fn a_missed_expectation_names_the_commands_that_were_refused() {
    let refused = "{ after = 2, do = 'add-peer', key = 'k0000', store = 'store-3' }";
    let expected = "{ after = 3, on = { fact = 'conf-changed' }, within = '1s', do = 'expect' }";
    let detail = outcome("", &[refused, expected]).verdict.detail;
    assert!(detail.contains("step 3 (`add-peer`) did nothing") && detail.contains("store-3"), "{detail}");
}

#[test]
fn the_store_survives_the_conditions_of_tikv_5852() {
    let plan = Plan::parse(include_str!("tikv-5852.toml"), &Vocabulary::of::<Store>()).expect("the plan is valid");
    let verdict = run::run(&plan, &RunOptions::default()).verdict;
    assert_eq!(verdict.class, Class::Pass, "{verdict:?}");
}

#[test]
fn an_expectation_that_never_begins_does_not_pass() {
    let never = "{ on = { fact = 'merge-prepared' }, within = '1s', do = 'note' }";
    for expectation in [
        "{ after = 3, do = 'expect-leader', key = 'k0000', deadline = '1s' }",
        "{ after = 3, on = { fact = 'elected' }, within = '1s', do = 'expect' }",
        "{ after = 3, on = { fact = 'elected' }, within = '1s', do = 'forbid' }",
    ] {
        let verdict = outcome("", &[never, expectation]).verdict;
        assert_eq!((verdict.class, &verdict.check[..]), (Class::Unarmed, "expectations-met"), "{verdict:?}");
    }
}

#[test]
fn a_region_sleeps_while_the_clients_pause() {
    let hibernates = "knobs = { 'raft.hibernate' = true }";
    let sleeps = "{ after = 2, on = { fact = 'region-hibernated', node = 'store-1' }, within = '3s', do = 'expect' }";
    let verdict = outcome(hibernates, &["{ after = 2, do = 'pause-clients', for = '4s' }", sleeps]).verdict;
    assert_eq!(verdict.class, Class::Pass, "{verdict:?}");
    let verdict = outcome(hibernates, &["{ after = 2, do = 'pause-clients', for = '100ms' }", sleeps]).verdict;
    assert_eq!(verdict.fingerprint, "expectations-met/missed/expect", "{verdict:?}");
}

#[test]
fn a_trigger_counts_only_the_facts_of_the_store_that_it_names() {
    let steps = [
        "{ at = '500ms', do = 'transfer-leader', key = 'k0000', to = 'store-2' }",
        "{ after = 3, do = 'expect-leader', key = 'k0000', node = 'store-2', deadline = '1s' }",
    ];
    for (trigger, class) in [
        ("'elected on store-2'", Class::Pass),
        ("{ fact = 'elected', node = 'store-2' }", Class::Pass),
        ("'leader-transfer-started on store-1 then elected on store-2'", Class::Pass),
        ("'elected on store-3'", Class::Unarmed),
        // Replicas hash their content only after the faults.
        ("'content-hashed'", Class::Pass),
        ("'content-hashed on store-2'", Class::Unarmed),
        ("{ fact = 'elected', node = 'store-3' }", Class::Unarmed),
        ("'elected on store-2 then elected on store-1'", Class::Unarmed),
    ] {
        assert_eq!(outcome(&format!("trigger = [{trigger}]"), &steps).verdict.class, class, "{trigger}");
    }
}
