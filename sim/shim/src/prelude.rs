//! The names that most of the shim's files need. They import these with `use crate::prelude::*`.

pub(crate) use crate::{
    abi::*,
    arguments::{Flags, Pathname, Word},
    delivery::{self, BLOCKABLE, FAULTS},
    frames,
    guest::{Buffers, Bytes, Path, Plain, Ptr, Room},
    kernel::{
        ADDRESS, End, INTERRUPT, SHIM,
        fault::Affected,
        full::{DESCRIPTORS, Table},
        schedule::NEVER,
        signal::bit,
        version::Fix,
    },
    real::{self, lend, lend_bytes, sys},
    record,
    task::Task,
    turn,
    waits::{self, FOR_EVER, Signals},
    witness,
};
