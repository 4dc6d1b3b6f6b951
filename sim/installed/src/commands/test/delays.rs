//! Diagnoses a failing test case, and finds the source line of a race in Python.
//!
//! A run has many stalls. Bisecting the time at which they stop finds the last one that the failure needs. Another run
//! then asks Python for its stacks during that stall. That stall may merely align the threads, and some races need
//! none, so the summary also names the line at which the case fails or hangs.

use std::{path::Path, time::Duration};

use harness::{
    Outcome, Plan,
    cases::cause::{Cause, Diagnosis},
    plan::Nanos,
};

use crate::{
    run::{self, controls::flakiness::Reruns, used::RunNotes},
    runners::python_frames,
    spec::{Installed, knobs},
};

/// Finds out what the failure with this fingerprint depends on. `result` is the result of `plan`. Also
/// returns the number of system calls in the experiments.
pub fn diagnose(
    plan: &Plan<Installed>,
    result: &Outcome,
    fingerprint: &str,
    run_timeout: Duration,
) -> (Diagnosis, u64) {
    let run = |plan: &_| run::run_experiment(plan, result, Some(run_timeout));
    let reruns = Reruns::new(plan, result, &run);
    let (mut diagnosis, shortest) = reruns.diagnose(fingerprint);
    let may_be_race = matches!(diagnosis.cause, Cause::Race | Cause::Inconclusive) && diagnosis.delay.is_some();
    if may_be_race {
        let mut clauses = Vec::from_iter(diagnosis.why.take());
        if let Some(failure) = result.failures.iter().find(|failure| failure.fingerprint == fingerprint)
            && let Ok(project) = Path::new(&plan.setup.directory).canonicalize()
            && let Some(line) = failing_python_line(&failure.quoted, &project)
        {
            clauses.push(format!("it fails at {line}"));
        } else if result.verdict.fingerprint == fingerprint
            && let Some(notes) = RunNotes::from_result(result).test.filter(|notes| !notes.python_lines.is_empty())
        {
            clauses.push(format!("it hangs at {}", notes.python_lines.join(" and ")));
        }
        if diagnosis.delay > Some(Nanos::ZERO) {
            clauses.extend(describe_python_lines(&reruns, &shortest, fingerprint));
        }
        diagnosis.why = Some(clauses.join("; ")).filter(|why| !why.is_empty());
    }
    (diagnosis, reruns.spent_calls())
}

/// Returns the project's innermost line in a traceback from Python or pytest.
fn failing_python_line(traceback: &str, project: &Path) -> Option<String> {
    traceback.lines().rev().find_map(|line| python_frames::project_line(line, project))
}

/// Says at which lines Python's threads are during the last stall that the failure needs.
fn describe_python_lines(reruns: &Reruns<'_>, plan: &Plan<Installed>, fingerprint: &str) -> Option<String> {
    let test_notes = |plan: &_| RunNotes::from_result(&reruns.result(plan)).test;
    let ending_after = |stall_ns: u64| {
        let mut plan = plan.clone();
        plan.knobs.set(knobs::DELAYS_END, Nanos(stall_ns + 1).min(knobs::DAY));
        plan
    };
    let stalls = test_notes(plan)?.python_stalls_ns;
    let last_needed = stalls.partition_point(|stall_ns| !reruns.fails(&ending_after(*stall_ns), fingerprint));
    let mut observed = ending_after(*stalls.get(last_needed)?);
    observed.knobs.set(knobs::PYTHON_LINES, true);
    let lines = test_notes(&observed)?.python_lines;
    (!lines.is_empty()).then(|| format!("during the deciding stall, threads are at {}", lines.join(" and ")))
}
