//! Tests steps that match a value in a fact's field: `forbid`, and values that the field can never have.

use std::collections::BTreeSet;

use harness::{
    RunOptions, System,
    plan::{FieldKind, Vocabulary},
    system::Setup as _,
};
use scenarios::{Store, plan::Plan};
use serde_json::Value;

use crate::{QUIET, read, reenact, stdout, write};

const SPLIT: &str = "{ at = '100ms', do = 'split', key = 'k0005' }";
const RECORD: &str = "[recorded]\nclass = 'safety'\n";

/// Returns a plan of the store that forbids a split child with this outcome.
fn forbidding(command: &str, outcome: &str) -> String {
    let forbid = format!("{{ on = {{ fact = 'split-child', outcome = '{outcome}' }}, within = '1s', do = 'forbid' }}");
    format!("{}steps = [{command}, {forbid}]\n", QUIET.replace("\"2s\"", "\"200ms\""))
}

/// Replays a plan, checks the exit status, and returns the standard error.
#[track_caller]
fn replay(plan: &str, options: &[&str], status: i32) -> String {
    let folder = tempfile::tempdir().expect("a temporary directory");
    write(folder.path(), "plan.toml", plan);
    let output = reenact(folder.path(), &[&["replay", "plan.toml"], options].concat());
    stdout(&output, status);
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn a_forbid_passes_as_a_regression_test_only_if_it_holds_and_the_other_steps_had_an_effect() {
    replay(&forbidding(SPLIT, "left-alone"), &["--present"], 0);
    replay(&forbidding(SPLIT, "cre*"), &["--present"], 1);
    let refused = "{ at = '100ms', do = 'add-peer', key = 'k0000', store = 'store-3' }";
    replay(&forbidding(refused, "left-alone"), &[], 3);
}

#[test]
fn an_impossible_value_is_refused_and_a_saved_plan_with_one_opens_but_never_passes() {
    for typo in ["create", "x*"] {
        assert!(replay(&forbidding(SPLIT, typo), &[], 2).contains("created"));
    }
    let warning = replay(&(forbidding(SPLIT, "create") + RECORD), &["--seeds", "7"], 3);
    assert!(warning.starts_with("warning: plan.toml:"), "{warning}");
}

#[test]
fn a_step_of_installed_programs_can_wait_only_for_names_of_its_system() {
    let plan = |on: &str| {
        format!(
            "reenact = 1\nscenario = 'hand-written'\nseed = '1'\nsystem = '''\n\
             [node.db]\ncommand = 'exec sleep 100'\nready = 'true'\n[admin.compact]\ncommand = 'true'\n\
             [run]\ntime = '1s'\n'''\nsteps = [{{ at = '10ms', do = 'admin', name = 'compact' }},\n\
             {{ on = {{ {on} }}, within = '1s', do = 'kill', node = 'db' }}]\n"
        )
    };
    replay(&plan("fact = 'admin-ended', name = 'compact'"), &[], 0);
    for on in ["fact = 'admin-ended', name = 'compakt'", "fact = 'message-sent', to = 'bd'"] {
        replay(&plan(on), &[], 2);
    }
    let awaits = plan("fact = 'admin-ended', name = 'compakt'").replace("do = 'kill', node = 'db'", "do = 'await'");
    assert!(replay(&awaits, &[], 3).starts_with("warning: plan.toml:"));
}

/// The fields of the store's facts that hold free text.
const FREE_TEXT: [&str; 10] =
    ["address", "cause", "command", "detail", "end", "file", "manifest", "path", "start", "what"];

#[test]
fn each_text_field_of_the_store_lists_its_values_unless_it_is_free_text() {
    let plan = Plan::parse(QUIET, &Vocabulary::of::<Store>()).expect("the plan is valid");
    let mut unlisted = BTreeSet::new();
    for fact in Store::facts() {
        let texts = fact.fields.iter().filter(|(_, kind)| *kind == FieldKind::Text).map(|(field, _)| *field);
        unlisted.extend(texts.filter(|field| plan.setup.field_values(fact.name, field).is_none()));
    }
    assert_eq!(unlisted, BTreeSet::from(FREE_TEXT), "add the values to scenarios/store/src/plan/field_values.rs");
}

#[test]
fn a_run_of_the_store_reports_only_listed_values() {
    let steps = format!(
        "steps = [{SPLIT}, {{ at = '400ms', do = 'merge', key = 'k0000', into = 'k0005' }},\n\
         {{ at = '900ms', do = 'wipe', node = 'store-3' }}, {{ at = '1s', do = 'bounce', node = 'store-1' }}]\n"
    );
    let folder = tempfile::tempdir().expect("a temporary directory");
    let plan = Plan::parse(&format!("{QUIET}{steps}"), &Vocabulary::of::<Store>()).expect("the plan is valid");
    let events = Some(folder.path().join("events.jsonl"));
    scenarios::run::run(&plan, &RunOptions { events, ..RunOptions::default() });
    let mut seen = BTreeSet::new();
    for line in read(folder.path(), "events.jsonl").lines().skip(1) {
        let event: Value = line.parse().expect("each line is JSON");
        let Some(fields) = event["body"]["node"].as_object() else { continue };
        let fact = fields["fact"].as_str().expect("a fact has a name");
        for (field, value) in fields {
            let Some(listed) = plan.setup.field_values(fact, field) else { continue };
            assert!(listed.iter().any(|listed| value == listed), "`{fact}` has {field} = {value}");
            seen.insert(format!("{fact} {field} {value}"));
        }
    }
    assert!(seen.len() >= 30, "{seen:?}");
}
