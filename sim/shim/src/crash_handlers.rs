//! Notices a crash that the program's own signal handler hides, for example by exiting with status 1.
//!
//! Runtimes such as Go and Java recover from faults, so entering a handler is not a crash. It is one if the process or
//! the thread ends before the handler does. None of this affects the schedule.

use crate::{
    kernel::{
        crash_handlers::{HANDLERS_PER_THREAD, OpenHandler},
        schedule::CHECKS_HANDLERS,
    },
    prelude::*,
};

const CRASH_SIGNALS: u64 = bit(SIGILL) | bit(SIGTRAP) | bit(SIGBUS) | bit(SIGFPE) | bit(SIGSEGV) | bit(SIGABRT);

/// Notes that the running thread enters a signal handler, if the signal comes from a fault or from the process itself,
/// as that of `abort` does.
pub fn enter(task: &mut Task, info: &Siginfo, frame: usize, restorer: usize) {
    let signal = info.si_signo;
    let [sender, _] = info.details;
    let is_raised = matches!(info.si_code, SI_USER | SI_TKILL) && sender == task.process().pid;
    if bit(signal) & CRASH_SIGNALS == 0 || !(info.si_code > 0 || is_raised) {
        return;
    }
    let Some(registers) = task.unwind_registers() else { return };

    let handler = OpenHandler {
        tid: task.thread().tid,
        signal,
        is_still_blocked: task.thread().blocked & bit(signal) != 0,
        frame: frame as u64,
        restorer: restorer as u64,
        registers,
        at_ns: task.now_ns(),
    };
    task.crash.handlers.is_used = true;
    let [outer, inner] = own_entries(task);
    if outer.tid == handler.tid && outer.frame != handler.frame && outer.encloses(handler.frame) {
        *inner = handler;
    } else {
        *outer = handler;
        inner.tid = 0;
    }
}

/// Notes that the handler with this signal frame returns.
pub fn leave(task: &mut Task, frame: usize) {
    if !task.crash.handlers.is_used {
        return;
    }
    for handler in own_entries(task) {
        if handler.frame == frame as u64 {
            handler.tid = 0;
        }
    }
}

/// Notes the running thread's new signal mask.
pub fn note_mask(task: &mut Task, blocked: u64) {
    if !task.crash.handlers.is_used {
        return;
    }
    for handler in own_entries(task) {
        if handler.tid != 0 && blocked & bit(handler.signal) == 0 {
            handler.is_still_blocked = false;
        }
    }
}

/// Lets the harness look for a crash in the process in slot `process`, which is about to exit, die or call `execve`.
pub fn check_process(task: &mut Task, process: u32) {
    let is_thread_exit = false;
    check(task, process, is_thread_exit);
}

/// Lets the harness look for a crash in the running thread, which is about to exit.
pub fn check_thread(task: &mut Task) {
    let process = task.schedule().process();
    let is_thread_exit = true;
    check(task, process, is_thread_exit);
}

fn check(task: &mut Task, process: u32, is_thread_exit: bool) {
    if !task.crash.handlers.is_used || !task.kernel.settings.cluster {
        return;
    }
    let schedule = &task.kernel.schedule;
    let mut threads = schedule.threads[..schedule.threads_used as usize].iter().zip(&task.crash.handlers.by_thread);
    if !threads.any(|(thread, open)| thread.process == process && open.iter().any(|it| it.tid == thread.tid)) {
        return;
    }
    task.crash.registers = task.unwind_registers().unwrap_or_default();
    task.crash.handlers.ending_process = process;
    task.crash.handlers.is_thread_exit = is_thread_exit;
    turn::ask_harness(task, CHECKS_HANDLERS);
}

fn own_entries<'a>(task: &'a mut Task) -> &'a mut [OpenHandler; HANDLERS_PER_THREAD] {
    let slot = task.schedule().holder as usize;
    &mut task.crash.handlers.by_thread[slot]
}
