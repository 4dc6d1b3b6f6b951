//! One replica of a range: a raft node with its log and its state machine.

use std::{collections::BTreeMap, io};

use raft::{StateRole, prelude::*};
use tokio::sync::oneshot;

use crate::{
    Env, Fact, Release, files,
    log::Log,
    site,
    snapshot::{self, Format},
    state::{Command, State},
    wire::Reply,
};

const HEARTBEAT_TICKS: usize = 2;
const ELECTION_TICKS: usize = 6;
const MESSAGE_BYTES_MAX: u64 = 1 << 20;

/// A replica compacts its log after this many entries. The limit is low, so that short tests reach it.
const APPLIED_ENTRIES_MAX: u64 = 100;

pub struct Group {
    env: Env,
    release: Release,
    pub raft: RawNode<Log>,
    pub state: State,
    /// The clients that wait for an entry, by its index and term.
    proposals: BTreeMap<(u64, u64), oneshot::Sender<Reply>>,
}

impl Group {
    /// Loads the snapshot and the log. Raft then replays the committed entries.
    pub async fn open(env: &Env, config: &crate::Config, group: u64, voters: Vec<u64>) -> io::Result<Self> {
        let log = Log::open(env, group, voters).await?;
        let bytes = files::read(env, &snapshot::path(group, log.header.snapshot_index)).await?;
        let state = snapshot::decode(&bytes, config.release)?;
        state.report_applied(env);

        let raft_config = Config {
            heartbeat_tick: HEARTBEAT_TICKS,
            election_tick: ELECTION_TICKS,
            max_size_per_msg: MESSAGE_BYTES_MAX,
            applied: state.index,
            pre_vote: true,
            check_quorum: true,
            ..Config::new(config.id)
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raft = RawNode::new(&raft_config, log, &logger).map_err(io::Error::other)?;
        Ok(Self { env: env.clone(), release: config.release, raft, state, proposals: BTreeMap::new() })
    }

    pub fn propose(&mut self, command: &Command, client: oneshot::Sender<Reply>) {
        let data = postcard::to_vec(command).expect("postcard supports commands");
        if self.raft.raft.state == StateRole::Leader && self.raft.propose(Vec::new(), data).is_ok() {
            self.proposals.insert((self.raft.raft.raft_log.last_index(), self.raft.raft.term), client);
        } else {
            let _ = client.send(Reply::Retry);
        }
    }

    /// Persists and applies raft's pending changes, and returns the messages to send.
    pub async fn handle_ready(&mut self, format: Format) -> io::Result<Vec<Message>> {
        let mut ready = self.raft.ready();
        self.persist(&ready, format).await?;
        if ready.ss().is_some_and(|soft_state| soft_state.raft_state == StateRole::Leader) {
            self.env.emit(Fact::Elected { group: self.state.group(), term: self.raft.raft.term });
        }
        let mut messages = ready.take_messages();
        messages.extend(ready.take_persisted_messages());
        self.apply(ready.take_committed_entries())?;

        let mut light_ready = self.raft.advance(ready);
        messages.extend(light_ready.take_messages());
        self.apply(light_ready.take_committed_entries())?;
        self.raft.advance_apply();
        Ok(messages)
    }

    async fn persist(&mut self, ready: &Ready, format: Format) -> io::Result<()> {
        self.raft.mut_store().stage(ready);
        if !ready.snapshot().is_empty() {
            self.state = snapshot::decode(&ready.snapshot().data, self.release)?;
            self.save_snapshot(format).await?;
            self.env.emit(Fact::SnapshotInstalled { group: self.state.group(), index: self.state.index });
            self.state.report_applied(&self.env);
            // The snapshot does not tell which proposals took effect, so their clients get no reply.
            self.proposals.clear();
        } else if ready.must_sync() {
            self.raft.store().append(ready.entries()).await?;
        }
        Ok(())
    }

    fn apply(&mut self, entries: Vec<Entry>) -> io::Result<()> {
        for entry in entries {
            (self.state.index, self.state.term) = (entry.index, entry.term);
            // A new leader commits an empty entry.
            let mut reply = Reply::Retry;
            if !entry.data.is_empty() {
                reply = self.state.apply(&self.env, postcard::from_bytes(&entry.data).map_err(io::Error::other)?);
            }
            self.state.report_applied(&self.env);
            let at_this_index = ..=(entry.index, u64::MAX);
            for ((_, term), client) in self.proposals.extract_if(at_this_index, |_, _| true) {
                // A proposal of another term was overwritten, so it never takes effect.
                let _ = client.send(if term == entry.term { reply } else { Reply::Retry });
            }
        }
        Ok(())
    }

    pub fn snapshot_index(&self) -> u64 {
        self.raft.store().header.snapshot_index
    }

    pub fn needs_compaction(&self) -> bool {
        self.state.index - self.snapshot_index() >= APPLIED_ENTRIES_MAX
    }

    /// Replaces the applied entries with a snapshot.
    pub async fn compact(&mut self, format: Format) -> io::Result<()> {
        if reenact::failpoints::point!(self.env.points, site::BEFORE_COMPACT).await.is_none() {
            self.save_snapshot(format).await?;
            self.env.emit(Fact::Compacted { group: self.state.group(), index: self.state.index });
        }
        Ok(())
    }

    async fn save_snapshot(&mut self, format: Format) -> io::Result<()> {
        snapshot::write(&self.env, &self.state, format).await?;
        self.raft.mut_store().compact(&self.env, &self.state).await
    }
}
