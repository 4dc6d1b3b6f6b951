//! The [`World`], which owns all the state of a run, and the event loop that advances its simulated time.
//!
//! The parts (servers, clients, faults, logs and others) keep private state, and never advance time. The world connects
//! them, and is the only interface through which the script (which takes a run through its phases) and the workloads
//! reach them.
//!
//! | module | contents |
//! |---|---|
//! | `access` | accessors for the script and the workloads |
//! | `actions` | the changes that they can make, such as starting or killing a server |
//! | `phases` | phase transitions, and changes to the scheduled tasks |
//! | `records` | records results for the checkers and the report |
//! | `workload` | the trait through which a workload takes part in a run |
//! | `data` | the traits for reading a workload's data before the final reads |
//! | `answers` | remembers which nodes have answered during a check |
//! | `dispatch` | forwards output, exits, file operations and messages to the parts and the workloads |
//! | `steps` | executes the plan's steps |
//! | `targets` | resolves the machine that a step targets |
//! | `damage` | the `damage` step, which corrupts a file |
//! | `failpoints` | the `failpoint` step, which restarts a server with a failpoint and without it |
//! | `expectations` | the steps `await`, `expect` and `forbid` |
//! | `outages` | skips the steps that `at-most-out` forbids |
//! | `withheld` | reports the failures that did not end the run |
//! | `enter` | runs the user's commands for `reenact enter` |

mod access;
mod actions;
pub mod answers;
pub mod damage;
pub mod data;
mod dispatch;
pub mod enter;
mod expectations;
mod failpoints;
pub mod outages;
mod phases;
mod records;
pub mod steps;
pub mod targets;
mod withheld;
pub mod workload;

use std::path::{Path, PathBuf};

use harness::{
    Plan, RunOptions, Seed,
    plan::Nanos,
    recorder::{halt::halt, withheld::WithheldFailure},
};
use machine::{
    BootOptions, Program,
    cluster::{Cluster, HostId, ProgramId},
    kernel::sources::{Seeds, Source},
};

use self::workload::WorkloadStates;
use super::{
    components::{
        addresses::Addresses,
        admin_attempts::AdminAttempts,
        assertions::Assertions,
        breakpoints::FunctionWatcher,
        calls::CallWatcher,
        clients::Clients,
        computations::Computations,
        containers::ContainerSources,
        delays::Delays,
        disturbances::Disturbances,
        faults::Faults,
        invariants::{self, InvariantQueries},
        logs::Logs,
        operator::Operator,
        pairs::{Activity, PairCoverage},
        programs::{Owner, Programs},
        replica_reads::ReplicaReads,
        sanitizers,
        servers::{self, Servers},
        sweep::Sweep,
        traffic::Traffic,
    },
    state::{BACKGROUND_POLL_INTERVAL, CommandError, Phase, RunState, Stop, Task, fail},
};
use crate::spec::{
    Installed, SystemFile, defects::SYNCS_DO_NOTHING, knobs, machines::Machines, project_files, secrets::Mask,
};

/// The longest simulated time between two polls of the cluster, if nothing requires a shorter interval.
const IDLE_POLL_INTERVAL: Nanos = Nanos::secs(1);

/// With a slowed clock, a test can sleep for days. The interval then grows to the time so far, divided by this.
const SLOW_CLOCK_POLL_DIVISOR: u64 = 8;

/// The delay after the first failed attempt in [`World::retry_for`].
const FIRST_RETRY_DELAY: Nanos = Nanos::millis(250);

/// [`World::retry_for`] doubles its delay until it reaches the timeout divided by this number.
const RETRY_DELAY_DIVISOR: u64 = 6;

/// The machine index under which an event about the whole system is recorded. Every event must name a machine, so these
/// name the first one.
pub const WHOLE_SYSTEM: usize = 0;

/// The `$CLIENT` number of the first client. Commands that belong to no particular client, such as `setup` and `dump`,
/// run with its environment.
pub const FIRST_CLIENT: usize = 0;

/// The preemption intervals from which the seed picks one for a system with servers. With the value `n`, one system
/// call in `n` switches to another thread. 0 disables preemption.
const SERVER_PREEMPTION_INTERVALS: [u64; 4] = [0, 0, 64, 512];

/// The preemption intervals from which the seed picks one for a test without servers, in system calls per forced thread
/// switch. 0 disables preemption. They are short, because a test makes few calls, and its seeds can vary nothing but
/// the order of its threads.
const TEST_PREEMPTION_INTERVALS: [u64; 4] = [0, 2, 8, 64];

/// The entire state of one run: the simulated cluster, the parts that manage servers, clients, faults and logs, and the
/// states of the workloads.
///
/// A `host` parameter is the index of any simulated machine. A `node` is the index of a machine that runs a server.
pub struct World<'a> {
    /// The simulated cluster, the event recorder and the scheduled tasks.
    run: RunState<'a>,
    /// Every program that the run started, with its owner, output and exit status.
    programs: Programs,
    logs: Logs,
    faults: Faults,
    disturbances: Disturbances,
    addresses: Addresses,
    /// The thread delays that the plan injects.
    delays: Delays,
    /// The crash points that the plan's `sweep` steps chose, at which power losses are tested after the run.
    sweep: Sweep,
    /// The breakpoints with which plan steps wait for a function to be entered.
    function_entries: FunctionWatcher,
    /// Reports the system calls that plan steps wait for, and makes them fail on request.
    calls: CallWatcher,
    /// The combinations of cluster condition and activity that occurred, such as an upgrade during a partition.
    pairs: PairCoverage,
    /// The long computations that were cut short by a kill.
    computations: Computations,
    /// The number of system calls after which an experiment ends without a verdict.
    calls_max: Option<u64>,
    /// Whether the knob `slow-clock` is in effect.
    has_slow_clock: bool,
    /// The end of the latest `pause-clients` step, or of a procedure's `rest`.
    clients_paused_until_ns: u64,
    are_clients_paused: bool,
    servers: Servers,
    clients: Clients,
    replica_reads: ReplicaReads,
    /// The queue of plan steps that take time, such as `admin` and `check`, and the running admin commands.
    operator: Operator,
    admin_attempts: AdminAttempts,
    invariant_queries: InvariantQueries,
    assertions: Assertions,
    /// Measures each node's recent network traffic, to find the busiest ones.
    traffic: Traffic,
    /// The connection to the user, if this run is a replay for `reenact enter`.
    enter_session: Option<enter::EnterSession>,
    /// The number of network messages recorded for the failure report so far. It also serves as the last message's ID.
    reported_messages: u64,
    /// The failures that workloads have found, and that did not end the run.
    withheld: Vec<WithheldFailure<Installed>>,
    states: WorkloadStates,
}

impl<'a> World<'a> {
    /// Creates the simulated machines and the parts of a run, without starting any program. `states` holds inputs that
    /// were computed for the workloads outside of the run, such as a compiled test.
    pub fn new(mut machines: Machines<'a>, options: &RunOptions, mut states: WorkloadStates) -> Result<Self, Stop> {
        let images = ContainerSources::new(machines.system).or_else(|error| fail("images", error.to_string()))?;
        for workload in &machines.system.workloads {
            workload.prepare(machines.plan, &mut states)?;
        }

        let mut cluster = create_cluster(&machines)?;
        sanitizers::write_options_file().or_else(|error| fail("files", error.to_string()))?;
        let (containers, gaps) = images
            .install(machines.names(), machines.system, &mut cluster)
            .or_else(|error| fail("images", error.to_string()))?;
        if machines.has_name_server {
            enable_name_server(&mut machines, &mut cluster)?;
        }
        cluster.limits.space = Some(machines.system.limits.disk_space.0);

        let mut run = RunState::new(machines, cluster, options)?;
        run.show_phase();
        for gap in gaps {
            run.record_gap(gap);
        }

        Ok(Self {
            programs: Programs::new(containers),
            servers: Servers::new(run.system.nodes.len(), run.machines.first_release()),
            function_entries: FunctionWatcher::new(&mut run),
            calls: CallWatcher::new(&run),
            pairs: PairCoverage::default(),
            delays: Delays::new(&mut run),
            sweep: Sweep::new(&run),
            computations: Computations::default(),
            calls_max: None,
            has_slow_clock: false,
            clients_paused_until_ns: 0,
            are_clients_paused: false,
            logs: Logs::default(),
            faults: Faults::default(),
            disturbances: Disturbances::new(run.system.nodes.len()),
            addresses: Addresses::default(),
            clients: Clients::new(run.system.limits.recovery),
            replica_reads: ReplicaReads::default(),
            operator: Operator::default(),
            admin_attempts: AdminAttempts::default(),
            invariant_queries: InvariantQueries::default(),
            assertions: Assertions::default(),
            traffic: Traffic::default(),
            reported_messages: 0,
            withheld: Vec::new(),
            enter_session: None,
            states,
            run,
        })
    }

    /// Runs the simulation until the time `until_ns`, or until `is_done` returns true. This is the event loop of a run:
    /// it executes scheduled tasks, lets the programs run, and dispatches what they did.
    ///
    /// It returns [`Stop::Violated`] as soon as a checker has reported a violation, even if `until_ns` has passed.
    pub fn run_until(&mut self, until_ns: u64, is_done: &dyn Fn(&Self) -> bool) -> Result<(), Stop> {
        loop {
            while let Some(task) = self.run.take_due() {
                self.execute_task(task)?;
            }

            // The user of `reenact enter` may keep working on the machines after the run has failed.
            let is_entered_after_run = self.enter_session.as_ref().is_some_and(|session| session.has_run_ended);
            if self.run.recorder.has_violation() && !is_entered_after_run {
                return Err(Stop::Violated);
            }
            // A recording run ends when it has used up its budget of system calls.
            if let Some(calls_max) = self.run.observer.as_ref().map(|observer| observer.system_calls_max)
                && self.run.stamp().step > calls_max
            {
                return Err(Stop::ObserverDone);
            }
            if self.calls_max.is_some_and(|calls_max| self.run.stamp().step > calls_max) {
                return super::state::fail("machine", "the experiment costs far more than the failing run".to_owned());
            }
            if self.run.now_ns() >= until_ns || is_done(self) {
                return Ok(());
            }

            let session_due_ns = enter::poll(self);
            let next_task_ns = self.run.tasks().next().map_or(until_ns, |(at_ns, _)| at_ns);
            let mut poll_interval =
                if self.needs_frequent_polling() { BACKGROUND_POLL_INTERVAL } else { IDLE_POLL_INTERVAL };
            if self.has_slow_clock {
                // Only sleep may be skipped, because a busy loop would exceed `calls_max` unnoticed.
                let skipped_ns = self.run.cluster.idle_time_ns().min(self.run.now_ns() / SLOW_CLOCK_POLL_DIVISOR);
                poll_interval = Nanos(skipped_ns + BACKGROUND_POLL_INTERVAL.0);
            }

            dispatch::subscribe(&mut self.run);
            self.function_entries.watch(&mut self.run);
            self.calls.watch(&mut self.run);

            let next_poll_ns = self.run.deadline_after(poll_interval);
            let wake_ns = until_ns.min(next_task_ns).min(session_due_ns).min(next_poll_ns);
            let is_stopping = self.servers.is_any_stopping();
            self.run.cluster.go_on(wake_ns)?;
            dispatch::dispatch_all(self)?;
            self.computations.poll(&mut self.run, is_stopping)?;
        }
    }

    /// Ends the run without a verdict after this many system calls.
    pub fn limit_calls(&mut self, calls_max: Option<u64>) {
        self.calls_max = calls_max;
    }

    /// Hides these secrets in fingerprints, and in the log that the user asked for.
    pub fn set_mask(&mut self, mask: Mask) {
        self.run.mask = mask;
    }

    /// Makes the clocks of the machine `host` run `factor` times slower.
    pub fn slow_down_clock(&mut self, host: machine::cluster::HostId, factor: u64) {
        self.has_slow_clock = true;
        self.run.cluster.slow_down_clock(host, factor);
    }

    /// Returns the part that tracks the long computations that were cut short by a kill.
    pub fn computations(&mut self) -> &mut Computations {
        &mut self.computations
    }

    /// Whether the event loop must poll at short intervals, because it could miss a change that does not wake it.
    /// Examples are a new line in a log file, a newly opened port, and the exit of a background process.
    fn needs_frequent_polling(&mut self) -> bool {
        let now_ns = self.run.now_ns();
        let system = self.run.system;
        let awaits_ready = !system.operator.invariants.is_empty() || self.run.recorder.is_waiting_for("ready", now_ns);
        system.nodes.iter().any(|node| !node.logs.is_empty())
            || self.faults.throttle_needs_polling()
            || self.run.phase() != Phase::Work
            || self.servers.need_polling(awaits_ready)
    }

    /// Executes a scheduled task that has become due, such as a plan step or a server restart.
    fn execute_task(&mut self, task: Task) -> Result<(), Stop> {
        match task {
            Task::Step(position) => steps::execute(self, position)?,
            Task::AwaitTimeout(position) => expectations::time_out(&mut self.run, position),
            Task::EndFault(position) => self.faults.end(&mut self.run, position),
            Task::ClearFailpoint(node) => failpoints::clear(self, node),
            Task::StartServer(node) => {
                self.start_server(node)?;
                self.note_activity(Activity::Return);
            }
            Task::StopTimeout(node, start) => {
                let (servers, mut context) = self.servers_with_context();
                servers.handle_stop_timeout(&mut context, node, start)?;
            }
            Task::QueryInvariant(invariant) => {
                // The task is periodic, so schedule its next occurrence.
                self.run.schedule(self.run.system.operator.invariants[invariant].every, task);
                let (queries, mut context) = self.queries_with_context();
                queries.start_queries(&mut context, invariant, None)?;
            }
            // Another pause may last longer.
            Task::ResumeClients if self.run.now_ns() < self.clients_paused_until_ns => {}
            Task::ResumeClients => self.set_clients_paused(self.operator.keeps_clients_paused()),
            Task::WakeWorkload(name) => self.workload(name).wake(self)?,
            Task::Heal => steps::end_fault_phase(self)?,
            Task::Halt => halt(self.run.now_ns() - self.run.faults_began_ns()),
        }
        Ok(())
    }

    /// Runs the simulation for `duration`. With a duration of zero, it only executes the tasks that are due, and stops
    /// the run if a checker has reported a violation.
    pub fn run_for(&mut self, duration: Nanos) -> Result<(), Stop> {
        let until_ns = self.run.deadline_after(duration);
        self.run_until(until_ns, &|_| false)
    }

    /// Calls `attempt` with exponential backoff until it succeeds, or until the system file's `recovery` timeout
    /// expires. Returns the result of the last attempt as the inner `Result`. The outer error stops the run.
    ///
    /// The second argument of `attempt` says whether at least half of the timeout has passed.
    pub fn retry<T, E>(
        &mut self,
        attempt: impl FnMut(&mut Self, bool) -> Result<Result<T, E>, Stop>,
    ) -> Result<Result<T, E>, Stop> {
        self.retry_for(self.run.system.limits.recovery, attempt)
    }

    /// Calls `attempt` with exponential backoff until it succeeds, or until `timeout` expires. Returns the result of
    /// the last attempt as the inner `Result`. The outer error stops the run.
    ///
    /// The second argument of `attempt` says whether at least half of the timeout has passed. At least one such late
    /// attempt is made before giving up, even if an early attempt used up all the time.
    pub fn retry_for<T, E>(
        &mut self,
        timeout: Nanos,
        mut attempt: impl FnMut(&mut Self, bool) -> Result<Result<T, E>, Stop>,
    ) -> Result<Result<T, E>, Stop> {
        let deadline_ns = self.run.deadline_after(timeout);
        let delay_max_ns = FIRST_RETRY_DELAY.0.max(timeout.0 / RETRY_DELAY_DIVISOR);
        let mut delay_ns = FIRST_RETRY_DELAY.0;
        loop {
            let is_late = self.run.deadline_after(Nanos(timeout.0 / 2)) >= deadline_ns;
            let result = attempt(self, is_late)?;
            let remaining_ns = deadline_ns.saturating_sub(self.run.now_ns());
            if result.is_ok() || (remaining_ns == 0 && is_late) {
                return Ok(result);
            }

            self.run_for(Nanos(delay_ns.min(remaining_ns)))?;
            delay_ns = (2 * delay_ns).min(delay_max_ns);
        }
    }

    /// Runs a command on a machine, lets simulated time pass until it exits, and returns its standard output. The
    /// command is killed after `timeout`. The inner error is the command's failure, while the outer one stops the run.
    pub fn run_command(
        &mut self,
        host: usize,
        program: &Program,
        timeout: Nanos,
    ) -> Result<Result<String, CommandError>, Stop> {
        let id = self.programs.spawn(&mut self.run, host, Owner::Harness, program)?;
        self.wait_for_command(id, timeout)
    }

    /// Waits for a command that was started with [`Owner::Harness`] to exit, and returns its standard output. The
    /// command is killed after `timeout`.
    pub fn wait_for_command(&mut self, id: ProgramId, timeout: Nanos) -> Result<Result<String, CommandError>, Stop> {
        let deadline_ns = self.run.deadline_after(timeout);
        self.run_until(deadline_ns, &|world| world.programs.has_exited(id))?;
        self.take_command_result(id, timeout)
    }

    /// Handles a line that a program sent through an assertion SDK, such as that of Antithesis. The line may declare an
    /// assertion, or report that it held or failed.
    fn handle_sdk_line(&mut self, host: usize, line: &str) -> Result<(), Stop> {
        self.assertions.handle_line(&mut self.run, (&self.logs, &mut self.faults), host, line)
    }

    /// Processes the last line of every program's output and log file, even if it lacks a newline. Call this at the end
    /// of a run, when no more output will follow.
    pub fn flush_partial_lines(&mut self) -> Result<(), Stop> {
        for program in self.programs.ids() {
            dispatch::flush_output(self, program)?;
        }
        let includes_partial_lines = true;
        self.logs.poll_files(&mut self.run, includes_partial_lines)
    }

    /// Whether the system is undisturbed, so that client operations are expected to succeed: no fault is active, no
    /// multi-step admin procedure is running, and every server is serving.
    fn is_calm(&self) -> bool {
        !self.faults.any_active()
            && !self.operator.is_in_procedure()
            && self.run.machines.members().into_iter().all(|node| self.servers.is_serving(node))
    }

    /// Borrows the servers together with the other parts that their methods need.
    fn servers_with_context(&mut self) -> (&mut Servers, servers::ExitContext<'_, 'a>) {
        let Self { run, programs, logs, faults, disturbances, servers, .. } = self;
        (servers, servers::ExitContext { run, programs, logs, faults, disturbances })
    }

    /// Borrows the background queries of invariants together with the other parts that their methods need.
    fn queries_with_context(&mut self) -> (&mut InvariantQueries, invariants::InvariantContext<'_, 'a>) {
        let Self { run, programs, servers, operator, invariant_queries, .. } = self;
        (invariant_queries, invariants::InvariantContext { run, programs, servers, operator })
    }
}

/// Creates the simulated machines of a plan, with the scheduler options that its seed picks. No program runs yet.
fn create_cluster(machines: &Machines<'_>) -> Result<Cluster, Stop> {
    let plan = machines.plan;
    let project_entries = project_entries(&plan.setup)?;

    let seed = Seed::new(plan.seed).split("machines");
    let seeds = source_seeds(plan, seed.value());
    let order_seed = Seed::new(seeds.get(Source::ThreadOrder));
    let stream = &mut order_seed.split("order").stream();
    let intervals = if machines.system.has_servers() { SERVER_PREEMPTION_INTERVALS } else { TEST_PREEMPTION_INTERVALS };
    let options = BootOptions {
        seed: seed.value(),
        preempt: *stream.pick(&intervals).expect("the list is not empty"),
        starve: stream.ratio(1, 3),
        ..BootOptions::default()
    };

    let mut cluster = Cluster::new(options, &project_entries)?;
    cluster.set_seeds(seeds);
    cluster.aim_at_crates(&machines.system.crates);
    for workload in &machines.system.workloads {
        workload.configure_cluster(machines.system, &mut cluster);
    }
    let mut date_ns = machines.system.date_ns;
    if plan.setup.standalone_test().is_some() {
        cluster.follow_cases(plan.knobs.get(knobs::SECOND_SEED));
        date_ns += plan.knobs.get(knobs::CLOCK_START).0;
    }
    cluster.set_date(date_ns);
    cluster.set_cpus(plan.knobs.get(knobs::CPUS) as u32, machines.system.nodes.len())?;
    for name in machines.names() {
        cluster.host(name)?;
    }
    if plan.knobs.get(knobs::LOSE_ALL) {
        cluster.lose_all_unsynced_writes();
    }
    cluster.syncs_do_nothing = plan.defects.iter().any(|defect| defect == SYNCS_DO_NOTHING.id());
    Ok(cluster)
}

/// Derives the seed of each source of variation from the run's seed, and from the knobs of a standalone test.
fn source_seeds(plan: &Plan<Installed>, run_seed: u64) -> Seeds {
    let mut seeds = Seeds::new(run_seed);
    for (source, knob) in [
        (Source::ThreadOrder, knobs::THREAD_SEED),
        (Source::RandomBytes, knobs::RANDOM_SEED),
        (Source::DirectoryOrder, knobs::DIRECTORY_SEED),
        (Source::Ports, knobs::PORT_SEED),
    ] {
        let variant = plan.knobs.get(knob);
        if variant != 0 && plan.setup.standalone_test().is_some() {
            seeds = seeds.reseeded(source, variant);
        }
    }
    seeds
}

/// Lists the entries of the system file's directory that the machines see in `/here`. Fails if that directory is
/// missing, or has too many entries.
fn project_entries(system: &SystemFile) -> Result<Vec<PathBuf>, Stop> {
    let directory = Path::new(&system.directory);
    // A test without servers that runs in the user's shell environment receives its whole project instead.
    let entries = if system.has_servers() || system.shell().is_none() { system.project_entries() } else { Vec::new() };

    let reject = |problem: &str| fail("folder", format!("{} {problem}", directory.display()));
    if !directory.is_dir() {
        return reject(
            "is not a directory; run the command where the system file was, or correct `folder` in the plan",
        );
    }
    if entries.len() > project_files::ENTRIES_MAX {
        let limit = project_files::ENTRIES_MAX;
        return reject(&format!("has {limit} entries or more; give the system file a folder of its own"));
    }
    Ok(entries)
}

/// Starts the simulated DNS server, with the nodes' service records. It also stores the nodes' IP addresses in
/// `machines`, so that commands receive them as environment variables.
fn enable_name_server(machines: &mut Machines<'_>, cluster: &mut Cluster) -> Result<(), Stop> {
    let mut services = Vec::new();
    for (host, node) in (0..).zip(&machines.system.nodes) {
        services.extend(node.srv_records.iter().map(|(name, port)| (name.clone(), host, *port)));
    }
    machines.addresses = Some(machines.nodes().map(|node| cluster.address(node as HostId)).collect());
    cluster.serve_names(&services)?;
    for node in machines.nodes().filter(|node| machines.system.nodes[*node].has_dynamic_address) {
        cluster.make_address_dynamic(node as HostId)?;
    }
    Ok(())
}
