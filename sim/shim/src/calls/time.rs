//! Calls that read clocks or sleep.
//!
//! Programs usually read clocks through the vDSO, which runs these handlers without a system call. Without the jump
//! counter, computation takes no simulated time, so a loop that polls a clock would never end. Each read therefore
//! advances the clock a little.

use crate::{busy, cases, kernel::sources, prelude::*};

/// The simulated time that one clock read takes. Without it, a loop that waits for a certain time would never end.
const CLOCK_READ_NS: u64 = 50;

/// In a series of clock reads without a system call, the cost of a read grows by [`CLOCK_READ_NS`] after every this
/// many reads. The work between reads takes no simulated time, so a loop that waits for a time would otherwise need
/// millions of reads.
const READS_PER_SLOWDOWN: u64 = 256;

/// A thread that reads a clock, the cycle counter or the CPU number more often than this without a system call is taken
/// to be in a busy loop. In normal work, the Go runtime makes a few hundred such reads in a row.
const BUSY_LOOP_READS: u64 = 4096;

/// A reading is up to this many nanoseconds late. That is less than any read takes, so no clock runs backwards.
const JITTER_NS_MAX: u64 = 7;

/// The first reads of a series slow down more gently, because aws-lc gathers its entropy from 70,000 of them.
const ENTROPY_READS: u64 = 1 << 17;

/// The `tid` argument of [`cpu_time_ns`] that selects the calling thread.
pub const CALLING_THREAD: u32 = 0;

/// Counts one read of the cycle counter or of the CPU number by this thread. Returns the number of such reads since the
/// thread's last system call, minus [`BUSY_LOOP_READS`]. The result is therefore zero unless the thread is in a busy
/// loop.
pub fn count_cpu_read(task: &mut Task) -> u64 {
    let thread_state = frames::thread_state(task);
    thread_state.cpu_reads_since_syscall += 1;
    thread_state.cpu_reads_since_syscall.saturating_sub(BUSY_LOOP_READS)
}

/// Returns the simulated time as a program reads it. Crypto libraries reject a clock without jitter.
pub fn observed_now_ns(task: &Task) -> u64 {
    let now_ns = task.now_ns();
    // A hash consumes no random number, so reading a clock does not change the order of the threads.
    now_ns + sources::split(task.kernel.settings.seed, now_ns) % (JITTER_NS_MAX + 1)
}

/// Returns the count by which a series of `reads` slows down, if its first reads count `divisor` times less.
pub fn discount_entropy_reads(reads: u64, divisor: u64) -> u64 {
    reads.min(ENTROPY_READS) / divisor + reads.saturating_sub(ENTROPY_READS)
}

/// Advances simulated time by `ns` of work by this thread, and lets other threads run if its time slice is over. This
/// keeps a loop without system calls from starving them.
pub fn spend_cpu_time(task: &mut Task, ns: u64) {
    task.schedule().work(ns);
    if task.schedule().is_slice_over() {
        turn::pass(task);
    }
}

/// Returns whether this thread is in a busy loop of clock reads while a signal is pending for it. Reads through the
/// vDSO deliver no signals, so the caller must then make a system call.
pub fn has_undelivered_signal(task: &mut Task) -> bool {
    frames::thread_state(task).clock_reads_since_syscall > BUSY_LOOP_READS && task.schedule().open_signals() != 0
}

/// Returns the simulated time on the clock with the id `clock`, in nanoseconds. The read itself takes simulated time,
/// and may let other threads run. Unknown ids read the monotonic clock.
fn read_clock(task: &mut Task, clock: u32) -> u64 {
    /// The extra time that a clock read takes after a busy loop of `getcpu` or `rdtsc`. .NET needs this, because it
    /// doubles the length of such a loop until the loop takes more than a microsecond. It then does the same with a
    /// loop of plain work.
    const CALIBRATION_LOOP_NS: u64 = 1_000;
    /// In the id of another task's CPU clock, the bit that selects a thread instead of a process.
    const CPUCLOCK_PERTHREAD_MASK: u32 = 4;
    /// With this, 70,000 reads take about 60 ms.
    const ENTROPY_DIVISOR: u64 = 8;

    task.note_use_of_time();
    // Count this process's reads since the last system call of any thread.
    let calls = task.schedule().calls;
    let (calls_at_last_read, earlier_reads) = task.local.clock_reads;
    let consecutive_reads = if calls == calls_at_last_read { earlier_reads + 1 } else { 0 };
    task.local.clock_reads = (calls, consecutive_reads);
    busy::on_clock_read(task);

    let thread_state = frames::thread_state(task);
    thread_state.clock_reads_since_syscall += 1;
    let extra_ns = if thread_state.cpu_reads_since_syscall > BUSY_LOOP_READS { CALIBRATION_LOOP_NS } else { 0 };
    let slowdowns = discount_entropy_reads(consecutive_reads, ENTROPY_DIVISOR) / READS_PER_SLOWDOWN;
    spend_cpu_time(task, CLOCK_READ_NS * (1 + slowdowns) + extra_ns);

    match clock {
        CLOCK_REALTIME | CLOCK_REALTIME_COARSE | CLOCK_TAI => {
            let wall_ns = task.clock().wall_ns(observed_now_ns(task));
            cases::after_wall_clock_read(task);
            wall_ns
        }
        CLOCK_PROCESS_CPUTIME_ID | CLOCK_THREAD_CPUTIME_ID => {
            cpu_time_ns(task, CALLING_THREAD, clock == CLOCK_PROCESS_CPUTIME_ID)
        }
        // A negative id names a CPU clock. Its upper bits hold the complement of the PID or thread id.
        _ if (clock as i32) < 0 => cpu_time_ns(task, !clock >> 3, clock & CPUCLOCK_PERTHREAD_MASK == 0),
        _ => task.clock().monotonic_ns(observed_now_ns(task)),
    }
}

/// Returns the simulated CPU time of the thread `tid`, or of its whole process. That is the time spent in system calls,
/// clock reads and counted jumps. `tid` may be [`CALLING_THREAD`], and an unknown thread gives 0.
pub fn cpu_time_ns(task: &Task, tid: u32, whole_process: bool) -> u64 {
    let schedule = &task.kernel.schedule;
    let has_tid = |slot: &u32| schedule.threads[*slot as usize].tid == tid;
    let slot = if tid == CALLING_THREAD { Some(schedule.holder) } else { (0..schedule.threads_used).find(has_tid) };
    slot.map_or(0, |slot| schedule.worked_ns(slot, whole_process))
}

/// Reads one of the machine's simulated clocks. The read takes a little simulated time, and may let other threads run.
pub fn clock_gettime(task: &mut Task, clock: u32, out: Ptr<Timespec>) -> Result<()> {
    out.store(Timespec::from_ns(read_clock(task, clock)))
}

pub fn gettimeofday(task: &mut Task, out: Ptr<Timeval>, timezone: Ptr<[i32; 2]>) -> Result<()> {
    out.store_optional(Timeval::from_ns(read_clock(task, CLOCK_REALTIME)))?;
    timezone.store_optional([0; 2])
}

pub fn time(task: &mut Task, out: Ptr<i64>) -> Result<i64> {
    let seconds = Timespec::from_ns(read_clock(task, CLOCK_REALTIME)).tv_sec;
    out.store_optional(seconds)?;
    Ok(seconds)
}

/// Reports a resolution of one nanosecond for every clock.
pub fn clock_getres(_: &mut Task, _clock: u32, out: Ptr<Timespec>) -> Result<()> {
    out.store_optional(Timespec::from_ns(1))
}

pub fn nanosleep(task: &mut Task, duration: Ptr<Timespec>, remaining: Ptr<Timespec>) -> Result<()> {
    clock_nanosleep(task, CLOCK_MONOTONIC, Flags(0), duration, remaining)
}

/// Sleeps in simulated time while other threads run. If a signal handler interrupts a relative sleep, the time left is
/// written to `remaining`.
pub fn clock_nanosleep(
    task: &mut Task,
    clock: u32,
    Flags(flags): Flags<TIMER_ABSTIME>,
    time: Ptr<Timespec>,
    remaining: Ptr<Timespec>,
) -> Result<()> {
    let ns = time.load()?.checked_ns()?;
    let is_relative = flags & TIMER_ABSTIME == 0;
    let until_ns = if is_relative {
        waits::deadline_after(task, ns)
    } else {
        waits::deadline_at(task, ns, clock == CLOCK_REALTIME)
    };
    loop {
        match waits::wait(task, waits::SLEEP, until_ns, OnSignal::Interrupt) {
            // The thread woke up early without running a signal handler, so it goes back to sleep.
            Ok(()) => {}
            Err(ETIMEDOUT) => return Ok(()),
            Err(EINTR) if is_relative => {
                remaining.store_optional(Timespec::from_ns(until_ns.saturating_sub(task.now_ns())))?;
                return Err(EINTR);
            }
            Err(error) => return Err(error),
        }
    }
}
