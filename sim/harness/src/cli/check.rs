//! `check`: checks recorded files: events of a run, or histories of operations.
//!
//! | module | contents |
//! |---|---|
//! | `events` | runs the checkers of the system over a file of events |
//! | `history` | checks a history of any kind |
//! | `page` | the page of a history that is not linearizable |
//! | `anomalies` | the page of the anomalies of other workloads |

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

use crate::{
    cli::{exit, input},
    system::System,
};

/// Exit statuses from the least to the most important. The command returns the most important one.
const PRECEDENCE: [u8; 5] = [exit::PASSED, exit::NOTHING, exit::VIOLATION, exit::VOID, exit::USAGE];

const HELP: &str = "\
Exit status:
  0    no violation; every history is valid
  1    a violation was found
  2    usage error, or a file that cannot be read
  3    --max-states was reached before a history was decided, or Reenact itself failed
  4    a file has nothing to check
If files have different results, the status is the first of 2, 3, 1, 4 and 0 that applies.";

/// Arguments of `check`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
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

/// Checks all files in order.
pub fn check<S: System>(args: Args) -> anyhow::Result<u8> {
    input::checks::<S>(&args.without_check)?;
    args.history.check(args.files.len())?;
    let (mut worst, mut refused) = (exit::PASSED, Vec::new());
    for file in &args.files {
        let status = match judge::<S>(file, &args) {
            Err(error) if error.is::<input::Refused>() => {
                refused.push(error.to_string());
                exit::USAGE
            }
            status => status?,
        };
        worst = exit::worse(&PRECEDENCE, worst, status);
    }
    // The other files keep their verdicts.
    if refused.is_empty() { Ok(worst) } else { Err(input::Refused(refused.join("\nerror: ")).into()) }
}

fn judge<S: System>(file: &Path, args: &Args) -> anyhow::Result<u8> {
    let name = one_line(file.display());
    // The name begins a line of output, and CI servers take lines that begin with certain characters for commands.
    let name = if name.starts_with(|first: char| first.is_alphanumeric() || "./_".contains(first)) {
        name
    } else {
        format!("./{name}")
    };
    let refused = |error| input::Refused(format!("cannot read the events {name}: {error}"));
    let mut from = BufReader::new(File::open(file).map_err(refused)?);
    if has_events(from.fill_buf().map_err(refused)?) {
        return events::judge::<S>(&name, from, args);
    }
    history::judge(&name, from, &args.history)
}

/// A text with escapes for its control characters.
fn one_line(text: impl Display) -> String {
    let escaped = |next: char| if next.is_control() { next.escape_debug().to_string() } else { next.to_string() };
    text.to_string().chars().map(escaped).collect()
}

/// Whether a file that begins with these bytes is an event file. A history of operations has other fields.
fn has_events(first: &[u8]) -> bool {
    let line = String::from_utf8_lossy(first.split(|byte| *byte == b'\n').next().unwrap_or_default());
    let has = |field: &str| line.contains(&format!("\"{field}\""));
    first.is_empty() || has("reenact_events") || (!has("process") && (has("nodes") || has("body")))
}
