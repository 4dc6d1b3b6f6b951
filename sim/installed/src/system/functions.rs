//! The `list functions` command, which prints the names of the functions that a plan's steps can wait for.
//!
//! It starts the system once in the simulation, to find out which programs and libraries its nodes run.

use std::collections::BTreeSet;

use harness::{
    Plan,
    plan::{Nanos, vocabulary::HAND_WRITTEN},
    registry::{Entry, List},
};

use crate::{
    run::counts::{self, CoverageRequest},
    spec::{Installed, SystemFile, knobs},
};

/// The output of `list functions` when no system file is given: a single placeholder row with an example step.
pub const LIST: List = List {
    name: "functions",
    entries: || {
        let example = r#"{ on = { fact = "enters", function = "NAME" }, within = "5s", do = "hold", for = "50ms" }"#;
        vec![Entry::new("NAME", "`list functions SYSTEM.toml` shows the functions of the system's programs.", example)]
    },
};

/// The reason why `list functions` cannot list the functions of a system's programs.
#[derive(Debug, thiserror::Error)]
pub enum ListError {
    /// The run that should start the system failed, with this message.
    #[error("cannot list the functions, because the system does not start: {0}")]
    StartFailed(String),
    /// The nodes run no compiled program, but only interpreted code such as Java or Python.
    #[error("{}", counts::NO_CODE)]
    NoCode,
}

/// Starts the system once, and returns a row for each function name or alias in its programs, with the file's path.
///
/// With a `pattern`, it lists only the matching names, but also searches all shared libraries and language runtimes.
pub fn list_functions(system: &SystemFile, pattern: Option<&str>) -> Result<Vec<Entry>, ListError> {
    let seed = 0;
    let mut plan = Plan::<Installed>::new(HAND_WRITTEN, seed, system.clone());
    plan.knobs.set(knobs::TIME, Nanos::millis(1));
    let library_patterns = if pattern.is_some() { vec!["*".to_owned()] } else { Vec::new() };
    let covered = counts::run_coverage(
        &plan,
        &CoverageRequest { extra_file_patterns: library_patterns, is_list_only: true, ..CoverageRequest::default() },
    );
    if let Some(problem) = covered.problem {
        return Err(ListError::StartFailed(problem));
    }

    let mut rows = BTreeSet::<(&str, &str)>::new();
    for ((path, _), file_functions) in &covered.described {
        for function in file_functions {
            for name in [&function.name].into_iter().chain(&function.aliases) {
                let is_listed = match pattern {
                    Some(pattern) => functions::matches(pattern, name),
                    None => !function.is_in_runtime,
                };
                if is_listed {
                    rows.insert((path, name));
                }
            }
        }
    }

    if pattern.is_none() && rows.is_empty() {
        return Err(ListError::NoCode);
    }
    Ok(rows.into_iter().map(|(path, name)| Entry::new(name, path, "")).collect())
}
