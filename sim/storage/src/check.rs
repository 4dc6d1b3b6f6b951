//! Checks that a storage library keeps every acknowledged batch, and applies each batch atomically.

use std::collections::BTreeMap;

use harness::{
    Event,
    check::{Check, Judged, Violation},
    event::Body,
};

use crate::system::{Fact, Tested};

/// The keys of a store, each with the batch that wrote its value.
type Keys = BTreeMap<u64, u64>;

/// A batch that may be in the store.
#[derive(Default)]
struct Pending {
    changes: BTreeMap<u64, Option<u64>>,
    is_acknowledged: bool,
    /// The library could not commit it, and goes on. It may be there or not.
    has_failed: bool,
}

impl Pending {
    fn apply(&self, mut keys: Keys) -> Keys {
        for (key, value) in &self.changes {
            match value {
                Some(value) => keys.insert(*key, *value),
                None => keys.remove(key),
            };
        }
        keys
    }
}

/// A store contains every acknowledged batch, and each batch as a whole or not at all.
pub struct AtomicAndDurable {
    /// The possible contents after each batch, up to the last read. The last entry is what that
    /// read found.
    states: Vec<Vec<Keys>>,
    /// The batches since then, in order.
    since: Vec<Pending>,
    /// The contents that are being read.
    found: Keys,
    garbage: Vec<u64>,
    reads: u64,
}

impl Default for AtomicAndDurable {
    fn default() -> Self {
        let states = vec![vec![Keys::new()]];
        Self { states, since: Vec::new(), found: Keys::new(), garbage: Vec::new(), reads: 0 }
    }
}

impl Check<Tested> for AtomicAndDurable {
    fn on(&mut self, event: &Event<Tested>, (): &()) -> Judged {
        match &event.body {
            Body::Node(fact) => self.take(fact),
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.reads
    }
}

impl AtomicAndDurable {
    /// Takes in a fact, and judges the contents after each reading.
    pub fn take(&mut self, fact: &Fact) -> Judged {
        match *fact {
            Fact::CommitBegins { .. } => self.since.push(Pending::default()),
            Fact::Changes { batch, key, deletes } => {
                if let Some(pending) = self.since.last_mut() {
                    pending.changes.insert(key, (deletes == 0).then_some(batch));
                }
            }
            Fact::Committed { .. } => {
                if let Some(pending) = self.since.last_mut() {
                    pending.is_acknowledged = true;
                }
            }
            Fact::CommitFailed { .. } => {
                if let Some(pending) = self.since.last_mut() {
                    pending.has_failed = true;
                }
            }
            Fact::Contains { key, batch } => drop(self.found.insert(key, batch)),
            Fact::ContainsGarbage { key } => self.garbage.push(key),
            Fact::ReadAll { .. } => return self.judge(),
            _ => {}
        }
        Ok(())
    }

    fn judge(&mut self) -> Judged {
        self.reads += 1;
        let found = std::mem::take(&mut self.found);
        if let Some(key) = self.garbage.first() {
            return Err(Violation::new("garbage", format!("key {key} has a value that no batch wrote")));
        }
        let last = self.since.iter().rposition(|batch| batch.is_acknowledged).map_or(0, |last| last + 1);
        let acknowledged = self.states.len() - 1 + last;
        for batch in self.since.drain(..) {
            let before = &self.states[self.states.len() - 1];
            let mut after: Vec<Keys> = before.iter().map(|state| batch.apply(state.clone())).collect();
            if batch.has_failed {
                after.extend_from_slice(before);
            }
            self.states.push(after);
        }
        let is_there = |states: &Vec<Keys>| states.contains(&found);
        if let Some(position) = self.states[acknowledged..].iter().position(is_there) {
            self.states.truncate(acknowledged + position);
            self.states.push(vec![found]);
            return Ok(());
        }
        let difference = difference(&self.states[acknowledged][0], &found);
        Err(match self.states[..acknowledged].iter().rposition(is_there) {
            Some(old) => Violation::new(
                "lost-commit",
                format!("{acknowledged} batches were acknowledged, but only {old} are there: {difference}"),
            ),
            None => Violation::new("half-done", format!("the contents are those after no batch: {difference}")),
        })
    }
}

/// Names the keys that differ.
fn difference(expected: &Keys, found: &Keys) -> String {
    let keys = expected.keys().chain(found.keys().filter(|key| !expected.contains_key(key)));
    let name = |batch: Option<&u64>| batch.map_or_else(|| "missing".to_owned(), |batch| format!("from batch {batch}"));
    let differs = keys.filter(|key| expected.get(key) != found.get(key));
    let texts: Vec<String> =
        differs.map(|key| format!("key {key} is {}, not {}", name(found.get(key)), name(expected.get(key)))).collect();
    texts.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Commits batches that each set a key of their own, and reads these keys.
    fn judge(batches: &[(u64, Option<Fact>)], found: &[u64]) -> Option<String> {
        let mut check = AtomicAndDurable::default();
        let begin = |batch| [Fact::CommitBegins { batch }, Fact::Changes { batch, key: batch, deletes: 0 }];
        let commits = batches.iter().flat_map(|(batch, end)| begin(*batch).into_iter().chain(*end));
        let read = found.iter().map(|batch| Fact::Contains { key: *batch, batch: *batch });
        let all = commits.chain(read).chain([Fact::ReadAll { keys: found.len() as u64 }]);
        all.map(|fact| check.take(&fact)).find_map(Result::err).map(|violation| violation.rule)
    }

    const fn done(batch: u64) -> (u64, Option<Fact>) {
        (batch, Some(Fact::Committed { batch }))
    }

    #[test]
    fn acknowledged_batches_must_be_there() {
        assert_eq!(judge(&[done(1), done(2), (3, None)], &[1, 2]), None);
        assert_eq!(judge(&[done(1), done(2), (3, None)], &[1, 2, 3]), None);
        assert_eq!(judge(&[done(1), done(2)], &[1]).as_deref(), Some("lost-commit"));
        assert_eq!(judge(&[done(1), done(2)], &[2]).as_deref(), Some("half-done"));
    }

    #[test]
    fn a_batch_that_was_read_can_still_be_lost() {
        let mut check = AtomicAndDurable::default();
        let commit = [
            Fact::CommitBegins { batch: 1 },
            Fact::Changes { batch: 1, key: 1, deletes: 0 },
            Fact::Committed { batch: 1 },
        ];
        let read = [Fact::Contains { key: 1, batch: 1 }, Fact::ReadAll { keys: 1 }];
        for fact in commit.iter().chain(&read) {
            assert_eq!(check.take(fact).err().map(|violation| violation.rule), None);
        }
        let violation = check.take(&Fact::ReadAll { keys: 0 }).expect_err("the store is empty");
        assert_eq!(violation.rule, "lost-commit");
    }

    #[test]
    fn a_failed_batch_may_be_there() {
        let failed = (2, Some(Fact::CommitFailed { batch: 2 }));
        let batches = [done(1), failed, done(3)];
        assert_eq!(judge(&batches, &[1, 2, 3]), None);
        assert_eq!(judge(&batches, &[1, 3]), None);
        assert_eq!(judge(&batches, &[1, 2]).as_deref(), Some("lost-commit"));
    }
}
