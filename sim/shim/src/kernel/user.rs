//! The simulated users and groups of processes, and the owners of files.
//!
//! Reenact runs without root, so in the real kernel, all processes and files belong to one user. The model keeps the
//! credentials and owners that programs see, and the shim checks permissions against those.

use super::{INODES, process::PROCESSES};
use crate::abi::{R_OK, S_IFDIR, S_IFMT, W_OK, X_OK};

/// The directory that stores the extended attributes of files. Each entry is named after the [`file()`] number.
pub const ATTRIBUTES: &str = "/machine/attributes";

/// The maximum number of supplementary groups of a process.
pub const GROUPS: usize = 15;

/// Read permission, as a bit in one octal digit of a file mode.
pub const READ: u32 = R_OK;
/// Write permission, as a bit in one octal digit of a file mode.
pub const WRITE: u32 = W_OK;
/// Permission to search a directory or to execute a file, as a bit in one octal digit of a file mode.
pub const SEARCH: u32 = X_OK;

/// The index of the real ID in [`Identity::users`] and [`Identity::groups`].
const REAL: usize = 0;
/// The index of the effective ID in [`Identity::users`] and [`Identity::groups`].
const EFFECTIVE: usize = 1;
/// The index of the saved ID in [`Identity::users`] and [`Identity::groups`].
const SAVED: usize = 2;

/// The argument of `setresuid` or `setresgid` that leaves an ID as it is: -1.
const UNCHANGED_ID: u32 = u32::MAX;

/// The credentials of a process. The default, with all fields zero, is root.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The real, effective and saved user ID.
    pub users: [u32; 3],
    /// The real, effective and saved group ID.
    pub groups: [u32; 3],
    /// `PR_SET_KEEPCAPS`: whether the process may still change its IDs freely after it has given up root.
    pub keeps_rights: bool,
    /// The number of supplementary groups.
    pub more: u32,
    /// The supplementary groups. Only the first `more` are valid.
    pub more_groups: [u32; GROUPS],
}

/// The owner of a file: its user ID and its group ID.
pub type Owner = [u32; 2];

/// User and group 0, which own every file that has not been given another owner.
pub(super) const ROOT_OWNER: Owner = [0; 2];

/// The credentials of all processes, and the owners of all files. When zeroed, everything belongs to root.
#[repr(C)]
pub struct Users {
    /// The credentials of the process in each slot.
    pub identities: [Identity; PROCESSES],
    /// Whether any process or file has belonged to a user or group other than root.
    pub has_others: bool,
    /// One more than the highest index that was set in `owners`. All files from this one on belong to root.
    owners_used: usize,
    /// The owner of each file, indexed by its [`file()`] number.
    owners: [Owner; 2 * INODES],
}

/// Returns the number that identifies a file in [`Users`]. It includes whether the file is on a simulated disk, because
/// a file elsewhere can have the same inode.
pub const fn file(inode: u64, is_on_disk: bool) -> u64 {
    inode << 1 | is_on_disk as u64
}

impl Users {
    /// Makes all processes and files belong to root again.
    pub fn clear(&mut self) {
        if self.has_others {
            self.identities.fill(Identity::default());
            self.owners[..self.owners_used].fill(ROOT_OWNER);
            self.owners_used = 0;
            self.has_others = false;
        }
    }

    /// Returns the owner of the file with this [`file()`] number.
    pub fn owner(&self, file: u64) -> Owner {
        self.owners[..self.owners_used].get(file as usize).copied().unwrap_or(ROOT_OWNER)
    }

    /// Sets the owner of the file with this [`file()`] number. Returns false if it is beyond the end of the table.
    pub fn give(&mut self, file: u64, owner: Owner) -> bool {
        let Some(entry) = self.owners.get_mut(file as usize) else { return false };
        self.has_others |= owner != ROOT_OWNER;
        // As long as everything belongs to root, the table is all zeroes, and need not be touched.
        if self.has_others {
            *entry = owner;
            self.owners_used = self.owners_used.max(file as usize + 1);
        }
        true
    }
}

impl Identity {
    /// Returns whether the effective user is root.
    pub fn is_root(&self) -> bool {
        self.users[EFFECTIVE] == 0
    }

    /// Returns whether the process may switch to any user and group.
    pub fn may_change(&self) -> bool {
        self.is_root() || self.keeps_rights
    }

    /// Returns whether `group` is the effective group or one of the supplementary groups.
    pub fn is_in(&self, group: u32) -> bool {
        self.groups[EFFECTIVE] == group || self.more_groups[..self.more as usize].contains(&group)
    }

    /// Returns whether the process has all the `wanted` permissions for a file with this owner and mode.
    ///
    /// As on Linux, only the first matching class of owner, group and others counts. Root may do anything, except
    /// execute a file that has no execute bit.
    pub fn may(&self, [user, group]: Owner, mode: u32, wanted: u32) -> bool {
        if self.is_root() {
            let is_searchable = mode & 0o111 != 0 || mode & S_IFMT == S_IFDIR;
            return wanted & SEARCH == 0 || is_searchable;
        }
        let granted = if self.users[EFFECTIVE] == user {
            mode >> 6
        } else if self.is_in(group) {
            mode >> 3
        } else {
            mode
        };
        granted & wanted == wanted
    }

    /// Implements `setuid` or, if `is_group`, `setgid`. Returns false if the change is not permitted.
    ///
    /// A privileged process sets all three IDs. Any other process can only set its effective ID to its real or saved
    /// one.
    pub fn set(&mut self, is_group: bool, id: u32) -> bool {
        let is_privileged = self.may_change();
        let ids = if is_group { &mut self.groups } else { &mut self.users };
        if is_privileged {
            *ids = [id; 3];
        } else if ids[REAL] == id || ids[SAVED] == id {
            ids[EFFECTIVE] = id;
        } else {
            return false;
        }
        true
    }

    /// Implements `setresuid` or, if `is_group`, `setresgid`. Returns false if the change is not permitted.
    ///
    /// `u32::MAX` leaves an ID as it is. An unprivileged process can choose only among its three current IDs.
    pub fn set_each(&mut self, is_group: bool, wanted: [u32; 3]) -> bool {
        let is_privileged = self.may_change();
        let ids = if is_group { &mut self.groups } else { &mut self.users };
        let wants_foreign_id = wanted.iter().any(|id| *id != UNCHANGED_ID && !ids.contains(id));
        if wants_foreign_id && !is_privileged {
            return false;
        }
        for (id, wanted_id) in ids.iter_mut().zip(wanted) {
            if wanted_id != UNCHANGED_ID {
                *id = wanted_id;
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_regains_root_only_if_it_kept_a_root_id() {
        let mut identity = Identity::default();
        assert!(identity.set(true, 5) && identity.set(false, 7));
        assert!(!identity.set(false, 0) && !identity.set_each(false, [0; 3]));
        let mut keeps_root_id = Identity::default();
        assert!(keeps_root_id.set_each(false, [u32::MAX, 7, u32::MAX]) && !keeps_root_id.is_root());
        assert!(keeps_root_id.set(false, 0) && keeps_root_id.is_root());
    }

    #[test]
    fn only_the_first_matching_permission_class_counts() {
        let mut identity = Identity { users: [7; 3], groups: [5; 3], ..Identity::default() };
        assert!(!identity.may([7, 5], 0o044, READ));
        assert!(identity.may([1, 5], 0o040, READ) && !identity.may([1, 5], 0o404, READ));
        identity.more = 1;
        identity.more_groups[0] = 9;
        assert!(identity.may([1, 9], 0o070, READ | WRITE | SEARCH));
        assert!(
            Identity::default().may([7, 5], 0, READ | WRITE) && !Identity::default().may([7, 5], 0o100_644, SEARCH)
        );
    }
}
