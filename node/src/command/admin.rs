//! `reenact-node admin`: commands for operators. They identify a region by one of its keys.

use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use node::{
    client::Client,
    region::{Region, StoreId},
    wire::command::{ChangeKind, PeerChange},
};

use super::client::{Cluster, env};

/// The pause between two questions about a recovery or a transfer.
const PAUSE: Duration = Duration::from_millis(200);

/// How often a transfer is requested.
const TRANSFER_ATTEMPTS: u32 = 25;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    cluster: Cluster,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Let a region begin at a key
    Split { key: String },
    /// Merge the region of a key into its neighbour, if it has one
    Merge { key: String },
    /// Let a store lead the region of a key, or all regions. A store is its id, its address or its host
    Transfer { store: String, key: Option<String> },
    /// Give the region of a key a voter on a store
    AddPeer { store: String, key: String },
    /// Take the peer of a key's region from a store
    RemovePeer { store: String, key: String },
    /// Compact the raft log of a key's region. Peers that lag then need a snapshot
    CompactLog { key: String },
    /// Move all peers away from a store, which then becomes a tombstone
    RemoveStore { store: String },
    /// Give up stores for good, and recover the regions that have lost their majority. This can lose writes
    UnsafeRecover {
        #[arg(required = true)]
        stores: Vec<String>,
        /// The time after which the recovery fails
        #[arg(long, default_value_t = 300)]
        seconds: u64,
    },
}

/// Carries out a command. If the cluster is already as it asks, it does nothing, so an operator can repeat it.
pub async fn run(args: Args) -> anyhow::Result<()> {
    let client = &args.cluster.client()?;
    let region = async |key: &Bytes| anyhow::Ok(client.pd().region(key.clone()).await?.region);
    match args.command {
        Command::Split { key } if region(&key.clone().into()).await?.start == key => {}
        Command::Split { key } => drop(client.split(vec![key.into()]).await?),
        Command::Merge { key } => {
            let key = key.into();
            let Region { start, end, .. } = region(&key).await?;
            if !(start.is_empty() && end.is_empty()) {
                client.merge(&key, None).await?;
            }
        }
        Command::Transfer { store, key } => transfer(client, id(client, &store).await?, key).await?,
        Command::AddPeer { store, key } => {
            let (store, key) = (id(client, &store).await?, key.into());
            if region(&key).await?.peer_on(store).is_none() {
                client.add_peer(&key, store, false).await?;
            }
        }
        Command::RemovePeer { store, key } => {
            let (store, key) = (id(client, &store).await?, key.into());
            if let Some(peer) = region(&key).await?.peer_on(store) {
                client.change_peers(&key, vec![PeerChange { kind: ChangeKind::Remove as i32, peer: *peer }]).await?;
            }
        }
        Command::CompactLog { key } => drop(client.compact_log(&key.into()).await?),
        Command::RemoveStore { store } => client.pd().remove_store(id(client, &store).await?, false).await?,
        Command::UnsafeRecover { stores, seconds } => recover(client, &stores, Duration::from_secs(seconds)).await?,
    }
    Ok(())
}

/// The id of a store. Of several stores that had an address, the last one counts.
async fn id(client: &Client, name: &str) -> anyhow::Result<StoreId> {
    let has_host = |address: &str| address.rsplit_once(':').is_some_and(|(host, _)| host == name);
    let stores = client.pd().all_stores().await?;
    let found =
        stores.iter().rfind(|store| store.id.to_string() == name || store.address == name || has_host(&store.address));
    found.map(|store| store.id).with_context(|| format!("the cluster has no store `{name}`; `status` lists its stores"))
}

async fn transfer(client: &Client, store: StoreId, key: Option<String>) -> anyhow::Result<()> {
    let is_single = key.is_some();
    let mut next = Some(key.map(Bytes::from).unwrap_or_default());
    while let Some(key) = next {
        next = Some(lead(client, store, key).await?.end).filter(|end| !end.is_empty() && !is_single);
    }
    Ok(())
}

/// Returns when the store leads the region of a key. A leader accepts a transfer at once, and may then give it up.
async fn lead(client: &Client, store: StoreId, key: Bytes) -> anyhow::Result<Region> {
    let env = env()?;
    for attempt in 0..TRANSFER_ATTEMPTS {
        let located = client.pd().region(key.clone()).await?;
        if located.leader.is_some_and(|leader| leader.store == store) {
            return Ok(located.region);
        }
        // The store may lead already, before the placement driver knows it.
        if let (Err(error), 0) = (client.transfer_to_store(&key, store).await, attempt) {
            return Err(error.into());
        }
        env.sleep(PAUSE).await;
    }
    bail!("store {store} has not become the leader; it may be down, or lag behind")
}

async fn recover(client: &Client, names: &[String], limit: Duration) -> anyhow::Result<()> {
    let mut stores = Vec::new();
    for name in names {
        stores.push(id(client, name).await?);
    }
    client.pd().remove_failed_stores(stores, limit).await?;
    let env = env()?;
    loop {
        env.sleep(PAUSE).await;
        let progress = client.pd().recovery().await?;
        match &progress.stage[..] {
            "finished" => return Ok(()),
            "failed" => bail!("the recovery has failed: {}; repeat the command", progress.cause),
            "idle" => bail!("the placement driver has restarted, and forgotten the recovery; repeat the command"),
            _ => {}
        }
    }
}
