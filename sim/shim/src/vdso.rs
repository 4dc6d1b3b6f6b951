//! Replaces the vDSO, the small library that Linux maps into each program, mainly for reading clocks.
//!
//! vDSO functions make no system call, so the shim could not intercept the real ones. `start` therefore points programs
//! to the [`image`] in this file instead. Its functions run the handlers for the system calls of the same names. If a
//! function is missing here, libc falls back to a system call.

use core::arch::naked_asm;

use crate::{
    calls::{system, time},
    prelude::*,
};

/// Defines a vDSO entry point for each of the given system call handlers.
macro_rules! functions {
    ($($family:ident::$name:ident($($parameter:ident: $kind:ty),*);)*) => {
        /// Whether `address` is the start of one of the vDSO's functions.
        pub fn is_function(address: usize) -> bool {
            [$($name as *const () as usize),*].contains(&address)
        }
    $(
        /// A vDSO entry point, which aligns the stack if necessary and then runs the system call's handler.
        ///
        /// Linux's vDSO accepts a stack that is not 16-byte aligned, and old Go runtimes rely on that, but the handler
        /// needs the alignment. If the stack is already aligned, this jumps to the handler without an extra frame.
        #[unsafe(naked)]
        unsafe extern "C" fn $name() {
            unsafe extern "C" fn handler($($parameter: $kind),*) -> usize {
                // SAFETY: only the program calls this, and its code runs only while it holds the turn; see `traps`.
                let task = &mut unsafe { Task::enter(None) };
                let result = $family::$name(task, $($parameter),*).word();
                if time::has_undelivered_signal(task) {
                    // SAFETY: the system call creates another task, but this one is not used again.
                    unsafe { deliver_pending_signals() };
                }
                result
            }
            naked_asm!(
                "lea rax, [rsp + 8]",
                "test al, 15",
                "jz {handler}",
                "push rbp",
                "mov rbp, rsp",
                "and rsp, -16",
                "call {handler}",
                "leave",
                "ret",
                handler = sym handler,
            )
        }
    )*};
}

/// Makes a dummy `getpid` call that the shim intercepts like one of the program's, so that pending signals are
/// delivered. A vDSO function cannot deliver them itself, because it lacks the saved registers for a signal frame.
#[unsafe(link_section = ".text_gate")]
#[unsafe(naked)]
unsafe extern "C" fn deliver_pending_signals() {
    naked_asm!("mov eax, {}", "syscall", "ret", const __NR_getpid)
}

functions! {
    time::clock_gettime(clock: u32, out: Ptr<Timespec>);
    time::gettimeofday(out: Ptr<Timeval>, zone: Ptr<[i32; 2]>);
    time::time(out: Ptr<i64>);
    time::clock_getres(clock: u32, out: Ptr<Timespec>);
    system::getcpu(cpu: Ptr<u32>, node: Ptr<u32>);
}

/// The replacement vDSO: a minimal ELF shared library whose symbol table points to the functions in this file. It is
/// data, and must never be called.
///
/// Symbol values are offsets from the start of the library. The symbols need no versions, but the Go runtime requires a
/// version table, which may be empty.
#[unsafe(link_section = ".rodata.vdso")]
#[unsafe(naked)]
pub unsafe extern "C" fn image() {
    naked_asm!(
        ".macro reenact_function name, function",
        ".int \\name - 20f; .byte 0x12, 0; .short 1; .quad \\function - 2b, 16",
        ".endm",
        ".balign 4096",
        "2: .byte 0x7f, 0x45, 0x4c, 0x46, 2, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0",
        ".short 3, 62; .int 1; .quad 0, 64, 0; .int 0; .short 64, 56, 2, 64, 0, 0",
        // The program headers (`PT_LOAD` and `PT_DYNAMIC`), followed by the dynamic section.
        ".int 1, 5; .quad 0, 0, 0, 30f - 2b, 30f - 2b, 4096",
        ".int 2, 4; .quad 3f - 2b, 3f - 2b, 0, 128, 128, 8",
        "3: .quad 4, 4f - 2b, 5, 20f - 2b, 6, 5f - 2b",
        ".quad 10, 30f - 20f, 11, 24, 14, 1, 0x6ffffffc, 6f - 2b, 0, 0",
        // The hash table has a single bucket, so all symbols form one chain.
        "4: .int 1, 6, 1, 0, 2, 3, 4, 5, 0",
        ".balign 8",
        // The symbol table.
        "5: .quad 0, 0, 0",
        "reenact_function 21f, {clock_gettime}",
        "reenact_function 22f, {gettimeofday}",
        "reenact_function 23f, {time}",
        "reenact_function 24f, {clock_getres}",
        "reenact_function 25f, {getcpu}",
        // The version table, followed by the string table.
        "6: .short 1, 1, 0, 0; .int 0, 0, 0",
        "20: .byte 0; .asciz \"linux-vdso.so.1\"",
        "21: .asciz \"__vdso_clock_gettime\"",
        "22: .asciz \"__vdso_gettimeofday\"",
        "23: .asciz \"__vdso_time\"",
        "24: .asciz \"__vdso_clock_getres\"",
        "25: .asciz \"__vdso_getcpu\"",
        "30:",
        clock_gettime = sym clock_gettime,
        gettimeofday = sym gettimeofday,
        time = sym time,
        clock_getres = sym clock_getres,
        getcpu = sym getcpu,
    )
}
