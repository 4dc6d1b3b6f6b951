//! The checkers. They know no program: they see its answers, its exits and crashes, and its log.
//!
//! | checker | property |
//! |---|---|
//! | `acknowledged` | the system returns all that it has acknowledged, and nothing else |
//! | `agree` | all machines return the same |
//! | `reports` | each program comes back, none exits by itself, and so on: one event breaks the property |
//! | `invariants` | the answers to the invariants of the system file have their properties |
//! | `workload` | transactions, logs, queues and the other workloads keep their guarantees |
//! | `order` | all operations have one order that explains their results |
//!
//! `ledger` knows the values that each key may have, and `judge` gives the other workloads to the crate `histories`.
//! `mismatches` helps `order` with each `cas` that finds another value. `evidence` follows the obligations of the
//! system file. `parts` knows which machine has which key if they hold only parts. `state` compares the lines of the
//! states that survive.

mod acknowledged;
mod agree;
pub mod evidence;
mod invariants;
pub mod judge;
pub mod ledger;
mod mismatches;
mod order;
pub mod parts;
mod reports;
pub mod state;
mod workload;

use harness::{check::CheckSpec, verdict::Class};
use histories::workload::Kind;

pub use self::invariants::number;
use self::{
    Tag::{AdminTables, Data, IgnoresLoss, IgnoresRecoveryTime, InvariantTables, Keys, MayBeIdle, OneMachine, Servers},
    workload::Workload,
};
use crate::spec::Installed;

/// The name of the checker of exits and crashes.
pub const PROGRAMS_GO_ON: &str = "programs-go-on";

/// The name of the checker of the lines of logs.
pub const NO_ALARMS: &str = "no-alarms";

/// The name of the checker of the recovery of programs.
pub const COMES_BACK: &str = "comes-back";

/// The name of the checker of the copies of keys.
pub const MACHINES_AGREE: &str = "machines-agree";

/// The name of the checker of the order of operations on keys.
pub const LINEARIZABLE: &str = "linearizable";

/// The name of the checker of the verdicts of clients.
pub const CLIENT_AGREES: &str = "client-agrees";

/// The name of the checker of invariants.
pub const INVARIANTS: &str = "invariants";

/// The name of the checker of the assertions inside of programs.
pub const ASSERTIONS: &str = "assertions";

/// The name of the checker of keys.
pub const ACKNOWLEDGED: &str = "acknowledged";

/// The name of the checker of admin commands and procedures.
pub const PROCEDURES_END: &str = "procedures-end";

/// The name of the checker of the states that survive.
pub const SURVIVES: &str = "survives";

/// The name of the checker of the table `test`.
pub const TEST_PASSES: &str = harness::cases::CHECKER;

/// The name that reports show instead of a checker if a test has run no case.
pub const NO_CASE: &str = "test-runs";

/// The name under which the evidence counts the cases that the table `test` has run.
pub const TEST_CASES: &str = "test-cases";

/// All checkers. Of several failures at the same time, the first one counts.
pub const TABLE: &[Row] = &[
    row(
        PROGRAMS_GO_ON,
        "program state",
        Class::Crash,
        &[Servers, OneMachine, IgnoresLoss, IgnoresRecoveryTime],
        "all programs keep running",
        || Box::new(reports::Reports::ENDS),
    ),
    row(
        NO_ALARMS,
        "log line",
        Class::Crash,
        &[OneMachine, MayBeIdle, IgnoresLoss, IgnoresRecoveryTime],
        "no log has a line that the system file calls a failure",
        || Box::new(reports::Reports::ALARMS),
    ),
    row(
        COMES_BACK,
        "answer",
        Class::Liveness,
        &[Servers, OneMachine, IgnoresLoss],
        "every program becomes usable again soon after the faults end",
        || Box::new(reports::Reports::SILENCE),
    ),
    row(
        ACKNOWLEDGED,
        "value",
        Class::Safety,
        &[Data, Keys],
        "every acknowledged write and removal is still in effect",
        || Box::new(acknowledged::Acknowledged::default()),
    ),
    row(
        MACHINES_AGREE,
        "comparison",
        Class::Safety,
        &[Data, Keys],
        "once all faults have ended, all machines return the same",
        || Box::new(agree::Agree::default()),
    ),
    row(
        LINEARIZABLE,
        "operation",
        Class::Safety,
        &[Data, Keys],
        "all operations have one order that explains their results",
        || Box::new(order::Order::default()),
    ),
    row(
        "transactions",
        "read",
        Class::Safety,
        &[Data],
        "transactions keep their isolation level, and those that committed stay",
        || Workload::of(Kind::Transactions),
    ),
    row(
        "log",
        "received value",
        Class::Safety,
        &[Data],
        "every follower gets each acknowledged entry once, in one order",
        || Workload::of(Kind::Log),
    ),
    row(
        "queue",
        "message",
        Class::Safety,
        &[Data],
        "the queue delivers each acknowledged message, and no other",
        || Workload::of(Kind::Queue),
    ),
    row(
        "set",
        "read",
        Class::Safety,
        &[Data],
        "the set contains every acknowledged element, and nothing that no client added",
        || Workload::of(Kind::Set),
    ),
    row("counter", "read", Class::Safety, &[Data], "the counter is a sum that the additions can give", || {
        Workload::of(Kind::Counter)
    }),
    row("bank", "read", Class::Safety, &[Data], "transfers keep the sum of all accounts", || Workload::of(Kind::Bank)),
    row(
        "lease",
        "answer",
        Class::Safety,
        &[Data],
        "the lease has one holder at a time, for its whole time to live",
        || Workload::of(Kind::Lease),
    ),
    row(CLIENT_AGREES, "verdict", Class::Safety, &[], "the client's checks succeed", || {
        Box::new(reports::Reports::VERDICTS)
    }),
    row(
        INVARIANTS,
        "answer",
        Class::Safety,
        &[AdminTables, InvariantTables],
        "the invariants of the system file and the checks of its procedures hold",
        || Box::new(invariants::Invariants::default()),
    ),
    row(
        PROCEDURES_END,
        "procedure",
        Class::Liveness,
        &[AdminTables, IgnoresLoss],
        "once all faults have ended, each admin command soon succeeds",
        || Box::new(reports::Reports::PROCEDURES),
    ),
    row(
        ASSERTIONS,
        "assertion",
        Class::Safety,
        &[MayBeIdle, IgnoresLoss, IgnoresRecoveryTime],
        "the assertions inside of programs hold, and test commands succeed",
        || Box::new(reports::Reports::ASSERTIONS),
    ),
    row(TEST_PASSES, "test run", Class::Safety, &[IgnoresRecoveryTime], "the test passes", || {
        Box::new(reports::Reports::TESTS)
    }),
    row(SURVIVES, "state", Class::Safety, &[Data, InvariantTables], "only operations change the state", || {
        Box::new(reports::Reports::STATES)
    }),
    row("jobs", "list", Class::Safety, &[Data], "every accepted job is done exactly once", || Workload::of(Kind::Jobs)),
];

/// The checkers of `TABLE`, in the form that the harness needs.
pub const ALL: &[CheckSpec<Installed>] = &{
    let mut all = [const { TABLE[0].spec() }; TABLE.len()];
    let mut at = 1;
    while at < all.len() {
        all[at] = TABLE[at].spec();
        at += 1;
    }
    all
};

type Make = fn() -> Box<dyn harness::check::Check<Installed>>;

/// A checker.
pub struct Row {
    pub name: &'static str,
    /// The noun for what the checker checks, such as `read`. The summary counts these.
    pub thing: &'static str,
    class: Class,
    tags: &'static [Tag],
    property: &'static str,
    make: Make,
}

const fn row(
    name: &'static str,
    thing: &'static str,
    class: Class,
    tags: &'static [Tag],
    property: &'static str,
    make: Make,
) -> Row {
    Row { name, thing, class, tags, property, make }
}

/// A characteristic of a checker. It decides which conditions a saved plan must still meet for a pass to show a fix.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tag {
    /// It checks that servers keep running, or come back.
    Servers,
    /// It checks the data that the system stores.
    Data,
    /// It checks the operations on keys.
    Keys,
    /// Its failure belongs to the program of a single machine. Wrong data, in contrast, may come from any machine.
    OneMachine,
    /// Its failure can be about an admin table.
    AdminTables,
    /// Its failure can be about an invariant of the system file.
    InvariantTables,
    /// A correct system may give it nothing to check.
    MayBeIdle,
    /// An excused loss of writes cannot hide its failure.
    IgnoresLoss,
    /// A longer `recovery` time cannot hide its failure.
    IgnoresRecoveryTime,
}

/// Whether the checker with this name has a tag. False if there is no such checker.
pub fn has_tag(checker: &str, tag: Tag) -> bool {
    TABLE.iter().any(|row| row.name == checker && row.tags.contains(&tag))
}

impl Row {
    const fn spec(&self) -> CheckSpec<Installed> {
        let Self { name, class, property, make, .. } = *self;
        let source = "what users expect of every system";
        CheckSpec { name, family: "programs", class, property, source, topics: &[()], make }
    }
}
