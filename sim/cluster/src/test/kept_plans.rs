//! Sorts the plans in a directory of `Cluster::regressions` by their simulator.

use std::{
    ffi::OsString,
    fs, io,
    path::{Path, PathBuf},
};

use runs::plan::{self, Fields, PlanError, Vocabulary};

/// The simulator that is about to replay the plans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runner {
    /// Tasks on madsim.
    Madsim,
    /// Real processes, for a cluster that madsim can run too.
    Processes,
    /// Real processes, for a cluster that needs them.
    OnlyProcesses,
}

/// The plans in one directory.
#[derive(Debug, Default)]
pub struct KeptPlans {
    /// The paths to replay.
    pub arguments: Vec<OsString>,
    /// A description of each plan of the other simulator.
    pub left_out: Vec<String>,
}

impl KeptPlans {
    /// Reads each TOML file. The error names one that neither simulator can run.
    pub fn find(directory: &Path, runner: Runner) -> Result<Self, String> {
        let unreadable = |path: &Path, error| format!("cannot read {}: {error}", path.display());
        let files = toml_files(directory).map_err(|error| unreadable(directory, error))?;
        if files.is_empty() {
            return Err(format!("the directory {} has no plan; add one, or remove `regressions`", directory.display()));
        }

        let mut plans = Self::default();
        for path in files {
            let bytes = fs::read(&path).map_err(|error| unreadable(&path, error))?;
            let read = |text: String| plan::read_file(&text, "the plan", &Vocabulary::default(), is_for_processes);
            let invalid =
                |error: PlanError| error.render(&path.display().to_string(), &String::from_utf8_lossy(&bytes));
            match (plan::decode_utf8(&bytes).and_then(read).map_err(invalid)?, runner) {
                (false, Runner::OnlyProcesses) => {
                    let path = path.display();
                    return Err(format!("{path} is a plan for madsim, which cannot run this cluster; move it away"));
                }
                (true, Runner::Madsim) | (false, Runner::Processes) => {
                    plans.left_out.push(format!("the plan {}", path.display()));
                }
                _ => plans.arguments.push(std::path::absolute(&path).unwrap_or(path).into()),
            }
        }
        Ok(plans)
    }
}

fn is_for_processes(plan: &Fields<'_, '_>) -> Result<bool, PlanError> {
    plan.required::<u64>("reenact", Some("reenact = 1"))?;
    Ok(plan.optional::<String>("tests")?.map_or(plan.spot("system").is_some(), |tests| tests == "installed"))
}

fn toml_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in walkdir::WalkDir::new(directory).follow_links(true).sort_by_file_name() {
        let entry = entry?;
        if !entry.file_type().is_dir() && entry.path().extension().is_some_and(|it| it.eq_ignore_ascii_case("toml")) {
            files.push(entry.into_path());
        }
    }
    Ok(files)
}
