//! Lets time pass for a process that neither rests nor gets anywhere.
//!
//! Computing takes no simulated time. A goroutine that allocates in a loop makes only the calls of its runtime, so the
//! clock would almost stand still, and the timer that ends the loop would never ring. All rules depend only on the run
//! so far and on the seed.

use crate::{calls, prelude::*};

/// The count of one process.
pub struct Busy {
    /// Its calls that failed or only looked, since it last rested or made a call with an effect outside.
    calls: u64,
    /// Its threads in a wait that stands for their computing. Such a wait is no rest.
    computing: u32,
    /// The reads of a clock until the next such wait, or zero.
    reads_left: usize,
    /// The pieces by which its heap has grown since then.
    pieces: u64,
}

impl Busy {
    pub const NONE: Self = Self { calls: 0, computing: 0, reads_left: 0, pieces: 0 };

    /// It is above the patience with one thread, whose waits end the count.
    const PATIENCE: u64 = 512;
}

/// A thread has made a call. `is_idle` says that the call has failed, or has only looked.
pub fn notice_call(task: &mut Task, is_idle: bool) {
    match is_idle {
        _ if calls::INWARD.has(task.number()) => {}
        true => {
            task.local.busy.calls += 1;
            slow_down(task);
        }
        false => rest(task),
    }
}

/// The process makes a part of its reserved memory writable, as Go does when its heap grows.
///
/// With a large heap, a loop that allocates makes no other call for seconds. From 128 MiB on, each piece takes about
/// the time that a real loop needs to fill it.
pub fn notice_growth(task: &mut Task, length: usize) {
    const PIECE_BYTES: usize = 4 << 20;
    const PATIENCE: u64 = 32;
    const PIECE_NS: u64 = 20_000_000;
    task.local.busy.pieces += u64::from(length >= PIECE_BYTES);
    if length >= PIECE_BYTES && task.local.busy.pieces > PATIENCE {
        wait(task, PIECE_NS);
    }
}

/// The process has rested, or has got somewhere.
pub fn rest(task: &mut Task) {
    task.local.busy = Busy::NONE;
}

/// The running thread begins to wait. The process rests if it was the last one that could run. A poll with a timeout
/// of zero comes here, too, and is no rest.
pub fn notice_wait(task: &mut Task, until_ns: u64) {
    let busy = &task.local.busy;
    let has_count = busy.calls > 0 || busy.pieces > 0;
    if has_count && busy.computing == 0 && until_ns > task.now_ns() && !task.kernel.schedule.has_ready_sibling() {
        rest(task);
    }
}

/// A busy process waits once for each further call that does not get it anywhere, longer and longer.
///
/// The seed puts the wait into the call, or into one of the next reads of a clock. Go polls only while its world stands
/// still, and its monitor thread preempts nothing if it always wakes up there.
fn slow_down(task: &mut Task) {
    const PLACES: usize = 16;
    let is_owed = core::mem::take(&mut task.local.busy.reads_left) > 0;
    if task.local.busy.calls > Busy::PATIENCE {
        task.local.busy.reads_left = if is_owed { 0 } else { task.schedule().below(PLACES) };
        if task.local.busy.reads_left == 0 {
            compute(task);
        }
    }
}

/// The thread reads a clock.
pub fn notice_read(task: &mut Task) {
    if task.local.busy.reads_left > 0 {
        task.local.busy.reads_left -= 1;
        if task.local.busy.reads_left == 0 {
            compute(task);
        }
    }
}

/// The time of the work between two calls passes. It is a wait, so other machines lose no time.
fn compute(task: &mut Task) {
    const GROWTH_NS: u64 = 8_000;
    const LONGEST_NS: u64 = 1_000_000;
    let excess = task.local.busy.calls.saturating_sub(Busy::PATIENCE);
    wait(task, (excess * GROWTH_NS).min(LONGEST_NS));
}

fn wait(task: &mut Task, ns: u64) {
    let until_ns = task.now_ns() + ns;
    task.local.busy.computing += 1;
    waits::until(task, until_ns);
    task.local.busy.computing = task.local.busy.computing.saturating_sub(1);
}
