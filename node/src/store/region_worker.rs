//! The region worker: one task that does slow work on whole ranges. It builds snapshots, applies
//! them, and cleans ranges.
//!
//! The worker runs its tasks one at a time, in the order of the queue. Cleaning a range and
//! applying a snapshot to it must not overlap.
//!
//! The worker makes no decisions. Apply tells it the index of each engine snapshot, and the caller
//! decides whether to try again.

use std::sync::{Arc, atomic::AtomicBool};

use bytes::Bytes;
use failpoints::{mark, point};
use tokio::sync::{mpsc, oneshot};

use super::{
    fact::{apply, region, snapshot::Fact},
    snapshot::{
        ATTEMPTS_MAX, Error, Key, Manager,
        apply::{self as applying, clean},
        build::{Built, build},
        fail_if_fired, site,
    },
};
use crate::{
    cache::Cache,
    engine::{Engine, Snapshot, WriteBatch},
    env::Env,
    fact::{Digest, Text},
    region::{PeerId, Region, RegionId},
};

/// A task for the region worker.
pub enum Task {
    Generate(Generate),
    Apply(Apply),
    /// Clean a range that no longer belongs to a peer.
    Destroy(Destroy),
}

/// Build a snapshot of a region as of an entry.
pub struct Generate {
    /// The region as of the entry.
    pub region: Region,
    /// The peer that wants to send the snapshot.
    pub peer: PeerId,
    /// The term of the entry.
    pub term: u64,
    /// The index of the entry.
    pub index: u64,
    /// The engine as of the entry. Apply takes this snapshot after it has written everything up to
    /// the entry. With the defect tikv-4716 it takes the snapshot too early.
    pub view: Snapshot,
    /// The number of the attempt, from 1 to [`ATTEMPTS_MAX`].
    pub attempt: u64,
    /// Set when the snapshot is no longer needed.
    pub cancelled: Arc<AtomicBool>,
    pub reply: oneshot::Sender<Result<Built, Error>>,
}

/// Apply a received snapshot to a peer whose durable state is Applying.
pub struct Apply {
    /// The region as of the snapshot.
    pub region: Region,
    pub peer: PeerId,
    /// The term of the snapshot.
    pub term: u64,
    /// The index of the snapshot.
    pub index: u64,
    /// The write that sets the peer's state to Normal and deletes the snapshot's raft state.
    pub state: WriteBatch,
    /// Set when the peer is being removed. The worker answers with `Cancelled` if it can still
    /// stop.
    pub abort: Arc<AtomicBool>,
    /// Receives the result. After a success the state Normal is durable.
    pub reply: oneshot::Sender<Result<(), Error>>,
}

/// Clean the user keys `start..end`.
pub struct Destroy {
    /// The region that the range belonged to, or 0 if a store that starts does not know it.
    pub region: RegionId,
    pub start: Bytes,
    /// The exclusive end. An empty end means the end of the key space.
    pub end: Bytes,
    /// Fires when the write that gives up the range is durable and apply no longer reads the range.
    /// The worker waits for it, and so do all later tasks. If the sender is dropped, the store is
    /// shutting down.
    pub after: Option<oneshot::Receiver<()>>,
    /// Receives the result.
    pub reply: Option<oneshot::Sender<Result<(), Error>>>,
}

/// Sends tasks to a store's region worker. Cheap to clone. The worker ends with the last clone.
#[derive(Clone)]
pub struct RegionWorker {
    tasks: mpsc::UnboundedSender<Task>,
}

impl RegionWorker {
    pub fn start(env: &Env, manager: Manager, engine: Engine, cache: Option<Cache>) -> RegionWorker {
        let (tasks, mailbox) = mpsc::unbounded_channel();
        let worker = Worker { env: env.clone(), manager, engine, cache };
        let _ = env.spawn("region-worker", worker.run(mailbox));
        RegionWorker { tasks }
    }

    /// Queues a task. A worker that has ended drops the task.
    pub fn ask(&self, task: Task) {
        let _ = self.tasks.send(task);
    }
}

struct Worker {
    env: Env,
    manager: Manager,
    engine: Engine,
    cache: Option<Cache>,
}

impl Worker {
    async fn run(self, mut mailbox: mpsc::UnboundedReceiver<Task>) {
        while let Some(task) = mailbox.recv().await {
            match task {
                Task::Generate(task) => self.generate(task).await,
                Task::Apply(task) => self.apply(task).await,
                Task::Destroy(task) => self.destroy(task).await,
            }
        }
    }

    async fn generate(&self, task: Generate) {
        let Generate { region, peer, term, index, view, attempt, cancelled, reply } = task;
        let key = Key { region: region.id, term, index };
        self.env.emit(Fact::Generating { region: region.id, peer, term, index, attempt });
        let result = match fail_if_fired(point!(self.env.points, site::BEFORE_GENERATE).await) {
            Ok(()) => build(&self.manager, &region, key, &view, &cancelled).await,
            Err(error) => Err(error),
        };
        match &result {
            Ok(built) => {
                if built.reused {
                    self.env.emit(Fact::Reused { region: region.id, peer, term, index });
                } else {
                    let (digest, keys) = (Digest(built.meta.digest), built.meta.keys);
                    let why = "snapshot".into();
                    self.env.emit(apply::Fact::Hashed { region: region.id, peer, index, digest, keys, why });
                }
                let bytes = built.meta.bytes();
                self.env.emit(Fact::Generated { region: region.id, peer, term, index, bytes });
            }
            Err(error) => {
                let cause = Text::from(error.to_string());
                self.env.emit(Fact::GenerateFailed { region: region.id, peer, attempt, cause });
                if attempt >= ATTEMPTS_MAX {
                    self.env.emit(Fact::GaveUp { region: region.id, peer, attempts: attempt });
                }
            }
        }
        // The caller may be gone.
        let _ = reply.send(result);
    }

    async fn apply(&self, task: Apply) {
        let Apply { region, peer, term, index, state, abort, reply } = task;
        let key = Key { region: region.id, term, index };
        let result = applying::apply(&self.manager, &self.engine, &region, peer, key, state, &abort).await;
        if let Err(error) = &result {
            if let Error::Vanished { path } = error {
                self.env.emit(Fact::FileVanished { region: region.id, path: Text::from(path.clone()) });
            }
            let cause = Text::from(error.to_string());
            self.env.emit(Fact::ApplyFailed { region: region.id, peer, term, index, cause });
        }
        let _ = reply.send(result);
    }

    async fn destroy(&self, task: Destroy) {
        let Destroy { region, start, end, after, reply } = task;
        if let Some(after) = after
            && after.await.is_err()
        {
            return;
        }
        let _ = point!(self.env.points, site::BEFORE_DESTROY).await;
        self.env.emit(region::Fact::RangeDestroyed { region, start: start.clone(), end: end.clone() });
        if let Some(cache) = &self.cache {
            cache.invalidate_range(&start, &end);
        }
        let result = self.engine.write(clean(&start, &end), false).await.map_err(Error::from);
        mark!(self.env.points, site::ENGINE_FAILS_TO_CLEAN, result.is_err() && self.engine.failed().is_some());
        if let Some(reply) = reply {
            let _ = reply.send(result);
        }
    }
}
