//! Finds threads that wait in a loop, such as those that want a spin lock.
//!
//! A thread whose loop has no calls would keep the turn forever. The harness notices that no call comes, and sends a
//! signal. The thread then runs step by step. If all registers and the near part of the stack
//! return to the same values, and still do so each time after more work, the loop waits for another
//! thread, and others get the turn. A thread that computes just goes on. The only thread of a process
//! never waits for another one, so it just goes on, too.
//!
//! The moment of the signal is real time, so it must change nothing in the run. The thread may hold
//! a lock in one part of the loop. Therefore the seed chooses the instruction at which others get
//! the turn. The number of finished rounds still depends on real time. It matters only to a program
//! that changes more than its registers in each round. Loops with a mutex often do, so `unlocks`
//! ends those.

use crate::{
    busy, calls,
    frames::RED_ZONE,
    kernel::{schedule::State, trace::mix},
    prelude::*,
    stalls,
    task::Local,
};

/// The flag of the processor that stops a program after each instruction.
pub const TRAP: usize = 1 << X86_EFLAGS_TF_BIT;

/// The longest loop, in instructions. A thread that takes messages out of a ring buffer and puts
/// them back has the same registers again only after some rounds.
pub const STEPS_MAX: usize = 2_000;

/// The periods of work after which a loop that waits must still have the same registers. A loop
/// whose progress is in memory alone has ended by then. One period is not enough: on a virtual
/// machine, the time of the processor also contains time in which another machine used it.
const PERIODS: u32 = 3;

/// The shortest period of work, in nanoseconds of the processor.
const PERIOD_NS: u64 = 1_500_000;

/// The part of the stack that must be the same, too, because loops keep some of their variables
/// there. It begins below the stack pointer, where a function may use memory.
const STACK_BYTES: usize = 4096;

/// The state of a thread at one instruction.
#[derive(PartialEq)]
pub struct Moment {
    registers: Registers,
    /// The hash of the near part of the stack.
    stack: u64,
}

impl Moment {
    /// The state of the thread that has the turn.
    pub fn of(task: &mut Task) -> Self {
        let registers = comparable(task);
        Self { registers, stack: hash_stack(&registers) }
    }

    /// Whether the thread is in the same state again.
    fn is(&self, registers: &Registers) -> bool {
        self.registers == *registers && self.stack == hash_stack(registers)
    }
}

/// The thread that runs step by step.
pub struct Stepping {
    steps_left: usize,
    /// The first step.
    first: Option<Moment>,
    /// A state that has come back.
    repeated: Option<Moment>,
    /// The periods of work since then.
    periods: u32,
    /// The time of the processor when the thread last went on without steps. One step takes as long
    /// as thousands of instructions, so time with steps is no work.
    released_ns: u64,
    /// The number of known instructions of the loop.
    known: usize,
    /// The steps after which the thread gives away the turn.
    passes_after: Option<usize>,
    /// The value of [`counted`] at the first step.
    counted: i64,
    /// The sum of the hashes of the addresses in the present round.
    round: u64,
}

impl Stepping {
    pub const IDLE: Self = Self {
        steps_left: 0,
        first: None,
        repeated: None,
        periods: 0,
        released_ns: 0,
        known: 0,
        passes_after: None,
        counted: 0,
        round: 0,
    };
}

/// A number that changes with the counters of `unlocks` and `computing`. Real time must not end a loop that has one.
fn counted(local: &Local) -> i64 {
    local.unlocks.count() + local.computing.count()
}

/// The time of the processor that this thread has used.
fn processor_ns() -> u64 {
    // SAFETY: the call writes a `struct timespec`.
    unsafe { real::fetch(|time| sys!(__NR_clock_gettime, CLOCK_THREAD_CPUTIME_ID, time)) }.map_or(0, Timespec::ns)
}

/// The registers without the marks of single steps and faults, and without the place of the floating-point state.
fn comparable(task: &mut Task) -> Registers {
    let registers = task.program().registers;
    let eflags = registers.eflags & !(TRAP | 1 << X86_EFLAGS_RF_BIT);
    Registers { eflags, fault: Plain::ZERO, fpstate: Ptr::NULL, reserved: Plain::ZERO, ..registers }
}

/// A stack may end within the part. The bytes behind the end then count as zero.
fn hash_stack(registers: &Registers) -> u64 {
    let mut words = [0; STACK_BYTES / 8];
    // SAFETY: the call reads both ranges, and writes to the first one. The second is on the program's stack.
    let _ = unsafe {
        let here = lend_bytes(&raw mut *words.bytes_mut());
        let there = Bytes { at: Ptr::at(registers.rsp - RED_ZONE), length: STACK_BYTES };
        sys!(__NR_process_vm_readv, real::getpid(), lend(&here), 1, lend(&there), 1, 0)
    };
    words.into_iter().fold(0, mix)
}

/// Whether another thread could end a loop of the running one: a thread of the same process, or in a cluster one that
/// sends a signal.
fn has_other_threads(task: &Task) -> bool {
    let (schedule, is_cluster) = (&task.kernel.schedule, task.kernel.settings.cluster);
    let threads = schedule.threads[..schedule.threads_used as usize].iter();
    let lives = |state| !matches!(state, State::Free | State::Ended);
    threads.filter(|thread| (is_cluster || thread.process == schedule.process()) && lives(thread.state)).count() > 1
}

/// The harness has seen no call for a while.
pub fn on_interrupt(task: &mut Task) {
    // Only the message for a stuck thread uses it, so it changes nothing in the run.
    task.kernel.end_details[0] = task.program().registers.rip as u64;
    if task.kernel.schedule.overdue == Some(task.kernel.schedule.holder) {
        stop(task);
        task.program().registers.eflags |= TRAP;
        pass_after(task, 1);
    } else if has_other_threads(task) && task.local.stepping.known == 0 {
        let (now, is_released) = (Moment::of(task), task.program().registers.eflags & TRAP == 0);
        let counted = counted(&task.local);
        let state = &mut task.local.stepping;
        if core::mem::replace(&mut state.counted, counted) != counted {
            state.repeated = None;
        }
        state.periods += u32::from(is_released && processor_ns() - state.released_ns > PERIOD_NS);
        (state.steps_left, state.first, state.round) = (STEPS_MAX, Some(now), 0);
        task.program().registers.eflags |= TRAP;
    }
}

/// The thread has executed one instruction.
pub fn on_step(task: &mut Task) {
    let (now, counted, local) = (comparable(task), counted(&task.local), &mut *task.local);
    let state = &mut local.stepping;
    state.steps_left = state.steps_left.saturating_sub(1);
    state.round = state.round.wrapping_add(mix(0, now.rip as u64));
    if let Some(steps) = state.passes_after {
        pass_after(task, steps - 1);
    } else if state.counted != counted {
        stop(task);
    } else if state.repeated.as_ref().is_some_and(|repeated| repeated.is(&now)) {
        if state.known > 0 {
            let round = &local.round[..state.known];
            local.waiting_loop = round.iter().fold(0, |sum: u64, rip| sum.wrapping_add(mix(0, *rip as u64)));
            let steps = task.kernel.schedule.choose_in_loop(round);
            pass_after(task, steps);
        } else if state.periods >= PERIODS {
            (local.round[0], state.known) = (now.rip, 1);
        } else {
            release(task);
        }
    } else if state.known == STEPS_MAX {
        stop(task);
    } else if state.known > 0 {
        local.round[state.known] = now.rip;
        state.known += 1;
    } else if state.first.as_ref().is_some_and(|first| first.is(&now)) {
        // The loop does not pass the older state any more.
        (state.repeated, state.periods) = (state.first.take(), 0);
        if state.round == local.waiting_loop {
            // The same instructions have waited before, so they need no further periods.
            (local.round[0], state.known) = (now.rip, 1);
        } else {
            release(task);
        }
    } else if state.steps_left == 0 {
        stop(task);
    }
}

/// The thread waits in a loop, and is at the same place in each run. The seed chooses the instruction at which it gives
/// away the turn.
pub fn pass_soon(task: &mut Task) {
    /// The loop may hold a lock in one part, so the choice covers a whole round of most loops.
    const STEPS: usize = 256;
    if has_other_threads(task) {
        let steps = 1 + task.schedule().below(STEPS);
        task.program().registers.eflags |= TRAP;
        pass_after(task, steps);
    }
}

/// Lets the thread go on without steps.
fn release(task: &mut Task) {
    task.local.stepping.released_ns = processor_ns();
    task.program().registers.eflags &= !TRAP;
}

/// Gives away the turn after some more steps.
fn pass_after(task: &mut Task, steps: usize) {
    task.local.stepping.passes_after = Some(steps);
    if steps == 0 {
        stop(task);
        task.kernel.spins += 1;
        stalls::notice_spin(task);
        witness::spins(task);
        task.schedule().spin();
        turn::pass(task);
        // The runtime of Go ends such loops by a signal.
        frames::enter(task);
        if delivery::deliver(task).is_none() {
            follow_again(task);
        }
    }
}

/// The thread goes on in a loop that waits. One more round with the same state shows that it still does. That needs no
/// real time, and draws the same number as a new search would.
fn follow_again(task: &mut Task) {
    let (now, counted) = (Moment::of(task), counted(&task.local));
    task.local.round[0] = now.registers.rip;
    task.local.stepping = Stepping { repeated: Some(now), known: 1, counted, ..Stepping::IDLE };
    task.program().registers.eflags |= TRAP;
}

/// The thread reads a clock, so its loop changes the run in each round. Its next step is its last.
pub fn forget(task: &mut Task) {
    if task.local.stepping.first.is_some() || task.local.stepping.repeated.is_some() {
        task.local.stepping = Stepping::IDLE;
    }
}

/// The thread makes a call, so it does not wait in a loop without calls.
pub fn stop(task: &mut Task) {
    task.local.stepping = Stepping::IDLE;
    task.program().registers.eflags &= !TRAP;
}

/// A thread has made a call. Calls that fail, and those that only look, do not get it anywhere.
///
/// A call takes little simulated time, so each second of a loop of such calls would be a million of them. After some
/// hundred in a row, the thread waits for a change, longer and longer.
pub fn notice_call(task: &mut Task, result: Result) {
    /// The calls in a row after which a thread waits.
    const PATIENCE: u32 = 500;
    /// The first wait. Each one is twice as long as the one before, up to a tenth of a second.
    const FIRST_NS: u64 = 100_000;
    const DOUBLINGS: u32 = 10;
    let idle_calls = if result.is_ok() && !calls::LOOKS.has(task.number()) { 0 } else { task.thread().idle_calls + 1 };
    task.thread().idle_calls = idle_calls;
    let schedule = task.schedule();
    schedule.idle_spins[schedule.holder as usize] = 0;
    if idle_calls != 0 && idle_calls.is_multiple_of(PATIENCE) {
        let until_ns = task.now_ns() + (FIRST_NS << (idle_calls / PATIENCE - 1).min(DOUBLINGS));
        // A signal arrives at the end of the call in any case.
        let _ = waits::change(task, until_ns, Signals::Restart);
        task.thread().idle_calls = idle_calls;
        busy::rest(task);
    } else {
        busy::notice_call(task, idle_calls > 0);
    }
}
