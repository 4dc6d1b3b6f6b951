//! The obligation of each key of the reference, or the reason why it has none. A new key needs a row here.

use super::{Sort, declared};
use crate::spec::{KEYS, SystemFile};

enum Proof {
    /// With these lines, a system file has an obligation of this sort that it lacks without them.
    Declared(Sort, &'static str),
    /// A run declares the obligation, after its programs have shown what they have.
    OfRun(Sort),
    /// The reason why the key has no obligation.
    None(#[expect(dead_code, reason = "only people can check a reason")] &'static str),
}

const SET_UP: Proof = Proof::None("each run does it before its first step, and proves nothing if that fails");
const SETTING: Proof = Proof::None("it sets up machines, commands or limits, and promises nothing");
const SEARCH: Proof = Proof::None("it shapes the plans, and promises nothing");
const PROMISE: Proof = Proof::None("the checker of its workload judges it, and the summary says if it is left out");
const EXCUSE: Proof = Proof::None("it is an excuse, which the summary counts");
const OF_ADMIN: Proof = Proof::None("it is a part of an admin table, which is met only after its last step");

const OPERATIONS: &str =
    "[workload.operations]\napply = 'x'\nfiles = 'y'\n[invariant.a]\ncommand = 'x'\nholds = 'survives'";

/// The table, its keys, and their proof.
const ROWS: &[(&str, &[&str], Proof)] = &[
    ("node", &["command", "setup", "once", "ready", "files", "after", "image"], SET_UP),
    ("node", &["stores", "holds", "env", "user", "entrypoint", "folder", "groups", "literal-env", "mounts"], SETTING),
    ("node", &["hostname", "aliases", "address", "srv", "stop-signal", "stop-grace", "stdin-open"], SETTING),
    ("node", &["count", "keep-up"], SEARCH),
    ("node", &["restart"], EXCUSE),
    ("node", &["upgrade"], Proof::Declared(Sort::Upgrade, "upgrade = 'new'")),
    ("node", &["logs"], Proof::Declared(Sort::Logs, "logs = '*.log'")),
    ("node", &["damage"], Proof::Declared(Sort::Pattern, "damage = 'data/*'")),
    ("node", &["spare"], Proof::Declared(Sort::Spare, "[node.more]\ncommand = 'x'\nspare = true")),
    ("client", &["write", "read", "remove", "command"], Proof::OfRun(Sort::Function)),
    ("client", &["cas"], Proof::Declared(Sort::Comparison, "[client]\nread = 'r'\ncas = 'c'")),
    ("client", &["dump"], Proof::Declared(Sort::Dump, "[client]\nread = 'r'\ndump = 'd'")),
    (
        "client",
        &["copies"],
        Proof::Declared(Sort::Copies, "holds = 'part'\n[client]\nread = 'r'\ndump = 'd'\ncopies = 1"),
    ),
    ("client", &["verify"], Proof::Declared(Sort::Verify, "[client]\nread = 'r'\nverify = 'v'")),
    ("client", &["linearizable"], Proof::None("a run without a history proves nothing, and fails as such")),
    ("client", &["setup", "image"], SET_UP),
    ("client", &["count", "keys", "every", "value-size"], SEARCH),
    ("client", &["timeout", "env", "user"], SETTING),
    ("workload", &["command"], Proof::Declared(Sort::Workload, "[workload.set]\ncommand = 'x'")),
    ("workload", &["clients", "every"], SEARCH),
    ("workload", &["isolation", "linearizable", "no-redelivery", "negative-balances", "ttl", "tokens"], PROMISE),
    ("workload", &["apply"], Proof::Declared(Sort::Workload, OPERATIONS)),
    ("workload", &["generate", "learn", "files", "avoid"], SEARCH),
    ("workload", &["node", "timeout"], SETTING),
    ("workload", &["not-atomic"], EXCUSE),
    ("test", &["command"], Proof::Declared(Sort::OwnTest, "[test]\ncommand = 'x'")),
    ("test", &["directory", "env", "timeout", "surroundings"], SETTING),
    ("test", &["results"], Proof::None("a run without the results of a case proves nothing, and fails as such")),
    ("test", &["delay"], SEARCH),
    ("test", &["old-known-rules"], Proof::None("the summary names each failure that `known` has accepted")),
    ("run", &["faults"], Proof::Declared(Sort::Fault, "[run]\nfaults = ['disk-full']")),
    ("run", &["rollback"], Proof::Declared(Sort::Rollback, "upgrade = 'new'\n[run]\nrollback = true")),
    ("run", &["template"], Proof::OfRun(Sort::Command)),
    ("run", &["alarms"], Proof::None("each line of a log is compared, and the summary names a machine without lines")),
    ("run", &["known"], Proof::None("the summary names each entry that no failure has matched")),
    ("run", &["time", "without", "disk", "rolling"], SEARCH),
    ("run", &["date", "recovery", "disk-space", "log-space"], SETTING),
    ("images", &["NAME"], SET_UP),
    ("choices", &["NAME"], Proof::None("a plan has only the drawn value, so a run does not know the others")),
    ("role", &["NAME"], Proof::Declared(Sort::Role, "[role]\nleader = 'x'")),
    ("admin", &["command"], Proof::Declared(Sort::Admin, "[admin.a]\ncommand = 'x'")),
    ("admin", &["steps"], Proof::Declared(Sort::Admin, "[admin.a]\nsteps = [{ do = 'kill' }]")),
    ("admin", &["node", "local", "machines", "drawn", "timeout"], OF_ADMIN),
    (
        "do",
        &["run", "check", "stop", "kill", "start", "restart", "lose", "wipe", "remember", "wait", "admin"],
        OF_ADMIN,
    ),
    ("invariant", &["command"], Proof::Declared(Sort::Invariant, "[invariant.a]\ncommand = 'x'")),
    (
        "invariant",
        &["property", "holds"],
        Proof::Declared(Sort::Invariant, "[invariant.a]\ncommand = 'x'\nholds = 'at-most-one'"),
    ),
    ("invariant", &["node", "local", "every"], SETTING),
    ("invariant", &["ignore"], EXCUSE),
    ("admin", &["changes-state"], EXCUSE),
    ("path", &["first"], Proof::Declared(Sort::Folder, "[path]\nfirst = '/opt/a'")),
    ("path", &["upgrade"], Proof::Declared(Sort::Folder, "[path]\nupgrade = '/opt/b'")),
];

#[test]
fn each_key_has_an_obligation_or_a_reason() {
    let mut of_rows: Vec<_> =
        ROWS.iter().flat_map(|(table, keys, _)| keys.iter().map(move |key| (*table, *key))).collect();
    let mut of_reference: Vec<_> = KEYS.iter().map(|(table, key, ..)| (*table, *key)).collect();
    of_rows.sort_unstable();
    of_reference.sort_unstable();
    assert_eq!(of_rows, of_reference, "give each key one row in `ROWS`");
}

#[test]
fn the_keys_declare_their_obligations() {
    let of = |lines: &str| {
        let system = SystemFile::parse(&format!("[node.db]\ncommand = 'x'\n{lines}"), ".").expect("the file is valid");
        declared(&system)
    };
    for (table, keys, proof) in ROWS {
        match proof {
            Proof::Declared(sort, lines) => {
                assert!(of(lines).iter().any(|new| new.sort == *sort && !of("").contains(new)), "{table}: {keys:?}");
            }
            Proof::OfRun(sort) => assert!(of("").iter().all(|known| known.sort != *sort), "{table}: {keys:?}"),
            Proof::None(_) => {}
        }
    }
}
