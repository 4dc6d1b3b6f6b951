//! Tests obligations: a command must report everything that the system file declares but no run exercised.

use std::{fs, os::unix::fs::PermissionsExt as _};

use crate::{
    folder::{Folder, SERVER},
    image,
    outcome::{
        Outcome,
        Sign::{
            Checked, Doubt, Fingerprint, Held, Impossible, Met, NoVerdict, Not, Passed, Prints, Quotes, Subject, Unmet,
        },
        expect,
    },
    workloads,
};

const CLIENT: &str = "[client]\nwrite = './keeper set db $KEY $VALUE'\nread = './keeper get db $KEY'\nkeys = 4\n";

/// Short runs without a recording run. The kinds of faults follow.
const RUN: &str = "[run]\ntime = '2s'\nrecovery = '3s'\nwithout = ['aimed-faults', 'early-ends']\nfaults = ";

/// Runs a search that its first run makes as large as the default. The system file must end with `[run]`.
fn short_default_search(system: &str, scenario: &str) -> Outcome {
    Folder::new(&format!("{system}\nwork = 1")).line(&format!("run system.toml {scenario} --work-max 1"))
}

/// Runs the first seed of a system file, unless `arguments` name others.
fn run(system: &str, arguments: &[&str]) -> Outcome {
    let seed = if arguments.contains(&"--seeds") { &[][..] } else { &["--seed", "1"] };
    Folder::new(system).outcome(&[&["run", "system.toml", "--jobs", "1"], seed, arguments].concat())
}

#[test]
fn a_cas_is_judged_or_named_as_not_judged() {
    let system = |switch: &str, promise: &str| {
        let server = SERVER.replace("log", &format!("log --{switch}"));
        format!("{server}{CLIENT}cas = './keeper cas db $KEY $OLD $VALUE'\nevery = '20ms'\n{promise}\n{RUN}[]")
    };

    expect(run(&system("careless", "linearizable = false"), &[]), 0, &[Unmet(&["comparison"], &["not-linearizable"])]);
    expect(run(&system("careless", "linearizable = true"), &[]), 1, &[Fingerprint("linearizable/")]);
    expect(run(&system("sound", "linearizable = true"), &[]), 0, &[Met(&["comparison"])]);
}

#[test]
fn a_workload_that_no_run_draws_is_named_and_each_scenario_draws_anew() {
    let lease = workloads::system("lease", "", None);
    let set = "[workload.set]\nadd = './keeper add db $VALUE'\nread = './keeper elements db'\nlinearizable = true\n";
    let system = format!("{}{set}{RUN}[]\n", lease.split_once("[run]").expect("it has this table").0);
    let found = expect(run(&system, &[]), 0, &[]);
    let is_named = |kind| found.has(Unmet(&["workload", kind], &["not-drawn"]));
    assert_ne!(is_named("lease"), is_named("set"), "{found}");
    let tables: String = (1..=6).map(|name| format!("[admin.a{name}]\ncommand = './keeper sum db'\n")).collect();
    expect(run(&(system + &tables), &[]), 0, &[Checked("lease"), Checked("set")]);
}

#[test]
fn an_at_most_one_without_a_claim_is_not_judged() {
    let system = |command: &str| {
        format!(
            "{SERVER}count = 2\n[invariant.leads]\nlocal = true\nholds = 'at-most-one'\ncommand = '{command}'\n{RUN}[]"
        )
    };
    for (command, status, sign) in [
        ("true", 3, Unmet(&["invariant", "leads"], &["no-claim"])),
        ("[ $NODE = db-2 ] || echo leads", 0, Met(&["invariant", "leads"])),
    ] {
        expect(run(&system(command), &[]), status, &[sign]);
    }
}

#[test]
fn a_default_run_proves_nothing_if_something_that_the_file_names_never_ran() {
    let system = |claim: &str, faults: &str| {
        format!(
            "[node.db]\ncount = 2\ncommand = 'exec sleep 1d'\nready = 'true'\n\
             [invariant.leads]\nlocal = true\nproperty = 'at-most-one'\ncommand = '{claim}'\n{RUN}[{faults}]"
        )
    };
    let claims = "[ $NODE = db-2 ] || echo leads";
    expect(short_default_search(&system(claims, "'kill'"), ""), 0, &[]);
    // No procedure starts the spare. Nothing writes, so a full disk makes no call fail.
    let with_spare = format!("[node.unused]\nspare = true\ncommand = 'exec sleep 1d'\n{}", system(claims, "'kill'"));
    for (broken, spot_check) in
        [(with_spare, 0), (system("true", "'kill'"), 3), (system(claims, "'kill', 'disk-full'"), 0)]
    {
        expect(short_default_search(&broken, ""), 3, &[Doubt("never-met")]);
        expect(Folder::new(&broken).line("run system.toml --seeds 1..2"), spot_check, &[]);
    }
    expect(Folder::new(&system("true", "'kill'")).line("run system.toml"), 3, &[Doubt("never-met"), Passed(60)]);
    let exempt = system(claims, "'kill', 'disk-full'") + "\nexempt = ['disk-full']";
    expect(Folder::new(&exempt).line("run system.toml"), 0, &[Passed(20)]);

    let folder = Folder::new(&(system("true", "'kill'") + "\nwork = 1"));
    expect(folder.line("fuzz system.toml --seeds 1..2 --corpus target/corpus"), 3, &[Doubt("never-met")]);
    expect(folder.line("corpus merge target/corpus --corpus target/merged"), 3, &[Prints("leads")]);
    // A hand-written plan needs the invariants, but not the faults of random plans.
    for (claim, status) in [("true", 3), (claims, 0)] {
        folder.write_plan(&system(claim, "'kill', 'disk-full'"), "{ at = '0s', do = 'kill', node = 'db-1' }");
        expect(folder.line("replay plan.toml --seeds 1..20"), status, &[]);
    }
    let alone = system("echo 1", "").replace("count = 2", "").replace("at-most-one", "equal-at-rest");
    expect(folder.replay(&alone, "{ at = '0s', do = 'kill', node = 'db' }"), 0, &[]);
}

#[test]
fn a_search_with_the_default_work_owes_all_and_goes_on_until_it_has_done_so() {
    let system = |work| {
        let node = "[node.db]\ncount = 3\nsetup = 'seq 99 >data'\ncommand = 'exec sleep 1d'\nready = 'true'\n";
        Folder::new(&format!("{node}damage = ['data']\n{RUN}['kill']\nwork = {work}"))
    };
    let search = "run system.toml --work-max 1";
    expect(system(1_000_000).line(search), 0, &[Passed(1), Unmet(&["damage"], &[])]);
    expect(system(1).line(search), 0, &[Passed(2), Met(&["damage"])]);
}

#[test]
fn the_second_seed_upgrades_and_rolls_back() {
    let node = "[node.db]\ncount = 2\ncommand = 'exec sleep 1d'\nupgrade = 'exec sleep 2d'\nready = 'true'\n";
    let folder = Folder::new(&format!("{node}{RUN}['kill', 'upgrade']"));
    expect(folder.line("run system.toml faults --seed 2"), 0, &[Met(&["upgrade"]), Met(&["rollback"])]);
}

#[test]
fn a_search_proves_nothing_if_the_system_refuses_every_call_of_an_admin_table() {
    let system = |command: &str| {
        let admin = format!("[admin.inspect]\ncommand = '{command}'\nmay-refuse = true\n");
        format!("[node.db]\ncommand = 'exec sleep 1d'\nready = 'true'\n{admin}{RUN}['kill']")
    };
    let search = |command| short_default_search(&system(command), "inspect");
    expect(search("true"), 0, &[Met(&["admin", "inspect"])]);
    expect(search("false"), 3, &[Doubt("never-met"), Unmet(&["admin", "inspect"], &[])]);
    expect(run(&system("echo assertion failed; exit 101"), &["inspect"]), 1, &[Quotes("assertion")]);
}

#[test]
fn a_default_run_proves_nothing_if_a_dump_was_never_compared() {
    let system =
        |operations: &str| format!("{SERVER}[client]\n{operations}dump = '/here/keeper dump $NODE'\n{RUN}['kill']");
    let writes = "write = '/here/keeper set db $KEY $VALUE'\nread = '/here/keeper get db $KEY'\n";
    expect(run(&system(writes), &[]), 0, &[Met(&["dump"])]);
    // This client never prints its operations.
    let silent = system("command = 'for turn in 1 2 3 4 5 6; do /here/keeper set db a 1; sleep 0.5; done'\n");
    expect(short_default_search(&silent, ""), 3, &[Doubt("never-met"), Unmet(&["dump"], &["not-compared"])]);
}

#[test]
fn a_default_run_proves_nothing_if_the_copies_were_never_counted() {
    let system = |operations: &str| {
        let client = format!("[client]\n{operations}dump = '/here/keeper dump $NODE'\ncopies = 1\n");
        format!("{SERVER}stores = 'part'\n{client}{RUN}['kill']")
    };
    expect(run(&system("write = '/here/keeper set db $KEY $VALUE'\n"), &[]), 0, &[Met(&["copy-count"])]);
    let silent = system("command = 'for turn in 1 2 3 4 5 6; do /here/keeper set db a 1; sleep 0.5; done'\n");
    expect(short_default_search(&silent, ""), 3, &[Doubt("never-met"), Unmet(&["copy-count"], &[])]);
}

#[test]
fn a_damage_pattern_that_matches_nothing_cannot_be_judged() {
    let system = |pattern: &str| {
        let cache = "[node.cache]\ncount = 2\nsetup = 'echo intact > spare'\ncommand = '/here/keeper relay db'";
        format!("{SERVER}{cache}\ndamage = ['{pattern}']\n{CLIENT}routes = true\n{RUN}['kill', 'damage']")
    };
    let seeds = ["--seeds", "1..3"];
    expect(run(&system("absent*"), &seeds), 3, &[Impossible(&["pattern", "absent*"], &["no-match"])]);
    expect(run(&system("spa*"), &seeds), 0, &[Not(&Impossible(&[], &[]))]);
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
    expect(run(&system("/here/keeper"), &upgrade), 3, &[Impossible(&["release-in"], &[])]);
    // The first folder may be meant for the clients, until it has a program with the name of the server.
    expect(run(&system("/here/keeper"), &["--path", release]), 0, &[Unmet(&["release-in"], &["only-clients"])]);
    fs::copy(format!("{release}/server"), format!("{release}/keeper")).expect("the folder is writable");
    expect(run(&system("/here/keeper"), &["--path", release]), 3, &[Impossible(&["release-in"], &[])]);
    expect(
        run(&system("exec $(command -v server || echo /here/keeper)"), &upgrade),
        1,
        &[Quotes("this release is broken")],
    );
}

/// Runs a template with one command, in a service with these keys.
fn run_template(name: &str, script: &str, keys: &str) -> Outcome {
    let folder = image::folder(&[]);
    let command = format!("v1/main/{name}");
    folder.write(&command, &format!("#!/bin/sh\n{script}\n"));
    fs::set_permissions(folder.path(&command), fs::Permissions::from_mode(0o755)).expect("the file exists");
    let services = format!(
        "services:\n  db: {{image: target/db.tar}}\n  \
         driver: {{image: target/db.tar, volumes: ['./v1:/opt/antithesis/test/v1'], {keys}}}\n"
    );
    folder.write("compose.yaml", &(services + "x-reenact: {run: {time: 2s, recovery: 3s, faults: []}}\n"));
    folder.line("run compose.yaml --seed 1")
}

#[test]
fn a_driver_that_outlasts_the_run_does_not_pass() {
    let with = |script| run_template("singleton_driver_suite", script, "entrypoint: sleep 1d");
    let found = with("sleep 120; exit 1");
    let fails = found.status == 1 && found.has(Subject("main/singleton_driver_suite"));
    assert!(fails || found.status == 3 && found.has(Impossible(&["templates"], &["no-end-in-time"])), "{found}");
    expect(with("sleep 1"), 0, &[Held("command", "main/singleton_driver_suite", 1)]);
}

#[test]
fn a_template_whose_service_has_ended_does_not_pass() {
    let with = |script, keys| run_template("parallel_driver_work", script, keys);
    expect(
        with("exit 1", "entrypoint: sh, stdin_open: true"),
        1,
        &[Fingerprint("assertions/command-fails/main/parallel_driver_work")],
    );
    expect(
        with("sleep 0.2", "entrypoint: sh, stdin_open: true"),
        0,
        &[Held("command", "main/parallel_driver_work", 1)],
    );
    expect(with("exit 1", "entrypoint: sh"), 3, &[NoVerdict("template")]);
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
    folder.expect(&system, step, 1, Fingerprint("programs-go-on/"));
    folder.write_plan(&format!("{system}rolling = false\n"), step);
    let (status, log) = folder.run(&["replay", "plan.toml", "--log", "info"]);
    assert!(status == 0 && log.matches("<upgraded>").count() == 2, "{log}");
}
