//! The kinds of workloads, and the guarantees that a system can claim for each.

use std::{fmt, str::FromStr};

use super::Function;
use crate::{event::EventError, value::Value};

/// A kind of workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Transactions on lists or registers.
    Transactions,
    /// A log with positions: a stream, a topic or a watch.
    Log,
    /// A queue of messages, in any order.
    Queue,
    /// A set that grows.
    Set,
    /// A number to which clients add.
    Counter,
    /// Accounts with a constant sum.
    Bank,
    /// A lock that ends unless its holder renews it.
    Lease,
    /// Background jobs, each of which must be done exactly once, in any order.
    Jobs,
}

impl Kind {
    /// All kinds.
    pub const ALL: &[Kind] =
        &[Kind::Transactions, Kind::Log, Kind::Queue, Kind::Set, Kind::Counter, Kind::Bank, Kind::Lease, Kind::Jobs];

    /// The name in files and messages.
    pub const fn as_str(self) -> &'static str {
        match self {
            Kind::Transactions => "transactions",
            Kind::Log => "log",
            Kind::Queue => "queue",
            Kind::Set => "set",
            Kind::Counter => "counter",
            Kind::Bank => "bank",
            Kind::Lease => "lease",
            Kind::Jobs => "jobs",
        }
    }

    fn functions(self) -> &'static [(&'static str, Function)] {
        use Function::*;
        match self {
            Kind::Transactions => &[("txn", Transact), ("transact", Transact)],
            Kind::Log => &[("append", Append), ("follow", Follow)],
            Kind::Queue => &[
                ("enqueue", Put),
                ("dequeue", Take),
                ("drain", Drain),
                ("put", Put),
                ("take", Take),
                ("acknowledge", Acknowledge),
            ],
            Kind::Set | Kind::Counter => &[("add", Add), ("read", Read)],
            Kind::Bank => &[("transfer", Transfer), ("read", Read)],
            Kind::Lease => &[("acquire", Acquire), ("renew", Renew), ("release", Release)],
            Kind::Jobs => &[("submit", Add), ("completed", Read)],
        }
    }

    /// Whether a workload has an operation of this name.
    pub(crate) fn any_has(name: &str) -> bool {
        Kind::ALL.iter().flat_map(|kind| kind.functions()).any(|(known, _)| *known == name)
    }

    pub(super) fn function(self, name: Option<&Value>) -> Result<Function, EventError> {
        // Elle ignores `f`, so its histories may have none, or one such as `read`.
        if self == Kind::Transactions {
            return Ok(Function::Transact);
        }
        let name = name.ok_or(EventError::Missing("f"))?;
        let known = self.functions().iter().find(|(known, _)| Some(*known) == name.word());
        known.map(|(_, function)| *function).ok_or_else(|| {
            let known: Vec<&str> = self.functions().iter().map(|(known, _)| *known).collect();
            let (kind, known) = (self.as_str(), known.join(", "));
            EventError::Malformed(format!(
                "the history seems to be that of a {kind}, where `{name}` cannot be checked; known are {known}"
            ))
        })
    }

    /// Whether each key is a history of its own.
    pub(super) fn has_keys(self) -> bool {
        self != Kind::Transactions
    }
}

/// The promises of a system. Each workload reads the fields that concern it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Promise {
    /// Transactions: their isolation.
    pub level: Level,
    /// Transactions on registers: a read of a value that no transaction wrote is not judged, as in Elle.
    pub ignores_unwritten: bool,
    /// Set and counter: each read sees all that was confirmed before it began. Otherwise only the final reads must.
    pub are_reads_fresh: bool,
    /// Queue: no message is delivered after its acknowledgement. Without acknowledgements: none is delivered twice.
    pub delivers_once: bool,
    /// Queue: a message stays until it is acknowledged.
    pub has_acknowledgements: bool,
    /// Bank: a balance may be negative.
    pub allows_negative: bool,
    /// Bank: a read without any account may be that of a replica that lags. The report names it as not judged.
    pub allows_lag: bool,
    /// Lease: the time that it lasts after a request to acquire or renew it, in nanoseconds.
    pub lease_ns: i64,
}

/// An isolation level, as Adya and Elle define it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Level {
    /// The writes of transactions have one order.
    ReadUncommitted,
    /// Transactions also read only what others have committed.
    ReadCommitted,
    /// Each transaction reads a snapshot, and concurrent ones write different keys.
    SnapshotIsolation,
    /// The snapshot has the earlier transactions of the same client.
    StrongSessionSnapshotIsolation,
    /// The snapshot has all transactions that have ended.
    StrongSnapshotIsolation,
    /// Without reads by a predicate, this is the same as serializable.
    RepeatableRead,
    /// The transactions have a serial order.
    Serializable,
    /// This order keeps that of each client.
    StrongSessionSerializable,
    /// This order keeps that of real time.
    #[default]
    StrictSerializable,
}

impl Level {
    /// All levels with their names.
    pub const ALL: &[(&str, Level)] = &[
        ("read-uncommitted", Level::ReadUncommitted),
        ("read-committed", Level::ReadCommitted),
        ("snapshot-isolation", Level::SnapshotIsolation),
        ("strong-session-snapshot-isolation", Level::StrongSessionSnapshotIsolation),
        ("strong-snapshot-isolation", Level::StrongSnapshotIsolation),
        ("repeatable-read", Level::RepeatableRead),
        ("serializable", Level::Serializable),
        ("strong-session-serializable", Level::StrongSessionSerializable),
        ("strict-serializable", Level::StrictSerializable),
    ];

    /// The name in files and messages.
    pub fn as_str(self) -> &'static str {
        Level::ALL.iter().find(|(_, level)| *level == self).expect("the table has all levels").0
    }
}

impl fmt::Display for Level {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str(self.as_str())
    }
}

impl FromStr for Level {
    type Err = String;

    /// Also reads the names as SQL writes them: `READ COMMITTED`.
    fn from_str(text: &str) -> Result<Level, String> {
        let name = text.trim().trim_start_matches(':').to_lowercase().replace([' ', '_'], "-");
        let name = if name == "strong-serializable" { "strict-serializable" } else { &name };
        Level::ALL.iter().find(|(known, _)| *known == name).map(|(_, level)| *level).ok_or_else(|| {
            let names: Vec<&str> = Level::ALL.iter().map(|(name, _)| *name).collect();
            format!("`{}` is no isolation level; known are {}", text.escape_debug(), names.join(", "))
        })
    }
}
