//! Compares a test in simulated runs without delays with one run without the simulation, case by case.
//!
//! A case that fails in all of these simulated runs, and passes in the other one, says more about the simulation than
//! about the test. The seeds then leave it out, so that it hides no other case, and the command has no verdict for it.

use std::{
    collections::BTreeMap,
    io,
    time::{Duration, Instant},
};

use harness::{
    GenerateOptions, Plan, RunOptions, System as _,
    any::AnyPlan,
    cases::{CHECKER, CaseOutcome, TestCase},
    cli::{
        input::Refused,
        interrupt,
        output::counted,
        test::{Always, Baseline, Cause, Experiments, Finding},
    },
    plan::{Nanos, field::quote},
    result::RunResult,
    system::{KnownEntry, may_accept},
    verdict::Class,
};

use super::{causes, delays};
use crate::{
    check::NO_CASE,
    facts::TestFailure,
    last_words::cases_run,
    run::{self, test::baseline::Native, used::Notes, without_faults},
    runners::{Report, ResultsError, plain},
    search::Planner,
    spec::{Installed, SystemFile, knobs, secrets::Mask, test::Test},
};

/// The first seed of the runs without delays. Their plans must not replace those of the user's seeds.
const FIRST_SEED: u64 = 1_000_001;

/// A race can fail in many orders of threads, so a difference must show in this many runs. A test with more system
/// calls than `CALLS_MAX` in all gets fewer, and so does a case that also fails without the simulation.
const RUNS_MAX: usize = 10;
const RUNS_MIN: usize = 3;
const CALLS_MAX: u64 = 1_500_000;

/// The run without the simulation may take this much longer than twice the simulated one.
const MARGIN: Duration = Duration::from_secs(30);

/// The lines that a finding shows at the beginning of its output, and again at the end.
const LINES_SHOWN: usize = 6;

/// The result of the comparison.
#[derive(Default)]
pub struct Compared {
    baseline: Baseline,
    /// The fingerprints that the seeds leave out.
    differences: Vec<String>,
    /// The fingerprints of each run without delays that has a verdict. Only the first run has no stalls either.
    calm: Vec<Vec<String>>,
    /// The reason why the run without the simulation has no result.
    problem: Option<String>,
    /// The real time that a simulated run may take.
    limit: Duration,
}

/// The longest stall in the further runs without delays. It is too short to break a timeout.
const STALL: Nanos = Nanos(100_000);

/// The case that a failure belongs to, or `None` for the test as a whole.
type Key = Option<String>;

/// A simulated run without delays.
struct Calm {
    plan: Plan<Installed>,
    result: RunResult,
}

/// The run without the simulation.
struct Real {
    native: Native,
    report: Report,
    has_succeeded: bool,
    outcomes: BTreeMap<String, CaseOutcome>,
}

/// Compares the runs. `limit` is the real time that a simulated one may take.
pub fn compare(system: &SystemFile, limit: Duration) -> Compared {
    let test = system.test.as_ref().expect("the system file has a test");
    let began = Instant::now();
    let mut runs = vec![Calm::run(system, 0, limit)];
    let mut compared = Compared { limit, ..Compared::default() };
    if !runs[0].has_results() || interrupt::happened() {
        let why = runs[0].result.verdict.detail.lines().next().unwrap_or_default();
        compared.baseline.notes.push(format!("there is no baseline, because the first run has no verdict: {why}"));
        return compared;
    }
    match Real::run(&runs[0], test, began.elapsed()) {
        Ok(real) => {
            let mut suspects = runs[0].suspects(&real);
            while real.needs_more_runs(&runs, &suspects) {
                runs.push(Calm::run(system, runs.len() as u64, limit));
                let again = runs[runs.len() - 1].suspects(&real);
                suspects.retain(|key, _| again.contains_key(key));
            }
            let lasting = Vec::from_iter(suspects.keys().cloned());
            compared.add_suspects(&runs, suspects, &real, test);
            compared.add_races(&runs, &lasting, &real);
            compared.add_doctests(&real, system);
            let retried = real.report.retried.iter();
            let note = |name: &String| format!("without the simulation, `{name}` passed only on a retry");
            compared.baseline.notes.extend(retried.map(note));
            compared.baseline.notes.splice(..0, notes(&runs[0], &real));
        }
        Err(problem) => {
            compared.baseline.notes.push(format!("the run without the simulation has no result: {problem}"));
            compared.problem = Some(problem.to_string());
        }
    }
    if interrupt::happened() {
        return Compared::default();
    }
    let with_verdict = runs.iter().filter(|calm| !calm.result.verdict.class.is_void());
    compared.calm =
        with_verdict.map(|calm| calm.result.failures.iter().map(|it| it.fingerprint.clone()).collect()).collect();
    compared
}

impl Calm {
    fn run(system: &SystemFile, number: u64, limit: Duration) -> Self {
        let drawn =
            Planner::new(system).plan(Installed::swarm().name, FIRST_SEED + number, &GenerateOptions::default());
        let mut plan = without_faults(&drawn);
        plan.knobs.set(knobs::TEST_THREADS, [2, 4, 1][number as usize % 3]);
        // A race that the first run has lost would otherwise look like a difference from Linux.
        let delay = system.test.as_ref().map_or(Nanos::ZERO, |test| test.delay);
        if number > 0 && delay > Nanos::ZERO {
            plan.knobs.set(knobs::STALL, STALL.min(delay));
        }
        Self { result: run::outside(&plan, &RunOptions::default(), Some(limit)), plan }
    }

    fn has_results(&self) -> bool {
        self.result.verdict.class != Class::Harness || self.result.cases.is_some()
    }

    fn cases(&self) -> &[TestCase] {
        self.result.cases.as_deref().unwrap_or_default()
    }

    /// Returns its failures, and the cases that pass without the simulation and have not run here.
    fn suspects(&self, real: &Real) -> BTreeMap<Key, Finding> {
        let is_new = |fingerprint: &str| !may_accept(&self.plan.setup.known, fingerprint);
        let mut all = BTreeMap::new();
        for failure in self.result.failures.iter().filter(|it| it.check == CHECKER && is_new(&it.fingerprint)) {
            let mut finding = Finding::of(failure, Cause::OnlySimulated);
            let lines = Vec::from_iter(failure.quoted.lines().map(plain));
            finding.output =
                if lines.is_empty() { Notes::of(&self.result).test.unwrap_or_default().lines } else { lines };
            all.entry(finding.case.clone()).or_insert(finding);
        }
        let own: BTreeMap<&str, CaseOutcome> = self.cases().iter().map(|case| (&*case.name, case.outcome)).collect();
        for (name, _) in real.outcomes.iter().filter(|(_, outcome)| **outcome == CaseOutcome::Passed) {
            let what = match own.get(name.as_str()) {
                Some(CaseOutcome::Skipped) => "is skipped",
                // Some names contain a port or a time, so only a smaller number of cases shows that one is missing.
                None if own.len() < real.outcomes.len() && self.has_results() => "does not run",
                _ => continue,
            };
            let fingerprint = format!("{CHECKER}/skipped/{name}");
            let finding = Finding::new(Cause::OnlySimulated, Some(name), &fingerprint, format!("`{name}` {what}"));
            all.entry(Some(name.clone())).or_insert(finding);
        }
        all
    }

    fn has_failure(&self, key: &Key) -> bool {
        self.result
            .failures
            .iter()
            .any(|it| it.check == CHECKER && it.about.subject.as_ref().map(|it| &it.name) == key.as_ref())
    }
}

/// The reason why the run of a test without the simulation has no result.
#[derive(Debug, thiserror::Error)]
enum NativeRunError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Results(ResultsError),
}

impl Real {
    /// Runs the test. `spent` is the real time that the simulated run took.
    fn run(calm: &Calm, test: &Test, spent: Duration) -> Result<Self, NativeRunError> {
        let notes = Notes::of(&calm.result).test.unwrap_or_default();
        let has_hung =
            notes.hang.is_some() || calm.result.stats.simulated_ns > Nanos::secs(590).0 && notes.printed_ns > 0;
        let simulated =
            Nanos(if has_hung { notes.printed_ns.min(Nanos::secs(30).0) } else { calm.result.stats.simulated_ns });
        let limit =
            2 * spent + (2 * simulated.duration() + MARGIN).min(test.timeout.duration() + Duration::from_secs(1));
        let native = Native::new(&calm.plan.setup, test, limit)?;
        let (mut report, has_succeeded) = native.report()?;
        report.hide(&Mask::of(&calm.plan.setup));
        let outcomes = report.cases.iter().flatten().map(|case| (case.name.clone(), case.outcome)).collect();
        match report.problem.take() {
            Some(problem) => Err(NativeRunError::Results(problem)),
            None => Ok(Self { native, report, has_succeeded, outcomes }),
        }
    }

    fn failure(&self, key: &Key) -> Option<&TestFailure> {
        self.report.failures.iter().find(|failure| failure.case == *key)
    }

    fn needs_more_runs(&self, runs: &[Calm], suspects: &BTreeMap<Key, Finding>) -> bool {
        let calls: u64 = runs.iter().map(|calm| calm.result.stats.steps).sum();
        let is_open = suspects.keys().any(|key| self.failure(key).is_none() && runs[0].has_failure(key));
        let most = if is_open && calls < CALLS_MAX { RUNS_MAX } else { RUNS_MIN };
        !suspects.is_empty() && runs.len() < most && !interrupt::happened()
    }
}

impl Compared {
    /// Decides about the suspects of all runs without delays, and about the failures of the run without the simulation.
    fn add_suspects(&mut self, runs: &[Calm], suspects: BTreeMap<Key, Finding>, real: &Real, test: &Test) {
        let (first, system) = (&runs[0], &runs[0].plan.setup);
        let notes = Notes::of(&first.result).test.unwrap_or_default();
        let mask = Mask::of(system);
        let is_shared = |key: &Key| suspects.contains_key(key) && first.has_failure(key);
        for failure in real.report.failures.iter().filter(|failure| !is_shared(&failure.case)) {
            let what = failure.message.clone();
            let mut finding = Finding::new(Cause::OnlyBaseline, failure.case.as_deref(), &failure.fingerprint(), what);
            finding.output = real.report.last_lines(failure).iter().map(|line| mask.hide(line)).collect();
            if let Some(why) = causes::of_overlays(&finding.output).filter(|_| !first.has_failure(&failure.case)) {
                (finding.cause, finding.why) = (Cause::Isolation, Some(why.to_owned()));
            }
            self.add(finding, &system.known);
        }
        // The hooks, and the way in which Reenact starts compiled programs, are the same in both kinds of runs.
        let passes_as_typed = std::cell::LazyCell::new(|| {
            !real.has_succeeded
                && !real.report.has_hung()
                && real.native.line(&test.line).is_ok_and(|(status, _)| status == Some(0))
        });
        for (key, mut finding) in suspects {
            let has_failed = first.has_failure(&key);
            let fails_for_real = has_failed && real.failure(&key).is_some();
            let status = first.result.about().and_then(|about| about.exit_status).filter(|_| key.is_none());
            let fingerprints = runs
                .iter()
                .flat_map(|calm| &calm.result.failures)
                .filter(|failure| failure.about.subject.as_ref().map(|subject| &subject.name) == key.as_ref());
            let fingerprints = fingerprints.map(|failure| failure.fingerprint.clone());
            (finding.cause, finding.why) = match causes::of_isolation(&notes, &finding.output, status) {
                Some(why) if fails_for_real => (Cause::Isolation, Some(why)),
                _ if fails_for_real && *passes_as_typed => (Cause::OnlySimulated, Some(causes::OF_ASKING.to_owned())),
                _ if fails_for_real => {
                    self.baseline.always.extend(fingerprints);
                    continue;
                }
                // The other run has not got as far as this case.
                _ if !real.report.failures.is_empty()
                    && key.as_ref().is_none_or(|name| !real.outcomes.contains_key(name)) =>
                {
                    continue;
                }
                why => (Cause::OnlySimulated, why.or_else(|| causes::of_kernel(&notes, &finding.output, test))),
            };
            finding.run = has_failed.then(|| Box::new((AnyPlan::of(&first.plan), first.result.clone())));
            self.differences.extend(fingerprints);
            self.add(finding, &system.known);
        }
        self.leave_out_seeds(first);
    }

    /// Reports the failures that only some of these runs have. No seed may repeat them. `lasting` are the cases that
    /// have differed in all runs.
    fn add_races(&mut self, runs: &[Calm], lasting: &[Key], real: &Real) {
        for calm in runs {
            for (key, mut finding) in calm.suspects(real) {
                let is_new = self.baseline.findings.iter().all(|known| known.fingerprint != finding.fingerprint);
                if is_new && calm.has_failure(&key) && !lasting.contains(&key) {
                    finding.cause = Cause::Race;
                    finding.run = Some(Box::new((AnyPlan::of(&calm.plan), calm.result.clone())));
                    self.add(finding, &calm.plan.setup.known);
                }
            }
        }
    }

    fn add(&mut self, mut finding: Finding, known: &[KnownEntry]) {
        // Some runners begin with the message, and some end with it.
        if finding.output.len() > 2 * LINES_SHOWN + 1 {
            finding.output.splice(LINES_SHOWN..finding.output.len() - LINES_SHOWN, ["…".to_owned()]);
        }
        match may_accept(known, &finding.fingerprint) {
            true => self.baseline.known.push(finding.fingerprint),
            false => self.baseline.findings.push(finding),
        }
    }

    /// If nothing passes in the simulation, and all that fails there is left out, seeds would check nothing.
    fn leave_out_seeds(&mut self, first: &Calm) {
        if first.result.verdict.check == NO_CASE {
            self.baseline.prevents_seeds = Some(Always::Lacks(first.result.verdict.detail.clone()));
        }
        let failures = &first.result.failures;
        let are_left_out = !failures.is_empty() && failures.iter().all(|it| self.differences.contains(&it.fingerprint));
        if are_left_out && first.cases().iter().all(|case| case.outcome != CaseOutcome::Passed) {
            let is_isolated = self.baseline.findings.iter().any(|finding| finding.cause == Cause::Isolation);
            let lacks = Always::Lacks("the test needs something that Reenact does not give it".to_owned());
            self.baseline.prevents_seeds = Some(if is_isolated { lacks } else { Always::OnlySimulated });
        }
    }

    /// rustdoc compiles each doctest when it runs, so they run only without the simulation.
    fn add_doctests(&mut self, real: &Real, system: &SystemFile) {
        let Some(line) = &real.native.commands.doctests else { return };
        let (status, output) = real.native.line(line).unwrap_or_default();
        let lines = Vec::from_iter(Mask::of(system).hide(&output).lines().map(plain));
        let note = match cases_run(&Vec::from_iter(lines.iter().map(String::as_str))) {
            Some(0) if status == Some(0) => return,
            Some(count) if status == Some(0) => {
                format!("{} passed, but ran only without the simulation", counted(count, "doctest"))
            }
            count if status.is_none() || count > Some(0) => {
                let (rule, what) =
                    if status.is_some() { ("fails", "a doctest fails") } else { ("hangs", "the doctests hang") };
                let fingerprint = format!("{CHECKER}/{rule}/doctests");
                let mut finding = Finding::new(Cause::OnlyBaseline, Some("doctests"), &fingerprint, what.to_owned());
                finding.output = lines.into_iter().filter(|line| !line.is_empty()).collect();
                return self.add(finding, &system.known);
            }
            _ => format!("the doctests are left out: {}", lines.last().map_or("cargo has failed", String::as_str)),
        };
        self.baseline.notes.push(note);
    }

    /// Returns the system file with the failures that the seeds leave out.
    pub fn system(&self, system: &SystemFile) -> Result<SystemFile, Refused> {
        if self.differences.is_empty() {
            return Ok(system.clone());
        }
        let mut text = format!("{}\n\n[baseline]\ndifferences = [\n", system.text.trim_end());
        for fingerprint in std::collections::BTreeSet::from_iter(&self.differences) {
            text += "  ";
            quote(fingerprint, &mut text);
            text += ",\n";
        }
        SystemFile::parse(&(text + "]\n"), &system.folder).map_err(|error| Refused(error.problem.to_string()))
    }
}

/// The sentence that says what both kinds of runs have seen.
fn notes(calm: &Calm, real: &Real) -> Option<String> {
    let counts = |cases: &[TestCase]| {
        let skipped = cases.iter().filter(|case| case.outcome == CaseOutcome::Skipped).count();
        format!("{} ran, {skipped} skipped", counted((cases.len() - skipped) as u64, "case"))
    };
    Some(match (&calm.result.cases, &real.report.cases) {
        (Some(own), Some(other)) if counts(own) == counts(other) => {
            format!("{}, the same as without the simulation", counts(own))
        }
        (Some(own), Some(other)) => format!("{}; without the simulation, {}", counts(own), counts(other)),
        (None, None) => {
            "Reenact saw only the exit status; `--results` names the JUnit or TAP output of the test".to_owned()
        }
        _ => return None,
    })
}

impl Experiments for Compared {
    fn baseline(&self) -> &Baseline {
        &self.baseline
    }

    fn always(&self, _: &AnyPlan, _: &RunResult) -> Option<Always> {
        let can_pass = self.calm.iter().any(|all| all.iter().all(|it| self.differences.contains(it)));
        can_pass.then_some(Always::CanPass).or(self.problem.clone().map(Always::Unknown))
    }

    fn delays(&self, fingerprints: &[&str], runs: &[(&AnyPlan, &RunResult)]) -> BTreeMap<String, Nanos> {
        delays::smallest(fingerprints, runs, self.calm.first().map_or(&[], Vec::as_slice), self.limit)
    }
}
