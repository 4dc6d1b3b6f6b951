//! A server that keeps each key in a file. Each defect needs one feature of `Cluster` to be found.

use std::{io, time::Duration};

use env::{Bytes, Delivery, Env, Open, Stat, read_exact_at};
use failpoints::{defect, point};
use sim::cluster::Me;

const TIMEOUT: Duration = Duration::from_millis(500);

env::facts! {
    /// The server listens.
    Started "started" { is_restart },
    /// A value is on disk.
    Stored "stored" { bytes },
    /// No process reports this.
    Never "never" {},
}

failpoints::sites! {
    /// The server's failpoints.
    pub mod site in "server" {
        /// Before a write; `return` refuses it.
        BEFORE_STORE: Async = "before-store";
    }
}

failpoints::defects! {
    /// The server's bugs.
    pub mod defect {
        /// A power loss shows it.
        NO_SYNC: "no-sync" from "test" = "the directory is not synced";
        /// The check for progress shows it.
        SILENT: "silent" from "test" = "a restarted server never replies";
        /// A rollback shows it.
        NEW_FORMAT: "new-format" from "test" = "the old release cannot read the new one's files";
        /// An admin operation shows it.
        TIDY_DELETES: "tidy-deletes" from "test" = "tidying up deletes a key";
        /// A disk error shows it.
        IGNORES_ERROR: "ignores-error" from "test" = "a failed write is acknowledged";
        /// A failpoint shows it.
        ACKS_REFUSAL: "acks-refusal" from "test" = "a refused write is acknowledged";
        /// An invariant shows it.
        WRONG_SIZE: "wrong-size" from "test" = "a restarted server reports no bytes";
    }
}

pub async fn serve(env: Env<Fact>, me: Me) -> io::Result<()> {
    env.disk.sync_dir("").await?;
    let is_restart = !env.disk.list("").await?.is_empty();
    let mut listener = env.net.listen(&me.name).await?;
    env.emit(Fact::Started { is_restart: is_restart.into() });
    loop {
        let mut connection = listener.accept().await?;
        let Some(Ok(request)) = env.timeout(TIMEOUT, connection.receiver.recv()).await else { continue };
        let request = String::from_utf8_lossy(&request);
        let mut reply = Bytes::new();
        match request.split_once('=') {
            _ if is_restart && defect!(env.points, defect::SILENT) => continue,
            Some(_) if point!(env.points, site::BEFORE_STORE).await.is_some() => {
                if !defect!(env.points, defect::ACKS_REFUSAL) {
                    continue;
                }
            }
            Some((key, value)) => {
                let prefix = if me.release == "new" && defect!(env.points, defect::NEW_FORMAT) { "v2:" } else { "" };
                match store(&env, key, format!("{prefix}{value}")).await {
                    Err(_) if defect!(env.points, defect::IGNORES_ERROR) => {}
                    stored => stored?,
                }
                let is_wrong = is_restart && defect!(env.points, defect::WRONG_SIZE);
                env.emit(Fact::Stored { bytes: if is_wrong { 0 } else { value.len() as u64 } });
            }
            None if request == "tidy" => {
                let victim = if defect!(env.points, defect::TIDY_DELETES) { "0" } else { "new" };
                let _ = env.disk.remove(victim).await;
            }
            None => {
                reply = load(&env, &request).await?;
                if me.release == "new" && reply.starts_with(b"v2:") {
                    reply = reply.slice(3..);
                }
            }
        }
        let _ = connection.sender.send(reply);
    }
}

async fn store(env: &Env<Fact>, key: &str, value: String) -> io::Result<()> {
    let file = env.disk.open("new", Open::Truncate).await?;
    file.append(value.into()).await?;
    file.sync().await?;
    env.disk.rename("new", key).await?;
    if defect!(env.points, defect::NO_SYNC) { Ok(()) } else { env.disk.sync_dir("").await }
}

async fn load(env: &Env<Fact>, key: &str) -> io::Result<Bytes> {
    let Some(Stat::File(length)) = env.disk.stat(key).await? else { return Ok(Bytes::new()) };
    read_exact_at(&*env.disk.open(key, Open::Read).await?, 0, length as usize).await
}

/// Sends one request, and returns the number in the reply.
pub async fn ask(env: &Env<Fact>, request: String) -> io::Result<Option<u64>> {
    let exchange = async {
        let mut connection = env.net.connect("server", Delivery::Ordered).await?;
        connection.sender.send(request.into())?;
        connection.receiver.recv().await
    };
    let reply = env.timeout(TIMEOUT, exchange).await.ok_or(io::ErrorKind::TimedOut)??;
    Ok(String::from_utf8_lossy(&reply).parse().ok())
}
