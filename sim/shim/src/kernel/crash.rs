//! The shim's question to the harness about the function in which a signal ends a process, and the answer.
//!
//! The harness has the readers for symbols and unwind tables. It reads the stack while the process waits. It
//! can also read the stacks of all threads of a test that hangs.

use super::schedule::THREADS;

/// The longest name of a function. Names of C++ and Rust can have thousands of bytes.
pub(crate) const NAME_BYTES: usize = 200;

/// The place at which a process dies.
#[repr(C)]
#[non_exhaustive]
pub struct Crash {
    /// The values of `rip`, `rsp` and `rbp`.
    pub registers: [u64; 3],
    /// For each thread, those values when it last gave away the turn, and the number of its call.
    pub waits: [([u64; 3], usize); THREADS],
    length: usize,
    name: [u8; NAME_BYTES],
}

impl Crash {
    /// Stores the name of the function, which is empty if it is unknown.
    pub fn answer(&mut self, name: &str) {
        self.length = name.floor_char_boundary(NAME_BYTES);
        self.name[..self.length].copy_from_slice(&name.as_bytes()[..self.length]);
    }

    /// Copies the answer to a buffer.
    pub(crate) fn name<'a>(&self, buffer: &'a mut [u8; NAME_BYTES]) -> &'a [u8] {
        *buffer = self.name;
        &buffer[..self.length]
    }
}
