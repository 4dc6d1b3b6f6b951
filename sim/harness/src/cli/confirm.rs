//! The `confirm` command: decides whether a plan's failure is fixed, and with what confidence.
//!
//! A fix changes the timing, so a single pass proves little. The command first measures the failure rate: it runs the
//! plan's steps with other seeds on the old build, until [`OLD_FAILURES_WANTED`] of them fail. The new build then gets
//! all seeds and the remaining time, because a wrong fix often only makes the bug rarer. The plan's own seed was
//! selected because it fails, so it is left out of the statistics.

use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    path::{Path, PathBuf},
    time::Instant,
};

use serde_json::{Value, json};

use crate::{
    any::{AnyPlan, Systems},
    cli::{
        campaign::{
            self,
            coverage::{RunRecord, Totals},
            exit_status::{Assessment, Assessor},
            interrupt,
            pool::{FinishedJob, Pool},
            save,
        },
        current_build::CurrentBuildArgs,
        exit,
        fix_confidence::{self, Sightings},
        input::{self, Refused},
        output::{self, any_failure, counted, progress, text::inline},
        regression_plan::{RegressionPlan, may_hide_failure},
        run::PoolArgs,
        worker::Job,
    },
    evidence::Row,
    plan::{Nanos, Recorded},
    verdict::Class,
};

/// `confirm` stops running the old build after this many seeds reproduced the failure. If the new build then passes as
/// many seeds as the old one ran, the chance that it does so without a fix falls to
/// [`fix_confidence::FIXED_THRESHOLD`].
const OLD_FAILURES_WANTED: u64 = 7;

/// The maximum number of seeds that the new build runs when no fix can be confirmed anyway, because there is no old
/// build or it never reproduces the failure.
const SEEDS_WITHOUT_BASELINE: usize = 20;

/// `confirm` gives up on the new build if none of its first runs counts as a pass. It tries this many seeds, or as many
/// as the old build ran if that is more.
const RUNS_WITHOUT_PASS_MAX: u64 = 20;

/// The caveat that `confirm` prints after it reports `fixed`. A wrong fix often moves the bug to a timing that this
/// plan does not hit.
const FIXED_CAVEAT: &str =
    "only this plan's steps were tested; a fix can move a bug elsewhere, so search again with `run`";

/// The text below the options in `confirm --help`: how the two builds are chosen, and the exit statuses.
const AFTER_HELP: &str = "\
The old build is the one that the plan pins: its images, its system file and its release directories. The new build has
the present images, or what --system and --path name. If a program or a script was replaced, --old names the earlier one.

The old build runs until seven seeds fail. The new one then gets all of --runs and the rest of --budget.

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
    #[arg(value_name = "FILE.toml")]
    file: PathBuf,
    /// A copy of the system file's directory from before the fix, or an earlier build of this program
    #[arg(long, value_name = "DIR|PROGRAM")]
    old: Option<PathBuf>,
    #[command(flatten)]
    build: CurrentBuildArgs,
    /// Maximum number of seeds for each build
    #[arg(long, value_name = "N", default_value_t = 200)]
    runs: usize,
    /// Wall-clock time limit for the whole command
    #[arg(long, value_name = "TIME", default_value = "20m", value_parser = |text: &str| text.parse::<Nanos>())]
    budget: Nanos,
    /// Directory for the plan and the report if the new build fails
    #[arg(long, value_name = "DIR", default_value = "target/reenact/confirm")]
    out: PathBuf,
    /// Prints one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pool: PoolArgs,
}

/// The old (buggy) or the new (fixed) build, with what is needed to run the failing plan on it.
struct Build {
    /// "old" or "new", for the progress bar.
    name: &'static str,
    /// The failing plan, with this build's system file, images and release directories.
    plan: AnyPlan,
    pool: Pool,
}

/// Runs the `confirm` command: runs the plan on both builds, prints the conclusion, and returns the exit status.
pub fn confirm(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let began = Instant::now();
    let plan = input::any_plan_file(systems, &args.file)?;
    let recorded = plan.recorded.clone().filter(|recorded| recorded.class.is_violation()).ok_or_else(|| {
        Refused(format!("{} has no recorded failure; name a plan of `run`, `fuzz` or `shrink`", args.file.display()))
    })?;
    input::out_folder("--out", &args.out)?;

    let pool = Pool {
        deadline: Some(began + args.budget.duration()),
        collect_report: true,
        ..args.pool.confirming_pool(plan.system)
    };
    let regression = args.build.apply_to(systems, &plan)?;
    let new = Build { name: "new", pool: pool.with_directory_listing(&regression.plan), plan: regression.plan.clone() };
    let old = old_build(&plan, &new, pool, args.old.as_deref())?;
    args.build.hint_at_saved_settings(std::slice::from_ref(&regression));
    if !args.json {
        output::print(&regression.difference_lines());
    }

    interrupt::listen()?;
    let results = run_builds(regression, plan.seed, old.as_ref(), &new, args.runs)?;

    let conclusion = results.conclusion(&recorded, old.is_some());
    let is_interrupted = interrupt::happened() && results.failure.is_none();
    let status = if is_interrupted { exit::INTERRUPTED } else { conclusion.status() };
    if args.json {
        output::print(&format!("{}\n", results.as_json(conclusion, status, &args.out)?));
    } else if let Some(done) = &results.failure {
        report_failure(&new.plan, done, &recorded, &args.out)?;
    } else {
        output::print(&(results.uncounted_lines() + &results.conclusion_text(conclusion) + &results.caveats));
        if is_interrupted {
            output::print("interrupted\n");
        }
    }
    Ok(status)
}

/// Runs the originally failing seed on the new build, then up to `seeds_max` other seeds on the old build and on the
/// new one. Stops early if a run on the new build fails, or may have hidden the recorded failure.
fn run_builds(
    regression: RegressionPlan,
    failing_seed: u64,
    old: Option<&Build>,
    new: &Build,
    seeds_max: usize,
) -> std::io::Result<ConfirmResults> {
    let mut seeds: Vec<u64> = regression.other_seeds().take(seeds_max).collect();

    let mut results = ConfirmResults::new(regression.clone());
    new.run_seeds(&[failing_seed], &mut |done| results.add_new_run(done))?;
    if results.rules_out_fix() {
        return Ok(results);
    }

    // The plan's own seed was selected because it failed, so its pass is not a random sample. Start counting again.
    results = ConfirmResults::new(regression);
    if let Some(old) = old {
        // The new build needs at least as much time as the old one, so reserve 55% of the remaining time for it.
        let deadline = old.pool.deadline.map(|end| end - end.saturating_duration_since(Instant::now()) * 11 / 20);
        let old =
            Build { pool: Pool { deadline, confirm_failures: false, ..old.pool }, plan: old.plan.clone(), ..*old };
        old.run_seeds(&seeds, &mut |done| results.add_old_run(&old.plan, done))?;
    }

    // Without a failure on an old build, no number of passes would confirm anything.
    if results.sightings.failures == 0 {
        seeds.truncate(SEEDS_WITHOUT_BASELINE);
    }
    new.run_seeds(&seeds, &mut |done| results.add_new_run(done))?;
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

/// Determines the build from before the fix: the directory or executable that `--old` names, or else the system file,
/// images and releases that the saved plan names. Returns `None` if there is no `--old`, and these are the same as in
/// the new build.
fn old_build(plan: &AnyPlan, new: &Build, pool: Pool, old_path: Option<&Path>) -> Result<Option<Build>, Refused> {
    let plan = AnyPlan { recorded: None, ..plan.clone() };
    let build = |plan: AnyPlan, pool: Pool| Some(Build { name: "old", pool: pool.with_directory_listing(&plan), plan });
    let Some(path) = old_path else {
        return Ok(if plan.to_string() == new.plan.to_string() { None } else { build(plan, pool) });
    };

    // A plan with a system file moves to another directory. Any other plan runs in another executable.
    let refused = |why: &str| Refused(format!("--old: {} {why}", path.display()));
    let path = path.canonicalize().map_err(|error| refused(&format!("cannot be read: {error}")))?;
    match plan.system.typed.in_directory(&plan, &path) {
        Some(moved) if path.is_dir() => Ok(build(moved, pool)),
        Some(_) => Err(refused("is not a directory; name a copy of the directory of the system file")),
        None if path.is_dir() => Err(refused("is a directory; name an earlier build of this program")),
        None => Ok(build(plan, Pool { other_executable: Some(Box::leak(path.into_boxed_path())), ..pool })),
    }
}

impl Build {
    /// Runs the plan with each seed on this build. `on_done` receives the results in the order of `seeds`, so the
    /// conclusion does not depend on the number of workers.
    fn run_seeds(&self, seeds: &[u64], on_done: &mut dyn FnMut(FinishedJob) -> ControlFlow<()>) -> std::io::Result<()> {
        let bar = progress::spinner();
        let mut out_of_order = BTreeMap::new();
        let mut next = seeds.iter().peekable();
        bar.set_message(format!("on the {} build", self.name));
        let job = |seed: &u64| Job::new(*seed, &with_seed(&self.plan, *seed));
        self.pool.run(seeds.iter().map(job), |done| {
            bar.inc(1);
            out_of_order.insert(done.number, done);
            while let Some(done) = next.peek().and_then(|seed| out_of_order.remove(*seed)) {
                next.next();
                on_done(done)?;
            }
            ControlFlow::Continue(())
        })?;
        bar.finish_and_clear();
        Ok(())
    }
}

/// Returns the variant of the plan that `confirm` runs for `seed`. A system may vary more than the seed, such as
/// delays. The plan's own seed gives the plan unchanged.
fn with_seed(plan: &AnyPlan, seed: u64) -> AnyPlan {
    if seed == plan.seed { plan.clone() } else { plan.system.backend.with_other_seed(plan, seed) }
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
        }
    }

    /// Whether no number of passes could confirm the fix, because a run on the new build failed or may have hidden the
    /// recorded failure.
    fn rules_out_fix(&self) -> bool {
        self.failure.is_some() || self.totals.evidence.count(&Row::Hidden) > 0
    }

    /// Records a run of `plan` on the old build. Breaks once enough seeds reproduced the failure, or if the very first
    /// run has no verdict.
    fn add_old_run(&mut self, plan: &AnyPlan, done: FinishedJob) -> ControlFlow<()> {
        self.sightings.seeds += 1;
        if self.regression.is_reproduced_by(&done.result.verdict) {
            self.sightings.failures += 1;
            let needs = with_seed(plan, done.number).needs_from_run(&done.result);
            let is_first_failure = self.sightings.failures == 1;
            self.regression.narrow_needs(needs, is_first_failure);
        }
        if done.result.verdict.class == Class::Harness {
            self.add_uncounted("old", done);
            // A build that cannot run its first seed usually cannot run any.
            if self.sightings.seeds == 1 {
                return ControlFlow::Break(());
            }
        }
        if self.sightings.failures >= OLD_FAILURES_WANTED { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    /// Records a run on the new build. Breaks if the run failed or may have hidden the recorded failure, or if many
    /// seeds ran without any pass that counts.
    fn add_new_run(&mut self, mut done: FinishedJob) -> ControlFlow<()> {
        // Teams list a failure in `known` until it is fixed, so no entry may accept the recorded failure here.
        // `validate_pass` marks a run with any other known failure as proving nothing.
        self.regression.validate_pass(&mut done.result);
        let no_known_failures = [];
        self.totals.add(&RunRecord::new(&self.regression.plan, &done.result, &no_known_failures));
        match done.result.verdict.class {
            Class::Pass => {
                self.sightings.passes += 1;
                self.caveats = self.regression.caveats(&done.result);
            }
            class if class.is_violation() => self.failure = Some(done),
            _ if may_hide_failure(&done.result) => {
                // This run decides the conclusion, so it replaces any earlier example.
                let earlier = self.uncounted.remove("new").map_or(0, |runs| runs.count);
                self.uncounted.insert("new", UncountedRuns { count: earlier + 1, example: done });
            }
            _ => self.add_uncounted("new", done),
        }

        let is_futile =
            self.sightings.passes == 0 && self.totals.runs >= RUNS_WITHOUT_PASS_MAX.max(self.sightings.seeds);
        if self.rules_out_fix() || is_futile { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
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
            let message = any_failure::message(self.regression.plan.system, &example.result);
            text += &format!("not counted: {runs} of the {build} build, such as this one:\n{message}");
        }
        text
    }

    /// Returns the exit status that the new build's runs would get on their own, with any reasons why they are
    /// inconclusive.
    fn assess_new_build(&self) -> Assessment {
        Assessor::new(self.regression.plan.system, &self.totals).assess()
    }

    /// Decides whether the `recorded` failure is fixed. `has_old` says whether there was an old build to compare with.
    fn conclusion(&self, recorded: &Recorded, has_old: bool) -> Conclusion {
        match &self.failure {
            Some(done) if recorded.matches_fingerprint(&done.result.verdict) => Conclusion::NotFixed,
            Some(_) => Conclusion::OtherFailure,
            None if self.rules_out_fix() => Conclusion::MayBeHidden,
            None if self.sightings.passes == 0 => Conclusion::NoPass,
            None if self.assess_new_build().status != exit::PASSED => Conclusion::PassesProveNothing,
            None if !has_old => Conclusion::NoOldBuild,
            None if self.sightings.failures == 0 => Conclusion::OldBuildPasses,
            None if self.sightings.luck() > fix_confidence::FIXED_THRESHOLD => Conclusion::TooFewSeeds,
            None => Conclusion::Fixed,
        }
    }

    /// Returns the "fixed" or "not sure" text for the terminal. Must not be called if the new build failed.
    fn conclusion_text(&self, conclusion: Conclusion) -> String {
        let sightings @ Sightings { failures, seeds, passes } = self.sightings;
        let seeds = counted(seeds, "seed");
        let counts = format!("the old build fails with {failures} of {seeds}, and the new build passes all {passes}");
        let remedy = if interrupt::happened() {
            "let the command end"
        } else if !self.uncounted.is_empty() {
            "see the runs that were not counted"
        } else {
            "shrink the plan, or raise --runs and --budget"
        };

        let why = match conclusion {
            Conclusion::MayBeHidden => format!("a run of the new build may hide the failure; {remedy}"),
            Conclusion::NoPass => format!("no further seed has passed on the new build; {remedy}"),
            Conclusion::PassesProveNothing => {
                format!("the passes prove nothing:\n{}", self.assess_new_build().lines().trim_end())
            }
            Conclusion::NoOldBuild => format!(
                "the new build passes with {}, but the plan pins no other build, so the old one might pass with \
                 them, too; name it with --old",
                counted(passes, "seed")
            ),
            Conclusion::OldBuildPasses => format!("{counts}, so the passes say nothing; {remedy}"),
            Conclusion::TooFewSeeds => format!("{counts}; {}; {remedy}", sightings.luck_in_words()),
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
            let plan = with_seed(&self.regression.plan, done.number);
            let files = save::save_failure(out, &plan, done, &campaign::build_id()).map_err(input::save_error)?;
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
fn report_failure(plan: &AnyPlan, done: &FinishedJob, recorded: &Recorded, out: &Path) -> anyhow::Result<()> {
    let plan = with_seed(plan, done.number);
    let verdict = &done.result.verdict;
    output::print(
        &(any_failure::short_report(&plan, &done.result, &done.stderr) + &any_failure::involved_operations(done)),
    );
    let files = save::save_failure(out, &plan, done, &campaign::build_id()).map_err(input::save_error)?;
    output::print(&any_failure::follow_up_commands(plan.system, verdict.class, &files));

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
