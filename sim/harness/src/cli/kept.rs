//! A kept plan as the test of a later build.
//!
//! `replay`, `confirm` and `fuzz` make a [`Kept`] of the plan. They pass an outcome through [`Kept::weigh`] before they
//! count it as a test of the build, so a pass that lacks what the failure needed does not count. A `replay` that only
//! compares a run with its recorded outcome skips that.

use crate::{
    any::AnyPlan,
    cli::{campaign::known, input::Refused, output::text::inline, tested::Paths},
    evidence::{Row, Term},
    plan::{Needs, RecordedFailure},
    result::RunResult,
    verdict::{Class, Verdict},
};

/// The name that reports show instead of a checker if a run lacks something that the failure of its plan needed.
pub const NEEDS_MET: &str = "needs-met";

/// The number of further seeds that a plan gets if its steps miss their events with its own seed. That is common after
/// a fix, which changes all timing.
pub const FURTHER_SEEDS: usize = 5;

/// The advice at the end of the detail of a run that passes, but lacks something that the failure of its plan needed.
const REMEDY: &str =
    "adapt the plan, or remove what the failure does not need from its steps or its `[recorded.needs]`";

/// The advice if the system file has changed a setting that may hide the failure.
const REMEDY_FOR_SETTINGS: &str = "if the change cannot hide the failure, make it in the `system` of the plan, too";

/// Whether `Kept::weigh` has found that a run may have had the failure of its plan, hidden by a new excuse or by an
/// entry of `known`.
pub fn may_hide_failure(result: &RunResult) -> bool {
    result.evidence.count(&Row::Hidden) > 0
}

/// A plan with the build to test, and the knowledge about its failure.
#[derive(Clone)]
pub struct Kept {
    /// The plan, without its recorded outcome.
    pub plan: AnyPlan,
    /// The recorded outcome if that is a violation, with what it needed.
    pub failure: Option<(RecordedFailure, Needs)>,
    /// A sentence for each difference between the kept plan and this one.
    pub differences: Vec<String>,
    /// The changed settings that may hide the failure.
    pub changed_settings: Vec<Term>,
}

impl Kept {
    /// Prepares a plan to run with the build that it pins.
    pub fn pinned(plan: &AnyPlan) -> Self {
        let failure = Some(plan.failure()).filter(|failure| failure.verdict.class.is_violation());
        let failure = failure.map(|failure| (failure, plan.recorded_needs()));
        Self {
            plan: AnyPlan { recorded: None, ..plan.clone() },
            failure,
            differences: Vec::new(),
            changed_settings: Vec::new(),
        }
    }

    /// Prepares a plan as a regression test for another build. Unlike `pinned`, it also gives needs to a plan without a
    /// recorded outcome: those that the text of the plan shows.
    fn of_regression(plan: &AnyPlan) -> Self {
        let unrecorded = plan.recorded.is_none().then(|| (plan.failure(), plan.recorded_needs()));
        let kept = Self::pinned(plan);
        Self { failure: kept.failure.or(unrecorded), ..kept }
    }

    /// The plan with the present images, and with these directories of releases.
    pub fn renewed(plan: &AnyPlan, paths: &Paths) -> Result<Self, Refused> {
        let kept = Self::of_regression(plan);
        Ok(Self { plan: paths.renew(&kept.plan)?, ..kept })
    }

    /// Prepares a plan to run with the setup of another system file. The error says why the plan does not suit that
    /// file, for example because a step names something that the file lacks.
    pub fn moved(plan: &AnyPlan, setup: &AnyPlan) -> Result<Self, String> {
        let kept = Self::of_regression(plan);
        let system = plan.system;
        if !setup.system.is(system) {
            return Err("it tests another kind of system".to_owned());
        }
        let (moved, differences) = system.backend.moved(&kept.plan, setup);
        let plan = system.typed.parse(system, &moved.to_string()).map_err(|error| error.problem.to_string())?;
        let changes =
            |(failure, _): &(RecordedFailure, Needs)| system.backend.changed_settings(&kept.plan, &plan, failure);
        let changed_settings = kept.failure.as_ref().map(changes).unwrap_or_default();
        Ok(Self { plan, differences, changed_settings, ..kept })
    }

    /// Keeps only the needs that another failure of the plan has had, too. Plans of earlier releases record no needed
    /// steps. Then those of `other` count, if `is_first` says that it is the first further failure.
    pub fn narrow(&mut self, other: Needs, is_first: bool) {
        let Some((_, needs)) = &mut self.failure else { return };
        if is_first && needs.steps.is_empty() {
            needs.steps.clone_from(&other.steps);
        }
        needs.narrow(&other);
    }

    /// Returns a line for each difference.
    pub fn lines(&self) -> String {
        self.differences.iter().map(|difference| format!("  {}\n", inline(difference))).collect()
    }

    pub fn with_seed(&self, seed: u64) -> AnyPlan {
        AnyPlan { seed, ..self.plan.clone() }
    }

    /// Returns a line for each thing that a passing run does not show about the recorded failure.
    pub fn caveats(&self, result: &RunResult) -> String {
        let counts = self.failure.is_some() && result.verdict.class == Class::Pass;
        let all = if counts { self.plan.system.backend.caveats(&self.plan, result) } else { Vec::new() };
        all.iter().map(|sentence| format!("{}\n", inline(sentence))).collect()
    }

    /// Returns the seeds from 1 on, without that of the plan.
    pub fn other_seeds(&self) -> impl Iterator<Item = u64> + use<> {
        let own = self.plan.seed;
        (1..).filter(move |seed| *seed != own)
    }

    /// Whether a run has the recorded failure.
    pub fn is_repeated_by(&self, verdict: &Verdict) -> bool {
        self.failure.as_ref().is_some_and(|(failure, _)| failure.verdict.is_failure_of(verdict))
    }

    /// Whether a run is unarmed and a step that the failure needed did nothing, so that another seed may do better.
    /// Call `weigh` on the outcome first.
    pub fn has_missed_a_step(&self, result: &RunResult) -> bool {
        let is_needed = |step: &usize| self.failure.as_ref().is_some_and(|(_, needs)| needs.steps.contains(step));
        result.verdict.class == Class::Unarmed && result.stats.idle_steps.iter().any(|idle| is_needed(&idle.step))
    }

    /// Makes a run unarmed if it says nothing about the recorded failure. The detail then says what it lacked.
    pub fn weigh(&self, result: &mut RunResult) {
        let Some((failure, needs)) = &self.failure else { return };
        let recorded = &failure.verdict;
        let known = &self.plan.body.known_failures;
        let passed_over = Row::Known(recorded.fingerprint.clone());
        let (detail, may_be_hidden) = match result.verdict.class {
            Class::Pass if result.evidence.count(&passed_over) > 0 => {
                (format!("the run has its recorded failure, but `known` accepts it: {}", recorded.fingerprint), true)
            }
            Class::Pass => {
                let excuses = self.new_excuses(failure, needs, result);
                result.unmet_needs = self.plan.system.backend.unmet_needs(&self.plan, result, needs);
                result.unmet_needs.extend(self.changed_settings.iter().cloned());
                let lacks = [self.lacks(needs, result), excuses.clone()].concat().join("; ");
                if lacks.is_empty() {
                    return;
                }
                let remedy = if self.changed_settings.is_empty() { REMEDY } else { REMEDY_FOR_SETTINGS };
                let detail =
                    format!("the run passes, but proves nothing about the failure of its plan: {lacks}; {remedy}");
                // A case may be skipped or retried in just those runs in which it would fail.
                let lacks_case = result.cases.is_some() && !result.unmet_needs.is_empty();
                (detail, !excuses.is_empty() || lacks_case)
            }
            _ if self.is_repeated_by(&result.verdict) => return,
            _ if known::accepts(known, &self.plan, result) => {
                let fingerprint = &result.verdict.fingerprint;
                let detail = format!("a known failure has ended the run, and may hide the recorded one: {fingerprint}");
                (detail, known::share_an_entry(known, &recorded.fingerprint, fingerprint))
            }
            _ => return,
        };
        // A run that misses a step is only a lost chance. But a run with a hidden failure may be the very one that has
        // the bug, so the passes of other seeds do not make up for it.
        if may_be_hidden {
            result.evidence.set(Row::Hidden, 1);
        }
        let Verdict { step, time_ns, trace, .. } = result.verdict;
        result.set_verdict(Verdict::new(Class::Unarmed, NEEDS_MET, detail, step, time_ns, trace));
    }

    /// Returns a clause for each excuse that a run has, that the recorded failure did not have, and that could hide
    /// that failure.
    fn new_excuses(&self, failure: &RecordedFailure, needs: &Needs, result: &RunResult) -> Vec<String> {
        let system = self.plan.system;
        let new = result.evidence.excuses().filter(|excuse| !needs.excused.contains(excuse));
        let hiding = new.filter(|excuse| system.backend.can_hide(excuse, failure));
        hiding.map(|excuse| format!("it newly excused {}", system.words(excuse))).collect()
    }

    /// Returns a clause for each thing that a passing run lacks.
    fn lacks(&self, needs: &Needs, result: &RunResult) -> Vec<String> {
        let system = self.plan.system;
        let stats = &result.stats;
        let idle = stats.idle_steps.iter().filter(|idle| needs.steps.contains(&idle.step));
        let mut lacks: Vec<String> =
            idle.map(|idle| format!("step {} (`{}`) did nothing: {}", idle.step, idle.kind, idle.why)).collect();
        let missing = needs.steps.iter().filter(|step| **step > self.plan.body.steps.len());
        lacks.extend(missing.map(|step| format!("the plan has no step {step}")));
        let unreached = needs.check.iter().filter(|check| !stats.checks_reached.contains(check));
        lacks.extend(unreached.map(|check| format!("`{check}` checked nothing")));
        lacks.extend(result.unmet_needs.iter().map(|term| format!("it lacked {}", system.words(term))));
        lacks
    }
}
