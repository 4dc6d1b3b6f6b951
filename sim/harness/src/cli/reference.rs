//! The hidden `reference` command: prints all commands, steps and system file keys as Markdown, to generate
//! `docs/reference.md`.
//!
//! Other pages of the manual cover the system file's keys. The output therefore lists the keys last, and
//! `docs/reference.md` omits that part.

use std::collections::BTreeMap;

use clap::{Arg, Command};

use crate::{
    any::{AnySystem, Systems},
    cli::{
        help::{DEVELOPER_COMMANDS, DEVELOPER_OPTIONS},
        list, output,
    },
    exit,
    registry::Entry,
};

/// An option that this many commands describe in the same words is listed once, under "Shared options".
const SHARING_COMMANDS_MIN: usize = 3;

/// Runs the `reference` command: prints the Markdown reference for the clap definition `program` and for the lists of
/// `systems`.
pub fn reference(systems: Systems, program: Command) -> u8 {
    let name = program.get_name().to_owned();
    let mut program = program.bin_name(&name);
    program.build();

    let mut text = format!("# Commands and steps\n\n`{name} reference` prints this page.\n\n## Commands\n");
    text.push_str(&after_help_block(&program));
    let global_rows: String = program.get_arguments().filter(|arg| arg.is_global_set()).map(argument_row).collect();
    text.push_str(&format!("\n| option of all commands | meaning |\n|---|---|\n{global_rows}"));
    let shared_rows = shared_option_rows(&program);
    text.push_str("\n### Shared options\n\nEach command below says which of these it takes.\n");
    text.push_str(&format!("\n| option | meaning |\n|---|---|\n{}", shared_rows.concat()));
    append_subcommands(&program, &shared_rows, &mut text);
    append_developer_parts(&program, &shared_rows, &mut text);

    for system in systems.iter() {
        append_list(system, "steps", "Steps", &mut text);
    }
    if systems.iter().any(|system| list::entries(system, "keys").is_some()) {
        text.push_str(&format!("\n## Keys of the system file\n\n`{name} list keys` prints them. "));
        text.push_str("[The system file](system-file.md) lists them with their rules.\n");
    }
    for system in systems.iter() {
        append_list(system, "keys", "Keys of the system file", &mut text);
    }
    output::print(&text);
    exit::PASSED
}

/// Appends a Markdown section with a table of the system's list `list`, such as `steps`. Does nothing if the system has
/// no such list.
fn append_list(system: &'static AnySystem, list: &str, title: &str, text: &mut String) {
    let Some(entries) = list::entries(system, list) else { return };
    let suffix = if system.name.is_empty() { String::new() } else { format!(": `{}`", system.name) };
    text.push_str(&format!("\n## {title}{suffix}\n\n"));
    text.push_str("| name | meaning | details | example |\n|---|---|---|---|\n");
    text.extend(entries.iter().map(entry_row));
}

/// Returns the sorted table rows of the options that at least [`SHARING_COMMANDS_MIN`] top-level commands share.
fn shared_option_rows(program: &Command) -> Vec<String> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for command in program.get_subcommands().filter(|command| !command.is_hide_set()) {
        for option in command.get_arguments().filter(|arg| is_shown(arg) && !arg.is_positional()) {
            *counts.entry(argument_row(option)).or_default() += 1;
        }
    }
    counts.retain(|_, count| *count >= SHARING_COMMANDS_MIN);
    counts.into_keys().collect()
}

/// Returns whether an argument belongs in its command's section.
fn is_shown(argument: &Arg) -> bool {
    !argument.is_hide_set() && !argument.is_global_set() && argument.get_id() != "help"
}

/// Appends a Markdown section for each visible subcommand of `parent`, recursively.
fn append_subcommands(parent: &Command, shared_rows: &[String], text: &mut String) {
    for command in parent.get_subcommands().filter(|command| !command.is_hide_set() && command.get_name() != "help") {
        append_command(command, shared_rows, text);
    }
}

/// Appends the Markdown section for one command: its usage, description, arguments and notes, followed by its
/// subcommands.
fn append_command(command: &Command, shared_rows: &[String], text: &mut String) {
    let usage = command.clone().render_usage().to_string();
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    text.push_str(&format!("\n### `{}`\n\n{about}.\n", usage.trim_start_matches("Usage: ")));
    let arguments = command.get_arguments().filter(|arg| is_shown(arg));
    let (shared, own): (Vec<&Arg>, Vec<&Arg>) = arguments.partition(|arg| shared_rows.contains(&argument_row(arg)));
    text.push_str(&argument_table(own.into_iter()));
    let names: Vec<&str> = shared.into_iter().filter_map(Arg::get_long).collect();
    if !names.is_empty() {
        text.push_str(&format!("\n[Shared options](#shared-options): `--{}`.\n", names.join("`, `--")));
    }
    text.push_str(&after_help_block(command));
    append_subcommands(command, shared_rows, text);
}

/// Appends the Markdown section about the developer commands and options, which `--help` hides.
fn append_developer_parts(program: &Command, shared_rows: &[String], text: &mut String) {
    text.push_str("\n## Commands and options that `--help` does not list\n\n");
    text.push_str("These mainly serve the development of Reenact itself. They are as stable as all others.\n");
    for command in program.get_subcommands() {
        let name = command.get_name();
        if DEVELOPER_COMMANDS.contains(&name) {
            append_command(command, shared_rows, text);
        }
        let options = argument_table(
            command.get_arguments().filter(|arg| DEVELOPER_OPTIONS.contains(&(name, arg.get_id().as_str()))),
        );
        if !options.is_empty() {
            text.push_str(&format!("\n### Further options of `{name}`\n{options}"));
        }
    }
}

/// Returns a Markdown table of command-line arguments, or an empty string if there are none.
fn argument_table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    let rows: String = arguments.map(argument_row).collect();
    if rows.is_empty() { rows } else { format!("\n| argument | meaning |\n|---|---|\n{rows}") }
}

/// Returns the Markdown table row for a command-line argument: its syntax, help text, possible values and default.
fn argument_row(argument: &Arg) -> String {
    let mut meaning = argument.get_help().map(ToString::to_string).unwrap_or_default();
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values();
        let values: Vec<&str> = values.iter().map(|value| value.get_name()).collect();
        if !values.is_empty() {
            meaning.push_str(&format!(": {}", values.join(", ")));
        }
        meaning.extend(argument.get_default_values().iter().map(|value| format!(" [default: {}]", value.display())));
    }
    let short = argument.get_short().map(|letter| format!("-{letter}, ")).unwrap_or_default();
    markdown_row(&[format!("`{short}{argument}`"), meaning])
}

/// Returns the text below the options in a command's `--help` as a Markdown code block, or an empty string if there is
/// none.
fn after_help_block(command: &Command) -> String {
    command.get_after_help().map(|notes| format!("\n```text\n{notes}\n```\n")).unwrap_or_default()
}

/// Returns the Markdown table row for a step or a system file key: its name, description, details and example.
fn entry_row(entry: &Entry) -> String {
    let details: Vec<String> = entry.details.iter().map(|(key, value)| format!("`{key}`: {value}")).collect();
    markdown_row(&[format!("`{}`", entry.name), entry.doc.clone(), details.join("<br>"), format!("`{}`", entry.line)])
}

/// Joins cells into a Markdown table row. Collapses whitespace and escapes `|`, so that no cell breaks the table.
fn markdown_row(cells: &[String]) -> String {
    let cell = |text: &String| text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|");
    format!("| {} |\n", cells.iter().map(cell).collect::<Vec<_>>().join(" | "))
}
