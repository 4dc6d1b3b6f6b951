//! Searches for a valid order of one key's operations.
//!
//! This is Wing and Gong's algorithm, with Lowe's memoization of configurations. The search advances from one gate (the
//! completion of an operation) to the next. At each gate, it tries the open operations in turn, and backtracks if none
//! leads further.

use crate::{
    configurations::Configurations,
    position::{Position, Step},
    problem::Problem,
};

/// The result of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// There is a valid order: positions in [`Problem::ops`]. It leaves out operations without an
    /// answer that have no effect.
    Order(Vec<u32>),
    /// There is none.
    Stuck {
        /// The search got to this gate.
        furthest: usize,
        /// No order gets past this gate.
        deadline: usize,
    },
    /// The budget has ended.
    Undecided,
}

/// The number of comparisons that take as long as a new state.
const COMPARISONS: u64 = 64;

struct Frame {
    configuration: u32,
    /// The next slot to try. The operation of the gate comes first, before all slots.
    next: Option<usize>,
}

/// Searches for a valid order. `budget` is the number of states that may still be tried.
pub fn search(problem: &Problem, budget: &mut u64) -> Found {
    let mut position = Position::new(problem);
    let mut known = Configurations::new(problem.words_gated, problem.words);
    let mut frames: Vec<Frame> = Vec::new();
    let (mut furthest, mut deadline) = (0, 0);
    // A large set needs as much memory as several small ones.
    let size = problem.words.div_ceil(4) as u64;
    loop {
        if position.window.gate == problem.gates.len() {
            return Found::Order(order(problem, &known, &frames));
        }
        furthest = furthest.max(position.window.gate);
        let new = known.insert(position.head(), &position.done);
        // So the budget also limits the time.
        let cost = std::mem::take(&mut known.comparisons) / COMPARISONS + if new.is_some() { size } else { 0 };
        let Some(left) = budget.checked_sub(cost) else {
            // The rest pays for no state. A caller that still had it would try again for ever.
            *budget = 0;
            return Found::Undecided;
        };
        *budget = left;
        frames.extend(new.map(|configuration| Frame { configuration, next: None }));
        loop {
            let Some(frame) = frames.last_mut() else {
                return Found::Stuck { furthest, deadline: deadline.max(furthest) };
            };
            position.load(known.get(frame.configuration));
            let Some(op) = next(problem, &position, &mut frame.next) else {
                frames.pop();
                continue;
            };
            match position.step(op) {
                Step::Done => break,
                Step::Impossible => {}
                Step::Hopeless(gate) => deadline = deadline.max(gate),
            }
        }
    }
}

/// The next operation to try in the current configuration.
fn next(problem: &Problem, position: &Position<'_>, next: &mut Option<usize>) -> Option<u32> {
    let window = &position.window;
    let changes = |slot: usize| (window.changes[slot / 64] & !position.done[slot / 64]) >> (slot % 64);
    let gate = problem.gates[window.gate].op;
    if next.is_none() {
        *next = Some(0);
        if changes(problem.ops[gate as usize].slot) & 1 == 1 {
            return Some(gate);
        }
    }
    let mut slot = next.unwrap_or(0);
    while slot < problem.words * 64 {
        let left = changes(slot);
        if left == 0 {
            slot = (slot / 64 + 1) * 64;
            continue;
        }
        slot += left.trailing_zeros() as usize + 1;
        let op = window.open[slot - 1];
        let is_twin_left = problem.ops[op as usize].twin.is_some_and(|twin| {
            let slot = problem.ops[twin as usize].slot;
            changes(slot) & 1 == 1
        });
        if op != gate && !is_twin_left {
            *next = Some(slot);
            return Some(op);
        }
    }
    None
}

/// The order that the frames have found.
fn order(problem: &Problem, known: &Configurations, frames: &[Frame]) -> Vec<u32> {
    let mut position = Position::new(problem);
    let mut order = std::mem::take(&mut position.passed[1]);
    for frame in frames {
        position.load(known.get(frame.configuration));
        // The frame has already moved on to the slot behind the one that it tried last.
        let op = match frame.next {
            None | Some(0) => problem.gates[position.window.gate].op,
            Some(next) => position.window.open[next - 1],
        };
        position.step(op);
        let [before, after] = &mut position.passed;
        order.append(before);
        order.push(op);
        order.append(after);
    }
    order
}
