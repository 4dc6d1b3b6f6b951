//! The kernel model, with the items of release 0.2.0 that the machine does not use.

pub mod proc;

pub use ::machine::kernel::*;

/// The most answers of the processor that the model of release 0.2.0 keeps.
pub const ANSWERS: usize = 128;

/// An answer of the instruction `cpuid`.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Answer {
    /// The values of eax and ecx before the instruction.
    pub question: [u32; 2],
    /// The values of eax, ebx, ecx and edx behind it.
    pub answer: [u32; 4],
}
