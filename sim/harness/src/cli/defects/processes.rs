//! Spreads searches over processes, which measure their CPU time.

use std::{
    path::PathBuf,
    process::{Command, Stdio},
    sync::{Mutex, PoisonError},
};

use super::search::Search;
use crate::cli::output::progress;

/// A search to do.
pub struct Task {
    /// The system file.
    pub system: Option<PathBuf>,
    pub defect: String,
    pub first: u64,
    pub seconds: u64,
    pub runs: Option<u64>,
    pub by: Option<String>,
}

impl Task {
    /// The arguments of the process, without the defect. Tasks with the same ones can share a process.
    fn arguments(&self) -> Vec<String> {
        let mut all = vec![format!("--from={}", self.first), format!("--seconds={}", self.seconds)];
        all.extend(self.runs.map(|runs| format!("--runs={runs}")));
        all.extend(self.by.as_ref().map(|by| format!("--by={by}")));
        all
    }
}

/// Does the searches. Returns the results in the order of the tasks, and the errors of searches that failed.
pub fn search_all(tasks: Vec<Task>, jobs: usize) -> (Vec<Option<Search>>, Vec<anyhow::Error>) {
    let bar = progress::bar(tasks.len() as u64);
    let alike = tasks.chunk_by(|one, other| one.arguments() == other.arguments());
    let next = Mutex::new(alike.flat_map(|alike| alike.chunks(tasks.len().div_ceil(jobs))).enumerate());
    let done = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..jobs.min(tasks.len()) {
            scope.spawn(|| {
                loop {
                    let next = next.lock().unwrap_or_else(PoisonError::into_inner).next();
                    let Some((number, tasks)) = next else { return };
                    let results = search_together(tasks);
                    done.lock().unwrap_or_else(PoisonError::into_inner).push((number, results));
                    bar.inc(tasks.len() as u64);
                }
            });
        }
    });
    bar.finish_and_clear();
    let mut done = done.into_inner().unwrap_or_else(PoisonError::into_inner);
    done.sort_by_key(|(number, _)| *number);
    let mut errors = Vec::new();
    let results = done.into_iter().flat_map(|(_, results)| results);
    let searches = results.map(|result| result.map_err(|error| errors.push(error)).ok()).collect();
    (searches, errors)
}

/// Does searches in one process. If a defect ends that process, the others get processes of their own.
fn search_together(tasks: &[Task]) -> Vec<anyhow::Result<Search>> {
    match (search_in_process(tasks), tasks) {
        (Ok(searches), _) => searches.into_iter().map(Ok).collect(),
        (Err(error), [Task { defect, first, .. }]) => {
            vec![Err(error.context(format!("the search for {defect} from seed {first} failed")))]
        }
        (Err(_), _) => tasks.chunks(1).flat_map(search_together).collect(),
    }
}

fn search_in_process(tasks: &[Task]) -> anyhow::Result<Vec<Search>> {
    let mut command = Command::new("/proc/self/exe");
    command.arg("defects").arg(crate::cli::worker::parent_option()).args(tasks[0].arguments());
    command.args(tasks.iter().flat_map(|task| ["--defect", &task.defect])).arg("--").args(&tasks[0].system);
    let output = command.stdin(Stdio::null()).output()?;
    let searches: Vec<Search> =
        serde_json::Deserializer::from_slice(&output.stdout).into_iter().map_while(Result::ok).collect();
    let stderr = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(searches.len() == tasks.len(), "{}: {}", output.status, stderr.lines().last().unwrap_or_default());
    Ok(searches)
}
