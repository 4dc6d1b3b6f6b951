//! Calls that wait for children. The real kernel knows those that have ended, and the model those that have stopped.

use core::mem::offset_of;

use crate::{kernel::signal::News, prelude::*};

const OPTIONS: u32 = WNOHANG | WSTOPPED | WCONTINUED | __WNOTHREAD | __WCLONE | __WALL;

pub fn wait4(task: &mut Task, pid: i32, status: Ptr<u32>, options: Flags<OPTIONS>, usage: Ptr<Rusage>) -> Result {
    /// The lowest byte of the status of a stopped child, and the status of one that goes on.
    const STOPPED: u32 = 0x7f;
    const CONTINUED: u32 = 0xffff;
    let Flags(options) = options;
    usage.store_optional(Plain::ZERO)?;
    waits::retry(task, FOR_EVER, if options & WNOHANG == 0 { &[Ok(0)] } else { &[] }, |task| {
        let Some(news) = take_news(task, options, pid) else { return real::wait4(pid, status, options | WNOHANG) };
        let word = if news.si_code == CLD_STOPPED { (news.value as u32) << 8 | STOPPED } else { CONTINUED };
        status.store_optional(word).map(|()| news.details[0] as usize)
    })
}

pub fn waitid(
    task: &mut Task,
    kind: u32,
    id: i32,
    out: Ptr<u8>,
    Flags(options): Flags<{ OPTIONS | WEXITED | WNOWAIT }>,
    usage: Ptr<Rusage>,
) -> Result<()> {
    usage.store_optional(Plain::ZERO)?;
    if options & (WSTOPPED | WEXITED | WCONTINUED) == 0 {
        return Err(EINVAL);
    }
    let wanted = match kind {
        P_ALL => Some(-1),
        P_PID => Some(id).filter(|id| *id > 0),
        P_PGID => Some(id.wrapping_neg()),
        _ => None,
    };
    let mut found = Siginfo::ZERO;
    waits::retry(task, FOR_EVER, if options & WNOHANG == 0 { &[Ok(0)] } else { &[] }, |task| {
        found = match wanted.and_then(|wanted| take_news(task, options, wanted)) {
            Some(news) => news,
            // SAFETY: the call writes a `siginfo`.
            None => unsafe { real::fetch(|info| sys!(__NR_waitid, kind, id, info, options | WNOHANG)) }?,
        };
        // The number of the child is zero if there is none yet.
        Ok(found.details[0] as usize)
    })?;
    // Only the fields up to `si_status` have a meaning.
    if out.is_null() { Ok(()) } else { out.write(&found.bytes()[..offset_of!(Siginfo, value) + u32::BYTES]) }
}

/// A child that has stopped or goes on. `wanted` means the same as for `wait4`.
fn take_news(task: &mut Task, options: u32, wanted: i32) -> Option<Siginfo> {
    let wants = |news| match news {
        News::None => false,
        News::Stopped => options & WSTOPPED != 0,
        News::Continued => options & WCONTINUED != 0,
    };
    let is_meant = |child: u32| match wanted {
        -1 => true,
        0 => real::getpgid(child) == real::getpgid(0),
        ..0 => real::getpgid(child) == Ok(wanted.unsigned_abs() as usize),
        pid => pid == child as i32,
    };
    let schedule = task.schedule();
    let (me, used) = (schedule.process(), schedule.processes_used as usize);
    let mut children = schedule.processes[..used].iter_mut().filter(|child| child.parent == me && child.is_alive);
    let child = children.find(|child| wants(child.news) && is_meant(child.pid))?;
    let (si_code, signal) =
        if child.news == News::Stopped { (CLD_STOPPED, child.stopped_by) } else { (CLD_CONTINUED, SIGCONT) };
    if options & WNOWAIT == 0 {
        child.news = News::None;
    }
    Some(Siginfo { si_signo: SIGCHLD, si_code, details: [child.pid, 0], value: signal.into(), ..Plain::ZERO })
}
