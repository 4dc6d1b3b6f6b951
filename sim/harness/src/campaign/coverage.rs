//! Counts what the runs of a command exercised, and how they ended.
//!
//! Each run becomes a [`RunRecord`], which is added to the [`Totals`]. Totals can be merged, so a campaign can sum them
//! across shards and restarts. A corpus stores both types as JSON, so their keys must not change.
//!
//! | module | contents |
//! |---|---|
//! | `states` | counts distinct abstract states, and estimates the chance of reaching a new one |
//! | `gaps` | lists what no run reached |
//! | `migrate` | applies [`crate::migrate`] to stored records and totals |

pub mod gaps;
mod migrate;
pub mod states;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use self::states::States;
use crate::{
    any::{AnyPlan, AnySystem},
    evidence::{Evidence, Row},
    fact_shares,
    known::{self, KNOWN},
    limits::{self, Limit},
    obligations::{self, Obligation},
    outcome::Outcome,
    questions::regression_plan::NEEDS_MET,
    run::{Asked, Coverage, RunStats},
    verdict::Class,
};

/// The key in [`Totals::classes`] for runs of a saved plan that prove nothing, because they lacked a condition of the
/// plan's recorded failure. They are counted apart from other runs that missed what they were meant to test (*unarmed*
/// runs), because the plan generator is not at fault.
pub const LACKING: &str = "lacking";

/// A scenario tests too little if more than one in this many of its runs is unarmed (misses what it is meant to test).
const UNARMED_TOLERATED_ONE_IN: u64 = 5;

/// The parts of one run's plan and result that go into the [`Totals`]. A campaign appends one record per finished seed
/// to its journal file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct RunRecord {
    /// The seed of the plan.
    pub seed: u64,
    /// The class of the verdict.
    pub class: Class,
    /// The fingerprint of the failure; empty for a pass.
    pub fingerprint: String,
    /// The scenario that generated the plan, and the historic incident that the plan re-enacts (empty if none).
    #[serde(rename = "drawn_for")]
    pub scenario_and_incident: (String, String),
    /// Whether the run did not fail, but was repeated in a second process as a spot check for determinism.
    #[serde(rename = "is_twice")]
    pub is_spot_checked: bool,
    /// Whether the run ended in a failure that the user listed as known.
    #[serde(default)]
    pub is_known: bool,
    /// Whether this is the run of a saved plan that did not meet the conditions of the plan's recorded failure.
    #[serde(default)]
    pub is_lacking: bool,
    /// Whether the host ended the run, so that a resumed campaign tries its seed again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_ended_by_host: bool,
    /// The features of the plan that may have caused the failure: its step kinds, the file operations after which it
    /// crashes a machine, and the values that it picked from the system file. `None` if the fingerprint is enough to
    /// identify the bug.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ingredients: Option<Vec<String>>,
    /// The kinds of steps in the plan.
    pub steps: BTreeSet<String>,
    /// The counters that the run reported.
    pub stats: RunStats,
    /// Counts of what the run did and checked, without the list of host files that it used.
    #[serde(default)]
    pub(crate) evidence: Evidence,
}

impl RunRecord {
    /// Builds the record of a finished run. `known` lists the failures that the user accepts. `is_spot_checked` is left
    /// false, because only the caller knows whether the run was repeated.
    pub(crate) fn new(plan: &AnyPlan, result: &Outcome, known: &[known::KnownEntry]) -> Self {
        let verdict = &result.verdict;
        let mut evidence = result.evidence.clone();
        evidence.take_used_files();
        for fingerprint in known::accepted_others(known, plan, result) {
            evidence.set(Row::Known(fingerprint), 1);
        }
        let is_known = known::accepts(known, plan, result);
        if is_known && evidence.count(&Row::Written) > 0 {
            evidence.set(Row::WrittenEndedKnown(plan.scenario.clone()), 1);
        }
        Self {
            seed: plan.seed,
            class: verdict.class,
            fingerprint: verdict.fingerprint.clone(),
            scenario_and_incident: (plan.scenario.clone(), plan.history.clone().unwrap_or_default()),
            is_spot_checked: false,
            is_known,
            is_lacking: verdict.check == NEEDS_MET,
            is_ended_by_host: crate::pool::is_ended_by_host(verdict),
            ingredients: known::ingredients(known, plan, result),
            steps: plan.body.steps.iter().map(|kind| (*kind).to_owned()).collect(),
            stats: result.stats.clone(),
            evidence,
        }
    }

    /// Returns the key under which [`Totals::classes`] counts this run: [`KNOWN`], [`LACKING`], or else the name of its
    /// verdict class.
    pub fn class_name(&self) -> &'static str {
        if self.is_known {
            KNOWN
        } else if self.is_lacking {
            LACKING
        } else {
            self.class.as_str()
        }
    }

    /// Returns the fingerprint under which a campaign counts this run as a failure. Returns `None` if the run passed,
    /// or merely missed what it was meant to test.
    pub fn failure_fingerprint(&self) -> Option<&str> {
        should_save(self.class).then_some(&self.fingerprint)
    }
}

/// Whether a run with this verdict class is saved to disk as a failure. Violations and runs without a verdict are
/// saved. Passes are not, and neither are unarmed runs, which merely missed what they were meant to test.
pub fn should_save(class: Class) -> bool {
    !matches!(class, Class::Pass | Class::Unarmed)
}

/// Counters summed over many runs: how the runs ended, and which faults, steps and checkers they exercised. Commands
/// derive their summary and their exit status from these.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, remote = "Self")]
pub struct Totals {
    /// The number of runs.
    pub runs: u64,
    /// The number of runs that did not fail, but were repeated in a second process to check determinism.
    #[serde(rename = "twice")]
    pub spot_checks: u64,
    /// The number of runs per verdict class. [`KNOWN`] and [`LACKING`] count as classes of their own.
    pub classes: BTreeMap<String, u64>,
    /// The number of runs that hit each known failure, by fingerprint. This includes runs that continued afterwards.
    pub known: BTreeMap<String, u64>,
    /// The number of steps in all traces. These are the simulator's steps, not the plan's.
    pub steps: u64,
    /// The number of events that the checkers saw.
    pub events: u64,
    /// The number of client operations that succeeded.
    pub operations: u64,
    /// The simulated time of all runs.
    pub simulated_ns: u64,
    /// How often each kind of fault took effect.
    pub faults: BTreeMap<String, u64>,
    /// The number of plans that contained each kind of step.
    pub steps_planned: BTreeMap<String, u64>,
    /// How many steps of each kind took effect.
    pub steps_done: BTreeMap<String, u64>,
    /// Counts of what the runs did and checked, such as client operations and assertions.
    pub(crate) evidence: Evidence,
    /// How often the runs passed each named point in the system's code: a failpoint (where errors or delays can be
    /// injected) or a coverage mark.
    pub points_reached: BTreeMap<String, u64>,
    /// How often each failpoint fired.
    pub points_fired: BTreeMap<String, u64>,
    /// How often the runs reported each kind of fact (an event such as `file-renamed`).
    pub facts: BTreeMap<String, u64>,
    /// For each kind of client or admin request, how many were sent and how many succeeded.
    pub operations_by_kind: BTreeMap<String, Asked>,
    /// The number of plans that set each knob (a plan setting).
    pub knobs: BTreeMap<String, u64>,
    /// The number of runs in which each checker had at least one event to check.
    pub checks: BTreeMap<String, u64>,
    /// For each scenario, the number of runs and how many of them missed what they were meant to test. Plans that
    /// re-enact a historic incident are counted separately, under the scenario's name followed by the incident's.
    #[serde(rename = "drawn")]
    pub by_scenario: BTreeMap<String, (u64, u64)>,
    /// The distinct abstract states that the system was in.
    pub states: States,
}

impl Totals {
    /// Returns the limits that apply to these runs.
    pub(crate) fn limits(&self) -> BTreeSet<Limit> {
        let mut limits = limits::recorded(&self.evidence);
        if !self.known.is_empty() {
            limits.insert(Limit::KnownFailures);
        }
        if self.count(Class::Unarmed) > 0 {
            limits.insert(Limit::UnarmedRuns);
        }
        limits
    }

    /// Adds the verdict and the counters of one run.
    pub fn add(&mut self, run: &RunRecord) {
        let stats = &run.stats;
        let coverage = &stats.coverage;

        self.runs += 1;
        self.spot_checks += u64::from(run.is_spot_checked);
        *self.classes.entry(run.class_name().to_owned()).or_default() += 1;
        if run.is_known {
            increment_each(&mut self.known, [&run.fingerprint]);
        }
        increment_each(&mut self.known, run.evidence.known_fingerprints());

        self.steps += stats.steps;
        self.events += stats.events;
        self.operations += stats.operations_committed;
        self.simulated_ns += stats.simulated_ns;
        add_counts(&mut self.faults, &stats.faults_fired);
        increment_each(&mut self.steps_planned, &run.steps);
        increment_each(&mut self.knobs, &stats.knobs_set);
        add_counts(&mut self.steps_done, &coverage.steps_done);
        add_counts(&mut self.points_reached, &coverage.points_reached);
        self.evidence.add(&run.evidence);
        // These rows are for `fuzz --baseline`, which compares how many passing runs report each kind of event.
        if run.class == Class::Pass {
            self.evidence.extend(fact_shares::evidence_rows(coverage).map(|row| (row, 1)));
        }
        add_counts(&mut self.points_fired, &coverage.points_fired);
        add_counts(&mut self.facts, &coverage.facts);
        add_request_counts(&mut self.operations_by_kind, &coverage.operations_by_kind);
        self.states.add(run.seed, coverage.states.iter().copied());
        increment_each(&mut self.checks, &stats.checks_reached);

        let (scenario, incident) = &run.scenario_and_incident;
        let key = if incident.is_empty() { scenario.clone() } else { format!("{scenario} {incident}") };
        let (runs, unarmed) = self.by_scenario.entry(key).or_default();
        *runs += 1;
        *unarmed += u64::from(run.class == Class::Unarmed && !run.is_lacking);
    }

    /// Counts a run that the host ended, but nothing that it did, so that [`Self::remove_unfinished`] can undo this.
    pub fn add_unfinished(&mut self) {
        self.runs += 1;
        *self.classes.entry(Class::Harness.as_str().to_owned()).or_default() += 1;
    }

    pub fn remove_unfinished(&mut self) {
        self.runs = self.runs.saturating_sub(1);
        self.classes.entry(Class::Harness.as_str().to_owned()).and_modify(|count| *count = count.saturating_sub(1));
        self.classes.retain(|_, count| *count > 0);
    }

    /// Adds the totals of other runs, such as those of another shard.
    pub fn merge(&mut self, other: &Totals) {
        self.runs += other.runs;
        self.spot_checks += other.spot_checks;
        self.steps += other.steps;
        self.events += other.events;
        self.operations += other.operations;
        self.simulated_ns += other.simulated_ns;
        add_counts(&mut self.classes, &other.classes);
        add_counts(&mut self.known, &other.known);
        add_counts(&mut self.faults, &other.faults);
        add_counts(&mut self.steps_planned, &other.steps_planned);
        add_counts(&mut self.steps_done, &other.steps_done);
        add_counts(&mut self.points_reached, &other.points_reached);
        self.evidence.add(&other.evidence);
        add_counts(&mut self.points_fired, &other.points_fired);
        add_counts(&mut self.facts, &other.facts);
        add_request_counts(&mut self.operations_by_kind, &other.operations_by_kind);
        add_counts(&mut self.knobs, &other.knobs);
        add_counts(&mut self.checks, &other.checks);
        for (scenario, (other_runs, other_unarmed)) in &other.by_scenario {
            let (runs, unarmed) = self.by_scenario.entry(scenario.clone()).or_default();
            *runs += other_runs;
            *unarmed += other_unarmed;
        }
        self.states.merge(&other.states);
    }

    /// Returns the number of runs in a verdict class, not counting those listed under [`KNOWN`] (tolerated failures) or
    /// [`LACKING`].
    pub fn count(&self, class: Class) -> u64 {
        self.classes.get(class.as_str()).copied().unwrap_or(0)
    }

    /// Returns the number of runs that ended in a violation which is not listed as known.
    pub fn failed(&self) -> u64 {
        Class::ALL.iter().filter(|class| class.is_violation()).map(|class| self.count(*class)).sum()
    }

    /// Returns how many whole default searches the runs amount to. With 0, they are a spot check.
    pub(crate) fn default_searches(&self) -> u64 {
        let by_runs = self.by_scenario.values().map(|(runs, _)| runs / obligations::DEFAULT_RUNS);
        let by_work = self.evidence.rows().filter_map(|(row, _)| match row {
            Row::DefaultWork(work) => self.steps.checked_div(*work),
            _ => None,
        });
        by_runs.chain(by_work).max().unwrap_or(0)
    }

    /// Returns the number of runs that belong to no written scenario.
    pub(crate) fn random_runs(&self) -> u64 {
        self.runs.saturating_sub(self.evidence.count(&Row::Written))
    }

    /// Returns how many of the [`Self::random_runs`] ended in a known failure.
    pub(crate) fn random_runs_ended_known(&self) -> u64 {
        let written: u64 = self.written_ended_known().map(|(_, runs)| runs).sum();
        self.classes.get(KNOWN).copied().unwrap_or(0).saturating_sub(written)
    }

    /// Returns the written scenarios that ended in a known failure, each with the number of such runs.
    pub(crate) fn written_ended_known(&self) -> impl Iterator<Item = (&str, u64)> {
        self.evidence.rows().filter_map(|(row, runs)| match row {
            Row::WrittenEndedKnown(scenario) => Some((scenario.as_str(), runs)),
            _ => None,
        })
    }

    /// Returns the tested programs' assertions that must hold in at least one run, but held in none.
    pub fn missed_properties(&self) -> Vec<crate::properties::Property> {
        let properties = crate::properties::from_evidence(&self.evidence);
        properties.into_iter().filter(|property| property.is_missed()).collect()
    }

    /// Returns the things in the system file that at least one run must exercise (*obligations*), each with whether
    /// these runs did.
    pub(crate) fn obligations(&self, system: &AnySystem) -> Vec<Obligation> {
        obligations::from_evidence(system, &self.evidence)
    }

    /// Returns the targets at which the runs aimed faults, and which of them were hit. A target is a file operation
    /// after which a machine crashes, or a cluster condition paired with an activity.
    pub(crate) fn explored(&self) -> Vec<crate::explored::Explored> {
        crate::explored::from_evidence(&self.evidence)
    }

    /// Returns the summed counters as the [`Coverage`] type that a single run reports. Its `states` are left empty.
    pub fn coverage(&self) -> Coverage {
        Coverage {
            points_reached: self.points_reached.clone(),
            points_fired: self.points_fired.clone(),
            facts: self.facts.clone(),
            operations_by_kind: self.operations_by_kind.clone(),
            steps_done: self.steps_done.clone(),
            states: BTreeSet::new(),
        }
    }

    /// Returns the scenarios (keys of [`Totals::by_scenario`]) in which too many runs were unarmed, that is, missed
    /// what they were meant to test.
    pub fn unarmed_scenarios(&self) -> impl Iterator<Item = &str> {
        self.by_scenario
            .iter()
            .filter(|(_, (runs, unarmed))| self.are_too_many_unarmed(*unarmed, *runs))
            .map(|(name, _)| name.as_str())
    }

    /// Whether a scenario proves nothing because `unarmed` of its `runs` missed what they were meant to test.
    ///
    /// A generated plan can miss its events by chance, so up to a fifth of the runs may. A single miss is also
    /// tolerated, unless every run of every scenario missed.
    pub fn are_too_many_unarmed(&self, unarmed: u64, runs: u64) -> bool {
        unarmed * UNARMED_TOLERATED_ONE_IN > runs && (unarmed > 1 || self.count(Class::Unarmed) == self.runs)
    }
}

/// Adds each counter in `more` to the counter with the same name in `totals`.
fn add_counts(totals: &mut BTreeMap<String, u64>, more: &BTreeMap<String, u64>) {
    for (name, count) in more {
        *totals.entry(name.clone()).or_default() += count;
    }
}

/// Adds the numbers of sent and of successful requests in `more` to `totals`, for each kind of request.
fn add_request_counts(totals: &mut BTreeMap<String, Asked>, more: &BTreeMap<String, Asked>) {
    for (kind, requests) in more {
        let total = totals.entry(kind.clone()).or_default();
        total.asked += requests.asked;
        total.succeeded += requests.succeeded;
    }
}

/// Adds 1 to the counter of each name.
fn increment_each<'a>(totals: &mut BTreeMap<String, u64>, names: impl IntoIterator<Item = &'a String>) {
    for name in names {
        *totals.entry(name.clone()).or_default() += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds the record of a run with 10 trace steps, in which the fault `bounce` took effect `seed` times.
    fn record(seed: u64, class: Class) -> RunRecord {
        let stats = RunStats { steps: 10, faults_fired: [("bounce".to_owned(), seed)].into(), ..RunStats::default() };
        RunRecord {
            seed,
            class,
            fingerprint: String::new(),
            scenario_and_incident: ("s".to_owned(), "h".to_owned()),
            is_spot_checked: false,
            is_known: false,
            is_lacking: false,
            is_ended_by_host: false,
            ingredients: None,
            steps: BTreeSet::new(),
            stats,
            evidence: Evidence::default(),
        }
    }

    #[test]
    fn merged_totals_equal_the_totals_of_all_runs() {
        let mut whole = Totals::default();
        let mut one = Totals::default();
        let mut two = Totals::default();
        for seed in 1..=10 {
            let run = record(seed, if seed == 7 { Class::Unarmed } else { Class::Pass });
            whole.add(&run);
            if seed % 2 == 0 { one.add(&run) } else { two.add(&run) }
        }
        one.merge(&two);
        assert_eq!(one, whole);
        assert_eq!((whole.runs, whole.steps, whole.faults["bounce"]), (10, 100, 55));
        let text = serde_json::to_string(&whole).expect("totals are valid JSON");
        assert_eq!(serde_json::from_str::<Totals>(&text).expect("the text was just written"), whole);
    }

    #[test]
    fn scenario_is_unarmed_if_more_than_a_fifth_of_its_runs_are() {
        let unarmed_scenario = |classes: &[Class]| {
            let mut totals = Totals::default();
            for (seed, class) in (1..).zip(classes) {
                totals.add(&record(seed, *class));
            }
            totals.unarmed_scenarios().next().map(str::to_owned)
        };
        assert_eq!(unarmed_scenario(&[Class::Unarmed]).as_deref(), Some("s h"));
        assert_eq!(unarmed_scenario(&[Class::Unarmed, Class::Pass]), None);
        assert_eq!(unarmed_scenario(&[Class::Unarmed, Class::Unarmed, Class::Pass]).as_deref(), Some("s h"));
        assert_eq!(unarmed_scenario(&[Class::Harness, Class::Safety, Class::Harness]), None);
    }
}
