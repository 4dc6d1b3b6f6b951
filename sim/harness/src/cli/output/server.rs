//! Results for CI servers: a JUnit file if `--junit` names one, and annotations and a job summary
//! if GitHub runs the job.

use std::path::PathBuf;

use super::{case::Case, github, junit};
use crate::cli::{campaign::keep, input};

/// Arguments for CI servers.
// clap names a group after the type, and the commands have a group `Args` of their own.
#[derive(clap::Args)]
#[group(skip)]
pub struct Args {
    /// Also writes the results as a JUnit file
    #[arg(long, value_name = "FILE.xml")]
    junit: Option<PathBuf>,
}

/// The CI server of this job, if there is one.
pub struct Server {
    junit: Option<PathBuf>,
    job: github::Job,
}

impl Args {
    /// Checks the arguments before the first run.
    pub fn server(&self) -> Result<Server, input::Refused> {
        if let Some(path) = &self.junit {
            input::out_file("--junit", path)?;
        }
        Ok(Server { junit: self.junit.clone(), job: github::Job::of(|name| std::env::var(name).ok()) })
    }
}

impl Server {
    /// Whether the server wants runs that passed, too.
    pub fn wants_all(&self) -> bool {
        self.junit.is_some()
    }

    /// Reports all cases. `table` is the text of the totals.
    pub fn report(&self, title: &str, table: &str, cases: &[Case]) -> anyhow::Result<()> {
        self.report_with_runs(title, table, cases, Vec::new())
    }

    /// Reports the cases of a test. The JUnit file also lists `runs`, which would only repeat the job's annotations.
    pub(crate) fn report_with_runs(
        &self,
        title: &str,
        table: &str,
        cases: &[Case],
        runs: Vec<Case>,
    ) -> anyhow::Result<()> {
        if let Some(path) = &self.junit {
            let all: Vec<Case> = cases.iter().cloned().chain(runs).collect();
            keep::write(path, &junit::text(&all)?)?;
        }
        self.job.report(title, table, cases)
    }
}
