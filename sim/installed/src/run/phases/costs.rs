//! Measures the system's costs during the fault phase: network messages, disk calls and system calls.
//!
//! The setup and the final checks are excluded. They belong to the test rather than to the system, and are the same for
//! every setting.

use machine::{cluster::HostId, kernel::costs::Costs};

use crate::run::world::World;

/// The name of a cost in the output, and the function that reads it from one machine's counters.
type NodeCost = (&'static str, fn(&Costs) -> u64);

/// The costs that are summed over all nodes. Client machines do not contribute.
const NODE_COSTS: [NodeCost; 6] = [
    ("system calls", |costs| costs.calls),
    ("disk reads", |costs| costs.reads),
    ("read bytes", |costs| costs.read_bytes),
    ("disk writes", |costs| costs.writes),
    ("written bytes", |costs| costs.written_bytes),
    ("disk syncs", |costs| costs.syncs),
];

/// Returns the name of each cost with its total since the run began: the messages between all machines, and the system
/// calls and disk I/O of the nodes.
pub fn current_totals(world: &mut World<'_>) -> Vec<(&'static str, u64)> {
    let per_node: Vec<Costs> = world.machines().nodes().map(|node| world.cluster().costs(node as HostId)).collect();
    let [messages, message_bytes] = world.cluster().wire.sent;

    let mut totals = vec![("messages", messages), ("message bytes", message_bytes)];
    for (name, read_counter) in NODE_COSTS {
        totals.push((name, per_node.iter().map(read_counter).sum()));
    }
    totals
}

/// Adds to the run's result how much each cost, such as the number of disk syncs, has grown since `baseline`. That is
/// an earlier result of [`current_totals`].
pub fn record_since(world: &mut World<'_>, baseline: Vec<(&'static str, u64)>) {
    for ((name, total), (_, earlier_total)) in current_totals(world).into_iter().zip(baseline) {
        world.recorder().add_cost(name, total.saturating_sub(earlier_total));
    }
}
