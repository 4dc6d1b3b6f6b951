//! Calls that read clocks, and that sleep.

use crate::{busy, prelude::*, spins};

/// The simulated time that reading a clock takes. Loops that wait for a time need it.
const READ_NS: u64 = 50;

/// After so many reads without a call in between, each takes longer. The real work between two of them takes no
/// simulated time, so the loop would need millions.
const READS: u64 = 256;

/// A longer row of reads without a call is a loop. The runtime of Go makes rows of some hundred in its usual work.
const LONG_ROW: u64 = 4096;

/// The thread reads the counter of cycles, or the number of the processor. Returns by how much its row is too long.
pub fn count(task: &mut Task) -> u64 {
    spins::forget(task);
    let own = frames::running(task);
    own.counts += 1;
    own.counts.saturating_sub(LONG_ROW)
}

/// A read takes its time. Some threads wait in a loop that makes no other call, so others may run.
pub fn spend(task: &mut Task, ns: u64) {
    task.schedule().work(ns);
    if task.schedule().is_slice_over() {
        turn::pass(task);
    }
}

/// Whether a signal waits for a thread that only reads clocks.
pub fn misses_signal(task: &mut Task) -> bool {
    frames::running(task).reads > LONG_ROW && task.schedule().open_signals() != 0
}

/// The time of a clock.
fn read(task: &mut Task, clock: u32) -> u64 {
    let (calls, (calls_before, reads)) = (task.schedule().calls, task.local.clock_reads);
    let reads = if calls == calls_before { reads + 1 } else { 0 };
    task.local.clock_reads = (calls, reads);
    spins::forget(task);
    busy::notice_read(task);
    // .NET doubles a loop of `getcpu`, and then one of plain work, until each takes more than a microsecond.
    let own = frames::running(task);
    own.reads += 1;
    let more_ns = if own.counts > LONG_ROW { 1_000 } else { 0 };
    spend(task, READ_NS * (1 + reads / READS) + more_ns);
    match clock {
        CLOCK_REALTIME | CLOCK_REALTIME_COARSE | CLOCK_TAI => task.clock().wall_ns(task.now_ns()),
        CLOCK_PROCESS_CPUTIME_ID => worked_ns(task, 0, true),
        CLOCK_THREAD_CPUTIME_ID => worked_ns(task, 0, false),
        // A negative clock has the number of a process, or with this bit that of a thread.
        _ if (clock as i32) < 0 => worked_ns(task, !clock >> 3, clock & 4 == 0),
        _ => task.clock().monotonic_ns(task.now_ns()),
    }
}

/// The processor time of a thread or of its process: the simulated time of their calls. Zero is this thread.
pub fn worked_ns(task: &Task, tid: u32, is_whole: bool) -> u64 {
    let schedule = &task.kernel.schedule;
    let is_meant = |slot: &u32| schedule.threads[*slot as usize].tid == tid;
    let slot = if tid == 0 { Some(schedule.holder) } else { (0..schedule.threads_used).find(is_meant) };
    slot.map_or(0, |slot| schedule.worked_ns(slot, is_whole))
}

pub fn clock_gettime(task: &mut Task, clock: u32, out: Ptr<Timespec>) -> Result<()> {
    out.store(Timespec::of(read(task, clock)))
}

pub fn gettimeofday(task: &mut Task, out: Ptr<Timeval>, zone: Ptr<[i32; 2]>) -> Result<()> {
    out.store_optional(Timeval::of(read(task, CLOCK_REALTIME)))?;
    zone.store_optional([0; 2])
}

pub fn time(task: &mut Task, out: Ptr<i64>) -> Result<i64> {
    let seconds = Timespec::of(read(task, CLOCK_REALTIME)).tv_sec;
    out.store_optional(seconds).map(|()| seconds)
}

pub fn clock_getres(_: &mut Task, _clock: u32, out: Ptr<Timespec>) -> Result<()> {
    out.store_optional(Timespec::of(1))
}

pub fn nanosleep(task: &mut Task, time: Ptr<Timespec>, rest: Ptr<Timespec>) -> Result<()> {
    clock_nanosleep(task, CLOCK_MONOTONIC, Flags(0), time, rest)
}

pub fn clock_nanosleep(
    task: &mut Task,
    clock: u32,
    Flags(flags): Flags<TIMER_ABSTIME>,
    time: Ptr<Timespec>,
    rest: Ptr<Timespec>,
) -> Result<()> {
    let (ns, is_relative) = (time.load()?.checked_ns()?, flags & TIMER_ABSTIME == 0);
    let until_ns = if is_relative { waits::after(task, ns) } else { waits::at(task, ns, clock == CLOCK_REALTIME) };
    loop {
        match waits::wait(task, waits::TIME, until_ns, Signals::End) {
            Err(ETIMEDOUT) => return Ok(()),
            Err(EINTR) if is_relative => {
                return rest.store_optional(Timespec::of(until_ns.saturating_sub(task.now_ns()))).and(Err(EINTR));
            }
            other => other?,
        }
    }
}
