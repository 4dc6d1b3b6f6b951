//! Notices when the runner of a standalone test starts a case, so that every case gets the same chance to fail.
//!
//! The chance of a delay starts afresh with each case. Some runs also start each case just before a full second, and
//! let that second begin after one of the case's clock reads. The harness learns about cases too late for either, so
//! the shim recognises the writes with which runners announce them. It also recognises TAP that goes to a pipe or a
//! file. The harness reports the boundaries that it reads in other runners' output.

use crate::{
    calls::time,
    counter,
    kernel::{
        delays::SECOND_LEAD_NS,
        random::Random,
        record::{EXECUTED, Kind},
        sources::split,
    },
    prelude::*,
};

/// A longer write does not announce a case.
const ANNOUNCEMENT_BYTES_MAX: usize = 512;

/// The second begins after one in this many clock reads. Runners differ in how often they read the clock themselves.
const READS_PER_TURN: [u64; 3] = [2, 2, 5];

/// How a runner can reach the end of a second between two cases, without disturbing any of them.
enum Approach {
    /// The runner's thread sleeps.
    Sleep,
    /// The wall clock steps forward, as with NTP. Sleeps would use up Go's time limit for the whole program, and Go
    /// measures durations with the monotonic clock.
    Step,
}

/// Starts a new case if the system call that just ended announced one.
pub fn after_call(task: &mut Task, result: Result) {
    if !task.delays.cases.are_followed || task.number() != __NR_write {
        return;
    }
    let Ok(length) = result else { return };
    // A TAP line may be one assertion among many, so the clock must not move for it.
    if task.delays.cases.has_tap_writes && is_tap_result(task, length) {
        let now_ns = task.now_ns();
        return task.delays.cases.add_boundary(now_ns);
    }
    let Some(approach) = announcement(task, length) else { return };
    task.delays.cases.started += 1;
    task.delays.cases.clock_reads = 0;
    counter::preemption::on_case_start(task);

    if task.delays.cases.turn_seed != 0 {
        let left_ns = until_second_ns(task);
        let skipped_ns = if left_ns < SECOND_LEAD_NS / 2 { left_ns + SECOND_NS } else { left_ns };
        let skipped_ns = skipped_ns.saturating_sub(SECOND_LEAD_NS);
        match approach {
            Approach::Sleep => {
                task.delays.cases.delayed_start_ns = task.now_ns() + skipped_ns;
                waits::until(task, task.delays.cases.delayed_start_ns);
            }
            Approach::Step => {
                let host = task.kernel.schedule.host() as usize;
                task.net.clocks[host].step(skipped_ns as i64);
                task.delays.cases.stepped_ns += skipped_ns;
            }
        }
    }
    let now_ns = task.now_ns();
    task.delays.cases.record_start(now_ns);
}

/// Checks whether the `length` bytes that the current call wrote announce a case. Go's subtests do not count, because
/// their parent is still running.
fn announcement(task: &Task, length: usize) -> Option<Approach> {
    let [fd, address, ..] = task.arguments();
    if !(1..=ANNOUNCEMENT_BYTES_MAX).contains(&length) {
        return None;
    }
    // SAFETY: the program passed this buffer.
    let buffer = unsafe { Ptr::<u8>::from_address(address) };
    let has_at = |start: usize, text: &[u8]| {
        start + text.len() <= length && (start..).zip(text).all(|(at, byte)| buffer.element(at).load() == Ok(*byte))
    };

    if fd != 1 {
        let is_hook =
            has_at(0, b"start\t") && real::status_flags(Fd(fd as i32)).is_ok_and(|flags| flags & O_APPEND != 0);
        is_hook.then_some(Approach::Sleep)
    } else if has_at(0, b"\x16=== RUN ") || has_at(0, b"=== RUN ") {
        (0..length).all(|at| !has_at(at, b"/")).then_some(Approach::Step)
    } else {
        let is_libtest = has_at(0, b"test ") && has_at(length - b" ... ".len(), b" ... ");
        is_libtest.then_some(Approach::Sleep)
    }
}

/// Checks whether the `length` bytes that the current call wrote have a line such as `ok 7`. A socket's do not count,
/// because a server may answer in that way.
fn is_tap_result(task: &Task, length: usize) -> bool {
    let [fd, address, ..] = task.arguments();
    let mut buffer = [0; ANNOUNCEMENT_BYTES_MAX];
    let text = &mut buffer[..length.min(ANNOUNCEMENT_BYTES_MAX)];
    // SAFETY: the program passed this buffer.
    if unsafe { Ptr::<u8>::from_address(address) }.read(text).is_err() {
        return false;
    }
    let is_result = |line: &[u8]| {
        let line = line.trim_ascii_start();
        matches!(line.strip_prefix(b"not ").unwrap_or(line), [b'o', b'k', b' ', b'0'..=b'9' | b'-', ..])
    };
    text.split(|byte| *byte == b'\n').any(is_result) && real::fstat(Fd(fd as i32)).is_ok_and(|file| !file.is(S_IFSOCK))
}

/// If a second is about to end, may let the thread's work after its read of the wall clock last until then. Otherwise
/// two reads would hardly ever see different seconds, because most computation takes no simulated time.
pub fn after_wall_clock_read(task: &mut Task) {
    let seed = task.delays.cases.turn_seed;
    if seed == 0 {
        return;
    }
    task.delays.cases.clock_reads += 1;
    let mut random = Random::new(split(split(seed, task.delays.cases.started), task.delays.cases.clock_reads));
    let left_ns = until_second_ns(task);
    if left_ns <= SECOND_LEAD_NS && random.one_in(READS_PER_TURN[seed as usize % READS_PER_TURN.len()]) {
        time::spend_cpu_time(task, left_ns);
    }
}

/// Returns the time until the next full second of a wall clock that started [`SECOND_LEAD_NS`] before one. It ignores
/// the actual start, so that an experiment can move the wall clock without changing when anything happens.
fn until_second_ns(task: &Task) -> u64 {
    SECOND_NS - (task.now_ns() + task.delays.cases.stepped_ns + SECOND_NS - SECOND_LEAD_NS) % SECOND_NS
}

/// Tells the harness which command a process of a user's test is about to execute, so that it can recognise a runner
/// inside a script.
#[inline(never)]
pub fn note_command(task: &mut Task, arguments: Ptr<Ptr<u8>>) {
    const COMMAND_BYTES_MAX: usize = 1024;

    if !task.outside.test.runs_test(task.kernel.schedule.host()) {
        return;
    }
    let pid = task.process().pid;
    let parent_slot = task.process().parent as usize;
    let parent = task.schedule().processes.get(parent_slot).map_or(0, |parent| parent.pid);
    let mut command = [0; COMMAND_BYTES_MAX];
    let mut length = real::format(&mut command, format_args!("{pid} {parent}")).count_bytes() + 1;

    let mut buffer = [0; PATH_MAX];
    for argument in (0..).map_while(|index| arguments.element(index).load().ok().filter(|word| !word.is_null())) {
        let Ok(word) = argument.read_c_str(&mut buffer) else { break };
        let Some(space) = command.get_mut(length..=length + word.len()) else { break };
        space[..word.len()].copy_from_slice(word);
        length += space.len();
    }
    record::push_without_mmap_check(task, Kind::Note, record::NO_FIELDS, &[EXECUTED.as_bytes(), &command[..length]]);
}
