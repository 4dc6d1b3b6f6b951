//! The course of a run: its phases, and the sequences of requests and waits in them.
//!
//! | module | contents |
//! |---|---|
//! | `start` | first phase: starts the system |
//! | `workload` | the hooks through which the keys and the other workload take part in each phase |
//! | `trial` | second phase: each operation on keys succeeds once |
//! | `promises` | the trial and the final reads of the workload other than keys |
//! | `work` | third phase: lets faults and admin steps happen |
//! | `interludes` | the steps `check`, `work` and `idle` |
//! | `survival` | the steps that read and compare the states that survive, and that apply operations |
//! | `states` | reads such a state until it is right, and reports the lines that stay wrong |
//! | `aims` | says which crash points and pairs the run has hit |
//! | `patience` | ends the faults early if a procedure is stuck |
//! | `procedures` | carries out the steps of a procedure |
//! | `loss` | finds what a procedure must keep, and excuses the rest |
//! | `rest` | ends the faults early if nothing more can happen |
//! | `comeback` | waits until all programs are ready and stay up |
//! | `recovery` | last phase: reads all data |
//! | `last_write` | writes a key again, and reads it |
//! | `last_calls` | calls the functions that the recovery has not needed |
//! | `read_back` | reads the keys through the client if machines hold only parts |
//! | `last_start` | gives the last start of each program the time to fail |
//! | `sweep` | checks power losses at earlier moments, after all else has passed |
//! | `proof` | decides whether a run has proved anything |
//! | `evidence` | gathers the evidence for obligations that no event has |
//! | `releases` | finds out whether the servers of two different releases have run |
//! | `requests` | the run's own questions to the clients of any workload |
//! | `contents` | asks each machine for all its keys |
//! | `invariants` | asks the invariants while no fault lasts |
//! | `templates` | the beginning and the end of a test template |
//! | `test` | the test of the table `test`, alone or after the faults |
//! | `costs` | counts the messages, the disk calls and the system calls |

pub mod aims;
mod comeback;
mod contents;
mod costs;
pub mod evidence;
mod interludes;
mod invariants;
mod last_calls;
mod last_start;
mod last_write;
mod loss;
mod patience;
mod procedures;
mod promises;
pub mod proof;
mod read_back;
mod recovery;
mod releases;
mod requests;
mod rest;
mod start;
mod states;
mod survival;
pub mod sweep;
mod templates;
mod test;
mod trial;
mod work;
mod workload;

use harness::{plan::Nanos, run::Failure};

pub use self::{
    rest::finale,
    start::{MODULE, SETUP_MAX, start_all},
};
use super::{core::Stop, parts::disks::Disks, world::World};

/// The inputs of a run's script other than the plan.
#[derive(Clone, Copy)]
pub struct Props<'a> {
    /// The disks that `once` has made.
    pub disks: &'a Disks,
    /// The line that runs the compiled programs of the test, if it has any.
    pub compiled: Option<&'a Result<String, String>>,
    /// The time at which a debugger wants to look at the machines.
    pub halt: Option<Nanos>,
}

/// Runs all phases of a plan. Returns the failure if its workload proves too little.
pub fn play(world: &mut World<'_>, props: Props<'_>) -> Result<Option<Failure>, Stop> {
    if world.core.system.lone_test().is_some() {
        return test::play_alone(world, props).map(|()| None);
    }
    play_faults(world, props)?;
    let failure = recovery::recover(world, props)?;
    last_calls::call_the_rest(world)?;
    last_start::watch(world)?;
    survival::look_last(world)?;
    Ok(failure)
}

/// Runs a plan up to the end of its faults and its procedures.
pub fn play_faults(world: &mut World<'_>, props: Props<'_>) -> Result<(), Stop> {
    if world.core.system.lone_test().is_some() {
        return Ok(());
    }
    start_all(world, props.disks)?;
    templates::begin(world)?;
    workload::each(world, workload::Workload::try_out)?;
    trial::try_roles(world)?;
    invariants::ask_at_rest(world)?;
    states::try_out(world)?;
    work::begin(world, props.halt)?;
    let before = costs::costs(&mut world.core);
    work::work(world, props.disks)?;
    costs::report_costs(&mut world.core, before);
    Ok(())
}
