//! Events of the store: the topics that checkers subscribe to, and the events of clients.

pub mod client;

use node::{
    fact::Fact,
    raftlog::fact as raftlog,
    store::fact::{apply, raft},
};

pub use client::{ClientEvent, Edit, OpOutcome, Request, ScanPart, SeenVersion};
pub use harness::event::{EventSource, Exit, FileError, FileLeft, Header, NodeId, SimulatorEvent, file};

use crate::Store;

/// An event of a run.
pub type Event = harness::Event<Store>;

/// The content of an event, by source.
pub type Body = harness::Body<Store>;

/// The facts of one component, the events of one part of the simulator, or the events of clients.
/// Frequent facts that few checkers need have their own topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Topic {
    /// Facts of the storage engine.
    Engine,
    /// Facts of the raft log, except those with topics of their own.
    RaftLog,
    /// Entries were appended to a raft log.
    Appended,
    /// A hard state was written.
    HardState,
    /// A raft log was synced.
    LogSynced,
    /// Facts of consensus, except those with topics of their own.
    Raft,
    /// A peer proposes an entry, renews its lease or serves a read.
    Serving,
    /// A peer handled messages.
    Handled,
    /// A peer's commit index rose.
    Committed,
    /// A peer acknowledged entries.
    Acknowledged,
    /// Facts of regions: key ranges, epochs, peers and region maps.
    Region,
    /// Facts of the apply worker, except those with topics of their own.
    Apply,
    /// An entry was applied.
    Applied,
    /// Applied entries were written to the engine.
    Persisted,
    /// Facts of snapshots.
    Snapshot,
    /// Facts of unsafe recovery.
    Recovery,
    /// Facts of the process of a store.
    Store,
    /// Facts of the region cache.
    Cache,
    /// Facts of the placement driver.
    Placement,
    /// Processes start, exit and pause.
    Process,
    /// Changes of clocks.
    Clock,
    /// Files, disk faults and disk errors, except syncs.
    Disk,
    /// A file or a directory was synced.
    DiskSynced,
    /// Steps of the plan, and the phases of the run.
    Plan,
    /// Events of clients.
    Client,
}

impl harness::system::Topic for Topic {
    const COUNT: usize = Topic::Client as usize + 1;

    #[inline]
    fn index(self) -> usize {
        self as usize
    }
}

impl Topic {
    /// The topic of a fact.
    #[inline]
    pub fn of_fact(fact: &Fact) -> Self {
        match fact {
            Fact::Engine(_) => Topic::Engine,
            Fact::RaftLog(fact) => match fact {
                raftlog::Fact::Appended { .. } => Topic::Appended,
                raftlog::Fact::HardStateWritten { .. } => Topic::HardState,
                raftlog::Fact::Synced { .. } => Topic::LogSynced,
                _ => Topic::RaftLog,
            },
            Fact::Raft(fact) => match fact {
                raft::Fact::MessagesHandled { .. } => Topic::Handled,
                raft::Fact::Fetched { .. } => Topic::RaftLog,
                raft::Fact::Committed { .. } => Topic::Committed,
                raft::Fact::Acknowledged { .. } => Topic::Acknowledged,
                raft::Fact::Proposed { .. }
                | raft::Fact::LeaseRenewed { .. }
                | raft::Fact::ReadAdmitted { .. }
                | raft::Fact::ReadServed { .. }
                | raft::Fact::LeaseReadWaits { .. }
                | raft::Fact::RoundBegun { .. }
                | raft::Fact::RoundConfirmed { .. }
                | raft::Fact::ReadIndexAnswered { .. } => Topic::Serving,
                _ => Topic::Raft,
            },
            Fact::Region(_) => Topic::Region,
            Fact::Apply(fact) => match fact {
                apply::Fact::Applied { .. } => Topic::Applied,
                apply::Fact::Persisted { .. } => Topic::Persisted,
                _ => Topic::Apply,
            },
            Fact::Snapshot(_) => Topic::Snapshot,
            Fact::Recovery(_) => Topic::Recovery,
            Fact::Store(_) => Topic::Store,
            Fact::Cache(_) => Topic::Cache,
            Fact::Placement(_) => Topic::Placement,
        }
    }

    /// The topic of an event that the simulator reports.
    pub fn of_simulator(event: &SimulatorEvent) -> Self {
        use SimulatorEvent::*;
        match event {
            ProcessStarted { .. } | ProcessExited { .. } | CrashLoop { .. } | Paused {} | Resumed {} => Topic::Process,
            ClockChanged { .. } => Topic::Clock,
            FileSynced { .. } | DirSynced { .. } => Topic::DiskSynced,
            FileCreated { .. }
            | FileTruncated { .. }
            | FileRemoved { .. }
            | FileRenamed { .. }
            | DiskCrashed { .. }
            | DiskWiped {}
            | DiskFault { .. }
            | DiskError { .. } => Topic::Disk,
            FaultInjected { .. } | Healed {} | ConvergeStarted {} | ConvergeEnded { .. } | AtRest {} => Topic::Plan,
        }
    }
}
