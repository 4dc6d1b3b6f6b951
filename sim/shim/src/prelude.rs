//! The names that most of the shim's files need. They import these with `use crate::prelude::*`.

pub(crate) use crate::{
    abi::*,
    arguments::{Flags, Pathname, Word},
    call_log, crash_handlers,
    delivery::{self, BLOCKABLE, FAULT_SIGNALS},
    frames,
    guest::{Buffers, Bytes, OutBuffer, Path, Plain, Ptr},
    kernel::{
        ADDRESS, End, INTERRUPT, SHIM,
        fault::Affected,
        full::{DESCRIPTORS, Table},
        schedule::NEVER,
        signal::bit,
    },
    real::{self, lend, lend_bytes, sys},
    record::{self, Changed},
    task::Task,
    turn,
    waits::{self, NO_TIMEOUT, OnSignal},
    written,
};
