//! Advances simulated time for a *busy* process, which neither blocks nor makes progress.
//!
//! A short computation takes no simulated time. A goroutine that allocates in a loop causes only the Go runtime's own
//! system calls, so the clock would almost stand still, and a timer that should end the loop would never fire. This
//! module therefore makes such a process sleep, to stand in for the time that its computation takes. All of its rules
//! depend only on the seed and on the run so far.
//!
//! [`after_call`] also handles the simpler case of a single thread that polls with system calls.

use crate::{calls, prelude::*};

/// The number of idle (failed or read-only) system calls after which a process that never blocks is slowed down.
///
/// It is higher than the per-thread threshold in [`after_call`], whose waits reset the process's count.
const IDLE_CALLS_THRESHOLD: u64 = 512;

/// Tracks how long a process has been running without blocking or making progress, to decide when to slow it down.
pub struct BusyState {
    /// The number of system calls that failed or only queried state, since the process last blocked or made a call with
    /// an external effect.
    idle_calls: u64,
    /// The number of the process's threads that this module has put to sleep. Such a sleep stands for computation, so
    /// it does not count as blocking.
    throttled_threads: u32,
    /// The number of clock reads until the next simulated computation delay, or zero if none is scheduled.
    clock_reads_until_delay: usize,
    /// How often the heap grew by 4 MiB or more, since the process last blocked or made progress.
    heap_growths: u64,
}

impl BusyState {
    /// The state of a process that just blocked or made progress.
    pub const NONE: Self = Self { idle_calls: 0, throttled_threads: 0, clock_reads_until_delay: 0, heap_growths: 0 };
}

/// Counts the running thread's consecutive *idle* system calls, which fail or only query state, and makes a thread that
/// keeps polling this way block for a while.
///
/// A call takes little simulated time, so one simulated second of polling would need a million of them. After every few
/// hundred idle calls, the thread therefore waits for something to change, with a timeout that grows each time.
pub fn after_call(task: &mut Task, result: Result) {
    /// The number of consecutive idle system calls after which a polling thread is made to wait.
    const IDLE_CALLS_PER_WAIT: u32 = 500;
    /// The timeout of a polling thread's first forced wait. Each further one is twice as long.
    const FIRST_WAIT_NS: u64 = 100_000;
    /// The maximum number of times that the timeout doubles, which caps it at about a tenth of a second.
    const DOUBLINGS_MAX: u32 = 10;

    let is_idle = result.is_err() || calls::QUERIES.contains(task.number());
    let idle_calls = if is_idle { task.thread().idle_calls + 1 } else { 0 };
    task.thread().idle_calls = idle_calls;

    if idle_calls != 0 && idle_calls.is_multiple_of(IDLE_CALLS_PER_WAIT) {
        let doublings = (idle_calls / IDLE_CALLS_PER_WAIT - 1).min(DOUBLINGS_MAX);
        let until_ns = task.now_ns() + (FIRST_WAIT_NS << doublings);
        // Ignore `EINTR`: the signal would have been delivered at the end of this call anyway.
        let _ = waits::for_change(task, until_ns, OnSignal::Restart);
        // Waiting cleared the count, but the next timeout depends on it.
        task.thread().idle_calls = idle_calls;
        reset(task);
    } else {
        count_for_process(task, idle_calls > 0);
    }
}

/// Updates the process's count of idle system calls after a call, and may slow the process down. `is_idle` says that
/// the call failed or only queried state. Any other call resets the count.
///
/// Calls that affect only the process's own threads or memory are ignored.
fn count_for_process(task: &mut Task, is_idle: bool) {
    if calls::PROCESS_LOCAL.contains(task.number()) {
        return;
    }
    if is_idle {
        task.local.busy.idle_calls += 1;
        schedule_delay(task);
    } else {
        reset(task);
    }
}

/// Slows down a process that keeps growing its heap without blocking. It is called when the process makes `length`
/// bytes of reserved memory writable, as Go does to grow its heap.
///
/// With a large heap, a loop that allocates makes no other system call for seconds. So after 128 MiB, each further
/// chunk takes about as much simulated time as a real loop would need to fill it.
pub fn on_heap_growth(task: &mut Task, length: usize) {
    /// The smallest mapping that counts as heap growth.
    const CHUNK_BYTES: usize = 4 << 20;
    /// The number of heap growths that take no simulated time.
    const FREE_CHUNKS: u64 = 32;
    /// The simulated time that each further heap growth takes.
    const CHUNK_NS: u64 = 20_000_000;

    if length < CHUNK_BYTES {
        return;
    }
    task.local.busy.heap_growths += 1;
    if task.local.busy.heap_growths > FREE_CHUNKS {
        throttle(task, CHUNK_NS);
    }
}

/// Clears the counters that mark the running process as busy, because it blocked or made progress.
fn reset(task: &mut Task) {
    task.local.busy = BusyState::NONE;
}

/// Clears the process's busy counters if its last runnable thread is about to block until `until_ns`. A poll with a
/// zero timeout also gets here, but does not count as blocking.
pub fn on_wait(task: &mut Task, until_ns: u64) {
    let busy = &task.local.busy;
    let is_counting = busy.idle_calls > 0 || busy.heap_growths > 0;
    let will_block = until_ns > task.now_ns();
    if is_counting && busy.throttled_threads == 0 && will_block && !task.kernel.schedule.has_ready_sibling() {
        reset(task);
    }
}

/// Slows down a process that never blocks, with one delay for each idle (failed or read-only) system call beyond
/// [`IDLE_CALLS_THRESHOLD`].
///
/// The seed decides whether the delay happens in this call or at one of the next clock reads. The position has to vary
/// because of Go, which polls only while it has stopped the world. If Go's monitor thread always woke up during that
/// pause, it would never preempt a goroutine.
fn schedule_delay(task: &mut Task) {
    /// The number of possible positions for a delay: this call, or one of the next 15 clock reads.
    const POSITIONS: usize = 16;

    // If the previous delay is still waiting for its clock read, do not postpone this one too.
    let is_overdue = core::mem::take(&mut task.local.busy.clock_reads_until_delay) > 0;
    if task.local.busy.idle_calls > IDLE_CALLS_THRESHOLD {
        task.local.busy.clock_reads_until_delay = if is_overdue { 0 } else { task.schedule().below(POSITIONS) };
        if task.local.busy.clock_reads_until_delay == 0 {
            simulate_computation(task);
        }
    }
}

/// Counts a clock read, and makes the thread sleep if a delay for its busy process was scheduled for this read.
pub fn on_clock_read(task: &mut Task) {
    if task.local.busy.clock_reads_until_delay > 0 {
        task.local.busy.clock_reads_until_delay -= 1;
        if task.local.busy.clock_reads_until_delay == 0 {
            simulate_computation(task);
        }
    }
}

/// Sleeps to stand in for the computation between two system calls of a busy process. The delay grows with each idle
/// call beyond the threshold, up to 1 ms.
///
/// The thread sleeps instead of just advancing the clock, so that other machines can use that time.
fn simulate_computation(task: &mut Task) {
    /// How much longer the delay gets with each idle system call beyond the threshold.
    const DELAY_NS_PER_CALL: u64 = 8_000;
    /// The longest delay between two system calls of a busy process.
    const DELAY_NS_MAX: u64 = 1_000_000;
    let excess_calls = task.local.busy.idle_calls.saturating_sub(IDLE_CALLS_THRESHOLD);
    throttle(task, (excess_calls * DELAY_NS_PER_CALL).min(DELAY_NS_MAX));
}

/// Sleeps for `ns` of simulated time, during which the process still counts as busy and not as blocked.
fn throttle(task: &mut Task, ns: u64) {
    let until_ns = task.now_ns() + ns;
    task.local.busy.throttled_threads += 1;
    waits::until(task, until_ns);
    // Another thread may have reset the state in the meantime.
    task.local.busy.throttled_threads = task.local.busy.throttled_threads.saturating_sub(1);
}
