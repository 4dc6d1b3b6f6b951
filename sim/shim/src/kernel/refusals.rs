//! Remembers the features that programs asked for in vain.
//!
//! A program that falls back to another feature passes, but the code that it would run on Linux stays untested.

use super::call;

/// The file from which sanitizers read their options. Only a program with a sanitizer opens it.
pub const SANITIZER_OPTIONS: &str = "/machine/sanitizer-options";

/// Above the number of every system call.
const CALLS_MAX: usize = 512;

/// The calls and flags that were refused during a run.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Refusals {
    is_refused: [bool; CALLS_MAX],
    /// Whether a program used `O_TMPFILE`.
    pub has_unnamed_files: bool,
    /// Whether a program sent with `MSG_OOB` on a host that cannot carry it.
    pub has_urgent_data: bool,
    /// Whether a program read [`SANITIZER_OPTIONS`].
    pub has_leak_check: bool,
}

impl Refusals {
    /// The state at the start of a run.
    pub const NONE: Self = Self {
        is_refused: [false; CALLS_MAX],
        has_unnamed_files: false,
        has_urgent_data: false,
        has_leak_check: false,
    };

    pub(crate) fn add_call(&mut self, number: usize) {
        if let Some(is_refused) = self.is_refused.get_mut(number) {
            *is_refused = true;
        }
    }

    /// Returns the names of the refused calls and flags.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        let calls = (0..CALLS_MAX).filter(|number| self.is_refused[*number]).map(call::name);
        calls.chain(self.has_unnamed_files.then_some("O_TMPFILE")).chain(self.has_urgent_data.then_some("MSG_OOB"))
    }
}
