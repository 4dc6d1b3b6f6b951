//! Checks that a scan of a region sees either all writes of a batch or none.
//!
//! A scan reads each region at one moment and reports each region as one part. If a part shows one
//! write of a batch, it must show the same or a newer version of every other key of the batch in
//! its range. A key may be missing if the batch deleted it, or if a newer deletion may have taken
//! effect. An unsafe recovery may lose the keys of a batch that a split has put into another region.

use std::sync::Arc;

use node::region::Region;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation, context::client_ops::StampedWrite};
use crate::event::{Body, ClientEvent, Event, OpOutcome, ScanPart, SeenVersion, Topic};

pub const ATOMIC_BATCHES: CheckSpec<Store> = CheckSpec {
    name: "atomic-batches",
    family: "client",
    class: Class::Safety,
    property: "A scan of a region sees either all writes of a batch or none.",
    source: "isolation of single-region batches",
    topics: &[Topic::Client, Topic::Region, Topic::Recovery],
    make: || Box::new(AtomicBatches::default()),
};

#[derive(Default)]
struct AtomicBatches {
    /// The ranges whose data a recovery has lost, each with the number of that event.
    lost: Vec<(Arc<Region>, u64)>,
    judged: u64,
}

impl AtomicBatches {
    fn judge(&mut self, part: &ScanPart, batch: &StampedWrite, shown: &SeenVersion, context: &CheckContext) -> Judged {
        self.judged += 1;
        let timestamp = shown.timestamp;
        let inside = |key: &[u8]| key >= &part.start[..] && (part.end.is_empty() || key < &part.end[..]);
        for edit in batch.edits.iter().filter(|edit| inside(&edit.key)) {
            let position = part.seen.binary_search_by(|seen| seen.key.cmp(&edit.key)).ok();
            let found = position.map(|position| part.seen[position].timestamp);
            let is_legal = match found {
                Some(found) => found >= timestamp,
                None => edit.value.is_none() || context.client_ops().may_be_deleted(&edit.key, timestamp + 1..),
            };
            let has_lost_it = |(range, seq): &(Arc<Region>, u64)| {
                batch.stamped < *seq && range.contains(&edit.key) && !range.contains(&shown.key)
            };
            if !is_legal && !self.lost.iter().any(has_lost_it) {
                let found = found.map_or_else(|| "is missing".to_owned(), |found| format!("has timestamp {found}"));
                let detail = format!(
                    "a scan of region {} sees the batch with timestamp {timestamp}, but its key `{}` {found}",
                    part.region,
                    edit.key.escape_ascii()
                );
                return Err(Violation::new("batch-torn", detail));
            }
        }
        Ok(())
    }
}

impl Check<Store> for AtomicBatches {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if let Some(range) = context.cuts().new_cut().and_then(|cut| cut.lost_range.clone()) {
            self.lost.push((range, event.seq));
        }
        let Body::Client(ClientEvent::Returned { outcome: OpOutcome::Scanned { parts }, .. }) = &event.body else {
            return Ok(());
        };
        for part in parts.iter() {
            for seen in &part.seen {
                let Some(write) = context.client_ops().write(seen.timestamp) else { continue };
                if write.edits.len() > 1 {
                    self.judge(part, write, seen, context)?;
                }
            }
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
