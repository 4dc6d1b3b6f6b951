//! Works out how each operation contributed to the values that reads return.
//!
//! Most clients write unique values. A read then shows exactly which operations produced its value, and in which order.
//! An operation that no read observed can be placed just before the next write.

use std::collections::BTreeMap;

use crate::{
    fingerprint::{Part, State},
    problem::{Effect, Op, index},
    target::Target,
};

/// The part of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Several orders could explain the same reads.
    #[default]
    Unclear,
    /// No read shows the operation.
    Hidden,
    /// A read shows the operation at this place.
    Shown {
        /// The position of the target.
        target: u32,
        /// The length of the value after the operation.
        length: u32,
    },
}

/// With appended parts of more lengths than this, all roles are unclear.
const LENGTHS_MAX: usize = 32;

/// Sets the role of each operation of a key that begins with the state `initial`.
pub fn set_roles(ops: &mut [Op], targets: &[Target], initial: State) {
    let makers = Makers::of(ops, initial);
    let mut is_clear = makers.lengths.len() <= LENGTHS_MAX;
    for (position, target) in targets.iter().enumerate() {
        match makers.of_target(target) {
            Some(chain) => {
                for (op, length) in chain {
                    let role = &mut ops[op as usize].role;
                    if *role == Role::Unclear {
                        *role = Role::Shown { target: index(position), length };
                    }
                }
            }
            None => is_clear = false,
        }
    }
    // A compare-and-set sees values that no read returns.
    is_clear &= !ops.iter().any(|op| matches!(op.effect, Effect::CompareAndSet(..)));
    let hides = |op: &&mut Op| match op.effect {
        Effect::Write(state) => !state.is_empty(),
        Effect::Append(part) => part.whole.length > 0,
        Effect::Read(..) | Effect::CompareAndSet(..) => false,
    };
    for op in ops.iter_mut().filter(|op| is_clear && op.role == Role::Unclear).filter(hides) {
        op.role = Role::Hidden;
    }
}

/// The operations by the states and the parts that they make.
struct Makers {
    /// The operations that replace the value. The initial state has none.
    whole: BTreeMap<State, Vec<Option<u32>>>,
    appended: BTreeMap<State, Vec<u32>>,
    /// A part of each length.
    lengths: Vec<Part>,
}

impl Makers {
    fn of(ops: &[Op], initial: State) -> Makers {
        let mut makers = Makers { whole: BTreeMap::new(), appended: BTreeMap::new(), lengths: Vec::new() };
        makers.whole.entry(initial).or_default().push(None);
        for (position, op) in ops.iter().enumerate() {
            match &op.effect {
                Effect::Write(new) | Effect::CompareAndSet(_, new) => {
                    makers.whole.entry(*new).or_default().push(Some(index(position)));
                }
                Effect::Append(part) if part.whole.length == 0 => {}
                Effect::Append(part) => {
                    makers.appended.entry(part.whole).or_default().push(index(position));
                    let is_known = makers.lengths.iter().any(|known| known.whole.length == part.whole.length);
                    if !is_known && makers.lengths.len() <= LENGTHS_MAX {
                        makers.lengths.push(*part);
                    }
                }
                Effect::Read(..) => {}
            }
        }
        makers
    }

    /// The only operations that can make the target, each with the length of the value behind it.
    /// There are none if several operations could have the same place.
    fn of_target(&self, target: &Target) -> Option<Vec<(u32, u32)>> {
        let mut chain = Vec::new();
        let mut reads = target.reads.iter().rev().map(|reads| reads.length).peekable();
        let mut state = *target.prefixes.last()?;
        loop {
            // A shorter read must be a step on the way, too.
            if reads.peek().is_some_and(|length| *length > state.length) {
                return None;
            }
            reads.next_if_eq(&state.length);
            if state.is_empty() {
                return Some(chain);
            }
            // Two makers are enough to see that there are several.
            let absent = target.or_absent.then_some(&State::ABSENT).filter(|_| !target.grows());
            let whole = [Some(&state), absent].into_iter().flatten().filter_map(|state| self.whole.get(state));
            let mut makers: Vec<_> = whole.flatten().take(2).map(|op| (*op, None)).collect();
            for part in self.lengths.iter().filter(|_| target.grows()) {
                let Some(begin) = state.length.checked_sub(part.whole.length) else { continue };
                let before = target.prefixes[begin as usize];
                let appended = self.appended.get(&state.without(before, part)).into_iter().flatten();
                makers.extend(appended.take(2).map(|op| (Some(*op), Some(before))));
            }
            let [(op, before)] = makers[..] else { return None };
            chain.extend(op.map(|op| (op, state.length)));
            match before {
                Some(before) => state = before,
                None if reads.peek().is_none() => return Some(chain),
                None => return None,
            }
        }
    }
}
