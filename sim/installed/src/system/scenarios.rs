//! The `list scenarios SYSTEM.toml` command.
//!
//! A scenario is a named generator of plans. Every system has the `faults` scenario. Its system file can add one for
//! upgrades, and one for each `[admin.NAME]` task.

use harness::{System as _, event::path_matches, registry::Entry, system::Setup as _};

use crate::{
    search::FAULTS,
    spec::{Installed, SystemFile, operator::UPGRADE_SCENARIO},
};

/// Returns a row for each of the system's scenarios (plan generators) whose name matches `pattern`, with a description
/// and the command that runs it.
pub fn list_scenarios(system: &SystemFile, pattern: Option<&str>) -> Vec<Entry> {
    let to_entry = |name: String| {
        let description = match name.as_str() {
            _ if name == FAULTS.name => FAULTS.doc,
            UPGRADE_SCENARIO => "Faults during an upgrade, and during its rollback if the file allows one.",
            _ => "Faults during the admin table of this name.",
        };
        let command = format!("{} run SYSTEM.toml {name}", harness::called::command(Installed::COMMAND));
        Entry::new(name, description, command)
    };
    let names = [FAULTS.name.to_owned()].into_iter().chain(system.scenarios());
    names.filter(|name| pattern.is_none_or(|pattern| path_matches(pattern, name))).map(to_entry).collect()
}
