//! Injected disk faults.
//!
//! A [`FaultRule`] selects calls by kind, path and frequency. Faults never change the stored bytes.
//! Wrong bytes are computed when the file is read, or are kept in patches that hide the true bytes.
//! So lifting a rule restores the file exactly.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use harness::event::path_matches as matches;

use super::file::SECTOR_BYTES;
use crate::{
    event::DiskOp,
    lock::Mutex,
    seed::{Seed, Stream},
};

/// The effect of an injected fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The call fails with this error number, for example `libc::EIO` or `libc::ENOSPC`. After a
    /// failed sync, the writes before it never become durable.
    Error(i32),
    /// A read returns fewer bytes than asked for.
    ShortRead,
    /// The call takes this much longer.
    Stall(Duration),
    /// The bytes `offset..offset + len` read wrong.
    RotAt {
        /// The first byte.
        offset: u64,
        /// The number of bytes.
        len: u64,
    },
    /// Random sectors have one byte that reads wrong.
    Rot {
        /// The number of such sectors in a million.
        sectors_per_million: u32,
    },
    /// A write succeeds, but the disk keeps the old bytes.
    LostWrite,
    /// A write succeeds, but its bytes are at another offset of the same file.
    MisdirectedWrite,
    /// A sync succeeds, but makes nothing durable.
    FalseSync,
}

impl Fault {
    fn concerns(&self, op: DiskOp) -> bool {
        match self {
            Fault::Error(_) | Fault::Stall(_) => true,
            Fault::ShortRead | Fault::RotAt { .. } | Fault::Rot { .. } => op == DiskOp::Read,
            Fault::LostWrite | Fault::MisdirectedWrite => matches!(op, DiskOp::Write | DiskOp::Append),
            Fault::FalseSync => matches!(op, DiskOp::Sync | DiskOp::SyncDir),
        }
    }
}

/// Which calls a fault hits, and how often.
#[derive(Clone, Debug)]
pub struct FaultRule {
    /// The kinds of calls. An empty list selects all calls that the fault can hit.
    pub ops: Vec<DiskOp>,
    /// The paths. `*` matches any text.
    pub paths: Arc<str>,
    /// The rule hits `ratio` of `ratio_of` matching calls.
    pub ratio_of: u64,
    /// See `ratio_of`.
    pub ratio: u64,
    /// The largest number of hits.
    pub times: u64,
    /// The effect.
    pub fault: Fault,
}

impl FaultRule {
    /// A rule that hits all calls on these paths that the fault can hit.
    pub fn new(paths: &str, fault: Fault) -> Self {
        FaultRule { ops: Vec::new(), paths: paths.into(), ratio: 1, ratio_of: 1, times: u64::MAX, fault }
    }

    /// Restricts the rule to these kinds of calls.
    #[must_use]
    pub fn on(mut self, ops: &[DiskOp]) -> Self {
        self.ops = ops.to_vec();
        self
    }

    /// Hits a call with probability `num` / `den`.
    #[must_use]
    pub fn in_ratio(mut self, num: u64, den: u64) -> Self {
        (self.ratio, self.ratio_of) = (num, den);
        self
    }

    /// Limits the number of hits.
    #[must_use]
    pub fn at_most(mut self, times: u64) -> Self {
        self.times = times;
        self
    }
}

struct Active {
    id: u64,
    rule: FaultRule,
    /// The number of calls that the fault has changed.
    hits: Arc<AtomicU64>,
}

/// The rules of one disk.
pub(crate) struct Faults {
    state: Mutex<State>,
    seed: Seed,
}

struct State {
    active: Vec<Active>,
    next_id: u64,
    stream: Stream,
}

/// The effect of all rules on one call.
#[derive(Default, Clone, Copy)]
pub(crate) struct FaultHit {
    pub(crate) stall_ns: u64,
    /// The first matching rule that is neither a stall nor rot.
    pub(crate) fault: Option<(u64, Fault)>,
}

impl Faults {
    pub(crate) fn new(seed: Seed) -> Self {
        Faults { state: Mutex::new(State { active: Vec::new(), next_id: 1, stream: seed.stream() }), seed }
    }

    pub(crate) fn add(&self, rule: FaultRule, hits: Arc<AtomicU64>) -> u64 {
        let mut state = self.state.lock();
        let id = state.next_id;
        state.next_id += 1;
        state.active.push(Active { id, rule, hits });
        id
    }

    pub(crate) fn lift(&self, id: u64) {
        self.state.lock().active.retain(|active| active.id != id);
    }

    pub(crate) fn clear(&self) {
        self.state.lock().active.clear();
    }

    pub(crate) fn hit(&self, op: DiskOp, paths: [&str; 2]) -> FaultHit {
        let mut state = self.state.lock();
        let State { active, stream, .. } = &mut *state;
        let mut hit = FaultHit::default();
        for Active { id, rule, hits } in active.iter_mut() {
            let chosen = rule.ops.is_empty() || rule.ops.contains(&op);
            if !chosen
                || rule.times == 0
                || !rule.fault.concerns(op)
                || matches!(rule.fault, Fault::Rot { .. } | Fault::RotAt { .. })
            {
                continue;
            }
            if !paths.iter().any(|path| matches(&rule.paths, path)) || !stream.ratio(rule.ratio, rule.ratio_of) {
                continue;
            }
            if let Fault::Stall(stall) = rule.fault {
                hits.fetch_add(1, Ordering::Relaxed);
                rule.times -= 1;
                hit.stall_ns += stall.as_nanos() as u64;
            } else if hit.fault.is_none() {
                hits.fetch_add(1, Ordering::Relaxed);
                rule.times -= 1;
                hit.fault = Some((*id, rule.fault));
            }
        }
        hit
    }

    /// Applies rot to bytes that were read at `offset`. Returns whether it changed any.
    pub(crate) fn rot(&self, path: &str, inode: u64, offset: u64, bytes: &mut [u8]) -> bool {
        let state = self.state.lock();
        let end = offset + bytes.len() as u64;
        let mut rotten = false;
        for Active { id, rule, hits } in state.active.iter().filter(|active| matches(&active.rule.paths, path)) {
            let seed = self.seed.split("rot").split(*id).split(inode);
            let mut flip = |position: u64, by: u64| {
                if (offset..end).contains(&position) {
                    bytes[(position - offset) as usize] ^= (by as u8) | 1;
                    hits.fetch_add(1, Ordering::Relaxed);
                    rotten = true;
                }
            };
            match rule.fault {
                Fault::RotAt { offset: from, len } => {
                    for position in from.max(offset)..from.saturating_add(len).min(end) {
                        flip(position, seed.split(position).value());
                    }
                }
                Fault::Rot { sectors_per_million } => {
                    for sector in offset / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES) {
                        let mut stream = seed.split(sector).stream();
                        if stream.ratio(u64::from(sectors_per_million), 1_000_000) {
                            flip(sector * SECTOR_BYTES + stream.below(SECTOR_BYTES), stream.next_u64());
                        }
                    }
                }
                _ => {}
            }
        }
        rotten
    }

    /// The offset at which a misdirected write of `len` bytes ends up.
    pub(crate) fn misdirect(&self, len: u64, file_len: u64) -> u64 {
        self.state.lock().stream.below(file_len.saturating_sub(len) + 1)
    }

    pub(crate) fn short(&self, len: u64) -> u64 {
        self.state.lock().stream.below(len.max(1))
    }
}

/// Wrong bytes that hide the stored bytes of one file.
#[derive(Default)]
pub(crate) struct Patches {
    patches: Vec<Patch>,
}

struct Patch {
    rule: u64,
    offset: u64,
    bytes: Vec<u8>,
}

impl Patches {
    pub(crate) fn cover(&mut self, rule: u64, offset: u64, bytes: Vec<u8>) {
        self.patches.push(Patch { rule, offset, bytes });
    }

    /// Removes the patches of bytes that a successful write has replaced.
    pub(crate) fn uncover(&mut self, offset: u64, len: u64) {
        if self.patches.is_empty() {
            return;
        }
        let end = offset + len;
        let mut rest = Vec::new();
        for patch in self.patches.drain(..) {
            let patch_end = patch.offset + patch.bytes.len() as u64;
            if patch_end <= offset || patch.offset >= end {
                rest.push(patch);
                continue;
            }
            if patch.offset < offset {
                let bytes = patch.bytes[..(offset - patch.offset) as usize].to_vec();
                rest.push(Patch { rule: patch.rule, offset: patch.offset, bytes });
            }
            if patch_end > end {
                let bytes = patch.bytes[(end - patch.offset) as usize..].to_vec();
                rest.push(Patch { rule: patch.rule, offset: end, bytes });
            }
        }
        self.patches = rest;
    }

    pub(crate) fn lift(&mut self, rule: u64) {
        self.patches.retain(|patch| patch.rule != rule);
    }

    pub(crate) fn clear(&mut self) {
        self.patches.clear();
    }

    /// Applies the patches to bytes that were read at `offset`. Returns whether they changed any.
    pub(crate) fn apply(&self, offset: u64, bytes: &mut [u8]) -> bool {
        let end = offset + bytes.len() as u64;
        let mut changed = false;
        for patch in &self.patches {
            let from = patch.offset.max(offset);
            let to = (patch.offset + patch.bytes.len() as u64).min(end);
            if from < to {
                let source = &patch.bytes[(from - patch.offset) as usize..(to - patch.offset) as usize];
                let target = &mut bytes[(from - offset) as usize..(to - offset) as usize];
                changed |= source != &*target;
                target.copy_from_slice(source);
            }
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_matches_any_text() {
        for (pattern, path, matched) in [
            ("a/b", "a/b", true),
            ("*", "x/y", true),
            ("a/*", "b/a/c", false),
            ("*.sst", "db/1.sst", true),
            ("r*/*.log", "raft/7.log", true),
        ] {
            assert_eq!(matches(pattern, path), matched, "{pattern} {path}");
        }
    }

    #[test]
    fn a_write_removes_only_the_patches_of_its_bytes() {
        let mut patches = Patches::default();
        patches.cover(1, 10, vec![9; 10]);
        patches.uncover(13, 4);
        let mut bytes = [0; 30];
        assert!(patches.apply(0, &mut bytes));
        let spoiled: Vec<usize> = (0..30).filter(|&at| bytes[at] == 9).collect();
        assert_eq!(spoiled, [10, 11, 12, 17, 18, 19]);
        patches.lift(1);
        assert!(!patches.apply(0, &mut [0; 30]));
    }
}
