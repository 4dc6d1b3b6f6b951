//! Stores a history's transactions and their steps as numbers in flat arrays.
//!
//! List reads make up most of a history. Here, each element takes four bytes, and two reads can be compared as slices.

use std::{
    collections::BTreeMap,
    hash::{BuildHasherDefault, Hasher},
    ops::Range,
};

use crate::{event::Phase, explain::shortened, value::Value, workload::elements};

/// No step.
pub const NONE: u32 = u32::MAX;

/// Whole numbers below this stand for themselves. Other values get the numbers from here on.
const NAMED: u32 = 1 << 31;

/// The most steps, and the most elements of all reads. Below it, all numbers of the analysis fit into 32 bits.
const SIZE_MAX: usize = 1 << 29;

/// A map with numbers as keys. Nothing depends on its order.
pub type Map<K, V> = hashbrown::HashMap<K, V, BuildHasherDefault<Mixer>>;

/// A fast hash of numbers.
#[derive(Default)]
pub struct Mixer(u64);

impl Hasher for Mixer {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u32(u32::from(*byte)));
    }

    fn write_u32(&mut self, number: u32) {
        let product = u128::from(self.0 ^ u64::from(number) ^ 0x243f_6a88_85a3_08d3) * 0x9e37_79b9_7f4a_7c15;
        self.0 = (product >> 64) as u64 ^ product as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[derive(Default)]
pub struct Table {
    /// In the order of their beginnings.
    pub transactions: Vec<Transaction>,
    /// In the order of the answers.
    pub steps: Vec<Step>,
    pub keys: Vec<Key>,
    /// The results of all reads.
    results: Vec<u32>,
    key_numbers: Map<u32, u32>,
    /// The step that writes a value to a key.
    writers: Map<(u32, u32), u32>,
    names: Vec<Value>,
    numbers: BTreeMap<Value, u32>,
}

#[derive(Clone)]
pub struct Transaction {
    pub phase: Phase,
    pub steps: Range<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Read,
    /// A read of a transaction that has not committed.
    ReadWithoutResult,
    Append,
    Write,
}

#[derive(Clone, Copy)]
pub struct Step {
    pub action: Action,
    pub transaction: u32,
    pub key: u32,
    /// The value of a write, or the beginning of the result of a read.
    pub value: u32,
    /// The number of values in the result. A register has one, or none.
    pub length: u32,
    /// The last write of the same transaction to the same key before this step.
    pub previous: u32,
    /// Whether this write is the last one of its transaction to its key.
    pub is_last: bool,
}

impl Step {
    pub fn is_write(&self) -> bool {
        matches!(self.action, Action::Append | Action::Write)
    }
}

pub struct Key {
    name: u32,
    /// Whether it is a list, if a step has shown that.
    pub is_list: Option<bool>,
    last_write: u32,
}

impl Table {
    /// Adds a transaction. Returns its steps.
    pub fn add(&mut self, id: usize, phase: Phase, steps: &Value) -> Result<Range<u32>, String> {
        let first = self.steps.len() as u32;
        for step in elements(steps, "steps such as [\"append\", 1, 5] and [\"r\", 1, null]")? {
            self.add_step(id as u32, phase, step)?;
            if self.steps.len().max(self.results.len()).max(id) > SIZE_MAX {
                return Err(format!("the history has more than {SIZE_MAX} steps or elements; judge a shorter one"));
            }
        }
        if self.transactions.len() <= id {
            self.transactions.resize(id + 1, Transaction { phase: Phase::Invoke, steps: 0..0 });
        }
        self.transactions[id] = Transaction { phase, steps: first..self.steps.len() as u32 };
        Ok(self.transactions[id].steps.clone())
    }

    fn add_step(&mut self, transaction: u32, phase: Phase, step: &Value) -> Result<(), String> {
        let wrong = || {
            format!(
                "the step `{}` cannot be checked; known are `r`, `w` and `append`, each with a key and a value",
                shortened(step)
            )
        };
        let Ok([function, name, value]) = elements(step, "") else { return Err(wrong()) };
        let (action, is_list) = match (function.word(), value) {
            (Some("r" | "read"), _) if phase != Phase::Ok => (Action::ReadWithoutResult, None),
            (Some("r" | "read"), Value::Nil) => (Action::Read, None),
            (Some("r" | "read"), _) => (Action::Read, Some(matches!(value, Value::List(_)))),
            (Some("append"), _) => (Action::Append, Some(true)),
            (Some("w" | "write"), Value::Nil | Value::List(_)) => {
                return Err(format!(
                    "the step `{}` looks like an absent key or a list; write another value",
                    shortened(step)
                ));
            }
            (Some("w" | "write"), _) => (Action::Write, Some(false)),
            _ => return Err(wrong()),
        };
        let position = self.steps.len() as u32;
        let key = self.key_number(name);
        let known = &mut self.keys[key as usize];
        if is_list.is_some_and(|is_list| *known.is_list.get_or_insert(is_list) != is_list) {
            return Err(format!(
                "key {} is a list in one step and a register in another; use two keys",
                shortened(name)
            ));
        }
        let is_own = self.steps.get(known.last_write as usize).is_some_and(|last| last.transaction == transaction);
        let previous = if is_own { known.last_write } else { NONE };
        let mut step =
            Step { action, transaction, key, value: self.results.len() as u32, length: 0, previous, is_last: true };
        match action {
            Action::ReadWithoutResult => {}
            Action::Read => {
                for element in
                    elements(value, "").ok().filter(|_| is_list != Some(false)).unwrap_or(std::slice::from_ref(value))
                {
                    let number = self.number(element);
                    self.results.push(number);
                }
                step.length = self.results.len() as u32 - step.value;
            }
            Action::Append | Action::Write => {
                known.last_write = position;
                step.value = self.number(value);
                if self.writers.insert((key, step.value), position).is_some() {
                    let value = shortened(value);
                    let key = shortened(name);
                    return Err(format!(
                        "{value} is written to key {key} twice, so reads do not show their writer; use each value once"
                    ));
                }
                if is_own {
                    self.steps[previous as usize].is_last = false;
                }
            }
        }
        self.steps.push(step);
        Ok(())
    }

    fn number(&mut self, value: &Value) -> u32 {
        if let Value::Integer(number) = value
            && let Ok(number @ ..NAMED) = u32::try_from(*number)
        {
            return number;
        }
        self.numbers.get(value).copied().unwrap_or_else(|| {
            let number = NAMED + self.names.len() as u32;
            self.numbers.insert(value.clone(), number);
            self.names.push(value.clone());
            number
        })
    }

    fn key_number(&mut self, name: &Value) -> u32 {
        let name = self.number(name);
        *self.key_numbers.entry(name).or_insert_with(|| {
            self.keys.push(Key { name, is_list: None, last_write: NONE });
            self.keys.len() as u32 - 1
        })
    }

    /// Hides the answer of a confirmed transaction, or shows it again.
    pub fn set_confirmed(&mut self, id: usize, is_confirmed: bool) {
        let (phase, read) =
            if is_confirmed { (Phase::Ok, Action::Read) } else { (Phase::Info, Action::ReadWithoutResult) };
        let transaction = &mut self.transactions[id];
        transaction.phase = phase;
        let steps = &mut self.steps[transaction.steps.start as usize..transaction.steps.end as usize];
        steps.iter_mut().filter(|step| !step.is_write()).for_each(|step| step.action = read);
    }

    pub fn step(&self, step: u32) -> &Step {
        &self.steps[step as usize]
    }

    pub fn steps_where<'a>(&'a self, is_wanted: impl Fn(&Step) -> bool + 'a) -> impl Iterator<Item = u32> + 'a {
        (0..self.steps.len() as u32).filter(move |step| is_wanted(self.step(*step)))
    }

    /// The values that a read returns.
    pub fn result(&self, read: u32) -> &[u32] {
        let step = self.step(read);
        &self.results[step.value as usize..][..step.length as usize]
    }

    pub fn writer(&self, key: u32, value: u32) -> Option<u32> {
        self.writers.get(&(key, value)).copied()
    }

    pub fn is_written(&self, key: u32) -> bool {
        self.keys[key as usize].last_write != NONE
    }

    pub fn is_list(&self, key: u32) -> bool {
        self.keys[key as usize].is_list != Some(false)
    }

    pub fn is_confirmed(&self, step: &Step) -> bool {
        self.transactions[step.transaction as usize].phase == Phase::Ok
    }

    /// A value as the history has it.
    pub fn value(&self, number: u32) -> String {
        number.checked_sub(NAMED).map_or_else(|| number.to_string(), |name| shortened(&self.names[name as usize]))
    }

    /// `key 3`
    pub fn key(&self, key: u32) -> String {
        format!("key {}", self.value(self.keys[key as usize].name))
    }

    /// A key as the history has it.
    pub fn key_value(&self, key: u32) -> Value {
        let number = self.keys[key as usize].name;
        number.checked_sub(NAMED).map_or(Value::Integer(number.into()), |name| self.names[name as usize].clone())
    }
}
