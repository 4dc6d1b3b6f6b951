//! Finds the machines that steps name: by name, by kind, by role, or by what happened before.

use harness::plan::Nanos;

use super::World;
use crate::{
    last_words::shown,
    run::{
        core::{Core, NoEffect, Phase, RoleError, Stop},
        parts::commands::of_client,
    },
    spec::{
        obligations::Sort,
        operator::{BY_TRAFFIC, SAME},
        steps::Kind,
    },
};

/// The time that the command of a role may take.
const ROLE_MAX: Nanos = Nanos::secs(5);

/// The machine that a step of the plan names.
pub fn target(world: &mut World<'_>, position: usize, name: &str) -> Result<Result<usize, NoEffect>, Stop> {
    if let Some(node) = world.core.machines.called(name).first() {
        return Ok(Ok(successor(&world.core, position, *node).unwrap_or(*node)));
    }
    let is_role = world.core.system.operator.roles.iter().any(|(role, _)| role == name);
    if let Some(place) = BY_TRAFFIC.iter().position(|known| *known == name && !is_role) {
        let mut nodes = world.core.machines.members();
        nodes.retain(|node| world.servers.runs(*node) && !world.core.system.nodes[*node].is_kept_up);
        return Ok(world.traffic.ranked(&world.core, nodes).get(place).copied().ok_or(NoEffect::TooFewMachinesUp));
    }
    if name != SAME {
        return Ok(role(world, name)?.map_err(NoEffect::Role));
    }
    let subject = world.core.subject(position).filter(|node| !world.core.system.nodes[*node].is_kept_up);
    Ok(subject.ok_or(NoEffect::NoEarlierMachine))
}

/// The spare machine that gets a fault in the place of a lost node, once all data has moved to spare machines. Random
/// plans name only the first members, so no fault would test the data after a restore.
fn successor(core: &Core<'_>, position: usize, node: usize) -> Option<usize> {
    let kind = core.plan.steps[position].action.sort();
    let nodes = &core.system.nodes;
    // These steps need a table, a release or files of the named machine.
    let is_bound = kind.is_passive() || [Kind::Admin, Kind::Upgrade, Kind::Damage].contains(&kind);
    let mut holders = core.machines.holders();
    if is_bound || holders.iter().any(|holder| !nodes[*holder].is_spare) {
        return None;
    }
    holders.retain(|holder| !nodes[*holder].is_kept_up);
    let place = core.system.holders().iter().position(|first| *first == node)?;
    holders.into_iter().cycle().nth(place)
}

/// Asks which machine has a role.
pub fn role(world: &mut World<'_>, name: &str) -> Result<Result<usize, RoleError>, Stop> {
    let (_, command) = world.core.system.operator.roles.iter().find(|(known, _)| known == name).expect("a role");
    let program = of_client(&world.core.machines, command, 0);
    let output = match world.ask(world.core.machines.operator(), &program, ROLE_MAX)? {
        Ok(output) => output,
        Err(source) => return Ok(Err(RoleError::CommandFailed { role: name.to_owned(), source })),
    };

    let Some(node) = world.core.system.nodes.iter().position(|node| node.name == output.trim()) else {
        let role = name.to_owned();
        return Ok(Err(match output.trim() {
            "" => RoleError::Vacant { role },
            other => RoleError::UnknownMachine { role, printed: shown(other) },
        }));
    };
    if world.core.phase() >= Phase::Work {
        world.core.witness.meet(Sort::Role.named(name));
    }
    Ok(Ok(node))
}
