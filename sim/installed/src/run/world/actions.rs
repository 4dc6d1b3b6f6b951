//! The methods with which the script and the workloads change the world, for example to start or kill a server.
//!
//! Most of them forward to one part, and lend it the other parts that it needs. None of them advances simulated time.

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

use super::{World, enter::EnterSession, workload::Notification};
use crate::{
    facts::excuse::ExcuseReason,
    run::{
        components::{
            admin_attempts::Attempt,
            delays,
            disks::{self, PreparedDisks},
            operator::AdminInvocation,
            pairs::Activity,
            programs::Owner,
            servers::NotReady,
            sweep::SweepSnapshot,
        },
        state::{BACKGROUND_POLL_INTERVAL, CommandError, Observer, Phase, Stop, Task},
    },
    spec::{
        operator::{Command, DEFAULT_QUERY_INTERVAL},
        settings::Variables,
    },
};

/// Servers and their disks.
impl World<'_> {
    /// Starts a node's server, unless it is already running.
    ///
    /// With `rolling = false`, two releases must never run together. The start is then postponed until every server
    /// that has to change its release has stopped.
    pub fn start_server(&mut self, node: usize) -> Result<(), Stop> {
        let run = &self.run;
        let servers = &self.servers;
        let is_outdated =
            |other: usize| servers.is_running(other) && run.is_upgraded(other) != servers.wants_upgrade(other);
        if !run.system.is_rolling && !servers.is_running(node) && run.machines.nodes().any(is_outdated) {
            self.run.schedule(BACKGROUND_POLL_INTERVAL, Task::StartServer(node));
            return Ok(());
        }
        let earlier_starts = self.run.start_count(node);
        let failpoint_step = self.faults.failpoint_step(node);
        self.servers.start(&mut self.run, &mut self.programs, &mut self.logs, node, failpoint_step)?;
        if self.run.start_count(node) > earlier_starts {
            super::failpoints::await_first_hit(self, node);
        }
        Ok(())
    }

    /// Kills all processes on a node. It does not schedule a restart.
    pub fn kill_server(&mut self, node: usize) -> Result<(), Stop> {
        self.logs.read_files_before_exit(&mut self.run, node)?;
        self.servers.kill(&mut self.run, node, Exit::Killed);
        Ok(())
    }

    /// Signals a node's server to shut down cleanly. It restarts `downtime` after its exit. Returns false if it is not
    /// running, or is already stopping.
    pub fn stop_server(&mut self, node: usize, downtime: Nanos) -> bool {
        self.servers.ask_to_stop(&mut self.run, &mut self.programs, node, downtime)
    }

    /// Sets whether an admin procedure, such as a restore, keeps a node's server down. While `is_held` is set, nothing
    /// starts that server, not even the end of a fault.
    pub fn set_held_down(&mut self, node: usize, is_held: bool) {
        self.servers.set_held_down(node, is_held);
    }

    /// Chooses whether a node's server runs the upgraded or the original release from its next start on.
    pub fn choose_release(&mut self, node: usize, is_upgraded: bool) {
        self.servers.choose_release(node, is_upgraded);
    }

    /// Marks that an admin procedure is waiting for a node's server to become ready. Each start during that wait
    /// receives `variables` in its environment. `None` ends the wait.
    pub fn set_awaited_start(&mut self, node: usize, variables: Option<Variables>) {
        self.servers.set_awaited_start(node, variables);
    }

    /// Powers off a spare machine (one that is not part of the system at first). It stays off until an admin procedure
    /// starts it.
    pub fn power_off_spare(&mut self, node: usize) -> Result<(), Stop> {
        // `DiskModel::Kill` keeps all unsynced writes, so there is no choice of which ones survive.
        let survivor_choice = 0;
        self.servers.cut_power(&mut self.run, node, (DiskModel::Kill, survivor_choice))?;
        Ok(())
    }

    /// Removes a node and its disk from the system, for an admin procedure's `lose` step.
    pub fn lose_node(&mut self, node: usize) -> Result<(), Stop> {
        self.logs.read_files_before_exit(&mut self.run, node)?;
        self.note_loss(node);
        self.servers.lose_node(&mut self.run, node)
    }

    /// Removes a node with a corrupted file from the system. Stops the run if it was the last node that stored data.
    pub fn abandon_damaged_node(&mut self, node: usize) -> Result<(), Stop> {
        self.note_loss(node);
        self.servers.abandon_damaged_node(&mut self.run, node)
    }

    fn note_loss(&mut self, node: usize) {
        let now_ns = self.run.now_ns();
        self.disturbances.note_loss(node, now_ns);
        self.clients.open_calls_mut().disturb(now_ns);
        self.clients.note_silent_connections(|_| true);
    }

    /// Calls `replace` to swap the disk of a stopped node. It first reads the node's log files to their end, and
    /// afterwards reopens them on the new disk.
    pub fn replace_disk(
        &mut self,
        node: usize,
        replace: impl FnOnce(&mut Cluster) -> Result<(), MachineError>,
    ) -> Result<(), Stop> {
        let includes_partial_lines = true;
        self.logs.read_files(&mut self.run, node, includes_partial_lines)?;
        replace(&mut self.run.cluster)?;
        self.logs.reopen_files(&self.run, node);
        Ok(())
    }

    /// Erases the disk of a stopped node, and tells the checkers and the workloads that its data is gone.
    pub fn wipe_disk(&mut self, node: usize) -> Result<(), Stop> {
        self.replace_disk(node, |cluster| cluster.wipe(node as HostId))?;
        self.servers.note_empty_disk(node);
        self.run.excuse(ExcuseReason::EmptyDisk, &[node]);
        self.notify_workloads(Notification::EmptyDisk(node));
        self.run.record_simulator_event(node, SimulatorEvent::DiskWiped {});
        Ok(())
    }

    /// Installs the disk that a node's `once` command prepared before the run, and replays the lines that the command
    /// sent through an assertion SDK. Does nothing for a node without `once`.
    pub fn copy_prepared_disk(&mut self, disks: &PreparedDisks, node: usize) -> Result<(), Stop> {
        for line in disks::install_prepared_disk(&mut self.run, disks, node)? {
            self.handle_sdk_line(node, line)?;
        }
        Ok(())
    }

    /// Adds a spare or lost node to the system, without starting its server.
    pub fn add_member(&mut self, node: usize) {
        self.run.machines.set_absent(node, false);
    }

    /// Checks that a node's server is running, and listens on the ports that it opened after its first start. The error
    /// says why it is not ready.
    pub fn is_listening(&mut self, node: usize) -> Result<(), NotReady> {
        self.servers.check_listening(&mut self.run, node)
    }

    /// Notes that a server passed its first readiness check. If it crashes from now on, that can count as a bug even if
    /// the system never finishes starting. [`World::complete_first_start`] follows once it passes a second check.
    pub fn note_first_readiness(&mut self, node: usize) {
        self.servers.note_first_readiness(node);
    }

    /// Records a `ready` event for a server whose first start is complete. Its current ports become those that it must
    /// reopen after a restart.
    pub fn complete_first_start(&mut self, node: usize) {
        self.servers.note_ports(&mut self.run, node);
        self.servers.note_ready(&mut self.run, node);
    }

    /// Updates the ports that a server must reopen after a restart, if it listens on more than were known. Returns
    /// whether it opened such additional ports.
    pub fn note_new_ports(&mut self, node: usize) -> bool {
        self.servers.note_new_ports(&mut self.run, node)
    }

    /// Reports a crash during a server's first start to the checkers, if there was one. Such a crash is withheld at
    /// first, because a mistake in the setup may have caused it.
    pub fn report_early_crash(&mut self, node: usize) {
        self.servers.report_early_crash(&mut self.run, node);
    }

    /// Reports to the checkers the first crash after which a server kept running or was restarted, if there was one.
    /// Such a crash is withheld until the end of the run.
    pub fn report_late_crash(&mut self) {
        self.servers.report_late_crash(&mut self.run);
    }
}

/// Clients, commands and other programs.
impl World<'_> {
    /// Starts a program as the user that is configured for its machine. Does not wait for it. Its output and its exit
    /// are forwarded to `owner`.
    pub fn spawn(&mut self, host: usize, owner: Owner, program: &Program) -> Result<ProgramId, Stop> {
        self.programs.spawn(&mut self.run, host, owner, program)
    }

    /// Starts a program with the user ID `user`. Does not wait for it. Its output and its exit are forwarded to
    /// `owner`.
    pub fn spawn_as(&mut self, host: usize, user: u32, owner: Owner, program: &Program) -> Result<ProgramId, Stop> {
        self.programs.spawn_as(&mut self.run, (host, user), owner, program)
    }

    /// Appends a line to a machine's log, where it is matched against the system file's `alarms` patterns like any
    /// other output.
    pub fn append_to_log(&mut self, host: usize, line: &str, at_ns: u64) -> Result<(), Stop> {
        self.logs.add_line(&mut self.run, host, line, at_ns)
    }

    /// Returns the standard output or the error of a command that was started with [`Owner::Harness`], without waiting.
    /// A command that is still running is killed, and its error says that it exceeded `timeout`.
    pub fn take_command_result(
        &mut self,
        program: ProgramId,
        timeout: Nanos,
    ) -> Result<Result<String, CommandError>, Stop> {
        self.programs.take_result(&mut self.run, program, Some(timeout))
    }

    /// Starts an admin command or the command of an invariant, with `$NODE` set to `node`. Does not wait for it. The
    /// inner error means that the command must run on that node, which has no power.
    pub fn start_operator_command(
        &mut self,
        command: &Command,
        node: usize,
    ) -> Result<Result<ProgramId, CommandError>, Stop> {
        self.operator.start_command(&mut self.run, &mut self.programs, &self.servers, command, node)
    }

    /// Starts the single command of the `[admin.NAME]` table at index `admin`, as [`World::start_operator_command`]
    /// does, and tracks the faults that hit it.
    pub fn start_admin_command(
        &mut self,
        admin: usize,
        command: &Command,
        node: usize,
    ) -> Result<Result<ProgramId, CommandError>, Stop> {
        let started = self.start_operator_command(command, node)?;
        if let Ok(program) = started {
            if command.is_local {
                self.programs.mark_tested_command(program);
            }
            self.admin_attempts.forget_repeated(admin, node);
            if self.run.phase() == Phase::Work {
                self.admin_attempts.add(Attempt::new(
                    &mut self.run,
                    &self.programs,
                    &self.servers,
                    admin,
                    node,
                    program,
                ));
            }
        }
        Ok(started)
    }

    /// Lets the event loop collect the result of an admin command.
    pub fn track_command(
        &mut self,
        invocation: AdminInvocation,
        program: Result<ProgramId, CommandError>,
        deadline_ns: u64,
    ) {
        self.operator.track_command(&mut self.run, invocation, program, deadline_ns);
    }

    /// Returns the executions of admin commands whose work a fault may have damaged.
    pub fn suspect_admin_attempts(&self) -> Vec<Attempt> {
        self.admin_attempts.suspects(&self.servers)
    }

    /// Starts the command of the invariant at `index` for one node in the background, unless it is already running.
    pub fn query_invariant(&mut self, index: usize, node: usize) -> Result<(), Stop> {
        let (queries, mut context) = self.queries_with_context();
        queries.start_query(&mut context, index, node)
    }

    /// Notes that an invariant's command, which the script started at `queried_ns`, succeeded for a node.
    pub fn note_invariant_answer(&mut self, name: &str, node: usize, queried_ns: u64) {
        self.invariant_queries.note_result(name, node, Ok(queried_ns));
    }

    /// Notes that an activity, such as an upgrade, begins in the current cluster condition, such as a partition. The
    /// summary counts these combinations, to show what the runs covered.
    pub fn note_activity(&mut self, activity: Activity) {
        self.pairs.note(&self.run, &self.faults, &self.servers, activity);
    }

    /// Records, for coverage reports, that the admin table with this index has succeeded.
    pub fn note_finished_admin(&mut self, admin: usize) {
        self.pairs.note_finished(&self.run, &self.faults, &self.servers, admin);
    }

    /// Tolerates certain server exits if they occur after a `hold` step suspended one of the server's threads for a
    /// long time. `sites` identifies the exits by the last part of their fingerprints. Extra runs showed that the
    /// suspension alone causes them, as it would with a watchdog.
    pub fn allow_watchdogs(&mut self, sites: &[String]) {
        self.servers.allow_watchdogs(sites);
    }

    /// Starts the invariant commands for one node in the background. Their output goes to the checker when they exit.
    /// Unless `include_slow` is set, it skips invariants whose `every` interval is longer than the default.
    pub fn query_invariants(&mut self, node: usize, include_slow: bool) -> Result<(), Stop> {
        let invariants = &self.run.system.operator.invariants;
        let (queries, mut context) = self.queries_with_context();
        for (index, invariant) in invariants.iter().enumerate() {
            if include_slow || invariant.every <= DEFAULT_QUERY_INTERVAL {
                queries.start_queries(&mut context, index, Some(node))?;
            }
        }
        Ok(())
    }

    /// Notes that a client or a readiness probe on `host` may drop a connection now.
    pub fn note_hang_up(&mut self, host: usize) {
        self.disturbances.note_hang_up(host, self.run.now_ns());
    }

    /// Pauses or resumes all client machines. Resuming has no effect while a workload needs the clients to stay paused.
    pub fn set_clients_paused(&mut self, are_paused: bool) {
        let is_ordered = self.run.phase() == Phase::Work && self.run.now_ns() < self.clients_paused_until_ns;
        let are_paused = are_paused || is_ordered || self.must_pause_clients();
        self.are_clients_paused = are_paused;
        for host in self.run.machines.client(0)..self.run.machines.operator() {
            self.run.cluster.pause(host as HostId, are_paused);
        }
    }

    /// Suspends or resumes the background queries of invariants. Queries that are already running continue.
    pub fn set_invariant_queries_paused(&mut self, are_paused: bool) {
        self.invariant_queries.set_paused(are_paused);
    }

    /// Whether any client has ever exchanged bytes with a node. A positive result is remembered, so callers also use
    /// this to save it before the network forgets which machines were in contact.
    pub fn have_clients_talked(&mut self) -> bool {
        self.clients.ever_contacted_node(&self.run)
    }

    /// Makes the network forget which machines have exchanged bytes, so that the caller can see which nodes its next
    /// command reaches. This does not affect [`World::have_clients_talked`].
    pub fn forget_contacts(&mut self) {
        // This call remembers the result before the evidence for it is cleared.
        self.have_clients_talked();
        self.run.cluster.wire.forget_contacts();
    }

    /// The paths of the host files that programs have run or opened so far, including through containers' bind mounts.
    pub fn used_paths(&mut self) -> Vec<PathBuf> {
        let cluster = &mut self.run.cluster;
        [cluster.used_files(), self.programs.containers().used_files(cluster)].concat()
    }

    /// Attaches the user of `reenact enter`, if there is one, so that the event loop runs their commands.
    pub fn set_enter_session(&mut self, session: Option<EnterSession>) {
        self.enter_session = session;
    }
}

/// Faults, sweeps and function breakpoints.
impl World<'_> {
    /// Ends all active faults, and prevents the plan's steps from injecting new ones for `duration`.
    pub fn suspend_faults(&mut self, duration: Nanos) {
        self.faults.suspend(&mut self.run, duration);
    }

    /// Stops injecting new thread delays and stalls.
    pub fn end_delays(&mut self) {
        delays::disable(&mut self.run);
    }

    /// Notes whether the user's own checks, such as `verify`, have just exercised the system. Some run must show such
    /// activity after its first fault, or else those checks tested nothing.
    pub fn note_test_activity(&mut self, was_active: bool) {
        self.faults.note_test_activity(was_active);
    }

    /// Removes and returns what the plan's `sweep` steps saved: the history of each disk, and the times at which to
    /// test a power loss after the run.
    pub fn take_sweeps(&mut self) -> Vec<SweepSnapshot> {
        self.sweep.take_snapshots()
    }

    /// Counts, for the summary, one of the power losses that a `sweep` step tested, from which the system recovered
    /// correctly.
    pub fn count_passed_crash_point(&mut self) {
        self.sweep.note_pass();
    }

    /// Sets breakpoints that count how often each function is entered, in the system's own code and in `extra_files`,
    /// so that plans can later target those functions. Call this before the first server starts.
    ///
    /// `limits.0` is the count at which counting stops for each function. If `limits.1` is set, the counts restart with
    /// that limit when the fault phase begins.
    pub fn count_function_entries(&mut self, extra_files: Vec<String>, limits: (u8, Option<u8>)) {
        self.function_entries.enable_counting(&mut self.run, extra_files, limits);
    }

    /// Stops the run without a verdict if a plan step waits for a function that none of the programs contains.
    pub fn require_awaited_functions(&mut self) -> Result<(), Stop> {
        self.function_entries.require_awaited_functions(&mut self.run)
    }
}

/// Recording runs.
impl<'a> World<'a> {
    /// Turns this run into a recording run, which collects the points at which later plans inject faults. `observer`
    /// receives every event from the start of the fault phase.
    pub fn attach_observer(&mut self, observer: Observer<'a>) {
        self.run.observer = Some(observer);
        self.run.show_phase();
    }

    /// Removes and returns the callbacks that [`World::attach_observer`] installed, or `None` if this is an ordinary
    /// run.
    pub fn detach_observer(&mut self) -> Option<Observer<'a>> {
        self.run.observer.take()
    }
}
