//! The shim: a small piece of code in every program of a simulated machine.
//!
//! It asks the real kernel to send each system call of the program back as a signal (*syscall user dispatch*). The
//! handler answers from the [kernel model](kernel), or does the call and writes it down. It uses neither libc nor the
//! allocator, because the program may be in the middle of both.
//!
//! `build.rs` compiles this crate into [`IMAGE`], which the machine puts into each program. Other crates use only the
//! image, the kernel model and [`CALLS`].
//!
//! | module | contents |
//! |---|---|
//! | `calls` | the table of system calls, and one file for each family of them |
//! | `task` | the context of a call: the only way to the model and to the memory of the shim |
//! | `prelude` | the names that most files use |
//! | `abi` | Linux's constants and structures |
//! | `arguments` | decodes the registers of a call into the parameters of its handler |
//! | `guest` | the memory of the program |
//! | `real` | calls of the real kernel |
//! | `record` | writes down operations on the disk, and output |
//! | `turn` | passes the turn from thread to thread |
//! | `waits` | lets a call wait |
//! | `spins` | finds threads that wait in a loop |
//! | `unlocks` | does so after a fixed number of rounds, if the loop has a mutex |
//! | `computing` | lets the goroutines of a test take turns while they only compute |
//! | `busy` | lets time pass for a process that neither rests nor gets anywhere |
//! | `delays` | keeps a thread in a call, as a busy host does |
//! | `stalls` | keeps a thread in front of an instruction |
//! | `places` | sets the breakpoints for that |
//! | `interpreter` | lets a thread of Python stall between two bytecodes |
//! | `deadlines` | lets threads stall until the timed wait of another one is over, and wakes threads spuriously |
//! | `witness` | notes used files, and writes the transcript |
//! | `start` | the beginning of a program |
//! | `traps` | the signal handlers of the shim |
//! | `patches` | makes frequent calls of the C library and of Go fast |
//! | `vdso` | clocks that programs read without a call |
//! | `processor` | instructions that tell about the real processor |
//! | `code` | makes `cpuid` a fault |
//! | `breakpoints` | stops threads at the entries of functions |
//! | `fence` | ends programs whose calls pass by the shim |
//! | `delivery` | lets signals arrive |
//! | `frames` | runs the signal handlers of the program |
//! | `runtime` | functions that compiled code expects |

#![doc(hidden)]
#![cfg_attr(not(test), no_std)]
#![allow(unsafe_code, reason = "the shim takes the place of the kernel")]
#![warn(clippy::undocumented_unsafe_blocks)]

mod abi;
mod arguments;
mod breakpoints;
mod busy;
mod calls;
mod code;
mod computing;
mod deadlines;
mod delays;
mod delivery;
mod fence;
mod frames;
mod guest;
mod interpreter;
#[deny(unsafe_code)]
pub mod kernel;
mod patches;
mod places;
mod prelude;
mod processor;
mod real;
mod record;
mod runtime;
mod spins;
mod stalls;
mod start;
mod task;
mod traps;
mod turn;
mod unlocks;
mod vdso;
mod waits;
mod witness;

pub use calls::{CALLS, Call, Support};

/// The shim, as it lies in the memory of every program, at the address [`kernel::SHIM`].
#[cfg(not(image))]
pub const IMAGE: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/image"));
