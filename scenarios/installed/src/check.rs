//! The checkers. They know no program: they see its answers, its end and its log.
//!
//! | checker | property |
//! |---|---|
//! | `acknowledged` | the system returns all that it has confirmed, and nothing else |
//! | `agree` | all machines return the same |
//! | `reports` | each program comes back, none ends by itself, and so on: one event breaks the property |
//! | `invariants` | the answers to the invariants of the system file have their properties |
//! | `workload` | transactions, logs, queues and the other workloads keep their promises |
//! | `order` | all operations have one order that explains their results |

mod acknowledged;
mod agree;
mod invariants;
mod order;
mod reports;
mod workload;

use harness::{check::CheckSpec, verdict::Class};
use histories::workload::Kind;

pub use self::invariants::number;
use self::workload::Workload;
use crate::system::Installed;

/// The name of the checker of admin commands and procedures.
pub const PROCEDURES_END: &str = "procedures-end";

/// All checkers. Of several failures at the same time, the first one counts.
pub const ALL: &[CheckSpec<Installed>] = &[
    spec("programs-go-on", Class::Crash, "no program ends by itself", || Box::new(reports::Reports::ENDS)),
    spec("no-alarms", Class::Crash, "no log has a line that the system file calls a failure", || {
        Box::new(reports::Reports::ALARMS)
    }),
    spec("comes-back", Class::Liveness, "once all faults have ended, each program can soon be used again", || {
        Box::new(reports::Reports::SILENCE)
    }),
    spec("acknowledged", Class::Safety, "writes and removals that were confirmed are still there", || {
        Box::new(acknowledged::Acknowledged::default())
    }),
    spec("machines-agree", Class::Safety, "once all faults have ended, all machines return the same", || {
        Box::new(agree::Agree::default())
    }),
    spec("linearizable", Class::Safety, "all operations have one order that explains their results", || {
        Box::new(order::Order::default())
    }),
    spec(
        "transactions",
        Class::Safety,
        "transactions keep their isolation level, and those that committed stay",
        || Workload::of(Kind::Transactions),
    ),
    spec("log", Class::Safety, "every follower gets each confirmed entry once, in one order", || {
        Workload::of(Kind::Log)
    }),
    spec("queue", Class::Safety, "the queue delivers each confirmed message, and no other", || {
        Workload::of(Kind::Queue)
    }),
    spec("set", Class::Safety, "the set has each confirmed element, and only those that clients have added", || {
        Workload::of(Kind::Set)
    }),
    spec("counter", Class::Safety, "the counter is a sum that the additions can give", || Workload::of(Kind::Counter)),
    spec("bank", Class::Safety, "transfers keep the sum of all accounts", || Workload::of(Kind::Bank)),
    spec("lease", Class::Safety, "the lease has one holder at a time, for as long as promised", || {
        Workload::of(Kind::Lease)
    }),
    spec("client-agrees", Class::Safety, "the client has no objection", || Box::new(reports::Reports::VERDICTS)),
    spec(
        "invariants",
        Class::Safety,
        "the invariants of the system file and the checks of its procedures hold",
        || Box::new(invariants::Invariants::default()),
    ),
    spec(PROCEDURES_END, Class::Liveness, "once all faults have ended, each admin command soon succeeds", || {
        Box::new(reports::Reports::PROCEDURES)
    }),
    spec("assertions", Class::Safety, "the assertions inside of programs hold, and test commands succeed", || {
        Box::new(reports::Reports::ASSERTIONS)
    }),
];

/// The things that the checkers judge, in the order of [`ALL`].
pub const JUDGES: [&str; ALL.len()] = [
    "program state",
    "log line",
    "answer",
    "value",
    "comparison",
    "operation",
    "read",
    "received value",
    "message",
    "read",
    "read",
    "read",
    "answer",
    "verdict",
    "answer",
    "procedure",
    "assertion",
];

const fn spec(
    name: &'static str,
    class: Class,
    property: &'static str,
    make: fn() -> Box<dyn harness::check::Check<Installed>>,
) -> CheckSpec<Installed> {
    CheckSpec {
        name,
        family: "programs",
        class,
        property,
        source: "what users expect of every system",
        topics: &[()],
        make,
    }
}
