//! `list functions`: the names that steps can wait for. They come from the programs that a start of the system runs.

use std::collections::BTreeSet;

use harness::{
    Plan,
    plan::{Nanos, vocabulary::HAND_WRITTEN},
    registry::{Entry, List},
};

use crate::{
    run::counts::{self, Wish},
    spec::{Installed, SystemFile, knobs},
};

/// The list without a system file.
pub const LIST: List = List {
    name: "functions",
    entries: || {
        let line = r#"{ on = { fact = "enters", function = "NAME" }, within = "5s", do = "hold", for = "50ms" }"#;
        vec![Entry::new("NAME", "`list functions SYSTEM.toml` shows the functions of the system's programs.", line)]
    },
};

/// The reason why a system has no list of functions.
#[derive(Debug, thiserror::Error)]
pub enum ListError {
    /// The text is the message of the failed start.
    #[error("cannot list the functions, because the system does not start: {0}")]
    NoStart(String),
    #[error("{}", counts::NO_CODE)]
    NoCode,
}

/// The functions of a system, each with its file. A pattern also searches all libraries and runtimes.
pub fn of(system: &SystemFile, pattern: Option<&str>) -> Result<Vec<Entry>, ListError> {
    let mut plan = Plan::<Installed>::new(HAND_WRITTEN, 0, system.clone());
    plan.knobs.set(knobs::TIME, Nanos::millis(1));
    let further = pattern.map(|_| "*".to_owned()).into_iter().collect();
    let covered = counts::cover(&plan, &Wish { further, is_list: true, ..Wish::default() });
    if let Some(problem) = covered.problem {
        return Err(ListError::NoStart(problem));
    }
    let mut rows = BTreeSet::<(&str, &str)>::new();
    for ((path, _), all) in &covered.described {
        let all = all.iter().filter(|function| pattern.is_some() || !function.is_of_runtime);
        let names = all.flat_map(|function| [&function.name].into_iter().chain(&function.aliases));
        let wanted = names.filter(|name| pattern.is_none_or(|pattern| functions::matches(pattern, name)));
        rows.extend(wanted.map(|name| (&path[..], &name[..])));
    }
    match pattern {
        None if rows.is_empty() => Err(ListError::NoCode),
        _ => Ok(rows.into_iter().map(|(path, name)| Entry::new(name, path, "")).collect()),
    }
}
