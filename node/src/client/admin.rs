//! Admin commands for the region that holds a key.
//!
//! Admin commands cannot be repeated safely. If an attempt gets no answer, the operation ends with
//! [`Error::Unknown`].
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
        placement::{Reason, StoreState},
    },
};

/// Makes the request for a region. The second argument is a new peer id, if the command needs one.
type MakeAsk<'a> = dyn Fn(&Region, PeerId) -> Result<Ask, String> + Send + Sync + 'a;

/// The replica that a command adds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NewPeer {
    None,
    Learner,
    VoterOn(StoreId),
    /// A voter that replaces the one on store `from`. Store `to` may be one that has not registered yet, if the region
    /// keeps a majority without it.
    Replacement {
        from: StoreId,
        to: StoreId,
    },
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
        self.0.admin(key, |_| Ok(Ask::ChangePeers(Change { changes: changes.clone() }))).await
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
        self.0.admin_with(key, if learner { NewPeer::Learner } else { NewPeer::VoterOn(store) }, &ask).await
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
        self.0.admin_with(key, NewPeer::Replacement { from, to }, &ask).await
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
        self.admin_with(key, NewPeer::None, &|region, _| ask(region)).await
    }

    /// Sends a command. Allocates the id of a new replica after it has located the region.
    fn admin_with<'a>(
        &'a self,
        key: &'a Bytes,
        new_peer: NewPeer,
        ask: &'a MakeAsk<'a>,
    ) -> BoxFuture<'a, Result<Vec<Region>, Error>> {
        Box::pin(self.admin_until_answered(key, new_peer, ask))
    }

    async fn admin_until_answered(
        &self,
        key: &Bytes,
        new_peer: NewPeer,
        ask: &MakeAsk<'_>,
    ) -> Result<Vec<Region>, Error> {
        let mut backoff = self.backoff();
        loop {
            let cause = match self.locate_for(key, new_peer).await {
                Ok(None) => return Err(Error::Failed("the store of the new voter is being removed, or gone".into())),
                Ok(Some((cached, id))) => {
                    match self.attempt(&cached, ask(&cached.region, id).map_err(Error::Failed)?).await {
                        Attempt::Answered(Answer::Done(done)) => {
                            let mut cache = self.cache.lock();
                            for region in &done.regions {
                                cache.learn(region.clone(), None);
                            }
                            return Ok(done.regions);
                        }
                        Attempt::Answered(other) => {
                            return Err(Error::Unknown {
                                timestamp: 0,
                                cause: format!("unexpected answer: {other:?}"),
                            });
                        }
                        Attempt::Failed(cause) => return Err(Error::Failed(cause)),
                        Attempt::Unknown(cause) => return Err(Error::Unknown { timestamp: 0, cause }),
                        Attempt::RetryNow(_) if self.retry_now(&mut backoff).await => continue,
                        Attempt::RetryNow(cause) | Attempt::RetryLater(cause) => cause,
                    }
                }
                Err(error) if error.reason().is_none() => return Err(Error::Failed(error.to_string())),
                Err(error) => error.to_string(),
            };
            if !self.back_off(&mut backoff).await {
                return Err(Error::Failed(cause));
            }
        }
    }

    /// Returns the region that holds a key, and a new peer id if the command needs one. Returns
    /// `None` if the store may not get the new voter.
    async fn locate_for(
        &self,
        key: &Bytes,
        new_peer: NewPeer,
    ) -> Result<Option<(CachedRegion, PeerId)>, crate::pd::Error> {
        let cached = self.locate(key).await?;
        // A voter on a store that never returns can cost the region its majority.
        if let NewPeer::VoterOn(to) | NewPeer::Replacement { to, .. } = new_peer {
            let is_welcome = match (self.store_state(to).await?, new_peer) {
                (None, NewPeer::Replacement { from, .. }) => self.others_have_majority(&cached.region, from).await?,
                (state, _) => state == Some(StoreState::Up),
            };
            if !is_welcome {
                return Ok(None);
            }
        }
        let id = if new_peer == NewPeer::None { 0 } else { self.pd.alloc_ids(1).await? };
        Ok(Some((cached, id)))
    }

    /// Whether the voters on registered stores keep a majority, if the peer on store `from` makes way for a voter that
    /// never answers.
    async fn others_have_majority(&self, region: &Region, from: StoreId) -> Result<bool, crate::pd::Error> {
        let (mut voters, mut registered) = (1, 0);
        for peer in region.peers.iter().filter(|peer| peer.role() != Role::Learner && peer.store != from) {
            voters += 1;
            if self.store_state(peer.store).await?.is_some_and(|state| state != StoreState::Tombstone) {
                registered += 1;
            }
        }
        let has_majority = 2 * registered > voters;
        mark!(self.env.points, site::REPLACEMENT_RISKS_THE_MAJORITY, !has_majority);
        Ok(has_majority)
    }

    /// Returns `None` if the placement driver has no record of the store.
    async fn store_state(&self, store: StoreId) -> Result<Option<StoreState>, crate::pd::Error> {
        match self.pd.get_store(store).await {
            Ok(record) => Ok(Some(record.state())),
            Err(error) if error.reason() == Some(Reason::StoreNotFound) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
