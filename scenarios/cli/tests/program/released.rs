//! Checks that files from earlier versions stay readable. `tests/released/README.md` says what wrote them.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use harness::plan::Vocabulary;
use scenarios::{Store, plan::Plan};

use crate::{read, reenact, stdout, write};

/// A copy of the files that this commit wrote, because commands may change them.
pub fn files_of(commit: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let files = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(commit).join(".");
    let copied = Command::new("cp").arg("-r").arg(files).arg(folder.path()).status();
    assert!(copied.expect("the command `cp`").success());
    folder
}

/// The hints of a command, after a check of its exit status.
fn hints(folder: &Path, args: &[&str], status: i32) -> String {
    let output = reenact(folder, args);
    stdout(&output, status);
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn plans_stay_readable() {
    let (folder, vocabulary) = (files_of("18c80a2"), Vocabulary::of::<Store>());
    let plans = std::fs::read_dir(folder.path().join("plans")).expect("the folder exists");
    let mut recorded = vec!["replay".to_owned(), "--as-recorded".to_owned()];
    for plan in plans.map(|entry| entry.expect("the folder can be read").path()) {
        let (name, text) = (plan.display().to_string(), std::fs::read_to_string(&plan).expect("the file exists"));
        let plan = Plan::parse(&text, &vocabulary).unwrap_or_else(|error| panic!("{}", error.render(&name, &text)));
        assert_eq!(Plan::parse(&plan.to_string(), &vocabulary), Ok(plan.clone()), "{name}");
        recorded.extend(plan.recorded.map(|_| name));
    }
    assert_eq!(recorded.len(), 4);
    let args: Vec<&str> = recorded.iter().map(String::as_str).collect();
    assert_eq!(stdout(&reenact(folder.path(), &args), 0).matches("safety violation, as recorded").count(), 2);
}

#[test]
fn plans_with_old_names_run_and_give_hints() {
    let folder = files_of("53a68fa");
    let hint = hints(folder.path(), &["replay", "compaction-drops-a-key.toml"], 1);
    assert_eq!(hint, "hint: compaction-drops-a-key.toml:5:1: the key `plant` is now called `test-defects`\n");
    let hint = hints(folder.path(), &["replay", "deletion-collected-before-what-it-deletes.toml"], 0);
    assert!(hint.ends_with(":12:21: the step `bury-store` is now called `tombstone-store`\n"), "{hint}");

    let waits = "reenact = 1\nscenario = \"hand-written\"\nseed = \"1\"\ntrigger = [\"mail-left-behind\"]\n\
                 cluster = { stores = 1, release = \"8.5.0\" }\n\
                 steps = [{ on = { fact = \"mail-left-behind\", count = 1 }, within = \"1s\", do = \"heal\" }]\n";
    let plan = Plan::parse(waits, &Vocabulary::of::<Store>()).expect("the old name of a fact is valid");
    assert_eq!(plan.trigger, ["messages-left-behind"]);
    assert!(plan.to_string().contains("on = { fact = \"messages-left-behind\", count = 1 }"), "{plan}");
}

#[test]
fn events_keep_their_verdicts() {
    let old = files_of("53a68fa");
    for (file, fingerprint) in [
        ("violates-durable-applying-has-files.jsonl", Some("durable-applying-has-files/")),
        ("violates-one-lease.jsonl", Some("one-lease/")),
        ("passes-durable-applying-has-files.jsonl", None),
        ("passes-linearizable.jsonl", None),
    ] {
        let checked = reenact(old.path(), &["check", file]);
        let text = stdout(&checked, i32::from(fingerprint.is_some()));
        let is_reported = |fingerprint| text.contains(&format!("  fingerprint: {fingerprint}"));
        assert!(fingerprint.is_none_or(is_reported), "{text}");
        let hint = String::from_utf8_lossy(&checked.stderr).into_owned();
        assert!(hint.starts_with(&format!("hint: {file} has version 1 of the format")), "{hint}");
    }
    let text = stdout(&reenact(files_of("18c80a2").path(), &["check", "events.jsonl"]), 0);
    assert!(text.starts_with("events.jsonl: 150 events; "), "{text}");
    let skipped = text.lines().find(|line| line.starts_with("  not checked: ")).expect(&text);
    assert!(skipped.contains("work-ends-in-time") && !skipped.contains("counters-never-fall"), "{text}");
    assert!(text.contains("checked in part, without the plan: counters-never-fall"), "{text}");
}

#[test]
fn a_campaign_continues_in_an_old_corpus() {
    let folder = files_of("18c80a2");
    let run = |args: &[&str], status| stdout(&reenact(folder.path(), args), status);
    let name = "cache-epoch-current_epoch-passed-by_applied-snapshot-61ca6a13";
    assert!(run(&["corpus", "list", "--corpus", "corpus"], 0).contains(name));
    assert!(run(&["corpus", "show", name, "--corpus", "corpus"], 0).contains("region 18 has version 4"));
    run(&["report", "corpus"], 0);
    let campaign =
        ["fuzz", "--new-build", "--defect", "tikv-17405", "--seeds", "1..1", "--no-shrink", "--corpus", "corpus"];
    let text = run(&campaign, 1);
    assert!(text.contains("1 of 1 saved failures still exist"), "{text}");
}

#[test]
fn results_of_defects_stay_readable() {
    // No search is as fast as that, so the command reads the file and runs nothing.
    stdout(&reenact(files_of("53a68fa").path(), &["defects", "--compare", "zoo.json", "--within", "0"]), 4);
}

#[test]
fn plans_and_states_of_installed_programs_stay_readable() {
    let folder = files_of("605ba12");
    let run = |args: &[&str], status| stdout(&reenact(folder.path(), args), status);
    assert!(run(&["list", "steps", "faults-2.toml", "--json"], 0).contains("\"power-loss\""));
    assert!(run(&["plan", "redis.toml", "--seed", "1"], 0).contains("do = \"power-loss\""));
    assert!(run(&["open", "faults-2.state", "--only-files", "--out", "disk"], 0).contains("The files of `primary`"));
    assert!(folder.path().join("disk/appendonlydir").is_dir());
    // The plan runs with a program that every machine has.
    let plan = read(folder.path(), "plan-1.toml");
    let (start, rest) = plan.split_once("command = ").expect("the plan has a program");
    let (_, end) = rest.split_once("[run]").expect("the plan has limits");
    write(folder.path(), "sleeps.toml", &format!("{start}command = 'sleep infinity'\n[run]{end}"));
    // Without knobs, it counts as hand-written, and some of its steps find the machine down.
    assert!(run(&["replay", "sleeps.toml"], 3).contains("step 2 (`power-loss`) did nothing"));
}

#[test]
fn a_corpus_of_installed_programs_keeps_its_failures_in_a_merge() {
    let folder = files_of("605ba12");
    let run = |args: &[&str]| stdout(&reenact(folder.path(), args), 0);
    let merged = stdout(&reenact(folder.path(), &["corpus", "merge", "corpus-redis", "--corpus", "all"]), 1);
    assert!(merged.starts_with("corpus-redis: 2 failures, 2 of them new; 3 seeds added\n"), "{merged}");
    for corpus in ["corpus-redis", "all"] {
        let list = run(&["corpus", "list", "--corpus", corpus]);
        assert!(list.contains("programs-go-on") && !list.contains("note:"), "{list}");
        assert!(run(&["corpus", "show", "programs", "--corpus", corpus]).contains("Reproduce: cargo reenact replay "));
        assert!(run(&["report", corpus]).starts_with("2 new, "));
        assert!(read(folder.path(), &format!("{corpus}/index.html")).contains("Expected: "));
    }
}

#[test]
fn system_files_with_operations_and_workloads_stay_readable() {
    let folder = files_of("d6043f4");
    let files = std::fs::read_dir(folder.path().join("init")).expect("the folder exists").flatten();
    let files: Vec<String> = files.map(|file| format!("init/{}", file.file_name().display())).collect();
    assert_eq!(files.len(), 17);
    for file in files.iter().map(String::as_str).chain(["redis/plan-3.toml"]) {
        assert!(stdout(&reenact(folder.path(), &["list", "steps", file]), 0).contains("slow-link"), "{file}");
    }
}

#[test]
fn a_corpus_keeps_its_crash_points_obligations_and_plans_with_holds() {
    let folder = files_of("377f2845");
    let run = |args: &[&str], status| stdout(&reenact(folder.path(), args), status);
    let merged = run(&["corpus", "merge", "redis/corpus", "--corpus", "all"], 1);
    for line in ["11 failures, 11 of them new; 12 seeds added", "at 3 of 63 crash points", "tested 29 of 46 things"] {
        assert!(merged.contains(line), "{merged}");
    }
    assert_eq!(run(&["corpus", "list", "--corpus", "all"], 0).matches(" new ").count(), 11);
    assert!(run(&["report", "all"], 0).starts_with("2 new, "));
    let files = std::fs::read_dir(folder.path().join("init")).expect("the folder exists").flatten();
    let files: Vec<String> = files.map(|file| format!("init/{}", file.file_name().display())).collect();
    assert_eq!(files.len(), 18);
    let with_holds = "all/failures/acknowledged_lost-write-48ef26ad-cab43216/original.toml";
    for file in files.iter().map(String::as_str).chain([with_holds]) {
        assert!(run(&["list", "steps", file], 0).contains("hold"), "{file}");
    }
}

#[test]
fn plans_with_rounds_operations_tests_and_filters_stay_readable() {
    let folder = files_of("57989555");
    let run = |args: &[&str], status| stdout(&reenact(folder.path(), args), status);
    let paths = |directory: &str| {
        let entries = std::fs::read_dir(folder.path().join(directory)).expect("the folder exists").flatten();
        entries.map(|entry| format!("{directory}/{}", entry.file_name().display())).collect::<Vec<_>>()
    };
    run(&["corpus", "merge", "redis/corpus", "--corpus", "all"], 1);
    let of_corpus = paths("all/failures").into_iter().map(|failure| format!("{failure}/original.toml"));
    let single = ["jobs/lost-delivery.toml", "flaky/flaky.toml"].map(String::from);
    let files: Vec<String> = of_corpus.chain(paths("init")).chain(single).collect();
    assert_eq!(files.len(), 9 + 6 + 2);
    for file in &files {
        assert!(run(&["list", "steps", file, "--json"], 0).contains("\"sweep\""), "{file}");
    }
    run(&["open", "jobs/lost-delivery.state", "--only-files", "--out", "disk"], 0);
    assert!(folder.path().join("disk/appendonlydir").is_dir());
    let of_store = paths("plans");
    assert_eq!(of_store.len(), 5);
    for file in of_store {
        assert!(Plan::parse(&read(folder.path(), &file), &Vocabulary::of::<Store>()).is_ok(), "{file}");
    }
}
