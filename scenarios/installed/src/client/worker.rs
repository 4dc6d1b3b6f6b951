//! The requests of the workloads other than keys, for the user's commands. `reenact.py` does the same for functions.

use std::{collections::BTreeMap, io};

use histories::workload::Kind;
use serde_json::{Value, json};

use super::{
    Commands, Job, REFUSED, Then, is_yes,
    orders::{Notice, What},
    results, run, say,
};
use crate::{
    facts::{Answer, text},
    spec::workloads::Function,
};

/// The state that a client keeps from one request to the next.
pub struct Worker<'a> {
    job: &'a Job,
    /// The last position that each machine has given.
    positions: BTreeMap<String, Value>,
    /// The holder's number under which this worker has the lease, if it has it.
    holder: Option<u64>,
}

impl<'a> Worker<'a> {
    pub fn new(job: &'a Job) -> Self {
        Self { job, positions: BTreeMap::new(), holder: None }
    }

    pub fn carry_out(&mut self, what: &What, node: &str) -> io::Result<Then> {
        match (what, self.holder) {
            (What::Key { .. }, _) => unreachable!("the client makes these itself"),
            (What::Call { f, value }, _) => drop(self.call(*f, value, node, "")?),
            (What::Follow { anew }, _) => {
                let after = self.positions.remove(node).filter(|_| !anew).unwrap_or_default();
                let lines = self.call(Function::Follow, &after, node, "")?.unwrap_or_default();
                let entries = results::shape(Kind::Log, Function::Follow, &after, &lines.into()).unwrap_or_default();
                let last = entries.as_array().and_then(|entries| entries.last());
                self.positions.insert(node.to_owned(), last.map_or(after, |entry| entry[0].clone()));
            }
            (What::Take { crashes }, _) => {
                let taken = self.call(Function::Take, &Value::Null, node, "")?.unwrap_or_default();
                let (message, receipt) = split(&taken);
                if !message.is_empty() && self.command(Function::Acknowledge).is_some() {
                    if *crashes {
                        return Ok(Then::Crashes);
                    }
                    self.call(Function::Acknowledge, &message.into(), node, receipt)?;
                }
            }
            (What::Hold { holder }, None) => {
                let answer = self.call(Function::Acquire, &json!(holder), node, "")?;
                self.holder = answer.filter(|answer| is_yes(answer)).map(|_| *holder);
            }
            (What::Hold { .. }, Some(holder)) => {
                let answer = self.call(Function::Renew, &json!(holder), node, "")?;
                self.holder = answer.is_none_or(|answer| is_yes(&answer)).then_some(holder);
            }
            (What::Release { .. }, None) => {}
            (What::Release { crashes: true }, Some(_)) => return Ok(Then::Crashes),
            (What::Release { crashes: false }, Some(holder)) => {
                self.holder = None;
                self.call(Function::Release, &json!(holder), node, "")?;
            }
        }
        Ok(Then::GoesOn)
    }

    fn command(&self, function: Function) -> Option<&str> {
        let Commands::Workload(commands) = &self.job.commands else { return None };
        commands.iter().find(|(known, _)| *known == function).map(|(_, command)| &command[..])
    }

    /// Runs a command. Returns its output if it has succeeded.
    fn call(&self, f: Function, value: &Value, node: &str, receipt: &str) -> io::Result<Option<String>> {
        let variables = match f {
            Function::Transact => vec![("STEPS", steps(value))],
            Function::Follow => vec![("POSITION", text(value))],
            Function::Transfer => ["FROM", "TO", "AMOUNT"].map(|name| (name, text(&value[name.to_lowercase()]))).into(),
            Function::Acquire | Function::Renew | Function::Release => vec![("HOLDER", text(value))],
            _ => vec![("VALUE", text(value)), ("RECEIPT", receipt.to_owned())],
        };
        let variables: Vec<_> =
            variables.iter().map(|(name, value)| (*name, &value[..])).chain([("NODE", node)]).collect();
        say(json!(Notice::Calls { f, value: value.clone() }))?;
        let ended =
            run(self.command(f).unwrap_or_default(), &variables, self.job.timeout)?.map(|printed| printed.output);
        let (answer, value) = match (&ended, f) {
            (Ok(output), Function::Take) => (Answer::Ok, split(output).0.into()),
            (Ok(output), Function::Acquire | Function::Renew) if !is_yes(output) => (Answer::Ok, false.into()),
            (Ok(output), _) => (Answer::Ok, output[..].into()),
            (Err(failure), _) if failure.status == Some(REFUSED) => (Answer::Fail, failure.message[..].into()),
            (Err(failure), _) => (Answer::Info, failure.message[..].into()),
        };
        say(json!(Notice::Returns { answer, value }))?;
        Ok(ended.ok())
    }
}

/// Formats the steps of a transaction for `$STEPS`, as in `read:3 append:4:17`.
fn steps(steps: &Value) -> String {
    let word = |step: &Value| {
        if step[0] == "r" { format!("read:{}", step[1]) } else { format!("append:{}:{}", step[1], step[2]) }
    };
    steps.as_array().into_iter().flatten().map(word).collect::<Vec<_>>().join(" ")
}

/// The message that `take` prints, and the receipt behind it.
fn split(output: &str) -> (&str, &str) {
    let (message, receipt) = output.trim().split_once(char::is_whitespace).unwrap_or((output.trim(), ""));
    (message, receipt.trim())
}
