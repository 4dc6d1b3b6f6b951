//! The files to which `tell` steps append lines for the servers.

use std::{fs::File, io::Write as _};

use crate::{
    run::state::{RunState, Stop, fail},
    spec::steps::StepKind,
};

const VARIABLE: &str = "REENACT_INBOX";

/// The line that each server gets when faults end.
pub const HEAL: &str = "heal";

fn path(run: &RunState<'_>, node: usize) -> Option<String> {
    let is_used = run.plan.steps.iter().any(|step| step.action.step_kind() == StepKind::Tell);
    is_used.then(|| format!("/machine/inbox-{node}"))
}

/// Returns the variable with a node's file, if the plan has such steps. The file exists only once it has a line.
pub fn variable(run: &RunState<'_>, node: usize) -> Option<(String, String)> {
    path(run, node).map(|path| (VARIABLE.to_owned(), path))
}

pub fn append(run: &RunState<'_>, node: usize, line: &str) -> Result<(), Stop> {
    let Some(path) = path(run, node) else { return Ok(()) };
    let file = File::options().create(true).append(true).open(&path);
    file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()))
        .or_else(|error| fail("files", format!("cannot write {path}: {error}")))
}
