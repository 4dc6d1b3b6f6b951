//! Isolates a simulation from the host: random bytes are seeded, and calls for the host's files, sockets and threads
//! are refused.
//!
//! This file overrides some libc functions, so all code in the program calls these versions. On a simulation's thread,
//! they behave as described below. On all other threads, they forward to libc.
//!
//! * **Random bytes.** raft-rs draws its election timeouts from `thread_rng` of rand 0.8, and that
//!   calls `syscall(SYS_getrandom)`. madsim intercepts only `getrandom`, so the timeouts would
//!   differ from run to run. `syscall` forwards `SYS_getrandom` to `getrandom`.
//! * **Files, sockets, threads.** `open`, `socket`, `pthread_create` and others fail with EPERM. A
//!   simulation that used them would depend on the host. [`WorldOutcome::refused_calls`] lists the
//!   calls. Rust's backtraces may still read the program and its debug information.
//! * **The process.** `getpid` returns a constant for each simulated process, and `exit` fails the run.
//!
//! Replacing a libc function requires `unsafe` code.
//!
//! [`WorldOutcome::refused_calls`]: crate::WorldOutcome::refused_calls
#![allow(unsafe_code)]
// Since Rust 1.99, these lints compare our definitions with the declarations in `std`. There, `open` is variadic, which
// a definition cannot be, and `exit` is unsafe. Neither changes how the arguments are passed.
#![allow(unknown_lints, invalid_runtime_symbol_definitions, suspicious_runtime_symbol_definitions)]

use std::{
    backtrace::Backtrace,
    cell::{Cell, RefCell},
    ffi::CStr,
    fmt, mem,
    os::unix::ffi::OsStrExt,
    ptr,
    sync::{
        OnceLock,
        atomic::{AtomicBool, AtomicPtr, Ordering},
    },
};

use libc::{DIR, FILE, c_char, c_int, c_long, c_uint, c_void, clockid_t, mode_t, pthread_attr_t, pthread_t, timespec};

use crate::{caller::caller, process::ProcessId, task, world::watched};

thread_local! {
    /// Whether this thread runs a simulation.
    static IN_SIMULATION: Cell<bool> = const { Cell::new(false) };
    static REFUSED: RefCell<Vec<(RefusedCall, Backtrace)>> = const { RefCell::new(Vec::new()) };
}

/// Whether `syscall` answers `SYS_getrandom`. There is one `syscall` per operating-system process.
static SEEDED: AtomicBool = AtomicBool::new(true);
/// The path of the running program, which backtraces read.
static PROGRAM: OnceLock<Vec<u8>> = OnceLock::new();

/// [`WorldOutcome::refused_calls`](crate::WorldOutcome::refused_calls) has at most this many calls.
const REFUSED_CALLS_MAX: usize = 20;

/// A call to the host that a simulation refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RefusedCall {
    /// The libc function, with the path for a file.
    pub call: String,
    /// The replacement for the call.
    pub advice: &'static str,
    /// The process that made the call.
    pub process: ProcessId,
    /// The function that made the call, with its line if the program has debug information.
    pub caller: String,
}

impl fmt::Display for RefusedCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is refused in a simulation: {}", self.call, self.advice)
    }
}

/// Makes `SYS_getrandom` unseeded (`false`) or seeded again, for the whole operating-system
/// process.
///
/// Only for tests that show that a comparison of traces finds the difference. Call it before any
/// simulation starts.
pub fn set_seeded(active: bool) {
    SEEDED.store(active, Ordering::SeqCst);
}

/// Whether this thread runs a simulation.
pub(crate) fn in_simulation() -> bool {
    IN_SIMULATION.get()
}

/// Starts a simulation on this thread.
pub(crate) fn enter_simulation() {
    IN_SIMULATION.set(true);
}

/// Ends the simulation of this thread and returns the calls that it refused.
pub(crate) fn leave_simulation() -> Vec<RefusedCall> {
    IN_SIMULATION.set(false);
    let calls = REFUSED.take().into_iter();
    calls.map(|(call, trace)| RefusedCall { caller: caller(&trace), ..call }).collect()
}

const FILES: &str = "use the disk of its `Env`";
const SOCKETS: &str = "use the network of its `Env`, or the sockets of madsim-tokio, which needs no runtime";
const THREADS: &str = "start tasks with `Env::spawn`, or with `spawn` of madsim-tokio";
const SLEEPS: &str = "use `Env::sleep`, or `time::sleep` of madsim-tokio";
const MADSIM_FILES: &str = "use the disk of its `Env`, because madsim's files do not survive a restart";

/// Files from which programs learn the number of CPUs. A simulation lacks them, and so has one CPU.
const CPU_FILES: [&[u8]; 5] =
    [b"/proc/self/cgroup", b"/proc/self/mountinfo", b"/proc/cpuinfo", b"/sys/fs/cgroup", b"/sys/devices/system/cpu"];

/// The PID of the first process. It is above Linux's limit, so no signal for it can reach a real process.
const FIRST_PID: c_int = 5_000_000;

/// Whether the calling thread runs a simulation, so that `call` must fail. Keeps the call for the
/// outcome.
fn refuses(call: &str, path: Option<&CStr>, advice: &'static str) -> bool {
    if IN_SIMULATION.get() && path.is_some_and(|path| CPU_FILES.iter().any(|it| path.to_bytes().starts_with(it))) {
        set_errno(libc::ENOENT);
        return true;
    }
    if !IN_SIMULATION.get() || path.is_some_and(|path| is_for_backtraces(path.to_bytes())) {
        return false;
    }
    // The functions below may run while this thread allocates or panics, so nothing here may panic.
    let _kept = REFUSED.try_with(|calls| {
        let Ok(mut calls) = calls.try_borrow_mut() else { return };
        if calls.len() < REFUSED_CALLS_MAX {
            let path = path.map(|path| format!("{:?}", path.to_string_lossy()));
            let call = format!("{call}({})", path.unwrap_or_default());
            let process = task::polled().map_or(ProcessId::SIMULATOR, |task| task.process);
            let call = RefusedCall { call, advice, process, caller: String::new() };
            calls.push((call, Backtrace::force_capture()));
        }
    });
    set_errno(libc::EPERM);
    true
}

/// Reports a call of `std::thread::spawn`, which has panicked.
pub(crate) fn refuse_thread() {
    refuses("std::thread::spawn", None, THREADS);
}

/// Reports a use of `madsim::fs`.
pub(crate) fn refuse_madsim_fs() {
    if task::polled().is_some() {
        refuses("madsim::fs", None, MADSIM_FILES);
    }
}

/// Whether Rust may read a path to print a backtrace: the program, shared libraries, and their
/// debug information. `statx` has an empty path if it asks about an open file.
fn is_for_backtraces(path: &[u8]) -> bool {
    let ends = |end: &[u8]| path.ends_with(end);
    path.is_empty()
        || PROGRAM.get().is_some_and(|program| path.starts_with(program))
        || path.starts_with(b"/usr/lib/debug")
        || path.starts_with(b"/proc/self/")
        || [b".dwp".as_slice(), b".dwo", b".debug"].into_iter().any(ends)
        || path.windows(3).any(|part| part == b".so")
}

fn set_errno(error: c_int) {
    // SAFETY: libc returns a valid pointer to the errno of this thread.
    unsafe { *libc::__errno_location() = error };
}

/// A function of libc, after the first look-up. `OnceLock` cannot be used, because it may call
/// `syscall` to wait.
struct Next(AtomicPtr<c_void>);

impl Next {
    const fn new() -> Self {
        Next(AtomicPtr::new(ptr::null_mut()))
    }

    fn get(&self, name: &CStr) -> *mut c_void {
        let mut found = self.0.load(Ordering::Relaxed);
        if found.is_null() {
            // SAFETY: the name is a C string. Two threads at the same time find the same address.
            found = unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr()) };
            if found.is_null() {
                // A panic must not unwind out of a C function, and the program cannot run without
                // libc.
                std::process::abort();
            }
            self.0.store(found, Ordering::Relaxed);
        }
        found
    }
}

/// Defines functions of libc that fail on the thread of a simulation and call libc on other
/// threads.
///
/// `open` and its relatives are variadic in libc. On Linux x86-64 and aarch64, variadic and fixed
/// calls pass integers in the same way.
macro_rules! refuse {
    ($(fn $name:ident($($arg:ident: $type:ty),*) -> $result:ty { $path:expr, $advice:expr => $failure:expr })*) => {
        $(
            /// libc's function of this name, refused on the thread of a simulation.
            ///
            /// # Safety
            /// As for libc's function.
            #[unsafe(no_mangle)]
            #[inline(never)]
            pub unsafe extern "C" fn $name($($arg: $type),*) -> $result {
                static NEXT: Next = Next::new();
                if IN_SIMULATION.get() {
                    let path: *const c_char = $path;
                    // SAFETY: the caller passes a C string or null, as libc demands.
                    let path = (!path.is_null()).then(|| unsafe { CStr::from_ptr(path) });
                    if refuses(stringify!($name), path, $advice) {
                        return $failure;
                    }
                }
                let name = const { CStr::from_bytes_with_nul(concat!(stringify!($name), "\0").as_bytes()) };
                let next = NEXT.get(name.expect("the name ends with a zero"));
                // SAFETY: `next` is libc's function, and the caller passes its arguments.
                unsafe { mem::transmute::<*mut c_void, unsafe extern "C" fn($($type),*) -> $result>(next)($($arg),*) }
            }
        )*

        /// The name of each function above, its address, and the address that the linker found for
        /// the name.
        fn definitions() -> Vec<(&'static str, *const c_void, *const c_void)> {
            vec![$((
                stringify!($name),
                $name as unsafe extern "C" fn($($type),*) -> $result as *const c_void,
                libc::$name as *const c_void,
            )),*]
        }
    };
}

const NO_PATH: *const c_char = ptr::null();

refuse! {
    fn open(path: *const c_char, flags: c_int, mode: mode_t) -> c_int { path, FILES => -1 }
    fn open64(path: *const c_char, flags: c_int, mode: mode_t) -> c_int { path, FILES => -1 }
    fn openat(dir: c_int, path: *const c_char, flags: c_int, mode: mode_t) -> c_int { path, FILES => -1 }
    fn openat64(dir: c_int, path: *const c_char, flags: c_int, mode: mode_t) -> c_int { path, FILES => -1 }
    fn fopen(path: *const c_char, mode: *const c_char) -> *mut FILE { path, FILES => ptr::null_mut() }
    fn fopen64(path: *const c_char, mode: *const c_char) -> *mut FILE { path, FILES => ptr::null_mut() }
    fn opendir(path: *const c_char) -> *mut DIR { path, FILES => ptr::null_mut() }
    fn mkdir(path: *const c_char, mode: mode_t) -> c_int { path, FILES => -1 }
    fn rmdir(path: *const c_char) -> c_int { path, FILES => -1 }
    fn unlink(path: *const c_char) -> c_int { path, FILES => -1 }
    fn rename(from: *const c_char, to: *const c_char) -> c_int { from, FILES => -1 }
    fn statx(dir: c_int, path: *const c_char, flags: c_int, mask: c_uint, out: *mut libc::statx) -> c_int {
        path, FILES => -1
    }
    fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int { NO_PATH, SOCKETS => -1 }
    fn epoll_create1(flags: c_int) -> c_int { NO_PATH, SOCKETS => -1 }
    fn pthread_create(
        thread: *mut pthread_t,
        attributes: *const pthread_attr_t,
        main: extern "C" fn(*mut c_void) -> *mut c_void,
        argument: *mut c_void
    ) -> c_int { NO_PATH, THREADS => libc::EPERM }
    fn nanosleep(duration: *const timespec, rest: *mut timespec) -> c_int { NO_PATH, SLEEPS => 0 }
    fn clock_nanosleep(clock: clockid_t, flags: c_int, duration: *const timespec, rest: *mut timespec) -> c_int {
        NO_PATH, SLEEPS => 0
    }
}

/// Prepares the functions of this file for the first simulation.
///
/// # Panics
/// If the program calls other definitions of these functions. A simulation would then depend on
/// more than its seed.
pub(crate) fn install() {
    PROGRAM.get_or_init(|| {
        std::env::current_exe().map_or_else(|_| Vec::new(), |program| program.as_os_str().as_bytes().to_vec())
    });
    let ours: Syscall = syscall;
    let syscall = ("syscall", ours as *const c_void, libc::syscall as *const c_void);
    let getpid = ("getpid", getpid as *const c_void, libc::getpid as *const c_void);
    let exit = ("exit", exit as *const c_void, libc::exit as *const c_void);
    // Taking their addresses also makes the linker keep the functions.
    for (name, ours, linked) in definitions().into_iter().chain([syscall, getpid, exit]) {
        assert!(ptr::eq(ours, linked), "`{name}` is linked to {linked:?}, not to the function of `sim` at {ours:?}");
    }
}

/// libc's `getpid`, which gives each simulated process a constant number.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn getpid() -> libc::pid_t {
    static NEXT: Next = Next::new();
    match task::polled().filter(|_| task::is_in_process()) {
        Some(task) => FIRST_PID + task.process.number() as c_int,
        // SAFETY: this is libc's `getpid`.
        None => unsafe { mem::transmute::<*mut c_void, extern "C" fn() -> libc::pid_t>(NEXT.get(c"getpid"))() },
    }
}

/// libc's `exit`. If a simulated process calls it in a worker, the run fails instead.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn exit(status: c_int) -> ! {
    static NEXT: Next = Next::new();
    watched::on_exit(status);
    // SAFETY: this is libc's `exit`.
    unsafe { mem::transmute::<*mut c_void, extern "C" fn(c_int) -> !>(NEXT.get(c"exit"))(status) }
}

type Syscall = unsafe extern "C" fn(c_long, c_long, c_long, c_long, c_long, c_long, c_long) -> c_long;

/// libc's `syscall`, with `SYS_getrandom` answered by `getrandom`.
///
/// libc's function is variadic; see `refuse`.
///
/// # Safety
/// The arguments must be those of system call `number`.
#[unsafe(no_mangle)]
#[inline(never)]
pub unsafe extern "C" fn syscall(
    number: c_long,
    a: c_long,
    b: c_long,
    c: c_long,
    d: c_long,
    e: c_long,
    f: c_long,
) -> c_long {
    static NEXT: Next = Next::new();
    if number == libc::SYS_getrandom && SEEDED.load(Ordering::Relaxed) {
        // SAFETY: these are the arguments of `getrandom`: a buffer, its length, flags.
        return unsafe { libc::getrandom(a as *mut c_void, b as usize, c as u32) } as c_long;
    }
    let next = NEXT.get(c"syscall");
    // SAFETY: `next` is libc's `syscall`, and the caller passes the arguments of system call
    // `number`. errno stays as libc sets it.
    unsafe { mem::transmute::<*mut c_void, Syscall>(next)(number, a, b, c, d, e, f) }
}

#[cfg(test)]
mod tests {
    #[test]
    fn other_system_calls_reach_libc() {
        super::install();
        // SAFETY: getpid has no arguments. Closing an invalid descriptor fails and sets errno.
        let (pid, failed) = unsafe { (libc::syscall(libc::SYS_getpid), libc::syscall(libc::SYS_close, -1)) };
        assert_eq!(pid, i64::from(std::process::id()));
        assert_eq!(failed, -1);
        assert_eq!(std::io::Error::last_os_error().raw_os_error(), Some(libc::EBADF));
    }
}
