//! Passes what programs, disks and the network have done to the parts that it concerns.
//!
//! The machine reports a file operation only while a step waits for one, because each report costs a switch of threads.

use std::process::ExitStatus;

use harness::{
    event::{NodeId, SimulatorEvent, Text},
    recorder::Stamp,
};
use machine::{
    cluster::{Event, FileChange, Happened, ProgramId, Watched},
    wire::Carried,
};

use super::{
    World,
    workload::{Happening, Printed},
};
use crate::{
    facts::{FILE_WRITTEN, Fact, MESSAGE_RECEIVED, MESSAGE_SENT},
    run::{
        core::{Core, Phase, Stop},
        parts::{
            invariants,
            programs::{ClientId, Owner},
        },
    },
};

/// The facts of file operations.
const OF_FILES: [&str; 6] =
    ["file-created", "file-synced", "dir-synced", "file-truncated", "file-renamed", "file-removed"];

#[derive(Default)]
pub struct News {
    /// The number of messages that reports know.
    messages: u64,
}

/// Lets the machine report the calls that a step waits for.
pub fn watch(core: &mut Core<'_>) {
    let now_ns = core.cluster.now_ns();
    let mut watched = Watched::default();
    if core.phase() == Phase::Work {
        core.recorder.for_each_awaited_fact(now_ns, |fact| match fact {
            "log" => watched.output = true,
            FILE_WRITTEN => watched.writes = true,
            MESSAGE_SENT | MESSAGE_RECEIVED => watched.messages = true,
            _ => watched.files |= OF_FILES.contains(&fact),
        });
    }
    if core.observer.is_some() && core.phase() >= Phase::Work {
        (watched.files, watched.output) = (true, true);
    }
    core.cluster.watch(watched, core.system.nodes.len());
}

/// Passes on everything since the last call.
pub fn take(world: &mut World<'_>) -> Result<(), Stop> {
    let begun = world.clients.begun();
    world.faults.throttle(&mut world.core, begun);
    world.pairs.follow_clients(&world.core, &world.faults, &world.servers, begun);
    world.traffic.follow(&mut world.core);
    world.servers.watch_ports(&mut world.core);
    report_messages(world);
    world.calls.take(&mut world.core, &world.programs);
    take_file_changes(&mut world.core);
    take_messages(&mut world.core);
    take_events(world)?;
    world.entries.take(&mut world.core);
    world.logs.follow_files(&mut world.core, false)?;
    let (servers, mut around) = world.for_servers();
    servers.watch_reports(&mut around);
    servers.watch_background(&mut around)?;
    world.faults.end_holds_of_ended(&mut world.core, |node| world.servers.runs(node));
    for node in world.core.machines.nodes() {
        if world.servers.notice_start(&mut world.core, node) {
            world.question(node, !invariants::are_rare(&world.core))?;
        }
    }
    world.operator.follow(&mut world.core, &mut world.programs)?;
    let (questions, mut around) = world.for_questions();
    questions.follow(&mut around)
}

/// Passes on what the network has carried, if the run is made for a report.
fn report_messages(World { core, news, .. }: &mut World<'_>) {
    let Some(carried) = core.cluster.wire.log.as_mut().map(std::mem::take) else { return };
    let step = core.cluster.trace().0.count;
    for Carried { from, to, sent_ns, ended_ns, fate, bytes, text } in carried {
        if from == to {
            continue;
        }
        news.messages += 1;
        let describe = move || match &text {
            Some(text) => format!("{bytes} bytes: {}", text.escape_debug()),
            None => format!("{bytes} bytes"),
        };
        let times = (Stamp { step, time_ns: sent_ns }, Stamp { step, time_ns: ended_ns });
        core.recorder.message(news.messages, (from as NodeId, to as NodeId), times, fate, Box::new(describe));
    }
}

/// Records the file operations that the machine has reported.
fn take_file_changes(core: &mut Core<'_>) {
    for (host, change) in core.cluster.take_file_changes() {
        let node = host as usize;
        let text = Text::from;
        let event = match change {
            _ if node >= core.system.nodes.len() => continue,
            FileChange::Created(path) => SimulatorEvent::FileCreated { path: text(path) },
            FileChange::Synced(path) => {
                let file = core.cluster.disk_path(host, &path).metadata().ok();
                SimulatorEvent::FileSynced { path: text(path), durable: file.map_or(0, |file| file.len()) }
            }
            FileChange::DirectorySynced(path) => SimulatorEvent::DirSynced { path: text(path) },
            FileChange::Truncated(path, len) => SimulatorEvent::FileTruncated { path: text(path), len },
            FileChange::Renamed(from, to) => SimulatorEvent::FileRenamed { from: text(from), to: text(to) },
            FileChange::Removed(path) => SimulatorEvent::FileRemoved { path: text(path) },
            FileChange::Written(path) => {
                core.fact(node, Fact::FileWritten { path: text(path) });
                continue;
            }
            _ => continue,
        };
        core.happened(node, event);
    }
}

/// Records the messages that the machine has reported. An address may belong to no machine.
fn take_messages(core: &mut Core<'_>) {
    for message in core.cluster.take_messages() {
        let Some(peer) = core.machines.names().get(message.peer as usize).map(|name| Text::from(&name[..])) else {
            continue;
        };
        let fact = if message.is_sent { Fact::MessageSent { to: peer } } else { Fact::MessageReceived { from: peer } };
        core.fact(message.host as usize, fact);
    }
}

fn take_events(world: &mut World<'_>) -> Result<(), Stop> {
    let mut ends = Vec::new();
    for Event { at_ns, program, what } in world.core.cluster.take_events() {
        world.delays.take(&mut world.core, at_ns);
        match what {
            Happened::Printed(text) => printed(world, program, 0, &text, at_ns)?,
            Happened::Complained(text) => printed(world, program, 1, &text, at_ns)?,
            Happened::Missed(call) if world.programs.misses(&call) => {
                world.tell(Happening::MissingCall { host: world.programs.place(program).1, call: &call });
                let line = format!("(the simulated machine does not know the call `{call}`)");
                world.logs.line(&mut world.core, world.programs.place(program).1, &line, at_ns)?;
            }
            Happened::Missed(_) => {}
            Happened::Ended(status) => ends.push((program, status)),
        }
    }
    world.delays.take(&mut world.core, u64::MAX);
    for note in world.core.cluster.take_notes() {
        world.noted(world.programs.place(note.program).1, &note.line)?;
    }
    for death in world.core.cluster.take_deaths() {
        if let (Owner::Server(node), _) = world.programs.place(death.program) {
            end_lines(world, death.program)?;
            let (servers, mut around) = world.for_servers();
            servers.died(&mut around, node, &death)?;
        }
    }
    ends.into_iter().try_for_each(|(program, status)| ended(world, program, status))
}

/// The first process of a program has ended.
fn ended(world: &mut World<'_>, program: ProgramId, status: ExitStatus) -> Result<(), Stop> {
    end_lines(world, program)?;
    world.programs.ended(program, status);
    match world.programs.place(program).0 {
        Owner::Harness => Ok(()),
        Owner::Server(node) => {
            let (servers, mut around) = world.for_servers();
            servers.ended(&mut around, node, program, status)
        }
        Owner::Client(id) if !world.clients.ended(id, status) => Ok(()),
        Owner::Client(ClientId { workload, .. }) | Owner::Workload(workload) => {
            world.workload(workload).ended(world, program, status)
        }
    }
}

/// A program has written to standard output (0) or standard error (1).
fn printed(world: &mut World<'_>, program: ProgramId, stream: usize, text: &str, at_ns: u64) -> Result<(), Stop> {
    let (owner, host) = world.programs.place(program);
    let lines = match world.programs.printed(program, stream, text) {
        Ok(lines) => lines,
        Err(unfinished) => return world.logs.check_space(&world.core, host, unfinished),
    };
    let is_calm = matches!(owner, Owner::Client(_)) && world.is_calm();
    for line in lines.split('\n').map(|line| line.trim_end_matches('\r')) {
        let is_taken = match owner {
            Owner::Client(ClientId { workload, .. }) | Owner::Workload(workload) => {
                world.workload(workload).printed(world, &Printed { program, line, at_ns, is_calm })?
            }
            Owner::Server(_) | Owner::Harness => false,
        };
        if !is_taken {
            world.logs.line(&mut world.core, host, line, at_ns)?;
        }
    }
    Ok(())
}

/// Takes the unfinished lines of a program as they are.
pub fn end_lines(world: &mut World<'_>, program: ProgramId) -> Result<(), Stop> {
    for stream in 0..2 {
        if world.programs.is_within_line(program, stream) {
            let now_ns = world.core.now_ns();
            printed(world, program, stream, "\n", now_ns)?;
        }
    }
    Ok(())
}
