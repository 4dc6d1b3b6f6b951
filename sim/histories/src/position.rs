//! The search's current configuration, and the steps that lead from one configuration to the next.

use crate::{
    configurations::Head,
    fingerprint::State,
    problem::{Effect, Op, Problem, index},
    role::Role,
    target::{Source, Target},
    window::Window,
};

/// A configuration with the operations that are open.
pub struct Position<'a> {
    problem: &'a Problem,
    /// The open operations.
    pub window: Window<'a>,
    /// Those of them that have taken effect.
    pub done: Vec<u64>,
    state: State,
    target: Option<u32>,
    /// The operations that took effect just before the last change, and those after it.
    pub passed: [Vec<u32>; 2],
}

/// The result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The operation took effect.
    Done,
    /// The operation cannot take effect with this value.
    Impossible,
    /// After the step, the read at this gate can no longer see its value.
    Hopeless(usize),
}

impl<'a> Position<'a> {
    /// The first configuration.
    pub fn new(problem: &'a Problem) -> Self {
        let mut position = Self {
            problem,
            window: Window::new(problem),
            done: vec![0; problem.words],
            state: problem.initial,
            target: None,
            passed: [Vec::new(), Vec::new()],
        };
        position.settle();
        position
    }

    /// The part of the configuration that is not in `done`.
    pub fn head(&self) -> Head {
        Head { state: self.state, gate: index(self.window.gate), target: self.target }
    }

    /// Moves to a known configuration.
    pub fn load(&mut self, (head, done): (Head, &[u64])) {
        self.window.move_to(head.gate as usize);
        self.done.copy_from_slice(done);
        (self.state, self.target) = (head.state, head.target);
    }

    /// Lets an operation take effect that may change the value, then all reads of the new value.
    pub fn step(&mut self, op: u32) -> Step {
        let Op { effect, role, slot, .. } = &self.problem.ops[op as usize];
        self.passed.iter_mut().for_each(Vec::clear);
        let new = match effect {
            Effect::Write(new) => *new,
            Effect::CompareAndSet(old, new) if old.is(self.state) => *new,
            Effect::Append(part) if self.state != State::LOST => self.state.with(part),
            Effect::Append(_) => State::LOST,
            Effect::CompareAndSet(..) | Effect::Read(..) => return Step::Impossible,
        };
        self.done[slot / 64] |= 1 << (slot % 64);
        if matches!(effect, Effect::Write(_)) {
            // Operations that no read shows can come just before.
            self.pass_hidden(0);
        }
        let (state, target) = match *role {
            Role::Unclear => (new, None),
            Role::Hidden => (State::LOST, None),
            Role::Shown { target, length } => {
                let shown = &self.problem.targets[target as usize];
                if shown.prefixes[length as usize] == new {
                    (new, Some(target))
                } else if let Some(gate) = self.missed(shown, length) {
                    // Only this operation can make the value of that read, at another place.
                    return Step::Hopeless(gate);
                } else {
                    (new, None)
                }
            }
        };
        if let Some(old) = self.target.filter(|old| target != Some(*old))
            && let old = &self.problem.targets[old as usize]
            && let Some(gate) = self.missed(old, self.state.length)
            && !self.can_begin(old, self.state.length, gate)
        {
            return Step::Hopeless(gate);
        }
        (self.state, self.target) = (state, target);
        self.settle();
        self.hopeless().map_or(Step::Done, Step::Hopeless)
    }

    /// Lets all open reads of the current value take effect, and passes all gates of operations
    /// that have taken effect.
    fn settle(&mut self) {
        for word in 0..self.problem.words_gated {
            let mut left = self.window.reads[word] & !self.done[word];
            while left != 0 {
                self.see(self.window.open[word * 64 + left.trailing_zeros() as usize]);
                left &= left - 1;
            }
        }
        if self.state == State::LOST {
            self.pass_hidden(1);
        }
        while let Some(gate) = self.problem.gates.get(self.window.gate) {
            let slot = self.problem.ops[gate.op as usize].slot;
            let (word, bit) = (slot / 64, 1 << (slot % 64));
            if self.done[word] & bit == 0 {
                return;
            }
            self.done[word] &= !bit;
            self.window.step().for_each(|op| self.see(op));
        }
    }

    /// Lets an operation take effect that changes nothing, if it can.
    fn see(&mut self, op: u32) {
        let Op { effect, role, slot, gate, .. } = &self.problem.ops[op as usize];
        let is_seen = match effect {
            Effect::Read(expected, _) => expected.is(self.state),
            _ => self.state == State::LOST && *role == Role::Hidden && gate.is_some(),
        };
        if is_seen {
            self.done[slot / 64] |= 1 << (slot % 64);
            self.passed[1].push(op);
        }
    }

    /// Lets all open operations take effect that no read shows.
    fn pass_hidden(&mut self, when: usize) {
        for word in 0..self.problem.words_gated {
            let mut left = self.window.hidden[word] & !self.done[word];
            self.done[word] |= left;
            while left != 0 {
                self.passed[when].push(self.window.open[word * 64 + left.trailing_zeros() as usize]);
                left &= left - 1;
            }
        }
    }

    fn is_done(&self, op: u32) -> bool {
        let Op { slot, gate, .. } = self.problem.ops[op as usize];
        let opened = self.problem.gates[self.window.gate].opened;
        op < opened
            && (gate.is_some_and(|gate| (gate as usize) < self.window.gate)
                || self.done[slot / 64] >> (slot % 64) & 1 == 1)
    }

    /// Whether an operation can still begin the target, for a value of this length and a read at
    /// this gate.
    fn can_begin(&self, target: &Target, length: u32, gate: usize) -> bool {
        let opened = self.problem.gates[gate].opened;
        let can_begin = |source: &Source| source.length <= length && source.op < opened && !self.is_done(source.op);
        target.has_more || target.sources.iter().any(can_begin)
    }

    /// The gate of a read that has not taken effect, and returns the target from this length on.
    fn missed(&self, target: &Target, length: u32) -> Option<usize> {
        let read = target.last_read(length).filter(|read| !self.is_done(*read))?;
        self.problem.ops[read as usize].gate.map(|gate| gate as usize)
    }

    /// The gate of the next read, if its value cannot come any more.
    fn hopeless(&self) -> Option<usize> {
        let Problem { ops, gates, targets, .. } = self.problem;
        let mut gate = gates.get(self.window.gate)?.next_read as usize;
        while self.is_done(gates.get(gate)?.op) {
            gate = gates.get(gate + 1)?.next_read as usize;
        }
        let Effect::Read(expected, target) = &ops[gates[gate].op as usize].effect else { return None };
        let (target, length) = (&targets[*target as usize], expected.length());
        let is_on_the_way = self.state.length <= length && target.begins_with(self.state);
        (!is_on_the_way && !self.can_begin(target, length, gate)).then_some(gate)
    }
}
