//! Configures thread stalls, which expose races, and describes the stalls that occurred.
//!
//! A *stall* keeps a thread from running for a short time, while the others continue. Most occur at *stall points*:
//! instructions with a breakpoint, such as atomic operations, calls and memory accesses. The kernel model picks the
//! stalls, and keeps a journal of them and of what other threads did meanwhile. This module turns that journal into
//! function names and source lines for reports.

use std::collections::{BTreeMap, BTreeSet};

use super::{Cluster, HostId};
use crate::kernel::{
    call,
    delays::GROUPINGS,
    stall_points::Kind,
    stalls::{EntryKind, JournalEntry},
};
pub use crate::stall_points::PrivateStallPoints;

/// The maximum length of [`Stall::meanwhile`], which lists the sites that other threads passed during one stall.
const MEANWHILE_MAX: usize = 64;

/// Statistics about all thread stalls of a run so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct StallTotals {
    /// The number of stalls.
    pub count: u64,
    /// The length of the longest stall, not counting those just before a process exits.
    pub longest_ns: u64,
    /// The simulated time during which at least one thread was stalled.
    pub total_ns: u64,
    /// The hash groups that contain at least one of the run's stalls or delays, as bit sets.
    /// [`Cluster::leave_out_delays`] can suppress these groups.
    pub groups: [u64; GROUPINGS],
}

/// A period during which the simulator kept one thread from running, or a spurious wake-up that it injected.
#[derive(Clone, Debug)]
pub struct Stall {
    /// The machine that the thread runs on.
    pub host: HostId,
    /// The ID of the thread.
    pub tid: u32,
    /// The name of the thread, which is usually that of its executable.
    pub thread: String,
    /// The simulated time at which the stall began.
    pub at_ns: u64,
    /// The length of the stall.
    pub lasting_ns: u64,
    /// If the stall was timed to outlast another thread's sleep or timeout, the length of that wait. Otherwise zero.
    pub outlasted_ns: u64,
    /// The point at which the thread stalled.
    pub site: Site,
    /// The first points that the machine's other threads passed during the stall, in order, each with the thread's ID.
    pub meanwhile: Vec<(u32, Site)>,
}

/// A point in a thread's execution at which it stalled, or that it passed while another thread was stalled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Site {
    /// Just before a machine instruction.
    Code {
        /// The function that contains the instruction. Without symbols, this is the file name and an offset.
        function: String,
        /// The source file and the line number, if there is debug information.
        line: Option<(String, u32)>,
    },
    /// Between two Python bytecodes.
    Bytecode,
    /// In a thread that runs code that its runtime has generated, as in Java.
    GeneratedCode,
    /// Just before the thread's first system call.
    Start,
    /// Just after the system call with this name.
    Call(&'static str),
    /// Just before the thread's process exits.
    Exit,
    /// In a futex wait that returns although no other thread woke it.
    SpuriousWakeUp,
}

impl Cluster {
    /// From now on, suspends threads before some of their instructions, to expose races. Each such stall lasts up to
    /// `longest_ns`. With zero, no further stalls begin.
    pub fn set_stalls(&mut self, longest_ns: u64) {
        self.memory.stalls().longest_ns = longest_ns;
    }

    /// Makes this run record which stall points (instructions before which a thread can be suspended) access memory
    /// that threads share. The run ends early once it has seen enough. [`Cluster::private_stall_points`] returns the
    /// result.
    pub fn record_memory_sharing(&mut self) {
        self.memory.sharing().is_recording = true;
    }

    /// Returns the instructions that accessed only thread-private memory since [`Cluster::record_memory_sharing`]. They
    /// are unlikely to be part of a race, so other runs need not stall threads there.
    pub fn private_stall_points(&mut self) -> PrivateStallPoints {
        let mut seen_shared = BTreeSet::new();
        let mut seen_private = BTreeSet::new();
        for (point, is_shared) in self.memory.sharing().accesses() {
            if is_shared {
                seen_shared.insert(point);
            } else {
                seen_private.insert(point);
            }
        }
        let only_private = &seen_private - &seen_shared;
        let (points, finder) = self.memory.stall_points();
        finder.offsets_by_file(points, &only_private)
    }

    /// Keeps threads from being stalled before these instructions, so that stalls go to instructions that can be part
    /// of a race. Call it before the first program starts.
    pub fn exclude_stall_points(&mut self, points: PrivateStallPoints) {
        self.memory.stalls().skips_private_points = !points.is_empty();
        let (_, finder) = self.memory.stall_points();
        finder.excluded = points;
    }

    /// Suppresses some of the run's delays and stalls, so that `shrink` can find the ones that a failure needs.
    ///
    /// The kernel model hashes each delay or stall into a group, in several independent ways. For each of those ways,
    /// `groups` has one bit per group. A delay or stall is suppressed if the bit of any of its groups is set.
    pub fn leave_out_delays(&mut self, groups: [u64; GROUPINGS]) {
        self.memory.delays().removed_groups = groups;
    }

    /// Returns the number and the lengths of the thread stalls so far.
    pub fn stall_totals(&mut self) -> StallTotals {
        let groups = self.memory.delays().occurred_groups;
        let stalls = self.memory.stalls();
        StallTotals { count: stalls.count, longest_ns: stalls.longest_so_far_ns, total_ns: stalls.total_ns, groups }
    }

    /// Describes the run's first stalls, as many as fit into the kernel model's journal. This reads debug information
    /// for each of them, so call it only if there are few.
    pub fn stalls(&mut self) -> Vec<Stall> {
        let journal = self.memory.stalls().journal().to_vec();
        let mut site_cache = BTreeMap::new();
        let mut cached_site = |entry: &JournalEntry| {
            let key = (entry.kind as u8, entry.subject);
            site_cache.entry(key).or_insert_with(|| self.describe_site(entry)).clone()
        };

        let mut stalls = Vec::new();
        for (index, entry) in journal.iter().enumerate() {
            // The remaining entries record what other threads did during a stall.
            let is_stall = entry.duration_ns > 0 || entry.kind == EntryKind::SpuriousWakeUp;
            if !is_stall {
                continue;
            }
            let end_ns = entry.at_ns + entry.duration_ns;
            let during = journal[index..].iter().take_while(|other| other.at_ns < end_ns);
            let by_other_threads = during.filter(|other| other.tid != entry.tid && other.host == entry.host);
            let name = entry.thread_name.split(|byte| *byte == 0).next().unwrap_or_default();
            stalls.push(Stall {
                host: entry.host,
                tid: entry.tid,
                thread: String::from_utf8_lossy(name).into_owned(),
                at_ns: entry.at_ns,
                lasting_ns: entry.duration_ns,
                outlasted_ns: entry.outlasted_wait_ns,
                site: cached_site(entry),
                meanwhile: by_other_threads.take(MEANWHILE_MAX).map(|other| (other.tid, cached_site(other))).collect(),
            });
        }
        stalls
    }

    /// Returns the times at which the run's first stalls between Python bytecodes began.
    pub fn python_stall_times(&mut self) -> Vec<u64> {
        let journal = self.memory.stalls().journal().to_vec();
        let (table, _) = self.memory.stall_points();
        let is_python = |entry: &JournalEntry| match entry.kind {
            EntryKind::StallPoint => table.points[entry.subject as usize].kind == Kind::Interpreter,
            kind => kind == EntryKind::Bytecode,
        };
        journal.iter().filter(|entry| entry.duration_ns > 0 && is_python(entry)).map(|entry| entry.at_ns).collect()
    }

    /// Works out where a thread was at an entry of the stall journal. For an instruction, this looks up its function
    /// and source line.
    fn describe_site(&mut self, entry: &JournalEntry) -> Site {
        // This is the index of a stall point, or the number of a system call.
        let subject = entry.subject as usize;
        let (points, finder) = self.memory.stall_points();
        match entry.kind {
            EntryKind::StallPoint if points.points[subject].kind == Kind::Interpreter => Site::Bytecode,
            EntryKind::StallPoint => {
                let (file, source) = finder.source(points, subject).unwrap_or(("".as_ref(), Default::default()));
                let name = file.file_name().unwrap_or_default().to_string_lossy();
                let function =
                    source.function.unwrap_or_else(|| format!("{name}+{:#x}", points.points[subject].offset));
                Site::Code { function, line: source.line }
            }
            EntryKind::Call => Site::Call(call::name(subject)),
            EntryKind::Bytecode => Site::Bytecode,
            EntryKind::GeneratedCode => Site::GeneratedCode,
            EntryKind::Start => Site::Start,
            EntryKind::Exit => Site::Exit,
            _ => Site::SpuriousWakeUp,
        }
    }
}
