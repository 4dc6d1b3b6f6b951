//! Counts what a run costs: messages and disk calls.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use harness::report::MessageEnd;

use crate::{
    TraceStep,
    event::{DiskOp, Event},
};

/// The counts of a run. Only the thread of the run changes them.
#[derive(Default)]
pub(super) struct Counts {
    messages: AtomicU64,
    message_bytes: AtomicU64,
    disk_writes: AtomicU64,
    written_bytes: AtomicU64,
    disk_syncs: AtomicU64,
    disk_reads: AtomicU64,
    read_bytes: AtomicU64,
}

fn add(count: &AtomicU64, amount: u64) {
    count.store(count.load(Relaxed) + amount, Relaxed);
}

impl Counts {
    #[inline]
    pub(super) fn on(&self, step: &TraceStep) {
        match &step.event {
            Event::Frame(frame) if matches!(frame.fate, MessageEnd::Delivered | MessageEnd::Dropped) => {
                add(&self.messages, 1);
                add(&self.message_bytes, frame.bytes.len() as u64);
            }
            Event::Disk(disk) => match disk.op {
                DiskOp::Write | DiskOp::Append => {
                    add(&self.disk_writes, 1);
                    add(&self.written_bytes, disk.len);
                }
                DiskOp::Sync | DiskOp::SyncDir => add(&self.disk_syncs, 1),
                DiskOp::Read => {
                    add(&self.disk_reads, 1);
                    add(&self.read_bytes, disk.len);
                }
                _ => {}
            },
            _ => {}
        }
    }

    /// All counts, with their names.
    pub(super) fn named(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let all = [
            ("messages", &self.messages),
            ("message bytes", &self.message_bytes),
            ("disk writes", &self.disk_writes),
            ("written bytes", &self.written_bytes),
            ("disk syncs", &self.disk_syncs),
            ("disk reads", &self.disk_reads),
            ("read bytes", &self.read_bytes),
        ];
        all.map(|(name, count)| (name, count.load(Relaxed))).into_iter()
    }
}
