//! The `replay` command: runs plans from files.
//!
//! It says whether each run was as recorded. If a recorded failure does not recur, the plan goes on as a regression
//! test. With `--seeds`, it counts how many seeds fail.
//!
//! | module | contents |
//! |---|---|
//! | `print` | the report of a single run |
//! | `regression` | the further seeds of a regression test |
//! | `seeds` | the runs of one plan with several seeds |
//! | `steps` | late and idle steps, and `--timeline` |
//! | `filter` | the options `--only`, `--from` and `--until` |

mod filter;
mod print;
mod regression;
mod seeds;
mod steps;

use std::{
    cell::LazyCell,
    ops::ControlFlow,
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::{Value, json};

pub use self::filter::LogFilter;
use self::{print::ReplayedRun, seeds::SeedRuns};
use crate::{
    any::{AnyPlan, AnySystem, Search, Systems},
    campaign::{exit_status::Assessment, overwrite::OutputKind},
    cli::{
        current_build::CurrentBuildArgs,
        input,
        output::{self, progress},
        run::PoolArgs,
        seeds::Seeds,
    },
    error::Refused,
    exit,
    experiment::{Experiment, Rerun, Variant},
    plan::Nanos,
    pool::{FinishedJob, Pool, interrupt},
    questions::{
        blame, cause_proof, diagnosis,
        regression_plan::RegressionPlan,
        regression_test::{RegressionTest, trial::Conclusion},
    },
    run::RunOptions,
    text::inline,
    verdict::Class,
    version,
};

/// The text below the options in `replay --help`, which lists the exit statuses of each mode.
const AFTER_HELP: &str = "\
Exit status:
  0    no run failed, and each plan passed with its required steps, or under the conditions of its recorded failure
  1    a run failed: a checker reported a violation that is not known
  2    usage error, or a plan that cannot be read
  3    no run failed, but the runs of some plan prove nothing
If a recorded failure does not recur, its plan runs as many seeds as its failure rate requires, within a limit on their
work.

With --as-recorded, for scripts that check determinism:
  0    each outcome is the recorded one, even a violation
  3    a run reached no verdict
  5    an outcome differs from the recorded one

With --bisect, for `git bisect run`:
  0    no violation
  1    a violation
  125  the run proves nothing

After an interruption, the status is 130.";

/// The run timeout with `--stop-at`, where a run waits for a debugger. A year is effectively unlimited.
const DEBUGGER_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3600);

/// Exit statuses from the least to the most important. With several plans, `replay` returns the most important one.
const PRECEDENCE: [u8; 6] =
    [exit::PASSED, exit::NOTHING, exit::BISECT_SKIP, exit::VOID, exit::VIOLATION, exit::NOT_AS_RECORDED];

/// Arguments of `replay`.
#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Args {
    /// Plans to run, or directories of plans
    #[arg(required = true, value_name = "FILE.toml")]
    files: Vec<PathBuf>,
    /// Uses the current images, and does not compare runs with the recorded outcomes
    #[arg(long)]
    present: bool,
    /// Runs each plan once with its saved images, and exits with 0 only if the outcome is the recorded one
    #[arg(long, conflicts_with_all = ["present", "system", "path", "upgrade_path", "bisect", "seeds"])]
    as_recorded: bool,
    #[command(flatten)]
    build: CurrentBuildArgs,
    /// Shows the logs of the processes: a level such as `info`, or a filter such as `node=debug`
    #[arg(long, value_name = "FILTER", value_parser = parse_log_filter, group = "lines")]
    log: Option<String>,
    /// Shows the steps and the main facts of the whole run, even if it passes
    #[arg(long, group = "lines")]
    timeline: bool,
    /// Shows only the facts about the region with this id, and then all rare ones; repeatable
    #[arg(long, value_name = "ID", requires = "timeline")]
    region: Vec<u64>,
    #[command(flatten)]
    filter: LogFilter,
    /// Searches for the smallest set of unsynced writes whose loss reproduces the failure, however long it takes
    #[arg(long, conflicts_with_all = ["bisect", "log", "record"])]
    smallest_loss: bool,
    /// Writes the whole trace to a file, one event per line. Requires a single plan
    #[arg(long, value_name = "FILE")]
    record: Option<PathBuf>,
    /// Halts at this simulated time, and prints how to attach a debugger. Requires a single plan
    #[arg(long, value_name = "TIME")]
    stop_at: Option<Nanos>,
    /// Exits with the statuses that `git bisect run` expects
    #[arg(long)]
    bisect: bool,
    /// Runs the plan with these seeds, and reports how many fail. With several seeds or --present, it also runs the
    /// seed of the recorded failure. Requires a single plan, or --present
    #[arg(long, value_name = "A..B")]
    seeds: Option<Seeds>,
    /// Stops at the first failure
    #[arg(long, requires = "seeds")]
    fail_fast: bool,
    /// Directory for the plan and the report of a failure with another seed
    #[arg(long, value_name = "DIR", default_value = "target/reenact/replay")]
    out: PathBuf,
    /// Prints one JSON object
    #[arg(long, conflicts_with_all = ["timeline", "smallest_loss", "stop_at"])]
    json: bool,
    #[command(flatten)]
    pool: PoolArgs,
}

impl Args {
    /// Whether an option is given that only makes sense for a single run of a plan: `--log`, `--timeline`, `--record`,
    /// `--stop-at` or `--bisect`.
    fn is_for_one_run(&self) -> bool {
        self.log.is_some() || self.timeline || self.record.is_some() || self.stop_at.is_some() || self.bisect
    }

    /// Whether the plan runs on the current images and files, instead of those that it pins. Only a user who watches or
    /// compares one run of a saved plan wants an image that has since been replaced.
    fn tests_current_build(&self, plan: &AnyPlan) -> bool {
        let is_test = plan.recorded.is_some() && !self.as_recorded && !self.is_for_one_run();
        self.present || (is_test && !plan.system.typed.outdated_pins(plan).is_empty())
    }
}

/// Validates the value of `--log` by checking its levels. The system under test checks the rest, such as fields in
/// brackets, because depending on `tracing-subscriber` would pull unoptimised code into this crate; see the `sim`
/// profile.
fn parse_log_filter(text: &str) -> Result<String, String> {
    /// The number of level names at the start of `LEVELS`. The error message lists only these.
    const NAMED_LEVELS: usize = 6;
    /// The level names, followed by the other spellings that a filter may use.
    const LEVELS: [&str; 13] = ["off", "error", "warn", "info", "debug", "trace", "", "0", "1", "2", "3", "4", "5"];
    let after_fields = text.rsplit(']').next().unwrap_or_default();
    let mut levels = after_fields.split(',').filter_map(|directive| Some(directive.split_once('=')?.1.trim()));
    match levels.find(|level| !LEVELS.iter().any(|known| known.eq_ignore_ascii_case(level))) {
        Some(level) => {
            Err(format!("`{text}` is not a log filter: `{level}` is none of {}", LEVELS[..NAMED_LEVELS].join(", ")))
        }
        None => Ok(text.to_owned()),
    }
}

/// Runs the `replay` command, and returns its exit status. Nothing runs unless every plan file can be read.
pub fn replay(systems: Systems, mut args: Args) -> anyhow::Result<u8> {
    args.files = input::plan_files(&args.files)?;
    // Naming a system file or a release implies `--present`.
    args.present |= args.build.is_any_given();
    let needs_one_plan = args.record.is_some() || args.stop_at.is_some() || (args.seeds.is_some() && !args.present);
    if needs_one_plan && let Ok(file) = input::one_plan_file(&args.files) {
        args.files = vec![file.to_owned()];
    }
    refuse_several_runs(&args)?;
    if let Some(path) = &args.record {
        OutputKind::Trace.check_replaceable("--record", path)?;
    }
    let saved = args.files.iter().map(|file| input::any_plan_file(systems, file)).collect::<Result<Vec<_>, _>>()?;
    if let Some((file, _)) = args.files.iter().zip(&saved).find(|(_, plan)| args.as_recorded && plan.recorded.is_none())
    {
        return Err(Refused(format!("--as-recorded: {} has no recorded outcome", file.display())).into());
    }
    let prepare = |plan| {
        if args.tests_current_build(plan) {
            args.build.apply_to(systems, plan)
        } else {
            plan.system.typed.require_current_build(plan).map_err(Refused)?;
            Ok(RegressionPlan::pinned(plan))
        }
    };
    let mut regressions = saved.iter().map(prepare).collect::<Result<Vec<_>, _>>()?;
    refuse_unknown_machines(&args.filter.only, &regressions)?;

    if args.present {
        args.build.hint_at_saved_settings(&regressions);
    }
    interrupt::listen()?;
    // The plans may belong to different systems, so the pool uses the one with the longest run timeout.
    let system =
        saved.iter().map(|plan| plan.system).max_by_key(|system| system.run_timeout).unwrap_or(systems.first());
    let (status, entries) = match args.seeds {
        Some(seeds) if seeds.count() > 1 || (args.present && !args.is_for_one_run()) => {
            run_seeds(&args, system, &saved, &regressions, seeds)?
        }
        Some(seeds) => {
            for regression in &mut regressions {
                regression.plan.seed = seeds.first;
                if !args.present && regression.has_recorded_failure() {
                    // The user wants to see this one run, and is not testing whether the recorded failure is fixed.
                    regression.failure = None;
                }
            }
            run_once(&args, system, &regressions, None, &[])?
        }
        None => {
            let tests = regression_tests(&args, systems, &saved, &regressions)?;
            run_once(&args, system, &regressions, (!args.present).then_some(&saved), &tests)?
        }
    };

    let status = if interrupt::happened() { exit::INTERRUPTED } else { status };
    if args.json {
        output::print(&format!("{}\n", json!({ "plans": entries, "status": status })));
    } else if status == exit::INTERRUPTED {
        output::print("interrupted\n");
    }
    Ok(status)
}

/// Returns the test with which each plan continues if its own seed does not fail. Only recorded failures have
/// one, and only if no option asks for a single run.
fn regression_tests(
    args: &Args,
    systems: Systems,
    saved: &[AnyPlan],
    regressions: &[RegressionPlan],
) -> Result<Vec<Option<RegressionTest>>, Refused> {
    let test = |(plan, regression): (&AnyPlan, &RegressionPlan)| {
        let has_failure = plan.recorded.as_ref().is_some_and(|recorded| recorded.class.is_violation());
        if !has_failure || args.as_recorded || args.is_for_one_run() {
            Ok(None)
        } else if args.tests_current_build(plan) {
            args.build.test_for(systems, plan, regression).map(Some)
        } else {
            Ok(Some(RegressionTest::new(plan, RegressionPlan::pinned(&plan.regression_test()))))
        }
    };
    saved.iter().zip(regressions).map(test).collect()
}

/// Returns the `replay --json` entry for one plan file. `differences` lists how the run differs from the recorded
/// outcome, and is `None` if they were not compared.
fn json_entry(file: &Path, differences: Option<&[String]>, runs: Vec<Value>, assessment: &Assessment) -> Value {
    json!({
        "file": file.to_string_lossy(),
        "as_recorded": differences.map(<[String]>::is_empty),
        "differences": differences.unwrap_or_default(),
        "runs": runs,
        "doubts": assessment.inconclusive_kinds(),
        "status": assessment.status,
    })
}

/// Runs each plan in `regressions` with all `seeds`, and reports how many fail. `saved` holds the same plans as they
/// were read from their files. Returns the exit status, and the entries for `--json`.
fn run_seeds(
    args: &Args,
    system: &'static AnySystem,
    saved: &[AnyPlan],
    regressions: &[RegressionPlan],
    seeds: Seeds,
) -> anyhow::Result<(u8, Vec<Value>)> {
    let mut entries = Vec::new();
    let mut assessments = Vec::new();
    for ((file, plan), regression) in args.files.iter().zip(saved).zip(regressions) {
        if interrupt::happened() {
            break;
        }
        let mut text = if saved.len() > 1 { format!("{}:\n", inline(&file.to_string_lossy())) } else { String::new() };
        let outdated = plan.system.typed.outdated_pins(if args.present { &regression.plan } else { plan });
        text.extend(outdated.iter().map(|sentence| format!("  {}\n", inline(sentence))));
        if !args.json {
            output::print(&(text + &regression.difference_lines()));
        }

        let mut runs = SeedRuns::new(
            regression,
            args.pool.confirming_pool(system).with_directory_listing(&regression.plan),
            args.json,
        );
        let include_own_seed = args.present || regression.has_recorded_failure();
        runs.run_seeds(seeds, include_own_seed, args.fail_fast)?;
        runs.retry_missed_steps()?;

        if args.json {
            entries.push(json_entry(file, None, runs.take_json(), &runs.assess()));
        } else {
            let show_inconclusive = true;
            runs.report(show_inconclusive)?;
            output::print(&runs.limits_line());
        }
        assessments.push(runs.assess());
    }
    Ok((Assessment::combined_status(&assessments), entries))
}

/// Runs each plan once, and reports each run. If the plans are also given as they were `saved`, it compares
/// the outcomes with the recorded ones. Returns the exit status, and the entries for
/// `--json`. A plan that has an entry in `tests` may continue with more seeds.
fn run_once(
    args: &Args,
    system: &'static AnySystem,
    regressions: &[RegressionPlan],
    saved: Option<&[AnyPlan]>,
    tests: &[Option<RegressionTest>],
) -> anyhow::Result<(u8, Vec<Value>)> {
    let plans: Vec<AnyPlan> = regressions.iter().map(|regression| regression.plan.clone()).collect();
    let (pool, mut results) = run_plans(args, system, &plans)?;
    let plans = saved.unwrap_or(&plans);
    let build = LazyCell::new(version::build_id);
    let mut all_differences = vec![None; plans.len()];
    let mut pending = Vec::new();
    for (position, done) in results.iter_mut().enumerate() {
        let (plan, Some(done)) = (&plans[position], done) else { continue };
        if plan.recorded.is_some() {
            all_differences[position] = Some(plan.differences_from_recorded(&done.result, &build));
        }
        if plan.recorded.is_none() || !(args.as_recorded || args.bisect) {
            regressions[position].validate_pass(&mut done.result);
        }
        if let Some(Some(test)) = tests.get(position)
            && test.needs_more_seeds(&done.result)
        {
            let has_missed_step = regressions[position].missed_needed_step(&done.result);
            pending.push(regression::Pending { position, test: test.clone(), has_missed_step });
        }
    }
    let mut tested = regression::run_all(args, pool, pending)?;

    // `worst` is the status with `--as-recorded` or `--bisect`. Otherwise it comes from `assessments`.
    let mut worst = exit::PASSED;
    let mut assessments = Vec::new();
    let mut entries = Vec::new();
    for (((file, plan), regression), done) in args.files.iter().zip(plans).zip(regressions).zip(results) {
        // An interruption leaves some plans without a result.
        let Some(mut done) = done else { continue };
        let position = done.number as usize;
        let differences = &all_differences[position];
        let replayed = ReplayedRun { file, plan, regression, differences: differences.as_deref() };
        if let Some(tested) = tested.remove(&position) {
            let (assessment, entry) = regression::report(args, pool, &replayed, tested, done)?;
            assessments.push(assessment);
            entries.push(entry);
            continue;
        }
        report_run(args, pool, &replayed, &mut done)?;

        let class = done.result.verdict.class;
        if let Some(differences) = replayed.differences
            && args.as_recorded
        {
            let status = status_for_comparison(class, differences);
            worst = exit::worse(&PRECEDENCE, worst, status);
            if args.json {
                let runs = vec![seeds::as_json(plan, &done)];
                entries.push(json_entry(
                    file,
                    Some(differences),
                    runs,
                    &Assessment { status, inconclusive_reasons: Vec::new() },
                ));
            }
            continue;
        }

        let mut runs =
            SeedRuns::new(regression, args.pool.confirming_pool(system).with_directory_listing(plan), args.json);
        done.number = plan.seed;
        runs.add(done);
        let may_retry = plan.recorded.is_none() && !args.is_for_one_run() && args.seeds.is_none();
        let has_retried = may_retry && runs.retry_missed_steps()?;
        if has_retried && !args.json {
            // `report_run` already printed the inconclusive run.
            let show_inconclusive = false;
            runs.report(show_inconclusive)?;
        }
        if !args.json {
            output::print(&runs.limits_line());
        }

        let mut assessment = runs.assess();
        if args.bisect {
            assessment.status = status_for_bisect(class.is_violation(), &assessment);
        }
        if args.json {
            let mut entry = json_entry(file, replayed.differences, runs.take_json(), &assessment);
            if matches!(tests.get(position), Some(Some(_))) && assessment.status == exit::VIOLATION {
                // The plan's own seed has decided its regression test.
                (entry["outcome"], entry["too_weak"], entry["notes"]) =
                    (json!(Conclusion::Fails), json!(false), json!([]));
            }
            entries.push(entry);
        }
        if args.bisect {
            worst = exit::worse(&PRECEDENCE, worst, assessment.status);
        } else {
            assessments.push(assessment);
        }
    }
    Ok((exit::worse(&PRECEDENCE, worst, Assessment::combined_status(&assessments)), entries))
}

/// Runs each plan once, with the logging, recording and debugging options of `replay`. Returns the pool that it used,
/// and the results in plan order. A result is `None` if the run was interrupted.
fn run_plans(
    args: &Args,
    system: &'static AnySystem,
    plans: &[AnyPlan],
) -> anyhow::Result<(Pool, Vec<Option<FinishedJob>>)> {
    let record = args.record.as_ref().map(std::path::absolute).transpose()?;
    let stop_at_ns = args.stop_at.map(|time| time.0);
    let options = RunOptions { log: args.log.clone(), record, stop_at_ns, ..RunOptions::default() };

    // If the user watches the run, a failure is not rerun to confirm it, because that would print the same log again.
    let is_watched = args.log.is_some() || args.stop_at.is_some();
    let filter = args.filter.clone();
    let log_filter: Option<&(dyn Fn(&str) -> bool + Sync)> =
        Some(Box::leak(Box::new(move |line: &str| filter.shows(line))));
    let pool = Pool { confirm_failures: !is_watched, ..args.pool.pool(system) }.with_directory_listing(&plans[0]);
    let mut pool = Pool { forward_stderr: is_watched, log_filter, collect_report: system.needs_system_file, ..pool };
    if args.stop_at.is_some() {
        pool.run_timeout = DEBUGGER_TIMEOUT;
    }

    let mut results: Vec<_> = plans.iter().map(|_| None).collect();
    let bar = if is_watched { None } else { Some(progress::bar(plans.len() as u64)) };
    let mut store = |Rerun { position, mut done, .. }| {
        if let Some(bar) = &bar {
            bar.inc(1);
        }
        done.number = position as u64;
        results[position] = Some(done);
    };
    let mut experiment = Experiment::for_report(&pool);
    experiment.each(plans.iter().map(|plan| Variant::with_options(plan, options.clone())), |rerun| {
        store(rerun);
        ControlFlow::Continue(())
    })?;
    experiment.take_early().into_iter().for_each(store);
    if let Some(bar) = &bar {
        bar.finish_and_clear();
    }
    Ok((pool, results))
}

/// Prints the report of one replayed run, unless `--json` is given.
///
/// It also does the extra runs that the report needs. After a violation, it runs the same plan without faults, and
/// stores the result in `done.blame`. With `--timeline`, it runs the plan again to collect the timeline.
fn report_run(args: &Args, pool: Pool, replayed: &ReplayedRun<'_>, done: &mut FinishedJob) -> anyhow::Result<()> {
    let regression = replayed.regression;
    let plan = &regression.plan;
    let verdict = &done.result.verdict;
    if !args.json {
        replayed.print_headline(done);
    }

    if !args.bisect {
        // The run without faults never waits for a debugger, so it gets the ordinary timeout.
        let run_timeout = args.pool.pool(pool.system).run_timeout;
        let control_pool = Pool { log_filter: None, run_timeout, ..pool };
        if args.json || args.smallest_loss || args.log.is_some() || args.record.is_some() {
            let run_control = || blame::run_without_faults(&control_pool, plan, verdict);
            done.blame = progress::during("running the plan without its faults", run_control)?;
        } else {
            // The bug that a regression test finds again was explained when its plan was saved.
            let is_old_bug = args.present && regression.is_reproduced_by(verdict);
            let search = if is_old_bug { Search::Guess } else { Search::Thorough };
            diagnosis::diagnose(&control_pool, plan, done, search)?;
            if !is_old_bug {
                cause_proof::prove(&control_pool, plan, done, cause_proof::REPLAY_WORK)?;
            }
        }
    }
    if args.timeline {
        output::print(&steps::timeline(pool, plan, &args.filter, &args.region)?);
    }
    if !args.json {
        replayed.print_details(args, done);
    }
    Ok(())
}

/// Rejects several plans or seeds in combination with an option that supports only one, such as `--record`.
fn refuse_several_runs(args: &Args) -> Result<(), Refused> {
    let several_files = args.files.len() > 1;
    let several_seeds = args.seeds.is_some_and(|seeds| seeds.count() > 1);
    let refusals = [
        (several_files && args.record.is_some(), "--record writes the trace of one plan; name one file"),
        (several_files && args.stop_at.is_some(), "--stop-at halts the run of one plan; name one file"),
        (several_files && args.seeds.is_some() && !args.present, "--seeds is for one plan; name one file"),
        (several_seeds && args.timeline, "--timeline shows one run; name one seed"),
        (
            several_seeds && args.is_for_one_run(),
            "--log, --record, --stop-at and --bisect are for one run; name one seed",
        ),
    ];
    match refusals.iter().find(|(applies, _)| *applies) {
        Some((_, reason)) => Err(Refused((*reason).to_owned())),
        None => Ok(()),
    }
}

/// Rejects an `--only` name that matches no machine in any of the plans, because it would filter out everything. Two
/// names are always accepted: `operator`, the machine that runs admin commands, and `plan`.
fn refuse_unknown_machines(names: &[String], plans: &[RegressionPlan]) -> Result<(), Refused> {
    let machines = plans.iter().flat_map(|regression| &regression.plan.body.endpoints).map(String::as_str);
    let known: Vec<&str> = machines.chain(["operator", "plan"]).collect();
    match names.iter().find(|name| !known.iter().any(|machine| filter::matches_machine(machine, name))) {
        Some(name) => Err(input::unknown_name("machine", name, known.into_iter())),
        None => Ok(()),
    }
}

/// Returns the exit status for `--as-recorded`.
fn status_for_comparison(class: Class, differences: &[String]) -> u8 {
    match (class, differences) {
        (_, []) => exit::PASSED,
        (Class::Harness, _) => exit::VOID,
        _ => exit::NOT_AS_RECORDED,
    }
}

/// Returns the exit status for `git bisect run`: bad for a violation, good for a conclusive pass, and skip otherwise. A
/// known failure also counts as bad, because people bisect those too.
fn status_for_bisect(is_violation: bool, assessment: &Assessment) -> u8 {
    match assessment.status {
        _ if is_violation => exit::VIOLATION,
        exit::PASSED => exit::PASSED,
        _ => exit::BISECT_SKIP,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recorded_violation_that_repeats_is_a_success() {
        let differs = ["class".to_owned()];
        assert_eq!(status_for_comparison(Class::Safety, &[]), exit::PASSED);
        assert_eq!(status_for_comparison(Class::Pass, &differs), exit::NOT_AS_RECORDED);
        assert_eq!(status_for_comparison(Class::Harness, &differs), exit::VOID);
    }

    #[test]
    fn bisect_skips_a_run_that_proves_nothing_but_no_known_failure() {
        let assessment = |status| Assessment { status, inconclusive_reasons: Vec::new() };
        assert_eq!(status_for_bisect(true, &assessment(exit::VOID)), exit::VIOLATION);
        assert_eq!(status_for_bisect(false, &assessment(exit::PASSED)), exit::PASSED);
        assert_eq!(status_for_bisect(false, &assessment(exit::VOID)), exit::BISECT_SKIP);
    }
}
