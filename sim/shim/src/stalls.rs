//! Stalls threads just before chosen instructions, to expose races.
//!
//! `kernel::stalls` chooses the instructions, called *stall points*, and the length of each stall. `stall_points` sets
//! their breakpoints. This module runs when a thread hits one, and also before and after each system call.
//!
//! A stall is a sleep in simulated time. Linux may preempt a thread at any instruction, so every resulting run could
//! really happen. Time keeps passing during a stall, so a thread that spins on a lock cannot keep the stalled lock
//! holder from resuming.

use crate::{
    deadlines, delays,
    kernel::{
        random::Random,
        stall_points::{INSTRUCTION_POINTER, Kind, NO_REGISTER, Operand, StallPoint},
        stalls::{EntryKind, JournalEntry},
        trace::mix,
    },
    prelude::*,
    python_gil, stall_points,
};

/// A stall just before a process exits lasts this many times as long as the longest ordinary stall, so that the other
/// threads make progress even if they stall too.
const EXIT_STALL_FACTOR: u64 = 3;

/// Only this many stalls per run have their thread's name in the stall journal, because reading the name costs a system
/// call.
const NAMED_STALLS_MAX: u64 = 64;

/// Whether the running thread can be stalled. It cannot if stalls are off for the run or for its machine, or if it is a
/// `vfork` child, which runs in its parent's memory.
pub fn are_enabled(task: &Task) -> bool {
    task.stalls.longest_ns != 0 && !delays::is_machine_exempt(task) && task.owns_memory()
}

/// Applies the stall rules for the system call that the running thread is about to make. The thread may stall before
/// its very first call and before `exit_group`, and `clone` may exempt it from stalls until it next blocks.
#[allow(non_upper_case_globals)]
pub fn before_call(task: &mut Task) {
    let thread_seed = mix(task.kernel.settings.seed, task.schedule().thread_key().into());
    // Two threads in three are in the majority. The rules below treat the others in the opposite way.
    let is_in_majority = !Random::new(thread_seed).one_in(3);
    if core::mem::take(&mut frames::thread_state(task).is_new) {
        deadlines::maybe_start_late(task);
    }

    match task.number() {
        // If a thread stalled while it spawned others, each of them would finish before the next one started. So most
        // threads skip their stalls here. If the run already omits the stall points that touch only private memory,
        // the odds are reversed.
        __NR_clone | __NR_clone3 => {
            frames::thread_state(task).skips_stalls = is_in_majority != task.stalls.skips_private_points
        }
        // There is no stall point between the end of `main` and the exit of the process, so stall here instead.
        __NR_exit_group if is_in_majority && has_sibling(task) && task.delays.admit(thread_seed, thread_seed) => {
            let duration_ns = EXIT_STALL_FACTOR * task.stalls.longest_ns;
            stall(task, JournalEntry { duration_ns, ..journal_entry(task, EntryKind::Exit, 0) });
        }
        _ => {}
    }
}

/// Applies the stall rules after a system call. It starts any stall that is due here, selects new instructions for
/// stalls once enough calls have passed, and updates this process's breakpoints.
pub fn after_call(task: &mut Task) {
    if task.thread().idle_calls > 0 {
        charge_for_polling(task, 1);
    }
    python_gil::after_call(task);
    pass_through(task, journal_entry(task, EntryKind::Call, task.number()));
    end_recording_if_done(task);

    if task.local.stall_points.may_race() {
        let seed = task.kernel.settings.seed;
        let calls = task.kernel.schedule.calls;
        task.stalls.start_round_if_due(seed, calls, task.sharing.is_recording);
        stall_points::refresh(task);
        // The stalled thread may be in another process, in which case it could not set these breakpoints here.
        if task.stalls.is_stalling(task.now_ns()) {
            stall_points::trap_pauses(task);
        }
    }
}

/// If a thread is currently stalled, counts the running thread's polling as `hits` breakpoint hits. That postpones the
/// next selection of instructions for stalls, and thins out the current one.
///
/// A new selection is normally due after a number of system calls. But polling for a stalled thread is a cost of that
/// stall, so it must not earn further stalls.
fn charge_for_polling(task: &mut Task, hits: u64) {
    if task.stalls.is_stalling(task.now_ns()) {
        task.stalls.charge_hits(hits, task.sharing.is_recording);
    }
}

/// Handles a breakpoint hit at the stall point with this index in `StallPointTable::points`: counts the hit, and
/// usually stalls the thread before it executes the instruction.
pub fn at_stall_point(task: &mut Task, index: usize) {
    task.breakpoints.progress += 1;
    if task.stall_points.points[index].kind == Kind::Pause {
        return at_pause(task);
    }
    if !are_enabled(task) {
        return;
    }
    // The process's other threads may have exited.
    task.local.stall_points.has_threads = task.local.stall_points.has_threads && has_sibling(task);
    if !stall_points::is_needed(task, index) {
        return;
    }

    let chosen_ns = task.stalls.record_hit(&mut task.stall_points.points[index], task.sharing.is_recording);
    let StallPoint { key, kind, total_hits: hits, operand, .. } = task.stall_points.points[index];
    let is_python = kind == Kind::Interpreter;
    if task.sharing.is_recording && !is_python {
        let tid = task.thread().tid;
        let address = effective_address(operand, &task.context().registers);
        task.sharing.record_access((index, kind), tid, address);
    }

    let here = journal_entry(task, EntryKind::StallPoint, index);
    let point_seed = mix(task.kernel.settings.seed, key.into());
    let hit_seed = mix(point_seed, hits.into());
    let should_stall =
        if is_python { python_gil::should_switch(task, hit_seed) } else { !frames::thread_state(task).skips_stalls };
    // `admit` is false for the stalls that `shrink` removed from the plan.
    if should_stall && task.delays.admit(point_seed, hit_seed) {
        let now_ns = task.now_ns();
        let calls = task.kernel.schedule.calls;
        let entry = JournalEntry { duration_ns: task.stalls.shorten(chosen_ns, now_ns, calls), ..here };
        if is_python {
            python_gil::force_switch(task, entry);
        } else {
            stall(task, entry);
            deadlines::maybe_stall_past_deadline(task, journal_entry(task, EntryKind::StallPoint, index));
        }
    } else {
        pass_through(task, here);
    }

    end_recording_if_done(task);
    stall_points::refresh(task);
}

/// Handles a breakpoint at a `pause` instruction. The thread is probably spinning on a stalled thread, so it sleeps to
/// let that stall end.
fn at_pause(task: &mut Task) {
    /// How much longer than the stall the spinning thread sleeps, so that the stalled thread resumes first.
    const HEAD_START_NS: u64 = 10_000;
    /// How long `pause` breakpoints stay active after a stall ends, because the stalled thread may not run at once.
    const GRACE_NS: u64 = 200_000;

    let now_ns = task.now_ns();
    let stall_end_ns = task.stalls.until_ns;
    if now_ns >= stall_end_ns + GRACE_NS {
        task.local.stall_points.traps_pauses = false;
    }
    if task.local.stall_points.traps_pauses {
        charge_for_polling(task, 1);
        let sleep_ns = stall_end_ns.saturating_sub(now_ns).min(task.stalls.longest_ns.max(GRACE_NS));
        waits::until(task, now_ns + sleep_ns + HEAD_START_NS);
    }
}

/// Computes the address that an instruction's memory operand refers to: `base + index * scale + displacement`.
fn effective_address(Operand { displacement, base, index, scale, .. }: Operand, registers: &Registers) -> usize {
    let value = |number: u8| match number {
        NO_REGISTER => 0,
        INSTRUCTION_POINTER => registers.rip,
        _ => registers.by_number()[usize::from(number)],
    };
    value(base).wrapping_add(value(index).wrapping_mul(scale.into())).wrapping_add_signed(displacement as isize)
}

/// Ends the run if its only purpose is to record which stall points access shared memory, and it has recorded enough.
fn end_recording_if_done(task: &mut Task) {
    if task.sharing.is_done(task.kernel.schedule.calls) {
        turn::end_run(task, End::TooLong, turn::NO_DETAILS);
    }
}

/// Builds an entry for the stall journal, from which failure reports describe stalls. The entry says where the running
/// thread is now, and has a stall length of zero. It is not yet added to the journal.
///
/// `subject` is a stall point's index for [`EntryKind::StallPoint`], a system call number for [`EntryKind::Call`], and
/// otherwise zero.
pub fn journal_entry(task: &Task, kind: EntryKind, subject: usize) -> JournalEntry {
    let schedule = &task.kernel.schedule;
    JournalEntry {
        at_ns: schedule.now_ns,
        duration_ns: 0,
        outlasted_wait_ns: 0,
        subject: subject as u32,
        tid: schedule.threads[schedule.holder as usize].tid,
        host: schedule.host(),
        kind,
        thread_name: [0; 16],
    }
}

/// Adds the stall that `entry` describes to the journal for failure reports, and puts the running thread to sleep until
/// it ends.
pub fn stall(task: &mut Task, mut entry: JournalEntry) {
    if task.stalls.count < NAMED_STALLS_MAX {
        entry.thread_name = real::thread_name();
    }
    task.stalls.record_stall(entry);
    stall_points::trap_pauses(task);
    waits::until(task, entry.at_ns + entry.duration_ns);
}

/// Handles a system call or stall point for which no ordinary stall was chosen. If another thread is stalled, this
/// notes in the stall journal what the running thread did meanwhile. The thread may still stall to outlast another
/// thread's timeout.
fn pass_through(task: &mut Task, here: JournalEntry) {
    task.stalls.record_progress(here);
    deadlines::maybe_stall_past_deadline(task, here);
}

/// Whether the running process has another live thread.
fn has_sibling(task: &Task) -> bool {
    task.kernel.schedule.siblings().next().is_some()
}
