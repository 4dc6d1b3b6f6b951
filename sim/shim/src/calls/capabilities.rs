//! `capget` and `capset`.
//!
//! The real kernel keeps each thread's capabilities. But the shim needs `CAP_CHECKPOINT_RESTORE` to choose the ID of a
//! new thread, so programs can neither see nor drop that one. To them, the machine looks like a container without it.

use super::proc;
use crate::prelude::*;

/// The bit of the shim's own capability in the upper half of a set.
const RESERVED_BIT: u32 = 1 << (CAP_CHECKPOINT_RESTORE - u32::BITS);

/// The bits that programs see in the upper half of a set. Linux 6.1 has no capability above the reserved one.
const VISIBLE_BITS: u32 = RESERVED_BIT - 1;

/// Returns whether programs must not find `capability` in their bounding set.
pub fn is_reserved(capability: u64) -> bool {
    capability == CAP_CHECKPOINT_RESTORE.into()
}

/// Reports a thread's capabilities, without the one that the shim reserves.
pub fn capget(task: &mut Task, header: Ptr<CapHeader>, sets: Ptr<CapData>) -> Result {
    task.forward()?;
    if sets.is_null() {
        return Ok(0);
    }
    let CapHeader { version, pid } = header.load()?;
    proc::check_same_machine(task, pid)?;
    if version != _LINUX_CAPABILITY_VERSION_1 {
        let upper = sets.element(1).cast::<[u32; 3]>();
        upper.store(upper.load()?.map(|set| set & VISIBLE_BITS))?;
    }
    Ok(0)
}

/// Sets the calling thread's capabilities, but keeps the one that the shim reserves.
pub fn capset(task: &mut Task, header: Ptr<CapHeader>, sets: Ptr<CapData>) -> Result {
    let requested = header.load()?;
    let (version, mut upper) = match requested.version {
        // This format has no upper half, so it would drop all capabilities there.
        _LINUX_CAPABILITY_VERSION_1 => (_LINUX_CAPABILITY_VERSION_3, CapData::ZERO),
        _LINUX_CAPABILITY_VERSION_2 | _LINUX_CAPABILITY_VERSION_3 => (requested.version, sets.element(1).load()?),
        // The real call fails, and tells the program which version to use.
        _ => return task.forward(),
    };
    upper.effective |= RESERVED_BIT;
    upper.permitted |= RESERVED_BIT;

    let real_header = CapHeader { version, ..requested };
    let real_sets = [sets.load()?, upper];
    // SAFETY: with a valid version, the call only reads the header and both halves.
    unsafe { sys!(__NR_capset, lend(&real_header), lend(&real_sets)) }
}
