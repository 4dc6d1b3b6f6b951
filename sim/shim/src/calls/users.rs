//! Calls for the numbers of users and groups; see the kernel model's `user`.

use crate::{
    kernel::user::{GROUPS, Identity},
    prelude::*,
};

/// The places of the numbers in an [`Identity`].
const REAL: usize = 0;
pub const EFFECTIVE: usize = 1;
const SAVED: usize = 2;

/// The argument for a number that stays.
pub const SAME: u32 = u32::MAX;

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

// Files have no users of their own, so these calls only return the number before.
pub use self::{getegid as setfsgid, geteuid as setfsuid};

pub fn getresuid(task: &mut Task, real: Ptr<u32>, effective: Ptr<u32>, saved: Ptr<u32>) -> Result<()> {
    [real, effective, saved].into_iter().zip(task.identity().users).try_for_each(|(place, id)| place.store(id))
}

pub fn getresgid(task: &mut Task, real: Ptr<u32>, effective: Ptr<u32>, saved: Ptr<u32>) -> Result<()> {
    [real, effective, saved].into_iter().zip(task.identity().groups).try_for_each(|(place, id)| place.store(id))
}

pub fn getgroups(task: &mut Task, room: u32, out: Ptr<u32>) -> Result<u32> {
    let own = task.identity();
    match room {
        0 => Ok(own.more),
        _ if room < own.more => Err(EINVAL),
        _ => out.write(&own.more_groups[..own.more as usize]).map(|()| own.more),
    }
}

/// Changes the identity. `change` returns whether the process may do that.
fn change(task: &mut Task, change: impl FnOnce(&mut Identity) -> bool) -> Result<()> {
    let is_allowed = change(task.identity());
    task.users.has_others |= *task.identity() != Identity::default();
    if is_allowed { Ok(()) } else { Err(EPERM) }
}

pub fn setgroups(task: &mut Task, count: u32, groups: Ptr<u32>) -> Result<()> {
    let mut wanted = Identity { more: count.min(GROUPS as u32), ..*task.identity() };
    groups.read(&mut wanted.more_groups[..wanted.more as usize])?;
    change(task, |own| own.may_change().then(|| *own = wanted).is_some())
}

pub fn setuid(task: &mut Task, id: u32) -> Result<()> {
    change(task, |own| own.set(false, id))
}

pub fn setgid(task: &mut Task, id: u32) -> Result<()> {
    change(task, |own| own.set(true, id))
}

pub fn setresuid(task: &mut Task, real: u32, effective: u32, saved: u32) -> Result<()> {
    change(task, |own| own.set_each(false, [real, effective, saved]))
}

pub fn setresgid(task: &mut Task, real: u32, effective: u32, saved: u32) -> Result<()> {
    change(task, |own| own.set_each(true, [real, effective, saved]))
}

pub fn setreuid(task: &mut Task, real: u32, effective: u32) -> Result<()> {
    change(task, |own| own.set_each(false, with_saved(own.users, real, effective)))
}

pub fn setregid(task: &mut Task, real: u32, effective: u32) -> Result<()> {
    change(task, |own| own.set_each(true, with_saved(own.groups, real, effective)))
}

/// The saved number follows the effective one, unless the real one stays and the effective one only returns to it.
fn with_saved(before: [u32; 3], real: u32, effective: u32) -> [u32; 3] {
    let follows = real != SAME || effective != SAME && effective != before[REAL];
    let after = if effective == SAME { before[EFFECTIVE] } else { effective };
    [real, effective, if follows { after } else { SAME }]
}

/// Whether the running process may send a signal to another one.
pub fn may_signal(task: &mut Task, process: u32) -> bool {
    let (own, other) = (*task.identity(), task.users.identities[process as usize].users);
    own.is_root() || own.users[..SAVED].iter().any(|user| [other[REAL], other[SAVED]].contains(user))
}
