//! The task that writes the raft log: entries and hard states of many regions in one write and one
//! sync.
//!
//! A follower's acknowledgements and all votes wait for the sync, because they guarantee that the data is durable.
//! After the sync the raft loop learns that its readies are durable.
//!
//! When a peer starts to apply a snapshot, its new state goes to the engine before the log drops
//! the old entries. After a crash between these two writes both are there, and recovery repairs the
//! log.

use failpoints::{mark, point};
use tokio::sync::mpsc;

use super::{
    disk_watch::{DiskWatch, Writer},
    msg::{Mailbox, Written},
    raft_client::{Outgoing, RaftClient},
    site,
};
use crate::{
    engine::{Engine, WriteBatch},
    env::Env,
    raftlog::{LogBatch, RaftLog},
    region::StoreId,
};

/// The most tasks that one write covers.
const TASKS_MAX: usize = 256;

/// The writes of one poll of the raft loop.
#[derive(Default)]
pub struct LogTask {
    /// Written to the engine before the log.
    pub engine: WriteBatch,
    /// Written to the engine separately. Only the defect tikv-7002 uses it.
    pub engine_late: WriteBatch,
    pub log: LogBatch,
    /// Whether the log has to be synced.
    pub sync: bool,
    /// The readies that the write makes durable.
    pub written: Vec<Written>,
    /// Messages to send once the write is durable.
    pub messages: Vec<Outgoing>,
    /// Notified once the write is durable.
    pub done: Vec<tokio::sync::oneshot::Sender<()>>,
}

impl LogTask {
    pub fn is_empty(&self) -> bool {
        self.log.is_empty()
            && self.engine.is_empty()
            && self.engine_late.is_empty()
            && self.written.is_empty()
            && self.messages.is_empty()
            && self.done.is_empty()
    }

    fn merge(&mut self, other: LogTask) {
        self.engine.append(other.engine);
        self.engine_late.append(other.engine_late);
        self.log.extend(other.log);
        self.sync |= other.sync;
        self.written.extend(other.written);
        self.messages.extend(other.messages);
        self.done.extend(other.done);
    }
}

/// Writes until the queue closes.
pub async fn run(
    (env, store): (Env, StoreId),
    engine: Engine,
    log: RaftLog,
    client: RaftClient,
    (mailbox, disk_watch): (Mailbox, DiskWatch),
    mut tasks: mpsc::UnboundedReceiver<LogTask>,
) {
    let mut queue = Vec::with_capacity(TASKS_MAX);
    while tasks.recv_many(&mut queue, TASKS_MAX).await > 0 {
        let mut queued = queue.drain(..);
        let mut all = queued.next().unwrap_or_default();
        queued.for_each(|task| all.merge(task));
        let LogTask { engine: states, engine_late: late, log: batch, sync, mut written, mut messages, done } = all;
        point!(env.points, site::BEFORE_LOG_APPEND).await;
        disk_watch.begin(Writer::Log, env.now());
        if !states.is_empty() {
            if let Err(error) = engine.write(states, true).await {
                if matches!(error, crate::engine::Error::Stopped) {
                    return;
                }
                return super::fail(&env, store, &format!("cannot write region states: {error}"));
            }
            mark!(env.points, site::REGION_CHANGES_DURING_A_STOP, tasks.is_closed());
            point!(env.points, site::BETWEEN_ENGINE_AND_LOG).await;
        }
        if !late.is_empty()
            && let Err(error) = engine.write(late, true).await
        {
            return super::fail(&env, store, &format!("cannot write region states: {error}"));
        }
        if !batch.is_empty() {
            let stalled = async {
                if !failpoints::PRESENT {
                    return log.write(batch, sync).await;
                }
                log.write(batch, false).await?;
                point!(env.points, site::BEFORE_LOG_SYNC).await;
                if sync { log.sync().await } else { Ok(()) }
            };
            if let Err(error) = stalled.await {
                return super::fail(&env, store, &error.to_string());
            }
        }
        disk_watch.end(Writer::Log);
        point!(env.points, site::AFTER_LOG_SYNC).await;
        client.send(&env, &mut messages);
        for waiting in done {
            // The receiver may be gone.
            let _ = waiting.send(());
        }
        if !written.is_empty() {
            mailbox.push_written(&mut written);
        }
    }
}
