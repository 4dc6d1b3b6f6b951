//! Patches executable files as they are mapped, mainly so that `cpuid` faults and the shim can emulate it.
//!
//! Many CPUs, and most virtual ones, cannot be told to fault on `cpuid`. So the shim replaces each one with `int 0xa2`
//! in the process's private copy of the code. The harness finds the bytes to change, once per file and run; see `scan`
//! in the `machine` crate. Its list also includes the marker instruction for `unlocks`.
//!
//! Code that a program generates at run time is not patched, except for that of Java's HotSpot. The jump counter
//! catches `cpuid` there if the process counts.

use crate::{
    breakpoints,
    calls::limits::without_memory_limits,
    counter,
    kernel::{processor::PATCHES_MAX, schedule::SCANS},
    prelude::*,
};

/// Prepares a new private, executable mapping of the file `fd`: applies the harness's byte patches, such as those for
/// `cpuid`, and sets function breakpoints. `protection` is the protection that the program asked for.
#[inline(never)]
pub fn patch(task: &mut Task, fd: Fd, mapping: Bytes, file_offset: usize, protection: u32) {
    counter::mappings::on_file_mapped(fd, mapping, protection);
    let Some(stat) = real::fstat(fd).ok().filter(|stat| stat.is(S_IFREG)) else { return };
    let key = [stat.st_dev, stat.st_ino, stat.st_size, stat.st_ctime.ns()];
    if task.processor.changes_of(key).is_none() {
        task.processor.question = (key, fd.0);
        turn::ask_harness(task, SCANS);
        let may_be_cut = task.processor.changes_of(key).is_some_and(|changes| changes.len() == PATCHES_MAX);
        if may_be_cut {
            turn::table_full(task, Table::Patches);
        }
    }

    // Convert the file offsets to offsets in the mapping, and drop those that lie outside it.
    let changes = task.processor.changes_of(key).unwrap_or_default().iter();
    let changes = changes.map(|(offset, byte)| ((*offset as usize).wrapping_sub(file_offset), *byte));
    let mut changes = changes.filter(|(offset, _)| *offset < mapping.length).peekable();

    // Change the protection of the whole mapping, so that the kernel does not split it.
    // SAFETY: the mapping belongs to the program.
    let protect =
        |protection| without_memory_limits(|| unsafe { sys!(__NR_mprotect, mapping.at, mapping.length, protection) });
    if changes.peek().is_some() && protect(protection | PROT_WRITE).is_ok() {
        for (offset, byte) in changes {
            let _ = mapping.at.element(offset).store(byte);
        }
        let _ = protect(protection);
    }

    task.local.stall_points.on_code_mapped();
    breakpoints::add_mapping(task, key, fd, mapping, file_offset, protection);
}

/// Patches the two files that the real kernel maps during `execve`: the executable, whose entry point is at `entry`,
/// and its dynamic loader at `loader_base`, which is zero if there is none.
pub fn patch_program(task: &mut Task, entry: usize, loader_base: usize) {
    let loader = patch_elf_file(task, c"/machine/proc/self/exe", |entry_in_file| entry.wrapping_sub(entry_in_file));
    if let Some(path) = loader
        && loader_base != 0
    {
        task.local.startup_paths.loader = path;
        patch_elf_file(task, path, |_| loader_base);
    }
}

/// Applies [`patch`] to each executable segment of an ELF file that the real kernel already mapped. Returns the path of
/// the file's dynamic loader (`PT_INTERP`), if it names one.
///
/// `load_bias` receives the entry point from the ELF header, and returns the difference between the addresses in memory
/// and those in the file.
fn patch_elf_file(task: &mut Task, path: impl Pathname, load_bias: impl Fn(usize) -> usize) -> Option<Ptr<u8>> {
    let fd = real::open(AT_FDCWD, path, O_RDONLY | O_CLOEXEC, 0).ok()?;
    call_log::note_opened(task, fd, b"");
    let mut header = Elf64Ehdr::ZERO;
    let _ = real::pread(fd, header.bytes_mut(), 0);
    let bias = load_bias(header.e_entry);

    let mut loader = None;
    for index in 0..usize::from(header.e_phnum) {
        let mut segment = Elf64Phdr::ZERO;
        let _ = real::pread(fd, segment.bytes_mut(), header.e_phoff + index * Elf64Phdr::BYTES);
        let address = bias.wrapping_add(segment.p_vaddr);
        match segment.p_type {
            PT_LOAD if segment.p_flags & PF_X != 0 => {
                // The mapping starts at the page boundary before the segment.
                let padding = segment.p_vaddr % PAGE_SIZE;
                // SAFETY: the kernel mapped the segment at this address for the program.
                let start = unsafe { Ptr::from_address(address - padding) };
                let mapping = Bytes { at: start, length: segment.p_filesz + padding };
                let write_flag = if segment.p_flags & PF_W != 0 { PROT_WRITE } else { 0 };
                patch(task, fd, mapping, segment.p_offset - padding, PROT_READ | PROT_EXEC | write_flag);
            }
            // SAFETY: the kernel mapped the segment at this address for the program.
            PT_INTERP => loader = Some(unsafe { Ptr::from_address(address) }),
            _ => {}
        }
    }
    real::close(fd);
    loader
}
