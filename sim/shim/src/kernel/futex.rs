//! Futex waits, wake-ups and requeues.
//!
//! A program's futex calls never reach the real kernel. The shim compares the futex word, and the scheduler keeps track
//! of the waiting threads, so that the seed decides which of them wake up.

use super::{
    queues::Queue,
    schedule::{Key, Schedule, State, Thread, Wait, WaitKind},
};

/// The lowest value of [`Key::memory`] that identifies shared memory. Lower values are the slots of processes.
pub const SHARED: u64 = 1 << 62;

impl Schedule {
    /// Blocks the running thread on a futex until it is woken, or until `until_ns`. `bits` is the bitset that a wake-up
    /// must overlap. This only updates the model, so the thread must then let another one run.
    pub fn wait_futex(&mut self, key: Key, bits: u32, until_ns: u64) {
        self.wait(Wait { kind: WaitKind::Futex, bits, key }, until_ns);
    }

    /// Wakes up to `limit` threads that wait on a futex with a bitset that overlaps `bits`, and returns their number.
    /// If there are more such threads, the seed chooses among them.
    pub fn wake_futex(&mut self, key: Key, bits: u32, limit: u32) -> u32 {
        let matches = |thread: &Thread| is_waiting_on(thread, key) && thread.wait.bits & bits != 0;
        let waiters = self.queue(Queue::Key(key)).filter(|slot| matches(&self.threads[*slot as usize])).count();
        if waiters <= limit as usize {
            return self.wake_in_queue(Queue::Key(key), |_, thread| matches(thread));
        }

        for woken in 0..limit as usize {
            let nth = self.below(waiters - woken);
            let chosen = self.queue(Queue::Key(key)).filter(|slot| matches(&self.threads[*slot as usize])).nth(nth);
            self.set_state(chosen.unwrap_or(0), State::Ready);
        }
        limit
    }

    /// Moves up to `limit` waiting threads from one futex to another, in slot order. Returns their number.
    pub fn requeue_futex(&mut self, from: Key, to: Key, limit: u32) -> u32 {
        let mut moved = 0;
        for slot in 0..self.threads_used {
            if moved < limit && is_waiting_on(&self.threads[slot as usize], from) {
                self.update_thread(slot, |thread| thread.wait.key = to);
                moved += 1;
            }
        }
        moved
    }

    /// Wakes every thread that waits on a futex in shared memory, so that it checks the futex word again.
    ///
    /// This is needed when a process or thread exits. The real kernel marks the robust locks that the dead thread held,
    /// but cannot wake the threads that wait in the model.
    pub fn wake_shared_futexes(&mut self) {
        self.wake_waiting(|thread| thread.wait.kind == WaitKind::Futex && thread.wait.key.memory >= SHARED);
    }

    /// Wakes every thread of the running process that waits on a futex, so that it checks the futex word again. This is
    /// needed when one of its threads exits while it may hold robust locks.
    pub fn wake_own_futexes(&mut self) {
        let process = self.process();
        self.wake_waiting(|thread| thread.wait.kind == WaitKind::Futex && thread.process == process);
    }
}

/// Returns whether a thread is blocked on the futex with this key.
fn is_waiting_on(thread: &Thread, key: Key) -> bool {
    thread.state == State::Waiting && thread.wait.kind == WaitKind::Futex && thread.wait.key == key
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::schedule::NEVER;

    /// The futex on which the threads of [`with_waiters`] wait.
    const A: Key = Key { memory: 0, place: 4096 };
    /// Another futex in the same process, on which no thread waits at first.
    const B: Key = Key { memory: 0, place: 8192 };

    /// Returns a schedule in which `count` threads wait on futex `A`, each with its own bit. One more is running.
    fn with_waiters(count: u32) -> Box<Schedule> {
        let mut schedule = Box::new(Schedule::EMPTY);
        for slot in 0..=count {
            schedule.add_thread(0);
            schedule.holder = slot;
            if slot < count {
                schedule.wait_futex(A, 1 << slot, NEVER);
            }
        }
        schedule
    }

    #[test]
    fn a_wake_up_wakes_at_most_its_limit() {
        let mut schedule = with_waiters(3);
        assert_eq!(schedule.wake_futex(B, !0, 9), 0);
        assert_eq!(schedule.wake_futex(A, !0, 2), 2);
        assert_eq!(schedule.wake_futex(A, !0, 9), 1);
    }

    #[test]
    fn a_wake_up_wakes_only_threads_with_a_matching_bit() {
        let mut schedule = with_waiters(3);
        assert_eq!(schedule.wake_futex(A, 0b10, 9), 1);
        assert_eq!(schedule.threads[1].state, State::Ready);
    }

    #[test]
    fn requeued_threads_wait_for_the_other_futex() {
        let mut schedule = with_waiters(3);
        assert_eq!(schedule.requeue_futex(A, B, 2), 2);
        assert_eq!((schedule.wake_futex(B, !0, 9), schedule.wake_futex(A, !0, 9)), (2, 1));
    }
}
