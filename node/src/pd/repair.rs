//! Chooses the next repair of a region: too few or too many replicas, replicas on lost or offline
//! stores, or too much data.
//!
//! The functions choose one repair at a time; an operator carries it out. Module `learners` chooses
//! the repairs of TiFlash replicas. Joint configurations need no repair, because their leader
//! leaves them.

use std::cell::RefCell;

use bytes::Bytes;
use failpoints::{Points, defect, mark};

use crate::{
    defects,
    env::Instant,
    region::{Peer, Role, StoreId},
    test_defects,
    wire::placement::StoreState,
};

use super::{Options, fact::Fact, learners, regions::RegionInfo, rules::Rules, site, stores::Stores};

/// A change that a region needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Repair {
    /// Adds a voter on a store, then removes the replica that it replaces, if there is one.
    AddVoter {
        store: StoreId,
        replaces: Option<Peer>,
    },
    /// Adds a TiFlash replica on a store, then removes the replica that it replaces, if there is
    /// one.
    AddLearner {
        store: StoreId,
        replaces: Option<Peer>,
    },
    /// Makes a learner that has caught up a voter.
    Promote(Peer),
    Remove(Peer),
    TransferLeader(Peer),
    /// Evens out the load. The region itself needs no repair.
    Balance(Box<Repair>),
    /// Splits the region at these keys, or in the middle if there are none.
    Split(Vec<Bytes>),
}

impl Repair {
    /// Whether the repair adds a replica, which needs a new id.
    pub(super) fn needs_peer_id(&self) -> bool {
        match self {
            Repair::AddVoter { .. } | Repair::AddLearner { .. } => true,
            Repair::Balance(repair) => repair.needs_peer_id(),
            Repair::Promote(_) | Repair::Remove(_) | Repair::TransferLeader(_) | Repair::Split(_) => false,
        }
    }
}

/// Everything besides the region that a decision depends on.
pub(super) struct ClusterView<'a> {
    pub stores: &'a Stores,
    pub rules: &'a Rules,
    pub options: &'a Options,
    pub now: Instant,
    /// Returns the number of replicas that operators are adding to a store.
    pub adding: &'a dyn Fn(StoreId) -> usize,
    pub points: &'a Points,
    /// Collects facts to emit.
    pub facts: &'a RefCell<Vec<Fact>>,
}

impl RegionInfo {
    /// Whether the leader hears from the peer and the peer does not wait for a snapshot.
    pub(super) fn is_healthy(&self, peer: &Peer) -> bool {
        !self.pending.contains(&peer.id) && !self.down.iter().any(|down| down.peer == peer.id)
    }

    /// Whether the other voters have a healthy majority without `peer`. PD never removes the last
    /// healthy copy.
    pub(super) fn can_remove(&self, peer: &Peer) -> bool {
        let rest: Vec<_> = self.region.peers.iter().filter(|other| is_voter(other) && other.id != peer.id).collect();
        rest.iter().filter(|other| self.is_healthy(other)).count() * 2 > rest.len()
    }

    /// Returns a healthy voter that can take over leadership. Never returns the leader or the peer
    /// on `except`.
    pub(super) fn transfer_target(&self, except: StoreId) -> Option<Peer> {
        let mut voters = self.region.peers.iter().filter(|peer| is_voter(peer) && self.is_healthy(peer));
        voters.find(|peer| peer.store != except && self.leader.is_none_or(|leader| leader.id != peer.id)).copied()
    }
}

pub(super) fn is_voter(peer: &Peer) -> bool {
    peer.role() == Role::Voter
}

/// Returns the most urgent repair of the region.
pub(super) fn next_repair(info: &RegionInfo, view: &ClusterView<'_>) -> Option<Repair> {
    let peers = &info.region.peers;
    if peers.iter().any(|peer| matches!(peer.role(), Role::IncomingVoter | Role::DemotingVoter)) {
        return None;
    }
    let replicas = view.options.replicas;
    // Unsafe recovery may make a TiFlash replica a voter if no other store has the data. Such a
    // voter does not count as a replica.
    let (tiflash_voters, voters): (Vec<&Peer>, Vec<&Peer>) =
        peers.iter().filter(|peer| is_voter(peer)).partition(|peer| view.is_tiflash(peer.store));
    let learners = || peers.iter().filter(|peer| !is_voter(peer) && !view.is_tiflash(peer.store));
    let lost = voters.iter().find(|peer| view.is_lost(info, peer)).copied().copied();
    let offline = voters.iter().find(|peer| view.is_offline(peer.store)).copied().copied();

    if voters.len() < replicas || lost.or(offline).is_some() {
        let ready = learners().find(|peer| info.is_healthy(peer) && view.takes_voters(peer.store));
        if let Some(ready) = ready
            && voters.len() <= replicas
        {
            return Some(Repair::Promote(*ready));
        }
    }
    // If no store can take a new voter, go on with the other repairs.
    if voters.len() < replicas
        && let Some(store) = view.voter_store(info)
    {
        return Some(Repair::AddVoter { store, replaces: None });
    }
    // The store is alive, but the leader does not hear from the learner: the store has destroyed
    // that peer. Remove the learner, because it occupies the place of a new replica.
    if voters.len() < replicas
        && let Some(missing) = learners().find(|peer| view.is_missing(info, peer))
    {
        return Some(Repair::Remove(*missing));
    }
    if voters.len() > replicas
        && let Some(peer) = surplus(info, view, &voters).filter(|peer| info.can_remove(peer))
    {
        return Some(Repair::Remove(peer));
    }
    if let Some(replaced) = lost.or(offline).filter(|_| voters.len() == replicas)
        && let Some(store) = view.voter_store(info)
    {
        return Some(Repair::AddVoter { store, replaces: Some(replaced) });
    }
    // A tombstone store never comes back, and one that never registered has no data. Remove their
    // replicas even if no other store can take a new one.
    let never_registered = |peer: &Peer| view.stores.entry(peer.store).is_none() && view.is_lost(info, peer);
    let useless = voters.iter().find(|peer| view.is_tombstone(peer.store) || never_registered(peer));
    if let Some(useless) = useless.filter(|peer| info.can_remove(peer)) {
        return Some(Repair::Remove(**useless));
    }
    if let Some(tiflash_voter) = tiflash_voters.into_iter().find(|peer| info.can_remove(peer)) {
        return Some(Repair::Remove(*tiflash_voter));
    }
    let borders = view.rules.borders(&info.region);
    if !borders.is_empty() {
        return Some(Repair::Split(borders));
    }
    if let Some(repair) = learners::next_repair(info, view) {
        return Some(repair);
    }
    // A learner on a TiKV store is left over from an interrupted repair. Keep it while a voter is
    // missing, because PD may still promote it, unless its store is lost.
    let removes_learners = voters.len() == replicas && lost.or(offline).is_none() && view.options.remove_learners;
    let dead = learners().find(|peer| view.is_lost(info, peer));
    if let Some(extra_learner) = dead.or(learners().next().filter(|_| removes_learners)) {
        return Some(Repair::Remove(*extra_learner));
    }
    let too_large = |limit: Option<u64>, is: u64| limit.is_some_and(|limit| is > limit);
    let splits = too_large(view.options.split_bytes, info.size) || too_large(view.options.split_keys, info.keys);
    mark!(view.points, site::LARGE_REGION_HAS_ONE_KEY, splits && info.keys == 1);
    mark!(view.points, site::LARGE_REGION_HAS_NO_KEY, splits && info.keys == 0);
    (splits && info.has_border()).then(|| Repair::Split(vec![]))
}

/// Returns the least valuable voter.
fn surplus(info: &RegionInfo, view: &ClusterView<'_>, voters: &[&Peer]) -> Option<Peer> {
    let rank = |peer: &Peer| {
        let regions = view.stores.entry(peer.store).map_or(0, |entry| entry.stats.regions);
        (
            !view.is_lost(info, peer),
            !view.is_offline(peer.store),
            info.is_healthy(peer),
            info.leader.is_some_and(|leader| leader.id == peer.id),
            u64::MAX - regions,
        )
    };
    voters.iter().copied().min_by_key(|peer| rank(peer)).copied()
}

impl ClusterView<'_> {
    /// Whether the replica is lost: neither its leader nor PD has heard from its store for a long
    /// time.
    pub(super) fn is_lost(&self, info: &RegionInfo, peer: &Peer) -> bool {
        let limit = self.options.max_store_down;
        let down = info.down.iter().find(|down| down.peer == peer.id);
        let is_down = down.is_some_and(|down| u128::from(down.down_ms) >= limit.as_millis());
        match self.stores.entry(peer.store) {
            Some(entry) => entry.state() == StoreState::Tombstone || (is_down && entry.silence(self.now) >= limit),
            None if self.stores.was_deleted(peer.store) => self.is_deleted(peer.store),
            None => {
                mark!(self.points, site::STORE_OF_A_REPLICA_NEVER_REGISTERS, is_down);
                is_down
            }
        }
    }

    /// Whether the leader does not hear from the peer although PD hears from its store.
    fn is_missing(&self, info: &RegionInfo, peer: &Peer) -> bool {
        let limit = self.options.store_disconnected.as_millis();
        let down = info.down.iter().find(|down| down.peer == peer.id);
        down.is_some_and(|down| u128::from(down.down_ms) >= limit) && self.is_serving(peer.store)
    }

    pub(super) fn is_tombstone(&self, store: StoreId) -> bool {
        self.stores.entry(store).map_or_else(|| self.is_deleted(store), |entry| entry.state() == StoreState::Tombstone)
    }

    /// Whether PD has deleted the record of a store on which a region has a replica. A change that
    /// was proposed before the store's removal can still add one.
    fn is_deleted(&self, store: StoreId) -> bool {
        let is_deleted = self.stores.was_deleted(store);
        mark!(self.points, site::REPLICA_ON_A_DELETED_STORE, is_deleted);
        // With the defect, PD leaves replicas alone if it has no record of their store.
        is_deleted && !defect!(self.points, defects::PD_3664)
    }

    /// Whether PD or the administrator removed the store.
    pub(super) fn was_removed(&self, store: StoreId) -> bool {
        // Stores that an unsafe recovery gave up are tombstones without a time.
        self.stores.entry(store).is_some_and(|entry| entry.record.tombstone_ns > 0)
    }

    pub(super) fn is_offline(&self, store: StoreId) -> bool {
        self.stores.entry(store).is_some_and(|entry| entry.state() == StoreState::Offline)
    }

    pub(super) fn is_tiflash(&self, store: StoreId) -> bool {
        self.stores.entry(store).is_some_and(|entry| entry.is_tiflash())
    }

    /// Whether the store is up and has sent a heartbeat recently.
    pub(super) fn is_serving(&self, store: StoreId) -> bool {
        self.stores.entry(store).is_some_and(|entry| {
            entry.state() == StoreState::Up && entry.silence(self.now) < self.options.store_disconnected
        })
    }

    /// Whether the store can take voters. TiFlash stores never can.
    fn takes_voters(&self, store: StoreId) -> bool {
        let is_columnar = self.is_tiflash(store) && !defect!(self.points, test_defects::COLUMNAR_VOTERS);
        self.is_serving(store) && !is_columnar
    }

    /// Returns the least loaded store that can take a new voter of the region.
    fn voter_store(&self, info: &RegionInfo) -> Option<StoreId> {
        self.least_loaded(info, |store| self.takes_voters(store))
    }

    /// Returns the least loaded store that satisfies `may` and can take a new replica of the
    /// region.
    pub(super) fn least_loaded(&self, info: &RegionInfo, may: impl Fn(StoreId) -> bool) -> Option<StoreId> {
        let free = self.stores.all().filter(|(id, entry)| {
            may(*id)
                && info.region.peer_on(*id).is_none()
                && !entry.stats.is_busy
                && (self.adding)(*id) < self.options.adds_per_store_max
        });
        free.min_by_key(|(id, entry)| (entry.stats.regions + (self.adding)(*id) as u64, *id)).map(|(id, _)| id)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::{sync::Arc, time::Duration};

    use super::{super::regions::Regions, *};
    use crate::{
        region::{Epoch, Region},
        release::Release,
        wire::placement::{DownPeer, Label, Store, StoreHeartbeat, TiflashReplica},
    };

    const NOW: Instant = Instant(3_600_000_000_000);

    /// Parses stores such as `1 2:down 3:offline 4:busy 5:tiflash 6:tombstone 7:removed`.
    fn stores(text: &str) -> Stores {
        let mut stores = Stores::default();
        for word in text.split_whitespace() {
            let (id, state) = word.split_once(':').unwrap_or((word, ""));
            let id: StoreId = id.parse().expect("a store's id");
            let mut record =
                Store { id, address: word.into(), state: 0, release: Release::DEFAULT.into(), ..Store::default() };
            if state.contains("offline") {
                record.set_state(StoreState::Offline);
            }
            if state.contains("tombstone") || state.contains("removed") {
                record.set_state(StoreState::Tombstone);
                record.tombstone_ns = u64::from(state.contains("removed"));
            }
            if state.contains("tiflash") {
                record.labels.push(Label { key: "engine".into(), value: "tiflash".into() });
            }
            let has_heartbeats = record.state() != StoreState::Tombstone;
            let heard = if state.contains("down") { Instant(0) } else { NOW };
            stores.restore(record, heard);
            if state == "deleted" {
                stores.delete(id);
                continue;
            }
            let stats = StoreHeartbeat { store: id, regions: 10 - id, is_busy: state == "busy", ..Default::default() };
            if has_heartbeats {
                stores.heartbeat(stats, heard).expect("a registered store");
            }
        }
        stores
    }

    /// Parses peers by store, such as `1 2:down 3:pending 4:learner 5:incoming`. The first one is
    /// the leader.
    fn region(text: &str, size: u64) -> RegionInfo {
        let mut info = RegionInfo::new(Arc::new(Region {
            id: 1,
            start: "".into(),
            end: "".into(),
            epoch: Epoch { conf_ver: 1, version: 1 },
            peers: vec![],
        }));
        let mut peers = vec![];
        for word in text.split_whitespace() {
            let (store, state) = word.split_once(':').unwrap_or((word, ""));
            let store: StoreId = store.parse().expect("a store's id");
            let role = if state.contains("learner") {
                Role::Learner
            } else if state.contains("incoming") {
                Role::IncomingVoter
            } else {
                Role::Voter
            };
            let peer = Peer { id: store * 10, store, role: role as i32 };
            let destroyed = state.contains("destroyed");
            if destroyed || state.contains("down") {
                info.down.push(DownPeer { peer: peer.id, down_ms: 3_000_000, destroyed });
            }
            if state.contains("pending") {
                info.pending.push(peer.id);
            }
            peers.push(peer);
        }
        info.leader = peers.first().copied();
        Arc::make_mut(&mut info.region).peers = peers;
        (info.size, info.keys) = (size, 2);
        info
    }

    pub(crate) fn describe(repair: Option<Repair>) -> String {
        match repair {
            None => "nothing".into(),
            Some(Repair::AddVoter { store, replaces: None }) => format!("add {store}"),
            Some(Repair::AddVoter { store, replaces: Some(peer) }) => format!("add {store} for {}", peer.store),
            Some(Repair::AddLearner { store, replaces: None }) => format!("learner {store}"),
            Some(Repair::AddLearner { store, replaces: Some(peer) }) => format!("learner {store} for {}", peer.store),
            Some(Repair::Promote(peer)) => format!("promote {}", peer.store),
            Some(Repair::Remove(peer)) => format!("remove {}", peer.store),
            Some(Repair::TransferLeader(peer)) => format!("lead {}", peer.store),
            Some(Repair::Balance(repair)) => format!("balance: {}", describe(Some(*repair))),
            Some(Repair::Split(keys)) if keys.is_empty() => "split".into(),
            Some(Repair::Split(keys)) => format!("split at {keys:?}"),
        }
    }

    /// Returns the next repair of a region with these peers. A table over all keys asks for
    /// `tiflash` replicas.
    pub(crate) fn repair_for(stores_words: &str, peers: &str, size: u64, tiflash: u64) -> Option<Repair> {
        let info = region(peers, size);
        let mut rules = Rules::default();
        rules.set(TiflashReplica { table: 1, count: tiflash, ..Default::default() }).expect("one table");
        with_view(stores_words, |view| next_repair(&info, &ClusterView { rules: &rules, ..*view }))
    }

    /// Calls `look` with these stores and no rules.
    pub(crate) fn with_view<T>(stores_words: &str, look: impl FnOnce(&ClusterView<'_>) -> T) -> T {
        let options =
            Options { max_store_down: Duration::from_secs(1800), split_bytes: Some(1000), ..Options::new("pd:1") };
        let (stores, rules, points, facts) =
            (stores(stores_words), Rules::default(), Points::default(), RefCell::default());
        let (stores, rules, options) = (&stores, &rules, &options);
        look(&ClusterView { stores, rules, options, now: NOW, adding: &|_| 0, points: &points, facts: &facts })
    }

    /// Builds adjacent regions that cover all keys.
    pub(crate) fn regions_of(all: &[&str]) -> Regions {
        let mut regions = Regions::default();
        for (number, text) in all.iter().enumerate() {
            let mut info = region(text, 0);
            let range = Arc::make_mut(&mut info.region);
            range.id = number as u64 + 1;
            range.start = if number == 0 { Bytes::new() } else { number.to_string().into() };
            range.end = if number + 1 == all.len() { Bytes::new() } else { (number + 1).to_string().into() };
            regions.heartbeat(info);
        }
        regions
    }

    #[test]
    fn the_most_urgent_repair_comes_first() {
        let cases = [
            ("nothing to do", "1 2 3 4", "1 2 3", 0, "nothing"),
            ("a new cluster with one replica", "1 2 3", "1", 0, "add 3"),
            ("no other store", "1", "1", 0, "nothing"),
            ("no store can take a voter", "1 2:busy 3:tiflash 4:down 5:offline 6:tombstone", "1", 0, "nothing"),
            ("a learner of an interrupted repair", "1 2 3 4", "1 2 3:learner", 0, "promote 3"),
            ("the learner has not caught up", "1 2 3 4", "1 2 3:learner-pending", 0, "add 4"),
            ("a learner that its live store does not have", "1 2 3", "1 2 3:learner-down", 0, "remove 3"),
            ("a learner that its leader hears from", "1 2 3", "1 2 3:learner-pending", 0, "nothing"),
            ("a learner on a dead store", "1 2 3:down", "1 2 3:learner-down", 0, "remove 3"),
            ("a dead store", "1 2 3:down 4", "1 2 3:down", 0, "add 4 for 3"),
            ("only the leader does not hear from the store", "1 2 3 4", "1 2 3:down", 0, "nothing"),
            ("only PD does not hear from the store", "1 2 3:down 4", "1 2 3", 0, "nothing"),
            ("a dead store, and no free one", "1 2 3:down", "1 2 3:down", 0, "nothing"),
            ("a tombstone store, and no free one", "1 2 3:tombstone", "1 2 3:down", 0, "remove 3"),
            ("a deleted store, and no free one", "1 2 3:deleted", "1 2 3:down", 0, "remove 3"),
            ("a store that has not registered yet", "1 2 4", "1 2 3", 0, "nothing"),
            ("a store that never registers", "1 2 4", "1 2 3:down", 0, "add 4 for 3"),
            ("a store that never registers, and no free one", "1 2", "1 2 3:down", 0, "remove 3"),
            ("a learner on a store that never registers", "1 2", "1 2 3:learner-down", 0, "remove 3"),
            ("a surplus replica on a deleted store", "1 2 3:deleted 4", "1 2:pending 3 4", 0, "remove 3"),
            ("the dead replica is already replaced", "1 2 3:down 4", "1 2 3:down 4", 0, "remove 3"),
            ("an offline store", "1 2 3:offline 4", "1 2 3", 0, "add 4 for 3"),
            ("an offline store with the leader", "1:offline 2 3 4", "1 2 3", 0, "add 4 for 1"),
            ("the offline replica is already replaced", "1:offline 2 3 4", "1 2 3 4", 0, "remove 1"),
            ("one replica too many: the one on the fullest store", "1 2 3 4", "1 2 3 4", 0, "remove 2"),
            ("one replica too many: the one that lags behind", "1 2 3 4", "1 2 3 4:pending", 0, "remove 4"),
            ("too many replicas, but too few are healthy", "1 2 3 4", "1 2:pending 3:pending 4:pending", 0, "nothing"),
            ("a learner of an old repair", "1 2 3 4", "1 2 3 4:learner", 0, "remove 4"),
            ("a dead learner, and no store for a new voter", "1 2 3:tombstone", "1 2 3:learner-down", 0, "remove 3"),
            ("a TiFlash learner without a rule", "1 2 3 4:tiflash", "1 2 3 4:learner", 0, "remove 4"),
            ("a voter on a TiFlash store", "1 2 3 8:tiflash", "8 1 2 3", 0, "remove 8"),
            ("a voter on a TiFlash store does not count", "1 2 3 8:tiflash", "8 1 2", 0, "add 3"),
            ("a TiFlash voter, and no other store", "1 2 8:tiflash", "8 1 2", 0, "remove 8"),
            ("only the TiFlash voter has the data", "1 2 8:tiflash", "8 1:pending 2:pending", 0, "nothing"),
            ("PD may still promote the learner", "1 2 3:down", "1 2 3:down 4:learner-pending", 0, "nothing"),
            ("a joint configuration", "1 2 3 4", "1 2 4:incoming", 0, "nothing"),
            ("too large", "1 2 3", "1 2 3", 1001, "split"),
            ("not too large", "1 2 3", "1 2 3", 1000, "nothing"),
            ("a lost replica comes before a split", "1 2 3:down 4", "1 2 3:down", 1001, "add 4 for 3"),
        ];
        for (name, stores, peers, size, expected) in cases {
            assert_eq!(describe(repair_for(stores, peers, size, 0)), expected, "{name}");
        }
    }

    #[test]
    fn only_a_region_with_two_keys_can_be_split() {
        for (keys, expected) in [(0, "nothing"), (1, "nothing"), (2, "split")] {
            let info = RegionInfo { keys, ..region("1 2 3", 1001) };
            assert_eq!(with_view("1 2 3", |view| describe(next_repair(&info, view))), expected, "{keys} keys");
        }
    }

    #[test]
    fn a_store_takes_a_limited_number_of_replicas_at_a_time() {
        let (stores, info) = (stores("1 2 3"), region("1", 0));
        let options = Options { adds_per_store_max: 2, ..Options::new("pd:1") };
        let adding = |store| if store == 3 { 2 } else { 0 };
        let rules = Rules::default();
        let (points, facts) = (Points::default(), RefCell::default());
        let (stores, rules, options) = (&stores, &rules, &options);
        let view = ClusterView { stores, rules, options, now: NOW, adding: &adding, points: &points, facts: &facts };
        assert_eq!(describe(next_repair(&info, &view)), "add 2");
    }
}
