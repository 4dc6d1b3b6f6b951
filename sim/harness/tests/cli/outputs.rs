//! Tests which files the commands replace, and which plans they take as one failure.

use std::{fs::File, os::unix::fs::symlink};

use crate::program::{Script, assert_contains, command, folder, output, read, text, write};

/// Commands whose last word is the file that they write, each with its exit status.
const WRITERS: [(&str, i32); 8] = [
    ("shrink fails.toml --jobs 1 -o", 0),
    ("report fails.toml --jobs 1 -o", 0),
    ("explain fails.toml --jobs 1 --runs 1 -o", 0),
    ("replay passes.toml --record", 0),
    ("run --seed 1 --junit", 0),
    ("fuzz --plan passes.toml --seeds 1..1 --new-build --junit", 0),
    ("check history.edn --html", 1),
    ("defects --defect counter-1 --bases 1 --out", 0),
];

const SYSTEM_FILE: &str = "[node.db]\ncommand = 'db'\n";

const STALE_READ: &str =
    "{:process 0, :type :invoke, :f :read, :value nil}\n{:process 0, :type :ok, :f :read, :value 1}\n";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn no_option_replaces_a_file_of_another_kind() {
    let folder = folder();
    write(folder.path(), "system.toml", SYSTEM_FILE);
    write(folder.path(), "history.edn", STALE_READ);
    symlink("system.toml", folder.path().join("link")).expect("the folder is writable");
    let lines = WRITERS.iter().map(|(line, _)| *line).chain(["fuzz --seeds 1..1000 --update-baseline --baseline"]);
    for line in lines {
        for (victim, contents) in [("link", SYSTEM_FILE), ("./history.edn", STALE_READ)] {
            assert_contains(&output(folder.path(), &words(&format!("{line} {victim}")), 2), &[victim, "exists and is"]);
            assert_eq!(read(folder.path(), victim), contents, "{line}");
        }
    }
}

#[test]
fn each_option_replaces_an_empty_file_and_its_own_output() {
    let folder = folder();
    write(folder.path(), "history.edn", STALE_READ);
    for (line, status) in WRITERS {
        write(folder.path(), "out", "");
        for seeds in ["1..1", "2..2"] {
            output(folder.path(), &words(&format!("{} out", line.replace("1..1", seeds))), status);
            assert_ne!(read(folder.path(), "out"), "", "{line}");
        }
    }
}

#[test]
fn standard_output_may_be_a_file_that_has_other_text() {
    let folder = folder();
    write(folder.path(), "log", "earlier output\n");
    let log = File::options().append(true).open(folder.path().join("log")).expect("the file exists");
    let run = command(folder.path(), &words("run --seed 1 --junit /dev/stdout")).stdout(log).output();
    text(&run.expect("the program starts"), 0);
    assert_contains(&read(folder.path(), "log"), &["<testsuites"]);
}

#[test]
fn files_with_derived_names_replace_no_file_of_another_kind() {
    for (line, victim) in [
        ("run s --seed 1 --out .", "faults-1.toml"),
        ("run s --seed 1 --out .", "cut-faults-1.toml"),
        ("run s --seed 1 --out .", "faults-1.html"),
        ("shrink plan.toml -o index.toml", "index.html"),
        ("report plan.toml", "plan.html"),
    ] {
        let script = Script::new("loses");
        script.write("plan.toml", &script.output("plan s --seed 1", 0));
        script.write(victim, SYSTEM_FILE);
        script.output(line, 2);
        assert_eq!(script.read(victim), SYSTEM_FILE, "{line}");
    }
    output(folder().path(), &words("shrink fails.toml -o small.html"), 2);
}

#[test]
fn a_failure_replaces_only_the_same_failure_of_the_same_system() {
    let script = Script::new("loses");
    script.write("other", "loses too");
    let run = |system: &str, name: &str| {
        assert_contains(&script.output(&format!("run {system} --seed 1 --out o"), 1), &[&format!("o/{name}.toml")]);
        [".toml", ".txt", ".html"].map(|extension| script.read(&format!("o/{name}{extension}")))
    };
    let first = run("s", "faults-1");
    let second = run("other", "faults-1.2");
    assert_ne!(first[0], second[0]);
    assert_eq!([script.read("o/faults-1.toml"), script.read("o/faults-1.txt"), script.read("o/faults-1.html")], first);
    assert_eq!(run("s", "faults-1"), first);
    assert_eq!(run("other", "faults-1.2"), second);

    let another_failure = first[0].replace("\nfingerprint = \"", "\nfingerprint = \"another ");
    script.write("o/faults-1.toml", &another_failure);
    run("s", "faults-1.3");
    assert_eq!(script.read("o/faults-1.toml"), another_failure);
}

#[test]
fn the_cut_and_whole_plans_may_accompany_their_original() {
    let script = Script::new("loses-after-fault");
    script.output("run s --seeds 1..2 --out .", 1);
    for name in ["cut-faults-1.toml", "whole-faults-1.toml"] {
        script.write(name, "not read");
    }
    for (line, status) in [("shrink", 0), ("report", 0), ("confirm", 1), ("replay --record /dev/null", 1)] {
        script.output(&format!("{line} cut-faults-1.toml faults-1.toml whole-faults-1.toml"), status);
        script.output(&format!("{line} cut-faults-1.toml faults-1.toml faults-2.toml"), 2);
    }
    assert_contains(&script.read("faults-1.shrunk.toml"), &["a write is lost"]);
}

#[test]
fn confirm_adds_the_failure_rate_only_on_request() {
    let script = Script::new("loses");
    script.output("run s --seed 1 --out .", 1);
    let saved = script.read("faults-1.toml");
    script.write("fixed", "");
    script.output("confirm faults-1.toml --system fixed --runs 20", 0);
    script.output("confirm faults-1.toml --system fixed --runs 20 --no-update", 0);
    assert_eq!(script.read("faults-1.toml"), saved);
    script.output("confirm faults-1.toml --system fixed --runs 20 --update", 0);
    assert_contains(&script.read("faults-1.toml"), &["[recorded.test]"]);
}

#[test]
fn shrink_finishes_removing_steps_before_it_measures() {
    // The removal of the step is the third run. It outlasts the share of the budget that the search always gets.
    let script = Script::new("loses takes-10s-in-run-3");
    script.write("plan.toml", &script.output("plan s --seed 1", 0));
    script.output("shrink plan.toml --budget 20s --jobs 1 -o small.toml", 0);
    assert!(script.read("runs").starts_with("1 1\n1 1\n1 0\n"));
    assert!(!script.read("small.toml").split("[recorded]").next().unwrap_or_default().contains("crash"));
}
