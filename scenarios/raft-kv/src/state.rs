//! The state machine of one key range.

use std::{collections::BTreeMap, ops::Range};

use serde::{Deserialize, Serialize};

use crate::{Env, Fact, defect, wire::Reply};

/// The contents of a log entry. Reads go through the log, too, which makes them linearizable.
#[derive(Serialize, Deserialize)]
pub enum Command {
    Read {
        key: u64,
    },
    Write {
        key: u64,
        value: u64,
    },
    /// Moves the keys from `key` up to `end` to a new group. The proposer saw the range at `epoch`.
    Split {
        key: u64,
        end: u64,
        epoch: u64,
    },
}

#[derive(Clone, Serialize, Deserialize)]
pub struct State {
    /// The index of the last applied entry.
    pub index: u64,
    pub term: u64,
    pub range: Range<u64>,
    /// Increases whenever the range changes.
    pub epoch: u64,
    pub data: BTreeMap<u64, u64>,
    /// The initial states of the groups that split off. A replica that skips a split through a snapshot needs them.
    pub children: Vec<State>,
}

impl State {
    /// Returns the initial state of a group. Its index is 1, because raft-rs treats a snapshot at 0 as empty.
    pub fn new(range: Range<u64>, data: BTreeMap<u64, u64>) -> Self {
        Self { index: 1, term: 1, range, epoch: 0, data, children: Vec::new() }
    }

    pub fn group(&self) -> u64 {
        self.range.start
    }

    pub fn apply(&mut self, env: &Env, command: Command) -> Reply {
        match command {
            // The range was split after the command was proposed.
            Command::Read { key } | Command::Write { key, .. } if !self.range.contains(&key) => Reply::Retry,
            Command::Read { key } => Reply::Value(self.data.get(&key).copied()),
            Command::Write { key, value } => {
                self.data.insert(key, value);
                Reply::Done
            }
            Command::Split { key, end, epoch } => {
                if epoch != self.epoch && !reenact::failpoints::defect!(env.points, defect::STALE_SPLIT) {
                    return Reply::Retry;
                }
                self.children.push(Self::new(key..end, self.data.split_off(&key)));
                self.range.end = key;
                self.epoch += 1;
                env.emit(Fact::Split { group: self.group(), index: self.index, key, end });
                Reply::Done
            }
        }
    }

    pub fn report_applied(&self, env: &Env) {
        env.emit(Fact::Applied { group: self.group(), index: self.index, term: self.term });
    }
}
