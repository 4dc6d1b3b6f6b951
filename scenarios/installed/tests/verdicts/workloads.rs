//! Tests the tester: each switch of the services of `keeper` breaks a promise of a workload, which must notice it.

use crate::{folder::Folder, promises::CLOCK};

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

/// The kind, the switch, the steps, and words of the violation.
#[rustfmt::skip]
const SWITCHES: &[(&str, &str, &str, &str)] = &[
    ("transactions", "stale", CLOCK, "T1"),
    ("transactions", "dirty", CLOCK, "but T1 aborted"),
    ("transactions", "doubles", CLOCK, "twice in key"),
    ("transactions", "loses", LAST_KILL, "committed, but the final read T2 lacks its append"),
    ("log", "rewinds", CLOCK, "a follower at position"),
    ("log", "skips", CLOCK, "a follower skips the entry"),
    ("log", "doubles", CLOCK, "has two positions"),
    ("log", "loses", KILL, "has the entry"),
    ("log", "refuses", LAST_KILL, "no `append` works"),
    ("queue", "hides", CLOCK, "it does not come again"),
    ("queue", "forgets", CLOCK, "the queue delivers"),
    ("queue", "ignores", CLOCK, "after its acknowledgement"),
    ("queue", "dirty", CLOCK, "although it has refused it"),
    ("set", "stale", CLOCK, "but a later read lacks it"),
    ("set", "dirty", CLOCK, "although its addition was refused"),
    ("counter", "forgets", CLOCK, "give at least"),
    ("counter", "doubles", CLOCK, "give at most"),
    ("bank", "burns", CLOCK, "the sum of all accounts changes from 30"),
    ("bank", "forgets", CLOCK, "the final balances fit no set of transfers"),
    // This one comes first: with two clients, their pace decides which rule of a lease is broken first.
    ("lease", "hasty", CLOCK, "a lease of 1.000 s has ended"),
    ("lease", "shares", CLOCK, "can rely on it for another"),
    ("lease", "same-token", CLOCK, "the fencing token 1 follows 1"),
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
    let correct = TABLES.iter().map(|(kind, ..)| (*kind, "", KILL, format!("`{kind}` checked"), 0));
    let kinds = SWITCHES.chunk_by(|one, next| one.0 == next.0);
    let broken = kinds
        .flat_map(|rows| if program.is_some() { &rows[..1] } else { rows })
        .map(|(kind, switch, steps, words)| (*kind, *switch, *steps, (*words).to_owned(), 1));
    for (kind, switch, steps, words, status) in correct.chain(broken) {
        let (found, text) = folder.replay(&system(kind, switch, program), steps);
        if found != status || !text.contains(&words) {
            wrong.push(format!("{kind} with `{switch}` gives status {found}: {text}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

#[test]
fn commands_notice_every_switch() {
    every_switch_is_noticed(&Folder::new(""), None);
}

#[test]
fn each_line_of_an_operation_names_its_process_once() {
    let folder = Folder::new("");
    folder.write_plan(&system("set", "stale", None), CLOCK);
    for (options, words) in [(&[][..], ", and gets "), (&["--log", "info"], "client: gets ")] {
        let (status, text) = folder.run(&[&["replay", "plan.toml"], options].concat());
        assert_eq!(status, 1, "{text}");
        let lines = text.lines().filter(|line| line.contains(words));
        let counts: Vec<usize> = lines.map(|line| line.matches(" in client process ").count()).collect();
        assert!(!counts.is_empty() && counts.iter().all(|count| *count == 1), "{words}\n{text}");
    }
}

#[test]
fn a_workload_that_judges_nothing_does_not_pass() {
    let folder = Folder::new("");
    for (kind, (old, new), message) in [
        (
            "log",
            ("./keeper follow $NODE $POSITION", "true"),
            "no `follow` succeeded, although no fault occurred: it gives []",
        ),
        ("queue", ("keeper put $NODE", "keeper put nowhere"), "no `put` succeeded"),
        ("transactions", ("./keeper transact $NODE $STEPS", "echo"), "no `transact` succeeded"),
        ("counter", ("./keeper sum $NODE", "echo many"), "but must give one number"),
        ("bank", ("./keeper balances $NODE", "true"), "open at least two accounts"),
        (
            "lease",
            ("acquire $NODE $HOLDER", "acquire $NODE $HOLDER > /dev/null; echo yes"),
            "`acquire` gives no number",
        ),
    ] {
        folder.expect(&system(kind, "", None).replace(old, new), CLOCK, 3, message);
    }
    folder.expect(&system("set", "", Some("true")), CLOCK, 3, "it must call `reenact.run_set`");
    // The writes work again at the end, but too few have succeeded before.
    let rare = system("set", "", None).replace("./keeper add", "[ $VALUE -lt 2 -o -e /tmp/end ] && ./keeper add");
    let rare = format!("{rare}[client]\nsetup = '(sleep 2.5; touch /tmp/end) > /dev/null 2>&1 &'\n");
    folder.expect(&rare, CLOCK, 3, "while no fault lasted, only 0 of");
}

#[test]
fn a_queue_does_not_pass_by_an_excuse() {
    let folder = Folder::new("");
    let short = system("queue", "ignores", None).replace("'2s'", "'300ms'").replace("'100ms'", "'10ms'");
    folder.expect(&short, "{ at = '0s', do = 'clock', node = 'db', by = '1ms' }", 1, "after its acknowledgement");
    // Some takes remove a message and then fail.
    let takes =
        "set -- $(./keeper take $NODE); [ -n \"$1\" ] || exit 0; ./keeper acknowledge $NODE $2; [ $1 != 3 ] && echo $1";
    let lossy = system("queue", "", None).replace("acknowledge = './keeper acknowledge $NODE $RECEIPT'\n", "");
    folder.expect(&lossy.replace("./keeper take $NODE", takes), CLOCK, 3, "may have removed (1); add `acknowledge`");
    let local = "[workload.set]\nadd = 'echo $VALUE >> /tmp/set'\nread = './keeper elements $NODE; cat /tmp/set'\n";
    let local = format!("[node.db]\ncommand = '/here/keeper services log --'\n{local}[run]\ntime = '2s'");
    folder.expect(&local, CLOCK, 3, "`add` succeeds, although it talks to no machine");
}

#[test]
fn only_a_bank_with_several_machines_may_read_no_accounts() {
    let folder = Folder::new("");
    // The fourth read of a client finds nothing.
    let read = "./keeper balances db > /tmp/read$CLIENT; echo >> /tmp/reads$CLIENT; \
                [ $(wc -l < /tmp/reads$CLIENT) = 4 ] || cat /tmp/read$CLIENT";
    let one = system("bank", "", None).replace("./keeper balances $NODE", read).replace("$NODE", "db");
    folder.expect(&one, CLOCK, 1, "only one of two reads has account");
    let two = format!("{one}[node.replica]\ncommand = '/here/keeper services log --'\n");
    folder.expect(&two, CLOCK, 0, "not checked: reads without any account");
}

#[test]
fn only_a_procedure_that_may_lose_writes_excuses_their_loss() {
    let (folder, steps) = (Folder::new(""), "{ at = '1s', do = 'admin', name = 'renew' }");
    for (kind, may_lose, status) in [("log", true, 0), ("transactions", true, 0), ("log", false, 1)] {
        let procedure =
            format!("[admin.renew]\nsteps = [{{ do = 'wipe', may-lose = {may_lose} }}, {{ do = 'start' }}]\n");
        folder.expect(&(system(kind, "", None) + &procedure), steps, status, &format!("`{kind}` checked"));
    }
}

#[test]
fn a_wrong_table_is_refused_with_its_place() {
    let folder = Folder::new("");
    for (table, message) in [
        ("[workload.stack]", "unknown key `stack`"),
        ("[workload.set]\nadd = 'x'", "needs the command `read`"),
        ("[workload.set]\nadd = 'x'\ncommand = 'y'", "so remove `add`"),
        ("[workload.set]\ncommand = 'y'\nonce = true", "unknown key `once`"),
        ("[workload.set]\ncommand = 'y'\nclients = 0", "1 to 32 clients"),
        ("[workload.lease]\ncommand = 'y'", "needs `ttl`"),
        ("[workload.lease]\ncommand = 'y'\nttl = '0s'", "less than 1ms"),
        ("[workload.transactions]\ncommand = 'y'\nisolation = 'acid'", "known are read-uncommitted"),
    ] {
        folder.write("system.toml", &format!("[node.db]\ncommand = 'x'\n{table}\n"));
        let (status, text) = folder.run(&["fuzz", "system.toml"]);
        assert!(status == 2 && text.contains(message) && text.contains("system.toml:"), "{table}: {text}");
    }
}

#[test]
fn a_run_with_only_keys_says_that_it_has_no_workload() {
    let keys = "[node.keys]\ncommand = '/here/keeper serve log'\n\
                [client]\nwrite = './keeper set keys $KEY $VALUE'\nread = './keeper get keys $KEY'\n";
    Folder::with_knobs("only-keys = true").expect(
        &(system("set", "", None) + keys),
        CLOCK,
        0,
        "not checked: the workloads",
    );
}
