//! Tests the runner with a backend that finishes in random order, loses workers and times out.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use super::*;
use crate::{
    Plan, Seed,
    counter::Counter,
    pool::WORKER_LOST,
    run::RUN_TIMEOUT,
    verdict::{Class, Verdict},
};

/// Ends the run of seed `n` as the `n`-th letter of `script` says, after a random time.
struct Fake<'a> {
    script: &'static str,
    lanes: usize,
    started: &'a AtomicU64,
}

fn result(letter: u8) -> Outcome {
    let (class, check) = match letter {
        b'p' => (Class::Pass, ""),
        b'f' => (Class::Safety, "original"),
        b'o' => (Class::Safety, "other"),
        b'u' => (Class::Unarmed, "trigger"),
        b't' => (Class::Harness, RUN_TIMEOUT),
        b'l' => (Class::Harness, WORKER_LOST),
        _ => (Class::Harness, "setup"),
    };
    let mut result = Outcome::harness("", "");
    result.set_verdict(Verdict::new(class, check, "", 0, 0, 0));
    result.stats.steps = 10;
    result
}

impl Executor for Fake<'_> {
    fn lanes(&self) -> usize {
        self.lanes
    }

    fn execute(&self, lane: usize, job: &Job, stop: &AtomicBool) -> io::Result<Option<FinishedJob>> {
        let mut stream = Seed::new(self.started.fetch_add(1, Relaxed) + lane as u64).stream();
        std::thread::sleep(Duration::from_micros(stream.below(2000)));
        match self.script.as_bytes()[job.number as usize] {
            b'h' => {
                while !stop.load(Relaxed) {
                    std::thread::yield_now();
                }
                Ok(None)
            }
            // An interrupt, once the runs that started beside this one are over.
            b'i' => {
                while self.started.load(Relaxed) < self.script.len() as u64 {
                    std::thread::yield_now();
                }
                Ok(None)
            }
            b'e' => Err(io::Error::other("no worker starts")),
            letter => Ok(Some(FinishedJob::new(job.number, result(letter), String::new()))),
        }
    }
}

/// Calls `test` with an experiment and one variant for each letter, for several numbers of lanes.
fn with_lanes(lanes: &[usize], script: &'static str, test: impl Fn(Experiment<'_>, Vec<AnyPlan>, &AtomicU64)) {
    let plan = AnyPlan::from_typed(&Plan::<Counter>::new("hand-written", 0, ()));
    for &lanes in lanes {
        let started = AtomicU64::new(0);
        let variants = (0..script.len() as u64).map(|seed| AnyPlan { seed, ..plan.clone() }).collect();
        test(Experiment::on(Fake { script, lanes, started: &started }).about(&result(b'f')), variants, &started);
    }
}

const LANES: &[usize] = &[1, 2, 5, 16];

fn is_same(answer: Answer, _: &Outcome) -> bool {
    answer == Answer::Same
}

#[test]
fn answers_come_in_order() {
    use {Answer::*, Why::*};
    with_lanes(LANES, "pfoutlxpfoutlx", |mut experiment, variants, _| {
        let mut answers = Vec::new();
        let ending = experiment.each(variants, |rerun| {
            assert_eq!((rerun.position, rerun.done.number), (answers.len(), rerun.plan.seed));
            answers.push(rerun.answer);
            ControlFlow::Continue(())
        });
        let expected = [Passes, Same, Other, Unknown(MissedTrigger), Unknown(Host), Unknown(Host), Unknown(NoVerdict)];
        assert_eq!((ending.unwrap(), answers), (Ending::Exhausted, expected.repeat(2)));
        assert_eq!(experiment.host_failures(), 4);
    });
}

#[test]
fn the_first_variant_wins_and_later_runs_cost_nothing() {
    with_lanes(LANES, "potlpffhhf", |mut experiment, variants, _| {
        assert_eq!(experiment.first(variants, is_same).unwrap().ok().unwrap().position, 5);
        assert_eq!(experiment.runs(), 6);
    });
}

#[test]
fn one_lane_builds_and_starts_no_variant_in_vain() {
    with_lanes(&[1], "ppfppp", |mut experiment, variants, started| {
        let mut built = 0;
        assert!(experiment.first(variants.into_iter().inspect(|_| built += 1), is_same).unwrap().is_ok());
        assert_eq!((built, started.load(Relaxed)), (3, 3));
    });
}

#[test]
fn a_rejected_variant_runs_again_only_if_the_host_ended_it() {
    with_lanes(LANES, "potlu", |mut experiment, variants, started| {
        for runs in [5, 7] {
            let twice = variants.iter().chain(&variants).cloned();
            assert_eq!(experiment.first(twice, is_same).unwrap().err(), Some(Ending::Exhausted));
            assert_eq!(started.load(Relaxed), runs);
        }
    });
}

#[test]
fn a_budget_ends_at_the_same_run_with_any_number_of_lanes() {
    for (runs, work, ending, delivered) in [
        (3, u64::MAX, Ending::BudgetSpent, 3),
        (u64::MAX, 35, Ending::BudgetSpent, 4),
        (0, u64::MAX, Ending::BudgetSpent, 0),
        (6, 60, Ending::Exhausted, 6),
    ] {
        with_lanes(LANES, "pppppp", |experiment, variants, _| {
            let mut experiment = experiment.within(Budget { runs, work });
            assert_eq!(experiment.each(variants.clone(), |_| ControlFlow::Continue(())).unwrap(), ending);
            assert_eq!(experiment.runs(), delivered);
            assert_eq!(experiment.count(variants, |_| false).unwrap(), None);
        });
    }
}

#[test]
fn runs_without_a_verdict_enter_no_rate() {
    with_lanes(LANES, "ftlpfosu", |mut experiment, variants, _| {
        assert_eq!(experiment.count(variants, |_| false).unwrap(), Some(Counts { same: 2, different: 3, lost: 3 }));
    });
}

#[test]
fn the_deadline_ends_a_run_that_hangs() {
    with_lanes(LANES, "hf", |mut experiment, variants, _| {
        experiment.set_deadline(Some(Instant::now() + Duration::from_millis(20)));
        assert_eq!(experiment.first(variants, is_same).unwrap().err(), Some(Ending::OutOfTime));
    });
}

#[test]
fn an_interrupt_keeps_a_violation_that_was_ahead_of_its_turn() {
    with_lanes(&[2], "ifh", |mut experiment, variants, _| {
        assert_eq!(experiment.each(variants, |_| unreachable!("the first run never ends")).unwrap(), Ending::OutOfTime);
        assert_eq!(Vec::from_iter(experiment.take_early().iter().map(|rerun| rerun.answer)), [Answer::Same]);
    });
}

#[test]
fn an_error_of_the_executor_ends_all_runs() {
    with_lanes(LANES, "pehh", |mut experiment, variants, _| assert!(experiment.count(variants, |_| false).is_err()));
}
