//! Creates the namespaces and resource limits of an isolated process, and wraps other system calls that std lacks.
//!
//! Much of this code runs in `pre_exec` hooks, between `fork` and `execve`. There it must not allocate, because another
//! thread of the parent may have held the allocator's lock at the time of the fork.
//!
//! | module | contents |
//! |---|---|
//! | `mounts` | read-only mounts, and each machine's own view of the file system |
//! | `network` | the interfaces of a new network namespace, for programs on the real kernel |
//! | `processes` | starts processes with a chosen PID, signals them, and waits for them |

#![allow(unsafe_code, reason = "code runs between `fork` and `execve`, and rustix lacks some calls")]

mod mounts;
mod network;
mod processes;

use std::{
    ffi::CStr,
    fs::File,
    io::{self, Write as _},
    ops::RangeInclusive,
    os::unix::process::CommandExt as _,
    path::Path,
    process::Command,
    time::Duration,
};

use rustix::{
    fs::{Mode, OFlags},
    io::Errno,
    mm,
    process::{self, Pid, Resource, Rlimit, Signal, WaitOptions},
    thread::{self, CpuSet, UnshareFlags},
};

pub use self::{
    mounts::{MachineView, make_read_only, make_read_only_cstr, make_read_only_without_devices},
    network::{add_address, bring_up_loopback},
    processes::{
        PidFd, cpu_seconds, interrupt, kill, kill_all_others, reap, spawn_with_pid, stop_all_others, wait_for,
    },
};
use crate::kernel::full::DESCRIPTORS;

/// The user and group ID of root.
const ROOT_ID: u32 = 0;

/// The namespaces that a run gets in addition to its user namespace.
const NAMESPACES: UnshareFlags = UnshareFlags::NEWNS
    .union(UnshareFlags::NEWNET)
    .union(UnshareFlags::NEWPID)
    .union(UnshareFlags::NEWIPC)
    .union(UnshareFlags::NEWUTS);

/// Makes `command` start as root and PID 1 in new user, PID, mount, network, IPC and UTS namespaces, with fixed
/// resource limits and without the caller's open files.
///
/// The child that `spawn` returns is an intermediate process, which waits for the command and passes on its exit code.
pub fn isolate(command: &mut Command) {
    let parent = process::getpid();
    let enter = move || {
        reset_inherited_state()?;
        set_resource_limits()?;
        enter_namespaces()?;
        become_init(parent)
    };
    // SAFETY: the closure only makes system calls and does not allocate, so it can run after `fork`.
    unsafe { command.pre_exec(enter) };
}

/// Makes `command` start as PID 1 in new namespaces, like [`isolate`], but keeps the user's resource limits and umask.
/// It is for commands that run on the real kernel, without simulation. With `has_network`, the command stays in the
/// host's network namespace.
///
/// If the caller is root, this creates a user namespace only if the other namespaces cannot be created without one. All
/// of the host's users then usually remain available.
pub fn isolate_for_user(command: &mut Command, has_network: bool) {
    let namespaces = if has_network { NAMESPACES.difference(UnshareFlags::NEWNET) } else { NAMESPACES };
    let parent = process::getpid();
    let enter = move || {
        // SAFETY: the flags do not include `CLONE_FILES`, so all file descriptors stay valid.
        let has_entered = process::getuid().is_root() && unsafe { thread::unshare_unsafe(namespaces) }.is_ok();
        if !has_entered {
            enter_user_namespace(ROOT_ID, namespaces)?;
        }
        become_init(parent)
    };
    // SAFETY: the closure only makes system calls and does not allocate, so it can run after `fork`.
    unsafe { command.pre_exec(enter) };
}

/// Moves this process into all the namespaces of a run, as root. Only its future children join the PID namespace.
pub fn enter_namespaces() -> io::Result<()> {
    enter_user_namespace(ROOT_ID, NAMESPACES)
}

/// Moves this process into a new user namespace, and into new namespaces of the kinds in `others`. The user namespace
/// has a single user and a single group, both numbered `id`, which map to this process's current ones.
fn enter_user_namespace(id: u32, others: UnshareFlags) -> io::Result<()> {
    let outer_user = process::getuid().as_raw();
    let outer_group = process::getgid().as_raw();
    // SAFETY: no caller passes `CLONE_FILES`, so all file descriptors stay valid.
    unsafe { thread::unshare_unsafe(UnshareFlags::NEWUSER | others) }?;
    write_proc_file(c"/proc/self/setgroups", format_args!("deny"))?;
    write_proc_file(c"/proc/self/uid_map", format_args!("{id} {outer_user} 1"))?;
    write_proc_file(c"/proc/self/gid_map", format_args!("{id} {outer_group} 1"))
}

/// Makes `command` see `user` as its user and group ID, by starting it in a nested user namespace. Outside that
/// namespace, it still acts as the caller.
pub fn pretend_user(command: &mut Command, user: u32) {
    // SAFETY: the closure only makes system calls and does not allocate, so it can run after `fork`.
    unsafe { command.pre_exec(move || enter_user_namespace(user, UnshareFlags::empty())) };
}

/// Forks, and returns only in the child, which is PID 1 of the PID namespace that this process has just created. The
/// calling process stays behind, waits for the child, and exits with its exit code.
///
/// Both are killed when `parent`, the process that spawned the caller, dies. Fails if `parent` is already dead.
fn become_init(parent: Pid) -> io::Result<()> {
    // This must follow the creation of the user namespace, which would reset it.
    die_with_parent()?;
    // The kernel sends no signal if the parent died before that request.
    if process::getppid() != Some(parent) {
        return Err(Errno::SRCH.into());
    }

    // The child needs a pidfd for the same check, because `getppid` returns 0 for a parent outside its namespace.
    let intermediate = PidFd::current()?;
    // SAFETY: this process has a single thread. After closing its descriptors, it only waits and exits.
    unsafe {
        let child = libc::fork();
        if child > 0 {
            libc::close_range(0, libc::c_uint::MAX, 0);
            let waited = rustix::io::retry_on_intr(|| process::waitpid(Pid::from_raw(child), WaitOptions::empty()));
            let exit_code = waited.ok().flatten().and_then(|(_, status)| status.exit_status());
            libc::_exit(exit_code.unwrap_or(1));
        }
        check_errno(child)?;
    }

    die_with_parent()?;
    if intermediate.exits_within(Duration::ZERO) { Err(Errno::SRCH.into()) } else { Ok(()) }
}

/// Writes up to 32 bytes of text to a file with a single `write`, as the ID maps in `/proc` require. Does not allocate.
fn write_proc_file(path: &CStr, text: std::fmt::Arguments<'_>) -> io::Result<()> {
    let mut buffer = io::Cursor::new([0; 32]);
    buffer.write_fmt(text)?;
    let file = rustix::fs::open(path, OFlags::WRONLY, Mode::empty())?;
    rustix::io::write(file, &buffer.get_ref()[..buffer.position() as usize])?;
    Ok(())
}

/// Restores the default action for `SIGCHLD` in `command`, so that it can wait for its children. Waiting would fail if
/// the command inherited an ignored `SIGCHLD` from whatever started this process.
pub fn notice_children(command: &mut Command) {
    // SAFETY: the closure only makes a system call and does not allocate, so it can run after `fork`.
    unsafe { command.pre_exec(|| reset_signals(libc::SIGCHLD..=libc::SIGCHLD)) };
}

/// Restores the default action for every signal in `command`, which would otherwise inherit the ignored ones.
pub fn use_default_signal_actions(command: &mut Command) {
    // SAFETY: the closure only makes system calls and does not allocate, so it can run after `fork`.
    unsafe { command.pre_exec(|| reset_signals(1..=libc::SIGRTMAX())) };
}

/// Restores the default action for `signals` in this process. It skips those that cannot be changed, and never fails.
fn reset_signals(signals: RangeInclusive<libc::c_int>) -> io::Result<()> {
    for signal in signals {
        // SAFETY: `SIG_DFL` installs no handler.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
    }
    Ok(())
}

/// Resets the `SIGCHLD` action and the umask, because inherited values would change how programs behave. Also makes
/// `execve` close all inherited descriptors except the standard streams, so that programs cannot reach them.
fn reset_inherited_state() -> io::Result<()> {
    reset_signals(libc::SIGCHLD..=libc::SIGCHLD)?;
    process::umask(Mode::WGRP | Mode::WOTH);
    // SAFETY: with this flag, the descriptors stay open until `execve`.
    check_errno(unsafe { libc::close_range(3, libc::c_uint::MAX, libc::CLOSE_RANGE_CLOEXEC as libc::c_int) })
}

/// Sets the real soft resource limits for a run, as far as the hard limits allow. Programs may reserve any amount of
/// address space, but their memory use is bounded. The limits that they see come from the kernel model instead.
fn set_resource_limits() -> io::Result<()> {
    const UNLIMITED: Option<u64> = None;
    let limits = [
        (Resource::As, UNLIMITED),
        // The 8 GiB of memory that a machine reports, plus room for the shim's stacks.
        (Resource::Data, Some(9 << 30)),
        (Resource::Stack, Some(8 << 20)),
        (Resource::Core, Some(0)),
        (Resource::Fsize, UNLIMITED),
        (Resource::Cpu, UNLIMITED),
        (Resource::Nproc, UNLIMITED),
        (Resource::Sigpending, UNLIMITED),
    ];
    for (resource, wanted) in limits {
        let maximum = process::getrlimit(resource).maximum;
        process::setrlimit(resource, Rlimit { current: lower_limit(wanted, maximum), maximum })?;
    }
    Ok(())
}

/// Sets the soft and hard limits on open files to the number that the kernel model supports, or to the current hard
/// limit if that is lower. Programs inherit them, so they get the same limit on every host that allows it.
pub fn set_open_file_limit() -> io::Result<()> {
    let limit = lower_limit(process::getrlimit(Resource::Nofile).maximum, Some(DESCRIPTORS as u64));
    Ok(process::setrlimit(Resource::Nofile, Rlimit { current: limit, maximum: limit })?)
}

/// Returns the lower of two resource limits, where `None` means unlimited.
fn lower_limit(first: Option<u64>, second: Option<u64>) -> Option<u64> {
    first.into_iter().chain(second).min()
}

/// Asks the kernel to kill this process when its parent exits.
pub fn die_with_parent() -> io::Result<()> {
    Ok(process::set_parent_process_death_signal(Some(Signal::KILL))?)
}

/// Checks that the kernel supports *syscall user dispatch*, with which the shim intercepts system calls.
pub fn probe_syscall_user_dispatch() -> io::Result<()> {
    const PR_SET_SYSCALL_USER_DISPATCH: libc::c_int = 59;
    // SAFETY: the call takes no pointers, and only turns off a feature that is already off.
    check_errno(unsafe { libc::prctl(PR_SET_SYSCALL_USER_DISPATCH, 0, 0, 0, 0) })
}

/// Pins this thread and its future children to the current CPU, because switching between threads is fast on a single
/// one. Also turns off address space randomisation, so that programs get the same addresses in every run.
pub fn pin_cpu_and_disable_aslr() -> io::Result<()> {
    let mut cpus = CpuSet::new();
    cpus.set(thread::sched_getcpu());
    thread::sched_setaffinity(None, &cpus)?;
    // SAFETY: the call takes no pointers.
    check_errno(unsafe { libc::personality(libc::ADDR_NO_RANDOMIZE as libc::c_ulong) })
}

/// Opens the file at `path`, maps it into memory, and calls `read` with its contents. No process may change the file in
/// the meantime. Fails for an empty file.
pub fn with_mapped_path<T>(path: &Path, read: impl FnOnce(&[u8]) -> T) -> io::Result<T> {
    with_mapped_file(&File::open(path)?, read)
}

/// Maps an open file into memory, and calls `read` with its contents. No process may change the file in the meantime.
/// Fails for an empty file.
pub fn with_mapped_file<T>(file: &File, read: impl FnOnce(&[u8]) -> T) -> io::Result<T> {
    let length = file.metadata()?.len() as usize;
    // SAFETY: the kernel chooses the address, so the mapping replaces nothing. The slice cannot outlive `read`.
    unsafe {
        let address = mm::mmap(std::ptr::null_mut(), length, mm::ProtFlags::READ, mm::MapFlags::PRIVATE, file, 0)?;
        let result = read(std::slice::from_raw_parts(address.cast(), length));
        mm::munmap(address, length)?;
        Ok(result)
    }
}

/// Converts the negative result with which a libc function reports a failure into the error in `errno`.
pub fn check_errno(result: libc::c_int) -> io::Result<()> {
    if result >= 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
