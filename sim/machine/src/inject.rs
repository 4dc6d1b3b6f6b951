//! Loads the shim into each new program, before its first instruction.
//!
//! A thread tells the harness that it is about to call `execve`. The harness attaches to it with `ptrace`, so the
//! kernel stops it once the new program is loaded. The harness then writes a small loader over the vDSO, which the shim
//! replaces anyway, points the thread at it, and detaches. The loader maps the shim and jumps to it. This works however
//! the program is linked.

#![allow(unsafe_code, reason = "std has no safe form of these calls")]

use std::{arch::global_asm, io, os::unix::process::CommandExt as _, process::Command, ptr::null_mut};

use libc::{pid_t, user_regs_struct};

use crate::kernel;

unsafe extern "C" {
    /// The first byte of the loader's machine code, which the assembly below defines.
    static reenact_loader: u8;
    /// The first byte after the loader's machine code.
    static reenact_loader_end: u8;
}

// The loader. The shim's seccomp filter allows its system calls because the upper half of their first argument equals
// that of the shim's address. The kernel ignores that half of a file descriptor.
global_asm!(
    ".section .rodata",
    ".balign 8",
    "reenact_loader:",
    // fd = openat(AT_FDCWD, "/machine/shim", O_CLOEXEC)
    "lea rsi, [rip + 2f]",
    "movabs rdi, {directory}",
    "mov edx, 0x80000",
    "mov eax, 257",
    "syscall",
    // mmap(SHIM, bytes, PROT_READ | PROT_WRITE | PROT_EXEC, MAP_PRIVATE | MAP_FIXED, fd, 0)
    "mov r8d, eax",
    "movabs rdi, {shim}",
    "mov esi, {bytes}",
    "mov edx, 7",
    "mov r10d, 0x12",
    "xor r9d, r9d",
    "mov eax, 9",
    "syscall",
    // The shim's entry point is its first byte.
    "jmp rax",
    "2: .asciz \"/machine/shim\"",
    ".balign 8",
    "reenact_loader_end:",
    ".text",
    directory = const kernel::SHIM | 0xffff_ff9c,
    shim = const kernel::SHIM,
    bytes = const shim::IMAGE.len(),
);

/// The size of the words that `ptrace` reads and writes, and of the entries on a program's initial stack.
const WORD_BYTES: i64 = 8;

/// Converts the -1 with which `ptrace` and other libc functions report a failure into the error in `errno`.
fn check_errno(result: libc::c_long) -> io::Result<()> {
    if result == -1 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Makes `command` stop under `ptrace` when its program is loaded, so that [`inject_into_child`] can add the shim. This
/// must be the last `pre_exec` hook that is added to the command.
///
/// The command also becomes the leader of a new session, as a service does, so that its process groups do not depend on
/// those of the harness.
pub fn trace_from_start(command: &mut Command) {
    let prepare = || {
        // SAFETY: `setsid` takes no arguments.
        check_errno(unsafe { libc::setsid() }.into())?;
        // SAFETY: this request ignores all further arguments.
        check_errno(unsafe { libc::ptrace(libc::PTRACE_TRACEME) })
    };
    // SAFETY: the closure only makes system calls, which is allowed after `fork`.
    unsafe { command.pre_exec(prepare) };
}

/// Loads the shim into a child that was just spawned with [`trace_from_start`], and lets it run.
pub fn inject_into_child(pid: u32) -> io::Result<()> {
    let pid = pid as pid_t;
    let status = wait(pid, 0)?;
    if !libc::WIFSTOPPED(status) {
        return Err(io::Error::other("it ended early"));
    }
    let is_first = true;
    inject(pid, is_first)
}

/// Attaches with `ptrace` to a thread that is about to call `execve`, so that [`inject_after_exec`] can load the shim
/// into the new program. The thread keeps running until that call.
pub fn attach(tid: u32) -> io::Result<()> {
    let options = libc::PTRACE_O_TRACEEXEC | libc::PTRACE_O_EXITKILL;
    // SAFETY: the request takes no pointers.
    check_errno(unsafe { libc::ptrace(libc::PTRACE_SEIZE, tid, 0, options) })
}

/// Waits until a thread that was passed to [`attach`] has called `execve`, and loads the shim into the new program. If
/// `execve` fails, this only detaches from the thread.
pub fn inject_after_exec(tid: u32, pid: u32) -> io::Result<()> {
    const EXEC_EVENT: i32 = libc::SIGTRAP | libc::PTRACE_EVENT_EXEC << 8;
    loop {
        let (stopped_tid, status) = next_stop(tid as pid_t, pid as pid_t)?;
        if !libc::WIFSTOPPED(status) {
            return Err(io::Error::other("the process ended in it"));
        }
        if status >> 8 == EXEC_EVENT {
            let is_first = false;
            return inject(stopped_tid, is_first);
        }

        let signal = libc::WSTOPSIG(status);
        // The shim stops the thread with this signal to report that `execve` failed.
        if signal == libc::SIGSTOP {
            // SAFETY: the request takes no pointers.
            return check_errno(unsafe { libc::ptrace(libc::PTRACE_DETACH, stopped_tid, 0, 0) });
        }
        // SAFETY: the request takes no pointers.
        check_errno(unsafe { libc::ptrace(libc::PTRACE_CONT, stopped_tid, 0, signal) })?;
    }
}

/// Waits for the next `ptrace` stop or the exit of a thread that calls `execve`. Returns its current ID and its status.
///
/// A successful `execve` changes the thread's ID to the PID, after which a blocking wait for the old ID would never
/// return. So if the two differ, this polls both.
fn next_stop(tid: pid_t, pid: pid_t) -> io::Result<(pid_t, i32)> {
    if tid == pid {
        return Ok((pid, wait(pid, 0)?));
    }
    loop {
        for id in [tid, pid] {
            match wait(id, libc::WNOHANG) {
                Ok(0) => {}
                Ok(status) => return Ok((id, status)),
                Err(error) if error.raw_os_error() == Some(libc::ECHILD) => {}
                Err(error) => return Err(error),
            }
        }
        std::thread::yield_now();
    }
}

/// Calls `waitpid` for a traced thread, and returns its raw status. With `WNOHANG`, that is 0 if nothing happened.
fn wait(pid: pid_t, flags: i32) -> io::Result<i32> {
    let mut status = 0;
    // SAFETY: `status` is valid for writes during the call.
    check_errno(unsafe { libc::waitpid(pid, &mut status, libc::__WALL | flags) }.into())?;
    Ok(status)
}

/// Copies the shim's loader into a traced process that is stopped before its first instruction, makes the process
/// continue in the loader, and detaches. `is_first` tells the shim that the harness started this program, rather than
/// another program's `execve`.
fn inject(pid: pid_t, is_first: bool) -> io::Result<()> {
    // SAFETY: the structure consists of integers, for which zero is valid.
    let mut registers: user_regs_struct = unsafe { std::mem::zeroed() };
    // SAFETY: the request writes one `user_regs_struct`.
    check_errno(unsafe { libc::ptrace(libc::PTRACE_GETREGS, pid, null_mut::<u8>(), &mut registers) })?;

    let vdso = find_vdso(pid, registers.rsp as i64)?;
    let loader = &raw const reenact_loader;
    let loader_bytes = &raw const reenact_loader_end as usize - loader as usize;
    for offset in (0..loader_bytes).step_by(WORD_BYTES as usize) {
        // SAFETY: the assembly aligns both ends of the loader to a word, so this word is aligned and lies within it.
        let word = unsafe { loader.add(offset).cast::<i64>().read() };
        // SAFETY: the request only writes to the memory of the traced process.
        check_errno(unsafe { libc::ptrace(libc::PTRACE_POKEDATA, pid, vdso + offset as i64, word) })?;
    }

    // The shim's `start` module expects the program's entry point in r12, and `is_first` in r13.
    registers.r12 = registers.rip;
    registers.r13 = is_first.into();
    registers.rip = vdso as u64;
    // SAFETY: the request reads one `user_regs_struct`.
    check_errno(unsafe { libc::ptrace(libc::PTRACE_SETREGS, pid, null_mut::<u8>(), &registers) })?;
    // SAFETY: the request takes no pointers.
    check_errno(unsafe { libc::ptrace(libc::PTRACE_DETACH, pid, 0, 0) })
}

/// Reads the address of the vDSO, over which the shim's loader is written, from the auxiliary vector on a new program's
/// stack.
///
/// The initial stack contains `argc`, the argument pointers and a null, the environment pointers and a null, and then
/// the auxiliary vector's key-value pairs.
fn find_vdso(pid: pid_t, stack_pointer: i64) -> io::Result<i64> {
    const AT_SYSINFO_EHDR: i64 = 33;
    let argument_count = peek(pid, stack_pointer)?;
    // Skip `argc`, the argument pointers and their null.
    let mut address = stack_pointer + WORD_BYTES * (argument_count + 2);

    // Skip the environment.
    while peek(pid, address)? != 0 {
        address += WORD_BYTES;
    }
    address += WORD_BYTES;

    while peek(pid, address)? != AT_SYSINFO_EHDR {
        if peek(pid, address)? == 0 {
            return Err(io::Error::other("this kernel gives programs no vDSO"));
        }
        address += 2 * WORD_BYTES;
    }
    peek(pid, address + WORD_BYTES)
}

/// Reads one word from the memory of a stopped, traced process.
fn peek(pid: pid_t, address: i64) -> io::Result<i64> {
    // A word may be -1, so only `errno` can tell whether the request failed.
    // SAFETY: `errno` belongs to this thread, and the request only reads the memory of the traced process.
    unsafe {
        *libc::__errno_location() = 0;
        let word = libc::ptrace(libc::PTRACE_PEEKDATA, pid, address, 0);
        if *libc::__errno_location() == 0 { Ok(word) } else { Err(io::Error::last_os_error()) }
    }
}
