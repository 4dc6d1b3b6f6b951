//! Lets threads stall in front of instructions. The kernel model's `stalls` chooses the places and the times.
//!
//! A stall is a wait for a simulated time. Linux may stop a thread anywhere, so each such run can really happen. Time
//! passes during a stall, so a thread that spins on a lock of the stalled one cannot keep it from going on.

use crate::{
    deadlines, delays, interpreter,
    kernel::{
        places::{Kind, Operand, Place},
        random::Random,
        stalls::{Entry, Moment},
        trace::mix,
    },
    places,
    prelude::*,
    spins,
};

/// The stall in front of an exit lasts as long as so many of the longest others, so that their threads get somewhere.
const EXIT_STALLS: u64 = 3;

/// Finding a loop that waits without calls costs as much as so many hits.
const HITS_PER_SPIN: u64 = 256;

/// Only so many stalls get the name of their thread, which costs a call.
const NAMED_MAX: u64 = 64;

/// Whether the running thread can stall. A child of `vfork` cannot, because it uses the memory of its parent.
pub fn are_on(task: &Task) -> bool {
    task.stalls.longest_ns != 0 && !delays::is_spared(task) && task.owns_memory()
}

/// The thread is about to make a call.
///
/// If a thread stalled while it makes others, each of them would end before the next one begins. So it may hurry until
/// its next wait, though mostly not if the private places are left out anyway. And no place lies between the end of
/// `main` and that of the process, so threads stall there.
#[allow(non_upper_case_globals)]
pub fn before_call(task: &mut Task) {
    let thread = mix(task.kernel.settings.seed, task.thread().tid.into());
    let is_drawn = !Random::new(thread).one_in(3);
    if core::mem::take(&mut frames::running(task).is_new) {
        deadlines::begin_late(task);
    }
    match task.number() {
        __NR_clone | __NR_clone3 => frames::running(task).hurries = is_drawn != task.stalls.is_aimed,
        __NR_exit_group if is_drawn && has_sibling(task) && task.delays.keeps(thread, thread) => {
            stall(task, Entry { lasting_ns: EXIT_STALLS * task.stalls.longest_ns, ..entry(task, Moment::Exit, 0) });
        }
        _ => {}
    }
}

/// The thread has ended a call.
pub fn after_call(task: &mut Task) {
    if task.thread().idle_calls > 0 {
        charge_waiting(task, 1);
    }
    interpreter::after_call(task);
    go_on(task, entry(task, Moment::Call, task.number()));
    end_recording(task);
    if task.local.places.may_race() {
        let (seed, calls) = (task.kernel.settings.seed, task.kernel.schedule.calls);
        task.stalls.renew(seed, calls, task.sharing.is_on);
        places::keep_up(task);
        // The thread that stalls may belong to another process.
        if task.stalls.is_stalling(task.now_ns()) {
            places::watch_pauses(task);
        }
    }
}

/// The thread has waited in a loop without calls.
pub fn notice_spin(task: &mut Task) {
    charge_waiting(task, HITS_PER_SPIN);
}

/// Threads that poll while another one stalls are a cost of that stall, and must not pay for further ones.
fn charge_waiting(task: &mut Task, hits: u64) {
    if task.stalls.is_stalling(task.now_ns()) {
        task.stalls.charge(hits, task.sharing.is_on);
    }
}

/// The thread has met the breakpoint of a place.
pub fn at_place(task: &mut Task, position: usize) {
    // Real time must not end a loop that has a place, because its hits are counted.
    spins::stop(task);
    task.breakpoints.progress += 1;
    if task.places.all[position].kind == Kind::Pause {
        return at_pause(task);
    }
    if !are_on(task) {
        return;
    }
    task.local.places.has_threads = task.local.places.has_threads && has_sibling(task);
    if !places::is_needed(task, position) {
        return;
    }
    let drawn_ns = task.stalls.hit(&mut task.places.all[position], task.sharing.is_on);
    let Place { key, kind, hits, operand, .. } = task.places.all[position];
    if task.sharing.is_on && kind != Kind::Interpreter {
        let (tid, address) = (task.thread().tid, address_of(operand, &task.program().registers));
        task.sharing.note((position, kind), tid, address);
    }
    let here = entry(task, Moment::Place, position);
    let of_place = mix(task.kernel.settings.seed, key.into());
    let of_hit = mix(of_place, hits.into());
    let is_wanted =
        if kind == Kind::Interpreter { interpreter::is_due(task, of_hit) } else { !frames::running(task).hurries };
    if is_wanted && task.delays.keeps(of_place, of_hit) {
        let (now_ns, calls) = (task.now_ns(), task.kernel.schedule.calls);
        let here = Entry { lasting_ns: task.stalls.shorten(drawn_ns, now_ns, calls), ..here };
        if kind == Kind::Interpreter {
            interpreter::hand_over(task, here);
        } else {
            stall(task, here);
            deadlines::outlast(task, entry(task, Moment::Place, position));
        }
    } else {
        go_on(task, here);
    }
    end_recording(task);
    places::keep_up(task);
}

/// The thread probably waits in a loop for one that stalls, so it lets time pass. `spins` would need milliseconds of
/// real time for that, and misses a loop that counts its rounds or has thousands of instructions.
fn at_pause(task: &mut Task) {
    /// The stalled thread gets a head start. It may not get the turn at once, so the watch outlasts its stall.
    const HEAD_START_NS: u64 = 10_000;
    const WATCH_NS: u64 = 200_000;
    let (now_ns, until_ns) = (task.now_ns(), task.stalls.until_ns);
    task.local.places.watches_pauses &= now_ns < until_ns + WATCH_NS;
    if task.local.places.watches_pauses {
        charge_waiting(task, 1);
        let left_ns = until_ns.saturating_sub(now_ns).min(task.stalls.longest_ns.max(WATCH_NS));
        waits::until(task, now_ns + left_ns + HEAD_START_NS);
    }
}

fn address_of(Operand { displacement, base, index, scale, .. }: Operand, registers: &Registers) -> usize {
    let Registers { rax, rcx, rdx, rbx, rsp, rbp, rsi, rdi, r8, r9, r10, r11, r12, r13, r14, r15, rip, .. } =
        *registers;
    let all = [rax, rcx, rdx, rbx, rsp, rbp, rsi, rdi, r8, r9, r10, r11, r12, r13, r14, r15, 0, rip];
    let indexed = all[usize::from(index)].wrapping_mul(scale.into());
    all[usize::from(base)].wrapping_add(indexed).wrapping_add_signed(displacement as isize)
}

/// Ends a recording run that has seen enough.
fn end_recording(task: &mut Task) {
    if task.sharing.is_done(task.kernel.schedule.calls) {
        turn::stop(task, End::TooLong, [0; 3]);
    }
}

/// Returns an entry for the running thread, without a stall.
pub fn entry(task: &Task, moment: Moment, subject: usize) -> Entry {
    let schedule = &task.kernel.schedule;
    let (at_ns, tid, host) = (schedule.now_ns, schedule.threads[schedule.holder as usize].tid, schedule.host());
    Entry { at_ns, lasting_ns: 0, outlasted_ns: 0, subject: subject as u32, tid, host, moment, name: [0; 16] }
}

/// Notes a stall, and waits until its end.
pub fn stall(task: &mut Task, mut entry: Entry) {
    if task.stalls.count < NAMED_MAX {
        entry.name = delays::thread_name();
    }
    task.stalls.begin(entry);
    places::watch_pauses(task);
    waits::until(task, entry.at_ns + entry.lasting_ns);
}

/// The thread has no stall of its own here.
fn go_on(task: &mut Task, here: Entry) {
    task.stalls.pass(here);
    deadlines::outlast(task, here);
}

fn has_sibling(task: &Task) -> bool {
    task.kernel.schedule.siblings().next().is_some()
}
