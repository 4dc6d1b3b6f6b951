//! The buffer for the *transcript*, a text log with one line for each system call and its data. Comparing two
//! transcripts shows where the runs diverge.
//!
//! The shim's `call_log` module writes it only on request. When the buffer is full, the harness empties it without any
//! simulated time passing. The transcript can therefore have any length, and does not affect the run.

use core::fmt;

use super::net::HOSTS;

/// The size of the buffer that holds the lines of the transcript (the text log of all system calls) until the harness
/// takes them.
const BUFFER_BYTES: usize = 1 << 20;

/// The maximum length of a line in the text log of all system calls. The buffer counts as full when less space than
/// this is left.
pub const LINE_BYTES: usize = 1 << 15;

/// The lines of the transcript (the text log of all system calls) that the harness has not yet taken. When zeroed, no
/// transcript is written.
#[repr(C)]
pub struct Transcript {
    /// Whether the harness asked for a transcript.
    pub is_wanted: bool,
    /// The name of each simulated machine, padded with zeroes.
    pub hosts: [[u8; 64]; HOSTS],
    /// The number of bytes in use in `text`.
    length: usize,
    text: [u8; BUFFER_BYTES],
}

impl Transcript {
    /// Returns whether the next line might not fit, so that the harness must empty the buffer first.
    pub fn is_full(&self) -> bool {
        self.length + LINE_BYTES > BUFFER_BYTES
    }

    /// Returns the buffered text, and marks the buffer as empty.
    pub fn take(&mut self) -> &[u8] {
        let length = core::mem::take(&mut self.length);
        &self.text[..length]
    }
}

impl fmt::Write for Transcript {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let end = self.length + text.len();
        let space = self.text.get_mut(self.length..end).ok_or(fmt::Error)?;
        space.copy_from_slice(text.as_bytes());
        self.length = end;
        Ok(())
    }
}
