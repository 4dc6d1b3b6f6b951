//! Ends a program whose call passes by the shim.
//!
//! The kernel sends calls back by a setting of each thread. A filter of calls (*seccomp*) makes sure of it: it allows
//! calls only from the shim. It also stops the functions at the old fixed address `vsyscall`, which never come back.
//! Children and new programs inherit it.

use crate::prelude::*;

/// The places in `struct seccomp_data` of the upper halves of the instruction pointer and of the first argument.
const ADDRESS_HIGH: u32 = 12;
const ARGUMENT_HIGH: u32 = 20;

/// Installs the filter in this process.
pub fn install() {
    let load = |k| SockFilter { code: BPF_LD | BPF_W | BPF_ABS, jt: 0, jf: 0, k };
    let jump_if_shim = |jt, jf| SockFilter { code: BPF_JMP | BPF_JEQ | BPF_K, jt, jf, k: (SHIM >> 32) as u32 };
    let end_with = |k| SockFilter { code: BPF_RET | BPF_K, jt: 0, jf: 0, k };
    // The first calls of a program, which map the shim, have a mark in their first argument.
    let filter = [
        load(ADDRESS_HIGH),
        jump_if_shim(2, 0),
        load(ARGUMENT_HIGH),
        jump_if_shim(0, 1),
        end_with(SECCOMP_RET_ALLOW),
        end_with(SECCOMP_RET_KILL_PROCESS),
    ];
    // SAFETY: this option takes a number, and touches no memory.
    let _ = unsafe { sys!(__NR_prctl, PR_SET_NO_NEW_PRIVS, 1) };
    // SAFETY: the call only reads the program and its instructions.
    let installed = unsafe {
        let program = SockFprog { len: filter.len(), filter: lend(filter.as_ptr()) };
        // The filter is no protection from an attacker, so the processor may speculate.
        sys!(__NR_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_SPEC_ALLOW, lend(&program))
    };
    if installed.is_err() {
        real::fail(format_args!("this kernel has no filters of calls (seccomp)"));
    }
}
