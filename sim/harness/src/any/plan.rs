//! A plan of any system.

use std::{any::Any, collections::BTreeSet, fmt, sync::Arc};

use super::{AnyPlanner, AnySystem};
use crate::{
    evidence::{Evidence, Row},
    failure::About,
    plan::{Action as _, Needs, Plan, PlanError, Recorded, RecordedFailure, files::UsedFiles},
    result::RunResult,
    system::{KnownEntry, PlannerWithEvidence, Setup as _, System},
    verdict::Verdict,
};

/// A plan of any system. Commands change its fields as they change those of a [`Plan`].
#[derive(Clone)]
pub struct AnyPlan {
    pub(crate) system: &'static AnySystem,
    pub(crate) scenario: String,
    pub(crate) history: Option<String>,
    pub(crate) seed: u64,
    pub(crate) defects: Vec<String>,
    pub(crate) test_defects: Vec<String>,
    pub(crate) recorded: Option<Recorded>,
    /// The table `[recorded.files]`: hashes of the files that the recorded run has used. Only [`AnyPlan::kept`] prints
    /// it.
    pub(crate) files: Arc<UsedFiles>,
    /// The table `[recorded.failure]`. Plans of releases up to 0.5.0 lack it, and so do those that people write.
    pub(crate) about: Option<Arc<About>>,
    /// The table `[recorded.needs]`. Plans of releases up to 0.4.0 lack it, and so do those that people write.
    pub(crate) needs: Option<Arc<Needs>>,
    pub(crate) body: Arc<Body>,
    /// Whether this is a failed recording run, which takes the place of the plan of a seed. The user has asked for
    /// neither its scenario nor its seed.
    pub(crate) is_recording: bool,
    /// The evidence of the recording runs that the planner needed for this plan. The text of the plan does not contain
    /// it.
    pub(crate) of_planner: Vec<Row>,
}

/// The name of a recording run in reports.
const RECORDING: &str = "recording run";

/// The part of a plan that only its system can change.
#[derive(Clone)]
pub(crate) struct Body {
    /// The kind of each step.
    pub steps: Vec<&'static str>,
    /// The processes and the clients.
    pub endpoints: Vec<String>,
    /// See [`Setup::known_failures`](crate::system::Setup::known_failures).
    pub known_failures: Vec<KnownEntry>,
    /// The [`Plan`] with its type. Where [`AnyPlan`] has a field of the same name, that field overrides the one in
    /// here.
    typed: Arc<dyn Any + Send + Sync>,
}

/// The plan of a seed, or the reason why it has none.
pub type Planned = Result<AnyPlan, Box<AnyUnplanned>>;

/// An [`Unplanned`](crate::system::Unplanned) of any system.
pub struct AnyUnplanned {
    pub(crate) recording: AnyPlan,
    pub(crate) why: String,
}

impl AnyPlan {
    /// The plan without its type. `system` must be `S`.
    pub(crate) fn new<S: System>(system: &'static AnySystem, plan: Plan<S>) -> Self {
        Self {
            system,
            scenario: plan.scenario.clone(),
            history: plan.history.clone(),
            seed: plan.seed,
            defects: plan.defects.clone(),
            test_defects: plan.test_defects.clone(),
            recorded: plan.recorded.clone(),
            files: Arc::default(),
            about: None,
            needs: None,
            body: Arc::new(Body {
                steps: plan.steps.iter().map(|step| step.action.kind()).collect(),
                endpoints: plan.setup.endpoints(),
                known_failures: plan.setup.known_entries(),
                typed: Arc::new(plan),
            }),
            is_recording: false,
            of_planner: Vec::new(),
        }
    }

    /// A plan without steps that stands for a setup. `system` must be `S`.
    pub fn of_setup<S: System>(system: &'static AnySystem, setup: S::Setup) -> Self {
        Self::new(system, Plan::<S>::new(system.swarm(), 0, setup))
    }

    /// Returns another plan of this plan's system without its type.
    #[must_use]
    pub fn of_same_system<S: System>(&self, plan: Plan<S>) -> Self {
        Self::new(self.system, plan)
    }

    /// Returns a planner of this plan's system without its type.
    pub fn planner<S: System>(&self, planner: PlannerWithEvidence<S>) -> AnyPlanner {
        let system = self.system;
        Arc::new(move |scenario, seed, options| match planner(scenario, seed, options) {
            Ok((plan, of_planner)) => Ok(Self { of_planner, ..Self::new(system, plan) }),
            Err(failed) => {
                let recording = Self { is_recording: true, ..Self::new(system, failed.plan) };
                Err(Box::new(AnyUnplanned { recording, why: failed.why }))
            }
        })
    }

    /// The name of the plan's run in reports, such as `faults seed 3`.
    pub(crate) fn title(&self) -> String {
        if self.is_recording { RECORDING.to_owned() } else { format!("{} seed {}", self.scenario, self.seed) }
    }

    /// The name of the table row in which the plan's run counts: its scenario, or `recording run`.
    pub(crate) fn row(&self) -> &str {
        if self.is_recording { RECORDING } else { &self.scenario }
    }

    /// Returns a plan without its type, for callers outside of the command line, which have no `AnySystem`.
    pub fn of<S: System>(plan: &Plan<S>) -> Self {
        Self::new(AnySystem::of::<S>(), plan.clone())
    }

    /// Adds the tables below `[recorded]` from the text of the plan.
    pub(super) fn with_tables_of(mut self, text: &str) -> Result<Self, PlanError> {
        let mut needs = None;
        if self.recorded.is_some() {
            self.files = Arc::new(UsedFiles::of_plan(text)?);
            self.about = About::of_plan(text)?.map(Arc::new);
            needs = Needs::of_plan(text)?;
        }
        let needs = needs.or_else(|| {
            let steps = (1..=self.body.steps.len()).collect();
            self.has_only_chosen_steps(text).then(|| self.needs_with(steps, &self.failure(), &Evidence::default()))
        });
        Ok(Self { needs: needs.map(Arc::new), ..self })
    }

    /// Whether each step is there for a reason: `shrink` has left it, or a person has written the plan. Random plans
    /// have knobs, and many steps that do nothing.
    fn has_only_chosen_steps(&self, text: &str) -> bool {
        match &self.recorded {
            Some(recorded) => text.trim_start_matches('\u{feff}').starts_with(&format!("# {}: ", recorded.class)),
            None => !text.lines().any(|line| line.trim_start_matches([' ', '[']).starts_with("knobs")),
        }
    }

    /// Returns the recorded outcome of the plan. If it has none, returns a pass, whose checker and fingerprint are
    /// empty.
    pub(crate) fn failure(&self) -> RecordedFailure {
        let verdict = self.recorded.clone().unwrap_or_else(|| Recorded::of(&Verdict::pass(0, 0, 0), ""));
        RecordedFailure { verdict, about: self.recorded.as_ref().and(self.about.as_deref()).cloned() }
    }

    /// Returns what the failure of a run has needed.
    pub(crate) fn needs_of_run(&self, result: &RunResult) -> Needs {
        let evidence = &result.evidence;
        let is_idle = |step: usize| {
            evidence.count(&Row::Needless(step)) > 0 || result.stats.idle_steps.iter().any(|idle| idle.step == step)
        };
        let steps = (1..=self.body.steps.len()).filter(|step| !is_idle(*step)).collect();
        let failure = RecordedFailure { verdict: Recorded::of(&result.verdict, ""), about: result.about().cloned() };
        let mut needs = self.needs_with(steps, &failure, evidence);
        self.system.backend.add_needs_of_cases(result, &mut needs);
        needs
    }

    /// Returns what the recorded failure has needed. If the plan has no table `[recorded.needs]`, the result has only
    /// what the text of the plan shows.
    pub(crate) fn recorded_needs(&self) -> Needs {
        self.needs
            .as_deref()
            .cloned()
            .unwrap_or_else(|| self.needs_with(BTreeSet::new(), &self.failure(), &Evidence::default()))
    }

    fn needs_with(&self, steps: BTreeSet<usize>, failure: &RecordedFailure, evidence: &Evidence) -> Needs {
        let check = self.system.checker(&failure.verdict.check).map(|checker| checker.name.to_owned());
        let mut needs = Needs { steps, check, excused: evidence.excuses().cloned().collect(), ..Needs::default() };
        self.system.backend.add_needs(self, failure, evidence, &mut needs);
        needs
    }

    /// Returns the text of the plan with the verdict of its run, the data and the needs of its failure, and the hashes
    /// of the used files.
    pub(crate) fn kept(&self, result: &RunResult, build: &str) -> String {
        let mut text = Self { recorded: Some(Recorded::of(&result.verdict, build)), ..self.clone() }.to_string();
        if result.verdict.class.is_violation() {
            result.about().inspect(|about| about.write(&mut text));
            self.needs_of_run(result).write(&mut text);
        }
        let backend = self.system.backend;
        let used = UsedFiles::of(backend.used_files(result), &|name| backend.place_of_file(self, name));
        used.with_listing(&backend.listing(self, Some(result))).write(&mut text);
        text
    }

    /// A sentence for each file of the recorded run that has changed.
    pub(crate) fn changed_files(&self) -> Vec<String> {
        self.files.changes(&|name| self.system.backend.place_of_file(self, name))
    }

    /// Returns a sentence for each file that is new in the directory of the system file, and one if files are gone.
    pub(crate) fn changed_listing(&self) -> Vec<String> {
        self.files.changes_of_listing(&self.system.backend.listing(self, None))
    }

    /// The hashes of the files that the runs of this setup use, as text.
    pub(crate) fn programs(&self) -> String {
        let backend = self.system.backend;
        let mut text = String::new();
        UsedFiles::of(backend.programs(self), &|name| backend.place_of_file(self, name)).write(&mut text);
        text
    }

    /// The [ingredients](super::Backend::ingredients) of a failure.
    pub(crate) fn ingredients(&self, result: &RunResult) -> Option<Vec<String>> {
        result.verdict.class.is_violation().then(|| self.system.backend.ingredients(self, result))?
    }

    /// The kinds of the plan's steps, sorted and each once.
    pub(crate) fn kinds_of_steps(&self) -> Vec<String> {
        BTreeSet::from_iter(&self.body.steps).into_iter().map(|kind| (*kind).to_owned()).collect()
    }

    /// Adds known failures to those of the plan's setup. The text of the plan does not contain them.
    pub(crate) fn with_known(mut self, entries: &[KnownEntry]) -> Self {
        if !entries.is_empty() {
            Arc::make_mut(&mut self.body).known_failures.extend_from_slice(entries);
        }
        self
    }

    /// Returns a copy of the plan with another setup.
    pub(super) fn with<S: System>(&self, setup: S::Setup) -> Self {
        Self::new(self.system, Plan::<S> { setup, ..self.typed() })
    }

    /// The setup with its type.
    pub fn setup<S: System>(&self) -> &S::Setup {
        &self.body.typed.downcast_ref::<Plan<S>>().expect("a system gets only its own plans").setup
    }

    /// The plan with its type.
    pub fn typed<S: System>(&self) -> Plan<S> {
        let plan: &Plan<S> = self.body.typed.downcast_ref().expect("a system gets only its own plans");
        let Self { scenario, history, seed, defects, test_defects, recorded, .. } = self.clone();
        Plan { scenario, history, seed, defects, test_defects, recorded, ..plan.clone() }
    }
}

impl fmt::Display for AnyPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.system.typed.text(self))
    }
}
