//! A type-erased plan.
//!
//! [`AnyPlan`] exposes the fields that all systems share, and hides the typed [`Plan`] behind `dyn Any`. It also
//! handles the `[recorded.*]` tables, in which a saved plan records the details and conditions of its failure.

use std::{any::Any, collections::BTreeSet, fmt, sync::Arc};

use super::{AnyPlanner, AnySystem};
use crate::{
    evidence::{Evidence, Row},
    failure::FailureDetails,
    migrate::kernel,
    outcome::Outcome,
    plan::{
        Action as _, Needs, Plan, PlanError, Recorded, RecordedFailure, SYSTEM_NAME_KEY, file_times::FileTimes,
        files::UsedFiles, measured::MeasuredTest, required::required_steps, written::WrittenBytes,
    },
    system::{KnownEntry, Planner, Setup as _, System},
    verdict::Verdict,
};

/// A type-erased [`Plan`]. Commands can change the fields that it shares with `Plan`, and [`AnyPlan::typed`] applies
/// those changes to the typed plan.
#[derive(Clone)]
pub struct AnyPlan {
    /// The system under test that the plan belongs to.
    pub(crate) system: &'static AnySystem,
    /// The name of the generator that produced the plan, such as `faults`.
    pub(crate) scenario: String,
    /// The name of the upstream issue that the plan re-enacts, if any.
    pub(crate) history: Option<String>,
    pub(crate) seed: u64,
    /// The historical bugs that the plan enables.
    pub(crate) defects: Vec<String>,
    /// The artificial bugs that the plan enables to test Reenact itself.
    pub(crate) test_defects: Vec<String>,
    /// The `[recorded]` table: the verdict of the run from which the plan was saved.
    pub(crate) recorded: Option<Recorded>,
    /// The `[recorded.files]` table: the hashes of the files that the recorded run used. `Display` omits this table,
    /// and only [`AnyPlan::to_saved_text`] writes one.
    pub(crate) used_files: Arc<UsedFiles>,
    /// The `[recorded.times]` table: the modification times of files that the recorded run saw.
    pub(crate) file_times: Arc<FileTimes>,
    /// The `[recorded.written]` table: the hashes of the bytes that the programs wrote in the recorded run.
    pub(crate) written: Option<Arc<WrittenBytes>>,
    /// The `[recorded.failure]` table: the rule, subject, machine and step of the recorded failure. Hand-written plans
    /// and those from releases up to 0.5.0 have none.
    pub(crate) failure_details: Option<Arc<FailureDetails>>,
    /// The `[recorded.needs]` table: the conditions of the recorded failure, which a later pass must meet to count.
    /// Hand-written plans and those from releases up to 0.4.0 have no such table, so parsing may infer the conditions.
    pub(crate) needs: Option<Arc<Needs>>,
    /// The `[recorded.test]` table: the regression test and its failure rate. `None` if the plan was edited since.
    pub(crate) measured: Option<Arc<MeasuredTest>>,
    /// The knobs and steps of that test if the plan was edited since. They may still find the bug.
    pub(crate) outdated_test: Option<Arc<str>>,
    /// Why the seed may not reproduce the recorded run, if the plan comes from an older kernel or release.
    pub(crate) outdated_seed: Option<String>,
    /// The value of `accept-weak` in `[recorded.test]`. It holds even if the plan has no failure rate.
    pub(crate) accepts_weak: bool,
    /// The typed plan, with its setup, settings and steps.
    pub(crate) body: Arc<PlanBody>,
    /// Whether this is the plan of a failed recording run (a run that finds places to inject faults). Such a plan is
    /// reported in place of the requested one. Reports omit its scenario and seed, because the user asked for neither.
    pub(crate) is_recording: bool,
    /// Coverage data from generating this plan, such as the crash points that it aims at. These rows are added to the
    /// evidence in the result of the plan's run. They are not part of the plan's text.
    pub(crate) planner_evidence: Vec<Row>,
}

/// The label that reports show instead of a scenario and a seed for a failed recording run (a run that finds places to
/// inject faults).
const RECORDING_RUN_LABEL: &str = "recording run";

/// The system-specific part of an [`AnyPlan`]: the typed plan, and the values from it that commands read without
/// knowing its type. Clones of the plan share it.
#[derive(Clone)]
pub(crate) struct PlanBody {
    /// The kind of each step, such as `kill`, in plan order.
    pub steps: Vec<&'static str>,
    /// The names of all processes and clients.
    pub endpoints: Vec<String>,
    /// The failures that the user listed under `known`. Commands report them, but do not fail because of them.
    pub known_failures: Vec<KnownEntry>,
    /// The `Plan<S>`. Where [`AnyPlan`] has a field with the same name, that field overrides the one in here.
    typed: Arc<dyn Any + Send + Sync>,
}

/// The result of generating the plan for a seed. It is an error if the plan needs a recording run (a run that finds
/// places to inject faults), and that run fails.
pub type PlanningResult = Result<AnyPlan, Box<AnyUnplanned>>;

/// A type-erased [`Unplanned`](crate::system::Unplanned): no plan could be generated for a seed, because a recording
/// run (a run that finds places to inject faults) failed.
pub struct AnyUnplanned {
    /// The plan of the recording run that failed.
    pub(crate) recording: AnyPlan,
    /// The error message of the recording run.
    pub(crate) why: String,
}

impl AnyPlan {
    /// Erases the type of `plan`. `system` must have been created from `S`.
    pub(crate) fn new<S: System>(system: &'static AnySystem, plan: Plan<S>) -> Self {
        Self {
            system,
            scenario: plan.scenario.clone(),
            history: plan.history.clone(),
            seed: plan.seed,
            defects: plan.defects.clone(),
            test_defects: plan.test_defects.clone(),
            recorded: plan.recorded.clone(),
            used_files: Arc::default(),
            file_times: Arc::default(),
            written: None,
            failure_details: None,
            needs: None,
            measured: None,
            outdated_test: None,
            outdated_seed: None,
            accepts_weak: false,
            body: Arc::new(PlanBody {
                steps: plan.steps.iter().map(|step| step.action.kind()).collect(),
                endpoints: plan.setup.endpoints(),
                known_failures: plan.setup.known_entries(),
                typed: Arc::new(plan),
            }),
            is_recording: false,
            planner_evidence: Vec::new(),
        }
    }

    /// Wraps a setup, such as a parsed system file, in a plan without steps. Commands pass setups around in this form.
    /// `system` must have been created from `S`.
    pub fn from_setup<S: System>(system: &'static AnySystem, setup: S::Setup) -> Self {
        Self::new(system, Plan::<S>::new(system.swarm(), 0, setup))
    }

    /// Erases the type of another `plan` for the same system. `self` only supplies the [`AnySystem`].
    #[must_use]
    pub fn erase_plan<S: System>(&self, plan: Plan<S>) -> Self {
        Self::new(self.system, plan)
    }

    /// Wraps a planner (a function that generates the plan for a scenario and a seed) so that it returns type-erased
    /// plans. `self` only supplies the [`AnySystem`].
    pub fn erase_planner<S: System>(&self, planner: Planner<S>) -> AnyPlanner {
        let system = self.system;
        Arc::new(move |scenario, seed, options| match planner(scenario, seed, options) {
            Ok((plan, planner_evidence)) => Ok(Self { planner_evidence, ..Self::new(system, plan) }),
            Err(unplanned) => {
                let recording = Self { is_recording: true, ..Self::new(system, unplanned.plan) };
                Err(Box::new(AnyUnplanned { recording, why: unplanned.why }))
            }
        })
    }

    /// Returns the name of the plan's run in reports, such as `faults seed 3`.
    pub(crate) fn title(&self) -> String {
        if self.is_recording { RECORDING_RUN_LABEL.to_owned() } else { format!("{} seed {}", self.scenario, self.seed) }
    }

    /// Returns the name of the summary table row that counts the plan's run. That is its scenario, or `recording run`
    /// for a run that was only meant to find places to inject faults.
    pub(crate) fn summary_row_name(&self) -> &str {
        if self.is_recording { RECORDING_RUN_LABEL } else { &self.scenario }
    }

    /// Erases the type of `plan`, for callers outside the command line that have no [`AnySystem`]. Each call leaks a
    /// new one.
    pub fn from_typed<S: System>(plan: &Plan<S>) -> Self {
        Self::new(AnySystem::of::<S>(), plan.clone())
    }

    /// Fills in the subtables of `[recorded]` from the plan's source text. The typed [`Plan`] has no fields for them.
    pub(super) fn with_recorded_tables(mut self, text: &str) -> Result<Self, PlanError> {
        let mut needs = None;
        if let Some(recorded) = &self.recorded {
            self.outdated_seed = kernel::why_seed_is_outdated(text, recorded);
            self.used_files = Arc::new(UsedFiles::from_plan_text(text)?);
            self.failure_details = FailureDetails::from_plan_text(text)?.map(Arc::new);
            self.file_times = Arc::new(FileTimes::from_plan_text(text)?);
            self.written = WrittenBytes::from_plan_text(text)?.map(Arc::new);
            needs = Needs::from_plan_text(text)?;
            // A migration changes how the plan prints, but is not an edit.
            let printed = self.hashed_text();
            let texts = [&kernel::earlier_hashed_texts(text, &printed)[..], &[printed]].concat();
            let is_unedited = |test: &MeasuredTest| texts.iter().any(|text| test.hash_with(text) == test.hash);
            let test = MeasuredTest::from_plan_text(text)?;
            self.accepts_weak = test.as_ref().is_some_and(|test| test.accepts_weak);
            match test {
                Some(test) if is_unedited(&test) && self.plan_of(&test).is_some() => {
                    self.measured = Some(Arc::new(MeasuredTest { hash: self.hash_of(&test), ..test }));
                }
                test => self.outdated_test = test.and_then(|test| test.stronger).map(Into::into),
            }
        }

        if needs.is_none() {
            let steps = match &self.recorded {
                None => required_steps(text)?,
                // `shrink` starts its file with the class of the failure, and leaves only steps that this needs.
                Some(recorded) if text.starts_with(&format!("# {}: ", recorded.class)) => {
                    (1..=self.body.steps.len()).collect()
                }
                Some(_) => BTreeSet::new(),
            };
            if !steps.is_empty() {
                needs = Some(self.build_needs(steps, &self.recorded_failure(), &Evidence::default()));
            }
        }
        Ok(Self { needs: needs.map(Arc::new), ..self })
    }

    /// Returns the saved plan with the knobs, steps and needs of its measured regression test, if it has one.
    pub(crate) fn regression_test(&self) -> Self {
        let Some(test) = &self.measured else { return self.clone() };
        let plan = self.plan_of(test).expect("the test has run, or was parsed with the plan");
        let needs = Needs { steps: test.needs.clone(), round: test.round, ..self.recorded_needs() };
        Self { needs: Some(Arc::new(needs)), ..self.with_body_of(plan) }
    }

    /// Returns the plan that `test` runs, or `None` if its steps do not suit this plan.
    fn plan_of(&self, test: &MeasuredTest) -> Option<Self> {
        let Some(stronger) = &test.stronger else { return Some(self.clone()) };
        self.with_knobs_and_steps(stronger)
    }

    /// Returns this plan with another plan's [`Self::knobs_and_steps`], or `None` if they do not suit its system.
    pub(crate) fn with_knobs_and_steps(&self, text: &str) -> Option<Self> {
        self.system.typed.parse(self.system, &(self.system.typed.head_text(self) + text)).ok()
    }

    /// Prints only the plan's knobs, triggers and steps, and its setup unless that is a system file.
    pub(crate) fn knobs_and_steps(&self) -> String {
        Self { recorded: None, ..self.clone() }.to_string().split_off(self.system.typed.head_text(self).len())
    }

    /// Appends `test` to this plan's saved text, with a hash that ties it to the plan.
    pub(crate) fn write_test(&self, test: &MeasuredTest, out: &mut String) {
        MeasuredTest { hash: self.hash_of(test), ..test.clone() }.write(out);
    }

    fn hash_of(&self, test: &MeasuredTest) -> String {
        test.hash_with(&self.hashed_text())
    }

    fn hashed_text(&self) -> String {
        // To remove a defect from a plan is to fix its bug, which is what the test is for.
        let text = Self { recorded: None, defects: Vec::new(), test_defects: Vec::new(), ..self.clone() }.to_string();
        // Neither does a new name of the test affect the rate.
        let name_start = format!("{SYSTEM_NAME_KEY} = ");
        text.split_inclusive('\n').filter(|line| !(self.system.is_declared && line.starts_with(&name_start))).collect()
    }

    /// Returns the outcome that was saved with the plan. If there is none, returns a pass with an empty checker name
    /// and fingerprint.
    pub(crate) fn recorded_failure(&self) -> RecordedFailure {
        let verdict = self.recorded.clone().unwrap_or_else(|| Recorded::of(&Verdict::pass(0, 0, 0), ""));
        // Commands forget an outcome by clearing only `recorded`, so `failure_details` may be stale without it.
        let details = if self.recorded.is_some() { self.failure_details.as_deref().cloned() } else { None };
        RecordedFailure { verdict, about: details }
    }

    /// Returns the conditions under which a run of this plan failed, such as the steps that took effect. A later pass
    /// counts only if it meets the same conditions.
    pub(crate) fn needs_from_run(&self, result: &Outcome) -> Needs {
        let evidence = &result.evidence;
        let is_unneeded = |step: usize| {
            evidence.count(&Row::Needless(step)) > 0 || result.stats.idle_steps.iter().any(|idle| idle.step == step)
        };
        let steps = (1..=self.body.steps.len()).filter(|step| !is_unneeded(*step)).collect();

        let failure =
            RecordedFailure { verdict: Recorded::of(&result.verdict, ""), about: result.failure_details().cloned() };
        let mut needs = self.build_needs(steps, &failure, evidence);
        self.system.backend.add_test_needs(self, result, &mut needs);
        needs
    }

    /// Returns the conditions of the plan's recorded failure, which a later pass must meet to count. Without a
    /// `[recorded.needs]` table, these are only what can be inferred from the plan itself.
    pub(crate) fn recorded_needs(&self) -> Needs {
        match self.needs.as_deref() {
            Some(needs) => needs.clone(),
            None => self.build_needs(BTreeSet::new(), &self.recorded_failure(), &Evidence::default()),
        }
    }

    /// Collects the conditions of a failure, which a later pass must meet to count as a fix. They consist of the given
    /// `steps` (numbered from 1), the checker that reported the failure, the events in `evidence` that relaxed a
    /// checker's rule, and whatever the backend adds.
    fn build_needs(&self, steps: BTreeSet<usize>, failure: &RecordedFailure, evidence: &Evidence) -> Needs {
        let check = self.system.checker(&failure.verdict.check).map(|checker| checker.name.to_owned());
        let mut needs = Needs { steps, check, excused: evidence.excuses().cloned().collect(), ..Needs::default() };
        self.system.backend.add_needs(self, failure, evidence, &mut needs);
        needs
    }

    /// Returns the text to save after a run: the plan, followed by the `[recorded]` tables. They hold the verdict, the
    /// hashes of the files that the run used and, for a violation, its details and conditions. `build` identifies the
    /// Reenact build that ran the plan.
    pub(crate) fn to_saved_text(&self, result: &Outcome, build: &str) -> String {
        let recorded = Recorded::of(&result.verdict, build);
        let mut text = Self { recorded: Some(recorded), ..self.system.backend.plan_as_run(self, result) }.to_string();

        if result.verdict.class.is_violation() {
            if let Some(details) = result.failure_details() {
                details.write(&mut text);
            }
            self.needs_from_run(result).write(&mut text);
        }
        if let Some(written) = &result.written {
            written.write(&mut text);
        }

        let backend = self.system.backend;
        FileTimes::look_up(backend.timed_files(result), &|name| backend.host_path(self, name)).write(&mut text);
        let used = UsedFiles::hash_files(backend.used_files(result), &|name| backend.host_path(self, name));
        let listing = backend.directory_listing(self, Some(result));
        used.with_listing(&listing).write(&mut text);
        text
    }

    /// Returns a line for each way in which a run by the Reenact build `build` differs from the recorded one.
    pub(crate) fn differences_from_recorded(&self, result: &Outcome, build: &str) -> Vec<String> {
        let Some(recorded) = &self.recorded else { return Vec::new() };
        let mut differences = recorded.differences(&result.verdict, build);
        // Another build may run the plan differently, but if its trace is the same, the bytes must be too. A run with
        // another class of verdict always writes different bytes, so naming them would not help.
        let is_comparable = recorded.build == build || recorded.trace == result.verdict.trace;
        if is_comparable && recorded.class == result.verdict.class {
            let labels = WrittenBytes::differing_labels(self.written.as_deref(), result.written.as_ref());
            differences.extend(WrittenBytes::describe_difference(&labels));
        }
        differences
    }

    /// Returns a sentence for each host file that has changed since the run that saved this plan used it.
    pub(crate) fn changed_files(&self) -> Vec<String> {
        self.used_files.changes(&|name| self.system.backend.host_path(self, name))
    }

    /// Returns sentences about the modification times that have changed since the run that saved this plan saw them.
    pub(crate) fn changed_times(&self) -> Vec<String> {
        self.file_times.changes(&|name| self.system.backend.host_path(self, name))
    }

    /// Compares the files in the system file's directory with those that were there when this plan was saved. Returns a
    /// sentence for each new file, and one more if any files were removed.
    pub(crate) fn changed_listing(&self) -> Vec<String> {
        self.used_files.listing_changes(&self.system.backend.directory_listing(self, None))
    }

    /// Hashes the binaries and other host files that runs of this setup are expected to use, and returns the hashes as
    /// a TOML table.
    pub(crate) fn expected_file_hashes(&self) -> String {
        let backend = self.system.backend;
        let mut text = String::new();
        UsedFiles::hash_files(backend.expected_files(self), &|name| backend.host_path(self, name)).write(&mut text);
        text
    }

    /// Returns labels for the parts of this plan that may have caused the failure in `result`. Returns `None` if the
    /// run found no violation, or if the system does not [distinguish causes](super::Backend::possible_causes).
    pub(crate) fn possible_causes(&self, result: &Outcome) -> Option<Vec<String>> {
        if !result.verdict.class.is_violation() {
            return None;
        }
        self.system.backend.possible_causes(self, result)
    }

    /// Returns the distinct kinds of the plan's steps, sorted by name.
    pub(crate) fn step_kinds(&self) -> Vec<String> {
        let kinds: BTreeSet<&str> = self.body.steps.iter().copied().collect();
        kinds.into_iter().map(str::to_owned).collect()
    }

    /// Adds patterns for failures that commands report, but do not fail on, to those that the plan lists under `known`.
    /// The new entries do not become part of the plan's text.
    pub(crate) fn with_known_failures(mut self, entries: &[KnownEntry]) -> Self {
        if !entries.is_empty() {
            Arc::make_mut(&mut self.body).known_failures.extend_from_slice(entries);
        }
        self
    }

    /// Enables further defects.
    pub(crate) fn with_defects(mut self, defects: &[String]) -> Self {
        for defect in defects {
            if !self.defects.contains(defect) {
                self.defects.push(defect.clone());
            }
        }
        self
    }

    /// Returns the plan's `known` entries, including those that a command has added.
    pub fn known_entries(&self) -> &[KnownEntry] {
        &self.body.known_failures
    }

    /// Returns this plan with the setup, knobs and steps of `other`. It keeps its own `known` entries.
    pub(crate) fn with_body_of(&self, other: Self) -> Self {
        let mut body = other.body;
        Arc::make_mut(&mut body).known_failures.clone_from(&self.body.known_failures);
        Self { body, ..self.clone() }
    }

    /// Returns a copy of the plan with another setup, such as another system file. The copy loses the fields that a
    /// typed [`Plan`] lacks, such as the subtables of `[recorded]`.
    pub(super) fn with_setup<S: System>(&self, setup: S::Setup) -> Self {
        Self::new(self.system, Plan::<S> { setup, ..self.typed() })
    }

    /// Returns the typed setup. Panics if the plan does not belong to `S`.
    pub fn setup<S: System>(&self) -> &S::Setup {
        &self.typed_body::<S>().setup
    }

    /// Returns the typed plan, without any changes to the fields of `self`.
    pub(super) fn typed_body<S: System>(&self) -> &Plan<S> {
        self.body.typed.downcast_ref().expect("a system gets only its own plans")
    }

    /// Returns a typed copy of the plan, including any changes to the fields of `self`. Panics if the plan does not
    /// belong to `S`.
    pub fn typed<S: System>(&self) -> Plan<S> {
        let plan: &Plan<S> = self.typed_body();
        let Self { scenario, history, seed, defects, test_defects, recorded, .. } = self.clone();
        Plan { scenario, history, seed, defects, test_defects, recorded, ..plan.clone() }
    }
}

impl fmt::Display for AnyPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.system.typed.plan_text(self))
    }
}
