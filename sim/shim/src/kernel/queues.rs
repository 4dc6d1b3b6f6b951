//! Indexes the threads by state and by timeout, so that the scheduler spends no time on threads that are merely asleep.
//!
//! Despite its name, each queue is a bit set of thread slots, and lists them in slot order. Every change to a thread's
//! state or wait must go through [`Schedule::update_thread`], which keeps the index in sync.

use super::{
    bits::set_bits,
    schedule::{Key, NEVER, Schedule, State, THREADS, Thread, WaitKind},
    trace::mix,
};

/// The number of thread slots that one word of a bit set covers.
const SLOTS_PER_WORD: usize = u64::BITS as usize;

/// The number of words in a bit set of thread slots.
const WORDS_PER_SET: usize = THREADS / SLOTS_PER_WORD;

/// The number of the scheduler's thread sets ([`Queue`]s) that are not tied to a futex or socket: `Ready`, `Yielded`
/// and `Change`.
const UNKEYED_QUEUES: usize = 3;

/// The number of queues for threads that wait on a particular futex or socket. Keys with the same hash share a queue.
const KEYED_QUEUES: usize = 64;

/// One of the sets into which the scheduler sorts threads, by their state and by what they wait for, so that it can
/// find them without a scan.
#[derive(Clone, Copy)]
pub(super) enum Queue {
    /// The threads that can run.
    Ready,
    /// The threads that can run, but let the others go first.
    Yielded,
    /// The threads that wait for any change on their machine, such as a pipe becoming readable.
    Change,
    /// The threads that wait on this futex or socket, along with those whose key has the same hash.
    Key(Key),
}

impl Queue {
    /// Returns the queue that a thread belongs in. There is none for a thread that has exited, or that waits only for a
    /// time or for a `vfork` child.
    fn for_thread(thread: &Thread) -> Option<Self> {
        match (thread.state, thread.wait.kind) {
            (State::Ready, _) => Some(Self::Ready),
            (State::Yielded, _) => Some(Self::Yielded),
            (State::Waiting, WaitKind::Change) if thread.wait.key == Key::NONE => Some(Self::Change),
            (State::Waiting, WaitKind::Change | WaitKind::Futex) => Some(Self::Key(thread.wait.key)),
            _ => None,
        }
    }

    /// Returns the index of this queue's bit set in [`Queues::sets`].
    fn index(self) -> usize {
        match self {
            Self::Ready => 0,
            Self::Yielded => 1,
            Self::Change => 2,
            Self::Key(key) => UNKEYED_QUEUES + mix(mix(0, key.memory), key.place) as usize % KEYED_QUEUES,
        }
    }
}

/// The scheduler's index of threads: the members of each [`Queue`], and the timeouts of the waiting threads.
#[repr(C)]
pub(super) struct Queues {
    /// For each queue, a bit set of thread slots.
    sets: [[u64; WORDS_PER_SET]; UNKEYED_QUEUES + KEYED_QUEUES],
    /// The time at which each thread's wait expires, or [`NEVER`] if it is not waiting. Grouped like the bit sets.
    timeouts_ns: [[u64; SLOTS_PER_WORD]; WORDS_PER_SET],
    /// The minimum of each group in `timeouts_ns`, so that a search for expired waits can skip whole groups.
    earliest_timeouts_ns: [u64; WORDS_PER_SET],
}

impl Queues {
    /// The index of a scheduler that has no threads.
    pub(super) const EMPTY: Self = Self {
        sets: [[0; WORDS_PER_SET]; UNKEYED_QUEUES + KEYED_QUEUES],
        timeouts_ns: [[NEVER; SLOTS_PER_WORD]; WORDS_PER_SET],
        earliest_timeouts_ns: [NEVER; WORDS_PER_SET],
    };

    /// Sets the timeout of the thread at `bit` in the group `word`, and updates that group's earliest timeout.
    fn set_timeout(&mut self, word: usize, bit: usize, timeout_ns: u64) {
        let group = &mut self.timeouts_ns[word];
        let earliest_ns = &mut self.earliest_timeouts_ns[word];
        let was_earliest = group[bit] == *earliest_ns && *earliest_ns != NEVER;
        group[bit] = timeout_ns;
        *earliest_ns =
            if was_earliest { group.iter().copied().fold(NEVER, u64::min) } else { timeout_ns.min(*earliest_ns) };
    }
}

/// Returns the thread slots in one word of a bit set, in ascending order. `word` is its index, and `bits` its value.
fn slots_in_word(word: usize, bits: u64) -> impl Iterator<Item = u32> + Clone {
    set_bits(bits).map(move |bit| (word * SLOTS_PER_WORD + bit) as u32)
}

impl Schedule {
    /// Makes slot 0 the ready main thread of the first process. Unlike [`Schedule::add_thread`], this is `const`.
    pub(super) const fn add_first_thread(&mut self, tid: u32) {
        self.threads[0] = Thread { tid, ..Thread::ready(0) };
        // The `Ready` queue is set 0, and slot 0 is the lowest bit of its first word.
        self.queues.sets[0][0] = 1;
        self.threads_used = 1;
        self.last_tid = tid;
    }

    /// Changes the state of the thread in `slot`.
    pub fn set_state(&mut self, slot: u32, state: State) {
        self.update_thread(slot, |thread| thread.state = state);
    }

    /// Applies `change` to the thread in `slot`, and re-indexes it by its new state, wait and timeout.
    pub(super) fn update_thread(&mut self, slot: u32, change: impl FnOnce(&mut Thread)) {
        let thread = &mut self.threads[slot as usize];
        let word = slot as usize / SLOTS_PER_WORD;
        let bit = slot as usize % SLOTS_PER_WORD;

        if let Some(old_queue) = Queue::for_thread(thread) {
            self.queues.sets[old_queue.index()][word] &= !(1 << bit);
        }
        change(thread);
        if let Some(new_queue) = Queue::for_thread(thread) {
            self.queues.sets[new_queue.index()][word] |= 1 << bit;
        }

        let timeout_ns = if thread.state == State::Waiting { thread.until_ns } else { NEVER };
        self.queues.set_timeout(word, bit, timeout_ns);
    }

    /// Returns how many words of a bit set cover the thread slots that have been used. The other words are zero.
    fn words_used(&self) -> usize {
        (self.threads_used as usize).div_ceil(SLOTS_PER_WORD)
    }

    /// Returns the slots of the threads in a queue, in ascending order.
    pub(super) fn queue(&self, queue: Queue) -> impl Iterator<Item = u32> + Clone {
        let words = &self.queues.sets[queue.index()][..self.words_used()];
        words.iter().enumerate().flat_map(|(word, bits)| slots_in_word(word, *bits))
    }

    /// Makes the threads in a queue ready if they satisfy `predicate`. Returns their number.
    pub(super) fn wake_in_queue(&mut self, queue: Queue, predicate: impl Fn(&Self, &Thread) -> bool) -> u32 {
        let index = queue.index();
        let mut woken = 0;
        for word in 0..self.words_used() {
            for slot in slots_in_word(word, self.queues.sets[index][word]) {
                if predicate(self, &self.threads[slot as usize]) {
                    self.set_state(slot, State::Ready);
                    woken += 1;
                }
            }
        }
        woken
    }

    /// Makes every waiting thread ready that satisfies `predicate`. This scans all threads, so prefer
    /// [`Schedule::wake_in_queue`] if they are in one queue.
    pub(super) fn wake_waiting(&mut self, predicate: impl Fn(&Thread) -> bool) {
        for slot in 0..self.threads_used {
            let thread = &self.threads[slot as usize];
            if thread.state == State::Waiting && predicate(thread) {
                self.set_state(slot, State::Ready);
            }
        }
    }

    /// Returns the earliest simulated time at which a thread's wait expires, or [`NEVER`].
    pub(super) fn earliest_timeout_ns(&self) -> u64 {
        self.queues.earliest_timeouts_ns[..self.words_used()].iter().copied().fold(NEVER, u64::min)
    }

    /// Wakes all threads whose wait has expired, and marks them as timed out.
    pub(super) fn expire_waits(&mut self) {
        for word in 0..self.words_used() {
            for bit in 0..SLOTS_PER_WORD {
                // Each wake-up updates the minimum, so the loop stops after the last expired wait in the group.
                if self.queues.earliest_timeouts_ns[word] > self.now_ns {
                    break;
                }
                if self.queues.timeouts_ns[word][bit] <= self.now_ns {
                    self.time_out((word * SLOTS_PER_WORD + bit) as u32);
                }
            }
        }
    }

    /// Wakes the thread in `slot` and marks its wait as timed out, even if the timeout has not been reached.
    pub(crate) fn time_out(&mut self, slot: u32) {
        self.update_thread(slot, |thread| {
            thread.state = State::Ready;
            thread.timed_out = true;
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::{random::Random, schedule::Wait};

    #[test]
    fn the_queues_agree_with_a_scan_of_all_threads() {
        let mut schedule = Box::new(Schedule::EMPTY);
        let mut random = Random::new(7);
        for _ in 0..200 {
            schedule.add_thread(0);
        }
        for _ in 0..3_000 {
            schedule.holder = random.below(200) as u32;
            let key = Key { memory: 0, place: random.below(3) };
            match random.below(4) {
                0 => schedule.set_state(schedule.holder, State::Ready),
                1 => schedule.now_ns += random.below(20),
                _ => schedule.wait(Wait { kind: WaitKind::Change, bits: 0, key }, schedule.now_ns + random.below(999)),
            }
            schedule.expire_waits();

            let threads = || (0..).zip(&schedule.threads[..200]);
            let waiting = || threads().filter(|(_, thread)| thread.state == State::Waiting);
            let earliest_ns = waiting().map(|(_, thread)| thread.until_ns).min().unwrap_or(NEVER);
            assert_eq!(schedule.earliest_timeout_ns(), earliest_ns);
            assert!(schedule.earliest_timeout_ns() > schedule.now_ns);

            let ready = threads().filter(|(_, thread)| thread.state == State::Ready).map(|(slot, _)| slot);
            assert!(schedule.queue(Queue::Ready).eq(ready));
            let unkeyed = waiting().filter(|(_, thread)| thread.wait.key == Key::NONE).map(|(slot, _)| slot);
            assert!(schedule.queue(Queue::Change).eq(unkeyed));
        }
    }
}
