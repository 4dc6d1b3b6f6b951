//! The built-in client, which runs the shell commands from the system file, such as `write` and `read`.
//!
//! This is the Reenact binary itself, started on a simulated client machine. It receives [orders] (batches of requests)
//! from the run, executes one command for each operation, and prints the results to standard output. Clients written in
//! Python speak the same protocol through `reenact.py`.
//!
//! This file contains the main loop and the operations on keys. `worker` handles the other workloads, and `results`
//! normalizes what their commands print.
//!
//! The client's system calls are part of the simulation. Adding, removing or reordering one can change how saved plans
//! replay.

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
    orders::{KeyOperation, Notice, Order, OrderStart, Request, RequestAction},
    worker::Worker,
};
use crate::{facts::frozen, log_tail, spec::workloads::Function};

/// The exit status with which a user's command reports that its operation had no effect, and never will. After any
/// other failure, the outcome of a write is unknown.
const REFUSED_STATUS: i32 = 98;

/// How often the client polls for new work. The run appends each order (a batch of requests) to a file that the client
/// reads.
const ORDER_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The configuration of the built-in client, which it reads as JSON from standard input.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClientConfig {
    pub commands: ClientCommands,
    /// How long a command may run before the client kills it, and reports that it got no response.
    pub timeout: Duration,
    /// A fixed list of request batches, which the client executes if the run gives it no file to read them from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub orders: Option<Vec<Order>>,
}

impl ClientConfig {
    /// Returns how long a command may run that does not wait by design.
    fn patience(&self) -> Duration {
        let requested = std::env::var(harness::open_calls::PATIENCE_VARIABLE).ok().and_then(|nanos| nanos.parse().ok());
        self.timeout.max(Duration::from_nanos(requested.unwrap_or(0)))
    }
}

/// The user's shell command for each operation that the built-in client can perform.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum ClientCommands {
    /// The key-value commands from the `[client]` table.
    Keys(Vec<(KeyOperation, String)>),
    /// The commands from a `[workload.KIND]` table, such as a queue's `put` and `take`.
    Workload(Vec<(Function, String)>),
}

/// Tells the client's main loop how to proceed after a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flow {
    /// Proceed with the next request.
    Continue,
    /// The command for an operation on a key failed. Skip the remaining requests in this batch, unless the batch has a
    /// deadline.
    Failed,
    /// Exit at once, because the request asked the client to simulate a crash.
    Crash,
}

/// The entry point of the built-in client. Reads its configuration from standard input, and executes the run's requests
/// until it is told to stop. An I/O or protocol error is printed to standard error.
pub fn main() -> ExitCode {
    match serve_orders() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "{error}");
            ExitCode::FAILURE
        }
    }
}

/// Announces which operations this client supports, then executes each order (a batch of requests) that the run appends
/// to the file named by `$REENACT_ORDERS`. Without that variable, it executes the fixed orders in its configuration
/// instead.
fn serve_orders() -> io::Result<()> {
    let config_json = io::read_to_string(io::stdin())?;
    std::env::set_current_dir(HERE)?;
    let orders_file = std::env::var_os(orders::ORDERS_VARIABLE).map(File::open).transpose()?;
    let config: ClientConfig = serde_json::from_str(&config_json)?;
    let mut worker = Worker::new(&config);

    let Some(mut orders) = orders_file.map(BufReader::new) else {
        for order in config.orders.iter().flatten() {
            execute_order(&config, &mut worker, order)?;
        }
        return Ok(());
    };

    print_line(json!(match &config.commands {
        ClientCommands::Keys(commands) => Notice::Can { kinds: commands.iter().map(|(kind, _)| *kind).collect() },
        ClientCommands::Workload(commands) =>
            Notice::Serves { functions: commands.iter().map(|(function, _)| *function).collect() },
    }))?;
    while let Some(order) = next_order(&mut orders)? {
        if execute_order(&config, &mut worker, &order)? == Flow::Crash {
            return print_line(json!(Notice::Crashes));
        }
        print_line(json!(Notice::Done))?;
    }
    Ok(())
}

/// Waits until the run appends another line to the file `orders`, and parses it as the next batch of requests. Returns
/// `None` if the run tells the client to exit.
fn next_order(orders: &mut impl BufRead) -> io::Result<Option<Order>> {
    let mut line = String::new();
    while orders.read_line(&mut line)? == 0 {
        thread::sleep(ORDER_POLL_INTERVAL);
    }
    Ok(serde_json::from_str(&line)?)
}

/// Returns this machine's wall-clock time, in seconds since the Unix epoch.
fn unix_time() -> f64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}

/// Sleeps until `order`, a batch of requests, is due, and then executes them one by one. Stops early at the order's
/// deadline or, if it has none, at the first failed operation on a key. Returns `Flow::Crash` if a request tells the
/// client to exit.
fn execute_order(config: &ClientConfig, worker: &mut Worker<'_>, order: &Order) -> io::Result<Flow> {
    let seconds_left = || order.until.map_or(f64::INFINITY, |deadline| deadline - unix_time());
    let delay = match order.start {
        OrderStart::Pause(pause) => pause.min(seconds_left()),
        OrderStart::At(start) => start - unix_time(),
    };
    thread::sleep(Duration::from_secs_f64(delay.max(0.0)));

    for Request { what: action, node } in order.requests.iter().take_while(|_| seconds_left() > 0.0) {
        let flow = match action {
            RequestAction::Key { kind, key, value, old } => {
                execute_key_operation(config, *kind, key, value.as_deref(), old.as_deref(), node)?
            }
            action => worker.execute(action, node)?,
        };
        if flow == Flow::Crash || (flow == Flow::Failed && order.until.is_none()) {
            return Ok(flow);
        }
    }
    Ok(Flow::Continue)
}

/// Runs the user's command for one operation on `key` against `node`, and prints its invocation and its completion as
/// lines of a history. `expected` is set only for a `cas`. Returns `Flow::Failed` if the command failed or timed out.
fn execute_key_operation(
    config: &ClientConfig,
    kind: KeyOperation,
    key: &str,
    value: Option<&str>,
    expected: Option<&str>,
    node: &str,
) -> io::Result<Flow> {
    let ClientCommands::Keys(commands) = &config.commands else { return Err(io::Error::other("a worker has no keys")) };
    let command = commands.iter().find(|(other, _)| *other == kind).map_or("", |(_, command)| command);
    let mut environment = vec![("KEY", key), ("VALUE", value.unwrap_or_default()), ("NODE", node)];
    if let Some(expected) = expected {
        environment.push(("OLD", expected));
    }

    // In a history, a removal is a write of `null`.
    let function = if kind == KeyOperation::Remove { KeyOperation::Write } else { kind };
    let print_event = |phase: &str, value: Value, error: Option<&str>| {
        print_line(json!({"type": phase, "f": function, "key": key, "value": value, "error": error}))
    };
    let argument = match expected {
        Some(expected) => json!([expected, value]),
        None => json!(value),
    };

    print_event("invoke", argument.clone(), None)?;
    let result = run_command(command, &environment, config.patience())?;
    match &result {
        Ok(output) => {
            let response = output.stdout.trim_end_matches(['\r', '\n']);
            if kind == KeyOperation::Read {
                let found = if response.is_empty() { None } else { Some(response) };
                print_event("ok", json!(found), None)?;
            } else if expected.is_some() && !is_affirmative(response) {
                let error = if output.has_stderr { frozen::DOUBTFUL_MISMATCH } else { frozen::MISMATCH };
                print_event("fail", argument, Some(error))?;
            } else {
                print_event("ok", argument, None)?;
            }
            Ok(Flow::Continue)
        }
        Err(CommandFailure { status, message }) => {
            // A read changes nothing, so its outcome is never in doubt.
            let had_no_effect = kind == KeyOperation::Read || *status == Some(REFUSED_STATUS);
            print_event(if had_no_effect { "fail" } else { "info" }, argument, Some(message))?;
            Ok(Flow::Failed)
        }
    }
}

/// Whether the output of a command such as `cas` or `acquire` means yes. Anything does, except empty output, `0`, `f`,
/// `false` and `no`, ignoring case and surrounding whitespace.
fn is_affirmative(output: &str) -> bool {
    !["", "0", "f", "false", "no"].contains(&output.trim().to_lowercase().as_str())
}

/// Prints a line to standard output, where the run reads it. The line is formatted first, and then written in one
/// piece.
fn print_line(line: impl Display) -> io::Result<()> {
    io::stdout().write_all(format!("{line}\n").as_bytes())
}

/// The output of a user's command that exited with status 0.
struct CommandOutput {
    stdout: String,
    /// Whether the command also wrote anything but whitespace to standard error.
    has_stderr: bool,
}

/// A user's command that failed or timed out.
struct CommandFailure {
    /// The exit status. `None` after a timeout or a signal.
    status: Option<i32>,
    /// The error that the client reports for the operation. It quotes the end of the command's output. The run treats
    /// it like an error from a user's own client, so it can become part of a fingerprint. Its wording must therefore
    /// never change.
    message: String,
}

/// Runs one of the user's commands with extra environment variables, and kills it after `timeout`. The inner error
/// means that the command failed. The outer one means that the client could not start it or wait for it.
fn run_command(
    command: &str,
    environment: &[(&str, &str)],
    timeout: Duration,
) -> io::Result<Result<CommandOutput, CommandFailure>> {
    let child = spawn_command(command, environment)?;
    let group = rustix::process::Pid::from_child(&child);

    // No message is ever sent. Dropping the sender tells the watchdog that the command has exited.
    let (exit_sender, exit_receiver) = channel::<()>();
    let watchdog = thread::spawn(move || {
        let timed_out = exit_receiver.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout);
        if timed_out {
            // Kill the whole process group, to include any processes that the command started.
            let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
        }
        timed_out
    });
    let output = child.wait_with_output()?;
    drop(exit_sender);
    let timed_out = watchdog.join().unwrap_or(true);

    let stdout = machine::decode_exactly(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    let summary =
        || log_tail::summarize_output(&format!("{stdout}\n{stderr}")).unwrap_or_else(|| frozen::NO_OUTPUT.to_owned());
    Ok(if timed_out {
        Err(CommandFailure { status: None, message: frozen::timed_out(format_args!("{timeout:?}"), &summary()) })
    } else if output.status.success() {
        Ok(CommandOutput { stdout, has_stderr: !stderr.trim().is_empty() })
    } else {
        Err(CommandFailure { status: output.status.code(), message: summary() })
    })
}

/// Starts a command in its own process group, with its output piped. A simple command is executed without a shell,
/// which saves a third of the time.
fn spawn_command(command: &str, environment: &[(&str, &str)]) -> io::Result<Child> {
    let spawn = |program: &mut Command| {
        program.envs(environment.iter().copied()).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        program.process_group(0).spawn()
    };
    if let Some(words) = split_simple_command(command, environment)
        && let Ok(child) = spawn(Command::new(&words[0]).args(&words[1..]))
    {
        return Ok(child);
    }

    // Also fall back to the shell if the program could not be started. The shell has built-in commands, runs scripts
    // that lack `#!`, and explains what is missing.
    spawn(Command::new("/bin/sh").args(["-c", command]))
}

/// Splits a command into its program and arguments, and expands words such as `$KEY` from `environment`. Returns `None`
/// if the command needs a shell, for example because it contains quotes, a pipe or any other variable.
fn split_simple_command(command: &str, environment: &[(&str, &str)]) -> Option<Vec<String>> {
    let mut words = Vec::new();
    for word in command.split_whitespace() {
        let variable = environment.iter().find(|(name, _)| word.strip_prefix('$') == Some(name));
        match variable {
            // Keys and values stay one word. The other variables are lists, or may be empty.
            Some(("KEY" | "VALUE" | "OLD", value)) => words.push((*value).to_owned()),
            Some((_, value)) => words.extend(value.split_whitespace().map(str::to_owned)),
            None if word.contains('$') => return None,
            None => words.push(word.to_owned()),
        }
    }

    let is_simple = |c: char| c.is_ascii_alphanumeric() || " _-+./:,@$=".contains(c);
    // A first word such as `A=1` is a variable assignment.
    let starts_with_program = words.first().is_some_and(|first| !first.contains('='));
    (command.chars().all(is_simple) && starts_with_program).then_some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_simple_commands_run_without_a_shell() {
        let environment = &[("KEY", "a b"), ("VALUE", "1"), ("NODE", "n")];
        let words = split_simple_command("cli -h $NODE set $KEY", environment).expect("it is plain");
        assert_eq!(words, ["cli", "-h", "n", "set", "a b"]);
        for other in ["cli $HOME", "cli http://$NODE:1", "A=1 cli", "cli 'x'", "a | b", "a; b", "a > b", "", "cli *"] {
            assert_eq!(split_simple_command(other, environment), None, "{other}");
        }
    }
}
