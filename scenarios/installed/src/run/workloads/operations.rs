//! The states that must survive, and the operations without a model that change them.
//!
//! A file has this workload if an invariant has `survives`. The table `[workload.operations]` is optional, because the
//! clients of other workloads may change the states, too.
//!
//! | module | contents |
//! |---|---|
//! | `state` | the expected states, and the counts of operations |
//! | `steps` | the steps that read and compare the states, and that apply operations |
//! | `readings` | reads a state until it is final, and reports the lines that stay wrong |
//! | `settler` | decides when a reading is final |

mod readings;
mod settler;
mod state;
mod steps;

use harness::{Plan, evidence::Row};

use self::state::Survival;
use super::found_if;
use crate::{
    run::{
        core::Stop,
        world::{
            World,
            workload::{Happening, Stage, States, Status, Workload},
        },
    },
    spec::{
        Installed, Parsed,
        declared::Declared,
        obligations::{Obligation, Sort},
        operations::NAME,
        settings::Holds,
    },
};

pub use self::state::{Foresight, Reading};

pub(super) const KIND: super::Kind =
    super::Kind { table: Some(NAME), read: |system, _| found_if(!system.operator.states.is_empty(), Operations) };

#[derive(Debug)]
struct Operations;

impl Declared for Operations {
    fn name(&self) -> &'static str {
        NAME
    }

    /// Only steps of the plan apply operations.
    fn has_clients(&self) -> bool {
        false
    }

    fn obligations(&self, system: &Parsed) -> Vec<Obligation> {
        system.operator.operations.iter().map(|_| Sort::Workload.named(NAME)).collect()
    }
}

impl Workload for Operations {
    fn prepare(&self, _: &Plan<Installed>, states: &mut States) -> Result<(), Stop> {
        states.add(Survival::new(states.find::<Foresight>().cloned().unwrap_or_default()));
        Ok(())
    }

    fn play(&self, world: &mut World<'_>, stage: Stage) -> Result<(), Stop> {
        match stage {
            Stage::BeforeFaults => readings::try_out(world),
            Stage::Healed => steps::end(world),
            Stage::AtRest => steps::look_at_rest(world),
            Stage::LastLook => steps::look_last(world),
            Stage::Proof => steps::demand_proof(world),
            _ => Ok(()),
        }
    }

    fn carry_out(&self, world: &mut World<'_>, position: usize) -> Result<bool, Stop> {
        let is_own = world.plan().steps[position].action.sort().is_of_state();
        if is_own {
            steps::carry_out(world, position)?;
        }
        Ok(is_own)
    }

    fn status(&self, world: &World<'_>) -> Status {
        let survival = survival(world);
        Status {
            has_checks: true,
            holds_clients: survival.holds_clients(),
            unrecorded_operations: survival.applied(),
            ..Status::default()
        }
    }

    fn note(&self, world: &mut World<'_>, happening: Happening<'_>) {
        let (survival, around) = world.lend::<Survival>();
        match happening {
            Happening::Admin(admin) => survival.note_admin(around.core, admin),
            // The parts together must keep their lines, whichever of them loses its disk.
            Happening::EmptyDisk(node) if around.core.system.nodes[node].holds != Holds::Part => {
                survival.note_empty_disk(node)
            }
            Happening::Loss { has_copy } => survival.allow_loss(has_copy),
            _ => {}
        }
    }

    fn evidence(&self, world: &mut World<'_>, _: bool) -> Vec<(Row, u64)> {
        survival(world).rows().collect()
    }
}

/// The states after the operation that a control was to find, if it got that far.
pub fn foreseen(world: &mut World<'_>) -> Option<Reading> {
    world.find_state::<Survival>()?;
    let foresight = survival_mut(world).foresight();
    foresight.results.remove(&foresight.wanted?)
}

/// The kinds of lines that the run has compared, each after the name of its invariant.
pub fn compared_lines(world: &World<'_>) -> Vec<(String, String)> {
    let compared = world.find_state::<Survival>().into_iter().flat_map(Survival::compared);
    compared
        .map(|(state, kind)| (world.system().operator.states[*state].invariant.name.clone(), kind.clone()))
        .collect()
}

fn survival<'w>(world: &'w World<'_>) -> &'w Survival {
    world.state()
}

fn survival_mut<'w>(world: &'w mut World<'_>) -> &'w mut Survival {
    world.state_mut()
}
