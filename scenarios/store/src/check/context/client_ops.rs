//! Tracks client operations and the outcomes of their writes.
//!
//! Each attempt of a write has its own timestamp. The attempt may take effect at any time after it
//! got its timestamp, unless its operation fails or succeeds with another timestamp.

use std::{collections::BTreeMap, ops::RangeBounds, sync::Arc};

use super::keys::Keys;
use crate::event::{ClientEvent, Edit, OpOutcome, Request, client::SNAPSHOT};

#[derive(Default)]
pub struct ClientOps {
    open: BTreeMap<u64, Op>,
    /// The operation that the current event ended.
    ended: Option<Op>,
    writes: BTreeMap<u64, StampedWrite>,
    keys: Keys,
}

/// An operation of a client.
#[derive(Clone, Debug)]
pub struct Op {
    pub op: u64,
    pub ask: Request,
    /// The number of the event with which it began.
    pub invoked: u64,
    /// The number of the event with which it got its last timestamp.
    pub stamped: u64,
    timestamps: Vec<u64>,
}

/// An attempt of a write, with its own timestamp.
#[derive(Clone, Debug)]
pub struct StampedWrite {
    pub edits: Arc<[Edit]>,
    /// The number of the key of each edit.
    numbers: Box<[usize]>,
    /// The number of the event with which the operation began.
    pub invoked: u64,
    /// The number of the event with which the attempt got its timestamp.
    pub stamped: u64,
    pub state: WriteState,
}

/// The client's knowledge about one attempt of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteState {
    /// It may have taken effect, or may still do so.
    Unknown,
    /// It took effect.
    Applied,
    /// It has not taken effect, and never will.
    Failed,
}

impl StampedWrite {
    /// The edit of a key, with the number of the key.
    pub fn edit(&self, key: &[u8]) -> Option<(usize, &Edit)> {
        self.numbered_edits().find(|(_, edit)| edit.key == key)
    }

    /// All edits, with the numbers of their keys.
    pub fn numbered_edits(&self) -> impl Iterator<Item = (usize, &Edit)> {
        self.numbers.iter().copied().zip(&self.edits[..])
    }
}

impl ClientOps {
    pub(super) fn on(&mut self, seq: u64, event: &ClientEvent) {
        match event {
            ClientEvent::Invoked { op, ask, .. } => {
                self.open
                    .insert(*op, Op { op: *op, ask: ask.clone(), invoked: seq, stamped: 0, timestamps: Vec::new() });
            }
            ClientEvent::Stamped { op, timestamp, .. } => {
                let Some(open) = self.open.get_mut(op) else { return };
                open.timestamps.push(*timestamp);
                open.stamped = seq;
                let Request::Write { edits } = &open.ask else { return };
                let (edits, invoked) = (edits.clone(), open.invoked);
                let numbers = edits.iter().map(|edit| self.keys.add(&edit.key)).collect();
                let write = StampedWrite { edits, numbers, invoked, stamped: seq, state: WriteState::Unknown };
                for (number, _) in write.numbered_edits().filter(|(_, edit)| edit.value.is_none()) {
                    self.keys.add_deletion(number, *timestamp);
                }
                self.writes.insert(*timestamp, write);
            }
            ClientEvent::Returned { op, outcome, .. } => {
                let ended = self.open.remove(op);
                for own in ended.iter().flat_map(|op| &op.timestamps) {
                    let state = match outcome {
                        OpOutcome::Written { timestamp } if timestamp == own => WriteState::Applied,
                        OpOutcome::Written { .. } | OpOutcome::Failed { .. } => WriteState::Failed,
                        _ => WriteState::Unknown,
                    };
                    if let Some(write) = self.writes.get_mut(own) {
                        write.state = state;
                    }
                }
                self.ended = ended;
            }
        }
    }

    /// The operation `op`, if the current event ended it.
    pub fn ended(&self, op: u64) -> Option<&Op> {
        self.ended.as_ref().filter(|ended| ended.op == op)
    }

    /// The keys that clients have tried to write.
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Whether a deletion of a key with a timestamp in this range may have taken effect.
    pub fn may_be_deleted(&self, key: &[u8], timestamps: impl RangeBounds<u64>) -> bool {
        let may_have_effect = |timestamp| self.write(timestamp).is_some_and(|write| write.state != WriteState::Failed);
        self.keys.deletions(key, timestamps).any(may_have_effect)
    }

    /// The write with this timestamp.
    pub fn write(&self, timestamp: u64) -> Option<&StampedWrite> {
        self.writes.get(&timestamp)
    }
}

impl Op {
    /// The timestamp of a read that sees the state as of a timestamp.
    pub fn snapshot(&self) -> Option<u64> {
        match &self.ask {
            Request::Scan { by, .. } if by.as_str() == SNAPSHOT => self.timestamps.first().copied(),
            _ => None,
        }
    }

    /// The timestamps of all its attempts.
    pub fn timestamps(&self) -> &[u64] {
        &self.timestamps
    }
}
