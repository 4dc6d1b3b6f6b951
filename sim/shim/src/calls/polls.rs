//! `poll`, `select` and epoll, which wait for any of several descriptors.
//!
//! Readiness comes from the real kernel. Each handler makes the real call with a zero timeout, and waits in the model
//! between attempts. It also tells the scheduler which sockets the process polls, so that the scheduler can skip the
//! thread while none of them can have become ready; see `kernel::pollers`.

use super::{net, timers};
use crate::{kernel::schedule::Key, prelude::*};

/// Repeats the non-blocking real call `attempt` until it finds a ready descriptor, fails, or the simulated time reaches
/// `until_ns`. A signal handler ends the wait with `EINTR`. If `mask` is not null, it is the signal mask meanwhile.
///
/// With the `key` of a socket, only a change to that socket causes another attempt. With [`Key::NONE`], any change on
/// the machine may.
fn poll_until_ready(
    task: &mut Task,
    key: Key,
    until_ns: u64,
    mask: Ptr<u64>,
    attempt: impl Fn(&Task) -> Result,
) -> Result {
    let attempt = |task: &mut Task| {
        if key == Key::NONE {
            task.schedule().mark_poller_idle();
        }
        attempt(task)
    };
    let limits = (until_ns, OnSignal::Interrupt);
    let result = delivery::with_mask(task, mask, |task| waits::retry_on(task, key, limits, &[Ok(0)], attempt));

    let schedule = task.schedule();
    schedule.pollers.clear_idle_thread(schedule.process());
    result
}

/// Tells the scheduler that this process polls `fd`, if it is a network socket. Traffic on that socket then counts as a
/// reason to run the process's polling thread again.
fn register_polled_socket(task: &mut Task, fd: Fd) {
    if let Some(socket) = net::find(task, fd) {
        task.schedule().note_polled_socket(socket.slot);
    }
}

/// Implements `poll` and `ppoll`: waits until one of `count` descriptors is ready, or until the simulated time
/// `until_ns`.
fn wait_for_pollfds(task: &mut Task, pollfds: Ptr<Pollfd>, count: u32, until_ns: u64, mask: Ptr<u64>) -> Result {
    // Servers with a thread per connection poll a single socket. Such a thread need not wake up for anything else.
    let key = if count == 1 { net::wait_key(task, Fd(pollfds.load()?.fd)) } else { Key::NONE };
    if key == Key::NONE {
        for index in 0..DESCRIPTORS.min(count as usize) {
            let Ok(pollfd) = pollfds.element(index).load() else { break };
            register_polled_socket(task, Fd(pollfd.fd));
        }
    }
    poll_until_ready(task, key, until_ns, mask, |task| poll_once(task, pollfds, count))
}

/// Polls the real descriptors without waiting, and returns the number of ready ones.
fn poll_once(task: &Task, pollfds: Ptr<Pollfd>, count: u32) -> Result {
    let mut ready = real::poll_all(pollfds, count, 0)?;
    if ready == 0 || !task.local.has_timers {
        return Ok(ready);
    }
    for entry in (0..count as usize).map(|index| pollfds.element(index)) {
        let pollfd = entry.load()?;
        if pollfd.revents & POLLOUT != 0 && timers::is_unwritable(task, Fd(pollfd.fd)) {
            let revents = pollfd.revents & !POLLOUT;
            ready -= usize::from(revents == 0);
            entry.store(Pollfd { revents, ..pollfd })?;
        }
    }
    Ok(ready)
}

/// Writes the time that remains until `until_ns` back to a call's timeout argument. Like Linux, it ignores a bad
/// address.
fn store_remaining_time<T: Plain>(task: &Task, until_ns: u64, timeout: Ptr<T>, from_ns: fn(u64) -> T) {
    if until_ns != NEVER {
        let _ = timeout.store(from_ns(until_ns.saturating_sub(task.now_ns())));
    }
}

/// Converts a timeout in milliseconds into a deadline in simulated nanoseconds. A negative timeout gives [`NEVER`].
fn deadline_after_ms(task: &mut Task, timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).map_or(NEVER, |ms| waits::deadline_after(task, ms * 1_000_000))
}

pub fn poll(task: &mut Task, pollfds: Ptr<Pollfd>, count: u32, timeout_ms: i32) -> Result {
    let until_ns = deadline_after_ms(task, timeout_ms);
    wait_for_pollfds(task, pollfds, count, until_ns, Ptr::NULL)
}

/// Waits in simulated time until one of the descriptors is ready, with `mask` as the signal mask meanwhile. Writes the
/// remaining time back to `timeout`.
pub fn ppoll(task: &mut Task, pollfds: Ptr<Pollfd>, count: u32, timeout: Ptr<Timespec>, mask: Ptr<u64>) -> Result {
    let until_ns = waits::deadline_from_timeout(task, timeout)?;
    let result = wait_for_pollfds(task, pollfds, count, until_ns, mask);
    store_remaining_time(task, until_ns, timeout, Timespec::from_ns);
    result
}

/// Returns the bit for `fd` in the process's 64-bit set of epoll instances that no other process shares.
///
/// Returns zero for a descriptor above 63, and in the child of a `vfork`, where the set is that of the parent.
fn private_epoll_bit(task: &Task, fd: Fd) -> u64 {
    if task.owns_memory() { 1u64.unbounded_shl(fd.0 as u32) } else { 0 }
}

/// Handles `epoll_create` and `epoll_create1`, and notes that no other process shares the new instance yet.
pub fn epoll_create(task: &mut Task) -> Result {
    let fd = task.forward()?;
    task.local.private_epolls |= private_epoll_bit(task, real::to_fd(fd));
    Ok(fd)
}

/// Removes a descriptor that is being closed or replaced from the process's set of unshared epoll instances.
pub fn forget_epoll(task: &mut Task, fd: Fd) {
    task.local.private_epolls &= !private_epoll_bit(task, fd);
}

/// Forwards `epoll_ctl`, and tells the scheduler that this process polls `fd`. Wakes the waiting threads if the epoll
/// instance is ready afterwards.
pub fn epoll_ctl(task: &mut Task, epoll: Fd, operation: u32, fd: Fd, event: Ptr<[u32; 3]>) -> Result {
    if task.local.private_epolls & private_epoll_bit(task, epoll) == 0 {
        // Another process may be waiting on this instance, so the scheduler can no longer tell which descriptors that
        // process polls.
        let schedule = task.schedule();
        schedule.pollers.note_shared_descriptors(1 << schedule.host());
    }
    register_polled_socket(task, fd);

    let result = if operation != EPOLL_CTL_DEL && timers::is_unwritable(task, fd) {
        let mut event = event.load()?;
        event[0] &= !u32::from(POLLOUT);
        // SAFETY: the call only reads the event, which outlives it.
        unsafe { sys!(__NR_epoll_ctl, epoll, operation, fd, lend(&event)) }?
    } else {
        task.forward()?
    };
    // If the descriptor is ready already, a thread in `epoll_wait` must wake up.
    if real::poll(epoll, POLLIN, 0) != Ok(0) {
        task.schedule().changed();
    }
    Ok(result)
}

pub fn epoll_wait(task: &mut Task, epoll: Fd, events: Ptr<u8>, max_events: i32, timeout_ms: i32) -> Result {
    epoll_pwait(task, epoll, events, max_events, timeout_ms, Ptr::NULL)
}

/// Waits in simulated time until the real epoll instance has events, with `mask` as the signal mask meanwhile. Returns
/// the number of events, or zero at the timeout.
pub fn epoll_pwait(
    task: &mut Task,
    epoll: Fd,
    events: Ptr<u8>,
    max_events: i32,
    timeout_ms: i32,
    mask: Ptr<u64>,
) -> Result {
    let until_ns = deadline_after_ms(task, timeout_ms);
    poll_until_ready(task, Key::NONE, until_ns, mask, |_| real::epoll_wait(epoll, events, max_events, 0))
}

/// Waits in simulated time until the real epoll instance has events, like [`epoll_pwait`], but with a timeout in
/// nanoseconds.
pub fn epoll_pwait2(
    task: &mut Task,
    epoll: Fd,
    events: Ptr<u8>,
    max_events: i32,
    timeout: Ptr<Timespec>,
    mask: Ptr<u64>,
) -> Result {
    let until_ns = waits::deadline_from_timeout(task, timeout)?;
    poll_until_ready(task, Key::NONE, until_ns, mask, |_| real::epoll_wait(epoll, events, max_events, 0))
}

/// A pointer to an `fd_set` in the program's memory, which may be null.
type FdSetPtr = Ptr<u64>;

/// Waits in simulated time until a descriptor in one of the sets is ready. Writes the remaining time back to `timeout`.
pub fn select(
    task: &mut Task,
    fd_limit: u32,
    read_fds: FdSetPtr,
    write_fds: FdSetPtr,
    except_fds: FdSetPtr,
    timeout: Ptr<Timeval>,
) -> Result {
    let timeout_ns = timeout.load_optional()?.map_or(NEVER, |time| time.timespec().ns());
    let until_ns = waits::deadline_after(task, timeout_ns);
    let result = wait_for_fd_sets(task, fd_limit, [read_fds, write_fds, except_fds], until_ns, Ptr::NULL);
    store_remaining_time(task, until_ns, timeout, Timeval::from_ns);
    result
}

/// Waits in simulated time like [`select`], with a temporary signal mask. `mask` points to the pointer to that mask.
pub fn pselect6(
    task: &mut Task,
    fd_limit: u32,
    read_fds: FdSetPtr,
    write_fds: FdSetPtr,
    except_fds: FdSetPtr,
    timeout: Ptr<Timespec>,
    mask: Ptr<Ptr<u64>>,
) -> Result {
    let until_ns = waits::deadline_from_timeout(task, timeout)?;
    let mask = mask.load_optional()?.unwrap_or(Ptr::NULL);
    let result = wait_for_fd_sets(task, fd_limit, [read_fds, write_fds, except_fds], until_ns, mask);
    store_remaining_time(task, until_ns, timeout, Timespec::from_ns);
    result
}

/// Implements `select` and `pselect6`: waits until a descriptor below `fd_limit` in one of the sets is ready, or until
/// the simulated time `until_ns`. The real call overwrites the sets, so they are restored before each attempt.
fn wait_for_fd_sets(task: &mut Task, fd_limit: u32, sets: [FdSetPtr; 3], until_ns: u64, mask: Ptr<u64>) -> Result {
    if fd_limit as usize > __FD_SETSIZE {
        return Err(EINVAL);
    }
    let words = fd_limit.div_ceil(u64::BITS) as usize;
    let given_sets = || sets.into_iter().enumerate().filter(|(_, set)| !set.is_null());
    let mut saved = [[0; __FD_SETSIZE / 64]; 3];
    for (index, set) in given_sets() {
        set.read(&mut saved[index][..words])?;
    }

    for word in 0..words {
        let in_any_set = saved.iter().fold(0, |bits, set| bits | set[word]);
        for bit in (0..64).filter(|bit| in_any_set >> bit & 1 != 0) {
            let fd = real::to_fd(word * 64 + bit);
            register_polled_socket(task, fd);
            if timers::is_unwritable(task, fd) {
                let [_, write_set, _] = &mut saved;
                write_set[word] &= !(1 << bit);
            }
        }
    }

    let restore_sets = || given_sets().try_for_each(|(index, set)| set.write(&saved[index][..words]));
    let result = poll_until_ready(task, Key::NONE, until_ns, mask, |_| {
        let mut zero_timeout = Timeval::ZERO;
        restore_sets()?;
        // SAFETY: the sets belong to the program. The call reads the timeout, and writes back what is left of it.
        unsafe { sys!(__NR_select, fd_limit, sets[0], sets[1], sets[2], lend(&raw mut zero_timeout)) }
    });
    if result.is_err() {
        // select(2) guarantees that an error leaves the sets unmodified.
        restore_sets()?;
    }
    result
}
