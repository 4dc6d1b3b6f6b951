//! Lists the cases of a standalone test suite (one without servers from a system file): the failing ones grouped by
//! cause for the terminal and `--json`, and all of them for CI servers.
//!
//! Failures come from the seeds, and from the *baseline* runs before them: simulated runs without delays, and one run
//! outside the simulation.

use std::{collections::BTreeMap, path::Path};

use serde_json::{Value, json};

use super::summary::FailedRun;
use crate::{
    cases::{CaseOutcome, TEST_CHECKER},
    cli::{
        campaign::{self, pool::FinishedJob, save},
        output::{
            any_failure,
            case::Case,
            text::{BAR, inline},
        },
        test::{self, Cause, Experiments, Finding},
    },
    failure::ReportedFailure,
    plan::Nanos,
    result::RunResult,
    system::may_accept,
    verdict::Class,
};

/// The maximum number of failing test cases that the terminal lists for each cause. The rest are only counted.
const CASES_SHOWN: usize = 20;

/// The number of failing test cases for each cause whose output the terminal also shows.
const CASES_WITH_OUTPUT: usize = 3;

/// The JUnit suite name for the cases of a user's test.
const SUITE: &str = "test";

/// The worst outcome that each case of a user's test had in any run, by case name. Outcomes rank in the order of
/// [`CaseOutcome`], from skipped to failed.
#[derive(Default)]
pub struct WorstOutcomes(BTreeMap<String, CaseOutcome>);

impl WorstOutcomes {
    /// Whether no run reported any test case.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Merges in the outcomes of the test cases that one run reported, keeping the worse outcome for each case.
    pub fn add(&mut self, result: &RunResult) {
        for case in result.cases.iter().flatten() {
            let outcome = self.0.entry(case.name.clone()).or_insert(case.outcome);
            *outcome = case.outcome.max(*outcome);
        }
    }
}

/// The distinct failures of a user's test suite, sorted by their diagnosis ([`Cause`]), such as a race.
#[derive(Default)]
pub struct FailingCases(Vec<FailingCase>);

/// One distinct failure (by fingerprint) of a user's test suite, with what the report says about it.
struct FailingCase {
    finding: Finding,
    /// The seeds with which it occurred. Empty if only a baseline run (without injected delays, or outside the
    /// simulation) found it.
    seeds: Vec<u64>,
    /// The shortest thread stall that is known to cause it.
    delay: Option<Nanos>,
    /// The report of a run with this failure, or the test's output if only the baseline found it.
    report: String,
    /// The commands that reproduce the failure. Empty if no plan was saved.
    commands: String,
}

impl FailingCases {
    /// Groups the test failures in the `failed` runs by fingerprint, and determines each one's cause, which may take
    /// further runs with shorter delays. `runs` is the number of seeds that passed or had a new failure.
    ///
    /// Also adds the failures that only the baseline runs (without injected delays, or outside the simulation) found,
    /// and saves their plans in `out`.
    pub fn new(failed: &[&FailedRun], runs: u64, experiments: &dyn Experiments, out: &Path) -> Self {
        let mut by_fingerprint = BTreeMap::<&str, FailingCase>::new();
        for run @ FailedRun { plan, done, .. } in failed.iter().copied() {
            for failure in &done.result.failures {
                if failure.check == TEST_CHECKER && !may_accept(&plan.body.known_failures, &failure.fingerprint) {
                    let entry = by_fingerprint.entry(&failure.fingerprint);
                    entry.or_insert_with(|| FailingCase::from_run(failure, run)).seeds.push(plan.seed);
                }
            }
        }

        let baseline = experiments.baseline();
        let always_fails = |entry: &FailingCase| {
            baseline.always_failing.contains(&entry.finding.fingerprint) && entry.seeds.len() as u64 == runs
        };
        for (fingerprint, entry) in &mut by_fingerprint {
            if always_fails(entry) {
                entry.finding.cause = Cause::Always;
            } else if let Some(run) = failed.iter().find(|run| run.plan.seed == entry.seeds[0]) {
                let diagnosis = experiments.diagnose(&run.plan, &run.done.result, fingerprint);
                entry.finding.cause = diagnosis.cause;
                entry.finding.why = diagnosis.why;
                entry.delay = diagnosis.delay;
            }
        }

        let baseline_only =
            baseline.findings.iter().filter(|finding| !by_fingerprint.contains_key(&*finding.fingerprint));
        let mut entries: Vec<_> = baseline_only.map(|finding| FailingCase::from_baseline(finding, out)).collect();
        entries.extend(by_fingerprint.into_values());
        entries.sort_by_key(|entry| entry.finding.cause);
        Self(entries)
    }

    /// Returns the number of distinct failures that have one of these causes.
    pub fn count(&self, causes: &[Cause]) -> u64 {
        self.0.iter().filter(|entry| causes.contains(&entry.finding.cause)).count() as u64
    }

    /// Formats the failures for the terminal, under a heading for each cause.
    pub fn lines(&self) -> String {
        let mut text = String::new();
        for group in self.0.chunk_by(|one, next| one.finding.cause == next.finding.cause) {
            text += &format!("{}:\n", group[0].finding.cause.heading());
            for (position, entry) in group.iter().take(CASES_SHOWN).enumerate() {
                text += &format!("  {}\n", inline(&entry.headline()));
                if position < CASES_WITH_OUTPUT {
                    for line in &entry.finding.output {
                        let quoted = format!("{BAR}{}", inline(line));
                        text += &format!("    {}\n", quoted.trim_end());
                    }
                }
            }
            if group.len() > CASES_SHOWN {
                text += &format!("  … and {} more\n", group.len() - CASES_SHOWN);
            }

            // The failures of seeds get their own reports. For those of the baseline, show one replay command here.
            let from_baseline = group.iter().find(|entry| entry.seeds.is_empty() && !entry.commands.is_empty());
            if let Some(line) = from_baseline.and_then(|entry| entry.commands.lines().next()) {
                text += &format!("  {line}\n");
            }
        }
        text
    }

    /// Returns the failures as the `test_cases` array of `--json`.
    pub fn as_json(&self) -> Value {
        let entry = |FailingCase { finding, seeds, delay, .. }: &FailingCase| {
            json!({
                "name": finding.case,
                "fingerprint": finding.fingerprint,
                "cause": finding.cause,
                "seeds": seeds,
                "delay_ns": delay.map(|delay| delay.0),
                "why": finding.why,
            })
        };
        self.0.iter().map(entry).collect()
    }

    /// Returns a CI result for each test case in `outcomes`, and for each failure of the test suite that is not among
    /// them. The results are sorted by name.
    pub fn ci_cases(&self, outcomes: &WorstOutcomes) -> Vec<Case> {
        let mut cases = BTreeMap::new();
        for (name, outcome) in &outcomes.0 {
            let skipped =
                |why: &str| Case { headline: why.to_owned(), ..Case::new(SUITE, name.clone(), Class::Unarmed) };
            let case = match outcome {
                CaseOutcome::Skipped => skipped("the runner has skipped it"),
                // If the failure is a new one, the loop below replaces this result.
                CaseOutcome::Failed => Case { fingerprint: name.clone(), ..skipped("") }.into_known(),
                _ => Case::new(SUITE, name.clone(), Class::Pass),
            };
            cases.insert(name.clone(), case);
        }

        // If a case fails in several ways, the most certain cause wins. It sorts first, so it is inserted last.
        for entry in self.0.iter().rev() {
            let Finding { case, fingerprint, cause, .. } = &entry.finding;
            let name = case.as_ref().unwrap_or(fingerprint);
            let case = Case {
                fingerprint: inline(fingerprint),
                headline: inline(&entry.headline()),
                text: entry.report.clone(),
                commands: entry.commands.clone(),
                ..Case::new(SUITE, name.clone(), if cause.is_real_failure() { Class::Safety } else { Class::Harness })
            };
            cases.insert(name.clone(), case);
        }
        cases.into_values().collect()
    }

    /// Returns CI results only for the failures that no seed reproduced. The baseline runs found those, without
    /// injected delays or outside the simulation.
    pub fn baseline_ci_cases(&self) -> Vec<Case> {
        let is_baseline_only = |case: &Case| {
            self.0.iter().any(|entry| entry.seeds.is_empty() && inline(&entry.finding.fingerprint) == case.fingerprint)
        };
        self.ci_cases(&WorstOutcomes::default()).into_iter().filter(is_baseline_only).collect()
    }
}

impl FailingCase {
    /// Creates the entry for a test failure from the first run that had it. The caller adds the seeds and sets the
    /// cause.
    fn from_run(failure: &ReportedFailure, FailedRun { plan, done, files, .. }: &FailedRun) -> Self {
        let commands = files.as_ref().map(|files| any_failure::follow_up_commands(plan.system, Class::Safety, files));
        // The plan was rerun without faults or delays, but that rerun was compared only with the verdict. It says
        // nothing about the run's other failures.
        let is_verdict = failure.fingerprint == done.result.verdict.fingerprint;
        let needs_no_delay = is_verdict && done.blame.as_ref().is_some_and(|blame| blame.reproduces_without_faults());
        Self {
            finding: Finding::from_failure(failure, Cause::Race),
            seeds: Vec::new(),
            delay: needs_no_delay.then_some(Nanos::ZERO),
            report: any_failure::full_report_with_control(plan, done),
            commands: commands.unwrap_or_default(),
        }
    }

    /// Creates the entry for a failure that only a baseline run (without injected delays, or outside the simulation)
    /// found. If that run was simulated, saves that run's plan in `out`.
    fn from_baseline(finding: &Finding, out: &Path) -> Self {
        let commands = finding.run.as_deref().and_then(|(plan, result)| {
            let files = save::save_failure(
                out,
                plan,
                &FinishedJob::new(0, result.clone(), String::new()),
                &campaign::build_id(),
            )
            .ok()?;
            Some(any_failure::follow_up_commands(plan.system, result.verdict.class, &files))
        });
        let report = finding.output.iter().map(|line| format!("{BAR}{}\n", inline(line))).collect();
        Self {
            finding: finding.clone(),
            seeds: Vec::new(),
            delay: None,
            report,
            commands: commands.unwrap_or_default(),
        }
    }

    /// Describes the failure in one line: what failed, the delay that it needs, its seeds, and the explanation if there
    /// is one.
    fn headline(&self) -> String {
        let Finding { what, why, cause, .. } = &self.finding;
        let seeds = match &self.seeds[..] {
            _ if *cause == Cause::Always => String::new(),
            [] => String::new(),
            [seed] => format!(" (seed {seed})"),
            seeds => format!(" (seeds {})", test::list_seeds(seeds)),
        };
        let delay = match self.delay {
            _ if *cause == Cause::Always => String::new(),
            None => String::new(),
            Some(Nanos::ZERO) => " even without delays".to_owned(),
            Some(delay) => format!(" if threads stall for up to {delay}"),
        };
        let explanation = why.as_ref().map(|why| format!("; {why}")).unwrap_or_default();
        format!("{what}{delay}{seeds}{explanation}")
    }
}
