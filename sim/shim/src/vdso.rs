//! The functions that a kernel maps into each program (*vDSO*), mainly clocks.
//!
//! Programs call them without a system call, so nothing would be sent back. They get this image in place of the
//! kernel's. Its functions are the handlers of the calls with the same names. If a function is missing here, the C
//! library makes a system call.

use core::arch::naked_asm;

use crate::{
    calls::{system, time},
    prelude::*,
};

macro_rules! functions {
    ($($family:ident::$name:ident($($parameter:ident: $kind:ty),*);)*) => {$(
        /// Linux's vDSO accepts a stack that is not aligned to 16 bytes, and old Go runtimes rely on that. The handler
        /// needs the alignment. A caller that follows the ABI jumps straight to it, and gets no extra stack frame.
        #[unsafe(naked)]
        unsafe extern "C" fn $name() {
            unsafe extern "C" fn handler($($parameter: $kind),*) -> usize {
                // SAFETY: the program calls this, so the thread has the turn, as in `traps`.
                let task = &mut unsafe { Task::enter(None) };
                let result = $family::$name(task, $($parameter),*).word();
                if time::misses_signal(task) {
                    // SAFETY: the task does not go on.
                    unsafe { let_signals_arrive() };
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

/// Makes a call without an effect, as the program would. Only a call has the registers that a handler needs.
#[unsafe(link_section = ".text_gate")]
#[unsafe(naked)]
unsafe extern "C" fn let_signals_arrive() {
    naked_asm!("mov eax, {}", "syscall", "ret", const __NR_getpid)
}

functions! {
    time::clock_gettime(clock: u32, out: Ptr<Timespec>);
    time::gettimeofday(out: Ptr<Timeval>, zone: Ptr<[i32; 2]>);
    time::time(out: Ptr<i64>);
    time::clock_getres(clock: u32, out: Ptr<Timespec>);
    system::getcpu(cpu: Ptr<u32>, node: Ptr<u32>);
}

/// No code, but a library in the format ELF, with one table of symbols. Their values count from its beginning. Symbols
/// need no versions, but the runtime of Go wants a list of versions, which may be empty.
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
        // The segment, and the list of tables.
        ".int 1, 5; .quad 0, 0, 0, 30f - 2b, 30f - 2b, 4096",
        ".int 2, 4; .quad 3f - 2b, 3f - 2b, 0, 128, 128, 8",
        "3: .quad 4, 4f - 2b, 5, 20f - 2b, 6, 5f - 2b",
        ".quad 10, 30f - 20f, 11, 24, 14, 1, 0x6ffffffc, 6f - 2b, 0, 0",
        // All symbols have the same place in the table of hashes, and form one chain.
        "4: .int 1, 6, 1, 0, 2, 3, 4, 5, 0",
        ".balign 8",
        "5: .quad 0, 0, 0",
        "reenact_function 21f, {clock_gettime}",
        "reenact_function 22f, {gettimeofday}",
        "reenact_function 23f, {time}",
        "reenact_function 24f, {clock_getres}",
        "reenact_function 25f, {getcpu}",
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
