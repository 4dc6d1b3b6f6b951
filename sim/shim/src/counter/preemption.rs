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

/// How one run preempts threads.
#[derive(Clone, Copy)]
struct Strategy {
    /// The longest first gap of a thread, in ticks.
    first_gap: u64,
    /// The length of a stall is the plan's longest one, halved up to this many times.
    halvings: u64,
    /// Whether a thread stalls only once it has used more ticks than the stalled one. Threads that run the same code
    /// then overtake each other in turns, so any stall inside a race exposes it.
    leapfrogs: bool,
    /// Whether the first thread stalls too. It may take part in a race, but its stalls also spread out the starts of
    /// the other threads.
    includes_first: bool,
}

/// The seed chooses one of these.
const STRATEGIES: [Strategy; 7] = [
    Strategy { first_gap: 12, halvings: 2, leapfrogs: true, includes_first: false },
    Strategy { first_gap: 16, halvings: 7, leapfrogs: false, includes_first: true },
    Strategy { first_gap: 24, halvings: 2, leapfrogs: true, includes_first: false },
    Strategy { first_gap: 32, halvings: 3, leapfrogs: false, includes_first: false },
    Strategy { first_gap: 64, halvings: 2, leapfrogs: true, includes_first: false },
    Strategy { first_gap: 96, halvings: 5, leapfrogs: false, includes_first: true },
    Strategy { first_gap: 512, halvings: 1, leapfrogs: false, includes_first: true },
];

/// A thread's gaps double after this many stalls.
const THREAD_STALLS_PER_DOUBLING: u64 = 64;

/// The gaps of all threads double after this many stalls in their process, which bounds the cost of many threads.
const PROCESS_STALLS_PER_DOUBLING: u64 = 512;

/// This many system calls make up for one stall.
const CALLS_PER_STALL: u64 = 32;

/// This many system calls make up for the end of a gap, which costs a signal even if no stall follows.
const CALLS_PER_GAP: u64 = 2;

/// Gaps stop growing after this many doublings, when they are already far longer than a time slice.
const DOUBLINGS_MAX: u64 = 24;

/// One process's state for preemption.
pub struct ProcessPreemption {
    /// The ID of the first thread that ran generated code, or zero.
    first_thread: u32,
    /// The simulated time until which threads other than the first one count as busy.
    others_busy_until_ns: u64,
    /// The ticks of the thread that stalled last; see [`Strategy::leapfrogs`].
    stalled_at_ticks: u64,
    /// The simulated time at which that stall ends.
    stalled_until_ns: u64,
    /// The number of system calls that would make up for the gaps so far.
    debt: u64,
    /// The number of the test case that `debt` belongs to.
    case: u64,
}

impl ProcessPreemption {
    pub const NEW: Self =
        Self { first_thread: 0, others_busy_until_ns: 0, stalled_at_ticks: 0, stalled_until_ns: 0, debt: 0, case: 0 };
}

/// One thread's state for preemption. A zeroed value is valid.
pub struct ThreadPreemption {
    /// Whether the thread has run generated code. A runtime's compilers and garbage collectors do not.
    runs_generated_code: bool,
    /// Whether it has done so since its last gap ended.
    has_generated_code_in_gap: bool,
    /// The number of gaps that have ended. It identifies the next stall.
    gaps: u64,
    /// The total length of the thread's gaps so far, which measures its progress.
    ticks: u64,
    /// The number of ticks left in the current gap, or zero if none has begun.
    ticks_left: u64,
    /// The number of system calls that would make up for the gaps so far.
    debt: u64,
}

impl ThreadPreemption {
    pub const NEW: Self = Self {
        runs_generated_code: false,
        has_generated_code_in_gap: false,
        gaps: 0,
        ticks: 0,
        ticks_left: 0,
        debt: 0,
    };
}

/// Returns the number of ticks after which the running thread may stall, or `None` if it is not preempted.
pub fn ticks_left(task: &mut Task) -> Option<u64> {
    if !is_preempted(task) {
        thread(task).ticks_left = 0;
        return None;
    }
    let doublings = (thread(task).debt / THREAD_STALLS_PER_DOUBLING
        + task.local.counter.preemption.debt / PROCESS_STALLS_PER_DOUBLING)
        / CALLS_PER_STALL;
    let longest = strategy(task).first_gap << doublings.min(DOUBLINGS_MAX);
    let shortest = 1 + ticks_behind(task);
    if !(shortest..shortest + longest).contains(&thread(task).ticks_left) {
        thread(task).ticks_left = shortest + Random::new(!stall_seed(task)).below(longest);
    }
    Some(thread(task).ticks_left)
}

/// Returns the ticks that the running thread must catch up on before it can stall; see [`Strategy::leapfrogs`].
fn ticks_behind(task: &mut Task) -> u64 {
    let ProcessPreemption { stalled_at_ticks, stalled_until_ns, .. } = task.local.counter.preemption;
    let must_catch_up = strategy(task).leapfrogs && task.now_ns() < stalled_until_ns;
    if must_catch_up { stalled_at_ticks.saturating_sub(thread(task).ticks) } else { 0 }
}

/// Counts ticks that the running thread has used. Returns whether they end a gap in which the thread ran the user's
/// code, and not just that of its runtime.
pub fn count_ticks(task: &mut Task, ticks: u64) -> bool {
    if RAN_GENERATED_CODE.get() != 0 {
        RAN_GENERATED_CODE.set(0);
        on_generated_code(task);
    }
    let is_relevant = is_python(task) || thread(task).has_generated_code_in_gap;
    let state = thread(task);
    let ticks = ticks.min(state.ticks_left);
    state.ticks_left -= ticks;
    if is_relevant {
        state.ticks += ticks;
    }
    if ticks == 0 || state.ticks_left > 0 {
        return false;
    }

    state.gaps += 1;
    state.has_generated_code_in_gap = false;
    state.debt += if is_relevant || state.runs_generated_code { CALLS_PER_GAP } else { CALLS_PER_STALL };
    task.local.counter.preemption.debt += CALLS_PER_GAP;
    is_relevant
}

/// Notes that the running thread has run generated code.
fn on_generated_code(task: &mut Task) {
    let state = thread(task);
    state.has_generated_code_in_gap = true;
    if !state.runs_generated_code {
        // The thread's own work begins here.
        state.runs_generated_code = true;
        state.debt = 0;
    }
    if task.local.counter.preemption.first_thread == 0 {
        task.local.counter.preemption.first_thread = task.thread().tid;
    }
}

/// Gives a new test case the same short gaps as the first one.
pub fn on_case_start(task: &mut Task) {
    task.local.counter.preemption.debt = 0;
}

/// Lets a system call shorten the later gaps.
pub fn on_call(task: &mut Task) {
    // Another process, or the harness, may have seen the case start.
    if task.local.counter.preemption.case != task.delays.cases.started {
        task.local.counter.preemption.case = task.delays.cases.started;
        on_case_start(task);
    }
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
        return python_gil::can_switch(task).then_some(0);
    }
    let mut random = Random::new(mix(stall_seed(task), STEPS_MAX));
    Some(if random.one_in(STEPS_ONE_IN) { random.below(STEPS_MAX) as u32 } else { 0 })
}

/// Stalls the running thread at the end of its gap, unless `shrink` has removed this stall.
pub fn stall(task: &mut Task) {
    let now_ns = task.now_ns();
    thread(task).debt += CALLS_PER_STALL;
    task.local.counter.preemption.debt += CALLS_PER_STALL;
    if task.thread().tid != task.local.counter.preemption.first_thread {
        task.local.counter.preemption.others_busy_until_ns = now_ns + 2 * task.stalls.longest_ns;
    }
    let seed = stall_seed(task);
    let thread_seed = thread_seed(task);
    if !task.delays.admit(thread_seed, seed) {
        return;
    }

    let chosen_ns = task.stalls.longest_ns >> Random::new(seed).below(strategy(task).halvings + 1);
    let calls = task.kernel.schedule.calls;
    let duration_ns = task.stalls.shorten(chosen_ns, now_ns, calls);
    if is_python(task) {
        let entry = JournalEntry { duration_ns, ..stalls::journal_entry(task, EntryKind::Bytecode, 0) };
        // The stall itself begins when the thread has released the interpreter lock.
        python_gil::force_switch(task, entry);
        note_stall(task, duration_ns);
    } else {
        note_stall(task, duration_ns);
        stalls::stall(task, JournalEntry { duration_ns, ..stalls::journal_entry(task, EntryKind::GeneratedCode, 0) });
    }
}

/// Notes how far the running thread has got, because it is about to stall for `duration_ns`.
fn note_stall(task: &mut Task, duration_ns: u64) {
    task.local.counter.preemption.stalled_at_ticks = thread(task).ticks;
    task.local.counter.preemption.stalled_until_ns = task.now_ns() + duration_ns;
}

/// Whether the running thread currently has gaps. The first thread of a runtime has them only while others are busy,
/// because it starts the runtime on its own, which takes far more ticks than most tests.
fn is_preempted(task: &mut Task) -> bool {
    if !stalls::are_enabled(task) || task.sharing.is_recording || !task.local.stall_points.has_threads {
        return false;
    }
    if is_python(task) {
        let is_included = task.thread().tid != task.process().pid || strategy(task).includes_first;
        return is_included && !python_gil::is_switch_pending(task);
    }
    let ProcessPreemption { first_thread, others_busy_until_ns, .. } = task.local.counter.preemption;
    let includes_first = strategy(task).includes_first && task.now_ns() < others_busy_until_ns;
    first_thread != 0 && (task.thread().tid != first_thread || includes_first)
}

fn strategy(task: &Task) -> Strategy {
    STRATEGIES[Random::new(task.kernel.settings.seed).below(STRATEGIES.len() as u64) as usize]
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
