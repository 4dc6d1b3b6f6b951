//! Faults of connections and of disks.

use super::{Cluster, HostId};
use crate::kernel::fault::{FAULTS, Fault};

impl Cluster {
    /// Breaks all connections between two hosts. Returns the number of their ends.
    pub fn reset(&mut self, one: HostId, other: HostId) -> usize {
        self.wire.reset(one, other);
        let net = self.memory.net();
        net.sockets[..net.used as usize].iter().filter(|socket| socket.is_between(one, other)).count()
    }

    /// A firewall between two hosts forgets their connections: from now on, nothing passes on them, and no end gets
    /// an error. Returns the number of their ends.
    pub fn forget(&mut self, one: HostId, other: HostId) -> usize {
        self.wire.forget(one, other, &mut self.memory)
    }

    /// Adds a fault of a host's disk. Returns its number, or `None` if there are too many.
    pub fn add_disk_fault(&mut self, host: HostId, fault: Fault) -> Option<usize> {
        let kernel = self.memory.kernel();
        let is_over = |known: &Option<Fault>| known.is_none_or(|known| known.count == 0);
        let number = kernel.settings.faults.iter().position(is_over)?;
        (kernel.settings.faults[number], kernel.fault_hosts[number]) = (Some(fault), host);
        Some(number)
    }

    /// Ends a fault of a disk.
    pub fn remove_disk_fault(&mut self, number: usize) {
        self.memory.kernel().settings.faults[number] = None;
    }

    /// Ends all faults of disks.
    pub fn remove_disk_faults(&mut self) {
        self.memory.kernel().settings.faults = [None; FAULTS];
    }
}
