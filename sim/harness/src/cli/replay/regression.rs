//! Continues a regression replay with more seeds if the plan's own seed no longer fails.
//!
//! On the recorded build, that seed fails, so the replay is a single run. If it does not, something has changed: a
//! binary, a script, an image or a variable. This rule needs no list of those, and so cannot overlook one.

use std::{collections::BTreeMap, io};

use serde_json::{Value, json};

use super::{Args, json_entry, print::ReplayedRun, report_run, seeds::SeedRuns};
use crate::{
    campaign::{exit_status::Assessment, failure_text, save},
    cli::output,
    exit,
    experiment::Experiment,
    pool::{FinishedJob, Pool, interrupt},
    questions::regression_test::{
        EXACT_TIME_PROBLEM, RegressionTest, WEAK_TEST_REMEDY, fails_in_setup,
        trial::{self, Conclusion, Trial},
    },
    text::{counted, inline},
    verdict::Class,
    version,
};

/// The test of a plan whose own seed did not fail.
pub struct Pending {
    /// The plan's position on the command line.
    pub position: usize,
    pub test: RegressionTest,
    /// Whether the plan's own seed missed a step that the failure needs.
    pub has_missed_step: bool,
}

/// A regression test that has run.
pub struct Tested {
    trial: Trial,
    runs: SeedRuns,
    notes: String,
}

/// Runs the tests together, and returns them by their positions.
pub fn run_all(args: &Args, pool: Pool, pending: Vec<Pending>) -> io::Result<BTreeMap<usize, Tested>> {
    // Workers get the listing of a directory when they start.
    let mut by_listing = BTreeMap::<_, Vec<Pending>>::new();
    for entry in pending {
        by_listing.entry(pool.with_directory_listing(&entry.test.regression.plan).extra_env).or_default().push(entry);
    }

    let mut tested = BTreeMap::new();
    for (extra_env, group) in by_listing {
        let pool = Pool { extra_env, keeps_disks: true, ..pool };
        let (mut trials, mut reports) = (Vec::new(), Vec::new());
        for Pending { position, mut test, has_missed_step } in group {
            let note = if has_missed_step { test.follow_replaced_event(pool)? } else { None };
            reports.push((position, SeedRuns::new(&test.regression, pool, args.json), note.unwrap_or_default()));
            trials.push(Trial::new(test));
        }
        trial::run_all(
            &mut Experiment::for_report(&pool),
            &mut trials,
            "with other seeds",
            &mut |index, trial, done| {
                let (_, runs, _) = &mut reports[index];
                runs.regression.clone_from(&trial.test.regression);
                if !(trial.test.has_flaky_setup() && fails_in_setup(&done.result)) {
                    runs.add(done);
                }
            },
        )?;
        for (trial, (position, runs, notes)) in trials.into_iter().zip(reports) {
            tested.insert(position, Tested { trial, runs, notes });
        }
    }
    Ok(tested)
}

/// Reports the regression test of a plan whose own seed gave `own_run`. Returns its assessment, and its entry for
/// `--json`.
pub fn report(
    args: &Args,
    pool: Pool,
    replayed: &ReplayedRun<'_>,
    Tested { trial, mut runs, mut notes }: Tested,
    mut own_run: FinishedJob,
) -> anyhow::Result<(Assessment, Value)> {
    let pool = pool.with_directory_listing(replayed.plan);
    let (test, passes) = (&trial.test, trial.passes());
    if trial.setup_failures > 0 {
        let seeds = counted(trial.setup_failures, "seed");
        notes += &format!("not counted: {seeds} whose setup failed, as it did before\n");
    }
    notes += &trial.aim_lines();
    let is_weak = |status| status == exit::PASSED && trial.conclusion() == Conclusion::ProvesNothing;
    let status_for = |status| if is_weak(status) && !test.accepts_weak { exit::VOID } else { status };

    // The report of the plan's own run would mislead if the other seeds have another outcome.
    let has_own_pass = own_run.result.verdict.class == Class::Pass;
    let has_passed = status_for(runs.assess().status) == exit::PASSED;
    let is_typical = runs.first_failure().is_none() && has_own_pass == has_passed;
    if is_typical {
        report_run(args, pool, replayed, &mut own_run)?;
    } else if !args.json {
        let file = inline(&replayed.file.to_string_lossy()).to_string();
        let title = match (has_passed, replayed.differences) {
            (true, None) => format!("pass: {file}"),
            (true, Some(_)) => format!("pass, not as recorded: {file}"),
            (false, None) => format!("{file}:"),
            (false, Some(_)) => format!("not as recorded: {file}"),
        };
        let changes = if replayed.differences.is_some() { replayed.change_lines() } else { String::new() };
        output::print(&format!("{title}\n{}{changes}", replayed.regression.difference_lines()));
    }
    // A failure at another event can have the plan's own seed.
    let is_seed_taken = runs.first_failure().is_some_and(|done| done.number == replayed.plan.seed);
    if !is_seed_taken && (passes == 0 || !fails_in_setup(&own_run.result)) {
        own_run.number = replayed.plan.seed;
        test.regression.tolerate_miss(&mut own_run.result);
        runs.add(own_run);
    }

    let mut assessment = runs.assess();
    let is_weak = is_weak(assessment.status);
    assessment.status = status_for(assessment.status);
    if is_weak && !interrupt::happened() {
        notes += &weakness_line(test, passes);
    }
    let mut entry = json_entry(replayed.file, replayed.differences, runs.take_json(), &assessment);
    entry["too_weak"] = json!(is_weak);
    let is_void = assessment.status == exit::VOID && trial.conclusion() == Conclusion::RuledOut;
    entry["outcome"] = json!(if is_void { Conclusion::ProvesNothing } else { trial.conclusion() });
    entry["notes"] = json!(Vec::from_iter(test.regression.outdated_seed.as_deref().into_iter().chain(notes.lines())));
    if let Some(done) = runs.first_failure() {
        let plan = test.regression.with_seed(done.number);
        match save::save_failure(&args.out, &plan, done, &version::build_id()) {
            Ok(files) => notes += &failure_text::follow_up_commands(plan.system, done.result.verdict.class, &files),
            // A read-only checkout must still get the status of the failure.
            Err(error) => notes += &format!("the failing plan was not saved: {error:#}\n"),
        }
    }
    if !args.json {
        runs.report(!is_typical)?;
        if assessment.status == exit::PASSED {
            output::print(&runs.limits_line());
        }
        output::print(&notes);
    }
    Ok((assessment, entry))
}

/// Returns the line that says why this many `passes` do not rule out the bug, with the remedy.
fn weakness_line(test: &RegressionTest, passes: u64) -> String {
    let key = if test.accepts_weak { "" } else { ", or set `accept-weak = true` in its `[recorded.test]`" };
    let Some(rate) = test.rate() else {
        let remedy = "`shrink` it on a build that has the bug";
        return format!("the plan may be too weak, because it has no failure rate or was edited; {remedy}{key}\n");
    };
    if test.needs_exact_time() {
        return format!("the plan is too weak: {EXACT_TIME_PROBLEM}{key}\n");
    }
    if passes >= test.passes_needed() {
        return "the test proves nothing, because a run at another event timed out; raise --run-timeout\n".to_owned();
    }
    let (passes, seeds) = (counted(passes, "seed"), rate.seeds);
    format!(
        "the plan is too weak: it passes with {passes}, but only {} of {seeds} failed with the bug; \
         {WEAK_TEST_REMEDY}{key}\n",
        rate.failures
    )
}
