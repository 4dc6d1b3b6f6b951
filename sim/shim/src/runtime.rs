//! The functions that compiled code expects. Programs get them from the C library and from std, which the image does
//! not have. Only the image exports them.

#![allow(dead_code, reason = "the compiler calls them")]

use core::{arch::asm, panic::PanicInfo};

#[cfg_attr(image, panic_handler)]
fn panic(info: &PanicInfo<'_>) -> ! {
    crate::real::fail(format_args!("the shim {info}"))
}

/// The core library refers to this function of std. Panics abort here, so nothing calls it.
#[cfg_attr(image, unsafe(no_mangle))]
extern "C" fn rust_eh_personality() {}

#[cfg_attr(image, unsafe(no_mangle))]
unsafe extern "C" fn memcpy(to: *mut u8, from: *const u8, count: usize) -> *mut u8 {
    // SAFETY: the caller has both ranges.
    unsafe { asm!("rep movsb", inout("rcx") count => _, inout("rdi") to => _, inout("rsi") from => _) };
    to
}

#[cfg_attr(image, unsafe(no_mangle))]
unsafe extern "C" fn memmove(to: *mut u8, from: *const u8, count: usize) -> *mut u8 {
    if (to as usize).wrapping_sub(from as usize) >= count {
        // SAFETY: as for `memcpy`. Copying forwards reads each byte before it is overwritten.
        return unsafe { memcpy(to, from, count) };
    }
    // SAFETY: as for `memcpy`, from the last byte to the first.
    unsafe {
        let (to, from) = (to.add(count).wrapping_sub(1), from.add(count).wrapping_sub(1));
        asm!("std", "rep movsb", "cld", inout("rcx") count => _, inout("rdi") to => _, inout("rsi") from => _);
    }
    to
}

#[cfg_attr(image, unsafe(no_mangle))]
unsafe extern "C" fn memset(to: *mut u8, byte: i32, count: usize) -> *mut u8 {
    // SAFETY: the caller has the range.
    unsafe { asm!("rep stosb", inout("rcx") count => _, inout("rdi") to => _, in("al") byte as u8) };
    to
}

#[cfg_attr(image, unsafe(no_mangle))]
unsafe extern "C" fn memcmp(one: *const u8, other: *const u8, count: usize) -> i32 {
    const WORD: usize = size_of::<u64>();
    let mut at = 0;
    // SAFETY: the caller has both ranges.
    unsafe {
        let word = |from: *const u8| from.cast::<u64>().read_unaligned();
        while at + WORD <= count && word(one.add(at)) == word(other.add(at)) {
            at += WORD;
        }
        while at < count {
            let difference = i32::from(one.add(at).read()) - i32::from(other.add(at).read());
            if difference != 0 {
                return difference;
            }
            at += 1;
        }
    }
    0
}

#[cfg_attr(image, unsafe(no_mangle))]
unsafe extern "C" fn bcmp(one: *const u8, other: *const u8, count: usize) -> i32 {
    // SAFETY: as for `memcmp`.
    unsafe { memcmp(one, other, count) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_that_overlap_move_in_both_directions() {
        for (from, to) in [(0, 3), (3, 0), (2, 2)] {
            let mut bytes: Vec<u8> = (0..20).collect();
            let mut wanted = bytes.clone();
            wanted.copy_within(from..from + 17, to);
            let first = bytes.as_mut_ptr();
            // SAFETY: both ranges lie in the vector.
            unsafe { memmove(first.add(to), first.add(from), 17) };
            assert_eq!(bytes, wanted);
        }
    }
}
