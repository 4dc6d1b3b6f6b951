//! Tests how exits and crashes are reported: every process counts, and different causes get different fingerprints.

use std::fs;

use crate::{
    folder::Folder,
    outcome::{
        Sign::{All, Cause, Checked, Fact, Fingerprint, Gap, NoVerdict, Passed, Quotes, Signal, Subject},
        expect,
    },
    promises::CLOCK,
};

const RUN: &str = "[run]\ntime = '5s'\nrecovery = '3s'\n";

/// A system whose program is a script.
fn script(folder: &Folder, text: &str) -> String {
    folder.write("server.sh", text);
    format!("[node.db]\ncommand = 'sh /here/server.sh'\n{RUN}")
}

#[test]
fn a_crash_counts_while_a_program_stops() {
    let folder = Folder::new("");
    for (handler, status, sign) in [
        ("exit 143", 0, Passed(1)),
        ("sleep 20; kill -SEGV $$", 1, Signal(11)),
        ("echo panic: closed twice; exit 2", 1, Cause("panic while it stops: panic: closed twice")),
        ("", 0, Fact("not-stopped", 1)),
    ] {
        // The first process ends at once, and its child goes on.
        folder.write("child.sh", &format!("trap '{handler}' TERM; while :; do sleep 0.1; done"));
        folder.expect(
            &script(&folder, "sh /here/child.sh; true"),
            "{ at = '4.9s', do = 'restart', node = 'db' }",
            status,
            sign,
        );
    }
}

#[test]
fn a_crash_of_a_child_counts_from_the_first_start() {
    let folder = Folder::new("");
    folder.expect(&script(&folder, "sh -c 'kill -ABRT $$'; sleep 100"), CLOCK, 1, Signal(6));
    folder.expect(&script(&folder, "sh -c 'kill -TERM $$'; sleep 100"), CLOCK, 0, Passed(1));
    folder.expect(&script(&folder, "kill -SEGV $$"), CLOCK, 3, All(&[NoVerdict("system-starts"), Quotes("SIGSEGV")]));
}

#[test]
fn the_end_of_a_daemon_counts() {
    let folder = Folder::new("");
    let system = script(&folder, "test -e started && exec sleep 100; touch started; (sleep 4; echo gone) &");
    folder.expect(&system, "{ at = '4s', do = 'kill', node = 'db' }", 1, Quotes("gone"));
}

#[test]
fn a_helper_does_not_hide_an_end() {
    let folder = Folder::new("");
    let system = script(&folder, "test -e started && exec sleep 100; touch started; sleep 100 & sleep 3; echo done");
    folder.expect(&system, "{ at = '4s', do = 'kill', node = 'db' }", 1, Quotes("done"));
}

#[test]
fn a_port_that_opens_late_counts_after_a_restart() {
    let folder = Folder::new("");
    let system = script(&folder, "test -e log && exec sleep 100; sleep 3; exec /here/keeper serve log");
    folder.expect(
        &system,
        "{ at = '4s', do = 'kill', node = 'db' }",
        1,
        All(&[Cause("does not listen on port"), Quotes("7000")]),
    );
}

#[test]
fn a_fault_of_the_disk_excuses_only_its_own_effects() {
    let folder = Folder::new("");
    let full = "{ at = '0s', do = 'disk-full', node = 'db', for = '1s' }";
    let stall = "{ at = '0s', do = 'disk-fault', node = 'db', kind = 'stall' }";
    let once = |then: &str| format!("test -e /run/once && exec sleep 100; touch /run/once; {then}");
    let writes = "while echo a > file; do sleep 0.1; done 2>/dev/null";
    for (server, step, status) in [
        (once(&format!("{writes}; exit 1")), full, 0),
        (once(&format!("{writes}; kill -ABRT $$")), full, 0),
        (once(&format!("{writes}; kill -SEGV $$")), full, 1),
        (once(&format!("{writes}; sleep 3; exit 1")), full, 1),
        (once("sleep 2.5; exit 1"), full, 1),
        (once("sleep 2.5; echo a > file; sync file; exit 1"), stall, 1),
        (format!("test -e /run/once && exit 1; touch /run/once; {writes}; exit 1"), full, 1),
    ] {
        folder.expect(
            &script(&folder, &server),
            step,
            status,
            if status == 0 { Passed(1) } else { Fingerprint("programs-go-on/ended") },
        );
    }
}

#[test]
fn alarms_see_log_files_and_unfinished_lines() {
    let folder = Folder::new("");
    let power_loss = "{ at = '1s', do = 'power-loss', node = 'db' }";
    for (server, logs, status, sign) in [
        ("sleep 2.5; printf 'bad page'", "[]", 1, Quotes("bad page")),
        ("sleep 2.5; echo bad page > a.log; rm a.log; echo fine > b.log", "['b.log']", 0, Checked("no-alarms")),
        (
            "mkdir -p l; echo fine >> l/a.log; test -e l/old && echo bad page >> l/a.log; touch l/old; sync",
            "['l/*.log']",
            1,
            Quotes("bad page"),
        ),
        (
            "exec 3> /tmp/a; sleep 2.5; mv /tmp/a /tmp/b; touch /tmp/a; echo bad page >&3",
            "['/tmp/a']",
            1,
            Quotes("bad page"),
        ),
        ("(test -e old && echo bad page; echo ready at last) > a; touch old; sync", "['~/a']", 1, Quotes("bad page")),
        ("true", "[]", 0, Gap(&["silent-log", "db"])),
        ("true", "['none.log']", 3, All(&[NoVerdict("log-files"), Quotes("`none.log`")])),
    ] {
        let system =
            script(&folder, &format!("{server}; sleep 100")).replace("[run]", &format!("logs = {logs}\n[run]"));
        folder.expect(&format!("{system}alarms = ['bad*ge']"), power_loss, status, sign);
    }
}

/// Two machines of one kind. A restart finds `old` broken, and the other release ends at once.
const TWO_BUGS: &str = "[node.db]\ncount = 2\n\
    command = 'test -e old && echo $(date) $NODE error: log $$ is torn && exit 1; touch old; sync; sleep 100'\n\
    upgrade = 'echo $(date) $NODE error: unknown format $$; exit 1'\n\
    [run]\ntime = '2s'\nfaults = ['kill', 'upgrade']\n";

/// The fingerprints of the plans that `run` has kept.
fn fingerprints(folder: &Folder) -> Vec<String> {
    let files = fs::read_dir(folder.path("target/reenact")).expect("runs have failed").flatten();
    let plans = files.filter(|file| file.path().extension().is_some_and(|ending| ending == "toml"));
    let lines = |text: String| text.lines().find_map(|line| line.strip_prefix("fingerprint = ").map(str::to_owned));
    let mut all: Vec<String> = plans.filter_map(|plan| lines(fs::read_to_string(plan.path()).ok()?)).collect();
    all.sort();
    all.dedup();
    all
}

#[test]
fn each_cause_has_one_fingerprint() {
    let folder = Folder::new(TWO_BUGS);
    expect(folder.line("run system.toml --seeds 1..12"), 1, &[]);
    let start = "\"programs-go-on/ended/the program ended by itself";
    let wanted = [
        format!("{start}: db: exit: error: log is torn\""),
        format!("{start}: upgraded db: exit: error: unknown format\""),
    ];
    assert_eq!(fingerprints(&folder), wanted);
}

#[test]
fn shrinking_keeps_the_cause() {
    let folder = Folder::new("");
    folder.write_plan(
        TWO_BUGS,
        "{ at = '0s', do = 'kill', node = 'db-2', down = '1.5s' }, { at = '1s', do = 'upgrade', node = 'db-1' }",
    );
    let (_, text) = folder.run(&["shrink", "plan.toml", "--out", "small.toml"]);
    let small = fs::read_to_string(folder.path("small.toml")).unwrap_or_else(|_| panic!("{text}"));
    assert!(small.contains("do = \"upgrade\"") && !small.contains("do = \"kill\""), "{small}");
}

#[test]
fn a_crash_loop_gets_one_last_start_at_the_end_of_the_recovery() {
    // After its kill, the server fails until a lock of this age has expired.
    let system = |seconds: u32| {
        let is_locked = format!("[ -e lock ] && [ $(date +%s) -lt $(($(cat lock) + {seconds})) ]");
        let command = format!("if {is_locked}; then echo error: locked; exit 1; fi; date +%s > lock; exec sleep 1000");
        format!("[node.db]\nrestart = 'always'\ncommand = '{command}'\n[run]\ntime = '1s'\nrecovery = '60s'\n")
    };
    let (folder, kill) = (Folder::new(""), "{ at = '0.9s', do = 'kill', node = 'db' }");
    folder.expect(&system(50), kill, 0, Checked("comes-back"));
    let found = expect(folder.log(&system(80), kill), 1, &[Cause("db: the program has ended: error: locked")]);
    assert_eq!(found.text.matches(" db: error: locked\n").count(), 4, "{found}");
}

#[test]
fn a_node_with_a_grace_period_stops_as_a_container_does() {
    let folder = Folder::new("");
    // The first process finishes its job of two seconds. Its helper must get no signal, and must not outlive it.
    let worker = "trap 'stop=1' TERM
        (trap '' TERM; until [ -e stopped ]; do sleep 1; done; sleep 0.5; echo OUTLIVED) &
        while [ -z $stop ]; do sleep 2 || echo ABORTED; done; sleep 1.5; echo FINISHED; touch stopped";
    folder.write("server.sh", &format!("[ -e stopped ] && exec sleep 100\n{worker}"));
    let restart = "{ at = '0.5s', do = 'restart', node = 'db' }";
    for (key, alarm, status) in [
        ("", "ABORTED", 1),
        ("stop-grace = '4s'", "ABORTED", 0),
        ("stop-grace = '4s'", "OUTLIVED", 0),
        ("stop-grace = '4s'", "FINISHED", 1),
        ("stop-grace = '1s'", "FINISHED", 0),
    ] {
        let system =
            format!("[node.db]\ncommand = 'exec sh /here/server.sh'\nready = 'true'\n{key}\n{RUN}alarms = ['{alarm}']");
        folder.expect(&system, restart, status, if status == 0 { Passed(1) } else { Subject(alarm) });
    }
}

#[test]
fn a_service_that_opens_its_port_late_is_not_a_job() {
    let text = |serves: &str| {
        format!(
            "services:\n  db: {{image: target/db.tar}}\n  api:\n    image: target/db.tar\n    \
             entrypoint: [sh, -c, 'sleep 3; {serves} sleep 1']\nx-reenact: {{run: {{time: 5s}}}}"
        )
    };
    let (folder, step) = (crate::image::folder(&[]), "{ at = '1s', do = 'pause', node = 'db' }");
    expect(folder.compose(&text(""), step), 0, &[crate::outcome::Sign::Gap(&["job", "api"])]);
    expect(folder.compose(&text("keeper serve log &"), step), 1, &[Fingerprint("programs-go-on/")]);
}

#[test]
fn an_error_during_a_stop_fails_the_run_unless_it_is_about_the_network() {
    for (handler, status) in
        [("exit 1", 0), ("echo error: connection refused; exit 1", 0), ("echo error: no checkpoint; exit 1", 1)]
    {
        let node = format!("[node.db]\ncommand = 'trap \"{handler}\" TERM; sleep 1d & wait'\nready = 'true'\n");
        let outcome =
            Folder::new("").replay(&(node + "[run]\ntime = '2s'"), "{ at = '1s', do = 'restart', node = 'db' }");
        crate::outcome::expect(outcome, status, &[]);
    }
}

#[test]
fn a_later_line_does_not_hide_an_error_in_a_shutdown() {
    let refused = "echo failed to notify a peer: connection refused";
    for (handler, status) in [(refused.to_owned(), 0), (format!("echo error: no checkpoint; {refused}"), 1)] {
        let folder = Folder::new("");
        folder.write("server.sh", &format!("trap '{handler}; exit 1' TERM; sleep 1d & wait"));
        let system = "[node.db]\ncommand = 'exec sh /here/server.sh'\nready = 'true'\n[run]\ntime = '2s'";
        let sign = if status == 0 { Passed(1) } else { Cause("while it stops") };
        folder.expect(system, "{ at = '1s', do = 'restart', node = 'db' }", status, sign);
    }
}
