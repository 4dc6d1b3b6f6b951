//! The programs that make the operations on keys.

use machine::Program;

use super::bursts::Bursts;
use crate::{
    client::{
        Commands,
        orders::{Kind, Order},
    },
    run::parts::commands::{of_client, own_client},
    spec::machines::Machines,
};

/// The program that makes the operations on keys of a client.
pub fn operations(machines: &Machines<'_>, number: usize) -> Program {
    match &machines.system.client.command {
        Some(command) => of_client(machines, command, number),
        None => with_commands(machines, number, Vec::new()),
    }
}

/// The program that makes the operations on keys of a client on the real kernel, where no run gives orders.
pub fn operations_without_a_run(machines: &Machines<'_>, number: usize) -> Program {
    if machines.system.client.command.is_some() {
        return operations(machines, number);
    }
    let kinds: Vec<Kind> = commands(machines).into_iter().map(|(kind, _)| kind).collect();
    with_commands(machines, number, Bursts::new(machines.plan).whole(machines, number, &kinds))
}

/// The client that runs the commands `write`, `read`, `remove` and `cas`.
pub fn with_commands(machines: &Machines<'_>, number: usize, orders: Vec<Order>) -> Program {
    own_client(machines, number, Commands::Keys(commands(machines)), Some(orders))
}

fn commands(machines: &Machines<'_>) -> Vec<(Kind, String)> {
    let client = &machines.system.client;
    let all = [
        (Kind::Write, &client.write),
        (Kind::Read, &client.read),
        (Kind::Remove, &client.remove),
        (Kind::Cas, &client.cas),
    ];
    all.into_iter().filter_map(|(kind, command)| Some((kind, command.clone()?))).collect()
}
