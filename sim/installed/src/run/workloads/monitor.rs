//! Runs the `[monitor]` program, which evaluates the user's properties during the run.
//!
//! The run appends events to a file, and the program prints results. `docs/monitor.md` has the protocol. The program
//! runs on the operator's machine, so it repeats exactly, and no fault reaches it.

mod baseline;
mod recovery;

use std::{collections::BTreeMap, fs::File, io::Write as _, process::ExitStatus};

use harness::{check::Violation, event::NodeId, plan::Nanos, recorder::Stamp, verdict::Class};
use machine::cluster::ProgramId;
use serde::Deserialize;

pub use self::baseline::Baseline;
use super::{WorkloadKind, include_if};
use crate::{
    log_tail::display_line,
    run::{
        components::{commands::client_shell_program, programs::Owner},
        state::{Phase, Stop, event_feed, fail},
        world::{
            FIRST_CLIENT, World,
            workload::{OutputLine, Stage, Workload},
        },
    },
    spec::{
        ParsedSystem,
        declared::Declared,
        monitor::PropertyKind,
        obligations::{Obligation, ObligationKind},
    },
};

pub(super) const KIND: WorkloadKind =
    WorkloadKind { table: None, parse: |system, _| include_if(system.operator.monitor.is_some(), Monitor) };

const NAME: &str = "monitor";

/// The check of a run that has no verdict because of the program.
const WORKS: &str = "monitor-works";

const EVENTS_VARIABLE: &str = "REENACT_EVENTS";
const EVENTS_FILE: &str = "/machine/events";

/// The least time between two batches of events. A violation still gets the time of its event.
const BATCH_INTERVAL: Nanos = Nanos::millis(100);

/// Computing takes no simulated time, so only a program that waits for something else reaches this.
const TIMEOUT: Nanos = Nanos::secs(60);

#[derive(Debug)]
struct Monitor;

struct Running {
    file: File,
    /// The number of events in the file, and of those that the program has evaluated.
    sent: usize,
    seen: usize,
    next_batch_ns: u64,
    /// By position in the system file.
    results: Vec<Results>,
    /// When an invariant last had a result for an event of each machine.
    checked_ns: BTreeMap<usize, u64>,
    /// The names of the machines for which each restricted admin table may run.
    allowed: BTreeMap<String, Vec<String>>,
    last_line: String,
    /// Only the run without faults needs it.
    received_at_half: Option<Vec<u64>>,
}

/// The results of one property.
#[derive(Clone, Default)]
struct Results {
    /// The time of the latest one, and its error.
    latest: Option<(u64, Option<String>)>,
    /// The time at which the property last held.
    held_ns: Option<u64>,
    /// The time of the latest one for an event of a program.
    active_ns: Option<u64>,
    /// The time of the latest one for an event of a client, and the number of such results.
    of_client_ns: Option<u64>,
    client_results: u64,
}

/// A line of the program's output.
#[derive(Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "a line needs `property` and `event`, `admin` and `machines`, or only `seen`"
)]
enum Line {
    Result { property: String, event: usize, error: Option<String> },
    Allowed { admin: String, machines: Vec<String> },
    Seen { seen: usize },
}

fn properties<'a>(world: &World<'a>) -> &'a [(String, PropertyKind)] {
    world.system().operator.monitor.as_ref().map_or(&[], |monitor| &monitor.properties)
}

fn obligation((name, kind): &(String, PropertyKind)) -> Obligation {
    if *kind == PropertyKind::Sometimes { ObligationKind::Sometimes } else { ObligationKind::Property }.named(name)
}

impl Declared for Monitor {
    fn name(&self) -> &'static str {
        NAME
    }

    fn has_clients(&self) -> bool {
        false
    }

    fn obligations(&self, system: &ParsedSystem) -> Vec<Obligation> {
        system.operator.monitor.iter().flat_map(|monitor| &monitor.properties).map(obligation).collect()
    }
}

impl Workload for Monitor {
    fn run_stage(&self, world: &mut World<'_>, stage: Stage) -> Result<(), Stop> {
        match stage {
            Stage::SetUp => start(world),
            Stage::LastCalls => recovery::require_recovery(world),
            Stage::AfterLastStart | Stage::CalmPeriod => catch_up(world),
            _ => Ok(()),
        }
    }

    fn allowed_nodes(&self, world: &mut World<'_>, admin: &str) -> Result<Option<Vec<usize>>, Stop> {
        if !is_restricted(world, admin) {
            return Ok(None);
        }
        catch_up(world)?;
        let names = world.state::<Running>().allowed.get(admin).into_iter().flatten();
        Ok(Some(names.flat_map(|name| world.machines().resolve_name(name)).collect()))
    }

    fn poll(&self, world: &mut World<'_>) -> Result<(), Stop> {
        let now_ns = world.now_ns();
        if world.find_state::<Running>().is_some_and(|running| running.received_at_half.is_none()) {
            let received = Baseline::received_at_half(world);
            world.state_mut::<Running>().received_at_half = received;
        }
        let is_due = world.find_state::<Running>().is_some_and(|running| now_ns >= running.next_batch_ns);
        if is_due { send_events(world) } else { Ok(()) }
    }

    fn on_output_line(&self, world: &mut World<'_>, printed: &OutputLine<'_>) -> Result<bool, Stop> {
        if !printed.line.starts_with('{') {
            if !printed.line.trim().is_empty() {
                world.state_mut::<Running>().last_line = display_line(printed.line);
            }
            return Ok(false);
        }
        let reject = |why: &str| fail(WORKS, format!("the monitor prints `{}`; {why}", display_line(printed.line)));
        match serde_json::from_str(printed.line) {
            Ok(Line::Result { property: name, event: number, error }) => {
                let Some(position) = properties(world).iter().position(|(known, _)| *known == name) else {
                    return reject("`[monitor]` has no such property");
                };
                if !(1..=world.state::<Running>().sent).contains(&number) {
                    return reject("it has not got that event");
                }
                note_result(world, position, number, error);
            }
            Ok(Line::Allowed { admin, machines }) => {
                if !is_restricted(world, &admin) {
                    return reject("`restricts` has no such table");
                }
                world.state_mut::<Running>().allowed.insert(admin, machines);
            }
            Ok(Line::Seen { seen }) => world.state_mut::<Running>().seen = seen,
            Err(error) => return reject(&error.to_string()),
        }
        Ok(true)
    }

    fn on_exit(&self, world: &mut World<'_>, _: ProgramId, status: ExitStatus) -> Result<(), Stop> {
        // It may exit after a violation that it has printed.
        if world.recorder().has_violation() {
            return Ok(());
        }
        fail(WORKS, format!("the monitor ends with {status}: {}", world.state::<Running>().last_line))
    }
}

fn start(world: &mut World<'_>) -> Result<(), Stop> {
    let file =
        File::create(EVENTS_FILE).or_else(|error| fail("files", format!("cannot create {EVENTS_FILE}: {error}")))?;
    let config = world.system().operator.monitor.as_ref().expect("the workload needs the table");
    let mut program = client_shell_program(world.machines(), &config.command, FIRST_CLIENT);
    program.environment.push((EVENTS_VARIABLE.to_owned(), EVENTS_FILE.to_owned()));
    world.spawn(world.machines().operator(), Owner::Workload(NAME), &program)?;
    let results = vec![Results::default(); config.properties.len()];
    let (checked_ns, allowed, last_line, received_at_half) = Default::default();
    world.add_state(Running {
        file,
        sent: 0,
        seen: 0,
        next_batch_ns: 0,
        results,
        checked_ns,
        allowed,
        last_line,
        received_at_half,
    });
    Ok(())
}

fn send_events(world: &mut World<'_>) -> Result<(), Stop> {
    let (sent, next_batch_ns) = (world.state::<Running>().sent, world.deadline_after(BATCH_INTERVAL));
    // The feed is empty once the run has closed it.
    let Some(events @ [_, ..]) = world.run().event_feed.events().get(sent..) else { return Ok(()) };
    let (count, lines) = (events.len(), event_feed::to_json_lines(events, sent + 1, world.machines().names(), 0));
    let running = world.state_mut::<Running>();
    (running.sent, running.next_batch_ns) = (sent + count, next_batch_ns);
    running
        .file
        .write_all(lines.as_bytes())
        .or_else(|error| fail("files", format!("cannot write {EVENTS_FILE}: {error}")))
}

fn is_restricted(world: &World<'_>, admin: &str) -> bool {
    world.system().operator.monitor.iter().flat_map(|monitor| &monitor.restricts).any(|name| name == admin)
}

/// Waits until the program has evaluated all events so far.
pub fn catch_up(world: &mut World<'_>) -> Result<(), Stop> {
    send_events(world)?;
    let (sent, until_ns) = (world.state::<Running>().sent, world.deadline_after(TIMEOUT));
    world.run_until(until_ns, &|world| world.state::<Running>().seen >= sent)?;
    if world.state::<Running>().seen < sent {
        return fail(
            WORKS,
            format!("the monitor does not print `{{\"seen\": {sent}}}`; it must, and must flush each line"),
        );
    }
    Ok(())
}

fn note_result(world: &mut World<'_>, position: usize, number: usize, error: Option<String>) {
    let property @ (name, kind) = &properties(world)[position];
    let Some(event) = world.run().event_feed.events().get(number - 1) else { return };
    let (at_ns, host, is_activity) = (event.at_ns, event.host, event.is_from_program());
    if *kind != PropertyKind::Sometimes || error.is_none() {
        world.obligations().meet(obligation(property));
    }
    if let (PropertyKind::Invariant, Some(error)) = (kind, &error) {
        let time_ns = if world.phase() >= Phase::Work { at_ns.max(world.run().faults_began_ns()) } else { at_ns };
        let detail = world.run().mask.hide(error);
        let node = host.map(|host| host as NodeId);
        let violation =
            Violation { check: name.clone(), class: Class::Safety, node, ..*Violation::new("violated", detail) };
        let stamp = Stamp { time_ns, ..world.stamp() };
        if !world.recorder().has_violation() {
            world.run().add_story(number);
        }
        world.recorder().report_violation(violation, stamp);
    }

    let is_of_client = is_activity && host.is_some_and(|host| !world.machines().nodes().contains(&host));
    let running = world.state_mut::<Running>();
    if let (PropertyKind::Invariant, Some(host)) = (kind, host.filter(|_| is_activity)) {
        running.checked_ns.insert(host, at_ns);
    }
    let results = &mut running.results[position];
    if error.is_none() {
        results.held_ns = Some(at_ns);
    }
    if is_activity {
        results.active_ns = Some(at_ns);
    }
    if is_of_client {
        (results.of_client_ns, results.client_results) = (Some(at_ns), results.client_results + 1);
    }
    results.latest = Some((at_ns, error));
}
