//! Divides the seeds of a campaign among several processes, for `fuzz --shard`.
//!
//! Shards with the same count have no seed in common, and together cover all seeds. With `--shard auto`, the shard
//! comes from the environment variables that Kubernetes, Slurm or a CI server sets for each of its parallel jobs.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// The subset of a campaign's seeds that one process runs, written `index/count`. It contains every seed that leaves
/// the remainder `index - 1` when divided by `count`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// The number of this shard, from 1 to `count`.
    pub index: u64,
    /// The total number of shards.
    pub count: u64,
}

impl Default for Shard {
    /// Returns the shard `1/1`, which contains all seeds.
    fn default() -> Self {
        Self { index: 1, count: 1 }
    }
}

impl Shard {
    /// Whether a seed belongs to this shard.
    pub fn contains(self, seed: u64) -> bool {
        seed % self.count == self.index - 1
    }

    /// Returns the zero-based position of one of this shard's seeds among all of them. It is the inverse of
    /// [`Shard::seed_at`].
    pub fn position(self, seed: u64) -> u64 {
        seed / self.count
    }

    /// Returns this shard's seed at a zero-based position, or `None` if it would not fit in 64 bits.
    pub fn seed_at(self, position: u64) -> Option<u64> {
        position.checked_mul(self.count)?.checked_add(self.index - 1)
    }

    /// Returns this shard's seeds from `first` to `last`, inclusive.
    pub fn seeds(self, first: u64, last: u64) -> impl Iterator<Item = u64> {
        // `successors` stops at `u64::MAX`, where an open range would overflow.
        let positions = std::iter::successors(Some(first / self.count), |position| position.checked_add(1));
        positions
            .map_while(move |position| self.seed_at(position))
            .skip_while(move |seed| *seed < first)
            .take_while(move |seed| *seed <= last)
    }

    /// Determines the shard for `--shard auto` from the variables of the first job scheduler that set both an index and
    /// a count. `lookup` reads an environment variable, and the error is a message for the user.
    pub fn from_env(lookup: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        let non_blank = |name: &str| lookup(name).filter(|text| !text.trim().is_empty());
        let mut problems = Vec::new();
        for scheduler in SCHEDULERS {
            let Some(index) = non_blank(scheduler.index_var) else { continue };
            match scheduler.count_vars.iter().find_map(|name| non_blank(name)) {
                Some(count) => return scheduler.parse_shard(&index, &count, non_blank),
                None => problems.push(format!(
                    "{} is set, but {} is not{}",
                    scheduler.index_var, scheduler.count_vars[0], scheduler.missing_count_hint
                )),
            }
        }
        if !problems.is_empty() {
            return Err(problems.join("; "));
        }

        let supported: Vec<String> =
            SCHEDULERS.iter().map(|scheduler| format!("{} ({})", scheduler.name, scheduler.index_var)).collect();
        Err(format!(
            "--shard auto found none of its environment variables: {}. Write --shard I/N instead",
            supported.join(", ")
        ))
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.index, self.count)
    }
}

impl FromStr for Shard {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // `parse` alone would also accept a leading `+`.
        let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        let number = |text: &str| if is_digits(text) { text.parse::<u64>().ok() } else { None };
        let parts = text.split_once('/').and_then(|(index, count)| Some((number(index)?, number(count)?)));
        match parts {
            None => Err(format!("`{text}` is not a shard; write `1/3` for the first of three, or `auto`")),
            Some((_, 0)) => Err("the number of parts must be at least 1".to_owned()),
            Some((index, count)) if index == 0 || index > count => {
                Err(format!("there is no part {index} of {count}; parts go from `1/{count}` to `{count}/{count}`"))
            }
            Some((index, count)) => Ok(Self { index, count }),
        }
    }
}

/// Describes the environment variables with which a job scheduler or CI server numbers its parallel jobs, so that
/// `--shard auto` can read them.
struct Scheduler {
    /// The product's name, for error messages.
    name: &'static str,
    /// The variable that holds this job's index.
    index_var: &'static str,
    /// The variables that may hold the number of parallel jobs. The first one that is set counts.
    count_vars: &'static [&'static str],
    /// The index that the scheduler gives to its first job.
    first_index: FirstIndex,
    /// The variable that holds the difference between the indexes of successive jobs, if that can be more than 1.
    step_var: Option<&'static str>,
    /// The advice to append to the error message if the index is set but the number of jobs is not.
    missing_count_hint: &'static str,
}

/// The index that a job scheduler gives to the first of its parallel jobs.
enum FirstIndex {
    /// The scheduler always counts from this number.
    Fixed(u64),
    /// This environment variable holds the first index. If it is not set, that is 0.
    Variable(&'static str),
}

impl Scheduler {
    /// Converts the values of this scheduler's index and count variables into a shard, which always counts from 1.
    /// `lookup` reads any other environment variables that this needs.
    fn parse_shard(&self, index: &str, count: &str, lookup: impl Fn(&str) -> Option<String>) -> Result<Shard, String> {
        let parse = |name: &str, text: &str| {
            text.trim().parse::<u64>().map_err(|_| format!("{name} is `{text}`, which is not a whole number"))
        };
        let parse_or = |name: &str, default: u64| lookup(name).map_or(Ok(default), |text| parse(name, &text));
        let first_index = match self.first_index {
            FirstIndex::Fixed(first_index) => first_index,
            FirstIndex::Variable(name) => parse_or(name, 0)?,
        };
        let step = match self.step_var {
            Some(name) => parse_or(name, 1)?.max(1),
            None => 1,
        };
        let index = parse(self.index_var, index)?;
        let count = parse(self.count_vars[0], count)?;

        match index.checked_sub(first_index) {
            Some(offset) if offset.is_multiple_of(step) && offset / step < count => {
                Ok(Shard { index: offset / step + 1, count })
            }
            _ => {
                let name = self.name;
                Err(format!("{name} names part {index} of {count}, counted from {first_index}, which does not exist"))
            }
        }
    }
}

/// The job schedulers and CI servers that `--shard auto` recognises, in the order in which it tries them. Kubernetes
/// comes last, because Cloud Run and AWS Batch may set its variable, too.
const SCHEDULERS: &[Scheduler] = &[
    Scheduler {
        name: "Slurm arrays",
        index_var: "SLURM_ARRAY_TASK_ID",
        count_vars: &["SLURM_ARRAY_TASK_COUNT"],
        first_index: FirstIndex::Variable("SLURM_ARRAY_TASK_MIN"),
        step_var: Some("SLURM_ARRAY_TASK_STEP"),
        missing_count_hint: "",
    },
    Scheduler {
        name: "GitLab",
        index_var: "CI_NODE_INDEX",
        count_vars: &["CI_NODE_TOTAL"],
        first_index: FirstIndex::Fixed(1),
        step_var: None,
        missing_count_hint: "; the job needs `parallel`",
    },
    Scheduler {
        name: "Buildkite",
        index_var: "BUILDKITE_PARALLEL_JOB",
        count_vars: &["BUILDKITE_PARALLEL_JOB_COUNT"],
        first_index: FirstIndex::Fixed(0),
        step_var: None,
        missing_count_hint: "; the step needs `parallelism`",
    },
    Scheduler {
        name: "Cloud Run",
        index_var: "CLOUD_RUN_TASK_INDEX",
        count_vars: &["CLOUD_RUN_TASK_COUNT"],
        first_index: FirstIndex::Fixed(0),
        step_var: None,
        missing_count_hint: "",
    },
    Scheduler {
        name: "AWS Batch",
        index_var: "AWS_BATCH_JOB_ARRAY_INDEX",
        count_vars: &["AWS_BATCH_JOB_ARRAY_SIZE"],
        first_index: FirstIndex::Fixed(0),
        step_var: None,
        missing_count_hint: "; set it to the size of the array",
    },
    Scheduler {
        name: "Kubernetes Indexed Jobs",
        index_var: "JOB_COMPLETION_INDEX",
        count_vars: &["REENACT_SHARDS", "JOB_COMPLETION_COUNT"],
        first_index: FirstIndex::Fixed(0),
        step_var: None,
        missing_count_hint: "; set it to the `completions` of the job, which Kubernetes does not pass on",
    },
];

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    /// Determines the shard as `--shard auto` would, in an environment that has only these variables.
    fn detect(variables: &[(&str, &str)]) -> Result<Shard, String> {
        let variables: BTreeMap<&str, &str> = variables.iter().copied().collect();
        Shard::from_env(|name| variables.get(name).map(|value| (*value).to_owned()))
    }

    #[test]
    fn shards_together_run_every_seed_once() {
        for (first, last) in [(1, 100), (7, 7), (0, 2), (u64::MAX - 5, u64::MAX)] {
            for count in [1, 2, 3, 7] {
                let mut all_seeds = Vec::new();
                for index in 1..=count {
                    let shard = Shard { index, count };
                    let seeds: Vec<u64> = shard.seeds(first, last).collect();
                    assert!(
                        seeds
                            .iter()
                            .all(|seed| shard.contains(*seed) && shard.seed_at(shard.position(*seed)) == Some(*seed))
                    );
                    all_seeds.extend(seeds);
                }
                let set: BTreeSet<u64> = all_seeds.iter().copied().collect();
                assert_eq!(set.len(), all_seeds.len(), "no seed runs twice");
                assert_eq!(set, (first..=last).collect(), "no seed is left out");
            }
        }
    }

    #[test]
    fn shard_is_detected_for_every_scheduler() {
        let cases: &[(&[(&str, &str)], &str)] = &[
            (&[("JOB_COMPLETION_INDEX", "0"), ("REENACT_SHARDS", "4")], "1/4"),
            (&[("SLURM_ARRAY_TASK_ID", "12"), ("SLURM_ARRAY_TASK_COUNT", "3"), ("SLURM_ARRAY_TASK_MIN", "10")], "3/3"),
            (
                &[
                    ("SLURM_ARRAY_TASK_ID", "4"),
                    ("SLURM_ARRAY_TASK_COUNT", "5"),
                    ("SLURM_ARRAY_TASK_MIN", "0"),
                    ("SLURM_ARRAY_TASK_STEP", "2"),
                ],
                "3/5",
            ),
            (&[("CI_NODE_INDEX", "2"), ("CI_NODE_TOTAL", "5")], "2/5"),
            (&[("BUILDKITE_PARALLEL_JOB", "4"), ("BUILDKITE_PARALLEL_JOB_COUNT", "5")], "5/5"),
            (&[("CLOUD_RUN_TASK_INDEX", "1"), ("CLOUD_RUN_TASK_COUNT", "2")], "2/2"),
            (&[("AWS_BATCH_JOB_ARRAY_INDEX", "7"), ("AWS_BATCH_JOB_ARRAY_SIZE", "8")], "8/8"),
        ];
        for (variables, expected) in cases {
            assert_eq!(detect(variables).map(|shard| shard.to_string()).as_deref(), Ok(*expected));
        }
    }

    #[test]
    fn incomplete_environment_is_rejected_with_a_reason() {
        assert!(detect(&[]).unwrap_err().contains("SLURM_ARRAY_TASK_ID"));
        let missing = detect(&[("JOB_COMPLETION_INDEX", "0")]).unwrap_err();
        assert!(missing.contains("REENACT_SHARDS is not") && missing.contains("`completions`"), "{missing}");
        assert!(detect(&[("CI_NODE_INDEX", "6"), ("CI_NODE_TOTAL", "5")]).unwrap_err().contains("part 6 of 5"));
        assert!(detect(&[("CI_NODE_INDEX", "x"), ("CI_NODE_TOTAL", "5")]).unwrap_err().contains("`x`"));
    }

    #[test]
    fn invalid_shard_is_rejected() {
        assert_eq!("2/3".parse(), Ok(Shard { index: 2, count: 3 }));
        for text in ["", "1", "0/3", "4/3", "1/0", "a/b", "1/3/5", "-1/3", "+1/3"] {
            assert!(text.parse::<Shard>().is_err(), "{text}");
        }
    }
}
