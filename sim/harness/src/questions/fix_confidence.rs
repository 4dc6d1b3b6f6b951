//! The statistics that decide whether a failure is fixed, for `confirm` and for the corpus.
//!
//! Suppose that a failure occurred with k of N seeds, and then with none of M further seeds. If nothing changed, each
//! of the k failures was equally likely to occur with any of the N + M seeds. So the probability that all of them fell
//! among the first N is at most (N / (N + M))^k. This bound holds for every failure rate, and also if the first phase
//! stops at the k-th failure.

use crate::plan::measured::MeasuredTest;

/// The accepted chance that a regression test passes although its bug is back.
const MISS_CHANCE: f64 = 0.01;

/// The share of a failure rate that is assumed to be left after an unrelated edit.
const RATE_LEFT_AFTER_EDIT: f64 = 0.8;

/// A failure counts as fixed if the chance that an unfixed bug would pass as many seeds is at most this. Only then does
/// `confirm` report `fixed`, and `corpus prune` remove the bug's last plan.
pub const FIXED_THRESHOLD: f64 = 1.0 / 128.0;

/// A corpus marks a failure as resolved if the chance that an unfixed bug would pass as many seeds is at most this. The
/// next campaign can reverse that.
pub const RESOLVED_THRESHOLD: f64 = 0.05;

/// The significance level for the upper bound on the remaining failure rate: a bug with that rate would pass all seeds
/// with this probability. It gives 95% confidence.
const SIGNIFICANCE: f64 = 0.05;

/// How often one bug occurred, and how many seeds passed afterwards. These counts decide whether it is fixed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Sightings {
    /// The number of seeds that failed.
    pub failures: u64,
    /// The number of seeds that ran to produce these failures, including the failing ones.
    pub seeds: u64,
    /// The number of later seeds that passed.
    pub passes: u64,
}

impl From<&MeasuredTest> for Sightings {
    fn from(test: &MeasuredTest) -> Self {
        Self { failures: test.failed.len() as u64, seeds: test.seeds, passes: 0 }
    }
}

impl Sightings {
    /// Returns the number of passes after which a regression test rules out the bug: it would have shown except with
    /// [`MISS_CHANCE`], and the chance of [luck](Self::luck) is at most [`FIXED_THRESHOLD`].
    pub fn passes_to_rule_out(self) -> u64 {
        /// Keeps a rounding error from adding a pass.
        const EPSILON: f64 = 1e-9;

        let against_luck = self.seeds as f64 * (FIXED_THRESHOLD.powf(-1.0 / self.failures as f64) - 1.0);
        self.passes_needed(MISS_CHANCE).max((against_luck - EPSILON).ceil() as u64)
    }

    /// Returns the number of passes that a build with the bug reaches only with the probability `miss_chance`.
    ///
    /// It assumes a lower rate than the measured one: the lower end of the Wilson interval for one standard deviation,
    /// times [`RATE_LEFT_AFTER_EDIT`].
    pub fn passes_needed(self, miss_chance: f64) -> u64 {
        if self.failures == 0 || self.failures > self.seeds {
            return u64::MAX;
        }
        let failures = self.failures as f64;
        let seeds = self.seeds as f64;
        let deviation = (failures * (seeds - failures) / seeds + 0.25).sqrt();
        let rate = RATE_LEFT_AFTER_EDIT * (failures + 0.5 - deviation) / (seeds + 1.0);
        (miss_chance.ln() / (-rate).ln_1p()).ceil() as u64
    }

    /// Returns an upper bound on the probability that the passes are mere luck, and the failure is as frequent as
    /// before.
    pub fn luck(self) -> f64 {
        let share = self.seeds.max(1) as f64 / (self.seeds.max(1) + self.passes) as f64;
        share.powi(i32::try_from(self.failures).unwrap_or(i32::MAX))
    }

    /// Returns a clause that says how likely the passes are without a fix.
    pub fn luck_in_words(self) -> String {
        /// Odds beyond one in a million are printed as one in a million.
        const ODDS_MAX: f64 = 1e6;

        format!("without a fix, the chance of that is at most 1 in {}", (1.0 / self.luck()).min(ODDS_MAX) as u64)
    }

    /// Returns a clause that states the failure rate which the passes rule out with 95% confidence. Reports include it
    /// because a fix may only have made the bug rarer.
    pub fn ruled_out_rate_in_words(self) -> String {
        let rate = 1.0 - SIGNIFICANCE.powf(1.0 / self.passes.max(1) as f64);
        match (1.0 / rate) as u64 {
            0 | 1 => "there are too few passes to estimate a failure rate".to_owned(),
            one_in => {
                format!("with 95% confidence, fewer than 1 in {one_in} seeds still fail; a rarer bug is not ruled out")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sightings(failures: u64, seeds: u64, passes: u64) -> Sightings {
        Sightings { failures, seeds, passes }
    }

    #[test]
    fn one_sighting_needs_nineteen_times_as_many_passes() {
        assert_eq!(sightings(1, 100, 300).luck(), 0.25);
        assert!(
            sightings(1, 100, 1899).luck() > RESOLVED_THRESHOLD && sightings(1, 100, 1900).luck() <= RESOLVED_THRESHOLD
        );
        assert_eq!(sightings(7, 49, 49).luck(), FIXED_THRESHOLD);
        assert_eq!([sightings(0, 9, 900).luck(), sightings(7, 7, 0).luck()], [1.0; 2]);
    }

    /// Computes the exact chance that an unfixed bug is called resolved, by summing over the binomial distribution of
    /// its earlier failures. The failure rate goes from 1 in 10,000 to about one half.
    #[test]
    fn an_unfixed_bug_is_rarely_called_resolved_at_any_failure_rate() {
        for (seeds, passes) in [(20, 4), (20, 20), (20, 400), (200, 100), (200, 4000)] {
            for rate in (0..90).map(|step| 1e-4 * 1.1_f64.powi(step)) {
                let mut chance = (1.0 - rate).powi(seeds);
                let mut wrong = 0.0;
                for failures in 1..=seeds {
                    chance *= f64::from(seeds - failures + 1) / f64::from(failures) * rate / (1.0 - rate);
                    if sightings(failures as u64, seeds as u64, passes as u64).luck() <= RESOLVED_THRESHOLD {
                        wrong += chance * (1.0 - rate).powi(passes);
                    }
                }
                assert!(wrong <= RESOLVED_THRESHOLD, "{seeds} seeds, {passes} passes, rate {rate}: {wrong}");
            }
        }
    }

    #[test]
    fn a_rarer_or_less_certain_failure_needs_more_passes() {
        let needed = |(failures, seeds)| sightings(failures, seeds, 0).passes_needed(0.01);
        assert_eq!([(10, 10), (10, 20), (1, 2), (0, 9)].map(needed), [4, 13, 25, u64::MAX]);
        let to_rule_out = |(failures, seeds)| sightings(failures, seeds, 0).passes_to_rule_out();
        assert_eq!([(7, 7), (10, 20), (1, 2), (0, 9), (0, 0)].map(to_rule_out), [7, 13, 254, u64::MAX, u64::MAX]);
    }

    #[test]
    fn more_passes_rule_out_a_lower_rate() {
        assert!(sightings(7, 7, 200).ruled_out_rate_in_words().contains("fewer than 1 in 67 seeds"));
        assert!(sightings(7, 7, 8).ruled_out_rate_in_words().contains("fewer than 1 in 3 seeds"));
        assert!(sightings(7, 7, 0).ruled_out_rate_in_words().contains("too few passes"));
    }
}
