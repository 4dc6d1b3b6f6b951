//! Facts about applying committed entries.

use bytes::Bytes;

use crate::{
    fact::{Digest, Text},
    region::{PeerId, RegionId},
};

events::facts! { component "apply";
    /// Apply has applied an entry. `kind` is `normal`, `conf-change` or `empty`, and `command` is
    /// the data of the entry.
    Applied "entry-applied" { region: RegionId, peer: PeerId, index: u64, term: u64, kind: Text, command: Bytes }
    /// Apply has written its state up to `index` to the engine. The write is durable if `synced` is
    /// set.
    Persisted "applied-persisted" { region: RegionId, peer: PeerId, index: u64, synced: bool }
    /// A store has hashed a region's content as of `index`, by a scan of the engine. `why` is
    /// `snapshot`, `split`, `merge`, `restart` or `compute-hash`.
    Hashed "content-hashed" { region: RegionId, peer: PeerId, index: u64, digest: Digest, keys: u64, why: Text }
    /// A replica's hash differs from the leader's hash.
    HashMismatch "content-hash-mismatch" { region: RegionId, peer: PeerId, index: u64, expected: Digest, found: Digest }
}
