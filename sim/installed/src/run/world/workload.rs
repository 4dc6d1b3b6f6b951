//! The [`Workload`] trait, through which a workload takes part in a run.
//!
//! The script and the event loop call it for each workload in the system file, without knowing any specific one. A
//! workload stores its state in the world, because the event loop must deliver output and exits to that state while the
//! workload itself is waiting in `run_stage`.

use std::{any::Any, process::ExitStatus};

use harness::{Plan, evidence::Row};
use machine::{
    Program,
    cluster::{Cluster, ProgramId},
};

use super::{World, data::DataAccess};
use crate::{
    run::{
        components::{
            assertions::Assertions,
            clients::Clients,
            programs::{ClientId, Programs},
            servers::Servers,
        },
        state::{RunState, Stop},
    },
    spec::{Installed, SystemFile, declared::Declared, operator::Admin},
};

/// A source of operations on the system under test, together with the checks of their results. Only `run_stage` is
/// required.
pub trait Workload: Declared {
    /// Registers this workload's state. It is called before the simulated machines exist, so the host's files are still
    /// visible.
    fn prepare(&self, _plan: &Plan<Installed>, _states: &mut WorkloadStates) -> Result<(), Stop> {
        Ok(())
    }

    /// Adjusts the simulator's settings for this workload, before any machine is added to the cluster.
    fn configure_cluster(&self, _system: &SystemFile, _cluster: &mut Cluster) {}

    /// Does this workload's share of one stage of the run. It may advance simulated time.
    fn run_stage(&self, world: &mut World<'_>, stage: Stage) -> Result<(), Stop>;

    /// Executes the plan step at `position` if it belongs to this workload. Returns whether it did.
    fn execute_step(&self, _world: &mut World<'_>, _position: usize) -> Result<bool, Stop> {
        Ok(false)
    }

    /// Returns the machines for which an admin table may run now, or `None` if this workload does not restrict it. It
    /// may advance simulated time.
    fn allowed_nodes(&self, _world: &mut World<'_>, _admin: &str) -> Result<Option<Vec<usize>>, Stop> {
        Ok(None)
    }

    /// Describes what this workload's programs are currently doing, for the script and the other workloads. By default,
    /// the workload has checks, and changes data if it has clients.
    fn status(&self, _world: &World<'_>) -> Status {
        Status { changes_data: self.has_clients(), has_checks: true, ..Status::default() }
    }

    /// Handles a line that one of this workload's programs printed. Returns true if it consumed the line. Otherwise,
    /// the line goes to the machine's log.
    fn on_output_line(&self, _world: &mut World<'_>, _line: &OutputLine<'_>) -> Result<bool, Stop> {
        Ok(false)
    }

    /// Handles the exit of one of this workload's programs. It is not called for a client that the run killed.
    fn on_exit(&self, _world: &mut World<'_>, _program: ProgramId, _status: ExitStatus) -> Result<(), Stop> {
        Ok(())
    }

    /// Called by the event loop when a `Task::WakeWorkload` that this workload scheduled becomes due. Workloads use it
    /// as a timer, for example to start more programs.
    fn wake(&self, _world: &mut World<'_>) -> Result<(), Stop> {
        Ok(())
    }

    /// Called each time the programs have run. It must not advance time.
    fn poll(&self, _world: &mut World<'_>) -> Result<(), Stop> {
        Ok(())
    }

    /// Kills one of this workload's clients. A workload overrides this if it must also update its own state.
    fn kill_client(&self, world: &mut World<'_>, client: ClientId) {
        world.clients.kill(&mut world.run, client);
    }

    /// Reacts to something that happened elsewhere in the run, such as a fault or a wiped disk.
    fn on_notification(&self, _world: &mut World<'_>, _notification: Notification<'_>) {}

    /// Returns the interface for reading this workload's data before the final reads, if the workload supports that.
    fn data(&self) -> Option<&dyn DataAccess> {
        None
    }

    /// At the end of a run, records which of this workload's obligations (the things that some run must exercise) were
    /// met. Returns any additional rows for the summary, each with a count. `is_complete` says whether the run got
    /// through all phases.
    fn evidence(&self, _world: &mut World<'_>, _is_complete: bool) -> Vec<(Row, u64)> {
        Vec::new()
    }

    /// Lists the host files that this workload used, but that the cluster does not track, such as a test's project. A
    /// plan records them as inputs of its run.
    fn used_files(&self, _world: &mut World<'_>) -> Vec<String> {
        Vec::new()
    }

    /// Returns the program and the user ID with which `reenact enter` should run the command `line` on a machine.
    /// Returns `None` unless this workload has its own environment there.
    fn enter_command(&self, _world: &World<'_>, _host: usize, _line: &str) -> Option<(Program, u32)> {
        None
    }
}

/// The points in a run at which the script calls [`Workload::run_stage`], in the order in which they occur. In each
/// stage, the workloads take turns in the order of the `KINDS` list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Run the user's test. This is the only stage if the system file has no servers.
    StandaloneTest,
    /// The servers have started, but no client has.
    SetUp,
    /// Start the clients, and return once each of their operations has succeeded without faults.
    Trial,
    /// The commands of all roles and invariants have been shown to work. The fault phase begins next.
    BeforeFaults,
    /// The fault phase has begun. Set the clients to work, and return immediately.
    Work,
    /// Stop the clients that cannot be paused safely, or that must not observe a failover. This stage can occur many
    /// times.
    Interrupt,
    /// Restart the clients that [`Stage::Interrupt`] stopped.
    Resume,
    /// All faults have ended, but the servers may not be ready yet.
    Healed,
    /// The servers are ready again. Wait for the clients that finish their work by themselves.
    Ready,
    /// After the recovery, read the data without changing it. This stage repeats if a failed admin command is retried.
    InspectData,
    /// Write once more, and perform the final reads.
    FinalReads,
    /// Shut down the remaining clients.
    Finish,
    /// No client is working, and the invariants have had their final query. Run the checks that need an idle system.
    AtRest,
    /// Require one success of each client function that the final reads did not use, such as `cas`. These calls come
    /// after the other checks and are not part of the history. They therefore cannot change a run that fails one of
    /// those checks.
    LastCalls,
    /// The monitor waits for further events, so give the system some work. This stage can occur many times.
    MoreWork,
    /// Each server has stayed up long enough since its last start. This is the last chance to check the data.
    AfterLastStart,
    /// Let fresh clients work without faults. Only some plans have this stage.
    CalmPeriod,
    /// Start the clients again that have returned. No invariant sees the events from here on.
    RestartClients,
    /// Stop the run without a pass if this workload tested too little, and record what it could not check.
    Sufficiency,
}

/// A summary of what one workload's programs are doing. It lets the script and the other workloads adapt to that
/// workload without knowing it.
#[derive(Clone, Copy, Default)]
pub struct Status {
    /// Whether the programs change the data on their own schedule, rather than only in plan steps.
    pub changes_data: bool,
    /// Whether the programs may change the data during [`Stage::AtRest`].
    pub changes_data_at_rest: bool,
    /// Whether anything checks the programs' results.
    pub has_checks: bool,
    /// Whether the programs' operations are recorded in a history that a checker verifies.
    pub has_history: bool,
    /// Whether the programs work for a duration that is fixed when they start, instead of taking their operations from
    /// the run. The run then cannot extend their work.
    pub ignores_orders: bool,
    /// Set if the programs keep running while the client machines are paused. The text describes them in messages.
    pub unpausable_programs: Option<&'static str>,
    /// Whether this workload currently needs the clients of all workloads to be paused.
    pub needs_paused_clients: bool,
    /// The number of this workload's successful operations that are not part of any history.
    pub unrecorded_operations: u64,
}

/// One complete line that a workload's program wrote to standard output or standard error.
pub struct OutputLine<'l> {
    pub program: ProgramId,
    /// The text, without its line ending.
    pub line: &'l str,
    /// The simulated time at which the program printed the line.
    pub at_ns: u64,
    /// Whether no fault is active, no admin procedure is running, and every server is serving. It is computed only for
    /// clients, and is false for other programs.
    pub is_calm: bool,
}

/// An occurrence in the run that the world broadcasts to all workloads.
#[derive(Clone, Copy)]
pub enum Notification<'h> {
    /// The plan's first step is beginning.
    FirstStep,
    /// A fault took effect.
    Fault,
    /// This admin command or procedure is beginning.
    Admin(&'h Admin),
    /// This node's disk was wiped.
    EmptyDisk(usize),
    /// An admin procedure, such as a restore, is about to lose writes, and is allowed to. `has_copy` says whether a
    /// surviving replica or a backup still holds data. `unstated_in` is the admin table, unless its step sets
    /// `may-lose`.
    Loss { has_copy: bool, unstated_in: Option<&'h str> },
    /// A program made a system call that the simulator does not implement.
    MissingCall { host: usize, call: &'h str },
}

/// The mutable states of a run's workloads. Each workload finds its own state by type.
#[derive(Default)]
pub struct WorkloadStates(Vec<Box<dyn Any>>);

impl WorkloadStates {
    /// Stores a state. Its type must be unique, because a lookup finds only the first state of each type.
    pub fn add<T: Any>(&mut self, state: T) {
        self.0.push(Box::new(state));
    }

    /// Returns the state of type `T`, if one was added.
    pub fn find<T: Any>(&self) -> Option<&T> {
        self.0.iter().find_map(|state| state.downcast_ref())
    }

    /// Returns the state of type `T` for modification, if one was added.
    pub fn find_mut<T: Any>(&mut self) -> Option<&mut T> {
        self.0.iter_mut().find_map(|state| state.downcast_mut())
    }
}

/// The parts of the world that a workload can use while it also borrows its own state mutably.
pub struct WorkloadContext<'w, 'a> {
    pub run: &'w mut RunState<'a>,
    pub programs: &'w mut Programs,
    pub clients: &'w mut Clients,
    pub assertions: &'w mut Assertions,
    pub servers: &'w Servers,
}

/// The `expect` message for a lookup of a workload state that must already be registered.
const EXPECT_STATE_ADDED: &str = "the workload has added its state";

impl<'a> World<'a> {
    /// The workloads of the system file. The iterator does not borrow the world, so each one can be called with it.
    pub fn workloads(&self) -> impl Iterator<Item = &'a dyn Workload> + use<'a> {
        self.run.system.workloads.iter().map(|workload| &**workload)
    }

    /// Returns the workload with this name. Panics if the system file has none.
    pub fn workload(&self, name: &str) -> &'a dyn Workload {
        self.workloads().find(|workload| workload.name() == name).expect("only a workload of the run has programs")
    }

    /// Runs one stage for each workload in turn.
    pub fn run_stage(&mut self, stage: Stage) -> Result<(), Stop> {
        for workload in self.workloads() {
            workload.run_stage(self, stage)?;
        }
        Ok(())
    }

    /// Sends a notification, for example about a fault, to every workload.
    pub fn notify_workloads(&mut self, notification: Notification<'_>) {
        for workload in self.workloads() {
            workload.on_notification(self, notification);
        }
    }

    /// The current status of each workload.
    pub fn statuses(&self) -> impl Iterator<Item = Status> {
        self.workloads().map(|workload| workload.status(self))
    }

    /// Whether all clients take their operations from the run, rather than working for a fixed duration. Only then can
    /// the run shorten, extend or pause their work freely.
    pub fn clients_take_orders(&self) -> bool {
        !self.statuses().any(|status| status.ignores_orders)
    }

    /// Whether this run has clients that change the data on their own schedule, rather than only in plan steps such as
    /// `apply`.
    pub fn has_clients(&self) -> bool {
        self.statuses().any(|status| status.changes_data)
    }

    /// Whether any workload currently needs all clients to be paused.
    pub fn must_pause_clients(&self) -> bool {
        self.statuses().any(|status| status.needs_paused_clients)
    }

    /// The number of successful operations, over all workloads, that are not part of any history that a checker
    /// verifies. The operations of `apply` steps are an example.
    pub fn unrecorded_operations(&self) -> u64 {
        self.statuses().map(|status| status.unrecorded_operations).sum()
    }

    /// Returns the [`DataAccess`] of each workload whose data the script can read before the final reads, for example
    /// in a `check` step.
    pub fn readable_data(&self) -> impl Iterator<Item = &'a dyn DataAccess> + use<'a> {
        self.workloads().filter_map(Workload::data)
    }

    /// Registers a workload state that cannot be created in [`Workload::prepare`], because it needs running servers.
    pub fn add_state<T: Any>(&mut self, state: T) {
        self.states.add(state);
    }

    /// Returns the workload state of type `T`, or `None` if that workload is not active in this run.
    pub fn find_state<T: Any>(&self) -> Option<&T> {
        self.states.find()
    }

    /// Returns the workload state of type `T`. Panics if it was not registered.
    pub fn state<T: Any>(&self) -> &T {
        self.states.find().expect(EXPECT_STATE_ADDED)
    }

    /// Returns the workload state of type `T` for modification. Panics if it was not registered.
    pub fn state_mut<T: Any>(&mut self) -> &mut T {
        self.states.find_mut().expect(EXPECT_STATE_ADDED)
    }

    /// Borrows the workload state of type `T` together with the parts of the world that its methods need. Panics if the
    /// state was not registered.
    pub fn state_with_context<T: Any>(&mut self) -> (&mut T, WorkloadContext<'_, 'a>) {
        let Self { run, programs, clients, assertions, servers, states, .. } = self;
        (states.find_mut().expect(EXPECT_STATE_ADDED), WorkloadContext { run, programs, clients, assertions, servers })
    }

    /// Borrows the parts of the world that workloads use directly, without any workload's state.
    pub fn workload_context(&mut self) -> WorkloadContext<'_, 'a> {
        let Self { run, programs, clients, assertions, servers, .. } = self;
        WorkloadContext { run, programs, clients, assertions, servers }
    }
}
