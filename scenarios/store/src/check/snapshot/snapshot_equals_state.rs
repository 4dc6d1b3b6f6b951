//! Checks that a snapshot holds exactly the data of its region at the index of the snapshot.
//!
//! A store hashes the data of a snapshot when it generates the snapshot and when it has applied it.
//! The checker compares the digest with the reference data. If a store takes a snapshot before it
//! flushes the batch of that index, the snapshot lacks the writes of the batch.

use node::{fact::Fact, store::fact::apply};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, Topic};

pub const SNAPSHOT_EQUALS_STATE: CheckSpec<Store> = CheckSpec {
    name: "snapshot-equals-state",
    family: "snapshot",
    class: Class::Safety,
    property: "A snapshot holds exactly the data of its region at the index of the snapshot.",
    source: "tikv#4716; Ongaro's thesis, section 5.1",
    topics: &[Topic::Apply],
    make: || Box::new(SnapshotEqualsState { judged: 0 }),
};

struct SnapshotEqualsState {
    judged: u64,
}

impl Check<Store> for SnapshotEqualsState {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let Body::Node(Fact::Apply(apply::Fact::Hashed { region, peer, index, digest, keys, why })) = &event.body
        else {
            return Ok(());
        };
        if why.as_str() != "snapshot" {
            return Ok(());
        }
        let Some(state) = context.reference().and_then(|reference| reference.at(*region, *index)) else {
            return Ok(());
        };
        self.judged += 1;
        if (state.digest, state.keys) == (*digest, *keys) {
            return Ok(());
        }
        let detail = format!(
            "the snapshot of region {region} at index {index} on peer {peer} has {keys} keys with digest {:016x}, but \
             the region has {} keys with digest {:016x} there",
            digest.0, state.keys, state.digest.0
        );
        Err(Violation::new("not-the-state", detail))
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
