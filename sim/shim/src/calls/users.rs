//! Calls that get and set user and group ids.
//!
//! To the real kernel, all simulated processes belong to one user. The ids that they see exist only in the model; see
//! `kernel::user`.

use crate::{
    kernel::user::{GROUPS, Identity},
    prelude::*,
};

/// The index of the real id in the user or group ids of an [`Identity`].
pub const REAL: usize = 0;
/// The index of the effective id in the user or group ids of an [`Identity`].
pub const EFFECTIVE: usize = 1;
/// The index of the saved id in the user or group ids of an [`Identity`].
const SAVED: usize = 2;

/// The argument -1, which tells calls such as `setresuid` and `chown` to leave a user or group id as it is.
pub const UNCHANGED: u32 = u32::MAX;

/// The `is_group` argument that makes [`Identity::set`] and [`Identity::set_each`] change the user ids.
const USER_IDS: bool = false;
/// The `is_group` argument that makes [`Identity::set`] and [`Identity::set_each`] change the group ids.
const GROUP_IDS: bool = true;

pub fn getuid(task: &mut Task) -> Result<u32> {
    Ok(task.identity().users[REAL])
}

pub fn geteuid(task: &mut Task) -> Result<u32> {
    Ok(task.identity().users[EFFECTIVE])
}

pub fn getgid(task: &mut Task) -> Result<u32> {
    Ok(task.identity().groups[REAL])
}

pub fn getegid(task: &mut Task) -> Result<u32> {
    Ok(task.identity().groups[EFFECTIVE])
}

// The model has no separate file system ids, so these calls only return the previous id, which is the effective one.
pub use self::{getegid as setfsgid, geteuid as setfsuid};

pub fn getresuid(task: &mut Task, real: Ptr<u32>, effective: Ptr<u32>, saved: Ptr<u32>) -> Result<()> {
    let ids = task.identity().users;
    real.store(ids[REAL])?;
    effective.store(ids[EFFECTIVE])?;
    saved.store(ids[SAVED])
}

pub fn getresgid(task: &mut Task, real: Ptr<u32>, effective: Ptr<u32>, saved: Ptr<u32>) -> Result<()> {
    let ids = task.identity().groups;
    real.store(ids[REAL])?;
    effective.store(ids[EFFECTIVE])?;
    saved.store(ids[SAVED])
}

pub fn getgroups(task: &mut Task, capacity: u32, out: Ptr<u32>) -> Result<u32> {
    let identity = task.identity();
    let count = identity.more;
    // A capacity of zero asks only for the number of groups.
    if capacity != 0 {
        if capacity < count {
            return Err(EINVAL);
        }
        out.write(&identity.more_groups[..count as usize])?;
    }
    Ok(count)
}

/// Changes the calling process's user or group ids with `update`, which returns whether the change is permitted. Fails
/// with `EPERM` if it is not. The first change away from root's ids turns on file permission checks for the run.
fn update_identity(task: &mut Task, update: impl FnOnce(&mut Identity) -> bool) -> Result<()> {
    let is_permitted = update(task.identity());
    task.users.has_others |= *task.identity() != Identity::default();
    if is_permitted { Ok(()) } else { Err(EPERM) }
}

/// Sets the supplementary groups. Only the first [`GROUPS`] are kept, and any others are silently dropped.
pub fn setgroups(task: &mut Task, count: u32, groups: Ptr<u32>) -> Result<()> {
    let mut updated = Identity { more: count.min(GROUPS as u32), ..*task.identity() };
    groups.read(&mut updated.more_groups[..updated.more as usize])?;
    update_identity(task, |identity| {
        let is_permitted = identity.may_change();
        if is_permitted {
            *identity = updated;
        }
        is_permitted
    })
}

pub fn setuid(task: &mut Task, id: u32) -> Result<()> {
    update_identity(task, |identity| identity.set(USER_IDS, id))
}

pub fn setgid(task: &mut Task, id: u32) -> Result<()> {
    update_identity(task, |identity| identity.set(GROUP_IDS, id))
}

pub fn setresuid(task: &mut Task, real: u32, effective: u32, saved: u32) -> Result<()> {
    update_identity(task, |identity| identity.set_each(USER_IDS, [real, effective, saved]))
}

pub fn setresgid(task: &mut Task, real: u32, effective: u32, saved: u32) -> Result<()> {
    update_identity(task, |identity| identity.set_each(GROUP_IDS, [real, effective, saved]))
}

pub fn setreuid(task: &mut Task, real: u32, effective: u32) -> Result<()> {
    update_identity(task, |identity| identity.set_each(USER_IDS, with_saved_id(identity.users, real, effective)))
}

pub fn setregid(task: &mut Task, real: u32, effective: u32) -> Result<()> {
    update_identity(task, |identity| identity.set_each(GROUP_IDS, with_saved_id(identity.groups, real, effective)))
}

/// Turns the two arguments of `setreuid` or `setregid` into the three of `setresuid`, given the `current` ids.
///
/// The saved id becomes the new effective id if the real id is set, or if the effective id is set to something other
/// than the current real id.
fn with_saved_id(current: [u32; 3], real: u32, effective: u32) -> [u32; 3] {
    let updates_saved = real != UNCHANGED || (effective != UNCHANGED && effective != current[REAL]);
    let new_effective = if effective == UNCHANGED { current[EFFECTIVE] } else { effective };
    [real, effective, if updates_saved { new_effective } else { UNCHANGED }]
}

/// Returns whether the caller may send a signal to the process in the slot `process`. It may if it is root, or if its
/// real or effective user is the target's real or saved user.
pub fn may_signal(task: &mut Task, process: u32) -> bool {
    let sender = *task.identity();
    let target = task.users.identities[process as usize].users;
    let matches_target = |user: u32| user == target[REAL] || user == target[SAVED];
    sender.is_root() || matches_target(sender.users[REAL]) || matches_target(sender.users[EFFECTIVE])
}
