//! Tests the checkers for keys: each switch of `keeper` violates a property, and each kind of client must detect that.

use crate::{
    folder::{Folder, SERVER},
    outcome::Sign::{
        self, All, Asks, Cause, Checked, Doubt, Fingerprint, Gap, Machine, NoVerdict, Quotes, Says, Signal, Subject,
    },
    wording,
};

/// The machine with the data restarts in the middle of the run, or at its very end.
const MIDDLE: &str = "{ at = '2.5s', do = 'kill', node = 'db', down = '100ms' }";
const END: &str = "{ at = '2.999s', do = 'kill', node = 'db', down = '100ms' }";

/// A fault that does no harm.
pub const CLOCK: &str = "{ at = '0s', do = 'clock', node = 'db', by = '1ms' }";

/// A write or a removal that the system acknowledged is not in effect.
pub const LOST: Sign = Fingerprint("acknowledged/lost-");

/// The switch, the steps, further keys of the client, the exit status, and the signs of the broken promise.
#[rustfmt::skip]
const SWITCHES: &[(&str, &str, &str, i32, &[Sign])] = &[
    ("", MIDDLE, "linearizable = true", 0,
        &[Checked("acknowledged"), Checked("machines-agree"), Checked("linearizable")]),
    ("lazy", "{ at = '2.5s', do = 'power-loss', node = 'db', disk = 'posix' }", "", 1, &[LOST]),
    ("loses", MIDDLE, "", 1, &[LOST]),
    ("brings-back", END, "", 1, &[Fingerprint("acknowledged/lost-removal")]),
    ("invents", MIDDLE, "", 1, &[Fingerprint("acknowledged/invented")]),
    ("stale", CLOCK, "linearizable = true", 1, &[Fingerprint("linearizable/no-order")]),
    ("late", END, "", 1, &[Fingerprint("comes-back/"), Cause("fails although all faults have ended")]),
    ("differs", CLOCK, "", 1, &[Fingerprint("machines-agree/")]),
    ("refuses", END, "", 1, &[Fingerprint("comes-back/"), Cause("no write works"), Quotes("read-only")]),
    ("forgets", MIDDLE, "", 1, &[LOST]),
    ("busy", "{ at = '0s', do = 'kill', node = 'db', down = '100ms' }", "", 3, &[Says(wording::FEW_SUCCESSES)]),
    ("child-crashes", MIDDLE, "", 1, &[Fingerprint("programs-go-on/"), Signal(11)]),
    ("ends", MIDDLE, "", 1, &[Fingerprint("programs-go-on/"), Quotes("index 17 is damaged")]),
    ("complains", MIDDLE, "", 1, &[Fingerprint("no-alarms/"), Subject("corrupt")]),
];

const COMMANDS: &str = "write = './keeper set $NODE $KEY $VALUE'\nread = './keeper get $NODE $KEY'\n\
                        remove = './keeper del $NODE $KEY'";

/// Runs every switch with these keys of the client.
pub fn every_switch_is_noticed(folder: &Folder, client: &str) {
    are_noticed(folder, client, |_| true);
}

fn are_noticed(folder: &Folder, client: &str, is_wanted: fn(&str) -> bool) {
    let mut wrong = Vec::new();
    for (switch, steps, more, status, signs) in SWITCHES.iter().filter(|row| is_wanted(row.0)) {
        let system = format!(
            "[node.db]\ncommand = '/here/keeper serve log --{switch}'\n[node.relay]\ncommand = '/here/keeper relay db'\n\
             [client]\n{client}\n{more}\nkeys = 16\nevery = '20ms'\n[run]\ntime = '3s'\nrecovery = '10s'\nalarms = ['corrupt']\n"
        );
        let found = folder.replay(&system, steps);
        if found.status != *status || !found.has(All(signs)) {
            wrong.push(format!("`{switch}` gives {found}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

#[test]
fn commands_notice_a_lost_write_and_a_stale_read() {
    are_noticed(&Folder::new(""), COMMANDS, |switch| ["loses", "stale"].contains(&switch));
}

#[test]
#[ignore = "night: each operation starts a process"]
fn a_client_of_commands_notices_every_switch() {
    every_switch_is_noticed(&Folder::new(""), COMMANDS);
}

#[test]
#[ignore = "night: CI has these switches with two other forms of client"]
fn commands_with_a_dump_notice_every_switch() {
    every_switch_is_noticed(&Folder::new(""), &format!("{COMMANDS}\ndump = './keeper dump $NODE'"));
}

#[test]
#[ignore = "night: CI has these switches with two other forms of client"]
fn a_program_notices_every_switch() {
    every_switch_is_noticed(&Folder::new(""), "command = './keeper work'\nread = './keeper get $NODE \"$KEY\"'");
}

#[test]
fn a_program_with_a_dump_notices_every_switch() {
    every_switch_is_noticed(&Folder::new(""), "command = './keeper work'\ndump = './keeper dump $NODE'");
}

/// Runs a client with `cas`, with these keys, against a correct server and against one that does not compare.
pub fn a_careless_cas_is_noticed(folder: &Folder, client: &str) {
    for (switch, status, sign) in
        [("", 0, Checked("linearizable")), ("careless", 1, Fingerprint("linearizable/no-order"))]
    {
        let system = format!(
            "[node.db]\ncommand = '/here/keeper serve log --{switch}'\n[client]\n{client}\nlinearizable = true\n\
             keys = 4\nevery = '20ms'\n[run]\ntime = '1s'\n"
        );
        folder.expect(&system, CLOCK, status, sign);
    }
}

#[test]
fn a_compare_and_set_is_judged_and_must_work() {
    let (folder, client) = (Folder::new(""), format!("{COMMANDS}\ncas = './keeper cas $NODE $KEY $OLD $VALUE'"));
    a_careless_cas_is_noticed(&folder, &client);
    folder.expect(
        &format!("{SERVER}[client]\n{COMMANDS}\ncas = 'echo 0'"),
        CLOCK,
        3,
        All(&[NoVerdict("client-works"), Says(wording::NO_CAS_SUCCEEDED)]),
    );
}

#[test]
fn later_writes_do_not_hide_a_loss() {
    let system = "[node.db]\ncommand = '/here/keeper serve log --loses'\n[client]\nwrite = './keeper set db $KEY $VALUE'\n\
                  dump = './keeper dump db'\nkeys = 4\nevery = '20ms'\n[run]\ntime = '5s'\nrecovery = '1s'\n";
    Folder::new("").expect(
        system,
        "{ at = '0s', do = 'kill', node = 'db' }",
        1,
        All(&[Fingerprint("acknowledged/lost-write"), Subject("k2")]),
    );
}

#[test]
fn reads_of_a_single_machine_are_fresh_unless_the_file_says_otherwise() {
    let system = |more| {
        format!(
            "[node.db]\ncommand = '/here/keeper serve log --stale'\n[client]\n{COMMANDS}\nkeys = 4\nevery = '20ms'\n{more}\n[run]\ntime = '3s'"
        )
    };
    Folder::new("").expect(&system(""), CLOCK, 1, All(&[LOST, Machine("client")]));
    Folder::new("").expect(&system("linearizable = false"), CLOCK, 0, Gap(&["stale-reads"]));
}

#[test]
fn a_write_at_the_end_must_be_readable() {
    let system =
        format!("[node.db]\ncommand = '/here/keeper serve log --forgets'\n[client]\n{COMMANDS}\n[run]\ntime = '3s'");
    Folder::new("").expect(&system, END, 1, Cause("no read returns it"));
}

#[test]
fn data_of_the_setup_must_stay() {
    for (switch, status, sign) in [("", 0, Checked("acknowledged")), ("--loses", 1, All(&[LOST, Subject("a")]))] {
        let system = format!(
            "[node.db]\ncommand = '/here/keeper serve log {switch}'\n[client]\nsetup = './keeper set db a 1'\n\
             write = './keeper set db $KEY $VALUE'\ndump = './keeper dump db'\n[run]\ntime = '1ms'\nrecovery = '1s'\n"
        );
        Folder::new("").expect(&system, "{ at = '0s', do = 'kill', node = 'db' }", status, sign);
    }
}

#[test]
fn a_setup_does_not_excuse_a_value_that_appears_later() {
    let folder = Folder::new("");
    let say = r#"printf '{"type":"%s","f":"read","key":"a","value":"%s"}\n'"#;
    folder.write(
        "reads.sh",
        &format!("for _ in 1 2 3; do {say} invoke; v=$(./keeper get db a) && {say} ok $v; sleep 1; done"),
    );
    let system = "[node.db]\ncommand = '/here/keeper serve log --invents'\nsetup = 'true'\n\
                  [client]\ncommand = 'sh reads.sh'\n[run]\ntime = '3s'\n";
    folder.expect(
        system,
        "{ at = '0s', do = 'kill', node = 'db', down = '1ms' }",
        1,
        Fingerprint("acknowledged/invented"),
    );
}

#[test]
fn shards_hold_the_data_together() {
    let folder = Folder::new("");
    folder.write("set.sh", "case $KEY in *[02468]) to=db-1 ;; *) to=db-2 ;; esac; ./keeper set $to $KEY $VALUE");
    let system = |switch, holds| {
        format!(
            "[node.db]\ncount = 2\ncommand = '/here/keeper serve log {switch}'\nholds = '{holds}'\n\
             [node.coordinator]\ncommand = 'sleep 1000'\nholds = 'nothing'\n\
             [client]\nwrite = 'sh set.sh'\ndump = './keeper dump $NODE'\n[run]\ntime = '5s'\nrecovery = '3s'\n"
        )
    };
    let kill = "{ at = '4s', do = 'kill', node = 'db-2' }";
    folder.expect(&system("", "part"), kill, 0, Checked("acknowledged"));
    folder.expect(&system("--loses", "part"), kill, 1, LOST);
    folder.expect(&system("", "all"), kill, 1, All(&[LOST, Machine("db-1")]));
    folder.expect(
        &system("", "part").replace("holds = 'nothing'", ""),
        kill,
        3,
        All(&[NoVerdict("client-works"), Quotes("`dump`"), Quotes("`coordinator`")]),
    );
}

#[test]
fn only_a_copy_that_may_lag_gets_time_to_catch_up() {
    // For three seconds after the run, this `dump` prints something else.
    let system = |wrong: &str, more: &str| {
        format!(
            "{SERVER}[client]\nwrite = './keeper set db $KEY $VALUE'\n{more}\n\
             dump = 'case $(date +%S) in 2[345]) {wrong} ;; *) ./keeper dump db ;; esac'\n[run]\ntime = '1s'\n"
        )
    };
    let (folder, lags) = (Folder::new(""), "linearizable = false");
    folder.expect(&system("", lags), CLOCK, 0, Checked("acknowledged"));
    folder.expect(&(system("", lags) + "recovery = '1s'"), CLOCK, 1, Fingerprint("acknowledged/lost-write"));
    folder.expect(&system("", ""), CLOCK, 1, Fingerprint("acknowledged/lost-write"));
    folder.expect(&system("./keeper dump db; echo k1000 junk", lags), CLOCK, 1, Fingerprint("acknowledged/invented"));
}

#[test]
fn a_lost_write_says_what_the_other_machines_have() {
    let system = |dump: &str| {
        format!(
            "{SERVER}[node.copy]\ncommand = 'sleep 100'\n[client]\nwrite = './keeper set db $KEY $VALUE'\n\
             dump = './keeper dump db | {dump}'\n[run]\ntime = '1s'\nrecovery = '1s'"
        )
    };
    let folder = Folder::new("");
    folder.expect(
        &system("sed \"$(test $NODE = db || echo 1d)\""),
        CLOCK,
        1,
        All(&[Machine("copy"), Says(wording::OTHER_HAS_VALUE)]),
    );
    folder.expect(&system("sed 1d"), CLOCK, 1, Says(wording::OTHERS_AGREE));
}

#[test]
fn the_summary_says_what_was_not_judged() {
    let folder = Folder::new("");
    folder.expect(SERVER, CLOCK, 0, Gap(&["no-client"]));
    let system = format!("{SERVER}[client]\ncommand = './keeper get db a'\n[run]\ntime = '1s'");
    folder.expect(&system, "", 0, Gap(&["no-operations"]));
    folder.expect(&system, CLOCK, 3, Gap(&["client-ended-early"]));
}

#[test]
fn a_replica_that_is_never_read_proves_nothing() {
    let keys = |host| format!("write = './keeper set db $KEY $VALUE'\nread = './keeper get {host} $KEY'");
    let set = |host| format!("[workload.set]\nadd = './keeper add db $VALUE'\nread = './keeper elements {host}'");
    let unread = Asks("node.other.stores");
    for (of_node, of_client, status, sign) in [
        ("", keys("db"), 3, unread),
        ("", set("db"), 3, unread),
        ("", keys("$NODE"), 0, Checked("acknowledged")),
        ("", keys("$NODE") + "\n" + &set("db"), 0, Gap(&["copy-without-workload", "other"])),
        ("", keys("db") + "\nroutes = true", 0, Checked("acknowledged")),
        ("stores = 'nothing'", keys("db"), 0, Checked("acknowledged")),
    ] {
        let system = format!(
            "[node.db]\ncommand = '/here/keeper member'\n[node.other]\ncommand = '/here/keeper member'\n{of_node}\n\
             [client]\nlinearizable = false\n{of_client}\n[run]\ntime = '1s'"
        );
        Folder::new("").expect(&system, CLOCK, status, sign);
    }
}

#[test]
fn one_of_several_workloads_is_enough_to_read_a_replica() {
    for (host, is_asked) in [("db", true), ("$NODE", false)] {
        let folder = Folder::new(&format!(
            "[node.db]\ncommand = '/here/keeper member'\n[node.other]\ncommand = '/here/keeper member'\n\
             [workload.set]\nadd = './keeper add db $VALUE'\nread = './keeper elements db'\n\
             [workload.counter]\nlinearizable = false\nadd = './keeper increase {host} $VALUE'\nread = './keeper sum {host}'\n\
             [run]\ntime = '1s'\nfaults = []"
        ));
        let found = folder.line("run system.toml --seeds 1..4");
        assert_eq!([Doubt("unstated"), Asks("node.other.stores")].map(|it| found.has(it)), [is_asked; 2], "{found}");
    }
}
