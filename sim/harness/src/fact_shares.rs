//! Detects features that silently stopped working, by comparing how many runs report each fact with a baseline.
//!
//! A fact is an event that a process reports about itself, such as loading a cache. A feature can stop working while
//! all checkers pass: a cache that never loads returns no wrong answers. But the feature's facts then disappear, too.
//!
//! A single run can report one fact thousands of times, so totals would vary too much to compare. The baseline instead
//! records the share of runs that report each fact at least 1, 10, 100 and 1,000 times.

use std::collections::BTreeMap;

use crate::{
    evidence::{Evidence, Row},
    run::Coverage,
};

/// For each fact (a kind of event), the baseline counts the runs that reported it at least this many times.
const THRESHOLDS: [u64; 4] = [1, 10, 100, 1_000];

/// A fact (a kind of event) is flagged as far rarer if the share of runs that report it falls below this fraction of
/// the baseline's share.
const FAR_RARER_RATIO: f64 = 0.5;

/// The maximum probability that one comparison flags a kind of event that did not really become far rarer. The limit is
/// this small because a baseline involves several hundred comparisons.
const FALSE_ALARM_PROBABILITY: f64 = 1e-6;

/// The minimum number of passing runs for writing a baseline, which records the share of runs that report each kind of
/// event. With fewer, the baseline's own shares would be too uncertain.
pub(crate) const RUNS_MIN: u64 = 1_000;

/// How many of a set of passing runs reported each fact (a kind of event). It represents both a baseline and the runs
/// that are compared with one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FactShares {
    /// The total number of passing runs.
    runs: u64,
    /// For each fact, the number of runs that reported it at least as often as each of the [`THRESHOLDS`].
    facts: BTreeMap<String, [u64; THRESHOLDS.len()]>,
}

/// The TOML format of a baseline file, such as `facts-baseline.toml`. It records how many passing runs reported each
/// kind of event, and has the same counts as [`FactShares`].
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct BaselineFile {
    /// The name of the system that the baseline belongs to.
    tests: String,
    runs: u64,
    facts: BTreeMap<String, [u64; THRESHOLDS.len()]>,
}

impl FactShares {
    /// Adds one passing run, and counts the kinds of events that it reported.
    pub fn add(&mut self, coverage: &Coverage) {
        self.runs += 1;
        for row in evidence_rows(coverage) {
            self.add_row(&row, 1);
        }
    }

    /// Collects the counts from the total evidence of a campaign that had `runs` passing runs.
    pub(crate) fn from_evidence(evidence: &Evidence, runs: u64) -> Self {
        let mut shares = Self { runs, facts: BTreeMap::new() };
        for (row, count) in evidence.rows() {
            shares.add_row(row, count);
        }
        shares
    }

    /// If `row` is a [`Row::Reported`], adds `runs` to the number of runs that reported its kind of event at least that
    /// often. Ignores other rows.
    fn add_row(&mut self, row: &Row, runs: u64) {
        if let Row::Reported(fact, threshold) = row
            && let Some(position) = THRESHOLDS.iter().position(|known| known == threshold)
        {
            self.facts.entry(fact.clone()).or_default()[position] += runs;
        }
    }

    /// Parses a baseline file. Returns the name of the system that it belongs to, and its counts.
    pub fn parse(text: &str) -> Result<(String, Self), String> {
        let BaselineFile { tests, runs, facts } =
            toml::from_str(text).map_err(|error| error.to_string().trim_end().to_owned())?;

        if let Some((fact, _)) = facts.iter().find(|(_, counts)| counts.iter().any(|count| *count > runs)) {
            return Err(format!("`{fact}` is in more than all {runs} runs"));
        }
        if facts.is_empty() || runs == 0 {
            return Err("it has no facts".to_owned());
        }
        Ok((tests, Self { runs, facts }))
    }

    /// Prints these counts as a baseline file for the named system.
    pub(crate) fn to_text(&self, system: &str) -> String {
        let mut text = format!(
            "# The runs that report each fact at least 1, 10, 100 and 1,000 times. `fuzz --update-baseline` writes it.\n\
             tests = {system:?}\nruns = {}\n\n[facts]\n",
            self.runs
        );
        text.extend(self.facts.iter().map(|(fact, levels)| format!("{fact:?} = {levels:?}\n")));
        text
    }

    /// Returns the name of each kind of event that vanished or became far rarer than in `baseline`, with a sentence
    /// that gives the numbers.
    pub fn rarer_than(&self, baseline: &Self) -> Vec<(String, String)> {
        let mut rarer = Vec::new();
        for (fact, baseline_counts) in &baseline.facts {
            let counts = self.facts.get(fact).copied().unwrap_or_default();
            let baseline_share = |level: usize| baseline_counts[level] as f64 / baseline.runs as f64;
            let is_far_rarer = |level: &usize| {
                is_significantly_below(counts[*level], self.runs, FAR_RARER_RATIO * baseline_share(*level))
            };
            let Some(level) = (0..THRESHOLDS.len()).find(is_far_rarer) else { continue };

            let how_often = if level == 0 { String::new() } else { format!(" at least {} times", THRESHOLDS[level]) };
            let change = if counts[0] == 0 { "has vanished" } else { "is far rarer" };
            let found = counts[level];
            let runs = self.runs;
            let expected = (baseline_share(level) * runs as f64).round();
            let sentence =
                format!("`{fact}` {change}: {found} of {runs} runs report it{how_often}, not about {expected}");
            rarer.push((fact.clone(), sentence));
        }
        rarer
    }
}

/// Returns the evidence that one passing run adds to its campaign: a [`Row::Reported`] for each kind of event, and for
/// each threshold (1, 10, 100 or 1,000 occurrences) that the event reached in the run.
pub(crate) fn evidence_rows(coverage: &Coverage) -> impl Iterator<Item = Row> {
    coverage.facts.iter().flat_map(|(fact, count)| {
        THRESHOLDS
            .into_iter()
            .filter(move |threshold| threshold <= count)
            .map(|threshold| Row::Reported(fact.clone(), threshold))
    })
}

/// Whether an event that occurred in `found` of `runs` runs is significantly rarer than the rate `share`, that is, too
/// rare for chance to explain it.
///
/// By the Chernoff bound, the probability of so few is at most `exp(-runs * D)`, where `D` is the Kullback-Leibler
/// divergence between the observed rate and `share`.
fn is_significantly_below(found: u64, runs: u64, share: f64) -> bool {
    let observed = found as f64 / runs.max(1) as f64;
    let term = |observed: f64, expected: f64| if observed > 0.0 { observed * (observed / expected).ln() } else { 0.0 };
    let divergence = term(observed, share) + term(1.0 - observed, 1.0 - share);
    observed < share && runs as f64 * divergence > -FALSE_ALARM_PROBABILITY.ln()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds the counts for a test from groups of runs. Each group is a number of runs, and how many `load` events
    /// each of those runs reported.
    fn shares(runs: &[(u64, u64)]) -> FactShares {
        let mut shares = FactShares::default();
        for loads in runs.iter().flat_map(|(runs, loads)| (0..*runs).map(|_| *loads)) {
            shares.add(&Coverage { facts: [("load".to_owned(), loads)].into(), ..Coverage::default() });
        }
        shares
    }

    #[test]
    fn a_fact_is_flagged_if_it_occurs_in_far_fewer_runs_or_far_less_often() {
        let baseline = shares(&[(400, 50), (600, 0)]);
        let warning_for = |runs| shares(runs).rarer_than(&baseline).pop().map(|(_, sentence)| sentence);
        assert_eq!(
            warning_for(&[(100, 0)]).as_deref(),
            Some("`load` has vanished: 0 of 100 runs report it, not about 40")
        );
        assert!(
            warning_for(&[(80, 2), (120, 0)])
                .is_some_and(|text| text.contains("far rarer") && text.contains("10 times"))
        );
        assert!(warning_for(&[(40, 50), (960, 0)]).is_some());
        assert_eq!(warning_for(&[(250, 50), (750, 0)]), None, "more than half is left");
        assert_eq!(warning_for(&[(20, 0)]), None, "so few runs may lack it by chance");
    }

    #[test]
    fn a_baseline_round_trips_and_an_invalid_one_is_rejected() {
        let baseline = shares(&[(4, 50), (6, 0)]);
        assert_eq!(FactShares::parse(&baseline.to_text("store")), Ok(("store".to_owned(), baseline.clone())));
        assert!(FactShares::parse(&baseline.to_text("store").replace("runs = 10", "runs = 3")).is_err());
        assert!(FactShares::parse(&FactShares::default().to_text("store")).is_err());
    }
}
