//! The jump counter, which makes computation take simulated time without looking at a real clock.
//!
//! A process that counts runs from a copy of its code. The copy counts a *tick* for each backward jump, indirect jump,
//! indirect call and return, so every loop has one. After a number of ticks, the thread's time slice ends: time passes,
//! other threads run, and signals arrive. Ticks depend only on the program's own path, so the run repeats.
//!
//! Registers, flags and the stack keep their true values, and system calls, faults and breakpoints appear at their true
//! addresses. So neither the program nor the rest of the shim notices the copy.
//!
//! [`kernel::counter`](crate::kernel::counter) says which processes count. This file decides what happens when the
//! ticks run out, and drives the single steps that may follow.
//!
//! | module | contents |
//! |---|---|
//! | `slices` | time slices, and the sleep of an idle thread |
//! | `idle` | proves that a loop only waits |
//! | `preemption` | stalls in generated code and in Python |
//! | `copy` | enters and leaves the copy |
//! | `mappings`, `ranges` | track the executable memory |
//! | `cache` | makes and links the blocks of the copy |
//! | `source`, `decode` | read the original code |
//! | `assembler`, `scratch`, `list` | the copy's instructions, variables and tables |

mod assembler;
mod cache;
pub mod copy;
mod decode;
mod idle;
mod list;
pub mod mappings;
pub mod preemption;
mod ranges;
mod scratch;
mod slices;
mod source;

use self::{
    decode::{Flow, INSTRUCTION_BYTES_MAX, Instruction, WINDOW_BYTES},
    idle::{Finding, Probe},
    preemption::ProcessPreemption,
    scratch::TICKS_LEFT,
};
pub use self::{preemption::ThreadPreemption, scratch::TARGET, slices::Computation};
use crate::{kernel::counter::CounterEnd, prelude::*, start};

/// The ticks for a fault, or for the single step over an instruction that cannot be copied. Both need a real signal,
/// which takes longer than this many ticks do.
const SIGNAL_TICKS: u64 = 512;

/// One process's state for the jump counter.
pub struct ProcessCounter {
    /// The value of [`TICKS_LEFT`] when ticks were last added to a thread's account.
    granted_ticks: u64,
    /// The single steps that the running thread is making. No other thread runs until they are over.
    stepping: Option<Stepping>,
    probe: Probe,
    preemption: ProcessPreemption,
}

impl ProcessCounter {
    /// The state of a new program.
    pub const NEW: Self =
        Self { granted_ticks: 0, stepping: None, probe: Probe::NEW, preemption: ProcessPreemption::NEW };

    /// Whether the counter is single-stepping the running thread.
    pub fn is_stepping(&self) -> bool {
        self.stepping.is_some()
    }
}

/// A series of single steps through the original code.
#[derive(Clone, Copy)]
struct Stepping {
    steps_left: u32,
    then: Action,
}

/// The action that the counter takes after a thread's single steps.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Continue,
    EndSlice,
    Stall,
    /// Make further steps to find out whether the thread is idle.
    Probe,
}

/// Prepares a new program for counting, if its machine may need that.
pub fn on_program_start(task: &Task) {
    let schedule = &task.kernel.schedule;
    if schedule.counter.counts_all || schedule.counter.hosts >> schedule.host() & 1 != 0 {
        copy::reserve();
    }
}

/// Accounts for the ticks that the running thread used before its current system call.
#[allow(non_upper_case_globals)]
pub fn before_call(task: &mut Task) {
    cancel_steps(task);
    if copy::is_counting() {
        collect_ticks(task);
        slices::on_call(task);
        preemption::on_call(task);
    } else if matches!(task.number(), __NR_brk | __NR_mmap | __NR_mremap | __NR_munmap) {
        task.schedule().counter.allocation_calls += 1;
    }
}

/// Accounts for a fault that goes to the program's signal handler.
pub fn on_fault(task: &mut Task) {
    if copy::is_counting() {
        slices::computation(task).used_ticks += SIGNAL_TICKS;
        grant_ticks(task);
    }
}

/// Follows the effects of the current system call, and starts to count if the process now needs it. No other thread may
/// have run since the call took effect.
pub fn after_handler(task: &mut Task, result: Result) {
    if copy::reserved_bytes() == 0 {
        return;
    }
    if let Ok(result) = result {
        mappings::after_call(task, result);
    }
    if !copy::is_counting() && task.owns_memory() && (task.schedule().counter.counts_all || may_poll(task)) {
        copy::start_counting();
        grant_ticks(task);
    }
}

/// Whether the process has something that a loop could be waiting for: another thread, shared memory, a timer, or a
/// handler for a user-defined signal. Handlers for other signals are too common to count.
#[allow(non_upper_case_globals)]
fn may_poll(task: &mut Task) -> bool {
    task.local.stall_points.may_race()
        || matches!(task.number(), __NR_alarm | __NR_setitimer | __NR_timer_settime)
        || task.process().caught & (bit(SIGUSR1) | bit(SIGUSR2)) != 0
}

/// Sets the number of ticks after which the running thread enters the shim again.
pub fn grant_ticks(task: &mut Task) {
    if copy::is_counting() {
        collect_ticks(task);
        let slice_ticks = slices::computation(task).ticks_left();
        let ticks = preemption::ticks_left(task).map_or(slice_ticks, |gap| gap.min(slice_ticks)).max(1);
        task.local.counter.granted_ticks = ticks;
        TICKS_LEFT.set(ticks as usize);
    }
}

/// Adds the ticks since the last call to the running thread's accounts, for example because another thread is about to
/// run. Returns whether the thread is due for preemption.
pub fn collect_ticks(task: &mut Task) -> bool {
    if !copy::is_counting() {
        return false;
    }
    let ticks_left = TICKS_LEFT.get() as u64;
    let ticks = core::mem::replace(&mut task.local.counter.granted_ticks, ticks_left) - ticks_left;
    slices::computation(task).used_ticks += ticks;
    preemption::count_ticks(task, ticks)
}

/// Handles a thread that left the copy because its ticks ran out, or because its next instruction cannot be copied.
pub fn on_exit(task: &mut Task) {
    // This tells the harness that the thread is not stuck.
    task.breakpoints.progress += 1;
    let is_uncopied = TICKS_LEFT.get() != 0;
    let is_gap_over = collect_ticks(task);

    let stepping = if slices::computation(task).ticks_left() == 0 {
        let then = if slices::should_probe(task) { Action::Probe } else { Action::EndSlice };
        Stepping { steps_left: slices::choose_extra_steps(task), then }
    } else if is_uncopied {
        slices::computation(task).used_ticks += SIGNAL_TICKS;
        return step(task, Stepping { steps_left: 0, then: Action::Continue });
    } else if is_gap_over && let Some(steps_left) = preemption::choose_steps_before_stall(task) {
        Stepping { steps_left, then: Action::Stall }
    } else {
        return grant_ticks(task);
    };
    begin_steps(task, stepping);
}

/// Handles the harness's interrupt in a process that does not count. If the thread is in an idle loop, the run must
/// start again with the counter. Otherwise the probe has no effect, so it does not matter when the interrupt arrives.
pub fn on_interrupt(task: &mut Task) {
    task.schedule().note_whether_alone();
    if !task.local.counter.is_stepping() {
        begin_steps(task, Stepping { steps_left: 0, then: Action::Probe });
    }
}

fn begin_steps(task: &mut Task, stepping: Stepping) {
    if stepping.then == Action::Probe {
        task.local.counter.probe = Probe::NEW;
    }
    task.local.counter.stepping = Some(stepping);
    on_step(task);
}

/// Makes the thread's next single step, or does what the steps were for.
pub fn on_step(task: &mut Task) {
    task.context().registers.eflags &= !TRAP_FLAG;
    let Some(Stepping { steps_left, then }) = task.local.counter.stepping.take() else { return };
    let registers = task.context().registers;
    let mut finding = Finding::NotProven;
    if let Some((instruction, code)) = steppable_instruction(registers.rip) {
        if steps_left > 0 {
            return step(task, Stepping { steps_left: steps_left - 1, then });
        }
        if then == Action::Probe {
            finding = task.local.counter.probe.before_step(&registers, &instruction, &code);
        }
    }

    task.is_between_instructions = true;
    match (then, finding) {
        (_, Finding::Undecided) => return step(task, Stepping { steps_left, then }),
        (_, Finding::Idle) if !copy::is_counting() => slices::end_run(task, CounterEnd::NeedsCounter),
        _ if !copy::is_counting() => return,
        (_, Finding::Idle) => sleep_while_idle(task),
        (Action::EndSlice | Action::Probe, _) => slices::end_slice(task),
        (Action::Stall, _) => preemption::stall(task),
        (Action::Continue, _) => return grant_ticks(task),
    }
    grant_ticks(task);
    frames::unwind_abandoned_handlers(task);
    delivery::deliver(task);
}

/// Ends the counter's single steps early, because the last one faulted or entered the shim. If the thread's slice is
/// over, it ends at the next tick instead.
pub fn cancel_steps(task: &mut Task) {
    if task.local.counter.stepping.take().is_some() {
        task.context().registers.eflags &= !TRAP_FLAG;
        grant_ticks(task);
    }
}

/// Lets the thread execute one instruction of the original code, after which [`on_step`] continues with `stepping`.
fn step(task: &mut Task, stepping: Stepping) {
    task.local.counter.stepping = Some(stepping);
    task.context().registers.eflags |= TRAP_FLAG;
}

/// Copies the probe, which other threads will reuse, and sleeps. The copy is large, so it must leave the shim's stack
/// before signal handlers run.
#[inline(never)]
fn sleep_while_idle(task: &mut Task) {
    let probe = task.local.counter.probe;
    slices::sleep_while_idle(task, &probe);
}

/// Returns the instruction at `address` and its encoding, unless a series of single steps must end before it.
fn steppable_instruction(address: usize) -> Option<(Instruction, [u8; WINDOW_BYTES])> {
    if start::is_reserved(address) {
        return None;
    }
    let mut code = [0; WINDOW_BYTES];
    // SAFETY: the address is the program's instruction pointer.
    unsafe { Ptr::<u8>::from_address(address) }.read(&mut code[..INSTRUCTION_BYTES_MAX]).ok()?;
    let instruction = decode::decode(&code);
    let is_steppable = match instruction.opcode {
        // `pushf` and `popf` expose the trap flag, a load of `ss` delays the trap, and the shim emulates the others:
        // `rdtscp`, `rdtsc` and `cpuid`.
        0x9c | 0x9d | 0x8e | 0x101 | 0x131 | 0x1a2 => false,
        // The CPU decides how much of a repeated string instruction one step covers.
        0xa4..=0xaf => !instruction.has_repeat_prefix,
        _ => !matches!(instruction.flow, Flow::Trap | Flow::Unusual),
    };
    is_steppable.then_some((instruction, code))
}
