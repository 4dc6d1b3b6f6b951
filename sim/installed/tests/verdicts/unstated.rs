//! Tests that Reenact asks for a guarantee if the verdict depends on it, and the system file does not state it.

use crate::{
    folder::Folder,
    outcome::{
        Sign::{All, Asks, Checked, Doubt, Excuse, Fingerprint, Gap, Is, Met, Not, Prints},
        expect,
    },
    promises::CLOCK,
    workloads,
};

const KEY: &str = "client.linearizable";

/// A server with a relay, and a client with these keys.
fn keys(switch: &str, client: &str) -> String {
    format!(
        "[node.db]\ncommand = '/here/keeper serve log --{switch}'\n[node.relay]\ncommand = '/here/keeper relay db'\n\
         [client]\nwrite = './keeper set $NODE $KEY $VALUE'\nread = './keeper get $NODE $KEY'\n{client}\nkeys = 4\n\
         every = '20ms'\n[run]\ntime = '1s'\nrecovery = '5s'\nwithout = ['aimed-faults']\nfaults = ['clock']\n"
    )
}

#[test]
fn a_stale_read_raises_a_question_that_either_answer_settles() {
    let (folder, dump) = (Folder::new(""), "dump = './keeper dump $NODE'");
    folder.expect(&keys("stale", dump), CLOCK, 3, Asks(KEY));
    folder.expect(&keys("stale", &format!("{dump}\nlinearizable = false")), CLOCK, 0, Gap(&["stale-reads"]));
    folder.expect(&keys("stale", &format!("{dump}\nlinearizable = true")), CLOCK, 1, Fingerprint("linearizable/"));
    folder.expect(&keys("", dump), CLOCK, 0, Not(&Gap(&["stale-reads"])));
}

#[test]
fn a_final_read_that_lags_raises_the_question_too() {
    // Only the relay lags, and only just after the faults.
    let system = |answer: &str| {
        let read = "read = 'case $NODE$(date +%S) in relay2[234]) ;; *) ./keeper get $NODE $KEY ;; esac'";
        keys("", answer).replace("read = './keeper get $NODE $KEY'", read).replace("every = '20ms'", "every = '1h'")
    };
    let system = |answer| system(answer).replace("time = '1s'", "time = '2s'");
    let stale = Is("/plans/0/runs/0/evidence/unstated/0/term/0", "stale-read");
    Folder::new("").expect(&system(""), CLOCK, 3, stale);
    Folder::new("").expect(&system("linearizable = false"), CLOCK, 0, Checked("acknowledged"));
}

#[test]
fn a_cas_that_does_not_compare_raises_the_question() {
    let (folder, cas) = (Folder::new(""), "cas = './keeper cas $NODE $KEY $OLD $VALUE'");
    folder.expect(&keys("careless", cas), CLOCK, 3, Asks(KEY));
    folder.expect(&keys("", cas), CLOCK, 0, Met(&["comparison"]));
}

#[test]
fn a_violation_outranks_a_question() {
    let system = keys("stale", "verify = 'false'");
    Folder::new("").expect(&system, CLOCK, 1, All(&[Fingerprint("client-agrees/"), Not(&Asks(KEY))]));
}

#[test]
fn every_command_that_judges_names_the_key() {
    let folder = Folder::new(&keys("stale", "dump = './keeper dump $NODE'"));
    folder.write_plan(&keys("stale", "dump = './keeper dump $NODE'"), CLOCK);
    expect(folder.line("run system.toml --seed 1"), 3, &[Asks(KEY), Doubt("unstated")]);
    for line in [
        "run system.toml --seed 1",
        "replay plan.toml",
        "fuzz system.toml --seeds 1..1 --corpus target/corpus",
        "corpus merge target/corpus --corpus target/merged",
    ] {
        expect(folder.run(&line.split(' ').collect::<Vec<_>>()), 3, &[Prints(KEY)]);
    }
    expect(folder.line("run system.toml --seed 1 --without-check linearizable"), 0, &[]);
}

#[test]
#[ignore = "night: it shrinks a failure, and measures its rate"]
fn a_fix_is_not_confirmed_while_a_question_is_open() {
    let folder = Folder::new("").explaining();
    let system = keys("$(cat /here/switch)", "dump = './keeper dump $NODE'\nverify = './keeper get db k; . ./verdict'");
    folder.write("switch", "stale");
    folder.write("verdict", "false");
    folder.write_plan(&system.replace("'20ms'", "'100ms'"), CLOCK);
    expect(folder.line("shrink plan.toml -o kept.toml"), 0, &[]);
    folder.write("verdict", "true");
    expect(folder.run(&["confirm", "kept.toml", "--runs", "10"]), 3, &[Prints(KEY)]);
    folder.write("switch", "sound");
    expect(folder.line("confirm kept.toml --runs 10"), 0, &[]);
}

#[test]
fn a_workload_is_asked_for_its_guarantee() {
    let folder = Folder::new("");
    for (kind, switch, stated, key) in [
        ("set", "stale", "linearizable = true", "linearizable"),
        ("counter", "stale", "linearizable = true", "linearizable"),
        ("queue", "forgets", "once = true", "no-redelivery"),
    ] {
        let system = |switch, answer: &str| {
            let system = workloads::system(kind, switch, None).replace(stated, answer);
            // A second `put` makes up for a dropped one, so that only acknowledgements are lost.
            system.replace("./keeper put $NODE $VALUE", "./keeper put $NODE $VALUE; ./keeper put $NODE $VALUE")
        };
        folder.expect(&system(switch, ""), CLOCK, 3, Asks(&format!("workload.{kind}.{key}")));
        folder.expect(&system(switch, &format!("{key} = false")), CLOCK, 0, Checked(kind));
        folder.expect(&system("", ""), CLOCK, 0, Checked(kind));
    }
}

#[test]
fn a_duplicate_long_after_the_recovery_time_is_found() {
    let system = |again: &str| {
        format!(
            "[node.db]\ncommand = '(sleep 1800; {again}) & exec /here/keeper services log --'\n\
             [workload.jobs]\nsubmit = './keeper add db $VALUE'\ncompleted = './keeper elements db'\n\
             [run]\ntime = '1s'\nrecovery = '2s'\n"
        )
    };
    let late = Gap(&["late-duplicates"]);
    Folder::new("").expect(&system("/here/keeper add db 1"), CLOCK, 1, Fingerprint("jobs/doubled"));
    Folder::new("").expect(&system("true"), CLOCK, 0, Not(&late));
    Folder::new("").expect(&system("true").replace("sleep 1800", "while sleep 0.1; do :; done"), CLOCK, 0, late);
}

#[test]
fn a_step_that_loses_all_writes_must_say_so() {
    let admin =
        |answer: &str| format!("[admin.p]\nnode = 'db'\nsteps = [{{ do = 'wipe'{answer} }}, {{ do = 'start' }}]\n");
    let only_db = keys("", "").replace("[node.relay]\ncommand = '/here/keeper relay db'\n", "");
    let step = "{ at = '500ms', do = 'admin', name = 'p' }";
    let folder = Folder::new("");
    for system in [only_db, workloads::system("set", "", None)] {
        folder.expect(&(system.clone() + &admin("")), step, 3, Asks("admin.p.steps.may-lose"));
        folder.expect(&(system + &admin(", may-lose = true")), step, 0, Excuse(&["loss"]));
    }

    // The data is on another machine, so nothing is lost.
    let relay = admin("").replace("'db'", "'relay'");
    folder.expect(&(keys("", "") + &relay), step, 0, Excuse(&["loss"]));
}

#[test]
fn a_failover_that_loses_acknowledged_writes_must_say_so() {
    // With `FRESH`, the survivor catches up before its dump, as if it were a synchronous replica.
    let system = |env: &str, answer: &str| {
        format!(
            "[node.db]\ncount = 2\ncommand = '{env} /here/keeper member'\n[client]\nevery = '20ms'\n\
             write = './keeper set $(./keeper leader $NODE) $KEY $VALUE'\ndump = './keeper dump $NODE'\nkeys = 100\n\
             [admin.p]\nnode = 'db-2'\nsteps = [{{ do = 'lose', node = 'db-1'{answer} }}, \
             {{ do = 'run', command = './keeper promote $NODE' }}]\n[run]\ntime = '2s'\nrecovery = '3s'\n"
        )
    };
    let (folder, step) = (Folder::new(""), "{ at = '1s', do = 'admin', name = 'p' }");
    folder.expect(&system("", ""), step, 3, Asks("admin.p.steps.may-lose"));
    folder.expect(&system("", ", may-lose = true"), step, 0, Excuse(&["loss"]));
    folder.expect(&system("", ", may-lose = false"), step, 1, Fingerprint("acknowledged/"));
    folder.expect(&system("FRESH=yes", ""), step, 0, Checked("acknowledged"));
}
