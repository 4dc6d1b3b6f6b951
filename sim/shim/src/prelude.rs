//! The names that most files of the shim use.

pub(crate) use crate::{
    abi::*,
    arguments::{Flags, Word},
    delivery, frames,
    guest::{Buffers, Bytes, Path, Plain, Ptr, Room},
    kernel::schedule::NEVER,
    real::{self, lend, lend_bytes, sys},
    record,
    task::Task,
    turn::{self, Table},
    waits::{self, FOR_EVER, Signals},
};
