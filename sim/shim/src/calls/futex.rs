//! Futexes and System V semaphores, with which threads and processes wait for each other.
//!
//! Futexes are fully simulated, so the seed decides which waiter wakes up. Semaphores are real, and the shim retries a
//! non-blocking form of the call until it succeeds.

use super::shared;
use crate::{
    deadlines,
    kernel::schedule::{Key, Wait, WaitKind},
    prelude::*,
};

/// Returns the key that identifies the futex at `word`. In shared memory, all processes get the same key, wherever they
/// mapped it. Otherwise the key consists of the process that owns the memory, and the address.
fn futex_key(task: &Task, word: Ptr<u32>) -> Key {
    let private_key = Key { memory: task.local.owner.into(), place: word.address() as u64 };
    shared::shared_futex_key(task, word.address()).unwrap_or(private_key)
}

/// Handles `futex`. For the requeue operations, `timeout` is not a pointer, but the maximum number of waiters to move
/// to `word2`. `value3` is the bit set or the expected value, depending on the operation.
pub fn futex(
    task: &mut Task,
    word: Ptr<u32>,
    operation: u32,
    value: u32,
    timeout: Ptr<Timespec>,
    word2: Ptr<u32>,
    value3: u32,
) -> Result<u32> {
    match operation & !(FUTEX_PRIVATE_FLAG | FUTEX_CLOCK_REALTIME) {
        FUTEX_WAIT => {
            let until_ns = waits::deadline_from_timeout(task, timeout)?;
            wait(task, word, value, FUTEX_BITSET_MATCH_ANY, until_ns)
        }
        FUTEX_WAIT_BITSET => {
            // Unlike that of `FUTEX_WAIT`, this timeout is absolute.
            let is_wall_clock = operation & FUTEX_CLOCK_REALTIME != 0;
            let until_ns =
                timeout.load_optional()?.map_or(NEVER, |time| waits::deadline_at(task, time.ns(), is_wall_clock));
            wait(task, word, value, value3, until_ns)
        }
        FUTEX_WAKE => Ok(wake(task, word, FUTEX_BITSET_MATCH_ANY, value)),
        FUTEX_WAKE_BITSET => Ok(wake(task, word, value3, value)),
        FUTEX_CMP_REQUEUE if word.load()? != value3 => Err(EAGAIN),
        command @ (FUTEX_REQUEUE | FUTEX_CMP_REQUEUE) => {
            let woken = wake(task, word, FUTEX_BITSET_MATCH_ANY, value);
            let from = futex_key(task, word);
            let to = futex_key(task, word2);
            let moved = task.schedule().requeue_futex(from, to, timeout.address() as u32);
            Ok(if command == FUTEX_CMP_REQUEUE { woken + moved } else { woken })
        }
        // C libraries use these to probe whether the kernel supports priority inheritance.
        FUTEX_LOCK_PI | FUTEX_UNLOCK_PI => Err(ENOSYS),
        other => turn::unsupported(task, [other as usize, 0]),
    }
}

/// Blocks on the futex at `word` until a wake-up matches `bits`, or until the simulated time `until_ns`. Fails with
/// `EAGAIN` if the word does not hold `expected`. The seed may also cause a spurious wake-up.
fn wait(task: &mut Task, word: Ptr<u32>, expected: u32, bits: u32, until_ns: u64) -> Result<u32> {
    let wait = Wait { kind: WaitKind::Futex, bits, key: futex_key(task, word) };
    while word.load()? == expected {
        if deadlines::wakes_spuriously(task) {
            return Ok(0);
        }
        waits::wait(task, wait, until_ns, OnSignal::for_deadline(until_ns))?;
        // A signal that did not fail the call with `EINTR` is no wake-up, so the wait starts again.
        if !task.thread().interrupted {
            return Ok(0);
        }
    }
    Err(EAGAIN)
}

/// Wakes up to `max_waiters` threads that wait on the futex at `word` with any of `bits`. Returns how many it woke.
pub fn wake(task: &mut Task, word: Ptr<u32>, bits: u32, max_waiters: u32) -> u32 {
    let key = futex_key(task, word);
    task.schedule().wake_futex(key, bits, max_waiters)
}

pub fn semop(task: &mut Task, set: i32, operations: Ptr<Sembuf>, count: u32) -> Result {
    semtimedop(task, set, operations, count, Ptr::NULL)
}

/// Applies the semaphore operations with `IPC_NOWAIT` added, so that the real call never blocks. If the program set
/// that flag on none of them, the call waits in the model and retries.
pub fn semtimedop(task: &mut Task, set: i32, operations: Ptr<Sembuf>, count: u32, timeout: Ptr<Timespec>) -> Result {
    /// The most semaphore operations in one call. A call with more fails with `EINVAL`.
    const OPERATIONS_MAX: usize = 64;

    let mut buffer = [Sembuf::ZERO; OPERATIONS_MAX];
    let copied = buffer.get_mut(..count as usize).ok_or(EINVAL)?;
    operations.read(copied)?;

    let may_block = copied.iter().all(|operation| operation.sem_flg & IPC_NOWAIT == 0);
    let results_to_retry: &[_] = if may_block { &[Err(EAGAIN)] } else { &[] };
    for operation in copied.iter_mut() {
        operation.sem_flg |= IPC_NOWAIT;
    }

    let until_ns = waits::deadline_from_timeout(task, timeout)?;
    // SAFETY: the call only reads the `count` operations.
    let attempt = |_: &mut Task| unsafe { sys!(__NR_semop, set, lend(copied.as_ptr()), count) };
    let result = waits::retry(task, (until_ns, OnSignal::Interrupt), results_to_retry, attempt);
    task.schedule().changed();
    result
}
