//! Builds the client programs of the key-value workload from the `[client]` table.
//!
//! A client is either the user's `command`, or Reenact's built-in client, which runs one of the user's shell commands
//! for each operation.

use machine::Program;

use super::bursts::BurstGenerator;
use crate::{
    client::{
        ClientCommands,
        orders::{KeyOperation, Order},
    },
    run::components::commands::{builtin_client_program, client_shell_program},
    spec::machines::Machines,
};

/// Returns the program for the key-value client with this `$CLIENT` number: the user's `command` if there is one, and
/// otherwise the built-in client that runs the user's shell commands.
pub fn client_program(machines: &Machines<'_>, number: usize) -> Program {
    match &machines.system.client.command {
        Some(command) => client_shell_program(machines, command, number),
        None => shell_command_client(machines, number, Vec::new()),
    }
}

/// Returns the program for a key-value client that `bench` runs on the real kernel. No simulated run can send it
/// operations there, so the built-in client receives all of its operations up front.
pub fn standalone_client_program(machines: &Machines<'_>, number: usize) -> Program {
    if machines.system.client.command.is_some() {
        return client_program(machines, number);
    }
    let kinds: Vec<KeyOperation> = shell_commands(machines).into_iter().map(|(kind, _)| kind).collect();
    let orders = BurstGenerator::new(machines.plan).orders_for_whole_run(machines, number, &kinds);
    shell_command_client(machines, number, orders)
}

/// Returns Reenact's built-in client, which performs key operations by running the `write`, `read`, `remove` and `cas`
/// commands of `[client]`. `orders` are batches of operations that are built into the program. They are empty if the
/// run sends the operations instead.
pub fn shell_command_client(machines: &Machines<'_>, number: usize, orders: Vec<Order>) -> Program {
    builtin_client_program(machines, number, ClientCommands::Keys(shell_commands(machines)), Some(orders))
}

/// Returns each kind of key operation for which `[client]` defines a shell command, with that command.
fn shell_commands(machines: &Machines<'_>) -> Vec<(KeyOperation, String)> {
    let config = &machines.system.client;
    let commands = [
        (KeyOperation::Write, &config.write),
        (KeyOperation::Read, &config.read),
        (KeyOperation::Remove, &config.remove),
        (KeyOperation::Cas, &config.cas),
    ];
    commands.into_iter().filter_map(|(kind, command)| Some((kind, command.clone()?))).collect()
}
