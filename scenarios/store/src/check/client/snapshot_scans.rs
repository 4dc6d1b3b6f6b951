//! Checks that a scan as of a timestamp returns the newest version at or below it of every key.
//!
//! The store refuses a write whose timestamp is below the newest version of its key. So if a client
//! knew a version before the scan got its timestamp, the scan must return this version or a newer
//! one. This also holds for old versions that collection may drop soon: the store either keeps them
//! or refuses the scan.
//!
//! A scan must not return a version that no client wrote. A missing key is legal if a deletion may
//! have taken effect. The checker ignores operations that began before unsafe recovery lost writes.

use std::collections::BTreeMap;

use harness::verdict::Class;

use super::super::{
    Check, CheckContext, CheckSpec, Judged, Store, Violation,
    context::{cuts::Cut, keys::PerKey},
};
use crate::event::{Body, ClientEvent, Event, OpOutcome, Request, ScanPart, Topic};

pub const SNAPSHOT_SCANS: CheckSpec<Store> = CheckSpec {
    name: "snapshot-scans",
    family: "client",
    class: Class::Safety,
    property: "A scan as of a timestamp returns the newest version at or below it of every key.",
    source: "Peng and Dabek 2010, section 2.2; tikv#17282",
    topics: &[Topic::Client, Topic::Region, Topic::Recovery],
    make: || Box::new(SnapshotScans::default()),
};

#[derive(Default)]
struct SnapshotScans {
    keys: PerKey<Key>,
    /// The event with which unsafe recovery last lost writes.
    last_loss: u64,
    judged: u64,
}

#[derive(Default)]
struct Key {
    /// The versions that clients know, each with the event from which on they know it.
    known: BTreeMap<u64, u64>,
}

impl Key {
    fn learn(&mut self, timestamp: u64, event: u64) {
        self.known.entry(timestamp).or_insert(event);
    }

    /// The newest version at or below a timestamp that a client knew before an event.
    fn newest(&self, at: u64, event: u64) -> Option<u64> {
        self.known.range(..=at).rev().find(|(_, known)| **known < event).map(|(timestamp, _)| *timestamp)
    }
}

impl SnapshotScans {
    fn lose_writes(&mut self, cut: &Cut, event: u64, context: &CheckContext) {
        self.last_loss = event;
        for timestamp in &cut.lost {
            let write = context.client_ops().write(*timestamp);
            for (number, _) in write.iter().flat_map(|write| write.numbered_edits()) {
                self.keys.at(number).known.remove(timestamp);
            }
        }
        if let Some(region) = &cut.lost_range {
            let inside = context.client_ops().keys().between(&region.start, &region.end);
            inside.for_each(|(_, number)| self.keys.at(number).known.clear());
        }
    }

    /// Judges the answer of one region to a scan as of `at`, which got its timestamp with the event
    /// `stamped`.
    fn judge(&mut self, part: &ScanPart, at: u64, stamped: u64, context: &CheckContext) -> Judged {
        self.judged += 1;
        if let Some(seen) = part.seen.iter().find(|seen| seen.timestamp > at) {
            let (name, version) = (seen.key.escape_ascii(), seen.timestamp);
            let detail = format!("a scan as of {at} returns version {version} of `{name}`");
            return Err(Violation::new("newer-than-asked", detail));
        }
        for (name, number) in context.client_ops().keys().between(&part.start, &part.end) {
            let Some(newest) = self.keys.get(number).and_then(|key| key.newest(at, stamped)) else { continue };
            let seen = part.seen.binary_search_by(|seen| seen.key.cmp(name)).ok().map(|at| &part.seen[at]);
            let (is_legal, found) = match seen {
                Some(seen) => (seen.timestamp >= newest, format!("version {}", seen.timestamp)),
                None => (context.client_ops().may_be_deleted(name, newest..=at), "nothing".to_owned()),
            };
            if !is_legal {
                let detail = format!(
                    "a scan of region {} as of {at} finds {found} for `{}`, but a client knew version {newest} before \
                     the scan got its timestamp",
                    part.region,
                    name.escape_ascii()
                );
                return Err(Violation::new("version-missing", detail));
            }
        }
        Ok(())
    }
}

impl Check<Store> for SnapshotScans {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if let Some(cut) = context.cuts().new_cut() {
            self.lose_writes(cut, event.seq, context);
            return Ok(());
        }
        let Body::Client(ClientEvent::Returned { op, outcome, .. }) = &event.body else { return Ok(()) };
        let Some(op) = context.client_ops().ended(*op).filter(|op| op.invoked > self.last_loss) else { return Ok(()) };
        match (&op.ask, outcome, op.snapshot()) {
            (Request::Write { .. }, OpOutcome::Written { timestamp }, _) => {
                let write = context.client_ops().write(*timestamp);
                for (number, _) in write.iter().flat_map(|write| write.numbered_edits()) {
                    self.keys.at(number).learn(*timestamp, event.seq);
                }
            }
            (_, OpOutcome::Scanned { parts }, Some(at)) => {
                for part in parts.iter() {
                    self.judge(part, at, op.stamped, context)?;
                }
                for seen in parts.iter().flat_map(|part| &part.seen) {
                    let write = context.client_ops().write(seen.timestamp);
                    let Some((number, _)) = write.and_then(|write| write.edit(&seen.key)) else {
                        let (name, version) = (seen.key.escape_ascii(), seen.timestamp);
                        let detail = format!("a scan returns version {version} of `{name}`, which no client wrote");
                        return Err(Violation::new("version-from-nowhere", detail));
                    };
                    self.keys.at(number).learn(seen.timestamp, event.seq);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
