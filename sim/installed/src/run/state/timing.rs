//! The phases of a run, and its time.

use harness::{plan::Nanos, recorder::Stamp};
use machine::cluster::HostId;

use super::{Phase, RunState, Task};

impl RunState<'_> {
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Moves the run to `phase`. When the fault phase begins, the plan's steps start waiting for their events. When it
    /// ends, the scheduled tasks are dropped.
    pub fn enter_phase(&mut self, phase: Phase) {
        self.phase = phase;
        self.show_phase();
        match phase {
            Phase::Work => {
                self.faults_began_ns = self.now_ns();
                self.recorder.begin(self.faults_began_ns);
                self.schedule_await_timeouts(None);
            }
            Phase::Healed => {
                self.healed_ns = self.now_ns();
                // A server that was asked to stop must still be killed if it ignores the request.
                self.agenda.retain(|_, task| matches!(task, Task::StopTimeout(..)));
            }
            Phase::Start | Phase::Trial => {}
        }
    }

    /// Sets the text with which progress lines describe this run and its current phase.
    pub fn show_phase(&mut self) {
        let phase = self.phase.progress_name();
        let run =
            if self.observer.is_some() { "a recording run".to_owned() } else { format!("seed {}", self.plan.seed) };
        self.cluster.set_phase(&format!("{run} is in {phase}"));
    }

    /// Returns the simulated time at which the fault phase began, or 0 before that. Times in plans count from here.
    pub fn faults_began_ns(&self) -> u64 {
        self.faults_began_ns
    }

    /// Returns the planned length of the fault phase. It can end earlier.
    pub fn fault_phase_length(&self) -> Nanos {
        self.fault_phase_length
    }

    /// Makes the fault phase longer by `overtime`. Call it before that phase begins.
    pub fn extend_fault_phase(&mut self, overtime: Nanos) {
        self.fault_phase_length = Nanos(self.fault_phase_length.0.saturating_add(overtime.0));
    }

    /// Makes the task that ends the fault phase due now, and gets the clients to drop their remaining work.
    pub fn end_fault_phase_early(&mut self) {
        // Each batch of requests that a client has received expires at a wall-clock time. Move the clients' clocks past
        // the planned end, so that all batches expire.
        let length_ns = i64::try_from(self.fault_phase_length.0).unwrap_or(i64::MAX);
        for client in self.machines.client(0)..self.machines.operator() {
            self.cluster.step_clock(client as HostId, length_ns);
        }
        let now_ns = self.now_ns();
        self.reschedule(|at_ns, task| if task == Task::Heal { now_ns } else { at_ns });
    }

    /// Returns the simulated time at which the fault phase ended, or 0 before that.
    pub fn healed_ns(&self) -> u64 {
        self.healed_ns
    }

    /// Returns the current simulated time.
    pub fn now_ns(&mut self) -> u64 {
        self.cluster.now_ns()
    }

    /// Returns the simulated time, in nanoseconds, at which `duration` will have passed.
    pub fn deadline_after(&mut self, duration: Nanos) -> u64 {
        self.now_ns().saturating_add(duration.0)
    }

    /// Returns the current point in the run: the number of system calls so far, and the simulated time.
    pub fn stamp(&mut self) -> Stamp {
        Stamp { step: self.cluster.trace().0.count, time_ns: self.now_ns() }
    }
}
