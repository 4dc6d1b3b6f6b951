//! Stalls the threads of Java, Node.js and Python after random numbers of ticks, to expose their races.
//!
//! Compiled programs stall at breakpoints, but generated code does not exist when those are chosen, and in an
//! interpreter, one instruction serves every line of the program.
//!
//! A race often lies at the start of a thread's work, so the gaps between a thread's stalls start short, and then grow.
//! System calls make them shrink again, which keeps the cost in proportion to the rest of the run.

use super::scratch::RAN_GENERATED_CODE;
use crate::{
    kernel::{
        random::Random,
        stalls::{EntryKind, JournalEntry},
        trace::mix,
    },
    prelude::*,
    python_gil, stalls,
};

/// The longest first gap of a thread, in ticks. The seed chooses one of these.
const FIRST_GAPS: [u64; 5] = [256, 2048, 64, 8192, 512];

/// A thread's gaps double after this many of them.
const THREAD_GAPS_PER_DOUBLING: u64 = 16;

/// The gaps of all threads double after this many in their process, which bounds the cost of many short threads.
const PROCESS_GAPS_PER_DOUBLING: u64 = 512;

/// This many system calls make up for one gap.
const CALLS_PER_GAP: u64 = 32;

/// Gaps stop growing after this many doublings, when they are already far longer than a time slice.
const DOUBLINGS_MAX: u64 = 24;

/// The length of a stall is the plan's longest one, halved up to this many times. Short stalls interleave the threads
/// finely, and long ones let another thread finish its work.
const STALL_HALVINGS_MAX: u64 = 7;

/// One process's state for preemption.
pub struct ProcessPreemption {
    /// The ID of the first thread that ran generated code, or zero.
    first_thread: u32,
    /// The simulated time until which threads other than the first one count as busy.
    others_busy_until_ns: u64,
    /// The number of system calls that would make up for the gaps so far.
    debt: u64,
}

impl ProcessPreemption {
    pub const NEW: Self = Self { first_thread: 0, others_busy_until_ns: 0, debt: 0 };
}

/// One thread's state for preemption. A zeroed value is valid.
pub struct ThreadPreemption {
    /// Whether the thread has run generated code. A runtime's compilers and garbage collectors do not.
    runs_generated_code: bool,
    /// The number of gaps that have ended. It identifies the next stall.
    gaps: u64,
    /// The number of ticks left in the current gap, or zero if none has begun.
    ticks_left: u64,
    /// The number of system calls that would make up for the gaps so far.
    debt: u64,
}

impl ThreadPreemption {
    pub const NEW: Self = Self { runs_generated_code: false, gaps: 0, ticks_left: 0, debt: 0 };
}

/// Returns the number of ticks after which the running thread may stall, or `None` if it is not preempted.
pub fn ticks_left(task: &mut Task) -> Option<u64> {
    if !is_preempted(task) {
        thread(task).ticks_left = 0;
        return None;
    }
    let doublings = (thread(task).debt / THREAD_GAPS_PER_DOUBLING
        + task.local.counter.preemption.debt / PROCESS_GAPS_PER_DOUBLING)
        / CALLS_PER_GAP;
    let first_gap = FIRST_GAPS[(task.kernel.settings.seed % FIRST_GAPS.len() as u64) as usize];
    let longest = first_gap << doublings.min(DOUBLINGS_MAX);
    if !(1..=longest).contains(&thread(task).ticks_left) {
        thread(task).ticks_left = 1 + Random::new(!stall_seed(task)).below(longest);
    }
    Some(thread(task).ticks_left)
}

/// Counts ticks that the running thread has used. Returns whether they end its gap.
pub fn count_ticks(task: &mut Task, ticks: u64) -> bool {
    if RAN_GENERATED_CODE.get() != 0 && !thread(task).runs_generated_code {
        // The thread's own work begins here.
        thread(task).runs_generated_code = true;
        thread(task).debt = 0;
        if task.local.counter.preemption.first_thread == 0 {
            task.local.counter.preemption.first_thread = task.thread().tid;
        }
    }
    RAN_GENERATED_CODE.set(0);

    let state = thread(task);
    let is_gap_over = (1..=ticks).contains(&state.ticks_left);
    state.ticks_left = state.ticks_left.saturating_sub(ticks);
    if is_gap_over {
        state.gaps += 1;
        state.debt += CALLS_PER_GAP;
    }
    is_gap_over
}

/// Lets a system call shorten the later gaps.
pub fn on_call(task: &mut Task) {
    thread(task).debt = thread(task).debt.saturating_sub(1);
    let process = &mut task.local.counter.preemption;
    process.debt = process.debt.saturating_sub(1);
}

/// Decides whether the running thread stalls at the end of its gap. If so, returns the number of instructions that it
/// executes first, because compiled code such as `count++` has no tick inside its race.
pub fn choose_steps_before_stall(task: &mut Task) -> Option<u32> {
    const STEPS_ONE_IN: u64 = 4;
    const STEPS_MAX: u64 = 16;

    if is_python(task) {
        return python_gil::may_be_wanted(task).then_some(0);
    }
    let mut random = Random::new(mix(stall_seed(task), STEPS_MAX));
    let steps = if random.one_in(STEPS_ONE_IN) { random.below(STEPS_MAX) as u32 } else { 0 };
    thread(task).runs_generated_code.then_some(steps)
}

/// Stalls the running thread at the end of its gap, unless `shrink` has removed this stall.
pub fn stall(task: &mut Task) {
    let now_ns = task.now_ns();
    task.local.counter.preemption.debt += CALLS_PER_GAP;
    if task.thread().tid != task.local.counter.preemption.first_thread {
        task.local.counter.preemption.others_busy_until_ns = now_ns + 2 * task.stalls.longest_ns;
    }
    let seed = stall_seed(task);
    let thread_seed = thread_seed(task);
    if !task.delays.admit(thread_seed, seed) {
        return;
    }

    let chosen_ns = task.stalls.longest_ns >> Random::new(seed).below(STALL_HALVINGS_MAX + 1);
    let calls = task.kernel.schedule.calls;
    let duration_ns = task.stalls.shorten(chosen_ns, now_ns, calls);
    if is_python(task) {
        let entry = JournalEntry { duration_ns, ..stalls::journal_entry(task, EntryKind::Bytecode, 0) };
        python_gil::force_switch(task, entry);
    } else {
        stalls::stall(task, JournalEntry { duration_ns, ..stalls::journal_entry(task, EntryKind::GeneratedCode, 0) });
    }
}

/// Whether the running thread currently has gaps. The first thread of a runtime has them only while others are busy,
/// because it starts the runtime on its own, which takes far more ticks than most tests.
fn is_preempted(task: &mut Task) -> bool {
    if !stalls::are_enabled(task) || task.sharing.is_recording || !task.local.stall_points.has_threads {
        return false;
    }
    if is_python(task) {
        return true;
    }
    let ProcessPreemption { first_thread, others_busy_until_ns, .. } = task.local.counter.preemption;
    first_thread != 0 && (task.thread().tid != first_thread || task.now_ns() < others_busy_until_ns)
}

fn is_python(task: &Task) -> bool {
    task.local.stall_points.is_python()
}

/// Returns the seed for the running thread's current gap and stall. It does not depend on other threads, so that
/// `shrink` can remove one stall without moving the others.
fn stall_seed(task: &mut Task) -> u64 {
    mix(thread_seed(task), thread(task).gaps)
}

fn thread_seed(task: &mut Task) -> u64 {
    Random::new(mix(task.kernel.settings.seed, task.schedule().thread_key().into())).draw()
}

fn thread<'a>(task: &'a mut Task) -> &'a mut ThreadPreemption {
    &mut frames::thread_state(task).preemption
}
