//! Keeps the values of a compose file's variables out of plans, and reads them again for each run.
//!
//! The text of a system has a reference for each. Only the process of a run and `open` see the values.

mod mask;
mod parts;

use std::{env, path::Path};

use compose::{Reference, Variables};
use harness::{Plan, plan::field::quote};

use super::{Installed, SystemError, SystemFile, operations::Lines, steps::Action};

pub use self::{mask::Mask, parts::Secret};

/// The variables of this process.
pub fn environment() -> Variables {
    env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?))).collect()
}

fn references(text: &str, folder: &Path) -> Vec<Reference> {
    if text.contains("${env") { compose::references(text, folder, &environment()) } else { Vec::new() }
}

/// A text in TOML with the present values in place of its references.
pub fn with_values(text: &str, folder: &Path) -> Result<String, SystemError> {
    references(text, folder).iter().try_fold(text.to_owned(), |text, reference| {
        let mut value = String::new();
        quote(reference.value.as_ref().ok_or_else(|| missing(reference))?, &mut value);
        Ok(text.replace(&reference.text, &value[1..value.len() - 1]))
    })
}

fn missing(Reference { name, file, is_of_environment, .. }: &Reference) -> SystemError {
    SystemError::MissingVariable { name: name.clone(), file: file.clone(), is_of_environment: *is_of_environment }
}

/// The system as a run needs it.
pub fn revealed(system: &SystemFile) -> Result<SystemFile, SystemError> {
    let text = with_values(&system.text, Path::new(&system.folder))?;
    if text == system.text {
        return Ok(system.clone());
    }
    let read = SystemFile::read_text(&text, &system.folder, false);
    read.map_err(|error| SystemError::WrongVariable(Box::new(error.problem)))
}

/// Returns a text that is not TOML with the present values in place of its references.
pub fn in_plain_text(text: &str, system: &SystemFile) -> String {
    replaced(text, &references(text, Path::new(&system.folder)))
}

fn replaced(text: &str, references: &[Reference]) -> String {
    let known = references.iter().filter_map(|reference| Some((&reference.text, reference.value.as_ref()?)));
    known.fold(text.to_owned(), |text, (reference, value)| text.replace(reference, value))
}

/// Puts the present values in place of the references in the operations of a plan.
pub fn reveal_operations(plan: &mut Plan<Installed>) {
    let lines = plan.steps.iter().flat_map(|step| step.action.operations());
    let text: String = lines.flat_map(|line| [&line.0, "\n"]).collect();
    let all = references(&text, Path::new(&plan.setup.folder));
    for step in plan.steps.iter_mut().filter(|_| !all.is_empty()) {
        let lines = match &mut step.action {
            Action::Apply { operations: Lines(lines) } => &mut lines[..],
            Action::Begin { operation } => std::slice::from_mut(operation),
            _ => continue,
        };
        lines.iter_mut().for_each(|line| line.0 = replaced(&line.0, &all));
    }
}

/// Returns a text with `*` in the place of each reference, as a fingerprint has it for a secret.
pub fn as_pattern(text: &str, folder: &Path) -> String {
    references(text, folder).iter().fold(text.to_owned(), |text, reference| text.replace(&reference.text, "*"))
}

/// Returns the name of each setting that has the value which its reference stands for, with the hash in that reference.
/// A secret is no setting: each member of a team may have another one.
pub fn hashes(text: &str, folder: &Path) -> Vec<(String, String)> {
    let is_setting = |it: &Reference| it.value.as_ref().is_some_and(|value| !compose::is_secret(&it.name, value));
    let unchanged = references(text, folder).into_iter().filter(|it| is_setting(it) && !it.has_changed);
    unchanged.filter_map(|it| Some((it.name, it.text.split(':').nth(2)?.to_owned()))).collect()
}

/// A sentence for each variable that has another value than when the plan was made.
pub fn changes(system: &SystemFile) -> Vec<String> {
    let changed = references(&system.text, Path::new(&system.folder)).into_iter().filter(|it| it.has_changed);
    let mut names: Vec<String> = changed.map(|reference| reference.name).collect();
    names.sort();
    names.dedup();
    names.iter().map(|name| format!("the variable `{name}` has changed since the plan was kept")).collect()
}
