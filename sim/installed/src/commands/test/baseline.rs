//! Compares a test's results in the simulation with those of one native (unsimulated) run, case by case.
//!
//! This starts before `reenact test` tries any seeds. The simulated runs here are *undelayed*: they inject none of the
//! long thread delays that seeds do. If a case passes natively but fails in every undelayed run, that says more about
//! the simulation than about the test. The seeds then ignore that failure, so that it cannot hide others, and the
//! command gives no verdict for the case.

mod native;

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use harness::{
    GenerateOptions, Outcome, Plan, RunOptions, System as _,
    any::AnyPlan,
    cases::{CaseOutcome, TEST_CHECKER, TestCase, cause::Cause},
    cli::test::{Always, Baseline, Finding},
    error::Refused,
    failure::ReportedFailure,
    plan::{Nanos, field::quote},
    pool::interrupt,
    system::{KnownEntry, may_accept},
    text::counted,
    verdict::Class,
};

use self::native::{NativeRun, NativeRunError};
use super::causes;
use crate::{
    check::NO_CASE_RAN,
    log_tail::cases_run,
    run::{self, used::RunNotes, without_faults},
    runners::{Selector, clean_output_line},
    search::Planner,
    spec::{
        Installed, SystemFile, knobs,
        secrets::Mask,
        test::{Rerun, Test},
    },
};

/// The seed of the first simulated run without thread delays, which is compared with a native run. It is far above the
/// usual seeds, so that a saved plan of such a run does not overwrite the plan for one of the user's seeds.
const FIRST_UNDELAYED_SEED: u64 = 1_000_001;

/// If a case passes natively, it must fail in this many simulated runs without delays before the simulation is blamed.
/// The number is this high because a real race can go wrong under most thread schedules.
const UNDELAYED_RUNS_MAX: usize = 10;

/// The number of simulated runs without delays that confirm a failure when [`UNDELAYED_RUNS_MAX`] is unnecessary or too
/// expensive: the case also fails natively, is only skipped, or belongs to a long test.
const UNDELAYED_RUNS_MIN: usize = 3;

/// Limits the cost of comparing a test with its native run. Once the reruns have made this many system calls in
/// total, and [`UNDELAYED_RUNS_MIN`] of them are done, no further one starts.
const SYSTEM_CALL_BUDGET: u64 = 1_500_000;

/// The values of the `test-threads` knob (the thread count for Go, tokio and Rust tests) that the simulated runs
/// without delays cycle through.
const THREAD_COUNTS: [u64; 3] = [2, 4, 1];

/// The longest time for which a thread stalls in the simulated runs that are compared with a native run. This varies
/// the thread schedule, but is too short to trigger a test's timeouts. The first such run has no stalls at all.
const SHORT_STALL: Nanos = Nanos(100_000);

/// The number of lines that are kept at each end of a failing case's output. The middle is cut out.
const OUTPUT_LINES_PER_END: usize = 6;

/// The outcome of comparing a test's simulated runs without delays with its native (unsimulated) run.
#[derive(Default)]
pub struct Comparison {
    /// The findings and notes that the harness prints.
    pub baseline: Baseline,
    /// The fingerprints of the failures that Reenact itself causes, through its simulation or its isolation from the
    /// host. The seeds ignore them.
    differences: Vec<String>,
    /// For each undelayed run that produced a verdict, the fingerprints of its failures.
    undelayed_failures: Vec<Vec<String>>,
    /// The error message if the native run produced no result.
    native_error: Option<String>,
}

/// The name of the test case that a failure belongs to, or `None` if the test failed as a whole.
type CaseKey = Option<String>;

/// A simulated run of the test without injected delays or faults, apart from stalls of at most [`SHORT_STALL`].
pub struct UndelayedRun {
    plan: Plan<Installed>,
    result: Outcome,
}

/// Runs the system file's test natively, and compares its cases with those of the `first` simulated run, which took
/// `first_wall_time`. `run_timeout` is the wall-clock limit for one simulated run.
pub fn compare(
    system: &SystemFile,
    first: UndelayedRun,
    first_wall_time: Duration,
    run_timeout: Duration,
    on_native_end: impl FnOnce(),
) -> Comparison {
    let test = system.test.as_ref().expect("the system file has a test");
    let mut runs = vec![first];
    let mut comparison = Comparison::default();
    if !runs[0].has_results() || interrupt::happened() {
        let why = runs[0].result.verdict.detail.lines().next().unwrap_or_default();
        comparison.baseline.notes.push(format!("there is no baseline, because the first run has no verdict: {why}"));
        return comparison;
    }

    let native = NativeRun::run(&runs[0], test, first_wall_time);
    on_native_end();
    match native {
        Ok(native) => {
            // Narrow the suspects down to the cases that go wrong in every undelayed run.
            let mut suspects = runs[0].suspects(&native);
            while needs_more_runs(&runs, &suspects, &native) {
                let run = rerun_suspects(system, &runs, &suspects, &native, run_timeout)
                    .unwrap_or_else(|| UndelayedRun::run(system, runs.len() as u64, run_timeout));
                let repeated = run.suspects(&native);
                suspects.retain(|case, _| repeated.contains_key(case));
                runs.push(run);
            }

            let consistent_cases: Vec<CaseKey> = suspects.keys().cloned().collect();
            comparison.add_native_only_failures(&runs[0], &suspects, &native);
            comparison.classify_suspects(&runs, suspects, &native, test);
            comparison.skip_seeds_if_pointless(&runs[0]);
            comparison.add_races(&runs, &consistent_cases, &native);
            comparison.run_doctests(&native, system);

            comparison.baseline.case_count = native.outcomes.len();
            let notes = &mut comparison.baseline.notes;
            if !test.shuffles && native.outcomes.len() > 1 && Selector::for_test(test).is_some() {
                notes.push("the cases kept their order; `--shuffle` varies it".to_owned());
            }
            if let Some(note) = case_count_note(&runs[0], &native) {
                notes.insert(0, note);
            }
        }
        Err(error) => {
            comparison.baseline.notes.push(format!("the run without the simulation has no result: {error}"));
            comparison.native_error = Some(error.to_string());
            // Without a baseline, a test that fails only on the real kernel would pass.
            if let NativeRunError::Io(error) = error {
                comparison.baseline.reason_to_skip_seeds = Some(Always::Lacks(error.to_string()));
            }
        }
    }
    if interrupt::happened() {
        return Comparison::default();
    }

    comparison.store_failures(&runs);
    comparison
}

/// Runs only the `suspects` again. Returns `None` if the whole suite must run instead: the runner cannot select them,
/// or the other cases may be why one of them is skipped or also fails natively.
fn rerun_suspects(
    system: &SystemFile,
    runs: &[UndelayedRun],
    suspects: &BTreeMap<CaseKey, Finding>,
    native: &NativeRun,
    run_timeout: Duration,
) -> Option<UndelayedRun> {
    Selector::for_test(system.test.as_ref()?).filter(|_| suspects.len() < native.outcomes.len())?;
    let cases = suspects.keys().cloned().collect::<Option<_>>()?;
    let narrowed = system.with_rerun(&Rerun { cases, ..Rerun::default() })?;
    let run = UndelayedRun::run(&narrowed, runs.len() as u64, run_timeout);

    let repeated = run.suspects(native);
    let is_repeated = |case| repeated.contains_key(case) && run.has_failure(case) == runs[0].has_failure(case);
    let is_flaky = |case| runs[0].has_failure(case) && !native.has_failure(case) && run.has_results();
    let is_conclusive = suspects.keys().all(|case| is_repeated(case) || is_flaky(case));
    (is_conclusive || runs.iter().any(UndelayedRun::is_partial)).then_some(run)
}

/// Whether another simulated run without delays is needed to confirm the `suspects`, the cases that went wrong in all
/// `runs` so far.
fn needs_more_runs(runs: &[UndelayedRun], suspects: &BTreeMap<CaseKey, Finding>, native: &NativeRun) -> bool {
    let system_calls: u64 = runs.iter().skip(1).map(|run| run.result.stats.steps).sum();
    let may_be_race = suspects.keys().any(|case| !native.has_failure(case) && runs[0].has_failure(case));
    let runs_wanted =
        if may_be_race && system_calls < SYSTEM_CALL_BUDGET { UNDELAYED_RUNS_MAX } else { UNDELAYED_RUNS_MIN };
    !suspects.is_empty() && runs.len() < runs_wanted && !interrupt::happened()
}

/// Whether a simulated run's failure is about this test case, or for `None`, about no particular case.
fn belongs_to_case(failure: &ReportedFailure, case: &CaseKey) -> bool {
    failure.details.subject.as_ref().map(|subject| &subject.name) == case.as_ref()
}

impl UndelayedRun {
    /// Runs the test once in the simulation, without faults or long delays. The zero-based `index` selects the seed and
    /// the thread count.
    pub fn run(system: &SystemFile, index: u64, run_timeout: Duration) -> Self {
        let seed = FIRST_UNDELAYED_SEED + index;
        let generated = Planner::new(system).plan(Installed::swarm().name, seed, &GenerateOptions::default());
        let mut plan = without_faults(&generated);
        plan.knobs.set(knobs::TEST_THREADS, THREAD_COUNTS[index as usize % THREAD_COUNTS.len()]);

        // Without stalls and other times of day, a flaky failure of the first run looks like a difference from Linux.
        let delay_max = system.test.as_ref().map_or(Nanos::ZERO, |test| test.delay);
        if index > 0 && delay_max > Nanos::ZERO {
            plan.knobs.set(knobs::STALL, SHORT_STALL.min(delay_max));
        }
        if index > 0 && generated.knobs.get(knobs::CLOCK_START) > Nanos::ZERO {
            plan.knobs.set(knobs::CLOCK_START, generated.knobs.get(knobs::CLOCK_START));
        }

        let result = run::run_plan(&plan, &RunOptions::default(), Some(run_timeout));
        Self { plan, result }
    }

    pub fn has_passed(&self) -> bool {
        self.result.verdict.class == Class::Pass
    }

    /// Whether only some cases ran. They may fail merely because the others are missing.
    fn is_partial(&self) -> bool {
        self.plan.setup.test.as_ref().is_some_and(|test| !test.rerun.cases.is_empty())
    }

    /// Whether there is anything to compare. False if the run ended in a harness error without a list of test cases.
    fn has_results(&self) -> bool {
        self.result.verdict.class != Class::Harness || self.result.cases.is_some()
    }

    /// Returns the cases that the test runner reported, or none if Reenact saw only an exit status.
    pub fn cases(&self) -> &[TestCase] {
        self.result.cases.as_deref().unwrap_or_default()
    }

    /// Returns a tentative finding for each case that went wrong in this simulated run. That includes failed cases,
    /// unless the system file lists the failure as `known`. It also includes cases that passed natively, but were
    /// skipped or missing here.
    fn suspects(&self, native: &NativeRun) -> BTreeMap<CaseKey, Finding> {
        let mut suspects = BTreeMap::new();
        for failure in &self.result.failures {
            if failure.check != TEST_CHECKER || may_accept(&self.plan.setup.known, &failure.fingerprint) {
                continue;
            }
            let mut finding = Finding::from_failure(failure, Cause::OnlySimulated);
            finding.output = failure.quoted.lines().map(clean_output_line).collect();
            if finding.output.is_empty() {
                finding.output = RunNotes::from_result(&self.result).test.unwrap_or_default().lines;
            }
            suspects.entry(finding.case.clone()).or_insert(finding);
        }

        let simulated: BTreeMap<&str, CaseOutcome> =
            self.cases().iter().map(|case| (&*case.name, case.outcome)).collect();
        for (name, _) in native.outcomes.iter().filter(|(_, outcome)| **outcome == CaseOutcome::Passed) {
            let problem = match simulated.get(name.as_str()) {
                Some(CaseOutcome::Skipped) => "is skipped",
                // Some case names contain a port or a time, and differ between runs. So a name that is absent counts as
                // a missing case only if this run also has fewer cases.
                None if simulated.len() < native.outcomes.len() && self.has_results() => "does not run",
                _ => continue,
            };
            let fingerprint = format!("{TEST_CHECKER}/skipped/{name}");
            let finding = Finding::new(Cause::OnlySimulated, Some(name), &fingerprint, format!("`{name}` {problem}"));
            suspects.entry(Some(name.clone())).or_insert(finding);
        }
        suspects
    }

    /// Whether this case failed in this simulated run. A skipped or missing case does not count.
    fn has_failure(&self, case: &CaseKey) -> bool {
        self.result.failures.iter().any(|failure| failure.check == TEST_CHECKER && belongs_to_case(failure, case))
    }

    /// Returns a type-erased copy of the plan and its result, which a [`Finding`] carries as its reproduction.
    fn to_reproduction(&self) -> Arc<(AnyPlan, Outcome)> {
        Arc::new((AnyPlan::from_typed(&self.plan), self.result.clone()))
    }
}

impl Comparison {
    /// Adds a finding for each failure of the native run. It skips `suspects` (cases that went wrong in every simulated
    /// run) that also failed in the `first` simulated run. If the output suggests that the native run's overlay mounts
    /// caused a failure, the finding blames Reenact's isolation from the host.
    fn add_native_only_failures(
        &mut self,
        first: &UndelayedRun,
        suspects: &BTreeMap<CaseKey, Finding>,
        native: &NativeRun,
    ) {
        let system = &first.plan.setup;
        let mask = Mask::for_system(system);
        for failure in &native.report.failures {
            let fails_in_first_run = first.has_failure(&failure.case);
            if fails_in_first_run && suspects.contains_key(&failure.case) {
                continue;
            }

            if native.known.contains(&failure.fingerprint()) {
                self.baseline.known.push(failure.fingerprint());
                continue;
            }

            let message = failure.message.clone();
            let mut finding =
                Finding::new(Cause::OnlyBaseline, failure.case.as_deref(), &failure.fingerprint(), message);
            finding.output = native.report.last_lines(failure).iter().map(|line| mask.hide(line)).collect();
            if let Some(why) = causes::blame_overlays(&finding.output)
                && !fails_in_first_run
            {
                finding.cause = Cause::Isolation;
                finding.why = Some(why.to_owned());
            }
            self.add_finding(finding, &system.known);
        }
    }

    /// Decides what is to blame for each of the `suspects`, the cases that went wrong in every simulated run without
    /// delays.
    ///
    /// If the test itself is to blame, the failure is recorded as one that always occurs, and the seeds report it. If
    /// the simulation or the isolation from the host is to blame, the failure becomes a finding, and the seeds ignore
    /// it.
    fn classify_suspects(
        &mut self,
        runs: &[UndelayedRun],
        suspects: BTreeMap<CaseKey, Finding>,
        native: &NativeRun,
        test: &Test,
    ) {
        let first = &runs[0];
        let notes = RunNotes::from_result(&first.result).test.unwrap_or_default();
        // Native and simulated runs use the same hooks to collect results, and start compiled tests in the same way. If
        // a case fails in both, run the command exactly as the user typed it, to see whether this instrumentation is
        // the cause.
        let passes_as_typed = LazyCell::new(|| {
            !native.has_succeeded
                && !native.report.has_hung()
                && native.sandbox.run_line(&test.command_line).is_ok_and(|(status, _)| status == Some(0))
        });

        let host_ports = if suspects.is_empty() { Vec::new() } else { causes::host_listening_ports() };
        let reproduction = first.to_reproduction();
        for (case, mut finding) in suspects {
            let fails_simulated = first.has_failure(&case);
            let failures = runs.iter().flat_map(|run| &run.result.failures);
            let fingerprints =
                failures.filter(|failure| belongs_to_case(failure, &case)).map(|failure| failure.fingerprint.clone());
            let exit_status =
                if case.is_none() { first.result.failure_details().and_then(|about| about.exit_status) } else { None };
            let isolation_reason = causes::blame_isolation(&notes, &host_ports, &finding.output, exit_status);

            if fails_simulated && native.has_failure(&case) {
                if isolation_reason.is_some() {
                    finding.cause = Cause::Isolation;
                    finding.why = isolation_reason;
                } else if *passes_as_typed {
                    finding.cause = Cause::OnlySimulated;
                    finding.why = Some(causes::PASSES_AS_TYPED.to_owned());
                } else {
                    self.baseline.always_failing.extend(fingerprints);
                    continue;
                }
            } else if native.may_have_stopped_before(&case) {
                continue;
            } else {
                finding.cause = Cause::OnlySimulated;
                finding.why = isolation_reason.or_else(|| causes::blame_simulation(&notes, &finding.output, test));
            }

            finding.run = fails_simulated.then(|| Arc::clone(&reproduction));
            self.differences.extend(fingerprints);
            self.add_finding(finding, &first.plan.setup.known);
        }
    }

    /// Stores the fingerprints of the failures in those of the undelayed `runs` that have a verdict.
    fn store_failures(&mut self, runs: &[UndelayedRun]) {
        for run in runs.iter().filter(|run| !run.result.verdict.class.is_void()) {
            let fingerprints: Vec<_> = run.result.failures.iter().map(|failure| failure.fingerprint.clone()).collect();
            self.undelayed_failures.push(fingerprints);
        }
    }

    /// Tells the harness not to run any seeds if they could check nothing: either the `first` simulated run executed no
    /// case at all, or no case passed and Reenact itself caused all of the failures.
    fn skip_seeds_if_pointless(&mut self, first: &UndelayedRun) {
        if first.result.verdict.check == NO_CASE_RAN {
            self.baseline.reason_to_skip_seeds = Some(Always::Lacks(first.result.verdict.detail.clone()));
        }

        let failures = &first.result.failures;
        let are_all_ignored =
            !failures.is_empty() && failures.iter().all(|failure| self.differences.contains(&failure.fingerprint));
        if are_all_ignored && first.cases().iter().all(|case| case.outcome != CaseOutcome::Passed) {
            let blames_isolation = self.baseline.findings.iter().any(|finding| finding.cause == Cause::Isolation);
            self.baseline.reason_to_skip_seeds = Some(if blames_isolation {
                Always::Lacks("the test needs something that Reenact does not give it".to_owned())
            } else {
                Always::OnlySimulated
            });
        }
    }

    /// Reports a race for each case that failed in only some of the simulated `runs` without delays, because the seeds
    /// might never hit that failure again. `consistent_cases` are the ones that went wrong in all runs.
    fn add_races(&mut self, runs: &[UndelayedRun], consistent_cases: &[CaseKey], native: &NativeRun) {
        for run in runs.iter().filter(|run| !run.is_partial()) {
            let reproduction = run.to_reproduction();
            for (case, mut finding) in run.suspects(native) {
                let is_new = self.baseline.findings.iter().all(|earlier| earlier.fingerprint != finding.fingerprint);
                if is_new && run.has_failure(&case) && !consistent_cases.contains(&case) {
                    finding.cause = Cause::Race;
                    finding.run = Some(Arc::clone(&reproduction));
                    self.add_finding(finding, &run.plan.setup.known);
                }
            }
        }
    }

    /// Runs a Rust project's doctests natively, and records a finding if they fail or hang, or else a note. They never
    /// run in the simulation, because rustdoc compiles each one as it runs it.
    fn run_doctests(&mut self, native: &NativeRun, system: &SystemFile) {
        let Some(command) = &native.sandbox.commands.doctests else { return };
        // The status is `None` if the command timed out or could not be run.
        let (status, output) = native.sandbox.run_line(command).unwrap_or_default();
        let lines: Vec<String> = Mask::for_system(system).hide(&output).lines().map(clean_output_line).collect();
        let line_refs: Vec<&str> = lines.iter().map(String::as_str).collect();

        let count = cases_run(&line_refs);
        self.baseline.has_doctests = count != Some(0);
        match (status, count) {
            (Some(0), Some(0)) => {}
            (Some(0), Some(count)) => {
                let note = format!("{} passed, but ran only without the simulation", counted(count, "doctest"));
                self.baseline.notes.push(note);
            }
            (None, _) | (_, Some(1..)) => {
                let (rule, message) =
                    if status.is_some() { ("fails", "a doctest fails") } else { ("hangs", "the doctests hang") };
                let fingerprint = format!("{TEST_CHECKER}/{rule}/doctests");
                let mut finding = Finding::new(Cause::OnlyBaseline, Some("doctests"), &fingerprint, message.to_owned());
                finding.output = lines.into_iter().filter(|line| !line.is_empty()).collect();
                self.add_finding(finding, &system.known);
            }
            _ => {
                let last_line = lines.last().map_or("cargo has failed", String::as_str);
                self.baseline.notes.push(format!("the doctests are left out: {last_line}"));
            }
        }
    }

    /// Records a finding, with long output shortened. If it may match one of the `known` failures that the system file
    /// accepts, records only its fingerprint.
    fn add_finding(&mut self, mut finding: Finding, known: &[KnownEntry]) {
        // Keep both ends, because some test runners print the error message first, and others last.
        let line_count = finding.output.len();
        if line_count > 2 * OUTPUT_LINES_PER_END + 1 {
            finding.output.splice(OUTPUT_LINES_PER_END..line_count - OUTPUT_LINES_PER_END, ["…".to_owned()]);
        }

        if may_accept(known, &finding.fingerprint) {
            self.baseline.known.push(finding.fingerprint);
        } else {
            self.baseline.findings.push(finding);
        }
    }

    /// Determines why the test failed with every seed, if there is a single reason.
    pub fn diagnose_constant_failure(&self) -> Option<Always> {
        // An undelayed run counts as a pass if the seeds ignore all of its failures.
        let is_ignored = |fingerprint: &String| self.differences.contains(fingerprint);
        if self.undelayed_failures.iter().any(|fingerprints| fingerprints.iter().all(is_ignored)) {
            return Some(Always::CanPass);
        }
        self.native_error.clone().map(Always::Unknown)
    }

    /// Returns `system` with a `[baseline]` table that lists the failures caused by Reenact itself, so that the seeds
    /// ignore them. Returns `None` if there are none.
    pub fn system_ignoring_differences(&self, system: &SystemFile) -> Result<Option<SystemFile>, Refused> {
        if self.differences.is_empty() {
            return Ok(None);
        }

        let fingerprints: BTreeSet<&String> = self.differences.iter().collect();
        let mut text = format!("{}\n\n[baseline]\ndifferences = [\n", system.text.trim_end());
        for fingerprint in fingerprints {
            text += "  ";
            quote(fingerprint, &mut text);
            text += ",\n";
        }
        text += "]\n";
        SystemFile::parse(&text, &system.directory).map(Some).map_err(|error| Refused(error.problem.to_string()))
    }
}

/// Returns a note that compares how many cases ran and were skipped in a simulated run and in the native one. If
/// neither reported cases, the note suggests `--results`. If only one did, there is no note.
fn case_count_note(simulated: &UndelayedRun, native: &NativeRun) -> Option<String> {
    let counts = |cases: &[TestCase]| {
        let skipped = cases.iter().filter(|case| case.outcome == CaseOutcome::Skipped).count();
        format!("{} ran, {skipped} skipped", counted((cases.len() - skipped) as u64, "case"))
    };
    let simulated_counts = simulated.result.cases.as_deref().map(counts);
    let native_counts = native.report.cases.as_deref().map(counts);
    match (simulated_counts, native_counts) {
        (Some(simulated), Some(native)) if simulated == native => {
            Some(format!("{simulated}, the same as without the simulation"))
        }
        (Some(simulated), Some(native)) => Some(format!("{simulated}; without the simulation, {native}")),
        (None, None) => {
            Some("Reenact saw only the exit status; `--results` names the JUnit or TAP output of the test".to_owned())
        }
        _ => None,
    }
}
