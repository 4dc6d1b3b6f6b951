//! Checks that the engine holds exactly the data that the committed entries of a region produce.
//!
//! A store hashes the data of a region at splits, merges, restarts, convergence and on command. The reference knows the
//! digest at every recent index, so the checker verifies a lagging replica at its own index. It finds a key that a
//! compaction dropped, even if no client reads the key. `snapshot-equals-state` checks snapshots.

use node::{fact::Fact, store::fact::apply};

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, Topic};

pub const CONTENT_EQUALS_REFERENCE: CheckSpec<Store> = CheckSpec {
    name: "content-equals-reference",
    family: "region",
    class: Class::Safety,
    property: "The engine holds exactly the data that the committed entries of a region produce.",
    source: "TiKV's consistency check",
    topics: &[Topic::Apply],
    make: || Box::new(ContentEqualsReference { judged: 0 }),
};

struct ContentEqualsReference {
    judged: u64,
}

impl Check<Store> for ContentEqualsReference {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        match &event.body {
            Body::Node(Fact::Apply(apply::Fact::Hashed { region, peer, index, digest, keys, why }))
                if why.as_str() != "snapshot" =>
            {
                let Some(state) = context.reference().and_then(|reference| reference.at(*region, *index)) else {
                    return Ok(());
                };
                self.judged += 1;
                if (state.digest, state.keys) == (*digest, *keys) {
                    return Ok(());
                }
                let rule = if state.keys > *keys { "keys-missing" } else { "content-differs" };
                let detail = format!(
                    "peer {peer} of region {region} has {keys} keys with digest {:016x} at index {index} ({why}), but \
                     the committed entries produce {} keys with digest {:016x}",
                    digest.0, state.keys, state.digest.0
                );
                Err(Violation::new(rule, detail).at(why.as_str()))
            }
            Body::Node(Fact::Apply(apply::Fact::HashMismatch { region, peer, index, .. })) => {
                let detail = format!("peer {peer} of region {region} has other data at index {index} than its leader");
                Err(Violation::new("replicas-differ", detail))
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
