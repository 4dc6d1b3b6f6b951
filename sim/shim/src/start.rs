//! Sets up the shim in a new program, and defines the shim's memory layout.
//!
//! The harness stops each new program before its first instruction, and makes it map the shim and jump to it; see
//! `inject` in the `machine` crate. [`start`] then runs. In a dynamically linked program, this happens before the first
//! instruction of the dynamic loader.

use core::arch::naked_asm;

use crate::{
    calls, counter, cpu,
    kernel::{Layout, processor::OLD_FEATURES, schedule::THREADS, written::ExecutableName},
    mapped_code,
    prelude::*,
    seccomp, traps, vdso,
};

/// The address of the shim's own stacks, which are private to each process. Every thread has a block of [`STACK_BYTES`]
/// here, so that the shim can handle calls without using the program's stack.
pub const STACKS: usize = 0x6702_0000_0000;

/// The size of one thread's block of shim stack memory. It holds the fast-path stack, and the signal stack above that.
pub const STACK_BYTES: usize = 1 << 17;

/// The size of a thread's fast-path stack, on which the shim handles the system calls that `patches` replaced with
/// jumps. It is the lower half of the thread's block of [`STACK_BYTES`].
pub const FAST_STACK_BYTES: usize = STACK_BYTES / 2;

/// The shim's entry point, at the first byte of the image. It calls [`start`], zeroes the registers as a new program
/// expects, and jumps to the program's first instruction.
///
/// On entry, r12 holds the address of that instruction, r13 says whether the harness started this process directly, and
/// r8 holds the descriptor from which the image was mapped.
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

/// Initialises the shim in a new program, and turns on system call interception.
///
/// `stack` is the initial stack pointer, which points to `argc`. `image_fd` is the descriptor from which the shim was
/// mapped. `is_first` is true if the harness started this process, and false after a simulated program's `execve`.
unsafe extern "C" fn start(stack: Ptr<usize>, image_fd: i32, is_first: bool) {
    real::close(Fd(image_fd));
    // SAFETY: the program has not run yet, so nothing uses these addresses.
    if let Err(Errno(number)) = unsafe { map_model_and_stacks() } {
        real::fail(format_args!("the shim cannot map the memory of a simulated machine: error {number}"));
    }
    // SAFETY: the model is mapped. Either this thread kept the turn through `execve`, or the harness is waiting for it.
    let task = &mut unsafe { Task::enter(None) };
    if task.kernel.size != size_of::<Layout>() as u64 {
        real::fail(format_args!("the shim and the harness come from different builds"));
    }

    apply_execve_to_model(task);
    let LoadAddresses { entry, loader_base, random } = rewrite_auxv(task, stack).expect("the kernel made the stack");
    name_process(task, is_first);
    random.fill(|bytes| task.kernel.random_bytes().fill(bytes)).expect("the kernel made the stack");
    counter::on_program_start(task);
    mapped_code::patch_program(task, entry, loader_base);
    if is_first {
        seccomp::install();
        calls::limits::set_initial_limits(task);
    }

    traps::install(task);
    cpu::trap_instructions();
    turn::enable_syscall_dispatch(task);
}

/// Maps the shared kernel model and the shim's stacks at their fixed addresses, which no program uses.
///
/// # Safety
///
/// Nothing in the process may be using those addresses yet, because the new mappings replace whatever is there.
unsafe fn map_model_and_stacks() -> Result {
    let protection = PROT_READ | PROT_WRITE;
    let flags = MAP_FIXED | MAP_NORESERVE;
    let fd = real::open(AT_FDCWD, c"/machine/shared", O_RDWR | O_CLOEXEC, 0)?;
    // SAFETY: the range is reserved for the model, and the caller guarantees that it is unused.
    unsafe { sys!(__NR_mmap, ADDRESS, size_of::<Layout>(), protection, MAP_SHARED | flags, fd, 0) }?;
    real::close(fd);
    // SAFETY: the range is reserved for the stacks, and the caller guarantees that it is unused.
    unsafe {
        sys!(__NR_mmap, STACKS, THREADS * STACK_BYTES, protection, MAP_PRIVATE | MAP_ANONYMOUS | flags, Fd(-1), 0)
    }
}

/// Updates the kernel model for a process that starts a new program. As on Linux, its other threads end, its signal
/// handlers are reset, and a parent that is blocked in `vfork` resumes.
fn apply_execve_to_model(task: &mut Task) {
    let holder = task.schedule().holder;
    let process = task.schedule().process();
    task.schedule().end_threads(process, Some(holder));
    task.process().caught = 0;
    task.process().wants_no_news = false;
    task.local.owner = process;

    // Ignored signals stay ignored. The real kernel cannot track that for fault signals, because the shim handles them.
    let ignored = task.process().ignored & FAULT_SIGNALS;
    for signal in (1..=_NSIG).filter(|signal| ignored & bit(*signal) != 0) {
        task.local.actions[signal as usize].sa_handler = SIG_IGN;
    }

    let pid = task.process().pid;
    let thread = task.thread();
    thread.tid = pid;
    thread.exit_word = 0;
    thread.robust_list = 0;
    thread.signal_stack = [0, SS_DISABLE, 0];
    task.schedule().release_parent(process);

    // `execve` closed the close-on-exec descriptors, which other threads may be waiting for.
    task.schedule().changed();
    calls::net::schedule_close_check(task);
    calls::net::deliver_bulk_close_locally(task);
}

/// Names the process after its new executable, which restarts its random streams. If `is_first` is true, the harness
/// has already started those.
fn name_process(task: &mut Task, is_first: bool) {
    let mut buffer = ExecutableName::default();
    let file_name = read_file_name(task.local.startup_paths.program, &mut buffer);
    task.local.executable[..file_name.len()].copy_from_slice(file_name);
    if !is_first {
        let name = task.kernel.schedule.name_after_execve(file_name);
        let name = task.name_counts.numbered(name);
        let slot = task.schedule().holder;
        task.schedule().name_program(slot, name);
    }
}

/// Copies the last component of a path into `buffer`, and returns as much of it as fits.
fn read_file_name(path: Ptr<u8>, buffer: &mut [u8]) -> &[u8] {
    let mut length = 0;
    for byte in (0..).map_while(|index| path.element(index).load().ok().filter(|byte| *byte != 0)) {
        if byte == b'/' {
            length = 0;
        } else if length < buffer.len() {
            buffer[length] = byte;
            length += 1;
        }
    }
    &buffer[..length]
}

/// The addresses at which the real kernel loaded a new program, according to the auxiliary vector.
struct LoadAddresses {
    /// The program's entry point (`AT_ENTRY`).
    entry: usize,
    /// The base address of the dynamic loader (`AT_BASE`), or zero for a statically linked program.
    loader_base: usize,
    /// The random bytes on the stack (`AT_RANDOM`), which the caller must replace.
    random: Bytes,
}

/// Replaces the host-dependent entries in a new program's auxiliary vector with simulated ones. `stack` is
/// the initial stack pointer. Returns the load addresses that it finds in the vector.
fn rewrite_auxv(task: &mut Task, stack: Ptr<usize>) -> Result<LoadAddresses> {
    // Skip `argc`, the arguments and their terminating null, and then the environment.
    let mut cursor = stack.element(stack.load()? + 2);
    while cursor.load()? != 0 {
        cursor = cursor.element(1);
    }

    let mut entry = 0;
    let mut loader_base = 0;
    let mut random = Bytes::ZERO;
    loop {
        // The cursor points to the word just before the next entry.
        let kind = cursor.element(1);
        let value = cursor.element(2);
        match kind.load()? {
            AT_NULL => return Ok(LoadAddresses { entry, loader_base, random }),
            AT_ENTRY => entry = value.load()?,
            AT_BASE => loader_base = value.load()?,
            AT_EXECFN => task.local.startup_paths.program = value.cast().load()?,
            AT_RANDOM => random = Bytes { at: value.cast().load()?, length: 16 },
            other => {
                if let Some(fixed) = fixed_auxv_value(other) {
                    value.store(fixed)?;
                }
            }
        }
        cursor = value;
    }
}

/// Returns the host-independent value that programs see for an auxiliary vector entry, such as `AT_HWCAP`. Returns
/// `None` if that kind of entry has no fixed replacement.
pub fn fixed_auxv_value(kind: usize) -> Option<usize> {
    match kind {
        AT_SYSINFO_EHDR => Some(vdso::image as *const () as usize),
        AT_HWCAP => Some(OLD_FEATURES as usize),
        AT_HWCAP2 => Some(0),
        AT_MINSIGSTKSZ => Some(PAGE_SIZE),
        _ => None,
    }
}

/// Whether an address is in the range that is reserved for the shim's image, the kernel model and the shim's stacks.
pub fn is_reserved(address: usize) -> bool {
    (SHIM..STACKS + THREADS * STACK_BYTES).contains(&address)
}

/// Whether an instruction address is in the shim's own code. This excludes the `.text_gate` section, whose code counts
/// as the program's so that its system calls are intercepted.
pub fn is_shim_code(address: usize) -> bool {
    address.wrapping_sub(SHIM) < exempt_code_bytes()
}

/// Returns how many bytes the shim's own mappings count towards a resource limit: the image and the stacks for
/// `RLIMIT_DATA`, the kernel model and the jump counter as well for `RLIMIT_AS`, and nothing for other limits.
pub fn mapped_bytes(resource: u32) -> usize {
    unsafe extern "C" {
        /// The end of the image, defined by `image.ld`.
        static reenact_end: u8;
    }
    let image_bytes = (&raw const reenact_end as usize - SHIM).next_multiple_of(PAGE_SIZE);
    let private = image_bytes + THREADS * STACK_BYTES;
    match resource {
        RLIMIT_DATA => private,
        RLIMIT_AS => private + size_of::<Layout>().next_multiple_of(PAGE_SIZE) + counter::copy::reserved_bytes(),
        _ => 0,
    }
}

/// Returns the length of the code at [`SHIM`] whose system calls go to the real kernel instead of being intercepted.
pub fn exempt_code_bytes() -> usize {
    unsafe extern "C" {
        /// The end of the exempt code, defined by `image.ld`.
        static reenact_own_end: u8;
    }
    &raw const reenact_own_end as usize - SHIM
}
