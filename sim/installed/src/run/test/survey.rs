//! Surveys a test's project once for all runs of a command.

use std::{convert::Infallible, fs};

use harness::Plan;
use machine::Survey;

use super::compile::invocation_id;
use crate::{
    run::cache,
    spec::{Installed, project_files},
};

/// Finds the directories of the project that runs of `plan` mount without looking into them.
pub(in crate::run) fn for_plan(plan: &Plan<Installed>) -> Survey {
    if plan.setup.standalone_test().is_none() || plan.setup.shell().is_none() {
        return Survey::default();
    }
    // The run itself reports a missing project.
    let Ok(project) = fs::canonicalize(&plan.setup.directory) else { return Survey::default() };
    let survey = || Survey::new(&project, project_files::is_hidden_from_shell_test);
    let Ok(command) = invocation_id() else { return survey() };
    let identity = ("survey", command, project.as_os_str());
    let Ok((shared, _)) = cache::share::<_, Infallible>(&identity, || Ok((survey(), machine::Attachment::default())));
    shared
}
