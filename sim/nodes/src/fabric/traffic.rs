//! Counts how a process uses the network, which shows whether a client is waiting for an answer.

use std::{
    ops::Add,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    task::Waker,
};

use crate::{process::ProcessId, simulation::Core};

/// The counters of one process, for all its incarnations. Only the run's thread writes them.
#[derive(Default)]
pub(crate) struct TrafficCounters {
    requests: AtomicU64,
    waits: AtomicU64,
    answers: AtomicU64,
    is_last_a_request: AtomicBool,
}

/// The traffic of one or more processes so far.
#[derive(Clone, Copy, Default)]
pub(crate) struct Traffic {
    /// The frames sent, and the attempts to connect.
    pub(crate) requests: u64,
    /// How often a connection was refused, or had no frame or no room for one.
    pub(crate) waits: u64,
    /// The frames received.
    pub(crate) answers: u64,
    /// Whether no frame has followed the last request.
    pub(crate) is_unanswered: bool,
}

impl TrafficCounters {
    pub(super) fn count_request(&self) {
        increment(&self.requests);
        self.is_last_a_request.store(true, Relaxed);
    }

    pub(super) fn count_wait(&self) {
        increment(&self.waits);
    }

    pub(super) fn count_answer(&self) {
        increment(&self.answers);
        self.is_last_a_request.store(false, Relaxed);
    }

    pub(crate) fn get(&self) -> Traffic {
        Traffic {
            requests: self.requests.load(Relaxed),
            waits: self.waits.load(Relaxed),
            answers: self.answers.load(Relaxed),
            is_unanswered: self.is_last_a_request.load(Relaxed),
        }
    }
}

fn increment(counter: &AtomicU64) {
    counter.store(counter.load(Relaxed) + 1, Relaxed);
}

impl Add for Traffic {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            requests: self.requests + other.requests,
            waits: self.waits + other.waits,
            answers: self.answers + other.answers,
            is_unanswered: self.is_unanswered || other.is_unanswered,
        }
    }
}

impl Core {
    /// Wakes the tasks of a process that have waited on a connection. Those that still wait are then counted again.
    pub(crate) fn recount_waits(&self, process: ProcessId) {
        let connections = self.fabric.state.lock().open_connections();
        for pipe in connections.into_iter().flat_map(<[_; 2]>::from) {
            let mut state = pipe.state.lock();
            let mut wakers = Vec::from_iter(state.reader.take_if(|_| pipe.to.process == process));
            if pipe.from.process == process {
                wakers.append(&mut state.writers);
            }
            drop(state);
            wakers.into_iter().for_each(Waker::wake);
        }
    }
}
