//! Calls that send signals, wait for them, or say what happens when they arrive; see `delivery`.

use super::{proc, users};
use crate::{
    kernel::{
        schedule::{Schedule, State},
        signal::{Effect, FREE, FROM_TERMINALS, Notice},
    },
    prelude::*,
};

pub fn rt_sigaction(task: &mut Task, signal: u32, new: Ptr<Sigaction>, old: Ptr<Sigaction>, size: usize) -> Result<()> {
    let new = new.load_optional()?;
    if !(1..=_NSIG).contains(&signal) || size != u64::BYTES || new.is_some() && bit(signal) & BLOCKABLE == 0 {
        return Err(EINVAL);
    }
    if [SIGSYS, INTERRUPT].contains(&signal) {
        // The shim needs these itself. The program only believes that it has set the handler.
        let action = task.owns_memory().then(|| &mut task.local.actions[signal as usize]);
        return old
            .store_optional(action.map_or(Plain::ZERO, |action| core::mem::replace(action, new.unwrap_or(*action))));
    }
    // SAFETY: the call sets no handler.
    let real = unsafe { real::sigaction(signal, None) };
    let before = if real.sa_handler > SIG_IGN { task.local.actions[signal as usize] } else { real };
    if let Some(new) = new {
        delivery::drop_stale(task, bit(signal));
        delivery::note_action(task, signal, new);
        // The shim looks at faults first.
        if bit(signal) & FAULTS == 0 {
            // SAFETY: the real kernel blocks the signal, so it never runs the program's handler; see `traps`.
            unsafe { real::sigaction(signal, Some(&new)) };
        }
    }
    old.store_optional(before)
}

/// The real mask keeps blocking all signals but faults.
pub fn rt_sigprocmask(task: &mut Task, how: u32, new: Ptr<u64>, old: Ptr<u64>) -> Result<()> {
    let before = task.thread().blocked;
    if let Some(set) = new.load_optional()? {
        let blocked = match how {
            SIG_BLOCK => before | set,
            SIG_UNBLOCK => before & !set,
            SIG_SETMASK => set,
            _ => return Err(EINVAL),
        };
        task.thread().blocked = blocked & BLOCKABLE;
        delivery::drop_stale(task, blocked & !before);
    }
    old.store_optional(before)
}

pub fn sigaltstack(task: &mut Task, new: Ptr<Stack>, old: Ptr<Stack>) -> Result<()> {
    let before = frames::alternate_stack(task);
    let is_used = before.holds(task.program().registers.rsp);
    if let Some(Stack { ss_sp, ss_flags, ss_size }) = new.load_optional()? {
        task.thread().signal_stack = match u64::from(ss_flags as u32) {
            _ if is_used => return Err(EPERM),
            SS_DISABLE => [0, SS_DISABLE, 0],
            0 | SS_ONSTACK if ss_size < MINSIGSTKSZ => return Err(ENOMEM),
            0 | SS_ONSTACK => [ss_sp, 0, ss_size],
            _ => return Err(EINVAL),
        };
    }
    let ss_flags = if is_used { SS_ONSTACK } else { 0 };
    old.store_optional(if before.ss_size == 0 { Stack::NONE } else { Stack { ss_flags, ..before } })
}

pub fn kill(task: &mut Task, pid: i32, signal: u32) -> Result {
    if pid <= 0 {
        return kill_group(task, pid, signal);
    }
    let notice = notice(task, signal, SI_USER);
    send(task, pid, None, notice, || real::kill(pid, signal))
}

/// Sends a signal to a group of processes, or to all other processes of the host. This process comes last.
fn kill_group(task: &mut Task, group: i32, signal: u32) -> Result {
    const ALL: i32 = -1;
    let wanted = if group == 0 { real::getpgid(0) } else { Ok(group.unsigned_abs() as usize) };
    let (me, host, mut result) = (task.schedule().process(), task.schedule().host(), Err(ESRCH));
    for process in (0..task.schedule().processes_used).filter(|process| *process != me).chain([me]) {
        let found = task.schedule().processes[process as usize];
        let is_meant = || if group == ALL { process != me } else { real::getpgid(found.pid) == wanted };
        if found.is_alive && found.host == host && is_meant() {
            result = result.or(kill(task, found.pid as i32, signal));
        }
    }
    result
}

pub fn tkill(task: &mut Task, tid: i32, signal: u32) -> Result {
    let schedule = task.schedule();
    let found = schedule.threads[..schedule.threads_used as usize].iter().find(|thread| thread.tid as i32 == tid);
    let pid = found.map_or(tid, |thread| schedule.processes[thread.process as usize].pid as i32);
    tgkill(task, pid, tid, signal)
}

pub fn tgkill(task: &mut Task, pid: i32, tid: i32, signal: u32) -> Result {
    let notice = notice(task, signal, SI_TKILL);
    send(task, pid, Some(tid), notice, || real::tgkill(pid, tid, signal))
}

pub fn rt_sigqueueinfo(task: &mut Task, pid: i32, signal: u32, info: Ptr<Siginfo>) -> Result {
    send(task, pid, None, queued(signal, info)?, || real::rt_sigqueueinfo(pid, signal, info))
}

pub fn rt_tgsigqueueinfo(task: &mut Task, pid: i32, tid: i32, signal: u32, info: Ptr<Siginfo>) -> Result {
    send(task, pid, Some(tid), queued(signal, info)?, || real::rt_tgsigqueueinfo(pid, tid, signal, info))
}

pub fn pidfd_send_signal(task: &mut Task, fd: Fd, signal: u32, info: Ptr<Siginfo>, _: Flags<0>) -> Result {
    let pid = proc::process_behind(task, fd).ok_or(EBADF)? as i32;
    if info.is_null() { kill(task, pid, signal) } else { rt_sigqueueinfo(task, pid, signal, info) }
}

fn notice(task: &mut Task, signal: u32, code: i32) -> Notice {
    Notice { signal, code, details: [task.process().pid, task.identity().users[0]], ..Notice::NONE }
}

fn queued(signal: u32, info: Ptr<Siginfo>) -> Result<Notice> {
    let Siginfo { si_code: code, details, value, .. } = info.load()?;
    Ok(Notice { signal, code, details, value, ..Notice::NONE })
}

/// Sends a signal to a process, or to one thread. `real` makes the real call, which keeps the signal until its process
/// takes it.
fn send(task: &mut Task, pid: i32, tid: Option<i32>, notice: Notice, real: impl Fn() -> Result) -> Result {
    let signal = notice.signal;
    if signal > _NSIG {
        return Err(EINVAL);
    }
    proc::need_own(task, pid)?;
    // The real kernel knows whether there is such a process.
    tid.map_or_else(|| real::kill(pid, 0), |tid| real::tgkill(pid, tid, 0))?;
    let schedule = task.schedule();
    let mut threads = schedule.threads[..schedule.threads_used as usize].iter();
    let lives = |state| !matches!(state, State::Free | State::Ended);
    let slot = tid.map(|tid| threads.position(|known| known.tid as i32 == tid && lives(known.state)).ok_or(ESRCH));
    let slot = slot.transpose()?.map(|slot| slot as u32);
    let process = slot.map(|slot| schedule.threads[slot as usize].process).or_else(|| schedule.process_of(pid as u32));
    // A process that has ended still has its number.
    let Some(process) = process else { return Ok(0) };
    if !users::may_signal(task, process) {
        return Err(EPERM);
    }
    let schedule = task.schedule();
    let stops = || schedule.processes[process as usize].effect(signal) == Effect::Stops;
    match signal {
        0 => {}
        SIGKILL if process == schedule.process() => delivery::die(task, signal),
        SIGKILL => {
            let _ = real::kill(schedule.processes[process as usize].pid as i32, SIGKILL);
            schedule.end_process(process);
            turn::wait_for_leaving(task);
        }
        // The real kernel blocks no faults, so the process gets it at its next turn.
        _ if bit(signal) & FAULTS != 0 => {
            _ = schedule.notify(Notice { process, thread: slot.unwrap_or(FREE), ..notice })
        }
        _ if bit(signal) & FROM_TERMINALS != 0 && stops() && is_orphaned(schedule, process) => {}
        _ => return if schedule.post(process, slot, signal) { real() } else { Ok(0) },
    }
    Ok(0)
}

/// Whether no process of its session, but outside of its group, looks after a member. Then no shell could let the group
/// go on, so the signals of a terminal do not stop it.
fn is_orphaned(schedule: &Schedule, process: u32) -> bool {
    let all = &schedule.processes[..schedule.processes_used as usize];
    let (group, session) = (|pid: u32| real::getpgid(pid), |pid: u32| real::getsid(pid));
    let own = group(all[process as usize].pid);
    !all.iter().filter(|member| member.is_alive && group(member.pid) == own).any(|member| {
        let parent = all.get(member.parent as usize).filter(|parent| parent.is_alive);
        parent.is_some_and(|parent| group(parent.pid) != own && session(parent.pid) == session(member.pid))
    })
}

pub fn rt_sigpending(task: &mut Task, out: Ptr<u64>) -> Result<()> {
    delivery::adopt(task, !FAULTS);
    delivery::forget_taken(task);
    out.store((task.process().pending | task.thread().pending) & task.thread().blocked)
}

pub fn rt_sigtimedwait(task: &mut Task, set: Ptr<u64>, out: Ptr<Siginfo>, timeout: Ptr<Timespec>) -> Result<u32> {
    let set = set.load()? & BLOCKABLE;
    delivery::drop_stale(task, set);
    let until_ns = waits::after_timeout(task, timeout)?;
    loop {
        if let Some(info) = delivery::take_fault(task, set) {
            return out.store_optional(info).map(|()| info.si_signo);
        }
        delivery::adopt(task, set & !FAULTS);
        if let Ok(info) = real::take_signal(set) {
            delivery::forget_taken(task);
            return out.store_optional(info).map(|()| info.si_signo);
        }
        waits::change(task, until_ns, Signals::End)?;
    }
}

pub fn rt_sigsuspend(task: &mut Task, mask: Ptr<u64>) -> Result {
    delivery::with_mask(task, mask, pause)
}

pub fn pause(task: &mut Task) -> Result {
    loop {
        waits::wait(task, waits::TIME, NEVER, Signals::End)?;
    }
}
