//! Decides whether a thread ends inside the handler of a crash signal. If so, the handler has only hidden a crash.

use std::path::PathBuf;

use functions::stack::Registers;

use super::Memory;
use crate::{
    crash::{self, HandlerOnStack, InspectedProcess},
    kernel::{
        counter::NO_CALL,
        crash_handlers::{CrashHandlers, OpenHandler},
        schedule::State,
    },
};

/// A handler that recovers from a fault has finished long before this time.
const RECOVERY_NS_MAX: u64 = 1_000_000_000;

/// The calls that runtimes make while they recover from a fault. A thread that last stopped in one of these, or between
/// two calls, was merely descheduled when another thread ended the process.
const RECOVERY_CALLS: [libc::c_long; 9] = [
    libc::SYS_rt_sigprocmask,
    libc::SYS_sigaltstack,
    libc::SYS_mprotect,
    libc::SYS_mmap,
    libc::SYS_munmap,
    libc::SYS_madvise,
    libc::SYS_gettid,
    libc::SYS_getpid,
    libc::SYS_clock_gettime,
];

/// A crash signal whose handler never returned.
pub(crate) struct CaughtCrash {
    pub process: u32,
    pub signal: i32,
    pub at_ns: u64,
    pub path: PathBuf,
    pub function: Option<String>,
    pub stack: Vec<String>,
    /// Whether the harness interrupted the handler, which might still have returned.
    pub is_interrupted: bool,
}

/// The process, thread or run that is about to end.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// A program ends or replaces the process.
    Process,
    /// The running thread exits.
    Thread,
    /// The harness kills the process, or ends the run. It may interrupt a handler that would have returned.
    Run,
}

impl Memory {
    /// Handles the shim's request about a process or a thread that is about to end.
    pub(super) fn handle_crash_handler_request(&mut self) {
        let CrashHandlers { ending_process, is_thread_exit, .. } = *self.crash_handlers();
        self.find_caught_crashes(ending_process, if is_thread_exit { Ending::Thread } else { Ending::Process });
        let requester = self.kernel().schedule.holder;
        self.wake(requester);
    }

    /// Looks for threads of a process that have been inside the handler of a crash signal for long.
    pub(crate) fn find_stuck_crash_handlers(&mut self, process: u32) {
        if self.crash_handlers().is_used {
            self.find_caught_crashes(process, Ending::Run);
        }
    }

    /// Whether [`Self::find_stuck_crash_handlers`] would find a thread. This changes nothing.
    pub(crate) fn has_stuck_crash_handler(&mut self, process: u32) -> bool {
        self.crash_handlers().is_used
            && self.live_threads(process).into_iter().any(|slot| self.crash_of_thread(slot, Ending::Run).is_some())
    }

    pub(crate) fn take_caught_crashes(&mut self) -> Vec<CaughtCrash> {
        std::mem::take(&mut self.caught_crashes)
    }

    fn find_caught_crashes(&mut self, process: u32, ending: Ending) {
        let holder = self.kernel().schedule.holder as usize;
        for slot in self.live_threads(process) {
            if ending == Ending::Thread && slot != holder {
                continue;
            }
            let crash = self.crash_of_thread(slot, ending);
            self.caught_crashes.extend(crash);
            for handler in &mut self.crash_handlers().by_thread[slot] {
                handler.tid = 0;
            }
        }
    }

    fn live_threads(&mut self, process: u32) -> Vec<usize> {
        let schedule = &self.kernel().schedule;
        let is_live = |slot: &usize| {
            let thread = &schedule.threads[*slot];
            thread.process == process && !matches!(thread.state, State::Free | State::Ended)
        };
        (0..schedule.threads_used as usize).filter(is_live).collect()
    }

    fn crash_of_thread(&mut self, slot: usize, ending: Ending) -> Option<CaughtCrash> {
        let tid = self.kernel().schedule.threads[slot].tid;
        let handlers = self.crash_handlers().by_thread[slot];
        handlers
            .iter()
            .filter(|handler| handler.tid == tid)
            .find_map(|handler| self.caught_crash(slot, handler, ending))
    }

    /// Returns the crash that `handler` hides, unless the thread in `slot` has left it or may be about to.
    fn caught_crash(&mut self, slot: usize, handler: &OpenHandler, ending: Ending) -> Option<CaughtCrash> {
        let schedule = &self.kernel().schedule;
        let process = schedule.threads[slot].process;
        let pid = schedule.processes[process as usize].pid;
        let is_recent = schedule.now_ns - handler.at_ns < RECOVERY_NS_MAX;
        if ending == Ending::Run && is_recent {
            return None;
        }
        let registers = self.registers_unless_recovering(slot, ending)?;

        let inspected = InspectedProcess::open(pid)?;
        let is_crash = match inspected.find_handler(registers, handler) {
            HandlerOnStack::Yes => true,
            HandlerOnStack::Unknown => handler.is_still_blocked,
            // `pthread_exit` unwinds the stack before the thread ends.
            HandlerOnStack::No => ending == Ending::Thread && handler.is_still_blocked && is_recent,
        };
        is_crash.then(|| CaughtCrash {
            process,
            signal: handler.signal as i32,
            at_ns: handler.at_ns,
            path: inspected.program,
            function: crash::crashed_function(pid, handler.registers),
            stack: crash::frame_names(pid, handler.registers).unwrap_or_default(),
            is_interrupted: ending == Ending::Run,
        })
    }

    fn registers_unless_recovering(&mut self, slot: usize, ending: Ending) -> Option<Registers> {
        if ending != Ending::Run && slot == self.kernel().schedule.holder as usize {
            // SAFETY: the mapping is valid, and the only thread that may run is waiting for the response.
            return Some(unsafe { &(*self.shared).crash }.registers);
        }
        let (registers, call) = self.blocked_call(slot);
        let may_recover = call == NO_CALL || RECOVERY_CALLS.contains(&(call as libc::c_long));
        (!may_recover).then_some(registers)
    }

    fn crash_handlers(&mut self) -> &mut CrashHandlers {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &mut (*self.shared).crash.handlers }
    }
}
