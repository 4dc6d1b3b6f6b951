//! A test binary: the harness's command line with a fake system that needs a system file but simulates nothing.
//!
//! The system file is a list of words that determine how runs end. Each run appends its seed and its step count to the
//! file `runs`, so that a test can count the runs.

use std::{fs::OpenOptions, io::Write, path::Path, process::ExitCode};

use harness::{
    GenerateOptions, Outcome, Plan, RunOptions, Scenario, System,
    any::{AnyPlan, AnyPlanner, AnySystem, Backend},
    check::CheckSpec,
    error::Refused,
    evidence::{Row, Term},
    plan::{Fields, Nanos, PlanError, Step, When, field},
    system::{PlansFor, Setup, Unplanned},
    verdict::{Class, Verdict},
};
use rustix::process::{Signal, getpid, getppid, kill_process};

/// The seed of the survey.
const SURVEY: u64 = 1000;

/// The number of steps with the word `long-plans`.
const LONG_PLAN_STEPS: u64 = 40;

/// With the word `loses-after-three`, a failure needs the crashes that last this many milliseconds.
const NEEDED_CRASHES_MS: [u64; 3] = [7, 23, 31];

fn main() -> ExitCode {
    harness::cli::main::<Scripted>()
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Scripted;

/// The text of the system file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Script(String);

impl Script {
    /// Whether the script has the word, for all seeds or as `WORD@SEED`.
    fn has(&self, word: &str, seed: u64) -> bool {
        self.0.split_whitespace().any(|own| own == word || own == format!("{word}@{seed}"))
    }

    /// Returns the number in the word `NAME=NUMBER`.
    fn number(&self, name: &str) -> Option<u64> {
        self.0.split_whitespace().find_map(|word| word.strip_prefix(name)?.strip_prefix('=')?.parse().ok())
    }
}

impl Setup for Script {
    const KEYS: &'static [&'static str] = &["script"];

    fn read(plan: &Fields<'_, '_>) -> Result<Self, PlanError> {
        plan.required("script", None).map(Self)
    }

    fn write(&self, _: &str, out: &mut String) {
        field::quote(&self.0, out);
    }

    fn known_failures(&self) -> Vec<String> {
        self.0.split_whitespace().filter_map(|word| word.strip_prefix("known=")).map(str::to_owned).collect()
    }

    fn nodes(&self) -> Vec<String> {
        vec!["node".to_owned()]
    }
}

harness::actions! {
    /// The only fault.
    Crash "crash", r#"{ at = "1s", do = "crash" }"# {
        /// How long the process stays down.
        down "down": Nanos = Nanos::ZERO,
    }
}

harness::facts! {
    /// No run reports it.
    Restarted "restarted" { value },
}

static FAULTS: Scenario<Scripted> = Scenario {
    name: "faults",
    doc: "One crash.",
    histories: &[],
    generate: |seed, _| Plan::new("faults", seed, Script::default()),
};

fn millis(count: u64) -> Nanos {
    Nanos(count * 1_000_000)
}

fn verdict(plan: &Plan<Scripted>) -> Verdict {
    let (has, has_faults) = (|word| plan.setup.has(word, plan.seed), !plan.steps.is_empty());
    let failure = |class, check, detail| Verdict::new(class, check, detail, plan.seed, 1, 1);
    let has_crash = |ms: &u64| plan.steps.iter().any(|step| step.action == Action::Crash { down: millis(*ms) });
    let is_unlucky = plan.seed.is_multiple_of(plan.setup.number("one-in").unwrap_or(1));
    let loses_after_three = has("loses-after-three") && is_unlucky && NEEDED_CRASHES_MS.iter().all(has_crash);
    if has("bad-setup") {
        Verdict::harness("starts", "the server does not start")
    } else if has("bad-client") || has("void-without-faults") && !has_faults {
        failure(Class::Harness, "client", "the client is wrong")
    } else if has("loses") || has("loses-after-fault") && has_faults || loses_after_three {
        failure(Class::Safety, "durable", "a write is lost")
    } else if has("hangs") {
        failure(Class::Liveness, "live", "no <i>answer</i>")
    } else if has("unarmed") {
        failure(Class::Unarmed, "triggers-reached", "no trigger")
    } else {
        Verdict::pass(1, 1, 1)
    }
}

/// Signals the command that started this worker, and waits until it kills the worker.
fn interrupt_command(signal: Signal) -> ! {
    kill_process(getppid().expect("a worker has a parent"), signal).expect("the parent is running");
    loop {
        std::thread::park();
    }
}

impl System for Scripted {
    const COMMAND: &'static str = "scripted";
    const NEEDS_SYSTEM_FILE: bool = true;

    type Setup = Script;
    harness::small_system!(@shared);

    fn run(plan: &Plan<Self>, options: &RunOptions) -> Outcome {
        let has = |word| plan.setup.has(word, plan.seed);
        let mut runs = OpenOptions::new().create(true).append(true).open("runs").expect("the folder is writable");
        runs.write_all(format!("{} {}\n", plan.seed, plan.steps.len()).as_bytes()).expect("the disk has room");
        let number = std::fs::read_to_string("runs").expect("the file exists").lines().count();
        let is_due = |word: &str| plan.setup.has(&format!("{word}-in-run-{number}"), plan.seed);
        for (word, signal) in [("sigint", Signal::INT), ("sigterm", Signal::TERM)] {
            if is_due(word) {
                interrupt_command(signal);
            }
        }
        if is_due("takes-10s") {
            std::thread::sleep(std::time::Duration::from_secs(10));
        }
        if let Some(count) = plan.setup.number("sleep-ms") {
            std::thread::sleep(millis(count).duration());
        }
        let verdict = if is_due("passes") { Verdict::pass(1, 1, 1) } else { verdict(plan) };
        let mut outcome = Outcome::from_verdict(verdict);
        if is_due("sigint-after-verdict") {
            harness::pool::provisional::send(&outcome);
            interrupt_command(Signal::INT);
        }
        outcome.history = options.report.then(Box::default);
        outcome.stats.began_ns = u64::from(!has("bad-setup"));
        let pattern = || Term::of_words("the pattern `<b>`");
        let rows = [
            ("met", Row::Met(pattern())),
            ("against", Row::Against(pattern(), Term::of_words("it matches nothing"))),
            ("lacking", Row::Lacking(pattern(), Term::of_words("no run drew it"))),
        ];
        if let Some((_, row)) = rows.into_iter().find(|(word, _)| has(word)) {
            outcome.evidence.extend([(row, 1), (Row::Met(Term::of_words("a role")), 1)]);
        }
        outcome
    }

    fn swarm() -> &'static Scenario<Self> {
        &FAULTS
    }

    fn checks() -> &'static [CheckSpec<Self>] {
        &[]
    }

    fn backend() -> Option<harness::system::BackendHandle> {
        Some(harness::any::handle(&Self))
    }

    fn explain(plan: &Plan<Self>) -> Option<Vec<String>> {
        if plan.setup.has("sigint-in-explanation", plan.seed) {
            kill_process(getpid(), Signal::INT).expect("a process can signal itself");
            while !harness::pool::interrupt::happened() {
                std::thread::yield_now();
            }
        }
        Some(vec!["the smallest loss".to_owned()])
    }
}

impl Backend for Scripted {
    fn read_system_file(&self, system: &'static AnySystem, name: &Path) -> Option<Result<AnyPlan, Refused>> {
        Some(Ok(AnyPlan::from_setup::<Self>(system, Script(std::fs::read_to_string(name).ok()?))))
    }

    fn planner(&self, setup: &AnyPlan, _: PlansFor) -> Option<AnyPlanner> {
        let script = setup.setup::<Self>().clone();
        Some(setup.erase_planner::<Self>(Box::new(move |scenario, seed, _: &GenerateOptions| {
            if script.has("bad-survey", seed) {
                let survey = Plan::new(scenario, SURVEY, script.clone());
                return Err(Box::new(Unplanned::new(survey, "the survey ran out of time")));
            }
            let crash = |ms| Step { when: When::At(Nanos::ZERO), action: Action::Crash { down: millis(ms) } };
            let count = if script.has("long-plans", seed) { LONG_PLAN_STEPS } else { 1 };
            let steps = if script.has("no-faults", seed) { Vec::new() } else { (0..count).map(crash).collect() };
            Ok((Plan { steps, ..Plan::new(scenario, seed, script.clone()) }, Vec::new()))
        })))
    }

    fn without_faults(&self, plan: &AnyPlan) -> Option<AnyPlan> {
        Some(plan.erase_plan(Plan::<Self> { steps: Vec::new(), ..plan.typed() }))
    }

    fn advice_without_faults(&self, _: &AnyPlan, verdict: &Verdict) -> Option<String> {
        Some(format!("look at `{}`", verdict.check))
    }
}
