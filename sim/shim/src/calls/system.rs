//! Calls that describe the machine or configure a process, such as `uname`, `getrandom` and `prctl`.
//!
//! The real results would differ between runs or between hosts, so they are replaced with fixed or simulated values.

use super::{capabilities, proc, report_missing, time};
use crate::prelude::*;

/// Forwards `uname`, and replaces the host's kernel release and version with fixed ones.
pub fn uname(task: &mut Task, out: Ptr<Utsname>) -> Result<()> {
    task.forward()?;
    let mut names = out.load()?;
    for (field, text) in [(&mut names.release, "6.1.0-reenact"), (&mut names.version, "#1 SMP")] {
        field.fill(0);
        field[..text.len()].copy_from_slice(text.as_bytes());
    }
    out.store(names)
}

/// Reports the simulated uptime, and fixed memory figures: 8 GiB, of which half is free.
pub fn sysinfo(task: &mut Task, out: Ptr<Sysinfo>) -> Result<()> {
    let uptime = task.clock().monotonic_ns(task.now_ns()) / SECOND_NS;
    out.store(Sysinfo { uptime, totalram: 8 << 30, freeram: 4 << 30, mem_unit: 1, ..Plain::ZERO })
}

/// Fills the buffer from the run's seeded random stream.
pub fn getrandom(task: &mut Task, out: Bytes, _: Flags<{ GRND_NONBLOCK | GRND_RANDOM | GRND_INSECURE }>) -> Result {
    out.fill(|bytes| task.kernel.random_bytes().fill(bytes))?;
    Ok(out.length)
}

/// Always reports CPU 0 on NUMA node 0. The call is counted, to detect loops that do nothing else.
pub fn getcpu(task: &mut Task, cpu: Ptr<u32>, node: Ptr<u32>) -> Result<()> {
    time::count_cpu_read(task);
    cpu.store_optional(0).and(node.store_optional(0))
}

/// Reports that the process may run on all of its machine's CPUs.
pub fn sched_getaffinity(task: &mut Task, _pid: i32, length: u32, out: Ptr<u8>) -> Result {
    if (length as usize) < u64::BYTES {
        return Err(EINVAL);
    }
    Bytes { at: out, length: length as usize }.fill(|bytes| bytes.fill(0))?;
    let has_extra_cpus = task.kernel.schedule.host() < task.processor.hosts_with_extra_cpus;
    let cpus = task.kernel.settings.processors() + if has_extra_cpus { task.processor.extra_cpus } else { 0 };
    out.store(u8::MAX >> (u8::BITS - cpus))?;
    Ok(u64::BYTES)
}

/// Always reports the default scheduling policy and priority.
pub fn sched_getattr(_: &mut Task, _pid: i32, out: Ptr<[u32; 12]>, capacity: u32, _: Flags<0>) -> Result<()> {
    // `struct sched_attr` begins with its size. Zeros in all other fields mean the defaults.
    let mut attributes = [0; 12];
    let size = size_of_val(&attributes) as u32;
    attributes[0] = size;
    if capacity < size { Err(EINVAL) } else { out.store(attributes) }
}

/// Reports a fixed time slice, because the real one depends on the host's kernel and load.
pub fn sched_rr_get_interval(task: &mut Task, pid: i32, out: Ptr<Timespec>) -> Result<()> {
    /// One tick of a kernel with 250 ticks per second.
    const SLICE_NS: u64 = 4_000_000;

    task.forward()?;
    proc::check_same_machine(task, pid)?;
    out.store(Timespec::from_ns(SLICE_NS))
}

/// Reports whether two processes share a kernel object. The real order of different objects depends on their addresses,
/// so it is hidden.
pub fn kcmp(task: &mut Task, first_pid: i32, second_pid: i32) -> Result {
    /// The result that kcmp(2) defines for objects that differ, but have no known order.
    const UNORDERED: usize = 3;

    let order = proc::forward(task, first_pid)?;
    proc::check_same_machine(task, second_pid)?;
    Ok(if order == 0 { 0 } else { UNORDERED })
}

/// Always reports a nice value of 0.
pub fn getpriority(_: &mut Task) -> Result {
    /// The `getpriority` system call returns this number minus the nice value.
    const NZERO: usize = 20;
    Ok(NZERO)
}

/// Reports the simulated CPU time as user time, and a fixed peak memory use. For children, everything is zero.
pub fn getrusage(task: &mut Task, who: i32, out: Ptr<Rusage>) -> Result<()> {
    /// The peak memory use that every process is told, because the real figure varies between runs.
    const MAX_RESIDENT_KIB: u64 = 2000;

    let ru_utime = match who {
        RUSAGE_SELF | RUSAGE_THREAD => {
            Timeval::from_ns(time::cpu_time_ns(task, time::CALLING_THREAD, who == RUSAGE_SELF))
        }
        RUSAGE_CHILDREN => return out.store(Plain::ZERO),
        _ => return Err(EINVAL),
    };
    out.store(Rusage { ru_utime, ru_maxrss: MAX_RESIDENT_KIB, ..Plain::ZERO })
}

/// Reports all pages as resident, because the real result depends on the host's memory and page cache. The real call
/// only validates the arguments.
pub fn mincore(task: &mut Task, _address: usize, length: usize, residency: Ptr<u8>) -> Result<()> {
    task.forward()?;
    Bytes { at: residency, length: length.div_ceil(PAGE_SIZE) }.fill(|bytes| bytes.fill(1))
}

/// Forwards `semctl`, and zeroes the real timestamps in the result of `IPC_STAT`.
pub fn semctl(task: &mut Task, _set: i32, _semaphore: i32, command: u32, out: Ptr<u64>) -> Result {
    let result = task.forward()?;
    if command == IPC_STAT {
        // The times are in the words 6 to 9 of `struct semid_ds`.
        out.element(6).write(&[0; 4])?;
    }
    Ok(result)
}

/// Forwards `shmctl`, and zeroes the real timestamps in the result of `IPC_STAT`.
pub fn shmctl(task: &mut Task, _segment: i32, command: u32, out: Ptr<u64>) -> Result {
    let result = task.forward()?;
    if command == IPC_STAT {
        // The times are in the words 7 to 9 of `struct shmid_ds`.
        out.element(7).write(&[0; 3])?;
    }
    Ok(result)
}

/// Returns the machine's uptime in clock ticks, and reports the simulated CPU time as user time in a `struct tms`.
pub fn times(task: &mut Task, out: Ptr<[u64; 4]>) -> Result<u64> {
    /// The number of clock ticks per second.
    const USER_HZ: u64 = 100;

    let user_ns = time::cpu_time_ns(task, time::CALLING_THREAD, true);
    out.store_optional([user_ns / (SECOND_NS / USER_HZ), 0, 0, 0])?;
    Ok(task.clock().monotonic_ns(task.now_ns()) / (SECOND_NS / USER_HZ))
}

/// Simulates, forwards or ignores a `prctl` option, depending on the option. Unknown ones fail with `EINVAL`.
pub fn prctl(task: &mut Task, option: u32, value: u64) -> Result {
    match option {
        // These options are simulated.
        PR_SET_PDEATHSIG if value <= _NSIG.into() => task.process().orphan_signal = value as u32,
        PR_SET_KEEPCAPS => task.identity().keeps_rights = value != 0 && task.identity().may_change(),
        PR_CAPBSET_READ if capabilities::is_reserved(value) => {}

        // These go to the real kernel.
        PR_SET_NAME | PR_GET_NAME | PR_GET_DUMPABLE | PR_SET_DUMPABLE | PR_CAPBSET_READ | PR_GET_SECUREBITS => {
            return task.forward();
        }
        PR_SET_CHILD_SUBREAPER | PR_GET_CHILD_SUBREAPER | PR_SET_NO_NEW_PRIVS | PR_GET_NO_NEW_PRIVS => {
            return task.forward();
        }
        PR_SET_THP_DISABLE | PR_GET_THP_DISABLE => return task.forward(),

        // These return 0 and have no effect.
        PR_GET_KEEPCAPS | PR_CAPBSET_DROP | PR_SET_SECUREBITS | PR_CAP_AMBIENT => {}
        PR_SET_TIMERSLACK | PR_GET_TIMERSLACK | PR_SET_VMA => {}

        // Many kernels lack the remaining options, and some of them would disable the shim.
        _ => return Err(EINVAL),
    }
    Ok(0)
}

/// Forwards the `arch_prctl` options that get or set the FS and GS base registers. All others are unsupported.
pub fn arch_prctl(task: &mut Task, option: u32) -> Result {
    if matches!(option, ARCH_SET_GS..=ARCH_GET_GS) { task.forward() } else { report_missing(task, ENOSYS) }
}
