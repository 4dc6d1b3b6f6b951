//! A store: the peers of many regions on one storage engine and one raft log.
//!
//! A store is a set of tasks, each with its own mailbox: the raft loop, the log writer, apply, the
//! reader, the region worker, heartbeats, timers, snapshot collection, and one connection task per
//! peer store. The races of a store happen between these tasks.
//!
//! This file opens the files on disk, starts the tasks, serves requests and stops everything.
//! `recovery` describes what a store reads at start, and how it repairs a crash between two writes.

mod admission;
pub mod apply;
pub mod disk_watch;
pub mod fact;
mod handle;
mod handler;
mod heartbeats;
pub mod log_writer;
pub mod msg;
pub mod options;
pub mod peer;
mod peer_wire;
pub mod poll_context;
mod queues;
pub mod raft_client;
mod raft_log_drain;
pub mod raft_loop;
mod recovery;
pub mod region_worker;
pub mod resolver;
pub mod service;
pub mod site;
pub mod snapshot;
pub mod state;
mod timers;
pub mod unsafe_recovery;

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use failpoints::{defect, mark, point};
use parking_lot::Mutex;
use tokio::sync::mpsc;

pub use handle::StoreHandle;
pub use options::Options;
pub use queues::QueueLimits;

use self::{
    apply::{SafePoints, Shared, StoreMeta},
    disk_watch::DiskWatch,
    fact::lifecycle::Fact,
    handler::Handler,
    msg::{Mailbox, StoreMsg},
    poll_context::PollContext,
    raft_client::RaftClient,
    raft_loop::{PeerStates, RaftLoop, Services},
    region_worker::RegionWorker,
    resolver::Resolver,
    state::{StoreIdent, decode_ident, encode},
};
use crate::{
    cache::{Cache, RequestLoad},
    defects,
    engine::{self, Engine, Family, WriteBatch},
    env::{BoxFuture, Env},
    fact::Text,
    key, pd,
    raftlog::{self, Layout, RaftLog},
    region::{Epoch, Peer, Region, StoreId},
    release::Release,
    rpc,
    wire::placement::{self, Reason},
};

/// The pause before a store repeats a request that the placement driver did not answer.
const PD_PAUSE: Duration = Duration::from_millis(500);

/// An election timeout that never expires. While stores are being restored from volume snapshots,
/// the operator decides which peers campaign.
const TICKS_WHILE_RESTORING: usize = 1 << 20;

/// Why a store did not start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The settings are unsafe or contradict each other.
    #[error("store: {0}")]
    Options(String),
    #[error("store: {0}")]
    Engine(#[from] crate::engine::Error),
    #[error("store: {0}")]
    RaftLog(#[from] crate::raftlog::Error),
    #[error("store: {0}")]
    Snapshot(#[from] snapshot::Error),
    /// The engine holds data that is not a valid store state.
    #[error("store: {0}")]
    State(String),
    /// The placement driver refuses this store.
    #[error("store: {0}")]
    Placement(pd::Error),
    #[error("store: cannot listen at {0}: {1}")]
    Listen(String, io::Error),
}

impl Error {
    /// Whether the store was removed from its cluster. The process then ends cleanly, and so does
    /// every later start.
    pub fn is_retired(&self) -> bool {
        matches!(self, Error::Placement(error) if error.reason() == Some(Reason::StoreTombstone))
    }

    /// Whether the placement driver refuses the store's release.
    pub fn is_release_refused(&self) -> bool {
        matches!(self, Error::Placement(error) if error.reason() == Some(Reason::ReleaseRefused))
    }

    /// The fact to emit if this release cannot read one of the store's files.
    fn refused_format(&self) -> Option<Fact> {
        let (path, format, version, release) = match self {
            Error::Engine(engine::Error::Refused { path, format, version, release }) => {
                (path, *format, *version, *release)
            }
            Error::RaftLog(raftlog::Error::Refused { path, layout, release }) => (path, "raft-log", *layout, *release),
            _ => return None,
        };
        Some(Fact::FormatRefused { path: path.clone().into(), format: format.into(), version, release: release.into() })
    }
}

/// A running store. Dropping it leaves its tasks running; [`Store::stop`] ends them.
pub struct Store {
    env: Env,
    id: StoreId,
    engine: Engine,
    raftlog: RaftLog,
    handle: StoreHandle,
    server: Option<rpc::Server>,
    ended: tokio::sync::oneshot::Receiver<()>,
    log_written: tokio::sync::oneshot::Receiver<()>,
}

/// Reports a fatal error and ends the process.
pub fn fail(env: &Env, store: StoreId, cause: &str) {
    env.emit(Fact::Failed { store, cause: Text::from(cause.to_owned()) });
    env.spawn.exit(cause);
}

impl Store {
    /// Opens the store, or creates it on an empty disk, then starts its tasks and serves requests.
    ///
    /// Waits until the placement driver answers. After an error the process has to end.
    pub fn start(env: Env, options: Options) -> BoxFuture<'static, Result<Store, Error>> {
        Store::start_with_limits(env, options, QueueLimits::default())
    }

    /// Like [`Store::start`], with other limits for the store's queues.
    pub fn start_with_limits(
        env: Env,
        options: Options,
        limits: QueueLimits,
    ) -> BoxFuture<'static, Result<Store, Error>> {
        Box::pin(Store::start_and_report(env, options, limits))
    }

    async fn start_and_report(env: Env, options: Options, limits: QueueLimits) -> Result<Store, Error> {
        let release = Text::from(options.release.clone());
        let (pd, address) = (options.pd.clone(), options.address.clone());
        let mut result = Store::open(env.clone(), options, limits).await;
        // A release that must not read the files cannot register with the store's id, and so learn of its removal.
        if result.as_ref().is_err_and(|error| error.refused_format().is_some() || error.is_release_refused()) {
            let pd = pd::Client::at(&env, &pd, pd::ClientOptions::default());
            result = check_membership(&env, &pd, &address).await.and(result);
        }
        result.inspect_err(|error| report(&env, release, error))
    }

    async fn open(env: Env, mut options: Options, limits: QueueLimits) -> Result<Store, Error> {
        options.check().map_err(Error::Options)?;
        let release = Release::parse(&options.release).map_err(|error| Error::Options(error.to_string()))?;
        let (wanted, safe) = (options.raft_store_max_leader_lease, options.safe_lease());
        // The defect uses the configured lease as it is.
        if wanted > safe && !defect!(env.points, defects::TIKV_9728) {
            options.raft_store_max_leader_lease = safe;
        }
        if options.restoring {
            options.raft_election_timeout_ticks = TICKS_WHILE_RESTORING;
        }
        let options = Arc::new(options);
        let pd = pd::Client::at(&env, &options.pd, pd::ClientOptions::default());
        check_admission(&env, &pd, &options).await?;
        // Check the log's format before changing anything, so that the release that wrote it can
        // still run.
        raftlog::check_layout(&env, "", release).await?;
        let engine_options = engine::Options { release, ..options.engine.clone() };
        let engine = Engine::open(env.clone(), "engine", engine_options).await?;
        let manager = snapshot::Manager::open(env.clone(), options.snapshot.clone()).await?;
        raftlog::import(&env, "", release, &options.raftlog).await?;
        let raftlog_options = raftlog::Options { layout: Layout::of(release), ..options.raftlog.clone() };
        let recovered = recovery::recover(&env, &engine, raftlog_options).await?;
        let ident = identify(&env, &engine, &pd, options.id).await?;
        let store = ident.store;
        env.emit(Fact::Identified { store });
        // An engine failure has to end the process at once. The next caller of the engine may come
        // much later, or may ignore the error.
        let (failed_env, failing) = (env.clone(), engine.clone());
        env.spawn("engine-failed", async move {
            let error = failing.wait_for_failure().await;
            fail(&failed_env, store, &error.to_string());
        });
        if wanted > safe {
            let ns = |lease: Duration| lease.as_nanos() as u64;
            env.emit(Fact::LeaseTooLong { store, wanted_ns: ns(wanted), safe_ns: ns(safe) });
        }
        if options.restoring {
            env.emit(Fact::Restoring { store });
        }
        let first_region = bootstrap(&env, &engine, &pd, &options, ident).await?;

        let (mailbox, messages) = Mailbox::new();
        let timing = resolver::Timing {
            lifetime: options.store_address_lifetime,
            backoff: options.raft_client_backoff,
            backoff_max: options.raft_client_max_backoff,
        };
        let resolver = Resolver::new(pd.clone(), timing);
        let client = RaftClient::new(options.clone(), resolver.clone(), mailbox.clone());
        let store_meta = Arc::new(Mutex::new(StoreMeta { removed: recovered.removed.clone(), ..StoreMeta::default() }));
        let safe_points = Arc::new(SafePoints::default());
        let points = safe_points.clone();
        let safe_point: crate::engine::SafePoint = Arc::new(move |user_key| points.of(user_key));
        engine.set_safe_point(safe_point.clone());
        let cache = options.cache.enabled.then(|| {
            let mailbox = mailbox.clone();
            let ask: RequestLoad = Arc::new(move |region, cause| mailbox.send(StoreMsg::LoadIntoCache(region, cause)));
            Cache::start(&env, options.cache.clone(), engine.clone(), safe_point, ask)
        });

        let (log, log_tasks) = mpsc::unbounded_channel();
        let (to_apply, apply_tasks) = mpsc::unbounded_channel();
        let (reader, reads) = mpsc::unbounded_channel();
        let raftlog = recovered.raftlog.clone();
        let worker = RegionWorker::start(&env, manager.clone(), engine.clone(), cache.clone());
        let peer_states = Arc::new(PeerStates::default());
        let reports = unsafe_recovery::Reports::default();
        let disk_watch = DiskWatch::default();
        let log_writer = log_writer::run(
            (env.clone(), store),
            engine.clone(),
            raftlog.clone(),
            client.clone(),
            (mailbox.clone(), disk_watch.clone()),
            log_tasks,
        );
        let (all_written, log_written) = tokio::sync::oneshot::channel();
        env.spawn("log-writer", async move {
            log_writer.await;
            // The receiver may be gone.
            let _ = all_written.send(());
        });
        let shared = Shared {
            env: env.clone(),
            options: options.clone(),
            store,
            engine: engine.clone(),
            mailbox: mailbox.clone(),
            store_meta: store_meta.clone(),
            safe_points: safe_points.clone(),
            cache: cache.clone(),
            disk_watch: disk_watch.clone(),
        };
        env.spawn("apply", apply::run(shared, apply_tasks));
        env.spawn("reader", service::reader(env.clone(), engine.clone(), reads));
        let ctx = PollContext {
            env: env.clone(),
            options: options.clone(),
            store,
            mailbox: mailbox.clone(),
            logger: slog::Logger::root(raft_log_drain::RaftLogDrain, slog::o!()),
            instances: std::cell::Cell::new(0),
            now: env.now(),
            disk_hangs: false,
            log: log_writer::LogTask::default(),
            apply: Vec::new(),
            out: Vec::new(),
            reads: Vec::new(),
            peer_requests: Vec::new(),
            cache,
        };
        let services = Services {
            engine: engine.clone(),
            raftlog: raftlog.clone(),
            log,
            apply: to_apply,
            reader,
            client,
            worker: worker.clone(),
            snapshots: manager.clone(),
            resolver,
            pd: pd.clone(),
            store_meta,
            safe_points,
            peer_states: peer_states.clone(),
            reports: reports.clone(),
            disk_watch: disk_watch.clone(),
        };
        let mut raft_loop = RaftLoop::new(services, ctx).with_limits(limits);
        let peers = recovered.peers.len() as u64 + u64::from(first_region.is_some());
        for peer in recovered.peers {
            raft_loop.recover(peer);
        }
        if let Some((region, me)) = first_region {
            raft_loop.create_region(region, me);
        }
        raft_loop.set_tombstones(recovered.tombstones);
        for task in recovered.leftovers {
            worker.ask(region_worker::Task::Destroy(task));
        }
        if options.hash_on_restart {
            raft_loop.hash_random_region();
        }

        let handler = Handler {
            env: env.clone(),
            store,
            wire: release.wire,
            mailbox: mailbox.clone(),
            manager: manager.clone(),
            limits,
            requests: Default::default(),
        };
        let server = rpc::serve(&env, &options.address, Arc::new(handler))
            .await
            .map_err(|error| Error::Listen(options.address.clone(), error))?;
        point!(env.points, site::BEFORE_REGISTER).await;
        register(&env, &pd, &options, store).await?;
        env.emit(Fact::Started { store, release: Text::from(options.release.clone()), peers });
        let (over, ended) = tokio::sync::oneshot::channel();
        env.spawn("raft-loop", async move {
            raft_loop.run(messages).await;
            // The receiver may be gone.
            let _ = over.send(());
        });
        env.spawn("snapshot-collect", snapshot::collect::run(manager.clone(), peer_states.clone()));
        timers::spawn(&env, &options, &mailbox, &raftlog, store);
        let (engine_of_handle, retired) = (engine.clone(), Arc::default());
        let handle = StoreHandle { engine: engine_of_handle, manager, peer_states, mailbox, disk_watch, retired };
        heartbeats::spawn(&env, &options, &pd, &handle, &reports, store);
        Ok(Store { env, id: store, engine, raftlog, handle, server: Some(server), ended, log_written })
    }

    /// Asks the placement driver whether a store may run as the release in `options`. Callers ask
    /// before they change the store's directory.
    pub fn check_release<'a>(env: &'a Env, options: &'a Options) -> BoxFuture<'a, Result<(), Error>> {
        let pd = pd::Client::at(env, &options.pd, pd::ClientOptions::default());
        Box::pin(async move {
            let checked = check_admission(env, &pd, options).await;
            checked.inspect_err(|error| report(env, Text::from(options.release.clone()), error))
        })
    }

    /// Moves the raft log of a stopped store back to its old directory, where an older release
    /// finds it.
    ///
    /// `options` are those of the release that the store last ran as. The call can be repeated,
    /// even after a crash.
    pub fn export_raft_log<'a>(env: &'a Env, options: &'a Options) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let release = Release::parse(&options.release).map_err(|error| Error::Options(error.to_string()))?;
            Ok(raftlog::export(env, "", release, &options.raftlog).await?)
        })
    }

    pub fn id(&self) -> StoreId {
        self.id
    }

    /// Runs until [`StoreHandle::stop`] is called, then shuts down cleanly.
    pub async fn run(mut self) {
        // An error means that the loop was dropped with its process.
        let _ = (&mut self.ended).await;
        self.close().await;
    }

    /// A handle by which operators and tests control this store.
    pub fn handle(&self) -> StoreHandle {
        self.handle.clone()
    }

    /// Stops the store. Everything that it has written is durable afterwards.
    pub async fn stop(mut self) {
        self.handle.stop();
        let _ = (&mut self.ended).await;
        self.close().await;
    }

    fn close(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(self.sync_and_stop())
    }

    async fn sync_and_stop(&mut self) {
        self.server = None;
        // The raft loop has ended, so the log writer ends after its last write.
        let _ = (&mut self.log_written).await;
        let synced = self.raftlog.sync().await.map_err(|error| error.to_string());
        let stopped = self.engine.stop().await.map_err(|error| error.to_string());
        match synced.and(stopped) {
            Ok(()) => self.env.emit(Fact::Stopped { store: self.id }),
            Err(cause) => fail(&self.env, self.id, &cause),
        }
    }
}

/// Emits the facts about an error that ends a store before it has started.
fn report(env: &Env, release: Text, error: &Error) {
    if let Some(refused) = error.refused_format() {
        env.emit(refused);
    }
    let cause = Text::from(error.to_string());
    if error.is_release_refused() {
        env.emit(Fact::ReleaseRefused { release, cause: cause.clone() });
    }
    if !error.is_retired() {
        env.emit(Fact::Failed { store: 0, cause });
    }
}

/// Asks the placement driver whether this store may run as this release. The store asks before it
/// touches its directory.
async fn check_admission(env: &Env, pd: &pd::Client, options: &Options) -> Result<(), Error> {
    loop {
        match pd.check_release(&options.address, &options.release).await {
            Ok(()) => return Ok(()),
            Err(error) => match error.reason() {
                Some(Reason::NotBootstrapped) => return Ok(()),
                None => {
                    let cause = Text::from(error.to_string());
                    env.emit(Fact::PlacementUnreachable { cause });
                    env.sleep(PD_PAUSE).await;
                }
                Some(_) => return Err(Error::Placement(error)),
            },
        }
    }
}

/// Fails as a retired store does, if the store has data although the cluster has removed the store at its address.
async fn check_membership(env: &Env, pd: &pd::Client, address: &str) -> Result<(), Error> {
    if !matches!(env.disk.stat("engine").await, Ok(Some(_))) {
        return Ok(());
    }
    let list = retry(env, || pd.store_list()).await?;
    let mut records = list.stores.iter().filter(|store| store.address == address).peekable();
    // A new store has data before it has a record. A deleted record leaves no address, so both then look alike.
    let is_new = records.peek().is_none() && !list.has_deleted;
    mark!(env.points, site::NEW_STORE_MEETS_A_REFUSAL, is_new);
    if is_new || records.any(|store| store.state != placement::StoreState::Tombstone as i32) {
        return Ok(());
    }
    mark!(env.points, site::REMOVED_STORE_CANNOT_READ_ITS_FILES);
    let detail = format!("no store at {address} belongs to the cluster, and this release must not read its files");
    Err(Error::Placement(pd::Error::Refused(detail, Reason::StoreTombstone)))
}

/// Reads the store's identity. A new store gets its id from the placement driver.
async fn identify(env: &Env, engine: &Engine, pd: &pd::Client, id: Option<StoreId>) -> Result<StoreIdent, Error> {
    if let Some(stored) = engine.get(Family::Raft, &key::store_ident()).await? {
        return decode_ident(&stored)
            .map_err(|error| Error::State(format!("cannot decode the store's identity: {error}")));
    }
    let store = retry(env, || pd.alloc_store_id(id)).await?;
    let ident = StoreIdent { store, joined: false, first_region: 0 };
    put_ident(engine, ident).await?;
    Ok(ident)
}

async fn put_ident(engine: &Engine, ident: StoreIdent) -> Result<(), Error> {
    let mut batch = WriteBatch::new();
    batch.put(Family::Raft, key::store_ident(), encode(&ident));
    Ok(engine.write(batch, true).await?)
}

/// Creates the cluster if there is none yet. The store persists the first region's id before it
/// tells the placement driver, so a crash in between creates the same region again.
async fn bootstrap(
    env: &Env,
    engine: &Engine,
    pd: &pd::Client,
    options: &Options,
    mut ident: StoreIdent,
) -> Result<Option<(Region, Peer)>, Error> {
    if ident.joined {
        return Ok(None);
    }
    // A TiFlash store holds only learners, so it cannot create the first region.
    if ident.first_region == 0 && !options.is_columnar() && !retry(env, || pd.is_bootstrapped()).await? {
        ident.first_region = retry(env, || pd.alloc_ids(2)).await?;
        put_ident(engine, ident).await?;
    }
    let mut founded = None;
    if ident.first_region != 0 {
        let me = Peer { id: ident.first_region + 1, store: ident.store, role: 0 };
        let region = Region {
            id: ident.first_region,
            start: Bytes::new(),
            end: Bytes::new(),
            epoch: Epoch { conf_ver: 1, version: 1 },
            peers: vec![me],
        };
        let store = record(options, ident.store);
        match retry(env, || pd.bootstrap(store.clone(), region.clone())).await {
            Ok(()) => founded = Some((region, me)),
            Err(Error::Placement(error)) if error.reason() == Some(Reason::AlreadyBootstrapped) => {}
            Err(error) => return Err(error),
        }
    }
    let mut batch = WriteBatch::new();
    if let Some((region, me)) = &founded {
        let stage = state::Stage::Normal;
        let state = state::RegionState { region: region.clone(), peer: *me, stage: stage as i32, ..Default::default() };
        batch.put(Family::Raft, key::region_state(region.id), encode(&state));
        batch.put(Family::Raft, key::apply_state(region.id), encode(&state::ApplyState::initial()));
        let (region, state) = (Arc::new(region.clone()), stage.name().into());
        env.emit(fact::region::Fact::StateWritten { region, peer: me.id, state, index: 0, term: 0 });
    }
    ident.joined = true;
    batch.put(Family::Raft, key::store_ident(), encode(&ident));
    engine.write(batch, true).await?;
    Ok(founded)
}

fn record(options: &Options, id: StoreId) -> placement::Store {
    let label = |(key, value): &(String, String)| placement::Label { key: key.clone(), value: value.clone() };
    placement::Store {
        id,
        address: options.address.clone(),
        state: placement::StoreState::Up as i32,
        release: options.release.clone(),
        labels: options.labels.iter().map(label).collect(),
        ..placement::Store::default()
    }
}

async fn register(env: &Env, pd: &pd::Client, options: &Options, store: StoreId) -> Result<(), Error> {
    let record = record(options, store);
    let registered = retry(env, || pd.put_store(record.clone())).await;
    if registered.as_ref().is_err_and(Error::is_retired) {
        env.emit(Fact::Retired { store });
    }
    registered
}

/// Repeats a request until the placement driver accepts or refuses it. `NotBootstrapped` counts as
/// "not yet".
async fn retry<T, F: Future<Output = Result<T, pd::Error>>>(env: &Env, ask: impl Fn() -> F) -> Result<T, Error> {
    loop {
        match ask().await {
            Ok(answer) => return Ok(answer),
            Err(error) if matches!(error.reason(), None | Some(Reason::NotBootstrapped)) => {
                let cause = Text::from(error.to_string());
                env.emit(Fact::PlacementUnreachable { cause });
                env.sleep(PD_PAUSE).await;
            }
            Err(error) => return Err(Error::Placement(error)),
        }
    }
}

#[cfg(test)]
mod tests;
