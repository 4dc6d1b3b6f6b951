//! Signals: which thread receives one, and which wait it interrupts.
//!
//! The model decides when a signal is delivered, which is between two calls of the running thread. Signals are blocked
//! in the real kernel, which only queues them and their details until the shim runs the handler. A signal that the
//! model itself generates, such as a timer's, starts out as a [`Notice`]. When its process next runs, the shim hands
//! the notice to the real kernel.
//!
//! A set of signals is a bit mask; see [`bit`].

use super::{
    process::Process,
    queues::Queue,
    schedule::{Schedule, State, WaitKind},
};
use crate::abi::*;

/// `SIGKILL`, which terminates a process unconditionally.
pub const KILL: u32 = SIGKILL;
/// `SIGPIPE`, which reports a write to a pipe or socket whose other end is closed.
pub const PIPE: u32 = SIGPIPE;
/// `SIGCHLD`, which reports that a child exited, stopped or continued.
pub const CHILD: u32 = SIGCHLD;
/// `SIGCONT`, which resumes a stopped process.
pub const CONTINUE: u32 = SIGCONT;
/// `SIGSTOP`, which stops a process unconditionally.
pub const STOP: u32 = SIGSTOP;

/// The set of signals that have no effect unless the process has a handler for them.
const IGNORED_BY_DEFAULT: u64 = bit(CHILD) | bit(CONTINUE) | bit(SIGURG) | bit(SIGWINCH);

/// The set of job control signals with which a terminal stops a process group.
pub const FROM_TERMINALS: u64 = bit(SIGTSTP) | bit(SIGTTIN) | bit(SIGTTOU);

/// The set of signals whose default action is to stop the process.
const STOP_SIGNALS: u64 = bit(STOP) | FROM_TERMINALS;

/// Stands for "none" in a field that holds a process slot or a thread slot.
pub const FREE: u32 = u32::MAX;

/// The maximum number of [`Notice`]s (signals that the model generated, and has not yet handed to the real kernel), for
/// all processes together.
pub const NOTICES: usize = 1024;

/// Returns the bit that represents a signal in a set.
pub const fn bit(signal: u32) -> u64 {
    1 << (signal - 1)
}

/// The effect that a signal has on a process when it is delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Nothing happens.
    Ignored,
    /// A handler runs.
    Handled,
    /// The process stops.
    Stops,
    /// The process is terminated.
    Fatal,
}

/// A signal that the model generated, and that has not yet been handed to the real kernel.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The slot of the receiving process, or [`FREE`] if this entry is unused.
    pub process: u32,
    /// The slot of the only thread that may take the signal, or [`FREE`] if any thread may.
    pub thread: u32,
    /// The signal number.
    pub signal: u32,
    /// The `si_code`, which says why the signal was sent.
    pub code: i32,
    /// The first two words of the union in `siginfo`. For most codes, these are `si_pid` and `si_uid`.
    pub details: [u32; 2],
    /// The word that follows `details` in `siginfo`: `si_value`, or a child's `si_status`.
    pub value: u64,
}

impl Notice {
    /// An unused entry in the table of notices.
    pub const NONE: Self = Self { process: FREE, thread: FREE, signal: 0, code: 0, details: [0; 2], value: 0 };
}

/// A change in a process's state, other than its exit, that its parent can collect with a `wait` call.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum News {
    /// There was no change, or the parent already collected it.
    None = 0,
    /// The process stopped.
    Stopped,
    /// The process continued after a stop.
    Continued,
}

impl Process {
    /// Returns the effect that a signal would have on this process, given its current signal dispositions.
    pub fn effect(&self, signal: u32) -> Effect {
        let signal_bit = bit(signal);
        if self.caught & signal_bit != 0 {
            Effect::Handled
        } else if (self.ignored | IGNORED_BY_DEFAULT) & signal_bit != 0 {
            Effect::Ignored
        } else if STOP_SIGNALS & signal_bit != 0 {
            Effect::Stops
        } else {
            Effect::Fatal
        }
    }

    /// Records a signal's new disposition. `handler` is `SIG_DFL`, `SIG_IGN` or the address of a function.
    pub fn set_handler(&mut self, signal: u32, handler: usize) {
        let signal_bit = bit(signal);
        self.caught &= !signal_bit;
        self.ignored &= !signal_bit;
        match handler {
            SIG_DFL => {}
            SIG_IGN => self.ignored |= signal_bit,
            _ => self.caught |= signal_bit,
        }
    }
}

impl Schedule {
    /// Makes a signal pending for a process, or only for its thread in the slot `thread`, and interrupts the wait of
    /// the thread that will take it.
    ///
    /// Returns false if the signal does not become pending, because the process ignores it or is stopped by it at once.
    /// This does not store the signal's details. Use [`Schedule::notify`] unless the real kernel already has them.
    pub fn post(&mut self, process: u32, thread: Option<u32>, signal: u32) -> bool {
        self.pollers.clear_idle_thread(process);
        if signal == CONTINUE {
            self.continue_process(process);
        }

        // There is no recipient while the signal is blocked.
        let recipient = match thread {
            Some(slot) if self.threads[slot as usize].blocked & bit(signal) != 0 => None,
            Some(slot) => Some(slot),
            None => self.recipient_thread(process, signal),
        };
        match self.processes[process as usize].effect(signal) {
            // An ignored signal still becomes pending if it is blocked, because a program can wait for it.
            Effect::Ignored if recipient.is_some() => return false,
            Effect::Stops if signal == STOP || recipient.is_some() => {
                self.stop_process(process, signal);
                return false;
            }
            _ => {}
        }

        match thread {
            Some(slot) => self.threads[slot as usize].pending |= bit(signal),
            None => self.processes[process as usize].pending |= bit(signal),
        }
        match recipient {
            Some(slot) => self.interrupt_wait(slot),
            // A thread may be waiting for the blocked signal with `sigwait` or `signalfd`.
            None => self.wake_change_waiters_in(process),
        }
        true
    }

    /// Wakes the thread in `slot` for a signal if it is blocked, unless it is waiting for a `vfork` child.
    fn interrupt_wait(&mut self, slot: u32) {
        self.update_thread(slot, |thread| {
            if thread.state == State::Waiting && thread.wait.kind != WaitKind::Child {
                thread.state = State::Ready;
                thread.interrupted = true;
            }
        });
    }

    /// Sends a signal that the model generated, such as a timer's. This makes the signal pending, and keeps its details
    /// until the shim hands them to the real kernel. Returns false if the table for those details is full.
    pub fn notify(&mut self, notice: Notice) -> bool {
        let Notice { process, signal, .. } = notice;
        let thread = (notice.thread != FREE).then_some(notice.thread);
        let pending = match thread {
            Some(slot) => self.threads[slot as usize].pending,
            None => self.processes[process as usize].pending,
        };
        // Only real-time signals are queued. Any other signal merges with an instance that is already pending.
        if signal < SIGRTMIN && pending & bit(signal) != 0 {
            return true;
        }

        let Some(free_index) = self.notices.iter().position(|notice| notice.process == FREE) else { return false };
        if self.post(process, thread, signal) {
            self.notices[free_index] = notice;
            self.notified += 1;
        }
        true
    }

    /// Takes the details of one signal that the model generated for the running thread or its process, so that the shim
    /// can deliver it or queue it in the real kernel. Only the signals in the set `signals` are considered.
    pub fn take_notice(&mut self, signals: u64) -> Option<Notice> {
        if self.notified == 0 {
            return None;
        }
        let process = self.process();
        let thread = self.holder;
        let notice = self.notices.iter_mut().find(|notice| {
            let is_for_caller = notice.process == process && (notice.thread == FREE || notice.thread == thread);
            is_for_caller && bit(notice.signal) & signals != 0
        })?;
        self.notified -= 1;
        Some(core::mem::replace(notice, Notice::NONE))
    }

    /// Returns the slot of the thread that takes a signal that was sent to a whole process. Among the live threads that
    /// do not block the signal, that is the main thread, or else the first one. Returns `None` if all threads block the
    /// signal.
    fn recipient_thread(&self, process: u32, signal: u32) -> Option<u32> {
        let pid = self.processes[process as usize].pid;
        let can_take = |slot: &u32| {
            let thread = &self.threads[*slot as usize];
            thread.process == process && thread.is_alive() && thread.blocked & bit(signal) == 0
        };
        let mut candidates = (0..self.threads_used).filter(can_take);
        let main_thread = candidates.clone().find(|slot| self.threads[*slot as usize].tid == pid);
        main_thread.or_else(|| candidates.next())
    }

    /// Removes and returns the lowest-numbered of the [signals that the running thread can take](Self::open_signals).
    pub fn take_signal(&mut self) -> Option<u32> {
        let deliverable = self.open_signals();
        if deliverable == 0 {
            return None;
        }
        let signal = lowest_signal(deliverable);

        // If the thread was polling, its handler may wait for something else, so the scheduler must not skip it.
        let process = self.process();
        self.pollers.clear_idle_thread(process);
        if self.running().pending & bit(signal) != 0 {
            self.running().pending &= !bit(signal);
        } else {
            self.processes[process as usize].pending &= !bit(signal);
        }
        Some(signal)
    }

    /// Returns the set of pending signals that the running thread can take now. These are the unblocked signals that
    /// were sent to the thread, and those for its process that are not destined for another thread.
    pub fn open_signals(&mut self) -> u64 {
        let process_slot = self.process();
        let process = &self.processes[process_slot as usize];
        let thread = &self.threads[self.holder as usize];

        let mut deliverable = thread.pending & !thread.blocked;
        let mut remaining = process.pending & !thread.blocked;
        while remaining != 0 {
            let signal = lowest_signal(remaining);
            remaining &= !bit(signal);
            // A fatal signal terminates the whole process, so it does not wait for a particular thread to run.
            let is_fatal = process.effect(signal) == Effect::Fatal;
            if is_fatal || self.recipient_thread(process_slot, signal) == Some(self.holder) {
                deliverable |= bit(signal);
            }
        }
        deliverable
    }

    /// Clears a set of signals from those pending for the running thread and its process, for example because a read
    /// from a `signalfd` consumed them.
    pub fn forget_signals(&mut self, signals: u64) {
        let process = self.process() as usize;
        self.processes[process].pending &= !signals;
        self.running().pending &= !signals;
    }

    /// Returns whether a signal has stopped the running process, so that its thread must let others run.
    pub fn is_stopped(&self) -> bool {
        self.processes[self.process() as usize].stopped_by != 0
    }

    /// Handles a stop signal such as `SIGSTOP`: the process's threads do not run until it is continued. Also discards a
    /// pending `SIGCONT`, and tells the parent.
    fn stop_process(&mut self, slot: u32, signal: u32) {
        let process = &mut self.processes[slot as usize];
        process.pending &= !bit(CONTINUE);
        if process.stopped_by == 0 {
            process.stopped_by = signal;
            process.news = News::Stopped;
            self.notify_parent(slot, CLD_STOPPED, signal);
        }
    }

    /// Handles `SIGCONT`: discards pending stop signals and, if the process is stopped, resumes it and tells the
    /// parent.
    fn continue_process(&mut self, slot: u32) {
        let process = &mut self.processes[slot as usize];
        process.pending &= !STOP_SIGNALS;
        if process.stopped_by != 0 {
            process.stopped_by = 0;
            process.news = News::Continued;
            self.notify_parent(slot, CLD_CONTINUED, CONTINUE);
        }
    }

    /// Tells the parent that the process `child` stopped or continued. Sends `SIGCHLD` with this `si_code` and
    /// `si_status` unless the parent set `SA_NOCLDSTOP`, and wakes the parent's `wait` calls either way.
    fn notify_parent(&mut self, child: u32, code: i32, status: u32) {
        let Process { parent: parent_slot, pid, .. } = self.processes[child as usize];
        let Some(parent) = self.processes.get(parent_slot as usize).filter(|parent| parent.is_alive) else { return };
        if !parent.wants_no_news {
            let details = [pid, 0];
            let value = u64::from(status);
            self.notify(Notice { process: parent_slot, signal: CHILD, code, details, value, ..Notice::NONE });
        }
        self.wake_change_waiters_in(parent_slot);
    }

    /// Wakes the threads of one process that wait for any change, so that they retry their calls.
    fn wake_change_waiters_in(&mut self, process: u32) {
        self.wake_in_queue(Queue::Change, |_, thread| thread.process == process);
    }

    /// Returns the slot of the live process with this PID.
    pub fn process_of(&self, pid: u32) -> Option<u32> {
        let processes = &self.processes[..self.processes_used as usize];
        let slot = processes.iter().position(|process| process.pid == pid && process.is_alive)?;
        Some(slot as u32)
    }
}

/// Returns the lowest signal number in a set, which must not be empty.
fn lowest_signal(signals: u64) -> u32 {
    signals.trailing_zeros() + 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::schedule::{NEVER, Thread};

    /// `SIGTERM`, an ordinary signal that is fatal by default.
    const TERM: u32 = 15;

    /// Returns a schedule with one process, whose only thread sleeps forever.
    fn with_sleeping_thread() -> Box<Schedule> {
        let mut schedule = Box::new(Schedule::EMPTY);
        schedule.add_thread(0);
        schedule.processes[0].is_alive = true;
        schedule.wait(Thread::ready(0).wait, NEVER);
        schedule
    }

    #[test]
    fn a_signal_interrupts_a_wait_and_is_taken_once() {
        let mut schedule = with_sleeping_thread();
        schedule.post(0, None, TERM);
        assert_eq!((schedule.threads[0].state, schedule.threads[0].interrupted), (State::Ready, true));
        assert_eq!((schedule.take_signal(), schedule.take_signal()), (Some(TERM), None));
    }

    #[test]
    fn a_blocked_signal_stays_pending() {
        let mut schedule = with_sleeping_thread();
        schedule.threads[0].blocked = bit(TERM);
        schedule.post(0, None, TERM);
        assert_eq!((schedule.threads[0].state, schedule.take_signal()), (State::Waiting, None));
        schedule.threads[0].blocked = 0;
        assert_eq!(schedule.take_signal(), Some(TERM));
    }

    #[test]
    fn an_ignored_signal_does_nothing() {
        let mut schedule = with_sleeping_thread();
        schedule.processes[0].set_handler(TERM, SIG_IGN);
        schedule.post(0, None, TERM);
        schedule.post(0, None, CHILD);
        assert_eq!((schedule.threads[0].state, schedule.take_signal()), (State::Waiting, None));
    }

    #[test]
    fn a_signal_to_one_thread_is_not_taken_by_another() {
        let mut schedule = with_sleeping_thread();
        schedule.add_thread(0);
        schedule.post(0, Some(1), TERM);
        assert_eq!(schedule.take_signal(), None);
        schedule.holder = 1;
        assert_eq!(schedule.take_signal(), Some(TERM));
    }

    #[test]
    fn a_stopped_process_gets_no_turn_until_it_continues() {
        let mut schedule = with_sleeping_thread();
        schedule.set_state(0, State::Ready);
        schedule.post(0, None, STOP);
        assert_eq!(schedule.next_thread(), None);
        schedule.post(0, None, CONTINUE);
        assert_eq!((schedule.next_thread(), schedule.processes[0].news), (Some(0), News::Continued));
    }
}
