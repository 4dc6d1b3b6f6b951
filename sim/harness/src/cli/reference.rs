//! `reference`: prints all commands, steps and keys of system files as Markdown.
//!
//! The manual has other pages for the keys, so they come last, and `docs/reference.md` ends before them.

use clap::{Arg, Command};

use crate::{
    any::{AnySystem, Systems},
    cli::{
        exit,
        help::{DEVELOPER_COMMANDS, DEVELOPER_OPTIONS},
        list, output,
    },
    registry::Entry,
};

/// Prints the reference of a command line.
pub fn reference(systems: Systems, program: Command) -> u8 {
    let name = program.get_name().to_owned();
    let mut program = program.bin_name(&name);
    program.build();
    let mut text = format!("# Commands and steps\n\n`{name} reference` prints this page.\n\n## Commands\n");
    text.push_str(&notes(&program));
    let common: String = program.get_arguments().filter(|it| it.is_global_set()).map(argument).collect();
    text.push_str(&format!("\n| option of all commands | meaning |\n|---|---|\n{common}"));
    commands(&program, &mut text);
    developer_parts(&program, &mut text);
    for system in systems.iter() {
        list_section(system, "steps", "Steps", &mut text);
    }
    if systems.iter().any(|system| list::entries(system, "keys").is_some()) {
        text.push_str(&format!("\n## Keys of the system file\n\n`{name} list keys` prints them. "));
        text.push_str("[The system file](system-file.md) lists them with their rules.\n");
    }
    for system in systems.iter() {
        list_section(system, "keys", "Keys of the system file", &mut text);
    }
    output::print(&text);
    exit::PASSED
}

/// Appends a section with one of a system's lists, if it has that list.
fn list_section(system: &'static AnySystem, list: &str, title: &str, text: &mut String) {
    let Some(entries) = list::entries(system, list) else { return };
    let of = if system.name.is_empty() { String::new() } else { format!(": `{}`", system.name) };
    text.push_str(&format!("\n## {title}{of}\n\n| name | meaning | details | example |\n|---|---|---|---|\n"));
    text.extend(entries.iter().map(entry));
}

/// Appends a section for each command below `parent`.
fn commands(parent: &Command, text: &mut String) {
    for command in parent.get_subcommands().filter(|command| !command.is_hide_set() && command.get_name() != "help") {
        section(command, text);
    }
}

fn section(command: &Command, text: &mut String) {
    let usage = command.clone().render_usage().to_string();
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    text.push_str(&format!("\n### `{}`\n\n{about}.\n", usage.trim_start_matches("Usage: ")));
    let is_shown = |it: &&Arg| !it.is_hide_set() && !it.is_global_set() && it.get_id() != "help";
    text.push_str(&table(command.get_arguments().filter(is_shown)));
    text.push_str(&notes(command));
    commands(command, text);
}

/// Appends the commands and options that the help leaves out.
fn developer_parts(program: &Command, text: &mut String) {
    text.push_str("\n## Commands and options that `--help` does not list\n\n");
    text.push_str("These mainly serve the development of Reenact itself. They are as stable as all others.\n");
    for command in program.get_subcommands() {
        let name = command.get_name();
        if DEVELOPER_COMMANDS.contains(&name) {
            section(command, text);
        }
        let options =
            table(command.get_arguments().filter(|it| DEVELOPER_OPTIONS.contains(&(name, it.get_id().as_str()))));
        if !options.is_empty() {
            text.push_str(&format!("\n### Further options of `{name}`\n{options}"));
        }
    }
}

fn table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    let rows: String = arguments.map(argument).collect();
    if rows.is_empty() { rows } else { format!("\n| argument | meaning |\n|---|---|\n{rows}") }
}

fn argument(argument: &Arg) -> String {
    let mut meaning = argument.get_help().map(ToString::to_string).unwrap_or_default();
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values();
        let values: Vec<&str> = values.iter().map(|value| value.get_name()).collect();
        meaning.extend((!values.is_empty()).then(|| format!(": {}", values.join(", "))));
        meaning.extend(argument.get_default_values().iter().map(|value| format!(" [default: {}]", value.display())));
    }
    let short = argument.get_short().map(|letter| format!("-{letter}, ")).unwrap_or_default();
    row(&[format!("`{short}{argument}`"), meaning])
}

/// The text below the options of a command.
fn notes(command: &Command) -> String {
    command.get_after_help().map(|notes| format!("\n```text\n{notes}\n```\n")).unwrap_or_default()
}

fn entry(entry: &Entry) -> String {
    let details: Vec<String> = entry.details.iter().map(|(key, value)| format!("`{key}`: {value}")).collect();
    row(&[format!("`{}`", entry.name), entry.doc.clone(), details.join("<br>"), format!("`{}`", entry.line)])
}

fn row(cells: &[String]) -> String {
    let cell = |text: &String| text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|");
    format!("| {} |\n", cells.iter().map(cell).collect::<Vec<_>>().join(" | "))
}
