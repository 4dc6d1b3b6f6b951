//! Everything that commands print or write: tables and reports for people, and files for CI servers.
//!
//! | module | contents |
//! |---|---|
//! | `progress` | progress bars |
//! | `table` | the table of totals that `run` prints |
//! | `brief` | the short form of the totals, and one line per failure |
//! | `coverage` | the totals of a campaign |
//! | `json` | runs and their evidence in `--json` |
//! | `terminal` | wraps sentences to the terminal |
//! | `case` | a result as CI servers show it |
//! | `server`, `junit`, `github` | JUnit files, and GitHub annotations |

pub(crate) mod brief;
pub mod case;
pub mod coverage;
mod github;
pub(crate) mod json;
mod junit;
pub mod progress;
pub mod server;
pub mod table;
pub(crate) mod terminal;

use std::io::Write;

use crate::notices::{
    Listener,
    progress::{Indicator, Work},
};
use crate::text;

/// The exit status after standard output's pipe was closed. It is what a shell reports for a program killed by SIGPIPE
/// (13).
const PIPE_CLOSED: i32 = 128 + 13;

/// Prints text to standard output, and flushes it.
///
/// If the pipe is closed, as by `| head`, the program exits silently. If the write fails for another reason, such as a
/// full disk, the program exits with an error.
pub fn print(text: &str) {
    let mut out = anstream::stdout();
    if let Err(error) = out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        if error.kind() == std::io::ErrorKind::BrokenPipe {
            std::process::exit(PIPE_CLOSED);
        }
        let _ = writeln!(anstream::stderr(), "error: cannot write to standard output: {error}");
        std::process::exit(i32::from(crate::exit::VOID));
    }
}

/// Prints a hint to standard error.
pub fn hint(text: &str) {
    print_error(&format!("hint: {text}"));
}

/// Prints lines to standard error. They are escaped, so that neither a terminal nor a CI server interprets them as
/// commands. Write errors are ignored.
pub(crate) fn print_error(lines: &str) {
    let _ = anstream::stderr().write_all(text::guarded(lines).as_bytes());
}

/// Prints lines that may contain untrusted text, such as a plan or a file name, to standard output. They are escaped,
/// so that neither a terminal nor a CI server interprets them as commands.
pub(crate) fn print_guarded(lines: &str) {
    print(&text::guarded(lines));
}

/// Prints the notices of the code below the command line.
pub(super) struct StandardError;

impl Listener for StandardError {
    fn note(&self, lines: &str) {
        print_error(lines);
    }

    fn begin(&self, work: Work) -> Box<dyn Indicator> {
        Box::new(progress::Shown::begin(work))
    }
}
