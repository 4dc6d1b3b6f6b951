//! Puts transactions and their cycles into words.

use super::{
    graph::{Edge, PROCESS, READ_WRITE, REAL_TIME, WRITE_READ, WRITE_WRITE},
    table::{Action, Table},
};
use crate::{
    event::Phase,
    workload::{Dependency, Draft},
};

/// The number of elements at the end of a list that an explanation shows.
const ELEMENTS: usize = 8;

/// The number of steps of a transaction that an explanation shows.
const STEPS: usize = 16;

/// The classes of cycles: their names without an order, with that of clients and with real time, and their meaning.
#[rustfmt::skip]
const CLASSES: [([&str; 3], &str); 5] = [
    (["G0", "G0-process", "G0-realtime"], "their writes contradict each other"),
    (["G1c", "G1c-process", "G1c-realtime"], "information flows in a circle"),
    (["G-single-item", "G-single-item-process", "G-single-item-realtime"], "one misses a write that precedes it"),
    (["G-nonadjacent-item", "G-nonadjacent-item-process", "G-nonadjacent-item-realtime"], "their reads fit no snapshots"),
    (["G2-item", "G2-item-process", "G2-item-realtime"], "they miss each other's writes"),
];

fn class(cycle: &[Edge]) -> usize {
    let misses = |edge: &Edge| edge.kinds & READ_WRITE != 0;
    let has_pair = cycle.iter().zip(cycle.iter().cycle().skip(1)).any(|(one, next)| misses(one) && misses(next));
    match cycle.iter().filter(|edge| misses(edge)).count() {
        0 => usize::from(cycle.iter().any(|edge| edge.kinds == WRITE_READ)),
        1 => 2,
        _ => 3 + usize::from(has_pair),
    }
}

/// The name that Adya and Elle give a cycle.
pub fn name(cycle: &[Edge]) -> &'static str {
    let has = |kind| cycle.iter().any(|edge| edge.kinds & kind != 0);
    CLASSES[class(cycle)].0[if has(REAL_TIME) { 2 } else { usize::from(has(PROCESS)) }]
}

impl Table {
    pub fn explain(&self, cycle: &[Edge]) -> Draft {
        let dependency = |(position, edge): (usize, &Edge)| {
            let first = format!("T{}", position + 1);
            let second = format!("T{}", (position + 1) % cycle.len() + 1);
            let [cause, effect] = edge.steps;
            let (kind, reason) = match edge.kinds {
                PROCESS => ("same client", format!("their client ran it before {second}")),
                REAL_TIME => ("real time", format!("it ended before {second} began")),
                WRITE_READ => ("write-read", format!("{second} saw its {}", self.change(cause))),
                WRITE_WRITE => {
                    let earlier = self.value(self.step(cause).value);
                    ("write-write", format!("{second}'s {} came after its {earlier}", self.change(effect)))
                }
                _ => (
                    "read-write",
                    format!("it read {}, and so did not see {second}'s {}", self.found(cause), self.change(effect)),
                ),
            };
            let is_timed = edge.kinds != REAL_TIME && edge.kinds & REAL_TIME != 0;
            let proof = if is_timed { ", which began after the write of the value that it read had ended" } else { "" };
            Dependency { kind, sentence: format!("{first} must come before {second}, because {reason}{proof}") }
        };
        Draft {
            sentence: format!("{} transactions have no order: {}", cycle.len(), CLASSES[class(cycle)].1),
            operations: self.cited(cycle.iter().map(|edge| edge.from)),
            cycle: cycle.iter().enumerate().map(dependency).collect(),
            subject: None,
        }
    }

    /// The transactions as T1, T2 and so on.
    pub fn cited(&self, transactions: impl IntoIterator<Item = u32>) -> Vec<(usize, String)> {
        let mut transactions: Vec<u32> = transactions.into_iter().collect();
        transactions.dedup();
        let cited = |(id, number): (u32, usize)| {
            let transaction = &self.transactions[id as usize];
            let mut steps: Vec<String> = transaction.steps.clone().take(STEPS).map(|step| self.deed(step)).collect();
            steps.extend((transaction.steps.len() > STEPS).then(|| "…".to_owned()));
            steps.extend((transaction.phase == Phase::Fail).then(|| "aborts".to_owned()));
            (id as usize, format!("runs T{number}: {}", steps.join(", ")))
        };
        transactions.into_iter().zip(1..).map(cited).collect()
    }

    /// `appends 5 to key 3`
    fn deed(&self, position: u32) -> String {
        let step = self.step(position);
        let key = self.key(step.key);
        match step.action {
            Action::Read => format!("reads {} from {key}", self.found(position)),
            Action::ReadWithoutResult => format!("reads {key}"),
            Action::Append => format!("appends {} to {key}", self.value(step.value)),
            Action::Write => format!("writes {} to {key}", self.value(step.value)),
        }
    }

    /// `append of 5 to key 3`
    pub fn change(&self, write: u32) -> String {
        let step = self.step(write);
        let noun = if step.action == Action::Append { "append" } else { "write" };
        format!("{noun} of {} to {}", self.value(step.value), self.key(step.key))
    }

    /// The result of a read.
    pub fn found(&self, read: u32) -> String {
        let result = self.result(read);
        if !self.is_list(self.step(read).key) {
            return result.first().map_or("nil".to_owned(), |value| self.value(*value));
        }
        let shown: Vec<String> =
            result[result.len().saturating_sub(ELEMENTS)..].iter().map(|value| self.value(*value)).collect();
        format!("[{}{}]", if result.len() > ELEMENTS { "… " } else { "" }, shown.join(" "))
    }
}
