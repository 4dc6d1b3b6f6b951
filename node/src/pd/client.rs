//! The client of the placement driver, for stores and applications.
//!
//! All requests can be repeated. The client therefore retries after connection failures until a
//! deadline. It never retries a refusal, because that is an answer. It opens at most one new
//! connection per interval, so that many callers do not flood a placement driver that is down.
//!
//! Callers that want a timestamp while a request is in flight share the next request. A timestamp
//! is therefore always allocated after its caller asked for it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use prost::Message;
use tokio::sync::{Mutex, mpsc, oneshot};

use crate::{
    env::{BoxFuture, Env, Instant},
    fact::Text,
    region::{Region, RegionId, StoreId},
    rpc::{self, CallError, Caller},
    store::fact::lifecycle::Fact,
    wire::{
        placement::{
            Answer, Ask, AskSplit, Bootstrap, ChildIds, Count, Id, Key, Located, MergeRegions, Next, Nothing, Progress,
            Reason, Refusal, RegionHeartbeat, Regions, RemoveStore, Request, Response, Rule, SafePoint, Store,
            StoreHeartbeat, TiflashReplica, Version, Versions,
        },
        recovery::{self, Heard, RemoveFailedStores},
    },
};

/// The limit of callers that share one request for timestamps.
const TIMESTAMPS_PER_REQUEST_MAX: usize = 1024;

/// Timeouts and pauses of a client.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// The timeout of one attempt.
    pub attempt: Duration,
    /// The timeout of all attempts together.
    pub deadline: Duration,
    /// The pause after a failed attempt.
    pub pause: Duration,
    /// The minimum time between two connection attempts.
    pub reconnect_min: Duration,
}

impl Default for ClientOptions {
    fn default() -> ClientOptions {
        ClientOptions {
            attempt: Duration::from_secs(2),
            deadline: Duration::from_secs(5),
            pause: Duration::from_millis(100),
            reconnect_min: Duration::from_millis(500),
        }
    }
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// PD answered and refused the request.
    #[error("the placement driver refused the request: {0}")]
    Refused(String, Reason),
    /// PD did not answer before the deadline.
    #[error("the placement driver at {address} does not answer: {cause}")]
    Unreachable {
        address: Arc<str>,
        /// The failure of the last attempt.
        cause: String,
    },
    /// PD sent an answer that does not match the request.
    #[error("the placement driver sent an invalid answer to {0}")]
    InvalidAnswer(&'static str),
}

impl Error {
    /// Returns the reason if PD refused the request.
    pub fn reason(&self) -> Option<Reason> {
        match self {
            Error::Refused(_, reason) => Some(*reason),
            _ => None,
        }
    }
}

/// A client of the placement driver. Clones are cheap and share one connection.
#[derive(Clone)]
pub struct Client {
    link: Arc<Link>,
    timestamps: mpsc::UnboundedSender<oneshot::Sender<Result<u64, Error>>>,
}

struct Link {
    env: Env,
    addresses: Vec<Arc<str>>,
    options: ClientOptions,
    connection: Mutex<Connection>,
    /// Whether a caller is waiting for a timestamp of its own request.
    has_direct_request: AtomicBool,
}

/// Marks a direct request for a timestamp. Clears the flag on drop.
struct DirectRequest<'a>(&'a AtomicBool);

impl<'a> DirectRequest<'a> {
    fn begin(flag: &'a AtomicBool) -> Option<DirectRequest<'a>> {
        (!flag.swap(true, Ordering::Relaxed)).then(|| DirectRequest(flag))
    }
}

impl Drop for DirectRequest<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

#[derive(Default)]
struct Connection {
    caller: Option<Caller>,
    last_attempt: Option<Instant>,
    /// The number of failures so far. It selects the next address.
    failures: usize,
    /// Why there is no connection.
    cause: String,
}

macro_rules! answer {
    ($self:ident, $ask:expr, $name:literal, $pattern:pat => $value:expr) => {
        match $self.link.ask($ask).await? {
            $pattern => Ok($value),
            _ => Err(Error::InvalidAnswer($name)),
        }
    };
}

impl Client {
    /// Creates a client of the placement driver at `address`. It connects on the first request.
    pub fn new(env: &Env, address: &str, options: ClientOptions) -> Client {
        Client::at(env, &[address], options)
    }

    /// Creates a client with several possible addresses. It tries the next address after each
    /// failure.
    pub fn at<S: AsRef<str>>(env: &Env, addresses: &[S], options: ClientOptions) -> Client {
        let addresses = addresses.iter().map(|address| address.as_ref().into()).collect();
        let link = Arc::new(Link {
            env: env.clone(),
            addresses,
            options,
            connection: Mutex::default(),
            has_direct_request: AtomicBool::new(false),
        });
        let (timestamps, waiting) = mpsc::unbounded_channel();
        env.spawn("timestamps", allocate_timestamps(Arc::clone(&link), waiting));
        Client { link, timestamps }
    }

    pub async fn is_bootstrapped(&self) -> Result<bool, Error> {
        answer!(self, Ask::IsBootstrapped(Nothing {}), "is-bootstrapped", Answer::Truth(truth) => truth.yes)
    }

    /// Bootstraps the cluster. Fails with [`Reason::AlreadyBootstrapped`] if another store did it
    /// first.
    pub async fn bootstrap(&self, store: Store, region: Region) -> Result<(), Error> {
        answer!(self, Ask::Bootstrap(Bootstrap { store, region }), "bootstrap", Answer::Done(_) => ())
    }

    /// Allocates an id.
    pub async fn alloc_id(&self) -> Result<u64, Error> {
        self.alloc_ids(1).await
    }

    /// Allocates the id of a new store. A store that wants a certain id gets it if no other store
    /// has ever used it. The id must not be greater than PD's option `store_ids_max`.
    pub async fn alloc_store_id(&self, wanted: Option<StoreId>) -> Result<StoreId, Error> {
        let Some(id) = wanted else { return self.alloc_id().await };
        match self.get_store(id).await {
            // The store has lost its disk. With the old id, its peers could vote twice in a term.
            Ok(_) => self.alloc_id().await,
            Err(error) if matches!(error.reason(), Some(Reason::StoreNotFound | Reason::NotBootstrapped)) => Ok(id),
            Err(error) => Err(error),
        }
    }

    /// Allocates `count` consecutive ids and returns the first.
    pub async fn alloc_ids(&self, count: u64) -> Result<u64, Error> {
        answer!(self, Ask::AllocIds(Count { count }), "alloc-ids", Answer::Range(range) => range.first)
    }

    /// Returns a timestamp above all that PD allocated before this call. A single caller sends its
    /// own request. Callers that arrive meanwhile share the next one.
    pub async fn timestamp(&self) -> Result<u64, Error> {
        if let Some(_alone) = DirectRequest::begin(&self.link.has_direct_request) {
            return self.link.timestamps(1).await;
        }
        let (reply, answer) = oneshot::channel();
        let stopping = || Error::Unreachable { address: self.link.address(0), cause: "the process is stopping".into() };
        self.timestamps.send(reply).map_err(|_| stopping())?;
        answer.await.unwrap_or_else(|_| Err(stopping()))
    }

    /// Checks whether the store at an address may run a release.
    pub async fn check_release(&self, address: &str, release: &str) -> Result<(), Error> {
        let record = Store { address: address.to_owned(), release: release.to_owned(), ..Store::default() };
        answer!(self, Ask::CheckRelease(record), "check-release", Answer::Done(_) => ())
    }

    /// Registers a store, or updates its address and release.
    pub async fn put_store(&self, store: Store) -> Result<(), Error> {
        answer!(self, Ask::PutStore(store), "put-store", Answer::Done(_) => ())
    }

    /// Returns the record of a store, even of a tombstone. Fails with [`Reason::StoreNotFound`] if
    /// there is none.
    pub async fn get_store(&self, id: StoreId) -> Result<Store, Error> {
        answer!(self, Ask::GetStore(Id { id }), "get-store", Answer::Store(store) => store)
    }

    /// Returns the records of all stores in the order of their ids, with tombstones.
    pub async fn all_stores(&self) -> Result<Vec<Store>, Error> {
        Ok(self.store_list().await?.stores)
    }

    pub(crate) async fn store_list(&self) -> Result<crate::wire::placement::Stores, Error> {
        answer!(self, Ask::AllStores(Nothing {}), "all-stores", Answer::Stores(stores) => stores)
    }

    /// Sends the heartbeat of a store. Returns the safe point and the store's plan in an unsafe
    /// recovery.
    pub async fn store_heartbeat(&self, heartbeat: StoreHeartbeat) -> Result<Heard, Error> {
        let ask = Ask::StoreHeartbeat(heartbeat);
        answer!(self, ask, "store-heartbeat", Answer::Heard(heard) => heard)
    }

    /// Gives up stores for good and starts to recover the regions that lost their majority. The
    /// recovery fails after `limit`.
    pub async fn remove_failed_stores(&self, stores: Vec<StoreId>, limit: Duration) -> Result<(), Error> {
        let id = self.alloc_id().await?;
        self.begin_recovery(id, stores, limit).await
    }

    /// Starts an unsafe recovery. `id` comes from [`Client::alloc_id`]. A caller that gets no answer
    /// can repeat the request with the same id: no other recovery begins, unless the placement driver
    /// restarts before the end of the first one.
    pub async fn begin_recovery(&self, id: u64, stores: Vec<StoreId>, limit: Duration) -> Result<(), Error> {
        let timeout_ms = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
        let ask = Ask::RemoveFailedStores(RemoveFailedStores { stores, timeout_ms, id });
        answer!(self, ask, "remove-failed-stores", Answer::Done(_) => ())
    }

    /// Returns the progress of the current or the last unsafe recovery.
    pub async fn recovery(&self) -> Result<recovery::Progress, Error> {
        answer!(self, Ask::ShowRecovery(Nothing {}), "show-recovery", Answer::Recovery(progress) => progress)
    }

    /// Sends the heartbeat of a region. Returns the next step for its leader, if there is one.
    pub async fn region_heartbeat(&self, heartbeat: RegionHeartbeat) -> Result<Option<Next>, Error> {
        answer!(self, Ask::RegionHeartbeat(heartbeat), "region-heartbeat",
            Answer::Next(next) => next.step.is_some().then_some(next))
    }

    /// Returns the region that holds a user key.
    pub async fn region(&self, key: Bytes) -> Result<Located, Error> {
        answer!(self, Ask::GetRegion(Key { key }), "get-region", Answer::Region(located) => located)
    }

    pub async fn region_by_id(&self, id: RegionId) -> Result<Located, Error> {
        answer!(self, Ask::GetRegionById(Id { id }), "get-region-by-id", Answer::Region(located) => located)
    }

    /// Returns those of the given regions that have changed since the given epoch or are gone.
    /// Leaves out regions that PD is not certain about.
    pub async fn outdated(&self, regions: Vec<Version>) -> Result<Vec<RegionId>, Error> {
        answer!(self, Ask::Outdated(Versions { regions }), "outdated", Answer::Ids(ids) => ids.ids)
    }

    /// Allocates the ids for splitting `count` new regions off a region.
    pub async fn ask_split(&self, region: Region, count: u64) -> Result<Vec<ChildIds>, Error> {
        let ask = Ask::AskSplit(AskSplit { region, count });
        answer!(self, ask, "ask-split", Answer::SplitIds(ids) => ids.children)
    }

    /// Reports the regions after a split, in key order.
    pub async fn report_split(&self, regions: Vec<Region>) -> Result<(), Error> {
        answer!(self, Ask::ReportSplit(Regions { regions }), "report-split", Answer::Done(_) => ())
    }

    /// Asks PD to merge a region into a neighbour. PD answers before the merge begins, and the
    /// merge may still fail.
    pub async fn merge(&self, source: RegionId, target: RegionId) -> Result<(), Error> {
        answer!(self, Ask::Merge(MergeRegions { source, target }), "merge", Answer::Done(_) => ())
    }

    pub async fn safe_point(&self) -> Result<u64, Error> {
        let ask = Ask::GetSafePoint(Nothing {});
        answer!(self, ask, "get-safe-point", Answer::SafePoint(safe_point) => safe_point.timestamp)
    }

    /// Raises the safe point to `timestamp` if it is lower. Returns the current safe point.
    pub async fn advance_safe_point(&self, timestamp: u64) -> Result<u64, Error> {
        let ask = Ask::AdvanceSafePoint(SafePoint { timestamp });
        answer!(self, ask, "advance-safe-point", Answer::SafePoint(safe_point) => safe_point.timestamp)
    }

    /// Drops the connection, so that the next request opens a new one. Returns false and does
    /// nothing if the last connection attempt was too recent.
    pub async fn reconnect(&self, cause: &str) -> bool {
        let mut connection = self.link.connection.lock().await;
        if connection
            .last_attempt
            .is_some_and(|last_attempt| self.link.env.now().since(last_attempt) < self.link.options.reconnect_min)
        {
            return false;
        }
        connection.caller = None;
        connection.cause = cause.to_owned();
        true
    }

    /// Sets the number of TiFlash replicas of a table. Zero removes its rule.
    pub async fn set_tiflash_replica(&self, table: TiflashReplica) -> Result<(), Error> {
        answer!(self, Ask::SetTiflashReplica(table), "set-tiflash-replica", Answer::Done(_) => ())
    }

    /// Returns the rules of all tables.
    pub async fn rules(&self) -> Result<Vec<Rule>, Error> {
        answer!(self, Ask::AllRules(Nothing {}), "all-rules", Answer::Rules(rules) => rules.rules)
    }

    /// Returns the progress of a table's TiFlash replicas.
    pub async fn table_progress(&self, table: u64) -> Result<Progress, Error> {
        answer!(self, Ask::TableProgress(Id { id: table }), "table-progress", Answer::Progress(progress) => progress)
    }

    /// Starts to drain a store. PD makes it a tombstone once it is empty.
    pub async fn remove_store(&self, store: StoreId, is_destroyed: bool) -> Result<(), Error> {
        let ask = Ask::RemoveStore(RemoveStore { store, is_destroyed });
        answer!(self, ask, "remove-store", Answer::Done(_) => ())
    }

    /// Takes a store that is being drained back into service.
    pub async fn up_store(&self, id: StoreId) -> Result<(), Error> {
        answer!(self, Ask::UpStore(Id { id }), "up-store", Answer::Done(_) => ())
    }

    /// Makes a silent store a tombstone, even if it still has peers.
    pub async fn force_tombstone(&self, id: StoreId) -> Result<(), Error> {
        answer!(self, Ask::ForceTombstone(Id { id }), "force-tombstone", Answer::Done(_) => ())
    }

    /// Deletes the records of all empty tombstone stores and returns their ids.
    pub async fn remove_tombstones(&self) -> Result<Vec<StoreId>, Error> {
        answer!(self, Ask::RemoveTombstones(Nothing {}), "remove-tombstones", Answer::Ids(ids) => ids.ids)
    }
}

impl Link {
    fn ask(&self, ask: Ask) -> BoxFuture<'_, Result<Answer, Error>> {
        Box::pin(self.ask_until_answered(ask))
    }

    async fn ask_until_answered(&self, ask: Ask) -> Result<Answer, Error> {
        let body = Bytes::from(Request { ask: Some(ask) }.encode_to_vec());
        let deadline = self.env.now() + self.options.deadline;
        loop {
            let cause = match self.attempt(body.clone()).await {
                Ok(answer) => {
                    let response = Response::decode(answer).map_err(|_| Error::InvalidAnswer("a request"))?;
                    return match response.answer {
                        Some(Answer::Refusal(Refusal { reason, detail })) => {
                            Err(Error::Refused(detail, Reason::try_from(reason).unwrap_or(Reason::Invalid)))
                        }
                        Some(answer) => Ok(answer),
                        None => Err(Error::InvalidAnswer("a request")),
                    };
                }
                Err(cause) => cause,
            };
            if self.env.now() + self.options.pause >= deadline {
                let failures = self.connection.lock().await.failures;
                return Err(Error::Unreachable { address: self.address(failures), cause });
            }
            self.env.sleep(self.options.pause).await;
        }
    }

    /// Allocates `count` consecutive timestamps and returns the first.
    async fn timestamps(&self, count: u64) -> Result<u64, Error> {
        match self.ask(Ask::Timestamps(Count { count })).await? {
            Answer::Range(range) if range.count >= count => Ok(range.first),
            _ => Err(Error::InvalidAnswer("timestamps")),
        }
    }

    /// Returns the address to try after this many failures.
    fn address(&self, failures: usize) -> Arc<str> {
        self.addresses.get(failures % self.addresses.len().max(1)).cloned().unwrap_or_default()
    }

    async fn attempt(&self, body: Bytes) -> Result<Bytes, String> {
        let caller = self.caller().await?;
        let error = match caller.call(rpc::PLACEMENT, body, self.options.attempt).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        if matches!(error, CallError::Timeout(_)) {
            // The connection may hang without an error. Open a new one next time.
            let mut connection = self.connection.lock().await;
            if connection.caller.as_ref().is_some_and(|current| current.is_same(&caller)) {
                connection.caller = None;
                connection.failures += 1;
            }
        }
        Err(error.to_string())
    }

    /// Returns the shared connection. Opens a new one if it is broken, but not too often.
    async fn caller(&self) -> Result<Caller, String> {
        let mut connection = self.connection.lock().await;
        if let Some(caller) = &connection.caller
            && !caller.is_broken()
        {
            return Ok(caller.clone());
        }
        connection.caller = None;
        let now = self.env.now();
        if let Some(last_attempt) = connection.last_attempt
            && now.since(last_attempt) < self.options.reconnect_min
        {
            return Err(connection.cause.clone());
        }
        let address = self.address(connection.failures);
        if connection.last_attempt.replace(now).is_some() {
            let (address, cause) = (Text::from(address.to_string()), Text::from(connection.cause.clone()));
            self.env.emit(Fact::PlacementReconnected { address, cause });
        }
        match Caller::connect(&self.env, &address, self.options.attempt).await {
            Ok(caller) => {
                connection.caller = Some(caller.clone());
                connection.cause = "the connection broke".into();
                Ok(caller)
            }
            Err(error) => {
                connection.failures += 1;
                connection.cause = format!("cannot connect: {error}");
                Err(connection.cause.clone())
            }
        }
    }
}

/// Serves the waiting callers in batches until the last client is dropped.
async fn allocate_timestamps(
    link: Arc<Link>,
    mut waiting: mpsc::UnboundedReceiver<oneshot::Sender<Result<u64, Error>>>,
) {
    let mut batch = Vec::new();
    while waiting.recv_many(&mut batch, TIMESTAMPS_PER_REQUEST_MAX).await > 0 {
        let range = link.timestamps(batch.len() as u64).await;
        for (number, reply) in batch.drain(..).enumerate() {
            // If the caller has gone, its timestamp stays unused.
            let _ = reply.send(range.clone().map(|first| first + number as u64));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_caller_does_not_end_a_direct_request() {
        let flag = AtomicBool::new(false);
        let first = DirectRequest::begin(&flag).expect("no request is in progress");
        assert!((0..2).all(|_| DirectRequest::begin(&flag).is_none()));
        drop(first);
        assert!(DirectRequest::begin(&flag).is_some());
    }
}
