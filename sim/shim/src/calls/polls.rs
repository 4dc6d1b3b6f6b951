//! Calls that wait for any of several descriptors.

use super::net;
use crate::{kernel::schedule::Key, prelude::*};

/// Repeats a real call that does not wait until it finds something, with another signal mask if there is one.
fn wait(task: &mut Task, until_ns: u64, mask: Ptr<u64>, attempt: impl Fn() -> Result) -> Result {
    wait_for(task, Key::NONE, until_ns, mask, attempt)
}

fn wait_for(task: &mut Task, key: Key, until_ns: u64, mask: Ptr<u64>, attempt: impl Fn() -> Result) -> Result {
    let limits = (until_ns, Signals::End);
    let attempt = |task: &mut Task| {
        if key == Key::NONE {
            task.schedule().begin_idleness();
        }
        attempt()
    };
    let result = delivery::with_mask(task, mask, |task| waits::retry_for(task, key, limits, &[Ok(0)], attempt));
    let schedule = task.schedule();
    schedule.pollers.end_idleness(schedule.process());
    result
}

/// Tells the schedule that the process polls a descriptor; see `pollers` of the model.
fn note_polled(task: &mut Task, fd: Fd) {
    if let Some(socket) = net::find(task, fd) {
        task.schedule().poll_socket(socket.slot);
    }
}

/// Servers with a thread for each connection poll one socket.
fn wait_for_list(task: &mut Task, all: Ptr<Pollfd>, count: u32, until_ns: u64, mask: Ptr<u64>) -> Result {
    let key = if count == 1 { net::key(task, Fd(all.load()?.fd)) } else { Key::NONE };
    if key == Key::NONE {
        let listed = (0..count as usize).map_while(|index| all.element(index).load().ok()).take(DESCRIPTORS);
        listed.for_each(|entry| note_polled(task, Fd(entry.fd)));
    }
    wait_for(task, key, until_ns, mask, || real::poll_all(all, count, 0))
}

/// Writes the time until the end of a wait into its argument. Linux ignores a failure to do so.
fn store_left<T: Plain>(task: &Task, until_ns: u64, timeout: Ptr<T>, of: fn(u64) -> T) {
    if until_ns != NEVER {
        let _ = timeout.store(of(until_ns.saturating_sub(task.now_ns())));
    }
}

/// The end of a wait that lasts some milliseconds, or for ever if the number is negative.
fn after_ms(task: &Task, timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).map_or(NEVER, |ms| waits::after(task, ms * 1_000_000))
}

pub fn poll(task: &mut Task, all: Ptr<Pollfd>, count: u32, timeout_ms: i32) -> Result {
    wait_for_list(task, all, count, after_ms(task, timeout_ms), Ptr::NULL)
}

pub fn ppoll(task: &mut Task, all: Ptr<Pollfd>, count: u32, timeout: Ptr<Timespec>, mask: Ptr<u64>) -> Result {
    let until_ns = waits::after_timeout(task, timeout)?;
    let result = wait_for_list(task, all, count, until_ns, mask);
    store_left(task, until_ns, timeout, Timespec::of);
    result
}

/// The bit of a descriptor in `own_epolls`, or zero if it has none. A child of `vfork` sees the bits of its parent.
fn epoll_bit(task: &Task, fd: Fd) -> u64 {
    if task.owns_memory() { 1u64.unbounded_shl(fd.0 as u32) } else { 0 }
}

pub fn epoll_create(task: &mut Task) -> Result {
    task.forward().inspect(|fd| task.local.own_epolls |= epoll_bit(task, real::descriptor(*fd)))
}

/// A descriptor gets another meaning.
pub fn forget(task: &mut Task, fd: Fd) {
    task.local.own_epolls &= !epoll_bit(task, fd);
}

pub fn epoll_ctl(task: &mut Task, epoll: Fd, _operation: u32, fd: Fd) -> Result {
    if task.local.own_epolls & epoll_bit(task, epoll) == 0 {
        let schedule = task.schedule();
        schedule.pollers.share_descriptors(1 << schedule.host());
    }
    note_polled(task, fd);
    let result = task.forward()?;
    if task.schedule().pollers.control_wakes && real::poll(epoll, POLLIN, 0) != Ok(0) {
        task.schedule().changed();
    }
    Ok(result)
}

pub fn epoll_wait(task: &mut Task, fd: Fd, events: Ptr<u8>, most: i32, timeout_ms: i32) -> Result {
    epoll_pwait(task, fd, events, most, timeout_ms, Ptr::NULL)
}

pub fn epoll_pwait(task: &mut Task, fd: Fd, events: Ptr<u8>, most: i32, timeout_ms: i32, mask: Ptr<u64>) -> Result {
    wait(task, after_ms(task, timeout_ms), mask, || real::epoll_wait(fd, events, most, 0))
}

pub fn epoll_pwait2(
    task: &mut Task,
    fd: Fd,
    out: Ptr<u8>,
    most: i32,
    timeout: Ptr<Timespec>,
    mask: Ptr<u64>,
) -> Result {
    wait(task, waits::after_timeout(task, timeout)?, mask, || real::epoll_wait(fd, out, most, 0))
}

/// An `fd_set`.
type Set = Ptr<u64>;

pub fn select(task: &mut Task, count: u32, reads: Set, writes: Set, errors: Set, timeout: Ptr<Timeval>) -> Result {
    let until_ns = waits::after(task, timeout.load_optional()?.map_or(NEVER, |time| time.timespec().ns()));
    let result = wait_for_sets(task, count, [reads, writes, errors], until_ns, Ptr::NULL);
    store_left(task, until_ns, timeout, Timeval::of);
    result
}

pub fn pselect6(
    task: &mut Task,
    count: u32,
    reads: Set,
    writes: Set,
    errors: Set,
    timeout: Ptr<Timespec>,
    mask: Ptr<Ptr<u64>>,
) -> Result {
    let (until_ns, mask) = (waits::after_timeout(task, timeout)?, mask.load_optional()?.unwrap_or(Ptr::NULL));
    let result = wait_for_sets(task, count, [reads, writes, errors], until_ns, mask);
    store_left(task, until_ns, timeout, Timespec::of);
    result
}

/// The real call changes the sets, so each attempt begins with copies.
fn wait_for_sets(task: &mut Task, count: u32, sets: [Set; 3], until_ns: u64, mask: Ptr<u64>) -> Result {
    let (words, mut wanted) = (count.div_ceil(u64::BITS) as usize, [[0; __FD_SETSIZE / 64]; 3]);
    if count as usize > __FD_SETSIZE {
        return Err(EINVAL);
    }
    let given = || sets.into_iter().enumerate().filter(|(_, set)| !set.is_null());
    given().try_for_each(|(index, set)| set.read(&mut wanted[index][..words]))?;
    for word in 0..words {
        let bits = wanted.iter().fold(0, |bits, set| bits | set[word]);
        let listed = (0..64).filter(|bit| bits >> bit & 1 != 0);
        listed.for_each(|bit| note_polled(task, real::descriptor(word * 64 + bit)));
    }
    let reset = || given().try_for_each(|(index, set)| set.write(&wanted[index][..words]));
    let result = wait(task, until_ns, mask, || {
        let mut none = Timeval::ZERO;
        reset()?;
        // SAFETY: the sets belong to the program. The call reads the time, and writes what is left of it.
        unsafe { sys!(__NR_select, count, sets[0], sets[1], sets[2], lend(&raw mut none)) }
    });
    // The manual: an error leaves the sets as they are.
    result.or_else(|error| reset().and(Err(error)))
}
