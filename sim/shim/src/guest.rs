//! Reads and writes the memory of the simulated program.
//!
//! The program chooses the addresses that it passes, so they may be unmapped. Like a kernel, the shim therefore never
//! creates a Rust reference to the program's memory. It copies the bytes with a single instruction instead, and `traps`
//! turns a fault at that instruction into `EFAULT`.
//!
//! A program could pass an address in the shim's own memory, but it could just as well overwrite that memory directly.
//! The shim does not defend itself against the program.

use core::{arch::naked_asm, ffi::CStr, marker::PhantomData, slice};

use crate::{prelude::*, start};

/// Copies `count` bytes, stopping early at a memory fault. Returns the number of bytes that were not copied.
///
/// The unused third parameter makes the calling convention put `count` in rcx, where `rep movsb` expects it.
///
/// # Safety
///
/// Each range must either belong to the program, or be valid for the caller to read (`from`) or write (`to`).
#[unsafe(naked)]
unsafe extern "C" fn copy(to: *mut u8, from: *const u8, _: usize, count: usize) -> usize {
    naked_asm!("rep movsb", "mov rax, rcx", "ret")
}

/// If a fault happened while the shim was copying the program's memory, skips the copy instruction so that [`copy`]
/// returns and reports the failure. Returns false for any other fault.
pub fn recover_from_copy_fault(registers: &mut Registers) -> bool {
    /// The length of the `rep movsb` instruction, which does the copying.
    const REP_MOVSB_BYTES: usize = 2;
    let is_copy = registers.rip == copy as *const () as usize;
    if is_copy {
        registers.rip += REP_MOVSB_BYTES;
    }
    is_copy
}

/// Plain old data: a type that can be copied to and from the program's memory as raw bytes.
///
/// # Safety
///
/// Every bit pattern must be a valid value, the type must have no padding, and `HAS_POINTERS` must be true if the type
/// contains a [`Ptr`].
pub unsafe trait Plain: Copy {
    /// The size of the type.
    const BYTES: usize = size_of::<Self>();

    /// Whether the type contains a [`Ptr`], in which case [`Plain::bytes_mut`] is not available.
    const HAS_POINTERS: bool = false;

    /// The value whose bytes are all zero.
    // SAFETY: every bit pattern is a valid value.
    const ZERO: Self = unsafe { core::mem::zeroed() };

    /// Views the value as its raw bytes.
    fn bytes(&self) -> &[u8] {
        // SAFETY: the type has no padding.
        unsafe { slice::from_raw_parts((&raw const *self).cast(), Self::BYTES) }
    }

    /// Views the value as mutable raw bytes. This fails to compile for a type that contains a [`Ptr`], because safe
    /// code could then forge any address.
    fn bytes_mut(&mut self) -> &mut [u8] {
        const { assert!(!Self::HAS_POINTERS) };
        // SAFETY: the type has no padding, and every bit pattern is a valid value.
        unsafe { slice::from_raw_parts_mut((&raw mut *self).cast(), Self::BYTES) }
    }
}

/// Implements [`Plain`] for integer types.
macro_rules! plain {
    ($($kind:ty),*) => {$(
        // SAFETY: an integer has no padding and no invalid values.
        unsafe impl Plain for $kind {}
    )*};
}
plain!(u8, u16, u32, u64, usize, i32, i64);

// SAFETY: both fields are word-sized integers, so there is no padding and no invalid value.
unsafe impl Plain for Bytes {
    const HAS_POINTERS: bool = true;
}

// SAFETY: a `Ptr` is a transparent wrapper around `usize`.
unsafe impl<T: Copy> Plain for Ptr<T> {
    const HAS_POINTERS: bool = true;
}

// SAFETY: an array has no padding between its elements.
unsafe impl<T: Plain, const N: usize> Plain for [T; N] {
    const HAS_POINTERS: bool = T::HAS_POINTERS;
}

/// A pointer to a `T` in the program's memory. Accessing an invalid address through it fails with `EFAULT`.
///
/// Its methods are safe for two reasons. The address comes from the program, so none of the shim's references alias
/// the same memory. And if the address is unmapped, the copy fails cleanly.
///
/// Safe code can obtain a `Ptr` only from a system call argument, from the program's memory, or by offsetting another
/// `Ptr`. Offsetting yields null if it starts from null, or if it crosses into the shim's image, the kernel model or
/// the shim's stacks. Offsets are otherwise unchecked: a wrong one reaches only memory that the program could have
/// passed itself.
#[repr(transparent)]
#[derive(Clone, Copy, PartialEq)]
pub struct Ptr<T>(usize, PhantomData<T>);

impl<T> Ptr<T> {
    pub const NULL: Self = Self(0, PhantomData);

    /// Creates a pointer from a raw address.
    ///
    /// # Safety
    ///
    /// The address must come from the program, or point to a value of the shim's. In the second case, the shim must not
    /// access that value in any other way while it uses the pointer, and must not use the pointer beyond the value.
    pub const unsafe fn from_address(address: usize) -> Self {
        Self(address, PhantomData)
    }

    pub fn address(self) -> usize {
        self.0
    }

    pub fn is_null(&self) -> bool {
        self.0 == 0
    }

    /// Returns a pointer to element `index` of the array that starts here. The arithmetic wraps, so a negated index
    /// moves backwards.
    pub fn element(self, index: usize) -> Self {
        self.field(index.wrapping_mul(size_of::<T>()))
    }

    /// Returns a pointer to the `U` that is `offset` bytes further on. The result is null if this pointer is null, or
    /// if the offset leads from outside the shim's reserved addresses into them.
    pub fn field<U>(self, offset: usize) -> Ptr<U> {
        let address = self.0.wrapping_add(offset);
        let is_forged = self.is_null() || (start::is_reserved(address) && !start::is_reserved(self.0));
        Ptr(if is_forged { 0 } else { address }, PhantomData)
    }

    /// Returns the same address as a pointer to a `U`.
    pub fn cast<U>(self) -> Ptr<U> {
        self.field(0)
    }
}

impl<T: Plain> Ptr<T> {
    /// Fills `to` from the program's array that starts at this address.
    pub fn read(self, to: &mut [T]) -> Result<()> {
        // SAFETY: no reference aliases the source (see `Ptr`), and every bit pattern is a valid `T`.
        let uncopied = unsafe { copy(to.as_mut_ptr().cast(), self.0 as *const u8, 0, size_of_val(to)) };
        if uncopied == 0 { Ok(()) } else { Err(EFAULT) }
    }

    /// Copies `from` into the program's array that starts at this address.
    pub fn write(self, from: &[T]) -> Result<()> {
        // SAFETY: no reference aliases the destination (see `Ptr`).
        let uncopied = unsafe { copy(self.0 as *mut u8, from.as_ptr().cast(), 0, size_of_val(from)) };
        if uncopied == 0 { Ok(()) } else { Err(EFAULT) }
    }

    /// Reads one value from the program's memory.
    pub fn load(self) -> Result<T> {
        let mut value = T::ZERO;
        self.read(slice::from_mut(&mut value)).map(|()| value)
    }

    /// Reads at most the first `bytes` bytes of a structure, and zeroes the rest. Calls such as `clone3` need this,
    /// because the program may pass a shorter version of the structure.
    pub fn load_prefix(self, bytes: usize) -> Result<T> {
        let mut value = T::ZERO;
        // SAFETY: no reference aliases the source (see `Ptr`). The copy stays within `value`, and every bit pattern is
        // a valid `T`.
        let uncopied = unsafe { copy((&raw mut value).cast(), self.0 as *const u8, 0, bytes.min(T::BYTES)) };
        if uncopied == 0 { Ok(value) } else { Err(EFAULT) }
    }

    /// Writes one value to the program's memory.
    pub fn store(self, value: T) -> Result<()> {
        self.write(&[value])
    }

    /// Reads an optional argument. Returns `None` if the pointer is null.
    pub fn load_optional(self) -> Result<Option<T>> {
        if self.is_null() { Ok(None) } else { self.load().map(Some) }
    }

    /// Writes an optional result. Does nothing if the pointer is null.
    pub fn store_optional(self, value: T) -> Result<()> {
        if self.is_null() { Ok(()) } else { self.store(value) }
    }
}

/// A byte range in the program's memory. It is decoded from an address argument followed by a length argument, and has
/// the layout of `struct iovec`.
#[repr(C)]
#[derive(Clone, Copy, PartialEq)]
pub struct Bytes {
    pub at: Ptr<u8>,
    pub length: usize,
}

impl Bytes {
    /// Splits the range after `count` bytes, or at its end if it is shorter.
    pub fn split(self, count: usize) -> (Self, Self) {
        let count = count.min(self.length);
        (Self { length: count, ..self }, Self { at: self.at.element(count), length: self.length - count })
    }

    /// Iterates over the range in chunks of `size` bytes. The last chunk may be shorter.
    pub fn chunks(self, size: usize) -> impl Iterator<Item = Self> {
        (0..self.length).step_by(size).map(move |from| self.split(from).1.split(size).0)
    }

    /// Overwrites the range with bytes that `generate` produces, one chunk at a time. The length of every chunk except
    /// the last is a multiple of eight.
    pub fn fill(self, mut generate: impl FnMut(&mut [u8])) -> Result<()> {
        let mut buffer = [0; 256];
        for chunk in self.chunks(buffer.len()) {
            generate(&mut buffer[..chunk.length]);
            chunk.at.write(&buffer[..chunk.length])?;
        }
        Ok(())
    }
}

/// The buffers that a program passes to a read or write call.
#[derive(Clone, Copy)]
pub enum Buffers {
    /// A single range, as in `read`.
    One(Bytes),
    /// An array of `count` ranges, as in `readv`. `length` is their total size in bytes.
    Many { array: Ptr<Bytes>, count: usize, length: usize },
}

impl Buffers {
    /// Reads and validates the program's array of `count` `struct iovec`s. Fails with `EINVAL` if there are more than
    /// `UIO_MAXIOV`, or if their total length overflows.
    pub fn new(array: Ptr<Bytes>, count: usize) -> Result<Self> {
        let add_length = |sum: usize, index| sum.checked_add(array.element(index).load()?.length).ok_or(EINVAL);
        match count {
            1 => array.load().map(Self::One),
            ..=UIO_MAXIOV => Ok(Self::Many { array, count, length: (0..count).try_fold(0, add_length)? }),
            _ => Err(EINVAL),
        }
    }

    /// The total size of all buffers, in bytes.
    pub fn length(self) -> usize {
        let (Self::One(Bytes { length, .. }) | Self::Many { length, .. }) = self;
        length
    }

    /// Iterates over the ranges, reading each from the program's array on demand. The iterator ends early if the
    /// program unmapped the array while the call was blocked.
    pub fn parts(self) -> impl Iterator<Item = Bytes> {
        (0..).map_while(move |index| match self {
            Self::One(bytes) => (index == 0).then_some(bytes),
            Self::Many { array, count, .. } if index < count => array.element(index).load().ok(),
            Self::Many { .. } => None,
        })
    }

    /// Returns the rest of the range that contains byte number `offset` of all the data. It is empty past the end.
    pub fn part_from(self, mut offset: usize) -> Bytes {
        for part in self.parts() {
            if offset < part.length {
                return part.split(offset).1;
            }
            offset -= part.length;
        }
        Bytes::ZERO
    }

    /// Reads a small value that starts at byte number `offset` of all the data. It may span several ranges.
    pub fn load<T: Plain>(self, offset: usize) -> Result<T> {
        let mut value = T::ZERO;
        for (position, byte) in (offset..).zip(value.bytes_mut()) {
            *byte = self.part_from(position).at.load()?;
        }
        Ok(value)
    }

    /// Writes a small value that starts at byte number `offset` of all the data. It may span several ranges.
    pub fn store<T: Plain>(self, offset: usize, value: T) -> Result<()> {
        (offset..).zip(value.bytes()).try_for_each(|(position, byte)| self.part_from(position).at.store(*byte))
    }
}

/// The program's buffer for a variable-length result, with a pointer to its length, like the last two arguments of
/// `getsockname`. On entry, `*length` is the buffer's capacity.
#[derive(Clone, Copy)]
pub struct OutBuffer {
    pub at: Ptr<u8>,
    pub length: Ptr<u32>,
}

impl OutBuffer {
    /// Copies as much of `bytes` as fits, and returns the number of bytes copied. It does not update `*length`. Fails
    /// with `EINVAL` if the capacity is negative.
    pub fn write(self, bytes: &[u8]) -> Result<u32> {
        let capacity = usize::try_from(self.length.cast::<i32>().load()?).map_err(|_| EINVAL)?;
        let count = capacity.min(bytes.len());
        self.at.write(&bytes[..count]).map(|()| count as u32)
    }
}

/// The `dirfd` and `pathname` arguments of a call such as `openat`.
#[derive(Clone, Copy)]
pub struct Path {
    /// The directory in which a relative path starts, or `AT_FDCWD`.
    pub directory: Fd,
    /// The NUL-terminated path, in the program's memory.
    pub text: Ptr<u8>,
}

impl Path {
    /// Creates a path that is relative to the current directory, for calls without a `dirfd` argument.
    pub fn cwd(text: Ptr<u8>) -> Self {
        Self { directory: AT_FDCWD, text }
    }

    /// Returns the real kernel's metadata for the file. `flags` are those of `newfstatat`.
    pub fn stat(self, flags: u32) -> Result<Stat> {
        real::stat(self.directory, self.text, flags)
    }

    /// Returns the real kernel's metadata for a prefix of this path, such as its parent directory.
    ///
    /// `copy` is the caller's copy of the path. It is temporarily cut off with a NUL after `length` bytes.
    pub fn stat_prefix(self, copy: &mut [u8], length: usize) -> Result<Stat> {
        let replaced = core::mem::take(&mut copy[length]);
        let stat = real::stat(self.directory, CStr::from_bytes_until_nul(copy).unwrap_or_default(), 0);
        copy[length] = replaced;
        stat
    }
}

impl Ptr<u8> {
    /// Copies a NUL-terminated string from the program into `buffer`, and returns it without the NUL. Fails with
    /// `ENAMETOOLONG` if it does not fit.
    pub fn read_c_str(self, buffer: &mut [u8; PATH_MAX]) -> Result<&mut [u8]> {
        /// The string is read in aligned chunks of this size, so that no read crosses into a page after the string's
        /// end, which may be unmapped.
        const CHUNK_BYTES: usize = 128;
        let mut from = 0;
        while from < PATH_MAX {
            let next = self.element(from);
            let end = PATH_MAX.min(from + CHUNK_BYTES - next.0 % CHUNK_BYTES);
            next.read(&mut buffer[from..end])?;
            match buffer[from..end].iter().position(|byte| *byte == 0) {
                Some(nul) => return Ok(&mut buffer[..from + nul]),
                None => from = end,
            }
        }
        Err(ENAMETOOLONG)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Copies `values` to leaked memory that stands in for the program's.
    fn guest<T: Copy>(values: &[T]) -> Ptr<T> {
        // SAFETY: the memory is never freed, and nothing else uses it.
        unsafe { lend(values.to_vec().leak().as_mut_ptr()) }
    }

    #[test]
    fn offsets_from_null_or_into_the_shim_yield_null() {
        let local = 7u8;
        let given = guest(&[1u8, 2]);
        assert!(Ptr::<u8>::NULL.field::<u8>(&raw const local as usize).is_null());
        for address in [SHIM, ADDRESS, start::STACKS] {
            assert!(given.element(address.wrapping_sub(given.address())).is_null());
        }
        assert_eq!(given.element(1).load(), Ok(2));
    }

    #[test]
    fn a_string_ends_at_its_nul_or_is_too_long() {
        for length in [0, 1, 127, 128, 300, PATH_MAX - 1, PATH_MAX] {
            let bytes = [vec![b'a'; length], vec![0; 128]].concat();
            let found = guest(&bytes).read_c_str(&mut [1; PATH_MAX]).map(|text| text.to_vec());
            assert_eq!(found, if length < PATH_MAX { Ok(bytes[..length].to_vec()) } else { Err(ENAMETOOLONG) });
        }
    }

    #[test]
    fn the_length_of_an_iovec_array_is_the_sum_of_its_parts() {
        let new = |lengths: &[usize]| {
            let parts: Vec<Bytes> = lengths.iter().map(|&length| Bytes { at: Ptr::NULL, length }).collect();
            let buffers = Buffers::new(guest(&parts), parts.len())?;
            Ok((buffers.length(), buffers.parts().map(|part| part.length).collect()))
        };
        assert_eq!((new(&[]), new(&[7])), (Ok((0, vec![])), Ok((7, vec![7]))));
        assert_eq!(new(&[3, 0, 4]), Ok((7, vec![3, 0, 4])));
        assert_eq!((new(&[usize::MAX, 1]), new(&[1; UIO_MAXIOV + 1])), (Err(EINVAL), Err(EINVAL)));
    }
}
