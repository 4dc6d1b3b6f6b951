//! `list scenarios SYSTEM.toml`: the scenario `faults`, and those that the system file adds.

use harness::{System as _, event::path_matches, registry::Entry, system::Setup as _};

use crate::{
    search::FAULTS,
    spec::{Installed, SystemFile, operator::UPGRADE},
};

/// Returns the rows whose names match the pattern.
pub fn of(system: &SystemFile, pattern: Option<&str>) -> Vec<Entry> {
    let entry = |name: String| {
        let doc = match &name[..] {
            _ if name == FAULTS.name => FAULTS.doc,
            UPGRADE => "Faults during an upgrade, and during its rollback if the file allows one.",
            _ => "Faults during the admin table of this name.",
        };
        let line = format!("{} run SYSTEM.toml {name}", Installed::command());
        Entry::new(name, doc, line)
    };
    let names = [FAULTS.name.to_owned()].into_iter().chain(system.scenarios());
    names.filter(|name| pattern.is_none_or(|pattern| path_matches(pattern, name))).map(entry).collect()
}
