//! Tests for how the scheduler orders threads and advances the time.

use super::*;

/// Returns a scheduler with one process that has `threads` ready threads.
fn with_threads(seed: u64, threads: u32) -> Box<Schedule> {
    let mut schedule = Box::new(Schedule::EMPTY);
    schedule.configure(Seeds::new(seed), 0, false);
    schedule.processes_used = 1;
    for _ in 0..threads {
        let slot = schedule.add_thread(0).expect("there is a slot");
        schedule.name_program(slot, slot.into());
    }
    schedule
}

#[test]
fn the_seed_chooses_the_order() {
    let order = |seed| {
        let mut schedule = with_threads(seed, 4);
        (0..64).map(|_| schedule.next_thread()).collect::<Vec<_>>()
    };
    assert_eq!(order(1), order(1));
    assert_ne!(order(1), order(2));
    assert!((0..4).all(|thread| order(1).contains(&Some(thread))));
}

#[test]
fn time_jumps_to_the_next_timer_only_if_all_threads_wait() {
    let mut schedule = with_threads(1, 2);
    let start_ns = schedule.now_ns;
    schedule.wait(Wait::SLEEP, start_ns + 500);
    assert_eq!((schedule.next_thread(), schedule.now_ns), (Some(1), start_ns));
    schedule.holder = 1;
    schedule.wait(Wait::SLEEP, NEVER);
    assert_eq!((schedule.next_thread(), schedule.now_ns), (Some(0), start_ns + 500));
    assert!(schedule.threads[0].timed_out);
    schedule.holder = 0;
    schedule.wait(Wait::SLEEP, NEVER);
    assert_eq!(schedule.next_thread(), None);
}

#[test]
fn a_thread_that_yields_lets_others_run_first() {
    let mut schedule = with_threads(3, 2);
    for _ in 0..20 {
        schedule.holder = 0;
        schedule.set_state(0, State::Yielded);
        assert_eq!(schedule.next_thread(), Some(1));
    }
}
