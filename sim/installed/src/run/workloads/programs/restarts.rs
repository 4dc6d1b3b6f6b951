//! Starts the programs again that have exited, because one that gave up cannot show that a server stays silent.
//!
//! Such a program may expect an empty system, and the invariants may expect it to run once. So only its answers count.

use harness::{plan::Nanos, run::Failure, verdict::Class};
use machine::cluster::{HostId, ProgramId};

use super::{clear_machine, has_lost_machine, received_bytes, start, states};
use crate::{
    facts::frozen::NoRecovery,
    run::{phases::recovery::report_no_recovery, state::Stop, world::World},
    spec::terms::CoverageGap,
};

/// The time between two starts of a program that gives up again.
const RESTART_INTERVAL: Nanos = Nanos::secs(1);

struct Restarted {
    number: usize,
    host: usize,
    program: ProgramId,
    before: Activity,
    /// Whether it has reported facts. That is unknown if it shares its machine.
    owes_fact: bool,
}

/// The totals of a client machine.
#[derive(Clone, Copy)]
struct Activity {
    sent_bytes: u64,
    received_bytes: u64,
    facts: u64,
}

impl Activity {
    fn on(world: &World<'_>, host: usize) -> Self {
        let sent = |node: usize| world.run().cluster.wire.delivered(host as HostId, node as HostId);
        Self {
            sent_bytes: world.machines().nodes().map(sent).sum(),
            received_bytes: received_bytes(world, host),
            facts: world.run().fact_count(host),
        }
    }
}

impl Restarted {
    fn has_asked(&self, world: &World<'_>) -> bool {
        Activity::on(world, self.host).sent_bytes > self.before.sent_bytes
    }

    fn has_reply(&self, world: &World<'_>) -> bool {
        Activity::on(world, self.host).received_bytes > self.before.received_bytes
    }

    /// A reply may be an error or a handshake, so a program that has reported facts must do that again.
    fn is_done(&self, world: &World<'_>) -> bool {
        let has_fact = !self.owes_fact || Activity::on(world, self.host).facts > self.before.facts;
        self.has_reply(world) && has_fact || !self.has_asked(world) && world.programs().has_exited(self.program)
    }
}

pub fn require_answers(world: &mut World<'_>) -> Result<(), Stop> {
    let mut exited = Vec::new();
    for (number, (host, is_running)) in states(world).into_iter().enumerate() {
        if !is_running && Activity::on(world, host).received_bytes > 0 {
            exited.push(number);
        }
    }
    if exited.is_empty() || !world.faults().any_injected() {
        return Ok(());
    }
    if has_lost_machine(world) {
        world.record_gap(CoverageGap::ExitedPrograms);
        return Ok(());
    }

    world.stop_event_feed();
    // Traffic is counted by machine, so programs that share one take turns.
    let hosts = world.system().client.count as usize;
    exited.chunk_by(|one, next| one / hosts == next / hosts).try_for_each(|numbers| restart(world, numbers))
}

/// Starts programs on different machines again, and waits for their answers.
fn restart(world: &mut World<'_>, numbers: &[usize]) -> Result<(), Stop> {
    let hosts: Vec<usize> = states(world).into_iter().map(|(host, _)| host).collect();
    let mut waiting = Vec::new();
    for &number in numbers {
        let is_shared = hosts.iter().filter(|host| **host == hosts[number]).count() > 1;
        if is_shared {
            clear_machine(world, hosts[number]);
        }
        let (program, host) = start(world, number)?;
        let before = Activity::on(world, host);
        waiting.push(Restarted { number, host, program, before, owes_fact: before.facts > 0 && !is_shared });
    }
    let limit = world.system().limits.recovery;
    let deadline_ns = world.deadline_after(limit);
    while !waiting.is_empty() && world.now_ns() < deadline_ns {
        let next_ns = world.deadline_after(RESTART_INTERVAL);
        world.run_until(next_ns, &|world| waiting.iter().all(|client| client.is_done(world)))?;
        for done in Vec::from_iter(waiting.extract_if(.., |client| client.is_done(world))) {
            world.cluster().kill_program(done.program);
        }
        for client in &mut waiting {
            if world.programs().has_exited(client.program) {
                (client.program, _) = start(world, client.number)?;
            }
        }
    }

    waiting.iter().for_each(|client| world.cluster().kill_program(client.program));
    waiting.retain(|client| client.has_asked(world));
    let subject = |client: &Restarted| format!("the program on {} was started again", world.machine_name(client.host));
    if let Some(client) = waiting.iter().find(|client| !client.has_reply(world)) {
        let message = format!("{}, and got no answer within {limit} after all faults ended", subject(client));
        let node = world.machines().data_nodes().first().copied().unwrap_or(0);
        return report_no_recovery(world, node, message, &NoRecovery::client_unanswered());
    }
    let Some(client) = waiting.first() else { return Ok(()) };
    let detail = format!("{}, and got replies but reported no fact; let it retry until the run ends", subject(client));
    Err(Stop::Failed(Failure { class: Class::Unarmed, check: "operations-succeed", detail }))
}
