//! Tests admin commands, procedures, roles and invariants. Each must pass on a correct system, and fail on a broken
//! one.

use crate::{
    folder::{Folder, SERVER},
    outcome::Sign::{
        All, Cause, Checked, CheckedTimes, Class, Fingerprint, Gap, Idle, Machine, NoVerdict, Quotes, Says, Signal,
        Subject,
    },
    promises::{CLOCK, LOST},
    wording,
};

const CLIENT: &str = "[client]\nwrite = './keeper set $NODE $KEY $VALUE'\nread = './keeper get $NODE $KEY'\n\
                      dump = './keeper dump $NODE'\nkeys = 16\nevery = '30ms'\n";
const RUN: &str = "[run]\ntime = '3s'\nrecovery = '3s'\n";
const RELAY: &str = "[node.relay]\ncommand = '/here/keeper relay db'\n";
const KILL: &str = "{ at = '1s', do = 'kill', node = 'db', down = '100ms' }";

fn admin(name: &str) -> String {
    format!("{{ at = '2s', do = 'admin', name = '{name}' }}")
}

#[test]
fn a_command_that_faults_interrupt_must_succeed_at_the_end() {
    let (folder, table) = (Folder::new(""), "[admin.clean]\ncommand = './keeper del $NODE old'\n");
    let steps = format!("{{ at = '1.9s', do = 'kill', node = 'db' }}, {}", admin("clean"));
    folder.expect(&format!("{SERVER}{table}{RUN}"), &steps, 0, CheckedTimes("procedures-end", 1));
    let refuses = SERVER.replace("log", "log --refuses");
    folder.expect(
        &format!("{refuses}{table}{RUN}"),
        &steps,
        1,
        All(&[Fingerprint("procedures-end/stuck"), Subject("clean"), Machine("db"), Quotes("read-only")]),
    );
}

#[test]
fn a_command_that_never_works_is_a_mistake_of_the_file() {
    let system = format!("{SERVER}[admin.clean]\ncommand = './keeper del nowhere old'\n{RUN}");
    for steps in [admin("clean"), format!("{KILL}, {}", admin("clean"))] {
        Folder::new("").expect(&system, &steps, 3, All(&[NoVerdict("admin-works"), Quotes("`clean`"), Quotes("`db`")]));
    }
}

#[test]
fn a_forced_recovery_must_keep_what_the_survivor_had() {
    let system = |switch: &str| {
        format!(
            "[node.db]\ncommand = '/here/keeper serve log --$SWITCH'\n{RELAY}{CLIENT}linearizable = true\n{RUN}\
             [admin.force]\nsteps = [{{ do = 'lose', node = 'relay' }}, {{ do = 'restart', env = {{ SWITCH = '{switch}' }} }}]\n"
        )
    };
    let folder = Folder::new("");
    folder.expect(&system("none"), &admin("force"), 0, Checked("linearizable"));
    folder.expect(&system("loses"), &admin("force"), 1, LOST);
}

#[test]
fn a_restore_may_lose_only_writes_after_its_backup() {
    let system = |remember: &str, filter: &str, may_lose: &str| {
        format!(
            r#"{SERVER}[node.vault]
            command = '/here/keeper serve log'
            holds = 'nothing'
            {CLIENT}linearizable = true
            {RUN}[admin.restore]
            steps = [
              {remember}
              {{ do = 'run', command = './keeper dump $NODE | grep . | while read k v; do ./keeper set vault $k $v || exit; done' }},
              {{ do = 'wait', for = '1s' }},
              {{ do = 'wipe'{may_lose} }},
              {{ do = 'run', local = true, command = "/here/keeper dump vault | {filter} | grep . | sed 's/^/set /' | tr ' ' '\\t' > log" }},
              {{ do = 'start' }},
            ]"#
        )
    };
    let (folder, step) = (Folder::new(""), "{ at = '1.5s', do = 'admin', name = 'restore' }");
    let remember = "{ do = 'remember' },";
    folder.expect(&system(remember, "cat", ""), step, 0, Checked("acknowledged"));
    folder.expect(&system(remember, "head -n 1", ""), step, 1, LOST);
    folder.expect(&system(remember, "cat", ", may-lose = false"), step, 1, LOST);
    folder.expect(&system("", "head -n 1", ", may-lose = true"), step, 0, Gap(&["kept-without-dump", "restore"]));
}

#[test]
fn a_machine_that_is_added_is_judged_like_the_others() {
    let system = |command: &str| {
        format!(
            "{SERVER}[node.new]\nspare = true\ncommand = '/here/keeper {command}'\n{CLIENT}{RUN}\
             [admin.grow]\nnode = 'new'\nsteps = [{{ do = 'start' }}, {{ do = 'check', command = 'test \"$MEMBERS\" = \"db new\"' }}]\n"
        )
    };
    let folder = Folder::new("");
    folder.expect(&system("relay db"), &admin("grow"), 0, Checked("machines-agree"));
    folder.expect(&system("serve log"), &admin("grow"), 1, LOST);
    folder.expect(&system("serve log"), CLOCK, 0, Checked("acknowledged"));
    folder.expect(
        &system("relay db").replace("db new", "db"),
        &admin("grow"),
        1,
        All(&[Fingerprint("invariants/check-fails"), Subject("grow"), Machine("new")]),
    );
}

#[test]
fn each_property_of_an_invariant_can_fail() {
    // The file `starts` has one line for each start, and `tmp` loses them with the power.
    let node = "[node.db]\ncount = 2\ncommand = 'echo >> starts; echo >> /tmp/starts; exec /here/keeper serve log'\n";
    let steps = "{ at = '0.5s', do = 'kill', node = 'db-1', down = '100ms' }, \
                 { at = '1.5s', do = 'power-loss', node = 'db-1', down = '100ms', disk = 'kill' }";
    for (holds, command, status, sign) in [
        ("'never-falls'", "wc -l < starts", 0, Checked("invariants")),
        ("'never-falls'", "wc -l < /tmp/starts", 1, All(&[Fingerprint("invariants/falls/it"), Machine("db-1")])),
        ("'never-falls'", "echo many", 3, All(&[NoVerdict("invariant-works"), Says(wording::NO_NUMBER)])),
        ("'equal-at-rest'", "wc -l < /tmp/starts", 0, Checked("invariants")),
        ("['never-falls', 'equal-at-rest']", "wc -l < starts", 1, Fingerprint("invariants/differs/it")),
        ("'equal-at-rest'", "echo $NODE", 3, All(&[NoVerdict("invariant-works"), Quotes("`db-1`, `db-2`")])),
        ("'equal-at-rest'", "true", 3, All(&[NoVerdict("invariant-works"), Says(wording::NO_OUTPUT)])),
        ("'at-most-one'", "[ $NODE = db-1 ] || echo leads", 0, Checked("invariants")),
        (
            "'at-most-one'",
            "[ $NODE$(wc -l < starts) = db-11 ] || echo leads",
            1,
            All(&[Fingerprint("invariants/held-twice/it"), Quotes("leads")]),
        ),
        ("'succeeds'", "[ $(wc -l < starts) != 2 ]", 0, Checked("invariants")),
        (
            "'succeeds'",
            "[ $(wc -l < starts) != 2 ] || { echo two starts; exit 99; }",
            1,
            All(&[Fingerprint("invariants/objection/it: two starts"), Machine("db-1")]),
        ),
        (
            "'succeeds'",
            "[ $(wc -l < starts) != 3 ]",
            1,
            All(&[Fingerprint("invariants/objection/it"), Machine("db-1")]),
        ),
        ("'succeeds'", "false", 3, All(&[NoVerdict("invariant-works"), Says(wording::INVARIANT_FAILS_EARLY)])),
    ] {
        let table = format!("[invariant.it]\nlocal = true\nholds = {holds}\ncommand = '{command}'\n");
        Folder::new("").expect(&format!("{node}{RUN}{table}"), steps, status, sign);
    }
}

#[test]
fn short_rounds_ask_after_a_restart_unless_the_invariant_is_slow() {
    // The number is lower only after the second and the third of four starts.
    let node = "[node.db]\ncommand = 'echo >> starts; exec /here/keeper serve log'\n";
    let table = "[invariant.it]\nlocal = true\nholds = 'never-falls'\ncommand = 'expr 5 - $(wc -l < starts) / 2 % 2'\n";
    let kill = |at| format!("{{ at = '{at}', do = 'kill', node = 'db', down = '10ms' }}");
    let steps = ["0.3s", "0.9s", "1.5s"].map(kill).join(", ");
    let folder = Folder::with_knobs("invariants-every = 12");
    folder.expect(&format!("{node}{RUN}{table}"), &steps, 1, Fingerprint("invariants/falls/it"));
    folder.expect(&format!("{node}{RUN}{table}every = '20s'"), &steps, 0, Checked("invariants"));
}

#[test]
fn steps_can_name_a_role() {
    let system =
        |role: &str| format!("{}{RELAY}{CLIENT}{RUN}[role]\nleader = '{role}'", SERVER.replace("log", "log --loses"));
    let (folder, step) = (Folder::new(""), "{ at = '2s', do = 'kill', node = 'leader', down = '100ms' }");
    folder.expect(&system("echo relay"), step, 0, Checked("acknowledged"));
    folder.expect(&system("echo db"), step, 1, LOST);
    folder.expect(&system("echo 10.0.0.1"), step, 3, All(&[NoVerdict("role-works"), Quotes("`10.0.0.1`")]));
    folder.expect(&system("echo db"), &step.replace("leader", "leadr"), 2, Says(wording::SUGGESTS_LEADER));
}

#[test]
fn a_restart_policy_allows_ends_but_no_loop_and_no_crash() {
    let system = |policy: &str, command: &str| format!("[node.db]\nrestart = '{policy}'\ncommand = '{command}'\n{RUN}");
    let (folder, serve) = (Folder::new(""), "exec /here/keeper serve log");
    let once = format!("echo >> starts; [ $(wc -l < starts) != 2 ] || exit 1; {serve}");
    folder.expect(&system("never", &once), KILL, 1, Fingerprint("programs-go-on/"));
    folder.expect(&system("on-failure", &once), KILL, 0, Checked("comes-back"));
    folder.expect(&system("on-failure", &once.replace("exit 1", "exit 0")), KILL, 1, Fingerprint("programs-go-on/"));
    folder.expect(&system("always", &once.replace("!= 2", "= 1")), KILL, 1, Fingerprint("comes-back/"));
    let slow_loop = "/here/keeper serve log & sleep 4; exit 1";
    folder.expect(&system("always", slow_loop).replace("'3s'", "'9s'"), CLOCK, 1, Cause("it ends again and again"));
    folder.expect(&system("always", &format!("{serve} --child-crashes")), KILL, 1, Signal(11));
}

#[test]
fn a_damaged_machine_may_refuse_to_work_but_not_lie() {
    // The machine `cache` passes requests on. It needs the name of the server from its file.
    let system = |check: &str| {
        format!(
            "{SERVER}[node.cache]\nfiles.conf = 'db'\ncommand = '''[ \"$(cat conf)\" = db ] && exec /here/keeper relay db\n\
             {check}'''\n{CLIENT}{RUN}"
        )
    };
    let (folder, step) = (Folder::new(""), "{ at = '2s', do = 'damage', node = 'cache', path = 'co*' }");
    folder.expect(&system("echo wrong checksum; exit 1"), step, 0, Checked("acknowledged"));
    folder.expect(&system("exec /here/keeper serve empty"), step, 1, LOST);
    folder.expect(&system("exit 1"), &step.replace("co*", "none"), 3, All(&[Class("unarmed"), Idle(1)]));
}

#[test]
fn status_99_of_an_admin_command_is_an_objection() {
    let command = |status: u8| {
        format!("command = 'mkdir seen || exit 0; echo the table is corrupt; exit {status}', local = true")
    };
    let step = "{ at = '1s', do = 'admin', name = 'verify' }";
    for (status, wanted, sign) in [(99, 1, Fingerprint("invariants/check-fails/verify: ")), (1, 0, All(&[]))] {
        for table in
            [format!("{{ {} }}", command(status)), format!("{{ steps = [{{ do = 'run', {} }}] }}", command(status))]
        {
            let system = format!("admin.verify = {table}\n[node.db]\ncommand = 'exec sleep 1d'\n[run]\ntime = '2s'\n");
            Folder::new("").expect(&system, step, wanted, sign);
        }
    }
}

#[test]
fn bytes_that_are_not_text_are_told_apart() {
    // The last pair ends in the middle of a character.
    for (one, other, status) in [("376", "376", 0), ("376", "377", 1), ("342", "343", 1)] {
        let folder = Folder::new("");
        folder.write("print.sh", &format!(r"[ $NODE = db-2 -a -e changed ] && printf '\{other}' || printf '\{one}'"));
        let system = "[node.db]\ncount = 2\ncommand = 'sleep 3; touch changed; exec sleep 1d'\nready = 'true'\n\
                      [invariant.same]\nlocal = true\ncommand = 'sh /here/print.sh'\nproperty = 'equal-at-rest'\n\
                      [run]\ntime = '4s'\nrecovery = '1s'\n";
        let sign = if status == 0 { Checked("invariants") } else { Fingerprint("invariants/differs") };
        folder.expect(system, "{ at = '0s', do = 'mark' }", status, sign);
    }
}
