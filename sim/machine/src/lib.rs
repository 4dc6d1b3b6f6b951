//! A simulated Linux machine: unmodified programs run on a disk that loses power.
//!
//! Programs are real processes with real threads, of which one runs at a time. The seed chooses the
//! order. A small piece of code in each of them, the *shim*, receives every system call and answers it
//! from a model of the kernel, or does it and writes it down. From the record, the disk model draws what
//! a power loss leaves.
//!
//! ```text
//!  program --system calls--> shim --> kernel model (shared memory)
//!                             |
//!                             +--> private files, record --disk model--> files of the next boot
//! ```
//!
//! A run happens in a process of its own, which [`run_isolated`] starts. It has new user, process,
//! mount and network namespaces, so the kernel ends and removes everything with it: processes,
//! mounts and files. Programs see the installed programs of the computer, read-only, and nothing else of it.
//!
//! | module | contents |
//! |---|---|
//! | `boot` | one machine, which runs one program from its start to a power loss |
//! | [`cluster`] | many hosts on one network |
//! | [`wire`] | that network |
//! | [`native`] | the real kernel with the same file system, to compare the speed or to look at a disk; confined commands |
//! | [`needs`] | the things that machines need from the computer, and remedies |
//! | `control` | the isolated process: its request and its answer |
//! | `program` | a program, and its start |
//! | `inject` | puts the shim into each new program |
//! | `memory` | the kernel model, from the side of the harness |
//! | `mapped` | finds the pages of a mapped file that may have changed |
//! | `silence` | judges a thread that makes no call |
//! | [`record`] | reads what programs have done |
//! | `output` | decodes what they print |
//! | [`disk`] | follows the record on a model of the crate `disks` |
//! | `attributes` | carries extended attributes over a power loss |
//! | `root` | the file system that programs see |
//! | `workspace` | a copy of the user's project, and the other surroundings of a test |
//! | `progress` | says what a long run is doing |
//! | `digest` | hashes files of the host, for a cache of results |
//! | `processor` | the features of the real processor |
//! | `scan` | finds the instructions `cpuid` in a file |
//! | `breakpoints` | chooses the functions of a file that get a breakpoint |
//! | `places` | finds the instructions in front of which the threads of a process can stall |
//! | `crash` | names the function in which a process dies |
//! | `isolate` | namespaces, limits and processes |

#![doc(hidden)]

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
#[doc(hidden)]
pub mod payloads;
mod places;
mod processor;
mod program;
mod progress;
pub mod record;
mod root;
mod scan;
mod silence;
pub mod wire;
mod workspace;

use std::io;

pub use shim::{CALLS, Call, Support, kernel};

pub use self::{
    boot::{Boot, BootOptions, Ended, Machine},
    control::{
        Role, Watcher, answer, answer_with, ask, ask_watched, ask_with, attached, role, run_isolated, serve, set_role,
    },
    digest::Snapshot,
    isolate::notice_children,
    program::Program,
    root::accounts::users,
    workspace::{Shell, Workspace},
};

/// The folder of the simulated disk, for programs.
pub const DISK: &str = "/disk";

/// The folder with files of the user, for programs of a cluster.
pub const HERE: &str = "/here";

/// The folder with the files of the machine itself.
const SYSTEM: &str = "/machine";

/// A failure of the machine, not of a program on it.
#[derive(Debug, thiserror::Error)]
#[error("{action}: {source}")]
pub struct MachineError {
    /// The action that failed.
    action: String,
    source: io::Error,
}

impl MachineError {
    /// The kind of the cause: `StorageFull` and `TimedOut` stand for the [limits](cluster::Limits) of a cluster.
    pub fn kind(&self) -> io::ErrorKind {
        self.source.kind()
    }
}

trait Tried<T> {
    fn tried(self, action: &str) -> Result<T, MachineError>;
}

impl<T, E: Into<io::Error>> Tried<T> for Result<T, E> {
    fn tried(self, action: &str) -> Result<T, MachineError> {
        self.map_err(|source| MachineError { action: format!("cannot {action}"), source: source.into() })
    }
}
