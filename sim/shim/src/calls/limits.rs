//! Resource limits (`getrlimit`, `setrlimit` and `prlimit64`).
//!
//! Programs must see the same limits on every host, so the model stores them. The real limits on memory, file size and
//! open files follow the simulated ones as far as the host allows. The other limits have no effect, because the real
//! kernel would count real time, or processes outside the run. See also `open_files`.

use super::{open_files, proc};
use crate::{prelude::*, start};

/// The value of a resource limit that is unlimited.
const RLIM_INFINITY: usize = usize::MAX;

/// A resource that can be limited: its row in `/proc/PID/limits`, and its initial limits.
struct Resource {
    name: &'static str,
    /// The soft and the hard limit of a program that the harness starts.
    initial: [usize; 2],
    unit: &'static str,
}

/// The name, unit and initial limits of each resource, indexed by its `RLIMIT_*` number.
const RESOURCES: [Resource; RLIM_NLIMITS] = [
    Resource { name: "cpu time", initial: [RLIM_INFINITY; 2], unit: "seconds" },
    Resource { name: "file size", initial: [RLIM_INFINITY; 2], unit: "bytes" },
    Resource { name: "data size", initial: [RLIM_INFINITY; 2], unit: "bytes" },
    Resource { name: "stack size", initial: [8 << 20, RLIM_INFINITY], unit: "bytes" },
    Resource { name: "core file size", initial: [0, RLIM_INFINITY], unit: "bytes" },
    Resource { name: "resident set", initial: [RLIM_INFINITY; 2], unit: "bytes" },
    Resource { name: "processes", initial: [1 << 17; 2], unit: "processes" },
    // These values are unused, because the schedule stores the limits on open files.
    Resource { name: "open files", initial: [0; 2], unit: "files" },
    Resource { name: "locked memory", initial: [8 << 20; 2], unit: "bytes" },
    Resource { name: "address space", initial: [RLIM_INFINITY; 2], unit: "bytes" },
    Resource { name: "file locks", initial: [RLIM_INFINITY; 2], unit: "locks" },
    Resource { name: "pending signals", initial: [1 << 17; 2], unit: "signals" },
    Resource { name: "msgqueue size", initial: [819_200; 2], unit: "bytes" },
    Resource { name: "nice priority", initial: [0; 2], unit: "" },
    Resource { name: "realtime priority", initial: [0; 2], unit: "" },
    Resource { name: "realtime timeout", initial: [RLIM_INFINITY; 2], unit: "us" },
];

/// Sets the initial resource limits of a process that the harness started. Its children inherit them.
pub fn set_initial_limits(task: &mut Task) {
    let process = task.schedule().process() as usize;
    task.outside.rlimits[process] = RESOURCES.map(|resource| resource.initial);
}

/// The `pid` argument of `prlimit64` that selects the calling process.
const CALLING_PROCESS: u32 = 0;

pub fn getrlimit(task: &mut Task, resource: u32, out: Ptr<Rlimit>) -> Result<()> {
    prlimit64(task, CALLING_PROCESS, resource, Ptr::NULL, out)
}

pub fn setrlimit(task: &mut Task, resource: u32, new: Ptr<Rlimit>) -> Result<()> {
    prlimit64(task, CALLING_PROCESS, resource, new, Ptr::NULL)
}

/// Reads and optionally sets the resource limit that a process sees. For memory, file size and open files, the real
/// soft limit follows the new one as far as the host allows.
pub fn prlimit64(task: &mut Task, pid: u32, resource: u32, new: Ptr<Rlimit>, old: Ptr<Rlimit>) -> Result<()> {
    proc::check_same_machine(task, pid as i32)?;
    let process = if pid == CALLING_PROCESS {
        task.schedule().process()
    } else {
        task.schedule().process_of(pid).ok_or(ESRCH)?
    };
    let [old_soft, old_hard] = simulated_limits(task, process, resource).ok_or(EINVAL)?;

    if let Some(new) = new.load_optional()? {
        if new.rlim_cur > new.rlim_max {
            return Err(EINVAL);
        }
        // Only root may raise a hard limit.
        let system_max = if resource == RLIMIT_NOFILE { open_files::HARD_LIMIT_MAX } else { RLIM_INFINITY };
        let allowed_max = if task.identity().is_root() { system_max } else { old_hard };
        if new.rlim_max > allowed_max {
            return Err(EPERM);
        }

        if [RLIMIT_AS, RLIMIT_DATA, RLIMIT_FSIZE, RLIMIT_NOFILE, RLIMIT_STACK].contains(&resource) {
            set_real_soft_limit(pid, resource, new.rlim_cur)?;
        }
        match resource {
            RLIMIT_NOFILE => {
                task.schedule().open_file_limits[process as usize] = [new.rlim_cur as u32, new.rlim_max as u32]
            }
            _ => task.outside.rlimits[process as usize][resource as usize] = [new.rlim_cur, new.rlim_max],
        }
    }
    old.store_optional(Rlimit { rlim_cur: old_soft, rlim_max: old_hard })
}

/// Makes the real kernel enforce a soft limit on the process `pid`, as far as the real hard limit allows. The shim's
/// own mappings are added to a memory limit, so that the program can use all of it.
fn set_real_soft_limit(pid: u32, resource: u32, soft: usize) -> Result<()> {
    let real_hard = real_limit(resource)?.rlim_max;
    let shim_bytes = start::mapped_bytes(resource);
    let limit = Rlimit { rlim_cur: soft.saturating_add(shim_bytes).min(real_hard), rlim_max: real_hard };
    // SAFETY: the call only reads the structure.
    unsafe { sys!(__NR_prlimit64, pid, resource, lend(&limit), 0) }?;
    Ok(())
}

/// Returns the soft and the hard limit that the process in the slot `process` sees, or `None` for an unknown resource.
fn simulated_limits(task: &mut Task, process: u32, resource: u32) -> Option<[usize; 2]> {
    match resource {
        RLIMIT_NOFILE => Some(task.schedule().open_file_limits[process as usize].map(|limit| limit as usize)),
        _ => task.outside.rlimits[process as usize].get(resource as usize).copied(),
    }
}

/// Returns the limit that the real kernel enforces on this process, which may differ from the one the program sees.
pub fn real_limit(resource: u32) -> Result<Rlimit> {
    // SAFETY: the call writes one `struct rlimit`.
    unsafe { real::call_with_output(|limit| sys!(__NR_getrlimit, resource, limit)) }
}

/// Returns whether the program has set its own `RLIMIT_DATA`. The real limit then enforces that value, instead of the
/// default cap on a simulated process's memory.
pub fn has_data_limit(task: &mut Task) -> bool {
    let process = task.schedule().process();
    simulated_limits(task, process, RLIMIT_DATA).is_some_and(|[soft, _]| soft != RLIM_INFINITY)
}

/// Makes a real call that maps memory for the shim or makes code writable, regardless of the program's memory limits.
///
/// If the call fails with `ENOMEM`, it is repeated once, with the soft limits temporarily raised to the hard ones.
pub fn without_memory_limits(call: impl Fn() -> Result) -> Result {
    let result = call();
    if result != Err(ENOMEM) {
        return result;
    }

    let set_limit = |resource: u32, limit: Rlimit| {
        // SAFETY: the call only reads the structure.
        let _ = unsafe { sys!(__NR_setrlimit, resource, lend(&limit)) };
    };
    let saved = [(RLIMIT_AS, real_limit(RLIMIT_AS)?), (RLIMIT_DATA, real_limit(RLIMIT_DATA)?)];
    for (resource, limit) in saved {
        set_limit(resource, Rlimit { rlim_cur: limit.rlim_max, ..limit });
    }
    let result = call();
    for (resource, limit) in saved {
        set_limit(resource, limit);
    }
    result
}

/// Writes the contents of `/proc/PID/limits` for the process in the slot `process`.
pub fn write_proc_limits(task: &mut Task, process: u32, out: &mut proc::FileWriter) {
    writeln!(out, "{:26}{:21}{:21}{:10}", "Limit", "Soft Limit", "Hard Limit", "Units");
    for (resource, Resource { name, unit, .. }) in (0..).zip(RESOURCES) {
        write!(out, "Max {name:22}");
        for value in simulated_limits(task, process, resource).into_iter().flatten() {
            if value == RLIM_INFINITY { write!(out, "{:21}", "unlimited") } else { write!(out, "{value:<21}") }
        }
        writeln!(out, "{unit:10}");
    }
}
