//! Tests what happens when a run's setup or a recording run fails.

use crate::program::{Script, assert_contains, report, seeds};

const NOT_TRIED: &str = "the other seeds were not tried\n";

#[test]
fn a_failed_setup_of_the_first_run_ends_the_command() {
    for command in ["run", "fuzz"] {
        let [one, several] = [1, 4].map(|jobs| {
            let script = Script::new("bad-setup@1 loses@2");
            let text = script.output(&format!("{command} s --seeds 1..100000 --jobs {jobs}"), 3);
            assert!(script.read("runs").lines().count() < 100_000);
            text
        });
        assert_contains(&one, &["the server does not start", NOT_TRIED]);
        assert_eq!(one, several);
    }
    assert!(!Script::new("bad-setup").output("run s --seed 1", 3).contains(NOT_TRIED));
    assert_eq!(report(&Script::new("bad-setup").output("fuzz s --json", 3))["setup_failed"], true);
}

#[test]
fn all_seeds_run_once_a_run_has_got_past_the_setup() {
    for words in ["bad-setup@2", "bad-client@1 bad-setup@2"] {
        let text = Script::new(words).output("run s --seeds 1..6 --jobs 3", 3);
        assert!(text.contains("\n6 runs: ") && !text.contains(NOT_TRIED), "{text}");
        assert_eq!(seeds(&Script::new(words).output("fuzz s --seeds 1..6 --jobs 1 --json", 3)), [1, 2, 3, 4, 5, 6]);
    }
    let resumed = Script::new("bad-setup@2");
    resumed.output("fuzz s --seeds 1..1", 0);
    assert_eq!(seeds(&resumed.output("fuzz s --seeds 1..4 --json", 3)), [2, 3, 4]);
}

#[test]
fn a_seed_whose_survey_fails_has_no_plan() {
    let script = Script::new("bad-survey@2");
    assert_contains(&script.output("plan s --seed 1", 0), &["steps"]);
    for command in ["plan s --seed 2", "determinism s --seeds 1..2", "compare s s --seeds 1..2"] {
        let text = script.output(command, 3);
        assert!(text.starts_with("error: ") && text.ends_with("the survey ran out of time\n"), "{text}");
    }
}

#[test]
fn a_failed_survey_runs_in_the_place_of_the_plan() {
    let script = Script::new("bad-survey@2 bad-setup@1000");
    assert_contains(&script.output("run s --seeds 1..3 --out o", 3), &["\n3 runs: ", "the server does not start"]);
    assert_contains(&script.output("replay --as-recorded o/faults-1000.toml", 0), &["as recorded"]);

    let script = Script::new("bad-survey@2");
    assert_contains(&script.output("run s --seeds 1..3", 3), &["survey: the survey ran out of time"]);
    let lines = script.output("fuzz s --seeds 1..3 --json", 3);
    assert_eq!(seeds(&lines), [1, 2, 3]);
    assert_eq!(report(&lines)["failures"][0]["failure"]["check"], "survey");
}
