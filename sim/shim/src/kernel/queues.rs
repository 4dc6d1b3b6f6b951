//! Finds the threads in a state without a look at all others, so that idle threads cost no time.
//!
//! Each queue is a set of slots, and lists them in their order. Every change of a thread's state goes through
//! [`Schedule::update`], which keeps the queues right.

use super::{
    schedule::{Key, NEVER, Schedule, State, THREADS, Thread, WaitKind},
    trace::mix,
};

const WORD: usize = u64::BITS as usize;
const WORDS: usize = THREADS / WORD;

/// The queues for threads that wait for a key. Keys with the same hash share one.
const BUCKETS: usize = 64;

/// A set of threads.
#[derive(Clone, Copy)]
pub(super) enum Queue {
    Ready,
    Yielded,
    /// Those that wait for any change on their host.
    Change,
    /// Those that wait for this futex or socket, and perhaps others.
    Key(Key),
}

impl Queue {
    fn of(thread: &Thread) -> Option<Self> {
        match (thread.state, thread.wait.kind) {
            (State::Ready, _) => Some(Self::Ready),
            (State::Yielded, _) => Some(Self::Yielded),
            (State::Waiting, WaitKind::Change) if thread.wait.key == Key::NONE => Some(Self::Change),
            (State::Waiting, WaitKind::Change | WaitKind::Futex) => Some(Self::Key(thread.wait.key)),
            _ => None,
        }
    }

    fn index(self) -> usize {
        match self {
            Self::Ready => 0,
            Self::Yielded => 1,
            Self::Change => 2,
            Self::Key(key) => 3 + mix(mix(0, key.memory), key.place) as usize % BUCKETS,
        }
    }
}

/// All queues, and the ends of waits.
#[repr(C)]
pub(super) struct Queues {
    sets: [[u64; WORDS]; 3 + BUCKETS],
    /// The end of each thread's wait, and the first of them in each word of a set.
    until_ns: [[u64; WORD]; WORDS],
    first_ns: [u64; WORDS],
}

impl Queues {
    pub(super) const EMPTY: Self =
        Self { sets: [[0; WORDS]; 3 + BUCKETS], until_ns: [[NEVER; WORD]; WORDS], first_ns: [NEVER; WORDS] };
}

/// The slots that the bits of a word stand for.
pub(super) fn slots(word: usize, bits: u64) -> impl Iterator<Item = u32> + Clone {
    let rests = core::iter::successors(Some(bits), |rest| Some(rest & rest.wrapping_sub(1)));
    rests.take_while(|rest| *rest != 0).map(move |rest| (word * WORD) as u32 + rest.trailing_zeros())
}

impl Schedule {
    /// Adds the thread of the first process.
    pub(super) const fn begin_first_thread(&mut self, tid: u32) {
        self.threads[0] = Thread { tid, ..Thread::ready(0) };
        (self.queues.sets[0][0], self.threads_used, self.last_tid) = (1, 1, tid);
    }

    /// Gives a thread another state.
    pub fn set_state(&mut self, slot: u32, state: State) {
        self.update(slot, |thread| thread.state = state);
    }

    /// Changes the state or the wait of a thread.
    pub(super) fn update(&mut self, slot: u32, change: impl FnOnce(&mut Thread)) {
        let (thread, queues) = (&mut self.threads[slot as usize], &mut self.queues);
        let (word, bit) = (slot as usize / WORD, slot as usize % WORD);
        Queue::of(thread).into_iter().for_each(|queue| queues.sets[queue.index()][word] &= !(1 << bit));
        change(thread);
        Queue::of(thread).into_iter().for_each(|queue| queues.sets[queue.index()][word] |= 1 << bit);
        let until_ns = if thread.state == State::Waiting { thread.until_ns } else { NEVER };
        let (all, first_ns) = (&mut queues.until_ns[word], &mut queues.first_ns[word]);
        let was_first = core::mem::replace(&mut all[bit], until_ns) == *first_ns && *first_ns != NEVER;
        *first_ns = if was_first { all.iter().copied().fold(NEVER, u64::min) } else { until_ns.min(*first_ns) };
    }

    fn words(&self) -> usize {
        (self.threads_used as usize).div_ceil(WORD)
    }

    /// The threads of a queue.
    pub(super) fn queue(&self, queue: Queue) -> impl Iterator<Item = u32> + Clone {
        self.queues.sets[queue.index()][..self.words()].iter().enumerate().flat_map(|(word, bits)| slots(word, *bits))
    }

    /// Makes the threads of a queue ready that `is_meant` chooses. Returns their number.
    pub(super) fn wake(&mut self, queue: Queue, is_meant: impl Fn(&Self, &Thread) -> bool) -> u32 {
        let (index, mut woken) = (queue.index(), 0);
        for word in 0..self.words() {
            for slot in slots(word, self.queues.sets[index][word]) {
                if is_meant(self, &self.threads[slot as usize]) {
                    self.set_state(slot, State::Ready);
                    woken += 1;
                }
            }
        }
        woken
    }

    /// Makes the waiting threads ready that `is_meant` chooses. It looks at all threads.
    pub(super) fn wake_any(&mut self, is_meant: impl Fn(&Thread) -> bool) {
        for slot in 0..self.threads_used {
            let thread = &self.threads[slot as usize];
            if thread.state == State::Waiting && is_meant(thread) {
                self.set_state(slot, State::Ready);
            }
        }
    }

    /// The first end of a wait.
    pub(super) fn first_wait_ns(&self) -> u64 {
        self.queues.first_ns[..self.words()].iter().copied().fold(NEVER, u64::min)
    }

    /// Ends the waits whose time is over.
    pub(super) fn end_waits(&mut self) {
        for word in 0..self.words() {
            for bit in 0..WORD {
                if self.queues.first_ns[word] > self.now_ns {
                    break;
                }
                if self.queues.until_ns[word][bit] <= self.now_ns {
                    self.time_out((word * WORD + bit) as u32);
                }
            }
        }
    }

    /// Ends the wait of a thread as if its time was over.
    pub(crate) fn time_out(&mut self, slot: u32) {
        self.update(slot, |thread| (thread.state, thread.timed_out) = (State::Ready, true));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::{random::Random, schedule::Wait};

    #[test]
    fn the_queues_agree_with_a_look_at_all_threads() {
        let (mut schedule, mut random) = (Box::new(Schedule::new(1, 0, false)), Random::new(7));
        (0..200).for_each(|_| _ = schedule.add_thread(0));
        for _ in 0..3_000 {
            schedule.holder = random.below(200) as u32;
            let key = Key { memory: 0, place: random.below(3) };
            match random.below(4) {
                0 => schedule.set_state(schedule.holder, State::Ready),
                1 => schedule.now_ns += random.below(20),
                _ => schedule.wait(Wait { kind: WaitKind::Change, bits: 0, key }, schedule.now_ns + random.below(999)),
            }
            schedule.end_waits();
            let all = || (0..).zip(&schedule.threads[..200]);
            let waiting = || all().filter(|(_, thread)| thread.state == State::Waiting);
            assert_eq!(schedule.first_wait_ns(), waiting().map(|(_, thread)| thread.until_ns).min().unwrap_or(NEVER));
            assert!(schedule.first_wait_ns() > schedule.now_ns);
            let ready = all().filter(|(_, thread)| thread.state == State::Ready).map(|(slot, _)| slot);
            assert!(schedule.queue(Queue::Ready).eq(ready));
            let changing = waiting().filter(|(_, thread)| thread.wait.key == Key::NONE).map(|(slot, _)| slot);
            assert!(schedule.queue(Queue::Change).eq(changing));
        }
    }
}
