//! The options `--focus`, which tells the search where to look, and `--until`, which tells it which failure to stop at.

use std::sync::Arc;

use crate::{
    GenerateOptions, Seed,
    any::{AnyPlan, AnyPlanner, PlanningResult},
    campaign::failure_text,
    cli::{input, tested::TestedSystem},
    error::Refused,
    event::wildcard,
    known,
    pool::FinishedJob,
    text::BAR,
};

/// The number of random plans to generate when validating `--focus`. If none of them contains all the requested kinds
/// of steps, the option is rejected.
const VALIDATION_PLANS: usize = 2_000;

/// The words of `--focus`.
#[derive(clap::Args, Clone, Default)]
pub(super) struct Focus {
    /// Focuses the search on an admin command, a situation, a fault type, or the files and functions whose names
    /// contain this text; for the store, runs only random plans with this kind of step; repeatable
    #[arg(long = "focus", value_name = "WORD", value_parser = parse_pattern)]
    words: Vec<String>,
}

/// The text of `--until`.
#[derive(clap::Args, Clone, Default)]
pub(super) struct Until {
    /// Stops at the first new failure whose report contains this text; `*` matches any text
    #[arg(long = "until", value_name = "TEXT", value_parser = parse_pattern)]
    text: Option<String>,
}

/// Parses the value of `--focus` or `--until`. Trims it, and rejects a value that is empty or only `*`, which would
/// match everything.
fn parse_pattern(given: &str) -> Result<String, String> {
    let text = given.trim();
    if text.trim_matches('*').is_empty() { Err("this text matches everything".to_owned()) } else { Ok(text.to_owned()) }
}

impl Focus {
    /// Returns the `--focus` words sorted and deduplicated, so that their order on the command line does not affect the
    /// plans.
    pub(super) fn words(&self) -> Vec<String> {
        let mut words = self.words.clone();
        words.sort();
        words.dedup();
        words
    }
}

/// Implements `--focus` for a system without a system file, where the words name kinds of steps.
///
/// For each seed, the returned planner generates random plans until one contains all of `kinds`. Adding steps to a plan
/// instead could break the rules that the system's generator follows. `scenarios` are those on the command line; only
/// the scenario for random plans is allowed.
pub(super) fn step_filtering_planner(
    tested: TestedSystem,
    kinds: &[String],
    scenarios: &[&str],
) -> Result<AnyPlanner, Refused> {
    let system = tested.system;
    if let Some(other) = scenarios.iter().find(|name| **name != system.swarm()) {
        return Err(Refused(format!("`--focus` chooses among random plans; leave out the scenario `{other}`")));
    }
    let kinds: Vec<String> = kinds.iter().map(|kind| system.typed.current_step_name(kind).to_owned()).collect();
    let kinds = input::validate_names("kind of step", &kinds, system.steps.iter().map(|kind| kind.name))?;

    if find_plan_with_steps(&tested, &kinds, 0, &GenerateOptions::default(), VALIDATION_PLANS).is_none() {
        let listed = kinds.join("` and `");
        let problem = format!("--focus: hardly any random plan has `{listed}`; write a plan, and use `fuzz --plan`");
        return Err(Refused(problem));
    }
    Ok(Arc::new(move |_, seed, options| {
        find_plan_with_steps(&tested, &kinds, seed, options, usize::MAX).expect("some plans suit the focus")
    }))
}

/// Generates up to `tries` random plans from `seed`, and returns the first that contains a step of each of `kinds`. The
/// returned plan has `seed` as its seed.
fn find_plan_with_steps(
    tested: &TestedSystem,
    kinds: &[String],
    seed: u64,
    options: &GenerateOptions,
    tries: usize,
) -> Option<PlanningResult> {
    let mut seeds = Seed::new(seed).split("focus").stream();
    for _ in 0..tries {
        match tested.try_plan(tested.system.swarm(), seeds.next_u64(), options) {
            Ok(plan) if kinds.iter().any(|kind| !plan.body.steps.contains(&kind.as_str())) => {}
            planned => return Some(planned.map(|plan| AnyPlan { seed, ..plan })),
        }
    }
    None
}

impl Until {
    pub(super) fn is_given(&self) -> bool {
        self.text.is_some()
    }

    /// Whether this violation could stop the search. Its complete report, which takes a second run, decides that.
    pub(super) fn may_be_reached(&self, known: &[known::KnownEntry], plan: &AnyPlan, done: &FinishedJob) -> bool {
        self.text.is_some() && !known::accepts(known, plan, &done.result)
    }

    /// Whether this run is a violation whose report contains the `--until` text, so that the search should stop. A
    /// failure that the user listed in `known` never counts: the command would stop at it, and then pass without having
    /// done its other runs.
    pub(super) fn is_reached(&self, known: &[known::KnownEntry], plan: &AnyPlan, done: &FinishedJob) -> bool {
        let Some(text) = &self.text else { return false };
        if !done.result.verdict.class.is_violation() {
            return false;
        }
        let reports = [
            failure_text::short_report(plan, &done.result, &done.stderr),
            failure_text::full_report_with_control(plan, done),
        ];
        reports.iter().any(|report| wildcard::find(&unwrapped(text), &unwrapped(report)).is_some())
            && !known::accepts(known, plan, &done.result)
    }
}

/// Undoes a report's line wrapping, so that `--until` matches across line breaks: collapses whitespace, and drops the
/// `|` continuation markers.
fn unwrapped(text: &str) -> String {
    text.split_whitespace().filter(|word| *word != BAR.trim()).collect::<Vec<_>>().join(" ")
}
