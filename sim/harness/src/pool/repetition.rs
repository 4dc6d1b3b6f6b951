//! Compares two runs of the same job, and combines them into one result.

use super::{FinishedJob, NOT_REPEATABLE, REAL_TIME_LIMIT_CHECKS, UNCONFIRMED_NOTE, is_failure};
use crate::{outcome::Outcome, pool::worker, run::RUN_TIMEOUT, verdict::Class};

const RANDOM_ADDRESSES: &str = "\nthis host forbids turning off address randomisation, which some hashers of Rust nodes \
                                depend on; in Docker, use `--security-opt seccomp=unconfined`";

/// Combines the results of a job that first failed, perhaps with trace hashing off, and was then repeated with hashing
/// on. Returns the hashed result if the runs agree, or if it already says that the run does not repeat.
/// Otherwise it treats the two like any pair of runs that differ.
pub fn reconcile_with_hashed(unhashed: FinishedJob, hashed: FinishedJob) -> FinishedJob {
    let has_same_trace = [0, hashed.result.trace_hash].contains(&unhashed.result.trace_hash);
    if (has_same_trace && have_same_verdict(&unhashed.result, &hashed.result))
        || hashed.result.verdict.check == NOT_REPEATABLE
    {
        hashed
    } else {
        reconcile(unhashed, hashed)
    }
}

/// Whether two runs ended with the same class and fingerprint, at the same step of their traces.
pub fn have_same_verdict(first: &Outcome, second: &Outcome) -> bool {
    first.verdict.class == second.verdict.class
        && first.verdict.fingerprint == second.verdict.fingerprint
        && first.verdict.step == second.verdict.step
}

/// Whether both runs were stopped by the run timeout, or both by the disk space limit.
fn hit_same_real_time_limit(first: &Outcome, second: &Outcome) -> bool {
    let hit = |run: &Outcome, limit: &str| run.verdict.class == Class::Harness && run.verdict.check == limit;
    REAL_TIME_LIMIT_CHECKS.iter().any(|limit| hit(first, limit) && hit(second, limit))
}

/// Combines the results of running one job in two processes.
///
/// If they agree, this returns the first with the report data of the second. If they differ, the job has no verdict.
/// If the second worker was killed, the first result stands and is marked as unconfirmed.
pub fn reconcile(first: FinishedJob, second: FinishedJob) -> FinishedJob {
    if second.is_killed {
        return first.into_unconfirmed(UNCONFIRMED_NOTE);
    }

    let is_identical =
        have_same_verdict(&first.result, &second.result) && first.result.trace_hash == second.result.trace_hash;
    let is_repeated = is_identical || first.result.fails_alike_with_different_bytes(&second.result);
    if !is_repeated && !hit_same_real_time_limit(&first.result, &second.result) {
        return without_verdict(first, second);
    }
    // Two runs that were stopped in real time got to different points, so their bytes cannot be compared.
    let differing_writes = if is_repeated { first.result.writes_differing_from(&second.result) } else { Vec::new() };

    let operations = if second.history.is_some() { second.involved_operations } else { first.involved_operations };
    let result = Outcome { story: second.result.story.or(first.result.story), differing_writes, ..first.result };
    FinishedJob { result, history: second.history.or(first.history), involved_operations: operations, ..first }
}

/// Whether the timeout stopped `run` before it got further than `other`, so that the host's load can explain why they
/// differ.
fn timed_out_before(run: &Outcome, other: &Outcome) -> bool {
    run.verdict.class == Class::Harness && run.verdict.check == RUN_TIMEOUT && run.stats.steps <= other.stats.steps
}

/// Builds the result for a job whose two runs differed. Its detail describes both of them.
fn without_verdict(first: FinishedJob, second: FinishedJob) -> FinishedJob {
    let has_timed_out =
        timed_out_before(&first.result, &second.result) || timed_out_before(&second.result, &first.result);
    let (check, problem) = if has_timed_out {
        (RUN_TIMEOUT, "one of two runs of the plan took too long; raise --run-timeout, or reduce the load")
    } else if is_failure(first.result.verdict.class) {
        (NOT_REPEATABLE, "a failure did not repeat in a fresh process")
    } else {
        (NOT_REPEATABLE, "a run gave another outcome in a fresh process")
    };
    let mut detail =
        format!("{problem}\nfirst:  {}\nsecond: {}", describe_outcome(&first.result), describe_outcome(&second.result));
    if !has_timed_out && !worker::can_fix_addresses() {
        detail += RANDOM_ADDRESSES;
    }

    let mut result = Outcome::harness(check, detail);
    if !has_timed_out {
        result.differing_writes = first.result.writes_differing_from(&second.result);
    }
    result.last_events = first.result.last_events;
    result.timeline = first.result.timeline;
    // The run may never fail again, so keep the snapshot of its disks, from which the `open` command starts.
    if first.result.state.is_some() || first.state_file.is_some() {
        result.state = first.result.state;
        result.notes = first.result.notes;
    } else {
        result.state = second.result.state;
        result.notes = second.result.notes;
    }
    FinishedJob { state_file: first.state_file, ..FinishedJob::new(first.number, result, first.stderr) }
}

/// Describes a run by its verdict, trace step and trace hash, to show how it differs from another run of the same plan.
fn describe_outcome(result: &Outcome) -> String {
    let Outcome { verdict, trace_hash, .. } = result;
    let failure =
        if verdict.check.is_empty() { String::new() } else { format!(" `{}` {}", verdict.check, verdict.detail) };
    format!("{}{failure} at step {}, trace {trace_hash:016x}", verdict.class, verdict.step)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a finished job that has no verdict, with this message and trace hash.
    fn done(detail: &str, trace_hash: u64) -> FinishedJob {
        let result = Outcome { trace_hash, ..Outcome::harness("check", detail) };
        FinishedJob::new(3, result, "text".to_owned())
    }

    #[test]
    fn unhashed_failure_must_reproduce_with_hashing() {
        let both = reconcile_with_hashed(done("broken", 0), done("broken", 7));
        assert_eq!((both.result.verdict.check.as_str(), both.result.trace_hash), ("check", 7));
        let mut passes = done("", 7);
        passes.result.verdict.class = Class::Pass;
        assert_eq!(reconcile_with_hashed(done("broken", 0), passes).result.verdict.check, NOT_REPEATABLE);
    }

    #[test]
    fn two_timed_out_runs_may_have_different_traces() {
        let stopped = |detail, trace_hash| {
            FinishedJob::new(3, Outcome { trace_hash, ..Outcome::harness(RUN_TIMEOUT, detail) }, String::new())
        };
        assert_eq!(reconcile(stopped("a is busy", 7), stopped("b is busy", 8)).result.verdict.detail, "a is busy");
    }

    #[test]
    fn one_timeout_is_a_divergence_only_if_that_run_got_further() {
        let ended = |class, check, steps| {
            let mut result = Outcome::harness(check, "text");
            (result.verdict.class, result.stats.steps) = (class, steps);
            FinishedJob::new(3, result, String::new())
        };
        for (steps, check) in [(0, RUN_TIMEOUT), (99, RUN_TIMEOUT), (101, NOT_REPEATABLE)] {
            for class in [Class::Pass, Class::Safety] {
                let stopped = || ended(Class::Harness, RUN_TIMEOUT, steps);
                let complete = || ended(class, "check", 100);
                for both in [reconcile(stopped(), complete()), reconcile(complete(), stopped())] {
                    assert_eq!(
                        (both.result.verdict.class, both.result.verdict.check.as_str()),
                        (Class::Harness, check)
                    );
                }
            }
        }
    }

    #[test]
    fn reproduced_failure_keeps_its_verdict() {
        let both = reconcile(done("broken", 7), done("broken", 7));
        assert_eq!((both.number, both.result.verdict.check.as_str()), (3, "check"));
    }

    #[test]
    fn failure_that_does_not_reproduce_has_no_verdict() {
        for other in [done("broken", 8), done("whole", 7)] {
            let mut first = done("broken", 7);
            first.result.state = Some("files".to_owned());
            let both = reconcile(first, other);
            assert_eq!(both.result.state.as_deref(), Some("files"));
            assert_eq!(both.result.verdict.class, Class::Harness);
            assert_eq!(both.result.verdict.check, "not-repeatable");
            assert!(both.result.verdict.detail.contains("`check` broken"), "{}", both.result.verdict.detail);
        }
    }

    #[test]
    fn failure_is_unconfirmed_if_its_second_run_is_killed() {
        let killed = FinishedJob { is_killed: true, ..done("worker-lost", 0) };
        let both = reconcile(done("broken", 7), killed);
        assert_eq!((both.result.verdict.detail.as_str(), both.result.trace_hash), ("broken", 7));
        assert!(both.is_unconfirmed && both.stderr.starts_with("text\nreenact: not reproduced: "), "{}", both.stderr);
    }
}
