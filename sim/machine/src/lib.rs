//! Simulated Linux machines, which run unmodified programs on disks that can lose power.
//!
//! Programs are real processes with real threads, but only one thread runs at a time, in an order that the seed
//! determines. The right to run is called *the turn*. A small piece of code in each process, the *shim*, intercepts
//! every system call. It either answers the call from a model of the kernel, which all processes share, or passes it to
//! the real kernel. It appends file operations and output to a log, the *record*. From the record, the disk model
//! chooses what survives a power loss.
//!
//! ```text
//!  program --system calls--> shim --> kernel model (shared memory)
//!                             |
//!                             +--> private files, record --disk model--> files of the next boot
//! ```
//!
//! This crate is the side that controls the programs, which the comments call *the harness*. For each run, the harness
//! lives in an *isolated process*, which [`run_isolated`] starts. That process has its own user, PID, mount and network
//! namespaces, so when it exits, Linux removes all of the run's processes, mounts and files. Programs see the software
//! that is installed on the host, read-only, and nothing else of the host.
//!
//! | module | contents |
//! |---|---|
//! | `boot` | a single machine, which runs one program from its start to a power loss |
//! | [`cluster`] | many machines on one network |
//! | [`wire`] | the cluster's network |
//! | `clocks` | sets, steps and skews the clocks of a cluster's machines |
//! | [`native`] | runs programs on the real kernel, for benchmarks, builds and inspecting a disk |
//! | [`needs`] | probes the host for the features that a run requires, and suggests remedies |
//! | `control` | starts the isolated process, sends it a request and reads its response |
//! | `attachment` | the raw bytes of a request or response, such as a disk |
//! | `program` | describes a program, and starts it on a machine |
//! | `inject` | loads the shim into each new program |
//! | `memory` | gives the harness access to the kernel model, and passes the turn to and from programs |
//! | `mapped` | finds the pages of a memory-mapped file that may have changed |
//! | `watchdog` | decides when to interrupt a thread that makes no system calls, and when to give up on it |
//! | [`record`] | parses the log of file operations and output |
//! | `output` | decodes the programs' output as UTF-8 |
//! | [`disk`] | applies the logged file operations to the disk model in the `disks` crate |
//! | `attributes` | preserves extended attributes across a power loss |
//! | `root` | builds the file system that programs see |
//! | `workspace` | gives a test a copy of the user's project, and the rest of its environment |
//! | `progress` | reports what a long run is doing |
//! | `payloads` | keeps received and written bytes, so that a report can trace a value |
//! | `digest` | hashes host files, for the cache of results |
//! | `processor` | finds out which features of the simulated CPU the host's CPU has |
//! | `scan` | finds the instructions that the shim replaces, such as `cpuid` |
//! | `breakpoints` | chooses the functions that get a breakpoint |
//! | `stall_points` | finds the instructions before which a thread can stall |
//! | `crash` | unwinds stacks, and names the function in which a process crashed |
//! | `isolate` | wraps the system calls for namespaces, resource limits, mounts and processes |

mod attachment;
mod attributes;
mod boot;
mod breakpoints;
mod clocks;
pub mod cluster;
mod control;
mod crash;
mod digest;
pub mod disk;
mod inject;
mod isolate;
mod mapped;
mod memory;
pub mod native;
pub mod needs;
mod output;
pub mod payloads;
mod processor;
mod program;
mod progress;
pub mod record;
mod root;
mod scan;
mod stall_points;
mod watchdog;
pub mod wire;
mod workspace;

use std::io;

pub use shim::{CALLS, Call, Support, kernel};

pub use self::{
    attachment::Attachment,
    control::ask_attached,
    workspace::{Bytecode, Survey},
};
pub use self::{
    boot::{Boot, BootOptions, Ended, Machine},
    control::{
        Role, Watcher, answer, answer_with, ask, ask_watched, ask_with, attached, role, run_isolated, serve, set_role,
    },
    digest::Snapshot,
    isolate::notice_children,
    output::decode_exactly,
    program::Program,
    root::{accounts::users, disk_layers::remove_layers_of_killed_runs},
    workspace::{Shell, Workspace},
};

/// The directory in which programs see their machine's simulated disk.
pub const DISK: &str = "/disk";

/// The read-only directory in which programs see the files that the user provides.
pub const HERE: &str = "/here";

/// The directory for the simulator's own files, such as the shim, the shared memory and the programs' standard streams.
const MACHINE_DIR: &str = "/machine";

/// A failure of the simulator itself, as opposed to a failure of a program that it runs.
#[derive(Debug, thiserror::Error)]
#[error("{action}: {source}")]
pub struct MachineError {
    /// The first part of the message, which says what failed, such as "cannot mount the disk".
    action: String,
    source: io::Error,
}

impl MachineError {
    /// The kind of the underlying error. `StorageFull` and `TimedOut` mean that a cluster reached one of its
    /// [limits](cluster::Limits).
    pub fn kind(&self) -> io::ErrorKind {
        self.source.kind()
    }
}

/// Turns an I/O error into a [`MachineError`] that says what the simulator was trying to do.
trait ErrorContext<T> {
    /// Wraps an error, so that it prints as "cannot `action`: cause".
    fn context(self, action: &str) -> Result<T, MachineError>;
}

impl<T, E: Into<io::Error>> ErrorContext<T> for Result<T, E> {
    fn context(self, action: &str) -> Result<T, MachineError> {
        self.map_err(|source| MachineError { action: format!("cannot {action}"), source: source.into() })
    }
}
