//! Builds the files that a machine's disk or a shared volume starts with, such as the writable part of a container
//! image.

use std::{collections::BTreeMap, fs, os::unix::fs::MetadataExt as _, path::Path};

use disks::{Inode, Name, Through};

use super::{Cluster, HostId, Remover, roots::join_below};
use crate::{MachineError, disk::Disk, kernel::user};

/// The inode of a disk's root directory in the disk model.
const ROOT_INODE: Inode = 0;

/// The disk model stores a file's user in the upper half of its mode, starting at this bit.
const USER_SHIFT: u32 = 16;

/// The bits of a user ID that fit into a file's mode in the disk model.
const USER_MASK: u32 = 0xffff;

/// The contents of a file are written to the disk model in chunks of this size.
const PAGE_BYTES: usize = 4096;

/// The user and group IDs of files, by path.
pub(super) type OwnersByPath = BTreeMap<String, [u32; 2]>;

/// A builder for the initial contents of a disk or a shared volume. Paths start with `/`, except that the root
/// directory's path is the empty string.
#[derive(Clone, Debug)]
pub struct Files {
    /// The disk model that contains the files.
    pub(super) disk: Disk,
    /// The inode of each path that was added so far.
    inodes: BTreeMap<String, Inode>,
    /// The owners that the disk model cannot represent, because it has only 16 bits for the user and none for the
    /// group.
    pub(super) owners: OwnersByPath,
}

/// The type and the contents of an entry for [`Files::add`].
#[derive(Clone, Copy, Debug)]
pub enum Content<'a> {
    /// A directory.
    Folder,
    /// A regular file with these contents.
    File(&'a [u8]),
    /// A symbolic link with this target.
    Link(&'a str),
}

impl Default for Files {
    fn default() -> Self {
        Self { disk: Disk::new(0), inodes: [(String::new(), ROOT_INODE)].into(), owners: BTreeMap::new() }
    }
}

impl Files {
    /// Adds a file, a directory or a symlink, with `owner` as its user and group. Missing parent directories are
    /// created, and belong to root. If the path already exists, this does nothing. The empty path is an exception: it
    /// sets the attributes of the root directory.
    pub fn add(&mut self, path: &str, content: Content<'_>, mode: u32, owner: [u32; 2], modified_ns: u64) {
        let (file_type, link_target) = match content {
            Content::Folder => (libc::S_IFDIR, None),
            Content::File(_) => (libc::S_IFREG, None),
            Content::Link(target) => (libc::S_IFLNK, Some(target.to_owned())),
        };
        let [user, _] = owner;
        let mode = file_type | (mode & 0o7777) | (user << USER_SHIFT);

        let inode = match path.rsplit_once('/') {
            None => {
                self.disk.set_mode(ROOT_INODE, mode);
                ROOT_INODE
            }
            Some(_) if self.inodes.contains_key(path) => return,
            Some((parent, file_name)) => {
                if !self.inodes.contains_key(parent) {
                    self.add(parent, Content::Folder, 0o755, [0; 2], 0);
                }
                let inode = self.inodes.len() as Inode;
                let name = Name { directory: self.inodes[parent], last: file_name.to_owned() };
                self.disk.create(&name, inode, mode, link_target);
                self.inodes.insert(path.to_owned(), inode);
                inode
            }
        };

        if let Content::File(bytes) = content {
            for (index, page) in bytes.chunks(PAGE_BYTES).enumerate() {
                self.disk.write(inode, (index * PAGE_BYTES) as u64, page, Through::Call);
            }
        }
        self.disk.set_modified(inode, modified_ns);
        let owner_in_disk_model = [user & USER_MASK; 2];
        if owner != owner_in_disk_model {
            self.owners.insert(path.to_owned(), owner);
        }
    }

    /// Makes all of the files durable, so that a power loss doesn't discard them.
    pub(super) fn into_synced(mut self) -> Self {
        self.disk.sync_all();
        self
    }
}

impl Cluster {
    /// Replaces a machine's disk with one that contains these files. The machine must not be running any programs.
    /// [`Cluster::wipe`] later restores the same files.
    pub fn fill(&mut self, host: HostId, files: Files) -> Result<(), MachineError> {
        self.roots.initial_files.insert(host, files.into_synced());
        self.install_disk(host, self.initial_disk(host), &Remover::OtherDisk)
    }

    /// Returns a machine's disk as it was before any program ran: with the files from [`Cluster::fill`], or else empty.
    pub(super) fn initial_disk(&self, host: HostId) -> Disk {
        self.roots.initial_files.get(&host).map_or_else(|| Disk::new(0), |files| files.disk.clone())
    }

    /// Restores the groups and the full user IDs of the files from [`Cluster::fill`], after a machine's disk was
    /// rebuilt. The disk model stores no group, and only 16 bits of the user ID.
    pub(super) fn restore_initial_owners(&mut self, host: HostId) {
        let owners = self.roots.initial_files.get(&host).map(|files| files.owners.clone()).unwrap_or_default();
        self.restore_owners(&self.private_path(host, "disk"), &owners);
    }

    /// Sets the owners of files below `directory` in the kernel model. Skips a file if it is gone, or if a program gave
    /// it to another user.
    pub(super) fn restore_owners(&mut self, directory: &Path, owners: &OwnersByPath) {
        for (path, owner) in owners {
            let Ok(metadata) = fs::symlink_metadata(join_below(directory, path)) else { continue };
            let file = user::file(metadata.ino(), true);
            let users = self.memory.users();
            let [current_user, _] = users.owner(file);
            if current_user == owner[0] & USER_MASK {
                users.give(file, *owner);
            }
        }
    }
}
