//! Processes: their beginnings and ends.

use super::{
    full::DESCRIPTORS,
    schedule::{NEVER, Schedule, State, THREADS, Wait, WaitKind},
    signal::{CHILD, News, Notice},
    timer::Alarm,
};

/// The most processes at a time.
pub const PROCESSES: usize = THREADS;

/// The most open files that a process may ask for: the default of `nr_open`.
pub const OPEN_FILES_MAX: u32 = 1 << 20;

/// The soft and the hard limit of open files with which a program starts.
pub(super) const OPEN_FILES: [u32; 2] = [DESCRIPTORS as u32, OPEN_FILES_MAX];

/// A process.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Process {
    /// The number in the real kernel.
    pub pid: u32,
    /// The position of its parent, or `u32::MAX`.
    pub parent: u32,
    /// The position of the first process of its program, which the harness started.
    pub program: u32,
    /// The host on which it runs.
    pub host: u32,
    /// Whether it runs.
    pub is_alive: bool,
    /// The signals that it handles.
    pub caught: u64,
    /// The signals that it ignores.
    pub ignored: u64,
    /// The signals on their way to it.
    pub pending: u64,
    /// The signal that stopped it, or zero.
    pub stopped_by: u32,
    /// The last time that it stopped or went on, until its parent knows.
    pub news: News,
    /// The signal that it gets at the end of its parent, or zero.
    pub orphan_signal: u32,
    /// Whether it gets no signal when a child stops or goes on.
    pub wants_no_news: bool,
    /// Whether it has, or may have got, a socket with an address.
    pub uses_network: bool,
}

impl Process {
    /// A process without handlers.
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
    /// The slot that the next process gets. Those of ended ones come last, because the record names them
    /// until the harness reads it.
    pub fn next_process(&self) -> Option<u32> {
        // The processes of a program name its first one, also after its end.
        let is_named = |slot: u32| self.processes.iter().any(|other| other.is_alive && other.program == slot);
        let free = |slot: &u32| {
            let process = &self.processes[*slot as usize];
            *slot >= self.processes_used || !process.is_alive && (process.program != *slot || !is_named(*slot))
        };
        let all = PROCESSES as u32;
        (1..=all).map(|step| (self.last_process + step) % all).find(free)
    }

    /// Adds a process with one thread. Returns the thread.
    pub fn add_process(&mut self) -> Option<u32> {
        let Process { caught, ignored, host, program, uses_network, .. } = self.processes[self.process() as usize];
        let new = Process { caught, ignored, host, program, uses_network, ..Process::new(0, self.process()) };
        self.add(new).map(|(_, thread)| thread)
    }

    /// Adds the first process of a program that the harness starts. Returns the thread.
    pub fn add_program(&mut self, host: u32) -> Option<u32> {
        let (process, thread) = self.add(Process { host, ..Process::new(0, u32::MAX) })?;
        self.processes[process as usize].program = process;
        Some(thread)
    }

    fn add(&mut self, process: Process) -> Option<(u32, u32)> {
        let slot = self.next_process()?;
        self.processes[slot as usize] = Process { pid: self.last_tid + 1, ..process };
        self.processes_ns[slot as usize] = 0;
        self.pollers.add_process(slot, process.parent);
        self.open_files[slot as usize] = self.open_files.get(process.parent as usize).copied().unwrap_or(OPEN_FILES);
        (self.processes_used, self.last_process) = (self.processes_used.max(slot + 1), slot);
        self.add_thread(slot).map(|thread| (slot, thread))
    }

    /// The real kernel refused to make a thread, or a process with this thread.
    pub fn forget(&mut self, slot: u32) {
        let process = self.threads[slot as usize].process;
        self.set_state(slot, State::Free);
        if process != self.process() {
            self.processes[process as usize].is_alive = false;
        }
        self.set_state(self.holder, State::Ready);
    }

    /// A process ends with all its threads. The next thread waits until it is gone.
    pub fn end_process(&mut self, process: u32) {
        self.processes[process as usize].is_alive = false;
        self.known_alarms().iter_mut().filter(|alarm| alarm.process == process).for_each(|alarm| *alarm = Alarm::NONE);
        for notice in self.notices.iter_mut().filter(|notice| notice.process == process) {
            *notice = Notice::NONE;
            self.notified -= 1;
        }
        self.leaving_process = self.processes[process as usize].pid;
        self.end_threads(process, None);
        self.release_parent(process);
        for child in 0..self.processes_used {
            let Process { parent, is_alive, orphan_signal: signal, .. } = self.processes[child as usize];
            if parent == process && is_alive {
                self.processes[child as usize].parent = u32::MAX;
                if signal != 0 {
                    self.notify(Notice { process: child, signal, ..Notice::NONE });
                }
            }
        }
        self.wake_shared_futexes();
        let parent = self.processes[process as usize].parent;
        if self.processes.get(parent as usize).is_some_and(|parent| parent.is_alive) {
            self.post(parent, None, CHILD);
        }
        if self.harness_ns != NEVER {
            // Its sockets are closed now.
            self.harness_ns = self.now_ns;
        }
        self.changed_on(self.processes[process as usize].host);
    }

    /// The threads of a process end, all but one if it is named.
    pub fn end_threads(&mut self, process: u32, kept: Option<u32>) {
        for slot in (0..self.threads_used).filter(|slot| Some(*slot) != kept) {
            if self.threads[slot as usize].process == process {
                self.set_state(slot, State::Free);
            }
        }
    }

    /// The parent of a process goes on if it waits because the child used its memory.
    pub fn release_parent(&mut self, process: u32) {
        let parent = self.processes[process as usize].parent;
        // Other children may end while it waits for this one.
        self.wake_any(|thread| {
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
    fn the_slots_of_ended_processes_are_used_again() {
        let mut schedule = Box::new(Schedule::new(1, 0, false));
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
    fn the_slot_of_a_program_is_used_again_after_its_last_process() {
        let mut schedule = Box::new(Schedule::new(1, 0, false));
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
    fn a_parent_waits_only_for_the_child_that_uses_its_memory() {
        let mut schedule = Box::new(Schedule::new(1, 0, false));
        schedule.add_thread(0);
        schedule.processes[0].is_alive = true;
        let [other, borrower] = [0, 1].map(|_| {
            let thread = schedule.add_process().expect("there is a slot");
            schedule.threads[thread as usize].process
        });
        let key = Key { memory: borrower.into(), place: 0 };
        schedule.wait(Wait { kind: WaitKind::Child, bits: 0, key }, NEVER);
        schedule.end_process(other);
        assert_eq!(schedule.threads[0].state, State::Waiting);
        schedule.end_process(borrower);
        assert_eq!(schedule.threads[0].state, State::Ready);
    }
}
