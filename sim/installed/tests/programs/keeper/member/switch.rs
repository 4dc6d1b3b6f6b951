//! The switches that enable a bug in a member. `SWITCH` contains three words: a defect, the request that it affects,
//! and its trigger.
//!
//! The trigger appends a `break` record to the log. From then on, the defect appears every time, on every machine. A
//! run that reached the trigger therefore cannot miss the defect by chance.
//!
//! | trigger | the defect begins |
//! |---|---|
//! | `trial` | after the first such request, which the run sends in its trial phase |
//! | `restart`, `upgrade` | when a machine restarts; when one starts with `RELEASE` |
//! | any other | when an operator sends `break` |
//!
//! | defect | violated property |
//! |---|---|
//! | `drops` | the earlier changes are lost |
//! | `forgets` | later changes are acknowledged but lost |
//! | `invents` | a value appears that no client wrote, or the bank gains money |
//! | `careless` | a compare-and-set does not compare |
//! | `shares`, `same-token` | the lease has two holders, or its token stays the same |
//! | `falls`, `differs` | `position` is 0, or differs between the machines |
//! | `usurps`, `ails` | each machine claims to lead; `health` fails |
//! | `exits`, `aborts` | the start that triggers the defect fails |
//! | `trusts` | a machine with a damaged log returns wrong keys |

use std::{fs, io, path::Path, process};

use super::{Answer, is_set, variable};

/// This file exists from a trigger on this machine until the primary knows of it.
const DUE: &str = "due";

#[derive(Clone, Default)]
pub struct Switch {
    pub defect: String,
    request: String,
    trigger: String,
}

impl Switch {
    pub fn of_variables() -> Self {
        let text = variable("SWITCH");
        let mut words = text.split(' ').map(str::to_owned);
        let mut next = || words.next().unwrap_or_default();
        Self { defect: next(), request: next(), trigger: next() }
    }

    /// Notes whether this start is the trigger.
    pub fn start(&self, is_first: bool) -> io::Result<()> {
        if !(self.trigger == "restart" && !is_first || self.trigger == "upgrade" && is_set("RELEASE")) {
            return Ok(());
        }
        match &self.defect[..] {
            "exits" => Err(io::Error::other("fatal: the format of the log is unknown")),
            "aborts" => process::abort(),
            _ => fs::File::create(DUE).and_then(|_| fs::File::open(".")?.sync_all()),
        }
    }

    /// The defect that a request with this name meets after these records, or an empty text.
    pub fn defect_of(&self, name: &str, records: &[String]) -> String {
        let is_trigger = |record: &String| match (&self.trigger[..], name) {
            ("trial", "cas") => true,
            ("trial", _) => self.hits(record),
            _ => record == "break",
        };
        if name == self.request && records.iter().any(is_trigger) { self.defect.clone() } else { String::new() }
    }

    /// The records as the machine replays them.
    pub fn distort(&self, records: &[String]) -> Vec<String> {
        let mut all: Vec<String> = Vec::new();
        for record in records {
            match (&record[..], &self.defect[..]) {
                ("break", "drops") => all.retain(|earlier| !self.hits(earlier)),
                // A run has one workload, and the others share its data.
                ("break", "invents") if all.iter().any(|earlier| self.hits(earlier)) => all.push(self.invention()),
                _ => all.push(record.clone()),
            }
        }
        all
    }

    fn invention(&self) -> String {
        match &self.request[..] {
            "set" => "set\tghost\tghost".to_owned(),
            "transact" => "transact append:0:999999".to_owned(),
            "transfer" => "mint".to_owned(),
            request => format!("{request} 999999"),
        }
    }

    fn hits(&self, record: &str) -> bool {
        record.split_whitespace().next() == Some(&self.request)
    }
}

/// Whether the primary has yet to learn of a trigger on this machine.
pub fn is_due() -> bool {
    Path::new(DUE).exists()
}

/// The primary knows of the trigger. If the file stays, it only learns of it again.
pub fn note_done() {
    let _ = fs::remove_file(DUE);
}

/// The answer of a machine that trusts its damaged log.
pub fn garbage(request: &str) -> Answer {
    match request.split_whitespace().next() {
        Some("get") => Ok("garbage".to_owned()),
        Some("dump") => Ok("k0 garbage".to_owned()),
        Some("ready") => Ok(String::new()),
        _ => Err("the log is damaged".to_owned()),
    }
}
