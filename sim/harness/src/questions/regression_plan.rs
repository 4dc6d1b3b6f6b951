//! Runs a saved plan as a regression test for a later build.
//!
//! A pass alone does not show that a bug is fixed: the step that triggered it may have had no effect this time, or the
//! checker that caught it may be turned off. So a saved plan records the conditions of its failure, its *needs*.
//!
//! `replay`, `confirm` and `fuzz` wrap the plan in a [`RegressionPlan`], and pass each result through
//! [`RegressionPlan::validate_pass`] before they count it. A `replay` that only compares a run with its recorded
//! outcome skips that.

use std::path::Path;

use crate::{
    any::AnyPlan,
    error::Refused,
    evidence::{Row, Term},
    known,
    outcome::Outcome,
    plan::{Needs, RecordedFailure},
    run::{FAULTS_TOOK_EFFECT, IdleStep},
    text::inline,
    verdict::{Class, Verdict},
};

/// The checker name in the verdict of a saved plan's run that says nothing about the recorded failure, for example
/// because a step that the failure needed had no effect. No real checker has this name.
pub const NEEDS_MET: &str = "needs-met";

/// The maximum number of other seeds to try when a saved plan's run proves nothing, because a step that the recorded
/// failure needed had no effect. That is common after a fix, which changes all timing.
pub const RETRY_SEEDS: usize = 5;

/// Replaces [`RETRY_SEEDS`] in `replay` for a system without a system file, whose runs are cheap.
const CHEAP_RETRY_SEEDS: usize = 9;

/// The advice that ends the verdict's message if a run passed without meeting the conditions of its plan's recorded
/// failure.
const UNMET_NEEDS_ADVICE: &str =
    "adapt the plan, or remove what the failure does not need from its steps or its recorded `needs`";

/// The same for a plan without a recorded failure.
const IDLE_STEP_ADVICE: &str = "correct the plan, or add `optional = true` to a step that may do nothing";

/// The advice that ends the verdict's message if a pass does not count because the system file changed a setting that
/// may hide the recorded failure.
const CHANGED_SETTINGS_ADVICE: &str = "if the change cannot hide the failure, make it in the `system` of the plan, too";

/// Whether [`RegressionPlan::validate_pass`] found that this run may have hit the recorded bug without reporting it,
/// for example because a checker was newly relaxed or an entry of `known` accepted the failure.
pub fn may_hide_failure(result: &Outcome) -> bool {
    result.evidence.count(&Row::Hidden) > 0
}

/// A saved plan that is ready to run on the build under test, together with its recorded failure and the conditions
/// that a pass must meet.
#[derive(Clone)]
pub struct RegressionPlan {
    /// The plan to run, without its recorded outcome.
    pub plan: AnyPlan,
    /// The recorded violation, and the conditions under which it occurred. A plan without a recorded outcome has a pass
    /// here, and its required steps. If this is `None`, every pass counts.
    pub failure: Option<(RecordedFailure, Needs)>,
    /// A sentence for each difference between the saved plan and `plan`, if it was moved to another system file.
    pub differences: Vec<String>,
    /// The settings that differ in the new system file, and that may hide the failure. If there are any, no pass
    /// counts.
    pub changed_settings: Vec<Term>,
    /// Whether the plan runs with as many seeds as it takes to collect enough passes. Other seeds may then vary more
    /// than the seed, such as delays, and any share of them may miss their events.
    pub is_sampled: bool,
    /// See [`AnyPlan::outdated_seed`].
    pub outdated_seed: Option<String>,
}

/// The reason why a run does not count as a test of a saved plan's failure.
struct Rejection {
    /// The message for the run's new verdict.
    detail: String,
    /// Whether the run may have hit the bug without reporting it, rather than merely missing it.
    may_hide_failure: bool,
}

impl RegressionPlan {
    /// Prepares a saved plan to run with the system file, images and releases that it was saved with.
    pub fn pinned(plan: &AnyPlan) -> Self {
        let recorded = plan.recorded_failure();
        let needs = plan.recorded_needs();
        let failure = match &plan.recorded {
            Some(_) => recorded.verdict.class.is_violation().then_some((recorded, needs)),
            None => Some((recorded, Needs { steps: needs.steps, ..Needs::default() })),
        };
        Self {
            plan: AnyPlan { recorded: None, ..plan.clone() },
            failure,
            differences: Vec::new(),
            changed_settings: Vec::new(),
            is_sampled: false,
            outdated_seed: plan.outdated_seed.clone(),
        }
    }

    /// Prepares a saved plan to run with the current container images, and with these release directories.
    pub fn with_current_images(plan: &AnyPlan, path: Option<&Path>, upgrade: Option<&Path>) -> Result<Self, Refused> {
        let regression = Self::pinned(plan);
        let plan = plan.system.typed.with_current_releases(&regression.plan, path, upgrade).map_err(Refused)?;
        Ok(Self { plan, ..regression })
    }

    /// Prepares a saved plan to run with another system file, given as the plan `setup`. The error says why the plan
    /// does not suit that file, for example because a step names something that the file lacks.
    pub fn with_system_file(plan: &AnyPlan, setup: &AnyPlan) -> Result<Self, String> {
        // The other file must also have the machines and checks of a plan without a recorded outcome.
        let mut regression = Self::pinned(plan);
        if let Some((_, needs)) = &mut regression.failure {
            *needs = plan.recorded_needs();
        }
        let system = plan.system;
        if !setup.system.is(system) {
            return Err("it tests another kind of system".to_owned());
        }

        let (moved, differences) = system.backend.rebase(&regression.plan, setup);
        // Parsing the moved plan checks its steps against the new system file.
        let plan = system.typed.parse(system, &moved.to_string()).map_err(|error| error.problem.to_string())?;
        let changed_settings = match &regression.failure {
            Some((failure, _)) => system.backend.changed_settings(&regression.plan, &plan, failure),
            None => Vec::new(),
        };
        Ok(Self { plan, differences, changed_settings, ..regression })
    }

    /// Relaxes the conditions that a pass must meet, after another run reproduced the failure under the conditions
    /// `other`. A condition that this run lacked is not needed for the failure, so it is dropped.
    ///
    /// Plans from earlier releases record no needed steps. Such a plan adopts the steps in `other` if `is_first` says
    /// that this is the first reproduction.
    pub fn narrow_needs(&mut self, other: Needs, is_first: bool) {
        let Some((_, needs)) = &mut self.failure else { return };
        if is_first && needs.steps.is_empty() && needs.round.is_none() {
            needs.steps.clone_from(&other.steps);
        }
        needs.narrow(&other);
    }

    /// Returns an indented line for each difference between the saved plan and the one that runs, and for the reason
    /// why its recorded failure may need another seed.
    pub fn difference_lines(&self) -> String {
        let outdated = self.outdated_seed.iter().filter(|_| self.failure.is_some());
        self.differences.iter().chain(outdated).map(|difference| format!("  {}\n", inline(difference))).collect()
    }

    /// Returns a copy of the plan with another seed.
    pub fn with_seed(&self, seed: u64) -> AnyPlan {
        if self.is_sampled && seed != self.plan.seed {
            return self.plan.system.backend.with_other_seed(&self.plan, seed);
        }
        AnyPlan { seed, ..self.plan.clone() }
    }

    /// Returns the warnings to print after a passing run: a line for each thing that the pass does not show about the
    /// recorded failure. The text is empty if the run did not pass, or there is no such failure.
    pub fn caveats(&self, result: &Outcome) -> String {
        if !self.has_recorded_failure() || result.verdict.class != Class::Pass {
            return String::new();
        }
        let caveats = self.plan.system.backend.caveats(&self.plan, result);
        caveats.iter().map(|sentence| format!("{}\n", inline(sentence))).collect()
    }

    /// Returns the seeds from 1 upwards, skipping the plan's own.
    pub fn other_seeds(&self) -> impl Iterator<Item = u64> + use<> {
        let own_seed = self.plan.seed;
        (1..).filter(move |seed| *seed != own_seed)
    }

    /// Whether the plan records a violation.
    pub fn has_recorded_failure(&self) -> bool {
        self.failure.as_ref().is_some_and(|(failure, _)| failure.verdict.class.is_violation())
    }

    /// Whether a run with this verdict reproduced the recorded failure.
    pub fn is_reproduced_by(&self, verdict: &Verdict) -> bool {
        self.failure.as_ref().is_some_and(|(failure, _)| failure.verdict.matches_fingerprint(verdict))
    }

    /// Whether a run is unarmed because it missed a needed step or a trigger, so that another seed may do better. Call
    /// `validate_pass` on the result first.
    pub fn missed_needed_step(&self, result: &Outcome) -> bool {
        result.verdict.class == Class::Unarmed && (self.missed_trigger(result) || !self.missed_steps(result).is_empty())
    }

    /// Whether the run of a regression test with triggers missed one of them, or all of its faults.
    fn missed_trigger(&self, result: &Outcome) -> bool {
        let missed_faults = result.verdict.check == FAULTS_TOOK_EFFECT;
        self.failure.is_some() && result.triggers.iter().any(|trigger| trigger.count == 0 || missed_faults)
    }

    /// Returns how many other seeds `replay` tries after such a run.
    pub fn retry_seeds(&self) -> usize {
        if self.plan.system.needs_system_file { RETRY_SEEDS } else { CHEAP_RETRY_SEEDS }
    }

    /// Returns the steps that the recorded failure needed, and that had no effect in a run.
    pub fn missed_steps<'r>(&self, result: &'r Outcome) -> Vec<&'r IdleStep> {
        let Some((_, needs)) = &self.failure else { return Vec::new() };
        needs.missed(&result.stats.idle_steps, self.plan.body.steps.len())
    }

    /// Keeps a run that missed its trigger, or a sampled run whose faults all missed, from voiding the passes of other
    /// seeds. It still is no pass.
    pub fn tolerate_miss(&self, result: &mut Outcome) {
        let is_miss = self.missed_trigger(result) || (self.is_sampled && !result.stats.idle_steps.is_empty());
        if is_miss && result.verdict.class == Class::Unarmed {
            let Verdict { step, time_ns, trace, detail, .. } = result.verdict.clone();
            result.set_verdict(Verdict::new(Class::Unarmed, NEEDS_MET, detail, step, time_ns, trace));
        }
    }

    /// Changes a run's verdict to `unarmed` (proves nothing) if the run says nothing about whether the recorded failure
    /// is fixed. The new verdict's message explains why.
    ///
    /// That applies in three cases: a pass did not meet the failure's conditions; the recorded failure occurred, but
    /// the `known` list accepted it; or a different known failure ended the run early.
    pub fn validate_pass(&self, result: &mut Outcome) {
        let Some((failure, needs)) = &self.failure else { return };
        self.tolerate_miss(result);
        let rejection = if result.verdict.class == Class::Pass {
            self.check_pass(failure, needs, result)
        } else {
            self.check_other_failure(failure, result)
        };
        let Some(Rejection { detail, may_hide_failure }) = rejection else { return };

        // A run that misses a step is only a lost opportunity. But a run that may hide the failure could be the very
        // one that hit the bug, so passes with other seeds do not make up for it.
        if may_hide_failure {
            result.evidence.set(Row::Hidden, 1);
        }
        let Verdict { step, time_ns, trace, .. } = result.verdict;
        result.set_verdict(Verdict::new(Class::Unarmed, NEEDS_MET, detail, step, time_ns, trace));
    }

    /// Returns why a passing run does not count as a test of the recorded failure, or `None` if it does. Also stores
    /// the unmet conditions in `result.unmet_needs`.
    fn check_pass(&self, failure: &RecordedFailure, needs: &Needs, result: &mut Outcome) -> Option<Rejection> {
        let fingerprint = &failure.verdict.fingerprint;
        if result.evidence.count(&Row::Known(fingerprint.clone())) > 0 {
            let detail = format!("the run has its recorded failure, but `known` accepts it: {fingerprint}");
            return Some(Rejection { detail, may_hide_failure: true });
        }

        let excuses = if self.has_recorded_failure() { self.new_excuses(failure, needs, result) } else { Vec::new() };
        let has_new_excuse = !excuses.is_empty();
        result.unmet_needs = self.plan.system.backend.unmet_needs(&self.plan, result, needs);
        result.unmet_needs.extend(self.changed_settings.iter().cloned());
        let reasons = [self.unmet_conditions(needs, result), excuses].concat().join("; ");
        if reasons.is_empty() {
            return None;
        }

        let remedy = match self.has_recorded_failure() {
            _ if !self.changed_settings.is_empty() => CHANGED_SETTINGS_ADVICE,
            true => UNMET_NEEDS_ADVICE,
            false => IDLE_STEP_ADVICE,
        };
        let subject = if self.has_recorded_failure() { " about the failure of its plan" } else { "" };
        let detail = format!("the run passes, but proves nothing{subject}: {reasons}; {remedy}");
        // A test case may be skipped or retried in exactly those runs in which it would fail.
        let may_lack_test_case = result.cases.is_some() && !result.unmet_needs.is_empty();
        Some(Rejection { detail, may_hide_failure: has_new_excuse || may_lack_test_case })
    }

    /// Returns why a run that did not pass is no test of the recorded failure, or `None` if its verdict stands. A run
    /// is no test if it ended in a different failure that the user listed as known, because it may have stopped before
    /// reaching the bug.
    fn check_other_failure(&self, failure: &RecordedFailure, result: &Outcome) -> Option<Rejection> {
        let known = &self.plan.body.known_failures;
        if !self.has_recorded_failure()
            || self.is_reproduced_by(&result.verdict)
            || !known::accepts(known, &self.plan, result)
        {
            return None;
        }
        let fingerprint = &result.verdict.fingerprint;
        Some(Rejection {
            detail: format!("a known failure has ended the run, and may hide the recorded one: {fingerprint}"),
            may_hide_failure: known::share_an_entry(known, &failure.verdict.fingerprint, fingerprint),
        })
    }

    /// Returns a clause for each event that relaxed a checker (an *excuse*, such as a full disk) and so could hide the
    /// recorded failure. Excuses that the original failing run also had are left out.
    fn new_excuses(&self, failure: &RecordedFailure, needs: &Needs, result: &Outcome) -> Vec<String> {
        let system = self.plan.system;
        let new = result.evidence.excuses().filter(|excuse| !needs.excused.contains(excuse));
        let hiding = new.filter(|excuse| system.backend.can_hide(excuse, failure));
        hiding.map(|excuse| format!("it newly excused {}", system.describe_term(excuse))).collect()
    }

    /// Describes each condition of the recorded failure that a passing run did not meet: a needed step that had no
    /// effect or is missing, a checker that checked nothing, and the entries of `result.unmet_needs`.
    fn unmet_conditions(&self, needs: &Needs, result: &Outcome) -> Vec<String> {
        let stats = &result.stats;
        let mut clauses = Vec::new();
        for idle in self.missed_steps(result).into_iter().filter(|idle| needs.steps.contains(&idle.step)) {
            clauses.push(format!("step {} (`{}`) did nothing: {}", idle.step, idle.kind, idle.why));
        }
        for step in needs.steps.iter().filter(|step| **step > self.plan.body.steps.len()) {
            clauses.push(format!("the plan has no step {step}"));
        }
        if let Some(check) = &needs.check
            && !stats.checks_reached.contains(check)
        {
            clauses.push(format!("`{check}` checked nothing"));
        }
        for term in &result.unmet_needs {
            clauses.push(format!("it lacked {}", self.plan.system.describe_term(term)));
        }
        clauses
    }
}
