//! Tests the control run that follows a violation: the same plan without its faults.

use serde_json::{Value, json};

use crate::program::{Script, assert_contains, events, report};

const SAME: &str = "the same failure occurs without any fault\n  look at `durable`\n";
const PASSES: &str = "  the run passes without faults\n";
const LOSS: &str = "the smallest loss";

/// The seeds of the runs without steps.
fn calm_runs(script: &Script) -> Vec<String> {
    script.read("runs").lines().filter_map(|line| line.strip_suffix(" 0")).map(str::to_owned).collect()
}

#[test]
fn a_report_begins_with_a_failure_that_needs_no_fault() {
    let script = Script::new("loses");
    let text = script.output("run s --seeds 1..4 --jobs 3 --out o --junit j.xml", 1);
    assert_contains(&text, &[&format!("\n\n{SAME}safety violation with seed 1 (scenario faults)\n")]);
    assert!(!text.contains(LOSS), "{text}");
    assert_eq!(calm_runs(&script), ["1"]);
    assert!(script.read("o/faults-1.txt").starts_with(SAME));
    assert_contains(&script.read("j.xml"), &["without any fault"]);
    assert_eq!(text, script.output("run s --seeds 1..4 --jobs 1 --out o", 1));
    let begins = "<header><p><b>the same failure occurs without any fault";
    assert_contains(&script.read("o/faults-1.html"), &[begins]);
    script.output("report o/faults-1.toml -o again.html", 0);
    assert_contains(&script.read("again.html"), &[begins]);
}

#[test]
fn another_failure_without_faults_is_named() {
    let script = Script::new("loses-after-fault hangs");
    let other =
        "a run without faults fails in another way: live: no <i>answer</i>\n  look at `live`\nsafety violation ";
    assert_contains(&script.output("run s --seed 1 --out o", 1), &[other, LOSS]);
    assert_contains(&script.read("o/faults-1.html"), &["another way: live: no &lt;i&gt;answer"]);
    let object: Value = serde_json::from_str(&script.output("run s --seed 1 --json", 1)).expect("JSON");
    let expected =
        json!({ "result": "fails-otherwise", "fingerprint": "live: no <i>answer</i>", "advice": "look at `live`" });
    assert_eq!(object["failures"][0]["without_faults"], expected);
}

#[test]
fn a_run_without_faults_that_has_no_violation_gets_one_line() {
    for (words, line) in [
        ("loses-after-fault", PASSES),
        ("loses-after-fault unarmed", PASSES),
        ("loses-after-fault void-without-faults", "  a run without faults has no verdict: client: "),
    ] {
        let text = Script::new(words).output("run s --seed 1", 1);
        assert_contains(&text, &["\n\nsafety violation with seed 1 (scenario faults)\n", line, LOSS]);
        assert!(!text.contains("look at"), "{text}");
    }
}

#[test]
fn a_plan_without_faults_is_not_run_again() {
    let script = Script::new("loses no-faults");
    assert_contains(&script.output("run s --seed 1", 1), &[SAME]);
    assert_eq!(calm_runs(&script).len(), 2, "the run and its confirmation");
}

#[test]
fn replay_runs_without_faults_unless_it_bisects() {
    let script = Script::new("loses");
    script.write("p.toml", &script.output("plan s --seed 1", 0));
    assert!(!script.output("replay p.toml --bisect", 1).contains("without"));
    assert!(calm_runs(&script).is_empty());
    let text = script.output("replay p.toml", 1);
    assert!(text.starts_with(&format!("safety violation: p.toml\n  {SAME}")) && !text.contains(LOSS), "{text}");
    assert!(script.output("replay p.toml --seeds 1..2", 1).starts_with(SAME));
}

#[test]
fn a_campaign_runs_the_plan_that_it_keeps_without_faults() {
    let script = Script::new("loses@3 loses@4 loses-after-fault@2");
    let text = script.output("fuzz s --seeds 3..4 --jobs 1 --no-shrink --corpus c -v", 1);
    assert_contains(&text, &[&format!("(seed 3)\n  {SAME}"), &format!("(2 seeds)\n  {SAME}")]);
    assert_eq!(calm_runs(&script), ["3"]);
    assert_contains(&script.output("corpus show durable --corpus c", 0), &[&format!("{SAME}safety violation ")]);
    script.output("report c", 0);
    assert_contains(&script.read("c/index.html"), &["without any fault"]);

    // A lower seed fails after fewer steps, and so replaces the kept plan.
    let lines = script.output("fuzz s --seeds 2..4 --no-shrink --corpus c --json", 1);
    let passes = json!({ "result": "passes", "fingerprint": null, "advice": null });
    assert_eq!(events(&lines, "run")[0]["without_faults"], passes);
    assert_eq!(report(&lines)["failures"][0]["failure"]["without_faults"], passes);
}

#[test]
fn a_weak_regression_test_passes_only_if_its_plan_accepts_that() {
    let script = Script::new("loses@1");
    script.output("run s --seed 1", 1);
    assert!(script.output("shrink target/reenact/faults-1.toml -o kept.toml", 0).contains("accept-weak"));
    script.write("s", "");
    script.output("replay kept.toml --system s", 3);
    // Earlier releases did not write the key.
    let kept = script.read("kept.toml").replace("accept-weak = false\n", "");
    script.write("kept.toml", &kept);
    script.output("replay kept.toml --system s", 3);
    script.write("kept.toml", &kept.replace("\nhash = ", "\naccept-weak = true\nhash = "));
    assert!(script.output("replay kept.toml --system s", 0).contains("too weak"));
    script.write("s", "loses@700");
    script.output("replay kept.toml --system s", 1);
}

#[test]
fn a_plan_without_a_failure_rate_passes_only_if_it_accepts_that() {
    let script = Script::new("loses");
    script.output("run s --seed 1 --out .", 1);
    script.write("s", "");
    assert!(script.output("replay faults-1.toml --system s", 3).contains("accept-weak"));
    script.write("faults-1.toml", &(script.read("faults-1.toml") + "[recorded.test]\naccept-weak = true\n"));
    script.output("replay faults-1.toml --system s", 0);
}
