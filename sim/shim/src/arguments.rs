//! Decodes the registers of a call into the parameters of its handler, and encodes values into registers.
//!
//! A handler is a function that takes the [`Task`], then the arguments in the order of the manual page. Their types
//! say how many registers each takes, and what is valid.

use core::{array::IntoIter, ffi::CStr};

use crate::prelude::*;

/// The registers that no parameter has taken yet. Only a [`Handler`] makes one, so no other number becomes a [`Ptr`].
pub struct Rest(IntoIter<usize, 6>);

/// The type of a parameter.
pub trait Argument: Sized {
    fn decode(rest: &mut Rest) -> Result<Self>;
}

/// A value for a register: an argument of a real call, or a result.
pub trait Word {
    fn word(self) -> usize;
}

/// A path that ends with a zero byte, for a real call that only reads it.
pub trait Pathname: Word {}

impl Pathname for &CStr {}
impl Pathname for Ptr<u8> {}

macro_rules! numbers {
    ($($kind:ty),*) => {$(
        /// The kernel, too, ignores the upper part of the register.
        impl Argument for $kind {
            fn decode(rest: &mut Rest) -> Result<Self> {
                Ok(rest.0.next().expect("a call has six arguments") as Self)
            }
        }

        impl Word for $kind {
            fn word(self) -> usize {
                self as usize
            }
        }
    )*};
}
numbers!(u16, u32, u64, usize, i32, i64);

/// Flags of which the handler knows `KNOWN`. A call with another one fails with `EINVAL`.
pub struct Flags<const KNOWN: u32>(pub u32);

impl<const KNOWN: u32> Argument for Flags<KNOWN> {
    fn decode(rest: &mut Rest) -> Result<Self> {
        let flags = u32::decode(rest)?;
        if flags & !KNOWN == 0 { Ok(Self(flags)) } else { Err(EINVAL) }
    }
}

impl<T> Argument for Ptr<T> {
    fn decode(rest: &mut Rest) -> Result<Self> {
        // SAFETY: the address comes from a register of the program, or the caller of `Task::replace_call` vouches
        // for it.
        usize::decode(rest).map(|address| unsafe { Self::at(address) })
    }
}

macro_rules! composed {
    ($($kind:ty = |$($part:ident),*| $value:expr;)*) => {$(
        impl Argument for $kind {
            fn decode(rest: &mut Rest) -> Result<Self> {
                $(let $part = Argument::decode(rest)?;)*
                $value
            }
        }
    )*};
}

composed! {
    Fd = |number| Ok(Self(number));
    Bytes = |at, length| Ok(Self { at, length });
    Buffers = |array, count| Self::new(array, u32::word(count));
    Room = |at, length| Ok(Self { at, length });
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

/// A path. Calls only read it, up to its zero byte.
impl Word for &CStr {
    fn word(self) -> usize {
        self.as_ptr() as usize
    }
}

impl<T: Word> Word for Result<T> {
    fn word(self) -> usize {
        self.map_or_else(|Errno(number)| usize::from(number).wrapping_neg(), T::word)
    }
}

/// A function that answers a call.
pub trait Handler<Parameters> {
    fn answer(self, task: &mut Task) -> Result;
}

macro_rules! handlers {
    ($(($($parameter:ident)*))*) => {$(
        impl<H, R: Word, $($parameter: Argument),*> Handler<($($parameter,)*)> for H
        where
            H: FnOnce(&mut Task, $($parameter),*) -> Result<R>,
        {
            fn answer(self, task: &mut Task) -> Result {
                let _rest = &mut Rest(task.arguments().into_iter());
                self(task, $($parameter::decode(_rest)?),*).map(R::word)
            }
        }
    )*};
}
handlers!(() (A) (A B) (A B C) (A B C D) (A B C D E) (A B C D E F));

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_take_their_registers_in_order() {
        let rest = &mut Rest([0xdead_ffff_ff9c, 64, 7 << 32 | 5, 6, 0, 0].into_iter());
        assert_eq!(Path::decode(rest).map(|path| (path.directory, path.text.address())), Ok((AT_FDCWD, 64)));
        assert_eq!(Flags::<5>::decode(rest).map(|flags| flags.0), Ok(5));
        assert_eq!(Flags::<5>::decode(rest).map(|flags| flags.0), Err(EINVAL));
    }
}
