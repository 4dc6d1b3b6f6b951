//! The set of configurations that the linearizability search has visited.
//!
//! A configuration consists of a gate (the completion of an operation), the key's value, and the set of open operations
//! that took effect. The search never visits one twice. It also skips a configuration that differs from an earlier one
//! only in having used up more of the operations without a response.

use hashbrown::HashTable;

use crate::{fingerprint::State, problem::index};

/// All configurations, by number.
pub struct Configurations {
    heads: Vec<Head>,
    sets: Vec<u64>,
    table: HashTable<u32>,
    words_gated: usize,
    words: usize,
    /// The number of configurations that `insert` has compared with new ones.
    pub comparisons: u64,
}

/// The part of a configuration that has the same size in every search.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Head {
    /// The value.
    pub state: State,
    /// The next gate.
    pub gate: u32,
    /// The target on whose way the value is, if it is known.
    pub target: Option<u32>,
}

impl Configurations {
    /// No configuration, with sets of this size.
    pub fn new(words_gated: usize, words: usize) -> Self {
        Self { heads: Vec::new(), sets: Vec::new(), table: HashTable::new(), words_gated, words, comparisons: 0 }
    }

    /// The configuration with this number.
    pub fn get(&self, number: u32) -> (Head, &[u64]) {
        let number = number as usize;
        (self.heads[number], set(&self.sets, self.words, number))
    }

    /// Adds a configuration, unless an earlier one makes it superfluous.
    pub fn insert(&mut self, head: Head, done: &[u64]) -> Option<u32> {
        let Self { heads, sets, table, words_gated, words, comparisons } = self;
        let (gated, others) = done.split_at(*words_gated);
        let hash = hash(&head, gated);
        let covers = |number: &u32| {
            *comparisons += 1;
            let (known_gated, known_others) = set(sets, *words, *number as usize).split_at(*words_gated);
            heads[*number as usize] == head
                && known_gated == gated
                && known_others.iter().zip(others).all(|(known, new)| known & !new == 0)
        };
        if table.find(hash, covers).is_some() {
            return None;
        }
        let number = index(heads.len());
        heads.push(head);
        sets.extend_from_slice(done);
        table.insert_unique(hash, number, |known| {
            let known = *known as usize;
            self::hash(&heads[known], &set(sets, *words, known)[..*words_gated])
        });
        Some(number)
    }
}

fn set(sets: &[u64], words: usize, number: usize) -> &[u64] {
    &sets[number * words..(number + 1) * words]
}

fn hash(head: &Head, gated: &[u64]) -> u64 {
    let start = head.state.hash[0] ^ (u64::from(head.gate) << 32);
    gated.iter().fold(mix(start), |hash, word| mix(hash ^ word))
}

/// Spreads the bits. The table uses the highest and the lowest ones.
fn mix(bits: u64) -> u64 {
    let product = u128::from(bits ^ 0x9E37_79B9_7F4A_7C15) * 0xD6E8_FEB8_6659_FD93_u128;
    product as u64 ^ (product >> 64) as u64
}
