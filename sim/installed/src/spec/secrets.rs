//! Keeps the values of compose variables, which may be secrets, out of plans.
//!
//! A system file that was translated from a compose file contains a *reference* in place of each value. The reference
//! holds the variable's name, an outline of its value, and the file that can set it. This module expands references
//! with the host's current values. Only the process that executes a run, and the `open` command, see the result.
//!
//! Programs may print these values, so `mask` also removes them from the output of a run.

mod event_file;
mod fingerprints;
mod large_files;
mod mask;
mod parts;

use std::{collections::BTreeSet, env, path::Path};

use compose::{Reference, Variables};
use harness::{Plan, plan::field::quoted};

use super::{Installed, SystemError, SystemFile, operations::Lines, steps::Action};

pub use self::{
    event_file::hide_in_event_file,
    mask::{Mask, SECRETS_DIRECTORY},
    parts::Secret,
};

/// Returns the environment variables of this process, skipping any whose name or value is not UTF-8.
pub fn process_environment() -> Variables {
    env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?))).collect()
}

/// Finds the references to compose variables in `text`, and looks up their current values in the environment and in env
/// files. The paths of those files are relative to `directory`.
fn find_references(text: &str, directory: &Path) -> Vec<Reference> {
    // Most texts have none, so avoid reading the environment and `.env` for them.
    if text.contains("${env") { compose::references(text, directory, &process_environment()) } else { Vec::new() }
}

/// Replaces each reference to a compose variable in TOML text with the variable's current value, escaped for a quoted
/// string. Fails if a variable is not set.
pub fn expand_in_toml(text: &str, directory: &Path) -> Result<String, SystemError> {
    let mut expanded = text.to_owned();
    for reference in find_references(text, directory) {
        let Some(value) = &reference.value else {
            return Err(SystemError::MissingVariable {
                name: reference.name,
                file: reference.file,
                may_be_in_environment: reference.is_of_environment,
            });
        };
        // The reference is already inside a string, so drop the surrounding quotes.
        let escaped = quoted(value);
        expanded = expanded.replace(&reference.text, &escaped[1..escaped.len() - 1]);
    }
    Ok(expanded)
}

/// Returns a copy of the system file with the current values of compose variables in place of their references, as a
/// run needs it. The result may contain secrets, so it must not be saved.
pub fn revealed(system: &SystemFile) -> Result<SystemFile, SystemError> {
    let text = expand_in_toml(&system.text, Path::new(&system.directory))?;
    if text == system.text {
        return Ok(system.clone());
    }
    SystemFile::parse_for_plan(&text, &system.directory)
        .map_err(|error| SystemError::InvalidWithVariables(Box::new(error.problem)))
}

/// Replaces each reference to a compose variable in `text` with the variable's current value, without any escaping. A
/// reference to a variable that is not set stays as it is.
pub fn expand_in_plain_text(text: &str, system: &SystemFile) -> String {
    substitute(text, &find_references(text, Path::new(&system.directory)))
}

/// Replaces these references to compose variables in `text` with their values. Those without a value are skipped.
fn substitute(text: &str, references: &[Reference]) -> String {
    let mut text = text.to_owned();
    for reference in references {
        if let Some(value) = &reference.value {
            text = text.replace(&reference.text, value);
        }
    }
    text
}

/// Replaces references to compose variables with their current values, in the operations of a plan's `apply` and
/// `begin` steps.
pub fn reveal_operations(plan: &mut Plan<Installed>) {
    let operations = plan.steps.iter().flat_map(|step| step.action.operations());
    let text: String = operations.flat_map(|line| [&line.0, "\n"]).collect();
    let references = find_references(&text, Path::new(&plan.setup.directory));
    if references.is_empty() {
        return;
    }

    for step in &mut plan.steps {
        let lines = match &mut step.action {
            Action::Apply { operations: Lines(lines) } => &mut lines[..],
            Action::Begin { operation } => std::slice::from_mut(operation),
            _ => continue,
        };
        for line in lines {
            line.0 = substitute(&line.0, &references);
        }
    }
}

/// Replaces each reference to a compose variable in `text` with `*`, which is also what a fingerprint shows in place of
/// a secret. Texts can then be compared regardless of the variables' values.
pub fn references_to_wildcards(text: &str, directory: &Path) -> String {
    let mut pattern = text.to_owned();
    for reference in find_references(text, directory) {
        pattern = pattern.replace(&reference.text, "*");
    }
    pattern
}

/// Returns the name of each compose variable that `system` refers to, and the outline of its current value. A later
/// pass counts as a fix only if it ran with the same outlines as the failure.
///
/// Secrets are skipped, because they are not settings: each member of a team may have a different one.
pub fn setting_outlines(system: &SystemFile) -> Vec<(String, String)> {
    let outline = |Reference { name, value, file, .. }| {
        // A `Cluster` passes its variables without a file, and does not say which are secrets.
        let value = value.filter(|value| file.is_some() && !compose::is_secret(&name, value))?;
        Some((name, compose::outline(&value)))
    };
    find_references(&system.text, Path::new(&system.directory)).into_iter().filter_map(outline).collect()
}

/// Whether the plans of `system` leave out values that its programs get.
pub fn withholds_values(system: &SystemFile) -> bool {
    system.shell().is_some()
        || system.text.contains(SECRETS_DIRECTORY)
        || !find_references(&system.text, Path::new(&system.directory)).is_empty()
}

/// Returns a message for each compose variable whose outline has changed since the plan was created.
pub fn changed_variable_messages(system: &SystemFile) -> Vec<String> {
    let changed: BTreeSet<String> = find_references(&system.text, Path::new(&system.directory))
        .into_iter()
        .filter(|Reference { outline, value, .. }| {
            outline.as_ref().zip(value.as_ref()).is_some_and(|(earlier, value)| *earlier != compose::outline(value))
        })
        .map(|reference| reference.name)
        .collect();
    changed.iter().map(|name| format!("the variable `{name}` has changed since the plan was kept")).collect()
}
