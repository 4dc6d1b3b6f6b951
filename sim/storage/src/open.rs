//! The `open` command, which opens a failed run's store on the real file system, without the simulated machine.
//!
//! It writes out the files that the power loss left. If the library fails on them here too, the simulated machine is
//! not the cause, and the library's maintainers can use the directory to reproduce the bug.

use std::{
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use harness::{
    Seed,
    cli::{output, state},
    exit,
};

use crate::{
    check::AtomicAndDurable,
    run::{State, reports},
    system::Fact,
    worker::{self, Job, Report},
};

/// Arguments of `open`.
#[derive(clap::Args)]
pub struct Args {
    /// The file `.state` beside the plan of a failure
    #[arg(value_name = "FILE.state")]
    state: PathBuf,
    /// Directory for the files of the store [default: the name of the state, with `.files`]
    #[arg(long, short, value_name = "DIR")]
    out: Option<PathBuf>,
}

impl Args {
    /// Lays out the files, opens the store and judges its contents.
    pub fn open(self) -> anyhow::Result<u8> {
        let state: State = state::read(&self.state)?;
        let folder = self.out.unwrap_or_else(|| self.state.with_extension("files"));
        state::lay_out(state.disk, &folder)?;
        output::print(&format!("The files after the power loss are in {}.\n", folder.display()));
        let problem = judge(Seed::new(state.seed), &state.facts, &open(state.seed, &folder)?);
        match &problem {
            Some(problem) => output::print(&format!("On the real file system, {problem}.\n")),
            None => output::print("On the real file system, the store opens and contains every acknowledged batch.\n"),
        }
        Ok(if problem.is_some() { exit::VIOLATION } else { exit::PASSED })
    }
}

/// The reports of a process that opens and reads the store, and the end of that process.
struct Opened {
    reports: Vec<Report>,
    has_succeeded: bool,
    end: String,
}

fn open(seed: u64, folder: &Path) -> anyhow::Result<Opened> {
    let job = Job { seed, steps: Vec::new(), has_faults: false };
    let output = worker::run_native(folder, &[(".".to_owned(), job)]).context("cannot start the library")?;
    let _ = io::stderr().write_all(output.errors.as_bytes());
    // The library may print lines of its own.
    let reports = output.output.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    let end = output.errors.lines().last().unwrap_or_default().to_owned();
    Ok(Opened { reports, has_succeeded: output.is_success, end })
}

/// The failure of the library, in words.
fn judge(seed: Seed, before: &[Fact], opened: &Opened) -> Option<String> {
    for report in &opened.reports {
        match report {
            Report::Failed { action, error } => return Some(format!("the library cannot {action} the store: {error}")),
            Report::Panicked { message, place } => return Some(format!("the library panics: {message} at {place}")),
            _ => {}
        }
    }
    if !opened.has_succeeded {
        return Some(format!("the library ends its process: {}", opened.end));
    }
    let mut check = AtomicAndDurable::default();
    let read = opened.reports.iter().flat_map(|report| reports::facts_of(seed, report.clone()));
    let violation = before.iter().copied().chain(read).find_map(|fact| check.take(&fact).err())?;
    Some(format!("the store violates its guarantee: {}: {}", violation.rule, violation.detail))
}
