//! Transactions keep the promises of an isolation level.
//!
//! Each value is written once, so a read names its writer. The reads of a key also show the order of its writes:
//! all of it for a list, and a part for a register. That gives a graph of dependencies between transactions, in
//! which each level forbids some cycles (Adya, "Weak Consistency", 1999; Kingsbury and Alvaro, "Elle", 2020).
//!
//! | module | contents |
//! |---|---|
//! | `table` | the transactions and their steps, as numbers |
//! | `own` | compares the steps of each transaction with each other; finds lost updates |
//! | `lists`, `registers` | compare reads with writes, and infer the dependencies |
//! | `graph` | the dependencies, with the orders of clients and of real time |
//! | `cycle` | finds a shortest forbidden cycle |
//! | `words` | the sentences |

mod cycle;
mod graph;
mod lists;
mod own;
mod registers;
mod table;
mod words;

use std::collections::{BTreeMap, BTreeSet};

use self::{
    cycle::Pattern,
    graph::{Graph, PROCESS, READ_WRITE, REAL_TIME, WRITE_READ, WRITE_WRITE},
    table::{Action, Table},
};
use super::{Call, Draft, End, Findings, Fits, Level, Model, Promise};
use crate::{event::Phase, value::Value};

pub struct Transactions {
    promise: Promise,
    table: Table,
    /// The last final read of each key on each copy.
    finals: BTreeMap<(u32, Value), u32>,
}

/// The analysis of a whole history.
struct Analysis<'a> {
    table: &'a Table,
    promise: &'a Promise,
    findings: &'a mut Findings,
    /// Whether each transaction has committed. One without an answer has if a read shows one of its writes.
    is_committed: Vec<bool>,
    graph: Graph,
}

/// An anomaly that is no cycle.
#[derive(Clone, Copy)]
enum Flaw {
    Unwritten,
    Duplicate,
    AbortedRead,
    DirtyUpdate,
    IntermediateRead,
    FutureRead,
    IncompatibleOrder,
    TornAppends,
    Internal,
    LostUpdate,
}

/// How much a level forbids, apart from the orders of clients and of real time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Strength {
    Uncommitted,
    Committed,
    Snapshot,
    Serial,
}

impl Flaw {
    /// Its name, and the weakest levels that forbid it.
    fn row(self) -> (&'static str, Strength) {
        match self {
            Flaw::Unwritten => ("unwritten-value", Strength::Uncommitted),
            Flaw::Duplicate => ("duplicate-elements", Strength::Uncommitted),
            Flaw::AbortedRead => ("G1a", Strength::Committed),
            Flaw::DirtyUpdate => ("dirty-update", Strength::Committed),
            Flaw::IntermediateRead => ("G1b", Strength::Committed),
            Flaw::FutureRead => ("future-read", Strength::Committed),
            Flaw::IncompatibleOrder => ("incompatible-order", Strength::Committed),
            Flaw::TornAppends => ("torn-appends", Strength::Committed),
            Flaw::Internal => ("internal", Strength::Snapshot),
            Flaw::LostUpdate => ("lost-update", Strength::Snapshot),
        }
    }
}

/// The strength of a level, and the orders that it keeps.
fn demands(level: Level) -> (Strength, u8) {
    match level {
        Level::ReadUncommitted => (Strength::Uncommitted, 0),
        Level::ReadCommitted => (Strength::Committed, 0),
        Level::SnapshotIsolation => (Strength::Snapshot, 0),
        Level::StrongSessionSnapshotIsolation => (Strength::Snapshot, PROCESS),
        Level::StrongSnapshotIsolation => (Strength::Snapshot, REAL_TIME),
        Level::RepeatableRead | Level::Serializable => (Strength::Serial, 0),
        Level::StrongSessionSerializable => (Strength::Serial, PROCESS),
        Level::StrictSerializable => (Strength::Serial, REAL_TIME),
    }
}

/// The cycles that a level forbids, from the gravest on. The last pattern includes all others.
fn patterns(level: Level) -> Vec<Pattern> {
    const ALL: u8 = WRITE_WRITE | WRITE_READ | READ_WRITE;
    let (strength, order) = demands(level);
    let rows = [
        (Strength::Uncommitted, WRITE_WRITE, false),
        (Strength::Committed, WRITE_WRITE | WRITE_READ, false),
        (Strength::Snapshot, ALL, true),
        (Strength::Serial, ALL, false),
    ];
    let orders = [0].into_iter().chain(Some(order).filter(|order| *order != 0));
    let forbidden = rows.iter().filter(|(weakest, ..)| *weakest <= strength);
    let with = |order| forbidden.clone().map(move |&(_, kinds, is_spaced)| Pattern { kinds: kinds | order, is_spaced });
    orders.flat_map(with).collect()
}

impl Transactions {
    pub fn new(promise: &Promise) -> Self {
        Self { promise: promise.clone(), table: Table::default(), finals: BTreeMap::new() }
    }
}

impl Analysis<'_> {
    /// Reports a flaw if the level forbids it. The sentence calls the transactions of these steps T1, T2 and so on.
    fn flag(&mut self, flaw: Flaw, steps: &[u32], sentence: impl FnOnce(&Table) -> String) {
        let ((name, weakest), table) = (flaw.row(), self.table);
        if weakest <= demands(self.promise.level).0 {
            let transactions = steps.iter().map(|step| table.step(*step).transaction);
            self.findings.add(name, || Draft::new(sentence(table), table.cited(transactions)));
        }
    }

    /// A read shows a write. Returns false if the write was refused.
    fn observe(&mut self, write: u32, read: u32) -> bool {
        let writer = self.table.step(write).transaction as usize;
        if self.table.transactions[writer].phase == Phase::Fail {
            self.flag(Flaw::AbortedRead, &[write, read], |table| {
                format!("T2 sees T1's {}, but T1 aborted", table.change(write))
            });
            return false;
        }
        // The lowest level allows reads of transactions that abort later.
        self.is_committed[writer] |= self.promise.level != Level::ReadUncommitted;
        true
    }

    /// A read ends at a write of another transaction, which must be that one's last write of the key.
    fn demand_last(&mut self, write: u32, read: u32) {
        if !self.table.step(write).is_last && self.table.step(write).transaction != self.table.step(read).transaction {
            let sentence = |table: &Table| format!("T2 sees T1's {}, but not its later one", table.change(write));
            self.flag(Flaw::IntermediateRead, &[write, read], sentence);
        }
    }

    fn flag_unwritten(&mut self, read: u32, value: u32) {
        let key = self.table.step(read).key;
        self.flag(Flaw::Unwritten, &[read], |table| {
            format!("T1 finds {} in {}, which no transaction wrote", table.value(value), table.key(key))
        });
    }

    fn flag_future(&mut self, write: u32) {
        self.flag(Flaw::FutureRead, &[write], |table| {
            format!("T1 sees its own {} before it makes it", table.change(write))
        });
    }

    fn has_committed(&self, step: u32) -> bool {
        self.is_committed[self.table.step(step).transaction as usize]
    }
}

impl Model for Transactions {
    fn end(&mut self, call: &Call, end: End<'_>, _: &mut Findings) -> Fits {
        let is_ok = end.phase == Phase::Ok;
        if is_ok && *end.result == Value::Nil && call.argument != Value::Nil {
            return Err("the answer has no `value`; repeat the steps, with the result of each read".to_owned());
        }
        let steps = self.table.add(call.id, end.phase, if is_ok { end.result } else { &call.argument })?;
        if let Some(copy) = call.copy.as_ref().filter(|_| is_ok) {
            let reads = steps.filter(|step| self.table.step(*step).action == Action::Read);
            self.finals.extend(reads.map(|read| ((self.table.step(read).key, copy.clone()), read)));
        }
        Ok(())
    }

    fn lost(&self, findings: &Findings) -> Option<Draft> {
        let table = &self.table;
        let found: BTreeSet<(u32, u32)> =
            self.finals.values().flat_map(|read| table.result(*read).iter().map(|value| (*read, *value))).collect();
        let appends = table.steps_where(|step| step.action == Action::Append && table.is_confirmed(step));
        appends.filter(|_| !self.finals.is_empty()).find_map(|append| {
            let step = table.step(append);
            let reads = self.finals.range((step.key, Value::Nil)..(step.key + 1, Value::Nil));
            let (writer, reader) = reads
                .filter(|(_, read)| !found.contains(&(**read, step.value)))
                .map(|(_, read)| (step.transaction, table.step(*read).transaction))
                .find(|(writer, reader)| findings.precedes(*writer as usize, *reader as usize))?;
            let sentence = format!("T1 committed, but the final read T2 lacks its {}", table.change(append));
            Some(Draft::new(sentence, table.cited([writer, reader])))
        })
    }

    fn finish(&mut self, findings: &mut Findings) {
        let (table, promise) = (&self.table, &self.promise);
        let is_judged = |step: &table::Step| step.action == Action::Read && table.is_written(step.key);
        findings.report.judged += table.steps_where(is_judged).count() as u64;
        let is_committed = table.transactions.iter().map(|transaction| transaction.phase == Phase::Ok).collect();
        let graph = Graph::new(table.transactions.len());
        let mut analysis = Analysis { table, promise, findings, is_committed, graph };
        let updates = analysis.compare_own_steps();
        let lists = analysis.read_lists();
        let reads = analysis.read_registers();
        analysis.link_lists(&lists, &updates);
        analysis.link_registers(reads, &updates);
        let Analysis { mut graph, is_committed, .. } = analysis;
        graph.add_order(
            demands(promise.level).1,
            &findings.spans,
            |id| is_committed[id],
            |id| table.transactions[id].phase == Phase::Ok,
        );
        if let Some(cycle) = cycle::find(graph, &patterns(promise.level)) {
            findings.add(words::name(&cycle), || table.explain(&cycle));
        }
    }
}
