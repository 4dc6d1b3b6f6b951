//! Starts and stops the servers, which are the programs under test, and tracks whether they are ready.
//!
//! Each node runs one server. A *procedure* is an admin task with several steps, which can stop and start servers. The
//! child modules deal with servers that exit or crash by themselves:
//!
//! | module | responsibility |
//! |---|---|
//! | `termination` | handles each way in which a server can exit or crash, and decides what happens next |
//! | `excuses` | decides whether an injected error or a watchdog explains an exit |
//! | `crashes` | describes exits and crashes, and records them now or later |
//! | `refused_calls` | recognises a failure that the simulated kernel has caused |
//! | `threads` | handles the panics and uncaught exceptions that a server survives |
//! | `withheld` | keeps the failures that a server recovers from until the run ends |
//! | `allowed_exits` | counts the exits that the `restart` key allows, and recognises repeated jobs |
//! | `not_ready` | the reasons why a server cannot be used yet |

mod allowed_exits;
mod crashes;
mod excuses;
mod not_ready;
mod refused_calls;
mod termination;
mod threads;
mod withheld;

use std::{collections::BTreeSet, process::ExitStatus};

use harness::{
    event::{Exit, SimulatorEvent},
    plan::Nanos,
};
use machine::{
    Program,
    cluster::{HostId, ProgramId},
    disk::DiskModel,
};

use self::{allowed_exits::AllowedExits, crashes::Termination, withheld::WithheldFailures};
pub use self::{
    excuses::ExitDuringHold,
    not_ready::NotReady,
    termination::{ExitContext, check_read_only_error},
    withheld::ServerFailure,
};
use super::{
    commands, failpoints, inbox,
    logs::Logs,
    programs::{Owner, Programs},
};
use crate::{
    facts::{Fact, excuse::ExcuseReason},
    run::state::{BACKGROUND_POLL_INTERVAL, Phase, RunState, Stop, Task, fail},
    spec::settings::Variables,
};

/// A command that mentions this variable gets it on a machine that was added or wiped.
const JOINS: &str = "JOINS";

/// The error code with which a run ends without a verdict if an `[admin.NAME]` task in the system file is wrong, for
/// example because it never succeeds.
pub const ADMIN_WORKS: &str = "admin-works";

/// The label bits for servers of the initial release (index 0) and of the upgraded one (index 1). The cluster tags the
/// files that a server uses with its label, so the run can tell which files each release used.
pub const RELEASE_LABELS: [u8; 2] = [1, 2];

/// A server that listens on no port, and has no `ready` command, counts as ready once it has run for this long.
pub const STARTUP_GRACE: Nanos = Nanos::secs(1);

/// A server that was asked to stop is killed after this time, unless its `stop-grace` key sets another.
const STOP_TIMEOUT: Nanos = Nanos::secs(30);

/// A server is in a crash loop once it has failed in the same way this many times in a row.
const CRASH_LOOP_FAILURES: u32 = 3;

/// The lowest ephemeral port. The kernel picks ports from here on for sockets that are bound to port 0.
const FIRST_EPHEMERAL_PORT: u16 = 32768;

/// The servers of all nodes, and what the run knows about their exits and crashes.
pub struct Servers {
    by_node: Vec<Server>,
    /// The index of the release that the run began with.
    first_release: usize,
    /// The machine kinds, such as `db` or `upgraded db`, that have been ready. If such a server fails later, the system
    /// file is not to blame.
    ready_kinds: BTreeSet<String>,
    undecided_handler: Option<String>,
    refused_call_failure: Option<String>,
    withheld: WithheldFailures,
    /// The function in which a server crashed, if that crash fails the run.
    crashed_in: Option<String>,
    /// The exits that are tolerated while a `hold` step suspends a thread for long, because a control run showed that
    /// the server's watchdog causes them. Each is identified by the last part of its fingerprint.
    watchdog_sites: Vec<String>,
    /// The exit that fails the run, if it happened while a `hold` step suspended a thread for long, and so may be due
    /// to a watchdog.
    exit_during_hold: Option<ExitDuringHold>,
    /// The simulated time at which `poll_ports` last looked for new listening ports.
    ports_polled_ns: u64,
}

/// The state of one node's server, across all its starts.
#[derive(Default)]
struct Server {
    /// The server's program. `None` while the server is down.
    program: Option<ProgramId>,
    /// The simulated time of the latest start.
    started_ns: u64,
    /// Whether a procedure has given the machine an empty disk.
    is_replaced: bool,
    /// Whether the machine has no power.
    is_off: bool,
    /// The index of the release of the next start.
    release: usize,
    /// Whether a procedure (an admin task with several steps) has stopped the server, so that nothing else may start
    /// it.
    is_held_down: bool,
    /// Set while a procedure (an admin task with several steps) that started the server waits for it to be ready. Each
    /// start then gets these variables.
    procedure_variables: Option<Variables>,
    /// Whether the server started during the fault phase, and has not been seen listening yet.
    is_starting: bool,
    /// Set while the server has been asked to stop. It is how long the server then stays down.
    downtime_after_stop: Option<Nanos>,
    /// The time of the latest request to stop.
    stop_requested_ns: u64,
    /// Whether the latest clean stop also signalled a local admin command, which may need time to clean up.
    has_signalled_commands: bool,
    /// Whether the program was a one-off job, such as a migration, that exited successfully and left the system.
    is_finished_job: bool,
    /// The ports on which the server listened when it was first seen with any. It must reopen them after each restart.
    ports: Vec<u16>,
    /// Whether polling saw the server listening while `ports` was empty. A program that listens is not a job.
    has_listened: bool,
    /// Whether the latest exit that no step asked for had status 0.
    has_exited_successfully: bool,
    /// Whether the server forks into the background, so that the successful exit of its first process is normal.
    is_daemon: bool,
    /// The exit status of the server's first process, while its other processes may still be running.
    first_process_status: Option<ExitStatus>,
    /// A crash during the system's first start. It is a bug if the system then works, and otherwise a setup mistake.
    early_crash: Option<Termination>,
    /// Whether the server counted as ready before `early_crash`.
    was_ready_before_crash: bool,
    /// The node's start count when a panic of one of its threads was last excused or accepted as known.
    tolerated_panic_start: Option<u32>,
    /// The node's start count when a panic of one of its threads was last withheld.
    withheld_panic_start: Option<u32>,
    /// The time at which a thread began to panic, until its hook had time to print that.
    panic_began_ns: Option<u64>,
    /// The fingerprint site of the last uncaught exception in a thread, if one of its causes may still excuse it.
    excusable_exception: Option<String>,
    /// The exits that the node's `restart` key allowed.
    allowed_exits: AllowedExits,
    /// The part of the fingerprint that identifies the server's latest failure.
    last_failure_site: String,
    /// How many times in a row the server failed with `last_failure_site`, after the fault phase and with all peers up.
    repeated_failures: u32,
}

impl Server {
    /// Returns a port on which the server listened before, but that is not in `listening`. Ephemeral ports differ from
    /// start to start, so only their number matters.
    fn missing_port(&self, listening: &[u16]) -> Option<u16> {
        let is_ephemeral = |port: u16| port >= FIRST_EPHEMERAL_PORT;
        let count_ephemeral = |ports: &[u16]| ports.iter().filter(|port| is_ephemeral(**port)).count();
        let has_enough_ephemeral = count_ephemeral(listening) >= count_ephemeral(&self.ports);
        let is_open = |port: u16| listening.contains(&port) || is_ephemeral(port) && has_enough_ephemeral;
        self.ports.iter().copied().find(|port| !is_open(*port))
    }
}

/// The state of each server.
impl Servers {
    /// Creates the state for `node_count` servers that have not started yet.
    pub fn new(node_count: usize, first_release: usize) -> Self {
        Self {
            by_node: (0..node_count).map(|_| Server { release: first_release, ..Server::default() }).collect(),
            first_release,
            ready_kinds: BTreeSet::new(),
            undecided_handler: None,
            refused_call_failure: None,
            withheld: WithheldFailures::default(),
            crashed_in: None,
            watchdog_sites: Vec::new(),
            exit_during_hold: None,
            ports_polled_ns: 0,
        }
    }

    /// Whether the node's server is running. It may still be starting up, or already shutting down.
    pub fn is_running(&self, node: usize) -> bool {
        self.by_node[node].program.is_some()
    }

    /// Whether the node's server is running, and has not been asked to stop.
    pub fn is_up(&self, node: usize) -> bool {
        self.is_running(node) && self.by_node[node].downtime_after_stop.is_none()
    }

    /// Whether the node's server is running, has not been asked to stop, and has reopened its ports if it restarted
    /// during the fault phase.
    pub fn is_serving(&self, node: usize) -> bool {
        self.is_up(node) && !self.by_node[node].is_starting
    }

    /// Whether any server has been asked to stop, and is still running.
    pub fn is_any_stopping(&self) -> bool {
        self.by_node.iter().any(|server| server.downtime_after_stop.is_some())
    }

    /// Whether the node's machine has no power.
    pub fn is_off(&self, node: usize) -> bool {
        self.by_node[node].is_off
    }

    /// Whether a procedure (an admin task with several steps) keeps the node's server from starting.
    pub fn is_held_down(&self, node: usize) -> bool {
        self.by_node[node].is_held_down
    }

    pub fn note_empty_disk(&mut self, node: usize) {
        self.by_node[node].is_replaced = true;
    }

    /// Keeps the node's server from starting, even when a fault ends, or allows it to start again.
    pub fn set_held_down(&mut self, node: usize, is_held_down: bool) {
        self.by_node[node].is_held_down = is_held_down;
    }

    /// Whether a procedure (an admin task with several steps) has started the node's server, and is waiting for it to
    /// become ready.
    pub fn is_awaited_by_procedure(&self, node: usize) -> bool {
        self.by_node[node].procedure_variables.is_some()
    }

    /// Notes that a procedure (an admin task with several steps) is waiting for the node's server to become ready.
    /// Until then, each start of the server gets the additional environment `variables`. `None` ends the wait.
    pub fn set_awaited_start(&mut self, node: usize, variables: Option<Variables>) {
        self.by_node[node].procedure_variables = variables;
    }

    /// Whether the node's program was a one-off job, such as a migration, that exited successfully and left the system.
    pub fn is_finished_job(&self, node: usize) -> bool {
        self.by_node[node].is_finished_job
    }

    /// Whether the next start of the node's server runs the release from its `upgrade` key.
    pub fn wants_upgrade(&self, node: usize) -> bool {
        self.by_node[node].release != self.first_release
    }

    /// Selects the initial or the upgraded release for the next start of the node's server. It does not restart it.
    pub fn choose_release(&mut self, node: usize, is_upgraded: bool) {
        self.set_release(node, self.first_release + usize::from(is_upgraded));
    }

    /// Selects a release by its index.
    pub fn set_release(&mut self, node: usize, release: usize) {
        self.by_node[node].release = release;
    }

    /// Returns the simulated time at which the node's server last started.
    pub fn started_ns(&self, node: usize) -> u64 {
        self.by_node[node].started_ns
    }

    /// Returns the first node whose server is down, and failed in the same way at each of its last few starts although
    /// the faults were over and its peers were up.
    pub fn node_in_crash_loop(&self) -> Option<usize> {
        self.by_node
            .iter()
            .position(|server| server.program.is_none() && server.repeated_failures >= CRASH_LOOP_FAILURES)
    }

    /// Whether a server's state can change without an event, so that the run must poll it. This is the case if a
    /// server's first process has exited while others may still run. With `awaits_ready`, it is also the case if a
    /// server is starting, because opening a port causes no event.
    pub fn need_polling(&self, awaits_ready: bool) -> bool {
        self.by_node.iter().any(|server| server.first_process_status.is_some() || awaits_ready && server.is_starting)
    }
}

/// Starts and stops.
impl Servers {
    /// Returns the program that runs the shell command `command` on a node, in the environment of its server: with the
    /// selected release, the variables of an admin task that is starting the server, and `$FIRST` set during the
    /// system's first start.
    pub fn shell_program(&self, run: &RunState<'_>, node: usize, command: &str) -> Program {
        let server = &self.by_node[node];
        let first = if run.phase() == Phase::Start || (run.steps_begin_at_start() && run.start_count(node) == 0) {
            "yes"
        } else {
            ""
        };
        let mut variables = vec![("FIRST".to_owned(), first.to_owned())];
        if server.is_replaced && command.contains(JOINS) {
            variables.push((JOINS.to_owned(), "yes".to_owned()));
        }
        variables.extend(server.procedure_variables.iter().flatten().cloned());
        variables.extend(inbox::variable(run, node));
        commands::release_program(&run.machines, node, command, &variables, self.wants_upgrade(node))
    }

    /// Powers a node on if necessary, and starts its server with the selected release. This does nothing if the server
    /// is running or the node does not currently belong to the system. If an admin task keeps the server down, the node
    /// only gets power. `failpoint_step` is the position of the step whose failpoint the server gets.
    pub fn start(
        &mut self,
        run: &mut RunState<'_>,
        programs: &mut Programs,
        logs: &mut Logs,
        node: usize,
        failpoint_step: Option<usize>,
    ) -> Result<(), Stop> {
        let server = &mut self.by_node[node];
        let config = &run.system.nodes[node];
        if server.program.is_some() || run.machines.is_absent(node) {
            return Ok(());
        }
        if server.is_off {
            server.is_off = false;
            run.cluster.power_on(node as HostId);
        }
        if server.is_held_down {
            return Ok(());
        }

        logs.reset_tail(node);
        server.started_ns = run.now_ns();
        server.is_starting = run.phase() == Phase::Work;
        server.allowed_exits.note_start(server.started_ns);

        let was_upgraded = run.is_upgraded(node);
        let (index, command) = config.releases().enumerate().take(server.release + 1).last().expect("it has a command");
        let is_upgraded = server.release != self.first_release && config.upgrade.is_some();
        let mut program = self.shell_program(run, node, command);
        run.record_start(node, index, is_upgraded);
        if was_upgraded != is_upgraded {
            run.record_fact(node, if was_upgraded { Fact::RolledBack {} } else { Fact::Upgraded {} });
        }

        run.set_failpoint_step(node, failpoint_step);
        if let Some(failpoint) = failpoints::current(run, node) {
            failpoints::turn_on(&mut program, &failpoint);
        }

        run.cluster.label_next_program(RELEASE_LABELS[usize::from(is_upgraded)]);
        programs.containers().select_image(node, is_upgraded);
        self.by_node[node].program = Some(programs.spawn(run, node, Owner::Server(node), &program)?);
        Ok(())
    }

    /// Sends a node's server its stop signal, normally SIGTERM, and schedules a kill in case it does not exit. It
    /// starts again `downtime` after its exit. Returns false if the server is down or already stopping.
    pub fn ask_to_stop(
        &mut self,
        run: &mut RunState<'_>,
        programs: &mut Programs,
        node: usize,
        downtime: Nanos,
    ) -> bool {
        if !self.is_up(node) {
            return false;
        }
        self.note_ports(run, node);
        self.by_node[node].downtime_after_stop = Some(downtime);
        self.by_node[node].stop_requested_ns = run.now_ns();

        // With `stop-grace`, only the first process gets the signal, as in a container. Without that key, or if the
        // server is a daemon whose first process is gone, all processes on the node get it.
        let signal = run.system.nodes[node].stop_signal.unwrap_or_else(|| programs.containers().stop_signal(node));
        let grace = run.system.nodes[node].stop_grace;
        let signalled_first = grace.is_some()
            && self.by_node[node].program.is_some_and(|program| run.cluster.signal_first_process(program, signal));
        self.by_node[node].has_signalled_commands = programs.tested_commands(node).next().is_some();
        if signalled_first {
            // All processes of a command get the signal, as they do from Ctrl-C in a terminal.
            for command in programs.tested_commands(node) {
                run.cluster.signal_program(command, signal);
            }
        } else {
            run.cluster.signal(node as HostId, signal);
        }
        run.schedule(grace.unwrap_or(STOP_TIMEOUT), Task::StopTimeout(node, run.start_count(node)));
        true
    }

    /// Makes each server that is currently shutting down restart as soon as it has exited.
    pub fn cancel_downtimes(&mut self) {
        for server in &mut self.by_node {
            if let Some(downtime) = &mut server.downtime_after_stop {
                *downtime = Nanos::ZERO;
            }
        }
    }

    /// Kills all processes on a node, and records that its server exited with `cause`. If the server had been asked to
    /// stop, this returns how long it is meant to stay down. It schedules no restart.
    pub fn kill(&mut self, run: &mut RunState<'_>, node: usize, cause: Exit) -> Option<Nanos> {
        self.note_ports(run, node);
        // Even after the server's own exit, leftover processes would keep its ports and files open.
        run.cluster.kill(node as HostId);
        run.cluster.empty_memory_mounts(node as HostId);
        run.record_simulator_event(node, SimulatorEvent::ProcessExited { cause });

        let server = &mut self.by_node[node];
        server.program = None;
        server.first_process_status = None;
        server.is_starting = false;
        server.downtime_after_stop.take()
    }

    /// Kills the `nth_youngest` process of a node's server, counting from 0 and wrapping around. Returns false, and
    /// kills nothing, if that is its oldest process or the server is down.
    pub fn kill_process(&self, run: &mut RunState<'_>, node: usize, nth_youngest: u64) -> bool {
        self.by_node[node].program.is_some_and(|program| run.cluster.kill_process(program, nth_youngest))
    }

    /// Cuts a node's power. The disk `model` and the random number `draw` decide which unsynced file operations
    /// survive. Returns the number of unsynced operations, and how many of them were lost.
    pub fn cut_power(
        &mut self,
        run: &mut RunState<'_>,
        node: usize,
        (model, draw): (DiskModel, u64),
    ) -> Result<(usize, usize), Stop> {
        self.by_node[node].is_off = true;
        Ok(run.cluster.lose_power(node as HostId, model, draw)?)
    }

    /// Takes a node and its data out of the system: kills its server, switches it off, and records it as lost.
    pub fn lose_node(&mut self, run: &mut RunState<'_>, node: usize) -> Result<(), Stop> {
        if self.is_running(node) {
            self.kill(run, node, Exit::Killed);
        }
        // This disk model keeps every write, so the random number does not matter.
        self.cut_power(run, node, (DiskModel::Kill, 0))?;
        run.machines.set_absent(node, true);
        run.excuse(ExcuseReason::EmptyDisk, &[node]);
        run.record_fact(node, Fact::Lost {});
        Ok(())
    }

    /// Takes a node out of the system because it no longer works after a `damage` step. Nothing replaces it, so the run
    /// stops without a verdict if it was the last node with data.
    pub fn abandon_damaged_node(&mut self, run: &mut RunState<'_>, node: usize) -> Result<(), Stop> {
        let had_data = run.machines.data_nodes().contains(&node);
        self.lose_node(run, node)?;
        if had_data { require_data_node(run, node) } else { Ok(()) }
    }
}

/// Ports and readiness.
impl Servers {
    /// Remembers the ports on which a node's server listens now, unless some are already known. The server must reopen
    /// them after each restart. This is repeated before each stop, because a server may open its ports late.
    pub fn note_ports(&mut self, run: &mut RunState<'_>, node: usize) {
        let listening = run.cluster.listens(node as HostId);
        if !listening.is_empty() {
            run.obligations.note_serving(node);
        }
        if !self.has_ports(node) {
            self.by_node[node].ports = listening;
        }
    }

    /// Replaces a server's known ports with the current ones, if it now listens on more. Returns true in that case,
    /// which shows that the server was still starting.
    pub fn note_new_ports(&mut self, run: &mut RunState<'_>, node: usize) -> bool {
        let listening = run.cluster.listens(node as HostId);
        let has_more = listening.len() > self.by_node[node].ports.len();
        if has_more {
            self.by_node[node].ports = listening;
        }
        has_more
    }

    /// Whether the run knows any ports that the node's server must listen on to count as ready.
    pub fn has_ports(&self, node: usize) -> bool {
        !self.by_node[node].ports.is_empty()
    }

    /// Checks, at most once per poll interval, whether a server without known ports has begun to listen. Its exit can
    /// then no longer be mistaken for the end of a one-off job.
    pub fn poll_ports(&mut self, run: &mut RunState<'_>) {
        let now_ns = run.now_ns();
        if now_ns < self.ports_polled_ns + BACKGROUND_POLL_INTERVAL.0 {
            return;
        }
        self.ports_polled_ns = now_ns;
        for (node, server) in self.by_node.iter_mut().enumerate() {
            if server.ports.is_empty() && !server.has_listened {
                server.has_listened = !run.cluster.listens(node as HostId).is_empty();
            }
        }
    }

    /// Whether the node's program was never seen listening on a port, so that it may be a job and not a server.
    fn may_be_job(&self, node: usize) -> bool {
        !self.has_ports(node) && !self.by_node[node].has_listened
    }

    /// Whether the node's program exited with status 0 and never listened, as a command-line tool does.
    pub fn has_exited_like_tool(&self, node: usize) -> bool {
        !self.is_running(node) && self.by_node[node].has_exited_successfully && self.may_be_job(node)
    }

    /// Whether any server from the same `[node.NAME]` table as this node, and with the same release, has been ready in
    /// this run. If so, the system file is not to blame for a later failure to start.
    pub fn kind_has_been_ready(&self, run: &RunState<'_>, node: usize) -> bool {
        self.ready_kinds.contains(&run.machine_kind(node))
    }

    /// Records the `ready` event for a node whose server can be used.
    pub fn note_ready(&mut self, run: &mut RunState<'_>, node: usize) {
        self.ready_kinds.insert(run.machine_kind(node));
        if !self.has_ports(node) {
            run.obligations.note_serving(node);
        }
        run.record_fact(node, Fact::Ready {});
    }

    /// Records the `ready` event if the node's server restarted during the fault phase and has just reopened its ports.
    /// Returns whether it recorded the event.
    pub fn poll_ready(&mut self, run: &mut RunState<'_>, node: usize) -> bool {
        let became_ready =
            self.by_node[node].is_starting && run.phase() == Phase::Work && self.check_listening(run, node).is_ok();
        if became_ready {
            self.by_node[node].is_starting = false;
            self.note_ready(run, node);
        }
        became_ready
    }

    /// Checks that a node's server is running and listens on all its known ports.
    ///
    /// A server without known ports, or with a `ready` command, passes once it listens on any port or has run for
    /// [`STARTUP_GRACE`]. A one-off job that has finished always passes.
    pub fn check_listening(&self, run: &mut RunState<'_>, node: usize) -> Result<(), NotReady> {
        let server = &self.by_node[node];
        let listening = run.cluster.listens(node as HostId);
        if server.is_finished_job {
            return Ok(());
        }
        if server.program.is_none() {
            return Err(NotReady::Exited);
        }
        if let Some(fact) = &run.system.nodes[node].ready_fact {
            return if run.has_reported_ready(node) { Ok(()) } else { Err(NotReady::MissingFact(fact.clone())) };
        }
        if run.system.nodes[node].ready.is_none()
            && let Some(port) = server.missing_port(&listening)
        {
            return Err(NotReady::MissingPort(port));
        }
        if listening.is_empty() && run.cluster.now_ns() < server.started_ns + STARTUP_GRACE.0 {
            return Err(NotReady::NoPort);
        }
        Ok(())
    }
}

/// Stops the run without a verdict if the system has no node left that stores data. `lost` is the node that left last,
/// for the message.
pub fn require_data_node(run: &RunState<'_>, lost: usize) -> Result<(), Stop> {
    if !run.machines.data_nodes().is_empty() {
        return Ok(());
    }
    let remedy = "let the procedure `start` a machine, or use `machines` for a larger system";
    fail(ADMIN_WORKS, format!("`{}` is lost, and was the last machine with data; {remedy}", run.machine_name(lost)))
}
