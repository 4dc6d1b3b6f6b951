//! The totals of `run`, by scenario and by history.
//!
//! A history whose runs do not reach their triggers proves nothing, so the totals count those runs
//! apart.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::{
    any::AnyPlan,
    cli::campaign::coverage::{Ran, Totals},
    result::RunResult,
    run::FAULTS_TOOK_EFFECT,
    verdict::{self, Class},
};

/// The totals of all runs so far.
#[derive(Debug, Default)]
pub struct Tally {
    /// The rows by scenario and history. The history is empty for plans that re-enact none.
    pub rows: BTreeMap<(String, String), Row>,
    /// The sums of all runs.
    pub totals: Totals,
    /// The steps that did nothing.
    pub idle_steps: Causes,
    /// The steps that did nothing in runs that were unarmed because no fault had an effect.
    pub disarming_steps: Causes,
    /// Why runs were unarmed.
    pub why_unarmed: Causes,
}

/// Counts texts by their cause. Texts that differ only in their numbers count as one cause.
#[derive(Debug, Default)]
pub struct Causes(BTreeMap<String, (u64, String)>);

impl Causes {
    fn add(&mut self, text: String) {
        let (count, example) = self.0.entry(verdict::normal(&text)).or_insert_with(|| (0, text.clone()));
        *count += 1;
        // The example does not depend on the order in which runs finish.
        *example = text.min(std::mem::take(example));
    }

    /// Each cause with its count and one of its texts, the most frequent one first.
    pub fn sorted(&self) -> Vec<&(u64, String)> {
        let mut all: Vec<_> = self.0.values().collect();
        all.sort_by_key(|(count, _)| std::cmp::Reverse(*count));
        all
    }
}

/// The totals of some runs.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Row {
    /// The number of runs.
    pub drawn: u64,
    /// The number of runs that reached every trigger.
    pub armed: u64,
    /// The number of runs in each class. Known failures count as a class of their own.
    pub classes: BTreeMap<&'static str, u64>,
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
    /// How often a step of a kind did nothing, by kind and reason.
    pub idle_steps: BTreeMap<String, u64>,
    /// The checkers that had at least one event to check.
    pub checks: BTreeSet<String>,
}

impl Row {
    /// The number of runs in a class.
    pub fn count(&self, class: Class) -> u64 {
        self.classes.get(class.as_str()).copied().unwrap_or(0)
    }

    /// The number of runs in the classes that `is_counted` accepts.
    pub fn count_if(&self, is_counted: impl Fn(Class) -> bool) -> u64 {
        Class::ALL.iter().filter(|class| is_counted(**class)).map(|class| self.count(*class)).sum()
    }

    /// Adds the totals of other runs.
    pub fn add(&mut self, other: &Row) {
        self.drawn += other.drawn;
        self.armed += other.armed;
        self.steps += other.steps;
        self.events += other.events;
        self.operations += other.operations;
        // A program that waits for ever may have waited for years.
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
    /// Adds a run.
    pub(crate) fn add(&mut self, plan: &AnyPlan, result: &RunResult) {
        let key = (plan.row().to_owned(), plan.history.clone().unwrap_or_default());
        let stats = &result.stats;
        let class = result.verdict.class;
        let ran = Ran::new(plan, result, false, &plan.body.known_failures);
        self.totals.add(&ran);
        if class == Class::Unarmed {
            self.why_unarmed.add(result.verdict.detail.clone());
        }
        let mut idle_steps = BTreeMap::new();
        for idle in &stats.idle_steps {
            *idle_steps.entry(format!("`{}`: {}", idle.kind, verdict::normal(&idle.why))).or_default() += 1;
            let text = format!("`{}`: {}", idle.kind, idle.why);
            if class == Class::Unarmed && result.verdict.check == FAULTS_TOOK_EFFECT {
                self.disarming_steps.add(text.clone());
            }
            self.idle_steps.add(text);
        }
        self.rows.entry(key).or_default().add(&Row {
            drawn: 1,
            armed: u64::from(result.is_armed() && !matches!(class, Class::Unarmed | Class::Harness)),
            classes: BTreeMap::from([(ran.class_name(), 1)]),
            steps: stats.steps,
            events: stats.events,
            operations: stats.operations_committed,
            simulated_ns: stats.simulated_ns,
            faults: stats.faults_fired.clone(),
            idle_steps,
            checks: stats.checks_reached.iter().cloned().collect(),
        });
    }

    /// The totals of all rows.
    pub fn total(&self) -> Row {
        let mut total = Row::default();
        self.rows.values().for_each(|row| total.add(row));
        total
    }

    /// Scenarios and histories whose triggers were reached too seldom.
    pub fn unarmed(&self) -> impl Iterator<Item = &(String, String)> {
        let is_unarmed = |row: &Row| self.totals.are_too_many(row.count(Class::Unarmed), row.drawn);
        self.rows.iter().filter(move |(_, row)| is_unarmed(row)).map(|(key, _)| key)
    }
}
