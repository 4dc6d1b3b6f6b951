//! The table `[client]` as a workload: operations on keys, a program with its own checks, or only `verify`.
//!
//! Every system has this workload. Without such commands it starts no client, and its stages do nothing.
//!
//! | module | contents |
//! |---|---|
//! | `state` | the clients, their orders, and the operations that they print |
//! | `bursts` | draws the operations |
//! | `programs` | the programs of the clients |
//! | `requests` | the run's own operations on keys |
//! | `trial` | each operation succeeds once before the first fault |
//! | `contents` | asks each machine for all its keys |
//! | `comparison` | compares the copies in a step `check` or in a sweep |
//! | `recovery` | the final reads, and `verify` |
//! | `last_write` | writes a key again, and reads it |
//! | `read_back` | reads the keys through the client if machines hold only parts |
//! | `last_calls` | calls the operations that the last write has not needed |
//! | `proof` | decides whether the clients have tested enough |

mod bursts;
mod comparison;
mod contents;
mod last_calls;
mod last_write;
pub mod programs;
mod proof;
mod read_back;
mod recovery;
mod requests;
mod state;
mod trial;

use std::process::ExitStatus;

use harness::{Plan, evidence::Row};
use machine::cluster::ProgramId;

use self::state::Keys;
use super::found_if;
use crate::{
    check::{evidence::KEYS, ledger::Contents},
    facts::{Fact, excuse::Kept},
    run::{
        core::{CommandError, Stop},
        parts::programs::ClientId,
        world::{
            World,
            data::{Comparison, Data, Occasion},
            workload::{Happening, Printed, Stage, States, Status, Workload},
        },
    },
    spec::{
        Installed, Parsed,
        declared::Declared,
        obligations::{Obligation, Sort},
        terms::Gap,
    },
};

pub(super) const KIND: super::Kind = super::Kind {
    table: None,
    read: |system, _| found_if(system.has_servers(), OfClient { has_program: system.client.has_program() }),
};

#[derive(Debug)]
struct OfClient {
    has_program: bool,
}

impl Declared for OfClient {
    fn name(&self) -> &'static str {
        KEYS
    }

    fn has_clients(&self) -> bool {
        self.has_program
    }

    fn obligations(&self, Parsed { client, .. }: &Parsed) -> Vec<Obligation> {
        let all = [
            (client.dump.is_some(), Sort::Dump.named("")),
            (client.copies > 0, Sort::Copies.named(&client.copies.to_string())),
            (client.verify.is_some(), Sort::Verify.named("")),
            (client.cas.is_some(), Sort::Comparison.named("")),
        ];
        all.into_iter().filter(|(is_declared, _)| *is_declared).map(|(_, obligation)| obligation).collect()
    }
}

impl Workload for OfClient {
    fn prepare(&self, plan: &Plan<Installed>, states: &mut States) -> Result<(), Stop> {
        states.add(Keys::new(plan));
        Ok(())
    }

    fn play(&self, world: &mut World<'_>, stage: Stage) -> Result<(), Stop> {
        match stage {
            Stage::Trial if self.has_program => trial::try_clients(world),
            Stage::Work => {
                let (keys, around) = world.lend::<Keys>();
                keys.all().try_for_each(|client| keys.give_work(around.core, around.clients, client))
            }
            Stage::Ready => recovery::wait_for_clients(world),
            Stage::Look => recovery::judge_contents(world),
            Stage::FinalReads => last_write::write_again(world),
            Stage::Finish => recovery::finish(world),
            Stage::AtRest => recovery::verify(world),
            Stage::LastCalls => read_back::read_back(world).and_then(|()| last_calls::call_keys(world)),
            Stage::Proof => proof::demand_proof(world).map(|()| proof::note_gaps(world)),
            _ => Ok(()),
        }
    }

    fn status(&self, world: &World<'_>) -> Status {
        let keys = keys(world);
        Status {
            changes_data: self.has_program,
            has_checks: world.system().client.count > 0,
            has_history: keys.has_history(),
            ignores_orders: !keys.judges().all(|client| keys.takes_orders(client)),
            ..Status::default()
        }
    }

    fn printed(&self, world: &mut World<'_>, printed: &Printed<'_>) -> Result<bool, Stop> {
        let (keys, around) = world.lend::<Keys>();
        let client = around.programs.client(printed.program);
        keys.printed(around.core, around.clients, client, (printed.line, printed.at_ns), printed.is_calm)
    }

    fn ended(&self, world: &mut World<'_>, program: ProgramId, status: ExitStatus) -> Result<(), Stop> {
        world.note_test(world.faults().have_clients_talked(world.core()));
        let (keys, around) = world.lend::<Keys>();
        keys.ended(around.core, around.clients, around.programs.client(program), status)
    }

    fn note(&self, world: &mut World<'_>, happening: Happening<'_>) {
        // A client with its own checks may have given its verdict before the first step.
        if matches!(happening, Happening::FirstStep)
            && keys(world).have_ended_silently(world.clients())
            && world.system().client.verify.is_none()
        {
            world.gap(Gap::ClientEndedEarly);
        }
    }

    fn data(&self) -> Option<&dyn Data> {
        Some(self)
    }

    fn evidence(&self, world: &mut World<'_>, is_whole: bool) -> Vec<(Row, u64)> {
        proof::add_evidence(world, is_whole);
        Vec::new()
    }
}

impl Data for OfClient {
    fn probe(&self, world: &mut World<'_>, node: usize) -> Result<bool, Stop> {
        Ok(!self.has_dump(world) || contents::dump(world, node)?.is_ok())
    }

    fn comparison(&self, world: &World<'_>, occasion: Occasion) -> Option<Box<dyn Comparison>> {
        comparison::begin(world, occasion)
    }

    fn has_dump(&self, world: &World<'_>) -> bool {
        world.system().client.dump.is_some()
    }

    fn dump(&self, world: &mut World<'_>, node: usize) -> Result<Result<Contents, CommandError>, Stop> {
        match contents::dump_from(world, world.machines().operator(), node)? {
            Ok(output) => contents::parse_dump(world, &output).map(Ok),
            Err(why) => Ok(Err(why)),
        }
    }

    fn excuse_loss(&self, world: &mut World<'_>, table: &str, kept: &Kept) -> Result<(), Stop> {
        if kept.keys.is_none() && self.has_program {
            world.gap(Gap::KeptWithoutDump.with(&[table]));
        }
        if kept.keys.as_ref().is_some_and(Vec::is_empty) && proof::has_writes(world) {
            world.gap(Gap::KeptNothing.with(&[table]));
        }
        if world.system().client.is_linearizable {
            world.fact(0, Fact::HistoryEnded {});
        }
        Ok(())
    }
}

fn keys<'w>(world: &'w World<'_>) -> &'w Keys {
    world.state()
}

fn keys_mut<'w>(world: &'w mut World<'_>) -> &'w mut Keys {
    world.state_mut()
}

/// The client at a position.
const fn client_id(position: usize) -> ClientId {
    ClientId { workload: KEYS, position }
}
