//! The past of a disk, from which a power loss at any earlier moment can be drawn.

use super::{Cluster, HostId, Remover};
use crate::{
    MachineError,
    disk::{self, Disk, DiskModel, Timed},
    record::Operation,
};

/// A disk at the last power loss of its host, and everything that has happened to it since.
#[non_exhaustive]
pub struct Past {
    disk: Disk,
    operations: Vec<Timed>,
    /// The simulated time zero, on the clock of the operations.
    zero_ns: u64,
}

impl Past {
    /// The operations, each with its simulated time.
    pub fn operations(&self) -> impl Iterator<Item = (u64, &Operation)> {
        self.operations.iter().map(|(at_ns, operation)| (at_ns.saturating_sub(self.zero_ns), operation))
    }
}

impl Cluster {
    /// The past of a host's disk. There is none if hosts share a folder.
    pub fn past(&mut self, host: HostId) -> Option<Past> {
        self.read_record();
        let own = Some(&self.hosts[host as usize]).filter(|_| self.roots.shares.is_empty())?;
        let operations = disk::seen(own.operations.iter().cloned(), self.syncs_do_nothing);
        Some(Past { disk: own.disk.clone(), operations, zero_ns: self.date.for_disks(0) })
    }

    /// The last operation on the disk of a host since its last power loss, and its simulated time.
    #[doc(hidden)]
    pub fn last_disk_operation(&mut self, host: HostId) -> Option<(u64, &Operation)> {
        let (at_ns, operation) = self.hosts[host as usize].operations.last()?;
        Some((at_ns.saturating_sub(self.date.for_disks(0)), operation))
    }

    /// Kills the programs of a host, and gives it the disk that [`Cluster::lose_power_with`] would have left at an
    /// earlier time. The clocks go on.
    pub fn rewind(
        &mut self,
        host: HostId,
        (past, at_ns): (&Past, u64),
        model: DiskModel,
        draw: u64,
    ) -> Result<(), MachineError> {
        self.kill(host);
        self.read_record();
        self.wire.lose(host, &mut self.memory);
        let at_ns = past.zero_ns + at_ns;
        let done = &past.operations[..past.operations.partition_point(|(done_ns, _)| *done_ns <= at_ns)];
        let loss = disk::lose_power(past.disk.clone(), done, at_ns, model, self.seed_of_loss(host, draw));
        self.lay_out(host, loss.after, &Remover::PowerLoss)
    }
}
