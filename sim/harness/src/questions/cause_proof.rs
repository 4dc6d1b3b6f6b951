//! Tests with fresh seeds which steps a failure needs.
//!
//! Removing any step draws a run's chances again, so one pass without a step proves little. A step is confirmed only
//! if the plan fails with several fresh seeds, and with none of so many seeds without that step that
//! [luck](super::fix_confidence) is ruled out.

use std::{
    io,
    time::{Duration, Instant},
};

use crate::{
    any::{AnyPlan, Suspect},
    experiment::{Answer, Ending, Experiment, Rerun, Why, stop_if, work},
    notices::progress,
    outcome::{Outcome, cause::Proof},
    plan::measured::MeasuredTest,
    pool::{FinishedJob, Pool},
    questions::{
        explanation,
        fix_confidence::{FIXED_THRESHOLD, Sightings},
    },
    report::blame::Blame,
    text::counted,
};

/// The [work](crate::experiment::work) that the proof may take in `run`, in `replay`, and after shrinking.
pub const SEARCH_WORK: Duration = Duration::from_secs(1);
pub const REPLAY_WORK: Duration = Duration::from_secs(20);
pub const SHRINK_WORK: Duration = Duration::from_secs(60);

/// The safety net in real time is this many times the work.
const REAL_TIME_FACTOR: u32 = 30;

/// With this many failures, as many seeds without a step as with it rule out luck.
const FAILURES_WANTED: usize = 7;

/// The plan runs with at most `SEEDS_MAX` fresh seeds, and with `SEEDS_WITHOUT_FAILURE_MAX` if none fails.
const SEEDS_MAX: usize = 100;
const SEEDS_WITHOUT_FAILURE_MAX: u64 = 25;

/// The most seeds that run without one step.
const CONTROL_SEEDS_MAX: u64 = 400;

/// A plan with more steps must be shrunk first, unless one of them is already suspected.
const SUSPECTS_MAX: usize = 16;

/// The answer about one suspect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    Needed,
    /// It is needed, but perhaps only because another step waits for its effect.
    Enables,
    /// The plan without it has the same failure with this seed.
    NotNeeded(u64),
    Unknown,
}

/// The results of [`test`].
pub struct Findings {
    /// The failures and seeds with all steps, and the passes that each needed step has without it.
    pub counts: Sightings,
    /// An answer for each suspect.
    pub steps: Vec<Finding>,
}

/// Tests the steps of a failing run that [`diagnose`](super::diagnosis::diagnose) has seen, and stores the result in
/// `done`. If the plan has a measured regression test, that supplies the failures with fresh seeds.
pub fn prove(pool: &Pool, plan: &AnyPlan, done: &mut FinishedJob, work_max: Duration) -> io::Result<()> {
    let needs_no_fault = done.blame.as_ref().is_some_and(Blame::reproduces_without_faults);
    if !done.result.verdict.class.is_violation() || needs_no_fault || explanation::skips_experiments() {
        return Ok(());
    }
    let guilty = done.result.guilty_step();
    let cut = done.cut.as_deref().filter(|_| guilty.is_some());
    let (tested, failure, guilty_position) = match cut {
        Some(cut) => (&cut.plan, &cut.result, Some(cut.suspect)),
        None => (plan, &done.result, guilty.map(|guilty| guilty.step)),
    };
    let is_guilty = |suspect: &Suspect| guilty_position.is_some_and(|position| suspect.positions.contains(&position));
    let revealing = guilty.and_then(|guilty| guilty.revealing_step).filter(|_| cut.is_none());

    let mut suspects = plan.system.backend.suspects(tested, failure);
    suspects.retain(|suspect| is_guilty(suspect) || revealing.is_none_or(|step| !suspect.positions.contains(&step)));
    suspects.sort_by_key(|suspect| !is_guilty(suspect));
    if suspects.is_empty() || (suspects.len() > SUSPECTS_MAX && !is_guilty(&suspects[0])) {
        return Ok(());
    }
    suspects.truncate(SUSPECTS_MAX);

    let net = Instant::now() + work_max * REAL_TIME_FACTOR;
    let deadline = Some(pool.deadline.map_or(net, |deadline| deadline.min(net)));
    let mut experiment = Experiment::new(&Pool { deadline, ..*pool }).about(failure);
    let comparison =
        Comparison::with_regression_test(tested, &suspects).unwrap_or_else(|| Comparison::new(tested, &suspects));
    let run = || test(&mut experiment, &comparison, failure, work_max);
    let Some(Findings { counts, steps }) = progress::during("testing the cause with fresh seeds", run)? else {
        return Ok(());
    };

    let mut proof = Proof { is_about_cut: cut.is_some(), ..Proof::default() };
    let mut is_guilty_refuted = false;
    for (suspect, finding) in suspects.iter().zip(&steps) {
        match finding {
            Finding::Needed | Finding::Enables if is_guilty(suspect) => proof.has_guilty_step = true,
            Finding::Enables if comparison.has_same_steps && failure.stats.idle_steps.is_empty() => {
                proof.other_steps.extend(suspect.lines.iter().map(|line| format!("{line}  <- sets off another step")));
            }
            Finding::Needed | Finding::Enables => proof.other_steps.extend_from_slice(&suspect.lines),
            Finding::NotNeeded(seed) if is_guilty(suspect) => {
                // Another fault of the same kind can hit the same bug, which says nothing about this run.
                let kind = tested.body.steps[suspect.positions[0]];
                is_guilty_refuted = positions_of_kinds(tested, &[kind]).iter().all(|it| suspect.positions.contains(it));
                let number = guilty.map_or(0, |guilty| guilty.step + 1);
                proof.remark = format!("with seed {seed}, the same failure also occurs without step {number}");
            }
            Finding::NotNeeded(_) | Finding::Unknown => {}
        }
    }
    let subject = if comparison.is_stronger { "the regression test" } else { "the plan" };
    let rate = format!("{subject} fails with {} of {}", counts.failures, counted(counts.seeds, "fresh seed"));
    let needed = steps.iter().filter(|finding| matches!(finding, Finding::Needed | Finding::Enables)).count();
    if needed > 0 {
        let which = if needed == 1 { "this step" } else { "any one of these steps" };
        proof.counts = format!("{rate}, and with none of {} without {which}", counts.passes);
    } else if proof.remark.is_empty() && steps.contains(&Finding::Unknown) {
        proof.remark = format!("{rate}; too few runs ended or failed to confirm a step");
    }

    if is_guilty_refuted && let Some(story) = &mut done.result.story {
        story.guilty = None;
        story.damage.clear();
        story.damaging_step = None;
    }
    done.result.proof = Some(Box::new(proof));
    Ok(())
}

/// A plan, and its variant without each suspect.
pub struct Comparison<'a> {
    plan: AnyPlan,
    controls: Vec<AnyPlan>,
    /// Earlier runs of the plan with fresh seeds.
    measured: Option<&'a MeasuredTest>,
    /// Whether the plan is a stronger variant of the one that failed.
    is_stronger: bool,
    /// Whether it has the same steps as that one.
    has_same_steps: bool,
}

impl<'a> Comparison<'a> {
    pub fn new(plan: &AnyPlan, suspects: &[Suspect]) -> Self {
        let controls = suspects.iter().map(|suspect| without(plan, &suspect.positions)).collect();
        Self { plan: plan.clone(), controls, measured: None, is_stronger: false, has_same_steps: true }
    }

    /// Uses the plan's regression test, which fails more often. If that has other steps, a suspect stands for all steps
    /// of its kind, so it must be the only one in the plan.
    fn with_regression_test(plan: &'a AnyPlan, suspects: &[Suspect]) -> Option<Self> {
        let measured = plan.measured.as_deref()?;
        let test = plan.regression_test();
        let is_stronger = measured.stronger.is_some();
        if plan.system.typed.step_texts(&test) == plan.system.typed.step_texts(plan) {
            return Some(Self { measured: Some(measured), is_stronger, ..Self::new(&test, suspects) });
        }

        let mut controls = Vec::new();
        for suspect in suspects {
            let kinds: Vec<&str> = suspect.positions.iter().map(|position| plan.body.steps[*position]).collect();
            let positions = positions_of_kinds(&test, &kinds);
            if positions.is_empty() || positions_of_kinds(plan, &kinds).len() > suspect.positions.len() {
                return None;
            }
            controls.push(without(&test, &positions));
        }
        Some(Self { plan: test, controls, measured: Some(measured), is_stronger, has_same_steps: false })
    }
}

fn positions_of_kinds(plan: &AnyPlan, kinds: &[&str]) -> Vec<usize> {
    (0..plan.body.steps.len()).filter(|position| kinds.contains(&plan.body.steps[*position])).collect()
}

fn without(plan: &AnyPlan, positions: &[usize]) -> AnyPlan {
    plan.system.backend.without_steps(plan, positions)
}

/// Runs the plans of a comparison with fresh seeds. The `experiment` must be about the `failure` of the plan's own
/// seed. Returns `None` if even a certain failure would take more than `work_max`.
pub fn test(
    experiment: &mut Experiment<'_>,
    Comparison { plan, controls, measured, .. }: &Comparison<'_>,
    failure: &Outcome,
    work_max: Duration,
) -> io::Result<Option<Findings>> {
    if work::estimate(plan.system, failure) * 2 * FAILURES_WANTED as u32 > work_max {
        return Ok(None);
    }
    let mut runs = Runs { experiment, own_seed: plan.seed, work_left: work_max };
    let (failed, seeds) = match measured {
        Some(measured) => (Vec::from_iter(measured.failed.iter().copied()), measured.seeds),
        None => runs.sample(plan)?,
    };
    if runs.experiment.is_out_of_time() {
        return Ok(None);
    }

    let with_passes = |passes| Sightings { failures: failed.len() as u64, seeds, passes };
    let sufficient = (1..=CONTROL_SEEDS_MAX).map(with_passes).find(|counts| counts.luck() <= FIXED_THRESHOLD);
    let mut steps = Vec::new();
    for control in controls {
        steps.push(match sufficient {
            Some(counts) => runs.control(control, &failed, counts.passes)?,
            None => Finding::Unknown,
        });
    }
    Ok(Some(Findings { counts: sufficient.unwrap_or(with_passes(0)), steps }))
}

/// The runs of one proof.
struct Runs<'a, 'e> {
    experiment: &'a mut Experiment<'e>,
    own_seed: u64,
    work_left: Duration,
}

impl Runs<'_, '_> {
    /// Returns the fresh seeds with which the plan fails, and the number of seeds with an answer. It leaves half of the
    /// work to the runs without a step.
    fn sample(&mut self, plan: &AnyPlan) -> io::Result<(Vec<u64>, u64)> {
        let (mut failed, mut answers) = (Vec::new(), 0);
        let reserve = self.work_left / 2;
        self.run(plan, self.fresh_seeds().take(SEEDS_MAX), reserve, |rerun| {
            if rerun.answer == Answer::Same {
                failed.push(rerun.plan.seed);
            }
            answers += u64::from(rerun.answer == Answer::Same || lacks_failure(rerun.answer));
            failed.len() == FAILURES_WANTED || (failed.is_empty() && answers == SEEDS_WITHOUT_FAILURE_MAX)
        })?;
        Ok((failed, answers))
    }

    /// Runs a plan that lacks a step, until it fails or has `passes_needed`. The seeds that `failed` with the step come
    /// first, because they are the likeliest to fail again.
    fn control(&mut self, plan: &AnyPlan, failed: &[u64], passes_needed: u64) -> io::Result<Finding> {
        let others = self.fresh_seeds().filter(|seed| !failed.contains(seed));
        let seeds = failed.iter().copied().chain(others).take(2 * passes_needed as usize);
        let (mut finding, mut passes, mut always_misses) = (Finding::Unknown, 0, true);
        self.run(plan, seeds, Duration::ZERO, |rerun| {
            passes += u64::from(lacks_failure(rerun.answer));
            always_misses &= !rerun.done.result.stats.idle_steps.is_empty();
            if rerun.answer == Answer::Same {
                finding = Finding::NotNeeded(rerun.plan.seed);
            } else if passes == passes_needed {
                finding = if always_misses { Finding::Enables } else { Finding::Needed };
            }
            // The host or another violation may have ended the very run that would have failed.
            finding != Finding::Unknown || matches!(rerun.answer, Answer::Other | Answer::Unknown(Why::Host))
        })?;
        Ok(finding)
    }

    fn fresh_seeds(&self) -> impl Iterator<Item = u64> + use<> {
        let own_seed = self.own_seed;
        (1..).filter(move |seed| *seed != own_seed)
    }

    /// Runs the plan with each seed, until `is_done` says so or only the `reserve` of work is left.
    fn run(
        &mut self,
        plan: &AnyPlan,
        seeds: impl Iterator<Item = u64>,
        reserve: Duration,
        mut is_done: impl FnMut(&Rerun) -> bool,
    ) -> io::Result<Ending> {
        if self.work_left <= reserve {
            return Ok(Ending::BudgetSpent);
        }
        let plan = AnyPlan { recorded: None, ..plan.clone() };
        self.experiment.each(seeds.map(|seed| plan.system.backend.with_other_seed(&plan, seed)), |rerun| {
            self.work_left = self.work_left.saturating_sub(work::estimate(plan.system, &rerun.done.result));
            stop_if(is_done(&rerun) || self.work_left <= reserve)
        })
    }
}

/// Whether a run came to its end without a violation. Without its steps, a plan is not expected to reach its triggers.
fn lacks_failure(answer: Answer) -> bool {
    matches!(answer, Answer::Passes | Answer::Unknown(Why::MissedTrigger))
}
