//! The client that runs the user's commands: a program on a simulated machine that carries out
//! [orders](crate::orders).
//!
//! It prints each operation as a line of JSON, in the form that the command `check` reads.

pub mod worker;

use std::{
    fmt::Display,
    fs::File,
    io::{self, BufRead, BufReader, Write as _},
    os::unix::process::CommandExt as _,
    process::{Child, Command, ExitCode, Stdio},
    sync::mpsc::{RecvTimeoutError, channel},
    thread,
    time::{Duration, SystemTime},
};

use machine::HERE;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{
    last_words,
    orders::{self, Kind, Notice, Order, Request},
    workloads,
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
    let job = io::read_to_string(io::stdin())?;
    std::env::set_current_dir(HERE)?;
    let Some(path) = std::env::var_os(orders::VARIABLE) else {
        let job: Job = serde_json::from_str(&job)?;
        return job.orders.iter().try_for_each(|order| carry_out(&job, order));
    };
    let mut orders = BufReader::new(File::open(path)?);
    if std::env::var_os(workloads::VARIABLE).is_some() {
        return worker::serve(serde_json::from_str(&job)?, orders);
    }
    let job: Job = serde_json::from_str(&job)?;
    say(json!(Notice::Can { kinds: job.commands.iter().map(|(kind, _)| *kind).collect() }))?;
    while let Some(order) = next_order(&mut orders)? {
        carry_out(&job, &order)?;
        say(json!(Notice::Done))?;
    }
    Ok(())
}

/// Waits for the next order. `None` ends the client.
fn next_order<T: DeserializeOwned>(orders: &mut impl BufRead) -> io::Result<Option<T>> {
    let mut line = String::new();
    while orders.read_line(&mut line)? == 0 {
        thread::sleep(AGAIN);
    }
    Ok(serde_json::from_str(&line)?)
}

/// The time on the wall, in seconds.
fn now() -> f64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}

fn carry_out(job: &Job, order: &Order) -> io::Result<()> {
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
    let Request { kind, key, value, old, node } = request;
    let command = job.commands.iter().find(|(known, _)| known == kind).map_or("", |(_, command)| command);
    let is_read = *kind == Kind::Read;
    let function = if *kind == Kind::Remove { Kind::Write } else { *kind };
    let event = |phase: &str, value: Value, error: Option<&str>| {
        say(json!({"type": phase, "f": function, "key": key, "value": value, "error": error}))
    };
    let mut environment = vec![("KEY", &key[..]), ("VALUE", value.as_deref().unwrap_or_default()), ("NODE", node)];
    environment.extend(old.as_deref().map(|old| ("OLD", old)));
    let value = old.as_ref().map_or_else(|| json!(value), |old| json!([old, value]));
    event("invoke", value.clone(), None)?;
    let result = run(command, &environment, job.timeout)?;
    match result.as_ref().map(|printed| printed.trim_end_matches(['\r', '\n'])) {
        Ok(found) if is_read => event("ok", json!(Some(found).filter(|found| !found.is_empty())), None),
        Ok(answer) if old.is_some() && !is_yes(answer) => event("fail", value, Some("the key has another value")),
        Ok(_) => event("ok", value, None),
        // A read without an answer changes nothing.
        Err((_, error)) => event(if is_read { "fail" } else { "info" }, value, Some(error)),
    }?;
    Ok(result.is_ok())
}

/// Whether a command has printed anything but a word for no.
fn is_yes(output: &str) -> bool {
    !["", "0", "f", "false", "no"].contains(&&output.trim().to_lowercase()[..])
}

fn say(line: impl Display) -> io::Result<()> {
    io::stdout().write_all(format!("{line}\n").as_bytes())
}

/// Runs a command. Returns its output if it has succeeded in time, and otherwise its status and its last words.
fn run(
    command: &str,
    environment: &[(&str, &str)],
    timeout: Duration,
) -> io::Result<Result<String, (Option<i32>, String)>> {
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
        (true, _) => Err((None, format!("it did not end within {timeout:?}; {}", words()))),
        (false, false) => Err((output.status.code(), words())),
        (false, true) => Ok(printed.into_owned()),
    })
}

/// Starts a command, without the shell if it needs none. That saves a third of the time.
fn start(command: &str, environment: &[(&str, &str)]) -> io::Result<Child> {
    let spawn = |program: &mut Command| {
        program.envs(environment.iter().copied()).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        program.process_group(0).spawn()
    };
    let direct = words(command, environment).and_then(|words| spawn(Command::new(&words[0]).args(&words[1..])).ok());
    // The shell has commands of its own, runs scripts without `#!`, and says what is missing.
    direct.map_or_else(|| spawn(Command::new("/bin/sh").args(["-c", command])), Ok)
}

/// The words of a command that needs no shell.
fn words(command: &str, environment: &[(&str, &str)]) -> Option<Vec<String>> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || " _-+./:,@$=".contains(c);
    let mut words = Vec::new();
    for word in command.split_whitespace() {
        let value = environment.iter().find(|(name, _)| word.strip_prefix('$') == Some(name));
        match value {
            // Keys and values stay one word. The other variables are lists, or may be empty.
            Some(("KEY" | "VALUE" | "OLD", value)) => words.push((*value).to_owned()),
            Some((_, value)) => words.extend(value.split_whitespace().map(str::to_owned)),
            None if word.contains('$') => return None,
            None => words.push(word.to_owned()),
        }
    }
    let is_command = words.first().is_some_and(|first| !first.contains('='));
    (command.chars().all(is_plain) && is_command).then_some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_commands_need_no_shell() {
        let environment = &[("KEY", "a b"), ("VALUE", "1"), ("NODE", "n")];
        let plain = words("cli -h $NODE set $KEY", environment).expect("it is plain");
        assert_eq!(plain, ["cli", "-h", "n", "set", "a b"]);
        for other in ["cli $HOME", "cli http://$NODE:1", "A=1 cli", "cli 'x'", "a | b", "a; b", "a > b", "", "cli *"] {
            assert_eq!(words(other, environment), None, "{other}");
        }
    }
}
