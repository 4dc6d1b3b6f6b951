//! Lists the cases of a test without a system: the failing ones by their cause, and all of them for a CI server.

use std::{collections::BTreeMap, path::Path};

use serde_json::{Value, json};

use super::summary::FailedRun;
use crate::{
    cases::{CHECKER, CaseOutcome},
    cli::{
        campaign::{self, keep, pool::Done},
        output::{
            any_failure,
            case::Case,
            text::{BAR, inline},
        },
        test::{self, Cause, Experiments, Finding, RACE_MAX},
    },
    failure::Failure,
    plan::Nanos,
    result::RunResult,
    system::may_accept,
    verdict::Class,
};

/// The most cases of one cause that the terminal shows, and the most of those with their output.
const SHOWN: usize = 20;
const WITH_OUTPUT: usize = 3;

/// The suite of the cases in a JUnit file.
const SUITE: &str = "test";

/// The latest outcome that each case has had in any run, in the order of [`CaseOutcome`].
#[derive(Default)]
pub struct Outcomes(BTreeMap<String, CaseOutcome>);

impl Outcomes {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn add(&mut self, result: &RunResult) {
        for case in result.cases.iter().flatten() {
            let outcome = self.0.entry(case.name.clone()).or_insert(case.outcome);
            *outcome = case.outcome.max(*outcome);
        }
    }
}

/// The failing cases, sorted by their cause.
#[derive(Default)]
pub struct Listing(Vec<Entry>);

struct Entry {
    finding: Finding,
    /// The seeds with which it failed.
    seeds: Vec<u64>,
    /// The shortest delay that is known to cause it.
    delay: Option<Nanos>,
    /// The report of a run with this failure, and the commands that repeat that run.
    report: String,
    commands: String,
}

impl Listing {
    /// Sorts the failures of the seeds, and adds the findings of the baseline, whose plans it keeps in `out`. `runs` is
    /// the number of seeds with a verdict.
    pub fn new(failed: &[&FailedRun], runs: u64, experiments: &dyn Experiments, out: &Path) -> Self {
        let mut all = BTreeMap::<&str, Entry>::new();
        for run @ FailedRun { plan, done, .. } in failed.iter().copied() {
            let is_new = |it: &&Failure| it.check == CHECKER && !may_accept(&plan.body.known_failures, &it.fingerprint);
            for failure in done.result.failures.iter().filter(is_new) {
                all.entry(&failure.fingerprint).or_insert_with(|| Entry::of_run(failure, run)).seeds.push(plan.seed);
            }
        }
        let baseline = experiments.baseline();
        let is_always =
            |entry: &Entry| baseline.always.contains(&entry.finding.fingerprint) && entry.seeds.len() as u64 == runs;
        let flaky = Vec::from_iter(all.iter().filter(|(_, entry)| !is_always(entry)).map(|(it, _)| *it));
        let delays = experiments.delays(&flaky, &Vec::from_iter(failed.iter().map(|it| (&it.plan, &it.done.result))));
        for (fingerprint, entry) in &mut all {
            entry.delay = entry.delay.or(delays.get(*fingerprint).copied());
            entry.finding.cause = match entry.delay {
                _ if is_always(entry) => Cause::Always,
                Some(delay) if delay > RACE_MAX => Cause::Timing,
                _ => Cause::Race,
            };
        }
        let of_baseline = baseline.findings.iter().filter(|finding| !all.contains_key(&*finding.fingerprint));
        let mut entries = Vec::from_iter(of_baseline.map(|finding| Entry::of_baseline(finding, out)));
        entries.extend(all.into_values());
        entries.sort_by_key(|entry| entry.finding.cause);
        Self(entries)
    }

    /// The number of failures with one of these causes.
    pub fn count(&self, causes: &[Cause]) -> u64 {
        self.0.iter().filter(|entry| causes.contains(&entry.finding.cause)).count() as u64
    }

    /// The list for people.
    pub fn lines(&self) -> String {
        let mut text = String::new();
        for group in self.0.chunk_by(|one, next| one.finding.cause == next.finding.cause) {
            text += &format!("{}:\n", group[0].finding.cause.heading());
            for (position, entry) in group.iter().take(SHOWN).enumerate() {
                text += &format!("  {}\n", inline(&entry.line()));
                let output = entry.finding.output.iter().filter(|_| position < WITH_OUTPUT);
                text.extend(output.map(|line| format!("    {}\n", format!("{BAR}{}", inline(line)).trim_end())));
            }
            text.extend((group.len() > SHOWN).then(|| format!("  … and {} more\n", group.len() - SHOWN)));
            let first = group.iter().find(|entry| entry.seeds.is_empty() && !entry.commands.is_empty());
            text.extend(first.and_then(|entry| entry.commands.lines().next()).map(|line| format!("  {line}\n")));
        }
        text
    }

    /// The list for `--json`.
    pub fn as_json(&self) -> Value {
        let entry = |Entry { finding, seeds, delay, .. }: &Entry| {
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

    /// Returns an entry for each case, and one for each failure outside of any case.
    pub fn for_server(&self, outcomes: &Outcomes) -> Vec<Case> {
        let quiet = |(name, outcome): (&String, &CaseOutcome)| {
            let skipped =
                |why: &str| Case { headline: why.to_owned(), ..Case::new(SUITE, name.clone(), Class::Unarmed) };
            let case = match outcome {
                CaseOutcome::Skipped => skipped("the runner has skipped it"),
                CaseOutcome::Failed => Case { fingerprint: name.clone(), ..skipped("") }.known(),
                _ => Case::new(SUITE, name.clone(), Class::Pass),
            };
            (name.clone(), case)
        };
        let mut all: BTreeMap<String, Case> = outcomes.0.iter().map(quiet).collect();
        // If a case fails in several ways, the most certain cause counts.
        for entry in self.0.iter().rev() {
            let Finding { case, fingerprint, cause, .. } = &entry.finding;
            let name = case.as_ref().unwrap_or(fingerprint);
            let case = Case {
                fingerprint: inline(fingerprint),
                headline: inline(&entry.line()),
                text: entry.report.clone(),
                commands: entry.commands.clone(),
                ..Case::new(SUITE, name.clone(), if cause.is_of_test() { Class::Safety } else { Class::Harness })
            };
            all.insert(name.clone(), case);
        }
        all.into_values().collect()
    }

    /// Returns only the entries that no seed stands for.
    pub fn of_baseline_for_server(&self) -> Vec<Case> {
        let is_own = |case: &Case| {
            self.0.iter().any(|it| it.seeds.is_empty() && inline(&it.finding.fingerprint) == case.fingerprint)
        };
        self.for_server(&Outcomes::default()).into_iter().filter(is_own).collect()
    }
}

impl Entry {
    fn of_run(failure: &Failure, FailedRun { plan, done, kept }: &FailedRun) -> Self {
        let commands = kept.as_ref().map(|kept| any_failure::commands(plan.system, Class::Safety, kept));
        let is_first = failure.fingerprint == done.result.verdict.fingerprint;
        let needs_no_delay = is_first && done.blame.as_ref().is_some_and(|blame| blame.fails_alike());
        Self {
            finding: Finding::of(failure, Cause::Race),
            seeds: Vec::new(),
            delay: needs_no_delay.then_some(Nanos::ZERO),
            report: any_failure::blamed_report(plan, done),
            commands: commands.unwrap_or_default(),
        }
    }

    fn of_baseline(finding: &Finding, out: &Path) -> Self {
        let commands = finding.run.as_deref().and_then(|(plan, result)| {
            let kept = keep::keep(out, plan, &Done::new(0, result.clone(), String::new()), &campaign::build()).ok()?;
            Some(any_failure::commands(plan.system, result.verdict.class, &kept))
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

    fn line(&self) -> String {
        let Finding { what, why, cause, .. } = &self.finding;
        let seeds = match &self.seeds[..] {
            _ if *cause == Cause::Always => String::new(),
            [] => String::new(),
            [seed] => format!(" (seed {seed})"),
            all => format!(" (seeds {})", test::listed(all)),
        };
        let delay = match self.delay.filter(|_| *cause != Cause::Always) {
            None => String::new(),
            Some(Nanos::ZERO) => " even without delays".to_owned(),
            Some(delay) => format!(" if threads stall for up to {delay}"),
        };
        format!("{what}{delay}{seeds}{}", why.iter().map(|why| format!("; {why}")).collect::<String>())
    }
}
