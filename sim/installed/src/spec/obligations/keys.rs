//! Tests that every system file key creates an obligation (something that a run must exercise), or has a stated reason
//! not to. Otherwise, runs could pass without ever using a key that the user set. A new key needs a row here.

use super::{Obligation, ObligationKind, declared};
use crate::spec::{KEYS, SystemFile};

/// How a system file key is covered by an obligation, which some run must meet before a pass counts.
enum Coverage {
    /// Adding these lines to a minimal system file creates a new obligation of this kind.
    Declared(ObligationKind, &'static str),
    /// A run adds an obligation of this kind once it learns what its programs provide.
    AddedByRun(ObligationKind),
    /// The key needs no obligation, for this reason.
    Exempt(#[expect(dead_code, reason = "only people can check a reason")] &'static str),
}

/// Exempts a key that every run uses before its first step, so that no run can pass without it.
const USED_AT_STARTUP: Coverage =
    Coverage::Exempt("each run does it before its first step, and proves nothing if that fails");
/// Exempts a key that only configures machines, commands or limits, so that there is nothing to exercise.
const PLAIN_SETTING: Coverage = Coverage::Exempt("it sets up machines, commands or limits, and promises nothing");
/// Exempts a key that only affects which random plans are generated.
const SHAPES_PLANS: Coverage = Coverage::Exempt("it shapes the plans, and promises nothing");
/// Exempts a key that states a guarantee, which the checker of its workload verifies.
const WORKLOAD_GUARANTEE: Coverage =
    Coverage::Exempt("the checker of its workload judges it, and the summary says if it is left out");
/// Exempts a key that allows something that would otherwise fail a run, such as an exit.
const RELAXES_CHECKER: Coverage = Coverage::Exempt("it is an excuse, which the summary counts");
/// Exempts a key of `[admin.NAME]`, because some run must complete that whole table anyway.
const PART_OF_ADMIN_TABLE: Coverage =
    Coverage::Exempt("it is a part of an admin table, which is met only after its last step");

/// The smallest valid `[workload.operations]` table, with the invariant that it requires.
const OPERATIONS_TABLES: &str =
    "[workload.operations]\napply = 'x'\nfiles = 'y'\n[invariant.a]\ncommand = 'x'\nholds = 'survives'";

/// Says for every system file key what ensures that some run exercises it, or why nothing has to, as
/// `(table, keys, coverage)`.
const ROWS: &[(&str, &[&str], Coverage)] = &[
    ("node", &["command", "setup", "once", "ready", "files", "after", "image"], USED_AT_STARTUP),
    (
        "node",
        &["stores", "holds", "env", "user", "entrypoint", "folder", "groups", "literal-env", "mounts"],
        PLAIN_SETTING,
    ),
    ("node", &["hostname", "aliases", "srv", "stop-signal", "stop-grace", "stdin-open"], PLAIN_SETTING),
    ("node", &["count", "keep-up"], SHAPES_PLANS),
    ("node", &["restart"], RELAXES_CHECKER),
    ("node", &["upgrade"], Coverage::Declared(ObligationKind::Upgrade, "upgrade = 'new'")),
    ("node", &["older"], Coverage::Declared(ObligationKind::Upgrade, "older = ['old']")),
    ("client", &["programs"], Coverage::Exempt("each run starts them, and fails if they do")),
    ("run", &["with-faults", "without-faults", "at-most-out", "crates"], SHAPES_PLANS),
    ("run", &["excuse-panics", "exempt", "work"], PLAIN_SETTING),
    ("run", &["facts"], Coverage::Declared(ObligationKind::Fact, "[run]\nfacts = ['a']")),
    ("admin", &["may-refuse", "ends-rollback", "keeps-majority"], PART_OF_ADMIN_TABLE),
    ("do", &["rest"], PART_OF_ADMIN_TABLE),
    ("monitor", &["command", "restricts", "reads"], PLAIN_SETTING),
    ("client", &["numbers", "routes", "may-fail", "literal-env"], PLAIN_SETTING),
    (
        "monitor",
        &["invariants", "eventually"],
        Coverage::Declared(ObligationKind::Property, "[monitor]\ncommand = 'x'\ninvariants = ['a']"),
    ),
    (
        "monitor",
        &["sometimes"],
        Coverage::Declared(ObligationKind::Sometimes, "[monitor]\ncommand = 'x'\nsometimes = ['a']"),
    ),
    (
        "scenario",
        &["steps", "generate"],
        Coverage::Exempt("a run proves nothing unless each of its steps takes effect"),
    ),
    ("node", &["logs"], Coverage::Declared(ObligationKind::Logs, "logs = '*.log'")),
    ("node", &["damage"], Coverage::Declared(ObligationKind::DamagePattern, "damage = 'data/*'")),
    ("node", &["failpoints"], Coverage::Declared(ObligationKind::Failpoint, "failpoints.save = 'return'")),
    ("node", &["address"], Coverage::Declared(ObligationKind::Fault, "address = 'dynamic'")),
    ("node", &["spare"], Coverage::Declared(ObligationKind::Spare, "[node.more]\ncommand = 'x'\nspare = true")),
    ("client", &["write", "read", "remove", "command"], Coverage::AddedByRun(ObligationKind::Function)),
    ("client", &["cas"], Coverage::Declared(ObligationKind::Comparison, "[client]\nread = 'r'\ncas = 'c'")),
    ("client", &["dump"], Coverage::Declared(ObligationKind::Dump, "[client]\nread = 'r'\ndump = 'd'")),
    (
        "client",
        &["copies"],
        Coverage::Declared(
            ObligationKind::ReplicaCount,
            "holds = 'part'\n[client]\nread = 'r'\ndump = 'd'\ncopies = 1",
        ),
    ),
    ("client", &["verify"], Coverage::Declared(ObligationKind::Verify, "[client]\nread = 'r'\nverify = 'v'")),
    ("client", &["linearizable"], Coverage::Exempt("a run without a history proves nothing, and fails as such")),
    ("client", &["setup", "image"], USED_AT_STARTUP),
    ("client", &["count", "keys", "every", "value-size"], SHAPES_PLANS),
    ("client", &["timeout", "env", "user"], PLAIN_SETTING),
    ("workload", &["command"], Coverage::Declared(ObligationKind::Workload, "[workload.set]\ncommand = 'x'")),
    ("workload", &["clients", "every"], SHAPES_PLANS),
    (
        "workload",
        &["isolation", "linearizable", "no-redelivery", "negative-balances", "ttl", "tokens"],
        WORKLOAD_GUARANTEE,
    ),
    ("workload", &["apply"], Coverage::Declared(ObligationKind::Workload, OPERATIONS_TABLES)),
    ("workload", &["generate", "learn", "files", "avoid"], SHAPES_PLANS),
    ("workload", &["node", "timeout"], PLAIN_SETTING),
    ("workload", &["not-atomic"], RELAXES_CHECKER),
    ("test", &["command"], Coverage::Declared(ObligationKind::OwnTest, "[test]\ncommand = 'x'")),
    ("test", &["directory", "env", "timeout", "surroundings", "shuffle"], PLAIN_SETTING),
    ("test", &["results"], Coverage::Exempt("a run without the results of a case proves nothing, and fails as such")),
    ("test", &["delay"], SHAPES_PLANS),
    ("test", &["vary-time"], PLAIN_SETTING),
    ("test", &["old-known-rules"], Coverage::Exempt("it has no effect")),
    ("run", &["faults"], Coverage::Declared(ObligationKind::Fault, "[run]\nfaults = ['disk-full']")),
    ("run", &["rollback"], Coverage::Declared(ObligationKind::Rollback, "upgrade = 'new'\n[run]\nrollback = true")),
    ("run", &["template"], Coverage::AddedByRun(ObligationKind::Command)),
    (
        "run",
        &["alarms"],
        Coverage::Exempt("each line of a log is compared, and the summary names a machine without lines"),
    ),
    ("run", &["known"], Coverage::Exempt("the summary names each entry that no failure has matched")),
    ("run", &["time", "without", "disk", "rolling"], SHAPES_PLANS),
    ("run", &["date", "recovery", "disk-space", "log-space"], PLAIN_SETTING),
    ("images", &["NAME"], USED_AT_STARTUP),
    ("choices", &["NAME"], Coverage::Exempt("a plan has only the drawn value, so a run does not know the others")),
    ("role", &["NAME"], Coverage::Declared(ObligationKind::Role, "[role]\nleader = 'x'")),
    ("admin", &["command"], Coverage::Declared(ObligationKind::Admin, "[admin.a]\ncommand = 'x'")),
    ("admin", &["steps"], Coverage::Declared(ObligationKind::Admin, "[admin.a]\nsteps = [{ do = 'kill' }]")),
    ("admin", &["node", "local", "machines", "drawn", "timeout", "exclusive", "atomic"], PART_OF_ADMIN_TABLE),
    (
        "do",
        &["run", "check", "stop", "kill", "start", "restart", "lose", "wipe", "remember", "wait", "admin"],
        PART_OF_ADMIN_TABLE,
    ),
    ("invariant", &["command"], Coverage::Declared(ObligationKind::Invariant, "[invariant.a]\ncommand = 'x'")),
    (
        "invariant",
        &["property", "holds"],
        Coverage::Declared(ObligationKind::Invariant, "[invariant.a]\ncommand = 'x'\nholds = 'at-most-one'"),
    ),
    ("invariant", &["node", "local", "every"], PLAIN_SETTING),
    ("invariant", &["ignore"], RELAXES_CHECKER),
    ("admin", &["changes-state"], RELAXES_CHECKER),
    ("path", &["first"], Coverage::Declared(ObligationKind::ReleaseDirectory, "[path]\nfirst = '/opt/a'")),
    ("path", &["upgrade"], Coverage::Declared(ObligationKind::ReleaseDirectory, "[path]\nupgrade = '/opt/b'")),
];

/// Each key of the system file must have exactly one row in [`ROWS`].
#[test]
fn each_key_has_an_obligation_or_a_reason() {
    let mut covered_keys: Vec<_> =
        ROWS.iter().flat_map(|(table, keys, _)| keys.iter().map(move |key| (*table, *key))).collect();
    let mut all_keys: Vec<_> = KEYS.iter().map(|(table, key, ..)| (*table, *key)).collect();
    covered_keys.sort_unstable();
    all_keys.sort_unstable();
    assert_eq!(covered_keys, all_keys, "give each key one row in `ROWS`");
}

/// A file that sets a key must require some run to exercise it, as the key's row in [`ROWS`] claims.
#[test]
fn the_keys_declare_their_obligations() {
    let obligations_with = |lines: &str| {
        let system = SystemFile::parse(&format!("[node.db]\ncommand = 'x'\n{lines}"), ".").expect("the file is valid");
        declared(&system)
    };
    let baseline = obligations_with("");
    for (table, keys, coverage) in ROWS {
        match coverage {
            Coverage::Declared(kind, lines) => {
                let is_added = |new: &Obligation| new.kind == *kind && !baseline.contains(new);
                assert!(obligations_with(lines).iter().any(is_added), "{table}: {keys:?}");
            }
            Coverage::AddedByRun(kind) => {
                assert!(baseline.iter().all(|known| known.kind != *kind), "{table}: {keys:?}")
            }
            Coverage::Exempt(_) => {}
        }
    }
}
