//! Users and groups, and the owners of files.
//!
//! In the real kernel, all processes of the machine belong to one user, because an ordinary user may
//! run it. So the model keeps the users that they pretend to be, and the owners of files.

use super::{INODES, process::PROCESSES};
use crate::abi::{R_OK, S_IFDIR, S_IFMT, W_OK, X_OK};

/// The folder with the extended attributes of each [`file`], under its number.
pub const ATTRIBUTES: &str = "/machine/attributes";

/// The most further groups of a process.
pub const GROUPS: usize = 15;

/// The user and the groups of a process. All zeroes are root.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The real, the effective and the saved user.
    pub users: [u32; 3],
    /// The same for groups.
    pub groups: [u32; 3],
    /// Whether the process can still change its numbers after it has given up root.
    pub keeps_rights: bool,
    /// The number of further groups.
    pub more: u32,
    /// Further groups.
    pub more_groups: [u32; GROUPS],
}

/// The owner of a file: its user and its group.
pub type Owner = [u32; 2];

/// All users. All zeroes mean that everything belongs to root.
#[repr(C)]
pub struct Users {
    /// The identity of each process, by position.
    pub identities: [Identity; PROCESSES],
    /// Whether any process or file does not belong to root.
    pub has_others: bool,
    /// Files from this one on belong to root.
    used: usize,
    /// The owner of each [`file`].
    owned: [Owner; 2 * INODES],
}

/// A file: its inode, and whether it is on the simulated disk.
pub const fn file(inode: u64, is_on_disk: bool) -> u64 {
    inode << 1 | is_on_disk as u64
}

impl Users {
    /// Everything belongs to root again.
    pub fn clear(&mut self) {
        if self.has_others {
            self.identities.fill(Identity::default());
            self.owned[..self.used].fill([0; 2]);
            (self.has_others, self.used) = (false, 0);
        }
    }

    /// The owner of a file.
    pub fn owner(&self, file: u64) -> Owner {
        self.owned[..self.used].get(file as usize).copied().unwrap_or_default()
    }

    /// Gives a file to an owner. Returns false if there is no space.
    pub fn give(&mut self, file: u64, owner: Owner) -> bool {
        let Some(place) = self.owned.get_mut(file as usize) else { return false };
        self.has_others |= owner != [0; 2];
        if self.has_others {
            (*place, self.used) = (owner, self.used.max(file as usize + 1));
        }
        true
    }
}

/// The access that a call needs, as the digit of a mode.
pub const READ: u32 = R_OK;
/// See [`READ`].
pub const WRITE: u32 = W_OK;
/// See [`READ`]. For a program, this is the right to run it.
pub const SEARCH: u32 = X_OK;

impl Identity {
    /// Whether this is root.
    pub fn is_root(&self) -> bool {
        self.users[1] == 0
    }

    /// Whether the process may take any user and group.
    pub fn may_change(&self) -> bool {
        self.is_root() || self.keeps_rights
    }

    /// Whether the process is in a group.
    pub fn is_in(&self, group: u32) -> bool {
        self.groups[1] == group || self.more_groups[..self.more as usize].contains(&group)
    }

    /// Whether the process may use a file in this way. Only the first class that fits counts.
    pub fn may(&self, [user, group]: Owner, mode: u32, wanted: u32) -> bool {
        let digit = match () {
            () if self.is_root() => return wanted & SEARCH == 0 || mode & 0o111 != 0 || mode & S_IFMT == S_IFDIR,
            () if self.users[1] == user => mode >> 6,
            () if self.is_in(group) => mode >> 3,
            () => mode,
        };
        digit & wanted == wanted
    }

    /// `setuid` and `setgid`: root changes all three numbers, others choose among theirs.
    pub fn set(&mut self, is_group: bool, id: u32) -> bool {
        let may_change = self.may_change();
        let ids = if is_group { &mut self.groups } else { &mut self.users };
        match () {
            () if may_change => *ids = [id; 3],
            () if ids[0] == id || ids[2] == id => ids[1] = id,
            () => return false,
        }
        true
    }

    /// `setresuid` and `setresgid`, with `u32::MAX` for a number that stays.
    pub fn set_each(&mut self, is_group: bool, wanted: [u32; 3]) -> bool {
        let may_change = self.may_change();
        let ids = if is_group { &mut self.groups } else { &mut self.users };
        let before = *ids;
        if !may_change && wanted.iter().any(|id| *id != u32::MAX && !before.contains(id)) {
            return false;
        }
        ids.iter_mut().zip(wanted).filter(|(_, wanted)| *wanted != u32::MAX).for_each(|(id, wanted)| *id = wanted);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_who_was_root_cannot_return() {
        let mut identity = Identity::default();
        assert!(identity.set(true, 5) && identity.set(false, 7));
        assert!(!identity.set(false, 0) && !identity.set_each(false, [0; 3]));
        let mut careful = Identity::default();
        assert!(careful.set_each(false, [u32::MAX, 7, u32::MAX]) && !careful.is_root());
        assert!(careful.set(false, 0) && careful.is_root());
    }

    #[test]
    fn the_first_class_that_fits_decides() {
        let mut identity = Identity { users: [7; 3], groups: [5; 3], ..Identity::default() };
        assert!(!identity.may([7, 5], 0o044, READ));
        assert!(identity.may([1, 5], 0o040, READ) && !identity.may([1, 5], 0o404, READ));
        (identity.more, identity.more_groups[0]) = (1, 9);
        assert!(identity.may([1, 9], 0o070, READ | WRITE | SEARCH));
        assert!(
            Identity::default().may([7, 5], 0, READ | WRITE) && !Identity::default().may([7, 5], 0o100_644, SEARCH)
        );
    }
}
