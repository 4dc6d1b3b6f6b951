//! The variables through which the copy of the code and the shim communicate.
//!
//! One set per process is enough, because only one thread runs at a time, and none sleeps inside the copy.

use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The number of ticks until the running thread enters the shim. It is never zero while the program runs.
pub static TICKS_LEFT: Variable = Variable::new();

/// The true address at which the program continues after an indirect jump, or after it leaves the shim.
pub static TARGET: Variable = Variable::new();

/// The index of the exit through which the thread left the copy.
pub static EXIT: Variable = Variable::new();

/// The program's value of rax, while the copy uses that register.
pub static SAVED_RAX: Variable = Variable::new();

/// The program's value of the other register that the copy is using, which is usually rcx.
pub static SAVED_OTHER: Variable = Variable::new();

/// Each block of generated code sets this to 1 when it runs.
pub static RAN_GENERATED_CODE: Variable = Variable::new();

/// A word that both Rust code and machine code access.
#[repr(transparent)]
pub struct Variable(AtomicUsize);

impl Variable {
    pub const fn new() -> Self {
        Self(AtomicUsize::new(0))
    }

    pub fn get(&self) -> usize {
        self.0.load(Relaxed)
    }

    pub fn set(&self, value: usize) {
        self.0.store(value, Relaxed);
    }

    pub fn address(&self) -> usize {
        self.0.as_ptr() as usize
    }
}
