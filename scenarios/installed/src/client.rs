//! The client that runs the user's commands: a program on a simulated machine that carries out
//! [orders](crate::client::orders).
//!
//! `results` brings the results of the user's functions into one form, and `worker` has the workloads other than keys.

pub mod orders;
pub mod results;
mod worker;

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
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::{
    orders::{Kind, Notice, Order, Request, Start, What},
    worker::Worker,
};
use crate::{facts::frozen, last_words, spec::workloads::Function};

/// The exit status with which a command says that its operation had no effect, and never will.
const REFUSED: i32 = 98;

/// The commands of a client.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    pub commands: Commands,
    /// The time after which an operation has no answer.
    pub timeout: Duration,
    /// The orders, if no file has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub orders: Option<Vec<Order>>,
}

/// The command of each operation.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Commands {
    Keys(Vec<(Kind, String)>),
    Workload(Vec<(Function, String)>),
}

/// The next thing that a client does after a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Then {
    GoesOn,
    /// The operation has failed.
    MayStop,
    /// The program ends, as the request says.
    Crashes,
}

/// The time between two looks for a new order.
const AGAIN: Duration = Duration::from_millis(20);

/// The `main` function of the client. It carries out the job that it reads from standard input.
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
    let file = std::env::var_os(orders::VARIABLE).map(File::open).transpose()?;
    let job: Job = serde_json::from_str(&job)?;
    let mut worker = Worker::new(&job);
    let Some(mut orders) = file.map(BufReader::new) else {
        return job.orders.iter().flatten().try_for_each(|order| carry_out(&job, &mut worker, order).map(drop));
    };
    say(json!(match &job.commands {
        Commands::Keys(all) => Notice::Can { kinds: all.iter().map(|(kind, _)| *kind).collect() },
        Commands::Workload(all) => Notice::Serves { functions: all.iter().map(|(function, _)| *function).collect() },
    }))?;
    while let Some(order) = next_order(&mut orders)? {
        if carry_out(&job, &mut worker, &order)? == Then::Crashes {
            return say(json!(Notice::Crashes));
        }
        say(json!(Notice::Done))?;
    }
    Ok(())
}

/// Waits for the next order. `None` ends the client.
fn next_order(orders: &mut impl BufRead) -> io::Result<Option<Order>> {
    let mut line = String::new();
    while orders.read_line(&mut line)? == 0 {
        thread::sleep(AGAIN);
    }
    Ok(serde_json::from_str(&line)?)
}

/// The wall-clock time, in seconds.
fn now() -> f64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}

fn carry_out(job: &Job, worker: &mut Worker<'_>, order: &Order) -> io::Result<Then> {
    let left = || order.until.map_or(f64::INFINITY, |until| until - now());
    let wait = match order.start {
        Start::Pause(pause) => pause.min(left()),
        Start::At(at) => at - now(),
    };
    thread::sleep(Duration::from_secs_f64(wait.max(0.0)));
    for Request { what, node } in order.requests.iter().take_while(|_| left() > 0.0) {
        let then = match what {
            What::Key { kind, key, value, old } => operate(job, (kind, key), (value, old), node)?,
            what => worker.carry_out(what, node)?,
        };
        if then == Then::Crashes || then == Then::MayStop && order.until.is_none() {
            return Ok(then);
        }
    }
    Ok(Then::GoesOn)
}

/// Makes an operation on a key.
fn operate(
    job: &Job,
    (kind, key): (&Kind, &str),
    (value, old): (&Option<String>, &Option<String>),
    node: &str,
) -> io::Result<Then> {
    let Commands::Keys(commands) = &job.commands else { return Err(io::Error::other("a worker has no keys")) };
    let command = commands.iter().find(|(known, _)| known == kind).map_or("", |(_, command)| command);
    let is_read = *kind == Kind::Read;
    let function = if *kind == Kind::Remove { Kind::Write } else { *kind };
    let event = |phase: &str, value: Value, error: Option<&str>| {
        say(json!({"type": phase, "f": function, "key": key, "value": value, "error": error}))
    };
    let mut environment = vec![("KEY", key), ("VALUE", value.as_deref().unwrap_or_default()), ("NODE", node)];
    environment.extend(old.as_deref().map(|old| ("OLD", old)));
    let value = old.as_ref().map_or_else(|| json!(value), |old| json!([old, value]));
    event("invoke", value.clone(), None)?;
    let result = run(command, &environment, job.timeout)?;
    let no = if result.as_ref().is_ok_and(|printed| printed.has_errors) {
        frozen::DOUBTFUL_MISMATCH
    } else {
        frozen::MISMATCH
    };
    match result.as_ref().map(|printed| printed.output.trim_end_matches(['\r', '\n'])) {
        Ok(found) if is_read => event("ok", json!(Some(found).filter(|found| !found.is_empty())), None),
        Ok(answer) if old.is_some() && !is_yes(answer) => event("fail", value, Some(no)),
        Ok(_) => event("ok", value, None),
        // A read without an answer changes nothing.
        Err(CommandFailure { status, message }) => {
            event(if is_read || *status == Some(REFUSED) { "fail" } else { "info" }, value, Some(message))
        }
    }?;
    Ok(if result.is_ok() { Then::GoesOn } else { Then::MayStop })
}

/// Whether a command has printed anything but a word for no.
fn is_yes(output: &str) -> bool {
    !["", "0", "f", "false", "no"].contains(&&output.trim().to_lowercase()[..])
}

fn say(line: impl Display) -> io::Result<()> {
    io::stdout().write_all(format!("{line}\n").as_bytes())
}

/// The output of a command that has succeeded.
struct Printed {
    output: String,
    /// Whether the command has also written to standard error.
    has_errors: bool,
}

/// A command of the client that failed or timed out.
struct CommandFailure {
    /// The exit status. `None` after a timeout or a signal.
    status: Option<i32>,
    /// The error that the client reports for the operation. It quotes the end of the command's output. The run cannot
    /// tell it from the error of a user's client, so it can reach a fingerprint, and its wording is frozen.
    message: String,
}

/// Runs a command, and kills it after `timeout`.
fn run(command: &str, environment: &[(&str, &str)], timeout: Duration) -> io::Result<Result<Printed, CommandFailure>> {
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
    let words =
        || last_words::of_output(&format!("{printed}\n{errors}")).unwrap_or_else(|| frozen::NO_OUTPUT.to_owned());
    Ok(match (is_late, output.status.success()) {
        (true, _) => {
            Err(CommandFailure { status: None, message: frozen::timed_out(format_args!("{timeout:?}"), &words()) })
        }
        (false, false) => Err(CommandFailure { status: output.status.code(), message: words() }),
        (false, true) => Ok(Printed { output: printed.into_owned(), has_errors: !errors.trim().is_empty() }),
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
