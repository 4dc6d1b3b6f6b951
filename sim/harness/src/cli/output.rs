//! Output: tables and reports for people, and files for CI servers.
//!
//! | module | contents |
//! |---|---|
//! | `progress` | progress bars |
//! | `table` | the totals of `run` |
//! | `brief` | the totals in a few lines, if the runs of a system file pass |
//! | `coverage` | the totals of a campaign |
//! | `any_failure`, `failure` | the report of a failure, without and with the type of its system |
//! | `json` | failures and evidence in `--json` |
//! | `text` | text of users as a part of the output |
//! | `case` | a result as CI servers show it |
//! | `server`, `junit`, `github` | JUnit files, and annotations on GitHub |

pub(crate) mod any_failure;
pub(crate) mod brief;
pub mod case;
pub mod coverage;
pub mod failure;
mod github;
pub(crate) mod json;
mod junit;
pub mod progress;
pub mod server;
pub mod table;
pub mod text;

use std::io::Write;

/// The status that a shell reports for a program that wrote to a closed pipe.
const PIPE_CLOSED: i32 = 128 + 13;

/// Prints to standard output. If the pipe is closed, as by `| head`, the program ends silently. If
/// the text cannot be written for another reason, such as a full disk, the program ends with an
/// error.
pub fn print(text: &str) {
    let mut out = anstream::stdout();
    if let Err(error) = out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        if error.kind() == std::io::ErrorKind::BrokenPipe {
            std::process::exit(PIPE_CLOSED);
        }
        let _ = writeln!(anstream::stderr(), "error: cannot write to standard output: {error}");
        std::process::exit(i32::from(crate::cli::exit::VOID));
    }
}

/// Prints a hint to standard error.
pub fn hint(text: &str) {
    print_error(&format!("hint: {text}"));
}

/// Prints lines to standard error. They are lost if it is closed.
pub(crate) fn print_error(lines: &str) {
    let _ = anstream::stderr().write_all(text::guarded(lines).as_bytes());
}

/// Prints lines that may contain text of users, such as a plan or the name of a file.
pub(crate) fn print_guarded(lines: &str) {
    print(&text::guarded(lines));
}

/// Returns a count with its noun, such as `1 run` or `2 runs`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
