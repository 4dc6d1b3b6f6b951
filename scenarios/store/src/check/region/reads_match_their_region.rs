//! Checks that a peer serves a read only for the current version of its region, and only for keys in its range.
//!
//! Clients rarely notice a read with an old epoch or an out-of-range key, because it returns a wrong value only if
//! another region has just written that key.

use harness::verdict::Class;
use node::{fact::Fact, store::fact::raft};

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, Topic};

pub const READS_MATCH_THEIR_REGION: CheckSpec<Store> = CheckSpec {
    name: "reads-match-their-region",
    family: "region",
    class: Class::Safety,
    property: "A peer serves a read only for the present version of its region, and only for keys of that region.",
    source: "TiKV's check_region_epoch and check_key_in_region",
    topics: &[Topic::Serving],
    make: || Box::new(ReadsMatchTheirRegion { judged: 0 }),
};

struct ReadsMatchTheirRegion {
    judged: u64,
}

impl Check<Store> for ReadsMatchTheirRegion {
    #[inline]
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let Body::Node(Fact::Raft(raft::Fact::ReadAdmitted { region, version, start, end })) = &event.body else {
            return Ok(());
        };
        let Some(replica) = context.processes().replica(event.node, *region) else { return Ok(()) };
        self.judged += 1;
        let Some(own) = &replica.region else {
            return Err(Violation::new("no-range", format!("a peer of region {region} serves a read without a range")));
        };
        if own.epoch.version != *version {
            return Err(Violation::new("other-epoch", format!("a peer of {own} serves a read for version {version}")));
        }
        if !own.contains(start) || (!own.end.is_empty() && *end > own.end) {
            let detail = format!("a peer of {own} serves a read of [{}, {})", start.escape_ascii(), end.escape_ascii());
            return Err(Violation::new("foreign-key", detail));
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
