//! Calls with which threads wait for each other: futexes and semaphores.

use super::shared;
use crate::{
    deadlines,
    kernel::schedule::{Key, Wait, WaitKind},
    prelude::*,
};

/// The place of a futex. In shared memory, all processes mean the same one.
fn key(task: &Task, word: Ptr<u32>) -> Key {
    let own = Key { memory: task.kernel.schedule.process().into(), place: word.address() as u64 };
    shared::find(task, word.address()).unwrap_or(own)
}

/// Operations that requeue take a number in place of `timeout`.
pub fn futex(
    task: &mut Task,
    word: Ptr<u32>,
    operation: u32,
    value: u32,
    timeout: Ptr<Timespec>,
    second: Ptr<u32>,
    third: u32,
) -> Result<u32> {
    match operation & !(FUTEX_PRIVATE_FLAG | FUTEX_CLOCK_REALTIME) {
        FUTEX_WAIT => wait(task, word, value, FUTEX_BITSET_MATCH_ANY, waits::after_timeout(task, timeout)?),
        FUTEX_WAIT_BITSET => {
            let at = |time: Timespec| waits::at(task, time.ns(), operation & FUTEX_CLOCK_REALTIME != 0);
            let until_ns = timeout.load_optional()?.map_or(NEVER, at);
            wait(task, word, value, third, until_ns)
        }
        FUTEX_WAKE => Ok(wake(task, word, FUTEX_BITSET_MATCH_ANY, value)),
        FUTEX_WAKE_BITSET => Ok(wake(task, word, third, value)),
        FUTEX_CMP_REQUEUE if word.load()? != third => Err(EAGAIN),
        command @ (FUTEX_REQUEUE | FUTEX_CMP_REQUEUE) => {
            let (woken, from, to) =
                (wake(task, word, FUTEX_BITSET_MATCH_ANY, value), key(task, word), key(task, second));
            let moved = task.schedule().requeue_futex(from, to, timeout.address() as u32);
            Ok(woken + if command == FUTEX_CMP_REQUEUE { moved } else { 0 })
        }
        // C libraries ask with these whether the kernel has inheritance of priority.
        FUTEX_LOCK_PI | FUTEX_UNLOCK_PI => Err(ENOSYS),
        other => turn::unsupported(task, [other as usize, 0]),
    }
}

fn wait(task: &mut Task, word: Ptr<u32>, value: u32, bits: u32, until_ns: u64) -> Result<u32> {
    let wait = Wait { kind: WaitKind::Futex, bits, key: key(task, word) };
    while word.load()? == value {
        if deadlines::wakes_spuriously(task) {
            return Ok(0);
        }
        waits::wait(task, wait, until_ns, Signals::with_limit(until_ns))?;
        // A signal without a handler does not end the wait.
        if !task.thread().interrupted {
            return Ok(0);
        }
    }
    Err(EAGAIN)
}

/// Wakes up to `most` threads. Returns their number.
pub fn wake(task: &mut Task, word: Ptr<u32>, bits: u32, most: u32) -> u32 {
    let key = key(task, word);
    task.schedule().wake_futex(key, bits, most)
}

pub fn semop(task: &mut Task, set: i32, operations: Ptr<Sembuf>, count: u32) -> Result {
    semtimedop(task, set, operations, count, Ptr::NULL)
}

/// The operations say themselves whether they wait.
pub fn semtimedop(task: &mut Task, set: i32, operations: Ptr<Sembuf>, count: u32, timeout: Ptr<Timespec>) -> Result {
    let mut all = [Sembuf::ZERO; 64];
    let all = all.get_mut(..count as usize).ok_or(EINVAL)?;
    operations.read(all)?;
    let busy: &[_] = if all.iter().all(|operation| operation.sem_flg & IPC_NOWAIT == 0) { &[Err(EAGAIN)] } else { &[] };
    all.iter_mut().for_each(|operation| operation.sem_flg |= IPC_NOWAIT);
    // SAFETY: the call only reads the operations.
    let attempt = |_: &mut Task| unsafe { sys!(__NR_semop, set, lend(all.as_ptr()), count) };
    let result = waits::retry(task, (waits::after_timeout(task, timeout)?, Signals::End), busy, attempt);
    task.schedule().changed();
    result
}
