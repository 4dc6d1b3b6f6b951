//! The basic durations from which all deadlines are computed. Each is the worst case for a plan's knobs, in
//! nanoseconds.

use crate::plan::{Knobs, Ratio, Size, knobs};

/// The time for the tasks of a process, and for its pauses before it tries something again.
const PAUSES_NS: u64 = 2_000_000_000;

pub(super) struct Pace {
    /// Whether work between processes has deadlines. On a worse network, elections and transfers can fail for ever.
    pub(super) is_steady: bool,
    /// A message, a write and a sync, and the answer.
    trip: u64,
    /// The least election timeout.
    pub(super) election: u64,
    /// Reading, sending and writing all data.
    pub(super) copy: u64,
    /// The time between two checks of whether a peer was removed.
    pub(super) stale_check: u64,
    /// The time in which a hibernated peer notices that its leader is gone.
    pub(super) asleep: u64,
    /// A heartbeat of a store and of a region, and a tick of the placement driver.
    pub(super) report: u64,
    pub(super) operator: u64,
    pub(super) redispatch: u64,
    pub(super) disconnected: u64,
    pub(super) cache_tick: u64,
}

impl Pace {
    pub(super) fn new(all: &Knobs, data_bytes: u64) -> Self {
        let [read, write, names, sync, delay] =
            [knobs::DISK_READ, knobs::DISK_WRITE, knobs::DISK_NAMES, knobs::DISK_SYNC, knobs::NET_DELAY]
                .map(|knob| all.get(knob).most.0);
        let [block, chunk, table, blob_file, capacity] = [
            knobs::ENGINE_BLOCK,
            knobs::SNAPSHOT_CHUNK,
            knobs::ENGINE_TABLE,
            knobs::ENGINE_BLOB_FILE,
            knobs::NET_CAPACITY,
        ]
        .map(|knob| all.get(knob).0);
        let (file, trip) = (read + write + names + sync, 2 * delay + write + sync);
        let copy = (40 + data_bytes / table.min(blob_file)) * file
            + data_bytes / block.min(chunk) * (read + write)
            + data_bytes * 1_000 / capacity * 1_000_000;
        let election = knobs::election_timeout(all).0;
        let stale_check = all.get(knobs::RAFT_STALE_PEER_TICK).0;
        let ticks = [knobs::PD_STORE_HEARTBEAT, knobs::PD_REGION_HEARTBEAT, knobs::PD_TICK].map(|knob| all.get(knob).0);
        Self {
            is_steady: 2 * trip <= election
                && all.get(knobs::NET_LOSS) <= Ratio::percent(5)
                && capacity >= Size::mib(1).0,
            trip,
            election,
            copy,
            stale_check,
            asleep: if all.get(knobs::RAFT_HIBERNATE) { 3 * stale_check } else { 0 },
            report: ticks.iter().sum::<u64>() + 4 * trip + 40 * file,
            operator: all.get(knobs::PD_OPERATOR_TIMEOUT).0,
            redispatch: all.get(knobs::PD_RECOVERY_REDISPATCH).0,
            disconnected: all.get(knobs::PD_STORE_DISCONNECTED).0,
            cache_tick: all.get(knobs::CACHE_TICK).0,
        }
    }

    /// Work within one process. It may wait for another job that handles all data.
    pub(super) fn local(&self) -> u64 {
        PAUSES_NS + 2 * self.copy
    }

    /// Bringing an entry to a peer, which may first need a snapshot. Lost messages wait for the next heartbeat.
    pub(super) fn replication(&self) -> u64 {
        self.local() + 6 * self.election + 20 * self.trip
    }
}
