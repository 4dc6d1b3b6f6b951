//! Checks that every key behaves like a register.
//!
//! The store refuses a write whose timestamp is below the newest version of the key. So the timestamps give the order
//! of the writes. If this order is known, two rules make a history linearizable. Once an operation has shown a version,
//! operations that begin after its end show no older one. No operation shows a version that was never written. The
//! checker applies these rules to each response, in linear time (Gibbons and Korach 1997).
//!
//! * No client may see a write that failed. A write with an unknown outcome may have taken effect
//!   or not.
//! * A compare-and-swap must directly follow the version that it expected.
//! * Each part of a scan reads all its keys at one moment. This moment is not before the beginning
//!   of any write that the part shows.
//!
//! Reads without a value are ambiguous: garbage collection removes the tombstone of a deletion, and
//! then there is no version. At the end of the run, the checker knows the outcome of every
//! deletion. It then assigns each of these reads to the oldest possible deletion. A deletion with
//! an unknown outcome is possible if its time and its expected version allow it, even if a
//! compare-and-swap rules it out. So the checker may miss a violation, but it never reports a false
//! one, and it needs no search.
//!
//! If unsafe recovery loses writes, keys go back to the versions that survive. An operation that
//! began before the loss may still show a lost version or a lost deletion, for example a scan that
//! had to wait for its next region.

mod key;

use std::collections::BTreeMap;

use failpoints::mark;
use node::region::Region;

use harness::verdict::Class;

use super::super::{
    Check, CheckContext, CheckSpec, Judged, Store, Violation,
    context::{
        client_ops::{Op, WriteState},
        keys::PerKey,
    },
};
use crate::{
    event::{Body, ClientEvent, Event, OpOutcome, Request, ScanPart, SeenVersion, Topic},
    site::check as site,
};
use key::Key;

pub const LINEARIZABLE: CheckSpec<Store> = CheckSpec {
    name: "linearizable",
    family: "client",
    class: Class::Safety,
    property: "Every key behaves like a register: each operation takes effect once between its start and its end.",
    source: "Herlihy and Wing 1990; tikv#9208",
    topics: &[Topic::Client, Topic::Region, Topic::Recovery],
    make: || Box::new(Linearizable::default()),
};

#[derive(Default)]
struct Linearizable {
    keys: PerKey<Key>,
    /// Timestamps of lost writes, and the number of the event that lost them.
    lost: BTreeMap<u64, u64>,
    judged: u64,
}

/// An operation, and the numbers of the events with which it began and ended.
#[derive(Clone, Copy)]
struct Span {
    op: u64,
    invoked: u64,
    returned: u64,
}

impl Linearizable {
    /// Judges a version that an operation showed.
    fn version_seen(&mut self, span: Span, seen: &SeenVersion, context: &CheckContext) -> Judged {
        self.judged += 1;
        let timestamp = seen.timestamp;
        let write = context.client_ops().write(timestamp);
        let name = seen.key.escape_ascii();
        let Some((write, (number, edit))) = write.and_then(|write| Some((write, write.edit(&seen.key)?))) else {
            let detail = format!("a read of `{name}` returns version {timestamp}, which no client wrote");
            return Err(Violation::new("version-from-nowhere", detail));
        };
        if write.state == WriteState::Failed {
            let detail = format!("a read of `{name}` returns version {timestamp}, but this write failed");
            return Err(Violation::new("failed-write-seen", detail));
        }
        if edit.value != seen.value {
            let text = |value: Option<u64>| match value {
                Some(digest) => format!("a value with digest {digest:016x}"),
                None => "a tombstone".to_owned(),
            };
            let (read, written) = (text(seen.value), text(edit.value));
            let detail =
                format!("a read of `{name}` returns {read} for version {timestamp}, but a client wrote {written}");
            return Err(Violation::new("value-differs", detail));
        }
        if self.began_before_loss(span, timestamp) {
            return Ok(());
        }
        let key = self.keys.at(number);
        key.took_effect(&seen.key, timestamp, edit.expect, context)?;
        key.read(&seen.key, span, timestamp)
    }

    /// Judges an operation that found no version of a key. A key without a number was never written.
    fn nothing_seen(&mut self, span: Span, key: &[u8], context: &CheckContext) -> Judged {
        self.judged += 1;
        let Some(number) = context.client_ops().keys().number(key) else { return Ok(()) };
        self.absent(span, key, number, context)
    }

    /// Judges an answer that lacks a key which a client has tried to write.
    fn absent(&mut self, span: Span, key: &[u8], number: usize, context: &CheckContext) -> Judged {
        let deletions = || context.client_ops().keys().deletions(key, ..);
        if !self.lost.is_empty() && deletions().any(|deletion| self.began_before_loss(span, deletion)) {
            return Ok(());
        }
        self.keys.at(number).read_nothing(key, span, context)
    }

    fn part(&mut self, span: Span, part: &ScanPart, context: &CheckContext) -> Judged {
        let writes = part.seen.iter().filter_map(|seen| context.client_ops().write(seen.timestamp));
        let moment = Span { invoked: writes.map(|write| write.invoked).fold(span.invoked, u64::max), ..span };
        for seen in &part.seen {
            if seen.value.is_none() {
                let detail = format!("a scan returns `{}` without a value", seen.key.escape_ascii());
                return Err(Violation::new("tombstone-in-scan", detail));
            }
            self.version_seen(moment, seen, context)?;
        }
        for (name, number) in context.client_ops().keys().between(&part.start, &part.end) {
            if part.seen.binary_search_by(|seen| seen.key.cmp(name)).is_err() {
                self.judged += 1;
                self.absent(moment, name, number, context)?;
            }
        }
        Ok(())
    }

    fn written(&mut self, span: Span, op: &Op, timestamp: u64, context: &CheckContext) -> Judged {
        if !op.timestamps().contains(&timestamp) {
            let detail =
                format!("operation {} was acknowledged with timestamp {timestamp}, which it never used", op.op);
            return Err(Violation::new("acknowledged-elsewhere", detail));
        }
        let write = context.client_ops().write(timestamp).filter(|_| !self.began_before_loss(span, timestamp));
        for (number, edit) in write.iter().flat_map(|write| write.numbered_edits()) {
            self.judged += 1;
            let key = self.keys.at(number);
            key.took_effect(&edit.key, timestamp, edit.expect, context)?;
            key.write(span, timestamp);
        }
        self.attempts_failed(op, Some(timestamp), context)
    }

    /// Whether unsafe recovery lost a version after an operation that shows it had begun.
    fn began_before_loss(&self, span: Span, timestamp: u64) -> bool {
        self.lost.get(&timestamp).is_some_and(|lost_at| span.invoked < *lost_at)
    }

    /// Forgets writes that unsafe recovery lost.
    fn lose_writes(&mut self, timestamps: &[u64], event: u64, context: &CheckContext) {
        for &timestamp in timestamps {
            self.lost.insert(timestamp, event);
            let Some(write) = context.client_ops().write(timestamp) else { continue };
            write.numbered_edits().for_each(|(number, _)| self.keys.at(number).forget(timestamp));
        }
    }

    /// Forgets all versions in a range whose data may be lost. Some of them belong to surviving
    /// regions that had this range before a split.
    fn lose_range(&mut self, region: &Region, event: u64, context: &CheckContext) {
        for (_, number) in context.client_ops().keys().between(&region.start, &region.end) {
            let key = self.keys.at(number);
            for timestamp in key.versions() {
                let known = self.lost.insert(timestamp, event);
                mark!(context.marks(), site::RANGE_IS_LOST_WITH_OTHER_DATA, known.is_none());
                key.forget(timestamp);
            }
        }
    }

    /// Judges the failed attempts of a write: all except the one with timestamp `applied`.
    fn attempts_failed(&mut self, op: &Op, applied: Option<u64>, context: &CheckContext) -> Judged {
        for timestamp in op.timestamps().iter().copied().filter(|timestamp| Some(*timestamp) != applied) {
            let write = context.client_ops().write(timestamp);
            let mut edits = write.iter().flat_map(|write| write.numbered_edits());
            let has_taken_effect = |number| self.keys.get(number).is_some_and(|key| key.has_taken_effect(timestamp));
            if let Some((_, edit)) = edits.find(|(number, _)| has_taken_effect(*number)) {
                let name = edit.key.escape_ascii();
                let detail =
                    format!("the write of `{name}` with timestamp {timestamp} failed, but a client has seen it");
                return Err(Violation::new("failed-write-seen", detail));
            }
        }
        Ok(())
    }
}

impl Check<Store> for Linearizable {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if let Some(cut) = context.cuts().new_cut() {
            self.lose_writes(&cut.lost, event.seq, context);
            if let Some(region) = &cut.lost_range {
                self.lose_range(region, event.seq, context);
            }
            return Ok(());
        }
        let Body::Client(ClientEvent::Returned { op, outcome, .. }) = &event.body else { return Ok(()) };
        let Some(op) = context.client_ops().ended(*op).filter(|op| op.snapshot().is_none()) else { return Ok(()) };
        let span = Span { op: op.op, invoked: op.invoked, returned: event.seq };
        match outcome {
            OpOutcome::Written { timestamp } => self.written(span, op, *timestamp, context),
            OpOutcome::Got(seen) if seen.timestamp == 0 => self.nothing_seen(span, &seen.key, context),
            OpOutcome::Got(seen) => self.version_seen(span, seen, context),
            OpOutcome::Scanned { parts } => parts.iter().try_for_each(|part| self.part(span, part, context)),
            OpOutcome::Failed { found, .. } => {
                self.attempts_failed(op, None, context)?;
                let Request::Write { edits } = &op.ask else { return Ok(()) };
                match (&edits[..], found) {
                    ([edit], Some(0)) => self.nothing_seen(span, &edit.key, context),
                    ([edit], Some(found)) => {
                        let write = context.client_ops().write(*found);
                        let value = write.and_then(|write| write.edit(&edit.key)?.1.value);
                        let seen = SeenVersion { key: edit.key.clone(), timestamp: *found, value };
                        self.version_seen(span, &seen, context)
                    }
                    _ => Ok(()),
                }
            }
            OpOutcome::Unknown => Ok(()),
        }
    }

    fn finish(&mut self, context: &CheckContext) -> Judged {
        let mut keys = context.client_ops().keys().between(b"", b"");
        keys.try_for_each(|(name, number)| self.keys.at(number).finish(name, context))
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
