//! The keys that each machine has by itself, if some machines hold only a part of the data.
//!
//! The checkers compare whole copies, so the run fills the gaps of each part from the other parts. Reports must still
//! name the machine that really has a value, and the key `copies` counts these machines.

use harness::check::{Judged, Violation};

use super::ledger::{Contents, Ledger, contents, quoted, short};
use crate::facts::{Entries, Fact};

/// The rule that a key breaks if too few machines have it.
pub const LOST_COPY: &str = "lost-copy";

/// The name in reports for a key that no part has.
pub const ALL_PARTS: &str = "all parts together";

/// The machines with their own keys.
#[derive(Default)]
pub struct Parts {
    parts: Vec<(String, Contents)>,
    whole: Vec<(String, Contents)>,
    /// The number of machines that must have each key.
    copies: u64,
}

impl Parts {
    pub fn of(fact: &Fact) -> Option<Self> {
        let Fact::Parts { parts, whole, copies } = fact else { return None };
        let read = |all: &[(String, Entries)]| all.iter().map(|(name, own)| (name.clone(), contents(own))).collect();
        Some(Self { parts: read(parts), whole: read(whole), copies: *copies })
    }

    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    fn all(&self) -> impl Iterator<Item = &(String, Contents)> {
        self.parts.iter().chain(&self.whole)
    }

    /// Returns the machine that has supplied the value of a key in the filled copy of `machine`. If `machine` holds a
    /// part without the key, that is the last part that has it.
    pub fn place<'a>(&'a self, machine: &'a str, key: &str) -> &'a str {
        if self.parts.iter().all(|(name, own)| name != machine || own.contains_key(key)) {
            return machine;
        }
        self.parts.iter().rfind(|(_, own)| own.contains_key(key)).map_or(ALL_PARTS, |(name, _)| name)
    }

    /// Says what the machines other than `place` have for a key.
    pub fn of_others(&self, key: &str, place: &str) -> String {
        let others = self.all().filter(|(name, _)| name != place);
        others.filter_map(|(name, own)| Some(format!("; {name} has {}", short(own.get(key)?)))).collect()
    }

    /// Returns the keys that must exist and that some machine has, but fewer machines than `copies` demands.
    pub fn scarce_keys<'a>(&'a self, ledger: &'a Ledger) -> impl Iterator<Item = &'a str> {
        let is_scarce = |key: &&str| (1..self.copies).contains(&(self.holders(key).count() as u64));
        ledger.keys().into_iter().filter(is_scarce).filter(|key| ledger.must_exist(key))
    }

    fn holders(&self, key: &str) -> impl Iterator<Item = &str> {
        self.all().filter(move |(_, own)| own.contains_key(key)).map(|(name, _)| &name[..])
    }

    pub fn judge_copies(&self, ledger: &Ledger) -> Judged {
        let Some(key) = self.scarce_keys(ledger).next() else { return Ok(()) };
        let holders = self.holders(key).collect::<Vec<_>>().join(" and ");
        let copies = self.copies;
        Err(Violation::new(
            LOST_COPY,
            format!("{} is only on {holders}, although it needs {copies} copies", quoted(key)),
        ))
    }
}
