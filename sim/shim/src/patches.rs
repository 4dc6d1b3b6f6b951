//! Speeds up frequent system calls by replacing their `syscall` instructions with jumps into the shim: the *fast path*.
//!
//! Intercepting a call through a signal costs more than two microseconds. Once a process has made enough such calls,
//! the shim patches each call site that it sees with a jump to a small generated *stub*, which enters the shim
//! directly.
//!
//! A jump needs five bytes, but `syscall` has only two. So the shim patches a site only if a comparison of the result
//! follows, which it moves into the stub. That is the case in most C libraries and in Go's `syscall` package. No
//! comparison follows the Go runtime's three most frequent calls, so there the jump replaces the instruction that loads
//! the call number.
//!
//! Other modules use [`divert`] and [`overwrite`] for their own patches.

use core::arch::naked_asm;

use crate::{
    calls::{self, SYSCALL_NUMBER_LIMIT},
    counter,
    prelude::*,
};

/// The program's registers as [`fast_path_entry`] pushes them for a patched system call, from r15 up to rsp. The call
/// clobbers only rax, rcx and r11, like a real `syscall`.
type SavedRegisters = [usize; 14];

/// The entry point for patched system calls. Stubs jump here with the call number in rax and the return address in rcx.
///
/// It switches to the shim's fast-path stack, because the program's may be full. It then saves the registers, clears
/// the trap flag, and calls [`handle_fast_call`]. Calls that are not marked as fast go to [`slow_path`] instead.
#[unsafe(naked)]
unsafe extern "C" fn fast_path_entry() {
    naked_asm!(
        "cmp rax, {numbers}",
        "jae {slow}",
        "bt [rip + {fast}], rax",
        "jnc {slow}",
        "mov r11, rsp",
        "mov rsp, [rip + {stack}]",
        "push r11; push rcx; push rdi; push rsi; push rdx; push r10; push r8; push r9",
        "push rbx; push rbp; push r12; push r13; push r14; push r15",
        "mov rdi, rsp",
        "mov rbp, rsp",
        "pushfq",
        "and qword ptr [rsp], -257",
        "popfq",
        "sub rsp, 256",
        "and rsp, -16",
        "movaps [rsp], xmm0; movaps [rsp + 16], xmm1; movaps [rsp + 32], xmm2; movaps [rsp + 48], xmm3",
        "movaps [rsp + 64], xmm4; movaps [rsp + 80], xmm5; movaps [rsp + 96], xmm6; movaps [rsp + 112], xmm7",
        "movaps [rsp + 128], xmm8; movaps [rsp + 144], xmm9; movaps [rsp + 160], xmm10; movaps [rsp + 176], xmm11",
        "movaps [rsp + 192], xmm12; movaps [rsp + 208], xmm13; movaps [rsp + 224], xmm14; movaps [rsp + 240], xmm15",
        "mov rsi, rax",
        "call {answer}",
        "movaps xmm0, [rsp]; movaps xmm1, [rsp + 16]; movaps xmm2, [rsp + 32]; movaps xmm3, [rsp + 48]",
        "movaps xmm4, [rsp + 64]; movaps xmm5, [rsp + 80]; movaps xmm6, [rsp + 96]; movaps xmm7, [rsp + 112]",
        "movaps xmm8, [rsp + 128]; movaps xmm9, [rsp + 144]; movaps xmm10, [rsp + 160]; movaps xmm11, [rsp + 176]",
        "movaps xmm12, [rsp + 192]; movaps xmm13, [rsp + 208]; movaps xmm14, [rsp + 224]; movaps xmm15, [rsp + 240]",
        "mov rsp, rbp",
        "pop r15; pop r14; pop r13; pop r12; pop rbp; pop rbx",
        "pop r9; pop r8; pop r10; pop rdx; pop rsi; pop rdi",
        "pop rcx",
        "pop rsp",
        "mov [rip + {target}], rcx; jmp {resume}",
        target = sym counter::TARGET,
        resume = sym counter::copy::continue_at_target,
        numbers = const SYSCALL_NUMBER_LIMIT,
        slow = sym slow_path,
        fast = sym calls::FAST,
        stack = sym frames::FAST_STACK_TOP,
        answer = sym handle_fast_call,
    )
}

/// Handles a call from a patched site that cannot use the fast path. It executes `syscall` outside the shim's exempt
/// code, so the call is intercepted through a signal as usual, and then returns to the address in rcx.
#[unsafe(link_section = ".text_gate")]
#[unsafe(naked)]
unsafe extern "C" fn slow_path() {
    naked_asm!("lea rsp, [rsp - 128]", "push rcx", "syscall", "pop rcx", "lea rsp, [rsp + 128]", "jmp rcx")
}

/// Handles system call number `rax`, which entered the shim through a patched jump. Returns the call's raw result.
unsafe extern "C" fn handle_fast_call(saved: &SavedRegisters, rax: usize) -> usize {
    let [r15, r14, r13, r12, rbp, rbx, r9, r8, r10, rdx, rsi, rdi, rip, rsp] = *saved;
    let registers =
        Registers { r15, r14, r13, r12, rbp, rbx, r9, r8, r10, rdx, rsi, rdi, rip, rsp, rax, ..Plain::ZERO };
    // The empty `uc_stack` tells `frames::unwind_abandoned_handlers` that this call took the fast path.
    let mut context = Context { registers, ..Plain::ZERO };
    // SAFETY: the program jumped here, and its code runs only while it holds the turn; see `traps`.
    let task = &mut unsafe { Task::enter(Some(&mut context)) };
    frames::unwind_abandoned_handlers(task);
    calls::handle_syscall(task)
}

/// The encoding of the `syscall` instruction.
const SYSCALL: [u8; 2] = [0x0f, 0x05];

/// The opcode of `jmp` with a 32-bit relative target.
const JUMP_OPCODE: u8 = 0xe9;

/// The length of a `jmp` instruction with a 32-bit relative target.
const JUMP_BYTES: usize = 5;

/// The space reserved for each stub, the generated code that a patched instruction jumps to.
const STUB_BYTES: usize = 64;

/// The number of stubs (pieces of generated code that patched instructions jump to) that fit in one [`StubArea`].
const STUBS_PER_AREA: usize = 1024;

/// The offset in a system call stub of the `cmp` instruction that was moved there from the patched site.
const COMPARISON_OFFSET: usize = 20;

/// The number of patchable system calls that a process makes through signals before the shim starts to patch them. A
/// patch costs as much as several signals, so patching at once would slow down short-lived commands.
const SIGNALS_BEFORE_PATCHING: u8 = 200;

/// The Go runtime's most frequent system calls, each with the code that precedes its `mov eax, NUMBER; syscall`.
///
/// The shim patches that `mov` only if the preceding code matches, because the same five bytes could also be the end of
/// a longer instruction.
const GO_CALLS: [(usize, [u8; 10]); 3] = [
    // The end of `mov [rsp + 8], rax`; mov rdi, rsp; mov esi, 0
    (__NR_nanosleep, [0x24, 0x08, 0x48, 0x89, 0xe7, 0xbe, 0, 0, 0, 0]),
    // mov r8, [rsp + 32]; mov r9d, [rsp + 40]
    (__NR_futex, [0x4c, 0x8b, 0x44, 0x24, 0x20, 0x44, 0x8b, 0x4c, 0x24, 0x28]),
    // The end of `mov r10d, [rsp + 28]`; mov r8, 0. Since Go 1.20, a comparison follows this call.
    (__NR_epoll_pwait, [0x54, 0x24, 0x1c, 0x49, 0xc7, 0xc0, 0, 0, 0, 0]),
];

/// A process's code patching state: the memory for its stubs, and the count that decides when patching starts.
pub struct Patches {
    areas: [StubArea; 8],
    /// The number of patchable calls that arrived as signals, up to [`SIGNALS_BEFORE_PATCHING`].
    signal_count: u8,
}

impl Patches {
    /// The state of a process that has no patches yet.
    pub const NONE: Self = Self { areas: [StubArea { begin: 0, stub_count: 0 }; 8], signal_count: 0 };
}

/// An executable mapping that holds stubs, the generated code that patched instructions jump to. A stub must be within
/// reach of a 32-bit jump from its patched site, and a program is far away from its libraries, so a process needs
/// several areas.
#[derive(Clone, Copy)]
struct StubArea {
    /// The address of the mapping, or zero if this entry is unused.
    begin: usize,
    /// The number of stubs allocated in this area so far.
    stub_count: usize,
}

/// The maximum distance between a patched site and the start of its stub area. This is the 2 GiB range of a 32-bit
/// jump, less a margin for the area's size.
const JUMP_DISTANCE_MAX: usize = 0x7000_0000;

impl StubArea {
    /// Whether this area is mapped, has space for another stub, and is within jump range of the address `near`.
    fn has_room_near(&self, near: usize) -> bool {
        self.begin != 0 && self.begin.abs_diff(near) < JUMP_DISTANCE_MAX && self.stub_count < STUBS_PER_AREA
    }
}

/// Returns an area with space for a stub (the code that a patch jumps to) within jump range of the address `near`. Maps
/// a new area if necessary, and returns `None` if that fails.
fn area_near(areas: &mut [StubArea], near: usize) -> Option<&mut StubArea> {
    if let Some(position) = areas.iter().position(|area| area.has_room_near(near)) {
        return Some(&mut areas[position]);
    }

    let last_full =
        areas.iter().rfind(|area| area.stub_count == STUBS_PER_AREA && area.begin.abs_diff(near) < JUMP_DISTANCE_MAX);
    let hint = match last_full {
        Some(full) => full.begin - STUB_BYTES * STUBS_PER_AREA,
        None => {
            // Keep some distance: the heap grows upwards from the end of a program, and other mappings grow downwards.
            let address = if near < 1 << 32 { near + (1 << 30) } else { near - (1 << 28) };
            address / PAGE_SIZE * PAGE_SIZE
        }
    };

    let area = areas.iter_mut().find(|area| area.begin == 0)?;
    let mapped =
        real::map_anonymous(hint, STUB_BYTES * STUBS_PER_AREA, PROT_READ | PROT_WRITE | PROT_EXEC, MAP_PRIVATE);
    area.begin = mapped.ok().filter(|begin| near.abs_diff(*begin) < JUMP_DISTANCE_MAX)?;
    counter::mappings::on_stubs_mapped(area.begin, STUB_BYTES * STUBS_PER_AREA);
    Some(area)
}

/// Reserves space for one stub (the code that a patch jumps to) within jump range of the address `near`. Returns its
/// address, or `None` if there is no such space.
fn allocate_stub(areas: &mut [StubArea], near: usize) -> Option<Ptr<u8>> {
    let area = area_near(areas, near)?;
    area.stub_count += 1;
    // SAFETY: the shim never creates a reference into an area, and every stub's code fits in `STUB_BYTES`.
    Some(unsafe { Ptr::from_address(area.begin + (area.stub_count - 1) * STUB_BYTES) })
}

/// Returns the address of the `syscall` instruction that made the current call, which must have arrived as a signal.
fn syscall_site(task: &mut Task) -> Ptr<u8> {
    // SAFETY: the address comes from the program's instruction pointer.
    unsafe { Ptr::from_address(task.context().registers.rip.wrapping_sub(SYSCALL.len())) }
}

/// Encodes a `jmp` instruction that is located at `from` and jumps to `to`.
fn encode_jump(from: Ptr<u8>, to: Ptr<u8>) -> [u8; JUMP_BYTES] {
    let [a, b, c, d] = (to.address().wrapping_sub(from.address() + JUMP_BYTES) as u32).to_le_bytes();
    [JUMP_OPCODE, a, b, c, d]
}

/// Replaces the current system call's `syscall` instruction with a jump into the shim, so that later calls from there
/// avoid a signal. Does so only if that is possible and worthwhile. Returns `None` if it left the site unchanged.
pub fn patch_call_site(task: &mut Task) -> Option<()> {
    if !calls::FAST.contains(task.number()) {
        return None;
    }
    let site = syscall_site(task);
    let code: [u8; 8] = site.cast().load().ok()?;
    let (instruction, comparison) = code.split_at(SYSCALL.len());
    if instruction != SYSCALL {
        return None;
    }
    // cmp rax, -4096 or -4095
    if !matches!(comparison, [0x48, 0x3d, 0 | 1, 0xf0, 0xff, 0xff]) {
        return patch_go(task, site);
    }

    // Map the area on the first call, before the program's own mappings can occupy its addresses.
    area_near(&mut task.local.patches.areas, site.address())?;
    if task.local.patches.signal_count < SIGNALS_BEFORE_PATCHING {
        task.local.patches.signal_count += 1;
        return None;
    }

    // mov r11, fast_path_entry; lea rcx, [rip + 3]; jmp r11
    let target = (fast_path_entry as *const () as usize).to_le_bytes();
    let parts = [&[0x49, 0xbb], &target[..], &[0x48, 0x8d, 0x0d, 3, 0, 0, 0, 0x41, 0xff, 0xe3], comparison];
    divert(task, site, code.len(), &parts)
}

/// If the `syscall` at `site` is one of the [`GO_CALLS`], replaces the `mov eax, NUMBER` before it with a jump into the
/// shim, which avoids a signal. Returns `None` if the code is left unchanged.
///
/// The `syscall` instruction stays, so threads that are blocked in it resume normally, and signal handlers see the same
/// address as before.
fn patch_go(task: &mut Task, site: Ptr<u8>) -> Option<()> {
    let (number, prefix) = GO_CALLS.iter().find(|(number, _)| *number == task.number())?;
    let [a, b, c, d] = (*number as u32).to_le_bytes();
    let load = [0xb8, a, b, c, d];
    let prefix_site = site.element((prefix.len() + load.len()).wrapping_neg());
    let replaced = prefix_site.element(prefix.len());
    let is_go = prefix_site.cast().load() == Ok(*prefix) && replaced.cast().load() == Ok(load);
    // Use only an existing area, because mapping a new one would shift the addresses of the program's later mappings.
    if !is_go || !task.local.patches.areas.iter().any(|area| area.has_room_near(replaced.address())) {
        return None;
    }

    // mov eax, NUMBER; mov r11, fast_path_entry; mov rcx, resume; jmp r11
    let target = (fast_path_entry as *const () as usize).to_le_bytes();
    let resume = (site.address() + SYSCALL.len()).to_le_bytes();
    divert(task, replaced, load.len(), &[&load, &[0x49, 0xbb], &target, &[0x48, 0xb9], &resume, &[0x41, 0xff, 0xe3]])
}

/// Replaces `length` bytes of the program's code at `site` with a jump to a new stub. The stub runs the machine code in
/// `parts`, and then jumps back to just after the replaced bytes. Returns `None` if the patch could not be applied.
pub fn divert(task: &mut Task, site: Ptr<u8>, length: usize, parts: &[&[u8]]) -> Option<()> {
    let stub = allocate_stub(&mut task.local.patches.areas, site.address())?;
    let mut end = stub;
    for part in parts {
        end.write(part).ok()?;
        end = end.element(part.len());
    }
    end.write(&encode_jump(end, site.element(length))).ok()?;
    overwrite(site, &encode_jump(site, stub))
}

/// Overwrites a few bytes of the program's code, making read-only pages writable for the duration. The bytes may span
/// two pages, and each keeps its protection. Returns `None` on failure.
pub fn overwrite(site: Ptr<u8>, code: &[u8]) -> Option<()> {
    counter::copy::on_code_patched(site.address(), code.len());

    // No system call reports a page's protection. These pages hold code that the shim has read, so they are readable
    // and executable. To find out whether they are also writable, try to write back an unchanged byte.
    let is_read_only = |byte: &Ptr<u8>| byte.load().and_then(|same| byte.store(same)).is_err();
    let last_byte = site.element(code.len() - 1);
    let on_second_page = (page_start(last_byte) != page_start(site)).then_some(last_byte);
    let read_only = [Some(site), on_second_page].map(|byte| byte.filter(is_read_only));

    let written = protect_pages(read_only, PROT_READ | PROT_EXEC | PROT_WRITE).and_then(|()| site.write(code));
    let restored = protect_pages(read_only, PROT_READ | PROT_EXEC);
    restored.and(written).ok()
}

/// Sets the protection of the pages that contain the given bytes of the program's code. Stops at the first error.
fn protect_pages(bytes: [Option<Ptr<u8>>; 2], protection: u32) -> Result<()> {
    for byte in bytes.into_iter().flatten() {
        // SAFETY: the page holds the program's code.
        calls::limits::without_memory_limits(|| unsafe {
            sys!(__NR_mprotect, page_start(byte), PAGE_SIZE, protection)
        })?;
    }
    Ok(())
}

/// Returns the address of the memory page that contains `byte`.
fn page_start(byte: Ptr<u8>) -> usize {
    byte.address() / PAGE_SIZE * PAGE_SIZE
}

/// Corrects the return address of a call that arrived as a signal, if its site was patched while the call ran.
///
/// The original return address is then in the middle of the new jump, so the thread resumes at the stub's copy of the
/// comparison instead.
pub fn resume_in_stub_if_patched(task: &mut Task) {
    let site = syscall_site(task);
    let Ok([JUMP_OPCODE, distance @ ..]) = site.cast::<[u8; JUMP_BYTES]>().load() else { return };
    let stub = (site.address() + JUMP_BYTES).wrapping_add_signed(i32::from_le_bytes(distance) as isize);
    if task.local.patches.areas.iter().any(|area| stub.wrapping_sub(area.begin) < area.stub_count * STUB_BYTES) {
        task.context().registers.rip = stub + COMPARISON_OFFSET;
    }
}
