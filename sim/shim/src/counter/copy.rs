//! Moves a thread between the shim and the copy of its code, and tells the copy when the original changes.
//!
//! The rest of the shim sees only true addresses. It calls [`resume`] or jumps to [`continue_at_target`] when it
//! returns to the program, and [`restore_registers`] when the program faults.
//!
//! Any code that patches the program must tell this module, or the copy keeps the old instructions.

use core::{
    arch::naked_asm,
    ops::Range,
    sync::atomic::{AtomicBool, AtomicPtr, Ordering::Relaxed},
};

use super::{
    cache::{Cache, INDIRECT_EXIT, Routines},
    ranges::CodeKind,
    scratch::{EXIT, TARGET, TICKS_LEFT, Variable},
};
use crate::{calls::limits::without_memory_limits, prelude::*, start};

/// The address of the counter's memory, which is close enough to the shim's code for 32-bit distances.
const AREA: usize = SHIM + (1 << 28);

/// The size of the counter's memory. Programs can see it in `/proc/self/maps`, so a change affects traces.
const AREA_BYTES: usize = 1 << 29;

/// The address of the [`Cache`]. The start of the area, below it, is the stack on which [`on_exit`] runs.
const CACHE: usize = AREA + (1 << 16);

const _: () = assert!(CACHE + size_of::<Cache>() <= AREA + AREA_BYTES);

/// Whether this process has mapped the counter's memory, and tracks its executable ranges there.
static IS_MAPPED: AtomicBool = AtomicBool::new(false);

/// The code that continues the program at [`TARGET`], either in the original or in the copy.
static CONTINUATION: AtomicPtr<()> = AtomicPtr::new(continue_in_original as *mut ());

/// The program's stack pointer while [`on_exit`] runs.
static SAVED_RSP: Variable = Variable::new();

/// The address to which [`on_exit`] jumps when it is done.
static AFTER_EXIT: Variable = Variable::new();

/// Reserves the counter's memory in a new program, so that the process can [start](start_counting) to count later.
pub fn reserve() {
    // Linux does not count memory that grows down towards `RLIMIT_DATA`.
    let flags = MAP_PRIVATE | MAP_NORESERVE | MAP_GROWSDOWN;
    let map = || real::map_anonymous(AREA, AREA_BYTES, PROT_READ | PROT_WRITE | PROT_EXEC, flags);
    if without_memory_limits(map) != Ok(AREA) {
        real::fail(format_args!("the shim cannot map the memory of the jump counter"));
    }
    IS_MAPPED.store(true, Relaxed);
    // The shim's `.text_gate` section counts as the program's code.
    let gate = SHIM + start::exempt_code_bytes();
    set_executable(gate..gate + PAGE_SIZE, Some(CodeKind::Fixed));
}

/// Returns the size of the address space that this process has reserved for the counter, which may be zero.
pub fn reserved_bytes() -> usize {
    if IS_MAPPED.load(Relaxed) { AREA_BYTES } else { 0 }
}

/// Makes all threads of this process run from the copy, from the next time that each leaves the shim.
pub fn start_counting() {
    let routines = Routines { on_exit: on_exit as *const () as usize, call_vdso: call_vdso as *const () as usize };
    with_cache(|cache| CONTINUATION.store(cache.start(routines) as *mut (), Relaxed));
}

/// Whether this process runs from the copy of its code.
pub fn is_counting() -> bool {
    contains(CONTINUATION.load(Relaxed) as usize)
}

/// Whether an instruction address is in the copy.
pub fn contains(address: usize) -> bool {
    (AREA..AREA + AREA_BYTES).contains(&address)
}

/// Changes the registers with which a thread leaves the shim, so that it continues in the copy if the process counts.
/// A single step always executes the original.
pub fn resume(registers: &mut Registers) {
    if is_counting() && registers.eflags & TRAP_FLAG == 0 {
        TARGET.set(registers.rip);
        registers.rip = CONTINUATION.load(Relaxed) as usize;
    }
}

/// If a fault came from the copy, gives the registers their true values. Returns whether the copy raised it on purpose,
/// because the ticks have run out or the next instruction cannot be copied.
pub fn restore_registers(registers: &mut Registers) -> bool {
    if registers.rip == raise_fault as *const () as usize {
        registers.rip = TARGET.get();
        return true;
    }
    if contains(registers.rip) {
        with_cache(|cache| cache.restore_registers(registers));
    }
    false
}

/// Returns the kind of code at an address, or `None` if the memory is not known to be executable.
pub fn code_kind(address: usize) -> Option<CodeKind> {
    with_cache(|cache| cache.ranges.find(address))?.map(|range| range.kind)
}

/// Notes that a range of memory now holds this kind of code, or with `None`, that it is not executable.
pub fn set_executable(range: Range<usize>, kind: Option<CodeKind>) {
    with_cache(|cache| {
        if cache.ranges.remove(range.clone()) && is_counting() {
            cache.invalidate(range.clone());
        }
        if let Some(kind) = kind {
            cache.ranges.add(range, kind);
        }
    });
}

/// Notes that the shim is changing `length` bytes of the program's code, for example to set a breakpoint.
pub fn on_code_patched(address: usize, length: usize) {
    if is_counting() {
        with_cache(|cache| cache.invalidate(address..address + length));
    }
}

/// Calls `action` with this process's cache. Returns `None` if the process has none.
fn with_cache<T>(action: impl FnOnce(&mut Cache) -> T) -> Option<T> {
    // SAFETY: the memory is mapped, and a zeroed cache is valid. Only the thread that holds the turn gets here, and no
    // action in this file passes the turn on or calls this function again.
    IS_MAPPED.load(Relaxed).then(|| action(unsafe { &mut *(CACHE as *mut Cache) }))
}

/// Continues the program at the true address in [`TARGET`], with all registers as they are.
///
/// # Safety
///
/// Only assembly code may jump here, with the program's registers and stack in place.
#[unsafe(naked)]
pub unsafe extern "C" fn continue_at_target() {
    naked_asm!("jmp [rip + {}]", sym CONTINUATION)
}

#[unsafe(naked)]
unsafe extern "C" fn continue_in_original() {
    naked_asm!("jmp [rip + {}]", sym TARGET)
}

/// Enters the shim through a signal, which saves all of the program's state; see [`restore_registers`].
#[unsafe(naked)]
unsafe extern "C" fn raise_fault() {
    naked_asm!("ud2")
}

/// Calls the vDSO function in r11 on behalf of the program, whose return address is on the stack. A plain jump would
/// let the function return into the original code.
#[unsafe(naked)]
unsafe extern "C" fn call_vdso() {
    naked_asm!(
        "sub rsp, 8; call r11; add rsp, 8",
        "pop qword ptr [rip + {target}]",
        "jmp [rip + {continuation}]",
        target = sym TARGET,
        continuation = sym CONTINUATION,
    )
}

/// The target of all exits from the copy. It calls [`resolve_exit`] on a stack of its own, and preserves all registers
/// and flags. That is far cheaper than a signal.
#[unsafe(naked)]
unsafe extern "C" fn on_exit() {
    naked_asm!(
        "mov [rip + {saved_rsp}], rsp; mov rsp, {stack}",
        // Clear the flags, because the program may have set the direction or, as Java does, the alignment check.
        "pushfq; push 0; popfq",
        "push rax; push rcx; push rdx; push rsi; push rdi; push r8; push r9; push r10; push r11",
        "sub rsp, 256",
        ".irp n, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15",
        "movaps [rsp + 16 * \\n], xmm\\n",
        ".endr",
        "call {resolve}; mov [rip + {after}], rax",
        ".irp n, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15",
        "movaps xmm\\n, [rsp + 16 * \\n]",
        ".endr",
        "add rsp, 256",
        "pop r11; pop r10; pop r9; pop r8; pop rdi; pop rsi; pop rdx; pop rcx; pop rax",
        "popfq",
        "mov rsp, [rip + {saved_rsp}]; jmp [rip + {after}]",
        saved_rsp = sym SAVED_RSP,
        stack = const CACHE,
        resolve = sym resolve_exit,
        after = sym AFTER_EXIT,
    )
}

/// Returns the address at which a thread continues after the exit in [`EXIT`].
extern "C" fn resolve_exit() -> usize {
    let block = with_cache(|cache| {
        if EXIT.get() != INDIRECT_EXIT {
            TARGET.set(cache.exit_target(EXIT.get()));
        }
        if TICKS_LEFT.get() == 0 {
            // A time slice must end in the program's code, because its signal handlers see the address.
            if !start::is_reserved(TARGET.get()) {
                return None;
            }
            TICKS_LEFT.set(1);
        }
        cache.resolve(EXIT.get(), TARGET.get())
    });
    block.flatten().unwrap_or(raise_fault as *const () as usize)
}
