//! Lists the commands in groups for `--help`, with the first steps first. clap can group options, but no commands.

use clap::Command;

/// The headings, each with its commands. A program may lack some of these.
const GROUPS: [(&str, &[&str]); 5] = [
    ("First steps", &["init", "test", "run", "doctor"]),
    ("After a failure", &["replay", "shrink", "enter", "explain", "report", "open", "confirm"]),
    ("Long searches", &["fuzz", "corpus", "coverage"]),
    ("Look things up", &["list", "plan"]),
    ("Measure and check", &["check", "determinism", "compare"]),
];

/// The commands that serve the development of Reenact. The help leaves them out, and the reference lists them apart.
pub(super) const DEVELOPER_COMMANDS: [&str; 2] = ["defects", "bench"];

/// The options that serve the development of Reenact, each with its command and its id.
pub(super) const DEVELOPER_OPTIONS: [(&str, &str); 2] = [("fuzz", "baseline"), ("fuzz", "update_baseline")];

/// The heading of the commands that a system adds, and that no group names.
const OTHERS: &str = "Other commands";

/// The help of clap, with the text of `before_help` in the place of its list of commands.
const TEMPLATE: &str = "{about-with-newline}\n{usage-heading} {usage}\n\n{before-help}Options:\n{options}{after-help}";

pub(super) fn with_groups(program: Command) -> Command {
    let program = program.mut_subcommands(hide_developer_parts);
    let list = grouped(&program);
    program.before_help(list).help_template(TEMPLATE)
}

fn hide_developer_parts(command: Command) -> Command {
    let name = command.get_name().to_owned();
    if DEVELOPER_COMMANDS.contains(&&*name) {
        return command.hide(true);
    }
    command
        .mut_args(|arg| if DEVELOPER_OPTIONS.contains(&(&name, arg.get_id().as_str())) { arg.hide(true) } else { arg })
}

fn grouped(program: &Command) -> String {
    let shown: Vec<&Command> = program.get_subcommands().filter(|command| !command.is_hide_set()).collect();
    let width = shown.iter().map(|command| command.get_name().len()).max().unwrap_or(0);
    let line = |name: &str| {
        let about = shown.iter().find(|command| command.get_name() == name)?.get_about();
        Some(format!("  {name:width$}  {}\n", about.map(ToString::to_string).unwrap_or_default()))
    };
    let has_group = |name: &str| GROUPS.iter().any(|(_, names)| names.contains(&name));
    let others: Vec<&str> = shown.iter().map(|command| command.get_name()).filter(|name| !has_group(name)).collect();
    let mut text = String::new();
    for (heading, names) in GROUPS.into_iter().chain([(OTHERS, &others[..])]) {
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
    fn each_visible_command_stands_once_and_first_steps_come_first() {
        let commands = ["mine", "shrink", "run"].map(|name| Command::new(name).about("Does {it}"));
        let program = Command::new("p").subcommands(commands).subcommand(Command::new("worker").hide(true));
        let help = with_groups(program).render_help().to_string();
        let list = "First steps:\n  run     Does {it}\n\nAfter a failure:\n  shrink  Does {it}\n\n\
                    Other commands:\n  mine    Does {it}\n\n`help COMMAND`";
        assert!(help.contains(list) && !help.contains("worker") && !help.contains("Commands:"), "{help}");
    }
}
