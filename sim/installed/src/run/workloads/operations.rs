//! The workload that checks that state survives faults, without a model of the operations that change it.
//!
//! A *state* is the set of lines that an invariant with `property = "survives"` prints. The run pauses the clients,
//! reads the state, disrupts the system, and reads the state again. Only operations may change it.
//!
//! A system file has this workload if any invariant has that property. The `[workload.operations]` table, which applies
//! the user's own requests, is optional, because the clients of other workloads can change the state too.
//!
//! | module | contents |
//! |---|---|
//! | `state` | tracks the states that the system must return, and what the run has tested |
//! | `steps` | executes the plan steps that read and compare the states, and that apply operations |
//! | `readings` | reads a state until it settles, and reports the lines that stay wrong |
//! | `reread` | decides whether a reading is final, or when to read again |

mod readings;
mod reread;
mod state;
mod steps;

use harness::{Plan, evidence::Row};

use self::state::StateTracker;
use super::{WorkloadKind, include_if};
use crate::{
    run::{
        state::Stop,
        world::{
            World,
            workload::{Notification, Stage, Status, Workload, WorkloadStates},
        },
    },
    spec::{
        Installed, ParsedSystem,
        declared::Declared,
        obligations::{Obligation, ObligationKind},
        operations::NAME,
        settings::StoredData,
    },
};

pub use self::state::{ExpectedState, StateOutputs};

/// Registers the `operations` workload for every system file that has an invariant with `property = "survives"`.
pub(super) const KIND: WorkloadKind = WorkloadKind {
    table: Some(NAME),
    parse: |system, _| include_if(!system.operator.states.is_empty(), OperationsWorkload),
};

/// The workload that checks that only operations change the output of the `survives` invariants. Its state during a run
/// is a [`StateTracker`].
#[derive(Debug)]
struct OperationsWorkload;

impl Declared for OperationsWorkload {
    fn name(&self) -> &'static str {
        NAME
    }

    /// This workload has no clients that change data on their own: only the plan's steps apply operations.
    fn has_clients(&self) -> bool {
        false
    }

    fn obligations(&self, system: &ParsedSystem) -> Vec<Obligation> {
        if system.operator.operations.is_some() { vec![ObligationKind::Workload.named(NAME)] } else { Vec::new() }
    }
}

impl Workload for OperationsWorkload {
    fn prepare(&self, _: &Plan<Installed>, states: &mut WorkloadStates) -> Result<(), Stop> {
        let expected_state = states.find::<ExpectedState>().cloned().unwrap_or_default();
        states.add(StateTracker::new(expected_state));
        Ok(())
    }

    fn run_stage(&self, world: &mut World<'_>, stage: Stage) -> Result<(), Stop> {
        match stage {
            Stage::BeforeFaults => readings::read_initial_states(world),
            Stage::Healed => steps::compare_after_faults(world),
            Stage::AtRest => steps::check_at_rest(world),
            Stage::AfterLastStart => steps::check_at_end(world),
            Stage::Sufficiency => steps::check_sufficient(world),
            _ => Ok(()),
        }
    }

    fn execute_step(&self, world: &mut World<'_>, position: usize) -> Result<bool, Stop> {
        let is_state_step = world.plan().steps[position].action.step_kind().is_state_step();
        if is_state_step {
            steps::execute_step(world, position)?;
        }
        Ok(is_state_step)
    }

    fn status(&self, world: &World<'_>) -> Status {
        let tracker = tracker(world);
        Status {
            has_checks: true,
            needs_paused_clients: tracker.are_clients_paused(),
            unrecorded_operations: tracker.applied_operations(),
            ..Status::default()
        }
    }

    fn on_notification(&self, world: &mut World<'_>, notification: Notification<'_>) {
        let (tracker, context) = world.state_with_context::<StateTracker>();
        match notification {
            Notification::Admin(admin) => tracker.record_admin_start(context.run, admin),
            // The lines of all shards are compared together, and must survive even if one shard loses its disk.
            Notification::EmptyDisk(node) if context.run.system.nodes[node].stores != StoredData::Part => {
                tracker.record_wiped_disk(node)
            }
            Notification::Loss { has_copy: false, unstated_in } => tracker.allow_total_loss(context.run, unstated_in),
            _ => {}
        }
    }

    fn evidence(&self, world: &mut World<'_>, _: bool) -> Vec<(Row, u64)> {
        tracker(world).evidence_rows()
    }
}

/// Takes the output of the `survives` invariants after the operation of a `begin` step, if this is a control run that
/// executed that operation without faults. The real run later compares with that output. Returns `None` for any other
/// run, or if the control run did not get that far.
pub fn take_control_result(world: &mut World<'_>) -> Option<StateOutputs> {
    // Return early if the run does not have this workload.
    world.find_state::<StateTracker>()?;
    let expected_state = tracker_mut(world).expected_state();
    expected_state.after_operation.remove(&expected_state.control_step?)
}

/// Lists the kinds of lines in the output of `survives` invariants that the run compared across a fault or between
/// replicas. Each entry is an invariant's name and a kind, which is the first word of a line.
pub fn compared_line_kinds(world: &World<'_>) -> Vec<(String, String)> {
    let Some(tracker) = world.find_state::<StateTracker>() else { return Vec::new() };
    let states = &world.system().operator.states;
    tracker.compared_kinds().iter().map(|(index, kind)| (states[*index].invariant.name.clone(), kind.clone())).collect()
}

/// Returns the state of the `operations` workload: the lines that the `survives` invariants must print next, and what
/// the run has tested.
fn tracker<'w>(world: &'w World<'_>) -> &'w StateTracker {
    world.state()
}

/// Returns the state of the `operations` workload, which tracks the output of the `survives` invariants, for
/// modification.
fn tracker_mut<'w>(world: &'w mut World<'_>) -> &'w mut StateTracker {
    world.state_mut()
}
