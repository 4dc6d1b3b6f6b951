//! Makes frequent calls fast.
//!
//! A call that comes back as a signal costs more than two microseconds. Once a process has made some, the shim replaces
//! each further instruction by a jump into its own code. It needs five bytes, so it does this only where a comparison
//! of the result follows, as in most C libraries and in Go's package `syscall`. No comparison follows the three most
//! frequent calls of Go's runtime. There, the jump replaces the instruction that loads the number of the call.

use core::arch::naked_asm;

use crate::{
    calls::{self, NUMBERS},
    prelude::*,
};

/// The registers of the program at a call that came by a jump, from r15 to rsp in the order of [`jump`]. Such a call
/// changes only rax, rcx and r11.
type Saved = [usize; 14];

/// The stubs jump here. The program goes on at the address in rcx. Its stack may be full, so the shim uses its own.
#[unsafe(naked)]
unsafe extern "C" fn jump() {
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
        "jmp rcx",
        numbers = const NUMBERS,
        slow = sym slow,
        fast = sym calls::FAST,
        stack = sym frames::JUMP_STACK,
        answer = sym answer,
    )
}

/// The kernel sends other calls back from here, as from the program.
#[unsafe(link_section = ".text_gate")]
#[unsafe(naked)]
unsafe extern "C" fn slow() {
    naked_asm!("lea rsp, [rsp - 128]", "push rcx", "syscall", "pop rcx", "lea rsp, [rsp + 128]", "jmp rcx")
}

/// Answers a call that came by a jump.
unsafe extern "C" fn answer(saved: &Saved, rax: usize) -> usize {
    let [r15, r14, r13, r12, rbp, rbx, r9, r8, r10, rdx, rsi, rdi, rip, rsp] = *saved;
    let registers =
        Registers { r15, r14, r13, r12, rbp, rbx, r9, r8, r10, rdx, rsi, rdi, rip, rsp, rax, ..Plain::ZERO };
    // Its stack has no size, which marks a jump; see `frames::enter`.
    let mut context = Context { registers, ..Plain::ZERO };
    // SAFETY: the program has jumped here, so the thread has the turn, as in `traps`.
    let task = &mut unsafe { Task::enter(Some(&mut context)) };
    frames::enter(task);
    calls::answer(task)
}

const SYSCALL: [u8; 2] = [0x0f, 0x05];
const JUMP: u8 = 0xe9;
const JUMP_BYTES: usize = 5;

const STUB_BYTES: usize = 64;
const STUBS: usize = 1024;

/// The position of the replaced comparison in a stub.
const COMPARISON: usize = 20;

/// A process gets patches after so many signals. A patch costs as much as several, so it would slow a short command.
const SIGNALS_MAX: u8 = 200;

/// The code in front of `mov eax, NUMBER; syscall` in Go's runtime. The bytes of that `mov` alone could also be the end
/// of a longer instruction.
const GO_CALLS: [(usize, [u8; 10]); 3] = [
    // The end of `mov [rsp + 8], rax`; mov rdi, rsp; mov esi, 0
    (__NR_nanosleep, [0x24, 0x08, 0x48, 0x89, 0xe7, 0xbe, 0, 0, 0, 0]),
    // mov r8, [rsp + 32]; mov r9d, [rsp + 40]
    (__NR_futex, [0x4c, 0x8b, 0x44, 0x24, 0x20, 0x44, 0x8b, 0x4c, 0x24, 0x28]),
    // The end of `mov r10d, [rsp + 28]`; mov r8, 0. Since Go 1.20, a comparison follows this call.
    (__NR_epoll_pwait, [0x54, 0x24, 0x1c, 0x49, 0xc7, 0xc0, 0, 0, 0, 0]),
];

/// The patches of a process.
pub struct Patches {
    areas: [Area; 8],
    /// The signals that a patch could have saved.
    signals: u8,
}

impl Patches {
    pub const NONE: Self = Self { areas: [Area { begin: 0, used: 0 }; 8], signals: 0 };
}

/// A place for stubs that a short jump reaches. Programs and libraries are far from each other.
#[derive(Clone, Copy)]
struct Area {
    begin: usize,
    used: usize,
}

/// A short jump reaches less far than this, with a margin for the size of an area.
const FAR: usize = 0x7000_0000;

impl Area {
    fn has_room_near(&self, near: usize) -> bool {
        self.begin != 0 && self.begin.abs_diff(near) < FAR && self.used < STUBS
    }
}

/// Finds or maps an area with room for a stub.
fn area_near(areas: &mut [Area], near: usize) -> Option<&mut Area> {
    if let Some(position) = areas.iter().position(|area| area.has_room_near(near)) {
        return Some(&mut areas[position]);
    }
    let full = areas.iter().rfind(|area| area.used == STUBS && area.begin.abs_diff(near) < FAR).map(|area| area.begin);
    let area = areas.iter_mut().find(|area| area.begin == 0)?;
    // Heaps grow upwards behind a program, and other mappings downwards.
    let wanted = if near < 1 << 32 { near + (1 << 30) } else { near - (1 << 28) } / PAGE_SIZE * PAGE_SIZE;
    let wanted = full.map_or(wanted, |begin| begin - STUB_BYTES * STUBS);
    let place = real::map_anonymous(wanted, STUB_BYTES * STUBS, PROT_READ | PROT_WRITE | PROT_EXEC, MAP_PRIVATE);
    area.begin = place.ok().filter(|place| near.abs_diff(*place) < FAR)?;
    Some(area)
}

/// Makes room for a stub.
fn new_stub(areas: &mut [Area], near: usize) -> Option<Ptr<u8>> {
    let area = area_near(areas, near)?;
    area.used += 1;
    // SAFETY: the shim makes no reference to an area, and a stub has room for its instructions.
    Some(unsafe { Ptr::at(area.begin + (area.used - 1) * STUB_BYTES) })
}

/// The place of the instruction that made the call.
fn site(task: &mut Task) -> Ptr<u8> {
    // SAFETY: the address comes from the program's instruction pointer.
    unsafe { Ptr::at(task.program().registers.rip.wrapping_sub(SYSCALL.len())) }
}

/// The instruction that jumps from one place to another.
fn jump_from(from: Ptr<u8>, to: Ptr<u8>) -> [u8; JUMP_BYTES] {
    let [a, b, c, d] = (to.address().wrapping_sub(from.address() + JUMP_BYTES) as u32).to_le_bytes();
    [JUMP, a, b, c, d]
}

/// Replaces the instruction of this call, if it can and if that pays.
pub fn patch(task: &mut Task) -> Option<()> {
    let site = calls::FAST.has(task.number()).then(|| site(task))?;
    let code: [u8; 8] = site.cast().load().ok()?;
    let (instruction, comparison) = code.split_at(SYSCALL.len());
    if instruction != SYSCALL {
        return None;
    }
    // cmp rax, -4096 or -4095
    if !matches!(comparison, [0x48, 0x3d, 0 | 1, 0xf0, 0xff, 0xff]) {
        return patch_go(task, site);
    }
    // The area comes with the first call, before the program's own mappings can take its place.
    area_near(&mut task.local.patches.areas, site.address())?;
    let signals = &mut task.local.patches.signals;
    if *signals < SIGNALS_MAX {
        *signals += 1;
        return None;
    }
    // mov r11, jump; lea rcx, [rip + 3]; jmp r11
    let target = (jump as *const () as usize).to_le_bytes();
    let parts = [&[0x49, 0xbb], &target[..], &[0x48, 0x8d, 0x0d, 3, 0, 0, 0, 0x41, 0xff, 0xe3], comparison];
    divert(task, site, code.len(), &parts)
}

/// Replaces `mov eax, NUMBER` in front of one of the [`GO_CALLS`]. The instruction `syscall` stays, so threads that
/// wait in it go on as before, and signal handlers see the same place.
fn patch_go(task: &mut Task, site: Ptr<u8>) -> Option<()> {
    let (number, known) = GO_CALLS.iter().find(|(number, _)| *number == task.number())?;
    let [a, b, c, d] = (*number as u32).to_le_bytes();
    let load = [0xb8, a, b, c, d];
    let first = site.element((known.len() + load.len()).wrapping_neg());
    let replaced = first.element(known.len());
    let is_go = first.cast().load() == Ok(*known) && replaced.cast().load() == Ok(load);
    // A new area would move the later mappings of the program.
    if !is_go || !task.local.patches.areas.iter().any(|area| area.has_room_near(replaced.address())) {
        return None;
    }
    // mov eax, NUMBER; mov r11, jump; mov rcx, behind; jmp r11
    let [target, behind] = [jump as *const () as usize, site.address() + SYSCALL.len()].map(usize::to_le_bytes);
    divert(task, replaced, load.len(), &[&load, &[0x49, 0xbb], &target, &[0x48, 0xb9], &behind, &[0x41, 0xff, 0xe3]])
}

/// Lets a stub with these parts run in place of so many bytes of the program.
pub fn divert(task: &mut Task, site: Ptr<u8>, length: usize, parts: &[&[u8]]) -> Option<()> {
    let stub = new_stub(&mut task.local.patches.areas, site.address())?;
    let mut end = stub;
    for part in parts {
        end.write(part).ok()?;
        end = end.element(part.len());
    }
    end.write(&jump_from(end, site.element(length))).ok()?;
    overwrite(site, &jump_from(site, stub))
}

/// Changes a few bytes of the code of the program. They may lie in two pages, and each keeps its protection.
pub fn overwrite(site: Ptr<u8>, code: &[u8]) -> Option<()> {
    // No call tells the protection. A page with code that the shim has read is readable and executable, and a write of
    // the same byte shows the rest.
    let is_read_only = |byte: &Ptr<u8>| byte.load().and_then(|same| byte.store(same)).is_err();
    let last = Some(site.element(code.len() - 1)).filter(|last| page_of(*last) != page_of(site));
    let read_only = [Some(site), last].map(|byte| byte.filter(is_read_only));
    let protect = |more| {
        // SAFETY: the page has code of the program.
        let one = |byte| unsafe { sys!(__NR_mprotect, page_of(byte), PAGE_SIZE, PROT_READ | PROT_EXEC | more) };
        read_only.into_iter().flatten().try_for_each(|byte| calls::limits::exempt(|| one(byte)).map(drop))
    };
    let written = protect(PROT_WRITE).and_then(|()| site.write(code));
    protect(0).and(written).ok()
}

fn page_of(byte: Ptr<u8>) -> usize {
    byte.address() / PAGE_SIZE * PAGE_SIZE
}

/// A call that came as a signal ends. If a jump has replaced it since, the thread goes on in the stub.
pub fn go_behind(task: &mut Task) {
    let site = site(task);
    let Ok([JUMP, distance @ ..]) = site.cast::<[u8; JUMP_BYTES]>().load() else { return };
    let stub = (site.address() + JUMP_BYTES).wrapping_add_signed(i32::from_le_bytes(distance) as isize);
    if task.local.patches.areas.iter().any(|area| stub.wrapping_sub(area.begin) < area.used * STUB_BYTES) {
        task.program().registers.rip = stub + COMPARISON;
    }
}
