//! Generates the random plans for a system file.
//!
//! [`Planner`] turns a scenario name and a seed into a plan. An *admin table* is an operator task, such as a
//! compaction, that the system file defines in `[admin.NAME]`. Each one has a scenario that injects faults while the
//! task runs, and the upgrade has one too. That task or upgrade is the scenario's *subject*. The `faults` scenario has
//! no subject, and mixes them with everything else that the system does.
//!
//! To aim its faults, the search first performs *recording runs*, which observe the system's file operations, system
//! calls, functions and log lines.
//!
//! The seed selects a *family* of plans, such as long rounds or rotations, and that family generates the steps.
//! `search/README.md` describes each family. A plan depends only on the system file, the `--focus` words and the seed.
//! Adding, removing or reordering a use of a random stream changes the plans of existing seeds.
//!
//! | module | contents |
//! |---|---|
//! | `families`, `turns` | the table of plan families, and the order in which seeds select them |
//! | `settings`, `loads` | a plan's knobs, including those for hot keys and full logs |
//! | `delivery` | the knobs for split TCP writes and duplicate datagrams |
//! | `delays` | the knobs for thread delays, which take the place of steps in a test without servers |
//! | `situation` | what a system can be doing when a fault is injected, and the steps that get it there |
//! | `recording`, `recordings` | one run that records file operations, calls and log lines; all such runs of a system |
//! | `points` | extracts crash points and failable calls from a recording run |
//! | `recorded_functions` | extracts the functions at which plans can suspend a thread |
//! | `builder`, `fault_actions` | the state of a plan under construction; random parameters for one fault |
//! | `chain`, `marks` | builds a sequence of steps; removes the `mark` steps that only served to order it |
//! | `focus` | the words that tell the search where to look |
//! | `round_options` | the options that make up a long round, and the order in which rounds combine them |
//! | `long_rounds`, `short_rounds` | the two main families |
//! | `shapes` | the families for a machine that lags, and for operations that overlap |
//! | `rotation`, `sweeps` | the families for repeated leader changes and for power loss sweeps |
//! | `declared_faults` | the family for a node's failpoints and new addresses |
//! | `declarations` | the family that aims at each upgrade, damage, failpoint, optional fault and admin table |
//! | `named` | the plans of `[scenario.NAME]` tables |
//! | `tours` | the family that runs all admin tables in one plan |
//! | `survival`, `operations` | plans that compare the state before and after a fault, and the operations that they apply |

mod builder;
mod chain;
mod declarations;
mod declared_faults;
mod delays;
mod delivery;
mod families;
mod fault_actions;
mod focus;
mod loads;
mod long_rounds;
mod marks;
mod named;
mod operations;
mod points;
mod recorded_functions;
pub mod recording;
mod recordings;
mod rotation;
mod round_options;
mod settings;
mod shapes;
mod short_rounds;
mod situation;
mod survival;
mod sweeps;
mod tours;
mod turns;

use std::ops::RangeInclusive;

use harness::{
    GenerateOptions, Plan, Scenario, Seed, Stream, evidence::Row, explored::AimSteps, plan::Nanos, system::Unplanned,
};

use self::{
    builder::PlanBuilder,
    declarations::SeedUse,
    delivery::generate_delivery_knobs,
    families::{ChoicePolicy, Family, Turn},
    focus::Focus,
    operations::OperationLoader,
    recordings::{Recordings, RecordingsView},
    settings::{
        generate_calm_knob, generate_general_knobs, generate_late_knobs, generate_survival_knobs, set_workload,
    },
    situation::Situation,
    survival::PlanKind,
};
use crate::spec::{
    Installed, SystemFile,
    choices::ChoiceKind,
    faults::applicable_faults,
    knobs::{self, Configuration},
    operator::UPGRADE_SCENARIO,
    settings::SearchPart,
    steps::{ARGUMENTS, Action, StepKind},
};

/// The default scenario, which injects random faults into the system that the user names.
///
/// Commands generate its plans with a [`Planner`]. The `generate` function here has no system file, so it can only
/// return plans for a placeholder system.
pub const FAULTS: Scenario<Installed> = Scenario {
    name: "faults",
    doc: "Random faults, then time to recover, and questions to every machine.",
    histories: &[],
    generate: |seed, options| {
        let system = SystemFile::parse(PLACEHOLDER_SYSTEM, ".").expect("the text is valid");
        let planner = Planner { recordings: Recordings::default(), ..Planner::new(&system) };
        planner.plan("faults", seed, options)
    },
};

/// The result of generating a plan. An error means that the setup of a recording run failed, or that the plan's
/// operations could not be loaded.
type PlanningResult<T> = Result<T, Box<Unplanned<Installed>>>;

/// A generated plan, and what the planner found out while generating it.
struct GeneratedPlan {
    plan: Plan<Installed>,
    /// The rows to add to the evidence (the data about what was tested) of the plan's run, such as the crash points
    /// that the plan targets. If this is an error, `plan` is incomplete.
    evidence: PlanningResult<Vec<Row>>,
}

/// The system file that [`FAULTS`] uses if a library user generates a plan without one. No command does that.
const PLACEHOLDER_SYSTEM: &str = "node.server.command = 'sleep infinity'";

/// Search features that `compare` turns off, so that both builds run the same steps. Their steps would depend on how
/// fast the system is, or be unknown to an earlier release.
const DISABLED_FOR_COMPARE: [SearchPart; 4] =
    [SearchPart::HotLoads, SearchPart::Checks, SearchPart::FailedCalls, SearchPart::CalmPeriods];

/// The plan steps that wait for the system may outlast the system file's `time` by this many times that `time`.
const OVERTIME_FACTOR: u64 = 5;

/// The upper limit for the `overtime` knob, which is how long a plan's steps may outlast the system file's `time`.
const OVERTIME_MAX: Nanos = Nanos::secs(3600);

const NANOS_PER_MILLI: u64 = 1_000_000;

/// Returns the names of the knobs (plan settings) that random plans for this system are not expected to set, even in a
/// large campaign. The harness then does not report them as untested.
pub fn knobs_left_out(system: &SystemFile) -> Vec<&'static str> {
    let is_expected = |knob: &knobs::Usage| knob.expected_for.iter().any(|kind| has_configuration(system, *kind));
    knobs::USAGES.iter().filter(|knob| !is_expected(knob)).map(|knob| knob.name).collect()
}

/// Whether a system file matches `configuration`, one of the conditions under which the knob table expects random plans
/// to set a knob.
fn has_configuration(system: &SystemFile, configuration: Configuration) -> bool {
    if let Some(test) = system.standalone_test() {
        return match configuration {
            Configuration::AnyTest => true,
            Configuration::TestWithDelays => test.delay > Nanos::ZERO,
            _ => false,
        };
    }
    if system.has_only_operations() {
        return matches!(configuration, Configuration::OnlyOperations);
    }

    let has_admin = system.operator.admins.iter().any(|admin| admin.is_in_random_plans);
    match configuration {
        Configuration::AnyTest | Configuration::TestWithDelays | Configuration::OnlyOperations => false,
        Configuration::Forks => system.searches_with(SearchPart::Forks),
        Configuration::SeveralWorkloads => system.workload_tables.len() > 1,
        Configuration::Faults => system.has_faults,
        Configuration::Feature(part) => system.has_faults && system.searches_with(part),
        Configuration::NodeDelays => system.has_faults && allows_node_delays(system),
        Configuration::LongValues => system.has_faults && system.client.value_size.0 > 0,
        Configuration::Admin => system.has_faults && has_admin,
        Configuration::AdminAndWorkloads => system.has_faults && has_admin && !system.workload_tables.is_empty(),
    }
}

/// Whether plans may delay the threads of the servers. A delay suspends a thread just as a short `hold` step does, so
/// the system file must allow that fault.
fn allows_node_delays(system: &SystemFile) -> bool {
    system.searches_with(SearchPart::Delays) && applicable_faults(system).contains(&StepKind::Hold)
}

/// Generates the random plans for one system file. It keeps the results of the recording runs, which find the targets
/// for faults, for later plans.
pub struct Planner {
    system: SystemFile,
    recordings: Recordings,
    operations: OperationLoader,
    /// Whether the plans are for the `compare` command. See [`Planner::for_compare`].
    is_for_compare: bool,
    /// The words that the user passed to `--focus`.
    focus: Option<Focus>,
}

impl Planner {
    pub fn new(system: &SystemFile) -> Self {
        Self {
            system: system.clone(),
            recordings: Recordings::new(system),
            operations: OperationLoader::default(),
            is_for_compare: false,
            focus: None,
        }
    }

    /// Returns a planner that concentrates on what the `--focus` words name: activities of the system, faults, files
    /// and functions.
    pub fn with_focus(self, words: &[String]) -> Self {
        Self { focus: Some(Focus::new(&self.system, words)), ..self }
    }

    /// Returns a planner for `compare`, which measures the costs of two builds or setups. Its plans need no recording
    /// run and contain no hot loads or checks, because steps that wait for the system would depend on its speed.
    pub fn for_compare(self) -> Self {
        Self { is_for_compare: true, ..self }
    }

    /// Returns the index of the first `(scenario, seed)` candidate whose plan can be generated without a recording run
    /// (a run that finds targets for faults). This performs no recording run itself.
    ///
    /// Unless `--fail-fast` or `--focus` is given, `run` starts with that candidate, so that it can show a verdict
    /// before the recording runs end.
    pub fn first_without_recording(self, candidates: &[(&str, u64)], options: &GenerateOptions) -> Option<usize> {
        // With `[workload.operations]`, a plan may have to wait for the `learn` command even if it needs no recording
        // run.
        if self.system.operator.operations.is_some() {
            return None;
        }

        let planner = Self { recordings: self.recordings.into_dry_run(), ..self };
        candidates.iter().position(|(scenario, seed)| {
            // The plan itself is discarded. Only its requests for recording runs matter.
            planner.plan(scenario, *seed, options);
            !planner.recordings.take_was_requested()
        })
    }

    /// Performs the recording runs, which find the targets for faults, until one ends in a violation that the system
    /// file's `known` key does not list. Returns that run's plan, so that the user can replay it.
    pub fn failed_recording(&self) -> Option<Plan<Installed>> {
        self.recordings.first_violating_plan().cloned()
    }

    /// Returns the plan for a scenario and a seed. Fails if the setup fails in a recording run that the plan needs to
    /// find its targets, or if its `[workload.operations]` lines cannot be loaded.
    pub fn try_plan(&self, scenario: &str, seed: u64, options: &GenerateOptions) -> PlanningResult<Plan<Installed>> {
        self.plan_with_evidence(scenario, seed, options).map(|(plan, _)| plan)
    }

    /// Returns the plan for a scenario and a seed, and the rows to add to its run's evidence: the points that the plan
    /// targets, and any failures of the recording runs that found them. Fails in the same cases as [`Self::try_plan`].
    pub fn plan_with_evidence(
        &self,
        scenario: &str,
        seed: u64,
        options: &GenerateOptions,
    ) -> PlanningResult<(Plan<Installed>, Vec<Row>)> {
        let GeneratedPlan { plan, evidence } = self.generate(scenario, seed, options);
        Ok((plan, evidence?))
    }

    /// Returns the plan for a scenario and a seed, for callers that cannot fail. If a recording run cannot be set up,
    /// the plan lacks the faults that would have targeted its events.
    pub fn plan(&self, scenario: &str, seed: u64, options: &GenerateOptions) -> Plan<Installed> {
        self.generate(scenario, seed, options).plan
    }

    /// Generates the plan for a scenario and a seed. A test without servers gets only thread delays. If the system has
    /// a `survives` invariant, some seeds get a plan that compares its output across faults. All other plans come from
    /// one of the families, such as long rounds.
    fn generate(&self, scenario: &str, seed: u64, options: &GenerateOptions) -> GeneratedPlan {
        let root = Seed::new(seed).split(scenario);
        if let Some(test) = self.system.standalone_test() {
            let mut plan = Plan::new(scenario, seed, self.pick_choices(root, None));
            if test.shuffles {
                plan.knobs.set(knobs::SHUFFLE_SEED, crate::spec::test::shuffle_seed(scenario, seed));
            }
            delays::generate_test_knobs(&mut plan, test, &mut root.split("delays").stream());
            delays::generate_clock_and_ports(&mut plan, test, &mut root.split("sources").stream());
            return GeneratedPlan { plan, evidence: Ok(Vec::new()) };
        }

        if let Some(named) = self.system.named_scenario(scenario) {
            let stream = &mut root.stream();
            let mut empty = Plan::new(scenario, seed, self.pick_choices_with_extreme_size(false, stream));
            empty.defects.clone_from(&options.defects);
            return match named::complete(empty.clone(), named, stream) {
                Ok(plan) => GeneratedPlan { plan, evidence: Ok(Vec::new()) },
                Err(failure) => GeneratedPlan { plan: empty, evidence: Err(failure) },
            };
        }

        let admin = self.system.operator.admins.iter().position(|admin| admin.name == scenario);
        let subject = match admin {
            Some(admin) => Some(Situation::Admin(admin)),
            None if scenario == UPGRADE_SCENARIO => Some(Situation::Upgrade),
            None => None,
        };
        let focus = self.focus.clone().unwrap_or_else(|| Focus::for_subject(subject));
        let request = PlanRequest { scenario, seed, root, admin, subject, focus, options };

        let has_declarations = subject.is_none() && self.focus.is_none() && !self.is_for_compare;
        let seed_use = if has_declarations {
            self.on_largest(&request, |builder| builder.seed_use(seed))
        } else {
            SeedUse::Other(seed)
        };
        let position = match seed_use {
            SeedUse::Declaration(number) => {
                return self.generate_family_plan(&request, seed, Some((Family::Declaration, number)));
            }
            SeedUse::Other(position) => position,
        };
        match survival::plan_kind(&self.system, position) {
            None => self.generate_family_plan(&request, position, None),
            Some((PlanKind::Family, number)) => self.generate_family_plan(&request, number.wrapping_add(1), None),
            Some((PlanKind::Clients, _)) if self.is_for_compare => self.generate_family_plan(&request, seed, None),
            Some((kind, number)) => self.generate_survival_plan(&request, kind, number),
        }
    }

    /// Asks a builder for the configuration with the most machines, which decides what plans can do.
    fn on_largest<T>(&self, request: &PlanRequest<'_>, ask: impl FnOnce(&PlanBuilder<'_>) -> T) -> T {
        let has_most_machines = true;
        let largest = self.system.with_picked_values(|choice| choice.extreme_count_index(has_most_machines));
        ask(&PlanBuilder::new(&largest, largest.limits.time, self.recordings.view(), request.root.stream()))
    }

    /// Generates a plan with the `chosen` family and number, or else with those that `position` selects. `position`
    /// counts the seeds that go to the families, from 1.
    fn generate_family_plan(
        &self,
        request: &PlanRequest<'_>,
        position: u64,
        chosen: Option<(Family, u64)>,
    ) -> GeneratedPlan {
        let recordings = self.recordings.view();
        let turn = self.turn_at(request, position, chosen, &recordings);
        let system = self.system_for_turn(request, &turn);

        let mut plan = request.empty_plan(&system);
        self.generate_early_knobs(&mut plan, &system, request.root, &turn);
        let fault_phase = system.limits.time.min(plan.knobs.get(knobs::TIME));
        let mut builder = PlanBuilder::new(&system, fault_phase, recordings, request.root.stream());
        (turn.family.definition().add_steps)(&mut builder, &mut plan, &turn);
        generate_late_knobs(&mut plan, &builder, request.root, &turn);
        set_workload(&mut plan, position, request.admin);
        generate_calm_knob(&mut plan, &system, position, request.subject.is_some());

        // Looking for the focus words may perform further recording runs, so it comes before their results are read.
        let mut evidence = match turn.variant(&builder.recordings) {
            Some(variant) => short_rounds::unmatched_word_rows(&builder.recordings, variant, turn.focus),
            None => Vec::new(),
        };
        evidence.extend(builder.recordings.evidence());
        let setup_failure = builder.recordings.setup_failure();

        let aims = std::mem::take(&mut builder.aims);
        let (steps, new_numbers) = marks::remove_redundant(builder.into_steps());
        plan.steps = steps;
        delays::set_cpus_for_races(&mut plan);
        plan.trigger.extend(request.subject.and_then(|subject| trigger(&system, subject)));
        fix_release_and_arguments(&mut plan, &mut request.root.split("operator").stream());

        if let Some(batch) = turn.batch {
            evidence.extend(batch.totals);
        }
        let renumber =
            |old: AimSteps| AimSteps { begin: new_numbers[old.begin - 1], fault: new_numbers[old.fault - 1] };
        for mut aim in aims {
            aim.steps = aim.steps.map(renumber);
            evidence.push(Row::Aim(aim));
        }

        match setup_failure {
            Some(failure) => GeneratedPlan { plan, evidence: Err(Box::new(failure)) },
            None => GeneratedPlan { plan, evidence: Ok(evidence) },
        }
    }

    /// Generates a plan that checks that the state printed by a `survives` invariant is the same after a fault.
    /// `number` counts the earlier plans of the same `kind`.
    fn generate_survival_plan(&self, request: &PlanRequest<'_>, kind: PlanKind, number: u64) -> GeneratedPlan {
        let system = self.pick_choices(request.root, request.admin);
        let mut plan = request.empty_plan(&system);

        let loaded = match &system.operator.operations {
            Some(table) if kind == PlanKind::Operations => {
                self.operations.load(table, &self.system, &system, request.root, number)
            }
            _ => Ok((Vec::new(), Vec::new())),
        };
        let (operations, mut evidence) = match loaded {
            Ok(loaded) => loaded,
            Err(error) => {
                let failure = Unplanned::new(plan.clone(), error.to_string());
                return GeneratedPlan { plan, evidence: Err(Box::new(failure)) };
            }
        };

        generate_survival_knobs(&mut plan, &system, &mut request.root.split("knobs").stream());
        set_workload(&mut plan, number.wrapping_add(1), request.admin);
        let mut builder = PlanBuilder::new(&system, system.limits.time, self.recordings.view(), request.root.stream());
        builder.add_survival_rounds(request.subject, operations);
        let (steps, _) = marks::remove_redundant(builder.into_steps());
        plan.steps = steps;
        plan.trigger.extend(request.subject.and_then(|subject| trigger(&system, subject)));

        // These plans ignore `--focus`. If the system has no other plans, report all of its words as unmatched.
        if let Some(focus) = &self.focus
            && system.has_only_operations()
        {
            evidence.extend(focus.words.iter().map(focus::Word::unmatched_row));
        }
        GeneratedPlan { plan, evidence: Ok(evidence) }
    }

    /// Selects the family (generation strategy) for the plan at `position`, and for short rounds also the faults that
    /// they inject.
    fn turn_at<'a>(
        &'a self,
        request: &'a PlanRequest<'_>,
        position: u64,
        chosen: Option<(Family, u64)>,
        recordings: &RecordingsView<'a>,
    ) -> Turn<'a> {
        if self.is_for_compare {
            return Turn::new(Family::UnaimedRounds, position, request.subject, &request.focus, recordings);
        }

        let select = |builder: &PlanBuilder<'_>| builder.select_family(request.subject, &request.focus, position);
        let (family, number) = chosen.unwrap_or_else(|| self.on_largest(request, select));
        let turn = Turn::new(family, number, request.subject, &request.focus, recordings);

        // Looking for targets may have left another variant of the system selected.
        if let Some(variant) = turn.variant(recordings) {
            recordings.select_variant(variant);
        }
        turn
    }

    /// Returns the system that a plan runs, with one value picked from each list in the system file, such as a node's
    /// `count`. The plan's family decides how they are picked.
    fn system_for_turn(&self, request: &PlanRequest<'_>, turn: &Turn<'_>) -> SystemFile {
        let stream = &mut request.root.split("choices").stream();
        let mut system = match (turn.family.definition().choices)(turn) {
            ChoicePolicy::Any => self.pick_choices(request.root, request.admin),
            ChoicePolicy::MostMachines => self.pick_choices_with_extreme_size(true, stream),
            ChoicePolicy::FewestMachines => self.pick_choices_with_extreme_size(false, stream),
            ChoicePolicy::AsRecorded { variant, may_vary } => variant.system_for_plan(&self.system, may_vary, stream),
        };
        if self.is_for_compare {
            system.disabled_search_parts.extend(DISABLED_FOR_COMPARE);
        }
        system
    }

    /// Sets the knobs that are chosen before a plan's steps: the run length, the client load, network delivery and
    /// thread delays. A system without faults keeps their defaults.
    fn generate_early_knobs(&self, plan: &mut Plan<Installed>, system: &SystemFile, root: Seed, turn: &Turn<'_>) {
        if !system.has_faults {
            return;
        }
        generate_general_knobs(plan, system, &mut root.split("knobs").stream(), turn);
        if self.is_for_compare {
            return;
        }

        // The other families rely on the timing of a recording run, which split writes and delays would change.
        if turn.family.has_long_rounds() {
            generate_delivery_knobs(plan, system, &mut root.split("delivery").stream());
            if allows_node_delays(system) {
                delays::generate_node_delays(plan, &mut root.split("delays").stream());
            }
        }
        let is_undisturbed = matches!(
            turn.family,
            Family::Sweep
                | Family::Rotation
                | Family::Tour
                | Family::Lag
                | Family::Overlap
                | Family::DeclaredFaults
                | Family::Declaration
        );
        if allows_node_delays(system) && !is_undisturbed {
            let follows_recording = !turn.family.has_long_rounds();
            delays::generate_node_stalls(plan, &mut root.split("stalls").stream(), follows_recording);
        }
    }

    /// Returns the system with one value picked from each list in its file. Machine counts take their largest value if
    /// `has_most_machines` is set, and otherwise their smallest. All other values are random.
    fn pick_choices_with_extreme_size(&self, has_most_machines: bool, stream: &mut Stream) -> SystemFile {
        self.system.with_picked_values(|choice| match choice.kind {
            ChoiceKind::Count => choice.extreme_count_index(has_most_machines),
            ChoiceKind::Variable | ChoiceKind::Disk => stream.below(choice.values.len() as u64) as usize,
        })
    }

    /// Returns the system with a random value picked from each list in its file. Retries a few times until the system
    /// has enough machines for the `[admin.NAME]` table with the index `admin`, and falls back to the first attempt.
    fn pick_choices(&self, seed: Seed, admin: Option<usize>) -> SystemFile {
        const ATTEMPTS: u64 = 16;

        let machines_min = admin.map_or(1, |admin| self.system.operator.admins[admin].machines_min);
        let attempt = |number: u64| {
            let stream = &mut seed.split("choices").split(number).stream();
            self.system.with_picked_values(|choice| stream.below(choice.values.len() as u64) as usize)
        };
        let is_large_enough = |system: &SystemFile| system.members().count() as u64 >= machines_min;
        (0..ATTEMPTS).map(attempt).find(is_large_enough).unwrap_or_else(|| attempt(0))
    }
}

/// The scenario and seed for which a caller wants a plan, and the values that the planner derives from them.
struct PlanRequest<'a> {
    scenario: &'a str,
    seed: u64,
    /// The seed from which all of the plan's random streams are split.
    root: Seed,
    /// The index of the `[admin.NAME]` table (an operator task) that the scenario is named after, if any.
    admin: Option<usize>,
    /// The admin table or upgrade that the scenario tests. `None` for the `faults` scenario.
    subject: Option<Situation>,
    /// The user's `--focus` words, or else a focus on `subject`.
    focus: Focus,
    options: &'a GenerateOptions,
}

impl PlanRequest<'_> {
    /// Returns a plan for this scenario and seed, without steps and with default knobs.
    fn empty_plan(&self, system: &SystemFile) -> Plan<Installed> {
        let mut plan = Plan::<Installed>::new(self.scenario, self.seed, system.clone());
        plan.defects.clone_from(&self.options.defects);
        plan
    }
}

/// Returns the name of the event that a run must reach to count as a pass. It shows that the run exercised `subject`,
/// the operator task or upgrade that its scenario tests.
fn trigger(system: &SystemFile, subject: Situation) -> Option<String> {
    match subject {
        Situation::Upgrade => Some("upgraded".to_owned()),
        Situation::Admin(admin) if system.operator.admins[admin].may_refuse => None,
        _ => Some("admin-ended".to_owned()),
    }
}

/// Writes into the plan what would otherwise change when `shrink` removes a step.
fn fix_release_and_arguments(plan: &mut Plan<Installed>, stream: &mut Stream) {
    let system = plan.setup.clone();
    if system.nodes.iter().any(|node| node.earlier_releases.is_some()) {
        let latest = system.release_count() as u64;
        let has_upgrade = plan.steps.iter().any(|step| step.action.step_kind() == StepKind::Upgrade);
        plan.knobs.set(knobs::RELEASE, if has_upgrade { stream.range(1..=latest - 1) } else { latest });
    }
    if system.text.contains("ARGUMENT") {
        for step in &mut plan.steps {
            if let Action::Admin { argument, .. } = &mut step.action {
                *argument = Some(stream.below(ARGUMENTS));
            }
        }
    }
}

/// Picks a random duration from `range`, with a roughly log-uniform distribution, and rounds it down to two significant
/// digits.
fn log_uniform_time(stream: &mut Stream, range: RangeInclusive<Nanos>) -> Nanos {
    Nanos(log_uniform(stream, range.start().0..=range.end().0))
}

/// Picks a random positive number from `range`, and rounds it down to two significant digits. The distribution is
/// roughly log-uniform: a number between 10 and 20 is about as likely as one between 100 and 200.
fn log_uniform(stream: &mut Stream, range: RangeInclusive<u64>) -> u64 {
    let max = (*range.end()).max(1);
    let min = (*range.start()).clamp(1, max);

    // Pick the order of magnitude first, and then a number of that size.
    let doublings = u64::from((max / min).ilog2()).max(1);
    let low = min << stream.below(doublings);
    let is_top = low > max / 4;
    let number = stream.range(low..=if is_top { max } else { 3 * low });

    let precision = 10_u64.pow(number.ilog10().saturating_sub(1));
    number / precision * precision
}
