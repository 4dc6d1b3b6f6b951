//! Tests how unmet obligations affect a command's output and exit status.

use serde_json::{Value, json};

use crate::program::{Script, assert_contains, report};

const CANNOT: &str = "cannot be checked: the pattern `<b>` (it matches nothing)\n";

#[test]
fn an_unmet_obligation_is_named_and_keeps_the_status() {
    let script = Script::new("lacking");
    let lines = "\nnot checked: the pattern `<b>` (no run drew it)\ntested 1 of 2 things";
    for command in ["run -v", "fuzz -v"] {
        assert_contains(&script.output(&format!("{command} s --seeds 1..3"), 0), &[lines]);
    }
    assert_contains(&script.output("run s --seeds 1..3", 0), &["not tested yet: the pattern `<b>`; try more seeds"]);
    let object: Value = serde_json::from_str(&script.output("run s --seeds 1..3 --json", 0)).expect("JSON");
    let expected = json!([
        { "subject": "the pattern `<b>`", "term": ["words", "the pattern `<b>`"], "state": "unmet", "runs_met": 0, "why": "no run drew it" },
        { "subject": "a role", "term": ["words", "a role"], "state": "met", "runs_met": 3, "why": null },
    ]);
    assert_eq!(object["obligations"], expected);
    let campaign = report(&script.output("fuzz s --seeds 1..3 --json", 0));
    assert_eq!((&campaign["obligations"], &campaign["coverage"]["points_reached"]), (&expected, &json!({})));
}

#[test]
fn an_obligation_that_cannot_be_met_gives_status_3_unless_a_run_fails() {
    for command in ["run -v", "fuzz -v --no-shrink"] {
        let command = format!("{command} s --seeds 1..3 --junit j.xml");
        let script = Script::new("lacking against@2");
        assert_contains(&script.output(&command, 3), &[CANNOT]);
        assert_contains(&script.read("j.xml"), &["errors=\"1\"", "cannot be checked: the pattern `&lt;b&gt;`"]);
        assert_contains(&Script::new("against met@2").output(&command, 0), &["tested 2 of 2 things"]);
        assert_contains(&Script::new("against loses@2").output(&command, 1), &[CANNOT]);
    }
}

#[test]
fn junit_has_an_error_whenever_the_status_is_3() {
    let script = Script::new("unarmed");
    script.output("run s --seeds 1..3 --junit j.xml", 3);
    assert_contains(&script.read("j.xml"), &["errors=\"1\"", "so they prove nothing"]);
}

#[test]
fn the_runs_of_other_shards_meet_an_obligation() {
    let script = Script::new("against met@2");
    script.output("fuzz s --seeds 1..4 --shard 1/2 --corpus even", 0);
    script.output("fuzz s --seeds 1..4 --shard 2/2 --corpus odd", 3);
    assert_contains(&script.output("corpus merge odd --corpus all", 3), &[CANNOT]);
    assert_contains(&script.output("corpus merge even --corpus all", 0), &["tested 2 of 2 things"]);
    script.output("fuzz s --seeds 1..4 --shard 2/2 --corpus even", 0);
}

#[test]
fn the_page_of_a_corpus_lists_the_unmet_obligations_first() {
    let script = Script::new("against");
    script.output("fuzz s --seeds 1..2 --corpus c", 3);
    assert_contains(&script.output("report c", 0), &["1 obligation cannot be met"]);
    let rows = "<td>the pattern `&lt;b&gt;`</td><td>cannot be checked</td><td>it matches nothing</td></tr>\
                <tr><td>a role</td><td>met</td><td>2 runs</td>";
    assert_contains(&script.read("c/index.html"), &[rows]);
}

#[test]
fn replay_shows_only_the_obligations_that_cannot_be_met() {
    let script = Script::new("lacking against@2");
    let [unmet, impossible] = [(1, 0), (2, 3)].map(|(seed, status)| {
        script.write("p.toml", &script.output(&format!("plan s --seed {seed}"), 0));
        script.output("replay p.toml", status)
    });
    assert!(!unmet.contains("checked") && !unmet.contains("obligation"), "{unmet}");
    assert_contains(&impossible, &[CANNOT]);
}
