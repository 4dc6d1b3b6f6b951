//! Inspects the remaining steps of a procedure, to recognise a failover when it begins.
//!
//! A runbook may stop the primary first, and discard its disk only in a later `lose` or `wipe` step. The system can
//! fail over and lose writes as soon as the server stops, so the script must know at that point that a loss follows.

use super::{LossTracker, Procedure, resolve_nodes};
use crate::{
    run::world::World,
    spec::operator::{ProcedureAction, ProcedureStep},
};

/// The next step of an admin procedure that removes a node's data or starts a server. It decides whether stopping a
/// server is the beginning of a failover.
#[derive(Clone)]
pub enum NextChange {
    /// A `lose` or `wipe` step destroys the disks of `nodes`. `may_lose` is its `may-lose` key.
    Loss { nodes: Vec<usize>, may_lose: Option<bool> },
    /// A `start` step, or a loss whose node is not known in advance because it names a role.
    StartOrUnknownLoss,
}

/// Checks whether an admin procedure begins a failover by stopping the servers of `stopped`. If so, returns the
/// replicas that will remain.
///
/// It does if it destroys the disk of one of those nodes before it next starts a server, and that step may lose writes.
pub fn failover_survivors(world: &World<'_>, procedure: &Procedure<'_>, stopped: &[usize]) -> Option<Vec<usize>> {
    let Some(NextChange::Loss { nodes: lost, may_lose }) = next_change(world, procedure) else { return None };
    if !lost.iter().any(|node| stopped.contains(node)) {
        return None;
    }
    procedure.losses.survivors_if_lossy(world.machines(), &lost, may_lose)
}

/// Whether the `[admin.NAME]` table at `table_index` may lose writes if it works on `target`. A step with a role is
/// taken to mean that node.
pub fn may_lose_writes(world: &World<'_>, table_index: usize, target: usize) -> bool {
    let peers = world.machines().peers(target);
    let mut losses = LossTracker::default();
    world.system().operator.admins[table_index].steps.iter().any(|step| {
        let nodes = resolve_nodes(world, &step.node, target, &peers).unwrap_or_else(|| vec![target]);
        match step.action {
            ProcedureAction::Lose { may_lose } | ProcedureAction::Wipe { may_lose } => {
                let is_lossy = losses.survivors_if_lossy(world.machines(), &nodes, may_lose).is_some();
                losses.wiped_nodes.extend(nodes);
                is_lossy
            }
            ProcedureAction::Start(_) => {
                losses.wiped_nodes.retain(|node| !nodes.contains(node));
                false
            }
            ProcedureAction::Remember => true,
            ProcedureAction::Admin(nested) => nodes.into_iter().any(|node| may_lose_writes(world, nested, node)),
            _ => false,
        }
    })
}

/// Finds the first `lose`, `wipe` or `start` step that an admin procedure will execute after its current step, in its
/// own table or in those that called it.
pub fn next_change(world: &World<'_>, procedure: &Procedure<'_>) -> Option<NextChange> {
    let remaining_steps = &procedure.table.steps[procedure.step_number as usize..];
    first_change_in_steps(world, remaining_steps, procedure.target, &procedure.peers)
        .or_else(|| procedure.next_change_in_callers.clone())
}

/// Finds the first `lose`, `wipe` or `start` step that would run if the `[admin.NAME]` table at `table_index` were
/// executed for each of `targets` in turn.
pub fn first_change_in_table(world: &World<'_>, table_index: usize, targets: &[usize]) -> Option<NextChange> {
    let steps = &world.system().operator.admins[table_index].steps;
    targets.iter().find_map(|&target| first_change_in_steps(world, steps, target, &world.machines().peers(target)))
}

/// Finds the first `lose`, `wipe` or `start` among the `steps` of an admin procedure, including the tables that they
/// call. `target` and `peers` are the nodes that `same` and `others` refer to in those steps.
fn first_change_in_steps(
    world: &World<'_>,
    steps: &[ProcedureStep],
    target: usize,
    peers: &[usize],
) -> Option<NextChange> {
    steps.iter().find_map(|step| {
        let nodes = resolve_nodes(world, &step.node, target, peers);
        match (&step.action, nodes) {
            (ProcedureAction::Lose { may_lose } | ProcedureAction::Wipe { may_lose }, Some(nodes)) => {
                Some(NextChange::Loss { nodes, may_lose: *may_lose })
            }
            (ProcedureAction::Lose { .. } | ProcedureAction::Wipe { .. } | ProcedureAction::Start(_), _) => {
                Some(NextChange::StartOrUnknownLoss)
            }
            (ProcedureAction::Admin(table_index), Some(nodes)) => first_change_in_table(world, *table_index, &nodes),
            // A role cannot be resolved in advance, so assume the current target.
            (ProcedureAction::Admin(table_index), None) => first_change_in_table(world, *table_index, &[target]),
            _ => None,
        }
    })
}
