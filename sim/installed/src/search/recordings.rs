//! Manages the recording runs of a system, which find the crash points, calls and functions that plans target.
//!
//! There is one recording run for each [`Variant`] of the system and each [`SituationGroup`]. It is performed when a
//! plan first needs it. It has a fixed seed, so that the plan for a seed is always the same.
//!
//! A failure ends a recording run. The remaining situations are then recorded in another run, so that one bug does not
//! hide their crash points. Each plan that uses the recording carries evidence of that failure, and of each situation
//! that is still incomplete.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use harness::{
    Plan, Seed, Stream,
    evidence::Row,
    plan::{Nanos, Step, vocabulary::HAND_WRITTEN},
    system::{Unplanned, may_accept},
};

use super::{
    builder::PlanBuilder,
    chain::Chain,
    points::{self, RECORDING_SYNC_TIME, SituationRecord, Span},
    recorded_functions::{self, SituationFunctions},
    recording,
    situation::{Situation, SituationGroup},
};
use crate::{
    run::{Purpose, RecordingOutcome},
    spec::{
        Installed, SystemFile,
        choices::{self, Choice, ChoiceKind},
        knobs,
        settings::SearchPart,
        steps::Action,
        terms::{CoverageGap, ObligationKind, UnmetReason},
    },
};

/// How long the steps of a recording run, which finds the targets for faults, may outlast the system file's `time`.
const RECORDING_OVERTIME: Nanos = Nanos::secs(240);

/// How long a recording run keeps attributing events to an activity after its steps are done. For example, some effects
/// of an admin command occur after the command exits.
const LATE_EFFECTS_TIME: Nanos = Nanos::millis(400);

/// The maximum number of values in a `[choices]` list that get their own recording runs.
const RECORDED_VALUES_MAX: usize = 8;

/// All recording runs of one system file. They find the crash points, calls and functions that faults target. Each is
/// performed when a plan first needs it, and is then shared by all plans.
#[derive(Default)]
pub struct Recordings {
    /// The configurations in which the system is recorded. The first has the most machines, and the first value of each
    /// `[choices]` list. The others have the fewest machines, and step through the values of those lists. Empty if the
    /// system file turns off `aimed-faults`.
    variants: Vec<Variant>,
    /// `Some` in a dry run, which performs no recording runs. The flag says whether a plan asked for one.
    dry_run_request: Option<AtomicBool>,
}

/// One configuration of a system, with a fixed value from each list in its file, and the recording runs for it.
pub struct Variant {
    pub system: SystemFile,
    /// The index of this variant's value among the distinct values in each `[choices]` list. Lists that are too short
    /// use their first value.
    pub value_index: usize,
    /// Whether each list of machine counts takes its largest value. Otherwise it takes its smallest.
    has_most_machines: bool,
    /// The situations, such as startup or an admin command, that plans can put this variant into.
    situations: Vec<Situation>,
    /// The recording of file operations, calls and log lines for each group of situations, once a plan has needed it.
    event_records: BTreeMap<SituationGroup, OnceLock<GroupRecord>>,
    /// The recording of function entries for each group of situations, once a plan has needed it. These runs are
    /// separate because they cost more, and only plans that wait for functions need them.
    function_records: BTreeMap<SituationGroup, OnceLock<GroupRecord>>,
}

/// The result of recording one group of situations (activities of the system, such as startup). If a failure ended the
/// first run, this includes the results of the further runs that recorded the remaining situations.
struct GroupRecord {
    /// The plan of the first run.
    plan: Plan<Installed>,
    /// The crash points, failable calls and other events of each situation that was reached.
    situations: BTreeMap<Situation, SituationRecord>,
    /// The functions that ran in each situation. Empty unless the run counted function entries.
    functions: BTreeMap<Situation, SituationFunctions>,
    /// Whether a `check` step passed in the middle of the run. Only the `Main` group tries one.
    can_check: bool,
    /// How the first run ended.
    observed: RecordingOutcome,
    /// The situations whose end the run did not reach, in the order of its plan. [`Variant::record_group`] takes them
    /// to decide what to record next.
    unfinished: Vec<Situation>,
    /// The evidence rows that report the failures of the runs, and the situations that those failures cut short.
    evidence: Vec<Row>,
    /// The plan of the first run that ended in a violation that is not listed in `known`.
    violating_plan: Option<Plan<Installed>>,
}

/// One plan's access to the shared recording runs, which find the targets for its faults.
///
/// It collects failures and evidence only from the runs that this plan uses. A plan must not depend on which runs other
/// plans happened to need before it.
pub struct RecordingsView<'a> {
    recordings: &'a Recordings,
    /// The first of the recording runs used by this plan whose setup failed.
    broken_record: Cell<Option<&'a GroupRecord>>,
    /// The evidence rows of all recording runs that the plan used.
    evidence: RefCell<BTreeSet<&'a Row>>,
    /// The variant of the system that lookups refer to by default. `None` means the first one.
    selected_variant: Cell<Option<&'a Variant>>,
}

impl Recordings {
    /// Lists the configurations of `system` that can be recorded, such as its largest and its smallest size. This does
    /// not perform any run yet.
    pub fn new(system: &SystemFile) -> Self {
        if !system.searches_with(SearchPart::AimedFaults) {
            return Self::default();
        }

        let variables =
            choices::find_all(&system.text).into_iter().filter(|choice| choice.kind == ChoiceKind::Variable);
        let longest_list = variables.map(|choice| distinct_value_positions(&choice).len()).max().unwrap_or(1);
        // Each pair is `(has_most_machines, value_index)`.
        let largest = (true, 0);
        let smallest = (0..longest_list.min(RECORDED_VALUES_MAX)).map(|value_index| (false, value_index));

        let mut variants: Vec<Variant> = Vec::new();
        for (has_most_machines, value_index) in [largest].into_iter().chain(smallest) {
            let system =
                system.with_picked_values(|choice| variant_value_position(choice, has_most_machines, value_index));
            if variants.iter().all(|known| known.system.text != system.text) {
                variants.push(Variant::new(system, has_most_machines, value_index));
            }
        }
        Self { variants, dry_run_request: None }
    }

    /// Switches to a dry run, which only notes that a plan asked for a recording run instead of performing it. Such a
    /// plan differs from the real plan for its seed.
    pub fn into_dry_run(self) -> Self {
        Self { dry_run_request: Some(AtomicBool::new(false)), ..self }
    }

    /// In a dry run, returns whether a plan asked for a recording run since the last call, and resets that flag.
    pub fn take_was_requested(&self) -> bool {
        self.dry_run_request.as_ref().is_some_and(|requested| requested.swap(false, Ordering::Relaxed))
    }

    /// Returns whether a recording run may be performed. In a dry run, this notes the request and returns false.
    fn request_run(&self) -> bool {
        let Some(requested) = &self.dry_run_request else { return true };
        requested.store(true, Ordering::Relaxed);
        false
    }

    /// Performs the recording runs until one ends in a violation that is not listed in `known`, and returns that run's
    /// plan. Runs that count function entries are skipped.
    pub fn first_violating_plan(&self) -> Option<&Plan<Installed>> {
        for variant in &self.variants {
            for (group, record) in &variant.event_records {
                let record = record.get_or_init(|| variant.record_group(*group, Purpose::Recording));
                if let Some(plan) = &record.violating_plan {
                    return Some(plan);
                }
            }
        }
        None
    }

    /// Returns a view for one plan, which tracks the recording runs that this plan uses.
    pub fn view(&self) -> RecordingsView<'_> {
        RecordingsView {
            recordings: self,
            broken_record: Cell::new(None),
            evidence: RefCell::default(),
            selected_variant: Cell::new(None),
        }
    }
}

/// Returns the random stream from which the steps of a recording run are generated. It is the same every time.
fn fixed_stream() -> Stream {
    Seed::new(0).split("survey").stream()
}

/// Returns the positions of the values in a system file's list, without those that repeat an earlier value.
fn distinct_value_positions(choice: &Choice) -> Vec<usize> {
    let is_first_occurrence = |position: &usize| !choice.values[..*position].contains(&choice.values[*position]);
    (0..choice.values.len()).filter(is_first_occurrence).collect()
}

/// Returns the position of the value that a [`Variant`] takes from one list in the system file: the largest or smallest
/// machine count, the distinct value of a variable at `value_index`, or the first disk model.
fn variant_value_position(choice: &Choice, has_most_machines: bool, value_index: usize) -> usize {
    match choice.kind {
        ChoiceKind::Count => choice.extreme_count_index(has_most_machines),
        ChoiceKind::Variable => distinct_value_positions(choice).get(value_index).copied().unwrap_or(0),
        ChoiceKind::Disk => 0,
    }
}

impl Variant {
    /// Determines which activities, such as startup or an admin command, can be recorded for one configuration of a
    /// system. This does not perform any run yet.
    fn new(system: SystemFile, has_most_machines: bool, value_index: usize) -> Self {
        let no_recordings = Recordings::default();
        let builder = PlanBuilder::new(&system, system.limits.time, no_recordings.view(), fixed_stream());
        let situations = builder.situations();

        let empty_records = || situations.iter().map(|situation| (situation.group(&system), OnceLock::new())).collect();
        let event_records = empty_records();
        let function_records = empty_records();
        Self { system, value_index, has_most_machines, situations, event_records, function_records }
    }

    /// Returns the situations, such as startup or an admin command, that plans can put this variant into.
    pub fn situations(&self) -> &[Situation] {
        &self.situations
    }

    /// Returns the groups of this variant's situations, each of which has its own recording run.
    pub fn groups(&self) -> Vec<SituationGroup> {
        self.event_records.keys().copied().collect()
    }

    /// Returns the system for a plan that targets the points recorded in this configuration. It takes the same value
    /// from each list in `system_file` as the recording run did, except for a random disk model.
    ///
    /// With `may_vary`, about half of the `[choices]` variables get a random value instead. That applies only to a
    /// configuration that uses their first values.
    pub fn system_for_plan(&self, system_file: &SystemFile, may_vary: bool, stream: &mut Stream) -> SystemFile {
        system_file.with_picked_values(|choice| match choice.kind {
            ChoiceKind::Disk => stream.below(choice.values.len() as u64) as usize,
            ChoiceKind::Variable if may_vary && self.value_index == 0 && stream.ratio(1, 2) => {
                stream.below(choice.values.len() as u64) as usize
            }
            ChoiceKind::Count | ChoiceKind::Variable => {
                variant_value_position(choice, self.has_most_machines, self.value_index)
            }
        })
    }

    /// Returns the situations (activities such as startup) of this configuration that belong to `group`, and thus share
    /// a recording run.
    pub fn situations_in(&self, group: SituationGroup) -> Vec<Situation> {
        self.situations.iter().copied().filter(|situation| situation.group(&self.system) == group).collect()
    }

    /// Runs the system through all situations (activities such as startup) in `group`, and returns the targets for
    /// faults that it found. This takes one run, and a further one after each failure that leaves situations
    /// unrecorded.
    fn record_group(&self, group: SituationGroup, purpose: Purpose) -> GroupRecord {
        let mut wanted = self.situations_in(group);
        if group == SituationGroup::Returns {
            wanted.push(Situation::Work);
        }
        // A bug ends the recording run, so the situations without faults come first.
        wanted.sort_by_key(|situation| (*situation != Situation::Work, situation.is_return(), *situation));

        // Each further run repeats normal client work, to tell which points are specific to the other situations.
        let mut baseline = Vec::new();
        if wanted.first() == Some(&Situation::Work) {
            baseline.push(Situation::Work);
        }

        let mut record = self.record_in_one_run(&wanted, group, purpose);
        // These three always describe the latest run.
        let mut plan = record.plan.clone();
        let mut observed = record.observed.clone();
        let mut unfinished = std::mem::take(&mut record.unfinished);

        while let RecordingOutcome::Violated(reason) | RecordingOutcome::Stopped(reason) = &observed {
            let failure = self.failure_row(&observed, reason, purpose);
            if matches!(failure, Row::Against(..)) {
                record.violating_plan.get_or_insert(plan);
            }
            record.evidence.push(failure);

            // The failure may be a late effect of an earlier situation. So give up on the interrupted situation only if
            // nothing but the baseline came before it.
            let first_after_baseline = wanted.iter().find(|situation| !baseline.contains(situation)).copied();
            if let Some(interrupted) = unfinished.first().copied()
                && (first_after_baseline == Some(interrupted) || baseline.contains(&interrupted))
            {
                let term = ObligationKind::Situation.with(&[&interrupted.name(&self.system)]);
                record.evidence.push(Row::Lacking(term, UnmetReason::RecordingCut.with(&[reason])));
                unfinished.remove(0);
                baseline.retain(|situation| *situation != interrupted);
            }

            wanted = unfinished.iter().copied().filter(|situation| !baseline.contains(situation)).collect();
            if wanted.is_empty() {
                break;
            }
            let next = self.record_in_one_run(&[&baseline[..], &wanted].concat(), group, purpose);
            if matches!(next.observed, RecordingOutcome::Broken(_)) {
                return next;
            }
            record.situations.extend(next.situations.into_iter().filter(|(situation, _)| wanted.contains(situation)));
            record.functions.extend(next.functions.into_iter().filter(|(situation, _)| wanted.contains(situation)));
            plan = next.plan;
            observed = next.observed;
            unfinished = next.unfinished;
        }
        record
    }

    /// Returns the evidence row that reports why a recording run ended early. For a violation that the system file's
    /// `known` key does not list, the row prevents exit status 0. Any other failure is only reported as a gap in what
    /// was checked.
    fn failure_row(&self, observed: &RecordingOutcome, reason: &str, purpose: Purpose) -> Row {
        // A violation does not count if the run counted function entries, because a program may notice the breakpoints.
        let is_violation = matches!((observed, purpose), (RecordingOutcome::Violated(_), Purpose::Recording));
        if is_violation && !may_accept(&self.system.known, reason) {
            return Row::Against(ObligationKind::Recording.into(), UnmetReason::RecordingFails.with(&[reason]));
        }
        Row::Gap(CoverageGap::Recording.with(&[reason]))
    }

    /// Performs a single recording run that puts the system into each of `situations` in order, and extracts the
    /// targets for faults from its events.
    fn record_in_one_run(&self, situations: &[Situation], group: SituationGroup, purpose: Purpose) -> GroupRecord {
        let RecordingPlan { mut plan, spans, check_step } = RecordingPlan::new(&self.system, situations, group);
        if matches!(purpose, Purpose::RecordingFunctions) {
            plan.knobs.set(knobs::CPUS, super::delays::NODE_WORKER_THREADS);
        }
        let recording = recording::record(&plan, purpose);

        let unfinished_spans = spans.iter().filter(|span| !recording.took_effect(span.last_step));
        let mut unfinished: Vec<Situation> = unfinished_spans.map(|span| span.situation).collect();
        unfinished.dedup();

        GroupRecord {
            plan,
            situations: points::by_situation(&recording, &spans, &self.system),
            functions: recorded_functions::by_situation(&recording, &spans),
            can_check: check_step.is_some_and(|step| recording.took_effect(step)),
            observed: recording.observed,
            unfinished,
            evidence: Vec::new(),
            violating_plan: None,
        }
    }
}

/// The plan of a recording run, and which of its steps belong to which situation.
struct RecordingPlan {
    plan: Plan<Installed>,
    spans: Vec<Span>,
    /// The number of the `check` step that tests whether plans can check the data mid-run, if there is one.
    check_step: Option<u64>,
}

impl RecordingPlan {
    /// Generates a plan that puts the system into each of `situations` in order, to record them for `group`.
    fn new(system: &SystemFile, situations: &[Situation], group: SituationGroup) -> Self {
        let is_one_off = matches!(group, SituationGroup::OneOff(_));
        let tries_check = group == SituationGroup::Main && system.searches_with(SearchPart::Checks);
        let no_recordings = Recordings::default();
        let mut builder = PlanBuilder::new(system, system.limits.time, no_recordings.view(), fixed_stream());
        let mut chain = Chain::new(&mut builder);
        let mut spans = Vec::new();
        let mut check_step = None;

        let initial_writes = if is_one_off { 10 } else { 1 };
        chain.work(initial_writes);
        for situation in situations.iter().copied() {
            // A command may do different things from one time to the next, and on different machines.
            let repetitions = if matches!(situation, Situation::Admin(_)) && !is_one_off { 2 } else { 1 };
            let candidates = chain.builder.main_node_candidates(situation);
            let mut main_nodes: Vec<String> = candidates.iter().cycle().take(repetitions).cloned().collect();
            // Only a second call on the same machine shows whether a local command works only once.
            if situation.is_local_command(system) && candidates.len() > 1 {
                main_nodes.push(candidates[0].clone());
            }
            for main_node in main_nodes {
                spans.push(add_recorded_situation(&mut chain, situation, main_node));
            }
            if situation == Situation::Work && tries_check {
                check_step = Some(chain.then(Action::Check { lasting: Some(Nanos::secs(10)) }));
            }
        }
        chain.finish();

        Self { plan: plan_with_recording_knobs(system, builder.into_steps()), spans, check_step }
    }
}

/// Returns a plan with these steps, and with the fixed seed and knobs that all recording runs use.
fn plan_with_recording_knobs(system: &SystemFile, steps: Vec<Step<Action>>) -> Plan<Installed> {
    let mut plan = Plan::<Installed>::new(HAND_WRITTEN, 0, system.clone());
    plan.steps = steps;
    plan.knobs.set(knobs::SETTLED, true);
    plan.knobs.set(knobs::FORKS, system.searches_with(SearchPart::Forks));
    plan.knobs.set(knobs::THROTTLE, true);
    plan.knobs.set(knobs::IMPATIENT, true);
    plan.knobs.set(knobs::ONLY_KEYS, true);
    plan.knobs.set(knobs::SYNC_TIME, RECORDING_SYNC_TIME);
    plan.knobs.set(knobs::OVERTIME, RECORDING_OVERTIME);
    plan.knobs.set(knobs::REST, Nanos::ZERO);
    plan.knobs.set(knobs::BURST, 2);
    plan.knobs.set(knobs::INVARIANTS_EVERY, 1);
    plan
}

/// Adds steps to a recording run that start `situation`, such as a restart, on `main_node` and wait until it is over.
/// Returns the range of steps whose events belong to the situation.
fn add_recorded_situation(chain: &mut Chain<'_, '_>, situation: Situation, main_node: String) -> Span {
    let nodes = chain.builder.faultable_nodes();
    let first_step = chain.start_situation(situation, &main_node, &nodes);

    let writes = match situation {
        Situation::Work => 50,
        Situation::Admin(_) => 0,
        _ => {
            chain.delay(Nanos::secs(2));
            2
        }
    };
    chain.work(writes);

    chain.delay(LATE_EFFECTS_TIME);
    let last_step = chain.then(Action::Mark {});
    Span { situation, main_node, first_step, last_step }
}

impl<'a> RecordingsView<'a> {
    /// Returns another view of the same recording runs, whose lookups do not count as uses by this plan.
    pub fn separate(&self) -> Self {
        self.recordings.view()
    }

    /// Returns the error to report if the setup failed in one of the recording runs that this plan used.
    pub fn setup_failure(&self) -> Option<Unplanned<Installed>> {
        let record = self.broken_record.get()?;
        let RecordingOutcome::Broken(reason) = &record.observed else { return None };
        Some(Unplanned::new(record.plan.clone(), reason))
    }

    /// Returns the evidence rows that report failures in the recording runs that this plan used.
    pub fn evidence(&self) -> Vec<Row> {
        self.evidence.borrow().iter().copied().cloned().collect()
    }

    /// Returns the configurations in which the system can be recorded. The one with the most machines comes first.
    /// There are none if the system file turns off `aimed-faults`.
    pub fn variants(&self) -> &'a [Variant] {
        &self.recordings.variants
    }

    /// Returns the recorded file operations, calls and log lines for a group of situations, and performs the recording
    /// run if necessary. Returns `None` in a dry run, or if the variant has no situations in that group.
    fn event_record(&self, variant: &'a Variant, group: SituationGroup) -> Option<&'a GroupRecord> {
        if !self.recordings.request_run() {
            return None;
        }
        let record = variant.event_records.get(&group)?.get_or_init(|| variant.record_group(group, Purpose::Recording));
        self.note_use(record);
        Some(record)
    }

    /// Notes that this plan uses the result of a recording run, so that the plan reports any failure in that run.
    fn note_use(&self, record: &'a GroupRecord) {
        if matches!(record.observed, RecordingOutcome::Broken(_)) && self.broken_record.get().is_none() {
            self.broken_record.set(Some(record));
        }
        self.evidence.borrow_mut().extend(&record.evidence);
    }

    /// Makes `variant` the configuration of the system that [`Self::functions`], [`Self::record`] and
    /// [`Self::can_check`] refer to.
    pub fn select_variant(&self, variant: &'a Variant) {
        self.selected_variant.set(Some(variant));
    }

    /// Returns the configuration of the system that was passed to [`Self::select_variant`], or else the one with the
    /// most machines.
    fn current_variant(&self) -> Option<&'a Variant> {
        self.selected_variant.get().or(self.variants().first())
    }

    /// Returns the functions at which plans can suspend a thread during `situation` in `variant`, if there are any.
    /// This performs a recording run that counts function entries, if necessary.
    pub fn functions_in(&self, variant: &'a Variant, situation: Situation) -> Option<&'a SituationFunctions> {
        if !self.recordings.request_run() {
            return None;
        }
        let group = situation.group(&variant.system);
        let cached = variant.function_records.get(&group)?;
        let record = cached.get_or_init(|| variant.record_group(group, Purpose::RecordingFunctions));
        self.note_use(record);
        record.functions.get(&situation)
    }

    /// Returns the crash points, calls and log lines of `situation` in `variant`, or `None` if no recording run reached
    /// that situation. This performs the recording run if necessary.
    pub fn record_in(&self, variant: &'a Variant, situation: Situation) -> Option<&'a SituationRecord> {
        self.event_record(variant, situation.group(&variant.system))?.situations.get(&situation)
    }

    /// Returns the functions at which plans can suspend a thread during `situation`, in the selected variant of the
    /// system. This may perform a recording run.
    pub fn functions(&self, situation: Situation) -> Option<&'a SituationFunctions> {
        self.functions_in(self.current_variant()?, situation)
    }

    /// Returns the crash points, calls and log lines of `situation`, in the selected variant of the system. This may
    /// perform a recording run.
    pub fn record(&self, situation: Situation) -> Option<&'a SituationRecord> {
        self.record_in(self.current_variant()?, situation)
    }

    /// Whether plans can contain `check` steps, which pause the clients and verify the data. That is the case if such a
    /// step passed in the selected variant's recording run, before any fault. This may perform that run.
    pub fn can_check(&self) -> bool {
        let record = self.current_variant().and_then(|variant| self.event_record(variant, SituationGroup::Main));
        record.is_some_and(|record| record.can_check)
    }
}
