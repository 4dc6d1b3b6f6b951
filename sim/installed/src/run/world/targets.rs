//! Resolves the `node` field of a plan step to a node.
//!
//! The field can hold the name or the kind of a node, a role such as `leader`, `busiest` or `second-busiest` by network
//! traffic, `same` for the node of the preceding step or event, or `faulted` and `others` for the node of the last
//! fault and its peers.

use harness::plan::{Nanos, When};

use super::{FIRST_CLIENT, World};
use crate::{
    log_tail::display_line,
    run::{
        components::commands::client_shell_program,
        state::{NoEffect, Phase, RoleError, RunState, Stop},
    },
    spec::{
        obligations::ObligationKind,
        operator::{BUSIEST_TARGETS, FAULTED, NOT, OTHERS, PREVIOUS, REPORTER, Role, SAME},
        steps::StepKind,
    },
};

/// The timeout for the command that prints which node has a role, such as `leader`.
const ROLE_COMMAND_TIMEOUT: Nanos = Nanos::secs(5);

/// Resolves `name` as [`resolve_target`] does, but returns all of the nodes that `others` stands for.
pub fn resolve_targets(
    world: &mut World<'_>,
    position: usize,
    name: &str,
) -> Result<Result<Vec<usize>, NoEffect>, Stop> {
    if name == OTHERS && !is_declared(&world.run, name) {
        return Ok(peers_of_faulted(&world.run, position));
    }
    Ok(resolve_target(world, position, name)?.map(|node| vec![node]))
}

/// Resolves `name`, the `node` field of the plan step at `position`, to a node. For a role, this runs a command, and so
/// advances simulated time. The inner error says why no node matches.
pub fn resolve_target(world: &mut World<'_>, position: usize, name: &str) -> Result<Result<usize, NoEffect>, Stop> {
    if let Some(&node) = world.run.machines.resolve_name(name).first() {
        return Ok(Ok(replacement_node(&world.run, position, node).unwrap_or(node)));
    }

    let is_role = is_declared(&world.run, name);
    if !is_role && let Some(rank) = BUSIEST_TARGETS.iter().position(|keyword| *keyword == name) {
        let mut candidates = world.run.machines.members();
        candidates.retain(|node| world.servers.is_running(*node) && !world.run.system.nodes[*node].is_kept_up);
        let busiest_first = world.traffic.busiest_first(&world.run, candidates);
        return Ok(busiest_first.get(rank).copied().ok_or(NoEffect::TooFewMachinesUp));
    }

    if name == SAME {
        let earlier_node = world.run.implied_node(position).filter(|node| !world.run.system.nodes[*node].is_kept_up);
        return Ok(earlier_node.ok_or(NoEffect::NoEarlierMachine));
    }
    if let Some(name) = name.strip_prefix(NOT) {
        return Ok(resolve_target(world, position, name)?.and_then(|node| next_running_peer(world, node)));
    }
    let run = &world.run;
    let mut chain = std::iter::successors(Some(position), |step| run.preceding_step(*step));
    match name {
        REPORTER if !is_role => {
            let waiting = chain.find(|step| matches!(run.plan.steps[*step].when, When::On(_)));
            Ok(waiting.and_then(|step| run.reporter(step)).ok_or(NoEffect::NoEarlierMachine))
        }
        PREVIOUS if !is_role => {
            Ok(chain.skip(1).find_map(|step| run.target_node(step)).ok_or(NoEffect::NoEarlierMachine))
        }
        FAULTED if !is_role => Ok(faulted_node(&world.run, position).and_then(|node| member(&world.run, node))),
        OTHERS if !is_role => Ok(peers_of_faulted(&world.run, position).map(|peers| peers[0])),
        _ => Ok(resolve_role(world, name)?.map_err(NoEffect::Role)),
    }
}

fn next_running_peer(world: &World<'_>, node: usize) -> Result<usize, NoEffect> {
    let peers = world.run.machines.peers(node).into_iter().filter(|peer| world.servers.is_running(*peer));
    peers.min_by_key(|peer| (*peer < node, *peer)).ok_or(NoEffect::TooFewMachinesUp)
}

/// Whether the system file has a machine or a role with this name, which then takes precedence over a keyword.
fn is_declared(run: &RunState<'_>, name: &str) -> bool {
    !run.machines.resolve_name(name).is_empty() || run.system.operator.roles.iter().any(|(role, _)| role == name)
}

/// Returns the node that the last fault hit, among the steps that lead up to the one at `position`.
fn faulted_node(run: &RunState<'_>, position: usize) -> Result<usize, NoEffect> {
    let is_fault = |step: &usize| {
        let kind = run.plan.steps[*step].action.step_kind();
        !kind.is_passive() && ![StepKind::Admin, StepKind::Upgrade].contains(&kind)
    };
    let mut earlier = std::iter::successors(run.preceding_step(position), |step| run.preceding_step(*step));
    let node = earlier.find(is_fault).and_then(|fault| run.affected_node(fault));
    node.filter(|node| !run.system.nodes[*node].is_kept_up).ok_or(NoEffect::NoEarlierMachine)
}

/// A fault may have hit a spare machine that has left again since.
fn member(run: &RunState<'_>, node: usize) -> Result<usize, NoEffect> {
    if run.machines.is_absent(node) { Err(NoEffect::MachineLost { machine: run.machine_name(node) }) } else { Ok(node) }
}

/// Returns at least one node.
fn peers_of_faulted(run: &RunState<'_>, position: usize) -> Result<Vec<usize>, NoEffect> {
    let peers = run.machines.peers(faulted_node(run, position)?);
    if peers.is_empty() { Err(NoEffect::TooFewMachinesUp) } else { Ok(peers) }
}

/// Redirects the fault of the plan step at `position` after all data has moved to spare nodes, as in a restore. Returns
/// the spare that takes the place of `node`, one of the original data nodes. Returns `None` if the step keeps its
/// target.
///
/// Random plans name only the original nodes. Without this redirection, no fault would test the data after a restore.
fn replacement_node(run: &RunState<'_>, position: usize, node: usize) -> Option<usize> {
    let kind = run.plan.steps[position].action.step_kind();
    let nodes = &run.system.nodes;
    // Passive steps are not faults. The other three kinds depend on the named node's admin commands, release or files.
    let needs_named_node = kind.is_passive() || [StepKind::Admin, StepKind::Upgrade, StepKind::Damage].contains(&kind);
    let mut data_nodes = run.machines.data_nodes();
    if needs_named_node || data_nodes.iter().any(|data_node| !nodes[*data_node].is_spare) {
        return None;
    }

    data_nodes.retain(|data_node| !nodes[*data_node].is_kept_up);
    let original_rank = run.system.data_nodes().iter().position(|original| *original == node)?;
    data_nodes.into_iter().cycle().nth(original_rank)
}

/// Finds the node that currently has a role, such as `leader`.
pub fn resolve_role(world: &mut World<'_>, name: &str) -> Result<Result<usize, RoleError>, Stop> {
    let (_, role) = world.run.system.operator.roles.iter().find(|(role, _)| role == name).expect("a role");
    let found = match role {
        Role::Command(command) => ask_for_role(world, name, command)?,
        Role::Fact(fact) => world.run.last_reporter(fact).ok_or_else(|| RoleError::Vacant { role: name.to_owned() }),
    };
    let Ok(node) = found else { return Ok(found) };
    if world.run.phase() >= Phase::Work {
        world.run.obligations.meet(ObligationKind::Role.named(name));
    }
    Ok(Ok(node))
}

/// Runs a role's command on the machine for admin commands, and returns the node whose name it prints.
fn ask_for_role(world: &mut World<'_>, name: &str, command: &str) -> Result<Result<usize, RoleError>, Stop> {
    let role = name.to_owned();
    let program = client_shell_program(&world.run.machines, command, FIRST_CLIENT);
    let output = match world.run_command(world.run.machines.operator(), &program, ROLE_COMMAND_TIMEOUT)? {
        Ok(output) => output,
        Err(source) => return Ok(Err(RoleError::CommandFailed { role, source })),
    };
    let node = world.run.system.nodes.iter().position(|node| node.name == output.trim());
    Ok(node.ok_or_else(|| match output.trim() {
        "" => RoleError::Vacant { role },
        other => RoleError::UnknownMachine { role, printed: display_line(other) },
    }))
}
