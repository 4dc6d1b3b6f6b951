//! A key-value store on rmqtt-raft. Reads go through the log too.

pub mod client;

use std::sync::{Arc, Mutex};
use std::{fs, time::Duration};

use rmqtt_raft::{Config, Mailbox, Raft, Result, Store};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::{net::TcpListener, time::sleep};

const RETRY: Duration = Duration::from_millis(500);

/// The commands that this node has applied, such as `7 set 1 42` and `8 get 1`.
#[derive(Clone, Default)]
struct Commands(Arc<Mutex<Vec<String>>>);

#[async_trait::async_trait]
impl Store for Commands {
    async fn apply(&mut self, command: &[u8]) -> Result<Vec<u8>> {
        let (mut all, command) = (self.0.lock().unwrap(), String::from_utf8_lossy(command));
        all.push(command.to_string());
        tracing::info!(position = all.len(), %command, "applied");
        let Some((_, key)) = command.split_once(" get ") else { return Ok("ok".into()) };
        let write = format!(" set {key} ");
        Ok(all.iter().rev().find_map(|old| old.split_once(&write)).map_or("none", |(_, value)| value).into())
    }

    async fn query(&self, _: &[u8]) -> Result<Vec<u8>> {
        Ok(Vec::new())
    }

    async fn snapshot(&self) -> Result<Vec<u8>> {
        Ok(self.0.lock().unwrap().join("\n").into())
    }

    async fn restore(&mut self, snapshot: &[u8]) -> Result<()> {
        let mut all = self.0.lock().unwrap();
        *all = String::from_utf8_lossy(snapshot).lines().map(str::to_owned).collect();
        tracing::info!(commands = all.len(), "restored");
        Ok(())
    }
}

/// The first node founds the cluster, once. Every other start joins the current leader.
#[tokio::main(worker_threads = 2)]
pub async fn run(id: u64, name: &str, peers: &[String]) -> anyhow::Result<()> {
    let address = format!("{name}:7000");
    let others: Vec<_> = peers.iter().filter(|peer| *peer != name).map(|peer| format!("{peer}:7000")).collect();
    let founder = id == 1 && fs::File::create_new("founded").is_ok();
    fs::File::open(".")?.sync_all()?;
    let listener = TcpListener::bind("0.0.0.0:8000").await?;
    loop {
        let commands = Commands::default();
        let config = Config { snapshot_interval: Duration::from_secs(5), ..Config::default() };
        let raft = Raft::new("0.0.0.0:7000", commands.clone(), slog::Logger::root(slog::Discard, slog::o!()), config)?;
        let mailbox = raft.mailbox();
        let member = async {
            if founder {
                return raft.lead(id, address.clone()).await;
            }
            let Some((leader, at)) = raft.find_leader_info(others.clone()).await? else { return Ok(()) };
            raft.join(id, address.clone(), Some(leader), at).await
        };
        tokio::select! {
            result = member => tracing::warn!(?result, "not a member; trying again"),
            result = serve(&listener, mailbox, commands, name) => return result,
        }
        sleep(RETRY).await;
    }
}

/// Waits until this node takes part in the log, and then answers clients.
async fn serve(listener: &TcpListener, mailbox: Mailbox, commands: Commands, name: &str) -> anyhow::Result<()> {
    for attempt in 0.. {
        let hello = format!("{name} hello {attempt} {:?}", std::time::SystemTime::now());
        let sent = mailbox.send_proposal(hello.clone().into()).await;
        sleep(RETRY).await;
        if sent.is_ok() && commands.0.lock().unwrap().contains(&hello) {
            break;
        }
    }
    tracing::info!("joined");
    loop {
        let ((mut stream, _), mailbox) = (listener.accept().await?, mailbox.clone());
        tokio::spawn(async move {
            let mut line = String::new();
            BufReader::new(&mut stream).read_line(&mut line).await?;
            let command = line.strip_suffix('\n').ok_or(anyhow::anyhow!("the request is incomplete"))?;
            let reply = mailbox.send_proposal(command.into()).await?;
            anyhow::Ok(stream.write_all(&[&reply[..], b"\n"].concat()).await?)
        });
    }
}
