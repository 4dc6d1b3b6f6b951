//! Defines the functions that compiler-generated code relies on, such as `memcpy` and the panic handler.
//!
//! Ordinary programs get these from libc and std, but the shim's image links neither. They are exported only when the
//! crate is compiled as the image, with `--cfg image`.

#![allow(dead_code, reason = "the compiler calls them")]

use core::{arch::asm, panic::PanicInfo};

/// Handles a panic in the shim: prints the message to stderr, and exits the process.
#[cfg_attr(image, panic_handler)]
fn panic(info: &PanicInfo<'_>) -> ! {
    crate::real::fail(format_args!("the shim {info}"))
}

/// An empty stand-in for std's unwinding hook, which `core` refers to. The shim never unwinds, so nothing calls it.
#[cfg_attr(image, unsafe(no_mangle))]
extern "C" fn rust_eh_personality() {}

#[cfg_attr(image, unsafe(no_mangle))]
unsafe extern "C" fn memcpy(to: *mut u8, from: *const u8, count: usize) -> *mut u8 {
    // SAFETY: the caller guarantees that both ranges are valid.
    unsafe { asm!("rep movsb", inout("rcx") count => _, inout("rdi") to => _, inout("rsi") from => _) };
    to
}

#[cfg_attr(image, unsafe(no_mangle))]
unsafe extern "C" fn memmove(to: *mut u8, from: *const u8, count: usize) -> *mut u8 {
    // A forward copy works unless the destination starts inside the source.
    if (to as usize).wrapping_sub(from as usize) >= count {
        // SAFETY: the caller guarantees that both ranges are valid. Each byte is read before it is overwritten.
        return unsafe { memcpy(to, from, count) };
    }
    // SAFETY: the caller guarantees that both ranges are valid. The copy runs from the last byte to the first, and
    // clears the direction flag again.
    unsafe {
        let to = to.add(count).wrapping_sub(1);
        let from = from.add(count).wrapping_sub(1);
        asm!("std", "rep movsb", "cld", inout("rcx") count => _, inout("rdi") to => _, inout("rsi") from => _);
    }
    to
}

#[cfg_attr(image, unsafe(no_mangle))]
unsafe extern "C" fn memset(to: *mut u8, byte: i32, count: usize) -> *mut u8 {
    // SAFETY: the caller guarantees that the range is valid.
    unsafe { asm!("rep stosb", inout("rcx") count => _, inout("rdi") to => _, in("al") byte as u8) };
    to
}

#[cfg_attr(image, unsafe(no_mangle))]
unsafe extern "C" fn memcmp(left: *const u8, right: *const u8, count: usize) -> i32 {
    const WORD: usize = size_of::<u64>();
    let mut offset = 0;
    // SAFETY: the caller guarantees that both ranges are valid.
    unsafe {
        // Skip equal words, and then look for the first differing byte.
        let word = |from: *const u8| from.cast::<u64>().read_unaligned();
        while offset + WORD <= count && word(left.add(offset)) == word(right.add(offset)) {
            offset += WORD;
        }
        while offset < count {
            let difference = i32::from(left.add(offset).read()) - i32::from(right.add(offset).read());
            if difference != 0 {
                return difference;
            }
            offset += 1;
        }
    }
    0
}

#[cfg_attr(image, unsafe(no_mangle))]
unsafe extern "C" fn bcmp(left: *const u8, right: *const u8, count: usize) -> i32 {
    // SAFETY: the caller guarantees that both ranges are valid.
    unsafe { memcmp(left, right, count) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memmove_handles_overlap_in_both_directions() {
        for (from, to) in [(0, 3), (3, 0), (2, 2)] {
            let mut bytes: Vec<u8> = (0..20).collect();
            let mut expected = bytes.clone();
            expected.copy_within(from..from + 17, to);
            let first = bytes.as_mut_ptr();
            // SAFETY: both ranges lie in the vector.
            unsafe { memmove(first.add(to), first.add(from), 17) };
            assert_eq!(bytes, expected);
        }
    }
}
