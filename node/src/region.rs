//! Regions, epochs and peers: the basic values of a sharded key space.

use std::fmt;

use bytes::Bytes;
use events::{Feed, Field, FieldKind, Value};

pub use raftlog::{PeerId, RegionId};

/// Identifies a store. Ids are never reused.
pub type StoreId = u64;

/// The version of a region's membership and key range.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message, serde::Serialize, serde::Deserialize)]
pub struct Epoch {
    /// Increases with every membership change.
    #[prost(uint64, tag = "1")]
    pub conf_ver: u64,
    /// Increases with every split and merge.
    #[prost(uint64, tag = "2")]
    pub version: u64,
}

/// The role of a peer in its region's configuration.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration, serde::Serialize, serde::Deserialize,
)]
#[repr(i32)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    Voter = 0,
    /// Receives the log but does not vote.
    Learner = 1,
    /// Votes only in the incoming half of a joint configuration.
    IncomingVoter = 2,
    /// Votes only in the outgoing half of a joint configuration, and then becomes a learner.
    DemotingVoter = 3,
}

/// One replica of a region.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message, serde::Serialize, serde::Deserialize)]
pub struct Peer {
    #[prost(uint64, tag = "1")]
    pub id: PeerId,
    /// The store that holds the replica.
    #[prost(uint64, tag = "2")]
    pub store: StoreId,
    /// A [`Role`] as a number.
    #[prost(enumeration = "Role", tag = "3")]
    pub role: i32,
}

/// A contiguous range of keys and its replicas.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message, serde::Serialize, serde::Deserialize)]
pub struct Region {
    #[prost(uint64, tag = "1")]
    pub id: RegionId,
    /// The first key, inclusive.
    #[prost(bytes = "bytes", tag = "2")]
    pub start: Bytes,
    /// The end, exclusive. Empty means the end of the key space.
    #[prost(bytes = "bytes", tag = "3")]
    pub end: Bytes,
    #[prost(message, required, tag = "4")]
    pub epoch: Epoch,
    /// The replicas; empty for an uninitialized peer.
    #[prost(message, repeated, tag = "5")]
    pub peers: Vec<Peer>,
}

impl Region {
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= &self.start[..] && (self.end.is_empty() || key < &self.end[..])
    }

    pub fn overlaps(&self, other: &Region) -> bool {
        (self.end.is_empty() || other.start < self.end) && (other.end.is_empty() || self.start < other.end)
    }

    /// Whether the peer knows its range and configuration. A new peer learns them from its first
    /// snapshot.
    pub fn is_initialized(&self) -> bool {
        !self.peers.is_empty()
    }

    /// Whether two regions are direct neighbours.
    pub fn is_adjacent_to(&self, other: &Region) -> bool {
        let touch = |left: &Region, right: &Region| !left.end.is_empty() && left.end == right.start;
        self.id != other.id && (touch(self, other) || touch(other, self))
    }

    /// Whether both regions have their replicas on the same stores and in the same roles.
    pub fn has_same_placement(&self, other: &Region) -> bool {
        let places = |region: &Region| {
            let mut places: Vec<_> = region.peers.iter().map(|peer| (peer.store, peer.role)).collect();
            places.sort_unstable();
            places
        };
        places(self) == places(other)
    }

    pub fn peer_on(&self, store: StoreId) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.store == store)
    }

    pub fn peer(&self, id: PeerId) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.id == id)
    }
}

impl Field for Region {
    const KIND: FieldKind = FieldKind::Number;
    fn value(&self) -> Value<'_> {
        Value::Number(self.id)
    }
    fn feed(&self, to: &mut impl Feed) {
        to.number(self.id);
        self.start.feed(to);
        self.end.feed(to);
        to.number(self.epoch.conf_ver);
        to.number(self.epoch.version);
        to.number(self.peers.len() as u64);
        for peer in &self.peers {
            to.number(peer.id);
            to.number(peer.store);
            to.number(peer.role as u64);
        }
    }
}

/// Example: `region 5 [k1, k2) at 3.4: voter 7 on store 2, learner 8 on store 3`. The epoch is
/// written as version and configuration version.
impl fmt::Display for Region {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (start, end) = (self.start.escape_ascii(), self.end.escape_ascii());
        write!(out, "region {} [{start}, {end}) at {}.{}", self.id, self.epoch.version, self.epoch.conf_ver)?;
        for (number, peer) in self.peers.iter().enumerate() {
            let role = match peer.role() {
                Role::Voter => "voter",
                Role::Learner => "learner",
                Role::IncomingVoter => "incoming voter",
                Role::DemotingVoter => "demoting voter",
            };
            write!(out, "{} {role} {} on store {}", if number == 0 { ":" } else { "," }, peer.id, peer.store)?;
        }
        Ok(())
    }
}

/// The end of a range as a map key. Unlike the empty byte string, `Last` sorts after every key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
    /// The range ends before this key.
    Key(Bytes),
    /// The end of all keys.
    Last,
}

impl End {
    /// Converts the end of a range. Empty means the end of all keys.
    pub fn of(end: &Bytes) -> End {
        if end.is_empty() { End::Last } else { End::Key(end.clone()) }
    }
}

/// Whether a region can elect a leader without its lost peers. With `only_incoming` only the
/// incoming half of a joint configuration needs a majority.
pub fn has_majority(region: &Region, is_lost: impl Fn(&Peer) -> bool, only_incoming: bool) -> bool {
    let quorum = |roles: [Role; 2]| {
        let voters = || region.peers.iter().filter(|peer| roles.contains(&peer.role()));
        2 * voters().filter(|peer| is_lost(peer)).count() < voters().count()
    };
    quorum([Role::Voter, Role::IncomingVoter]) && (only_incoming || quorum([Role::Voter, Role::DemotingVoter]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_prints_its_range_epoch_and_peers() {
        let peer = |id, store, role: Role| Peer { id, store, role: role as i32 };
        let region = Region {
            id: 5,
            start: b"k1"[..].into(),
            end: Bytes::new(),
            epoch: Epoch { conf_ver: 4, version: 3 },
            peers: vec![peer(7, 2, Role::Voter), peer(8, 3, Role::Learner)],
        };
        assert_eq!(region.to_string(), "region 5 [k1, ) at 3.4: voter 7 on store 2, learner 8 on store 3");
    }
}
