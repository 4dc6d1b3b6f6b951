//! Signals: which thread gets one, and which of its waits the signal ends.
//!
//! The model decides when a signal arrives: between two calls of the thread that has the turn. The
//! real kernel blocks all signals, holds those that have arrived, and runs the handlers. A signal that
//! the machine itself sends is a [`Notice`] until its process gets the turn, and hands it to the real
//! kernel.

use super::{
    process::Process,
    queues::Queue,
    schedule::{Schedule, State, Thread, WaitKind},
};
use crate::abi::*;

/// Ends a process at once.
pub const KILL: u32 = SIGKILL;
/// The other end of a pipe or socket is closed.
pub const PIPE: u32 = SIGPIPE;
/// A child has ended or stopped.
pub const CHILD: u32 = SIGCHLD;
/// Lets a stopped process go on.
pub const CONTINUE: u32 = SIGCONT;
/// Stops a process.
pub const STOP: u32 = SIGSTOP;

/// These signals do nothing unless a program handles them.
const IGNORED_BY_DEFAULT: u64 = bit(CHILD) | bit(CONTINUE) | bit(SIGURG) | bit(SIGWINCH);

/// The signals with which a terminal stops a group of processes.
pub const FROM_TERMINALS: u64 = bit(SIGTSTP) | bit(SIGTTIN) | bit(SIGTTOU);

/// The signals that stop a process.
const STOPS: u64 = bit(STOP) | FROM_TERMINALS;

/// Signals from this one on wait in a queue, and none is lost.
const FIRST_QUEUED: u32 = SIGRTMIN;

/// The bit of a signal in a set.
pub const fn bit(signal: u32) -> u64 {
    1 << (signal - 1)
}

/// The effect of a signal on a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// None.
    Ignored,
    /// It runs a handler.
    Handled,
    /// It stops the process.
    Stops,
    /// It ends the process.
    Fatal,
}

/// A signal that the real kernel does not hold yet.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The process, or [`FREE`].
    pub process: u32,
    /// The slot of the only thread that may take it, or [`FREE`] if any may.
    pub thread: u32,
    /// The signal.
    pub signal: u32,
    /// The reason, as in `si_code`.
    pub code: i32,
    /// The first words of the details in `siginfo`: for most reasons, a process and a user.
    pub details: [u32; 2],
    /// The word behind them: a value, or the status of a child.
    pub value: u64,
}

/// No process, or no thread.
pub const FREE: u32 = u32::MAX;

/// The most notices at a time.
pub const NOTICES: usize = 1024;

impl Notice {
    /// A free place.
    pub const NONE: Self = Self { process: FREE, thread: FREE, signal: 0, code: 0, details: [0; 2], value: 0 };
}

/// A change of a process that its parent can wait for.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum News {
    /// None, or the parent knows it.
    None = 0,
    /// It has stopped.
    Stopped,
    /// It goes on.
    Continued,
}

impl Process {
    /// The effect of a signal.
    pub fn effect(&self, signal: u32) -> Effect {
        match bit(signal) {
            set if self.caught & set != 0 => Effect::Handled,
            set if (self.ignored | IGNORED_BY_DEFAULT) & set != 0 => Effect::Ignored,
            set if STOPS & set != 0 => Effect::Stops,
            _ => Effect::Fatal,
        }
    }

    /// The program sets a handler: `SIG_DFL`, `SIG_IGN` or a function.
    pub fn set_handler(&mut self, signal: u32, handler: usize) {
        let set = bit(signal);
        (self.caught, self.ignored) = (self.caught & !set, self.ignored & !set);
        match handler {
            SIG_DFL => {}
            SIG_IGN => self.ignored |= set,
            _ => self.caught |= set,
        }
    }
}

fn lives(thread: &Thread) -> bool {
    !matches!(thread.state, State::Free | State::Ended)
}

impl Schedule {
    /// A signal is on its way to a process, or to one of its threads. It ends the wait of the thread that
    /// takes it. Returns false if the process ignores it.
    pub fn post(&mut self, process: u32, thread: Option<u32>, signal: u32) -> bool {
        self.pollers.end_idleness(process);
        if signal == CONTINUE {
            self.continue_process(process);
        }
        let taker = thread.filter(|slot| self.threads[*slot as usize].blocked & bit(signal) == 0);
        let taker = if thread.is_some() { taker } else { self.taker(process, signal) };
        match self.processes[process as usize].effect(signal) {
            // A program can wait for a blocked signal, even if it would be ignored otherwise.
            Effect::Ignored if taker.is_some() => return false,
            Effect::Stops if signal == STOP || taker.is_some() => {
                self.stop_process(process, signal);
                return false;
            }
            _ => {}
        }
        match thread {
            Some(slot) => self.threads[slot as usize].pending |= bit(signal),
            None => self.processes[process as usize].pending |= bit(signal),
        }
        match taker {
            Some(slot) => self.update(slot, |taker| {
                if taker.state == State::Waiting && taker.wait.kind != WaitKind::Child {
                    (taker.state, taker.interrupted) = (State::Ready, true);
                }
            }),
            // Threads that wait for it with `sigwait` or `signalfd` look again.
            None => self.changed_in(process),
        }
        true
    }

    /// Sends a signal that the real kernel does not hold. Returns false if there is no space.
    pub fn notify(&mut self, notice: Notice) -> bool {
        let Notice { process, thread, signal, .. } = notice;
        let pending = match thread {
            FREE => self.processes[process as usize].pending,
            slot => self.threads[slot as usize].pending,
        };
        if signal < FIRST_QUEUED && pending & bit(signal) != 0 {
            return true;
        }
        let Some(place) = self.notices.iter().position(|notice| notice.process == FREE) else { return false };
        if self.post(process, (thread != FREE).then_some(thread), signal) {
            self.notices[place] = notice;
            self.notified += 1;
        }
        true
    }

    /// Takes a notice that the running thread can hand to the real kernel.
    pub fn take_notice(&mut self, signals: u64) -> Option<Notice> {
        if self.notified == 0 {
            return None;
        }
        let (process, me) = (self.process(), self.holder);
        let is_own = |notice: &&mut Notice| {
            notice.process == process && matches!(notice.thread, thread if thread == FREE || thread == me)
        };
        let notice = self.notices.iter_mut().filter(is_own).find(|notice| bit(notice.signal) & signals != 0)?;
        self.notified -= 1;
        Some(core::mem::replace(notice, Notice::NONE))
    }

    /// The thread that takes a signal to the whole process: the first one, if it does not block it.
    fn taker(&self, process: u32, signal: u32) -> Option<u32> {
        let pid = self.processes[process as usize].pid;
        let takes = |slot: &u32| {
            let thread = &self.threads[*slot as usize];
            thread.process == process && lives(thread) && thread.blocked & bit(signal) == 0
        };
        let mut all = (0..self.threads_used).filter(takes);
        let first = all.clone().find(|slot| self.threads[*slot as usize].tid == pid);
        first.or_else(|| all.next())
    }

    /// Takes a signal that the running thread does not block.
    pub fn take_signal(&mut self) -> Option<u32> {
        let open = self.open_signals();
        let signal = (open != 0).then(|| open.trailing_zeros() + 1)?;
        // The handler may wait for something else.
        self.pollers.end_idleness(self.process());
        let process = self.process() as usize;
        if self.running().pending & bit(signal) != 0 {
            self.running().pending &= !bit(signal);
        } else {
            self.processes[process].pending &= !bit(signal);
        }
        Some(signal)
    }

    /// The signals that the running thread takes now.
    pub fn open_signals(&mut self) -> u64 {
        let (me, process) = (self.holder, self.process());
        let thread = self.threads[me as usize];
        let mut shared = self.processes[process as usize].pending & !thread.blocked;
        let mut rest = shared;
        while rest != 0 {
            let signal = rest.trailing_zeros() + 1;
            rest &= !bit(signal);
            // The end of a process does not wait for a certain thread.
            let is_fatal = self.processes[process as usize].effect(signal) == Effect::Fatal;
            if !is_fatal && self.taker(process, signal) != Some(me) {
                shared &= !bit(signal);
            }
        }
        shared | thread.pending & !thread.blocked
    }

    /// Something else has taken these signals of the running thread.
    pub fn forget_signals(&mut self, signals: u64) {
        let process = self.process() as usize;
        self.processes[process].pending &= !signals;
        self.running().pending &= !signals;
    }

    /// Whether the process that has the turn must stop.
    pub fn is_stopped(&self) -> bool {
        self.processes[self.process() as usize].stopped_by != 0
    }

    /// A process stops: none of its threads gets the turn.
    fn stop_process(&mut self, process: u32, signal: u32) {
        let stopped = &mut self.processes[process as usize];
        stopped.pending &= !bit(CONTINUE);
        if stopped.stopped_by == 0 {
            (stopped.stopped_by, stopped.news) = (signal, News::Stopped);
            self.tell_parent(process, CLD_STOPPED, signal);
        }
    }

    /// A stopped process goes on.
    fn continue_process(&mut self, process: u32) {
        let stopped = &mut self.processes[process as usize];
        stopped.pending &= !STOPS;
        if stopped.stopped_by != 0 {
            (stopped.stopped_by, stopped.news) = (0, News::Continued);
            self.tell_parent(process, CLD_CONTINUED, CONTINUE);
        }
    }

    fn tell_parent(&mut self, process: u32, code: i32, status: u32) {
        let Process { parent, pid, .. } = self.processes[process as usize];
        let Some(known) = self.processes.get(parent as usize).filter(|parent| parent.is_alive) else { return };
        if !known.wants_no_news {
            let (details, value) = ([pid, 0], u64::from(status));
            self.notify(Notice { process: parent, signal: CHILD, code, details, value, ..Notice::NONE });
        }
        self.changed_in(parent);
    }

    /// Threads of a process that wait for a change try again.
    fn changed_in(&mut self, process: u32) {
        self.wake(Queue::Change, |_, thread| thread.process == process);
    }

    /// The process with this number in the real kernel.
    pub fn process_of(&self, pid: u32) -> Option<u32> {
        let processes = &self.processes[..self.processes_used as usize];
        let found = processes.iter().position(|process| process.pid == pid && process.is_alive);
        found.map(|position| position as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::schedule::{NEVER, Thread};

    const TERM: u32 = 15;

    fn waiting() -> Box<Schedule> {
        let mut schedule = Box::new(Schedule::new(1, 0, false));
        schedule.add_thread(0);
        schedule.processes[0].is_alive = true;
        schedule.wait(Thread::ready(0).wait, NEVER);
        schedule
    }

    #[test]
    fn a_signal_ends_a_wait_and_is_taken_once() {
        let mut schedule = waiting();
        schedule.post(0, None, TERM);
        assert_eq!((schedule.threads[0].state, schedule.threads[0].interrupted), (State::Ready, true));
        assert_eq!((schedule.take_signal(), schedule.take_signal()), (Some(TERM), None));
    }

    #[test]
    fn a_blocked_signal_waits() {
        let mut schedule = waiting();
        schedule.threads[0].blocked = bit(TERM);
        schedule.post(0, None, TERM);
        assert_eq!((schedule.threads[0].state, schedule.take_signal()), (State::Waiting, None));
        schedule.threads[0].blocked = 0;
        assert_eq!(schedule.take_signal(), Some(TERM));
    }

    #[test]
    fn an_ignored_signal_does_nothing() {
        let mut schedule = waiting();
        schedule.processes[0].set_handler(TERM, 1);
        schedule.post(0, None, TERM);
        schedule.post(0, None, CHILD);
        assert_eq!((schedule.threads[0].state, schedule.take_signal()), (State::Waiting, None));
    }

    #[test]
    fn a_signal_to_one_thread_is_not_taken_by_another() {
        let mut schedule = waiting();
        schedule.add_thread(0);
        schedule.post(0, Some(1), TERM);
        assert_eq!(schedule.take_signal(), None);
        schedule.holder = 1;
        assert_eq!(schedule.take_signal(), Some(TERM));
    }

    #[test]
    fn a_stopped_process_gets_no_turn_until_it_continues() {
        let mut schedule = waiting();
        schedule.set_state(0, State::Ready);
        schedule.post(0, None, STOP);
        assert_eq!(schedule.next_thread(), None);
        schedule.post(0, None, CONTINUE);
        assert_eq!((schedule.next_thread(), schedule.processes[0].news), (Some(0), News::Continued));
    }
}
