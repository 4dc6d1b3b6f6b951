//! Reports results to CI servers: a JUnit file if `--junit` names one, and annotations and a job summary under GitHub
//! Actions.

use std::path::PathBuf;

use super::{case::Case, github, junit};
use crate::{
    campaign::{overwrite::OutputKind, save},
    error::Refused,
};

/// Arguments for CI servers.
// clap names a group after its type, so this one would clash with the `Args` of the command.
#[derive(clap::Args)]
#[group(skip)]
pub struct Args {
    /// Also writes the results as a JUnit file
    #[arg(long, value_name = "FILE.xml")]
    junit: Option<PathBuf>,
}

/// The destinations for CI results: an optional JUnit file, and the GitHub Actions job if there is one.
pub struct Server {
    junit: Option<PathBuf>,
    github_job: github::GithubJob,
}

impl Args {
    /// Returns the destinations for CI results, after checking that the JUnit file can be written and detecting GitHub
    /// Actions. Call it before the first run.
    pub fn server(&self) -> Result<Server, Refused> {
        if let Some(path) = &self.junit {
            OutputKind::Junit.check_destination("--junit", path)?;
        }
        Ok(Server {
            junit: self.junit.clone(),
            github_job: github::GithubJob::from_environment(|name| std::env::var(name).ok()),
        })
    }
}

impl Server {
    /// Whether the caller must also collect cases for passing runs, because a JUnit file lists them.
    pub fn wants_all(&self) -> bool {
        self.junit.is_some()
    }

    /// Writes the JUnit file and reports to GitHub, where these apply. `table` is the text of the totals, for the job
    /// summary.
    pub fn report(&self, title: &str, table: &str, cases: &[Case]) -> anyhow::Result<()> {
        self.report_with_runs(title, table, cases, Vec::new())
    }

    /// Writes `cases` to the JUnit file and reports them to GitHub, where these apply. `runs` are further cases for the
    /// JUnit file only, because on GitHub they would repeat the same annotations.
    pub(crate) fn report_with_runs(
        &self,
        title: &str,
        table: &str,
        cases: &[Case],
        runs: Vec<Case>,
    ) -> anyhow::Result<()> {
        if let Some(path) = &self.junit {
            let junit_cases: Vec<Case> = cases.iter().cloned().chain(runs).collect();
            save::write_atomically(path, &junit::render(&junit_cases)?)?;
        }
        self.github_job.report(title, table, cases)
    }
}
