//! Forwards what happens in the cluster (output, exits, file operations and messages) to the parts and the workloads.
//!
//! Each time the cluster reports a system call, it has to switch to the harness thread. That is expensive, so the event
//! loop subscribes only to the kinds of calls that it currently needs.

use std::process::ExitStatus;

use harness::{
    event::{NodeId, SimulatorEvent, Text},
    plan::Nanos,
    recorder::Stamp,
};
use machine::{
    cluster::{Event, FileChange, Happened, ProgramId, Watched},
    wire::Carried,
};

use super::{
    World,
    workload::{Notification, OutputLine},
};
use crate::{
    facts::{FILE_WRITTEN, Fact, MESSAGE_RECEIVED, MESSAGE_SENT},
    run::{
        components::{
            invariants,
            programs::{ClientId, Owner},
        },
        state::{Phase, RunState, Stop},
    },
};

/// The names of the events for file operations other than writes. The cluster reports either all of them or none.
const FILE_OPERATION_FACTS: [&str; 6] =
    ["file-created", "file-synced", "dir-synced", "file-truncated", "file-renamed", "file-removed"];

/// The index by which `Programs` identifies a program's standard output.
const STDOUT: usize = 0;

/// The index by which `Programs` identifies a program's standard error.
const STDERR: usize = 1;

/// The time that a panic hook gets to print the panic.
const PANIC_HOOK_TIME: Nanos = Nanos::millis(100);

/// Tells the cluster which kinds of system calls to report immediately: those that a plan step is waiting for. A
/// recording run, which looks for points at which to inject faults, also receives all output, and all file operations
/// except writes.
pub fn subscribe(run: &mut RunState<'_>) {
    let now_ns = run.cluster.now_ns();
    let mut watched = Watched { output: run.watches_all_output, ..Watched::default() };
    watched.files = run.system.operator.monitor.as_ref().is_some_and(|monitor| monitor.reads_files);
    let has_facts = !run.system.facts.is_empty();
    if run.phase() == Phase::Work {
        run.recorder.for_each_awaited_fact(now_ns, |fact| match fact {
            "log" => watched.output = true,
            "event" if has_facts => watched.output = true,
            FILE_WRITTEN => watched.writes = true,
            MESSAGE_SENT | MESSAGE_RECEIVED => watched.messages = true,
            _ => watched.files |= FILE_OPERATION_FACTS.contains(&fact),
        });
    }
    if run.observer.is_some() && run.phase() >= Phase::Work {
        watched.files = true;
        watched.output = true;
    }
    run.cluster.watch(watched, run.system.nodes.len());
}

/// Forwards everything that happened in the cluster since the last call to the parts and the workloads. The event loop
/// calls this each time the programs have run.
pub fn dispatch_all(world: &mut World<'_>) -> Result<(), Stop> {
    // Update the parts that poll counters and ports.
    observe_disturbances(world);
    let operations_begun = world.clients.operations_begun();
    world.faults.update_throttle(&mut world.run, operations_begun);
    world.pairs.note_client_work(&world.run, &world.faults, &world.servers, operations_begun);
    world.traffic.advance_window(&mut world.run);
    world.servers.poll_ports(&mut world.run);

    // Record what the programs did.
    record_traffic_for_report(world);
    world.calls.record_calls(&mut world.run, &world.programs);
    record_file_operations(&mut world.run);
    record_watched_messages(&mut world.run);
    dispatch_program_events(world)?;
    world.clients.open_calls_mut().advance(world.run.now_ns());
    if let Some((node, number)) = world.function_entries.record_hit(&mut world.run) {
        super::failpoints::on_hit(world, node, number);
    }
    if let Some(node) = world.function_entries.take_panicking()
        && let Some(program) = world.run.cluster.watched_program()
        && world.programs.owner(program) == Some(Owner::Server(node))
    {
        world.servers.note_panic(&mut world.run, node);
    }
    let includes_partial_lines = false;
    world.logs.poll_files(&mut world.run, includes_partial_lines)?;

    // React to servers that crashed, exited or became ready.
    for host in world.clients.take_ended_hosts() {
        world.note_hang_up(host);
    }
    let (servers, mut context) = world.servers_with_context();
    servers.poll_crash_reports(&mut context);
    servers.poll_thread_failures(&mut context);
    servers.poll_unprinted_panics(&mut context, PANIC_HOOK_TIME);
    servers.poll_background_processes(&mut context)?;
    servers.require_no_refused_call()?;
    world.faults.end_stale_holds(&mut world.run, |node| world.servers.is_running(node));
    for node in world.run.machines.nodes() {
        if world.servers.poll_ready(&mut world.run, node) {
            let include_slow = !invariants::are_queried_rarely(&world.run);
            world.query_invariants(node, include_slow)?;
        }
    }

    // Collect the results of the admin commands and invariants that run in the background.
    world.admin_attempts.poll(&mut world.run, &world.programs, &world.servers, &world.faults);
    for admin in world.operator.collect_results(&mut world.run, &mut world.programs)? {
        world.note_finished_admin(admin);
    }
    for workload in world.workloads() {
        workload.poll(world)?;
    }
    let (queries, mut context) = world.queries_with_context();
    queries.collect_results(&mut context)
}

/// Notes what has lasted while the programs ran, and excuses the calls that were open meanwhile.
fn observe_disturbances(world: &mut World<'_>) {
    let now_ns = world.run.now_ns();
    world.disturbances.observe(&mut world.run, &world.faults, &world.servers);
    if world.disturbances.are_active(&world.run, &world.faults, now_ns) || world.operator.is_in_procedure() {
        world.clients.open_calls_mut().disturb(now_ns);
    } else if world.are_clients_paused {
        world.clients.open_calls_mut().postpone(now_ns);
    }
}

/// Passes the network messages between different machines to the recorder, so that the failure report can show them.
/// Does nothing unless this run produces a report, because the network logs no messages otherwise.
fn record_traffic_for_report(world: &mut World<'_>) {
    let World { run, reported_messages, .. } = world;
    let Some(messages) = run.cluster.wire.log.as_mut().map(std::mem::take) else { return };
    let step = run.cluster.trace().0.count;
    for Carried { from, to, sent_ns, ended_ns, fate, bytes, text } in messages {
        if from == to {
            continue;
        }
        *reported_messages += 1;
        let describe = move || match &text {
            Some(text) => format!("{bytes} bytes: {}", text.escape_debug()),
            None => format!("{bytes} bytes"),
        };
        let times = (Stamp { step, time_ns: sent_ns }, Stamp { step, time_ns: ended_ns });
        run.recorder.message(*reported_messages, (from as NodeId, to as NodeId), times, fate, Box::new(describe));
    }
}

/// Records an event for each file operation that the cluster reported for a node. Other machines are ignored.
fn record_file_operations(run: &mut RunState<'_>) {
    for (host, change) in run.cluster.take_file_changes() {
        let node = host as usize;
        if node >= run.system.nodes.len() {
            continue;
        }
        let event = match change {
            FileChange::Created(path) => SimulatorEvent::FileCreated { path: path.into() },
            FileChange::Synced(path) => {
                let durable = run.cluster.disk_path(host, &path).metadata().map_or(0, |file| file.len());
                SimulatorEvent::FileSynced { path: path.into(), durable }
            }
            FileChange::DirectorySynced(path) => SimulatorEvent::DirSynced { path: path.into() },
            FileChange::Truncated(path, len) => SimulatorEvent::FileTruncated { path: path.into(), len },
            FileChange::Renamed(from, to) => SimulatorEvent::FileRenamed { from: from.into(), to: to.into() },
            FileChange::Removed(path) => SimulatorEvent::FileRemoved { path: path.into() },
            FileChange::Written(path) => {
                run.record_fact(node, Fact::FileWritten { path: path.into() });
                continue;
            }
        };
        run.record_simulator_event(node, event);
    }
}

/// Records a `message-sent` or `message-received` event for each message that the cluster reported because a plan step
/// is waiting for one.
fn record_watched_messages(run: &mut RunState<'_>) {
    for message in run.cluster.take_messages() {
        // A program can use an address that belongs to no machine.
        let Some(peer_name) = run.machines.names().get(message.peer as usize) else { continue };
        let peer = Text::from(peer_name.as_str());
        let fact = if message.is_sent { Fact::MessageSent { to: peer } } else { Fact::MessageReceived { from: peer } };
        run.record_fact(message.host as usize, fact);
    }
}

/// Handles the programs' output, unsupported system calls, SDK lines, fatal signals and exits. Exits come last, so that
/// their handlers see everything that the program reported before.
fn dispatch_program_events(world: &mut World<'_>) -> Result<(), Stop> {
    for (program, at_ns) in world.run.cluster.take_failed_exits() {
        // Before a server is ready, its script may retry a helper that fails until a peer is there.
        if let Some(Owner::Server(node)) = world.programs.owner(program)
            && world.run.phase() > Phase::Start
            && world.servers.is_serving(node)
        {
            world.logs.note_failed_exit(node, at_ns);
        }
    }

    let mut exits = Vec::new();
    for Event { at_ns, program, what } in world.run.cluster.take_events() {
        world.delays.record_until(&mut world.run, at_ns);
        match what {
            Happened::Printed(text) => handle_output(world, program, STDOUT, &text, at_ns)?,
            Happened::Complained(text) => handle_output(world, program, STDERR, &text, at_ns)?,
            Happened::Missed(call) => handle_unsupported_call(world, program, &call, at_ns)?,
            Happened::Ended(status) => exits.push((program, status)),
        }
    }
    world.delays.record_until(&mut world.run, u64::MAX);

    for note in world.run.cluster.take_notes() {
        let (_, host) = world.programs.owner_and_host(note.program);
        world.handle_sdk_line(host, &note.line)?;
    }
    handle_deaths(world)?;
    for (program, status) in exits {
        handle_exit(world, program, status)?;
    }
    Ok(())
}

/// Forwards the fatal signals of servers' processes.
pub(super) fn handle_deaths(world: &mut World<'_>) -> Result<(), Stop> {
    for death in world.run.cluster.take_deaths() {
        if let (Owner::Server(node), _) = world.programs.owner_and_host(death.program) {
            flush_output(world, death.program)?;
            let (servers, mut context) = world.servers_with_context();
            servers.handle_fatal_signal(&mut context, node, &death)?;
        }
    }
    Ok(())
}

/// Reports a system call that the simulator does not implement to the workloads, and in the machine's log. Each kind of
/// call is reported only once per run.
fn handle_unsupported_call(world: &mut World<'_>, program: ProgramId, call: &str, at_ns: u64) -> Result<(), Stop> {
    let is_first_use = world.programs.note_unsupported_call(call);
    if !is_first_use {
        return Ok(());
    }
    let (_, host) = world.programs.owner_and_host(program);
    world.notify_workloads(Notification::MissingCall { host, call });
    let line = format!("(the simulated machine does not know the call `{call}`)");
    world.logs.add_line(&mut world.run, host, &line, at_ns)
}

/// Forwards the exit of a program's main process to its owner: the servers or a workload.
fn handle_exit(world: &mut World<'_>, program: ProgramId, status: ExitStatus) -> Result<(), Stop> {
    flush_output(world, program)?;
    world.programs.note_exit(program, status);

    let (owner, _) = world.programs.owner_and_host(program);
    match owner {
        Owner::Harness => Ok(()),
        Owner::Server(node) => {
            let (servers, mut context) = world.servers_with_context();
            servers.handle_first_process_exit(&mut context, node, program, status)
        }
        Owner::Client(client) => {
            let exited_by_itself = world.clients.note_exit(client, status, world.run.now_ns());
            if exited_by_itself { world.workload(client.workload).on_exit(world, program, status) } else { Ok(()) }
        }
        Owner::Workload(workload) => world.workload(workload).on_exit(world, program, status),
    }
}

/// Handles text that a program wrote to [`STDOUT`] or [`STDERR`]. Each complete line goes to the workload that owns the
/// program. If no workload consumes it, it goes to the machine's log.
fn handle_output(world: &mut World<'_>, program: ProgramId, stream: usize, text: &str, at_ns: u64) -> Result<(), Stop> {
    let (owner, host) = world.programs.owner_and_host(program);
    let lines = match world.programs.buffer_output(program, stream, text) {
        Ok(lines) => lines,
        Err(buffered_bytes) => return world.logs.check_space(&world.run, host, buffered_bytes),
    };

    let is_calm = matches!(owner, Owner::Client(_)) && world.is_calm();
    for line in lines.split('\n').map(|line| line.trim_end_matches('\r')) {
        let is_consumed = match owner {
            Owner::Client(ClientId { workload, .. }) | Owner::Workload(workload) => {
                world.workload(workload).on_output_line(world, &OutputLine { program, line, at_ns, is_calm })?
            }
            Owner::Server(node) => {
                world.logs.scan_server_line(node, line, at_ns);
                false
            }
            Owner::Harness => false,
        };
        if !is_consumed {
            world.logs.add_line(&mut world.run, host, line, at_ns)?;
        }
    }
    Ok(())
}

/// Processes any incomplete last line of a program's standard output and standard error, as if a newline had followed.
pub fn flush_output(world: &mut World<'_>, program: ProgramId) -> Result<(), Stop> {
    for stream in [STDOUT, STDERR] {
        if world.programs.has_partial_line(program, stream) {
            let now_ns = world.run.now_ns();
            handle_output(world, program, stream, "\n", now_ns)?;
        }
    }
    Ok(())
}
