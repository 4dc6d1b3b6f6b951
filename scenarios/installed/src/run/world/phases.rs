//! Begins the phases of a run, and changes when their scheduled tasks happen. None of this lets time pass.
//!
//! The fault phase ends through a scheduled task, which `steps::heal` carries out.

use harness::{
    event::SimulatorEvent,
    plan::{Nanos, When},
};
use machine::cluster::HostId;

use super::World;
use crate::{
    run::{
        core::{Phase, Task},
        parts::{delays, invariants},
    },
    spec::{knobs, steps::Action},
};

/// The phases.
impl World<'_> {
    /// Ends the first start of the servers. The clients then show that they work without faults.
    pub fn begin_trial(&mut self) {
        self.core.enter(Phase::Trial);
    }

    /// Makes the fault phase longer by `overtime`. Call it before that phase begins.
    pub fn extend_fault_phase(&mut self, overtime: Nanos) {
        self.core.extend(overtime);
    }

    /// Begins the fault phase of a system with servers. It applies the plan's knobs, and schedules the steps, the
    /// queries of the invariants and the end of the phase. `halt` is the time at which a debugger wants to attach.
    pub fn begin_fault_phase(&mut self, halt: Option<Nanos>) {
        self.enter_work_phase();
        let core = &mut self.core;
        core.cluster.wire.set_segment_bytes(core.plan.knobs.get(knobs::TCP_SEGMENT).0);
        core.cluster.wire.set_duplicate_ppm(core.plan.knobs.get(knobs::UDP_DUPLICATES).as_ppm());
        if core.plan.knobs.get(knobs::SETTLED) {
            for node in core.machines.nodes() {
                core.cluster.sync_disk(node as HostId);
            }
        }

        for (position, step) in core.plan.steps.iter().enumerate() {
            if matches!(step.action, Action::Admin { .. }) || step.action.sort().is_passive() {
                core.recorder.step_is_command(position);
            }
            if let When::At(at) = step.when {
                core.at(at, Task::Step(position));
            }
        }
        core.at(core.time(), Task::Heal);
        if !invariants::are_rare(core) {
            for (number, invariant) in core.system.operator.invariants.iter().enumerate() {
                core.at(invariant.every, Task::Ask(number));
            }
        }
        self.schedule_halt(halt);
    }

    /// Begins the only phase of a test without servers. `halt` is the time at which a debugger wants to attach.
    pub fn begin_lone_test(&mut self, halt: Option<Nanos>) {
        self.enter_work_phase();
        self.schedule_halt(halt);
    }

    /// Enters [`Phase::Work`], in which syncs take time and threads may be delayed.
    fn enter_work_phase(&mut self) {
        self.core.enter(Phase::Work);
        self.core.cluster.set_sync_time(self.core.plan.knobs.get(knobs::SYNC_TIME).0);
        delays::begin(&mut self.core);
    }

    fn schedule_halt(&mut self, halt: Option<Nanos>) {
        if let Some(at) = halt {
            self.core.at(at, Task::Halt);
        }
    }

    /// Makes the end of the fault phase due now.
    pub fn end_fault_phase_early(&mut self) {
        self.core.finish();
    }

    /// Records that the system is at rest: the faults are over, and no client works.
    pub fn record_at_rest(&mut self) {
        self.core.happened(0, SimulatorEvent::AtRest {});
    }
}

/// The scheduled tasks.
impl World<'_> {
    /// Calls `wake` of the workload with this name as soon as time passes.
    pub fn wake_workload(&mut self, name: &'static str) {
        self.core.at(Nanos::ZERO, Task::Workload(name));
    }

    /// Pauses the clients, and resumes them after `time`.
    pub fn pause_clients_for(&mut self, time: Nanos) {
        self.hold_clients(true);
        self.core.at(time, Task::Resume);
    }

    /// Cancels the scheduled starts of a node's program.
    pub fn cancel_start(&mut self, node: usize) {
        self.core.cancel(|task| task == Task::Start(node));
    }

    /// Cancels the scheduled starts of the programs of all nodes.
    pub fn cancel_all_starts(&mut self) {
        self.core.cancel(|task| matches!(task, Task::Start(_)));
    }

    /// Moves some tasks `by_ns` earlier. `is_selected` receives each task and its time.
    pub fn advance_tasks(&mut self, by_ns: u64, is_selected: impl Fn(u64, Task) -> bool) {
        self.core.reschedule(|at_ns, task| if is_selected(at_ns, task) { at_ns - by_ns } else { at_ns });
    }
}
