//! Tests the commands `run`, `replay`, `shrink`, `determinism`, `compare`, `check` and `defects`.

use std::{
    os::unix::fs::PermissionsExt,
    process::{Command, Stdio},
};

use harness::{Plan, counter::Counter, plan::Vocabulary};
use rustix::process::Signal;

use crate::program::{
    PROGRAM, assert_contains, children, command, files, folder, kill, output, read, run, text, write,
};

#[test]
fn run_prints_a_line_for_each_scenario_and_details_of_failures() {
    let folder = folder();
    let passed = output(folder.path(), &["run", "crashes", "--seeds", "1..5"], 0);
    assert_contains(&passed, &["1 scenario × 5 seeds\n", "\n5 runs: 5 pass\n"]);
    assert!(!passed.contains("counter-1") && !passed.contains("crash 5"), "{passed}");
    let next = "\nTry next:\n  counter run --defect counter-1 --fail-fast  # switch on a historic bug\n  \
                counter fuzz                                # run random plans until you stop it\n";
    assert_eq!(output(folder.path(), &["run", "--seeds", "1..5"], 0), passed + next);
    let verbose = output(folder.path(), &["run", "--seeds", "1..5", "--verbose"], 0);
    assert_contains(&verbose, &["crashes, events of counter-1: 5 passed\n", "took effect: add 15, crash 5\n"]);
    let failed = output(folder.path(), &["run", "--seeds", "1..5", "--defect", "counter-1"], 1);
    assert_contains(
        &failed,
        &[
            "crashes, events of counter-1: 5 failed\n",
            "safety violation with seed 1 (scenario crashes)\n",
            "  Expected: a crash loses no addition. Instead, at ",
            "5 runs failed the same way.\nReproduce: counter replay target/reenact/crashes-1-counter-1.toml\n",
        ],
    );
}

#[test]
fn a_kept_failure_repeats_and_passes_without_its_defect() {
    let folder = folder();
    let found = output(folder.path(), &["run", "--defect", "counter-1", "--seed", "3", "--out", "kept"], 1);
    let again = output(folder.path(), &["replay", "kept/crashes-3-counter-1.toml"], 1);
    output(folder.path(), &["replay", "--as-recorded", "kept/crashes-3-counter-1.toml"], 0);
    assert!(again.starts_with("safety violation, as recorded: kept/crashes-3-counter-1.toml\n"), "{again}");
    let place = found.lines().find(|line| line.starts_with("  at: ")).expect("a failure has a place");
    assert_contains(&again, &[place]);

    let sound = read(folder.path(), "kept/crashes-3-counter-1.toml").replace("defects = [\"counter-1\"]\n", "");
    write(folder.path(), "sound.toml", &sound);
    let differs = output(folder.path(), &["replay", "--as-recorded", "sound.toml"], 5);
    assert!(
        differs.starts_with("pass, not as recorded: sound.toml\n  class: recorded safety, now pass\n"),
        "{differs}"
    );
    assert_eq!(files(&folder.path().join("kept")).len(), 3, "a plan, its report and its page, and no partial file");
}

#[test]
fn a_plan_can_be_tried_with_other_seeds() {
    let folder = folder();
    let text = output(folder.path(), &["replay", "fails.toml", "--seeds", "1..3"], 1);
    assert!(text.starts_with("safety violation with seed 1 (scenario hand-written)\n"), "{text}");
    assert!(text.ends_with("3 of 3 seeds fail: 1, 2, 3\n"), "{text}");
    let one = output(folder.path(), &["replay", "fails.toml", "--seeds", "2"], 1);
    assert_contains(&one, &["safety violation: fails.toml\n", "seed 2\n"]);

    let text = output(folder.path(), &["replay", "passes.toml", "--seeds", "1..3"], 0);
    assert_eq!(text, "0 of 3 seeds fail\n");
    let refused = output(folder.path(), &["replay", "passes.toml", "--seeds", "1..3", "--log", "info"], 2);
    assert_contains(&refused, &["name one seed"]);
}

#[test]
fn a_shrunk_plan_has_a_comment_and_repeats() {
    let folder = folder();
    let text = output(folder.path(), &["shrink", "fails.toml", "-o", "small.toml"], 0);
    assert_contains(&text, &["2 of 3 steps left after ", "Reproduce: counter replay small.toml\n"]);
    let small = read(folder.path(), "small.toml");
    assert!(small.starts_with("# safety: no-lost-addition\n# property: a crash loses no addition ("), "{small}");
    assert_contains(&small, &["# Timeline since the first step:\n", "do = \"add\"", "do = \"crash\""]);
    assert!(
        output(folder.path(), &["replay", "--as-recorded", "small.toml"], 0)
            .starts_with("safety violation, as recorded: ")
    );

    assert_contains(
        &output(folder.path(), &["shrink", "passes.toml"], 3),
        &["pass: passes.toml\nOnly a plan that fails"],
    );
    assert_contains(&output(folder.path(), &["shrink", "panics.toml"], 3), &["has no verdict", "run-panics"]);
}

#[test]
fn traces_are_equal_for_any_number_of_workers() {
    let folder = folder();
    let with_jobs = |jobs| output(folder.path(), &["determinism", "--seeds", "1..9", "--jobs", jobs], 0);
    let one = with_jobs("1");
    assert!(one.starts_with("9 of 9 plans gave equal traces in two processes, "), "{one}");
    assert_eq!(one, with_jobs("3"), "the line ends with a hash of all traces");
}

#[test]
fn replay_fails_while_the_bug_is_there_and_passes_after_the_fix() {
    let folder = folder();
    output(folder.path(), &["shrink", "fails.toml", "-o", "kept.toml"], 0);
    assert_contains(&output(folder.path(), &["replay", "kept.toml"], 1), &["safety violation, as recorded"]);

    let fixed = read(folder.path(), "kept.toml").replace("test-defects = [\"forgets-to-sync\"]\n", "");
    write(folder.path(), "fixed.toml", &fixed);
    assert_contains(&output(folder.path(), &["replay", "fixed.toml"], 0), &["not as recorded", "seeds fail"]);
    output(folder.path(), &["shrink", "fixed.toml"], 3);
    let unmeasured = fixed.split("[recorded.test]").next().expect("there is a first part");
    write(folder.path(), "weak.toml", unmeasured);
    assert_contains(&output(folder.path(), &["replay", "weak.toml"], 3), &["has no failure rate"]);
    write(folder.path(), "weak.toml", &format!("{unmeasured}[recorded.test]\naccept-weak = true\n"));
    output(folder.path(), &["replay", "weak.toml"], 0);

    let unchecked = format!("without-checks = [\"no-lost-addition\"]\n{}", read(folder.path(), "kept.toml"));
    write(folder.path(), "unchecked.toml", &unchecked);
    assert_contains(&output(folder.path(), &["replay", "unchecked.toml"], 1), &["no-lost-addition"]);
    output(folder.path(), &["replay", "--as-recorded", "passes.toml"], 2);
}

#[test]
fn compare_names_the_costs_that_have_grown() {
    let folder = folder();
    let earlier = |name: &str, filter: &str| {
        let script = format!("#!/bin/sh\nexec {} \"$@\" | {filter}\n", PROGRAM);
        write(folder.path(), name, &script);
        let path = folder.path().join(name);
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).expect("the file is ours");
    };
    let compare = |earlier: &str, options: &[&str], status| {
        output(folder.path(), &[&["compare", earlier, "crashes", "--seeds"], options].concat(), status)
    };
    earlier("same", "cat");
    let text = compare("./same", &["1..20", "--per", "added"], 0);
    assert_contains(&text, &["for each added", "+0.0 %", "20 plans: no cost has grown by more than 5 %"]);
    earlier("faster", r#"sed -u -E 's/("simulated_ns":[0-9]+)[0-9]/\1/'"#);
    let text = compare("./faster", &["1..20", "--per", "added"], 1);
    assert_contains(&text, &["grown", "20 plans: 1 of 1 costs have grown by more than 5 %"]);
    let text = compare("./faster", &["1..20", "--per", "added", "--limit", "2000"], 0);
    assert_contains(&text, &["no cost has grown by more than 2000 %"]);

    let text = compare("./faster", &["1..12", "--per", "added"], 3);
    assert_contains(&text, &["12 plans: too few to tell; at least 13 must pass"]);
    let text = compare("./same", &["1..20"], 3);
    assert_contains(&text, &["no operation of a client succeeds; name a fact", "`--per confirmed`"]);
    let text = compare("./same", &["1..20", "--per", "aded"], 2);
    assert_contains(&text, &["unknown fact `aded`, did you mean `added`?"]);
}

#[test]
fn determinism_finds_a_run_that_depends_on_the_kernel() {
    let folder = folder();
    let text = output(folder.path(), &["determinism", "--seeds", "1..2", "--leak-entropy"], 3);
    assert_contains(
        &text,
        &["differs: scenario = \"crashes\"", "  first differing event: 1\n    < #1 ", "0 of 2 plans"],
    );
}

#[test]
fn a_printed_plan_can_be_replayed() {
    let folder = folder();
    let printed = output(folder.path(), &["plan", "swarm", "--seed", "7"], 0);
    let plan = Plan::<Counter>::parse(&printed, &Vocabulary::of::<Counter>()).expect("a printed plan is valid");
    assert_eq!(plan.to_string(), printed.replace(", optional = true", ""));
    write(folder.path(), "printed.toml", &printed);
    assert!(output(folder.path(), &["replay", "printed.toml"], 0).starts_with("pass: printed.toml\n"));
}

#[test]
fn a_log_filter_is_checked_before_the_run() {
    let folder = folder();
    let text = output(folder.path(), &["replay", "passes.toml", "--log", "node=loud"], 2);
    assert_contains(&text, &["`node=loud` is not a log filter"]);
    output(folder.path(), &["replay", "passes.toml", "--log", "node=debug,info"], 0);
}

#[test]
fn recorded_events_can_be_checked_again() {
    let folder = folder();
    let event = |seq: u64, fact: &str, value: u64| {
        format!(
            "{{\"seq\":{seq},\"time_ns\":5,\"node\":0,\"incarnation\":1,\
             \"body\":{{\"node\":{{\"fact\":\"{fact}\",\"value\":{value}}}}}}}\n"
        )
    };
    let header = "{\"reenact_events\":2,\"nodes\":[\"node\"]}\n";
    let bad = format!("{header}{}{}", event(1, "added", 3), event(2, "restarted", 2));
    write(folder.path(), "bad.jsonl", &bad);
    write(folder.path(), "cut.jsonl", &bad[..bad.len() - 20]);
    write(folder.path(), "empty.jsonl", "");
    write(folder.path(), "other.jsonl", "{\"reenact_events\":99,\"nodes\":[]}\n");
    let check = |args: &[&str], status| output(folder.path(), &[&["check"], args].concat(), status);
    let words = ["bad.jsonl: 2 events", "lost-addition: 2 after a crash, 3 before", "event 2", "at node"];
    assert_contains(&check(&["bad.jsonl"], 1), &words);
    assert_contains(&check(&["bad.jsonl", "--without-check", "no-lost-addition"], 0), &["2 events"]);
    assert_contains(&check(&["cut.jsonl"], 2), &["cut.jsonl: line 3, column"]);
    assert_contains(&check(&["empty.jsonl"], 2), &["empty.jsonl: line 1: the file is empty"]);
    assert_contains(&check(&["other.jsonl"], 2), &["version 99"]);
    assert_contains(&check(&["absent.jsonl"], 2), &["cannot read the events absent.jsonl"]);
}

#[test]
fn random_plans_find_a_defect_again() {
    let folder = folder();
    let text = output(folder.path(), &["defects", "--seconds", "60", "--out", "found.json"], 0);
    assert_contains(&text, &["counter-1", "3/3", "no-lost-addition", "1 of 1 defects found"]);
    let again = output(folder.path(), &["defects", "--compare", "found.json", "--within", "100000"], 0);
    assert_contains(&again, &["counter-1: no-lost-addition found it at seed ", "1 of 1 defects found again"]);
}

#[test]
fn a_lost_worker_affects_only_one_run() {
    let folder = folder();
    let args = ["replay", "aborts.toml", "panics.toml", "hangs.toml", "--run-timeout", "1s", "--jobs", "2"];
    let replayed = run(folder.path(), &args);
    assert!(replayed.stderr.is_empty(), "the standard error of workers belongs to the report: {replayed:?}");
    assert_contains(
        &text(&replayed, 3),
        &[
            "harness: aborts.toml",
            "the worker process died: signal: 6",
            "harness: panics.toml",
            "the run panicked outside of any process: injected: the worker panics",
            "standard error of the worker:",
            "harness: hangs.toml",
            "the run did not end within 1s",
        ],
    );
    output(folder.path(), &["replay", "aborts.toml", "--bisect"], 125);
}

#[test]
fn a_worker_ends_with_its_parent() {
    let folder = folder();
    let mut parent =
        command(folder.path(), &["replay", "hangs.toml", "--jobs", "1"]).spawn().expect("the program starts");
    let worker = wait_for(|| children(parent.id()).first().copied());
    expect_end_with_parent(&mut parent, worker);
}

#[test]
fn the_worker_of_another_build_ends_with_its_parent() {
    let folder = folder();
    // Unlike a real worker, this one never looks at its parent.
    let earlier = folder.path().join("earlier");
    std::fs::write(&earlier, "#!/bin/sh\necho $$ >pid\nexec sleep 100\n").expect("the directory is writable");
    std::fs::set_permissions(&earlier, std::os::unix::fs::PermissionsExt::from_mode(0o755)).expect("the file exists");
    let mut parent = command(folder.path(), &["compare", "./earlier", "crashes", "--jobs", "1"])
        .spawn()
        .expect("the program starts");
    let worker = wait_for(|| std::fs::read_to_string(folder.path().join("pid")).ok()?.trim().parse().ok());
    expect_end_with_parent(&mut parent, worker);
}

/// Kills the parent, and waits until the worker has exited, too.
fn expect_end_with_parent(parent: &mut std::process::Child, worker: i32) {
    parent.kill().expect("the program still runs");
    parent.wait().expect("the program was started");
    wait_for(|| {
        let state = std::fs::read_to_string(format!("/proc/{worker}/stat")).ok();
        // A dead process may still wait for its new parent.
        state.is_none_or(|state| state.contains(") Z ")).then_some(())
    });
}

/// Asks until there is an answer, for at most a minute.
fn wait_for<T>(mut ask: impl FnMut() -> Option<T>) -> T {
    for _ in 0..600 {
        if let Some(answer) = ask() {
            return answer;
        }
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    panic!("no answer within a minute");
}

#[test]
fn an_interrupted_run_keeps_and_reports_its_failures() {
    let folder = folder();
    let args = ["run", "--defect", "counter-1", "--seeds", "1..1000000", "--out", "kept", "--junit", "runs.xml"];
    let run = command(folder.path(), &args).stderr(Stdio::null()).spawn().expect("the program starts");
    wait_for(|| (!files(&folder.path().join("kept")).is_empty()).then_some(()));
    // `timeout` sends a signal to the process and another one to its group.
    for _ in 0..2 {
        kill(run.id().cast_signed(), Signal::INT);
    }
    let text = text(&run.wait_with_output().expect("the program was started"), 130);
    assert_contains(&text, &["events of counter-1", "Reproduce: counter replay kept/"]);
    assert_contains(&read(folder.path(), "runs.xml"), &["<failure "]);
}

#[test]
fn a_failure_that_cannot_be_kept_is_printed_with_its_plan() {
    let folder = folder();
    // A limit of the file size gives the same error as a full disk.
    let limited = format!("trap '' XFSZ; ulimit -f 0; exec {PROGRAM} run --defect counter-1 --seeds 1..2 --out kept");
    let run = Command::new("sh").args(["-c", &limited]).current_dir(folder.path()).output().expect("there is a shell");
    assert_contains(&String::from_utf8_lossy(&run.stderr), &["cannot write kept/"]);
    let text = String::from_utf8_lossy(&run.stdout);
    assert_contains(&text, &["2 runs: 2 safety", "This failure could not be saved."]);
    let plan = &text
        [text.find("reenact = 1").expect("the plan follows")..text.find("\n scenario ").expect("the totals follow")];
    Plan::<Counter>::parse(plan, &Vocabulary::of::<Counter>()).expect("the plan can be copied");
    assert_eq!(run.status.code(), Some(2));
}

#[test]
fn github_shows_annotations_and_a_summary() {
    let folder = folder();
    let args = ["run", "--defect", "counter-1", "--seeds", "1..2", "--junit", "runs.xml"];
    let run = command(folder.path(), &args)
        .env("GITHUB_ACTIONS", "true")
        .env("GITHUB_STEP_SUMMARY", folder.path().join("summary.md"))
        .output()
        .expect("the program starts");
    assert!(!String::from_utf8_lossy(&run.stdout).contains("::error"), "another program may read standard output");
    assert_contains(&String::from_utf8_lossy(&run.stderr), &["::error title=crashes seed 1"]);
    assert_contains(
        &read(folder.path(), "runs.xml"),
        &["<testsuite name=\"crashes\" tests=\"2\" skipped=\"0\" errors=\"0\" failures=\"2\""],
    );
    assert_contains(&read(folder.path(), "summary.md"), &["### safety: crashes, seed 1", "Reproduce: counter replay "]);
}

#[test]
fn a_violation_outranks_a_run_without_a_verdict() {
    let folder = folder();
    output(folder.path(), &["replay", "aborts.toml", "fails.toml"], 1);
    output(folder.path(), &["replay", "aborts.toml", "passes.toml"], 3);
    let campaign = ["fuzz", "--plan", "aborts.toml", "--plan", "fails.toml", "--seeds", "1..2", "--no-shrink"];
    assert_contains(&output(folder.path(), &campaign, 1), &["2 runs: 1 safety failure, 1 without a verdict"]);
}

#[test]
fn a_search_ends_with_its_totals_and_one_line_per_failure() {
    for (command, last) in [
        ("run --out o", "(2 runs): scripted shrink o/faults-2.toml"),
        ("fuzz --no-shrink --corpus c", "(new, 2 seeds): scripted replay c/failures/"),
    ] {
        let command = format!("{command} s --seeds 1..3");
        let text = crate::program::Script::new("loses@2 loses@3").output(&command, 1);
        let (_, end) = text.split_once("3 runs: 1 pass, 2 safety failures").expect(&text);
        assert_contains(
            end.lines().find(|line| line.contains("FAIL")).expect(&text),
            &["  FAIL durable: a write is lost ", last],
        );
        assert_eq!(crate::program::Script::new("met").output(&command, 0).lines().count(), 2);
    }
}
