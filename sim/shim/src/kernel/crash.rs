//! Lets the shim ask the harness in which function a process crashed.
//!
//! Only the harness can read symbols and unwind tables. A thread that is about to die from a signal therefore stores
//! its registers here, and waits while the harness walks its stack. The module also keeps the registers of each waiting
//! thread, so that the harness can show the stacks of a test that hangs.

use super::{crash_handlers::CrashHandlers, schedule::THREADS};

/// The length to which the name of a crashing function is truncated. C++ and Rust names can be thousands of bytes long.
pub(crate) const FUNCTION_NAME_BYTES: usize = 200;

/// The registers from which the harness walks stacks, and the name that it found for the latest crash.
#[repr(C)]
pub struct Crash {
    /// The values of `rip`, `rsp` and `rbp` in the crashing thread.
    pub registers: [u64; 3],
    /// For each thread slot, where the thread last stopped running: its `rip`, `rsp` and `rbp`, and the number of the
    /// system call that it was in.
    pub wait_sites: [([u64; 3], usize); THREADS],
    /// The handlers of crash signals that have not returned.
    pub handlers: CrashHandlers,
    function_name_length: usize,
    function_name: [u8; FUNCTION_NAME_BYTES],
}

impl Crash {
    /// Stores the harness's response: the name of the crashing function, or an empty string if it is unknown.
    pub fn answer(&mut self, name: &str) {
        let length = name.floor_char_boundary(FUNCTION_NAME_BYTES);
        self.function_name[..length].copy_from_slice(&name.as_bytes()[..length]);
        self.function_name_length = length;
    }

    /// Copies the name of the crashing function into `buffer`, and returns the part that holds it.
    pub(crate) fn copy_function_name<'a>(&self, buffer: &'a mut [u8; FUNCTION_NAME_BYTES]) -> &'a [u8] {
        *buffer = self.function_name;
        &buffer[..self.function_name_length]
    }
}
