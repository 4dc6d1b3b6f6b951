//! Checks that Reenact accounts for each input of a workload: its operation files, its secrets, and a state with no
//! lines to compare.

use crate::{
    folder::Folder,
    image,
    outcome::{
        Sign::{Fingerprint, Impossible, Met, Not, Prints, Unmet},
        expect,
    },
};

const SYSTEM: &str = "[node.db]\ncommand = 'exec /here/keeper records restart'\n\
    [workload.operations]\nfiles = 'requests/*.txt'\napply = './keeper apply db'\n\
    [invariant.state]\ncommand = './keeper fields db'\nholds = 'survives'\n\
    [run]\nfaults = ['kill']\nrecovery = '2s'\n";

fn project(system: &str) -> Folder {
    let folder = Folder::new(system);
    for name in ["a", "b", "c"] {
        folder.write(&format!("requests/{name}.txt"), &format!("put {name} size=1\n"));
    }
    folder
}

#[test]
fn the_summary_names_the_files_that_never_ran() {
    let (folder, last) = (project(SYSTEM), ["input", "requests/c.txt"]);
    expect(folder.line("run system.toml --seeds 1..2"), 0, &[Met(&["input", "requests/a.txt"]), Unmet(&last, &[])]);
    expect(folder.run(&["run", "system.toml", "--seeds", "1..2"]), 0, &[Prints("requests/c.txt")]);
    expect(folder.line("run system.toml --seeds 1..3"), 0, &[Met(&last), Not(&Unmet(&["input"], &[]))]);
}

#[test]
fn an_edited_file_of_operations_is_another_build() {
    let folder = project(SYSTEM);
    let fuzz = |more: &str| folder.line(&format!("fuzz system.toml --seeds 1..3 --no-shrink --corpus target/c {more}"));
    expect(fuzz(""), 0, &[]);
    folder.write("requests/b.txt", "put b colour=red\nput c size=1\n");
    expect(fuzz(""), 2, &[Prints("--new-build")]);
    expect(fuzz("--new-build"), 1, &[]);
}

#[test]
fn runs_that_compare_no_line_prove_nothing() {
    let folder = project(&SYSTEM.replace("fields db", "fields db >&2"));
    expect(folder.line("run system.toml --seeds 1..3"), 3, &[Impossible(&["invariant", "state"], &["no-line"])]);
}

#[test]
fn a_secret_in_an_operation_reaches_the_server_but_not_the_plan() {
    let folder = image::folder(&[]);
    let compose = r#"
services:
  db: {image: target/db.tar, entrypoint: [keeper, records, restart]}
x-reenact:
  client: {env: {TOKEN: "${TOKEN}"}}
  workload: {operations: {learn: 'echo $$TOKEN', generate: sh generate, apply: sh apply}}
  invariant: {state: {command: ./keeper fields db, holds: survives}}
  run: {faults: [kill], recovery: 2s}"#;
    folder.write("compose.yaml", compose);
    folder.write(".env", "TOKEN=battery-staple\n");
    folder.write("generate", "read -r learned; for n in 1 2 3 4; do echo $learned $TOKEN put r$n colour=red; done");
    folder.write("apply", "sed -n \"s/^$TOKEN $TOKEN //p\" | ./keeper apply db");
    expect(folder.line("run compose.yaml --seeds 1..4"), 1, &[Fingerprint("survives/lost/state: colour")]);
    expect(folder.run(&["plan", "compose.yaml", "--seed", "1"]), 0, &[Prints("put r1"), Not(&Prints("battery"))]);
}
