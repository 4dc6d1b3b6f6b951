//! A deterministic simulator for distributed systems, on madsim.
//!
//! A program that is written against the crate `env` runs here with simulated processes, disks,
//! networks and clocks, and with their faults. The same seed gives the same run, bit for bit,
//! independent of the host, the build profile and earlier runs.
//!
//! | module | contents |
//! |---|---|
//! | [`world`] | one run: its settings, its end and its result |
//! | [`simulation`] | what the test controls during a run |
//! | [`cluster`] | declares a system of several nodes, and tests it; start here |
//! | [`runner`] | the steps and phases of such a system's runs |
//! | [`process`] | start, stop, crash, restart and pause processes; the supervisor |
//! | [`clock`] | monotonic time and wall time of a process, with drift and steps |
//! | [`disk`] | the disk of a process: syncs, crashes and faults |
//! | [`fabric`] | the network: connections, links and rules |
//! | [`latency`] | random delays |
//! | [`event`] | the steps of the trace, and the [`Observer`] that sees them |
//! | [`trace`] | the hash of a run, and the first difference of two runs |
//! | [`seed`] | named random streams |
//! | [`fork`] | forks the process, to continue a run in several ways |
//! | [`entropy`] | seeded random bytes, and the refusal of calls to the host |
//!
//! ```
//! use std::io;
//!
//! use env::{Env, Open};
//! use sim::{Seed, World, disk::CrashKeep};
//!
//! /// The system under test: it counts its starts in a file.
//! async fn start(env: Env) -> io::Result<u64> {
//!     let file = env.disk.open("starts", Open::Create).await?;
//!     file.append("x".into()).await?;
//!     file.sync().await?;
//!     env.disk.sync_dir("").await?;
//!     file.len().await
//! }
//!
//! let outcome = World::new(Seed::new(7)).run(|simulation| async move {
//!     let process = simulation.process("server");
//!     let first = process.run(|handle| start(handle.env(()))).await;
//!     process.crash(CrashKeep::Nothing);
//!     let second = process.run(|handle| start(handle.env(()))).await;
//!     (first.unwrap().unwrap(), second.unwrap().unwrap())
//! });
//! assert_eq!(outcome.expect_finished(), (1, 2));
//! ```
//!
//! `examples/service.rs` runs a small service for real and in the simulator. `examples/register.rs`
//! finds a bug.
//!
//! Users reach this crate through `reenact`. It needs `--cfg madsim`, which the aliases in `docs/your-system.md` set.
//!
//! # Calls to the host
//!
//! Code in a simulation must use its `Env` for everything outside of its own memory. This is what
//! happens to other calls:
//!
//! | call | in a simulation | use instead |
//! |---|---|---|
//! | `std::fs`, C's `open` and `fopen` | refused | `Env::disk` |
//! | `std::net`, C's `socket` | refused | `Env::net` |
//! | `std::process::Command`, C's `fork`, `getaddrinfo` | refused | |
//! | `/proc`, `/sys`, the local time zone | absent: one CPU, and UTC | |
//! | `std::thread::spawn` | panics | `Env::spawn` |
//! | `std::thread::sleep` | returns at once | `Env::sleep` |
//! | `std::process::exit` and `abort` | fail the run in a worker, and otherwise end the program | return an error |
//! | tokio's tasks, timers and I/O | panic, because there is no tokio runtime | `Env`, or madsim-tokio |
//! | `madsim::fs` | fails the run | `Env::disk` |
//! | `SystemTime`, `Instant`, C's `time` | follow the clock of the process | |
//! | `rand`, `getrandom` | seeded | `Env::rng` |
//! | order of a `HashMap` | depends on the seed | `BTreeMap`, if the order matters |
//! | `tokio::select!`, `tokio::sync::watch`, foldhash | repeat in a worker, and **differ from run to run** elsewhere | |
//! | global variables, also of C libraries | shared by all processes; **only a worker resets them for each run** | fields of the system |
//! | system calls without libc, as `rustix` makes them | **reach the host** | `Env` |
//!
//! The command line and a `Cluster` run each plan in a *worker*, but a direct call of [`World::run`] does not.
//! `docs/tokio.md` covers code for tokio.
//!
//! A refused call returns an error of the kind `PermissionDenied`. [`WorldOutcome::refused_calls`]
//! lists the calls to files, sockets, threads and `sleep`, and [`WorldOutcome::expect_finished`]
//! panics with a message that names them and their replacements.

#![warn(missing_docs)]
// The build script explains how to set this flag.
#![cfg(madsim)]

mod allocator;
mod caller;
pub mod clock;
pub mod cluster;
pub mod disk;
pub mod entropy;
pub mod event;
mod event_queue;
mod executor;
pub mod fabric;
pub mod fork;
mod heap;
pub mod latency;
mod lock;
mod panics;
pub mod process;
pub mod run;
pub mod runner;
mod sim_env;
pub mod simulation;
mod task;
pub mod trace;
pub mod world;

pub use harness::seed::{self, Seed, Stream};

pub use crate::{
    allocator::Allocator,
    event::{Event, Observer, TraceStep},
    latency::Latency,
    process::{Exit, Handle, Process, ProcessFailure, ProcessId},
    simulation::Simulation,
    world::{End, RunError, World, WorldOutcome},
};
