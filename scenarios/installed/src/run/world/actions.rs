//! The changes that the script and the workloads can make to the parts of the world. None of them lets time pass.

use std::path::PathBuf;

use harness::{
    event::{Exit, SimulatorEvent},
    plan::Nanos,
};
use machine::{
    MachineError, Program,
    cluster::{Cluster, HostId, ProgramId},
    disk::DiskModel,
};

use super::{World, visit::Visit, workload::Happening};
use crate::{
    facts::excuse::Cause,
    run::{
        core::{CommandError, LOOK, Observer, Stop, Task},
        parts::{
            delays,
            disks::{self, Disks},
            pairs::Activity,
            programs::Owner,
            servers::NotReady,
            sweep::Kept,
        },
    },
    spec::{
        operator::{Command, USUAL_PERIOD},
        settings::Variables,
    },
};

/// The servers.
impl World<'_> {
    /// Starts the program of a node, unless it runs. With `rolling = false`, the other release must stop first.
    pub fn start(&mut self, node: usize) -> Result<(), Stop> {
        let core = &self.core;
        let servers = &self.servers;
        let is_outdated = |other: usize| servers.runs(other) && core.is_upgraded(other) != servers.wants_upgrade(other);
        if !core.system.is_rolling && !servers.runs(node) && core.machines.nodes().any(is_outdated) {
            self.core.at(LOOK, Task::Start(node));
            return Ok(());
        }
        self.servers.start(&mut self.core, &mut self.programs, &mut self.logs, node)
    }

    pub fn kill(&mut self, node: usize) {
        self.servers.kill(&mut self.core, node, Exit::Killed);
    }

    /// Asks the program of a node to stop, and to start again after `down`. Returns false if it does not run.
    pub fn ask_to_stop(&mut self, node: usize, down: Nanos) -> bool {
        self.servers.ask_to_stop(&mut self.core, &mut self.programs, node, down)
    }

    /// Keeps faults from starting the program of a node, or lets them again.
    pub fn hold(&mut self, node: usize, is_held: bool) {
        self.servers.hold(node, is_held);
    }

    /// Chooses the release of a node's next start.
    pub fn choose_release(&mut self, node: usize, is_upgraded: bool) {
        self.servers.choose_release(node, is_upgraded);
    }

    /// Gives each start of a node further variables, while a procedure waits for it.
    pub fn await_with(&mut self, node: usize, variables: Option<Variables>) {
        self.servers.await_with(node, variables);
    }

    /// Leaves a spare machine without power until a procedure starts it.
    pub fn switch_off(&mut self, node: usize) -> Result<(), Stop> {
        self.servers.cut_power(&mut self.core, node, (DiskModel::Kill, 0)).map(drop)
    }

    /// Takes a node away for good, as a procedure does.
    pub fn lose(&mut self, node: usize) -> Result<(), Stop> {
        self.servers.lose(&mut self.core, node)
    }

    /// Takes a damaged node out of the system.
    pub fn abandon(&mut self, node: usize) -> Result<(), Stop> {
        self.servers.abandon(&mut self.core, node)
    }

    /// Gives a stopped node another disk. Its log files are read to their end first.
    pub fn replace_disk(
        &mut self,
        node: usize,
        replace: impl FnOnce(&mut Cluster) -> Result<(), MachineError>,
    ) -> Result<(), Stop> {
        self.logs.read_files(&mut self.core, node, true)?;
        replace(&mut self.core.cluster)?;
        self.logs.reopen_files(&self.core, node);
        Ok(())
    }

    /// Gives a stopped node an empty disk, and tells the checkers and the workloads that its data is gone.
    pub fn wipe_disk(&mut self, node: usize) -> Result<(), Stop> {
        self.replace_disk(node, |cluster| cluster.wipe(node as HostId))?;
        self.core.excuse(Cause::EmptyDisk, &[node]);
        self.tell(Happening::EmptyDisk(node));
        self.core.happened(node, SimulatorEvent::DiskWiped {});
        Ok(())
    }

    /// Gives a node the disk that its `once` command prepared, if it has one, and replays the lines that the command
    /// sent through an SDK.
    pub fn copy_prepared_disk(&mut self, disks: &Disks, node: usize) -> Result<(), Stop> {
        for line in disks::copy(&mut self.core, disks, node)? {
            self.noted(node, line)?;
        }
        Ok(())
    }

    /// Makes a spare or lost node a member of the system. Its program does not start yet.
    pub fn add_member(&mut self, node: usize) {
        self.core.machines.set_absent(node, false);
    }

    /// Whether the program of a node has all the ports of its first start.
    pub fn is_listening(&mut self, node: usize) -> Result<(), NotReady> {
        self.servers.is_listening(&mut self.core, node)
    }

    /// Notes that the program of a node has answered for the first time.
    pub fn note_first_answer(&mut self, node: usize) {
        self.servers.note_first_answer(node);
    }

    /// Notes that the first start of a node is complete, with the ports that it has now.
    pub fn note_first_start(&mut self, node: usize) {
        self.servers.note_ports(&mut self.core, node);
        self.servers.note_ready(&mut self.core, node);
    }

    /// Notes the ports that a node has opened since. Returns whether there are any.
    pub fn note_more_ports(&mut self, node: usize) -> bool {
        self.servers.note_more_ports(&mut self.core, node)
    }

    /// Reports the crash of a node during its first start, if it had one.
    pub fn report_early_crash(&mut self, node: usize) {
        self.servers.report_early_crash(&mut self.core, node);
    }

    /// Reports a crash that fails the run only at its end, if there was one.
    pub fn report_late_crash(&mut self) {
        self.servers.report_late_crash(&mut self.core);
    }
}

/// Clients, commands and other programs.
impl World<'_> {
    /// Starts a program, as the user of its machine.
    pub fn run(&mut self, host: usize, owner: Owner, program: &Program) -> Result<ProgramId, Stop> {
        self.programs.run(&mut self.core, host, owner, program)
    }

    /// Starts a program as the user with this number.
    pub fn run_as(&mut self, host: usize, user: u32, owner: Owner, program: &Program) -> Result<ProgramId, Stop> {
        self.programs.run_as(&mut self.core, (host, user), owner, program)
    }

    /// Adds a line to the log of a machine.
    pub fn log(&mut self, host: usize, line: &str, at_ns: u64) -> Result<(), Stop> {
        self.logs.line(&mut self.core, host, line, at_ns)
    }

    /// Returns the output of a program of the harness, or its error. If it still runs after `time`, it is killed.
    pub fn result(&mut self, program: ProgramId, time: Nanos) -> Result<Result<String, CommandError>, Stop> {
        self.programs.result(&mut self.core, program, Some(time))
    }

    /// Starts a command of the operator about a node.
    pub fn start_command(&mut self, command: &Command, node: usize) -> Result<Result<ProgramId, CommandError>, Stop> {
        self.operator.start(&mut self.core, &mut self.programs, &self.servers, command, node)
    }

    /// Notes an activity that begins now, for the pairs of the summary.
    pub fn note_activity(&mut self, activity: Activity) {
        self.pairs.note(&self.core, &self.faults, &self.servers, activity);
    }

    /// Lets the program of a node exit in these ways during a long hold.
    pub fn allow_watchdogs(&mut self, sites: &[String]) {
        self.servers.allow_watchdogs(sites);
    }

    /// Asks a node the invariants, without waiting for the answers. Slow ones are left out unless `with_slow` is true.
    pub fn question(&mut self, node: usize, with_slow: bool) -> Result<(), Stop> {
        let (questions, mut around) = self.for_questions();
        let all = around.core.system.operator.invariants.iter().enumerate();
        all.filter(|(_, invariant)| with_slow || invariant.every <= USUAL_PERIOD)
            .try_for_each(|(number, _)| questions.ask(&mut around, number, Some(node)))
    }

    /// Pauses the machines of the clients if `stand` is true, or if a workload needs that. Resumes them otherwise.
    pub fn hold_clients(&mut self, stand: bool) {
        let stand = stand || self.must_hold_clients();
        let hosts = self.core.machines.client(0)..self.core.machines.operator();
        hosts.for_each(|host| self.core.cluster.pause(host as HostId, stand));
    }

    /// Stops the questions of the invariants, or lets them go on.
    pub fn pause_questions(&mut self, are_paused: bool) {
        self.questions.pause(are_paused);
    }

    /// Whether a client has ever exchanged bytes with a node.
    pub fn have_clients_talked(&mut self) -> bool {
        self.clients.has_talked(&self.core)
    }

    /// Forgets which machines have exchanged bytes, so that the run can see whom its next question reaches. It still
    /// knows whether a client has talked.
    pub fn forget_contacts(&mut self) {
        self.have_clients_talked();
        self.core.cluster.wire.forget_contacts();
    }

    /// The paths of the files that the programs have used so far.
    pub fn used_paths(&mut self) -> Vec<PathBuf> {
        let cluster = &mut self.core.cluster;
        [cluster.used_files(), self.programs.containers().used_files(cluster)].concat()
    }

    /// Lets a user run commands on the machines.
    pub fn admit(&mut self, visit: Option<Visit>) {
        self.visit = visit;
    }
}

/// Faults, sweeps and functions.
impl World<'_> {
    /// Ends all faults, and lets no step inject one for a time.
    pub fn suspend_faults(&mut self, time: Nanos) {
        self.faults.suspend(&mut self.core, time);
    }

    /// Begins no further delays or stalls of threads.
    pub fn end_delays(&mut self) {
        delays::end(&mut self.core);
    }

    /// Notes whether a test of the user is still at work. That counts if a fault has come.
    pub fn note_test(&mut self, has_worked: bool) {
        self.faults.note_test(has_worked);
    }

    /// Takes the histories of the disks that the steps `sweep` have kept.
    pub fn take_sweeps(&mut self) -> Vec<Kept> {
        self.sweep.take()
    }

    pub fn note_swept_state(&mut self) {
        self.sweep.note_pass();
    }

    /// Counts the entries of functions; see `Entries::count`.
    pub fn count_entries(&mut self, further: Vec<String>, limits: (u8, Option<u8>)) {
        self.entries.count(&mut self.core, further, limits);
    }

    /// Ends the run if a step waits for a function that no program has.
    pub fn demand_functions(&mut self) -> Result<(), Stop> {
        self.entries.demand_functions(&mut self.core)
    }
}

/// Recording runs.
impl<'a> World<'a> {
    /// Makes this a recording run, whose events go to `observer`.
    pub fn attach_observer(&mut self, observer: Observer<'a>) {
        self.core.observer = Some(observer);
        self.core.show_phase();
    }

    pub fn detach_observer(&mut self) -> Option<Observer<'a>> {
        self.core.observer.take()
    }
}
