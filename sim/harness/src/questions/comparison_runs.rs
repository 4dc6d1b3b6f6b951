//! Runs variations of a failing plan, so that its HTML report can show which parts of the plan matter.
//!
//! There are two experiments. One removes each step in turn. The other searches for the passing run that follows the
//! failing one for longest, by switching to different random numbers partway through.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{BufRead, BufReader},
    ops::ControlFlow,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    time::Instant,
};

use crate::{
    any::{AnyPlan, AnySystem},
    event::Header,
    pool::{Pool, worker::Job},
    report::{
        RunHistory,
        page::{NearestPass, Others, Without},
    },
    result::RunResult,
    run::{Redraw, RunOptions},
    verdict::Class,
};

/// The report skips the experiment that removes each step in turn if the plan has more steps than this.
const PLAN_STEPS_MAX: usize = 40;

/// The report runs no variations of a failing run whose trace has more steps than this. Each would take several
/// seconds, and a shrunk plan has a shorter trace.
const TRACE_STEPS_MAX: u64 = 500_000;

/// The number of alternative random seeds to try from each point in time when searching for a passing variation of a
/// failing run.
const SEEDS_PER_TIME: u64 = 4;

/// A callback that says whether the report's time budget allows starting another run.
type HasTime<'a> = dyn Fn() -> bool + Sync + 'a;

/// Runs a plan once, and collects the events and operations that its HTML report shows. Returns `None` if the run was
/// interrupted.
pub fn run_with_history(pool: &Pool, plan: &AnyPlan) -> anyhow::Result<Option<(RunResult, RunHistory)>> {
    let options = RunOptions { report: true, ..RunOptions::default() };
    let mut finished = None;
    pool.run(std::iter::once(job(0, plan, options)), |done| {
        finished = Some((done.result, done.history));
        ControlFlow::Continue(())
    })?;
    match finished {
        None => Ok(None),
        // If the worker was lost, there is no history. The report then shows only the plan and the cause.
        Some((result, history)) => Ok(Some((result, history.map(|history| *history).unwrap_or_default()))),
    }
}

/// Creates a worker job that runs `plan` with the given options.
fn job(number: u64, plan: &AnyPlan, options: RunOptions) -> Job {
    Job { options, ..Job::new(number, plan) }
}

/// Runs the variations of a failing plan that its HTML report shows: the plan without each step, and the most similar
/// passing run.
///
/// An experiment that is unfinished at `deadline` is left out entirely. Nothing runs if the result is not a violation,
/// or its trace is very long.
pub fn run_all(
    pool: &Pool,
    plan: &AnyPlan,
    result: &RunResult,
    history: &RunHistory,
    deadline: Option<Instant>,
) -> anyhow::Result<Others> {
    if !result.verdict.class.is_violation() || result.stats.steps > TRACE_STEPS_MAX {
        return Ok(Others::default());
    }
    let has_time = || deadline.is_none_or(|deadline| Instant::now() < deadline);
    let without_step = remove_each_step(pool, plan, result, &has_time)?;
    let nearest_pass = nearest_pass(pool, plan, history, &has_time)?;
    Ok(Others { without_step, nearest_pass, curve: Vec::new() })
}

/// Reruns the plan once per step, with that step removed, and returns the outcomes in step order. The result is empty
/// if the plan has too many steps, or if not all runs finished.
fn remove_each_step(
    pool: &Pool,
    plan: &AnyPlan,
    result: &RunResult,
    has_time: &HasTime<'_>,
) -> anyhow::Result<Vec<Without>> {
    if plan.body.steps.len() > PLAN_STEPS_MAX {
        return Ok(Vec::new());
    }
    let plans: Vec<AnyPlan> =
        (0..plan.body.steps.len()).map(|position| plan.system.typed.without_step(plan, position)).collect();
    let jobs = (0..).zip(&plans).map(|(number, plan)| job(number, plan, RunOptions::default()));
    let mut results = vec![None; plans.len()];
    pool.run(jobs.take_while(|_| has_time()), |done| {
        results[done.number as usize] = Some(classify_variation(&done.result, result));
        ControlFlow::Continue(())
    })?;
    Ok(results.into_iter().collect::<Option<_>>().unwrap_or_default())
}

/// Classifies the run of a plan with one step removed, relative to the `failing` run of the whole plan.
fn classify_variation(variation: &RunResult, failing: &RunResult) -> Without {
    match variation.verdict.class {
        Class::Pass => Without::Passes,
        class if !class.is_violation() => Without::ProvesNothing,
        _ if variation.verdict.fingerprint == failing.verdict.fingerprint => Without::FailsAlike,
        _ => Without::FailsOtherwise,
    }
}

/// Finds the passing run that matches the failing one for longest, by switching to other random numbers as late as
/// possible. Returns the first event in which the two differ, or `None` if it finds no such run in time.
///
/// Switching to other random numbers after the last event hardly changes a run. So the search moves the switch back in
/// exponentially growing steps until a run passes, and then bisects to find the latest event from which one does.
fn nearest_pass(
    pool: &Pool,
    plan: &AnyPlan,
    history: &RunHistory,
    has_time: &HasTime<'_>,
) -> anyhow::Result<Option<NearestPass>> {
    let moments = history.moments.iter().filter(|moment| moment.matters && moment.time_ns >= history.began_ns);
    let mut times: Vec<u64> = moments.map(|moment| moment.time_ns).collect();
    times.dedup();
    times.reverse();

    // `times` has the latest time first. The indexes before `failing_end` are assumed to give only failing runs.
    let mut failing_end = 0;
    let mut found = None;
    let mut probe = 0;
    while found.is_none() && probe < times.len() && has_time() {
        if let Some(redraw) = find_passing_seed(pool, plan, times[probe])? {
            found = Some((probe, redraw));
        } else {
            failing_end = probe + 1;
            probe = 2 * probe + 1;
        }
    }

    let Some((mut passing_index, mut redraw)) = found else { return Ok(None) };
    while failing_end < passing_index {
        if !has_time() {
            return Ok(None);
        }
        let middle = usize::midpoint(failing_end, passing_index);
        if let Some(later_redraw) = find_passing_seed(pool, plan, times[middle])? {
            passing_index = middle;
            redraw = later_redraw;
        } else {
            failing_end = middle + 1;
        }
    }
    first_difference(pool, plan, RunOptions { redraw: Some(redraw), ..RunOptions::default() })
}

/// Reruns the plan with a few alternative seeds that take over at the simulated time `at_ns`. Returns the lowest seed
/// with which the run passes or merely misses what it was meant to test, if there is one.
fn find_passing_seed(pool: &Pool, plan: &AnyPlan, at_ns: u64) -> anyhow::Result<Option<Redraw>> {
    let options = |seed| RunOptions { redraw: Some(Redraw { at_ns, seed }), ..RunOptions::default() };
    let mut passed = BTreeSet::new();
    // Seeds start in order and the lowest passing one wins, so no further seed is needed after a pass.
    let has_passed = AtomicBool::new(false);
    let seeds = (1..=SEEDS_PER_TIME).take_while(|_| !has_passed.load(Ordering::Relaxed));
    pool.run(seeds.map(|seed| job(seed, plan, options(seed))), |done| {
        if matches!(done.result.verdict.class, Class::Pass | Class::Unarmed) {
            has_passed.store(true, Ordering::Relaxed);
            passed.insert(done.number);
        }
        ControlFlow::Continue(())
    })?;
    Ok(passed.pop_first().map(|seed| Redraw { at_ns, seed }))
}

/// Records the events of the failing run and of the run with `passing_options` to temporary files, and returns the
/// first event that a reader can tell apart. Before it, the runs differ at most in their timing.
fn first_difference(pool: &Pool, plan: &AnyPlan, passing_options: RunOptions) -> anyhow::Result<Option<NearestPass>> {
    let directory = std::env::temp_dir().join(format!("reenact-report-{}", std::process::id()));
    std::fs::create_dir_all(&directory)?;
    let failing_path = directory.join("here.jsonl");
    let passing_path = directory.join("there.jsonl");
    let jobs = [
        job(0, plan, RunOptions { events: Some(failing_path.clone()), ..RunOptions::default() }),
        job(1, plan, RunOptions { events: Some(passing_path.clone()), ..passing_options }),
    ];

    // Remove the files even if the runs or the comparison fail.
    let difference = match pool.run(jobs.into_iter(), |_| ControlFlow::Continue(())) {
        Ok(()) => diff_event_files(plan.system, &failing_path, &passing_path),
        Err(error) => Err(error.into()),
    };
    std::fs::remove_dir_all(&directory)?;
    difference
}

/// Compares the event files of a failing and a passing run, and returns the first pair of events whose descriptions
/// differ. Returns `None` if there is no such pair, or if a file is missing.
fn diff_event_files(system: &AnySystem, failing: &Path, passing: &Path) -> anyhow::Result<Option<NearestPass>> {
    /// Stands in for the time of the next event when a run has none.
    const ENDED: u64 = u64::MAX;
    /// Tells the narrator, which turns events into sentences, to update its state from an event and return nothing.
    const ONLY_UPDATE_STATE: bool = true;
    /// Tells the narrator to describe an event, and leave its state unchanged.
    const ONLY_DESCRIBE: bool = false;

    let open = |path: &Path| File::open(path).map(|file| BufReader::new(file).lines());
    let (Ok(mut failing), Ok(mut passing)) = (open(failing), open(passing)) else { return Ok(None) };
    let header = failing.next().transpose()?;
    // Skip the other file's header.
    passing.next();
    let Some(header) = header else { return Ok(None) };
    let header: Header = serde_json::from_str(&header)?;

    let mut narrator = system.typed.event_narrator(&header);
    let mut equal_events = 0;
    loop {
        let failing_line = failing.next().transpose()?;
        let passing_line = passing.next().transpose()?;
        if let Some(line) = &failing_line
            && failing_line == passing_line
        {
            narrator(line, ONLY_UPDATE_STATE)?;
            equal_events += 1;
            continue;
        }

        let mut describe = |line: Option<String>| -> anyhow::Result<(u64, String)> {
            let description = line.map(|line| narrator(&line, ONLY_DESCRIBE)).transpose()?.flatten();
            Ok(description.unwrap_or_else(|| (ENDED, "the run has ended".to_owned())))
        };
        let (failing_ns, failing_text) = describe(failing_line)?;
        let (passing_ns, passing_text) = describe(passing_line)?;
        let time_ns = failing_ns.min(passing_ns);
        if time_ns == ENDED {
            return Ok(None);
        }
        if failing_text != passing_text {
            return Ok(Some(NearestPass { time_ns, equal: equal_events, here: failing_text, there: passing_text }));
        }
    }
}
