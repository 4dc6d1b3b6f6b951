//! The totals of `run`, by scenario and by history.
//!
//! A history whose runs do not reach their triggers proves nothing, so the totals count those runs
//! apart.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::{
    any::AnyPlan,
    cli::{
        campaign::{
            coverage::{Ran, Totals},
            known::{self, KNOWN},
        },
        exit,
    },
    obligations,
    run::{FAULTS_TOOK_EFFECT, Outcome},
    verdict::{self, Class},
};

/// The totals of all runs so far.
#[derive(Debug, Default)]
pub struct Tally {
    /// The rows by scenario and history. The history is empty for plans that re-enact none.
    pub rows: BTreeMap<(String, String), Row>,
    /// Whether a process reported a fact, or a checker judged something. A system without checkers
    /// tests only that no process fails.
    pub has_tested: bool,
    /// The sums of all runs.
    pub totals: Totals,
    /// The steps that did nothing.
    pub idle_steps: Causes,
    /// Those of them that have left a run unarmed.
    pub disarming_steps: Causes,
    /// Why runs were unarmed.
    pub why_unarmed: Causes,
}

/// Texts that differ only in their numbers count as one cause.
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
    /// Checkers that judged at least one event.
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

    /// Whether more than a fifth of the runs are unarmed. A generator can miss its events by
    /// chance, but if it misses them often, it tests nothing. A single unarmed run counts only if
    /// it is the only run.
    fn is_unarmed(&self, is_only_run: bool) -> bool {
        let unarmed = self.count(Class::Unarmed);
        unarmed * 5 > self.drawn && (unarmed > 1 || is_only_run)
    }
}

impl Tally {
    /// Adds a run.
    pub(crate) fn add(&mut self, plan: &AnyPlan, outcome: &Outcome) {
        let key = (plan.row().to_owned(), plan.history.clone().unwrap_or_default());
        let (stats, class) = (&outcome.stats, outcome.verdict.class);
        let is_silent = stats.checks_reached.is_empty() && stats.coverage.facts.is_empty();
        self.has_tested |= !is_silent || plan.system.checks.is_empty();
        let ran = Ran::new(plan, outcome, false, &plan.body.known_failures);
        self.totals.add(&ran);
        if class == Class::Unarmed {
            self.why_unarmed.add(outcome.verdict.detail.clone());
        }
        let mut idle_steps = BTreeMap::new();
        for idle in &stats.idle_steps {
            *idle_steps.entry(format!("`{}`: {}", idle.kind, verdict::normal(&idle.why))).or_default() += 1;
            let text = format!("`{}`: {}", idle.kind, idle.why);
            if class == Class::Unarmed && outcome.verdict.check == FAULTS_TOOK_EFFECT {
                self.disarming_steps.add(text.clone());
            }
            self.idle_steps.add(text);
        }
        self.rows.entry(key).or_default().add(&Row {
            drawn: 1,
            armed: u64::from(outcome.is_armed() && !matches!(class, Class::Unarmed | Class::Harness)),
            classes: BTreeMap::from([(if ran.is_known { KNOWN } else { class.as_str() }, 1)]),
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
        let is_only_run = self.rows.values().map(|row| row.drawn).sum::<u64>() == 1;
        self.rows.iter().filter(move |(_, row)| row.is_unarmed(is_only_run)).map(|(key, _)| key)
    }

    /// The exit status of the program.
    pub fn status(&self) -> u8 {
        let total = self.total();
        let is_void = total.count(Class::Inconclusive) + total.count(Class::Harness) > 0
            || self.unarmed().next().is_some()
            || !self.has_tested
            || obligations::impossible(&self.totals.obligations()).next().is_some()
            || known::hide_everything(&self.totals.known, total.count(Class::Pass), 0);
        if total.drawn == 0 {
            exit::NOTHING
        } else if total.count_if(Class::is_violation) > 0 {
            exit::VIOLATION
        } else if is_void {
            exit::VOID
        } else {
            exit::PASSED
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally(classes: &[(Class, u64)]) -> Tally {
        let classes: BTreeMap<_, _> = classes.iter().map(|(class, count)| (class.as_str(), *count)).collect();
        let row = Row { drawn: classes.values().sum(), classes, ..Row::default() };
        Tally { rows: BTreeMap::from([(("s".to_owned(), "h".to_owned()), row)]), has_tested: true, ..Tally::default() }
    }

    #[test]
    fn a_violation_takes_precedence_over_runs_that_prove_nothing() {
        assert_eq!(Tally::default().status(), exit::NOTHING);
        assert_eq!(tally(&[(Class::Pass, 3)]).status(), exit::PASSED);
        assert_eq!(tally(&[(Class::Pass, 3), (Class::Crash, 1)]).status(), exit::VIOLATION);
        assert_eq!(tally(&[(Class::Safety, 1), (Class::Harness, 3)]).status(), exit::VIOLATION);
        assert_eq!(tally(&[(Class::Safety, 1), (Class::Unarmed, 3)]).status(), exit::VIOLATION);
        assert_eq!(tally(&[(Class::Pass, 3), (Class::Harness, 1)]).status(), exit::VOID);
        assert_eq!(tally(&[(Class::Pass, 3), (Class::Inconclusive, 1)]).status(), exit::VOID);
    }

    #[test]
    fn runs_without_a_fact_and_a_judgement_prove_nothing() {
        let silent = |classes| Tally { has_tested: false, ..tally(classes) };
        assert_eq!(silent(&[(Class::Pass, 3)]).status(), exit::VOID);
        assert_eq!(silent(&[(Class::Pass, 3), (Class::Crash, 1)]).status(), exit::VIOLATION);
    }

    #[test]
    fn a_history_is_unarmed_if_more_than_a_fifth_of_its_runs_are() {
        assert_eq!(tally(&[(Class::Unarmed, 1)]).status(), exit::VOID);
        assert_eq!(tally(&[(Class::Unarmed, 1), (Class::Pass, 1)]).status(), exit::PASSED);
        assert_eq!(tally(&[(Class::Unarmed, 2), (Class::Pass, 8)]).status(), exit::PASSED);
        assert_eq!(tally(&[(Class::Unarmed, 3), (Class::Pass, 7)]).status(), exit::VOID);
    }

    #[test]
    fn one_unarmed_run_among_others_is_tolerated() {
        let mut two = tally(&[(Class::Unarmed, 1)]);
        two.rows.extend([(("s".to_owned(), "other".to_owned()), Row { drawn: 1, armed: 1, ..Row::default() })]);
        assert_eq!(two.status(), exit::PASSED);
    }
}
