//! Lists the cases of a standalone test suite (one without servers from a system file): the failing ones grouped by
//! cause for the terminal and `--json`, and all of them for CI servers.
//!
//! Failures come from the seeds, and from the *baseline* runs before them: simulated runs without delays, and one run
//! outside the simulation.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};

use super::summary::{FailedRun, Results};
use crate::{
    any::AnyPlan,
    campaign::{failure_text, save},
    cases::{CaseOutcome, TEST_CHECKER, cause::Cause},
    cli::{
        output::{self, case::Case, progress},
        test::{self, CaseFailure, Experiments, Finding},
    },
    failure::ReportedFailure,
    outcome::Outcome,
    plan::Nanos,
    pool::{FinishedJob, Pool, interrupt, worker::Job},
    system::may_accept,
    text::{BAR, counted, inline},
    verdict::Class,
    version,
};

/// The maximum number of failing test cases that the terminal lists for each cause. The rest are only counted.
const CASES_SHOWN: usize = 20;

/// The number of failing test cases for each cause whose output the terminal also shows.
const CASES_WITH_OUTPUT: usize = 3;

/// The number of flaky cases that are rerun on their own. Any others keep the plan of their seed.
const STUDIED_CASES_MAX: usize = 50;

/// The number of cases that are rerun on their own although they fail in every run, so that any runner shows them.
const STUDIED_CONSTANT_CASES_MAX: usize = 3;

/// The reruns of all cases may make a third as many system calls as the seeds did, but at least this many.
const RERUN_CALLS_MIN: u64 = 1_000_000;

/// Of the failed runs with more system calls than this, only the first few are repeated as a whole.
const LONG_SUITE_CALLS: u64 = 100_000;

/// The maximum length of a case's message in the list, and of its name in a path.
const LABEL_CHARS_MAX: usize = 100;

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

    /// Counts the cases for a progress line.
    pub fn progress(&self) -> String {
        let failed = self.0.values().filter(|outcome| **outcome == CaseOutcome::Failed).count();
        format!("{failed} of {} failed", counted(self.0.len() as u64, "case"))
    }

    /// Merges in the outcomes of the test cases that one run reported, keeping the worse outcome for each case.
    pub fn add(&mut self, result: &Outcome) {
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
    /// The saved plan that reproduces the failure.
    plan: Option<PathBuf>,
    /// The line of the case's output that says what went wrong. It may be empty.
    message: String,
    /// Whether it is a crash, a hang or a failure of a whole test program.
    is_abnormal: bool,
    /// The number of cases that did not run in a run with this crash or hang.
    missed_cases: usize,
}

impl FailingCases {
    /// Groups the test failures in the `failed` runs by fingerprint, and adds those that only the baseline found.
    /// Reruns each of them to find its cause, and saves its plan below `out`.
    pub fn new(
        failed: &[&FailedRun],
        results: &Results,
        experiments: &dyn Experiments,
        pool: &Pool,
        out: &Path,
    ) -> Self {
        let baseline = experiments.baseline();
        let seed_count = results.tally.totals.count(Class::Pass) + failed.len() as u64;
        let mut by_fingerprint = BTreeMap::<&str, (&ReportedFailure, Vec<&FailedRun>)>::new();
        for &run in failed {
            for failure in new_failures(run) {
                by_fingerprint.entry(&failure.fingerprint).or_insert((failure, Vec::new())).1.push(run);
            }
        }

        let mut entries = Vec::new();
        let mut saved_runs = BTreeMap::new();
        for finding in baseline.findings.iter().filter(|finding| !by_fingerprint.contains_key(&*finding.fingerprint)) {
            let mut entry = FailingCase::new(finding.clone());
            let run = finding.run.as_deref().map(|(plan, result)| (plan, result));
            if let Some((plan, result)) = run {
                let save = || save_or_warn(out, plan, &FinishedJob::new(0, result.clone(), String::new()));
                entry.set_files(plan, saved_runs.entry(plan.seed).or_insert_with(save).as_ref());
            }
            entries.push((entry, Vec::from_iter(run.filter(|_| finding.cause.is_real_failure()))));
        }
        for (fingerprint, (failure, mut runs)) in by_fingerprint {
            let seeds = runs.iter().map(|run| run.plan.seed).collect();
            runs.sort_by_key(|run| run.done.result.verdict.fingerprint != fingerprint);
            let mut entry = FailingCase { seeds, ..FailingCase::from_run(failure, runs[0], baseline.case_count) };
            if baseline.always_failing.contains(fingerprint) && runs.len() as u64 == seed_count {
                entry.finding.cause = Cause::Always;
            } else {
                entry.finding.why = Some("it was not rerun".to_owned());
            }
            entries.push((entry, runs.iter().map(|run| (&run.plan, &run.done.result)).collect()));
        }

        entries.sort_by_key(|(entry, _)| !entry.is_abnormal);
        let (mut constant, mut studied): (Vec<_>, Vec<_>) = entries
            .iter_mut()
            .filter(|(_, runs)| !runs.is_empty())
            .partition(|(entry, _)| entry.finding.cause == Cause::Always);
        constant.truncate(STUDIED_CONSTANT_CASES_MAX);
        studied.truncate(STUDIED_CASES_MAX);
        studied.extend(constant);
        let count = studied.len();
        let mut calls_left = (results.system_calls / 3).max(RERUN_CALLS_MIN);
        for (index, (entry, runs)) in studied.into_iter().enumerate().take_while(|_| !interrupt::happened()) {
            let failure = CaseFailure {
                fingerprint: &entry.finding.fingerprint,
                case: entry.finding.case.as_deref(),
                runs: runs.clone(),
                is_constant: entry.finding.cause == Cause::Always,
                has_other_cases: results.test_cases.0.len().max(baseline.case_count) > 1,
                calls_max: calls_left / (count - index) as u64,
            };
            let message = format!("rerunning failing case {} of {count}", index + 1);
            let study = progress::during(&message, || experiments.study(&failure));
            calls_left -= study.spent_calls.min(failure.calls_max);
            entry.finding.cause = study.diagnosis.cause;
            entry.finding.why = study.diagnosis.why;
            entry.delay = study.diagnosis.delay;
            if let Some((plan, result)) = study.run {
                entry.save_own_plan(&plan, result, pool, &out.join(entry.directory_name(index + 1)));
            }
        }

        let mut entries: Vec<_> = entries.into_iter().map(|(entry, _)| entry).collect();
        entries.sort_by_cached_key(|entry| (entry.finding.cause, !entry.is_abnormal, entry.message.clone()));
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
            let shown = &group[..group.len().min(CASES_SHOWN)];
            let batches = shown.chunk_by(|one, next| !one.message.is_empty() && one.message == next.message);
            for (position, batch) in batches.enumerate() {
                let indent = if batch.len() > 1 { "    " } else { "  " };
                if batch.len() > 1 {
                    let count = group.iter().filter(|entry| entry.message == batch[0].message).count();
                    text += &format!("  {count} cases with the message: {}\n", inline(&batch[0].message));
                }
                for entry in batch {
                    text += &format!("{indent}{}\n", inline(&entry.headline()));
                    for line in entry.finding.output.iter().filter(|_| position < CASES_WITH_OUTPUT) {
                        let quoted = format!("{BAR}{}", inline(line));
                        text += &format!("{indent}  {}\n", quoted.trim_end());
                    }
                    if let Some(line) = entry.commands.lines().next() {
                        text += &format!("{indent}  {line}\n");
                    }
                }
            }
            if group.len() > CASES_SHOWN {
                text += &format!("  … and {} more\n", group.len() - CASES_SHOWN);
            }
        }
        text
    }

    /// Returns the failures as the `test_cases` array of `--json`.
    pub fn as_json(&self) -> Value {
        let entry = |FailingCase { finding, seeds, delay, plan, .. }: &FailingCase| {
            let delay = if finding.cause == Cause::Always { Some(Nanos::ZERO) } else { *delay };
            json!({
                "name": finding.case,
                "fingerprint": finding.fingerprint,
                "cause": finding.cause,
                "seeds": seeds,
                "delay_ns": delay.map(|delay| delay.0),
                "why": finding.why,
                "plan": plan.as_ref().map(|path| path.to_string_lossy()),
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
    /// Creates an entry without seeds or a plan.
    fn new(finding: Finding) -> Self {
        Self {
            report: quoted_lines(finding.output.iter().map(String::as_str)),
            finding,
            seeds: Vec::new(),
            delay: None,
            commands: String::new(),
            plan: None,
            message: String::new(),
            is_abnormal: false,
            missed_cases: 0,
        }
    }

    /// Creates the entry for a test failure from a run that had it. The whole suite has `case_count` cases.
    fn from_run(failure: &ReportedFailure, FailedRun { plan, done, files, .. }: &FailedRun, case_count: usize) -> Self {
        let mut entry = Self::new(Finding::from_failure(failure, Cause::Inconclusive));
        entry.set_files(plan, files.as_ref().ok());
        entry.report = if failure.fingerprint == done.result.verdict.fingerprint {
            failure_text::full_report_with_control(plan, done)
        } else {
            quoted_lines(failure.quoted.lines())
        };
        entry.message = message_line(&failure.quoted);
        entry.is_abnormal = entry.finding.case.is_none() || failure.details.rule.as_deref() != Some("fails");
        if entry.is_abnormal
            && let Some(cases) = &done.result.cases
        {
            entry.missed_cases = case_count.saturating_sub(cases.len());
        }
        entry
    }

    /// Returns a name for the directory of this case's own plan. The number keeps similar names apart.
    fn directory_name(&self, number: usize) -> String {
        let name = self.finding.case.as_deref().unwrap_or(SUITE);
        let words: Vec<&str> =
            name.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').filter(|word| !word.is_empty()).collect();
        format!("case-{number}-{:.LABEL_CHARS_MAX$}", words[words.len().saturating_sub(2)..].join("-"))
    }

    /// Saves a plan whose verdict is this failure. If that fails, the entry keeps the plan of its seed.
    fn save_own_plan(&mut self, plan: &AnyPlan, result: Outcome, pool: &Pool, directory: &Path) {
        let mut done = FinishedJob::new(0, result, String::new());
        if !is_long_suite(&done.result)
            && let Err(error) = pool.add_report(Job::new(0, plan), &mut done)
        {
            output::print_error(&format!("warning: cannot create the HTML report of a case: {error}"));
        }
        self.report = failure_text::full_report_with_control(plan, &done);
        self.set_files(plan, save_or_warn(directory, plan, &done).as_ref());
    }

    fn set_files(&mut self, plan: &AnyPlan, files: Option<&save::FailureFiles>) {
        if let Some(files) = files {
            self.commands = failure_text::follow_up_commands(plan.system, Class::Safety, files);
            self.plan = Some(files.plan.clone());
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
        let missed = match self.missed_cases {
            0 => String::new(),
            count => format!("; it kept {} from running", counted(count as u64, "case")),
        };
        format!("{what}{delay}{seeds}{explanation}{missed}")
    }
}

/// Whether cases failed in a run of a suite that is too long to repeat each time.
pub fn is_long_suite(result: &Outcome) -> bool {
    let has_several_cases = result.cases.as_ref().is_some_and(|cases| cases.len() > 1);
    result.verdict.check == TEST_CHECKER && has_several_cases && result.stats.steps > LONG_SUITE_CALLS
}

/// Whether a failed suite is too large for experiments on all of it. The reruns of its cases say more, and cost less. A
/// crash can make the failed run itself short.
pub fn is_large_suite(result: &Outcome) -> bool {
    const CASES_MAX: usize = 20;
    let has_many_cases =
        result.verdict.check == TEST_CHECKER && result.cases.as_ref().is_some_and(|it| it.len() > CASES_MAX);
    has_many_cases || is_long_suite(result)
}

/// Returns the test failures that `known` does not accept, for a run whose verdict it does not accept.
pub fn new_failures(FailedRun { plan, done, .. }: &FailedRun) -> impl Iterator<Item = &ReportedFailure> {
    done.result.failures.iter().filter(|failure| {
        let is_verdict = failure.fingerprint == done.result.verdict.fingerprint;
        failure.check == TEST_CHECKER && (is_verdict || !may_accept(&plan.body.known_failures, &failure.fingerprint))
    })
}

fn save_or_warn(directory: &Path, plan: &AnyPlan, done: &FinishedJob) -> Option<save::FailureFiles> {
    let saved = save::save_failure(directory, plan, done, &version::build_id());
    saved.inspect_err(|error| output::print_error(&format!("warning: {error:#}"))).ok()
}

fn quoted_lines<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    lines.map(|line| format!("{BAR}{}\n", inline(line))).collect()
}

/// Picks the message from a case's output, for the layout of the list: pytest's first `E` line, Go's panic, or else the
/// last line. A leading source position is dropped, because it differs between cases.
fn message_line(output: &str) -> String {
    let is_message = |line: &&str| line.contains(char::is_alphabetic) && !line.starts_with("note: ");
    let marked = output.lines().find_map(|line| line.strip_prefix("E  ").or_else(|| line.strip_prefix("panic: ")));
    let line = marked.or_else(|| output.lines().rfind(is_message)).unwrap_or_default().trim();
    let message = match line.split_once(": ") {
        Some((position, rest)) if position.contains(':') && !position.contains(' ') => rest,
        _ => line,
    };
    message.chars().take(LABEL_CHARS_MAX).collect()
}
