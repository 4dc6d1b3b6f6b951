//! The beginning of a program: [`start`] runs before its first instruction.
//!
//! The harness stops each new program there, and lets it map the shim; see `inject` of the crate `machine`. In a
//! program with a loader, this is the first instruction of the loader.

use core::arch::naked_asm;

use crate::{
    calls, code, fence,
    kernel::{Layout, processor::OLD_FEATURES, schedule::THREADS},
    prelude::*,
    processor, traps, vdso,
};

/// The place of the shim's stacks, two for each thread. This memory belongs to one process.
pub const STACKS: usize = 0x6702_0000_0000;

/// The size of both stacks of a thread.
pub const STACK_BYTES: usize = 1 << 17;

/// The lower part, for calls that come by a jump. The other part is for signals.
pub const JUMP_BYTES: usize = STACK_BYTES / 2;

/// The first byte of the image.
///
/// The harness puts the program's first instruction into r12, and whether it started the program into r13. The
/// descriptor of the shim's file is in r8. A program begins with registers that are zero.
#[allow(dead_code, reason = "the harness jumps here")]
#[cfg_attr(image, unsafe(no_mangle))]
#[unsafe(link_section = ".text.enter")]
#[unsafe(naked)]
unsafe extern "C" fn reenact_enter() {
    naked_asm!(
        "mov rbx, rsp; mov rdi, rsp; mov rsi, r8; mov rdx, r13",
        "and rsp, -16",
        "call {start}",
        "mov rsp, rbx",
        "push r12",
        "xor eax, eax; xor ebx, ebx; xor ecx, ecx; xor edx, edx; xor esi, esi; xor edi, edi; xor ebp, ebp",
        "xor r8d, r8d; xor r9d, r9d; xor r10d, r10d; xor r11d, r11d; xor r12d, r12d; xor r13d, r13d",
        "ret",
        start = sym start,
    )
}

/// `stack` begins with the number of arguments. `file` is the descriptor of the shim's file.
unsafe extern "C" fn start(stack: Ptr<usize>, file: i32, is_first: bool) {
    real::close(Fd(file));
    // SAFETY: this is the first code of the program.
    if let Err(Errno(number)) = unsafe { map() } {
        real::fail(format_args!("the shim cannot map the memory of a simulated machine: error {number}"));
    }
    // SAFETY: the model is mapped now. The thread has kept the turn through `execve`, or the harness waits for it.
    let task = &mut unsafe { Task::enter(None) };
    if task.kernel.size != size_of::<Layout>() as u64 {
        real::fail(format_args!("the shim and the harness come from different builds"));
    }
    begin_program(task);
    let [entry, base] = describe(task, stack).expect("the kernel made the stack");
    code::patch_program(task, entry, base);
    if is_first {
        fence::install();
        crate::calls::limits::begin(task);
    }
    traps::install(task);
    processor::hide();
    turn::arm(task);
}

/// Maps the kernel model and the stacks. No program uses their addresses.
///
/// # Safety
///
/// The process has not used them yet.
unsafe fn map() -> Result {
    let protection = PROT_READ | PROT_WRITE;
    let flags = MAP_FIXED | MAP_NORESERVE;
    let fd = real::open(AT_FDCWD, c"/machine/shared", O_RDWR | O_CLOEXEC, 0)?;
    // SAFETY: the range is reserved for the model, and the caller promises that it is unused.
    unsafe { sys!(__NR_mmap, ADDRESS, size_of::<Layout>(), protection, MAP_SHARED | flags, fd, 0) }?;
    real::close(fd);
    // SAFETY: the same holds for the stacks.
    unsafe {
        sys!(__NR_mmap, STACKS, THREADS * STACK_BYTES, protection, MAP_PRIVATE | MAP_ANONYMOUS | flags, Fd(-1), 0)
    }
}

/// A process has one thread when a program begins.
fn begin_program(task: &mut Task) {
    let holder = task.schedule().holder;
    let process = task.schedule().process();
    task.schedule().end_threads(process, Some(holder));
    (task.process().caught, task.local.owner) = (0, process);
    // An ignored signal stays ignored. The real kernel cannot tell that of faults, whose handlers are the shim's.
    let ignored = task.process().ignored & FAULTS;
    for signal in (1..=_NSIG).filter(|signal| ignored & bit(*signal) != 0) {
        task.local.actions[signal as usize].sa_handler = SIG_IGN;
    }
    let pid = task.process().pid;
    let thread = task.thread();
    (thread.tid, thread.exit_word, thread.robust_list, thread.signal_stack) = (pid, 0, 0, [0, SS_DISABLE, 0]);
    task.schedule().release_parent(process);
    // `execve` has closed descriptors.
    task.schedule().changed();
    calls::net::closed(task);
    calls::net::closes_many(task);
}

/// Changes the values with which the kernel describes itself. They follow the arguments and the environment. Returns
/// the first instruction of the program, and the place of its loader.
fn describe(task: &mut Task, stack: Ptr<usize>) -> Result<[usize; 2]> {
    let mut at = stack.element(stack.load()? + 2);
    let mut entry = 0;
    let mut base = 0;
    while at.load()? != 0 {
        at = at.element(1);
    }
    loop {
        let kind = at.element(1);
        let value = at.element(2);
        match kind.load()? {
            AT_NULL => return Ok([entry, base]),
            AT_ENTRY => entry = value.load()?,
            AT_BASE => base = value.load()?,
            AT_EXECFN => task.local.started.program = value.cast().load()?,
            AT_RANDOM => Bytes { at: value.cast().load()?, length: 16 }.fill(|bytes| task.kernel.random.fill(bytes))?,
            other => fixed_value(other).map_or(Ok(()), |fixed| value.store(fixed))?,
        }
        at = value;
    }
}

/// The value of this kind that programs get in place of the real kernel's.
pub fn fixed_value(kind: usize) -> Option<usize> {
    match kind {
        AT_SYSINFO_EHDR => Some(vdso::image as *const () as usize),
        AT_HWCAP => Some(OLD_FEATURES as usize),
        AT_HWCAP2 => Some(0),
        AT_MINSIGSTKSZ => Some(PAGE_SIZE),
        _ => None,
    }
}

/// Whether an address lies in the range with the shim's image, the model and the stacks.
pub fn is_reserved(address: usize) -> bool {
    (SHIM..STACKS + THREADS * STACK_BYTES).contains(&address)
}

/// Whether an address is in the shim's code.
pub fn is_own(address: usize) -> bool {
    address.wrapping_sub(SHIM) < own_bytes()
}

/// The bytes with which the image, the stacks and the model count towards a limit of the process.
pub fn mapped_bytes(resource: u32) -> usize {
    unsafe extern "C" {
        /// `image.ld` defines it.
        static reenact_end: u8;
    }
    let private = (&raw const reenact_end as usize - SHIM).next_multiple_of(PAGE_SIZE) + THREADS * STACK_BYTES;
    match resource {
        RLIMIT_DATA => private,
        RLIMIT_AS => private + size_of::<Layout>().next_multiple_of(PAGE_SIZE),
        _ => 0,
    }
}

/// The length of the shim's code. The kernel does not send back calls from there.
pub fn own_bytes() -> usize {
    unsafe extern "C" {
        /// `image.ld` defines it.
        static reenact_own_end: u8;
    }
    &raw const reenact_own_end as usize - SHIM
}
