//! Kills a program that bypasses the shim.
//!
//! Interception relies on syscall user dispatch, which is a per-thread setting. A seccomp filter backs it up, by
//! allowing only the system calls that the shim makes. The filter also catches calls through the legacy `vsyscall`
//! page, which syscall user dispatch never intercepts. It is inherited across `fork` and `execve`.

use crate::prelude::*;

/// The offset in `struct seccomp_data` of the instruction pointer's upper 32 bits.
const IP_HIGH_OFFSET: u32 = 12;

/// The offset in `struct seccomp_data` of the first argument's upper 32 bits.
const ARGUMENT_HIGH_OFFSET: u32 = 20;

/// Installs the seccomp filter that kills this process if a system call reaches the kernel from outside the shim.
pub fn install() {
    let load = |k| SockFilter { code: BPF_LD | BPF_W | BPF_ABS, jt: 0, jf: 0, k };
    let jump_if_shim = |jt, jf| SockFilter { code: BPF_JMP | BPF_JEQ | BPF_K, jt, jf, k: (SHIM >> 32) as u32 };
    let return_action = |k| SockFilter { code: BPF_RET | BPF_K, jt: 0, jf: 0, k };
    // No other memory shares the upper half of the shim's address. The calls that load the shim into a new program come
    // from elsewhere, so they identify themselves by putting that half in their first argument.
    let filter = [
        load(IP_HIGH_OFFSET),
        jump_if_shim(2, 0),
        load(ARGUMENT_HIGH_OFFSET),
        jump_if_shim(0, 1),
        return_action(SECCOMP_RET_ALLOW),
        return_action(SECCOMP_RET_KILL_PROCESS),
    ];

    // SAFETY: this option takes only an integer, and accesses no memory.
    let _ = unsafe { sys!(__NR_prctl, PR_SET_NO_NEW_PRIVS, 1) };
    // SAFETY: the call only reads `program` and the filter that it points to.
    let installed = unsafe {
        let program = SockFprog { len: filter.len(), filter: lend(filter.as_ptr()) };
        // The filter is not a security boundary, so it needs no mitigations against speculative execution.
        sys!(__NR_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_SPEC_ALLOW, lend(&program))
    };
    if installed.is_err() {
        real::fail(format_args!("this kernel has no filters of calls (seccomp)"));
    }
}
