//! The trait through which a workload takes part in a run.
//!
//! The script and the loop of time call it for each workload of the system file, and know none of them. A workload
//! keeps its state in the world, because the loop passes events to that state while the workload's own stage waits.

use std::{any::Any, process::ExitStatus};

use harness::{Plan, evidence::Row};
use machine::{
    Program,
    cluster::{Cluster, ProgramId},
};

use super::{World, data::Data};
use crate::{
    run::{
        core::{Core, Stop},
        parts::{
            assertions::Assertions,
            clients::Clients,
            programs::{ClientId, Programs},
            servers::Servers,
        },
    },
    spec::{Installed, SystemFile, declared::Declared, operator::Admin},
};

/// A source of operations, with the checks of their results. Only `play` is required.
pub trait Workload: Declared {
    /// Adds the state of this workload. The machines do not exist yet, so the files of the host are still visible.
    fn prepare(&self, _plan: &Plan<Installed>, _states: &mut States) -> Result<(), Stop> {
        Ok(())
    }

    /// Changes the settings of the machines, before any of them exists.
    fn tune(&self, _system: &SystemFile, _cluster: &mut Cluster) {}

    /// Does this workload's part in a stage of the run. It may let time pass.
    fn play(&self, world: &mut World<'_>, stage: Stage) -> Result<(), Stop>;

    /// Carries out the step at a position, if it belongs to this workload. Returns whether it does.
    fn carry_out(&self, _world: &mut World<'_>, _position: usize) -> Result<bool, Stop> {
        Ok(false)
    }

    /// Says what the programs of this workload do at present.
    fn status(&self, _world: &World<'_>) -> Status {
        Status { changes_data: self.has_clients(), has_checks: true, ..Status::default() }
    }

    /// Takes a line of one of this workload's programs. Returns false if the line belongs to the log.
    fn printed(&self, _world: &mut World<'_>, _line: &Printed<'_>) -> Result<bool, Stop> {
        Ok(false)
    }

    /// Handles the exit of one of this workload's programs.
    fn ended(&self, _world: &mut World<'_>, _program: ProgramId, _status: ExitStatus) -> Result<(), Stop> {
        Ok(())
    }

    /// Carries out a `Task::Workload` that this workload has scheduled.
    fn wake(&self, _world: &mut World<'_>) -> Result<(), Stop> {
        Ok(())
    }

    /// Kills one of this workload's clients.
    fn dismiss(&self, world: &mut World<'_>, client: ClientId) {
        world.clients.dismiss(&mut world.core, client);
    }

    /// Takes note of something that has happened elsewhere in the run.
    fn note(&self, _world: &mut World<'_>, _happening: Happening<'_>) {}

    /// The ways to read this workload's data, if it has any besides its final reads.
    fn data(&self) -> Option<&dyn Data> {
        None
    }

    /// Adds the evidence for this workload's obligations, and returns its further rows. `is_whole` says whether the run
    /// got through all phases.
    fn evidence(&self, _world: &mut World<'_>, _is_whole: bool) -> Vec<(Row, u64)> {
        Vec::new()
    }

    /// The files of the host that this workload has used, and that the machines have not noted.
    fn used_files(&self, _world: &mut World<'_>) -> Vec<String> {
        Vec::new()
    }

    /// Returns the program for a line of `enter` and its user, if this workload has its own surroundings there.
    fn shell(&self, _world: &World<'_>, _host: usize, _line: &str) -> Option<(Program, u32)> {
        None
    }
}

/// The stages of a run, in their order. In each one, the workloads take their turns in the order of their list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The only stage of a file without servers.
    Alone,
    /// The servers have started, and no client has.
    SetUp,
    /// Start the clients, and return when each of their functions has succeeded.
    Trial,
    /// The roles and the invariants work. The first fault comes next.
    BeforeFaults,
    /// Let the clients work, and return at once. The faults begin.
    Work,
    /// End the clients that cannot stand still, or that must not see a failover. This may come many times.
    Interrupt,
    /// Start those clients again.
    Resume,
    /// All faults have ended. The servers may not be ready yet.
    Healed,
    /// The servers are ready. Wait for the clients that end their work by themselves.
    Ready,
    /// Read the data without changing it. This comes again after a late command of the operator.
    Look,
    /// Write once more, and make the final reads.
    FinalReads,
    /// Let the remaining clients end.
    Finish,
    /// No client works, and the invariants hold. Run the checks that need that.
    AtRest,
    /// Demand a success of each function that the final reads have not needed. These calls come after all other checks
    /// and are not part of the history, so a plan that fails before them keeps its trace.
    LastCalls,
    /// The last start of each server has had the time to fail.
    LastLook,
    /// End the run if this workload has tested too little, and note what it could not check.
    Proof,
}

/// The present activity of a workload's programs.
#[derive(Clone, Copy, Default)]
pub struct Status {
    /// Whether they change the data at times of their own choice.
    pub changes_data: bool,
    /// Whether they may change the data in the stage `AtRest`.
    pub changes_data_at_rest: bool,
    /// Whether anything checks their results.
    pub has_checks: bool,
    /// Whether their operations are in a history, for a checker.
    pub has_history: bool,
    /// Whether they work for the time that they were told at their start, so that the run cannot make it longer.
    pub ignores_orders: bool,
    /// Their name in messages, if they go on while the machines of the clients stand still.
    pub unpausable: Option<&'static str>,
    /// Whether the clients of all workloads must stand still.
    pub holds_clients: bool,
    /// The number of their operations that have succeeded outside of any history.
    pub unrecorded_operations: u64,
}

/// A line that a program has printed.
pub struct Printed<'l> {
    pub program: ProgramId,
    pub line: &'l str,
    pub at_ns: u64,
    /// Whether no fault lasts, no procedure runs, and all servers serve. It is known only for clients.
    pub is_calm: bool,
}

/// Something that may concern a workload.
#[derive(Clone, Copy)]
pub enum Happening<'h> {
    /// The first step of the plan begins.
    FirstStep,
    /// A fault has taken effect.
    Fault,
    /// An admin table begins.
    Admin(&'h Admin),
    /// This node has an empty disk.
    EmptyDisk(usize),
    /// A procedure may lose writes. `has_copy` says whether a survivor or a backup has some.
    Loss { has_copy: bool },
    /// A program has made a system call that its machine does not have.
    MissingCall { host: usize, call: &'h str },
}

/// The states of the workloads of a run, each under its type.
#[derive(Default)]
pub struct States(Vec<Box<dyn Any>>);

impl States {
    pub fn add<T: Any>(&mut self, state: T) {
        self.0.push(Box::new(state));
    }

    pub fn find<T: Any>(&self) -> Option<&T> {
        self.0.iter().find_map(|state| state.downcast_ref())
    }

    pub fn find_mut<T: Any>(&mut self) -> Option<&mut T> {
        self.0.iter_mut().find_map(|state| state.downcast_mut())
    }
}

/// The parts of a run that the state of a workload borrows.
pub struct Around<'w, 'a> {
    pub core: &'w mut Core<'a>,
    pub programs: &'w mut Programs,
    pub clients: &'w mut Clients,
    pub assertions: &'w mut Assertions,
    pub servers: &'w Servers,
}

const PREPARED: &str = "the workload has added its state";

impl<'a> World<'a> {
    pub fn workloads(&self) -> impl Iterator<Item = &'a dyn Workload> + use<'a> {
        self.core.system.workloads.iter().map(|workload| &**workload)
    }

    /// The workload with this name.
    pub fn workload(&self, name: &str) -> &'a dyn Workload {
        self.workloads().find(|workload| workload.name() == name).expect("only a workload of the run has programs")
    }

    /// Lets each workload do its part in a stage.
    pub fn play(&mut self, stage: Stage) -> Result<(), Stop> {
        self.workloads().try_for_each(|workload| workload.play(self, stage))
    }

    /// Tells each workload what has happened.
    pub fn tell(&mut self, happening: Happening<'_>) {
        self.workloads().for_each(|workload| workload.note(self, happening));
    }

    /// The status of each workload.
    pub fn statuses(&self) -> impl Iterator<Item = Status> {
        self.workloads().map(|workload| workload.status(self))
    }

    /// Whether the run decides when the clients work.
    pub fn takes_orders(&self) -> bool {
        !self.statuses().any(|status| status.ignores_orders)
    }

    /// Whether clients other than the operator change the data in this run.
    pub fn has_clients(&self) -> bool {
        self.statuses().any(|status| status.changes_data)
    }

    /// Whether a workload needs all clients to stand still.
    pub fn must_hold_clients(&self) -> bool {
        self.statuses().any(|status| status.holds_clients)
    }

    /// The number of operations that have succeeded outside of any history.
    pub fn unrecorded_operations(&self) -> u64 {
        self.statuses().map(|status| status.unrecorded_operations).sum()
    }

    /// The workloads whose data the run can read.
    pub fn data(&self) -> impl Iterator<Item = &'a dyn Data> + use<'a> {
        self.workloads().filter_map(Workload::data)
    }

    /// Adds the state of a workload that has none before the servers have started.
    pub fn add_state<T: Any>(&mut self, state: T) {
        self.states.add(state);
    }

    /// The state of a workload, if it takes part in this run.
    pub fn find_state<T: Any>(&self) -> Option<&T> {
        self.states.find()
    }

    pub fn state<T: Any>(&self) -> &T {
        self.states.find().expect(PREPARED)
    }

    pub fn state_mut<T: Any>(&mut self) -> &mut T {
        self.states.find_mut().expect(PREPARED)
    }

    /// Returns the state of a workload, and the parts that it borrows.
    pub fn lend<T: Any>(&mut self) -> (&mut T, Around<'_, 'a>) {
        let Self { core, programs, clients, assertions, servers, states, .. } = self;
        (states.find_mut().expect(PREPARED), Around { core, programs, clients, assertions, servers })
    }

    /// The parts that the state of a workload borrows.
    pub fn around(&mut self) -> Around<'_, 'a> {
        let Self { core, programs, clients, assertions, servers, .. } = self;
        Around { core, programs, clients, assertions, servers }
    }
}
