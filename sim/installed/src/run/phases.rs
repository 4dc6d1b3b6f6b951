//! The script, which takes a run through its phases: startup, the trial (in which each client operation must succeed
//! once without faults), the faults, recovery and the final checks.
//!
//! It knows no specific workload. At each stage, it calls `World::run_stage`, and every workload does its share.
//!
//! | module | contents |
//! |---|---|
//! | `start` | starts the system for the first time, and checks whether a server is ready |
//! | `fault_phase` | runs the fault phase, and executes its `admin` steps |
//! | `waiting_steps` | the `check`, `work` and `idle` steps |
//! | `load_limit` | limits the client operations while a `work` step waits |
//! | `procedures` | executes admin procedures |
//! | `reruns` | queries the invariants before an interrupted admin command runs again |
//! | `loss` | decides which writes a procedure may lose |
//! | `stuck_procedure` | ends the fault phase early if a procedure is stuck |
//! | `early_end` | ends the fault phase early if the plan has nothing left to do |
//! | `recovery` | runs the checks after the faults |
//! | `server_recovery` | waits until all servers are ready and stay up |
//! | `last_calls` | requires a client function to work after the faults |
//! | `last_start` | watches each server for a while after its last start |
//! | `calm_period` | lets fresh clients work after all faults and checks |
//! | `open_calls` | reports a call that stays open without a fault |
//! | `failing_calls` | asks whether calls may keep failing without a fault |
//! | `endless_loops` | reports a server that is stuck in an endless loop |
//! | `sweep` | tests power losses at earlier crash points, after all other checks have passed |
//! | `sufficiency` | decides whether a run tested enough to count as a pass |
//! | `evidence` | determines what a run exercised, where its events do not show that |
//! | `releases` | verifies that the servers of the requested releases really ran |
//! | `requests` | sends the script's own requests, such as final reads, to a client |
//! | `invariants` | queries the invariants while no fault is active |
//! | `event_invariants` | passes the events to the invariants that read them, after the run |
//! | `costs` | counts messages, disk calls and system calls |

pub mod calm_period;
mod costs;
mod early_end;
pub mod endless_loops;
pub mod event_invariants;
pub mod evidence;
mod failing_calls;
mod fault_phase;
mod invariants;
pub mod last_calls;
mod last_start;
mod load_limit;
pub mod loss;
pub mod open_calls;
mod procedures;
pub mod recovery;
mod releases;
pub mod requests;
mod reruns;
pub mod server_recovery;
mod start;
mod stuck_procedure;
pub mod sufficiency;
pub mod sweep;
mod waiting_steps;

use harness::plan::Nanos;

use super::{
    components::disks::PreparedDisks,
    state::Stop,
    world::{World, workload::Stage},
};
use crate::{check::unstated, spec::knobs};

pub use self::{
    early_end::closing_steps_start,
    start::{FULL_PYTHON_MODULE, PYTHON_MODULE_FILE, SETUP_TIMEOUT, start_all},
};

/// The inputs of a run that are not part of its plan.
#[derive(Clone, Copy)]
pub struct ScriptInputs<'a> {
    /// The initial disks that the nodes' `once` commands prepared before the run.
    pub disks: &'a PreparedDisks,
    /// When to freeze the run so that a debugger can attach, measured from the start of the fault phase.
    pub halt: Option<Nanos>,
}

/// Runs a plan from the first start of the servers to the final checks. Without servers, it only runs the user's test.
pub fn run_all_phases(world: &mut World<'_>, inputs: ScriptInputs<'_>) -> Result<(), Stop> {
    if !world.system().has_servers() {
        world.begin_standalone_test(inputs.halt);
        return world.run_stage(Stage::StandaloneTest);
    }
    if unstated::needs_events(world.system()) {
        world.recorder().with_state(|ledger| ledger.keep_history());
    }
    run_through_fault_phase(world, inputs)?;
    recovery::verify_recovery(world, inputs.disks)?;
    last_start::watch_servers(world)?;
    world.run_stage(Stage::AfterLastStart)?;

    open_calls::await_answers(world)?;
    if world.plan().knobs.get(knobs::CALM_CALLS) > 0 {
        world.run_stage(Stage::CalmPeriod)?;
    }
    open_calls::require_answers(world)?;
    world.run_stage(Stage::RestartClients)
}

/// Runs a plan until its faults and admin procedures have ended, without the recovery and the final checks. Does
/// nothing if the system has no servers.
pub fn run_through_fault_phase(world: &mut World<'_>, inputs: ScriptInputs<'_>) -> Result<(), Stop> {
    if !world.system().has_servers() {
        return Ok(());
    }
    start_all(world, inputs.disks)?;
    world.run_stage(Stage::SetUp)?;

    world.run_stage(Stage::Trial)?;
    let is_started = !world.run().steps_begin_at_start();
    if is_started {
        start::require_roles(world)?;
        invariants::check_at_rest(world)?;
    }
    world.run_stage(Stage::BeforeFaults)?;

    fault_phase::begin(world, inputs.halt)?;
    if !is_started {
        world.machines().members().into_iter().try_for_each(|node| world.start_server(node))?;
    }
    let costs_before = costs::current_totals(world);
    fault_phase::run_to_end(world, inputs.disks)?;
    costs::record_since(world, costs_before);
    Ok(())
}
