//! The tables `[workload.KIND]` as a workload. A run draws one of them, or none if it has only keys.
//!
//! | module | contents |
//! |---|---|
//! | `state` | the workers, their orders, and the operations that they print |
//! | `rounds` | draws the operations |
//! | `requests` | starts and ends workers, and lets them make the run's own calls |
//! | `trial` | each function succeeds once before the first fault |
//! | `loss` | reads what a procedure must keep |
//! | `final_reads` | the last write and the final reads |
//! | `lease` | the last calls of a lease |
//! | `proof` | decides whether the workload has tested enough |

mod final_reads;
mod lease;
mod loss;
mod proof;
mod requests;
mod rounds;
mod state;
mod trial;

use std::process::ExitStatus;

use harness::{Plan, evidence::Row, plan::Nanos};
use histories::workload::Kind;
use machine::cluster::ProgramId;

use self::state::Workers;
use super::found_if;
use crate::{
    run::{
        core::Stop,
        parts::programs::ClientId,
        script::recovery::lose_damaged,
        world::{
            World,
            data::Data,
            workload::{Printed, Stage, States, Status, Workload},
        },
    },
    spec::{
        Installed, Parsed,
        declared::Declared,
        obligations::{Obligation, Sort},
        terms::Gap,
    },
};

pub(super) const KIND: super::Kind =
    super::Kind { table: None, read: |system, _| found_if(!system.workload_tables.is_empty(), Table) };

const NAME: &str = "table";

#[derive(Debug)]
struct Table;

impl Declared for Table {
    fn name(&self) -> &'static str {
        NAME
    }

    fn obligations(&self, system: &Parsed) -> Vec<Obligation> {
        system.workload_tables.iter().map(|table| Sort::Workload.named(table.kind.as_str())).collect()
    }
}

impl Workload for Table {
    fn prepare(&self, plan: &Plan<Installed>, states: &mut States) -> Result<(), Stop> {
        Workers::new(plan).into_iter().for_each(|workers| states.add(workers));
        Ok(())
    }

    fn play(&self, world: &mut World<'_>, stage: Stage) -> Result<(), Stop> {
        let Some(table) = world.find_state::<Workers>().map(Workers::table) else {
            if stage == Stage::Proof {
                world.gap(Gap::OnlyKeys);
            }
            return Ok(());
        };
        match stage {
            Stage::Trial => trial::try_workload(world)?,
            Stage::Work | Stage::Resume if !world.must_hold_clients() => {
                let (workers, mut around) = world.lend::<Workers>();
                workers.resume(&mut around)?;
            }
            // A worker that stood still would break the terms of its lease or its queue.
            Stage::Interrupt => requests::stop(world),
            Stage::Healed => final_reads::end_rounds(world)?,
            Stage::FinalReads => {
                lose_damaged(world, final_reads::probe_log)?;
                let weakness = final_reads::judge_workload(world)?;
                workers(world).note_weakness(weakness);
            }
            // The final reads of all other kinds have used all their functions.
            Stage::LastCalls if table.kind == Kind::Lease => lease::call_lease(world, Nanos(table.promise.ttl_ns))?,
            Stage::Proof => proof::demand_proof(world)?,
            _ => {}
        }
        Ok(())
    }

    fn status(&self, world: &World<'_>) -> Status {
        let is_drawn = world.find_state::<Workers>().is_some();
        Status { changes_data: is_drawn, has_checks: is_drawn, has_history: is_drawn, ..Status::default() }
    }

    fn printed(&self, world: &mut World<'_>, printed: &Printed<'_>) -> Result<bool, Stop> {
        let (workers, mut around) = world.lend::<Workers>();
        let worker = around.programs.client(printed.program);
        workers.printed(&mut around, worker, (printed.line, printed.at_ns), printed.is_calm)
    }

    fn ended(&self, world: &mut World<'_>, program: ProgramId, status: ExitStatus) -> Result<(), Stop> {
        let (workers, mut around) = world.lend::<Workers>();
        let worker = around.programs.client(program);
        workers.ended(&mut around, worker, status)
    }

    fn wake(&self, world: &mut World<'_>) -> Result<(), Stop> {
        let (workers, mut around) = world.lend::<Workers>();
        workers.fill_seats(&mut around)
    }

    fn dismiss(&self, world: &mut World<'_>, client: ClientId) {
        let (workers, mut around) = world.lend::<Workers>();
        workers.dismiss(&mut around, client.position);
    }

    fn data(&self) -> Option<&dyn Data> {
        Some(self)
    }

    fn evidence(&self, world: &mut World<'_>, is_whole: bool) -> Vec<(Row, u64)> {
        proof::evidence(world, is_whole)
    }
}

fn workers<'w>(world: &'w mut World<'_>) -> &'w mut Workers {
    world.state_mut()
}

/// The worker at a position.
const fn worker_id(position: usize) -> ClientId {
    ClientId { workload: NAME, position }
}
