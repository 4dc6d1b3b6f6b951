//! The `list` command: prints one of a system's lists, such as its scenarios, checkers or steps.

use std::path::PathBuf;

use clap::builder::PossibleValuesParser;

use crate::{
    any::{AnySystem, Systems},
    called,
    cli::{input, output, tested::TestedSystem},
    error::Refused,
    event::path_matches,
    exit,
    registry::{Entry, SYSTEM_FILE_PLACEHOLDER},
    text,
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

/// Sets the names of all systems' lists as the possible values of the `list` command's first argument, so that clap
/// validates it and `--help` shows them.
pub fn with_list_names(command: clap::Command, systems: Systems) -> clap::Command {
    let mut names = Vec::new();
    for list in systems.iter().flat_map(|system| system.typed.lists()) {
        if !names.contains(&list.name) {
            names.push(list.name);
        }
    }
    // `mut_arg` would move this positional argument after the system file.
    command
        .mut_args(|arg| if arg.get_id() == "what" { arg.value_parser(PossibleValuesParser::new(&names)) } else { arg })
}

/// Runs the `list` command: prints the requested list for the system of the given file, or for every system that has
/// such a list.
pub fn list(systems: Systems, args: Args) -> anyhow::Result<u8> {
    // Example commands contain a placeholder for the system file, which is replaced if the user named one.
    let mut file = SYSTEM_FILE_PLACEHOLDER.to_owned();
    let mut setup = None;
    let chosen: Vec<&AnySystem> = match &args.system {
        None => systems.iter().collect(),
        Some(path) => match TestedSystem::from_file(systems, Some(path)) {
            Ok(tested) => {
                file = called::word(path);
                setup = tested.setup().cloned();
                vec![tested.system]
            }
            Err(refused) => {
                // The file may be a plan. If it is not that either, report why it is not a system file.
                let plan = input::any_plan_file(systems, path).map_err(|_| refused)?;
                let system = plan.system;
                setup = Some(plan);
                vec![system]
            }
        },
    };

    let mut lists = Vec::new();
    for system in chosen {
        if let Some(entries) = entries(system, &args.what) {
            lists.push(SystemList { system_name: system.name, entries });
        }
    }
    if lists.is_empty() {
        return Err(Refused(format!("the system of this file has no list `{}`; leave out the file", args.what)).into());
    }

    // If the list depends on the system file, the backend computes and filters it.
    let pattern = args.matching.as_deref();
    if let Some(entries) = setup.and_then(|setup| setup.system.backend.list_entries(&setup, &args.what, pattern)) {
        lists[0].entries = entries.map_err(anyhow::Error::msg)?;
    } else if let Some(pattern) = pattern {
        for list in &mut lists {
            list.entries.retain(|entry| path_matches(pattern, &entry.name));
        }
    }
    for entry in lists.iter_mut().flat_map(|list| &mut list.entries) {
        entry.line = entry.line.replace(SYSTEM_FILE_PLACEHOLDER, &file);
    }

    if args.json {
        output::print(&format!("{}\n", serde_json::to_string_pretty(&lists[0].entries)?));
        return Ok(exit::PASSED);
    }
    lists.retain(|list| !list.entries.is_empty());
    for SystemList { system_name, entries } in &lists {
        let mut text = String::new();
        if lists.len() > 1 {
            text += &format!("=== {} of the system `{system_name}` ===\n\n", args.what);
        }
        text.extend(entries.iter().map(format_entry));
        output::print(&text);
    }
    Ok(exit::PASSED)
}

/// The rows that one system contributes to the output of `list`.
struct SystemList {
    system_name: &'static str,
    entries: Vec<Entry>,
}

/// Returns the rows of the list `name`, such as `steps`, or `None` if the system has no such list.
pub fn entries(system: &AnySystem, name: &str) -> Option<Vec<Entry>> {
    system.typed.lists().into_iter().find(|list| list.name == name).map(|list| (list.entries)())
}

/// Formats one row for the terminal: its name, description, details and example line.
fn format_entry(entry: &Entry) -> String {
    // A list without examples may have thousands of rows, so each row gets only one line.
    if entry.line.is_empty() {
        return format!("{}\t{}\n", text::inline(&entry.name), text::inline(&entry.doc));
    }
    let mut text = format!("{}\n    {}\n", entry.name, entry.doc);
    for (key, value) in &entry.details {
        text.push_str(&format!("    {key}: {value}\n"));
    }
    text.push_str(&format!("    > {}\n\n", entry.line));
    text
}
