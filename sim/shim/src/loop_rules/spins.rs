//! Detects threads that busy-wait, for example on a spin lock, and lets other threads run.
//!
//! Threads normally switch only at system calls, so a loop without any would run forever. The harness notices when no
//! call arrives, and sends the thread a signal. The shim then single-steps the thread:
//!
//! 1. It looks for a state that repeats, by comparing the registers and the top of the stack. If none does, the thread
//!    is computing, and simply continues.
//! 2. It lets the thread run at full speed a few times, and checks after each period that the same state still recurs.
//! 3. It traces one full cycle of the loop, and makes the thread yield at one of those instructions.
//!
//! A thread is left alone if there is no other thread that it could be waiting for.
//!
//! The signal arrives at an arbitrary real time, which must not affect the run. The thread may hold a lock in part of
//! the loop, so the seed chooses the instruction at which it yields. The number of completed iterations still depends
//! on real time, but that matters only if each iteration changes more than the registers. Loops that use a mutex often
//! do, so `unlocks` handles those.

use crate::{
    frames::RED_ZONE,
    kernel::{schedule::State, trace::mix},
    prelude::*,
    stalls,
    task::ProcessState,
};

/// The maximum number of instructions after which a busy-wait loop must repeat its state to be detected.
///
/// That can take several iterations, for example if a thread takes messages from a ring buffer and puts them back.
pub const LOOP_INSTRUCTIONS_MAX: usize = 2_000;

/// The number of periods at full speed, of [`PERIOD_CPU_NS`] each, after which a loop must still repeat the same state
/// to count as busy-waiting.
///
/// A loop whose progress shows only in memory has finished by then. A single period is not enough, because on a virtual
/// machine, a thread's CPU time also includes time that was stolen by other virtual machines.
const CONFIRMATION_PERIODS: u32 = 3;

/// The real CPU time for which a thread must run without single-stepping to complete one of the
/// [`CONFIRMATION_PERIODS`] that confirm a busy-wait loop.
const PERIOD_CPU_NS: u64 = 1_500_000;

/// The number of stack bytes that a [`Snapshot`] covers, because loops keep some of their variables on the stack. The
/// range starts at the red zone, below the stack pointer.
const HASHED_STACK_BYTES: usize = 4096;

/// A thread's registers and the top of its stack at one instruction. If the same snapshot recurs, the thread may be
/// busy-waiting.
#[derive(PartialEq)]
pub struct Snapshot {
    registers: Registers,
    /// A hash of the [`HASHED_STACK_BYTES`] at the top of the stack.
    stack_hash: u64,
}

impl Snapshot {
    /// Takes a snapshot of the running thread's registers and stack.
    pub fn capture(task: &mut Task) -> Self {
        let registers = comparable_registers(task);
        Self { registers, stack_hash: hash_stack(&registers) }
    }

    /// Whether a thread with these registers is back in the snapshot's state. The stack is hashed only if the registers
    /// are equal.
    fn matches(&self, registers: &Registers) -> bool {
        self.registers == *registers && self.stack_hash == hash_stack(registers)
    }
}

/// The progress of checking, by single-stepping, whether the running thread is in a busy-wait loop.
pub struct SpinDetector {
    /// The number of single steps left before the search for a repeating state gives up.
    steps_left: usize,
    /// The thread's state when the harness last interrupted it. If this state recurs, it moves to `repeated`.
    first: Option<Snapshot>,
    /// A state that the thread has returned to at least once.
    repeated: Option<Snapshot>,
    /// The number of periods that the thread ran at full speed since `repeated` was found.
    periods: u32,
    /// The thread's real CPU time when it last resumed at full speed. Time spent single-stepping does not count towards
    /// a period, because one step takes as long as thousands of instructions.
    resumed_at_cpu_ns: u64,
    /// The number of instruction addresses in `ProcessState::loop_trace`. It is zero until the loop is confirmed.
    traced_count: usize,
    /// The number of single steps left until the thread yields, once that has been decided.
    steps_until_yield: Option<usize>,
    /// The value of [`instrumented_count`] when single-stepping started.
    instrumented_count: i64,
    /// The sum of the hashes of the instruction addresses stepped since `first`. After a full cycle, it identifies the
    /// loop regardless of where the cycle started.
    cycle_hash: u64,
}

impl SpinDetector {
    /// The state in which no check is in progress.
    pub const IDLE: Self = Self {
        steps_left: 0,
        first: None,
        repeated: None,
        periods: 0,
        resumed_at_cpu_ns: 0,
        traced_count: 0,
        steps_until_yield: None,
        instrumented_count: 0,
        cycle_hash: 0,
    };
}

/// Returns the number of mutex unlocks plus the number of Go function entries that this process has counted.
///
/// If a loop changes this value, `unlocks` or `go_preemption` counts its iterations. Spin detection, which depends on
/// real time, must then leave the loop alone.
fn instrumented_count(process: &ProcessState) -> i64 {
    process.unlocks.count() + process.go_entries.count()
}

/// Returns the real CPU time that the calling thread has used.
fn thread_cpu_ns() -> u64 {
    // SAFETY: the call writes a `struct timespec`.
    unsafe { real::call_with_output(|time| sys!(__NR_clock_gettime, CLOCK_THREAD_CPUTIME_ID, time)) }
        .map_or(0, Timespec::ns)
}

/// Returns the program's registers, with the parts that depend on how it was interrupted zeroed: the trap and resume
/// flags, the fault details, and the address of the saved floating-point state.
fn comparable_registers(task: &mut Task) -> Registers {
    let registers = task.context().registers;
    let eflags = registers.eflags & !(TRAP_FLAG | 1 << X86_EFLAGS_RF_BIT);
    Registers { eflags, fault: Plain::ZERO, fpstate: Ptr::NULL, reserved: Plain::ZERO, ..registers }
}

/// Hashes the top [`HASHED_STACK_BYTES`] of the program's stack. If the stack is smaller, the missing bytes count as
/// zero.
fn hash_stack(registers: &Registers) -> u64 {
    let mut words = [0; HASHED_STACK_BYTES / 8];
    // SAFETY: the call reads from the program's stack, and writes only to `words`.
    let _ = unsafe {
        let destination = lend_bytes(&raw mut *words.bytes_mut());
        let source = Bytes { at: Ptr::from_address(registers.rsp - RED_ZONE), length: HASHED_STACK_BYTES };
        sys!(__NR_process_vm_readv, real::getpid(), lend(&destination), 1, lend(&source), 1, 0)
    };
    words.into_iter().fold(0, mix)
}

/// Hashes one instruction address. The sum of these hashes over a loop's instructions identifies the loop.
fn hash_address(address: usize) -> u64 {
    mix(0, address as u64)
}

/// Whether a live thread exists that could end the running thread's busy-wait. That is another thread in the same
/// process or, in a cluster, any other thread, because it could send a signal.
fn has_other_threads(task: &Task) -> bool {
    let schedule = &task.kernel.schedule;
    let is_cluster = task.kernel.settings.cluster;
    let threads = schedule.threads[..schedule.threads_used as usize].iter();
    let live_threads = threads.filter(|thread| !matches!(thread.state, State::Free | State::Ended));
    live_threads.filter(|thread| is_cluster || thread.process == schedule.process()).count() > 1
}

/// Handles the signal that the harness sends when the running thread has made no system call for a while. It starts
/// single-stepping the thread, to find out whether it is busy-waiting.
pub fn on_interrupt(task: &mut Task) {
    // This address depends on real time, but only the error message for a stuck thread uses it.
    task.kernel.end_details[0] = task.context().registers.rip as u64;

    // The harness can declare that a long-running loop counts as waiting, whatever its registers show.
    if task.kernel.schedule.looping_thread == Some(task.kernel.schedule.holder) {
        stop_stepping(task);
        task.context().registers.eflags |= TRAP_FLAG;
        yield_after_steps(task, 1);
        return;
    }
    if !has_other_threads(task) || task.local.spin_detector.traced_count > 0 {
        return;
    }

    let snapshot = Snapshot::capture(task);
    let was_at_full_speed = task.context().registers.eflags & TRAP_FLAG == 0;
    let count = instrumented_count(&task.local);
    let detector = &mut task.local.spin_detector;
    if detector.instrumented_count != count {
        detector.instrumented_count = count;
        detector.repeated = None;
    }
    if was_at_full_speed && thread_cpu_ns() - detector.resumed_at_cpu_ns > PERIOD_CPU_NS {
        detector.periods += 1;
    }
    detector.steps_left = LOOP_INSTRUCTIONS_MAX;
    detector.first = Some(snapshot);
    detector.cycle_hash = 0;
    task.context().registers.eflags |= TRAP_FLAG;
}

/// Advances the check for a busy-wait loop after the thread single-stepped one instruction. The thread then keeps
/// stepping, resumes at full speed, or yields to other threads.
pub fn on_step(task: &mut Task) {
    let registers = comparable_registers(task);
    let count = instrumented_count(&task.local);
    let process = &mut *task.local;
    let detector = &mut process.spin_detector;
    detector.steps_left = detector.steps_left.saturating_sub(1);
    detector.cycle_hash = detector.cycle_hash.wrapping_add(hash_address(registers.rip));

    if let Some(steps) = detector.steps_until_yield {
        yield_after_steps(task, steps - 1);
    } else if detector.instrumented_count != count {
        // `unlocks` or `go_preemption` is responsible for this loop.
        stop_stepping(task);
    } else if detector.repeated.as_ref().is_some_and(|repeated| repeated.matches(&registers)) {
        if detector.traced_count > 0 {
            yield_in_traced_loop(task);
        } else if detector.periods >= CONFIRMATION_PERIODS {
            start_trace(process, registers.rip);
        } else {
            resume_at_full_speed(task);
        }
    } else if detector.traced_count == LOOP_INSTRUCTIONS_MAX {
        // The traced state did not recur, so the thread left the loop.
        stop_stepping(task);
    } else if detector.traced_count > 0 {
        process.loop_trace[detector.traced_count] = registers.rip;
        detector.traced_count += 1;
    } else if detector.first.as_ref().is_some_and(|first| first.matches(&registers)) {
        // The thread completed a cycle without passing through any earlier repeated state, so confirmation starts over.
        detector.repeated = detector.first.take();
        detector.periods = 0;
        if detector.cycle_hash == process.last_spin_hash {
            // These instructions were confirmed as a busy-wait loop before, so skip the confirmation periods.
            start_trace(process, registers.rip);
        } else {
            resume_at_full_speed(task);
        }
    } else if detector.steps_left == 0 {
        stop_stepping(task);
    }
}

/// Starts to record the instruction addresses of a confirmed busy-wait loop, beginning with the one at `rip`.
fn start_trace(process: &mut ProcessState, rip: usize) {
    process.loop_trace[0] = rip;
    process.spin_detector.traced_count = 1;
}

/// Lets the seed choose one instruction in the fully traced busy-wait loop, and makes the thread yield when it gets
/// there. Also remembers the loop, so that it is confirmed faster next time.
fn yield_in_traced_loop(task: &mut Task) {
    let process = &mut *task.local;
    let trace = &process.loop_trace[..process.spin_detector.traced_count];
    process.last_spin_hash = trace.iter().map(|rip| hash_address(*rip)).fold(0, u64::wrapping_add);
    let steps = task.kernel.schedule.choose_in_loop(trace);
    yield_after_steps(task, steps);
}

/// Makes a busy-waiting thread yield after a number of instructions that the seed chooses, unless no other thread
/// exists. The caller must have stopped the thread at a point that does not depend on real time.
pub fn yield_soon(task: &mut Task) {
    /// The loop may hold a lock part of the time, so the choice must span a whole iteration. This covers most loops.
    const STEPS_MAX: usize = 256;

    if has_other_threads(task) {
        let steps = 1 + task.schedule().below(STEPS_MAX);
        task.context().registers.eflags |= TRAP_FLAG;
        yield_after_steps(task, steps);
    }
}

/// Turns off single-stepping but keeps the detector's state, so that the next interrupt can check whether the thread is
/// still in the same loop.
fn resume_at_full_speed(task: &mut Task) {
    task.local.spin_detector.resumed_at_cpu_ns = thread_cpu_ns();
    task.context().registers.eflags &= !TRAP_FLAG;
}

/// Makes a busy-waiting thread yield to other threads after `steps` more single steps, or immediately if that is zero.
fn yield_after_steps(task: &mut Task, steps: usize) {
    task.local.spin_detector.steps_until_yield = Some(steps);
    if steps > 0 {
        return;
    }

    stop_stepping(task);
    task.kernel.spins += 1;
    stalls::on_spin(task);
    call_log::transcribe_spin(task);
    task.schedule().spin();
    turn::pass(task);

    // The Go runtime ends such loops with a signal.
    frames::unwind_abandoned_handlers(task);
    if delivery::deliver(task).is_none() {
        retrace_loop(task);
    }
}

/// Single-steps one more cycle of a busy-wait loop after the thread resumes from yielding. If its state repeats, it is
/// still waiting, and yields again.
///
/// This avoids the real-time cost of a fresh detection, and consumes the same random number as a fresh detection would.
fn retrace_loop(task: &mut Task) {
    let snapshot = Snapshot::capture(task);
    let instrumented_count = instrumented_count(&task.local);
    task.local.loop_trace[0] = snapshot.registers.rip;
    task.local.spin_detector =
        SpinDetector { repeated: Some(snapshot), traced_count: 1, instrumented_count, ..SpinDetector::IDLE };
    task.context().registers.eflags |= TRAP_FLAG;
}

/// Abandons the check for a busy-wait loop because the thread read a clock, the cycle counter or the CPU number. Such a
/// loop affects the run in every iteration, so real time must not end it.
///
/// The vDSO has no access to the program's flags, so this leaves the trap flag set. The next single step clears it.
pub fn abandon_detection(task: &mut Task) {
    if task.local.spin_detector.first.is_some() || task.local.spin_detector.repeated.is_some() {
        task.local.spin_detector = SpinDetector::IDLE;
    }
}

/// Cancels any check for a busy-wait loop, and turns off single-stepping. This is called when the thread does something
/// that the simulation counts, such as a system call.
pub fn stop_stepping(task: &mut Task) {
    task.local.spin_detector = SpinDetector::IDLE;
    task.context().registers.eflags &= !TRAP_FLAG;
}
