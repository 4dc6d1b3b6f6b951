//! Checks what `replay` does with plans that were saved on an older simulated kernel.

use serde_json::Value;

use crate::{read, reenact, released::files_of, stdout, write};

/// A plan that fails with about half of all seeds. Its own seed fails only on the kernel that it names.
const PLAN: &str = "older-kernel.toml";
const REASON: &str = "`kernel = 3` is ignored";

#[test]
fn an_older_plan_that_passes_is_tried_with_other_seeds() {
    let files = files_of("124f965a");
    for options in [&[][..], &["--present"]] {
        let text = stdout(&reenact(files.path(), &[&["replay", PLAN], options].concat()), 1);
        assert!(text.contains(REASON), "{text}");
        let saved = text.split_whitespace().find(|word| word.starts_with("target/") && word.ends_with(".toml"));
        let saved = saved.unwrap_or_else(|| panic!("{text}"));
        assert!(!read(files.path(), saved).contains("\nkernel = "));
        assert!(stdout(&reenact(files.path(), &["replay", "--as-recorded", saved]), 0).contains(", as recorded"));
    }
}

#[test]
fn an_older_plan_that_passes_with_all_seeds_proves_nothing_without_a_rate() {
    let files = files_of("124f965a");
    let fixed = read(files.path(), PLAN).replace("echo BROKEN", "echo fine");
    let of_old_release = fixed.replace("kernel = 3\n", "").replace("build = \"0.8.0", "build = \"0.5.0");
    for (plan, reason) in [(fixed, REASON), (of_old_release, "Reenact 0.5.0 saved the plan")] {
        write(files.path(), "plan.toml", &plan);
        let text = stdout(&reenact(files.path(), &["replay", "plan.toml"]), 3);
        assert!(text.contains(reason) && text.contains("0 of 11 seeds fail"), "{text}");
    }
}

#[test]
fn a_migrated_plan_keeps_its_failure_rate() {
    let files = files_of("124f965a");
    let saved = read(files.path(), PLAN);
    let system = saved.split("'''").nth(1).expect("the plan has a system");
    write(files.path(), "fixed.toml", &system.replace("echo BROKEN", "echo fine"));
    let text = stdout(&reenact(files.path(), &["replay", PLAN, "--system", "fixed.toml"]), 0);
    assert!(text.contains(REASON) && text.contains("0 of 211 seeds fail"), "{text}");
}

#[test]
#[ignore = "slow: it needs redis"]
fn the_saved_plans_of_each_release_show_their_failures() {
    for (release, directory, file, fingerprint) in [
        ("605ba12", ".", "faults-2.toml", "programs-go-on/ended/"),
        ("57989555", "jobs", "lost-delivery.toml", "survives/changed/data: job"),
        ("bd0db542", "redis", "faults-7.toml", "acknowledged/lost-write"),
        ("31da16b9", "redis", "faults-7.toml", "acknowledged/lost-write"),
    ] {
        let files = files_of(release);
        let output = reenact(&files.path().join(directory), &["replay", file, "--present", "--json"]);
        let json: Value = stdout(&output, 1).parse().expect("the output is JSON");
        let runs = json["plans"][0]["runs"].as_array().expect("a list");
        let has_failure = |run: &Value| run["fingerprint"].as_str().is_some_and(|found| found.starts_with(fingerprint));
        assert!(runs.iter().any(has_failure), "{release}: {runs:?}");
    }
}
