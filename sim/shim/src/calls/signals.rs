//! Calls that send signals, wait for them, or set their handlers and masks.
//!
//! The model keeps each thread's signal mask, and decides when a signal is delivered. The real kernel blocks all
//! signals except faults, and only queues them until then. The `delivery` module does the delivery itself.

use super::{proc, users};
use crate::{
    kernel::{
        process::Process,
        schedule::{Schedule, State},
        signal::{Effect, FREE, FROM_TERMINALS, Notice},
    },
    prelude::*,
};

/// Reads and optionally sets the program's action for a signal. The shim stores the action and runs the handler itself.
/// Its own real handlers stay in place.
pub fn rt_sigaction(
    task: &mut Task,
    signal: u32,
    new: Ptr<Sigaction>,
    old: Ptr<Sigaction>,
    sigset_size: usize,
) -> Result<()> {
    let new = new.load_optional()?;
    if !(1..=_NSIG).contains(&signal) || sigset_size != u64::BYTES || (new.is_some() && bit(signal) & BLOCKABLE == 0) {
        return Err(EINVAL);
    }

    if signal == SIGSYS || signal == INTERRUPT {
        // The shim needs these signals itself. The program's action is stored only so that it can be read back.
        let mut previous = Sigaction::ZERO;
        if task.owns_memory() {
            previous = task.local.actions[signal as usize];
            task.local.actions[signal as usize] = new.unwrap_or(previous);
        }
        return old.store_optional(previous);
    }

    // SAFETY: the call only queries the action, and sets no handler.
    let real_action = unsafe { real::sigaction(signal, None) };
    let previous = if real_action.sa_handler > SIG_IGN { task.local.actions[signal as usize] } else { real_action };
    if let Some(new) = new {
        delivery::discard_stale_signals(task, bit(signal));
        delivery::set_action(task, signal, new);
        // For fault signals, the real handler remains the shim's, because it must see them first.
        if bit(signal) & FAULT_SIGNALS == 0 {
            // SAFETY: the real kernel blocks this signal, so it never runs the program's handler; see `traps`.
            unsafe { real::sigaction(signal, Some(&new)) };
        }
    }
    old.store_optional(previous)
}

/// Changes the thread's signal mask in the model only. The real mask keeps blocking all signals except faults.
pub fn rt_sigprocmask(task: &mut Task, how: u32, new: Ptr<u64>, old: Ptr<u64>) -> Result<()> {
    let previous = task.thread().blocked;
    if let Some(set) = new.load_optional()? {
        let blocked = match how {
            SIG_BLOCK => previous | set,
            SIG_UNBLOCK => previous & !set,
            SIG_SETMASK => set,
            _ => return Err(EINVAL),
        };
        task.thread().blocked = blocked & BLOCKABLE;
        crash_handlers::note_mask(task, blocked);
        delivery::discard_stale_signals(task, blocked & !previous);
    }
    old.store_optional(previous)
}

/// Sets the program's alternate signal stack in the model only. The real alternate stack belongs to the shim.
pub fn sigaltstack(task: &mut Task, new: Ptr<Stack>, old: Ptr<Stack>) -> Result<()> {
    let previous = frames::alternate_stack(task);
    let is_on_stack = previous.contains(task.context().registers.rsp);
    if let Some(Stack { ss_sp, ss_flags, ss_size }) = new.load_optional()? {
        if is_on_stack {
            return Err(EPERM);
        }
        // `ss_flags` is an `int`, so the upper half is padding.
        task.thread().signal_stack = match u64::from(ss_flags as u32) {
            SS_DISABLE => [0, SS_DISABLE, 0],
            0 | SS_ONSTACK if ss_size < MINSIGSTKSZ => return Err(ENOMEM),
            0 | SS_ONSTACK => [ss_sp, 0, ss_size],
            _ => return Err(EINVAL),
        };
    }
    let ss_flags = if is_on_stack { SS_ONSTACK } else { 0 };
    old.store_optional(if previous.ss_size == 0 { Stack::NONE } else { Stack { ss_flags, ..previous } })
}

/// Sends a signal to a process or a process group on the caller's machine. The model decides when it is delivered.
pub fn kill(task: &mut Task, pid: i32, signal: u32) -> Result {
    if pid <= 0 {
        return kill_group(task, pid, signal);
    }
    let info = info_from_caller(task, signal, SI_USER);
    send_signal(task, pid, None, info, || real::kill(pid, signal))
}

/// Implements `kill` for a `selector` that is not a positive PID: 0 is the caller's process group, -1 is every other
/// process on this machine, and any other value is a negated group id. It succeeds if any process got the signal.
fn kill_group(task: &mut Task, selector: i32, signal: u32) -> Result {
    /// The `pid` argument of `kill` that selects every process except the caller.
    const ALL_PROCESSES: i32 = -1;

    let group = if selector == 0 { real::getpgid(0) } else { Ok(selector.unsigned_abs() as usize) };
    let caller = task.schedule().process();
    let host = task.schedule().host();
    // The caller comes last, because the signal may kill it.
    let others = (0..task.schedule().processes_used).filter(|slot| *slot != caller);

    let mut result = Err(ESRCH);
    for slot in others.chain([caller]) {
        let process = task.schedule().processes[slot as usize];
        if !process.is_alive || process.host != host {
            continue;
        }
        let is_selected = if selector == ALL_PROCESSES { slot != caller } else { real::getpgid(process.pid) == group };
        if is_selected {
            let sent = kill(task, process.pid as i32, signal);
            result = result.or(sent);
        }
    }
    result
}

/// Sends a signal to the thread `tid`, like [`tgkill`], after looking up the thread's process.
pub fn tkill(task: &mut Task, tid: i32, signal: u32) -> Result {
    let schedule = task.schedule();
    let thread = schedule.threads[..schedule.threads_used as usize].iter().find(|thread| thread.tid as i32 == tid);
    let pid = thread.map_or(tid, |thread| schedule.processes[thread.process as usize].pid as i32);
    tgkill(task, pid, tid, signal)
}

/// Sends a signal to one thread on the caller's machine. The model decides when it is delivered.
pub fn tgkill(task: &mut Task, pid: i32, tid: i32, signal: u32) -> Result {
    let info = info_from_caller(task, signal, SI_TKILL);
    send_signal(task, pid, Some(tid), info, || real::tgkill(pid, tid, signal))
}

pub fn rt_sigqueueinfo(task: &mut Task, pid: i32, signal: u32, info: Ptr<Siginfo>) -> Result {
    send_signal(task, pid, None, read_siginfo(signal, info)?, || real::rt_sigqueueinfo(pid, signal, info))
}

pub fn rt_tgsigqueueinfo(task: &mut Task, pid: i32, tid: i32, signal: u32, info: Ptr<Siginfo>) -> Result {
    send_signal(task, pid, Some(tid), read_siginfo(signal, info)?, || real::rt_tgsigqueueinfo(pid, tid, signal, info))
}

/// Sends a signal to the process that `fd` refers to, which is a pidfd or an open `/proc/PID`.
pub fn pidfd_send_signal(task: &mut Task, fd: Fd, signal: u32, info: Ptr<Siginfo>, _: Flags<0>) -> Result {
    let pid = proc::pid_for_fd(task, fd).ok_or(EBADF)? as i32;
    if info.is_null() { kill(task, pid, signal) } else { rt_sigqueueinfo(task, pid, signal, info) }
}

/// Builds the details of a signal that the calling process sends: the `si_code`, its PID and its real user id. The
/// recipient is not filled in yet.
fn info_from_caller(task: &mut Task, signal: u32, code: i32) -> Notice {
    let details = [task.process().pid, task.identity().users[users::REAL]];
    Notice { signal, code, details, ..Notice::NONE }
}

/// Reads the details of a signal from the `siginfo` that the program passed. The recipient is not filled in yet.
fn read_siginfo(signal: u32, info: Ptr<Siginfo>) -> Result<Notice> {
    let Siginfo { si_code: code, details, value, .. } = info.load()?;
    Ok(Notice { signal, code, details, value, ..Notice::NONE })
}

/// Sends the signal in `info` to the process `pid` on this machine, or only to its thread `tid`.
///
/// For an ordinary signal, this marks it as pending in the model, and calls `send_real` so that the real kernel queues
/// it until the shim delivers it. `SIGKILL`, fault signals and stops are handled without that call.
fn send_signal(task: &mut Task, pid: i32, tid: Option<i32>, info: Notice, send_real: impl Fn() -> Result) -> Result {
    let signal = info.signal;
    if signal > _NSIG {
        return Err(EINVAL);
    }
    proc::check_same_machine(task, pid)?;
    // Signal 0 asks the real kernel whether the target exists.
    match tid {
        Some(tid) => real::tgkill(pid, tid, 0)?,
        None => real::kill(pid, 0)?,
    };

    let schedule = task.schedule();
    let thread = match tid {
        Some(tid) => Some(live_thread_slot(schedule, tid).ok_or(ESRCH)?),
        None => None,
    };
    let process = match thread {
        Some(slot) => Some(schedule.threads[slot as usize].process),
        None => schedule.process_of(pid as u32),
    };
    // A zombie still has its PID, and accepts signals without any effect.
    let Some(process) = process else { return Ok(0) };
    if !users::may_signal(task, process) {
        return Err(EPERM);
    }

    let schedule = task.schedule();
    match signal {
        0 => {}
        SIGKILL if process == schedule.process() => delivery::die(task, signal),
        SIGKILL => {
            crash_handlers::check_process(task, process);
            let schedule = task.schedule();
            let _ = real::kill(schedule.processes[process as usize].pid as i32, SIGKILL);
            schedule.end_process(process);
            turn::wait_for_pending_exit(task);
        }
        // The real kernel does not block fault signals, so it cannot queue them. The model keeps the signal until the
        // process runs next.
        _ if bit(signal) & FAULT_SIGNALS != 0 => {
            schedule.notify(Notice { process, thread: thread.unwrap_or(FREE), ..info });
        }
        _ if is_discarded_terminal_stop(schedule, process, signal) => {}
        _ => {
            let is_pending = schedule.post(process, thread, signal);
            if is_pending {
                return send_real();
            }
        }
    }
    Ok(0)
}

/// Returns the table slot of the live thread with this id.
fn live_thread_slot(schedule: &Schedule, tid: i32) -> Option<u32> {
    schedule.threads[..schedule.threads_used as usize]
        .iter()
        .position(|thread| thread.tid as i32 == tid && !matches!(thread.state, State::Free | State::Ended))
        .map(|slot| slot as u32)
}

/// Returns whether `signal` is a job control signal, such as `SIGTSTP`, that would stop a process in an orphaned
/// process group. Linux discards such a signal, because no shell could continue the group.
fn is_discarded_terminal_stop(schedule: &Schedule, process: u32, signal: u32) -> bool {
    bit(signal) & FROM_TERMINALS != 0
        && schedule.processes[process as usize].effect(signal) == Effect::Stops
        && is_in_orphaned_group(schedule, process)
}

/// Returns whether the process in this slot belongs to an orphaned process group: no member of the group has a parent
/// that is in the same session, but in another group.
fn is_in_orphaned_group(schedule: &Schedule, process: u32) -> bool {
    let processes = &schedule.processes[..schedule.processes_used as usize];
    let group = real::getpgid(processes[process as usize].pid);
    let has_controlling_parent = |member: &Process| {
        processes.get(member.parent as usize).is_some_and(|parent| {
            parent.is_alive
                && real::getpgid(parent.pid) != group
                && real::getsid(parent.pid) == real::getsid(member.pid)
        })
    };
    let mut members = processes.iter().filter(|member| member.is_alive && real::getpgid(member.pid) == group);
    !members.any(has_controlling_parent)
}

/// Reports the signals that are pending in the model for this thread or its process, and that the thread blocks.
pub fn rt_sigpending(task: &mut Task, out: Ptr<u64>) -> Result<()> {
    // First bring the model and the real kernel into agreement about the pending signals.
    delivery::queue_in_real_kernel(task, !FAULT_SIGNALS);
    delivery::forget_consumed_signals(task);
    out.store((task.process().pending | task.thread().pending) & task.thread().blocked)
}

/// Waits in simulated time for a signal in `set`, and dequeues it without running a handler. Returns the signal number.
pub fn rt_sigtimedwait(task: &mut Task, set: Ptr<u64>, out: Ptr<Siginfo>, timeout: Ptr<Timespec>) -> Result<u32> {
    let set = set.load()? & BLOCKABLE;
    delivery::discard_stale_signals(task, set);
    let until_ns = waits::deadline_from_timeout(task, timeout)?;
    loop {
        // Only the model queues fault signals. All others are taken from the real kernel.
        if let Some(info) = delivery::take_fault(task, set) {
            return out.store_optional(info).map(|()| info.si_signo);
        }
        delivery::queue_in_real_kernel(task, set & !FAULT_SIGNALS);
        if let Ok(info) = real::take_signal(set) {
            let info = delivery::simulate_siginfo(task, info);
            delivery::forget_consumed_signals(task);
            return out.store_optional(info).map(|()| info.si_signo);
        }
        waits::for_change(task, until_ns, OnSignal::Interrupt)?;
    }
}

/// Waits with `mask` as the signal mask until a signal handler has run, and then fails with `EINTR`.
pub fn rt_sigsuspend(task: &mut Task, mask: Ptr<u64>) -> Result {
    delivery::with_mask(task, mask, pause)
}

/// Waits until a signal handler has run, and then fails with `EINTR`.
pub fn pause(task: &mut Task) -> Result {
    loop {
        waits::wait(task, waits::SLEEP, NEVER, OnSignal::Interrupt)?;
    }
}
