//! `list`: shows the tables of the system, such as its scenarios and checkers.

use std::path::PathBuf;

use clap::builder::PossibleValuesParser;

use crate::{
    any::{AnySystem, Systems},
    cli::{
        called, exit,
        input::{self, Refused},
        output,
        tested::Tested,
    },
    event::path_matches,
    registry::{Entry, SYSTEM_FILE},
};

/// Arguments of `list`.
#[derive(clap::Args)]
pub struct Args {
    /// The list to show
    what: String,
    /// Shows the list for this system file or plan [default: for every system of the program]
    #[arg(value_name = "SYSTEM.toml")]
    system: Option<PathBuf>,
    /// Shows only the rows whose names match this pattern; `*` matches any text
    #[arg(long, value_name = "PATTERN")]
    matching: Option<String>,
    /// Prints a JSON array, for one system
    #[arg(long)]
    json: bool,
}

/// Adds the names of the lists to the command, so that the help text shows them.
pub fn with_names(command: clap::Command, systems: Systems) -> clap::Command {
    let mut names = Vec::new();
    for list in systems.iter().flat_map(|system| system.typed.lists()) {
        if !names.contains(&list.name) {
            names.push(list.name);
        }
    }
    // `mut_arg` would move the argument behind the system file.
    command
        .mut_args(|arg| if arg.get_id() == "what" { arg.value_parser(PossibleValuesParser::new(&names)) } else { arg })
}

/// Prints one list.
pub fn list(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let mut file = SYSTEM_FILE.to_owned();
    let mut setup = None;
    let chosen: Vec<&AnySystem> = match &args.system {
        None => systems.iter().collect(),
        Some(path) => match Tested::of_file(systems, Some(path)) {
            Ok(tested) => {
                file = called::word(path);
                setup = tested.setup().cloned();
                vec![tested.system]
            }
            Err(refused) => vec![setup.insert(input::any_plan_file(systems, path).map_err(|_| refused)?).system],
        },
    };
    let mut lists: Vec<_> =
        chosen.iter().filter_map(|system| Some((system.name, entries(system, &args.what)?))).collect();
    if lists.is_empty() {
        return Err(Refused(format!("the system of this file has no list `{}`; leave out the file", args.what)).into());
    }
    let pattern = args.matching.as_deref();
    match setup.and_then(|setup| setup.system.backend.list(&setup, &args.what, pattern)) {
        Some(entries) => lists[0].1 = entries.map_err(anyhow::Error::msg)?,
        None => lists.iter_mut().for_each(|(_, entries)| {
            entries.retain(|entry| pattern.is_none_or(|pattern| path_matches(pattern, &entry.name)));
        }),
    }
    for entry in lists.iter_mut().flat_map(|(_, entries)| entries) {
        entry.line = entry.line.replace(SYSTEM_FILE, &file);
    }
    if args.json {
        output::print(&format!("{}\n", serde_json::to_string_pretty(&lists[0].1)?));
        return Ok(exit::PASSED);
    }
    lists.retain(|(_, entries)| !entries.is_empty());
    for (name, entries) in &lists {
        let title =
            if lists.len() > 1 { format!("=== {} of the system `{name}` ===\n\n", args.what) } else { String::new() };
        output::print(&(title + &entries.iter().map(show).collect::<String>()));
    }
    Ok(exit::PASSED)
}

/// The rows of a list, if the system has it.
pub fn entries(system: &AnySystem, name: &str) -> Option<Vec<Entry>> {
    system.typed.lists().into_iter().find(|list| list.name == name).map(|list| (list.entries)())
}

fn show(entry: &Entry) -> String {
    // A list without lines to copy may have thousands of rows, so each row gets only one line.
    if entry.line.is_empty() {
        return format!("{}\t{}\n", output::text::inline(&entry.name), output::text::inline(&entry.doc));
    }
    let mut text = format!("{}\n    {}\n", entry.name, entry.doc);
    for (key, value) in &entry.details {
        text.push_str(&format!("    {key}: {value}\n"));
    }
    text.push_str(&format!("    > {}\n\n", entry.line));
    text
}
