//! Tracks the operations that are open at the current gate, that is, when a given operation completes.
//!
//! The search moves between gates, usually only a few at a time. The window follows it in both directions.

use crate::{
    problem::{Effect, Op, Problem},
    role::Role,
};

/// The operations that were invoked before a gate and end at it or later.
pub struct Window<'a> {
    problem: &'a Problem,
    /// The gate.
    pub gate: usize,
    /// The operation in each slot.
    pub open: Vec<u32>,
    /// The slots of the open reads.
    pub reads: Vec<u64>,
    /// The slots of the open operations that may change the value.
    pub changes: Vec<u64>,
    /// The slots of those whose value no read shows.
    pub hidden: Vec<u64>,
}

impl<'a> Window<'a> {
    /// The window at the first gate.
    pub fn new(problem: &'a Problem) -> Self {
        let words = problem.words;
        let mut window = Self {
            problem,
            gate: 0,
            open: vec![0; words * u64::BITS as usize],
            reads: vec![0; words],
            changes: vec![0; words],
            hidden: vec![0; words],
        };
        let opened = problem.gates.first().map_or(0, |gate| gate.opened);
        (0..opened).for_each(|op| window.open(op));
        window
    }

    /// Moves to another gate.
    pub fn move_to(&mut self, gate: usize) {
        while self.gate < gate {
            self.step();
        }
        while self.gate > gate {
            self.gate -= 1;
            self.opened_after(self.gate).rev().for_each(|op| self.close(op));
            self.open(self.problem.gates[self.gate].op);
        }
    }

    /// Moves behind the gate, and returns the operations that are new.
    pub fn step(&mut self) -> std::ops::Range<u32> {
        let new = self.opened_after(self.gate);
        self.close(self.problem.gates[self.gate].op);
        new.clone().for_each(|op| self.open(op));
        self.gate += 1;
        new
    }

    /// The operations that were invoked between a gate and the next one.
    fn opened_after(&self, gate: usize) -> std::ops::Range<u32> {
        let opened = self.problem.gates[gate].opened;
        opened..self.problem.gates.get(gate + 1).map_or(opened, |next| next.opened)
    }

    fn open(&mut self, op: u32) {
        self.toggle(op);
        self.open[self.problem.ops[op as usize].slot] = op;
    }

    fn close(&mut self, op: u32) {
        self.toggle(op);
    }

    fn toggle(&mut self, op: u32) {
        let Op { slot, effect, role, gate, .. } = &self.problem.ops[op as usize];
        if *role == Role::Hidden && gate.is_none() {
            // Nothing needs this operation.
            return;
        }
        let (word, bit) = (slot / 64, 1 << (slot % 64));
        let set = if matches!(effect, Effect::Read(..)) { &mut self.reads } else { &mut self.changes };
        set[word] ^= bit;
        self.hidden[word] ^= if *role == Role::Hidden { bit } else { 0 };
    }
}
