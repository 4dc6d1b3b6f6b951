//! Futexes: threads wait for a word in memory, and others wake them.

use super::{
    queues::Queue,
    schedule::{Key, Schedule, State, Thread, Wait, WaitKind},
};

/// The memory of a [`Key`] from here on belongs to several processes.
pub const SHARED: u64 = 1 << 62;

impl Schedule {
    /// The running thread waits for a futex.
    pub fn wait_futex(&mut self, key: Key, bits: u32, until_ns: u64) {
        self.wait(Wait { kind: WaitKind::Futex, bits, key }, until_ns);
    }

    /// Wakes up to `most` threads, in an order that the seed chooses. Returns their number.
    pub fn wake_futex(&mut self, key: Key, bits: u32, most: u32) -> u32 {
        let waits = |thread: &Thread| waits_for(thread, key) && thread.wait.bits & bits != 0;
        let is_meant = |all: &Self, slot: &u32| waits(&all.threads[*slot as usize]);
        let count = self.queue(Queue::Key(key)).filter(|slot| is_meant(self, slot)).count();
        if count <= most as usize {
            return self.wake(Queue::Key(key), |_, thread| waits(thread));
        }
        for woken in 0..most as usize {
            let nth = self.below(count - woken);
            let chosen = self.queue(Queue::Key(key)).filter(|slot| is_meant(self, slot)).nth(nth);
            self.set_state(chosen.unwrap_or(0), State::Ready);
        }
        most
    }

    /// Moves up to `most` threads from one futex to another. Returns their number.
    pub fn requeue_futex(&mut self, from: Key, to: Key, most: u32) -> u32 {
        let mut moved = 0;
        for slot in 0..self.threads_used {
            if moved < most && waits_for(&self.threads[slot as usize], from) {
                self.update(slot, |thread| thread.wait.key = to);
                moved += 1;
            }
        }
        moved
    }

    /// Threads that wait for a futex in memory of several processes look at it again. A process has
    /// ended, and the real kernel has marked the locks that it held.
    pub fn wake_shared_futexes(&mut self) {
        self.wake_any(|thread| thread.wait.kind == WaitKind::Futex && thread.wait.key.memory >= SHARED);
    }

    /// The same for all futexes of the running process, because one of its threads has ended.
    pub fn wake_own_futexes(&mut self) {
        let process = self.process();
        self.wake_any(|thread| thread.wait.kind == WaitKind::Futex && thread.process == process);
    }
}

fn waits_for(thread: &Thread, key: Key) -> bool {
    thread.state == State::Waiting && thread.wait.kind == WaitKind::Futex && thread.wait.key == key
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::schedule::NEVER;

    const A: Key = Key { memory: 0, place: 4096 };
    const B: Key = Key { memory: 0, place: 8192 };

    fn waiting(count: u32) -> Box<Schedule> {
        let mut schedule = Box::new(Schedule::new(5, 0, false));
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
    fn a_wake_up_reaches_as_many_threads_as_it_says() {
        let mut schedule = waiting(3);
        assert_eq!(schedule.wake_futex(B, !0, 9), 0);
        assert_eq!(schedule.wake_futex(A, !0, 2), 2);
        assert_eq!(schedule.wake_futex(A, !0, 9), 1);
    }

    #[test]
    fn bits_choose_the_threads() {
        let mut schedule = waiting(3);
        assert_eq!(schedule.wake_futex(A, 0b10, 9), 1);
        assert_eq!(schedule.threads[1].state, State::Ready);
    }

    #[test]
    fn requeued_threads_wait_for_the_other_futex() {
        let mut schedule = waiting(3);
        assert_eq!(schedule.requeue_futex(A, B, 2), 2);
        assert_eq!((schedule.wake_futex(B, !0, 9), schedule.wake_futex(A, !0, 9)), (2, 1));
    }
}
