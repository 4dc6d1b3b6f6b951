//! Runs that are nearly the run of a report, to show which parts of the plan matter.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{BufRead, BufReader},
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
    time::Instant,
};

use crate::{
    any::{AnyPlan, AnySystem},
    cli::{campaign::pool::Pool, worker::Job},
    event::Header,
    report::{
        RunHistory,
        page::{NearestPass, Others, Without},
    },
    result::RunResult,
    run::{Redraw, RunOptions},
    verdict::Class,
};

/// The greatest number of steps that are left out one by one.
const STEPS_MAX: usize = 40;

/// A run whose trace has more steps than this is not repeated for a report. It takes several seconds, and a shrunk plan
/// is shorter.
const RUN_STEPS_MAX: u64 = 500_000;

/// The most runs with other random numbers for each point in time.
const SEEDS: u64 = 4;

/// Says whether another run may begin.
type HasTime<'a> = dyn Fn() -> bool + Sync + 'a;

/// Runs a plan for a report. `None` after an interruption.
pub fn run(pool: &Pool, plan: &AnyPlan) -> anyhow::Result<Option<(RunResult, RunHistory)>> {
    let options = RunOptions { report: true, ..RunOptions::default() };
    let mut finished = None;
    pool.run(std::iter::once(job(0, plan, options)), |done| {
        finished = Some((done.result, done.history));
        ControlFlow::Continue(())
    })?;
    match finished {
        None => Ok(None),
        // A run that was lost has no data. Its page shows the plan and the cause.
        Some((result, history)) => Ok(Some((result, history.map(|history| *history).unwrap_or_default()))),
    }
}

fn job(number: u64, plan: &AnyPlan, options: RunOptions) -> Job {
    Job { options, ..Job::new(number, plan) }
}

/// Runs plans that are nearly the failing one. A comparison that is not done at `ends` is left out as a whole.
pub fn others(
    pool: &Pool,
    plan: &AnyPlan,
    result: &RunResult,
    history: &RunHistory,
    ends: Option<Instant>,
) -> anyhow::Result<Others> {
    if !result.verdict.class.is_violation() || result.stats.steps > RUN_STEPS_MAX {
        return Ok(Others::default());
    }
    let has_time = || ends.is_none_or(|ends| Instant::now() < ends);
    let without_step = without_steps(pool, plan, result, &has_time)?;
    let nearest_pass = nearest_pass(pool, plan, history, &has_time)?;
    Ok(Others { without_step, nearest_pass, curve: Vec::new() })
}

fn without_steps(
    pool: &Pool,
    plan: &AnyPlan,
    result: &RunResult,
    has_time: &HasTime<'_>,
) -> anyhow::Result<Vec<Without>> {
    if plan.body.steps.len() > STEPS_MAX {
        return Ok(Vec::new());
    }
    let plans: Vec<AnyPlan> =
        (0..plan.body.steps.len()).map(|position| plan.system.typed.without_step(plan, position)).collect();
    let jobs = (0..).zip(&plans).map(|(number, plan)| job(number, plan, RunOptions::default()));
    let mut results = vec![None; plans.len()];
    pool.run(jobs.take_while(|_| has_time()), |done| {
        results[done.number as usize] = Some(without(&done.result, result));
        ControlFlow::Continue(())
    })?;
    Ok(results.into_iter().collect::<Option<_>>().unwrap_or_default())
}

fn without(other: &RunResult, failing: &RunResult) -> Without {
    match other.verdict.class {
        Class::Pass => Without::Passes,
        class if !class.is_violation() => Without::ProvesNothing,
        _ if other.verdict.fingerprint == failing.verdict.fingerprint => Without::FailsAlike,
        _ => Without::FailsOtherwise,
    }
}

/// Finds the passing run that is equal to the failing one for the longest time. If other random numbers begin after the
/// last event, the run hardly changes. So the search goes back in growing steps until a run passes, and then bisects to
/// find the last event from which one does.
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
    // `times` has the latest time first. All runs fail at the positions before `fails`, and one passes at `passes`.
    let mut fails = 0;
    let mut passes = None;
    let mut next = 0;
    while passes.is_none() && next < times.len() && has_time() {
        match passing(pool, plan, times[next])? {
            Some(redraw) => passes = Some((next, redraw)),
            None => (fails, next) = (next + 1, 2 * next + 1),
        }
    }
    let Some((mut place, mut redraw)) = passes else { return Ok(None) };
    while fails < place {
        if !has_time() {
            return Ok(None);
        }
        let middle = usize::midpoint(fails, place);
        match passing(pool, plan, times[middle])? {
            Some(found) => (place, redraw) = (middle, found),
            None => fails = middle + 1,
        }
    }
    first_difference(pool, plan, RunOptions { redraw: Some(redraw), ..RunOptions::default() })
}

/// Returns a choice of other random numbers from the time `at_ns` on with which the plan passes, if it finds one.
fn passing(pool: &Pool, plan: &AnyPlan, at_ns: u64) -> anyhow::Result<Option<Redraw>> {
    let options = |seed| RunOptions { redraw: Some(Redraw { at_ns, seed }), ..RunOptions::default() };
    let mut passed = BTreeSet::new();
    // The first seed that passes counts, and seeds begin in their order.
    let has_passed = AtomicBool::new(false);
    let seeds = (1..=SEEDS).take_while(|_| !has_passed.load(Ordering::Relaxed));
    pool.run(seeds.map(|seed| job(seed, plan, options(seed))), |done| {
        if matches!(done.result.verdict.class, Class::Pass | Class::Unarmed) {
            has_passed.store(true, Ordering::Relaxed);
            passed.insert(done.number);
        }
        ControlFlow::Continue(())
    })?;
    Ok(passed.pop_first().map(|seed| Redraw { at_ns, seed }))
}

/// Runs the plan without and with `other`, and finds the first event that a reader can tell apart.
/// Before it, only the times differ.
fn first_difference(pool: &Pool, plan: &AnyPlan, other: RunOptions) -> anyhow::Result<Option<NearestPass>> {
    let folder = std::env::temp_dir().join(format!("reenact-report-{}", std::process::id()));
    std::fs::create_dir_all(&folder)?;
    let paths = [folder.join("here.jsonl"), folder.join("there.jsonl")];
    let options = [RunOptions::default(), other]
        .into_iter()
        .zip(&paths)
        .map(|(options, path)| RunOptions { events: Some(path.clone()), ..options });
    let ran =
        pool.run((0..).zip(options).map(|(number, options)| job(number, plan, options)), |_| ControlFlow::Continue(()));
    let difference = ran.map_err(anyhow::Error::from).and_then(|()| compare(plan.system, &paths));
    std::fs::remove_dir_all(&folder)?;
    difference
}

fn compare(system: &AnySystem, [here, there]: &[PathBuf; 2]) -> anyhow::Result<Option<NearestPass>> {
    let lines = |path: &Path| File::open(path).map(|file| BufReader::new(file).lines());
    let (Ok(mut here), Ok(mut there)) = (lines(here), lines(there)) else { return Ok(None) };
    let (Some(header), _) = (here.next().transpose()?, there.next()) else { return Ok(None) };
    let header: Header = serde_json::from_str(&header)?;
    let mut narrator = system.typed.narrator(&header);
    let mut equal = 0;
    loop {
        let here = here.next().transpose()?;
        let there = there.next().transpose()?;
        if let Some(line) = here.as_ref().filter(|_| here == there) {
            narrator(line, true)?;
            equal += 1;
            continue;
        }
        let mut describe = |line: Option<String>| -> anyhow::Result<(u64, String)> {
            let said = line.map(|line| narrator(&line, false)).transpose()?.flatten();
            Ok(said.unwrap_or_else(|| (u64::MAX, "the run has ended".to_owned())))
        };
        let here = describe(here)?;
        let there = describe(there)?;
        match (here.0.min(there.0), here.1 == there.1) {
            (u64::MAX, _) => return Ok(None),
            (_, true) => {}
            (time_ns, false) => return Ok(Some(NearestPass { time_ns, equal, here: here.1, there: there.1 })),
        }
    }
}
