//! Shared volumes: directories that several machines mount, each with its own disk model.
//!
//! Containers share the page cache of their volume. So a machine's power loss discards a volume's unsynced writes only
//! if no other machine that mounts the volume is running a program.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use disks::Inode;

use disks::Salvaged;

use super::{Cluster, HostId, initial_files::OwnersByPath};
use crate::{
    ErrorContext as _, MachineError, attributes,
    disk::{self, Disk, DiskModel, Timed},
    kernel::sources::Source,
    record::Operation,
};

/// A volume that several machines can mount.
pub(super) struct Share {
    /// The directory in which the harness finds the volume's files.
    path: PathBuf,
    /// The model of the volume when it was created or last lost power, without `operations`.
    disk: Disk,
    /// The file operations on the volume since then, from all machines.
    operations: Vec<Timed>,
    /// The inodes of the volume's files, which identify the operations that belong to it.
    inodes: BTreeSet<Inode>,
    /// The owners of the volume's initial files, where the disk model cannot represent them.
    owners: OwnersByPath,
}

impl Cluster {
    /// Creates the directory `path` with the files of `disk`, and returns the state of a shared volume for it.
    pub(super) fn install_share(
        &mut self,
        path: &Path,
        disk: Disk,
        owners: OwnersByPath,
        salvaged: &Salvaged,
    ) -> io::Result<Share> {
        fs::create_dir(path)?;
        let disk = attributes::lay_out(disk, path, salvaged)?;
        self.memory.mark_blocks_allocated(&disk)?;
        self.register_owners(&disk);
        self.restore_owners(path, &owners);
        let inodes = disk.names().map(|(_, inode)| inode).collect();
        Ok(Share { path: path.to_owned(), disk, operations: Vec::new(), inodes, owners })
    }

    /// Stores a machine's file operation, so that the next power loss can decide whether it survives. It is stored with
    /// the shared volume that contains the file, or else with the machine's own disk. A sync of all file systems is
    /// stored with that disk and with every volume that the machine mounts.
    pub(super) fn store_disk_operation(&mut self, host: HostId, at_ns: u64, operation: Operation) {
        // A machine with a copy of the user's project never loses power, so nothing is stored, and nothing counts
        // towards the space limit.
        if self.workspaces.contains(host) {
            self.hosts[host as usize].operation_bytes = 0;
            return;
        }

        let at_ns = self.date.to_disk_time(at_ns);
        for index in 0..self.roots.shares.len() {
            let syncs_share = matches!(operation, Operation::SyncAll)
                && self.share_mount_point(host, &self.roots.shares[index].path).is_some();
            let share = &mut self.roots.shares[index];
            if syncs_share {
                share.operations.push((at_ns, Operation::SyncAll));
            } else if affected_inode(&operation).is_some_and(|inode| share.inodes.contains(&inode)) {
                if let Operation::Create { inode, .. } | Operation::Symlink { inode, .. } = operation {
                    share.inodes.insert(inode);
                }
                share.operations.push((at_ns, operation));
                return;
            }
        }
        self.hosts[host as usize].operations.push((at_ns, operation));
    }

    /// Extends a machine's power loss to the shared volumes that it mounts, except those that another running machine
    /// mounts too. Returns the total number of their unsynced changes, and how many of them were lost.
    pub(super) fn lose_power_on_shares(
        &mut self,
        host: HostId,
        model: DiskModel,
    ) -> Result<(usize, usize), MachineError> {
        let now_ns = self.now_ns();
        let mut unsynced = 0;
        let mut lost = 0;
        for index in 0..self.roots.shares.len() {
            let path = self.roots.shares[index].path.clone();
            let Some(mount_point) = self.share_mount_point(host, &path) else { continue };
            let name = format!("the volume {mount_point}");
            // The caller already killed this machine's programs, so only other machines can be using the volume.
            if model == DiskModel::Kill || self.is_share_in_use(&path) {
                continue;
            }

            let Share { disk, operations, owners, .. } = self.roots.shares.remove(index);
            let operations = disk::seen(operations.into_iter(), self.syncs_do_nothing);
            let boots = self.hosts[host as usize].boots;
            let seed = self.source_seed(Source::Disk).split("power").split(name.as_str()).split(u64::from(boots));
            let draw = self.loss_draw(seed);
            let loss_override = self.losses.begin(&name, now_ns);
            let loss = disk::lose_power_with_override(
                disk,
                &operations,
                self.date.to_disk_time(now_ns),
                (model, draw),
                loss_override,
            );
            unsynced += loss.kept.len();
            lost += loss.lost();

            let salvaged = self.salvage(&loss, &operations, &path).context("keep the files")?;
            fs::remove_dir_all(&path).context("make a shared folder")?;
            let share = self.install_share(&path, loss.after, owners, &salvaged).context("make a shared folder")?;
            self.roots.shares.insert(index, share);
        }
        Ok((unsynced, lost))
    }

    /// Whether any machine that mounts the shared volume at `path` has a live process.
    fn is_share_in_use(&mut self, path: &Path) -> bool {
        let mut hosts = 0..self.hosts.len() as HostId;
        hosts.any(|host| self.share_mount_point(host, path).is_some() && self.is_running(host))
    }
}

/// Returns the inode that tells which file system an operation belongs to: that of the file, or that of the parent
/// directory if the operation changes a directory entry. Returns `None` if the operation concerns no particular file.
fn affected_inode(operation: &Operation) -> Option<Inode> {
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
