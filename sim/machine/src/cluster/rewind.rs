//! Rewinds a machine's disk to the state that a power loss at an earlier time would have left.
//!
//! The `sweep` step uses this to check power losses at many earlier times in one run, instead of repeating the run for
//! each of them.

use super::{Cluster, HostId, Remover};
use crate::{
    MachineError,
    disk::{self, Disk, DiskModel, Timed},
    record::Operation,
};

/// The history of a machine's disk: its state at the last boot, and all file operations since then. [`Cluster::rewind`]
/// uses it to simulate a power loss at any time in that period.
pub struct Past {
    disk: Disk,
    operations: Vec<Timed>,
    /// The offset of the simulated date, which the times in `operations` include.
    date_offset_ns: u64,
}

impl Past {
    /// Returns the file operations in order, each with its simulated time.
    pub fn operations(&self) -> impl Iterator<Item = (u64, &Operation)> {
        self.operations.iter().map(|(at_ns, operation)| (at_ns.saturating_sub(self.date_offset_ns), operation))
    }
}

impl Cluster {
    /// Returns the history of a machine's disk since its last boot. Returns `None` if the cluster has any shared
    /// volumes, which that history would not cover.
    pub fn past(&mut self, host: HostId) -> Option<Past> {
        self.drain_record();
        let machine = &self.hosts[host as usize];
        if !self.roots.shares.is_empty() {
            return None;
        }
        let operations = disk::seen(machine.operations.iter().cloned(), self.syncs_do_nothing);
        Some(Past { disk: machine.disk.clone(), operations, date_offset_ns: self.date.to_disk_time(0) })
    }

    /// Returns the latest file operation on a machine's disk since its last boot, and its simulated time.
    pub fn last_disk_operation(&mut self, host: HostId) -> Option<(u64, &Operation)> {
        let (at_ns, operation) = self.hosts[host as usize].operations.last()?;
        Some((at_ns.saturating_sub(self.date.to_disk_time(0)), operation))
    }

    /// Kills a machine's programs, and gives it the disk that [`Cluster::lose_power_with`] would have left, with the
    /// same `model` and `draw`, at the earlier simulated time `at_ns`. `past` must be that machine's disk history. The
    /// clocks are not rewound.
    pub fn rewind(
        &mut self,
        host: HostId,
        (past, at_ns): (&Past, u64),
        model: DiskModel,
        draw: u64,
    ) -> Result<(), MachineError> {
        self.kill(host);
        self.drain_record();
        self.wire.lose(host, &mut self.memory);

        let loss_ns = past.date_offset_ns + at_ns;
        let performed = past.operations.partition_point(|(operation_ns, _)| *operation_ns <= loss_ns);
        let draw = self.power_loss_draw(host, draw);
        let operations = &past.operations[..performed];
        let loss = disk::lose_power_with_override(past.disk.clone(), operations, loss_ns, (model, draw), (None, None));
        self.install_disk(host, loss.after, &Remover::PowerLoss)
    }
}
