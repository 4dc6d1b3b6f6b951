//! Isolates a simulation from the host: random bytes are seeded, and calls for the host's files, sockets and threads
//! are refused.
//!
//! This file overrides some libc functions, so all code in the program calls these versions. On a simulation's thread,
//! they behave as described below. On all other threads, they forward to libc.
//!
//! * **Random bytes.** raft-rs draws its election timeouts from `thread_rng` of rand 0.8, and that
//!   calls `syscall(SYS_getrandom)`. madsim intercepts only `getrandom`, so the timeouts would
//!   differ from run to run. `syscall` forwards `SYS_getrandom` to `getrandom`.
//! * **Files, sockets, threads, programs.** `open`, `socket`, `pthread_create`, `fork` and others fail with EPERM, and
//!   [`WorldOutcome::refused_calls`] lists them. `paths` has the exceptions.
//! * **The process.** `getpid`, `gethostname` and `time` give simulated answers, and `exit` fails the run.
//!
//! Replacing a libc function requires `unsafe` code.
//!
//! [`WorldOutcome::refused_calls`]: crate::WorldOutcome::refused_calls
#![allow(unsafe_code)]
// These lints compare our definitions with the declarations in `std`. There, `open` is variadic, which
// a definition cannot be, and `exit` is unsafe. Neither changes how the arguments are passed.
#![allow(invalid_runtime_symbol_definitions, suspicious_runtime_symbol_definitions)]

mod paths;
pub(crate) mod sdk;

use std::{
    backtrace::Backtrace,
    cell::{Cell, RefCell},
    ffi::CStr,
    fmt, mem, ptr,
    sync::atomic::{AtomicBool, AtomicPtr, Ordering},
};

use libc::{DIR, FILE, c_char, c_int, c_long, c_uint, c_void, clockid_t, mode_t, pthread_attr_t, pthread_t, timespec};

use self::paths::Read;
use crate::{caller::caller, process::ProcessId, task, world::watched};

thread_local! {
    /// Whether this thread runs a simulation.
    static IN_SIMULATION: Cell<bool> = const { Cell::new(false) };
    static REFUSED: RefCell<Vec<(RefusedCall, Backtrace)>> = const { RefCell::new(Vec::new()) };
}

/// Whether `syscall` answers `SYS_getrandom`. There is one `syscall` per operating-system process.
static SEEDED: AtomicBool = AtomicBool::new(true);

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
    sdk::stop_listening();
    let calls = REFUSED.take().into_iter();
    calls.map(|(call, trace)| RefusedCall { caller: caller(&trace), ..call }).collect()
}

const FILES: &str = "use the disk of its `Env`";
const SOCKETS: &str = "use the network of its `Env`, or the sockets of madsim-tokio, which needs no runtime";
const THREADS: &str = "start tasks with `Env::spawn`, or with `spawn` of madsim-tokio";
const SLEEPS: &str = "use `Env::sleep`, or `time::sleep` of madsim-tokio";
const PROGRAMS: &str = "test a node that starts programs as an unmodified binary";
const NAMES: &str = "pass the name to the network of its `Env`, or to `net::lookup_host` of madsim-tokio";
const MADSIM_FILES: &str = "use the disk of its `Env`, because madsim's files do not survive a restart";

/// The PID of the first process. It is above Linux's limit, so no signal for it can reach a real process.
const FIRST_PID: c_int = 5_000_000;

/// Whether the calling thread runs a simulation, so that `call` must fail. Keeps the call for the outcome.
fn refuses(call: &str, path: Option<&CStr>, only_reads: bool, advice: &'static str) -> bool {
    match path.filter(|_| only_reads).map_or(Read::Refused, |path| paths::classify(path.to_bytes())) {
        _ if !IN_SIMULATION.get() => return false,
        Read::Allowed => return false,
        Read::Absent => {
            set_errno(libc::ENOENT);
            return true;
        }
        Read::Refused => {}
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
    refuses("std::thread::spawn", None, false, THREADS);
}

/// Reports a use of `madsim::fs`.
pub(crate) fn refuse_madsim_fs() {
    if task::polled().is_some() {
        refuses("madsim::fs", None, false, MADSIM_FILES);
    }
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

/// Calls libc's own definition of a function.
macro_rules! next {
    ($name:ident($($arg:ident: $type:ty),*) -> $result:ty) => {{
        static NEXT: Next = Next::new();
        let name = const { CStr::from_bytes_with_nul(concat!(stringify!($name), "\0").as_bytes()) };
        let next = NEXT.get(name.expect("the name ends with a zero"));
        // SAFETY: `next` is libc's function, and the caller passes its arguments.
        unsafe { mem::transmute::<*mut c_void, unsafe extern "C" fn($($type),*) -> $result>(next)($($arg),*) }
    }};
}

/// Defines functions of libc that fail on the thread of a simulation, and call libc on other threads. Each row has the
/// call's path, whether it only reads that, the advice, and the result of a failure.
///
/// `open` and its relatives are variadic in libc. On Linux x86-64 and aarch64, variadic and fixed calls pass integers
/// in the same way.
macro_rules! refuse {
    ($(fn $name:ident($($arg:ident: $type:ty),*) -> $result:ty {
        $path:expr, $only_reads:expr, $advice:expr => $failure:expr $(, unless $answer:expr)?
    })*) => {
        $(
            /// libc's function of this name, refused on the thread of a simulation.
            ///
            /// # Safety
            /// As for libc's function.
            #[unsafe(no_mangle)]
            #[inline(never)]
            unsafe extern "C" fn $name($($arg: $type),*) -> $result {
                $(if let Some(answer) = $answer {
                    return answer;
                })?
                // SAFETY: the caller passes a C string or null, as libc demands.
                if IN_SIMULATION.get() && refuses(stringify!($name), unsafe { text($path) }, $only_reads, $advice) {
                    return $failure;
                }
                next!($name($($arg: $type),*) -> $result)
            }
        )*

        /// The name of each function above, its address, and the address that the linker found for the name.
        fn definitions() -> Vec<(&'static str, *const c_void, *const c_void)> {
            vec![$((stringify!($name), $name as *const c_void, libc::$name as *const c_void)),*]
        }
    };
}

type Path = *const c_char;
/// A pointer that is only passed on.
type Any = *mut c_void;

const NO_PATH: Path = ptr::null();

/// # Safety
/// The pointer must be null, or a C string that outlives the result.
unsafe fn text<'a>(pointer: Path) -> Option<&'a CStr> {
    // SAFETY: see above.
    (!pointer.is_null()).then(|| unsafe { CStr::from_ptr(pointer) })
}

fn only_reads(flags: c_int) -> bool {
    flags & (libc::O_ACCMODE | libc::O_CREAT | libc::O_TRUNC) == libc::O_RDONLY
}

/// # Safety
/// As for [`text`].
unsafe fn is_read_mode(mode: Path) -> bool {
    // SAFETY: see above.
    unsafe { text(mode) }.is_some_and(|mode| mode.to_bytes().starts_with(b"r") && !mode.to_bytes().contains(&b'+'))
}

refuse! {
    fn open(path: Path, flags: c_int, mode: mode_t) -> c_int { path, only_reads(flags), FILES => -1 }
    fn open64(path: Path, flags: c_int, mode: mode_t) -> c_int {
        path, only_reads(flags), FILES => -1, unless unsafe { text(path) }.and_then(sdk::open)
    }
    fn openat(dir: c_int, path: Path, flags: c_int, mode: mode_t) -> c_int { path, only_reads(flags), FILES => -1 }
    fn openat64(dir: c_int, path: Path, flags: c_int, mode: mode_t) -> c_int { path, only_reads(flags), FILES => -1 }
    fn fopen(path: Path, mode: Path) -> *mut FILE { path, unsafe { is_read_mode(mode) }, FILES => ptr::null_mut() }
    fn fopen64(path: Path, mode: Path) -> *mut FILE { path, unsafe { is_read_mode(mode) }, FILES => ptr::null_mut() }
    fn opendir(path: Path) -> *mut DIR { path, true, FILES => ptr::null_mut() }
    fn statx(dir: c_int, path: Path, flags: c_int, mask: c_uint, out: Any) -> c_int { path, true, FILES => -1 }
    fn stat(path: Path, out: Any) -> c_int { path, true, FILES => -1 }
    fn stat64(path: Path, out: Any) -> c_int { path, true, FILES => -1 }
    fn lstat(path: Path, out: Any) -> c_int { path, true, FILES => -1 }
    fn lstat64(path: Path, out: Any) -> c_int { path, true, FILES => -1 }
    fn fstatat(dir: c_int, path: Path, out: Any, flags: c_int) -> c_int { path, true, FILES => -1 }
    fn fstatat64(dir: c_int, path: Path, out: Any, flags: c_int) -> c_int { path, true, FILES => -1 }
    fn statfs(path: Path, out: Any) -> c_int { path, true, FILES => -1 }
    fn statvfs(path: Path, out: Any) -> c_int { path, true, FILES => -1 }
    fn statfs64(path: Path, out: Any) -> c_int { path, true, FILES => -1 }
    fn statvfs64(path: Path, out: Any) -> c_int { path, true, FILES => -1 }
    fn access(path: Path, mode: c_int) -> c_int { path, true, FILES => -1 }
    fn faccessat(dir: c_int, path: Path, mode: c_int, flags: c_int) -> c_int { path, true, FILES => -1 }
    fn readlink(path: Path, out: Any, len: usize) -> isize { path, true, FILES => -1 }
    fn readlinkat(dir: c_int, path: Path, out: Any, len: usize) -> isize { path, true, FILES => -1 }
    fn getxattr(path: Path, name: Path, out: Any, len: usize) -> isize { path, true, FILES => -1 }
    fn lgetxattr(path: Path, name: Path, out: Any, len: usize) -> isize { path, true, FILES => -1 }
    fn listxattr(path: Path, out: Any, len: usize) -> isize { path, true, FILES => -1 }
    fn llistxattr(path: Path, out: Any, len: usize) -> isize { path, true, FILES => -1 }
    fn realpath(path: Path, out: Any) -> Any {
        // Before glibc 2.36, `dlsym` finds a version that cannot allocate its result.
        path, true, FILES => ptr::null_mut(), unless (out.is_null() && !refuses("realpath", unsafe { text(path) }, true, FILES))
            .then(|| next!(canonicalize_file_name(path: Path) -> Any))
    }
    fn creat(path: Path, mode: mode_t) -> c_int { path, false, FILES => -1 }
    fn creat64(path: Path, mode: mode_t) -> c_int { path, false, FILES => -1 }
    fn mkstemp(path: Path) -> c_int { path, false, FILES => -1 }
    fn mkdtemp(path: Path) -> Any { path, false, FILES => ptr::null_mut() }
    fn tmpfile() -> Any { NO_PATH, false, FILES => ptr::null_mut() }
    fn shm_open(path: Path, flags: c_int, mode: mode_t) -> c_int { path, false, FILES => -1 }
    fn mkdir(path: Path, mode: mode_t) -> c_int { path, false, FILES => -1 }
    fn mkdirat(dir: c_int, path: Path, mode: mode_t) -> c_int { path, false, FILES => -1 }
    fn mkfifo(path: Path, mode: mode_t) -> c_int { path, false, FILES => -1 }
    fn mkfifoat(dir: c_int, path: Path, mode: mode_t) -> c_int { path, false, FILES => -1 }
    fn mknod(path: Path, mode: mode_t, device: u64) -> c_int { path, false, FILES => -1 }
    fn mknodat(dir: c_int, path: Path, mode: mode_t, device: u64) -> c_int { path, false, FILES => -1 }
    fn rmdir(path: Path) -> c_int { path, false, FILES => -1 }
    fn remove(path: Path) -> c_int { path, false, FILES => -1 }
    fn unlink(path: Path) -> c_int { path, false, FILES => -1 }
    fn unlinkat(dir: c_int, path: Path, flags: c_int) -> c_int { path, false, FILES => -1 }
    fn rename(from: Path, to: Path) -> c_int { from, false, FILES => -1 }
    fn renameat(dir: c_int, from: Path, to_dir: c_int, to: Path) -> c_int { from, false, FILES => -1 }
    fn renameat2(dir: c_int, from: Path, to_dir: c_int, to: Path, flags: c_uint) -> c_int { from, false, FILES => -1 }
    fn link(from: Path, to: Path) -> c_int { to, false, FILES => -1 }
    fn linkat(dir: c_int, from: Path, to_dir: c_int, to: Path, flags: c_int) -> c_int { to, false, FILES => -1 }
    fn symlink(from: Path, to: Path) -> c_int { to, false, FILES => -1 }
    fn symlinkat(from: Path, dir: c_int, to: Path) -> c_int { to, false, FILES => -1 }
    fn truncate(path: Path, len: i64) -> c_int { path, false, FILES => -1 }
    fn truncate64(path: Path, len: i64) -> c_int { path, false, FILES => -1 }
    fn chmod(path: Path, mode: mode_t) -> c_int { path, false, FILES => -1 }
    fn fchmodat(dir: c_int, path: Path, mode: mode_t, flags: c_int) -> c_int { path, false, FILES => -1 }
    fn chown(path: Path, user: c_uint, group: c_uint) -> c_int { path, false, FILES => -1 }
    fn lchown(path: Path, user: c_uint, group: c_uint) -> c_int { path, false, FILES => -1 }
    fn fchownat(dir: c_int, path: Path, user: c_uint, group: c_uint, flags: c_int) -> c_int { path, false, FILES => -1 }
    fn setxattr(path: Path, name: Path, value: Any, len: usize, flags: c_int) -> c_int { path, false, FILES => -1 }
    fn lsetxattr(path: Path, name: Path, value: Any, len: usize, flags: c_int) -> c_int { path, false, FILES => -1 }
    fn removexattr(path: Path, name: Path) -> c_int { path, false, FILES => -1 }
    fn lremovexattr(path: Path, name: Path) -> c_int { path, false, FILES => -1 }
    fn utime(path: Path, times: Any) -> c_int { path, false, FILES => -1 }
    fn utimes(path: Path, times: Any) -> c_int { path, false, FILES => -1 }
    fn lutimes(path: Path, times: Any) -> c_int { path, false, FILES => -1 }
    fn utimensat(dir: c_int, path: Path, times: Any, flags: c_int) -> c_int { path, false, FILES => -1 }
    fn chdir(path: Path) -> c_int { path, false, FILES => -1 }
    fn chroot(path: Path) -> c_int { path, false, FILES => -1 }
    fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int { NO_PATH, false, SOCKETS => -1 }
    fn epoll_create1(flags: c_int) -> c_int { NO_PATH, false, SOCKETS => -1 }
    fn getifaddrs(out: Any) -> c_int { NO_PATH, false, SOCKETS => -1 }
    fn getaddrinfo(name: Path, service: Path, hints: Any, out: Any) -> c_int { name, false, NAMES => libc::EAI_SYSTEM }
    fn fork() -> libc::pid_t { NO_PATH, false, PROGRAMS => -1 }
    fn posix_spawn(pid: Any, path: Path, files: Any, attributes: Any, arguments: Any, variables: Any) -> c_int {
        path, false, PROGRAMS => libc::EPERM
    }
    fn posix_spawnp(pid: Any, path: Path, files: Any, attributes: Any, arguments: Any, variables: Any) -> c_int {
        path, false, PROGRAMS => libc::EPERM
    }
    fn execvp(path: Path, arguments: Any) -> c_int { path, false, PROGRAMS => -1 }
    fn system(command: Path) -> c_int { command, false, PROGRAMS => -1 }
    fn popen(command: Path, mode: Path) -> Any { command, false, PROGRAMS => ptr::null_mut() }
    fn pthread_create(
        thread: *mut pthread_t,
        attributes: *const pthread_attr_t,
        main: extern "C" fn(*mut c_void) -> *mut c_void,
        argument: *mut c_void
    ) -> c_int { NO_PATH, false, THREADS => libc::EPERM }
    fn sleep(seconds: c_uint) -> c_uint { NO_PATH, false, SLEEPS => 0 }
    fn usleep(micros: c_uint) -> c_int { NO_PATH, false, SLEEPS => 0 }
    fn nanosleep(duration: *const timespec, rest: *mut timespec) -> c_int { NO_PATH, false, SLEEPS => 0 }
    fn clock_nanosleep(clock: clockid_t, flags: c_int, duration: *const timespec, rest: *mut timespec) -> c_int {
        NO_PATH, false, SLEEPS => 0
    }
}

/// Checks that the program calls the functions of this file.
///
/// # Panics
/// If the program calls other definitions of these functions. A simulation would then depend on
/// more than its seed.
pub(crate) fn install() {
    let ours: Syscall = syscall;
    let syscall = ("syscall", ours as *const c_void, libc::syscall as *const c_void);
    let getpid = ("getpid", getpid as *const c_void, libc::getpid as *const c_void);
    let exit = ("exit", exit as *const c_void, libc::exit as *const c_void);
    let time = ("time", time as *const c_void, libc::time as *const c_void);
    // Taking their addresses also makes the linker keep the functions.
    for (name, ours, linked) in definitions().into_iter().chain([syscall, getpid, exit, time]) {
        assert!(ptr::eq(ours, linked), "`{name}` is linked to {linked:?}, not to the function of `sim` at {ours:?}");
    }
}

/// Sets the variables that keep the workers' libraries away from the host: the time zone is UTC, and the Antithesis SDK
/// reports to [`sdk`]. Call it before the program starts threads that read variables.
pub(crate) fn set_variables() {
    sdk::keep_early_messages();
    for (name, value) in [("TZ", ""), sdk::VARIABLE] {
        // SAFETY: see above. Rust's own readers take the same lock as this call.
        unsafe { std::env::set_var(name, value) };
    }
}

/// libc's `time`, which follows the clock of the process.
#[unsafe(no_mangle)]
#[inline(never)]
unsafe extern "C" fn time(out: *mut libc::time_t) -> libc::time_t {
    if !IN_SIMULATION.get() {
        return next!(time(out: *mut libc::time_t) -> libc::time_t);
    }
    let mut now = timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: madsim fills `now`, and the caller passes null or a valid pointer.
    unsafe {
        libc::clock_gettime(libc::CLOCK_REALTIME, &mut now);
        out.as_mut().into_iter().for_each(|out| *out = now.tv_sec);
    }
    now.tv_sec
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

/// The calls that libraries make through `syscall`, because libc had no function for them until recently, or still has
/// none.
const REFUSED_SYSTEM_CALLS: [(c_long, &str, &str); 8] = [
    (libc::SYS_openat, "openat", FILES),
    (libc::SYS_openat2, "openat2", FILES),
    (libc::SYS_renameat2, "renameat2", FILES),
    (libc::SYS_io_uring_setup, "io_uring_setup", FILES),
    (libc::SYS_socket, "socket", SOCKETS),
    (libc::SYS_clone, "clone", PROGRAMS),
    (libc::SYS_clone3, "clone3", PROGRAMS),
    (libc::SYS_clock_gettime, "syscall(SYS_clock_gettime)", "use `Env::now`, or `std::time`"),
];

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
    if IN_SIMULATION.get()
        && let Some((_, name, advice)) = REFUSED_SYSTEM_CALLS.iter().find(|(refused, ..)| *refused == number)
        && refuses(name, None, false, advice)
    {
        return -1;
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
