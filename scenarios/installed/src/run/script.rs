//! The course of a run: its phases, and the sequences of requests and waits in them.
//!
//! It knows no workload. Each one does its part when the script calls `World::play` with a stage.
//!
//! | module | contents |
//! |---|---|
//! | `start` | first phase: starts the system |
//! | `work` | lets faults and admin steps happen, after the trial of the workloads |
//! | `waits` | the steps `check`, `work` and `idle` |
//! | `load` | limits the operations while the step `work` waits |
//! | `aims` | says which pairs the run has had |
//! | `patience` | ends the faults early if a procedure is stuck |
//! | `procedures` | carries out the steps of a procedure |
//! | `loss` | finds what a procedure must keep, and excuses the rest |
//! | `rest` | ends the faults early if nothing more can happen |
//! | `comeback` | waits until all programs are ready and stay up |
//! | `recovery` | last phase: reads all data |
//! | `last_calls` | demands that a function still works after the faults |
//! | `last_start` | gives the last start of each program the time to fail |
//! | `loops` | reports a server in an endless loop |
//! | `sweep` | checks power losses at earlier moments, after all else has passed |
//! | `proof` | decides whether a run has proved anything |
//! | `evidence` | gathers the evidence for obligations that no event has |
//! | `releases` | finds out whether the servers of two different releases have run |
//! | `requests` | the run's own questions to the clients of any workload |
//! | `invariants` | asks the invariants while no fault lasts |
//! | `costs` | counts the messages, the disk calls and the system calls |

pub mod aims;
pub mod comeback;
mod costs;
pub mod evidence;
mod invariants;
pub mod last_calls;
mod last_start;
mod load;
pub mod loops;
pub mod loss;
mod patience;
mod procedures;
pub mod proof;
pub mod recovery;
mod releases;
pub mod requests;
mod rest;
mod start;
pub mod sweep;
mod waits;
mod work;

use harness::plan::Nanos;

use super::{
    core::Stop,
    parts::disks::Disks,
    world::{World, workload::Stage},
};

pub use self::{
    rest::finale,
    start::{MODULE, SETUP_MAX, start_all},
};

/// The inputs of a run's script other than the plan.
#[derive(Clone, Copy)]
pub struct Props<'a> {
    /// The disks that `once` has made.
    pub disks: &'a Disks,
    /// The time at which a debugger wants to look at the machines.
    pub halt: Option<Nanos>,
}

/// Runs all phases of a plan.
pub fn play(world: &mut World<'_>, props: Props<'_>) -> Result<(), Stop> {
    if !world.system().has_servers() {
        world.begin_lone_test(props.halt);
        return world.play(Stage::Alone);
    }
    play_faults(world, props)?;
    recovery::recover(world, props.disks)?;
    last_start::watch(world)?;
    world.play(Stage::LastLook)
}

/// Runs a plan up to the end of its faults and its procedures.
pub fn play_faults(world: &mut World<'_>, props: Props<'_>) -> Result<(), Stop> {
    if !world.system().has_servers() {
        return Ok(());
    }
    start_all(world, props.disks)?;
    world.play(Stage::SetUp)?;
    world.play(Stage::Trial)?;
    start::try_roles(world)?;
    invariants::ask_at_rest(world)?;
    world.play(Stage::BeforeFaults)?;
    work::begin(world, props.halt)?;
    let before = costs::costs(world);
    work::work(world, props.disks)?;
    costs::report_costs(world, before);
    Ok(())
}
