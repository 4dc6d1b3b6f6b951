//! Makes `cpuid` a fault on every processor: in the program's private copy of its code, it becomes `int 0xa2`.
//!
//! Many processors, and most virtual ones, cannot make it a fault themselves. The harness finds the places, once for
//! each file of a run; see `scan` of the crate `machine`. Code that a program generates stays as it is, except for that
//! of Java's HotSpot.

use crate::{breakpoints, calls::limits::exempt, kernel::schedule::SCANS, prelude::*};

/// Changes a new private mapping of a file.
#[inline(never)]
pub fn patch(task: &mut Task, fd: Fd, mapping: Bytes, offset: usize, protection: u32) {
    let Some(stat) = real::fstat(fd).ok().filter(|stat| stat.is(S_IFREG)) else { return };
    let key = [stat.st_dev, stat.st_ino, stat.st_size, stat.st_ctime.ns()];
    if task.processor.changes_of(key).is_none() {
        task.processor.question = (key, fd.0);
        turn::ask_harness(task, SCANS);
    }
    let changes = task.processor.changes_of(key).unwrap_or_default().iter();
    let changes = changes.map(|(at, byte)| ((*at as usize).wrapping_sub(offset), *byte));
    let mut changes = changes.filter(|(at, _)| *at < mapping.length).peekable();
    // The whole mapping changes its rights, so it stays one mapping.
    // SAFETY: the mapping belongs to the program.
    let protect = |protection| exempt(|| unsafe { sys!(__NR_mprotect, mapping.at, mapping.length, protection) });
    if changes.peek().is_some() && protect(protection | PROT_WRITE).is_ok() {
        changes.for_each(|(at, byte)| _ = mapping.at.element(at).store(byte));
        let _ = protect(protection);
    }
    task.local.places.notice_code();
    breakpoints::add(task, (key, fd), mapping, offset, protection);
}

/// Changes the files that the kernel has mapped: the program, which begins at `entry`, and its loader at `base`.
pub fn patch_program(task: &mut Task, entry: usize, base: usize) {
    let loader = patch_file(task, c"/machine/proc/self/exe", |in_file| entry.wrapping_sub(in_file));
    if let Some(path) = loader.filter(|_| base != 0) {
        task.local.started.loader = path;
        patch_file(task, path, |_| base);
    }
}

/// `shift` gets the entry in the file, and returns the distance to the addresses in memory. The result is the path of
/// the loader.
fn patch_file(task: &mut Task, path: impl Pathname, shift: impl Fn(usize) -> usize) -> Option<Ptr<u8>> {
    let fd = real::open(AT_FDCWD, path, O_RDONLY | O_CLOEXEC, 0).ok()?;
    witness::opened(task, fd, b"");
    let mut head = Elf64Ehdr::ZERO;
    let _ = real::pread(fd, head.bytes_mut(), 0);
    let shift = shift(head.e_entry);
    let mut loader = None;
    for index in 0..usize::from(head.e_phnum) {
        let mut segment = Elf64Phdr::ZERO;
        let _ = real::pread(fd, segment.bytes_mut(), head.e_phoff + index * Elf64Phdr::BYTES);
        // SAFETY: the kernel has mapped the segment there for the program.
        let at = |before: usize| unsafe { Ptr::at(shift.wrapping_add(segment.p_vaddr) - before) };
        match segment.p_type {
            PT_LOAD if segment.p_flags & PF_X != 0 => {
                let before = segment.p_vaddr % PAGE_SIZE;
                let mapping = Bytes { at: at(before), length: segment.p_filesz + before };
                let writes = if segment.p_flags & PF_W != 0 { PROT_WRITE } else { 0 };
                patch(task, fd, mapping, segment.p_offset - before, PROT_READ | PROT_EXEC | writes);
            }
            PT_INTERP => loader = Some(at(0)),
            _ => {}
        }
    }
    real::close(fd);
    loader
}
