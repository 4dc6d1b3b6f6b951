//! The limits of processes, as programs see them. They are the same on every computer.
//!
//! The model keeps them, and the real limits of memory and of the size of files follow as far as they can. The others
//! have no effect: the real kernel would count real time, or processes outside of the run. `open_files` has the limit
//! of descriptors.

use super::{open_files, proc};
use crate::{prelude::*, start};

const NONE: usize = usize::MAX;

/// The limits at the start of a program, by number: the name, the soft and the hard value, and the unit.
const ALL: [(&str, [usize; 2], &str); RLIM_NLIMITS] = [
    ("cpu time", [NONE; 2], "seconds"),
    ("file size", [NONE; 2], "bytes"),
    ("data size", [NONE; 2], "bytes"),
    ("stack size", [8 << 20, NONE], "bytes"),
    ("core file size", [0, NONE], "bytes"),
    ("resident set", [NONE; 2], "bytes"),
    ("processes", [1 << 17; 2], "processes"),
    ("open files", [0; 2], "files"),
    ("locked memory", [8 << 20; 2], "bytes"),
    ("address space", [NONE; 2], "bytes"),
    ("file locks", [NONE; 2], "locks"),
    ("pending signals", [1 << 17; 2], "signals"),
    ("msgqueue size", [819_200; 2], "bytes"),
    ("nice priority", [0; 2], ""),
    ("realtime priority", [0; 2], ""),
    ("realtime timeout", [NONE; 2], "us"),
];

/// The harness has started this process.
pub fn begin(task: &mut Task) {
    let process = task.schedule().process() as usize;
    task.outside.limits[process] = ALL.map(|(_, values, _)| values);
}

pub fn getrlimit(task: &mut Task, resource: u32, out: Ptr<Rlimit>) -> Result<()> {
    prlimit64(task, 0, resource, Ptr::NULL, out)
}

pub fn setrlimit(task: &mut Task, resource: u32, new: Ptr<Rlimit>) -> Result<()> {
    prlimit64(task, 0, resource, new, Ptr::NULL)
}

pub fn prlimit64(task: &mut Task, pid: u32, resource: u32, new: Ptr<Rlimit>, old: Ptr<Rlimit>) -> Result<()> {
    proc::need_own(task, pid as i32)?;
    let process = if pid == 0 { task.schedule().process() } else { task.schedule().process_of(pid).ok_or(ESRCH)? };
    let [rlim_cur, rlim_max] = of(task, process, resource).ok_or(EINVAL)?;
    if let Some(new) = new.load_optional()? {
        let most = if resource == RLIMIT_NOFILE { open_files::MOST } else { NONE };
        if new.rlim_cur > new.rlim_max {
            return Err(EINVAL);
        }
        if new.rlim_max > if task.identity().is_root() { most } else { rlim_max } {
            return Err(EPERM);
        }
        if [RLIMIT_AS, RLIMIT_DATA, RLIMIT_FSIZE, RLIMIT_NOFILE, RLIMIT_STACK].contains(&resource) {
            let most = real_limit(resource)?.rlim_max;
            let of_shim = if task.has(Fix::MemoryLimits) { start::mapped_bytes(resource) } else { 0 };
            let real = Rlimit { rlim_cur: new.rlim_cur.saturating_add(of_shim).min(most), rlim_max: most };
            // SAFETY: the call only reads the structure.
            unsafe { sys!(__NR_prlimit64, pid, resource, lend(&real), 0) }?;
        }
        match resource {
            RLIMIT_NOFILE => task.schedule().open_files[process as usize] = [new.rlim_cur as u32, new.rlim_max as u32],
            _ => task.outside.limits[process as usize][resource as usize] = [new.rlim_cur, new.rlim_max],
        }
    }
    old.store_optional(Rlimit { rlim_cur, rlim_max })
}

fn of(task: &mut Task, process: u32, resource: u32) -> Option<[usize; 2]> {
    match resource {
        RLIMIT_NOFILE => Some(task.schedule().open_files[process as usize].map(|limit| limit as usize)),
        _ => task.outside.limits[process as usize].get(resource as usize).copied(),
    }
}

pub fn real_limit(resource: u32) -> Result<Rlimit> {
    // SAFETY: the call writes a `struct rlimit`.
    unsafe { real::fetch(|limit| sys!(__NR_getrlimit, resource, limit)) }
}

/// Whether the program has limited its own data. The real limit is then the program's, and not that of the machine.
pub fn has_data_limit(task: &mut Task) -> bool {
    let process = task.schedule().process();
    task.has(Fix::MemoryLimits) && of(task, process, RLIMIT_DATA).is_some_and(|[soft, _]| soft != NONE)
}

/// Makes a real call that gives the shim memory, or makes code writable. The limits of the program do not stop it.
pub fn exempt(call: impl Fn() -> Result) -> Result {
    let result = call();
    if result != Err(ENOMEM) {
        return result;
    }
    let set = |resource: u32, limit: Rlimit| {
        // SAFETY: the call only reads the structure.
        let _ = unsafe { sys!(__NR_setrlimit, resource, lend(&limit)) };
    };
    let limits = [(RLIMIT_AS, real_limit(RLIMIT_AS)?), (RLIMIT_DATA, real_limit(RLIMIT_DATA)?)];
    limits.into_iter().for_each(|(resource, limit)| set(resource, Rlimit { rlim_cur: limit.rlim_max, ..limit }));
    let result = call();
    limits.into_iter().for_each(|(resource, limit)| set(resource, limit));
    result
}

/// Writes the file `limits` of the process at a position.
pub fn describe(task: &mut Task, process: u32, text: &mut proc::Text) {
    writeln!(text, "{:26}{:21}{:21}{:10}", "Limit", "Soft Limit", "Hard Limit", "Units");
    for (resource, (name, _, unit)) in (0..).zip(ALL) {
        write!(text, "Max {name:22}");
        for value in of(task, process, resource).into_iter().flatten() {
            if value == NONE { write!(text, "{:21}", "unlimited") } else { write!(text, "{value:<21}") }
        }
        writeln!(text, "{unit:10}");
    }
}
