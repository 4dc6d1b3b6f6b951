//! Calls that describe the computer, and settings of a process. The real answers would differ from run to run.

use crate::prelude::*;

pub fn uname(task: &mut Task, out: Ptr<Utsname>) -> Result<()> {
    task.forward()?;
    let mut names = out.load()?;
    for (field, text) in [(&mut names.release, "6.1.0-reenact"), (&mut names.version, "#1 SMP")] {
        field.fill(0);
        field[..text.len()].copy_from_slice(text.as_bytes());
    }
    out.store(names)
}

pub fn sysinfo(task: &mut Task, out: Ptr<Sysinfo>) -> Result<()> {
    let uptime = task.clock().monotonic_ns(task.now_ns()) / SECOND_NS;
    out.store(Sysinfo { uptime, totalram: 8 << 30, freeram: 4 << 30, mem_unit: 1, ..Plain::ZERO })
}

pub fn getrandom(task: &mut Task, out: Bytes, _: Flags<{ GRND_NONBLOCK | GRND_RANDOM | GRND_INSECURE }>) -> Result {
    out.fill(|bytes| task.kernel.random.fill(bytes)).map(|()| out.length)
}

pub fn getcpu(task: &mut Task, cpu: Ptr<u32>, node: Ptr<u32>) -> Result<()> {
    super::time::count(task);
    cpu.store_optional(0).and(node.store_optional(0))
}

pub fn sched_getaffinity(task: &mut Task, _pid: i32, length: u32, out: Ptr<u8>) -> Result {
    if (length as usize) < u64::BYTES {
        return Err(EINVAL);
    }
    Bytes { at: out, length: length as usize }.fill(|bytes| bytes.fill(0))?;
    out.store((1 << task.kernel.settings.processors()) - 1).map(|()| u64::BYTES)
}

pub fn sched_getattr(_: &mut Task, _pid: i32, out: Ptr<[u32; 12]>, size: u32, _: Flags<0>) -> Result<()> {
    // The structure begins with its size. Zeroes are the usual policy.
    let mut attributes = [0; 12];
    attributes[0] = size_of_val(&attributes) as u32;
    if size < attributes[0] { Err(EINVAL) } else { out.store(attributes) }
}

pub fn getpriority(_: &mut Task) -> Result {
    /// The kernel returns this number less the nice value.
    const NZERO: usize = 20;
    Ok(NZERO)
}

pub fn getrusage(task: &mut Task, who: i32, out: Ptr<Rusage>) -> Result<()> {
    const RESIDENT_KIB: u64 = 2000;
    let ru_utime = match who {
        RUSAGE_SELF | RUSAGE_THREAD => Timeval::of(super::time::worked_ns(task, 0, who == RUSAGE_SELF)),
        RUSAGE_CHILDREN => return out.store(Plain::ZERO),
        _ => return Err(EINVAL),
    };
    out.store(Rusage { ru_utime, ru_maxrss: RESIDENT_KIB, ..Plain::ZERO })
}

/// The real answer depends on the memory and the page cache of the computer.
pub fn mincore(task: &mut Task, _address: usize, length: usize, pages: Ptr<u8>) -> Result<()> {
    task.forward()?;
    Bytes { at: pages, length: length.div_ceil(PAGE_SIZE) }.fill(|bytes| bytes.fill(1))
}

/// The command of `semctl` and `shmctl` that returns a structure with real times.
const IPC_STAT: u32 = 2;

/// The times are the words 6 to 9 of `struct semid_ds`.
pub fn semctl(task: &mut Task, _set: i32, _number: i32, command: u32, out: Ptr<u64>) -> Result {
    let result = task.forward()?;
    if command == IPC_STAT { out.element(6).write(&[0; 4]).map(|()| result) } else { Ok(result) }
}

/// The times are the words 7 to 9 of `struct shmid_ds`.
pub fn shmctl(task: &mut Task, _segment: i32, command: u32, out: Ptr<u64>) -> Result {
    let result = task.forward()?;
    if command == IPC_STAT { out.element(7).write(&[0; 3]).map(|()| result) } else { Ok(result) }
}

pub fn times(task: &mut Task) -> Result<u64> {
    const USER_HZ: u64 = 100;
    Ok(task.clock().monotonic_ns(task.now_ns()) / (SECOND_NS / USER_HZ))
}

pub fn prctl(task: &mut Task, option: u32, value: u64) -> Result {
    match option {
        PR_SET_PDEATHSIG if value <= _NSIG.into() => task.process().orphan_signal = value as u32,
        PR_SET_KEEPCAPS => task.identity().keeps_rights = value != 0 && task.identity().may_change(),
        PR_SET_NAME | PR_GET_NAME | PR_GET_DUMPABLE | PR_SET_DUMPABLE | PR_CAPBSET_READ | PR_GET_SECUREBITS => {
            return task.forward();
        }
        PR_SET_CHILD_SUBREAPER | PR_GET_CHILD_SUBREAPER | PR_SET_NO_NEW_PRIVS | PR_GET_NO_NEW_PRIVS => {
            return task.forward();
        }
        PR_SET_THP_DISABLE | PR_GET_THP_DISABLE => return task.forward(),
        PR_GET_KEEPCAPS | PR_CAPBSET_DROP | PR_SET_SECUREBITS | PR_CAP_AMBIENT => {}
        PR_SET_TIMERSLACK | PR_GET_TIMERSLACK | PR_SET_VMA => {}
        // Many kernels do not know them. Some would switch off the shim.
        _ => return Err(EINVAL),
    }
    Ok(0)
}

pub fn arch_prctl(task: &mut Task, option: u32) -> Result {
    if matches!(option, ARCH_SET_GS..=ARCH_GET_GS) { task.forward() } else { super::missing(task, ENOSYS) }
}
