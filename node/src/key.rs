//! The keys that a store writes to the engine: user data keys ([`engine::key`]), and local keys for its own state.
//!
//! Local keys start with `\x01` and are in the column family `raft`.

use bytes::Bytes;

pub use engine::key::*;

use crate::region::RegionId;

const LOCAL: u8 = 1;

fn local(region: RegionId, suffix: u8) -> Bytes {
    let mut out = [LOCAL, 3, 0, 0, 0, 0, 0, 0, 0, 0, suffix];
    out[2..10].copy_from_slice(&region.to_be_bytes());
    Bytes::copy_from_slice(&out)
}

/// The key of a region's state: range, peers, and `Normal`, `Applying` or `Tombstone`.
pub fn region_state(region: RegionId) -> Bytes {
    local(region, 1)
}

/// The key of a region's apply state: applied index, truncated index and term.
pub fn apply_state(region: RegionId) -> Bytes {
    local(region, 2)
}

/// The key of the raft state of a snapshot that is being applied, until the raft log has that
/// state.
pub fn snapshot_raft_state(region: RegionId) -> Bytes {
    local(region, 3)
}

/// The key of the record of an uninitialized peer, which has no range yet. It differs from the key
/// of the region state, because a split may write that state at the same time. If both exist, the
/// region state is valid.
pub fn uninitialized_peer(region: RegionId) -> Bytes {
    local(region, 4)
}

/// The key of the list of regions that were merged into a region.
pub fn merge_sources(region: RegionId) -> Bytes {
    local(region, 5)
}

/// The range of the states of all regions.
pub fn all_region_states() -> (Bytes, Bytes) {
    (Bytes::from_static(&[LOCAL, 3]), Bytes::from_static(&[LOCAL, 4]))
}

/// The region and the kind of a key: 1 region, 2 apply, 3 snapshot raft state, 4 uninitialized
/// peer, 5 merge sources.
pub fn parse_local(key: &[u8]) -> Option<(RegionId, u8)> {
    let rest = key.strip_prefix(&[LOCAL, 3])?;
    let (id, suffix) = rest.split_at_checked(8)?;
    let [suffix] = suffix else { return None };
    Some((u64::from_be_bytes(id.try_into().ok()?), *suffix))
}

/// The key of the store's identity.
pub fn store_ident() -> Bytes {
    Bytes::from_static(&[LOCAL, 1])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_keys_parse_back() {
        assert_eq!(parse_local(&apply_state(7)), Some((7, 2)));
        assert_eq!(parse_local(&version_key(b"x", 1)), None);
        let (start, end) = all_region_states();
        assert!(region_state(0) >= start && snapshot_raft_state(u64::MAX) < end);
    }
}
