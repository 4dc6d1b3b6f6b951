//! The coverage of a campaign, as totals that add up over runs, shards and restarts.
//!
//! | module | contents |
//! |---|---|
//! | `states` | the distinct abstract states, and an estimate of how many are still unseen |
//! | `gaps` | what the campaign never reached |
//! | `released` | reads the runs and the totals in the corpora of earlier releases |

pub mod gaps;
mod released;
pub mod states;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use self::states::States;
use crate::{
    any::{AnyPlan, AnySystem},
    cli::{
        campaign::known::{self, KNOWN},
        kept::NEEDS_MET,
    },
    evidence::Evidence,
    fact_shares,
    obligations::{self, Obligation},
    result::RunResult,
    run::{Asked, Coverage, RunStats},
    verdict::Class,
};

/// The name under which totals count the runs that lack what the failure of their plan needed, in place of their class.
/// No generator is to blame for them, so they do not count as unarmed.
pub const LACKING: &str = "lacking";

/// One run of a campaign, as the journal keeps it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Ran {
    /// The seed of the plan.
    pub seed: u64,
    /// The class of the verdict.
    pub class: Class,
    /// The fingerprint of the failure; empty for a pass.
    pub fingerprint: String,
    /// The scenario, and the history that the plan re-enacts.
    pub drawn_for: (String, String),
    /// Whether the run passed and was repeated in a second process.
    pub is_twice: bool,
    /// Whether the team knows the failure.
    #[serde(default)]
    pub is_known: bool,
    /// Whether the run lacks something that the recorded failure of its plan needed.
    #[serde(default)]
    pub is_lacking: bool,
    /// The kinds of steps, crash points and choices that may have caused the failure, if its fingerprint may stand for
    /// several bugs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ingredients: Option<Vec<String>>,
    /// The kinds of steps in the plan.
    pub steps: BTreeSet<String>,
    /// The statistics of the run.
    pub stats: RunStats,
    /// The evidence of the run, without the files that it used.
    #[serde(default)]
    pub(crate) evidence: Evidence,
}

impl Ran {
    /// The run of a plan.
    pub(crate) fn new(plan: &AnyPlan, result: &RunResult, is_twice: bool, known: &[known::KnownEntry]) -> Self {
        let verdict = &result.verdict;
        let mut evidence = result.evidence.clone();
        evidence.take_used_files();
        Self {
            seed: plan.seed,
            class: verdict.class,
            fingerprint: verdict.fingerprint.clone(),
            drawn_for: (plan.scenario.clone(), plan.history.clone().unwrap_or_default()),
            is_twice,
            is_known: known::accepts(known, plan, result),
            is_lacking: verdict.check == NEEDS_MET,
            ingredients: known::ingredients(known, plan, result),
            steps: plan.body.steps.iter().map(|kind| (*kind).to_owned()).collect(),
            stats: result.stats.clone(),
            evidence,
        }
    }

    /// The name under which totals count the run.
    pub fn class_name(&self) -> &'static str {
        match self {
            Self { is_known: true, .. } => KNOWN,
            Self { is_lacking: true, .. } => LACKING,
            Self { class, .. } => class.as_str(),
        }
    }

    /// The fingerprint under which the corpus keeps the run, if it does.
    pub fn failure(&self) -> Option<&str> {
        is_kept(self.class).then_some(&self.fingerprint)
    }
}

/// Whether the corpus keeps runs of this class.
pub fn is_kept(class: Class) -> bool {
    !matches!(class, Class::Pass | Class::Unarmed)
}

/// The totals of many runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, remote = "Self")]
pub struct Totals {
    /// The number of runs.
    pub runs: u64,
    /// The number of runs that passed and were repeated in a second process.
    pub twice: u64,
    /// The number of runs in each class. Known failures count as a class of their own.
    pub classes: BTreeMap<String, u64>,
    /// The number of runs with each known failure, by fingerprint.
    pub known: BTreeMap<String, u64>,
    /// Steps of all traces.
    pub steps: u64,
    /// Events that checkers saw.
    pub events: u64,
    /// Client operations that succeeded.
    pub operations: u64,
    /// Simulated time, in nanoseconds.
    pub simulated_ns: u64,
    /// How often each kind of fault took effect.
    pub faults: BTreeMap<String, u64>,
    /// The number of plans that have each kind of step.
    pub steps_planned: BTreeMap<String, u64>,
    /// How many steps of each kind took effect.
    pub steps_done: BTreeMap<String, u64>,
    /// The evidence of all runs.
    pub(crate) evidence: Evidence,
    /// How often runs passed each failpoint and each coverage mark.
    pub points_reached: BTreeMap<String, u64>,
    /// How often each failpoint fired.
    pub points_fired: BTreeMap<String, u64>,
    /// How often each fact was reported.
    pub facts: BTreeMap<String, u64>,
    /// Requests of clients and operators, by kind.
    pub operations_by_kind: BTreeMap<String, Asked>,
    /// The number of plans that set each knob.
    pub knobs: BTreeMap<String, u64>,
    /// The number of runs in which each checker had at least one event to check.
    pub checks: BTreeMap<String, u64>,
    /// For each scenario and history, the number of runs, and how many of them were unarmed.
    pub drawn: BTreeMap<String, (u64, u64)>,
    /// The distinct abstract states.
    pub states: States,
}

impl Totals {
    /// Adds a run.
    pub fn add(&mut self, ran: &Ran) {
        let stats = &ran.stats;
        let coverage = &ran.stats.coverage;
        self.runs += 1;
        self.twice += u64::from(ran.is_twice);
        *self.classes.entry(ran.class_name().to_owned()).or_default() += 1;
        count(&mut self.known, ran.is_known.then_some(&ran.fingerprint));
        count(&mut self.known, ran.evidence.known());
        self.steps += stats.steps;
        self.events += stats.events;
        self.operations += stats.operations_committed;
        self.simulated_ns += stats.simulated_ns;
        sum(&mut self.faults, &stats.faults_fired);
        count(&mut self.steps_planned, &ran.steps);
        count(&mut self.knobs, &stats.knobs_set);
        sum(&mut self.steps_done, &coverage.steps_done);
        sum(&mut self.points_reached, &coverage.points_reached);
        self.evidence.add(&ran.evidence);
        self.evidence.extend(fact_shares::rows(coverage).filter(|_| ran.class == Class::Pass).map(|row| (row, 1)));
        sum(&mut self.points_fired, &coverage.points_fired);
        sum(&mut self.facts, &coverage.facts);
        sum_asked(&mut self.operations_by_kind, &coverage.operations_by_kind);
        self.states.add(ran.seed, coverage.states.iter().copied());
        count(&mut self.checks, &stats.checks_reached);
        let (scenario, history) = &ran.drawn_for;
        let drawn_for = if history.is_empty() { scenario.clone() } else { format!("{scenario} {history}") };
        let (drawn, unarmed) = self.drawn.entry(drawn_for).or_default();
        *drawn += 1;
        *unarmed += u64::from(ran.class == Class::Unarmed && !ran.is_lacking);
    }

    /// Adds the totals of another shard.
    pub fn merge(&mut self, other: &Totals) {
        self.runs += other.runs;
        self.twice += other.twice;
        self.steps += other.steps;
        self.events += other.events;
        self.operations += other.operations;
        self.simulated_ns += other.simulated_ns;
        sum(&mut self.classes, &other.classes);
        sum(&mut self.known, &other.known);
        sum(&mut self.faults, &other.faults);
        sum(&mut self.steps_planned, &other.steps_planned);
        sum(&mut self.steps_done, &other.steps_done);
        sum(&mut self.points_reached, &other.points_reached);
        self.evidence.add(&other.evidence);
        sum(&mut self.points_fired, &other.points_fired);
        sum(&mut self.facts, &other.facts);
        sum_asked(&mut self.operations_by_kind, &other.operations_by_kind);
        sum(&mut self.knobs, &other.knobs);
        sum(&mut self.checks, &other.checks);
        for (drawn_for, (drawn, unarmed)) in &other.drawn {
            let known = self.drawn.entry(drawn_for.clone()).or_default();
            *known = (known.0 + drawn, known.1 + unarmed);
        }
        self.states.merge(&other.states);
    }

    /// The number of runs in a class.
    pub fn count(&self, class: Class) -> u64 {
        self.classes.get(class.as_str()).copied().unwrap_or(0)
    }

    /// The number of violations that are not known.
    pub fn failed(&self) -> u64 {
        Class::ALL.iter().filter(|class| class.is_violation()).map(|class| self.count(*class)).sum()
    }

    /// The properties that must hold in some run, and that no run has reached.
    pub fn missed_properties(&self) -> Vec<crate::properties::Property> {
        let all = crate::properties::of_evidence(&self.evidence).into_iter();
        all.filter(|property| property.is_missed()).collect()
    }

    /// The obligations that the runs have reported.
    pub(crate) fn obligations(&self, system: &AnySystem) -> Vec<Obligation> {
        obligations::of(system, &self.evidence)
    }

    /// Returns the crash points that the runs have aimed at, and the pairs of a cluster condition and an activity.
    pub(crate) fn explored(&self) -> Vec<crate::explored::Explored> {
        crate::explored::of(&self.evidence)
    }

    /// The sum of what the runs reached, without their states.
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

    /// The scenarios and histories that have too many unarmed runs.
    pub fn unarmed(&self) -> impl Iterator<Item = &str> {
        let unarmed = self.drawn.iter().filter(|(_, (drawn, unarmed))| self.are_too_many(*unarmed, *drawn));
        unarmed.map(|(name, _)| name.as_str())
    }

    /// Whether more than a fifth of the runs of a scenario are unarmed. A generator can miss its events by chance, but
    /// if it misses them often, it tests nothing. A single unarmed run counts only if all runs are unarmed.
    pub fn are_too_many(&self, unarmed: u64, drawn: u64) -> bool {
        unarmed * 5 > drawn && (unarmed > 1 || self.count(Class::Unarmed) == self.runs)
    }
}

fn sum(totals: &mut BTreeMap<String, u64>, more: &BTreeMap<String, u64>) {
    for (name, count) in more {
        *totals.entry(name.clone()).or_default() += count;
    }
}

fn sum_asked(totals: &mut BTreeMap<String, Asked>, more: &BTreeMap<String, Asked>) {
    for (kind, asked) in more {
        let total = totals.entry(kind.clone()).or_default();
        total.asked += asked.asked;
        total.succeeded += asked.succeeded;
    }
}

fn count<'a>(totals: &mut BTreeMap<String, u64>, names: impl IntoIterator<Item = &'a String>) {
    for name in names {
        *totals.entry(name.clone()).or_default() += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ran(seed: u64, class: Class) -> Ran {
        let stats = RunStats { steps: 10, faults_fired: [("bounce".to_owned(), seed)].into(), ..RunStats::default() };
        let drawn_for = ("s".to_owned(), "h".to_owned());
        Ran {
            seed,
            class,
            fingerprint: String::new(),
            drawn_for,
            is_twice: false,
            is_known: false,
            is_lacking: false,
            ingredients: None,
            steps: BTreeSet::new(),
            stats,
            evidence: Evidence::default(),
        }
    }

    #[test]
    fn the_totals_of_parts_add_up_to_the_whole() {
        let mut whole = Totals::default();
        let mut one = Totals::default();
        let mut two = Totals::default();
        for seed in 1..=10 {
            let ran = ran(seed, if seed == 7 { Class::Unarmed } else { Class::Pass });
            whole.add(&ran);
            if seed % 2 == 0 { one.add(&ran) } else { two.add(&ran) }
        }
        one.merge(&two);
        assert_eq!(one, whole);
        assert_eq!((whole.runs, whole.steps, whole.faults["bounce"]), (10, 100, 55));
        let text = serde_json::to_string(&whole).expect("totals are valid JSON");
        assert_eq!(serde_json::from_str::<Totals>(&text).expect("the text was just written"), whole);
    }

    #[test]
    fn a_history_is_unarmed_if_more_than_a_fifth_of_its_runs_are() {
        let of = |classes: &[Class]| {
            let mut totals = Totals::default();
            (1..).zip(classes).for_each(|(seed, class)| totals.add(&ran(seed, *class)));
            totals.unarmed().next().map(str::to_owned)
        };
        assert_eq!(of(&[Class::Unarmed]).as_deref(), Some("s h"));
        assert_eq!(of(&[Class::Unarmed, Class::Pass]), None);
        assert_eq!(of(&[Class::Unarmed, Class::Unarmed, Class::Pass]).as_deref(), Some("s h"));
        assert_eq!(of(&[Class::Harness, Class::Safety, Class::Harness]), None);
    }
}
