//! Follows the system calls that make memory executable, or stop it from being so.

use core::ops::Range;

use super::{
    copy::{code_kind, reserved_bytes, set_executable},
    ranges::CodeKind,
};
use crate::prelude::*;

/// Notes a private, executable mapping of the file `fd`.
pub fn on_file_mapped(fd: Fd, mapping: Bytes, protection: u32) {
    if reserved_bytes() == 0 {
        return;
    }
    // A private mapping still shows later writes to its file.
    let is_file_read_only = real::status_flags(fd).is_ok_and(|flags| flags & O_ACCMODE == O_RDONLY);
    let kind = if is_file_read_only && protection & PROT_WRITE == 0 { CodeKind::Fixed } else { CodeKind::Generated };
    set_executable(pages(mapping.at.address(), mapping.length), Some(kind));
}

/// Notes memory into which the shim writes code for the program. Code that can already run there never changes.
pub fn on_stubs_mapped(address: usize, length: usize) {
    set_executable(pages(address, length), Some(CodeKind::Fixed));
}

/// Updates the executable ranges after the current system call succeeded with `result`.
#[allow(non_upper_case_globals)]
pub fn after_call(task: &Task, result: usize) {
    let [address, length, third, flags, ..] = task.arguments();
    // The program may have written to the memory, or may do so through another mapping.
    let kind_for_protection = (third as u32 & PROT_EXEC != 0).then_some(CodeKind::Generated);
    let is_private_file = flags as u32 & (MAP_SHARED_VALIDATE | MAP_ANONYMOUS) == MAP_PRIVATE;
    match task.number() {
        // `on_file_mapped` has seen this one.
        __NR_mmap if is_private_file && kind_for_protection.is_some() => {}
        __NR_mmap => set_executable(pages(result, length), kind_for_protection),
        __NR_mprotect => set_executable(pages(address, length), kind_for_protection),
        __NR_munmap => set_executable(pages(address, length), None),
        __NR_mremap => {
            let kind = code_kind(address);
            set_executable(pages(address, length), None);
            set_executable(pages(result, third), kind);
        }
        _ => {}
    }
}

fn pages(address: usize, length: usize) -> Range<usize> {
    address..address + length.next_multiple_of(PAGE_SIZE)
}
