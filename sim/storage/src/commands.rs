//! A store that is driven by three shell commands, for testing programs in any language.

use std::{
    io::{self, Write as _},
    path::Path,
    process::{Command, ExitCode, Stdio},
};

use harness::exit;

use crate::library::{Batch, Contents, Error, Storage};

/// A store behind three commands. They are in environment variables:
///
/// * `REENACT_OPEN` opens the store in the current folder, or makes it;
/// * `REENACT_COMMIT` reads lines `KEY VALUE` from its input and stores them as one batch. A line
///   without a value deletes the key;
/// * `REENACT_READ` prints all keys and values in the same form.
///
/// Values are hexadecimal numbers.
#[derive(Debug)]
pub struct Commands;

const OPEN: &str = "REENACT_OPEN";
const COMMIT: &str = "REENACT_COMMIT";
const READ: &str = "REENACT_READ";

impl Commands {
    /// The `main` function of a program that tests the store.
    pub fn main() -> ExitCode {
        const WITHOUT_STORE: [&str; 6] = ["corpus", "list", "plan", "check", "help", "-"];
        let missing = [OPEN, COMMIT, READ].into_iter().find(|name| std::env::var_os(name).is_none());
        let command = std::env::args().nth(1).unwrap_or_else(|| "help".to_owned());
        let asks_for_help = std::env::args().any(|argument| ["-h", "--help"].contains(&argument.as_str()));
        match missing {
            Some(name) if !asks_for_help && !WITHOUT_STORE.iter().any(|other| command.starts_with(other)) => {
                let remedy = format!("set {OPEN}, {COMMIT} and {READ}");
                let _ = writeln!(io::stderr(), "error: the variable {name} has no command; {remedy}");
                ExitCode::from(exit::USAGE)
            }
            _ => crate::main::<Self>(),
        }
    }
}

impl Storage for Commands {
    /// A command line has to hold a value.
    const VALUE_BYTES_MAX: usize = 2_000;

    fn open(_: &Path) -> Result<Self, Error> {
        run(OPEN, "")?;
        Ok(Self)
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let line = |(key, value): &(Vec<u8>, Option<Vec<u8>>)| {
            let value: String = value.iter().flatten().map(|byte| format!("{byte:02x}")).collect();
            format!("{} {value}\n", String::from_utf8_lossy(key))
        };
        run(COMMIT, &batch.iter().map(line).collect::<String>())?;
        Ok(())
    }

    fn read(&mut self) -> Result<Contents, Error> {
        run(READ, "")?.lines().map(pair).collect()
    }
}

fn pair(line: &str) -> Result<(Vec<u8>, Vec<u8>), Error> {
    let (key, value) = line.split_once(' ').ok_or_else(|| format!("`{line}` is not a key and a value"))?;
    let byte = |index: usize| {
        let digits = value.get(index..index + 2).ok_or("half a byte")?;
        Ok(u8::from_str_radix(digits, 16)?)
    };
    Ok((key.into(), (0..value.len()).step_by(2).map(byte).collect::<Result<_, Error>>()?))
}

/// Runs the command in a variable. Returns its output.
fn run(variable: &str, input: &str) -> Result<String, Error> {
    let command = std::env::var(variable).map_err(|_| format!("the variable {variable} has no command"))?;
    let mut shell = Command::new("sh");
    let mut child =
        shell.args(["-c", &command]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    // A command may end without reading all of its input.
    let _ = child.stdin.take().expect("it is piped").write_all(input.as_bytes());
    let output = child.wait_with_output()?;
    if output.status.success() {
        Ok(String::from_utf8(output.stdout)?)
    } else {
        let errors = String::from_utf8_lossy(&output.stderr);
        Err(format!("{variable} ended with {}: {}", output.status, errors.trim_end()).into())
    }
}
