//! Runs the experiments that explain a new failure, and stores their results with its run.
//!
//! The system first tests its guess with a *cut plan*, which has only the suspected steps. If that fails too, the
//! other experiments use it, because it is much cheaper than the original. No experiment changes the verdict.

use std::io;

use super::blame;
use crate::{
    any::{AnyPlan, CutPlan, Diagnosis, Search},
    experiment::{Experiment, Variant},
    known,
    notices::progress,
    outcome::Outcome,
    pool::{FinishedJob, Pool},
    questions::explanation,
    report::blame::Blame,
    run::RunOptions,
};

/// Searches for the guilty step of a violation, and runs the plan without faults. With [`Search::Thorough`], it also
/// does the system's other cheap experiments.
pub fn diagnose(pool: &Pool, plan: &AnyPlan, done: &mut FinishedJob, search: Search) -> io::Result<()> {
    let diagnosis = find_cause(pool, plan, done, search)?;
    let Diagnosis { guilty, cut, control, mut lines, fails_without_power_loss } = diagnosis;
    let (short_plan, short_result) = match &cut {
        Some(CutPlan { plan, result, .. }) if guilty.is_some() => (plan, result),
        _ => (plan, &done.result),
    };
    done.blame = match control {
        Some(control) => Some(blame::from_control(plan, &done.result.verdict, &control)),
        None => blame::run_without_faults(pool, short_plan, &done.result.verdict)?,
    };

    let needs_faults = !done.blame.as_ref().is_some_and(Blame::reproduces_without_faults);
    if needs_faults && search == Search::Thorough && done.result.story.is_some() {
        let mut result = short_result.clone();
        result.story.get_or_insert_default().fails_without_power_loss = fails_without_power_loss;
        let mut further = explanation::cheap_experiments(short_plan, &result);
        // Times and sizes differ from those of the original run.
        if guilty.is_some()
            && cut.is_some()
            && let Some(first) = further.first_mut()
        {
            first.insert_str(0, "in the cut plan, ");
        }
        lines.extend(further);
    }
    let Some(story) = &mut done.result.story else { return Ok(()) };
    if needs_faults {
        story.guilty = guilty;
        story.experiments = lines;
        done.cut = cut.map(Box::new);
    } else {
        story.damage.clear();
        story.damaging_step = None;
    }
    Ok(())
}

/// If the run points to a damaged or lost file, tests that guess. Returns the cut plan if it confirms the cause, even
/// with another symptom.
pub fn confirmed_cut(pool: &Pool, plan: &AnyPlan, result: &Outcome) -> io::Result<Option<CutPlan>> {
    if !result.likeliest_damage().is_some_and(|damage| damage.has_direct_clue || damage.lost_file.is_some()) {
        return Ok(None);
    }
    let done = FinishedJob::new(0, result.clone(), String::new());
    let Diagnosis { guilty, cut, .. } = find_cause(pool, plan, &done, Search::Guess)?;
    let is_same_bug = |cut: &CutPlan| guilty.is_some() && cut.result.confirmed_parts == result.confirmed_parts;
    Ok(cut.filter(is_same_bug))
}

/// Lets the system run its experiments in the pool's workers.
fn find_cause(pool: &Pool, plan: &AnyPlan, done: &FinishedJob, search: Search) -> io::Result<Diagnosis> {
    if !done.result.verdict.class.is_violation() || explanation::skips_experiments() {
        return Ok(Diagnosis::default());
    }
    let mut experiment = Experiment::new(pool);
    let mut error = None;
    let mut run = |variant: &AnyPlan, report: bool| {
        let ran = experiment.one(Variant::with_options(variant, RunOptions { report, ..RunOptions::default() }));
        ran.map_err(|cause| error = Some(cause)).ok()?.map(|rerun| rerun.done.result)
    };
    let backend = plan.system.backend;
    let mut diagnosis =
        progress::during("searching for the cause", || backend.find_cause(plan, &done.result, search, &mut run));

    // The replay of a known failure succeeds, so such a plan cannot stand for a new one.
    if diagnosis.cut.take_if(|cut| known::accepts(&plan.body.known_failures, &cut.plan, &cut.result)).is_some() {
        diagnosis.lines.push("the cut plan is not saved, because its failure matches an entry in `known`".to_owned());
    }
    error.map_or(Ok(diagnosis), Err)
}
