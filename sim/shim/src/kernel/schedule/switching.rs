//! Decides when the running thread gives up the turn, and which thread runs next.
//!
//! The next thread is a random runnable one. If there is none, the simulated time jumps to the next timer. Threads that
//! only yield or spin are always runnable, and would keep the time from advancing, so they get special treatment.

use super::{HARNESS, NEVER, Schedule, State, Wait};
use crate::kernel::queues::Queue;

/// The scheduler never jumps ahead to a timer or timeout that is due at or after this simulated time, which is one year
/// into the run. Such a wait counts as endless, because some programs sleep for days in a loop.
const FOREVER_NS: u64 = 365 * 24 * 3600 * 1_000_000_000;

/// After this many consecutive scheduling attempts that found only yielded threads, the time jumps to the next timer.
/// Otherwise, it would take a huge number of yields to get there.
const IDLE_YIELDS_MAX: u32 = 100;

/// After this many consecutive jumps to the next timer that made no thread runnable, the threads count as deadlocked.
const IDLE_TIME_JUMPS_MAX: u32 = 1_000_000;

/// A busy-waiting thread sleeps instead of yielding once it has yielded this many times without any thread making a
/// system call in between. Otherwise, the simulated time would never advance.
const IDLE_SPINS_MAX: u32 = 32;

/// The first sleep of a busy-waiting thread that has reached [`IDLE_SPINS_MAX`].
const SPIN_SLEEP_MIN_NS: u64 = 100_000;

/// The sleep of a busy-waiting thread doubles each time that it has slept this many times.
const SPIN_SLEEPS_PER_DOUBLING: u32 = 4;

/// The sleep of a busy-waiting thread doubles at most this many times, to about 26 ms.
const SPIN_SLEEP_DOUBLINGS_MAX: u32 = 8;

/// The time slice in a cluster: the longest simulated time for which a thread runs before others get a chance.
const TIME_SLICE_NS: u64 = 1_000_000;

/// The mean simulated time for which one random set of threads is starved, before the scheduler picks the next set.
pub(super) const STARVATION_PERIOD_MEAN_NS: u64 = 2_000_000;

impl Schedule {
    /// Returns whether the running thread is preempted at the end of its system call, either at random or because its
    /// time slice is over.
    ///
    /// This preempts threads only at system calls. Single-stepping up to 1,024 instructions past some calls found a
    /// lost update in 23 of 400 runs of a test program, compared with none otherwise. But it cost up to two thirds of
    /// the speed, and was not tried on real programs.
    pub fn preempts(&mut self) -> bool {
        let one_in = self.preempt_one_in;
        // A thread with its own stream always draws, so that its choices do not depend on when other programs start.
        let draws = self.threads_used > 1 || self.streams.seeds.is_some();
        self.is_slice_over() || (draws && self.order_stream().one_in(one_in))
    }

    /// Returns whether the running thread must let others run although it has not blocked. That is the case if the
    /// harness is due to run, or if the thread used up its time slice in a cluster. A used-up slice is replaced by a
    /// new one.
    pub fn is_slice_over(&mut self) -> bool {
        if self.harness_ns <= self.now_ns {
            return true;
        }
        let is_cluster = self.harness_ns != NEVER;
        let is_over = is_cluster && self.now_ns >= self.slice_end_ns;
        if is_over {
            self.slice_end_ns = self.now_ns + TIME_SLICE_NS;
        }
        is_over
    }

    /// Chooses the thread that runs next, advancing the simulated time if none can run yet. Returns its slot, which is
    /// [`HARNESS`] if the harness is due to run, or `None` if all threads are blocked and no timer will wake one.
    pub fn next_thread(&mut self) -> Option<u32> {
        loop {
            if self.harness_ns <= self.now_ns {
                return Some(HARNESS);
            }
            self.ring();
            self.expire_waits();

            if let Some(chosen) = self.pick_ready_thread() {
                self.release_yielded();
                self.idle_yields = 0;
                self.idle_time_jumps = 0;
                self.slice_end_ns = self.now_ns + TIME_SLICE_NS;
                if self.skip_idle_poller(chosen) {
                    continue;
                }
                return Some(chosen);
            }

            // No thread is ready, so try those that yielded.
            let has_yielded = self.release_yielded();
            let next_ns = self.next_timer_ns();
            if has_yielded {
                self.idle_yields += 1;
                if self.idle_yields < IDLE_YIELDS_MAX || next_ns == NEVER {
                    continue;
                }
            }

            self.idle_time_jumps += 1;
            if next_ns == NEVER || self.idle_time_jumps > IDLE_TIME_JUMPS_MAX {
                return None;
            }
            self.now_ns = self.now_ns.max(next_ns);
            self.idle_yields = 0;
        }
    }

    /// Returns the earliest simulated time at which a thread can run without an action of the harness.
    pub fn idle_until_ns(&self) -> u64 {
        let is_busy = [Queue::Ready, Queue::Yielded].into_iter().any(|queue| self.queue(queue).next().is_some());
        if is_busy { self.now_ns } else { self.earliest_timeout_ns().min(self.alarm_ns) }
    }

    /// Returns the next simulated time at which a wait expires, a timer fires or the harness must run. Returns
    /// [`NEVER`] if there is none.
    fn next_timer_ns(&self) -> u64 {
        let next_ns = self.earliest_timeout_ns().min(self.alarm_ns);
        if next_ns < FOREVER_NS { next_ns.min(self.harness_ns) } else { self.harness_ns }
    }

    /// Picks a random ready thread whose process is not stopped and whose machine is not paused. A starved thread is
    /// picked only if there is no other.
    fn pick_ready_thread(&mut self) -> Option<u32> {
        if self.starves_threads && self.now_ns >= self.next_starvation_ns {
            match self.seeds() {
                Some(seeds) => self.starve_by_name(seeds),
                None => self.start_starvation_period(),
            }
        }
        for include_starved in [false, true] {
            let count = self.eligible_threads(include_starved).count();
            if count > 0 {
                if self.streams.seeds.is_some() {
                    return self.pick_in_rounds(count, include_starved);
                }
                let nth = self.below(count);
                return self.eligible_threads(include_starved).nth(nth);
            }
        }
        None
    }

    /// Returns the slots of the ready threads whose process is not stopped and whose machine is not paused. Threads
    /// that the scheduler is currently starving are left out unless `include_starved` is true.
    pub(super) fn eligible_threads(&self, include_starved: bool) -> impl Iterator<Item = u32> {
        self.queue(Queue::Ready).filter(move |slot| {
            let thread = &self.threads[*slot as usize];
            let process = &self.processes[thread.process as usize];
            let is_suspended = process.stopped_by != 0 || self.paused_hosts >> process.host & 1 != 0;
            let is_starved = thread.starved_until_ns > self.now_ns;
            !is_suspended && (include_starved || !is_starved)
        })
    }

    /// Starts a period of random length, and picks the threads that run in it only if no other thread can. Half of the
    /// periods starve about a third of the threads, and the others starve none.
    fn start_starvation_period(&mut self) {
        let period_ns = self.random.below(2 * STARVATION_PERIOD_MEAN_NS) + 1;
        self.next_starvation_ns = self.now_ns + period_ns;
        if !self.random.one_in(2) {
            return;
        }
        for thread in &mut self.threads[..self.threads_used as usize] {
            if self.random.one_in(3) {
                thread.starved_until_ns = self.next_starvation_ns;
            }
        }
    }

    /// Makes all threads that yielded ready again. Returns whether there were any.
    fn release_yielded(&mut self) -> bool {
        self.wake_in_queue(Queue::Yielded, |_, _| true) > 0
    }

    /// Handles a *spin*: the running thread is busy-waiting without making system calls, and is about to let others
    /// run.
    ///
    /// If other threads are ready, they run first. Otherwise, the thread sleeps until the next timer. If all ready
    /// threads keep spinning, they sleep for growing periods.
    pub fn spin(&mut self) {
        // Spinning takes no simulated time, so a starved thread would stay starved forever.
        for thread in &mut self.threads[..self.threads_used as usize] {
            thread.starved_until_ns = 0;
        }

        let is_idle = self.last_spin == self.calls;
        self.calls += 1;
        self.last_spin = self.calls;
        if is_idle {
            self.idle_spins[self.holder as usize] += 1;
        }
        let idle_spins = self.idle_spins[self.holder as usize];

        // The running thread is itself in the queue.
        let others_are_ready = self.queue(Queue::Ready).nth(1).is_some();
        if !others_are_ready {
            let until_ns = self.next_timer_ns();
            if until_ns != NEVER {
                self.wait(Wait::SLEEP, until_ns);
            }
        } else if is_idle && idle_spins >= IDLE_SPINS_MAX {
            // Threads that only pass the turn to each other would keep the time from advancing.
            let doublings = ((idle_spins - IDLE_SPINS_MAX) / SPIN_SLEEPS_PER_DOUBLING).min(SPIN_SLEEP_DOUBLINGS_MAX);
            self.wait(Wait::SLEEP, self.now_ns + (SPIN_SLEEP_MIN_NS << doublings));
        } else {
            self.set_state(self.holder, State::Yielded);
        }
    }

    /// Randomly chooses the instruction in a busy-wait loop at which the thread lets others run. Returns the number of
    /// single steps from the first of `addresses` to that instruction.
    ///
    /// `addresses` lists the instructions of one or more iterations. Where that list starts depends on real time, so
    /// the chosen instruction must not depend on it.
    pub fn choose_in_loop(&mut self, addresses: &[usize]) -> usize {
        let iteration = shortest_period(addresses);
        let canonical_start = smallest_rotation(iteration);
        (canonical_start + self.below(iteration.len())) % iteration.len().max(1)
    }
}

/// Returns the shortest prefix of which `addresses` is a repetition, that is, one iteration of a spin loop. The list
/// can cover several iterations, because it may take that long for the registers to repeat.
fn shortest_period(addresses: &[usize]) -> &[usize] {
    let is_period = |length: &usize| addresses.chunks(*length).all(|chunk| chunk == &addresses[..*length]);
    let length = (1..=addresses.len()).find(is_period).unwrap_or(0);
    &addresses[..length]
}

/// Returns the index at which the lexicographically smallest rotation of a loop's instruction addresses starts. It
/// identifies the same instruction wherever in the loop the list begins.
fn smallest_rotation(addresses: &[usize]) -> usize {
    let rotation = |start: usize| addresses[start..].iter().chain(&addresses[..start]);
    (0..addresses.len()).min_by(|&one, &other| rotation(one).cmp(rotation(other))).unwrap_or(0)
}
