//! Sends a request to the region that holds a key.
//!
//! An attempt ends in one of three ways: the store answers, the request has no effect, or its
//! result is unknown. The caller decides what to do after an unknown result: it can repeat a write
//! with the same timestamp, but not a membership change.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use failpoints::mark;
use prost::Message;

use super::{Inner, cache::CachedRegion, site};
use crate::{
    env::Instant,
    pd,
    region::{Peer, Region},
    store::fact::lifecycle::Fact,
    wire::kv::{Answer, Ask, ReadBy, Reason, Refusal, Request, Response},
};

/// The result of an attempt.
pub(super) enum Attempt {
    /// The store answered the request.
    Answered(Answer),
    /// The request had no effect. The refusal updated the cache, so retry at once.
    RetryNow(String),
    /// The request had no effect. Retry after a pause.
    RetryLater(String),
    /// The request had no effect, and a retry would not help.
    Failed(String),
    /// The request may have had an effect, or may still have one.
    Unknown(String),
}

/// The pauses of one operation. They double after each attempt up to a limit.
pub(super) struct Backoff {
    deadline: Instant,
    pause: Duration,
    /// Whether the last retry skipped its pause. The next retry must then pause.
    skipped_pause: bool,
}

impl Inner {
    pub(super) fn backoff(&self) -> Backoff {
        Backoff {
            deadline: self.env.now() + self.options.deadline,
            pause: self.options.pause_min,
            skipped_pause: false,
        }
    }

    /// Allows an immediate retry, because a refusal has updated the cache. If the last retry was
    /// immediate too, pauses like [`Inner::back_off`].
    pub(super) async fn retry_now(&self, backoff: &mut Backoff) -> bool {
        if !backoff.skipped_pause && self.env.now() < backoff.deadline {
            backoff.skipped_pause = true;
            return true;
        }
        self.back_off(backoff).await
    }

    /// Pauses before the next attempt. Returns false if the deadline leaves no time for one.
    pub(super) async fn back_off(&self, backoff: &mut Backoff) -> bool {
        backoff.skipped_pause = false;
        let half = backoff.pause / 2;
        let jitter = Duration::from_nanos(self.env.rng.below(u64::try_from(half.as_nanos()).unwrap_or(u64::MAX)));
        let pause = half + jitter;
        backoff.pause = (backoff.pause * 2).min(self.options.pause_max);
        if self.env.now() + pause >= backoff.deadline {
            return false;
        }
        self.env.sleep(pause).await;
        true
    }

    /// Returns the region that holds a key, from the cache or from the placement driver.
    pub(super) async fn locate(&self, key: &Bytes) -> Result<CachedRegion, pd::Error> {
        if let Some(cached) = self.cache.lock().by_key(key) {
            return Ok(cached.clone());
        }
        let located = self.pd.region(key.clone()).await?;
        let mut cache = self.cache.lock();
        cache.learn(located.region.clone(), located.leader);
        let cached = cache.by_key(key).cloned();
        Ok(cached.unwrap_or_else(|| CachedRegion::new(Arc::new(located.region), located.leader)))
    }

    /// Sends a request to the leader of the region. Replica reads go to any peer.
    pub(super) async fn attempt(&self, cached: &CachedRegion, ask: Ask) -> Attempt {
        let by = match &ask {
            Ask::Get(get) => Some(get.by()),
            Ask::Scan(scan) => Some(scan.by()),
            _ => None,
        };
        let (by_replica, began) = (by == Some(ReadBy::Replica), self.env.now());
        let peer = match self.only_store {
            Some(store) => cached.region.peer_on(store).copied(),
            None if by_replica => cached.any_peer(self.env.rng.next_u64()),
            None => cached.peer(),
        };
        let Some(peer) = peer else {
            self.cache.lock().forget(cached.region.id);
            return Attempt::RetryLater(format!("region {} has no peer to ask", cached.region.id));
        };
        let (region, epoch) = (cached.region.id, cached.region.epoch);
        let request = Request { region, epoch, store: peer.store, ask: Some(ask) };
        match self.connections.call(peer.store, request.encode_to_vec().into(), self.options.attempt).await {
            Ok(body) => match Response::decode(body).ok().and_then(|response| response.answer) {
                Some(Answer::Error(refusal)) => {
                    self.emit_refusal(peer, by, &refusal, began);
                    self.learn(cached, peer, refusal, by_replica)
                }
                Some(answer) => Attempt::Answered(answer),
                None => Attempt::Unknown(format!("store {} sent an invalid answer", peer.store)),
            },
            Err(error) => {
                // The cached replicas are outdated if the leader is not one of them.
                let is_outdated = cached.leader.is_some_and(|leader| cached.region.peer(leader.id).is_none());
                self.cache.lock().on_failure(region, peer.store, by_replica && is_outdated);
                let cause = format!("store {}: {error}", peer.store);
                if error.is_unknown() { Attempt::Unknown(cause) } else { Attempt::RetryLater(cause) }
            }
        }
    }

    fn emit_refusal(&self, peer: Peer, by: Option<ReadBy>, refusal: &Refusal, began: Instant) {
        let request = match by {
            Some(ReadBy::Replica) => "replica-read",
            Some(_) => "read",
            None => "command",
        };
        let reason = match refusal.reason() {
            Reason::NotLeader => "not-leader",
            Reason::Unknown => "unknown",
            _ => "other",
        };
        self.env.emit(Fact::RefusalReceived {
            store: peer.store,
            request: request.into(),
            reason: reason.into(),
            leader: refusal.leader.map_or(0, |leader| leader.store),
            waited_ns: self.env.now().since(began).as_nanos() as u64,
        });
    }

    /// Updates the cache from a refusal and decides whether to retry.
    fn learn(&self, cached: &CachedRegion, peer: Peer, refusal: Refusal, by_replica: bool) -> Attempt {
        let id = cached.region.id;
        let reason = refusal.reason();
        let cause =
            format!("store {} refused the request for region {id} with {reason:?}: {}", peer.store, refusal.detail);
        let mut cache = self.cache.lock();
        match reason {
            Reason::Unknown => Attempt::Unknown(cause),
            Reason::NotLeader => match refusal.leader.filter(|leader| leader.store != peer.store) {
                Some(leader) => {
                    cache.set_leader(id, leader);
                    Attempt::RetryNow(cause)
                }
                None => {
                    cache.try_next_peer(id, peer.store);
                    Attempt::RetryLater(cause)
                }
            },
            Reason::EpochNotMatch => {
                let known = refusal.regions.into_iter().filter(|region| region.is_initialized());
                let newer: Vec<_> = known.filter(|region| region.epoch > cached.region.epoch).collect();
                if newer.is_empty() {
                    // The store is behind. The cached region is at least as new.
                    return Attempt::RetryLater(cause);
                }
                // Only admin commands depend on the members of the region.
                let same_range = |region: &Region| region.epoch.version == cached.region.epoch.version;
                mark!(self.env.points, site::ADMIN_COMMAND_WAS_OVERTAKEN, newer.iter().any(same_range));
                cache.forget(id);
                for region in newer {
                    let leader = region.peer_on(peer.store).copied();
                    cache.learn(region, leader);
                }
                Attempt::RetryNow(cause)
            }
            Reason::RegionNotFound => {
                mark!(self.env.points, site::REPLICA_HAS_MOVED, by_replica);
                cache.on_failure(id, peer.store, by_replica);
                Attempt::RetryLater(cause)
            }
            Reason::KeyNotInRegion => {
                cache.forget(id);
                Attempt::RetryLater(cause)
            }
            Reason::StoreNotMatch => {
                drop(cache);
                self.connections.forget(peer.store);
                Attempt::RetryLater(cause)
            }
            Reason::ServerIsBusy | Reason::AdminUnderWay | Reason::Merging => Attempt::RetryLater(cause),
            Reason::Invalid | Reason::Collected => Attempt::Failed(cause),
        }
    }
}
