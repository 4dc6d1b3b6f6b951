//! Puts the shim into each new program, before its first instruction.
//!
//! A thread announces that it calls `execve`. The harness attaches to it by `ptrace`, and the kernel stops it
//! when it has the new program. There the harness writes a few instructions over the kernel's vDSO, which
//! the shim replaces anyway. They map the shim and jump to it. Then the harness detaches. So it does not
//! matter how the program is linked.

#![allow(unsafe_code, reason = "std has no safe form of these calls")]

use std::{arch::global_asm, io, os::unix::process::CommandExt as _, process::Command, ptr::null_mut};

use libc::{pid_t, user_regs_struct};

use crate::kernel;

unsafe extern "C" {
    static reenact_loader: u8;
    static reenact_loader_end: u8;
}

// The upper half of the first argument marks these calls for the shim's filter. The kernel ignores it in a
// descriptor.
global_asm!(
    ".section .rodata",
    ".balign 8",
    "reenact_loader:",
    "lea rsi, [rip + 2f]",
    "movabs rdi, {directory}",
    "mov edx, 0x80000",
    "mov eax, 257",
    "syscall",
    "mov r8d, eax",
    "movabs rdi, {shim}",
    "mov esi, {bytes}",
    "mov edx, 7",
    "mov r10d, 0x12",
    "xor r9d, r9d",
    "mov eax, 9",
    "syscall",
    "jmp rax",
    "2: .asciz \"/machine/shim\"",
    ".balign 8",
    "reenact_loader_end:",
    ".text",
    directory = const kernel::SHIM | 0xffff_ff9c,
    shim = const kernel::SHIM,
    bytes = const shim::IMAGE.len(),
);

fn checked(result: libc::c_long) -> io::Result<libc::c_long> {
    if result == -1 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

/// The harness traces the command from its beginning. This comes last among the preparations.
///
/// The command leads a session of its own, as services do. So its groups of processes do not depend on
/// those of the harness.
pub fn trace(command: &mut Command) {
    let prepare = || {
        // SAFETY: the calls take numbers.
        checked(unsafe { libc::setsid() }.into())?;
        checked(unsafe { libc::ptrace(libc::PTRACE_TRACEME) }).map(drop)
    };
    // SAFETY: after `fork`, the closure only makes system calls.
    unsafe { command.pre_exec(prepare) };
}

/// Puts the shim into a command that has just started.
pub fn begin(pid: u32) -> io::Result<()> {
    let pid = pid as pid_t;
    let status = wait(pid, 0)?;
    if !libc::WIFSTOPPED(status) {
        return Err(io::Error::other("it ended early"));
    }
    inject(pid, true)
}

/// Attaches to a thread that is about to call `execve`.
pub fn attach(tid: u32) -> io::Result<()> {
    let options = libc::PTRACE_O_TRACEEXEC | libc::PTRACE_O_EXITKILL;
    // SAFETY: the call takes numbers.
    checked(unsafe { libc::ptrace(libc::PTRACE_SEIZE, tid, 0, options) }).map(drop)
}

/// Puts the shim into the new program of the process, or leaves the thread alone if `execve` failed.
pub fn follow(tid: u32, pid: u32) -> io::Result<()> {
    const NEW_PROGRAM: i32 = libc::SIGTRAP | libc::PTRACE_EVENT_EXEC << 8;
    loop {
        let (stopped, status) = next_stop(tid as pid_t, pid as pid_t)?;
        if !libc::WIFSTOPPED(status) {
            return Err(io::Error::other("the process ended in it"));
        }
        let signal = libc::WSTOPSIG(status);
        if status >> 8 == NEW_PROGRAM {
            return inject(stopped, false);
        }
        // SAFETY: the calls take numbers.
        unsafe {
            if signal == libc::SIGSTOP {
                return checked(libc::ptrace(libc::PTRACE_DETACH, stopped, 0, 0)).map(drop);
            }
            checked(libc::ptrace(libc::PTRACE_CONT, stopped, 0, signal))?;
        }
    }
}

/// Waits for a thread that changes its program. It then has the number of the process, and a wait
/// for the old number never ends.
fn next_stop(tid: pid_t, pid: pid_t) -> io::Result<(pid_t, i32)> {
    if tid == pid {
        return Ok((pid, wait(pid, 0)?));
    }
    loop {
        for either in [tid, pid] {
            match wait(either, libc::WNOHANG) {
                Ok(0) => {}
                Ok(status) => return Ok((either, status)),
                Err(error) if error.raw_os_error() == Some(libc::ECHILD) => {}
                Err(error) => return Err(error),
            }
        }
        std::thread::yield_now();
    }
}

fn wait(pid: pid_t, flags: i32) -> io::Result<i32> {
    let mut status = 0;
    // SAFETY: the number outlives the call.
    checked(unsafe { libc::waitpid(pid, &mut status, libc::__WALL | flags) }.into()).map(|_| status)
}

/// Lets a stopped program begin with the shim.
fn inject(pid: pid_t, is_first: bool) -> io::Result<()> {
    const AT_SYSINFO_EHDR: i64 = 33;
    // SAFETY: the calls take numbers, and a structure that outlives them.
    let read = |at: i64| unsafe {
        *libc::__errno_location() = 0;
        let word = libc::ptrace(libc::PTRACE_PEEKDATA, pid, at, 0);
        if *libc::__errno_location() == 0 { Ok(word) } else { Err(io::Error::last_os_error()) }
    };
    let mut registers: user_regs_struct = unsafe { std::mem::zeroed() };
    checked(unsafe { libc::ptrace(libc::PTRACE_GETREGS, pid, null_mut::<u8>(), &mut registers) })?;
    // The stack holds the number of arguments, the arguments, the environment, and the kernel's values.
    let stack = registers.rsp as i64;
    let mut at = stack + 8 * (read(stack)? + 2);
    while read(at)? != 0 {
        at += 8;
    }
    at += 8;
    while read(at)? != AT_SYSINFO_EHDR {
        if read(at)? == 0 {
            return Err(io::Error::other("this kernel gives programs no vDSO"));
        }
        at += 16;
    }
    let place = read(at + 8)?;
    let (begin, end) = (&raw const reenact_loader, &raw const reenact_loader_end);
    for offset in (0..end as usize - begin as usize).step_by(8) {
        // SAFETY: the instructions are aligned, and so is their length.
        let word = unsafe { begin.add(offset).cast::<i64>().read() };
        checked(unsafe { libc::ptrace(libc::PTRACE_POKEDATA, pid, place + offset as i64, word) })?;
    }
    // See the shim's `start`.
    (registers.r12, registers.r13, registers.rip) = (registers.rip, is_first.into(), place as u64);
    checked(unsafe { libc::ptrace(libc::PTRACE_SETREGS, pid, null_mut::<u8>(), &registers) })?;
    checked(unsafe { libc::ptrace(libc::PTRACE_DETACH, pid, 0, 0) }).map(drop)
}
