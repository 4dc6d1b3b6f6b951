//! Tests the workload checkers: each switch of `keeper services` violates a property, and its workload must detect
//! that.

use crate::{
    folder::Folder,
    outcome::{
        Sign::{Checked, Fingerprint, Gap, Quotes, Says},
        expect,
    },
    promises::CLOCK,
    wording,
};

const KILL: &str = "{ at = '1s', do = 'kill', node = 'db', down = '100ms' }";
const LAST_KILL: &str = "{ at = '1.999s', do = 'kill', node = 'db', down = '100ms' }";

type Switches = &'static [(&'static str, &'static str)];

/// The kind, its promise, and the arguments of `keeper` for each function.
#[rustfmt::skip]
pub const TABLES: &[(&str, &str, Switches)] = &[
    ("transactions", "isolation = 'strict-serializable'\nclients = 2", &[("transact", "transact $NODE $STEPS")]),
    ("log", "", &[("append", "append $NODE $VALUE"), ("follow", "follow $NODE $POSITION")]),
    ("queue", "once = true", &[("put", "put $NODE $VALUE"), ("take", "take $NODE"), ("acknowledge", "acknowledge $NODE $RECEIPT")]),
    ("set", "linearizable = true", &[("add", "add $NODE $VALUE"), ("read", "elements $NODE")]),
    ("counter", "linearizable = true", &[("add", "increase $NODE $VALUE"), ("read", "sum $NODE")]),
    ("bank", "", &[("transfer", "transfer $NODE $FROM $TO $AMOUNT"), ("read", "balances $NODE")]),
    ("lease", "ttl = '1s'\ntokens = true", &[("acquire", "acquire $NODE $HOLDER"), ("renew", "renew $NODE $HOLDER"), ("release", "release $NODE $HOLDER")]),
];

/// The kind, the switch, the steps, and the beginning of the fingerprint.
#[rustfmt::skip]
const SWITCHES: &[(&str, &str, &str, &str)] = &[
    // A stale copy shows as a cycle or as two orders of one list. The pace of the clients decides which comes first.
    ("transactions", "stale", CLOCK, "transactions/"),
    ("transactions", "dirty", CLOCK, "transactions/G1a"),
    ("transactions", "doubles", CLOCK, "transactions/duplicate-elements"),
    ("transactions", "loses", LAST_KILL, "transactions/lost"),
    ("log", "rewinds", CLOCK, "log/goes-back"),
    ("log", "skips", CLOCK, "log/skipped"),
    ("log", "doubles", CLOCK, "log/doubled"),
    ("log", "loses", KILL, "log/disagreement"),
    ("log", "refuses", LAST_KILL, "comes-back/silent/although all faults have ended, no append works"),
    ("queue", "hides", CLOCK, "queue/lost"),
    ("queue", "forgets", CLOCK, "queue/redelivered"),
    ("queue", "ignores", CLOCK, "queue/redelivered"),
    ("queue", "dirty", CLOCK, "queue/refused-write"),
    ("set", "stale", CLOCK, "set/stale-read"),
    ("set", "dirty", CLOCK, "set/refused-write"),
    ("counter", "forgets", CLOCK, "counter/too-low"),
    ("counter", "doubles", CLOCK, "counter/too-high"),
    ("bank", "burns", CLOCK, "bank/wrong-total"),
    ("bank", "forgets", CLOCK, "bank/lost"),
    // This one comes first: with two clients, their pace decides which rule of a lease is broken first.
    ("lease", "hasty", CLOCK, "lease/ends-early"),
    ("lease", "shares", CLOCK, "lease/two-holders"),
    ("lease", "same-token", CLOCK, "lease/token-does-not-rise"),
];

/// A system with one workload. Without a program, its functions are commands.
pub fn system(kind: &str, switch: &str, program: Option<&str>) -> String {
    let (_, promise, functions) = TABLES.iter().find(|table| table.0 == kind).expect("the kind has a row");
    let commands = || functions.iter().map(|(name, arguments)| format!("{name} = './keeper {arguments}'\n")).collect();
    let functions = program.map_or_else(commands, |program| format!("command = '{program}'\n"));
    let pace = match switch {
        // A second client would get the lease before the first one notices its end.
        "hasty" => "clients = 1",
        "hides" => "every = '25ms'",
        _ => "every = '100ms'",
    };
    format!(
        "[node.db]\ncommand = '/here/keeper services log --{switch}'\n[workload.{kind}]\n{functions}{promise}\n\
         {pace}\n[run]\ntime = '2s'\nrecovery = '3s'\n"
    )
}

/// Runs each workload with a correct server, and with each of its switches.
///
/// A program differs from commands only in how it passes values on, so it gets the first switch of each kind.
pub fn every_switch_is_noticed(folder: &Folder, program: Option<&str>) {
    let mut wrong = Vec::new();
    let correct = TABLES.iter().map(|(kind, ..)| (*kind, "", KILL, Checked(kind), 0));
    let kinds = SWITCHES.chunk_by(|one, next| one.0 == next.0);
    let broken = kinds
        .flat_map(|rows| if program.is_some() { &rows[..1] } else { rows })
        .map(|(kind, switch, steps, start)| (*kind, *switch, *steps, Fingerprint(start), 1));
    for (kind, switch, steps, sign, status) in correct.chain(broken) {
        let found = folder.replay(&system(kind, switch, program), steps);
        if found.status != status || !found.has(sign) {
            wrong.push(format!("{kind} with `{switch}` gives {found}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

#[test]
#[ignore = "night: CI has these switches with a client in Python"]
fn commands_notice_every_switch() {
    every_switch_is_noticed(&Folder::new(""), None);
}

#[test]
fn a_workload_that_judges_nothing_does_not_pass() {
    let folder = Folder::new("");
    for (kind, (old, new), sign) in [
        ("log", ("./keeper follow $NODE $POSITION", "true"), Says(wording::NO_FOLLOW_SUCCEEDED)),
        ("queue", ("keeper put $NODE", "keeper put nowhere"), Says(wording::NO_PUT_SUCCEEDED)),
        ("transactions", ("./keeper transact $NODE $STEPS", "echo"), Says(wording::NO_TRANSACTION_SUCCEEDED)),
        ("counter", ("./keeper sum $NODE", "echo many"), Says(wording::FORM_OF_SUM)),
        ("bank", ("./keeper balances $NODE", "true"), Says(wording::TOO_FEW_ACCOUNTS)),
        (
            "lease",
            ("acquire $NODE $HOLDER", "acquire $NODE $HOLDER > /dev/null; echo yes"),
            Says(wording::FORM_OF_TOKEN),
        ),
    ] {
        folder.expect(&system(kind, "", None).replace(old, new), CLOCK, 3, sign);
    }
    folder.expect(&system("set", "", Some("true")), CLOCK, 3, Quotes("`reenact.run_set`"));
    // The writes work again at the end, but too few have succeeded before.
    let rare = system("set", "", None).replace("./keeper add", "[ $VALUE -lt 2 -o -e /tmp/end ] && ./keeper add");
    let rare = format!("{rare}[client]\nsetup = '(sleep 2.5; touch /tmp/end) > /dev/null 2>&1 &'\n");
    folder.expect(&rare, CLOCK, 3, Says(wording::NO_SUCCESSES));
}

#[test]
fn a_malformed_reply_is_a_violation_once_the_function_has_worked() {
    let malformed_after = |first: &str| format!("[ -e /tmp/a ] && echo OK || {{ touch /tmp/a; {first}; }}");
    let folder = Folder::new("");
    let counter = system("counter", "", None).replace("./keeper sum $NODE", &malformed_after("./keeper sum $NODE"));
    folder.expect(&counter, CLOCK, 1, Fingerprint("client-agrees/objection/malformed reply to read"));
    // An empty reply does not show that the client can print a number.
    let queue = system("queue", "", None).replace("./keeper take $NODE", &malformed_after("true"));
    folder.expect(&queue, CLOCK, 3, Quotes("\"OK"));
}

#[test]
fn a_queue_does_not_pass_by_an_excuse() {
    let folder = Folder::new("");
    let short = system("queue", "ignores", None).replace("'2s'", "'300ms'").replace("'100ms'", "'10ms'");
    folder.expect(&short, "{ at = '0s', do = 'clock', node = 'db', by = '1ms' }", 1, Fingerprint("queue/redelivered"));
    // Some takes remove a message and then fail.
    let takes =
        "set -- $(./keeper take $NODE); [ -n \"$1\" ] || exit 0; ./keeper acknowledge $NODE $2; [ $1 != 3 ] && echo $1";
    let lossy = system("queue", "", None).replace("acknowledge = './keeper acknowledge $NODE $RECEIPT'\n", "");
    folder.expect(&lossy.replace("./keeper take $NODE", takes), CLOCK, 3, Says(wording::TAKE_MAY_REMOVE));
    let local = "[workload.set]\nadd = 'echo $VALUE >> /tmp/set'\nread = './keeper elements $NODE; cat /tmp/set'\n";
    let local = format!("[node.db]\ncommand = '/here/keeper services log --'\n{local}[run]\ntime = '2s'");
    folder.expect(&local, CLOCK, 3, Says(wording::ADD_TALKS_TO_NO_ONE));
}

#[test]
fn only_a_bank_with_several_machines_may_read_no_accounts() {
    let folder = Folder::new("");
    // The fourth read of a client finds nothing.
    let read = "./keeper balances db > /tmp/read$CLIENT; echo >> /tmp/reads$CLIENT; \
                [ $(wc -l < /tmp/reads$CLIENT) = 4 ] || cat /tmp/read$CLIENT";
    let one = system("bank", "", None).replace("./keeper balances $NODE", read).replace("$NODE", "db");
    folder.expect(&one, CLOCK, 1, Fingerprint("bank/wrong-accounts"));
    let two = format!("{one}[node.replica]\ncommand = '/here/keeper services log --'\n[client]\nroutes = true\n");
    folder.expect(&two, CLOCK, 0, Gap(&["words", wording::READS_WITHOUT_ACCOUNT]));
}

#[test]
fn only_a_procedure_that_may_lose_writes_excuses_their_loss() {
    let (folder, steps) = (Folder::new(""), "{ at = '1s', do = 'admin', name = 'renew' }");
    for (kind, may_lose, status) in [("log", true, 0), ("transactions", true, 0), ("log", false, 1)] {
        let procedure =
            format!("[admin.renew]\nsteps = [{{ do = 'wipe', may-lose = {may_lose} }}, {{ do = 'start' }}]\n");
        folder.expect(&(system(kind, "", None) + &procedure), steps, status, Checked(kind));
    }
}

#[test]
fn a_run_with_only_keys_says_that_it_has_no_workload() {
    let keys = "[node.keys]\ncommand = '/here/keeper serve log'\n\
                [client]\nwrite = './keeper set keys $KEY $VALUE'\nread = './keeper get keys $KEY'\n";
    Folder::with_knobs("only-keys = true").expect(&(system("set", "", None) + keys), CLOCK, 0, Gap(&["only-keys"]));
}

#[test]
#[ignore = "night: it searches for the cause of a failure"]
fn a_report_names_the_mistake_of_a_client_that_may_cause_it() {
    let add = "./keeper increase $NODE $VALUE";
    for (command, advice) in [
        (format!("{add} || true"), wording::CLIENT_HIDES_ERROR),
        (format!("{add} || {{ {add}; sleep 1; {add}; {add}; }}"), wording::CLIENT_RETRIES),
    ] {
        let folder = Folder::new("").explaining();
        let system = system("counter", "", None).replace(add, &command);
        folder.write_plan(&system, "{ at = '500ms', do = 'kill', node = 'db', down = '800ms' }");
        expect(folder.run(&["replay", "plan.toml"]), 1, &[Says(advice)]);
    }
}
