//! The workload that runs a `[workload.KIND]` table of the system file, such as a queue, a bank or a lease.
//!
//! Each run uses one of these tables, or none if its plan uses only keys. *Workers*, which are client processes, call
//! the user's functions for that kind, and the `histories` crate checks the results.
//!
//! | module | contents |
//! |---|---|
//! | `state` | tracks the workers, sends them operations, and records their operations |
//! | `rounds` | generates the random operations |
//! | `requests` | starts and stops workers, and makes single calls for the run itself |
//! | `trial` | checks that each function succeeds before the first fault |
//! | `loss` | reads the data that must survive a procedure that may lose writes |
//! | `earlier_loss` | checks the acknowledged writes before such a procedure |
//! | `final_reads` | makes the final write and the final reads after the faults |
//! | `late_duplicates` | idles after the final reads, and looks for a redelivery |
//! | `lease` | checks that a lease can be renewed and released after the faults |
//! | `calm_period` | generates the operations after all faults and checks |
//! | `sufficiency` | decides whether the workload tested enough for a pass to count |

mod calm_period;
mod earlier_loss;
mod final_reads;
mod late_duplicates;
mod lease;
mod loss;
mod requests;
mod rounds;
mod state;
mod sufficiency;
mod trial;

use std::process::ExitStatus;

use harness::{Plan, evidence::Row, plan::Nanos};
use histories::workload::Kind;
use machine::cluster::ProgramId;

use self::state::WorkerPool;
use super::{WorkloadKind, include_if};
use crate::{
    run::{
        components::programs::ClientId,
        phases::{self, recovery::remove_unresponsive_damaged_nodes},
        state::Stop,
        world::{
            World,
            data::DataAccess,
            workload::{OutputLine, Stage, Status, Workload, WorkloadStates},
        },
    },
    spec::{
        Installed, ParsedSystem,
        declared::Declared,
        obligations::{Obligation, ObligationKind},
        terms::CoverageGap,
    },
};

/// Registers the table workload for every system file that has a `[workload.KIND]` table, such as `[workload.queue]`.
pub(super) const KIND: WorkloadKind =
    WorkloadKind { table: None, parse: |system, _| include_if(!system.workload_tables.is_empty(), TableWorkload) };

/// The name under which the run routes this workload's program output and timers to it, whichever table it uses.
const NAME: &str = "table";

/// The workload that runs the `[workload.KIND]` table that a plan chose. Its state during a run is a [`WorkerPool`],
/// which does not exist if the plan uses only keys.
#[derive(Debug)]
struct TableWorkload;

impl Declared for TableWorkload {
    fn name(&self) -> &'static str {
        NAME
    }

    fn obligations(&self, system: &ParsedSystem) -> Vec<Obligation> {
        system.workload_tables.iter().map(|table| ObligationKind::Workload.named(table.kind.as_str())).collect()
    }
}

impl Workload for TableWorkload {
    fn prepare(&self, plan: &Plan<Installed>, states: &mut WorkloadStates) -> Result<(), Stop> {
        if let Some(pool) = WorkerPool::for_plan(plan) {
            states.add(pool);
        }
        Ok(())
    }

    fn run_stage(&self, world: &mut World<'_>, stage: Stage) -> Result<(), Stop> {
        let Some(table) = world.find_state::<WorkerPool>().map(WorkerPool::table) else {
            if stage == Stage::Sufficiency {
                world.record_gap(CoverageGap::OnlyKeys);
            }
            return Ok(());
        };
        match stage {
            Stage::Trial => trial::run_trial(world)?,
            Stage::Work | Stage::Resume if !world.must_pause_clients() => {
                let (pool, mut context) = world.state_with_context::<WorkerPool>();
                pool.resume(&mut context)?;
            }
            // The workers are killed, because a paused worker would break the rules of its lease or its queue.
            Stage::Interrupt => requests::kill_all_workers(world),
            Stage::Healed => final_reads::finish_random_operations(world)?,
            Stage::FinalReads => {
                remove_unresponsive_damaged_nodes(world, final_reads::can_read_whole_log)?;
                let inconclusive = final_reads::complete_and_check_history(world)?;
                pool(world).set_inconclusive(inconclusive);
            }
            // For all other kinds, the final write and the final reads already used every function.
            Stage::LastCalls if table.kind == Kind::Lease => {
                lease::check_renew_and_release(world, Nanos(table.guarantees.ttl_ns))?
            }
            Stage::CalmPeriod => phases::calm_period::run(world, &calm_period::Table)?,
            Stage::Sufficiency => sufficiency::check_sufficient(world)?,
            _ => {}
        }
        Ok(())
    }

    fn status(&self, world: &World<'_>) -> Status {
        let has_table = world.find_state::<WorkerPool>().is_some();
        Status { changes_data: has_table, has_checks: has_table, has_history: has_table, ..Status::default() }
    }

    fn on_output_line(&self, world: &mut World<'_>, printed: &OutputLine<'_>) -> Result<bool, Stop> {
        let (pool, mut context) = world.state_with_context::<WorkerPool>();
        let worker = context.programs.client_position(printed.program);
        pool.handle_line(&mut context, worker, printed)
    }

    fn on_exit(&self, world: &mut World<'_>, program: ProgramId, status: ExitStatus) -> Result<(), Stop> {
        let (pool, mut context) = world.state_with_context::<WorkerPool>();
        let worker = context.programs.client_position(program);
        pool.handle_exit(&mut context, worker, status)
    }

    fn wake(&self, world: &mut World<'_>) -> Result<(), Stop> {
        let (pool, mut context) = world.state_with_context::<WorkerPool>();
        pool.start_missing_clients(&mut context)
    }

    fn kill_client(&self, world: &mut World<'_>, client: ClientId) {
        let (pool, mut context) = world.state_with_context::<WorkerPool>();
        pool.kill(&mut context, client.position);
    }

    fn data(&self) -> Option<&dyn DataAccess> {
        Some(self)
    }

    fn evidence(&self, world: &mut World<'_>, is_complete_run: bool) -> Vec<(Row, u64)> {
        sufficiency::add_evidence(world, is_complete_run)
    }
}

/// Returns the worker processes and other state of the run's `[workload.KIND]` table. Panics if the run uses no such
/// table.
fn pool<'w>(world: &'w mut World<'_>) -> &'w mut WorkerPool {
    world.state_mut()
}

/// Converts an index into the [`WorkerPool`] to the id under which the run tracks that worker process.
const fn worker_id(index: usize) -> ClientId {
    ClientId { workload: NAME, position: index }
}
