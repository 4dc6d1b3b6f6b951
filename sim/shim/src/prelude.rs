//! The names that most files of the shim use.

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
