//! Enforces `at-most-out`. The run does that itself, because the time of a machine's return is not in the plan.

use std::collections::BTreeSet;

use super::World;
use crate::{
    run::state::NoEffect,
    spec::steps::{Action, DiskFault},
};

/// Fails if too many machines of one kind would be out after `action`, whose target is `node`.
pub fn admit(world: &World<'_>, action: &Action, node: Option<usize>) -> Result<(), NoEffect> {
    if world.run.system.limits.out_max.is_none() {
        return Ok(());
    }
    admit_victims(world, &victims(world, action, node))
}

/// Fails if too many machines of one kind would be out together with `new`.
pub fn admit_victims(world: &World<'_>, new: &[usize]) -> Result<(), NoEffect> {
    let World { run, servers, faults, .. } = world;
    let Some(out_max) = run.system.limits.out_max else { return Ok(()) };
    // A disk fault has no end, so it counts until the next `heal`.
    let lasting = faults.active_steps().chain(faults.disk_fault_steps().iter().copied());
    let faulted: BTreeSet<usize> = lasting
        .flat_map(|position| victims(world, &run.plan.steps[position].action, run.target_node(position)))
        .collect();

    for kind in new.iter().map(|node| &run.system.nodes[*node].kind) {
        let group: Vec<usize> = run.system.members().filter(|node| run.system.nodes[*node].kind == *kind).collect();
        // A forced recovery removes the lost machines from their group.
        let is_recovered = 2 * group.iter().filter(|node| run.machines.is_absent(**node)).count() >= group.len();
        let is_out = |node: &&usize| match run.machines.is_absent(**node) {
            true => !is_recovered,
            false => new.contains(node) || faulted.contains(node) || !servers.is_serving(**node),
        };
        if group.iter().filter(is_out).count() as u64 > out_max {
            return Err(NoEffect::TooManyOut { kind: kind.clone(), out_max });
        }
    }
    Ok(())
}

fn victims(world: &World<'_>, action: &Action, node: Option<usize>) -> Vec<usize> {
    use Action::{
        Damage, DiskFull, Failpoint, Isolate, Kill, KillProcess, NewAddress, Partition, Pause, PowerLoss, Restart,
        Stall, Start, Upgrade,
    };
    match action {
        Action::DiskFault { kind: DiskFault::Stall, .. } => Vec::new(),
        Start { .. } if node.is_some_and(|node| !world.servers.is_running(node)) => Vec::new(),
        Kill { .. }
        | KillProcess { .. }
        | Restart { .. }
        | Upgrade { .. }
        | Start { .. }
        | PowerLoss { .. }
        | Pause { .. }
        | Isolate { .. }
        | Stall { .. }
        | Action::DiskFault { .. }
        | DiskFull { .. }
        | Damage { .. }
        | Failpoint { .. }
        | NewAddress { .. } => Vec::from_iter(node),
        Partition { sides, .. } => {
            let nodes_of = |side: &Vec<_>| -> Vec<usize> {
                side.iter()
                    .flat_map(|name: &harness::plan::Endpoint| world.run.machines.resolve_name(name.as_str()))
                    .collect()
            };
            let mut sides: Vec<_> = sides.0.iter().map(nodes_of).collect();
            sides.sort_by_key(Vec::len);
            sides.pop();
            sides.concat()
        }
        _ => Vec::new(),
    }
}
