//! Tests which failures get a second run, and that an interrupt during the extra runs loses no failure.

use serde_json::Value;

use crate::program::{Script, assert_contains, events};

#[test]
fn only_the_first_run_of_a_known_failure_is_repeated() {
    let outputs = [1, 3].map(|jobs| {
        let script = Script::new("loses@2 loses@3 loses@4 known=lost");
        let output = script.output(&format!("run s --seeds 1..4 --json --out o --jobs {jobs}"), 3);
        assert_eq!(script.run_count(), 5);
        assert_contains(&script.read("o/faults-2.html"), &["a write is lost"]);
        assert_contains(&script.read("o/faults-4.txt"), &["a write is lost"]);
        let json: Value = output.parse().expect("JSON");
        assert_eq!([0, 2].map(|run| &json["known"][run]["page"]), ["o/faults-2.html"; 2]);
        assert!(json["known"][2]["suspects"].is_array());
        output
    });
    assert_eq!(outputs[0], outputs[1]);
}

#[test]
fn a_campaign_does_not_repeat_the_failures_that_its_corpus_drops() {
    let script = Script::new("loses-after-fault");
    let output = script.output("fuzz s --seeds 1..4 --json --jobs 1 --no-shrink", 1);
    assert_eq!(script.read("runs"), "1 1\n1 1\n1 0\n2 1\n3 1\n4 1\n");
    assert!(events(&output, "run").iter().all(|run| run["class"] == "safety"), "{output}");
}

#[test]
fn a_new_failure_that_does_not_repeat_has_no_verdict() {
    for command in ["run", "fuzz"] {
        let script = Script::new("loses passes-in-run-2 known=other");
        assert_contains(&script.output(&format!("{command} s --seeds 1..1 --json"), 3), &["not-repeatable"]);
    }
}

#[test]
fn an_interrupt_in_the_second_run_or_the_control_keeps_the_failure() {
    for (word, is_unconfirmed) in [
        ("sigint-after-verdict-in-run-1", true),
        ("sigint-after-verdict-in-run-2", true),
        ("sigint-in-run-2", true),
        ("sigterm-in-run-2", true),
        ("sigint-in-run-3", false),
    ] {
        let script = Script::new(&format!("loses {word}"));
        let output: Value = serde_json::from_str(&script.output("run s --seed 1 --json --out o", 130)).expect("JSON");
        assert_eq!(output["failures"][0]["unconfirmed"], is_unconfirmed, "{output}");
        assert_contains(&script.output("replay --as-recorded o/faults-1.toml", 0), &["safety violation, as recorded"]);

        let script = Script::new(&format!("loses {word}"));
        let runs = events(&script.output("fuzz s --seeds 1..1 --json", 130), "run");
        assert_eq!(runs[0]["unconfirmed"], is_unconfirmed, "{runs:?}");
        let kept = runs[0]["kept"].as_str().expect("the failure is saved");
        assert_contains(&script.read(&format!("{kept}/verdict.json")), &["a write is lost"]);
    }
}

#[test]
fn an_interrupt_drops_the_explanation_but_not_the_failure() {
    let script = Script::new("loses-after-fault sigint-in-explanation");
    let output = script.output("run s --seed 1 --out o", 130);
    assert_contains(&output, &["a write is lost", "o/faults-1.toml"]);
    assert!(!output.contains("the smallest loss"), "{output}");
}
