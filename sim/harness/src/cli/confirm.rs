//! The `confirm` command: decides whether a plan's failure is fixed, and with what confidence.
//!
//! A fix changes the timing, so a single pass proves little. The command needs the failure rate of the
//! plan's regression test: the recorded one, or else one that it measures on the old build. That rate alone sets the
//! number of passes that the new build needs, so stopping early keeps the statistics valid. Seeds that are known to
//! have failed run first, and are left out of the statistics.

mod old_build;

use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    path::{Path, PathBuf},
    time::Instant,
};

use serde_json::{Value, json};

use self::old_build::{OldBuild, old_build, record_test};
use crate::{
    any::{AnyPlan, Systems},
    campaign::{
        coverage::{RunRecord, Totals},
        exit_status::{Assessment, Assessor},
        failure_text, overwrite, save,
    },
    cli::{current_build::CurrentBuildArgs, input, output, run::PoolArgs},
    error::Refused,
    evidence::Row,
    exit,
    experiment::{Answer, Experiment, Rerun},
    limits::{self, Limit},
    plan::{Nanos, Recorded},
    pool::{FinishedJob, Pool, interrupt},
    questions::{
        explanation,
        fix_confidence::Sightings,
        regression_plan::{RETRY_SEEDS, RegressionPlan, may_hide_failure},
        regression_test::{
            EXACT_TIME_PROBLEM, RegressionTest, SEEDS_GRANTED, WEAK_TEST_REMEDY, fails_in_setup, run_seeds,
            trial::{self, Trial},
        },
    },
    text::{counted, inline},
    verdict::Class,
    version,
};

/// `confirm` stops running the old build after this many seeds reproduced the failure. If the new build then passes as
/// many seeds as the old one ran, the chance that it does so without a fix falls to
/// [`FIXED_THRESHOLD`](crate::questions::fix_confidence::FIXED_THRESHOLD).
const OLD_FAILURES_WANTED: u64 = 7;

/// The caveat that `confirm` prints after it reports `fixed`. A wrong fix often moves the bug to a timing that this
/// plan does not hit.
const FIXED_CAVEAT: &str =
    "only this plan's steps were tested; a fix can move a bug elsewhere, so search again with `run`";

/// The text below the options in `confirm --help`: how the two builds are chosen, and the exit statuses.
const AFTER_HELP: &str = "\
The new build has the present files and images, or what --system and --path name. A shrunk plan records how often the
old build fails. Otherwise, that rate is measured on --old, or on the images, system file and releases that the plan
pins. --update adds it to the plan.

Unless its runs are cheap, the command stops when the answer is clear. Cheap runs of a rare failure get more seeds. With
--runs, the new build always runs that many, to find a bug that became rarer.

Exit status:
  0    fixed: no seed fails on the new build, and the chance of that without a fix is at most 1 in 128
  1    the new build fails, in this way or in another
  2    usage error, or a plan without a recorded failure
  3    unsure: too few seeds fail on the old build, there is no old build, or the passes miss the failure's conditions
  130  interrupted";

/// Arguments of `confirm`.
#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Args {
    /// The failing plan; a shrunk plan needs fewer seeds
    #[arg(value_name = "FILE.toml", required = true)]
    files: Vec<PathBuf>,
    /// A copy of the system file's directory from before the fix, or an earlier build of this program
    #[arg(long, value_name = "DIR|PROGRAM")]
    old: Option<PathBuf>,
    #[command(flatten)]
    build: CurrentBuildArgs,
    /// Number of seeds for each build [default: 200]
    #[arg(long, value_name = "N")]
    runs: Option<usize>,
    /// Wall-clock time limit for the whole command
    #[arg(long, value_name = "TIME", default_value = "20m", value_parser = |text: &str| text.parse::<Nanos>())]
    budget: Nanos,
    /// Directory for the plan and the report if the new build fails
    #[arg(long, value_name = "DIR", default_value = "target/reenact/confirm")]
    out: PathBuf,
    /// Adds the measured failure rate to the plan's file
    #[arg(long)]
    update: bool,
    /// Leaves the plan's file unchanged, which is the default
    #[arg(long, conflicts_with = "update")]
    no_update: bool,
    /// Prints one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pool: PoolArgs,
}

/// Runs the `confirm` command: runs the plan on both builds, prints the conclusion, and returns the exit status.
pub fn confirm(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let began = Instant::now();
    let file = input::one_plan_file(&args.files)?;
    let mut plan = input::any_plan_file(systems, file)?;
    let recorded = plan.recorded.clone().filter(|recorded| recorded.class.is_violation()).ok_or_else(|| {
        Refused(format!("{} has no recorded failure; name a plan of `run`, `fuzz` or `shrink`", file.display()))
    })?;
    overwrite::out_folder("--out", &args.out)?;

    let pool = Pool {
        deadline: Some(began + args.budget.duration()),
        collect_report: true,
        ..args.pool.confirming_pool(plan.system)
    };
    let regression = args.build.apply_to(systems, &plan)?;
    let old = old_build(&plan, &regression.plan, pool, args.old.as_deref())?;
    args.build.hint_at_saved_settings(std::slice::from_ref(&regression));
    if !args.json {
        output::print(&regression.difference_lines());
    }

    interrupt::listen()?;
    let pool = Pool { keeps_disks: true, ..pool.with_directory_listing(&regression.plan) };
    let mut results = ConfirmResults::new(RegressionPlan { is_sampled: true, ..regression.clone() });
    if let Some(Rerun { mut done, .. }) = Experiment::for_report(&pool).one(regression.plan.clone())? {
        results.regression.validate_pass(&mut done.result);
        results.sightings.passes = u64::from(done.result.verdict.class == Class::Pass);
        results.add_new_run(done);
    }
    if !results.rules_out_fix() {
        // A system without a system file is part of this program.
        let is_rebuilt = !plan.system.needs_system_file && recorded.build != version::build_id();
        let mut is_rate_usable =
            args.old.is_none() && (old.is_some() || is_rebuilt || !plan.changed_files().is_empty());
        if let Some(old) = old.as_ref().filter(|_| plan.measured.is_none() && !explanation::skips_experiments()) {
            plan.measured = old.measure(&plan, args.runs)?.map(Into::into);
            if let Some(test) = plan.measured.as_deref().filter(|_| args.update) {
                record_test(&plan, test, file)?;
            }
            is_rate_usable = true;
        }
        let mut test = args.build.test_for(systems, &plan, &regression)?;
        let note = if results.sightings.passes == 0 { test.follow_replaced_event(pool)? } else { None };
        let baseline = match test.rate().filter(|rate| is_rate_usable && rate.failures > 0) {
            Some(rate) => Baseline::Recorded(rate),
            None => old.map_or(Baseline::Missing, |old| Baseline::Build(Box::new(old))),
        };
        if let Some(note) = note.as_ref().filter(|_| !args.json) {
            output::print(note);
        }
        results = run_test(test, baseline, pool, args.runs)?;
        results.caveats.extend(note.filter(|_| args.json));
    }

    let conclusion = results.conclusion(&recorded);
    let is_interrupted = interrupt::happened() && results.failure.is_none();
    let status = if is_interrupted { exit::INTERRUPTED } else { conclusion.status() };
    if args.json {
        output::print(&format!("{}\n", results.as_json(conclusion, status, &args.out)?));
    } else if let Some(done) = &results.failure {
        report_failure(&results, done, &recorded, &args.out)?;
    } else {
        output::print(&(results.uncounted_lines() + &results.conclusion_text(conclusion) + &results.caveats));
        if is_interrupted {
            output::print("interrupted\n");
        } else if conclusion == Conclusion::Fixed {
            let mut limits = results.totals.limits();
            limits.insert(Limit::WeakenedChecks);
            output::print(&limits::line(&limits));
        }
    }
    Ok(status)
}

/// The source of the failure rate from before the fix.
enum Baseline {
    Recorded(Sightings),
    Build(Box<OldBuild>),
    /// There is no old build, and either the plan has no rate, or nothing has changed since it was measured.
    Missing,
}

/// Runs the regression test on the new build, and first on the old one if that is the `baseline`. `runs` is the value
/// of `--runs`. Stops early if a run on the new build fails, or may have hidden the recorded failure.
fn run_test(
    mut test: RegressionTest,
    baseline: Baseline,
    pool: Pool,
    runs: Option<usize>,
) -> std::io::Result<ConfirmResults> {
    let mut results = ConfirmResults::new(test.regression.clone());
    results.has_flaky_setup = test.has_flaky_setup();
    results.has_baseline = !matches!(baseline, Baseline::Missing);
    match baseline {
        Baseline::Recorded(rate) => results.sightings = rate,
        Baseline::Build(old) => {
            let plan = AnyPlan { measured: test.measured.clone(), ..old.plan.clone() }.regression_test();
            let old_test = RegressionPlan { plan, ..test.regression.clone() };
            let seeds: Vec<u64> = test.fresh_seeds().take(runs.unwrap_or(SEEDS_GRANTED as usize)).collect();
            run_seeds(
                &mut Experiment::new(&old.limited_pool()),
                &old_test,
                &seeds,
                "on the old build",
                &mut |rerun| results.add_old_run(&old_test, rerun),
            )?;
        }
        Baseline::Missing => {}
    }

    test.regression.clone_from(&results.regression);
    results.needs_exact_time = test.needs_exact_time();
    let mut trials = [Trial::for_fix(test, results.sightings, runs.map(|runs| runs as u64))];
    trial::run_all(&mut Experiment::for_report(&pool), &mut trials, "on the new build", &mut |_, trial, done| {
        results.regression.clone_from(&trial.test.regression);
        results.add_new_run(done);
    })?;
    let [trial] = trials;
    results.sightings.passes = trial.passes();
    results.is_ruled_out = trial.conclusion() == trial::Conclusion::RuledOut;
    results.caveats += &trial.aim_lines();
    let is_undecided = trial.conclusion() == trial::Conclusion::ProvesNothing;
    if trial.has_enough_passes() && is_undecided && !trial.may_hide_failure() && !results.needs_exact_time {
        results.caveats += "the runs at other events did not finish; raise --budget or --run-timeout\n";
    }
    Ok(results)
}

/// The answer of `confirm`, which `--json` prints as `answer`. All but the first three variants mean "not sure".
#[derive(Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
enum Conclusion {
    /// The new build passed so many seeds that luck is an unlikely explanation.
    Fixed,
    /// The new build reproduced the recorded failure.
    NotFixed,
    /// The new build failed in a different way.
    OtherFailure,
    /// A run on the new build may have hit the bug without reporting it, for example because a checker was relaxed.
    MayBeHidden,
    /// No run on the new build counted as a pass.
    NoPass,
    /// Some runs on the new build passed, but `run` would call the whole set inconclusive, for example because another
    /// run had no verdict.
    PassesProveNothing,
    /// There is no old build on which to measure the failure rate.
    NoOldBuild,
    /// The old build did not reproduce the failure with any other seed.
    OldBuildPasses,
    /// The failure needs a step at an exact time.
    ExactTime,
    /// The old build failed too rarely, or the new one ran too few seeds, to rule out luck.
    TooFewSeeds,
}

impl Conclusion {
    /// Returns the exit status of `confirm` for this conclusion.
    fn status(self) -> u8 {
        match self {
            Self::Fixed => exit::PASSED,
            Self::NotFixed | Self::OtherFailure => exit::VIOLATION,
            _ => exit::VOID,
        }
    }
}

/// The results that `confirm` has collected from the old and the new build so far.
struct ConfirmResults {
    /// The plan for the new build, with the conditions that a pass must meet to count. Only the conditions that held in
    /// every failure on the old build are kept.
    regression: RegressionPlan,
    /// The failures and seeds of the old build, and the passes of the new one.
    sightings: Sightings,
    /// The totals of the new build's runs.
    totals: Totals,
    /// The first failing run of the new build.
    failure: Option<FinishedJob>,
    /// The runs that prove nothing, by build name.
    uncounted: BTreeMap<&'static str, UncountedRuns>,
    /// The warnings to print about what the new build's latest pass does not show about the recorded failure.
    caveats: String,
    /// Whether there is an old build or a recorded rate to compare with.
    has_baseline: bool,
    /// Whether the setup fails with some seeds on the old build. Such runs of the new build then void no others.
    has_flaky_setup: bool,
    /// Whether the passes of the new build rule out luck.
    is_ruled_out: bool,
    /// See [`RegressionTest::needs_exact_time`].
    needs_exact_time: bool,
}

/// The runs of one build that count neither as a pass nor as a failure, for example because they reached no verdict.
struct UncountedRuns {
    count: u64,
    /// The run to show to the user: the first one, unless a later one may hide the recorded failure.
    example: FinishedJob,
}

impl ConfirmResults {
    fn new(regression: RegressionPlan) -> Self {
        Self {
            regression,
            sightings: Sightings::default(),
            totals: Totals::default(),
            failure: None,
            uncounted: BTreeMap::new(),
            caveats: String::new(),
            has_baseline: false,
            has_flaky_setup: false,
            is_ruled_out: false,
            needs_exact_time: false,
        }
    }

    /// Returns a clause with the counts of both builds.
    fn counts(&self) -> String {
        let Sightings { failures, seeds, passes } = self.sightings;
        if seeds == 0 {
            return format!("the new build passes with {}", counted(passes, "seed"));
        }
        let all = if self.failure.is_none() && passes > 0 { "all " } else { "" };
        format!(
            "the old build fails with {failures} of {}, and the new build passes {all}{passes}",
            counted(seeds, "seed")
        )
    }

    /// Whether no number of passes could confirm the fix, because a run on the new build failed or may have hidden the
    /// recorded failure.
    fn rules_out_fix(&self) -> bool {
        self.failure.is_some() || self.totals.evidence.count(&Row::Hidden) > 0
    }

    /// Records a run of `plan` on the old build. Breaks once enough seeds reproduced the failure, or if the first runs
    /// have no verdict.
    fn add_old_run(&mut self, plan: &RegressionPlan, Rerun { done, answer, position, .. }: Rerun) -> ControlFlow<()> {
        self.sightings.seeds += u64::from(!matches!(answer, Answer::Unknown(_)));
        if self.regression.is_reproduced_by(&done.result.verdict) {
            self.sightings.failures += 1;
            let needs = plan.with_seed(done.number).needs_from_run(&done.result);
            let is_first_failure = self.sightings.failures == 1;
            self.regression.narrow_needs(needs, is_first_failure);
        }
        if done.result.verdict.class == Class::Harness {
            self.has_flaky_setup |= fails_in_setup(&done.result);
            self.add_uncounted("old", done);
            // A build that cannot run its first seeds usually cannot run any.
            let attempts = if self.has_flaky_setup { RETRY_SEEDS as u64 } else { 1 };
            if position as u64 + 1 == attempts && self.uncounted["old"].count == attempts {
                return ControlFlow::Break(());
            }
        }
        if self.sightings.failures >= OLD_FAILURES_WANTED { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    /// Records a validated run on the new build.
    fn add_new_run(&mut self, done: FinishedJob) {
        // Teams list a failure in `known` until it is fixed, so no entry may accept the recorded failure here.
        let no_known_failures = [];
        if !(self.has_flaky_setup && fails_in_setup(&done.result)) {
            self.totals.add(&RunRecord::new(&self.regression.plan, &done.result, &no_known_failures));
        }
        match done.result.verdict.class {
            Class::Pass => self.caveats = self.regression.caveats(&done.result),
            class if class.is_violation() => self.failure = Some(done),
            _ if may_hide_failure(&done.result) => {
                // This run decides the conclusion, so it replaces any earlier example.
                let earlier = self.uncounted.remove("new").map_or(0, |runs| runs.count);
                self.uncounted.insert("new", UncountedRuns { count: earlier + 1, example: done });
            }
            _ => self.add_uncounted("new", done),
        }
    }

    /// Records a run of the "old" or "new" build that proves nothing. The first one is kept as the example.
    fn add_uncounted(&mut self, build: &'static str, done: FinishedJob) {
        self.uncounted.entry(build).or_insert(UncountedRuns { count: 0, example: done }).count += 1;
    }

    /// Returns the "not counted" lines: for each build, how many runs proved nothing, with the message of one of them.
    fn uncounted_lines(&self) -> String {
        let mut text = String::new();
        for (build, UncountedRuns { count, example }) in &self.uncounted {
            let runs = counted(*count, "run");
            let message = failure_text::message(self.regression.plan.system, &example.result);
            text += &format!("not counted: {runs} of the {build} build, such as this one:\n{message}");
        }
        text
    }

    /// Returns the exit status that the new build's runs would get on their own, with any reasons why they are
    /// inconclusive.
    fn assess_new_build(&self) -> Assessment {
        Assessor::new(self.regression.plan.system, &self.totals).assess()
    }

    /// Decides whether the `recorded` failure is fixed.
    fn conclusion(&self, recorded: &Recorded) -> Conclusion {
        match &self.failure {
            Some(done) if recorded.matches_fingerprint(&done.result.verdict) => Conclusion::NotFixed,
            Some(_) => Conclusion::OtherFailure,
            None if self.rules_out_fix() => Conclusion::MayBeHidden,
            None if self.sightings.passes == 0 => Conclusion::NoPass,
            None if self.assess_new_build().status != exit::PASSED => Conclusion::PassesProveNothing,
            None if !self.has_baseline => Conclusion::NoOldBuild,
            None if self.sightings.failures == 0 => Conclusion::OldBuildPasses,
            None if self.needs_exact_time => Conclusion::ExactTime,
            None if !self.is_ruled_out => Conclusion::TooFewSeeds,
            None => Conclusion::Fixed,
        }
    }

    /// Returns the "fixed" or "not sure" text for the terminal. Must not be called if the new build failed.
    fn conclusion_text(&self, conclusion: Conclusion) -> String {
        let sightings = self.sightings;
        let counts = self.counts();
        let more_runs = format!("raise --runs and --budget, or {WEAK_TEST_REMEDY}");
        let remedy = if interrupt::happened() {
            "let the command end"
        } else if !self.uncounted.is_empty() {
            "see the runs that were not counted"
        } else {
            &more_runs
        };

        let why = match conclusion {
            Conclusion::MayBeHidden => format!("a run of the new build may hide the failure; {counts}; {remedy}"),
            Conclusion::NoPass => format!("no further seed has passed on the new build; {counts}; {remedy}"),
            Conclusion::PassesProveNothing => {
                format!("{counts}, but the passes prove nothing:\n{}", self.assess_new_build().lines().trim_end())
            }
            Conclusion::NoOldBuild => format!(
                "{counts}, but the plan pins no other build, so the old one might pass with them, too; name it with \
                 --old"
            ),
            Conclusion::OldBuildPasses => format!("{counts}, so the passes say nothing; {remedy}"),
            Conclusion::ExactTime => format!("{counts}, but {EXACT_TIME_PROBLEM}"),
            Conclusion::TooFewSeeds => format!("{counts}; {}; {remedy}", sightings.luck_in_words()),
            // If every seed failed, they may all repeat one experiment.
            Conclusion::Fixed if sightings.failures == sightings.seeds => {
                return format!("fixed: {counts}\n{FIXED_CAVEAT}\n");
            }
            Conclusion::Fixed => {
                return format!(
                    "fixed: {counts}; {}\n{}\n{FIXED_CAVEAT}\n",
                    sightings.luck_in_words(),
                    sightings.ruled_out_rate_in_words()
                );
            }
            Conclusion::NotFixed | Conclusion::OtherFailure => unreachable!("`report_failure` prints a failure"),
        };
        format!("not sure: {why}\n")
    }

    /// Returns the object that `confirm --json` prints. If the new build failed, also saves that plan and its report in
    /// `out`.
    fn as_json(&self, conclusion: Conclusion, status: u8, out: &Path) -> anyhow::Result<Value> {
        let mut failures = Vec::new();
        if let Some(done) = &self.failure {
            let plan = self.regression.with_seed(done.number);
            let files = save::save_failure(out, &plan, done, &version::build_id()).map_err(input::save_error)?;
            let mut run = output::json::run(&plan, &done.result);
            run["plan"] = json!(files.plan);
            run["report"] = json!(files.report);
            failures.push(run);
        }
        let not_counted = self.uncounted.iter().map(|(build, UncountedRuns { count, example })| {
            let example = output::json::run(&self.regression.with_seed(example.number), &example.result);
            json!({ "build": build, "runs": count, "example": example })
        });
        Ok(json!({
            "answer": conclusion,
            "sightings": self.sightings,
            "luck": self.sightings.luck(),
            "failures": failures,
            "not_counted": not_counted.collect::<Vec<_>>(),
            "caveats": self.caveats.lines().collect::<Vec<_>>(),
            "doubts": self.assess_new_build().inconclusive_kinds(),
            "status": status,
        }))
    }
}

/// Prints a failing run of the new build, saves its plan and report in `out`, and says whether it is the `recorded`
/// failure or another one.
fn report_failure(results: &ConfirmResults, done: &FinishedJob, recorded: &Recorded, out: &Path) -> anyhow::Result<()> {
    let plan = results.regression.with_seed(done.number);
    let verdict = &done.result.verdict;
    output::print(
        &(failure_text::short_report(&plan, &done.result, &done.stderr) + &failure_text::involved_operations(done)),
    );
    let files = save::save_failure(out, &plan, done, &version::build_id()).map_err(input::save_error)?;
    output::print(&failure_text::follow_up_commands(plan.system, verdict.class, &files));

    output::print(&format!("{} before this failure\n", results.counts()));
    if recorded.matches_fingerprint(verdict) {
        output::print(&format!("not fixed: the new build has the same failure with seed {}\n", plan.seed));
    } else {
        output::print(&format!(
            "not confirmed: the new build has another failure with seed {}, which may hide {}\n",
            plan.seed,
            inline(&recorded.fingerprint)
        ));
    }
    Ok(())
}
