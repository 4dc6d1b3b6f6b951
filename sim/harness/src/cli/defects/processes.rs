//! Runs the searches of the `defects` command in child processes, each of which measures its own CPU time.
//!
//! A child is this executable, started with the hidden `--from` option. It prints one line of JSON per search.

use std::{
    path::PathBuf,
    process::Stdio,
    sync::{Mutex, PoisonError},
};

use super::search::{Search, SearchLimits};
use crate::cli::output::progress;

/// A request to run random plans with one historic bug enabled, until one of them catches it.
pub struct SearchTask {
    /// The system file to pass to the child process, if the command has one.
    pub system_file: Option<PathBuf>,
    /// The ID of the bug to enable.
    pub defect: String,
    pub limits: SearchLimits,
}

/// Searches for the historic bug of each task, in up to `jobs` parallel child processes.
///
/// Returns one result per task, in order, and the errors of the searches whose process failed. The result of such a
/// search is `None`.
pub fn run_searches(tasks: Vec<SearchTask>, jobs: usize) -> (Vec<Option<Search>>, Vec<anyhow::Error>) {
    let bar = progress::bar(tasks.len() as u64);
    // Adjacent tasks with equal limits can share a process. Large groups are split, so that all threads get work.
    let groups = tasks.chunk_by(|one, other| one.limits == other.limits);
    let batch_size = tasks.len().div_ceil(jobs);
    let batches = groups.flat_map(|group| group.chunks(batch_size));
    let pending_batches = Mutex::new(batches.enumerate());
    let finished = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..jobs.min(tasks.len()) {
            scope.spawn(|| {
                loop {
                    let next_batch = pending_batches.lock().unwrap_or_else(PoisonError::into_inner).next();
                    let Some((index, batch)) = next_batch else { return };
                    let results = run_batch(batch);
                    finished.lock().unwrap_or_else(PoisonError::into_inner).push((index, results));
                    bar.inc(batch.len() as u64);
                }
            });
        }
    });
    bar.finish_and_clear();

    let mut finished = finished.into_inner().unwrap_or_else(PoisonError::into_inner);
    finished.sort_by_key(|(index, _)| *index);
    let mut searches = Vec::new();
    let mut errors = Vec::new();
    for result in finished.into_iter().flat_map(|(_, results)| results) {
        match result {
            Ok(search) => searches.push(Some(search)),
            Err(error) => {
                searches.push(None);
                errors.push(error);
            }
        }
    }
    (searches, errors)
}

/// Performs several searches in one child process, and returns a result for each. A single defect can crash that
/// process, so if it fails, each search is retried in a process of its own.
fn run_batch(tasks: &[SearchTask]) -> Vec<anyhow::Result<Search>> {
    let error = match run_child(tasks) {
        Ok(searches) => return searches.into_iter().map(Ok).collect(),
        Err(error) => error,
    };
    if let [only_task] = tasks {
        let defect = &only_task.defect;
        let first_seed = only_task.limits.first_seed;
        return vec![Err(error.context(format!("the search for {defect} from seed {first_seed} failed")))];
    }
    tasks.chunks(1).flat_map(run_batch).collect()
}

/// Starts one child process for the searches in `tasks`, which must differ only in their defect, and waits for its
/// results. Fails if it does not print one result per task.
fn run_child(tasks: &[SearchTask]) -> anyhow::Result<Vec<Search>> {
    let SearchTask { system_file, limits, .. } = &tasks[0];
    let mut command = crate::invocation::own_command();
    command.arg("defects").arg(crate::pool::worker::exit_with_parent_option());
    command.arg(format!("--from={}", limits.first_seed)).arg(format!("--seconds={}", limits.cpu_seconds_max));
    if let Some(runs) = limits.runs_max {
        command.arg(format!("--runs={runs}"));
    }
    if let Some(check) = &limits.only_check {
        command.arg(format!("--by={check}"));
    }
    for task in tasks {
        command.args(["--defect", &task.defect]);
    }
    command.arg("--").args(system_file);

    let output = command.stdin(Stdio::null()).output()?;
    // A test binary prints lines of its own first.
    let json = &output.stdout[output.stdout.iter().position(|byte| *byte == b'{').unwrap_or(0)..];
    let searches: Vec<Search> = serde_json::Deserializer::from_slice(json).into_iter().map_while(Result::ok).collect();
    let stderr = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(searches.len() == tasks.len(), "{}: {}", output.status, stderr.lines().last().unwrap_or_default());
    Ok(searches)
}
