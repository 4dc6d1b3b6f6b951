//! Lists the commands in `--help` under headings, starting with those that a new user needs.
//!
//! clap can group options but not subcommands, so this module renders the list itself.

use clap::Command;

use super::output::terminal;

/// The headings of the command list in `--help`, each with its commands. Commands that a program lacks are skipped.
const GROUPS: [(&str, &[&str]); 5] = [
    ("Run scenarios", &["run", "list", "plan"]),
    ("Reproduce a failure", &["replay", "shrink", "report", "explain", "confirm", "enter", "open"]),
    ("Fuzz at night", &["fuzz", "corpus"]),
    ("Test your own programs", &["init", "test", "coverage", "doctor"]),
    ("Measure and check", &["check", "determinism", "compare"]),
];

/// The commands for developing Reenact itself. `--help` hides them, and `reference` lists them in a separate section.
pub(super) const DEVELOPER_COMMANDS: [&str; 2] = ["defects", "bench"];

/// The options for developing Reenact itself, as pairs of command name and clap id. `--help` hides them, and
/// `reference` lists them in a separate section.
pub(super) const DEVELOPER_OPTIONS: [(&str, &str); 2] = [("fuzz", "baseline"), ("fuzz", "update_baseline")];

/// The `--help` heading for a program's custom commands that are in none of the [`GROUPS`].
const UNGROUPED_HEADING: &str = "Other commands";

/// Tells the user of a build without the store how to get it.
pub(super) const NO_SCENARIOS: &str = "This build has no built-in scenarios. For those of the store, run \
                                       `cargo reenact` in a clone, or install with RUSTFLAGS=\"--cfg madsim\".";

/// The clap template for the top-level help. It shows `before_help`, which holds the grouped commands, in place of
/// clap's flat list.
const HELP_TEMPLATE: &str =
    "{about-with-newline}\n{usage-heading} {usage}\n\n{before-help}Options:\n{options}{after-help}";

/// Replaces the flat command list in the program's `--help` with a grouped one, and hides the developer commands and
/// options. The list ends with the `scenarios` that `run` knows without a system file.
pub(super) fn with_groups(program: Command, scenarios: &[&str]) -> Command {
    let program = program.mut_subcommands(hide_developer_parts);
    let list = format!("{}\n\n{}", grouped_command_list(&program), scenario_list(scenarios));
    // A width of 0 turns wrapping off.
    program.term_width(terminal::columns().unwrap_or(0)).before_help(list).help_template(HELP_TEMPLATE)
}

fn scenario_list(scenarios: &[&str]) -> String {
    match scenarios {
        [] => NO_SCENARIOS.to_owned(),
        _ => format!("Scenarios:\n  {}", scenarios.join(", ")),
    }
}

/// Hides a subcommand from `--help` if it is one of the [`DEVELOPER_COMMANDS`]. Otherwise hides its
/// [`DEVELOPER_OPTIONS`].
fn hide_developer_parts(command: Command) -> Command {
    let name = command.get_name().to_owned();
    if DEVELOPER_COMMANDS.contains(&&*name) {
        return command.hide(true);
    }
    command
        .mut_args(|arg| if DEVELOPER_OPTIONS.contains(&(&name, arg.get_id().as_str())) { arg.hide(true) } else { arg })
}

/// Renders the visible subcommands under their headings, each with its one-line description.
fn grouped_command_list(program: &Command) -> String {
    let shown: Vec<&Command> = program.get_subcommands().filter(|command| !command.is_hide_set()).collect();
    let width = shown.iter().map(|command| command.get_name().len()).max().unwrap_or(0);
    let line = |name: &str| {
        let about = shown.iter().find(|command| command.get_name() == name)?.get_about();
        Some(format!("  {name:width$}  {}\n", about.map(ToString::to_string).unwrap_or_default()))
    };
    let has_group = |name: &str| GROUPS.iter().any(|(_, names)| names.contains(&name));
    let ungrouped: Vec<&str> = shown.iter().map(|command| command.get_name()).filter(|name| !has_group(name)).collect();

    let mut text = String::new();
    for (heading, names) in GROUPS.into_iter().chain([(UNGROUPED_HEADING, &ungrouped[..])]) {
        let lines: String = names.iter().filter_map(|name| line(name)).collect();
        if !lines.is_empty() {
            text += &format!("{heading}:\n{lines}\n");
        }
    }
    text + "`help COMMAND` explains a command and its options."
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_visible_command_is_listed_once_and_run_comes_first() {
        let commands = ["mine", "shrink", "run"].map(|name| Command::new(name).about("Does {it}"));
        let program = Command::new("p").subcommands(commands).subcommand(Command::new("worker").hide(true));
        let help = with_groups(program.clone(), &["a", "b"]).render_help().to_string();
        let list = "Run scenarios:\n  run     Does {it}\n\nReproduce a failure:\n  shrink  Does {it}\n\n\
                    Other commands:\n  mine    Does {it}\n\n`help COMMAND`";
        assert!(help.contains(list) && !help.contains("worker") && !help.contains("Commands:"), "{help}");
        assert!(help.contains("Scenarios:\n  a, b\n") && !help.contains(NO_SCENARIOS), "{help}");
        assert!(with_groups(program, &[]).term_width(0).render_help().to_string().contains(NO_SCENARIOS));
    }
}
