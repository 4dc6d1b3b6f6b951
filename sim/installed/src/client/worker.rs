//! Executes the requests of `[workload.KIND]` tables, such as queues and leases, by running the user's shell commands.
//!
//! `reenact.py` contains the same logic for clients that define Python functions instead of commands.

use std::{collections::BTreeMap, io};

use histories::workload::Kind;
use serde_json::{Value, json};

use super::{
    ClientCommands, ClientConfig, Flow, REFUSED_STATUS, is_affirmative,
    orders::{Notice, RequestAction},
    print_line, results, run_command,
};
use crate::{
    facts::{Completion, json_to_text},
    spec::workloads::Function,
};

/// The `receipt` argument for every call except a queue's `acknowledge`, which needs the receipt that `take` printed.
const NO_RECEIPT: &str = "";

/// Executes the built-in client's requests for workloads other than key-value, and keeps the state that they need.
pub struct Worker<'a> {
    config: &'a ClientConfig,
    /// For the log workload, the position of the last entry that each server returned, by machine name.
    log_positions: BTreeMap<String, Value>,
    /// The identity under which this client believes that it holds the lease, or `None` if it does not.
    lease_holder: Option<u64>,
}

impl<'a> Worker<'a> {
    pub fn new(config: &'a ClientConfig) -> Self {
        Self { config, log_positions: BTreeMap::new(), lease_holder: None }
    }

    /// Performs one action against the server `node`. A failed command is reported to the run, and does not stop the
    /// later requests. Returns `Flow::Crash` if the action tells the client to exit.
    pub fn execute(&mut self, action: &RequestAction, node: &str) -> io::Result<Flow> {
        match action {
            RequestAction::Key { .. } => unreachable!("the client makes these itself"),
            RequestAction::Call { f, value } => {
                self.call(*f, value, node, NO_RECEIPT)?;
            }
            RequestAction::Follow { anew } => self.follow_log(*anew, node)?,
            RequestAction::Take { crashes } => return self.take_message(*crashes, node),
            RequestAction::Hold { holder } => self.acquire_or_renew_lease(*holder, node)?,
            RequestAction::Release { crashes } => return self.release_lease(*crashes, node),
        }
        Ok(Flow::Continue)
    }

    /// Reads the log entries that follow the last one received from `node`, and remembers the new position.
    fn follow_log(&mut self, from_beginning: bool, node: &str) -> io::Result<()> {
        let last_position = self.log_positions.remove(node).unwrap_or_default();
        let position = if from_beginning { Value::Null } else { last_position };
        let output = self.call(Function::Follow, &position, node, NO_RECEIPT)?.unwrap_or_default();

        let entries = results::normalize(Kind::Log, Function::Follow, &position, &output.into()).unwrap_or_default();
        let last_entry = entries.as_array().and_then(|entries| entries.last());
        self.log_positions.insert(node.to_owned(), last_entry.map_or(position, |entry| entry[0].clone()));
        Ok(())
    }

    /// Takes a message from the queue, and acknowledges it if the workload has a command for that. With `crashes`,
    /// returns `Flow::Crash` instead of acknowledging, so that the client exits.
    fn take_message(&self, crashes: bool, node: &str) -> io::Result<Flow> {
        let output = self.call(Function::Take, &Value::Null, node, NO_RECEIPT)?.unwrap_or_default();
        let (message, receipt) = split_message_and_receipt(&output);
        if !message.is_empty() && self.command(Function::Acknowledge).is_some() {
            if crashes {
                return Ok(Flow::Crash);
            }
            self.call(Function::Acknowledge, &message.into(), node, receipt)?;
        }
        Ok(Flow::Continue)
    }

    /// Renews the lease if this client holds it. Otherwise, tries to acquire it as `new_holder`.
    fn acquire_or_renew_lease(&mut self, new_holder: u64, node: &str) -> io::Result<()> {
        if let Some(holder) = self.lease_holder {
            // Only an explicit refusal ends the lease. If the command fails, the client keeps trying to renew it.
            let output = self.call(Function::Renew, &json!(holder), node, NO_RECEIPT)?;
            if output.is_some_and(|output| !is_affirmative(&output)) {
                self.lease_holder = None;
            }
        } else {
            let output = self.call(Function::Acquire, &json!(new_holder), node, NO_RECEIPT)?;
            if output.is_some_and(|output| is_affirmative(&output)) {
                self.lease_holder = Some(new_holder);
            }
        }
        Ok(())
    }

    /// Releases the lease if this client holds it. With `crashes`, returns `Flow::Crash` instead of releasing it, so
    /// that the client exits.
    fn release_lease(&mut self, crashes: bool, node: &str) -> io::Result<Flow> {
        let Some(holder) = self.lease_holder else { return Ok(Flow::Continue) };
        if crashes {
            return Ok(Flow::Crash);
        }
        self.lease_holder = None;
        self.call(Function::Release, &json!(holder), node, NO_RECEIPT)?;
        Ok(Flow::Continue)
    }

    /// Returns the user's shell command for `function`, if the workload's table defines one.
    fn command(&self, function: Function) -> Option<&str> {
        let ClientCommands::Workload(commands) = &self.config.commands else { return None };
        commands.iter().find(|(other, _)| *other == function).map(|(_, command)| command.as_str())
    }

    /// Runs the user's command for `function` against `node`, and reports the call and its result to the run. Returns
    /// the command's output, or `None` if it failed.
    ///
    /// The command receives `argument` in environment variables. `receipt` is empty except for `acknowledge`, where it
    /// is whatever `take` printed after the message.
    fn call(&self, function: Function, argument: &Value, node: &str, receipt: &str) -> io::Result<Option<String>> {
        let variables = match function {
            Function::Transact => vec![("STEPS", format_steps(argument))],
            Function::Follow => vec![("POSITION", json_to_text(argument))],
            Function::Transfer => {
                ["FROM", "TO", "AMOUNT"].map(|name| (name, json_to_text(&argument[name.to_lowercase()]))).into()
            }
            Function::Acquire | Function::Renew | Function::Release => vec![("HOLDER", json_to_text(argument))],
            _ => vec![("VALUE", json_to_text(argument)), ("RECEIPT", receipt.to_owned())],
        };
        let environment: Vec<_> =
            variables.iter().map(|(name, value)| (*name, value.as_str())).chain([("NODE", node)]).collect();

        print_line(json!(Notice::Calls { f: function, value: argument.clone() }))?;
        let command = self.command(function).unwrap_or_default();
        let timeout = if function.may_block() { self.config.timeout } else { self.config.patience() };
        let result = run_command(command, &environment, timeout)?.map(|output| output.stdout);

        let (answer, value) = match (&result, function) {
            (Ok(output), Function::Take) => (Completion::Ok, split_message_and_receipt(output).0.into()),
            (Ok(output), Function::Acquire | Function::Renew) if !is_affirmative(output) => {
                (Completion::Ok, false.into())
            }
            (Ok(output), _) => (Completion::Ok, output.as_str().into()),
            (Err(failure), _) => {
                let answer = if failure.status == Some(REFUSED_STATUS) { Completion::Fail } else { Completion::Info };
                (answer, failure.message.as_str().into())
            }
        };
        print_line(json!(Notice::Returns { answer, value }))?;
        Ok(result.ok())
    }
}

/// Formats the steps of a transaction for `$STEPS`, as in `read:3 append:4:17`.
fn format_steps(steps: &Value) -> String {
    let format_step = |step: &Value| {
        if step[0] == "r" { format!("read:{}", step[1]) } else { format!("append:{}:{}", step[1], step[2]) }
    };
    steps.as_array().into_iter().flatten().map(format_step).collect::<Vec<_>>().join(" ")
}

/// Splits the output of a queue's `take` command into the message, which is the first word, and the receipt that the
/// `acknowledge` command needs, which is the rest. Either may be empty.
fn split_message_and_receipt(output: &str) -> (&str, &str) {
    let output = output.trim();
    let (message, receipt) = output.split_once(char::is_whitespace).unwrap_or((output, ""));
    (message, receipt.trim())
}
