//! Admin commands for the region that holds a key.
//!
//! Admin commands cannot be repeated safely. If an attempt gets no answer, the operation ends with
//! [`Error::Unknown`].
//!
//! The client refuses a change of peers after which the majority would need a voter on an unknown store.
//! It asks the placement driver for the stores, so these changes wait while the placement driver is down.
//!
//! A command that adds a replica first locates the region and then allocates the id of the new
//! peer, again for each attempt. A store only creates a peer whose id is greater than the ids of
//! the region's earlier peers there. If the id were allocated first, such a peer could be added and
//! removed in between, and the store would never create the new one. In the order used here, these
//! changes raise the region's epoch, and the region refuses the attempt.

use bytes::Bytes;
use failpoints::mark;

use super::{Client, Error, Inner, cache::CachedRegion, route::Attempt, site};
use crate::{
    env::BoxFuture,
    region::{Peer, PeerId, Region, Role, StoreId},
    wire::{
        command::{ChangeKind, PeerChange},
        kv::{Answer, Ask, Change, MergeInto, Nothing, SplitAt, Transfer},
        placement::{Store, StoreState},
    },
};

/// Makes the request for a region. The second argument is a new peer id, if the command needs one.
type MakeAsk<'a> = dyn Fn(&Region, PeerId) -> Result<Ask, String> + Send + Sync + 'a;

/// The effect of a command on the replicas of its region.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Replicas {
    Stay,
    /// The caller names the peers, so the command needs no new id.
    Change,
    GainLearner,
    GainVoterOn(StoreId),
    /// A new voter replaces another one. Its store may be one that has not registered yet.
    MoveTo(StoreId),
}

impl Client {
    /// Splits the region that holds the first key at all of `keys`. They must lie in that region.
    pub async fn split(&self, keys: Vec<Bytes>) -> Result<Vec<Region>, Error> {
        let Some(first) = keys.first().cloned() else {
            return Err(Error::Failed("a split needs at least one key".into()));
        };
        self.0.admin(&first, |_| Ok(Ask::Split(SplitAt { keys: keys.clone() }))).await
    }

    /// Splits a region in the middle. The region is the one that holds `key`.
    pub async fn split_middle(&self, key: &Bytes) -> Result<Vec<Region>, Error> {
        self.0.admin(key, |_| Ok(Ask::Split(SplitAt { keys: vec![] }))).await
    }

    /// Merges the region that holds a key into a neighbour: the region that holds `into`, or the
    /// next region, or the previous one if there is no next. Returns once the merge has begun. If
    /// the regions have their replicas on different stores, it returns once the placement driver
    /// has accepted the merge.
    pub async fn merge(&self, key: &Bytes, into: Option<&Bytes>) -> Result<Vec<Region>, Error> {
        let source = self.0.pd.region(key.clone()).await.map_err(failed)?.region;
        let neighbour_key = match into {
            Some(into) => into.clone(),
            None if !source.end.is_empty() => source.end.clone(),
            None => key_before(&source.start)
                .ok_or_else(|| Error::Failed("there is no other region to merge with".into()))?,
        };
        let target = self.0.pd.region(neighbour_key).await.map_err(failed)?.region;
        if !source.has_same_placement(&target) {
            self.0.pd.merge(source.id, target.id).await.map_err(failed)?;
            return Ok(vec![source]);
        }
        let target = target.id;
        self.0.admin(key, |_| Ok(Ask::Merge(MergeInto { target }))).await
    }

    /// Transfers the leadership of the region that holds a key to its peer on a store.
    pub async fn transfer_to_store(&self, key: &Bytes, store: StoreId) -> Result<Vec<Region>, Error> {
        let ask = |region: &Region| match region.peer_on(store) {
            Some(peer) => Ok(Ask::TransferLeader(Transfer { to: peer.id })),
            None => Err(format!("region {} has no peer on store {store}", region.id)),
        };
        self.0.admin(key, ask).await
    }

    /// Transfers the leadership of the region that holds a key to a peer.
    pub async fn transfer(&self, key: &Bytes, to: PeerId) -> Result<Vec<Region>, Error> {
        self.0.admin(key, |_| Ok(Ask::TransferLeader(Transfer { to }))).await
    }

    /// Changes the peers of the region that holds a key. Several changes use a joint configuration.
    pub async fn change_peers(&self, key: &Bytes, changes: Vec<PeerChange>) -> Result<Vec<Region>, Error> {
        let ask = |_: &Region, _| Ok(Ask::ChangePeers(Change { changes: changes.clone() }));
        self.0.admin_with(key, Replicas::Change, &ask).await
    }

    /// Adds a voter or a learner on a store to the region that holds a key. The store of a voter
    /// must be up.
    pub async fn add_peer(&self, key: &Bytes, store: StoreId, learner: bool) -> Result<Vec<Region>, Error> {
        let (kind, role) =
            if learner { (ChangeKind::AddLearner, Role::Learner) } else { (ChangeKind::AddVoter, Role::Voter) };
        let ask = |_: &Region, id: PeerId| {
            let peer = Peer { id, store, role: role as i32 };
            Ok(Ask::ChangePeers(Change { changes: vec![PeerChange { kind: kind as i32, peer }] }))
        };
        self.0.admin_with(key, if learner { Replicas::GainLearner } else { Replicas::GainVoterOn(store) }, &ask).await
    }

    /// Adds a voter on store `to` and makes the voter on store `from` a learner, with one joint
    /// change.
    pub async fn replace_peer(&self, key: &Bytes, from: StoreId, to: StoreId) -> Result<Vec<Region>, Error> {
        let ask = |region: &Region, id: PeerId| {
            // Read the old peer from the located region. It may have changed since the last
            // attempt.
            let old = region
                .peer_on(from)
                .copied()
                .ok_or_else(|| format!("region {} has no peer on store {from}", region.id))?;
            let old = Peer { role: Role::Learner as i32, ..old };
            let new = Peer { id, store: to, role: Role::Voter as i32 };
            let changes = [(ChangeKind::AddVoter, new), (ChangeKind::AddLearner, old)];
            let changes = changes.map(|(kind, peer)| PeerChange { kind: kind as i32, peer }).to_vec();
            Ok(Ask::ChangePeers(Change { changes }))
        };
        self.0.admin_with(key, Replicas::MoveTo(to), &ask).await
    }

    /// Makes every replica of the region that holds a key compute the hash of its data.
    pub async fn compute_hash(&self, key: &Bytes) -> Result<Vec<Region>, Error> {
        self.0.admin(key, |_| Ok(Ask::ComputeHash(Nothing {}))).await
    }

    /// Compacts the raft log of the region that holds a key up to the applied index.
    pub async fn compact_log(&self, key: &Bytes) -> Result<Vec<Region>, Error> {
        self.0.admin(key, |_| Ok(Ask::CompactLog(Nothing {}))).await
    }
}

fn failed(error: crate::pd::Error) -> Error {
    Error::Failed(error.to_string())
}

/// Returns a key just below `key`, or `None` for the first key.
fn key_before(key: &Bytes) -> Option<Bytes> {
    let (&last, rest) = key.split_last()?;
    let mut before = rest.to_vec();
    if last > 0 {
        before.extend([last - 1, 0xff, 0xff]);
    }
    Some(before.into())
}

impl Inner {
    /// Sends a command to the region that holds a key.
    async fn admin(
        &self,
        key: &Bytes,
        ask: impl Fn(&Region) -> Result<Ask, String> + Send + Sync,
    ) -> Result<Vec<Region>, Error> {
        self.admin_with(key, Replicas::Stay, &|region, _| ask(region)).await
    }

    /// Sends a command. Allocates the id of a new replica after it has located the region.
    fn admin_with<'a>(
        &'a self,
        key: &'a Bytes,
        replicas: Replicas,
        ask: &'a MakeAsk<'a>,
    ) -> BoxFuture<'a, Result<Vec<Region>, Error>> {
        Box::pin(self.admin_until_answered(key, replicas, ask))
    }

    async fn admin_until_answered(
        &self,
        key: &Bytes,
        replicas: Replicas,
        ask: &MakeAsk<'_>,
    ) -> Result<Vec<Region>, Error> {
        let mut backoff = self.backoff();
        loop {
            let cause = match self.prepare(key, replicas, ask).await {
                Ok(Err(refusal)) => return Err(Error::Failed(refusal)),
                Ok(Ok((cached, ask))) => match self.attempt(&cached, ask).await {
                    Attempt::Answered(Answer::Done(done)) => {
                        let mut cache = self.cache.lock();
                        for region in &done.regions {
                            cache.learn(region.clone(), None);
                        }
                        return Ok(done.regions);
                    }
                    Attempt::Answered(other) => {
                        return Err(Error::Unknown { timestamp: 0, cause: format!("unexpected answer: {other:?}") });
                    }
                    Attempt::Failed(cause) => return Err(Error::Failed(cause)),
                    Attempt::Unknown(cause) => return Err(Error::Unknown { timestamp: 0, cause }),
                    Attempt::RetryNow(_) if self.retry_now(&mut backoff).await => continue,
                    Attempt::RetryNow(cause) | Attempt::RetryLater(cause) => cause,
                },
                Err(error) if error.reason().is_none() => return Err(Error::Failed(error.to_string())),
                Err(error) => error.to_string(),
            };
            if !self.back_off(&mut backoff).await {
                return Err(Error::Failed(cause));
            }
        }
    }

    /// Returns the region that holds a key and the request for it. The inner error is the client's own refusal.
    async fn prepare(
        &self,
        key: &Bytes,
        replicas: Replicas,
        ask: &MakeAsk<'_>,
    ) -> Result<Result<(CachedRegion, Ask), String>, crate::pd::Error> {
        let mut cached = self.locate(key).await?;
        let keeps_voters = matches!(replicas, Replicas::Stay | Replicas::GainLearner);
        let stores = if keeps_voters { Vec::new() } else { self.pd.all_stores().await? };
        let is_welcome = match replicas {
            Replicas::GainVoterOn(store) => state_of(&stores, store) == Some(StoreState::Up),
            Replicas::MoveTo(store) => matches!(state_of(&stores, store), Some(StoreState::Up) | None),
            Replicas::Stay | Replicas::Change | Replicas::GainLearner => true,
        };
        if !is_welcome {
            return Ok(Err("the store of the new voter is being removed, or gone".into()));
        }
        let needs_id = !matches!(replicas, Replicas::Stay | Replicas::Change);
        loop {
            let id = if needs_id { self.pd.alloc_ids(1).await? } else { 0 };
            match ask(&cached.region, id) {
                Ok(Ask::ChangePeers(change)) if !keeps_voters && risks_majority(&cached.region, &change, &stores) => {}
                ask => return Ok(ask.map(|ask| (cached, ask))),
            }
            // The cached region may be out of date, so ask the placement driver before refusing.
            let located = self.pd.region(key.clone()).await?;
            self.cache.lock().learn(located.region, located.leader);
            let newest = self.locate(key).await?;
            if newest.region == cached.region {
                mark!(self.env.points, site::CHANGE_RISKS_THE_MAJORITY);
                let id = cached.region.id;
                return Ok(Err(format!("region {id} would need a voter on an unknown store; move that voter first")));
            }
            cached = newest;
        }
    }
}

/// Whether a change leaves voters on unknown stores, and no majority on the others. A store without a record may have
/// been deleted, and then nothing repairs the region. Tombstones alone are left to an unsafe recovery.
fn risks_majority(region: &Region, change: &Change, stores: &[Store]) -> bool {
    let is_changed = |peer: &Peer| change.changes.iter().any(|change| change.peer.id == peer.id);
    let votes = |peer: &Peer| matches!(peer.role(), Role::Voter | Role::IncomingVoter);
    let kept = region.peers.iter().filter(|peer| votes(peer) && !is_changed(peer));
    let added = change.changes.iter().filter(|change| change.kind() == ChangeKind::AddVoter).map(|change| &change.peer);
    let states: Vec<_> = kept.chain(added).map(|peer| state_of(stores, peer.store)).collect();
    let answering = states.iter().flatten().filter(|state| **state != StoreState::Tombstone).count();
    states.contains(&None) && 2 * answering <= states.len()
}

/// Returns `None` if the placement driver has no record of the store.
fn state_of(stores: &[Store], id: StoreId) -> Option<StoreState> {
    stores.iter().find(|store| store.id == id).map(Store::state)
}
