//! The process table: creating processes, and cleaning up after they exit.
//!
//! The processes are real. The model tracks only what the scheduler and signal delivery need to know about them, and
//! refers to each by its slot in [`Schedule::processes`].

use super::{
    full::DESCRIPTORS,
    schedule::{NEVER, Schedule, State, THREADS, Wait, WaitKind},
    signal::{CHILD, News, Notice},
    timer::Alarm,
};

/// The maximum number of live processes on all machines.
pub const PROCESSES: usize = THREADS;

/// The highest limit on open files that a process may set. It is Linux's default for `nr_open`.
pub const OPEN_FILES_MAX: u32 = 1 << 20;

/// The soft and hard limit on open files (`RLIMIT_NOFILE`) of a process that the harness starts.
pub(super) const INITIAL_OPEN_FILE_LIMITS: [u32; 2] = [DESCRIPTORS as u32, OPEN_FILES_MAX];

/// The value of [`Process::parent`] for an orphan, and for a process that the harness started.
pub(super) const NO_PARENT: u32 = u32::MAX;

/// A simulated process.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Process {
    /// The process ID in the real kernel.
    pub pid: u32,
    /// The slot of the parent process, or `u32::MAX` if it has none.
    pub parent: u32,
    /// The slot of the ancestor that the harness started, or of this process if the harness started it.
    pub program: u32,
    /// The simulated machine on which the process runs.
    pub host: u32,
    /// Whether the slot holds a process that has not exited.
    pub is_alive: bool,
    /// The set of signals for which the process has a handler.
    pub caught: u64,
    /// The set of signals that the process explicitly ignores.
    pub ignored: u64,
    /// The set of pending signals that any of its threads may take.
    pub pending: u64,
    /// The signal that stopped the process, or zero if it is not stopped.
    pub stopped_by: u32,
    /// The latest stop or continuation, until the parent collects it with a `wait` call.
    pub news: News,
    /// The signal that the process receives when its parent exits (`PR_SET_PDEATHSIG`), or zero.
    pub orphan_signal: u32,
    /// `SA_NOCLDSTOP`: whether the process does not want `SIGCHLD` when a child stops or continues.
    pub wants_no_news: bool,
    /// Whether the process may have a network socket, which it may have created or received from another process.
    pub uses_network: bool,
}

impl Process {
    /// Returns a live process on machine 0, with the default action for every signal.
    pub const fn new(pid: u32, parent: u32) -> Self {
        Self {
            pid,
            parent,
            program: 0,
            host: 0,
            is_alive: true,
            caught: 0,
            ignored: 0,
            pending: 0,
            stopped_by: 0,
            news: News::None,
            orphan_signal: 0,
            wants_no_news: false,
            uses_network: false,
        }
    }
}

impl Schedule {
    /// Returns the slot that the next new process will get, or `None` if the table is full.
    ///
    /// Slots are assigned round-robin. This reuses the slot of an exited process as late as possible, because logged
    /// file operations and output refer to that slot until the harness has read them.
    pub fn next_process(&self) -> Option<u32> {
        let slot_count = PROCESSES as u32;
        (1..=slot_count)
            .map(|step| (self.last_process + step) % slot_count)
            .find(|slot| self.is_process_slot_free(*slot))
    }

    /// Returns whether a new process can take this slot. The slot of a process that the harness started stays reserved
    /// while any of its descendants is alive, because their [`Process::program`] refers to it.
    fn is_process_slot_free(&self, slot: u32) -> bool {
        if slot >= self.processes_used {
            return true;
        }
        let process = &self.processes[slot as usize];
        if process.is_alive {
            return false;
        }
        let is_program_root = process.program == slot;
        !is_program_root || !self.processes.iter().any(|other| other.is_alive && other.program == slot)
    }

    /// Adds a child of the running process, with one thread. Returns the thread's slot, or `None` if a table is full.
    pub fn add_process(&mut self) -> Option<u32> {
        let parent = self.process();
        let Process { caught, wants_no_news, ignored, host, program, uses_network, .. } =
            self.processes[parent as usize];
        let child = Process { caught, wants_no_news, ignored, host, program, uses_network, ..Process::new(0, parent) };
        let (_, thread) = self.insert_process(child)?;
        Some(thread)
    }

    /// Adds the first process of a program that the harness starts on the machine `host`. Returns the slot of its
    /// thread, or `None` if a table is full.
    pub fn add_program(&mut self, host: u32) -> Option<u32> {
        let (process, thread) = self.insert_process(Process { host, ..Process::new(0, NO_PARENT) })?;
        self.processes[process as usize].program = process;
        Some(thread)
    }

    /// Stores a new process, and gives it the next PID and a main thread. Returns the slots of the process and of that
    /// thread, or `None` if a table is full.
    fn insert_process(&mut self, process: Process) -> Option<(u32, u32)> {
        let slot = self.next_process()?;
        // The PID is the ID that `add_thread` is about to give the main thread.
        self.processes[slot as usize] = Process { pid: self.last_tid + 1, ..process };
        self.processes_used = self.processes_used.max(slot + 1);
        self.last_process = slot;

        self.process_cpu_ns[slot as usize] = 0;
        self.pollers.add_process(slot, process.parent);
        let parent_limits = self.open_file_limits.get(process.parent as usize).copied();
        self.open_file_limits[slot as usize] = parent_limits.unwrap_or(INITIAL_OPEN_FILE_LIMITS);

        let thread = self.add_thread(slot)?;
        Some((slot, thread))
    }

    /// Undoes the creation of the thread in `slot`, and of its process if that is new, because the real `clone` failed.
    /// The calling thread becomes ready again, in case it was already waiting for a `vfork` child.
    pub fn forget(&mut self, slot: u32) {
        let process = self.threads[slot as usize].process;
        self.set_state(slot, State::Free);
        if process != self.process() {
            self.processes[process as usize].is_alive = false;
        }
        self.set_state(self.holder, State::Ready);
    }

    /// Handles the exit of a process: frees its threads and timers, and notifies everything that depends on it. The
    /// next thread to run first waits until the real process is gone; see [`Schedule::leaving_process`].
    pub fn end_process(&mut self, process: u32) {
        self.processes[process as usize].is_alive = false;
        self.leaving_process = self.processes[process as usize].pid;
        self.remove_timers_and_notices(process);
        self.end_threads(process, None);

        self.release_parent(process);
        self.orphan_children(process);
        self.wake_shared_futexes();
        let parent = self.processes[process as usize].parent;
        if self.processes.get(parent as usize).is_some_and(|parent| parent.is_alive) {
            self.post(parent, None, CHILD);
        }

        if self.harness_ns != NEVER {
            // The exit closes the process's sockets, so the harness has to end their connections.
            self.harness_ns = self.now_ns;
        }
        self.changed_on(self.processes[process as usize].host);
    }

    /// Deletes the timers of an exiting process, and its *notices*: the signals that the model generated for it, and
    /// has not yet handed to the real kernel.
    fn remove_timers_and_notices(&mut self, process: u32) {
        for alarm in self.known_alarms() {
            if alarm.process == process {
                *alarm = Alarm::NONE;
            }
        }
        for notice in &mut self.notices {
            if notice.process == process {
                *notice = Notice::NONE;
                self.notified -= 1;
            }
        }
    }

    /// Detaches the live children of an exiting process, and sends each its parent-death signal, if it set one.
    fn orphan_children(&mut self, process: u32) {
        for child in 0..self.processes_used {
            let Process { parent, is_alive, orphan_signal, .. } = self.processes[child as usize];
            if parent == process && is_alive {
                self.processes[child as usize].parent = NO_PARENT;
                if orphan_signal != 0 {
                    self.notify(Notice { process: child, signal: orphan_signal, ..Notice::NONE });
                }
            }
        }
    }

    /// Frees the slots of all threads of a process, except for the slot `survivor`.
    pub fn end_threads(&mut self, process: u32, survivor: Option<u32>) {
        for slot in 0..self.threads_used {
            if Some(slot) != survivor && self.threads[slot as usize].process == process {
                self.set_state(slot, State::Free);
            }
        }
    }

    /// Wakes the parent of `process` if it is suspended in `vfork` until this child exits or calls `execve`.
    pub fn release_parent(&mut self, process: u32) {
        let parent = self.processes[process as usize].parent;
        // The key must match, because other children may exit while the parent waits for this one.
        self.wake_waiting(|thread| {
            let Wait { kind, key, .. } = thread.wait;
            thread.process == parent && kind == WaitKind::Child && key.memory == u64::from(process)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::schedule::Key;

    #[test]
    fn the_slots_of_exited_processes_are_reused() {
        let mut schedule = Box::new(Schedule::EMPTY);
        schedule.add_thread(0);
        schedule.processes[0].is_alive = true;
        for _ in 0..3 * PROCESSES {
            let thread = schedule.add_process().expect("there is a slot");
            let process = schedule.threads[thread as usize].process;
            assert_ne!(process, 0);
            schedule.end_process(process);
        }
    }

    #[test]
    fn the_slot_of_a_program_is_not_reused_while_a_descendant_lives() {
        let mut schedule = Box::new(Schedule::EMPTY);
        schedule.holder = schedule.add_program(0).expect("there is a slot");
        let first = schedule.process();
        schedule.add_process();
        schedule.end_process(first);
        for _ in 0..3 * PROCESSES {
            schedule.holder = schedule.add_program(0).expect("there is a slot");
            assert_ne!(schedule.process(), first);
            schedule.end_process(schedule.process());
        }
    }

    #[test]
    fn only_the_vfork_child_releases_its_parent() {
        let mut schedule = Box::new(Schedule::EMPTY);
        schedule.add_thread(0);
        schedule.processes[0].is_alive = true;
        let [other, vfork_child] = [0, 1].map(|_| {
            let thread = schedule.add_process().expect("there is a slot");
            schedule.threads[thread as usize].process
        });
        let key = Key { memory: vfork_child.into(), place: 0 };
        schedule.wait(Wait { kind: WaitKind::Child, bits: 0, key }, NEVER);
        schedule.end_process(other);
        assert_eq!(schedule.threads[0].state, State::Waiting);
        schedule.end_process(vfork_child);
        assert_eq!(schedule.threads[0].state, State::Ready);
    }
}
