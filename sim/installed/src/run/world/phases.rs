//! Moves a run from one phase to the next, and changes its scheduled tasks. Nothing here advances simulated time.
//!
//! The end of the fault phase is itself a scheduled task, which `steps::end_fault_phase` executes.

use harness::{
    event::SimulatorEvent,
    plan::{Nanos, When},
};
use machine::cluster::HostId;

use super::{WHOLE_SYSTEM, World};
use crate::{
    run::{
        components::{delays, invariants},
        state::{Phase, Stop, Task},
    },
    spec::{knobs, steps::Action},
};

/// Phase transitions.
impl World<'_> {
    /// Ends the startup phase, and begins the trial, in which each client operation must succeed once without faults.
    pub fn begin_trial(&mut self) {
        self.run.enter_phase(Phase::Trial);
    }

    /// Ends all faults, starts the servers that are down, and cancels everything that is scheduled.
    pub fn abandon_plan(&mut self) -> Result<(), Stop> {
        self.run.enter_phase(Phase::Healed);
        self.run.cancel_tasks(|_| true);
        self.faults.end_all(&mut self.run);
        self.run.machines.nodes().try_for_each(|node| self.start_server(node))
    }

    /// Extends the fault phase by `overtime` beyond the system file's `time`, so that the plan's remaining steps can
    /// finish. Call this before the phase begins.
    pub fn extend_fault_phase(&mut self, overtime: Nanos) {
        self.run.extend_fault_phase(overtime);
    }

    /// Begins the fault phase of a system with servers. It applies the plan's network and disk settings, and schedules
    /// the timed steps, the periodic invariant queries and the end of the phase.
    ///
    /// If `halt_at` is set, the run freezes that long after this call, so that a debugger can attach.
    pub fn begin_fault_phase(&mut self, halt_at: Option<Nanos>) {
        self.enter_work_phase();
        let run = &mut self.run;
        run.cluster.wire.set_segment_bytes(run.plan.knobs.get(knobs::TCP_SEGMENT).0);
        run.cluster.wire.set_duplicate_ppm(run.plan.knobs.get(knobs::UDP_DUPLICATES).as_ppm());
        if run.plan.knobs.get(knobs::SETTLED) {
            for node in run.machines.nodes() {
                run.cluster.sync_disk(node as HostId);
            }
        }

        for (position, step) in run.plan.steps.iter().enumerate() {
            // Tell the recorder which steps are not faults.
            if matches!(step.action, Action::Admin { .. }) || step.action.step_kind().is_passive() {
                run.recorder.step_is_command(position);
            }
            if let When::At(at) = step.when {
                run.schedule(at, Task::Step(position));
            }
        }
        run.schedule(run.fault_phase_length(), Task::Heal);
        if !invariants::are_queried_rarely(run) {
            for (index, invariant) in run.system.operator.invariants.iter().enumerate() {
                run.schedule(invariant.every, Task::QueryInvariant(index));
            }
        }
        self.schedule_halt(halt_at);
    }

    /// Begins the only phase of a test without servers. If `halt_at` is set, the run freezes that long after this call,
    /// so that a debugger can attach.
    pub fn begin_standalone_test(&mut self, halt_at: Option<Nanos>) {
        self.enter_work_phase();
        self.schedule_halt(halt_at);
    }

    /// Enters [`Phase::Work`], and enables the plan's sync latency and thread delays.
    fn enter_work_phase(&mut self) {
        self.run.enter_phase(Phase::Work);
        self.run.cluster.set_sync_time(self.run.plan.knobs.get(knobs::SYNC_TIME).0);
        delays::enable(&mut self.run);
    }

    /// Schedules the task that freezes the run for a debugger, if the user asked for that.
    fn schedule_halt(&mut self, halt_at: Option<Nanos>) {
        if let Some(delay) = halt_at {
            self.run.schedule(delay, Task::Halt);
        }
    }

    /// Reschedules the end of the fault phase to the current time. It takes effect when the event loop next runs.
    pub fn end_fault_phase_early(&mut self) {
        self.run.end_fault_phase_early();
    }

    /// Records the event that tells the checkers that the system is at rest: the faults are over, and no client is
    /// working.
    pub fn record_at_rest(&mut self) {
        self.run.record_simulator_event(WHOLE_SYSTEM, SimulatorEvent::AtRest {});
    }
}

/// Scheduled tasks.
impl World<'_> {
    /// Schedules a call to the named workload's `wake` method for the next iteration of the event loop.
    pub fn wake_workload(&mut self, name: &'static str) {
        self.run.schedule(Nanos::ZERO, Task::WakeWorkload(name));
    }

    /// Pauses the client machines, and schedules their resumption after `duration`.
    pub fn pause_clients_for(&mut self, duration: Nanos) {
        self.set_clients_paused(true);
        self.run.schedule(duration, Task::ResumeClients);
    }

    /// Pauses the clients for `duration`, even if a procedure or another step would resume them.
    pub fn keep_clients_paused_for(&mut self, duration: Nanos) {
        self.clients_paused_until_ns = self.clients_paused_until_ns.max(self.run.deadline_after(duration));
        self.pause_clients_for(duration);
    }

    /// Cancels the scheduled starts of one node's server.
    pub fn cancel_start(&mut self, node: usize) {
        self.run.cancel_tasks(|task| task == Task::StartServer(node));
    }

    /// Cancels the scheduled starts of all servers.
    pub fn cancel_all_starts(&mut self) {
        self.run.cancel_tasks(|task| matches!(task, Task::StartServer(_)));
    }

    /// Makes each scheduled task that `is_selected` accepts due `by_ns` nanoseconds earlier. The predicate also
    /// receives the time at which the task is currently due.
    pub fn move_tasks_earlier(&mut self, by_ns: u64, is_selected: impl Fn(u64, Task) -> bool) {
        self.run.reschedule(|at_ns, task| if is_selected(at_ns, task) { at_ns - by_ns } else { at_ns });
    }
}
