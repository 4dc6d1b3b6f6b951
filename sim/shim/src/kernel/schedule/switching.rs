//! Decides when the running thread gives up the turn, and which thread runs next.
//!
//! The next thread is a random runnable one. If there is none, the simulated time jumps to the next timer. Threads that
//! only yield are always runnable, and would keep the time from advancing, so they get special treatment.

use super::{HARNESS, NEVER, Schedule};
use crate::kernel::queues::Queue;

/// The scheduler never jumps ahead to a timer or timeout that is due at or after this simulated time, which is one year
/// into the run. Such a wait counts as endless, because some programs sleep for days in a loop.
const FOREVER_NS: u64 = 365 * 24 * 3600 * 1_000_000_000;

/// After this many consecutive scheduling attempts that found only yielded threads, the time jumps to the next timer.
/// Otherwise, it would take a huge number of yields to get there.
const IDLE_YIELDS_MAX: u32 = 100;

/// After this many consecutive jumps to the next timer that made no thread runnable, the threads count as deadlocked.
const IDLE_TIME_JUMPS_MAX: u32 = 1_000_000;

/// The time slice in a cluster: the longest simulated time for which a thread runs before others get a chance.
const TIME_SLICE_NS: u64 = 1_000_000;

impl Schedule {
    /// Returns whether the running thread is preempted at the end of its system call, either at random or because its
    /// time slice is over.
    ///
    /// This preempts threads only at system calls. Single-stepping up to 1,024 instructions past some calls found a
    /// lost update in 23 of 400 runs of a test program, compared with none otherwise. But it cost up to two thirds of
    /// the speed, and was not tried on real programs.
    pub fn preempts(&mut self) -> bool {
        let one_in = self.preempt_one_in;
        self.is_slice_over() || self.order_stream().one_in(one_in)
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
            self.starve_by_name();
        }
        for include_starved in [false, true] {
            let count = self.eligible_threads(include_starved).count();
            if count > 0 {
                return self.pick_in_rounds(count, include_starved);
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

    /// Makes all threads that yielded ready again. Returns whether there were any.
    fn release_yielded(&mut self) -> bool {
        self.wake_in_queue(Queue::Yielded, |_, _| true) > 0
    }
}
