//! Tests corpora: damaged, unreadable and foreign files, and merging.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;

use crate::program::{
    PROGRAM, Script, assert_contains, events, files, folder, fuzz, output, read, report, seeds, text, write,
};

#[test]
fn damaged_files_are_renamed_and_the_campaign_continues() {
    let folder = folder();
    let args = fuzz(&["passes.toml", "panics.toml"], &["--seeds", "1..6"]);
    output(folder.path(), &args, 3);
    let corpus = folder.path().join("c");
    let verdict = files(&corpus.join("failures")).into_iter().find(|path| path.ends_with("verdict.json"));
    std::fs::write(verdict.expect("the failure is kept"), "[]").expect("the corpus is writable");
    write(&corpus, "campaign.json", "{\"reenact_campaign\": 1, \"num");
    write(&corpus, "failures/letter.txt", "dear all");
    std::fs::create_dir(corpus.join("failures/empty")).expect("the corpus is writable");
    write(&corpus, "shards/0001-1-of-1.journal", "no line\n{\"seed\":");
    let damaged = ["campaign.json", "verdict.json", "letter.txt", "empty", "0001-1-of-1.journal"];

    let listed = output(folder.path(), &["corpus", "list", "--corpus", "c"], 0);
    assert_contains(&listed, &damaged.map(|name| format!("{name}: ")).each_ref().map(String::as_str));
    assert!(
        !files(&corpus).iter().any(|path| path.display().to_string().contains(".damaged")),
        "`list` changes nothing"
    );

    let next = output(folder.path(), &args, 3);
    assert_eq!(seeds(&next), [] as [u64; 0], "{next}");
    assert_contains(&next, &damaged.map(|name| format!("{name}.damaged")).each_ref().map(String::as_str));
    assert_eq!(report(&next)["coverage"]["seeds"], 6, "the other files still have the seeds");
    let quiet = output(folder.path(), &args, 3);
    assert!(events(&quiet, "note").is_empty(), "{quiet}");
    assert_contains(
        &output(folder.path(), &["corpus", "prune", "--corpus", "c"], 0),
        &["removed", "letter.txt.damaged"],
    );
    assert_eq!(report(&output(folder.path(), &args, 3))["failures"].as_array().map(Vec::len), Some(1));
}

#[test]
fn a_corpus_of_a_newer_build_is_refused_and_not_changed() {
    let folder = folder();
    let args = fuzz(&["passes.toml"], &["--seeds", "1..2"]);
    output(folder.path(), &args, 0);
    let newer = read(folder.path(), "c/campaign.json").replace("\"reenact_campaign\": 1", "\"reenact_campaign\": 2");
    write(folder.path(), "c/campaign.json", &newer);
    assert_contains(&output(folder.path(), &args, 2), &["a newer build wrote this file"]);
    assert_eq!(read(folder.path(), "c/campaign.json"), newer);
}

#[test]
fn a_full_disk_loses_nothing() {
    let folder = folder();
    write(folder.path(), "file", "a file");
    let not_a_folder = ["fuzz", "--plan", "passes.toml", "--corpus", "file", "--seeds", "1..2"];
    assert_contains(&output(folder.path(), &not_a_folder, 2), &["cannot use the corpus file"]);
    assert_contains(
        &output(folder.path(), &["corpus", "list", "--corpus", "none"], 2),
        &["there is no corpus in none"],
    );

    // A limit of the file size gives the same error as a full disk.
    let args = fuzz(&["passes.toml", "panics.toml"], &["--seeds", "1..100"]);
    let limited = format!("trap '' XFSZ; ulimit -f 24; exec {PROGRAM} {}", args.join(" "));
    let limited = Command::new("sh").args(["-c", &limited]).current_dir(folder.path()).output();
    let full = text(&limited.expect("there is a shell"), 2);
    assert_contains(&full, &["cannot use the corpus", "cannot write"]);
    let done = seeds(&full);
    assert!(!done.is_empty() && done.len() < 100, "{full}");
    let rest = output(folder.path(), &args, 3);
    let all: BTreeSet<u64> = done.iter().copied().chain(seeds(&rest)).collect();
    assert_eq!((all.len(), done.len() + seeds(&rest).len()), (100, 100), "every seed runs once");
    assert_eq!(report(&rest)["coverage"]["classes"]["harness"], 50);
}

#[test]
fn a_second_merge_changes_nothing() {
    let folder = folder();
    for (shard, corpus) in [("1/2", "a"), ("2/2", "b")] {
        let plans = ["--plan", "passes.toml", "--plan", "panics.toml", "--plan", "aborts.toml"];
        let args = [&["fuzz", "--seeds", "1..9", "--shard", shard, "--corpus", corpus], &plans[..]].concat();
        output(folder.path(), &args, 3);
    }
    let merge = ["corpus", "merge", "a", "b", "--corpus", "all"];
    let merged = output(folder.path(), &merge, 3);
    assert_contains(
        &merged,
        &["a: 2 failures, 2 of them new; 4 seeds added", "b: 2 failures, 0 of them new; 5 seeds added"],
    );
    let list = || {
        let text = output(folder.path(), &["corpus", "list", "--corpus", "all", "--json"], 0);
        serde_json::from_str::<Value>(&text).expect("one JSON object")
    };
    let once = list();
    assert_eq!(once["campaign"]["seeds"], 9);
    let counts: Vec<_> = once["failures"].as_array().expect("a list").iter().map(|f| f["count"].clone()).collect();
    assert_eq!(counts, [3, 3]);
    assert_contains(&output(folder.path(), &merge, 3), &["0 of them new; 0 seeds added"]);
    assert_eq!(list(), once);
    let itself = output(folder.path(), &["corpus", "merge", "a", "--corpus", "a"], 2);
    assert_contains(&itself, &["cannot be merged into itself"]);
}

#[test]
fn a_merge_that_lacks_a_shard_proves_nothing() {
    let script = Script::new("");
    for shard in 1..=3 {
        script.output(&format!("fuzz s --seeds 1..3 --shard {shard}/3 --corpus {shard} --jobs 1"), 0);
    }
    let missing = || {
        let list: Value = script.output("corpus list --corpus all --json", 0).parse().expect("one JSON object");
        list["missing_shards"].to_string()
    };
    assert_contains(&script.output("corpus merge 1 3 --corpus all", 3), &["missing shards: 2/3\n"]);
    assert_eq!(missing(), r#"["2/3"]"#);
    script.output("corpus merge 1 3 --corpus all --partial", 0);
    assert!(!script.output("corpus merge 2 --corpus all --all-shards", 0).contains("missing"));
    assert_eq!(missing(), "[]");

    // The seeds of another campaign do not count, and a violation takes precedence.
    script.write("s", "met");
    script.output("fuzz s --seeds 1..3 --shard 2/3 --corpus other", 0);
    script.output("corpus merge 1 other 3 --corpus mixed", 3);
    script.write("s", "loses");
    script.output("fuzz s --seeds 1..3 --shard 2/3 --corpus failed --no-shrink", 1);
    script.output("corpus merge failed --corpus alone", 1);
}

/// Runs a campaign with a violation, and returns the folders of its failures.
fn kept_failures(folder: &Path, more: &[&str]) -> Vec<PathBuf> {
    output(folder, &fuzz(&["fails.toml"], &[&["--seeds", "1..1"], more].concat()), 1);
    let verdicts = files(&folder.join("c/failures")).into_iter().filter(|path| path.ends_with("verdict.json"));
    let folders: Vec<PathBuf> = verdicts.map(|path| path.parent().expect("a file has a folder").to_owned()).collect();
    assert!(!folders.is_empty(), "the plan fails");
    folders
}

/// Runs another campaign, in which every seed passes. Returns its output and the status of each
/// failure.
fn next_campaign(folder: &Path, exit: i32) -> (String, Vec<String>) {
    let args = fuzz(&["passes.toml"], &["--seeds", "1..9", "--new-build"]);
    let text = output(folder, &args, exit);
    let status = |failure: &Value| failure["status"].as_str().expect("a status is text").to_owned();
    let statuses = report(&text)["failures"].as_array().expect("a list").iter().map(status).collect();
    (text, statuses)
}

#[test]
fn the_original_plan_is_replayed_if_the_shrunk_one_is_damaged() {
    let folder = folder();
    let failures = kept_failures(folder.path(), &["--shrink-seconds", "5"]);
    for failure in &failures {
        assert!(failure.join("shrunk.toml").exists());
        write(failure, "shrunk.toml", "x");
    }
    let listed = output(folder.path(), &["corpus", "list", "--corpus", "c"], 0);
    assert_contains(&listed, &["shrunk.toml: the file is damaged"]);
    let (next, statuses) = next_campaign(folder.path(), 1);
    assert_eq!(next.matches("shrunk.toml.damaged").count(), failures.len(), "{next}");
    assert_eq!(events(&next, "replayed")[0]["still_fail"], failures.len(), "{next}");
    assert!(statuses.iter().all(|status| status == "ongoing"), "{next}");
}

#[test]
fn a_failure_is_ongoing_until_both_of_its_plans_pass() {
    // The passes of other plans resolve nothing.
    for (passing, wanted, exit) in
        [(&["shrunk.toml"][..], "ongoing", 1), (&["shrunk.toml", "original.toml"], "rare", 0)]
    {
        let folder = folder();
        for failure in kept_failures(folder.path(), &["--shrink-seconds", "5"]) {
            for name in passing {
                let plan = read(&failure, name);
                let recorded = &plan[plan.find("[recorded]").expect("the outcome is recorded")..];
                write(&failure, name, &format!("{}\n{recorded}", read(folder.path(), "passes.toml")));
            }
        }
        let (next, statuses) = next_campaign(folder.path(), exit);
        assert_eq!(statuses, [wanted], "{next}");
        let name = report(&next)["failures"][0]["failure"]["fingerprint"].clone();
        let shown = output(folder.path(), &["corpus", "show", name.as_str().expect("it is text"), "--corpus", "c"], 0);
        assert_eq!(shown.trim_end().ends_with("original.toml"), wanted == "ongoing", "{shown}");
    }
}

#[test]
fn a_later_shard_replays_the_failures_of_its_own_corpus() {
    let folder = folder();
    kept_failures(folder.path(), &["--no-shrink"]);
    let next = output(folder.path(), &fuzz(&["passes.toml"], &["--seeds", "1..9", "--new-build", "--shard", "2/2"]), 1);
    assert_eq!(report(&next)["failures"][0]["status"], "ongoing", "{next}");
}

#[test]
fn a_failure_that_another_one_hides_is_not_resolved() {
    let folder = folder();
    let failure = &kept_failures(folder.path(), &["--no-shrink"])[0];
    let plan = read(failure, "original.toml");
    let recorded = &plan[plan.find("[recorded]").expect("the outcome is recorded")..];
    write(failure, "original.toml", &format!("{}\n{recorded}", read(folder.path(), "panics.toml")));
    let (next, statuses) = next_campaign(folder.path(), 0);
    assert_eq!(statuses, ["rare"], "{next}");
}

#[test]
fn a_failure_without_a_usable_plan_stays_rare_and_gets_the_next_plan() {
    let folder = folder();
    let failures = kept_failures(folder.path(), &["--no-shrink"]);
    let originals: Vec<String> = failures.iter().map(|failure| read(failure, "original.toml")).collect();
    for (failure, original) in failures.iter().zip(&originals) {
        write(failure, "original.toml", &original[..original.find("[recorded]").expect("the outcome is recorded")]);
        write(failure, "shrunk.toml", "x");
    }
    let (next, statuses) = next_campaign(folder.path(), 0);
    assert!(events(&next, "replayed").is_empty() && statuses.iter().all(|status| status == "rare"), "{next}");
    let pruned = output(folder.path(), &["corpus", "prune", "--corpus", "c", "--dry-run"], 0);
    assert!(failures.iter().all(|failure| !pruned.contains(&format!("{}\n", failure.display()))), "{pruned}");

    let again = ["fuzz", "--corpus", "c", "--plan", "fails.toml", "--new-build", "--no-shrink", "--seeds", "1..1"];
    output(folder.path(), &again, 1);
    for (failure, original) in failures.iter().zip(&originals) {
        assert_eq!(&read(failure, "original.toml"), original);
    }
}

#[test]
fn a_damaged_plan_is_replaced_by_the_next_one_with_its_fingerprint() {
    let folder = folder();
    output(folder.path(), &fuzz(&["panics.toml"], &["--seeds", "1..1"]), 3);
    let original = files(&folder.path().join("c")).into_iter().find(|path| path.ends_with("original.toml"));
    let failure = original.expect("the failure is kept").parent().expect("a file has a folder").to_owned();
    let whole = read(&failure, "original.toml");
    write(&failure, "original.toml", &whole[..whole.len() / 2]);
    let next = output(folder.path(), &fuzz(&["panics.toml"], &["--seeds", "2..2"]), 3);
    assert_eq!(events(&next, "run")[0]["novelty"], "faster", "{next}");
    assert_eq!(read(&failure, "original.toml"), whole.replace("seed = \"1\"", "seed = \"2\""));
}

#[test]
fn a_failure_with_a_defect_is_replayed_by_a_campaign_without_defects() {
    let folder = folder();
    let failures = kept_failures(folder.path(), &["--no-shrink", "--defect", "counter-1"]);
    let (next, statuses) = next_campaign(folder.path(), 1);
    assert_eq!(events(&next, "replayed")[0]["still_fail"], failures.len(), "{next}");
    assert!(statuses.iter().all(|status| status == "ongoing"), "{next}");
}

#[test]
fn a_seed_that_two_corpora_have_counts_once() {
    let folder = folder();
    for (shard, corpus) in [("1/1", "a"), ("1/2", "b")] {
        let args = ["fuzz", "--plan", "passes.toml", "--seeds", "1..10", "--shard", shard, "--corpus", corpus];
        output(folder.path(), &args, 0);
    }
    let merge = |from: &[&str], into| {
        output(folder.path(), &[&["corpus", "merge", "--partial"], from, &["--corpus", into]].concat(), 0)
    };
    let seeds_of = |corpus| {
        let text = output(folder.path(), &["corpus", "list", "--corpus", corpus, "--json"], 0);
        serde_json::from_str::<Value>(&text).expect("one JSON object")["campaign"]["seeds"].clone()
    };
    assert_contains(&merge(&["a", "b"], "ab"), &["a: 0 failures, 0 of them new; 10 seeds added", "; 0 seeds added"]);
    assert_eq!(seeds_of("ab"), 10);
    // Totals cannot be subtracted, so a state with some known seeds is ignored.
    assert_contains(&merge(&["b", "a"], "ba"), &["a: 0 failures, 0 of them new; 0 seeds added; 5 ignored"]);
    assert_eq!(seeds_of("ba"), 5);
}

#[test]
fn a_merge_copies_no_damaged_plan_and_leaves_no_incomplete_failure() {
    let folder = folder();
    let failures = kept_failures(folder.path(), &["--no-shrink"]);
    let originals = || failures.iter().map(|failure| read(failure, "original.toml")).collect::<Vec<_>>();
    let copied = Command::new("cp").args(["-r", "c", "d"]).current_dir(folder.path()).status();
    assert!(copied.is_ok_and(|status| status.success()));
    for path in files(&folder.path().join("d/failures")) {
        let text = std::fs::read_to_string(&path).expect("the file exists");
        if path.ends_with("original.toml") {
            std::fs::write(&path, &text[..text.len() / 2]).expect("the corpus is writable");
        }
        if path.ends_with("verdict.json") {
            let mut verdict: Value = serde_json::from_str(&text).expect("a record is JSON");
            verdict["step"] = 1.into();
            std::fs::write(&path, verdict.to_string()).expect("the corpus is writable");
        }
    }
    let before = originals();
    let merged = output(folder.path(), &["corpus", "merge", "d", "--corpus", "c"], 1);
    assert_contains(&merged, &["original.toml: the file is damaged"]);
    assert_eq!(before, originals());
    let merged = output(folder.path(), &["corpus", "merge", "d", "--corpus", "e"], 2);
    assert_contains(&merged, &["original.toml: the file is damaged", " 0 of them new"]);

    let full = format!("trap '' XFSZ; ulimit -f 0; exec {PROGRAM} corpus merge c --corpus f");
    let full = Command::new("sh").args(["-c", &full]).current_dir(folder.path()).output().expect("there is a shell");
    assert_contains(&text(&full, 2), &["cannot use the corpus", "original.toml"]);
    assert_eq!(files(&folder.path().join("f/failures")), [] as [PathBuf; 0]);
}

#[test]
fn an_unreadable_file_ends_the_command() {
    let folder = folder();
    let corpus = folder.path().join("c");
    let args = fuzz(&["passes.toml", "panics.toml"], &["--seeds", "1..4"]);
    output(folder.path(), &args, 3);
    let original =
        files(&corpus).into_iter().find(|path| path.ends_with("original.toml")).expect("the failure is kept");
    let list = ["corpus", "list", "--corpus", "c"];
    // Even a superuser cannot read a link to itself.
    for path in
        [&corpus.join("shards/0001-1-of-1.json"), &original, &corpus.join("campaign.json"), &corpus.join("failures")]
    {
        let moved = folder.path().join("moved");
        std::fs::rename(path, &moved).expect("the path exists");
        std::os::unix::fs::symlink(path, path).expect("the corpus is writable");
        let name = format!("c/{}", path.strip_prefix(&corpus).expect("the path is in the corpus").display());
        for refused in [output(folder.path(), &args, 2), output(folder.path(), &list, 2)] {
            assert_contains(&refused, &[&name, "--corpus names another directory"]);
        }
        std::fs::remove_file(path).expect("the link exists");
        std::fs::rename(&moved, path).expect("the corpus is writable");
    }
    assert!(!files(&corpus).iter().any(|path| path.display().to_string().contains(".damaged")));
    assert_eq!(seeds(&output(folder.path(), &args, 3)), [] as [u64; 0]);

    std::fs::remove_dir_all(corpus.join("failures")).expect("the folder exists");
    write(&corpus, "failures", "a file");
    assert_contains(&output(folder.path(), &list, 2), &["cannot read c/failures"]);
    std::os::unix::fs::symlink("loop", folder.path().join("loop")).expect("the folder is writable");
    let no_corpus = output(folder.path(), &["corpus", "list", "--corpus", "loop"], 2);
    assert_contains(&no_corpus, &["cannot read loop/campaign.json"]);
}

#[test]
fn partial_files_of_a_killed_process_are_removed() {
    let folder = folder();
    let args = fuzz(&["passes.toml"], &["--seeds", "1..2"]);
    output(folder.path(), &args, 0);
    let corpus = folder.path().join("c");
    let partial = ["shards/0001-1-of-1.4194305.partial", "campaigns/0001.4194305.partial", "campaign.4194305.partial"];
    let of_other_shard = "shards/0001-11-of-12.4194305.partial";
    partial.iter().chain([&of_other_shard, &"notes.partial"]).for_each(|name| write(&corpus, name, "{\"ree"));
    output(folder.path(), &args, 0);
    partial.iter().for_each(|name| assert!(!corpus.join(name).exists(), "{name}"));
    assert!(corpus.join("notes.partial").exists());
    assert!(corpus.join(of_other_shard).exists(), "another process may be writing this shard");
}

#[test]
fn summaries_of_earlier_campaigns_are_read_before_the_first_run() {
    let folder = folder();
    output(folder.path(), &fuzz(&["passes.toml", "panics.toml"], &["--seeds", "1..2"]), 3);
    let next = |more: &[&'static str]| fuzz(&["passes.toml"], &[&["--seeds", "1..2"], more].concat());
    output(folder.path(), &next(&["--new-build"]), 0);
    let summary = "c/campaigns/0001.json";
    let newer = read(folder.path(), summary).replace("\"reenact_summary\":1", "\"reenact_summary\":2");
    write(folder.path(), summary, &newer);
    for more in [&[][..], &["--defect", "counter-1", "--new-build"]] {
        let refused = output(folder.path(), &next(more), 2);
        assert_contains(&refused, &["0001.json: a newer build wrote this file"]);
        assert!(events(&refused, "start").is_empty(), "{refused}");
    }
    assert_eq!(read(folder.path(), summary), newer);
    write(folder.path(), summary, "dear all");
    let noted = output(folder.path(), &next(&[]), 0);
    assert_contains(&noted, &["0001.json: the file is damaged", "0001.json.damaged"]);
    assert!(events(&output(folder.path(), &next(&[]), 0), "note").is_empty());
}

#[test]
fn a_copied_failure_is_ignored() {
    let folder = folder();
    let args = fuzz(&["panics.toml"], &["--seeds", "1..1"]);
    output(folder.path(), &args, 3);
    let copied =
        Command::new("sh").args(["-c", "cp -r c/failures/* c/failures/copy"]).current_dir(folder.path()).status();
    assert!(copied.is_ok_and(|status| status.success()));
    let next = output(folder.path(), &args, 3);
    assert_contains(&next, &["failures/copy: ignored, because the directory is a copy"]);
    assert_eq!(report(&next)["failures"].as_array().map(Vec::len), Some(1), "{next}");
    assert!(folder.path().join("c/failures/copy").is_dir(), "the copy stays");

    std::fs::remove_file(folder.path().join("c/lock")).expect("the lock exists");
    std::fs::create_dir(folder.path().join("c/lock")).expect("the corpus is writable");
    assert_contains(&output(folder.path(), &args, 2), &["c/lock: ", "--corpus names another directory"]);
}
