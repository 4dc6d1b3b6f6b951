//! The `check` command: checks files that were recorded earlier, without running anything.
//!
//! A file holds either the events of a run or a history of client operations. Its first line tells them apart.
//!
//! | module | contents |
//! |---|---|
//! | `events` | runs the system's checkers over an event file |
//! | `history` | checks a history of any kind |
//! | `page` | the HTML report for a history that is not linearizable |
//! | `anomalies` | the HTML report for the anomalies in other workloads, such as transactions |

mod anomalies;
mod events;
mod history;
mod page;

use std::{
    fmt::Display,
    fs::File,
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
};

use crate::{any::AnySystem, cli::input, error::Refused, exit};

/// Exit statuses from the least to the most important. With several files, `check` returns the most important one.
const PRECEDENCE: [u8; 5] = [exit::PASSED, exit::NOTHING, exit::VOID, exit::VIOLATION, exit::USAGE];

/// The text below the options in `check --help`, which lists the exit statuses.
const AFTER_HELP: &str = "\
Exit status:
  0    no violation; every history is valid
  1    a violation was found
  2    usage error, or a file that cannot be read
  3    --max-states was reached before a history was decided, or Reenact itself failed
  4    a file has nothing to check
If files have different results, the status is the first of 2, 1, 3, 4 and 0 that applies.";

/// Arguments of `check`.
#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Args {
    /// Event files, or histories from Jepsen, Elle, Knossos and Porcupine
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Disables a checker; repeatable
    #[arg(long, value_name = "NAME")]
    without_check: Vec<String>,
    /// Shows every checker with the number of events that it saw
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    history: history::Args,
}

/// Runs the `check` command: checks each file in turn, and returns the most important exit status.
pub fn check(system: &AnySystem, args: Args) -> anyhow::Result<u8> {
    input::validate_names("checker", &args.without_check, system.checkers.iter().map(|check| check.name))?;
    args.history.validate(args.files.len())?;

    // An unreadable file does not stop the command, so that the other files still get their verdicts.
    let mut worst = exit::PASSED;
    let mut errors = Vec::new();
    for file in &args.files {
        let status = match check_file(system, file, &args) {
            Err(error) if error.is::<Refused>() => {
                errors.push(error.to_string());
                exit::USAGE
            }
            status => status?,
        };
        worst = exit::worse(&PRECEDENCE, worst, status);
    }
    if errors.is_empty() { Ok(worst) } else { Err(Refused(errors.join("\nerror: ")).into()) }
}

/// Checks one event file or history, prints the result, and returns the exit status for that file.
fn check_file(system: &AnySystem, file: &Path, args: &Args) -> anyhow::Result<u8> {
    let name = escape_controls(file.display());
    // The name begins a line of output, and CI servers treat lines that begin with certain characters as commands.
    let name = if name.starts_with(|first: char| first.is_alphanumeric() || "./_".contains(first)) {
        name
    } else {
        format!("./{name}")
    };

    let refused = |error| Refused(format!("cannot read the events {name}: {error}"));
    let mut reader = BufReader::new(File::open(file).map_err(refused)?);
    if is_event_file(reader.fill_buf().map_err(refused)?) {
        return events::check_events(system, &name, &mut reader, args);
    }
    history::check_history(&name, reader, &args.history)
}

/// Escapes control characters, so that text from a checked file stays on one line of output.
fn escape_controls(text: impl Display) -> String {
    let escaped = |next: char| if next.is_control() { next.escape_debug().to_string() } else { next.to_string() };
    text.to_string().chars().map(escaped).collect()
}

/// Whether a file that begins with these bytes holds events rather than a history of operations, going by the field
/// names in its first line. An empty file counts as an event file.
fn is_event_file(start: &[u8]) -> bool {
    let line = String::from_utf8_lossy(start.split(|byte| *byte == b'\n').next().unwrap_or_default());
    let has_field = |field: &str| line.contains(&format!("\"{field}\""));
    start.is_empty()
        || has_field("reenact_events")
        || (!has_field("process") && (has_field("nodes") || has_field("body")))
}
