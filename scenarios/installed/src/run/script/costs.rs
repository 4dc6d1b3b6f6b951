//! Counts what the system costs while its clients work: messages, disk calls and system calls.
//!
//! The set-up and the questions at the end do not count. They belong to the test, and are the same with every
//! setting.

use machine::{cluster::HostId, kernel::costs::Costs};

use crate::run::world::World;

/// A cost of the machines with programs, by name.
type Count = (&'static str, fn(&Costs) -> u64);

const COUNTS: [Count; 6] = [
    ("system calls", |costs| costs.calls),
    ("disk reads", |costs| costs.reads),
    ("read bytes", |costs| costs.read_bytes),
    ("disk writes", |costs| costs.writes),
    ("written bytes", |costs| costs.written_bytes),
    ("disk syncs", |costs| costs.syncs),
];

/// The costs since the machines were made, with their names.
pub fn costs(world: &mut World<'_>) -> Vec<(&'static str, u64)> {
    let hosts: Vec<Costs> = world.machines().nodes().map(|node| world.cluster().costs(node as HostId)).collect();
    let [messages, message_bytes] = world.cluster().wire.sent;
    let of_hosts = COUNTS.iter().map(|(name, count)| (*name, hosts.iter().map(count).sum()));
    [("messages", messages), ("message bytes", message_bytes)].into_iter().chain(of_hosts).collect()
}

/// Reports the costs since `before`.
pub fn report_costs(world: &mut World<'_>, before: Vec<(&'static str, u64)>) {
    for ((name, now), (_, before)) in costs(world).into_iter().zip(before) {
        world.recorder().add_cost(name, now.saturating_sub(before));
    }
}
