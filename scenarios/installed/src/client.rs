//! The client that runs the user's commands: a program on a simulated machine that carries out
//! [orders](crate::orders).
//!
//! It prints each operation as a line of JSON, in the form that the command `check` reads.

use std::{
    fmt::Display,
    fs::File,
    io::{self, BufRead as _, BufReader, Write as _},
    os::unix::process::CommandExt as _,
    process::{Child, Command, ExitCode, Stdio},
    sync::mpsc::{RecvTimeoutError, channel},
    thread,
    time::{Duration, SystemTime},
};

use machine::HERE;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    last_words,
    orders::{self, Kind, Notice, Order, Request},
};

/// The commands of a client.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    /// The command of each kind of operation.
    pub commands: Vec<(Kind, String)>,
    /// The time after which an operation has no answer.
    pub timeout: Duration,
    /// The orders, if no file has them.
    pub orders: Vec<Order>,
}

/// The time between two looks for a new order.
const AGAIN: Duration = Duration::from_millis(20);

/// Does the job that stands on standard input.
pub fn main() -> ExitCode {
    match serve() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "{error}");
            ExitCode::FAILURE
        }
    }
}

fn serve() -> io::Result<()> {
    let job: Job = serde_json::from_str(&io::read_to_string(io::stdin())?)?;
    std::env::set_current_dir(HERE)?;
    let Some(path) = std::env::var_os(orders::VARIABLE) else {
        return job.orders.iter().try_for_each(|order| carry_out(&job, order));
    };
    let mut orders = BufReader::new(File::open(path)?);
    say(json!(Notice::Can { kinds: job.commands.iter().map(|(kind, _)| *kind).collect() }))?;
    loop {
        let mut line = String::new();
        while orders.read_line(&mut line)? == 0 {
            thread::sleep(AGAIN);
        }
        let Some(order) = serde_json::from_str::<Option<Order>>(&line)? else { return Ok(()) };
        carry_out(&job, &order)?;
        say(json!(Notice::Done))?;
    }
}

fn carry_out(job: &Job, order: &Order) -> io::Result<()> {
    let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
    let left = || order.until.map_or(f64::INFINITY, |until| until - now());
    thread::sleep(Duration::from_secs_f64(order.pause.min(left()).max(0.0)));
    for request in &order.requests {
        if left() <= 0.0 || !operate(job, request)? && order.until.is_none() {
            break;
        }
    }
    Ok(())
}

/// Returns whether the operation has succeeded.
fn operate(job: &Job, request: &Request) -> io::Result<bool> {
    let Request { kind, key, value, node } = request;
    let command = job.commands.iter().find(|(known, _)| known == kind).map_or("", |(_, command)| command);
    let is_read = *kind == Kind::Read;
    let event = |kind: &str, value: Value, error: Option<&str>| {
        say(
            json!({"type": kind, "f": if is_read { "read" } else { "write" }, "key": key, "value": value, "error": error}),
        )
    };
    event("invoke", json!(value), None)?;
    let environment = [("KEY", &key[..]), ("VALUE", value.as_deref().unwrap_or_default()), ("NODE", node)];
    let result = run(command, environment, job.timeout)?;
    match result.as_ref().map(|printed| printed.trim_end_matches(['\r', '\n'])) {
        Ok(found) if is_read => event("ok", json!(Some(found).filter(|found| !found.is_empty())), None),
        Ok(_) => event("ok", json!(value), None),
        // A read without an answer changes nothing.
        Err(error) => event(if is_read { "fail" } else { "info" }, json!(value), Some(error)),
    }?;
    Ok(result.is_ok())
}

fn say(line: impl Display) -> io::Result<()> {
    io::stdout().write_all(format!("{line}\n").as_bytes())
}

/// Runs a command. Returns its output if it has succeeded in time, and otherwise its last words.
fn run(command: &str, environment: [(&str, &str); 3], timeout: Duration) -> io::Result<Result<String, String>> {
    let child = start(command, environment)?;
    let group = rustix::process::Pid::from_child(&child);
    let (has_ended, end) = channel::<()>();
    let watcher = thread::spawn(move || {
        let is_late = end.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout);
        if is_late {
            // The command and all that it has started.
            let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
        }
        is_late
    });
    let output = child.wait_with_output()?;
    drop(has_ended);
    let is_late = watcher.join().unwrap_or(true);
    let [printed, errors] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    let words = || last_words::of_output(&format!("{printed}\n{errors}"));
    Ok(match (is_late, output.status.success()) {
        (true, _) => Err(format!("it did not end within {timeout:?}; {}", words())),
        (false, false) => Err(words()),
        (false, true) => Ok(printed.into_owned()),
    })
}

/// Starts a command, without the shell if it needs none. That saves a third of the time.
fn start(command: &str, environment: [(&str, &str); 3]) -> io::Result<Child> {
    let spawn = |program: &mut Command| {
        program.envs(environment).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        program.process_group(0).spawn()
    };
    let direct = words(command, environment).and_then(|words| spawn(Command::new(&words[0]).args(&words[1..])).ok());
    // The shell has commands of its own, runs scripts without `#!`, and says what is missing.
    direct.map_or_else(|| spawn(Command::new("/bin/sh").args(["-c", command])), Ok)
}

/// The words of a command that needs no shell.
fn words(command: &str, environment: [(&str, &str); 3]) -> Option<Vec<String>> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || " _-+./:,@$=".contains(c);
    let mut words = Vec::new();
    for word in command.split_whitespace() {
        let value = environment.iter().find(|(name, _)| word.strip_prefix('$') == Some(name));
        words.push(match value {
            Some((_, value)) => (*value).to_owned(),
            None if word.contains('$') => return None,
            None => word.to_owned(),
        });
    }
    let is_command = words.first().is_some_and(|first| !first.contains('='));
    (command.chars().all(is_plain) && is_command).then_some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_commands_need_no_shell() {
        let environment = [("KEY", "a b"), ("VALUE", "1"), ("NODE", "n")];
        let plain = words("cli -h $NODE set $KEY", environment).expect("it is plain");
        assert_eq!(plain, ["cli", "-h", "n", "set", "a b"]);
        for other in ["cli $HOME", "cli http://$NODE:1", "A=1 cli", "cli 'x'", "a | b", "a; b", "a > b", "", "cli *"] {
            assert_eq!(words(other, environment), None, "{other}");
        }
    }
}
