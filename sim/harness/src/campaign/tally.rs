//! Counts the results of the `run` command per scenario, for its summary table and for `--json`.
//!
//! Plans that re-enact a historic incident (their *history*) get a row of their own. A row whose runs too often miss
//! what they were meant to test proves nothing, so these *unarmed* runs are counted separately, along with the reasons.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::{
    any::AnyPlan,
    campaign::coverage::{RunRecord, Totals},
    outcome::Outcome,
    run::FAULTS_TOOK_EFFECT,
    verdict::{self, Class},
};

/// The counters from which the `run` command prints its summary.
#[derive(Debug, Default)]
pub struct Tally {
    /// The counters for each scenario and re-enacted incident. The incident is empty for plans that re-enact none.
    pub rows: BTreeMap<(String, String), TallyRow>,
    /// The sums over all runs.
    pub totals: Totals,
    /// The plan steps that had no effect, by kind and reason.
    pub idle_steps: MessageCounts,
    /// The subset of `idle_steps` from the runs that proved nothing because none of their faults took effect. It
    /// explains those runs.
    pub idle_steps_in_unarmed_runs: MessageCounts,
    /// The explanations of the runs that were unarmed, that is, missed what they were meant to test.
    pub why_unarmed: MessageCounts,
}

/// Counts how often each message occurred, treating messages that differ only in their numbers as the same. The key is
/// the message without its numbers, and the value is the count and one example.
#[derive(Debug, Default)]
pub struct MessageCounts(BTreeMap<String, (u64, String)>);

impl MessageCounts {
    /// Counts one occurrence of a message.
    fn add(&mut self, message: String) {
        let (count, example) = self.0.entry(verdict::normal(&message)).or_insert_with(|| (0, message.clone()));
        *count += 1;
        // Keep the smallest message, so that the example does not depend on the order in which runs finish.
        if message < *example {
            *example = message;
        }
    }

    /// Returns the count and an example of each message, the most frequent first.
    pub fn sorted(&self) -> Vec<&(u64, String)> {
        let mut messages: Vec<_> = self.0.values().collect();
        messages.sort_by_key(|(count, _)| std::cmp::Reverse(*count));
        messages
    }
}

/// The counters for one row of the summary table of `run`, usually the runs of one scenario. `--json` prints them, too.
#[derive(Clone, Debug, Default, Serialize)]
pub struct TallyRow {
    /// The number of runs.
    #[serde(rename = "drawn")]
    pub runs: u64,
    /// The number of runs that reached all of their triggers, the events that a run must reach to count as a pass.
    pub armed: u64,
    /// The number of runs per verdict class. Known failures count as a class of their own.
    pub classes: BTreeMap<&'static str, u64>,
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
    /// How often a plan step had no effect, by kind and reason.
    pub idle_steps: BTreeMap<String, u64>,
    /// The checkers that had at least one event to check.
    pub checks: BTreeSet<String>,
}

impl TallyRow {
    /// Returns the number of runs in a verdict class, not counting known failures.
    pub fn count(&self, class: Class) -> u64 {
        self.classes.get(class.as_str()).copied().unwrap_or(0)
    }

    /// Returns the number of runs in the verdict classes for which `is_counted` is true.
    pub fn count_if(&self, is_counted: impl Fn(Class) -> bool) -> u64 {
        Class::ALL.iter().filter(|class| is_counted(**class)).map(|class| self.count(*class)).sum()
    }

    /// Adds the counters of another row to this one.
    pub fn add(&mut self, other: &TallyRow) {
        self.runs += other.runs;
        self.armed += other.armed;
        self.steps += other.steps;
        self.events += other.events;
        self.operations += other.operations;
        // A program that waits forever can use up years of simulated time.
        self.simulated_ns = self.simulated_ns.saturating_add(other.simulated_ns);
        for (class, count) in &other.classes {
            *self.classes.entry(class).or_default() += count;
        }
        for (kind, count) in &other.faults {
            *self.faults.entry(kind.clone()).or_default() += count;
        }
        for (step, count) in &other.idle_steps {
            *self.idle_steps.entry(step.clone()).or_default() += count;
        }
        self.checks.extend(other.checks.iter().cloned());
    }
}

impl Tally {
    /// Counts a finished run, both in the totals and in the row of its scenario.
    pub(crate) fn add(&mut self, plan: &AnyPlan, result: &Outcome) {
        let stats = &result.stats;
        let class = result.verdict.class;
        let run = RunRecord::new(plan, result, &plan.body.known_failures);
        self.totals.add(&run);
        if class == Class::Unarmed {
            self.why_unarmed.add(result.verdict.detail.clone());
        }

        let mut idle_steps = BTreeMap::new();
        for idle in &stats.idle_steps {
            *idle_steps.entry(format!("`{}`: {}", idle.kind, verdict::normal(&idle.why))).or_default() += 1;
            let message = format!("`{}`: {}", idle.kind, idle.why);
            if class == Class::Unarmed && result.verdict.check == FAULTS_TOOK_EFFECT {
                self.idle_steps_in_unarmed_runs.add(message.clone());
            }
            self.idle_steps.add(message);
        }

        let key = (plan.summary_row_name().to_owned(), plan.history.clone().unwrap_or_default());
        self.rows.entry(key).or_default().add(&TallyRow {
            runs: 1,
            armed: u64::from(result.is_armed() && !matches!(class, Class::Unarmed | Class::Harness)),
            classes: BTreeMap::from([(run.class_name(), 1)]),
            steps: stats.steps,
            events: stats.events,
            operations: stats.operations_committed,
            simulated_ns: stats.simulated_ns,
            faults: stats.faults_fired.clone(),
            idle_steps,
            checks: stats.checks_reached.iter().cloned().collect(),
        });
    }

    /// Returns the sum of all rows.
    pub fn total(&self) -> TallyRow {
        let mut total = TallyRow::default();
        for row in self.rows.values() {
            total.add(row);
        }
        total
    }

    /// Returns the scenario and incident of each row in which too many runs missed what they were meant to test.
    pub fn unarmed_rows(&self) -> impl Iterator<Item = &(String, String)> {
        self.rows
            .iter()
            .filter(|(_, row)| self.totals.are_too_many_unarmed(row.count(Class::Unarmed), row.runs))
            .map(|(key, _)| key)
    }
}
