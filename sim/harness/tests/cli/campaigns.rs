//! Tests campaigns: the `fuzz` command, and its recovery from being killed or interrupted at any point.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{BufRead, BufReader},
    process::{Command, Stdio},
    time::Duration,
};

use harness::{Plan, counter::Counter, plan::Vocabulary};
use rustix::process::Signal;
use serde_json::Value;

use crate::program::{
    PROGRAM, assert_contains, children, command, disturbed, events, files, folder, fuzz, kill, output, read, report,
    run, seeds, text, write,
};

#[test]
fn a_campaign_resumes_with_the_seeds_that_are_left() {
    let folder = folder();
    let run = |seeds| output(folder.path(), &fuzz(&["passes.toml"], &["--seeds", seeds]), 0);
    assert_eq!(seeds(&run("1..6")), [1, 2, 3, 4, 5, 6]);
    let more = run("4..9");
    assert_eq!(seeds(&more), [7, 8, 9]);
    assert_eq!(report(&more)["coverage"]["seeds"], 9, "{more}");
    assert_eq!(seeds(&run("1..9")), [] as [u64; 0]);
}

#[test]
fn a_killed_campaign_loses_no_failure_repeats_no_seed_and_leaves_no_partial_file() {
    const SEEDS: u64 = 150;
    let folder = folder();
    let range = format!("1..{SEEDS}");
    let args = fuzz(&["passes.toml", "panics.toml", "passes.toml"], &["--seeds", &range]);
    let (mut done, mut kept) = (Vec::new(), BTreeSet::new());
    for lines in [1, 4, 2, 7, 3, 5, 1, 9, 6, 2] {
        let (output, _) = disturbed(folder.path(), &args, lines, |child| {
            let workers = children(child.id());
            workers.iter().step_by(2).for_each(|worker| kill(*worker, Signal::KILL));
            if lines % 2 == 1 {
                std::thread::yield_now();
            }
            child.kill().expect("the process has not been waited for");
        });
        done.extend(seeds(&output));
        kept.extend(events(&output, "run").iter().filter_map(|run| run["kept"].as_str().map(str::to_owned)));
        for failure in &kept {
            let verdict = read(folder.path(), &format!("{failure}/verdict.json"));
            serde_json::from_str::<Value>(&verdict).expect("a reported failure is complete");
        }
    }
    // The last lines before a kill may be lost, but not the seeds.
    let last = output(folder.path(), &args, 3);
    done.extend(seeds(&last));
    let distinct: BTreeSet<u64> = done.iter().copied().collect();
    assert_eq!(distinct.len(), done.len(), "no seed runs twice: {done:?}");
    let report = report(&last);
    assert_eq!(report["coverage"]["seeds"], SEEDS);
    assert_eq!(report["coverage"]["classes"]["harness"], SEEDS / 3, "{report}");
    let count: u64 = report["failures"].as_array().expect("a list").iter().filter_map(|f| f["count"].as_u64()).sum();
    assert_eq!(count, SEEDS / 3, "every failure counts once: {report}");
    for path in files(&folder.path().join("c")) {
        let name = path.display().to_string();
        assert!(!name.ends_with(".partial") && !name.contains(".new-") && !name.ends_with(".damaged"), "{name}");
        let bytes = std::fs::read(&path).expect("the file exists");
        if name.ends_with(".json") {
            serde_json::from_slice::<Value>(&bytes).unwrap_or_else(|error| panic!("{name}: {error}"));
        }
        if name.ends_with(".toml") {
            Plan::<Counter>::parse_bytes(&bytes, &Vocabulary::of::<Counter>()).expect("the plan is complete");
        }
    }
}

#[test]
fn a_campaign_survives_the_kill_of_its_workers() {
    let folder = folder();
    let args = fuzz(&["passes.toml"], &["--seeds", "1..30"]);
    let (output, status) = disturbed(folder.path(), &args, 3, |child| {
        children(child.id()).into_iter().for_each(|worker| kill(worker, Signal::KILL));
    });
    assert_eq!(status, Some(0), "{output}");
    assert_eq!(seeds(&output), (1..=30).collect::<Vec<_>>());
}

/// Runs a campaign with one violation, and kills some of the workers that confirm it. Returns the
/// line of the violation.
fn killed_while_confirming(kills: usize) -> (tempfile::TempDir, Value) {
    let folder = folder();
    let slow = read(folder.path(), "fails.toml").replace("[\"forgets-to-sync\"]", "[\"forgets-to-sync\", \"is-slow\"]");
    write(folder.path(), "slow.toml", &slow);
    write(folder.path(), "passes.toml", &slow.replace("\"forgets-to-sync\", ", ""));
    // A run that sleeps needs a fork. So one worker has both seeds, and the next new one confirms the violation.
    let args = ["fuzz", "--json", "--jobs", "1", "--corpus", "c", "--plan", "slow.toml", "--plan", "passes.toml"];
    let args = [&args[..], &["--seeds", "1..2", "--no-shrink"]].concat();
    let (output, status) = disturbed(folder.path(), &args, 2, |child| {
        let mut seen: BTreeSet<i32> = children(child.id()).into_iter().collect();
        for _ in 0..kills {
            let worker = loop {
                let next = children(child.id()).into_iter().find(|worker| !seen.contains(worker));
                if let Some(worker) = next {
                    break worker;
                }
                assert!(child.try_wait().expect("the program was started").is_none(), "no worker was left to kill");
                std::thread::sleep(Duration::from_millis(1));
            };
            seen.insert(worker);
            kill(worker, Signal::KILL);
        }
    });
    assert_eq!((status, seeds(&output)), (Some(1), vec![1, 2]), "a violation, and no failure of Reenact: {output}");
    let run = events(&output, "run").pop().expect("two seeds ran");
    (folder, run)
}

#[test]
fn a_violation_is_confirmed_although_a_worker_was_killed() {
    let (_folder, run) = killed_while_confirming(1);
    assert_eq!((&run["class"], &run["unconfirmed"]), (&"safety".into(), &false.into()), "{run}");
}

#[test]
fn a_violation_whose_workers_were_killed_twice_stays_unconfirmed() {
    let (folder, run) = killed_while_confirming(2);
    assert_eq!((&run["class"], &run["unconfirmed"]), (&"safety".into(), &true.into()), "{run}");
    let name = run["kept"].as_str().expect("the failure is kept").rsplit('/').next().expect("a path has a name");
    let shown = output(folder.path(), &["corpus", "show", name, "--corpus", "c"], 0);
    assert_eq!(shown.matches("not reproduced: ").count(), 2, "above the report and in it:\n{shown}");
}

#[test]
fn an_interrupted_campaign_exits_with_130_and_can_be_resumed() {
    let folder = folder();
    let args = fuzz(&["passes.toml"], &["--seeds", "1..1000000"]);
    let (first, status) = disturbed(folder.path(), &args, 4, |child| kill(child.id().cast_signed(), Signal::INT));
    assert_eq!(status, Some(130), "{first}");
    let done = seeds(&first);
    assert_eq!(report(&first)["coverage"]["seeds"], done.len() as u64);
    let range = format!("1..{}", done.len() + 4);
    let then = seeds(&output(folder.path(), &fuzz(&["passes.toml"], &["--seeds", &range]), 0));
    let all: BTreeSet<u64> = done.iter().chain(&then).copied().collect();
    assert_eq!(all.len(), done.len() + then.len(), "no seed runs twice");
}

#[test]
#[ignore = "night: it waits for timeouts, and exhausts the memory of workers"]
fn each_way_to_lose_a_worker_is_one_failure() {
    let folder = folder();
    let plans = ["passes.toml", "aborts.toml", "hangs.toml", "allocates.toml", "overflows-stack.toml"];
    let mut child = command(folder.path(), &fuzz(&plans, &["--seeds", "0..9", "--run-timeout", "5s"]))
        .spawn()
        .expect("the program starts");
    let id = child.id();
    let mut text = String::new();
    let mut reader = BufReader::new(child.stdout.take().expect("standard output is a pipe"));
    while reader.read_line(&mut text).expect("the output is text") > 0 {}
    assert_eq!(child.wait().expect("the program was started").code(), Some(3), "{text}");
    assert!(children(id).is_empty(), "no worker is left");
    let mut by_fingerprint = BTreeMap::<String, u64>::new();
    for run in events(&text, "run") {
        *by_fingerprint.entry(run["fingerprint"].as_str().expect("a fingerprint is text").to_owned()).or_default() += 1;
    }
    let counts: Vec<(&str, u64)> = by_fingerprint.iter().map(|(name, count)| (name.as_str(), *count)).collect();
    let expected = [
        ("", 2),
        ("run-timeout: the run did not end within # of real time and was stopped", 2),
        ("worker-lost: out of memory; the worker process died: signal: # (SIGABRT)", 2),
        ("worker-lost: stack overflow; the worker process died: signal: # (SIGABRT)", 2),
        ("worker-lost: the worker process died: signal: # (SIGABRT)", 2),
    ];
    assert_eq!(counts, expected);
    assert_eq!(report(&text)["failures"].as_array().map(Vec::len), Some(4));
}

#[test]
fn shards_together_run_every_seed_once() {
    let folder = folder();
    let run =
        |shard| seeds(&output(folder.path(), &fuzz(&["passes.toml"], &["--seeds", "5..14", "--shard", shard]), 0));
    let mut all = [run("1/3"), run("2/3"), run("3/3")].concat();
    all.sort_unstable();
    assert_eq!(all, (5..=14).collect::<Vec<_>>());
    assert_eq!(run("1/1"), [] as [u64; 0], "the shards have finished all seeds");
    let listed = output(folder.path(), &["corpus", "list", "--corpus", "c", "--json"], 0);
    let listed: Value = serde_json::from_str(&listed).expect("one JSON object");
    assert_eq!(listed["campaign"]["seeds"], 10);
}

#[test]
fn the_environment_can_name_the_shard() {
    let folder = folder();
    let args = fuzz(&["passes.toml"], &["--seeds", "1..4", "--shard", "auto"]);
    let slurm = [("SLURM_ARRAY_TASK_ID", "2"), ("SLURM_ARRAY_TASK_COUNT", "2"), ("SLURM_ARRAY_TASK_MIN", "1")];
    let output = command(folder.path(), &args).envs(slurm).output().expect("the program starts");
    assert_eq!(seeds(&text(&output, 0)), [1, 3]);
    let refused = text(&run(folder.path(), &args), 2);
    assert_contains(&refused, &["--shard auto found none of its environment variables"]);
}

#[test]
fn a_shard_runs_once_at_a_time_and_beside_shards_of_the_same_count() {
    let folder = folder();
    let shard = |shard| fuzz(&["hangs.toml"], &["--seeds", "1..1", "--shard", shard, "--run-timeout", "10m"]);
    let (_, status) = disturbed(folder.path(), &shard("2/2"), 1, |child| {
        let second = output(folder.path(), &shard("2/2"), 2);
        assert_contains(&second, &["a campaign already runs this shard in this directory"]);
        output(folder.path(), &shard("1/2"), 4);
        for other in ["1/3", "1/1"] {
            let refused = output(folder.path(), &shard(other), 2);
            assert_contains(&refused, &["a campaign runs shard 2/2 in this directory", "the same shard count"]);
        }
        assert_contains(&output(folder.path(), &["corpus", "list", "--corpus", "c"], 0), &["no failures"]);
        kill(child.id().cast_signed(), Signal::TERM);
    });
    assert_eq!(status, Some(130));
    // The count may change after the campaign has ended.
    output(folder.path(), &fuzz(&["hangs.toml"], &["--seeds", "1..1", "--shard", "1/3"]), 4);
}

#[test]
fn another_build_begins_a_new_campaign_only_if_it_is_asked_to() {
    let folder = folder();
    let args = |more: &[&'static str]| fuzz(&["passes.toml", "panics.toml"], &[&["--seeds", "1..10"], more].concat());
    let first = output(folder.path(), &args(&[]), 3);
    let build = events(&first, "start")[0]["build"].as_str().expect("the build is text").to_owned();
    for name in ["c/campaign.json", "c/shards/0001-1-of-1.json"] {
        write(folder.path(), name, &read(folder.path(), name).replace(&build, "0.0.1 other"));
    }
    assert_contains(&output(folder.path(), &args(&[]), 2), &["belongs to build 0.0.1 other", "--new-build"]);
    let next = output(folder.path(), &args(&["--new-build"]), 3);
    assert_eq!((events(&next, "start")[0]["campaign"].as_u64(), seeds(&next).len()), (Some(2), 10));
    assert_eq!(report(&next)["failures"][0]["status"], "ongoing");
    // Without --seeds, the next campaign begins after the last seed of the previous one.
    let sound = output(folder.path(), &fuzz(&["passes.toml"], &["--minutes", "0.02", "--new-build"]), 0);
    assert_eq!(seeds(&sound).first(), Some(&11));
    let status = report(&sound)["failures"][0]["status"].clone();
    assert!(["rare", "resolved"].iter().any(|word| status == *word), "{status}");
}

#[test]
fn a_kept_failure_that_still_exists_is_ongoing_without_a_seed_that_finds_it() {
    let folder = folder();
    output(folder.path(), &fuzz(&["fails.toml"], &["--seeds", "1..3", "--no-shrink"]), 1);
    let next = output(folder.path(), &fuzz(&["passes.toml"], &["--seeds", "1..2", "--new-build"]), 1);
    let replayed = events(&next, "replayed");
    assert!(replayed.len() == 1 && replayed[0]["still_fail"] == replayed[0]["known"], "{next}");
    assert_eq!(report(&next)["failures"][0]["status"], "ongoing");
}

#[test]
fn a_rebuild_does_not_end_a_running_campaign() {
    let folder = folder();
    let program = folder.path().join("program");
    // If this process wrote the file, a child of another test could inherit it, and the program would be busy.
    assert!(Command::new("cp").arg(PROGRAM).arg(&program).status().expect("cp starts").success());
    // Each panic needs a new worker.
    let args = fuzz(&["passes.toml", "panics.toml"], &["--seeds", "1..12"]);
    let mut child = Command::new(&program)
        .args(&args)
        .current_dir(folder.path())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the program starts");
    let mut reader = BufReader::new(child.stdout.take().expect("standard output is a pipe"));
    let mut text = String::new();
    reader.read_line(&mut text).expect("the output is text");
    std::fs::remove_file(&program).expect("the file exists");
    std::fs::write(&program, "another build").expect("the folder is writable");
    while reader.read_line(&mut text).expect("the output is text") > 0 {}
    assert_eq!(child.wait().expect("the program was started").code(), Some(3), "{text}");
    assert_eq!(report(&text)["coverage"]["classes"]["harness"], 6, "{text}");
    assert!(!text.contains("worker-lost"), "{text}");
}

#[test]
fn a_campaign_stops_if_its_canary_passes() {
    let folder = folder();
    let args = fuzz(&["passes.toml"], &["--seeds", "1..2", "--canary", "passes.toml"]);
    let text = output(folder.path(), &args, 3);
    assert!(events(&text, "canary").len() == 1 && seeds(&text).is_empty(), "{text}");
}

#[test]
fn a_failure_is_shrunk_shown_and_replayed() {
    let folder = folder();
    let found = output(folder.path(), &fuzz(&["fails.toml"], &["--seeds", "1..2", "--shrink-seconds", "20"]), 1);
    let shrunk = events(&found, "shrunk");
    let failure = shrunk.first().and_then(|line| line["folder"].as_str()).unwrap_or_else(|| panic!("{found}"));
    let small = format!("{failure}/shrunk.toml");
    for plan in [&*small, &format!("{failure}/original.toml")] {
        assert!(
            output(folder.path(), &["replay", "--as-recorded", plan], 0).starts_with("safety violation, as recorded: ")
        );
    }
    let name = failure.rsplit('/').next().expect("a path has a name");
    let shown = output(folder.path(), &["corpus", "show", &name[..name.len() - 3], "--corpus", "c"], 0);
    assert_contains(&shown, &["new: 2 seeds", "fingerprint:", "test-defects = [\"forgets-to-sync\"]", &small]);
    assert_contains(&output(folder.path(), &["corpus", "show", "none", "--corpus", "c"], 2), &[name]);
}

#[test]
fn an_endless_campaign_shrinks_failures_between_its_runs() {
    let folder = folder();
    let mut child =
        command(folder.path(), &fuzz(&["fails.toml"], &["--shrink-seconds", "2"])).spawn().expect("the program starts");
    let mut reader = BufReader::new(child.stdout.take().expect("standard output is a pipe"));
    let mut text = String::new();
    while events(&text, "shrunk").is_empty() && reader.read_line(&mut text).expect("the output is text") > 0 {}
    let before = seeds(&text).len();
    while seeds(&text).len() == before && reader.read_line(&mut text).expect("the output is text") > 0 {}
    kill(child.id().cast_signed(), Signal::INT);
    while reader.read_line(&mut text).expect("the output is text") > 0 {}
    assert_eq!(child.wait().expect("the program was started").code(), Some(130), "{text}");
    assert!(before > 0 && seeds(&text).len() > before, "seeds run before and after the search:\n{text}");
    let failure = events(&text, "shrunk")[0]["folder"].as_str().expect("the folder is text").to_owned();
    assert!(folder.path().join(failure).join("shrunk.toml").exists(), "{text}");
}

#[test]
fn random_plans_find_a_defect_and_the_report_names_what_they_never_reached() {
    let folder = folder();
    let args = ["fuzz", "-v", "--seeds", "1..300", "--defect", "counter-1", "--corpus", "c", "--shrink-seconds", "1"];
    let text = output(folder.path(), &args, 1);
    assert_contains(
        &text,
        &[
            "no-lost-addition/lost-addition",
            "checkers used          1 of 1\n",
            "left out: fault        lost-disk: a counter",
        ],
    );
    assert!(!text.contains("never reached"), "{text}");
}

#[test]
fn ci_servers_get_a_case_for_each_failure_and_the_canary() {
    let folder = folder();
    let plans = &["passes.toml", "panics.toml"];
    let run = command(folder.path(), &fuzz(plans, &["--seeds", "1..4", "--junit", "campaign.xml"]))
        .env("GITHUB_ACTIONS", "true")
        .env("GITHUB_STEP_SUMMARY", folder.path().join("summary.md"))
        .output()
        .expect("the program starts");
    text(&run, 3);
    assert!(!String::from_utf8_lossy(&run.stdout).contains("::error"), "another program may read standard output");
    assert_eq!(String::from_utf8_lossy(&run.stderr).matches("::error title=").count(), 1);
    assert_contains(
        &read(folder.path(), "campaign.xml"),
        &[
            "<testsuites name=\"reenact\" tests=\"2\" failures=\"0\" errors=\"1\" time=\"0.000\">",
            "<testcase name=\"canary\" classname=\"reenact.campaign\" time=\"0.000\"/>",
            "<testcase name=\"run-panics",
        ],
    );
    assert_contains(&read(folder.path(), "summary.md"), &["## Reenact: campaign", "Reproduce: counter replay c/"]);
}
