//! `wait4` and `waitid`, which wait for child processes.
//!
//! The real kernel reports the children that exited. Stopping and continuing a process are simulated, so those events
//! come from the model. The real call always gets `WNOHANG`, and a blocking call waits in the model between attempts.

use core::mem::offset_of;

use crate::{kernel::signal::News, prelude::*};

/// The options that both `wait4` and `waitid` accept.
const WAIT_OPTIONS: u32 = WNOHANG | WSTOPPED | WCONTINUED | __WNOTHREAD | __WCLONE | __WALL;

/// Waits until a child exits, stops or continues, and returns its PID. The resource usage is reported as zero.
pub fn wait4(
    task: &mut Task,
    pid: i32,
    status: Ptr<u32>,
    Flags(options): Flags<WAIT_OPTIONS>,
    usage: Ptr<Rusage>,
) -> Result {
    /// The low byte of a stopped child's wait status. The next byte is the signal that stopped it.
    const STATUS_STOPPED: u32 = 0x7f;
    /// The wait status of a child that was resumed by `SIGCONT`.
    const STATUS_CONTINUED: u32 = 0xffff;

    usage.store_optional(Plain::ZERO)?;
    waits::retry(task, NO_TIMEOUT, results_to_retry(options), |task| {
        let Some(event) = take_stop_or_continue(task, options, pid) else {
            return real::wait4(pid, status, options | WNOHANG);
        };
        let wait_status =
            if event.si_code == CLD_STOPPED { (event.value as u32) << 8 | STATUS_STOPPED } else { STATUS_CONTINUED };
        status.store_optional(wait_status)?;
        Ok(child_pid(&event))
    })
}

/// Waits until a child exits, stops or continues, and describes that event in the `siginfo` at `out`. The resource
/// usage is reported as zero.
pub fn waitid(
    task: &mut Task,
    id_type: u32,
    id: i32,
    out: Ptr<u8>,
    Flags(options): Flags<{ WAIT_OPTIONS | WEXITED | WNOWAIT }>,
    usage: Ptr<Rusage>,
) -> Result<()> {
    usage.store_optional(Plain::ZERO)?;
    if options & (WSTOPPED | WEXITED | WCONTINUED) == 0 {
        return Err(EINVAL);
    }

    // Translate the selection into the `pid` argument of `wait4`. Any other selection is left to the real kernel.
    let selector = match id_type {
        P_ALL => Some(-1),
        P_PID if id > 0 => Some(id),
        P_PGID => Some(id.wrapping_neg()),
        _ => None,
    };
    let mut event = Siginfo::ZERO;
    waits::retry(task, NO_TIMEOUT, results_to_retry(options), |task| {
        event = match selector.and_then(|selector| take_stop_or_continue(task, options, selector)) {
            Some(event) => event,
            // SAFETY: the call writes one `siginfo`.
            None => unsafe { real::call_with_output(|info| sys!(__NR_waitid, id_type, id, info, options | WNOHANG)) }?,
        };
        Ok(child_pid(&event))
    })?;

    // Only the fields up to `si_status` are meaningful.
    if out.is_null() { Ok(()) } else { out.write(&event.bytes()[..offset_of!(Siginfo, value) + u32::BYTES]) }
}

/// Returns the results after which a wait for a child must block and try again: PID 0, unless `WNOHANG` is set.
fn results_to_retry(options: u32) -> &'static [Result] {
    if options & WNOHANG == 0 { &[Ok(0)] } else { &[] }
}

/// Returns `si_pid`, which is 0 if no child has changed state yet.
fn child_pid(event: &Siginfo) -> usize {
    event.details[0] as usize
}

/// Finds a child that stopped or continued and has not been waited for, if `options` asks for that kind of event.
///
/// `selector` chooses children as the `pid` argument of `wait4` does. The event is consumed unless `WNOWAIT` is set.
fn take_stop_or_continue(task: &mut Task, options: u32, selector: i32) -> Option<Siginfo> {
    let is_requested = |change| match change {
        News::None => false,
        News::Stopped => options & WSTOPPED != 0,
        News::Continued => options & WCONTINUED != 0,
    };
    let is_selected = |child: u32| match selector {
        -1 => true,
        0 => real::getpgid(child) == real::getpgid(0),
        ..0 => real::getpgid(child) == Ok(selector.unsigned_abs() as usize),
        pid => pid == child as i32,
    };

    let schedule = task.schedule();
    let caller = schedule.process();
    let processes = &mut schedule.processes[..schedule.processes_used as usize];
    let mut children = processes.iter_mut().filter(|process| process.parent == caller && process.is_alive);
    let child = children.find(|child| is_requested(child.news) && is_selected(child.pid))?;

    let (si_code, signal) =
        if child.news == News::Stopped { (CLD_STOPPED, child.stopped_by) } else { (CLD_CONTINUED, SIGCONT) };
    if options & WNOWAIT == 0 {
        child.news = News::None;
    }
    Some(Siginfo { si_signo: SIGCHLD, si_code, details: [child.pid, 0], value: signal.into(), ..Plain::ZERO })
}
