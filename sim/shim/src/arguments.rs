//! Decodes a system call's registers into typed parameters for its handler, and encodes values as register contents.
//!
//! A handler is a function that takes the [`Task`], followed by the call's arguments in the order of the man page. Each
//! parameter's type determines how many registers it consumes, and which values are valid.

use core::{array::IntoIter, ffi::CStr};

use crate::prelude::*;

/// The argument registers of a system call that have not been decoded yet.
///
/// Only [`Handler::answer`] creates this type, so safe code cannot use it to turn an arbitrary number into a [`Ptr`].
pub struct RawArguments(IntoIter<usize, 6>);

/// A type that a system call handler can take as a parameter.
pub trait Argument: Sized {
    /// Consumes the registers that this parameter occupies. An error becomes the result of the call.
    fn decode(registers: &mut RawArguments) -> Result<Self>;
}

/// A value that fits in one register, as an argument to a real system call or as a handler's result.
pub trait Word {
    /// Returns the register contents that represent this value.
    fn word(self) -> usize;
}

/// A NUL-terminated path, in the shim's memory or the program's, for a real system call that only reads it.
pub trait Pathname: Word {}

impl Pathname for &CStr {}
impl Pathname for Ptr<u8> {}

/// Implements [`Argument`] and [`Word`] for integer types, each of which occupies one register.
macro_rules! integer_arguments {
    ($($kind:ty),*) => {$(
        /// Truncates the register to the size of the type, as Linux does.
        impl Argument for $kind {
            fn decode(registers: &mut RawArguments) -> Result<Self> {
                Ok(registers.0.next().expect("a call has six arguments") as Self)
            }
        }

        impl Word for $kind {
            fn word(self) -> usize {
                self as usize
            }
        }
    )*};
}
integer_arguments!(u16, u32, u64, usize, i32, i64);

/// A flags argument. The call fails with `EINVAL` before its handler runs if any bit outside `KNOWN` is set.
pub struct Flags<const KNOWN: u32>(pub u32);

impl<const KNOWN: u32> Argument for Flags<KNOWN> {
    fn decode(registers: &mut RawArguments) -> Result<Self> {
        let flags = u32::decode(registers)?;
        if flags & !KNOWN == 0 { Ok(Self(flags)) } else { Err(EINVAL) }
    }
}

impl<T> Argument for Ptr<T> {
    fn decode(registers: &mut RawArguments) -> Result<Self> {
        // SAFETY: the address comes from one of the program's registers, or the caller of `Task::replace_call`
        // guarantees that it is valid.
        usize::decode(registers).map(|address| unsafe { Self::from_address(address) })
    }
}

/// Implements [`Argument`] for types that are built from other arguments. Each `$part` is decoded in order.
macro_rules! composite_arguments {
    ($($kind:ty = |$($part:ident),*| $value:expr;)*) => {$(
        impl Argument for $kind {
            fn decode(registers: &mut RawArguments) -> Result<Self> {
                $(let $part = Argument::decode(registers)?;)*
                $value
            }
        }
    )*};
}

composite_arguments! {
    Fd = |number| Ok(Self(number));
    Bytes = |at, length| Ok(Self { at, length });
    Buffers = |array, count| Self::new(array, u32::word(count));
    OutBuffer = |at, length| Ok(Self { at, length });
    Path = |directory, text| Ok(Self { directory, text });
}

impl Word for () {
    fn word(self) -> usize {
        0
    }
}

impl Word for Fd {
    fn word(self) -> usize {
        self.0.word()
    }
}

impl<T> Word for Ptr<T> {
    fn word(self) -> usize {
        self.address()
    }
}

/// Passes the string's address. System calls only read it, up to its NUL byte.
impl Word for &CStr {
    fn word(self) -> usize {
        self.as_ptr() as usize
    }
}

/// Encodes a result as Linux does: an error becomes the negated error number.
impl<T: Word> Word for Result<T> {
    fn word(self) -> usize {
        self.map_or_else(|Errno(number)| usize::from(number).wrapping_neg(), T::word)
    }
}

/// A function that handles a system call. `Parameters` is the tuple of its parameter types after the task.
pub trait Handler<Parameters> {
    /// Decodes the task's argument registers, and calls the function with them. Returns the system call's result.
    fn answer(self, task: &mut Task) -> Result;
}

/// Implements [`Handler`] for functions with each of the given parameter lists.
macro_rules! handlers {
    ($(($($parameter:ident)*))*) => {$(
        impl<H, R: Word, $($parameter: Argument),*> Handler<($($parameter,)*)> for H
        where
            H: FnOnce(&mut Task, $($parameter),*) -> Result<R>,
        {
            fn answer(self, task: &mut Task) -> Result {
                let _registers = &mut RawArguments(task.arguments().into_iter());
                self(task, $($parameter::decode(_registers)?),*).map(R::word)
            }
        }
    )*};
}
handlers!(() (A) (A B) (A B C) (A B C D) (A B C D E) (A B C D E F));

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_consume_registers_in_order() {
        let registers = &mut RawArguments([0xdead_ffff_ff9c, 64, 7 << 32 | 5, 6, 0, 0].into_iter());
        assert_eq!(Path::decode(registers).map(|path| (path.directory, path.text.address())), Ok((AT_FDCWD, 64)));
        assert_eq!(Flags::<5>::decode(registers).map(|flags| flags.0), Ok(5));
        assert_eq!(Flags::<5>::decode(registers).map(|flags| flags.0), Err(EINVAL));
    }
}
