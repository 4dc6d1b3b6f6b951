//! Breaks two common assumptions about waits: that other threads have finished when a sleep ends, and that every
//! wake-up has a cause.
//!
//! When a thread starts a timed wait, the other threads on its machine may stall until just after its deadline. As with
//! `delays`, the chance falls with each similar wait of that thread, so a polling loop soon sees what it is waiting
//! for. This module also makes new threads start late, and futex waits return spuriously.

use crate::{
    counter,
    kernel::{
        delays::{Deadline, wait_call_number},
        random::Random,
        stalls::{EntryKind, JournalEntry},
        trace::mix,
    },
    prelude::*,
    python_gil, stalls,
};

/// Other threads are stalled past the deadline of a timed wait only if that wait is at least this long. Language
/// runtimes make many shorter waits, and ordinary stalls already outlast those.
const WAIT_NS_MIN: u64 = 900_000;

/// How long other threads stay stalled after a timed wait expires, so that the waiting thread runs first. The margin is
/// capped at the length of the wait. Its full value is long enough for Python to take the interpreter lock from a
/// stalled thread.
const MARGIN_NS: u64 = 6_000_000;

/// The chance, in percent, that a thread's first wait of a given kind is chosen for a stall or a spurious wake-up. The
/// chance falls for later waits of that kind.
const FIRST_WAIT_PERCENT: u64 = 75;

/// Futex waits can return spuriously only in runs whose seed is a multiple of this number.
const SPURIOUS_SEEDS_ONE_IN: u64 = 3;

/// Stalls a new thread or process before its first system call, with a chance of two in three. Otherwise a short job
/// would always finish before its parent starts to wait for it.
pub fn maybe_start_late(task: &mut Task) {
    let seed = mix(!task.kernel.settings.seed, task.schedule().thread_key().into());
    let mut random = Random::new(seed);
    if task.delays.longest_ns >= WAIT_NS_MIN && !random.one_in(3) && task.delays.admit(seed, seed) {
        let now_ns = task.now_ns();
        let calls = task.kernel.schedule.calls;
        let chosen_ns = random.below(task.stalls.longest_ns);
        let duration_ns = task.stalls.shorten(chosen_ns, now_ns, calls);
        stalls::stall(task, JournalEntry { duration_ns, ..stalls::journal_entry(task, EntryKind::Start, 0) });
        maybe_stall_past_deadline(task, stalls::journal_entry(task, EntryKind::Start, 0));
    }
}

/// Decides whether other threads on this machine should stall past the deadline of the wait that the running thread is
/// starting. If so, stores that deadline for [`maybe_stall_past_deadline`].
pub fn on_timed_wait(task: &mut Task, until_ns: u64) {
    let now_ns = task.now_ns();
    let wait_ns = until_ns.saturating_sub(now_ns);
    // Only one deadline is tracked at a time. Keep it while a thread is stalled for it.
    let current = task.delays.deadline;
    let is_current_in_use = current.has_stalled && now_ns < current.until_ns;
    if !(WAIT_NS_MIN..=task.delays.longest_ns).contains(&wait_ns) || is_current_in_use || !stalls::are_enabled(task) {
        return;
    }

    // The jump counter takes Python's interpreter lock from a thread without such a long stall, which would hide races.
    if counter::copy::is_counting() && python_gil::is_waiting(task) {
        return;
    }

    // Waits are of the same kind if they use the same system call, and have about the same length.
    if let Some(seed) = choose_wait(task, wait_call_number(task.number(), wait_ns.ilog2())) {
        task.delays.deadline = Deadline {
            seed,
            at_ns: now_ns + wait_ns,
            until_ns: until_ns + MARGIN_NS.min(wait_ns),
            wait_ns,
            tid: task.thread().tid,
            host: task.kernel.schedule.host(),
            has_stalled: false,
        };
    }
}

/// Stalls the running thread until just after another thread's timed wait expires, if [`on_timed_wait`] chose such a
/// wait on this machine and the seed selects this point. `here` describes where the running thread is.
pub fn maybe_stall_past_deadline(task: &mut Task, here: JournalEntry) {
    let Deadline { seed, at_ns, until_ns, wait_ns, tid, host, .. } = task.delays.deadline;
    if here.at_ns >= at_ns || here.host != host || here.tid == tid {
        return;
    }

    // Most threads stall at their first opportunity. One in four gets some or all of its work done first.
    let thread_seed = mix(seed, task.schedule().thread_key().into());
    let one_in = if Random::new(thread_seed).one_in(4) { 8 } else { 1 };
    if Random::new(mix(thread_seed, here.at_ns)).one_in(one_in) && task.delays.admit(seed, thread_seed) {
        task.delays.deadline.has_stalled = true;
        stalls::stall(task, JournalEntry { duration_ns: until_ns - here.at_ns, outlasted_wait_ns: wait_ns, ..here });
    }
}

/// Returns whether the running thread's futex wait must return immediately without a wake-up, and adds that to the
/// stall journal if so. Both Linux and condition variables allow such spurious wake-ups, so programs must tolerate
/// them.
pub fn wakes_spuriously(task: &mut Task) -> bool {
    if !stalls::are_enabled(task) || !task.kernel.settings.seed.is_multiple_of(SPURIOUS_SEEDS_ONE_IN) {
        return false;
    }
    let is_chosen =
        choose_wait(task, wait_call_number(__NR_futex, 0)).is_some_and(|seed| task.delays.admit(seed, seed));
    if is_chosen {
        // A stall of length zero puts the wake-up in the stall journal.
        stalls::stall(task, stalls::journal_entry(task, EntryKind::SpuriousWakeUp, 0));
    }
    is_chosen
}

/// Counts one wait of the given kind for the running thread, and decides whether to perturb it. The chance falls as the
/// count grows. If the wait is chosen, returns a seed for further decisions about it. `wait_kind` comes from
/// [`wait_call_number`].
fn choose_wait(task: &mut Task, wait_kind: usize) -> Option<u64> {
    let seed = task.kernel.settings.seed;
    let slot = task.schedule().holder;
    let key = task.schedule().thread_key();
    let mut random = task.delays.sample_call(seed, (slot, key), wait_kind, FIRST_WAIT_PERCENT)?;
    Some(random.draw())
}
