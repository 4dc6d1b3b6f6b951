//! The memory of the program.
//!
//! The program chooses the addresses, so there may be no memory behind them. Like a kernel, the shim therefore never
//! makes a reference to such memory. It copies, with one instruction, and `traps` turns a fault of this instruction
//! into `EFAULT`.
//!
//! A program could name the memory of the shim, but it could overwrite it without a call, too. The shim does not
//! defend itself against the program.

use core::{arch::naked_asm, ffi::CStr, marker::PhantomData, slice};

use crate::{prelude::*, start};

/// Copies `count` bytes. Returns the number of those that a fault has left. The third argument only moves `count`
/// into rcx.
///
/// # Safety
///
/// Each range belongs to the program, or the caller may use it in this way.
#[unsafe(naked)]
unsafe extern "C" fn copy(to: *mut u8, from: *const u8, _: usize, count: usize) -> usize {
    naked_asm!("rep movsb", "mov rax, rcx", "ret")
}

/// If the shim caused a fault by a copy, lets the copy return. Returns false for other faults.
pub fn end_copy(registers: &mut Registers) -> bool {
    const INSTRUCTION_BYTES: usize = 2;
    let is_copy = registers.rip == copy as *const () as usize;
    registers.rip += if is_copy { INSTRUCTION_BYTES } else { 0 };
    is_copy
}

/// A type that is nothing but its bytes.
///
/// # Safety
///
/// All bytes are a valid value, the type has no padding, and `HAS_POINTERS` is true if it contains a [`Ptr`].
pub unsafe trait Plain: Copy {
    const BYTES: usize = size_of::<Self>();
    const HAS_POINTERS: bool = false;

    // SAFETY: all bytes are a valid value.
    const ZERO: Self = unsafe { core::mem::zeroed() };

    fn bytes(&self) -> &[u8] {
        // SAFETY: the type has no padding.
        unsafe { slice::from_raw_parts((&raw const *self).cast(), Self::BYTES) }
    }

    /// It does not compile for a type with a [`Ptr`], because the caller could write any address.
    fn bytes_mut(&mut self) -> &mut [u8] {
        const { assert!(!Self::HAS_POINTERS) };
        // SAFETY: the type has no padding, and all bytes are a valid value.
        unsafe { slice::from_raw_parts_mut((&raw mut *self).cast(), Self::BYTES) }
    }
}

macro_rules! plain {
    ($($kind:ty),*) => {$(
        // SAFETY: it is a number.
        unsafe impl Plain for $kind {}
    )*};
}
plain!(u8, u16, u32, u64, usize, i32, i64);

// SAFETY: it consists of numbers of one size.
unsafe impl Plain for Bytes {
    const HAS_POINTERS: bool = true;
}

// SAFETY: it is a number.
unsafe impl<T: Copy> Plain for Ptr<T> {
    const HAS_POINTERS: bool = true;
}

// SAFETY: an array has no padding between its elements.
unsafe impl<T: Plain, const N: usize> Plain for [T; N] {
    const HAS_POINTERS: bool = T::HAS_POINTERS;
}

/// The address of a `T` in the memory of the program.
///
/// Its functions are safe for two reasons. The address comes from the program, so no reference of the shim leads to
/// the same memory. And if there is no memory, the copy fails.
///
/// Safe code gets one only from an argument of a call, from the memory of the program, or at an offset from such a
/// pointer. No offset leads away from null, or into the image, the model or the stacks of the shim. Offsets are not
/// checked otherwise: a wrong one reaches what the program could have named itself.
#[repr(transparent)]
#[derive(Clone, Copy, PartialEq)]
pub struct Ptr<T>(usize, PhantomData<T>);

impl<T> Ptr<T> {
    pub const NULL: Self = Self(0, PhantomData);

    /// # Safety
    ///
    /// The address comes from the program. Or it is of the shim, which uses this memory in no other way for as long
    /// as it uses the pointer, and reaches no further with it.
    pub const unsafe fn at(address: usize) -> Self {
        Self(address, PhantomData)
    }

    pub fn address(self) -> usize {
        self.0
    }

    pub fn is_null(&self) -> bool {
        self.0 == 0
    }

    /// The element of an array that begins here.
    pub fn element(self, index: usize) -> Self {
        self.field(index.wrapping_mul(size_of::<T>()))
    }

    /// The field at an offset in bytes. It is null if no such field can exist.
    pub fn field<U>(self, offset: usize) -> Ptr<U> {
        let address = self.0.wrapping_add(offset);
        let is_forged = self.is_null() || start::is_reserved(address) && !start::is_reserved(self.0);
        Ptr(if is_forged { 0 } else { address }, PhantomData)
    }

    pub fn cast<U>(self) -> Ptr<U> {
        self.field(0)
    }
}

impl<T: Plain> Ptr<T> {
    /// Reads the first elements of an array.
    pub fn read(self, to: &mut [T]) -> Result<()> {
        // SAFETY: see `Ptr`. All bytes are a valid `T`.
        let left = unsafe { copy(to.as_mut_ptr().cast(), self.0 as *const u8, 0, size_of_val(to)) };
        if left == 0 { Ok(()) } else { Err(EFAULT) }
    }

    /// Writes the first elements of an array.
    pub fn write(self, from: &[T]) -> Result<()> {
        // SAFETY: see `Ptr`.
        let left = unsafe { copy(self.0 as *mut u8, from.as_ptr().cast(), 0, size_of_val(from)) };
        if left == 0 { Ok(()) } else { Err(EFAULT) }
    }

    pub fn load(self) -> Result<T> {
        let mut value = T::ZERO;
        self.read(slice::from_mut(&mut value)).map(|()| value)
    }

    /// Reads a structure of which the program may have only the first bytes. The others are zero.
    pub fn load_first(self, bytes: usize) -> Result<T> {
        let mut value = T::ZERO;
        // SAFETY: see `Ptr`. The copy stays within the value, and all bytes are a valid `T`.
        let left = unsafe { copy((&raw mut value).cast(), self.0 as *const u8, 0, bytes.min(T::BYTES)) };
        if left == 0 { Ok(value) } else { Err(EFAULT) }
    }

    pub fn store(self, value: T) -> Result<()> {
        self.write(&[value])
    }

    /// Reads an argument that the program may leave out.
    pub fn load_optional(self) -> Result<Option<T>> {
        if self.is_null() { Ok(None) } else { self.load().map(Some) }
    }

    /// Writes a result that the program may not want.
    pub fn store_optional(self, value: T) -> Result<()> {
        if self.is_null() { Ok(()) } else { self.store(value) }
    }
}

/// A range in the memory of the program: two arguments, or a `struct iovec`.
#[repr(C)]
#[derive(Clone, Copy, PartialEq)]
pub struct Bytes {
    pub at: Ptr<u8>,
    pub length: usize,
}

impl Bytes {
    /// The first bytes, at most `count`, and the others.
    pub fn split(self, count: usize) -> (Self, Self) {
        let count = count.min(self.length);
        (Self { length: count, ..self }, Self { at: self.at.element(count), length: self.length - count })
    }

    /// The range in pieces of `size` bytes.
    pub fn pieces(self, size: usize) -> impl Iterator<Item = Self> {
        (0..self.length).step_by(size).map(move |from| self.split(from).1.split(size).0)
    }

    /// Overwrites the range piece by piece. All pieces but the last one have a multiple of eight bytes.
    pub fn fill(self, mut next: impl FnMut(&mut [u8])) -> Result<()> {
        let mut buffer = [0; 256];
        self.pieces(buffer.len()).try_for_each(|piece| {
            next(&mut buffer[..piece.length]);
            piece.at.write(&buffer[..piece.length])
        })
    }
}

/// The bytes of a call that reads or writes: one range, or an array of them.
#[derive(Clone, Copy)]
pub enum Buffers {
    One(Bytes),
    Many { array: Ptr<Bytes>, count: usize, length: usize },
}

impl Buffers {
    /// Checks an array of `struct iovec`.
    pub fn new(array: Ptr<Bytes>, count: usize) -> Result<Self> {
        let add = |sum: usize, index| sum.checked_add(array.element(index).load()?.length).ok_or(EINVAL);
        match count {
            1 => array.load().map(Self::One),
            ..=UIO_MAXIOV => Ok(Self::Many { array, count, length: (0..count).try_fold(0, add)? }),
            _ => Err(EINVAL),
        }
    }

    pub fn length(self) -> usize {
        let (Self::One(Bytes { length, .. }) | Self::Many { length, .. }) = self;
        length
    }

    /// The ranges. They end early if the program unmaps the array while the call waits.
    pub fn parts(self) -> impl Iterator<Item = Bytes> {
        (0..).map_while(move |index| match self {
            Self::One(bytes) => (index == 0).then_some(bytes),
            Self::Many { array, count, .. } => (index < count).then(|| array.element(index).load().ok()).flatten(),
        })
    }
}

/// Two arguments: the place for a result of any length, and the place of this length.
#[derive(Clone, Copy)]
pub struct Room {
    pub at: Ptr<u8>,
    pub length: Ptr<u32>,
}

impl Room {
    /// Writes as many bytes as the program wants. Returns their number.
    pub fn write(self, bytes: &[u8]) -> Result<u32> {
        let count = usize::try_from(self.length.cast::<i32>().load()?).map_err(|_| EINVAL)?.min(bytes.len());
        self.at.write(&bytes[..count]).map(|()| count as u32)
    }
}

/// Two arguments: a directory, and a path from there.
#[derive(Clone, Copy)]
pub struct Path {
    pub directory: Fd,
    pub text: Ptr<u8>,
}

impl Path {
    /// A path from the current directory.
    pub fn cwd(text: Ptr<u8>) -> Self {
        Self { directory: AT_FDCWD, text }
    }

    /// Describes the file, with the flags of `newfstatat`.
    pub fn stat(self, flags: u32) -> Result<Stat> {
        real::stat(self.directory, self.text, flags)
    }

    /// Describes the file at the first `length` bytes of a copy of the path.
    pub fn stat_of_prefix(self, copy: &mut [u8], length: usize) -> Result<Stat> {
        let behind = core::mem::take(&mut copy[length]);
        let stat = real::stat(self.directory, CStr::from_bytes_until_nul(copy).unwrap_or_default(), 0);
        copy[length] = behind;
        stat
    }
}

impl Ptr<u8> {
    /// Copies a text that ends with a zero byte. Returns it without this byte.
    pub fn text(self, buffer: &mut [u8; PATH_MAX]) -> Result<&mut [u8]> {
        /// No piece crosses the end of a page, behind which there may be no memory.
        const PIECE: usize = 128;
        let mut from = 0;
        while from < PATH_MAX {
            let next = self.element(from);
            let end = PATH_MAX.min(from + PIECE - next.0 % PIECE);
            next.read(&mut buffer[from..end])?;
            match buffer[from..end].iter().position(|byte| *byte == 0) {
                Some(zero) => return Ok(&mut buffer[..from + zero]),
                None => from = end,
            }
        }
        Err(ENAMETOOLONG)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn guest<T: Copy>(values: &[T]) -> Ptr<T> {
        // SAFETY: the memory is never freed, and nothing else uses it.
        unsafe { lend(values.to_vec().leak().as_mut_ptr()) }
    }

    #[test]
    fn no_offset_leads_from_null_or_into_the_shim() {
        let (own, given) = (7u8, guest(&[1u8, 2]));
        assert!(Ptr::<u8>::NULL.field::<u8>(&raw const own as usize).is_null());
        for address in [SHIM, ADDRESS, start::STACKS] {
            assert!(given.element(address.wrapping_sub(given.address())).is_null());
        }
        assert_eq!(given.element(1).load(), Ok(2));
    }

    #[test]
    fn a_text_ends_at_its_zero_byte_or_is_too_long() {
        for length in [0, 1, 127, 128, 300, PATH_MAX - 1, PATH_MAX] {
            let bytes = [vec![b'a'; length], vec![0; 128]].concat();
            let found = guest(&bytes).text(&mut [1; PATH_MAX]).map(|text| text.to_vec());
            assert_eq!(found, if length < PATH_MAX { Ok(bytes[..length].to_vec()) } else { Err(ENAMETOOLONG) });
        }
    }

    #[test]
    fn an_array_of_ranges_has_the_sum_of_their_lengths() {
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
