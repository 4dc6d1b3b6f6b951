//! Things that a system file declares. A command names each one that no run has tested.

use std::{fs, os::unix::fs::PermissionsExt as _};

use crate::{
    folder::{Folder, SERVER, one_line},
    image::{self, expect},
    workloads,
};

const CLIENT: &str = "[client]\nwrite = './keeper set db $KEY $VALUE'\nread = './keeper get db $KEY'\nkeys = 4\n";

/// Short runs without a recording run. The kinds of faults follow.
const RUN: &str = "[run]\ntime = '2s'\nrecovery = '3s'\nwithout = ['aimed-faults', 'early-ends']\nfaults = ";

/// Runs the first seed of a system file, unless `arguments` name others.
fn run(system: &str, arguments: &[&str]) -> (i32, String) {
    let seed = if arguments.contains(&"--seeds") { &[][..] } else { &["--seed", "1"] };
    let (status, text) = Folder::new(system).run(&[&["run", "system.toml", "--jobs", "1"], seed, arguments].concat());
    (status, one_line(&text))
}

#[track_caller]
fn expect_pass_without((status, text): (i32, String), words: &str) {
    assert!(status == 0 && !text.contains(words), "wanted 0 without `{words}`, but got {status}: {text}");
}

#[test]
fn a_cas_is_judged_or_named_as_not_judged() {
    let system = |switch: &str, promise: &str| {
        let server = SERVER.replace("log", &format!("log --{switch}"));
        format!("{server}{CLIENT}cas = './keeper cas db $KEY $OLD $VALUE'\nevery = '20ms'\n{promise}\n{RUN}[]")
    };
    let line = "not checked: the comparison of `cas`";
    expect(run(&system("careless", ""), &[]), 0, &[line, "linearizable = true"]);
    expect(run(&system("careless", "linearizable = true"), &[]), 1, &["fingerprint: linearizable/"]);
    expect_pass_without(run(&system("sound", "linearizable = true"), &[]), line);
}

#[test]
fn a_workload_that_no_run_draws_is_named_and_each_scenario_draws_anew() {
    let lease = workloads::system("lease", "", None);
    let set = "[workload.set]\nadd = './keeper add db $VALUE'\nread = './keeper elements db'\nlinearizable = true\n";
    let system = format!("{}{set}{RUN}[]\n", lease.split_once("[run]").expect("it has this table").0);
    let (status, text) = run(&system, &[]);
    let is_named = |kind| text.contains(&format!("not checked: the workload `{kind}`: no run drew it"));
    assert!(status == 0 && is_named("lease") != is_named("set"), "{text}");
    let tables: String = (1..=6).map(|name| format!("[admin.a{name}]\ncommand = './keeper sum db'\n")).collect();
    expect(run(&(system + &tables), &[]), 0, &["`lease` checked", "`set` checked"]);
}

#[test]
fn an_at_most_one_without_a_claim_is_not_judged() {
    let system = |command: &str| {
        format!(
            "{SERVER}count = 2\n[invariant.leads]\nlocal = true\nholds = 'at-most-one'\ncommand = '{command}'\n{RUN}[]"
        )
    };
    let names_it = |text: &str| text.split("not checked: ").skip(1).any(|line| line.contains("`leads`"));
    for (command, is_named) in [("true", true), ("[ $NODE = db-2 ] || echo leads", false)] {
        let (status, text) = run(&system(command), &[]);
        assert!(status == 0 && names_it(&text) == is_named, "{command}: {text}");
    }
}

#[test]
fn a_damage_pattern_that_matches_nothing_cannot_be_judged() {
    let system = |pattern: &str| {
        let cache = "[node.cache]\ncount = 2\nsetup = 'echo intact > spare'\ncommand = '/here/keeper relay db'";
        format!("{SERVER}{cache}\ndamage = ['{pattern}']\n{CLIENT}{RUN}['kill', 'damage']")
    };
    let seeds = ["--seeds", "1..3"];
    expect(run(&system("absent*"), &seeds), 3, &["cannot be checked: ", "absent*"]);
    expect_pass_without(run(&system("spa*"), &seeds), "cannot be checked");
}

#[test]
fn a_release_whose_server_no_machine_runs_does_not_pass() {
    // Machines have a `/tmp` of their own.
    let release = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder can be made");
    for (name, text) in [("server", "echo this release is broken; exit 1"), ("client", "exec /here/keeper \"$@\"")] {
        let program = release.path().join(name);
        fs::write(&program, format!("#!/bin/sh\n{text}\n")).expect("the folder is writable");
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("the file exists");
    }
    let release = release.path().to_str().expect("the path is text");
    let system = |start: &str| {
        let client = CLIENT.replace("./keeper", "$(command -v client || echo ./keeper)");
        format!("[node.db]\ncommand = '{start} serve log'\n{client}{RUN}['kill']")
    };
    let upgrade = ["upgrade-rollback", "--upgrade-path", release];
    expect(run(&system("/here/keeper"), &upgrade), 3, &["cannot be checked: the release in"]);
    // The first folder may be meant for the clients, until it has a program with the name of the server.
    expect(run(&system("/here/keeper"), &["--path", release]), 0, &["not checked: the release in", "only clients"]);
    fs::copy(format!("{release}/server"), format!("{release}/keeper")).expect("the folder is writable");
    expect(run(&system("/here/keeper"), &["--path", release]), 3, &["cannot be checked: the release in"]);
    expect(run(&system("exec $(command -v server || echo /here/keeper)"), &upgrade), 1, &["this release is broken"]);
}

/// Runs a template with one command, in a service with these keys.
fn run_template(name: &str, script: &str, keys: &str) -> (i32, String) {
    let folder = image::folder(&[]);
    let command = format!("v1/main/{name}");
    folder.write(&command, &format!("#!/bin/sh\n{script}\n"));
    fs::set_permissions(folder.path(&command), fs::Permissions::from_mode(0o755)).expect("the file exists");
    let services = format!(
        "services:\n  db: {{image: target/db.tar}}\n  \
         driver: {{image: target/db.tar, volumes: ['./v1:/opt/antithesis/test/v1'], {keys}}}\n"
    );
    folder.write("compose.yaml", &(services + "x-reenact: {run: {time: 2s, recovery: 3s, faults: []}}\n"));
    let (status, text) = folder.run(&["run", "compose.yaml", "--seed", "1"]);
    (status, one_line(&text))
}

#[test]
fn a_driver_that_outlasts_the_run_does_not_pass() {
    let with = |script| run_template("singleton_driver_suite", script, "entrypoint: sleep 1d");
    let (status, text) = with("sleep 120; exit 1");
    assert!(status == 1 && text.contains("suite` fails") || status == 3 && text.contains("`time`"), "{status}: {text}");
    expect(with("sleep 1"), 0, &["`main/singleton_driver_suite` held"]);
}

#[test]
fn a_template_whose_service_has_ended_does_not_pass() {
    let with = |script, keys| run_template("parallel_driver_work", script, keys);
    expect(with("exit 1", "entrypoint: sh, stdin_open: true"), 1, &["`main/parallel_driver_work` fails"]);
    expect(with("sleep 0.2", "entrypoint: sh, stdin_open: true"), 0, &["`main/parallel_driver_work` held"]);
    expect(with("exit 1", "entrypoint: sh"), 3, &["template"]);
}

#[test]
fn without_rolling_no_two_releases_run_at_the_same_time() {
    // The old release needs a second to stop, and the new one refuses to meet it.
    let old =
        "trap \"sleep $(echo $NODE | tr -d db-); exit\" TERM; (trap \"\" TERM; exec /here/keeper serve old) & wait";
    let new = "for n in $NODES; do /here/keeper set $n k v && /here/keeper get $n old | grep yes && exit 1; done; exec /here/keeper serve new";
    let setup =
        "[client]\nsetup = 'for n in $NODES; do ./keeper set $n old yes; done'\nverify = './keeper set db-1 k v'\n";
    let system = format!("[node.db]\ncount = 2\ncommand = '{old}'\nupgrade = '{new}'\n{setup}[run]\ntime = '40s'\n");
    let (folder, step) = (Folder::new(""), "{ at = '1s', do = 'upgrade', node = 'db-1' }");
    folder.expect(&system, step, 1, "programs-go-on");
    folder.write_plan(&format!("{system}rolling = false\n"), step);
    let (status, log) = folder.run(&["replay", "plan.toml", "--log", "info"]);
    assert!(status == 0 && log.matches("<upgraded>").count() == 2, "{log}");
}
