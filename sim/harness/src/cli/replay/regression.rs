//! Continues a regression replay with more seeds if the plan's own seed no longer fails.
//!
//! On the recorded build, that seed fails, so the replay is a single run. If it does not, something has changed: a
//! binary, a script, an image or a variable. This rule needs no list of those, and so cannot overlook one.

use std::path::Path;

use serde_json::{Value, json};

use super::{Args, json_entry, print::ReplayedRun, report_run, seeds::SeedRuns};
use crate::{
    campaign::{exit_status::Assessment, failure_text, save},
    cli::output,
    exit,
    experiment::stop_if,
    pool::{FinishedJob, Pool, interrupt},
    questions::{
        regression_plan::{RETRY_SEEDS, may_hide_failure},
        regression_test::{RegressionTest, SEEDS_MAX, WEAK_TEST_REMEDY, fails_in_setup, test_build},
    },
    result::RunResult,
    text::{counted, inline},
    verdict::Class,
    version,
};

/// The directory for the plan and the report of a failure with another seed.
const OUT_DIRECTORY: &str = "target/reenact/replay";

/// Seeds that prove nothing are replaced, up to this many seeds for each pass that is needed.
const SEEDS_PER_PASS_MAX: u64 = 4;

/// Whether other seeds can say more than the validated `result` of the plan's own seed.
pub fn needs_more_seeds(test: &RegressionTest, result: &RunResult) -> bool {
    match result.verdict.class {
        Class::Pass => true,
        Class::Unarmed => !may_hide_failure(result) && test.regression.changed_settings.is_empty(),
        _ => test.has_flaky_setup() && fails_in_setup(result),
    }
}

/// Runs and reports the regression test of a plan whose own seed gave `own_run`. Returns its assessment, and its entry
/// for `--json`.
pub fn run(
    args: &Args,
    pool: Pool,
    replayed: &ReplayedRun<'_>,
    mut test: RegressionTest,
    mut own_run: FinishedJob,
) -> anyhow::Result<(Assessment, Value)> {
    let pool = pool.with_directory_listing(replayed.plan);
    let mut notes = String::new();
    if replayed.regression.missed_needed_step(&own_run.result) {
        notes.extend(test.follow_replaced_event(pool)?);
    }
    let mut runs = SeedRuns::new(&test.regression, pool, args.json);
    let setup_failures = run_seeds(&test, pool, &mut runs)?;
    if setup_failures > 0 {
        notes += &format!("not counted: {} whose setup failed, as it did before\n", counted(setup_failures, "seed"));
    }
    let passes = runs.passes();

    // The report of the plan's own run would mislead if the other seeds have another outcome.
    let has_own_pass = own_run.result.verdict.class == Class::Pass;
    let is_typical = runs.first_failure().is_none() && has_own_pass == (runs.assess().status == exit::PASSED);
    if is_typical {
        report_run(args, pool, replayed, &mut own_run)?;
    } else if !args.json {
        let file = inline(&replayed.file.to_string_lossy()).to_string();
        let title = if runs.assess().status == exit::PASSED { format!("pass: {file}") } else { format!("{file}:") };
        output::print(&format!("{title}\n{}", replayed.regression.difference_lines()));
    }
    if passes == 0 || !fails_in_setup(&own_run.result) {
        own_run.number = replayed.plan.seed;
        test.regression.tolerate_miss(&mut own_run.result);
        runs.add(own_run);
    }

    let assessment = runs.assess();
    let is_weak = assessment.status == exit::PASSED && (test.rate().is_none() || passes < test.passes_needed());
    if is_weak && !interrupt::happened() {
        notes += &weakness_line(&test, passes);
    }
    let mut entry = json_entry(replayed.file, None, runs.take_json(), &assessment);
    entry["too_weak"] = json!(is_weak);
    if let Some(done) = runs.first_failure() {
        let plan = test.regression.with_seed(done.number);
        match save::save_failure(Path::new(OUT_DIRECTORY), &plan, done, &version::build_id()) {
            Ok(files) => notes += &failure_text::follow_up_commands(plan.system, done.result.verdict.class, &files),
            // A read-only checkout must still get the status of the failure.
            Err(error) => notes += &format!("the failing plan was not saved: {error:#}\n"),
        }
    }
    if !args.json {
        runs.report(!is_typical)?;
        output::print(&notes);
    }
    runs.warn_about_loose_matches();
    Ok((assessment, entry))
}

/// Adds runs until one fails, or enough have passed. Returns the number of runs that it left out because their setup
/// failed.
fn run_seeds(test: &RegressionTest, pool: Pool, runs: &mut SeedRuns<'_>) -> std::io::Result<u64> {
    let needed = test.passes_needed();
    let seeds = test.likeliest_seeds(needed.saturating_mul(SEEDS_PER_PASS_MAX));
    let futile_after = if test.rate().is_some() { needed.max(RETRY_SEEDS as u64) } else { RETRY_SEEDS as u64 };
    let mut finished = 0;
    let mut setup_failures = 0;
    test_build(&test.regression, pool, &seeds, "with other seeds", &mut |mut done| {
        finished += 1;
        test.regression.validate_pass(&mut done.result);
        if test.has_flaky_setup() && fails_in_setup(&done.result) {
            setup_failures += 1;
        } else {
            runs.add(done);
        }
        let is_futile = runs.passes() == 0 && finished >= futile_after;
        stop_if(runs.first_failure().is_some() || runs.passes() >= needed || is_futile)
    })?;
    Ok(setup_failures)
}

/// Returns the line that says why this many `passes` do not rule out the bug, with the remedy.
fn weakness_line(test: &RegressionTest, passes: u64) -> String {
    let needed = test.passes_needed();
    match test.rate() {
        None => "the plan may be too weak, because it has no failure rate or was edited; `shrink` it on a build that \
                 has the bug\n"
            .to_owned(),
        Some(rate) if needed > SEEDS_MAX => format!(
            "the plan is too weak for the limit of {SEEDS_MAX} seeds, because only {} of {} failed with the bug; \
             {WEAK_TEST_REMEDY}\n",
            rate.failures, rate.seeds
        ),
        Some(_) => format!("the plan is too weak, with {passes} of the {needed} passes it needs; {WEAK_TEST_REMEDY}\n"),
    }
}
