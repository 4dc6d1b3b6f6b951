//! Finds out what the failure of a standalone test depends on, by changing one source of variation at a time.
//!
//! Almost any change can make a race disappear, so one passing rerun proves little. A source gets the blame only if the
//! failure also survives changes to the order of threads. Delays get it only if several runs without them pass.

use std::{cell::RefCell, ops::Range, rc::Rc};

use harness::{
    Outcome, Plan,
    cases::{
        CaseOutcome, TIMING_ASSUMPTIONS,
        cause::{Cause, Diagnosis, RACE_DELAY_MAX},
    },
    plan::{Knob, Nanos},
    pool::interrupt,
};

use crate::{
    run::used::RunNotes,
    spec::{Installed, knobs},
};

/// How many values of a source an experiment tries.
const VARIANTS: u64 = 6;

/// The number of variants for a run with more than [`CHEAP_RUN_CALLS_MAX`] system calls.
const EXPENSIVE_VARIANTS: u64 = 2;

/// A run with at most this many system calls costs little more than its start.
const CHEAP_RUN_CALLS_MAX: u64 = 20_000;

/// The number of reruns that must agree before a source gets the blame.
const CONFIRMATIONS: u64 = 3;

/// The number of variants in a search for rare inputs. A small Go map has its unusual order only one time in eight.
const RARE_INPUT_VARIANTS: u64 = 36;

/// If a failure recurs this often with delays, and never without them, the chance of a coincidence is 1 in 128.
const RECURRENCES: usize = 7;

/// Each variant moves the clock by this much, which changes every digit of the time of day.
const CLOCK_SHIFT_NS: u64 = 19_037_371_234_567;

/// The spare time that a case gets after the delays stop, in addition to its duration without delays.
const SPARE_TIME: Nanos = Nanos::secs(1);

/// The length that the longest delay has on a slowed clock.
const SLOW_CLOCK_DELAY: Nanos = Nanos(100_000);

/// The factor by which the clock is slowed for delays that are barely long enough to cause the failure.
const MILD_SLOWDOWN: u64 = 8;

/// The knobs that limit how long a thread is held up.
const DELAY_KNOBS: [Knob<Nanos>; 3] = [knobs::DELAY, knobs::STALL, knobs::SYNC_TIME];

type TestPlan = Plan<Installed>;

/// If `known` accepts timing assumptions, returns the fingerprints of the failures in `result` that are such.
pub fn accepted_timing_assumptions(
    plan: &TestPlan,
    result: &Outcome,
    run: &dyn Fn(&TestPlan) -> Outcome,
) -> Vec<String> {
    if plan.setup.standalone_test().is_none() || plan.setup.known.iter().all(|entry| entry.text() != TIMING_ASSUMPTIONS)
    {
        return Vec::new();
    }
    let reruns = Reruns::new(plan, result, run);
    let mut fingerprints = RunNotes::from_result(result).test.unwrap_or_default().failed_cases;
    fingerprints.retain(|fingerprint| reruns.diagnose(fingerprint).0.cause == Cause::Timing);
    fingerprints
}

/// A source of variation other than threads.
#[derive(Clone, Copy)]
enum Input {
    Port,
    Clock,
    DirectoryOrder,
    Random,
}

impl Input {
    /// Random numbers come last, because they also influence file names and the schedulers of runtimes.
    const ALL: [Self; 4] = [Self::Port, Self::Clock, Self::DirectoryOrder, Self::Random];

    /// Returns the plan with only this source changed. Variants count from 1.
    fn vary(self, plan: &TestPlan, variant: u64) -> TestPlan {
        match self {
            Self::Port => {
                let mut plan = plan.clone();
                plan.knobs.reset(knobs::PORT_SEED.name());
                plan
            }
            Self::Clock => with_later_clock(plan, variant * CLOCK_SHIFT_NS),
            Self::DirectoryOrder => reseeded(plan, knobs::DIRECTORY_SEED, variant),
            Self::Random => reseeded(plan, knobs::RANDOM_SEED, variant),
        }
    }

    fn cause(self) -> Cause {
        match self {
            Self::Port => Cause::Port,
            Self::Clock => Cause::Clock,
            Self::DirectoryOrder => Cause::DirectoryOrder,
            Self::Random => Cause::Random,
        }
    }
}

/// Runs variants of one failing plan, each at most once, so that the failures of a run share their experiments.
pub struct Reruns<'a> {
    plan: TestPlan,
    run: &'a dyn Fn(&TestPlan) -> Outcome,
    results: RefCell<Vec<(TestPlan, Rc<Outcome>)>>,
}

impl<'a> Reruns<'a> {
    /// Prepares experiments on `plan`, which had this `result`.
    pub fn new(plan: &TestPlan, result: &Outcome, run: &'a dyn Fn(&TestPlan) -> Outcome) -> Self {
        let plan = Plan { trigger: Vec::new(), recorded: None, ..plan.clone() };
        Self { results: RefCell::new(vec![(plan.clone(), Rc::new(result.clone()))]), plan, run }
    }

    /// Finds the cause of the failure with this fingerprint. Also returns the plan with the shortest delays that
    /// still has the failure.
    pub fn diagnose(&self, fingerprint: &str) -> (Diagnosis, TestPlan) {
        let result = self.result(&self.plan);
        let failure = result.failures.iter().find(|failure| failure.fingerprint == fingerprint);
        let case = failure.and_then(|failure| failure.details.subject.as_ref()).map(|subject| &*subject.name);
        let variants = if result.stats.steps > CHEAP_RUN_CALLS_MAX { EXPENSIVE_VARIANTS } else { VARIANTS };
        let mut plan = self.plan.clone();
        let diagnosis = Experiment { reruns: self, fingerprint, case, variants }.diagnose(&mut plan);
        (if interrupt::happened() { Diagnosis::new(Cause::Inconclusive) } else { diagnosis }, plan)
    }

    /// Returns the result of a variant of the plan.
    pub fn result(&self, plan: &TestPlan) -> Rc<Outcome> {
        if let Some((_, result)) = self.results.borrow().iter().find(|(earlier, _)| earlier.knobs == plan.knobs) {
            return Rc::clone(result);
        }
        if interrupt::happened() {
            return Rc::new(Outcome::harness("interrupted", "the command was interrupted"));
        }
        let result = Rc::new((self.run)(plan));
        self.results.borrow_mut().push((plan.clone(), Rc::clone(&result)));
        result
    }

    /// Returns the number of system calls in all variants so far.
    pub fn spent_calls(&self) -> u64 {
        self.results.borrow().iter().skip(1).map(|(_, result)| result.stats.steps).sum()
    }

    /// Whether a variant of the plan has the failure with this fingerprint.
    pub fn fails(&self, plan: &TestPlan, fingerprint: &str) -> bool {
        self.result(plan).failures.iter().any(|failure| failure.fingerprint == fingerprint)
    }
}

/// The search for the cause of one failure.
struct Experiment<'a> {
    reruns: &'a Reruns<'a>,
    fingerprint: &'a str,
    /// The name of the failing case, unless the test failed as a whole.
    case: Option<&'a str>,
    /// How many values of each source to try.
    variants: u64,
}

impl Experiment<'_> {
    /// Finds the cause, and shortens the delays of `plan` on the way.
    fn diagnose(&self, plan: &mut TestPlan) -> Diagnosis {
        let undelayed = with_delay_limit(plan, Nanos::ZERO);
        if self.fails(&undelayed) {
            return self.diagnose_undelayed(&undelayed);
        }
        if !self.passes(&undelayed) {
            return inconclusive("without delays, it has no result or fails in another way");
        }

        // The delays may only have changed which time, port or random number the case got.
        let is_sensitive = !(1..=self.variants / 2).all(|variant| self.fails(&with_other_inputs(plan, variant)));
        if is_sensitive {
            if self.passes(&Input::Port.vary(plan, 1)) {
                return Diagnosis::new(Cause::Port);
            }
            if self.needs_time_of_day(plan) {
                return Diagnosis::new(Cause::Clock);
            }
            if let Some(failing) = self.find_failing_inputs(&undelayed) {
                return self.diagnose_undelayed(&failing);
            }
        }
        let original = plan.clone();
        let diagnosis = self.diagnose_delays(plan, &undelayed);
        if is_sensitive && self.variants == VARIANTS && !self.is_stuck(&original, &undelayed) {
            return self.rule_out_rare_inputs(&original, &undelayed, diagnosis);
        }
        diagnosis
    }

    /// Checks a `diagnosis` that blames the delays of `plan`. They may just have led the case to an unlucky random
    /// number, in which case other inputs fail as often without delays as with them.
    fn rule_out_rare_inputs(&self, plan: &TestPlan, undelayed: &TestPlan, diagnosis: Diagnosis) -> Diagnosis {
        // More delays break a real timeout more often.
        let mut busy = plan.clone();
        busy.knobs.set(knobs::DELAY, self.longest_delay(plan));
        busy.knobs.set(knobs::DELAY_PERCENT, 100);

        let mut recurrences = 0;
        for variant in 1..=RARE_INPUT_VARIANTS {
            let control = with_other_inputs(undelayed, variant);
            if self.fails(&control) {
                return self.diagnose_undelayed(&control);
            }
            let delayed = if variant.is_multiple_of(2) { &busy } else { plan };
            recurrences += usize::from(self.fails(&with_other_inputs(delayed, variant)));
            if recurrences == RECURRENCES {
                return diagnosis;
            }
        }
        // A race can be this rare. Only a timing assumption needs proof, because `known` may tolerate it.
        if diagnosis.cause == Cause::Timing {
            return inconclusive("it needs both these delays and these random numbers or other inputs");
        }
        diagnosis
    }

    /// Finds the cause of a failure that `plan` has without any delay.
    fn diagnose_undelayed(&self, plan: &TestPlan) -> Diagnosis {
        let mut serial = plan.clone();
        serial.knobs.set(knobs::TEST_THREADS, 1);
        let Some(input) = self.find_needed_input(plan) else {
            let mut stalled = plan.clone();
            stalled.knobs.set(knobs::STALL, RACE_DELAY_MAX);
            let passes_reordered =
                |plan| (1..=VARIANTS).any(|variant| self.passes(&reseeded(plan, knobs::THREAD_SEED, variant)));
            if passes_reordered(plan) || passes_reordered(&stalled) || self.passes(&serial) {
                return delayed(Cause::Race, Nanos::ZERO);
            }
            return inconclusive("no single change makes it pass");
        };
        if matches!(input, Input::Port) || self.survives_reordering(plan) {
            return Diagnosis::new(input.cause());
        }
        if self.needs_time_of_day(plan) {
            return Diagnosis::new(Cause::Clock);
        }

        // Each of a runtime's threads has its own random numbers, so a single thread can separate the two sources.
        let failing = self.find_failing_inputs(&serial).filter(|failing| self.survives_reordering(failing));
        match failing.and_then(|failing| self.find_needed_input(&failing)) {
            Some(input) => Diagnosis::new(input.cause()),
            None => inconclusive("it needs no delay, but both the order of threads and other sources affect it"),
        }
    }

    /// Tells a race from a timing assumption, for a failure that needs the delays of `plan`.
    fn diagnose_delays(&self, plan: &mut TestPlan, undelayed: &TestPlan) -> Diagnosis {
        if self.longest_delay(plan) > RACE_DELAY_MAX {
            let short = with_delay_limit(plan, RACE_DELAY_MAX);
            let mut orders = (0..self.variants).map(|variant| reseeded(&short, knobs::THREAD_SEED, variant));
            match orders.find(|order| self.fails(order)) {
                Some(failing) => *plan = failing,
                None if self.passes(&short) => return self.diagnose_long_delays(plan, undelayed),
                None => return inconclusive("with short delays, it has no result or fails in another way"),
            }
        }
        self.diagnose_short_delays(plan, undelayed)
    }

    /// Diagnoses a failure that short delays cause. They can add up to a timeout of a few milliseconds, so it is a race
    /// only if it survives a slowed clock, or if the case is stuck.
    ///
    /// It is never a timing assumption, because `known` would then hide a rare race that these reruns miss.
    fn diagnose_short_delays(&self, plan: &TestPlan, undelayed: &TestPlan) -> Diagnosis {
        let delay = self.longest_delay(plan);
        let shorter = with_delay_limit(plan, Nanos(RACE_DELAY_MAX.0 / MILD_SLOWDOWN));
        // In both reruns, a stall takes 16 µs on the case's clock. The first one costs less if the case polls.
        let needs_no_timeout = |variant| {
            self.fails(&slowed(&shorter, MILD_SLOWDOWN, variant))
                || self.fails(&slowed(plan, MILD_SLOWDOWN.pow(2), variant))
        };
        if self.is_stuck(plan, undelayed) || (0..self.variants).any(needs_no_timeout) {
            return delayed(Cause::Race, delay);
        }
        let mut diagnosis = delayed(Cause::Inconclusive, delay);
        diagnosis.why = Some("it is either a rare race, or a timeout of a few milliseconds".to_owned());
        diagnosis
    }

    /// Whether the case does not recover when the delays of `plan` stop.
    fn is_stuck(&self, plan: &TestPlan, undelayed: &TestPlan) -> bool {
        // A test that reaches its timeout has already had extra time without delays.
        let result = self.reruns.result(plan);
        let has_hung = result.verdict.fingerprint == self.fingerprint
            && RunNotes::from_result(&result).test.is_some_and(|notes| notes.hang.is_some());
        has_hung || self.fails_with_more_time(plan, undelayed)
    }

    /// Diagnoses a failure that short delays do not cause, and bisects the delay that it needs.
    fn diagnose_long_delays(&self, plan: &mut TestPlan, undelayed: &TestPlan) -> Diagnosis {
        if self.is_stuck(plan, undelayed) {
            let mut diagnosis = delayed(Cause::Race, self.longest_delay(plan));
            diagnosis.why = Some("it does not recover when the delays stop and it has time to spare".to_owned());
            return diagnosis;
        }
        let longest = plan.clone();
        let mut too_short = RACE_DELAY_MAX;
        for _ in 0..self.variants / 2 {
            let limit = Nanos(too_short.0.saturating_mul(self.longest_delay(plan).0).isqrt());
            let shorter = with_delay_limit(plan, limit);
            if self.fails(&shorter) {
                *plan = shorter;
            } else {
                too_short = limit;
            }
        }
        let delay = self.longest_delay(plan);
        if delay <= RACE_DELAY_MAX {
            return self.diagnose_short_delays(plan, undelayed);
        }
        match self.diagnose_with_slow_clock(&longest, plan, undelayed) {
            // A slow clock also stretches the periods of background threads, which makes any race between them rare.
            Some(Cause::Timing) if RunNotes::from_result(&self.reruns.result(plan)).ignores_time => {
                inconclusive("it needs long delays, but only background threads use a sleep, a timeout or a clock")
            }
            Some(cause) => delayed(cause, delay),
            None => inconclusive("it needs long delays, and has no clear result when its timeouts are stretched"),
        }
    }

    /// Slows the case's clock until the delays break none of its sleeps and timeouts. That cures a timing assumption,
    /// but not a race that needs a long delay because the other thread has much work to do in the meantime.
    ///
    /// `longest` and `shortest` are failing plans with different limits on their delays.
    fn diagnose_with_slow_clock(&self, longest: &TestPlan, shortest: &TestPlan, undelayed: &TestPlan) -> Option<Cause> {
        let longest_ns = DELAY_KNOBS.iter().map(|knob| longest.knobs.get(*knob).0).max().unwrap_or(0);
        let factor = longest_ns.div_ceil(SLOW_CLOCK_DELAY.0).clamp(1, knobs::SLOWDOWN_MAX);
        let first_problem = |plan: &TestPlan, factor: u64| {
            (0..self.variants - 1).map(|variant| slowed(plan, factor, variant)).find(|plan| !self.passes(plan))
        };

        let Some(problem) = first_problem(longest, factor) else { return Some(Cause::Timing) };
        if self.fails(&problem) && self.passes(&slowed(undelayed, factor, 0)) {
            return Some(Cause::Race);
        }
        // A loop that polls such a slow clock costs too much. The shortest delays need far less stretching.
        first_problem(shortest, MILD_SLOWDOWN).is_none().then_some(Cause::Timing)
    }

    /// Whether the case still fails if the delays stop so early that it has more time left than it needs in all without
    /// delays. It is then stuck, and not just late.
    fn fails_with_more_time(&self, plan: &TestPlan, undelayed: &TestPlan) -> bool {
        let spare_ns = self.longest_delay(plan).0 + SPARE_TIME.0;
        let stopped_at = |end_ns: u64| {
            let mut stopped = plan.clone();
            stopped.knobs.set(knobs::DELAYS_END, Nanos(end_ns.clamp(1, knobs::DAY.0)));
            stopped
        };

        // The periods have no names. That of the failing case is the one whose delays turn a pass into the failure.
        let usual_periods = self.case_periods(undelayed);
        for (index, (period, usual)) in self.case_periods(plan).into_iter().zip(usual_periods).enumerate() {
            let needed_ns = usual.end.saturating_sub(usual.start) + spare_ns;
            let Some(slack_ns) = period.end.checked_sub(period.start + needed_ns) else { continue };
            // The case gets a little shorter without its last delays.
            let end_ns = period.start + slack_ns - (slack_ns / 4).min(SPARE_TIME.0);
            let stopped = stopped_at(end_ns);
            if self.fails(&stopped) {
                let had_time = self.case_periods(&stopped).get(index).is_some_and(|it| it.end >= end_ns + needed_ns);
                return had_time && !self.fails(&stopped_at(period.start));
            }
        }
        false
    }

    /// Divides a run's simulated time at the starts of its cases. The first period includes the runner's own start.
    fn case_periods(&self, plan: &TestPlan) -> Vec<Range<u64>> {
        let result = self.reruns.result(plan);
        let mut bounds = vec![0];
        bounds.extend(RunNotes::from_result(&result).case_starts_ns.into_iter().skip(1));
        bounds.push(result.stats.simulated_ns);
        bounds.windows(2).map(|pair| pair[0]..pair[1]).collect()
    }

    /// Returns a source that makes the case pass when it alone changes.
    fn find_needed_input(&self, plan: &TestPlan) -> Option<Input> {
        (1..=VARIANTS).find_map(|variant| Input::ALL.into_iter().find(|input| self.passes(&input.vary(plan, variant))))
    }

    /// Returns a failing variant of the plan that differs in all sources but the threads.
    fn find_failing_inputs(&self, plan: &TestPlan) -> Option<TestPlan> {
        (1..=self.variants).map(|variant| with_other_inputs(plan, variant)).find(|other| self.fails(other))
    }

    fn survives_reordering(&self, plan: &TestPlan) -> bool {
        (1..=CONFIRMATIONS).all(|variant| self.fails(&reseeded(plan, knobs::THREAD_SEED, variant)))
    }

    /// Whether moving the clock by hours makes the case pass, while nanoseconds do not. Those would matter too if the
    /// clock only seeded the random timeouts of a race.
    fn needs_time_of_day(&self, plan: &TestPlan) -> bool {
        (1..=CONFIRMATIONS).all(|variant| {
            self.passes(&Input::Clock.vary(plan, variant)) && self.fails(&with_later_clock(plan, variant))
        })
    }

    /// Returns the longest delay in a failing run, or its sync time if that is longer.
    fn longest_delay(&self, plan: &TestPlan) -> Nanos {
        Nanos(RunNotes::from_result(&self.reruns.result(plan)).longest_delay_ns).max(plan.knobs.get(knobs::SYNC_TIME))
    }

    fn fails(&self, plan: &TestPlan) -> bool {
        self.reruns.fails(plan, self.fingerprint)
    }

    /// Whether the case ran and passed. A run can also end without reaching it.
    fn passes(&self, plan: &TestPlan) -> bool {
        let result = self.reruns.result(plan);
        let has_passed = match result.cases.iter().flatten().find(|case| Some(&*case.name) == self.case) {
            Some(case) => case.outcome == CaseOutcome::Passed,
            None => result.failures.is_empty(),
        };
        has_passed && !result.verdict.class.is_void() && !self.fails(plan)
    }
}

fn inconclusive(why: &str) -> Diagnosis {
    let mut diagnosis = Diagnosis::new(Cause::Inconclusive);
    diagnosis.why = Some(why.to_owned());
    diagnosis
}

/// Returns a diagnosis with the delay rounded up to two significant digits.
fn delayed(cause: Cause, Nanos(delay_ns): Nanos) -> Diagnosis {
    let insignificant_digits = delay_ns.checked_ilog10().unwrap_or(0).saturating_sub(1);
    let mut diagnosis = Diagnosis::new(cause);
    diagnosis.delay = Some(Nanos(delay_ns.next_multiple_of(10_u64.pow(insignificant_digits))));
    diagnosis
}

/// Caps the plan's delays, stalls and syncs. A seed delays the same system calls, however long its delays are.
fn with_delay_limit(plan: &TestPlan, limit: Nanos) -> TestPlan {
    let mut plan = plan.clone();
    for knob in DELAY_KNOBS {
        if plan.knobs.get(knob) > limit {
            plan.knobs.set(knob, limit);
        }
    }
    plan
}

/// Returns the plan with a clock that is `factor` times slower, and with this variant of the order of threads.
fn slowed(plan: &TestPlan, factor: u64, variant: u64) -> TestPlan {
    let mut plan = reseeded(plan, knobs::THREAD_SEED, variant);
    plan.knobs.set(knobs::SLOW_CLOCK, factor);
    plan
}

fn with_other_inputs(plan: &TestPlan, variant: u64) -> TestPlan {
    Input::ALL.into_iter().fold(plan.clone(), |plan, input| input.vary(&plan, variant))
}

fn with_later_clock(plan: &TestPlan, shift_ns: u64) -> TestPlan {
    let mut plan = plan.clone();
    plan.knobs.set(knobs::CLOCK_START, Nanos((plan.knobs.get(knobs::CLOCK_START).0 + shift_ns) % knobs::DAY.0));
    plan
}

/// Changes the seed in one of the plan's knobs. Variant 0 is the plan itself.
fn reseeded(plan: &TestPlan, knob: Knob<u64>, variant: u64) -> TestPlan {
    let mut plan = plan.clone();
    if variant > 0 {
        plan.knobs.set(knob, (plan.knobs.get(knob) + variant) % knobs::SOURCE_SEEDS);
    }
    plan
}
