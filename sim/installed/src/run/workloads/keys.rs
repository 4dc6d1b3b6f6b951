//! The key-value workload, which the `[client]` table of a system file defines.
//!
//! Its clients read and write keys while faults are injected. Afterwards, the run reads each machine's keys, so that
//! the checkers can compare them with the acknowledged writes. The table may instead name a program that does its own
//! checks, or only a `verify` command.
//!
//! Every system with servers has this workload. If `[client]` defines no operations, it starts no client.
//!
//! | module | contents |
//! |---|---|
//! | `state` | tracks the client processes, sends them operations, and records their operations |
//! | `event_line` | parses the JSON lines in which clients report operations |
//! | `bursts` | generates the random operations |
//! | `programs` | builds the client programs |
//! | `requests` | performs single operations for the run itself |
//! | `trial` | checks that each operation succeeds before the first fault |
//! | `contents` | reads all keys from each machine, and compares the replicas |
//! | `comparison` | does that for a `check` step or a `sweep` step |
//! | `recovery` | waits for the clients after the faults, makes the final reads, and runs `verify` |
//! | `last_write` | checks that the system accepts a write after the faults |
//! | `read_back` | checks that a client can find each key of a sharded system |
//! | `last_calls` | checks that the other operations work after the faults |
//! | `calm_period` | generates the operations after all faults and checks |
//! | `sufficiency` | decides whether the clients tested enough for a pass to count |

mod bursts;
mod calm_period;
mod comparison;
mod contents;
mod event_line;
mod last_calls;
mod last_write;
pub mod programs;
mod read_back;
mod recovery;
mod requests;
mod state;
mod sufficiency;
mod trial;

use std::process::ExitStatus;

use harness::{Plan, evidence::Row};
use machine::cluster::ProgramId;

use self::state::KeyClients;
use super::{WorkloadKind, include_if};
use crate::{
    check::{evidence::KEY_WORKLOAD, ledger::Contents},
    facts::{Fact, excuse::RetainedData},
    run::{
        components::programs::ClientId,
        phases,
        state::{CommandError, Stop},
        world::{
            WHOLE_SYSTEM, World,
            data::{Comparison, ComparisonPurpose, DataAccess},
            workload::{Notification, OutputLine, Stage, Status, Workload, WorkloadStates},
        },
    },
    spec::{
        Installed, ParsedSystem,
        declared::Declared,
        obligations::{Obligation, ObligationKind},
        terms::CoverageGap,
    },
};

/// Registers the key-value workload for every system file that has servers.
pub(super) const KIND: WorkloadKind = WorkloadKind {
    table: None,
    parse: |system, _| include_if(system.has_servers(), KeysWorkload { has_program: system.client.has_program() }),
};

/// The workload that reads and writes keys as `[client]` describes. Its state during a run is [`KeyClients`].
#[derive(Debug)]
struct KeysWorkload {
    /// Whether `[client]` sets `command`, `write`, `read` or `remove`, so that there are clients to start.
    has_program: bool,
}

impl Declared for KeysWorkload {
    fn name(&self) -> &'static str {
        KEY_WORKLOAD
    }

    fn has_clients(&self) -> bool {
        self.has_program
    }

    fn obligations(&self, ParsedSystem { client, .. }: &ParsedSystem) -> Vec<Obligation> {
        let mut obligations = Vec::new();
        if client.dump.is_some() {
            obligations.push(ObligationKind::Dump.named(""));
        }
        if client.replicas_min > 0 {
            obligations.push(ObligationKind::ReplicaCount.named(&client.replicas_min.to_string()));
        }
        if client.verify.is_some() {
            obligations.push(ObligationKind::Verify.named(""));
        }
        if client.cas.is_some() {
            obligations.push(ObligationKind::Comparison.named(""));
        }
        obligations
    }
}

impl Workload for KeysWorkload {
    fn prepare(&self, plan: &Plan<Installed>, states: &mut WorkloadStates) -> Result<(), Stop> {
        states.add(KeyClients::new(plan));
        Ok(())
    }

    fn run_stage(&self, world: &mut World<'_>, stage: Stage) -> Result<(), Stop> {
        match stage {
            Stage::Trial if self.has_program => trial::run_trial(world)?,
            Stage::Work => {
                let (state, context) = world.state_with_context::<KeyClients>();
                for client in state.indices() {
                    state.send_orders(context.run, context.clients, client)?;
                }
            }
            Stage::Ready => recovery::wait_for_clients(world)?,
            Stage::InspectData => recovery::check_final_contents(world)?,
            Stage::FinalReads => last_write::check_final_write(world)?,
            Stage::Finish => recovery::shut_down_clients(world)?,
            Stage::AtRest => recovery::verify(world)?,
            Stage::LastCalls => {
                read_back::check_sharded_reads(world)?;
                last_calls::check_remaining_operations(world)?;
            }
            Stage::MoreWork => last_calls::write_each_key(world)?,
            Stage::CalmPeriod if key_clients(world).has_history() => {
                phases::calm_period::run(world, &calm_period::Keys)?;
            }
            Stage::Sufficiency => {
                sufficiency::check_sufficient(world)?;
                sufficiency::record_gaps(world);
            }
            _ => {}
        }
        Ok(())
    }

    fn status(&self, world: &World<'_>) -> Status {
        let state = key_clients(world);
        Status {
            changes_data: self.has_program,
            has_checks: world.system().client.count > 0,
            has_history: state.has_history(),
            ignores_orders: !state.do_workload_clients_take_orders(),
            ..Status::default()
        }
    }

    fn on_output_line(&self, world: &mut World<'_>, printed: &OutputLine<'_>) -> Result<bool, Stop> {
        let (state, context) = world.state_with_context::<KeyClients>();
        let client = context.programs.client_position(printed.program);
        state.handle_line(context.run, context.clients, client, printed)
    }

    fn on_exit(&self, world: &mut World<'_>, program: ProgramId, status: ExitStatus) -> Result<(), Stop> {
        let has_talked_since_first_fault = world.faults().clients_sent_since_first_fault(world.run());
        world.note_test_activity(has_talked_since_first_fault);
        let (state, context) = world.state_with_context::<KeyClients>();
        state.handle_exit(context.run, context.clients, context.programs.client_position(program), status)
    }

    fn on_notification(&self, world: &mut World<'_>, notification: Notification<'_>) {
        // A client that does its own checks may exit before the first step. It then cannot see the effect of any fault.
        if matches!(notification, Notification::FirstStep)
            && key_clients(world).have_all_exited_without_operations(world.clients())
            && world.system().client.verify.is_none()
        {
            world.record_gap(CoverageGap::ClientEndedEarly);
        }
    }

    fn data(&self) -> Option<&dyn DataAccess> {
        Some(self)
    }

    fn evidence(&self, world: &mut World<'_>, is_complete_run: bool) -> Vec<(Row, u64)> {
        sufficiency::add_evidence(world, is_complete_run);
        Vec::new()
    }
}

impl DataAccess for KeysWorkload {
    /// Runs the user's `dump` command for the node, and returns whether it succeeds. True if there is no such command.
    fn probe(&self, world: &mut World<'_>, node: usize) -> Result<bool, Stop> {
        Ok(!self.has_dump(world) || contents::run_dump(world, node)?.is_ok())
    }

    fn comparison(&self, world: &World<'_>, purpose: ComparisonPurpose) -> Option<Box<dyn Comparison>> {
        comparison::begin(world, purpose)
    }

    fn has_dump(&self, world: &World<'_>) -> bool {
        world.system().client.dump.is_some()
    }

    fn dump(&self, world: &mut World<'_>, node: usize) -> Result<Result<Contents, CommandError>, Stop> {
        match contents::run_dump_from(world, world.machines().operator(), node)? {
            Ok(output) => contents::parse_dump(world, &output).map(Ok),
            Err(error) => Ok(Err(error)),
        }
    }

    /// Lists the procedure's effect on the keys as not checked if no keys are known that must survive it. With
    /// `linearizable = true`, it also ends the history at the loss.
    fn excuse_loss(&self, world: &mut World<'_>, table: &str, kept: &RetainedData) -> Result<(), Stop> {
        if kept.keys.is_none() && self.has_program {
            world.record_gap(CoverageGap::KeptWithoutDump.with(&[table]));
        }
        if kept.keys.as_ref().is_some_and(Vec::is_empty) && sufficiency::has_acknowledged_write(world) {
            world.record_gap(CoverageGap::KeptNothing.with(&[table]));
        }
        if world.system().client.is_linearizable() {
            world.record_fact(WHOLE_SYSTEM, Fact::HistoryEnded {});
        }
        Ok(())
    }
}

/// Returns the state of the key-value workload: its client processes, and the generator of their operations.
fn key_clients<'w>(world: &'w World<'_>) -> &'w KeyClients {
    world.state()
}

/// Returns the state of the key-value workload (its client processes and their generator of operations) for
/// modification.
fn key_clients_mut<'w>(world: &'w mut World<'_>) -> &'w mut KeyClients {
    world.state_mut()
}

/// Converts an index into [`KeyClients`] to the id under which the run tracks that client process.
const fn client_id(index: usize) -> ClientId {
    ClientId { workload: KEY_WORKLOAD, position: index }
}
