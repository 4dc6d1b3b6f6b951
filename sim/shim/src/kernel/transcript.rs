//! The transcript: each call with its bytes, as a line of text. It shows where two runs begin to differ.
//!
//! The shim writes it only on demand. When the buffer is full, the harness empties it without taking a turn. So the
//! transcript has any length, and changes nothing in the run.

use core::fmt;

use super::net::HOSTS;

/// The size of the buffer.
const BYTES: usize = 1 << 20;

/// The longest line.
pub const LINE_BYTES: usize = 1 << 15;

/// The buffer. Zeroes mean that there is no transcript.
#[repr(C)]
pub struct Transcript {
    /// Whether the harness wants it.
    pub is_wanted: bool,
    /// The name of each host, and zeroes behind it.
    pub hosts: [[u8; 64]; HOSTS],
    used: usize,
    text: [u8; BYTES],
}

impl Transcript {
    /// Whether the harness must take the text before the next line.
    pub fn is_full(&self) -> bool {
        self.used + LINE_BYTES > BYTES
    }

    /// Takes the text out of the buffer.
    pub fn take(&mut self) -> &[u8] {
        &self.text[..core::mem::take(&mut self.used)]
    }
}

impl fmt::Write for Transcript {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.text[self.used..].get_mut(..text.len()).ok_or(fmt::Error)?.copy_from_slice(text.as_bytes());
        self.used += text.len();
        Ok(())
    }
}
