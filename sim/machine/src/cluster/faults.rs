//! Injects faults into connections and disks: resets, failing or slow disk calls, and lost or damaged files.
//!
//! Power losses are in the `power` module. To cut or slow down a link, use [`Wire::link`](crate::wire::Wire::link).

use std::{
    fs,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::Path,
};

use super::{Cluster, HostId, Remover};
use crate::{
    ErrorContext as _, MachineError,
    disk::Disk,
    kernel::fault::{Effect, FAULTS, Fault},
    record::Operation,
};

impl Cluster {
    /// Resets all TCP connections between two machines when the run continues. Returns the number of affected sockets,
    /// which includes both ends of each connection.
    pub fn reset(&mut self, one: HostId, other: HostId) -> usize {
        self.wire.reset(one, other);
        let net = self.memory.net();
        net.sockets[..net.used as usize].iter().filter(|socket| socket.is_between(one, other)).count()
    }

    /// Simulates a firewall that forgets the established TCP connections between two machines. Their packets are
    /// dropped from now on, and neither end is told. Returns the number of open sockets that this newly affects.
    pub fn forget(&mut self, one: HostId, other: HostId) -> usize {
        self.wire.forget(one, other, &mut self.memory)
    }

    /// Injects a fault into a machine's disk, such as failing writes or syncs. Returns its number for
    /// [`Cluster::remove_disk_fault`], or `None` if too many faults are active.
    pub fn add_disk_fault(&mut self, host: HostId, fault: Fault) -> Option<usize> {
        let kernel = self.memory.kernel();
        let is_free = |slot: &Option<Fault>| slot.is_none_or(|fault| fault.count == 0);
        let number = kernel.settings.faults.iter().position(is_free)?;
        kernel.settings.faults[number] = Some(fault);
        kernel.fault_hosts[number] = host;
        Some(number)
    }

    /// Ends the disk fault for which [`Cluster::add_disk_fault`] returned `number`.
    pub fn remove_disk_fault(&mut self, number: usize) {
        self.memory.kernel().settings.faults[number] = None;
    }

    /// Ends all faults that [`Cluster::add_disk_fault`] injected, on all machines.
    pub fn remove_disk_faults(&mut self) {
        self.memory.kernel().settings.faults = [None; FAULTS];
    }

    /// Returns the last time that an injected disk fault made a system call fail on a machine.
    pub fn disk_error_ns(&self, host: HostId) -> Option<u64> {
        self.hosts[host as usize].disk_error_ns
    }

    /// Returns the time, kind and file of each error that a disk fault caused on a machine. Only a run for a report
    /// records them.
    pub fn disk_errors(&self, host: HostId) -> &[(u64, Effect, String)] {
        &self.hosts[host as usize].disk_errors
    }

    /// Sets the mean simulated time that a sync takes, on all machines.
    pub fn set_sync_time(&mut self, mean_ns: u64) {
        self.memory.kernel().pace.sync_ns = mean_ns;
    }

    /// Stalls a machine's disk: any sync that starts from now on finishes at `until_ns` at the earliest. This never
    /// shortens an earlier stall.
    pub fn stall(&mut self, host: HostId, until_ns: u64) {
        let stalled_until_ns = &mut self.memory.kernel().pace.stalled_until_ns[host as usize];
        *stalled_until_ns = until_ns.max(*stalled_until_ns);
    }

    /// Lets the stall of a machine's disk end earlier, at `until_ns`.
    pub fn shorten_stall(&mut self, host: HostId, until_ns: u64) {
        self.memory.kernel().shorten_stall(host, until_ns);
    }

    /// Kills a machine's programs, and resets its disk to the initial state. The disk is then empty, unless
    /// [`Cluster::fill`] gave it initial files.
    pub fn wipe(&mut self, host: HostId) -> Result<(), MachineError> {
        self.replace_disk(host, self.initial_disk(host))
    }

    /// Kills a machine's programs, and replaces its disk with `disk`.
    pub fn replace_disk(&mut self, host: HostId, disk: Disk) -> Result<(), MachineError> {
        self.kill(host);
        self.drain_record();
        self.install_disk(host, disk, &Remover::OtherDisk)
    }

    /// Damages a file on a machine's disk by overwriting some of its bytes. The whole disk is synced first, and the
    /// damage survives power losses. `path` must come from [`Cluster::real_path`].
    pub fn overwrite(&mut self, host: HostId, path: &Path, offset: u64, bytes: &[u8]) -> Result<(), MachineError> {
        self.sync_disk(host);
        let file = fs::OpenOptions::new().write(true).open(path).context("damage a file")?;
        let before = file.metadata().context("damage a file")?;
        file.write_all_at(bytes, offset).context("damage a file")?;
        let inode = before.ino();
        self.memory.mapped_files().note_write(inode);

        let write = Operation::Write { inode, offset, bytes: bytes.to_vec(), durable: true, is_part: false };
        let now_ns = self.now_ns();
        // Programs see the real mtime of a file that they have not changed since the machine booted.
        before.modified().and_then(|time| file.set_modified(time)).context("damage a file")?;
        self.store_disk_operation(host, now_ns, write);
        Ok(())
    }
}
