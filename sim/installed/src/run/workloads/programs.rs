//! Runs the `programs` of `[client]`: clients that only use the system, and report facts for the monitor.

mod restarts;

use std::process::ExitStatus;

use machine::cluster::{HostId, ProgramId};

use super::{WorkloadKind, include_if};
use crate::{
    facts::frozen::FrozenText,
    log_tail::{LogTail, display_line},
    run::{
        components::{commands::client_shell_program, programs::Owner},
        state::Stop,
        world::{
            World,
            workload::{OutputLine, Stage, Status, Workload},
        },
    },
    spec::{ParsedSystem, declared::Declared, obligations::Obligation},
};

pub(super) const KIND: WorkloadKind =
    WorkloadKind { table: None, parse: |system, _| include_if(!system.client.programs.is_empty(), Programs) };

const NAME: &str = "programs";

#[derive(Debug)]
struct Programs;

struct Started(Vec<Client>);

struct Client {
    program: ProgramId,
    host: usize,
    log_tail: LogTail,
    is_dismissed: bool,
}

impl Client {
    fn dismiss(&mut self) -> ProgramId {
        self.is_dismissed = true;
        self.program
    }
}

#[derive(Debug, thiserror::Error)]
#[error("a program of the client fails with {0}: {1}")]
struct ProgramFails(ExitStatus, String);

impl FrozenText for ProgramFails {
    fn frozen_text(&self) -> String {
        format!("program: {}", self.1)
    }
}

/// Returns the machine of each program, and whether that program is still running.
pub(super) fn states(world: &World<'_>) -> Vec<(usize, bool)> {
    let clients = world.find_state::<Started>().into_iter().flat_map(|started| &started.0);
    clients.map(|client| (client.host, !world.programs().has_exited(client.program))).collect()
}

/// Returns the number of bytes that a client machine has received from the nodes.
pub(super) fn received_bytes(world: &World<'_>, host: usize) -> u64 {
    world.machines().nodes().map(|node| world.run().cluster.wire.delivered(node as HostId, host as HostId)).sum()
}

/// Whether a machine is gone for good. A program may know only that one.
pub(super) fn has_lost_machine(world: &World<'_>) -> bool {
    world.system().members().any(|node| world.machines().is_absent(node) && !world.servers().is_finished_job(node))
}

/// Kills the programs of a machine, so that its traffic shows the answers to the next one.
fn clear_machine(world: &mut World<'_>, host: usize) {
    let Started(clients) = world.state_mut();
    let killed: Vec<_> = clients.iter_mut().filter(|client| client.host == host).map(Client::dismiss).collect();
    killed.into_iter().for_each(|program| world.cluster().kill_program(program));
}

/// Returns `None` for a program that was dismissed or started again, whose exit does not count.
fn find_client<'w>(world: &'w mut World<'_>, program: ProgramId) -> Option<&'w mut Client> {
    let Started(clients) = world.state_mut();
    clients.iter_mut().find(|client| client.program == program && !client.is_dismissed)
}

/// Starts the program at this position, and returns it with its machine.
fn start(world: &mut World<'_>, number: usize) -> Result<(ProgramId, usize), Stop> {
    let config = &world.system().client;
    let host = world.machines().client(number % config.count as usize);
    let program = client_shell_program(world.machines(), &config.programs[number], number);
    Ok((world.spawn(host, Owner::Workload(NAME), &program)?, host))
}

impl Declared for Programs {
    fn name(&self) -> &'static str {
        NAME
    }

    fn obligations(&self, _: &ParsedSystem) -> Vec<Obligation> {
        Vec::new()
    }
}

impl Workload for Programs {
    fn run_stage(&self, world: &mut World<'_>, stage: Stage) -> Result<(), Stop> {
        match stage {
            Stage::Work => {
                let mut clients = Vec::new();
                for number in 0..world.system().client.programs.len() {
                    let (program, host) = start(world, number)?;
                    clients.push(Client { program, host, log_tail: LogTail::default(), is_dismissed: false });
                }
                world.add_state(Started(clients));
                Ok(())
            }
            Stage::RestartClients => restarts::require_answers(world),
            _ => Ok(()),
        }
    }

    fn status(&self, _: &World<'_>) -> Status {
        Status { changes_data: true, ..Status::default() }
    }

    fn on_output_line(&self, world: &mut World<'_>, printed: &OutputLine<'_>) -> Result<bool, Stop> {
        if let Some(client) = find_client(world, printed.program) {
            client.log_tail.push_line(printed.at_ns, printed.line);
        }
        Ok(false)
    }

    fn on_exit(&self, world: &mut World<'_>, program: ProgramId, status: ExitStatus) -> Result<(), Stop> {
        let Some(client) = find_client(world, program).filter(|_| !status.success()) else { return Ok(()) };
        let (host, last_lines) = (client.host, client.log_tail.error_line().unwrap_or_default());
        world.record_verdict(host, Err(ProgramFails(status, display_line(&last_lines))))
    }
}
