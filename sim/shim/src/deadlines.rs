//! Breaks two assumptions about waits: that others are done when a sleep ends, and that a wake-up has a reason.
//!
//! When a thread begins a timed wait, the other threads of its host may stall until just after its deadline. As with
//! delays, the chance falls with each such wait of the thread, so a loop that polls soon gets its answer.

use crate::{
    kernel::{
        delays::{Deadline, number_of_wait},
        random::Random,
        stalls::{Entry, Moment},
        trace::mix,
    },
    prelude::*,
    stalls,
};

/// Runtimes make many shorter waits, and ordinary stalls outlast those.
const SHORTEST_NS: u64 = 900_000;

/// The time that the waiting thread gets after its deadline, unless its wait was shorter. In this time, Python can take
/// the interpreter from a stalled thread.
const MARGIN_NS: u64 = 6_000_000;

/// The chance in percent at a thread's first wait of a kind.
const PERCENT: u64 = 75;

/// One in so many seeds has spurious wake-ups.
const SPURIOUS_ONE_IN: u64 = 3;

/// A new thread or process is about to make its first call. It may stall, or a short job would be done before its
/// parent begins to wait for it.
pub fn begin_late(task: &mut Task) {
    let seed = mix(!task.kernel.settings.seed, task.thread().tid.into());
    let mut random = Random::new(seed);
    if task.delays.longest_ns >= SHORTEST_NS && !random.one_in(3) && task.delays.keeps(seed, seed) {
        let (now_ns, calls, drawn_ns) =
            (task.now_ns(), task.kernel.schedule.calls, random.below(task.stalls.longest_ns));
        let lasting_ns = task.stalls.shorten(drawn_ns, now_ns, calls);
        stalls::stall(task, Entry { lasting_ns, ..stalls::entry(task, Moment::Start, 0) });
        outlast(task, stalls::entry(task, Moment::Start, 0));
    }
}

/// The running thread begins a wait that ends at a time.
pub fn notice_wait(task: &mut Task, until_ns: u64) {
    let (now_ns, present) = (task.now_ns(), task.delays.deadline);
    let wait_ns = until_ns.saturating_sub(now_ns);
    let is_busy = present.has_stalled && now_ns < present.until_ns;
    if !(SHORTEST_NS..=task.delays.longest_ns).contains(&wait_ns) || is_busy || !stalls::are_on(task) {
        return;
    }
    if let Some(seed) = draw(task, number_of_wait(task.number(), wait_ns.ilog2())) {
        let (tid, host) = (task.thread().tid, task.kernel.schedule.host());
        let until_ns = until_ns + MARGIN_NS.min(wait_ns);
        task.delays.deadline =
            Deadline { seed, at_ns: now_ns + wait_ns, until_ns, wait_ns, tid, host, has_stalled: false };
    }
}

/// Lets the running thread stall until after the deadline of another one, if the seed has chosen that.
pub fn outlast(task: &mut Task, here: Entry) {
    let Deadline { seed, at_ns, until_ns, wait_ns, tid, host, .. } = task.delays.deadline;
    if here.at_ns >= at_ns || here.host != host || here.tid == tid {
        return;
    }
    let of_thread = mix(seed, here.tid.into());
    // Mostly a thread stalls at once. Otherwise it gets a part of its work done, or all of it.
    let one_in = if Random::new(of_thread).one_in(4) { 8 } else { 1 };
    if Random::new(mix(of_thread, here.at_ns)).one_in(one_in) && task.delays.keeps(seed, of_thread) {
        task.delays.deadline.has_stalled = true;
        stalls::stall(task, Entry { lasting_ns: until_ns - here.at_ns, outlasted_ns: wait_ns, ..here });
    }
}

/// Whether the running thread's wait for a futex ends at once. Linux allows that, and so do condition variables.
pub fn wakes_spuriously(task: &mut Task) -> bool {
    if !stalls::are_on(task) || !task.kernel.settings.seed.is_multiple_of(SPURIOUS_ONE_IN) {
        return false;
    }
    let is_drawn = draw(task, number_of_wait(__NR_futex, 0)).is_some_and(|it| task.delays.keeps(it, it));
    if is_drawn {
        stalls::stall(task, stalls::entry(task, Moment::SpuriousWakeUp, 0));
    }
    is_drawn
}

/// Counts a wait of a kind. Returns a seed if it is chosen.
fn draw(task: &mut Task, number: usize) -> Option<u64> {
    let (seed, thread) = (task.kernel.settings.seed, (task.schedule().holder, task.thread().tid));
    task.delays.choose(seed, thread, number, PERCENT).map(|mut random| random.draw())
}
