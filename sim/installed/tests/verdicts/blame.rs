//! Tests whether a failure is blamed on the system or on its system file. A control run must decide that, never the
//! text that a program prints.

use serde_json::json;

use crate::{
    folder::{Folder, SERVER},
    outcome::{
        Outcome,
        Sign::{
            All, Checked, Fingerprint, Is, NoVerdict, Not, Operations, Passed, Prints, Quotes, Says, WithoutFaults,
        },
        expect,
    },
    promises::CLOCK,
    wording,
};

const RUN: &str = "[run]\ntime = '3s'\nrecovery = '2s'\n";
const KILL: &str = "{ at = '2.9s', do = 'kill', node = 'db', down = '50ms' }";

fn replay(system: &str, steps: &str) -> Outcome {
    Folder::new("").blame(system, steps)
}

fn server(switch: &str) -> String {
    SERVER.replace("log", &format!("log --{switch}"))
}

fn admin(at: &str, name: &str) -> String {
    format!("{{ at = '{at}', do = 'admin', name = '{name}' }}")
}

#[test]
fn a_dump_that_omits_keys_is_not_blamed_on_a_fault() {
    let system = |switch: &str, filter: &str| {
        let client = format!("write = './keeper set db $KEY $VALUE'\ndump = './keeper dump db > /tmp/all && {filter}'");
        format!("{}[client]\n{client}\nevery = '50ms'\n{RUN}", server(switch))
    };
    let found = replay(&system("sound", "sed /^k[4-7][0-9]/d /tmp/all"), KILL);
    let needs_no_fault = found.status == 1 && found.has(WithoutFaults("fails-alike"));
    assert!((found.status == 3 || needs_no_fault) && found.has(Prints("`dump`")), "{found}");
    expect(replay(&system("sound", "cat /tmp/all"), KILL), 0, &[Checked("acknowledged")]);
    expect(replay(&system("loses", "cat /tmp/all"), KILL), 1, &[WithoutFaults("passes")]);
}

#[test]
fn no_words_of_a_command_that_has_worked_cancel_a_violation() {
    let system = |switch: &str, words: &str| {
        let command = |request| format!("'./keeper {request} 2> /dev/null || {{ echo {words} >&2; exit 1; }}'");
        let (write, read) = (command("set db $KEY $VALUE"), command("get db $KEY"));
        format!("{}[client]\nwrite = {write}\nread = {read}\nkeys = 4\n{RUN}", server(switch))
    };
    for words in ["authentication failed for user app", "login refused"] {
        expect(replay(&system("busy", words), KILL), 1, &[Fingerprint("comes-back/")]);
    }
    expect(replay(&system("sound", "authentication failed"), KILL), 0, &[Checked("acknowledged")]);
}

#[test]
fn a_procedure_that_works_alone_is_no_mistake_of_the_file() {
    let system = |token: &str| {
        let join = format!("[ \"$(./keeper get db token)\" = \"{token}\" ] || {{ echo invalid auth token; exit 1; }}");
        format!(
            "{SERVER}[admin.rotate]\ncommand = './keeper set db token 2'\n\
             [admin.join]\nsteps = [{{ do = 'run', command = '{join}' }}]\n{RUN}"
        )
    };
    let (early, rotate, late) = (admin("0.5s", "join"), admin("1s", "rotate"), admin("2s", "join"));
    for steps in [format!("{early}, {rotate}, {late}"), format!("{rotate}, {late}")] {
        expect(replay(&system(""), &steps), 1, &[Fingerprint("procedures-end/"), Quotes("invalid auth token")]);
    }
    expect(replay(&system(""), &format!("{early}, {rotate}")), 0, &[Checked("procedures-end")]);
    expect(replay(&system("mistyped"), &late), 3, &[NoVerdict("admin-works"), Quotes("invalid auth token")]);
}

#[test]
fn a_later_step_that_the_system_refuses_is_a_violation_also_without_a_fault() {
    let system = |command: &str| {
        format!("{SERVER}[admin.join]\nsteps = [{{ do = 'restart' }}, {{ do = 'run', command = '{command}' }}]\n{RUN}")
    };
    let signs = [Fingerprint("procedures-end/"), WithoutFaults("fails-alike"), Says(wording::COMMAND_MAY_BE_WRONG)];
    expect(replay(&system("./keeper get db token | grep -x secret"), &admin("1s", "join")), 1, &signs);
    expect(replay(&system("./keeper get"), &admin("1s", "join")), 3, &[NoVerdict("admin-works")]);
}

#[test]
fn a_program_that_never_starts_again_in_a_procedure_is_no_mistake_of_the_file() {
    let system = |check: &str| {
        format!(
            "[node.db]\ncommand = '{check} || exit 1; exec /here/keeper serve log'\nrestart = 'on-failure'\n\
             [admin.roll]\nsteps = [{{ do = 'restart', env = {{ FLAG = 'yes' }} }}]\n{RUN}"
        )
    };
    expect(replay(&system("[ ! -e log ]"), &admin("1s", "roll")), 1, &[Fingerprint("procedures-end/")]);
    // The same exit without a restart policy is a violation, whatever the variables of the step are.
    expect(replay(&system("[ -z $FLAG ]"), &admin("1s", "roll")), 1, &[Fingerprint("procedures-end/")]);
    expect(replay(&system("true"), &admin("1s", "roll")), 0, &[Checked("procedures-end")]);
}

#[test]
fn the_operator_asks_for_a_role_again_when_it_repeats_a_command() {
    let folder = Folder::new("");
    // `db-1` leads until it starts a second time.
    let node = r#"[node.db]
        count = 2
        command = '''[ -e log ] && printf 'set\tleader\tdb-2\n' >> log; exec /here/keeper serve log'''
        [role]
        leader = 'sh leader.sh'"#;
    folder.write("leader.sh", "leader=$(./keeper get db-1 leader) && echo ${leader:-db-1}");
    let steps = format!("{}, {{ at = '1.5s', do = 'kill', node = 'db-1', down = '100ms' }}", admin("1s", "compact"));
    for (leader, status, sign) in
        [("$NODE", 0, Checked("procedures-end")), ("db-1", 1, Fingerprint("procedures-end/stuck"))]
    {
        let command = format!("node = 'leader', command = 'sleep 1; [ \"$(sh leader.sh)\" = {leader} ]'");
        for table in [format!("{{ {command} }}"), format!("{{ steps = [{{ do = 'run', {command} }}] }}")] {
            let system = format!("{node}\n[admin]\ncompact = {table}\n[run]\ntime = '3s'\nrecovery = '5s'\n");
            folder.expect(&system, &steps, status, sign);
        }
    }
}

#[test]
fn a_false_assertion_of_once_is_not_dropped() {
    let system = |condition: bool| {
        let assertion = json!({ "antithesis_assert": { "message": "m", "assert_type": "always", "must_hit": true,
            "hit": true, "condition": condition } });
        format!("{SERVER}once = {}\n{RUN}", json!(format!("echo '{assertion}' >> $ANTITHESIS_OUTPUT_DIR/sdk.jsonl")))
    };
    let found = replay(&system(false), "");
    let is_violation = found.status == 1 && found.has(Fingerprint("assertions/false"));
    assert!(is_violation || found.status == 3 && found.has(Quotes("`m`")), "{found}");
    expect(replay(&system(true), ""), 0, &[]);
}

#[test]
fn status_98_of_a_write_says_that_it_had_no_effect() {
    let set = "./keeper set db $KEY $VALUE";
    // After the first twenty writes, every third one ends with a status.
    let system = |first: &str, status: u8| {
        let count = "echo >> /tmp/n; n=$(wc -l < /tmp/n)";
        let write = format!("{count}; [ $((n > 20 && n % 3 == 0)) = 0 ] || {{ {first}; exit {status}; }}; {set}");
        format!("{SERVER}[client]\nwrite = '{write}'\nread = './keeper get db $KEY'\nkeys = 8\nevery = '10ms'\n{RUN}")
    };
    expect(replay(&system(":", 98), CLOCK), 0, &[Not(&Operations("failed", 0))]);
    expect(replay(&system(set, 1), CLOCK), 0, &[Operations("failed", 0)]);
    expect(replay(&system(set, 98), CLOCK), 1, &[Fingerprint("acknowledged/")]);
}

#[test]
fn a_seed_whose_recording_fails_has_no_plan() {
    let plan = |server: &str| Folder::new(&format!("{server}{RUN}")).run(&["plan", "system.toml", "--seed", "2"]);
    let (status, text) = plan(&SERVER.replace("keeper", "absent"));
    assert!(status == 3 && text.contains("/here/absent") && !text.contains("steps = "), "{status}: {text}");
    expect(plan(SERVER), 0, &[Prints("steps = ")]);
}

#[test]
fn a_failed_setup_ends_the_command_at_once() {
    let run = |command: &str, setup: &str| {
        let folder = Folder::new(&format!("{SERVER}setup = '{setup}'\n{RUN}faults = []\n"));
        folder.outcome(&[command, "system.toml", "--seeds", "1..3"])
    };
    let fails = "echo no licence; exit 1";
    let ends = All(&[NoVerdict("node-setup"), Quotes("no licence"), Is("/setup_failed", "true")]);
    expect(run("run", fails), 3, &[ends, Is("/runs", "1")]);
    assert_eq!(expect(run("fuzz", fails), 3, &[ends]).runs.len(), 1);
    expect(run("run", "true"), 0, &[Passed(3)]);
}
