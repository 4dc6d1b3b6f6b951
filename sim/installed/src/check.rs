//! The checkers for installed programs, and the table that lists them.
//!
//! The checkers know nothing about any particular program. They see only events: responses to clients, exits, crashes
//! and log lines. These modules implement them:
//!
//! | module | checks that |
//! |---|---|
//! | `acknowledged` | the system returns every acknowledged write, and no value that was never written |
//! | `agree` | all machines return the same data |
//! | `linearizable` | the key-value operations have an order that explains their results |
//! | `workload` | transactions, logs, queues and the other workloads keep their guarantees |
//! | `invariants` | the output of each invariant command has the properties that the system file declares |
//! | `single_event` | no crash, failed assertion or similar event occurs |
//!
//! The other modules support the checkers. The code that drives a run uses most of them, too:
//!
//! | module | purpose |
//! |---|---|
//! | `ledger` | tracks the values that each key may have |
//! | `shards` | tracks which machine stores which key in a sharded system |
//! | `cas_mismatch` | finds a `cas` that wrongly reported a mismatch |
//! | `history_checker` | feeds a workload's operations to the `histories` crate |
//! | `state` | compares the system's state before and after a fault, for a `survives` invariant |
//! | `unstated` | checks a finished run for the guarantees that the system file leaves open |
//! | `evidence` | tracks which parts of the system file a run exercised |

mod acknowledged;
mod agree;
mod cas_mismatch;
pub mod evidence;
pub mod history_checker;
mod invariants;
pub mod ledger;
mod linearizable;
pub mod shards;
mod single_event;
pub mod state;
pub mod unstated;
mod workload;

use harness::{check::CheckSpec, verdict::Class};
use histories::workload::Kind;

pub use self::invariants::parse_number;
use self::{
    CheckerTag::{
        AdminTables, Data, InvariantTables, Keys, MayBeIdle, OneMachine, Servers, UnaffectedByAllowedLoss,
        UnaffectedByRecoveryTime,
    },
    single_event::SingleEventChecker,
    workload::WorkloadChecker,
};
use crate::spec::Installed;

/// The name of the checker that reports a server that exits or crashes on its own.
pub const PROGRAMS_GO_ON: &str = "programs-go-on";

/// The name of the checker that reports a log line that matches one of the system file's `alarms` patterns.
pub const NO_ALARMS: &str = "no-alarms";

/// The name of the checker that reports a server that does not become usable again after the faults end.
pub const COMES_BACK: &str = "comes-back";

/// The name of the checker that reports replicas that return different values for a key.
pub const MACHINES_AGREE: &str = "machines-agree";

/// The name of the checker that reports key-value operations that are not linearizable.
pub const LINEARIZABLE: &str = "linearizable";

/// The name of the checker that reports a failure of a client's own checks, or of the `verify` command.
pub const CLIENT_AGREES: &str = "client-agrees";

/// The name of the checker that reports a violated `[invariant.NAME]` table, or a failed check in a procedure (an
/// `[admin.NAME]` table with several steps).
pub const INVARIANTS: &str = "invariants";

/// The name of the checker that reports a failed assertion inside a program, or a failed command in an Antithesis test
/// template (a directory of test scripts).
pub const ASSERTIONS: &str = "assertions";

/// The name of the checker that reports a lost write or removal of a key, or a value that no client wrote.
pub const ACKNOWLEDGED: &str = "acknowledged";

/// The name of the checker that reports an `[admin.NAME]` task, such as a backup, that still fails after the faults
/// end.
pub const PROCEDURES_END: &str = "procedures-end";

/// The name of the checker that reports an unexplained change in the system's state. The command of a `survives`
/// invariant prints that state, and only the plan's operations may change it.
pub const SURVIVES: &str = "survives";

/// The name of the checker that reports a failure of the user's own test, which the `[test]` table defines.
pub const TEST_PASSES: &str = harness::cases::TEST_CHECKER;

/// The name that reports show in place of a checker if the user's test ran no test cases, and so proves nothing.
pub const NO_CASE_RAN: &str = "test-runs";

/// The name under which a run's evidence (its tally of what it checked) counts the test cases that the user's test ran.
pub const TEST_CASES: &str = "test-cases";

/// All checkers for installed programs. If several fail at the same time, the first one in this table gives the
/// verdict.
///
/// Each row lists the checker's name, the noun for what it counts, its verdict class, its tags, the property that it
/// tests, and its constructor.
pub const CHECKERS: &[CheckerRow] = &[
    row(
        PROGRAMS_GO_ON,
        "program state",
        Class::Crash,
        &[Servers, OneMachine, UnaffectedByAllowedLoss, UnaffectedByRecoveryTime],
        "all programs keep running",
        || Box::new(SingleEventChecker::NO_EXITS),
    ),
    row(
        NO_ALARMS,
        "log line",
        Class::Crash,
        &[OneMachine, MayBeIdle, UnaffectedByAllowedLoss, UnaffectedByRecoveryTime],
        "no log has a line that the system file calls a failure",
        || Box::new(SingleEventChecker::NO_ALARMS),
    ),
    row(
        COMES_BACK,
        "answer",
        Class::Liveness,
        &[Servers, OneMachine, UnaffectedByAllowedLoss],
        "every program becomes usable again soon after the faults end",
        || Box::new(SingleEventChecker::RECOVERY),
    ),
    row(
        ACKNOWLEDGED,
        "value",
        Class::Safety,
        &[Data, Keys],
        "every acknowledged write and removal is still in effect",
        || Box::new(acknowledged::AcknowledgedChecker::default()),
    ),
    row(
        MACHINES_AGREE,
        "comparison",
        Class::Safety,
        &[Data, Keys],
        "once all faults have ended, all machines return the same",
        || Box::new(agree::AgreementChecker::default()),
    ),
    row(
        LINEARIZABLE,
        "operation",
        Class::Safety,
        &[Data, Keys],
        "all operations have one order that explains their results",
        || Box::new(linearizable::LinearizabilityChecker::default()),
    ),
    row(
        "transactions",
        "read",
        Class::Safety,
        &[Data],
        "transactions keep their isolation level, and those that committed stay",
        || WorkloadChecker::boxed(Kind::Transactions),
    ),
    row(
        "log",
        "received value",
        Class::Safety,
        &[Data],
        "every follower gets each acknowledged entry once, in one order",
        || WorkloadChecker::boxed(Kind::Log),
    ),
    row(
        "queue",
        "message",
        Class::Safety,
        &[Data],
        "the queue delivers each acknowledged message, and no other",
        || WorkloadChecker::boxed(Kind::Queue),
    ),
    row(
        "set",
        "read",
        Class::Safety,
        &[Data],
        "the set contains every acknowledged element, and nothing that no client added",
        || WorkloadChecker::boxed(Kind::Set),
    ),
    row("counter", "read", Class::Safety, &[Data], "the counter is a sum that the additions can give", || {
        WorkloadChecker::boxed(Kind::Counter)
    }),
    row("bank", "read", Class::Safety, &[Data], "transfers keep the sum of all accounts", || {
        WorkloadChecker::boxed(Kind::Bank)
    }),
    row(
        "lease",
        "answer",
        Class::Safety,
        &[Data],
        "the lease has one holder at a time, for its whole time to live",
        || WorkloadChecker::boxed(Kind::Lease),
    ),
    row(CLIENT_AGREES, "verdict", Class::Safety, &[], "the client's checks succeed", || {
        Box::new(SingleEventChecker::CLIENT_CHECKS)
    }),
    row(
        INVARIANTS,
        "answer",
        Class::Safety,
        &[AdminTables, InvariantTables],
        "the invariants of the system file and the checks of its procedures hold",
        || Box::new(invariants::InvariantChecker::default()),
    ),
    row(
        PROCEDURES_END,
        "procedure",
        Class::Liveness,
        &[AdminTables, UnaffectedByAllowedLoss],
        "once all faults have ended, each admin command soon succeeds",
        || Box::new(SingleEventChecker::PROCEDURES),
    ),
    row(
        ASSERTIONS,
        "assertion",
        Class::Safety,
        &[MayBeIdle, UnaffectedByAllowedLoss, UnaffectedByRecoveryTime],
        "the assertions inside of programs hold, and test commands succeed",
        || Box::new(SingleEventChecker::ASSERTIONS),
    ),
    row(TEST_PASSES, "test run", Class::Safety, &[UnaffectedByRecoveryTime], "the test passes", || {
        Box::new(SingleEventChecker::USER_TEST)
    }),
    row(SURVIVES, "state", Class::Safety, &[Data, InvariantTables], "only operations change the state", || {
        Box::new(SingleEventChecker::STATE_SURVIVES)
    }),
    row("jobs", "list", Class::Safety, &[Data], "every accepted job is done exactly once", || {
        WorkloadChecker::boxed(Kind::Jobs)
    }),
];

/// The rows of `CHECKERS`, in the same order, converted to the type that the harness expects.
pub const CHECK_SPECS: &[CheckSpec<Installed>] = &{
    // A constant cannot use iterators, so fill the array with the first row and then overwrite the rest.
    let mut specs = [const { CHECKERS[0].spec() }; CHECKERS.len()];
    let mut index = 1;
    while index < specs.len() {
        specs[index] = CHECKERS[index].spec();
        index += 1;
    }
    specs
};

/// The topics (groups of events) to which every checker subscribes. Installed programs have only the topic `()`, which
/// covers all events.
const ALL_EVENTS: &[()] = &[()];

/// Creates a fresh instance of a checker for one run.
type MakeChecker = fn() -> Box<dyn harness::check::Check<Installed>>;

/// Describes one checker in the `CHECKERS` table.
pub struct CheckerRow {
    /// The checker's name in reports and fingerprints.
    pub name: &'static str,
    /// The singular noun with which the summary counts what was checked, such as `read` in "`set` checked 12 reads".
    pub counted_noun: &'static str,
    /// The verdict class of the checker's violations, such as safety or liveness.
    class: Class,
    /// The tags that decide what a passing run must exercise to confirm a fix.
    tags: &'static [CheckerTag],
    /// The property that the checker tests. Reports print it after "Expected:".
    property: &'static str,
    make: MakeChecker,
}

/// Builds a row of the `CHECKERS` table from positional arguments, which keeps the table short.
const fn row(
    name: &'static str,
    counted_noun: &'static str,
    class: Class,
    tags: &'static [CheckerTag],
    property: &'static str,
    make: MakeChecker,
) -> CheckerRow {
    CheckerRow { name, counted_noun, class, tags, property, make }
}

/// Classifies a checker. To confirm a fix, a passing run of a saved plan must exercise whatever failed originally. The
/// tags of the checker that reported the failure say what that is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CheckerTag {
    /// The checker tests that servers keep running, or recover.
    Servers,
    /// The checker tests the data that the system stores.
    Data,
    /// The checker tests the key-value workload.
    Keys,
    /// Each of the checker's failures names a machine, and the program on that machine caused it. Wrong data, in
    /// contrast, may originate on any machine.
    OneMachine,
    /// The checker's failures can concern an `[admin.NAME]` table.
    AdminTables,
    /// The checker's failures can concern an `[invariant.NAME]` table.
    InvariantTables,
    /// A correct system may give the checker nothing to check, so a pass counts even then.
    MayBeIdle,
    /// The checker's failures cannot be hidden by an admin task that is allowed to lose writes, such as a restore.
    UnaffectedByAllowedLoss,
    /// The checker's failures cannot be hidden by raising the `recovery` time in the system file.
    UnaffectedByRecoveryTime,
}

/// Whether the checker with this name has `tag`. Returns false for an unknown name.
pub fn has_tag(checker: &str, tag: CheckerTag) -> bool {
    CHECKERS.iter().any(|row| row.name == checker && row.tags.contains(&tag))
}

impl CheckerRow {
    /// Converts this row to the description of a checker that the harness expects.
    const fn spec(&self) -> CheckSpec<Installed> {
        let Self { name, class, property, make, .. } = *self;
        let source = "what users expect of every system";
        CheckSpec { name, family: "programs", class, property, source, topics: ALL_EVENTS, make }
    }
}
