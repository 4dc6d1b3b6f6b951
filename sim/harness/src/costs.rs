//! Compares the costs of the same plans on two builds, for the `compare` command.
//!
//! Checkers do not notice that a program became slower. But a simulated run needs the same number of messages and disk
//! calls, and the same simulated time, on every host. So if these costs differ between two builds, a change to the code
//! is the cause.

use std::collections::BTreeMap;

pub use runs::costs::{Costs, TIME, WAITING};

use crate::run::RunStats;

/// Collects the costs of the same plans on two builds. Each cost is divided by the amount of work that its run did.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Comparison {
    /// The number of plans that were compared, which are those that did some work on both builds.
    pub runs: u64,
    /// The fact (a kind of event) that marks one unit of work. If `None`, the unit is a successful client operation.
    work_fact: Option<String>,
    /// For each cost, its value per unit of work in each plan, as `[before, now]`.
    samples: BTreeMap<String, Vec<[f64; 2]>>,
}

/// The smallest number of runs with which [`Change::exceeds`] can report an increase. With fewer, it could be chance.
pub const RUNS_MIN: u64 = 13;

/// How one cost changed between two builds.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// The name of the cost.
    pub cost: String,
    /// The mean cost per unit of work, as `[before, now]`.
    pub means: [f64; 2],
    /// The relative change of the cost in each compared plan.
    growths: Vec<f64>,
}

/// A cost increase is significant if the number of runs that got more expensive exceeds the number that got cheaper by
/// this many standard deviations. That happens by chance in about one of 4000 comparisons.
const SIGNIFICANT_DEVIATIONS: f64 = 3.5;

impl Change {
    /// Returns the relative change of the mean cost: 0.1 for an increase of 10%, and a negative number for a decrease.
    pub fn growth(&self) -> f64 {
        growth(self.means)
    }

    /// Whether the cost grew significantly by more than the fraction `share`. The mean must have grown by that much,
    /// and so must enough individual runs to make chance an unlikely explanation.
    pub fn exceeds(&self, share: f64) -> bool {
        // This is a sign test, so a few outliers cannot decide it. Without a real change, a run is as likely to rise
        // by `share` as to fall by it. Fewer than `RUNS_MIN` runs can never reach the threshold.
        let grown = self.growths.iter().filter(|growth| **growth > share).count() as f64;
        let fallen = self.growths.iter().filter(|growth| **growth < -share).count() as f64;
        self.growth() > share && grown - fallen > SIGNIFICANT_DEVIATIONS * (grown + fallen).sqrt()
    }
}

/// Returns the relative change from `before` to `now`. Equal values give 0, even if both are zero.
fn growth([before, now]: [f64; 2]) -> f64 {
    if before == now { 0.0 } else { now / before - 1.0 }
}

impl Comparison {
    /// Returns an empty comparison. Its unit of work is one event of the kind `fact`, or one successful client
    /// operation if `fact` is `None`.
    pub fn per(fact: Option<String>) -> Self {
        Self { work_fact: fact, ..Self::default() }
    }

    /// Returns the kind of event that marks a unit of work, or `None` if the unit is a client operation.
    pub fn fact(&self) -> Option<&str> {
        self.work_fact.as_deref()
    }

    /// Adds the statistics of one plan on both builds. Both runs must have passed. The plan is ignored if either run
    /// did no work.
    pub fn add(&mut self, before: &RunStats, now: &RunStats) {
        let work = [before, now].map(|stats| match &self.work_fact {
            Some(fact) => stats.coverage.facts.get(fact).copied().unwrap_or(0),
            None => stats.operations_committed,
        });
        if work.contains(&0) {
            return;
        }
        self.runs += 1;

        // An earlier build may not measure every cost, so compare only those that both builds report.
        let shared_costs = before.costs.iter().filter_map(|(name, total_before)| {
            let total_now = now.costs.get(name)?;
            Some((name.as_str(), [*total_before, *total_now]))
        });
        let time = (TIME, [before.simulated_ns, now.simulated_ns]);
        for (name, totals) in shared_costs.chain([time]) {
            let costs = [0, 1].map(|build| totals[build] as f64 / work[build] as f64);
            self.samples.entry(name.to_owned()).or_default().push(costs);
        }
    }

    /// Returns the change of each cost, sorted by name.
    pub fn changes(&self) -> impl Iterator<Item = Change> + '_ {
        self.samples.iter().map(|(cost, runs)| {
            let mean = |build: usize| runs.iter().map(|costs| costs[build]).sum::<f64>() / runs.len() as f64;
            let growths = runs.iter().copied().map(growth).collect();
            Change { cost: cost.clone(), means: [mean(0), mean(1)], growths }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the statistics of a run with this many successful operations and disk syncs.
    fn stats(operations: u64, syncs: u64) -> RunStats {
        let costs = [("syncs".to_owned(), syncs)].into();
        RunStats { operations_committed: operations, costs, simulated_ns: 5, ..RunStats::default() }
    }

    /// Returns how the number of disk syncs changed between two builds. Each item of `runs` gives one plan's syncs
    /// before and now, and every run does ten operations.
    fn compare_syncs(runs: impl Iterator<Item = (u64, u64)>) -> Change {
        let mut comparison = Comparison::default();
        for (before, now) in runs {
            comparison.add(&stats(10, before), &stats(10, now));
        }
        let change = comparison.changes().find(|change| change.cost == "syncs");
        change.expect("the runs have this cost")
    }

    #[test]
    fn an_increase_counts_only_if_most_runs_show_it() {
        let grown = compare_syncs((0..20).map(|run| (100 + run, 130 + run)));
        assert!(grown.exceeds(0.1) && !grown.exceeds(0.5), "{grown:?}");
        let noise = compare_syncs((0..20).map(|run| if run % 2 == 0 { (100, 180) } else { (130, 100) }));
        assert!(noise.growth() > 0.1 && !noise.exceeds(0.1), "{noise:?}");
        let outlier = compare_syncs((0..20).map(|run| (100, if run == 0 { 900 } else { 102 })));
        assert!(outlier.growth() > 0.1 && !outlier.exceeds(0.1), "most runs cost 2 % more: {outlier:?}");
        let one = compare_syncs([(1, 100)].into_iter());
        assert!(!one.exceeds(0.1), "one run proves nothing: {one:?}");
        assert_eq!(compare_syncs((0..20).map(|run| (run, run))).growth(), 0.0);
    }

    #[test]
    fn runs_min_is_the_smallest_sample_that_can_show_an_increase() {
        let grown = |runs| compare_syncs((0..runs).map(|_| (100, 1000))).exceeds(0.05);
        assert!(grown(RUNS_MIN) && !grown(RUNS_MIN - 1));
    }

    #[test]
    fn costs_are_measured_per_unit_of_work() {
        let mut comparison = Comparison::default();
        for _ in 0..20 {
            comparison.add(&stats(10, 100), &stats(20, 200));
        }
        comparison.add(&stats(10, 100), &stats(0, 200));
        let syncs = comparison.changes().find(|change| change.cost == "syncs").expect("the runs have this cost");
        assert_eq!((comparison.runs, syncs.growth()), (20, 0.0));

        let run = |reads: u64| {
            let mut run = stats(0, 100);
            run.coverage.facts.insert("read".to_owned(), reads);
            run
        };
        let mut comparison = Comparison::per(Some("read".to_owned()));
        comparison.add(&run(5), &run(10));
        let syncs = comparison.changes().find(|change| change.cost == "syncs").expect("the runs have this cost");
        assert_eq!(syncs.means, [20.0, 10.0]);
    }

    #[test]
    fn a_cost_that_only_one_build_measures_is_ignored() {
        let mut comparison = Comparison::default();
        comparison.add(&stats(10, 100), &RunStats { costs: [("reads".to_owned(), 7)].into(), ..stats(10, 100) });
        assert_eq!(comparison.changes().map(|change| change.cost).collect::<Vec<_>>(), [TIME]);
    }
}
