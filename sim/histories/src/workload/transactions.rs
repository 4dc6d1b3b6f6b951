//! Checks that transactions meet the guarantees of an isolation level.
//!
//! Each value is written only once, so a read identifies its writer. A key's reads also reveal the order of its writes:
//! fully for a list, and partly for a register. This gives a dependency graph between transactions, in which each level
//! forbids certain cycles (Adya, "Weak Consistency", 1999; Kingsbury and Alvaro, "Elle", 2020).
//!
//! | module | contents |
//! |---|---|
//! | `table` | the transactions and their steps, as numbers |
//! | `own` | compares the steps of each transaction with each other; finds lost updates |
//! | `lists`, `registers` | compare reads with writes, and infer the dependencies |
//! | `graph` | the dependencies, including per-client and real-time order |
//! | `cycle` | finds a shortest forbidden cycle |
//! | `losses` | the transactions that survived an allowed loss |
//! | `words` | describes transactions and cycles in sentences |

mod cycle;
mod graph;
mod lists;
mod losses;
mod own;
mod registers;
mod table;
mod words;

use std::collections::{BTreeMap, BTreeSet};

use self::{
    cycle::Pattern,
    graph::{Graph, PROCESS, READ_WRITE, REAL_TIME, WRITE_READ, WRITE_WRITE},
    lists::Lists,
    losses::Losses,
    table::{Action, NONE, Step, Table},
};
use super::{Call, Draft, End, Findings, Fits, Level, Model, Promise};
use crate::{event::Phase, value::Value};

pub struct Transactions {
    promise: Promise,
    table: Table,
    /// The last final read of each key on each copy.
    finals: BTreeMap<(u32, Value), u32>,
    losses: Losses,
}

/// The analysis of a whole history.
struct Analysis<'a> {
    table: &'a Table,
    promise: &'a Promise,
    findings: &'a mut Findings,
    losses: &'a Losses,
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
        Self { promise: promise.clone(), table: Table::default(), finals: BTreeMap::new(), losses: Losses::default() }
    }

    fn final_reads(&self, key: u32) -> impl Iterator<Item = u32> {
        self.finals.range((key, Value::Nil)..(key + 1, Value::Nil)).map(|(_, read)| *read)
    }

    /// Judges the transactions since the last loss, together with those that have survived it.
    fn analyse(&mut self, findings: &mut Findings) -> Lists {
        let undone = self.undone();
        undone.iter().for_each(|id| self.table.set_confirmed(*id, false));
        let table = &self.table;
        let promise = &self.promise;
        let losses = &self.losses;
        let is_new = |step: &Step| step.transaction as usize >= losses.first_new;
        let is_judged = |step: &Step| step.action == Action::Read && table.is_written(step.key) && is_new(step);
        findings.report.judged += table.steps_where(is_judged).count() as u64;
        let is_committed = table.transactions.iter().map(|transaction| transaction.phase == Phase::Ok).collect();
        let graph = Graph::new(table.transactions.len());
        let mut analysis = Analysis { table, promise, findings, losses, is_committed, graph };
        let updates = analysis.compare_own_steps();
        let lists = analysis.read_lists();
        let reads = analysis.read_registers();
        analysis.link_lists(&lists, &updates);
        analysis.link_registers(reads, &updates);
        let Analysis { mut graph, is_committed, .. } = analysis;
        graph.add_order(
            demands(promise.level).1,
            &findings.spans,
            |id| is_committed[id] && !losses.lagging.contains(&id),
            |id| table.transactions[id].phase == Phase::Ok,
        );
        if let Some(cycle) = cycle::find(graph, &patterns(promise.level)) {
            findings.add(words::name(&cycle), || table.explain(&cycle));
        }
        undone.iter().for_each(|id| self.table.set_confirmed(*id, true));
        lists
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
        if call.may_lag {
            if steps.clone().any(|step| self.table.step(step).is_write()) {
                return Err("the transaction is marked as kept, but writes; mark only reads".to_owned());
            }
            self.losses.lagging.insert(call.id);
            self.losses.next_kept.extend((call.is_kept && is_ok).then_some(call.id));
        }
        if let Some(copy) = call.copy.as_ref().filter(|_| is_ok) {
            let reads = steps.filter(|step| self.table.step(*step).action == Action::Read);
            self.finals.extend(reads.map(|read| ((self.table.step(read).key, copy.clone()), read)));
        }
        Ok(())
    }

    fn lost(&self, findings: &Findings) -> Option<Draft> {
        self.finals.first_key_value()?;
        let table = &self.table;
        let witnesses = self.witnesses();
        let found: BTreeSet<(u32, u32)> =
            self.finals.values().flat_map(|read| table.result(*read).iter().map(|value| (*read, *value))).collect();
        table.steps_where(Step::is_write).filter(|write| witnesses[*write as usize] != NONE).find_map(|write| {
            let step = table.step(write);
            let witness = witnesses[write as usize];
            // Another value of a register may be a later one.
            let lacks = |read: &u32| match step.action {
                Action::Append => !found.contains(&(*read, step.value)),
                _ => table.result(*read).is_empty(),
            };
            let since = if table.is_confirmed(step) { step.transaction } else { witness };
            let mut readers = self.final_reads(step.key).filter(lacks).map(|read| table.step(read).transaction);
            let reader = readers.find(|reader| findings.precedes(since as usize, *reader as usize))?;
            let change = table.change(write);
            let draft = if witness == step.transaction || witness == reader {
                let sentence = format!("T1 committed, but the final read T2 lacks its {change}");
                Draft::new(sentence, table.cited([step.transaction, reader]))
            } else {
                let sentence = format!("T2 saw a write of T1, but the final read T3 lacks T1's {change}");
                Draft::new(sentence, table.cited([step.transaction, witness, reader]))
            };
            Some(draft.about(&table.key_value(step.key)))
        })
    }

    fn forget_kept(&mut self) {
        self.losses.next_kept.clear();
    }

    fn allow_loss(&mut self, findings: &mut Findings) -> u64 {
        let lists = self.analyse(findings);
        self.finals.clear();
        self.excuse(&lists)
    }

    fn finish(&mut self, findings: &mut Findings) {
        self.analyse(findings);
    }
}
