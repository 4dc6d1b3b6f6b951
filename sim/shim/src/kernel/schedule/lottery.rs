//! Picks the next thread, and the threads to starve.
//!
//! Every ready thread has the same chance. But the choice has three rounds, each with its own stream: a machine, one
//! of its processes, and one of that process's threads. A round draws only if it has a choice. So the order of a
//! process's threads does not depend on how many threads of other processes were ready in between.

use super::Schedule;
use crate::kernel::{
    random::Random,
    sources::{Source, split},
};

/// The mean simulated time for which one random set of threads is starved, before the scheduler picks the next set.
const STARVATION_PERIOD_MEAN_NS: u64 = 2_000_000;

impl Schedule {
    /// Picks one of the `count` threads that are eligible to run.
    pub(super) fn pick_in_rounds(&mut self, count: usize, include_starved: bool) -> Option<u32> {
        if count == 1 {
            return self.eligible_threads(include_starved).next();
        }
        let nth = self.random.below(count as u64) as usize;
        let mut winner = self.eligible_threads(include_starved).nth(nth)?;

        let host = self.host_of_thread(winner);
        let on_host = || self.eligible_threads(include_starved).filter(|slot| self.host_of_thread(*slot) == host);
        if on_host().any(|slot| self.process_of_thread(slot) != self.process_of_thread(winner)) {
            let mut stream = self.streams.machine_orders[host];
            winner = self.draw_winner(on_host(), &mut stream)?;
            self.streams.machine_orders[host] = stream;
        }

        let process = self.process_of_thread(winner);
        let in_process =
            || self.eligible_threads(include_starved).filter(|slot| self.process_of_thread(*slot) == process);
        if in_process().any(|slot| slot != winner) {
            let mut stream = self.streams.processes[process].order;
            winner = self.draw_winner(in_process(), &mut stream)?;
            self.streams.processes[process].order = stream;
        }
        Some(winner)
    }

    /// Picks one of the threads in `slots`. The result depends on their names, but not on their slots.
    fn draw_winner(&self, slots: impl Iterator<Item = u32>, stream: &mut Random) -> Option<u32> {
        let draw = stream.draw();
        slots.min_by_key(|slot| split(draw, self.streams.threads[*slot as usize].name))
    }

    fn process_of_thread(&self, slot: u32) -> usize {
        self.threads[slot as usize].process as usize
    }

    fn host_of_thread(&self, slot: u32) -> usize {
        self.processes[self.process_of_thread(slot)].host as usize
    }

    /// Picks the threads that are starved for the rest of the current period. Half of the periods starve about a third
    /// of the threads, and the others starve none.
    ///
    /// The periods depend only on the seed: each fixed window of time is divided into two at a random point.
    pub(super) fn starve_by_name(&mut self) {
        const WINDOW_NS: u64 = 2 * STARVATION_PERIOD_MEAN_NS;

        let window_start_ns = self.now_ns / WINDOW_NS * WINDOW_NS;
        let mut window = self.streams.seeds.stream(Source::ThreadOrder, window_start_ns);
        let boundary_ns = window_start_ns + window.below(WINDOW_NS);
        self.next_starvation_ns = if self.now_ns < boundary_ns { boundary_ns } else { window_start_ns + WINDOW_NS };

        let period_seed = split(window.draw(), self.next_starvation_ns);
        if !Random::new(period_seed).one_in(2) {
            return;
        }
        for (thread, streams) in self.threads[..self.threads_used as usize].iter_mut().zip(&self.streams.threads) {
            if Random::new(split(period_seed, streams.name)).one_in(3) {
                thread.starved_until_ns = self.next_starvation_ns;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::sources::Seeds;

    /// Returns the order in which the three threads of a process run during 6,000 picks. `others` lists the machines of
    /// further programs, which start first.
    fn order_beside(others: &[u32]) -> Vec<usize> {
        let mut schedule = Box::new(Schedule::EMPTY);
        schedule.configure(Seeds::new(1), 0, false);
        for (name, host) in (1..).zip(others).chain([(0, &0)]) {
            schedule.holder = schedule.add_program(*host).expect("there is a slot");
            schedule.name_program(schedule.holder, name);
        }
        let mut threads = vec![schedule.holder];
        for _ in 0..2 {
            let slot = schedule.add_thread(schedule.process()).expect("there is a slot");
            schedule.name_child(slot);
            threads.push(slot);
        }
        let picks = (0..6000).map(|_| schedule.next_thread());
        picks.filter_map(|pick| threads.iter().position(|slot| Some(*slot) == pick)).collect()
    }

    #[test]
    fn other_programs_do_not_change_the_order_of_the_threads_of_a_process() {
        assert_eq!(order_beside(&[])[..100], order_beside(&[0, 1, 1])[..100]);
    }

    #[test]
    fn every_ready_thread_has_the_same_chance() {
        let order = order_beside(&[0, 1, 1]);
        let counts = [0, 1, 2].map(|thread| order.iter().filter(|picked| **picked == thread).count());
        assert!(counts.iter().all(|count| (900..1100).contains(count)), "{counts:?}");
    }
}
