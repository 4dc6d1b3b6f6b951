//! The event loop of a node. It drives all groups and collects old snapshots.

mod requests;

use std::{collections::BTreeMap, io, pin::pin, time::Duration};

use futures::future::{Either, select};
use raft::prelude::{Message, MessageType};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::{
    Env, Fact, defect, files,
    group::Group,
    log::{self, Log},
    site,
    snapshot::{self, Format},
    state::State,
    transport::{self, Inbox, Input, Outbox},
    wire::Frame,
};

const TICK: Duration = Duration::from_millis(100);
const SETTINGS_PATH: &str = "settings";

/// The configuration of a node.
pub struct Config {
    /// The position of this node in `addresses`, starting at 1.
    pub id: u64,
    /// The addresses of all nodes. The order must be the same on every node.
    pub addresses: Vec<String>,
    /// The release whose behaviour the node has.
    pub release: Release,
}

/// A release of the store. One build contains both, so that a simulation can mix them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Release {
    /// Knows only the plain snapshot format.
    V1_0,
    /// Adds a smaller snapshot format, which it writes once the upgrade is finalized.
    V1_1,
}

/// The durable results of admin operations.
#[derive(Serialize, Deserialize)]
struct Settings {
    voters: Vec<u64>,
    is_finalized: bool,
}

struct Node {
    env: Env,
    config: Config,
    settings: Settings,
    groups: BTreeMap<u64, Group>,
    inbox: Inbox,
    outboxes: BTreeMap<u64, Outbox>,
    /// The snapshot file of each running transfer.
    sending: Vec<String>,
    may_have_garbage: bool,
}

/// Runs a node.
///
/// # Errors
/// If the node cannot listen or cannot use its files. It is safe to restart it.
pub async fn run(env: Env, config: Config) -> io::Result<()> {
    let (inbox, mut inputs) = mpsc::unbounded_channel();
    let listener = env.net.listen(&config.addresses[config.id as usize - 1]).await?;
    env.spawn("accept", transport::accept(env.clone(), listener, inbox.clone()));
    let mut node = Node::open(env.clone(), config, inbox).await?;

    let mut tick = env.sleep(TICK);
    loop {
        node.handle_ready().await?;
        let input = match select(&mut tick, pin!(inputs.recv())).await {
            Either::Left(_) => None,
            Either::Right((input, _)) => input,
        };
        if let Some(input) = input {
            node.handle(input).await?;
        } else {
            tick = env.sleep(TICK);
            for group in node.groups.values_mut() {
                group.raft.tick();
            }
        }
        // A batch of inputs shares one sync.
        for _ in 0..inputs.len() {
            node.handle(inputs.try_recv().map_err(io::Error::other)?).await?;
        }
    }
}

impl Node {
    async fn open(env: Env, config: Config, inbox: Inbox) -> io::Result<Self> {
        // The previous process may have been killed between a rename and its sync.
        env.disk.sync_dir("").await?;
        let mut settings = Settings { voters: (1..=config.addresses.len() as u64).collect(), is_finalized: false };
        if env.disk.stat(SETTINGS_PATH).await?.is_some() {
            let bytes = files::read(&env, SETTINGS_PATH).await?;
            settings = files::decode(&mut &bytes[..]).ok_or_else(|| files::damaged(SETTINGS_PATH))?;
        }
        let outboxes = config.addresses.iter().map(|address| transport::connect(&env, address.clone()));
        let outboxes = (1..).zip(outboxes).collect();
        let (groups, sending) = (BTreeMap::new(), Vec::new());
        let mut node = Self { env, config, settings, groups, inbox, outboxes, sending, may_have_garbage: true };
        node.open_groups().await?;
        if node.groups.is_empty() {
            node.create_group(&State::new(0..u64::MAX, BTreeMap::new())).await?;
        }
        Ok(node)
    }

    async fn open_groups(&mut self) -> io::Result<()> {
        for name in self.env.disk.list("").await? {
            if let Some(group) = name.strip_suffix(log::SUFFIX).and_then(|group| group.parse().ok()) {
                self.open_group(group).await?;
            }
        }
        Ok(())
    }

    async fn open_group(&mut self, id: u64) -> io::Result<()> {
        let group = Group::open(&self.env, &self.config, id, self.settings.voters.clone()).await?;
        self.groups.insert(id, group);
        Ok(())
    }

    async fn create_group(&mut self, state: &State) -> io::Result<()> {
        snapshot::write(&self.env, state, self.format()).await?;
        Log::create(&self.env, state).await?;
        self.open_group(state.group()).await
    }

    /// Returns the format for new snapshots. Until the upgrade is finalized, the old release must be able to read them.
    fn format(&self) -> Format {
        let is_upgraded = self.config.release == Release::V1_1;
        if self.settings.is_finalized
            || reenact::failpoints::defect!(self.env.points, defect::EARLY_FORMAT, is_upgraded)
        {
            Format::Relative
        } else {
            Format::Plain
        }
    }

    async fn handle(&mut self, input: Input) -> io::Result<()> {
        match input {
            Input::Raft { group, message } => {
                // A group is missing until this node applies the split that creates it.
                if let Some(group) = self.groups.get_mut(&group)
                    && self.settings.voters.contains(&message.from)
                {
                    let _ = group.raft.step(*message);
                }
            }
            Input::Request(request, client) => self.handle_request(request, client).await?,
            Input::SnapshotSent { group, to, path, status } => {
                self.group_of(group).raft.report_snapshot(to, status);
                let transfer = self.sending.iter().position(|sending| *sending == path);
                self.sending.swap_remove(transfer.expect("each transfer ends once"));
                self.may_have_garbage = true;
            }
            Input::Failed(error) => return Err(error),
        }
        Ok(())
    }

    fn group_of(&mut self, key: u64) -> &mut Group {
        self.groups.range_mut(..=key).next_back().expect("the first group starts at key 0").1
    }

    async fn handle_ready(&mut self) -> io::Result<()> {
        while let Some(id) = self.groups.iter().find_map(|(id, group)| group.raft.has_ready().then_some(*id)) {
            let format = self.format();
            let group = self.group_of(id);
            let old_snapshot = group.snapshot_index();
            let messages = group.handle_ready(format).await?;
            if group.needs_compaction() {
                group.compact(format).await?;
            }
            self.may_have_garbage |= group.snapshot_index() != old_snapshot;
            messages.into_iter().for_each(|message| self.send(id, message));
        }
        while let Some(state) = self.missing_group() {
            self.create_group(&state).await?;
        }
        if std::mem::take(&mut self.may_have_garbage) {
            self.collect_snapshots().await?;
        }
        Ok(())
    }

    /// Returns the initial state of a group that a split created, and that this node does not have yet.
    fn missing_group(&self) -> Option<State> {
        let mut children = self.groups.values().flat_map(|group| &group.state.children);
        children.find(|child| !self.groups.contains_key(&child.group())).cloned()
    }

    fn send(&mut self, group: u64, message: Message) {
        let outbox = &self.outboxes[&message.to];
        if message.msg_type != MessageType::MsgSnapshot {
            let _ = outbox.send(Frame::raft(group, &message));
            return;
        }
        let index = message.get_snapshot().get_metadata().index;
        let path = snapshot::path(group, index);
        self.sending.push(path.clone());
        self.env.emit(Fact::SnapshotRequested { group, index, to: message.to });
        let (env, inbox, outbox) = (self.env.clone(), self.inbox.clone(), outbox.clone());
        self.env.spawn("send-snapshot", async move {
            let _ = inbox.send(transport::send_snapshot(&env, &outbox, group, message, path).await);
        });
    }

    /// Deletes the snapshot files that no log starts from and no transfer needs.
    async fn collect_snapshots(&self) -> io::Result<()> {
        if reenact::failpoints::point!(self.env.points, site::BEFORE_COLLECT).await.is_some() {
            return Ok(());
        }
        let current: Vec<_> = self.groups.iter().map(|(id, it)| snapshot::path(*id, it.snapshot_index())).collect();
        for name in self.env.disk.list("").await? {
            if !name.ends_with(snapshot::SUFFIX) || current.contains(&name) {
                continue;
            }
            if !self.sending.contains(&name) || reenact::failpoints::defect!(self.env.points, defect::EAGER_COLLECTOR) {
                self.env.disk.remove(&name).await?;
                self.env.emit(Fact::SnapshotCollected {});
            }
        }
        Ok(())
    }
}
