//! Tests invalid arguments and files, the lists, and the help texts.

use crate::program::{PASSES, assert_contains, folder, output, read, run, write};

#[test]
fn wrong_usage_exits_with_2_and_says_what_is_right() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let cases: &[(&[&str], &[&str])] = &[
        (&["run", "--seeds", "9..3"], &["9..3", "write `3..9`"]),
        (&["run", "--seeds", "a..b"], &["`a` is not a decimal number"]),
        (&["run", "--seed", "-1"], &["-1"]),
        (&["run", "chrashes"], &["unknown scenario `chrashes`, did you mean `crashes`?", "swarm"]),
        (&["run", "--defect", "counter-0"], &["unknown defect `counter-0`", "counter-1"]),
        (&["run", "--without-check", "none"], &["unknown checker `none`", "no-lost-addition"]),
        (&["run", "--jobs", "0"], &["0"]),
        (&["run", "--run-timeout", "5"], &["its unit should be one of"]),
        (&["run", "--run-timeout", "0s"], &["more than zero"]),
        (&["run", "--junit", "no-folder/runs.xml"], &["the directory no-folder does not exist; create it first"]),
        (&["run", "--junit", "."], &["is a directory; name a file in it"]),
        (&["run", "--out", "/dev/null"], &["/dev/null is not a directory; name another one"]),
        (&["run", "--sedes", "1..2"], &["--sedes", "--seeds"]),
        (&["defects", "--out", "no-folder/out.json"], &["--out: the directory no-folder does not exist"]),
        (&["defects", "--seconds", "0"], &["0"]),
        (&["defects", "--compare", "no-file"], &["cannot read no-file"]),
        (&["defects", "--compare", "x.json", "--json"], &["--compare <FILE>", "--json"]),
        (&["plan", "none", "--seed", "1"], &["unknown scenario"]),
        (&["determinism", "--seeds", "3..1"], &["write `1..3`"]),
        (&["compare"], &["PROGRAM"]),
        (&["compare", "no-file"], &["cannot find the earlier build no-file"]),
        (&["compare", "/etc/passwd"], &["/etc/passwd is no earlier build of this program: Permission denied"]),
        (&["compare", "/bin/true", "--seeds", "1..2"], &["/bin/true is no earlier build of this program: "]),
        (&["replay"], &["FILE.toml"]),
        (&["list", "nothing"], &["steps", "knobs"]),
        (&["fuzz", "--seeds", "9..3"], &["write `3..9`"]),
        (&["fuzz", "--minutes", "0"], &["more than zero"]),
        (&["fuzz", "--minutes", "x"], &["not a number of minutes"]),
        (&["fuzz", "--minutes", "1", "--seeds", "1..2"], &["cannot be used with"]),
        (&["fuzz", "--shard", "4/3"], &["there is no part 4 of 3"]),
        (&["fuzz", "--shard", "x"], &["write `1/3`"]),
        (&["fuzz", "--defect", "counter-0"], &["unknown defect `counter-0`"]),
        (&["fuzz", "--plan", "absent.toml"], &["cannot read the plan absent.toml"]),
        (&["corpus", "show", "x"], &["there is no corpus in target/reenact/corpus"]),
        (&["corpus", "merge"], &["FROM"]),
        (&["corpus"], &["list"]),
        (&[], &["Usage"]),
    ];
    for (args, words) in cases {
        assert_contains(&output(folder.path(), args, 2), words);
    }
    assert_eq!(std::fs::read_dir(folder.path()).expect("the folder exists").count(), 0, "nothing was written");
}

#[test]
fn nothing_runs_unless_every_plan_can_be_read() {
    let folder = folder();
    write(folder.path(), "wrong.toml", &PASSES.replace("do = \"crash\"", "do = \"crsh\""));
    for (name, words) in [
        ("absent.toml", &["cannot read the plan absent.toml"][..]),
        ("wrong.toml", &["wrong.toml:4:57: unknown kind of step `crsh`, did you mean `crash`?"]),
    ] {
        let refused = run(folder.path(), &["replay", "passes.toml", name]);
        assert!(refused.stdout.is_empty(), "{refused:?}");
        assert_contains(&crate::program::text(&refused, 2), words);
    }
}

#[test]
fn a_shrunk_plan_never_replaces_the_original() {
    let folder = folder();
    std::os::unix::fs::symlink("fails.toml", folder.path().join("link.toml")).expect("the folder is writable");
    for (out, words) in [
        ("fails.toml", "fails.toml is the plan to shrink; name another file"),
        ("link.toml", "link.toml is the plan to shrink; name another file"),
        ("no-folder/out.toml", "the directory no-folder does not exist"),
        (".", "is a directory; name a file in it"),
    ] {
        assert_contains(&output(folder.path(), &["shrink", "fails.toml", "--out", out], 2), &["--out: ", words]);
    }
    assert_eq!(read(folder.path(), "fails.toml"), harness::counter::CANARY);
}

#[test]
fn results_of_another_version_or_with_unknown_defects_are_not_compared() {
    let folder = folder();
    let compare = |version: u64, defect: &str, status| {
        let row = format!("{{\"defect\": \"{defect}\", \"searches\": []}}");
        write(
            folder.path(),
            "old.json",
            &format!("{{\"reenact_defects\": {version}, \"seconds\": 1, \"rows\": [{row}]}}"),
        );
        output(folder.path(), &["defects", "--compare", "old.json"], status)
    };
    assert_contains(&compare(9, "counter-1", 2), &["old.json: the file has version 9"]);
    assert_contains(&compare(1, "counter-0", 2), &["old.json: this build has no defect `counter-0`"]);
    assert_contains(&compare(1, "counter-1", 4), &["nothing ran"]);
}

#[test]
fn lists_are_for_people_and_for_programs() {
    let folder = folder();
    assert_contains(&output(folder.path(), &["list", "steps"], 0), &["crash", "down: time (default \"0s\")"]);
    assert_contains(&output(folder.path(), &["list", "scenarios"], 0), &["crashes", "> counter run swarm"]);
    let rows = output(folder.path(), &["list", "steps", "--json"], 0);
    let rows: Vec<serde_json::Value> = serde_json::from_str(&rows).expect("a JSON array");
    let has_line = |row: &serde_json::Value| row["line"].as_str().is_some_and(|line| line.contains("do = \"add\""));
    assert!(rows.iter().any(|row| row["name"] == "add" && has_line(row)), "{rows:?}");
}

#[test]
fn only_the_reference_lists_the_commands_and_options_for_developers() {
    let folder = folder();
    let printed = |arguments: &[&str]| output(folder.path(), arguments, 0);
    assert!(!printed(&["help"]).contains("\n  defects ") && !printed(&["help", "fuzz"]).contains("-baseline"));
    assert_contains(&printed(&["help", "defects"]), &["--seconds"]);
    assert_contains(&printed(&["reference"]), &["### `reenact defects ", "| `--baseline <", "| `--update-baseline` |"]);
}

#[test]
fn the_help_names_the_command_of_the_system() {
    let folder = folder();
    assert_contains(&output(folder.path(), &["help"], 0), &["Usage: counter [OPTIONS] <COMMAND>", "Exit status:"]);
    for command in ["run", "replay"] {
        let words = [&*format!("Usage: counter {command} "), "Exit status:"];
        assert_contains(&output(folder.path(), &[command, "--help"], 0), &words);
    }
}
