//! Folders that several hosts mount.
//!
//! Containers share the page cache of their volume. So such a folder loses its unsynced writes with the power of the
//! last host that runs a program on it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

use disks::Inode;

use super::{Cluster, HostId};
use crate::{
    MachineError, Tried as _, attributes,
    disk::{self, Disk, DiskModel, Timed},
    kernel::user,
    record::Operation,
};

/// A shared folder.
pub(super) struct Share {
    path: PathBuf,
    /// Its disk at the last power loss, and what happened to it since.
    disk: Disk,
    operations: Vec<Timed>,
    inodes: BTreeSet<Inode>,
    /// The owners of its first files.
    owners: BTreeMap<String, [u32; 2]>,
}

impl Cluster {
    /// Makes the files of a disk in a new folder.
    pub(super) fn lay_out_share(
        &mut self,
        path: &Path,
        disk: Disk,
        owners: BTreeMap<String, [u32; 2]>,
    ) -> io::Result<Share> {
        fs::create_dir(path)?;
        let disk = attributes::lay_out(disk, path)?;
        self.memory.allocate(&disk)?;
        for (inode, user) in disk.owners() {
            self.memory.users().give(user::file(inode, true), [user; 2]);
        }
        self.give_owners(path, &owners);
        let inodes = disk.names().map(|(_, inode)| inode).collect();
        Ok(Share { path: path.to_owned(), disk, operations: Vec::new(), inodes, owners })
    }

    /// Gives an operation to the disk that it concerns: that of a shared folder, or else that of its host.
    pub(super) fn keep_operation(&mut self, host: HostId, (at_ns, operation): Timed) {
        if self.workspaces.has(host) {
            self.hosts[host as usize].kept_bytes = 0;
            return;
        }
        let at_ns = self.date.for_disks(at_ns);
        for position in 0..self.roots.shares.len() {
            let is_synced = matches!(operation, Operation::SyncAll)
                && self.mount_of(host, &self.roots.shares[position].path).is_some();
            let share = &mut self.roots.shares[position];
            if is_synced {
                share.operations.push((at_ns, Operation::SyncAll));
            } else if subject(&operation).is_some_and(|inode| share.inodes.contains(&inode)) {
                if let Operation::Create { inode, .. } | Operation::Symlink { inode, .. } = operation {
                    share.inodes.insert(inode);
                }
                return share.operations.push((at_ns, operation));
            }
        }
        self.hosts[host as usize].operations.push((at_ns, operation));
    }

    /// A host has lost power. So do those of its shared folders that no other host uses. Returns the number of their
    /// pending changes, and of the lost ones.
    pub(super) fn lose_shares(&mut self, host: HostId, model: DiskModel) -> Result<(usize, usize), MachineError> {
        let now_ns = self.now_ns();
        let mut counts = (0, 0);
        for position in 0..self.roots.shares.len() {
            let path = self.roots.shares[position].path.clone();
            let Some(name) = self.mount_of(host, &path).map(|at| format!("the volume {at}")) else { continue };
            let mut hosts = 0..self.hosts.len() as HostId;
            if model == DiskModel::Kill || hosts.any(|it| self.mount_of(it, &path).is_some() && self.is_running(it)) {
                continue;
            }
            let Share { disk, operations, owners, .. } = self.roots.shares.remove(position);
            let done = disk::seen(operations.into_iter(), self.syncs_do_nothing);
            let seed = self.seed.split("power").split(&*name).split(u64::from(self.hosts[host as usize].boots));
            let loss = disk::lose_power_as(
                disk,
                &done,
                self.date.for_disks(now_ns),
                (model, seed),
                self.losses.begin(&name, now_ns),
            );
            counts = (counts.0 + loss.kept.len(), counts.1 + loss.lost());
            let share = fs::remove_dir_all(&path).and_then(|()| self.lay_out_share(&path, loss.after, owners));
            self.roots.shares.insert(position, share.tried("make a shared folder")?);
        }
        Ok(counts)
    }
}

/// The file or the directory that an operation changes.
fn subject(operation: &Operation) -> Option<Inode> {
    match operation {
        Operation::Create { name, .. }
        | Operation::Symlink { name, .. }
        | Operation::Link { name, .. }
        | Operation::Remove { name, .. }
        | Operation::Rename { from: name, .. }
        | Operation::Exchange { from: name, .. } => Some(name.directory),
        Operation::Write { inode, .. }
        | Operation::WriteThroughMemory { inode, .. }
        | Operation::Length { inode, .. }
        | Operation::Mode { inode, .. }
        | Operation::Sync { inode }
        | Operation::SyncData { inode }
        | Operation::SyncRange { inode, .. }
        | Operation::Fault { inode, .. } => Some(*inode),
        Operation::SyncAll | Operation::Note(_) | Operation::Output { .. } | Operation::Missing(_) => None,
    }
}
