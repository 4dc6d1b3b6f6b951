//! Finds the processes of a machine or a program, and signals, kills or pauses them.
//!
//! The processes are real, but the kernel model decides when they run. So each signal goes to both the real process and
//! the scheduler.

use std::{cmp::Reverse, fs};

use super::{Cluster, HostId, ProgramId, forks::ForkState};
use crate::{isolate, kernel::signal::Effect, root};

impl Cluster {
    /// Whether a machine has any live process.
    pub fn is_running(&mut self, host: HostId) -> bool {
        !self.live_processes(host).is_empty()
    }

    /// Returns the PID of each live process of a machine that started with an environment variable, and that value.
    pub fn variable_values(&mut self, host: HostId, name: &str) -> Vec<(u32, String)> {
        let prefix = format!("{name}=");
        let mut values = Vec::new();
        for process in self.live_processes(host) {
            let pid = self.memory.kernel().schedule.processes[process as usize].pid;
            let bytes = root::real_proc_dir(pid).and_then(|directory| fs::read(directory.join("environ")).ok());
            let environment = String::from_utf8_lossy(bytes.as_deref().unwrap_or_default());
            if let Some(value) = environment.split('\0').find_map(|entry| entry.strip_prefix(&prefix)) {
                values.push((pid, value.to_owned()));
            }
        }
        values
    }

    /// Pauses or resumes a machine. None of its threads get to run while it is paused.
    pub fn pause(&mut self, host: HostId, is_paused: bool) {
        self.memory.kernel().schedule.pause(host, is_paused);
    }

    /// Sends a signal to all processes of a machine. Returns the number of processes.
    pub fn signal(&mut self, host: HostId, signal: i32) -> usize {
        let processes = self.live_processes(host);
        for &process in &processes {
            self.signal_process(process, signal);
        }
        processes.len()
    }

    /// Sends a signal to the process with which a program started, but not to its descendants. Returns false if that
    /// process has exited.
    pub fn signal_first_process(&mut self, program: ProgramId, signal: i32) -> bool {
        let processes = self.program_processes(program);
        let pid = self.programs[program].pid;
        let table = &self.memory.kernel().schedule.processes;
        let Some(first) = processes.into_iter().find(|process| table[*process as usize].pid == pid) else {
            return false;
        };
        self.signal_process(first, signal);
        true
    }

    /// Sends a signal to all processes of a program. Returns the number of processes.
    pub fn signal_program(&mut self, program: ProgramId, signal: i32) -> usize {
        let processes = self.program_processes(program);
        for &process in &processes {
            self.signal_process(process, signal);
        }
        processes.len()
    }

    /// Sends a real signal to the process in slot `process`, and tells the scheduler that it is pending.
    pub(super) fn signal_process(&mut self, process: u32, signal: i32) {
        // Like a kill, a fatal signal may interrupt the handler of a fault that would have recovered.
        if matches!(self.memory.kernel().schedule.processes[process as usize].effect(signal as u32), Effect::Fatal) {
            self.memory.find_stuck_crash_handlers(process);
            self.report_caught_crashes();
        }
        let schedule = &mut self.memory.kernel().schedule;
        isolate::kill(schedule.processes[process as usize].pid, signal);
        schedule.post(process, None, signal as u32);
    }

    /// Kills all processes of a machine at once, and returns their number. The machine keeps its power and its address,
    /// so no unsynced data is lost.
    pub fn kill(&mut self, host: HostId) -> usize {
        let processes = self.live_processes(host);
        self.kill_and_reap(&processes);
        processes.len()
    }

    /// Kills all processes of a program. If the program is yet to be forked, it is killed as soon as it starts.
    pub fn kill_program(&mut self, program: ProgramId) {
        let state = &mut self.programs[program];
        if state.fork == Some(ForkState::Expected) {
            state.fork = Some(ForkState::Cancelled);
        }
        let processes = self.program_processes(program);
        self.kill_and_reap(&processes);
    }

    /// Kills the `nth` youngest process of a program, counting from 0 and wrapping around. Returns false, and kills
    /// nothing, if `nth` selects the program's oldest process, or if the program has no live process.
    pub fn kill_process(&mut self, program: ProgramId, nth: u64) -> bool {
        let mut processes = self.program_processes(program);
        if processes.is_empty() {
            return false;
        }
        let table = &self.memory.kernel().schedule.processes;
        processes.sort_by_key(|process| Reverse(table[*process as usize].pid));
        let index = (nth % processes.len() as u64) as usize;
        let is_oldest = index == processes.len() - 1;
        if is_oldest {
            return false;
        }
        self.kill_and_reap(&[processes[index]]);
        true
    }

    /// Whether a process of a machine has been waiting in the handler of a crash signal for over a second.
    pub fn has_stuck_crash_handler(&mut self, host: HostId) -> bool {
        self.live_processes(host).into_iter().any(|process| self.memory.has_stuck_crash_handler(process))
    }

    /// Adds to [`Cluster::take_deaths`] the processes of a machine that hang in the handler of a crash signal. Call it
    /// at the end of a run.
    pub fn find_stuck_crash_handlers(&mut self, host: HostId) {
        for process in self.live_processes(host) {
            self.memory.find_stuck_crash_handlers(process);
        }
        self.report_caught_crashes();
    }

    /// Sends SIGKILL to the processes in these slots, waits until each one is really gone, and reports the programs
    /// that exited as a result.
    fn kill_and_reap(&mut self, processes: &[u32]) {
        for &process in processes {
            self.memory.find_stuck_crash_handlers(process);
            self.report_caught_crashes();
            let schedule = &mut self.memory.kernel().schedule;
            isolate::kill(schedule.processes[process as usize].pid, libc::SIGKILL);
            schedule.end_process(process);
            self.memory.wait_for_pending_exit();
        }
        self.reap_programs();
    }

    /// Returns the scheduler slots of a machine's live processes.
    pub(super) fn live_processes(&mut self, host: HostId) -> Vec<u32> {
        let schedule = &self.memory.kernel().schedule;
        let is_live_on_machine = |slot: &u32| {
            let process = &schedule.processes[*slot as usize];
            process.is_alive && process.host == host
        };
        (0..schedule.processes_used).filter(is_live_on_machine).collect()
    }

    /// Returns the scheduler slots of a program's live processes.
    pub(super) fn program_processes(&mut self, program: ProgramId) -> Vec<u32> {
        let mut processes = self.live_processes(self.programs[program].host);
        processes.retain(|process| self.owning_program(*process) == Some(program));
        processes
    }

    /// Returns the program that the process in scheduler slot `process` belongs to: the command that the harness
    /// started, and from which the process descends.
    pub(super) fn owning_program(&mut self, process: u32) -> Option<ProgramId> {
        let first_process = self.memory.kernel().schedule.processes.get(process as usize)?.program;
        self.program_by_first_process.get(&first_process).copied()
    }
}
