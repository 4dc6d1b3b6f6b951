//! The shim: a small piece of code that runs inside every program on a simulated machine, and takes the kernel's place.
//!
//! The shim asks the real kernel to turn each of the program's system calls into a signal (*syscall user dispatch*).
//! Its signal handler then either answers the call from the [kernel model](kernel), or forwards it to the real kernel
//! and records its effects. The shim uses neither libc nor an allocator, because it may have interrupted the program
//! inside either of them.
//!
//! `build.rs` compiles this crate a second time, into [`IMAGE`], which the `machine` crate loads into each program.
//! Other crates use only the image, the kernel model and [`CALLS`].
//!
//! A program built with GCC 12's ThreadSanitizer does not start, because the sanitizer rejects the address of the
//! preloaded library.
//!
//! # Terms
//!
//! * The **program** is the code under test. A *call* without further qualification is a system call.
//! * The **harness** is the process that controls the simulation from outside.
//! * The **turn** is the right to run. One thread in the whole simulation holds it at a time, and the others sleep.
//! * A thread's **slot** is its index in the kernel model's thread table.
//! * A **cluster** is a run with several programs and a network, as opposed to one boot of a single program.
//! * The **record** is the log of file operations and output that the harness reads. A **note** in it is a text entry.
//! * To **hold** a thread is to suspend it on behalf of a plan step, while the other threads keep running.
//! * In identifiers, **`host`** means a simulated machine. In comments, "the host" is the real computer.
//!
//! # Modules
//!
//! | module | contents |
//! |---|---|
//! | **System calls** | |
//! | `calls` | the system call table, and one file of handlers per family of calls |
//! | `task` | the context of a call, which is the only way to reach the kernel model and the shim's state |
//! | `arguments` | decodes a call's registers into the parameters of its handler |
//! | `guest` | reads and writes the program's memory |
//! | `real` | makes system calls to the real kernel |
//! | `record` | records file operations and output for the harness |
//! | `call_log` | lists the host files that programs use, and writes the transcript of calls |
//! | `written` | hashes the bytes that programs write |
//! | **Interception** | |
//! | `start` | sets up the shim before a program's first instruction |
//! | `traps` | the shim's own signal handlers |
//! | `patches` | speeds up frequent calls from libc and Go by replacing them with jumps |
//! | `vdso` | the clocks that programs read without a system call |
//! | `cpu` | emulates `rdtsc` and `cpuid` |
//! | `mapped_code` | patches code as it is mapped, for example so that `cpuid` faults |
//! | `seccomp` | kills a program that bypasses the shim |
//! | **Signals** | |
//! | `delivery` | delivers signals to the program |
//! | `frames` | runs the program's signal handlers |
//! | **Scheduling** | |
//! | `turn` | passes the turn from thread to thread |
//! | `waits` | blocks a call in simulated time |
//! | `crash_handlers` | notices a crash that a signal handler hides |
//! | `cases` | notices when a test runner starts a case |
//! | `counter` | counts jumps, and ends the time slice of a thread that computes |
//! | `busy` | advances time for a process that neither blocks nor makes progress |
//! | **Faults** | |
//! | `breakpoints` | counts function entries, and holds threads there |
//! | `delays` | delays a thread at the end of a call, as a busy machine does |
//! | `unlocks` | traps at mutex unlocks, for `delays` |
//! | `stalls` | stalls a thread just before an instruction |
//! | `stall_points` | sets the breakpoints at which threads stall |
//! | `python_gil` | stalls a Python thread between two bytecodes |
//! | `deadlines` | stalls threads until another thread's timeout expires, and injects spurious wake-ups |
//! | **Support** | |
//! | `abi` | Linux's constants and structures |
//! | `prelude` | the names that most files import |
//! | `runtime` | `memcpy`, the panic handler and other functions that compiled code needs |
//!
//! To see how a call is handled, start at its row in `calls/table`. Before you change `unsafe` code, read `task` and
//! `guest`, which explain why it is sound.

#![cfg_attr(not(test), no_std)]
#![allow(unsafe_code, reason = "the shim takes the place of the kernel")]
#![warn(clippy::undocumented_unsafe_blocks)]

mod abi;
mod arguments;
mod breakpoints;
mod busy;
mod call_log;
mod calls;
mod cases;
mod counter;
mod cpu;
mod crash_handlers;
mod deadlines;
mod delays;
mod delivery;
mod frames;
mod guest;
#[deny(unsafe_code)]
pub mod kernel;
mod mapped_code;
mod patches;
mod prelude;
mod python_gil;
mod real;
mod record;
mod runtime;
mod seccomp;
mod stall_points;
mod stalls;
mod start;
mod task;
mod traps;
mod turn;
mod unlocks;
mod vdso;
mod waits;
mod written;

pub use calls::{CALLS, Call, Support};

/// The compiled shim as a flat memory image. Every simulated program maps it at the address [`kernel::SHIM`].
#[cfg(not(image))]
pub const IMAGE: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/image"));
