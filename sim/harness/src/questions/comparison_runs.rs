//! Runs variations of a failing plan, so that its HTML report can show which parts of the plan matter.
//!
//! There are two experiments. One removes each step in turn. The other searches for the passing run that follows the
//! failing one for longest, by switching to different random numbers partway through.

use std::{
    fs::File,
    io::{BufRead, BufReader},
    ops::ControlFlow,
    path::Path,
    time::{Duration, Instant},
};

use crate::{
    any::{AnyPlan, AnySystem},
    event::Header,
    experiment::{Answer, Budget, Ending, Experiment, Variant, Why, work},
    outcome::Outcome,
    pool::Pool,
    report::{
        RunHistory,
        page::{NearestPass, Others, Without},
    },
    run::{Redraw, RunOptions},
};

/// The report skips the experiment that removes each step in turn if the plan has more steps than this.
const PLAN_STEPS_MAX: usize = 40;

/// The [work](crate::experiment::work) that all variations may take. A shrunk plan has cheaper runs.
const WORK_MAX: Duration = Duration::from_secs(120);

/// Neither experiment is likely to finish with fewer runs.
const RUNS_MIN: u64 = 20;

/// The number of alternative random seeds to try from each point in time when searching for a passing variation of a
/// failing run.
const SEEDS_PER_TIME: u64 = 4;

/// Runs a plan once, and collects the events and operations that its HTML report shows. Returns `None` if the run was
/// interrupted.
pub fn run_with_history(pool: &Pool, plan: &AnyPlan) -> anyhow::Result<Option<(Outcome, RunHistory)>> {
    let options = RunOptions { report: true, ..RunOptions::default() };
    let rerun = Experiment::for_report(pool).one(Variant::with_options(plan, options))?;
    // If the worker was lost, there is no history. The report then shows only the plan and the cause.
    Ok(rerun.map(|rerun| (rerun.done.result, rerun.done.history.map(|history| *history).unwrap_or_default())))
}

/// Runs the variations of a failing plan that its HTML report shows: the plan without each step, and the most similar
/// passing run.
///
/// An experiment that is unfinished at `deadline`, or when the work is spent, is left out entirely. Nothing runs if the
/// result is not a violation, or its run is very costly.
pub fn run_all(
    pool: &Pool,
    plan: &AnyPlan,
    result: &Outcome,
    history: &RunHistory,
    deadline: Option<Instant>,
) -> anyhow::Result<Others> {
    let runs = WORK_MAX.div_duration_f64(work::estimate(plan.system, result)) as u64;
    if !result.verdict.class.is_violation() || runs < RUNS_MIN {
        return Ok(Others::default());
    }
    let deadline = deadline.into_iter().chain(pool.deadline).min();
    let mut experiment =
        Experiment::new(&Pool { deadline, ..*pool }).about(result).within(Budget { runs, work: u64::MAX });
    let without_step = remove_each_step(&mut experiment, plan)?;
    let nearest_pass = nearest_pass(&mut experiment, plan, history)?;
    Ok(Others { without_step, nearest_pass, curve: Vec::new() })
}

/// Reruns the plan once per step, with that step removed, and returns the outcomes in step order. The result is empty
/// if the plan has too many steps, or if not all runs finished.
fn remove_each_step(experiment: &mut Experiment<'_>, plan: &AnyPlan) -> anyhow::Result<Vec<Without>> {
    if plan.body.steps.len() > PLAN_STEPS_MAX {
        return Ok(Vec::new());
    }
    let variants = (0..plan.body.steps.len()).map(|position| plan.system.typed.without_step(plan, position));
    let mut outcomes = Vec::new();
    let ending = experiment.each(variants, |rerun| {
        outcomes.push(match rerun.answer {
            Answer::Same => Without::FailsAlike,
            Answer::Other => Without::FailsOtherwise,
            Answer::Passes => Without::Passes,
            Answer::Unknown(_) => Without::ProvesNothing,
        });
        ControlFlow::Continue(())
    })?;
    Ok(if ending == Ending::Exhausted { outcomes } else { Vec::new() })
}

/// Finds the passing run that matches the failing one for longest, by switching to other random numbers as late as
/// possible. Returns the first event in which the two differ, or `None` if it finds no such run in time.
///
/// Switching to other random numbers after the last event hardly changes a run. So the search moves the switch back in
/// exponentially growing steps until a run passes, and then bisects to find the latest event from which one does.
fn nearest_pass(
    experiment: &mut Experiment<'_>,
    plan: &AnyPlan,
    history: &RunHistory,
) -> anyhow::Result<Option<NearestPass>> {
    let moments = history.moments.iter().filter(|moment| moment.matters && moment.time_ns >= history.began_ns);
    let mut times: Vec<u64> = moments.map(|moment| moment.time_ns).collect();
    times.dedup();
    times.reverse();

    // `times` has the latest time first. The indexes before `failing_end` are assumed to give only failing runs.
    let mut failing_end = 0;
    let mut found = None;
    let mut probe = 0;
    while found.is_none() && probe < times.len() {
        match find_passing_seed(experiment, plan, times[probe])? {
            Ok(redraw) => found = Some((probe, redraw)),
            Err(Ending::Exhausted) => (failing_end, probe) = (probe + 1, 2 * probe + 1),
            Err(_) => return Ok(None),
        }
    }

    let Some((mut passing_index, mut redraw)) = found else { return Ok(None) };
    while failing_end < passing_index {
        let middle = usize::midpoint(failing_end, passing_index);
        match find_passing_seed(experiment, plan, times[middle])? {
            Ok(later_redraw) => (passing_index, redraw) = (middle, later_redraw),
            Err(Ending::Exhausted) => failing_end = middle + 1,
            Err(_) => return Ok(None),
        }
    }
    first_difference(experiment, plan, redraw)
}

/// Reruns the plan with a few alternative seeds that take over at the simulated time `at_ns`. Returns the lowest seed
/// with which the run passes or merely misses what it was meant to test.
fn find_passing_seed(
    experiment: &mut Experiment<'_>,
    plan: &AnyPlan,
    at_ns: u64,
) -> anyhow::Result<Result<Redraw, Ending>> {
    let redraws: Vec<Redraw> = (1..=SEEDS_PER_TIME).map(|seed| Redraw { at_ns, seed }).collect();
    let variant =
        |redraw: &Redraw| Variant::with_options(plan, RunOptions { redraw: Some(*redraw), ..RunOptions::default() });
    let passes = |answer, _: &Outcome| matches!(answer, Answer::Passes | Answer::Unknown(Why::MissedTrigger));
    Ok(experiment.first(redraws.iter().map(variant), passes)?.map(|rerun| redraws[rerun.position]))
}

/// Records the events of the failing run and of the passing one to temporary files, and returns the first event that a
/// reader can tell apart. Before it, the runs differ at most in their timing.
fn first_difference(
    experiment: &mut Experiment<'_>,
    plan: &AnyPlan,
    passing: Redraw,
) -> anyhow::Result<Option<NearestPass>> {
    let directory = tempfile::Builder::new().prefix("reenact-report-").tempdir()?;
    let paths = ["here.jsonl", "there.jsonl"].map(|name| directory.path().join(name));
    let variants = paths.iter().zip([None, Some(passing)]).map(|(path, redraw)| {
        Variant::with_options(plan, RunOptions { events: Some(path.clone()), redraw, ..RunOptions::default() })
    });
    match experiment.count(variants, |_| false)? {
        Some(counts) if counts.lost == 0 => diff_event_files(plan.system, &paths[0], &paths[1]),
        _ => Ok(None),
    }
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
