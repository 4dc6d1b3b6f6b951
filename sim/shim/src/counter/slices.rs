//! Turns ticks into simulated time: ends the time slice of a thread that computes, and lets an idle one sleep.
//!
//! Each system call starts a new slice. A small change in a program therefore moves only the slices up to its next
//! call, and a thread that makes calls often is never interrupted.

use super::idle::{self, Probe};
use crate::{
    kernel::{
        counter::{CounterEnd, ENDLESS_TICKS, TICK_NS},
        random::Random,
    },
    prelude::*,
};

/// The length of the longest slice.
const SLICE_TICKS_MAX: u64 = 1 << 18;

/// The longest slice while other threads of the machine compute too. They may be waiting for each other, and each
/// handover then costs a slice.
const CONTENDED_SLICE_TICKS: u64 = 1 << 14;

/// If a system call ends a slice early, the time for its ticks is rounded down to a multiple of this. Most short
/// computations are thus free, and the clock does not depend on every detail of them.
const CHARGED_TICKS_UNIT: u64 = 1 << 14;

/// A thread computes for at least this many ticks before it is probed for an idle loop, because single steps are slow.
const FIRST_PROBE_TICKS: u64 = 1 << 19;

/// After each probe that proves nothing, the ticks until the next one double, at most this many times.
const PROBE_DOUBLINGS_MAX: u32 = 10;

/// One thread's use of the CPU since its last system call. A zeroed value is valid.
pub struct Computation {
    /// The length of the current slice.
    slice_ticks: u64,
    /// The part of the current slice that the thread has used.
    pub used_ticks: u64,
    /// The number of ticks until the thread may be probed for an idle loop.
    ticks_until_probe: u64,
    /// The number of probes in a row that proved nothing.
    failed_probes: u32,
    /// The hashes of the registers at the end of the latest slices.
    recent_registers: [u64; 8],
    /// The simulated time for which the thread has been in its idle loop.
    idle_ns: u64,
    /// The thread's number of clock reads at the end of its last slice.
    clock_reads: u64,
}

impl Computation {
    /// The state right after a system call.
    pub const NEW: Self = Self {
        slice_ticks: SLICE_TICKS_MAX,
        used_ticks: 0,
        ticks_until_probe: FIRST_PROBE_TICKS,
        failed_probes: 0,
        recent_registers: [0; _],
        idle_ns: 0,
        clock_reads: 0,
    };

    /// The number of ticks until the current slice ends.
    pub fn ticks_left(&self) -> u64 {
        self.slice_ticks.saturating_sub(self.used_ticks)
    }
}

/// Returns the running thread's use of the CPU.
pub fn computation<'a>(task: &'a mut Task) -> &'a mut Computation {
    &mut frames::thread_state(task).computation
}

/// Advances the clock for the slice that a system call is ending, and starts a new one.
pub fn on_call(task: &mut Task) {
    let ticks = core::mem::replace(computation(task), Computation::NEW).used_ticks;
    task.schedule().work((ticks - ticks % CHARGED_TICKS_UNIT) * TICK_NS);
    *task.schedule().silent_ticks() = 0;

    // With a fixed length, a poller that wakes the waiter for its lock could stop inside that lock every time.
    let cpu_ns = task.kernel.schedule.worked_ns(task.kernel.schedule.holder, false);
    computation(task).slice_ticks -= Random::new(cpu_ns).below(SLICE_TICKS_MAX / 2);
}

/// Decides whether to probe the thread for an idle loop at the end of this slice. That is worthwhile only if it was
/// idle before, or if an earlier slice ended with the same registers.
pub fn should_probe(task: &mut Task) -> bool {
    let hash = idle::hash_registers(&task.context().registers);
    let computation = computation(task);
    let is_repeated = computation.idle_ns > 0 || computation.recent_registers.contains(&hash);
    computation.recent_registers.copy_within(1.., 0);
    let [.., latest] = &mut computation.recent_registers;
    *latest = hash;

    computation.ticks_until_probe = computation.ticks_until_probe.saturating_sub(computation.used_ticks);
    if !is_repeated || computation.ticks_until_probe > 0 {
        return false;
    }
    // `sleep_while_idle` takes this back if the probe succeeds.
    computation.failed_probes += 1;
    computation.ticks_until_probe = FIRST_PROBE_TICKS << computation.failed_probes.min(PROBE_DOUBLINGS_MAX);
    true
}

/// Returns the number of instructions by which the slice continues past its last tick. That is usually zero, but a loop
/// may hold a lock at every one of its ticks, and would then starve the other threads.
pub fn choose_extra_steps(task: &mut Task) -> u32 {
    /// Single steps are slow, so there is one series of them in about this many ticks.
    const TICKS_PER_SERIES: usize = 1 << 20;
    const STEPS_MAX: usize = 24;

    let Computation { used_ticks, idle_ns, .. } = *computation(task);
    let is_chosen = idle_ns > 0 || (task.schedule().below(TICKS_PER_SERIES) as u64) < used_ticks;
    if is_chosen { task.schedule().below(STEPS_MAX) as u32 } else { 0 }
}

/// Ends the running thread's slice. The thread sleeps for the time that its ticks took, so that other threads and
/// machines can use that time too.
pub fn end_slice(task: &mut Task) {
    let ticks = core::mem::take(&mut computation(task).used_ticks);
    computation(task).idle_ns = 0;
    end_run_if_endless(task, ticks);

    let longest = if task.schedule().is_cpu_taken() { CONTENDED_SLICE_TICKS } else { SLICE_TICKS_MAX };
    computation(task).slice_ticks = longest - task.schedule().below(longest as usize * 3 / 4) as u64;
    call_log::transcribe_slice(task, ticks);
    let until_ns = task.schedule().take_cpu(ticks * TICK_NS);
    waits::until(task, until_ns);
}

/// Adds `ticks` to the thread's computation, and ends the run if that has reached [`ENDLESS_TICKS`].
fn end_run_if_endless(task: &mut Task, ticks: u64) {
    // A loop that reads a clock is waiting for a time.
    let state = frames::thread_state(task);
    let clock_reads = state.clock_reads_since_syscall + state.cpu_reads_since_syscall;
    let has_read_clock = core::mem::replace(&mut state.computation.clock_reads, clock_reads) != clock_reads;

    let silent_ticks = task.schedule().silent_ticks();
    *silent_ticks = if has_read_clock { 0 } else { *silent_ticks + ticks };
    if *silent_ticks >= ENDLESS_TICKS {
        end_run(task, CounterEnd::EndlessLoop);
    }
}

/// Ends the run because of the loop that the running thread is in.
pub fn end_run(task: &mut Task, reason: CounterEnd) -> ! {
    task.schedule().counter.end = Some(reason);
    let address = task.context().registers.rip as u64;
    turn::end_run(task, End::TooLong, [address, 0, 0])
}

/// Skips the rounds of a loop that `probe` has proven idle. The thread sleeps until the loop's memory changes or a
/// signal arrives. If it may hold a spin lock, any work on its machine wakes it too, because a thread that waits for
/// that lock changes nothing.
///
/// The sleep also has a limit. That and the time between two looks at the memory grow with the wait, so that a long
/// wait is cheap, and ends at most a little late.
pub fn sleep_while_idle(task: &mut Task, probe: &Probe) {
    const SLEEP_NS_MIN: u64 = 2_000_000;
    /// A sleep lasts for the wait so far, divided by this.
    const SLEEP_DIVISOR: u64 = 16;
    const LOOKS_PER_SLEEP: u64 = 32;

    *task.schedule().silent_ticks() = 0;
    let idle_ns = computation(task).idle_ns;
    let sleep_ns = (idle_ns / SLEEP_DIVISOR).max(SLEEP_NS_MIN);
    *computation(task) = Computation::NEW;
    let work = task.kernel.work_on_machine();
    for _ in 0..LOOKS_PER_SLEEP {
        task.schedule().charge_cpu(sleep_ns / LOOKS_PER_SLEEP);
        let until_ns = task.now_ns() + sleep_ns / LOOKS_PER_SLEEP;
        task.schedule().wait(waits::SLEEP, until_ns);
        turn::pass(task);
        let may_block_others = probe.takes_lock && task.kernel.work_on_machine() != work;
        if may_block_others || task.schedule().open_signals() != 0 || !probe.is_memory_unchanged() {
            return;
        }
    }

    // One short slice moves the thread to another point of its loop, where it is probed again.
    let slice_ticks = 1 + task.schedule().below(CONTENDED_SLICE_TICKS as usize) as u64;
    let computation = computation(task);
    computation.idle_ns = idle_ns + sleep_ns;
    computation.slice_ticks = slice_ticks;
    computation.ticks_until_probe = 0;
}
