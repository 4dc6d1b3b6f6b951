//! The stalls of threads, and their journal.

use std::collections::{BTreeMap, BTreeSet};

use super::{Cluster, HostId};
use crate::kernel::{
    call,
    delays::GROUPINGS,
    places::Kind,
    stalls::{Entry, Moment},
};
pub use crate::places::PrivatePlaces;

/// The most things that other threads have done during a stall, and that get a description.
const MEANWHILE_MAX: usize = 64;

/// The totals of the stalls so far.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct StallTotals {
    /// Their number.
    pub count: u64,
    /// The longest one.
    pub longest_ns: u64,
    /// The time in which any thread has stalled.
    pub total_ns: u64,
    /// The groups of all stalls and delays; see [`Cluster::leave_out_delays`].
    pub groups: [u64; GROUPINGS],
}

/// A thread has stalled.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Stall {
    /// The host of the thread.
    pub host: HostId,
    /// Its number.
    pub tid: u32,
    /// Its name, which mostly is that of its program.
    pub thread: String,
    /// The simulated time at which the stall began.
    pub at_ns: u64,
    /// Its length.
    pub lasting_ns: u64,
    /// The length of another thread's timed wait that it has outlasted, or zero.
    pub outlasted_ns: u64,
    /// The point at which the thread was.
    pub site: Site,
    /// Points that the other threads of the host have passed meanwhile, in order, each with its thread.
    pub meanwhile: Vec<(u32, Site)>,
}

/// A point in the course of a thread.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Site {
    /// In front of an instruction.
    Code {
        /// The name of its function. Without a symbol, it is that of its file, with its position.
        function: String,
        /// Its source file and its line.
        line: Option<(String, u32)>,
    },
    /// Between two bytecodes of Python.
    Bytecode,
    /// In front of its first system call.
    Start,
    /// At the end of the system call with this name.
    Call(&'static str),
    /// In front of the end of its process.
    Exit,
    /// In a wait for a futex, which ends without a wake-up.
    SpuriousWakeUp,
}

impl Cluster {
    /// Threads stall from now on, for up to this time at a place. With zero, no further stall begins.
    pub fn set_stalls(&mut self, longest_ns: u64) {
        self.memory.stalls().longest_ns = longest_ns;
    }

    /// Makes this a recording run, which notes the memory that places use, and ends once it has seen enough.
    pub fn record_sharing(&mut self) {
        self.memory.sharing().is_on = true;
    }

    /// Returns the places that have used only private memory in a recording run.
    pub fn private_places(&mut self) -> PrivatePlaces {
        let (shared, other): (Vec<_>, Vec<_>) = self.memory.sharing().uses().partition(|(_, is_shared)| *is_shared);
        let [shared, other] = [shared, other].map(|uses| BTreeSet::from_iter(uses.into_iter().map(|(place, _)| place)));
        let (table, finder) = self.memory.places();
        finder.name(table, &(&other - &shared))
    }

    /// No thread stalls at these places. Call it before the first program starts.
    pub fn leave_out_places(&mut self, places: PrivatePlaces) {
        self.memory.stalls().is_aimed = !places.is_empty();
        self.memory.places().1.left_out = places;
    }

    /// Leaves out some groups of delays and stalls; see the kernel model's [`Delays`](crate::kernel::delays::Delays).
    pub fn leave_out_delays(&mut self, groups: [u64; GROUPINGS]) {
        self.memory.delays().left_out = groups;
    }

    /// Returns the totals of the stalls so far.
    pub fn stall_totals(&mut self) -> StallTotals {
        let groups = self.memory.delays().happened;
        let stalls = self.memory.stalls();
        StallTotals { count: stalls.count, longest_ns: stalls.longest_so_far_ns, total_ns: stalls.total_ns, groups }
    }

    /// Returns the first stalls. It reads debug information for each, so a run should have only a few.
    pub fn stalls(&mut self) -> Vec<Stall> {
        let entries = self.memory.stalls().entries().to_vec();
        let is_stall = |entry: &Entry| entry.lasting_ns > 0 || entry.moment == Moment::SpuriousWakeUp;
        let (mut all, mut known) = (Vec::new(), BTreeMap::new());
        let mut site = |it: &Entry| known.entry((it.moment as u8, it.subject)).or_insert_with(|| self.site(it)).clone();
        for (position, entry) in entries.iter().enumerate().filter(|(_, entry)| is_stall(entry)) {
            let during = entries[position..].iter().take_while(|other| other.at_ns < entry.at_ns + entry.lasting_ns);
            let of_others = during.filter(|other| other.tid != entry.tid && other.host == entry.host);
            let name = entry.name.split(|byte| *byte == 0).next().unwrap_or_default();
            all.push(Stall {
                host: entry.host,
                tid: entry.tid,
                thread: String::from_utf8_lossy(name).into_owned(),
                at_ns: entry.at_ns,
                lasting_ns: entry.lasting_ns,
                outlasted_ns: entry.outlasted_ns,
                site: site(entry),
                meanwhile: of_others.take(MEANWHILE_MAX).map(|other| (other.tid, site(other))).collect(),
            });
        }
        all
    }

    fn site(&mut self, entry: &Entry) -> Site {
        let (subject, (table, finder)) = (entry.subject as usize, self.memory.places());
        match entry.moment {
            Moment::Place if table.all[subject].kind == Kind::Interpreter => Site::Bytecode,
            Moment::Place => {
                let (file, source) = finder.source(table, subject).unwrap_or(("".as_ref(), <_>::default()));
                let name = file.file_name().unwrap_or_default().to_string_lossy();
                let function = source.function.unwrap_or_else(|| format!("{name}+{:#x}", table.all[subject].offset));
                Site::Code { function, line: source.line }
            }
            Moment::Call => Site::Call(call::name(subject)),
            Moment::Start => Site::Start,
            Moment::Exit => Site::Exit,
            _ => Site::SpuriousWakeUp,
        }
    }
}
