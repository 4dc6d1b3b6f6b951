//! A key-value store on raftify, with a fixed set of members and the log in LMDB. Reads go through the log too.

pub mod client;

use std::{fs, sync::Arc};

use raftify::raft::{Storage, logger::Slogger};
use raftify::{
    AbstractLogEntry, AbstractStateMachine, ConfigBuilder, HeedStorage, InitialRole, Peers, RaftConfig, Result,
};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::{net::TcpListener, sync::watch};

#[derive(Clone, Copy)]
pub struct Options {
    /// Whether a follower passes requests to raftify, which forwards them to the leader.
    pub forward: bool,
    /// The seconds between snapshots.
    pub snapshot_interval: Option<f32>,
}

/// raftify demands this type, but hands the state machine plain bytes.
#[derive(Clone)]
pub struct Unused;

impl AbstractLogEntry for Unused {
    fn encode(&self) -> Result<Vec<u8>> {
        Ok(Vec::new())
    }

    fn decode(_: &[u8]) -> Result<Self> {
        Ok(Self)
    }
}

/// The commands that this node has applied, such as `7 set 1 42` and `8 get 1`.
#[derive(Clone)]
pub struct Commands(watch::Sender<Vec<String>>);

#[raftify::async_trait]
impl AbstractStateMachine for Commands {
    async fn apply(&mut self, command: Vec<u8>) -> Result<Vec<u8>> {
        let command = String::from_utf8_lossy(&command);
        tracing::info!(position = self.0.borrow().len() + 1, %command, "applied");
        self.0.send_modify(|all| all.push(command.into()));
        Ok(Vec::new())
    }

    async fn snapshot(&self) -> Result<Vec<u8>> {
        self.encode()
    }

    async fn restore(&mut self, snapshot: Vec<u8>) -> Result<()> {
        self.0.send_replace(Self::decode(&snapshot)?.0.borrow().clone());
        tracing::info!(commands = self.0.borrow().len(), "restored");
        Ok(())
    }

    fn encode(&self) -> Result<Vec<u8>> {
        Ok(self.0.borrow().join("\n").into())
    }

    fn decode(bytes: &[u8]) -> Result<Self> {
        Ok(Self(watch::Sender::new(String::from_utf8_lossy(bytes).lines().map(str::to_owned).collect())))
    }
}

#[tokio::main(worker_threads = 2)]
pub async fn run(id: u64, names: &[String], options: Options) -> anyhow::Result<()> {
    let mut peers = Peers::with_empty();
    for (id, name) in (1..).zip(names) {
        peers.add_peer(id, (name.as_str(), 7000), Some(InitialRole::Voter));
    }
    let config = |applied| {
        let raft = RaftConfig { id, applied, election_tick: 10, heartbeat_tick: 3, ..RaftConfig::default() };
        let builder = ConfigBuilder::new().raft_config(raft).initial_peers(peers.clone());
        options.snapshot_interval.into_iter().fold(builder, ConfigBuilder::snapshot_interval).build()
    };
    let logger = Arc::new(Slogger { slog: slog::Logger::root(slog::Discard, slog::o!()) });
    let storage = HeedStorage::create(".", &config(0), logger.clone())?;
    fs::File::open(".")?.sync_all()?;

    // raftify does not load its own snapshot at a start.
    let snapshot = storage.snapshot(0, 0)?;
    let (commands, config) = (Commands::decode(&snapshot.data)?, config(snapshot.get_metadata().index));
    let raft = raftify::Raft::<Unused, _, _>::bootstrap(id, "0.0.0.0:7000", storage, commands.clone(), config, logger)?;

    let (listener, node) = (TcpListener::bind("0.0.0.0:8000").await?, raft.raft_node.clone());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let (node, mut applied) = (node.clone(), commands.0.subscribe());
            tokio::spawn(async move {
                let mut line = String::new();
                BufReader::new(&mut stream).read_line(&mut line).await?;
                let command = line.strip_suffix('\n').ok_or(anyhow::anyhow!("the request is incomplete"))?;
                if !options.forward && !node.is_leader().await? {
                    return Ok(stream.write_all(b"elsewhere\n").await?);
                }
                node.propose(command.into()).await?;
                let mut reply = "ok\n".to_owned();
                if let Some((_, key)) = command.split_once(" get ") {
                    let all = applied.wait_for(|all| all.iter().rev().any(|old| old == command)).await?;
                    let write = format!(" set {key} ");
                    let last = all.iter().rev().find_map(|old| old.split_once(&write));
                    reply = format!("{}\n", last.map_or("none", |(_, value)| value));
                }
                anyhow::Ok(stream.write_all(reply.as_bytes()).await?)
            });
        }
    });
    raft.run().await.map_err(|error| anyhow::anyhow!("raftify stopped: {error:?}"))
}
