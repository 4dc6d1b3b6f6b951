//! A member's state: its log, and the keys and services that result from replaying it.
//!
//! Each record is a request that changed something. The last `lead NAME` record names the primary.

use std::{io, time::Duration};

use super::{Answer, log, switch::Switch, variable};
use crate::{
    server::{Contents, change},
    services::State,
};

/// The requests to the services that the log keeps, beside transactions with an append.
const CHANGES: [&str; 8] = ["append", "add", "increase", "put", "acknowledge", "transfer", "acquire", "release"];

#[derive(Default)]
pub struct Store {
    name: String,
    switch: Switch,
    records: Vec<String>,
    keys: Contents,
    services: State,
}

impl Store {
    /// Reads the log. Returns nothing if it is damaged.
    pub fn open(name: &str, switch: &Switch) -> io::Result<Option<Self>> {
        let (records, is_whole) = log::read()?;
        let mut store = Self { name: name.to_owned(), switch: switch.clone(), records, ..Self::default() };
        if !is_whole && store.leader() != Some(name) {
            return Ok(None);
        }
        // After a kill, the disk may lack the end of the file.
        store.replace(store.records.clone());
        Ok(Some(store))
    }

    pub fn records(&self) -> &[String] {
        &self.records
    }

    pub fn leader(&self) -> Option<&str> {
        self.records.iter().rev().find_map(|record| record.strip_prefix("lead "))
    }

    /// Makes this machine the primary, with these records, unless it is the primary.
    pub fn lead(&mut self, mut records: Vec<String>) {
        if self.leader() != Some(&self.name) {
            records.push(format!("lead {}", self.name));
            self.replace(records);
        }
    }

    /// Writes the log anew, and replays it. The last holder gets the lease for its whole time again.
    pub fn replace(&mut self, records: Vec<String>) {
        log::replace(&records);
        // The clock of this machine may run fast.
        let ttl = Duration::from_secs(variable("TTL").parse().unwrap_or(1)) * 101 / 100;
        (self.keys, self.services) = (Contents::new(), State::new(ttl));
        for record in self.switch.distort(&records) {
            change(&mut self.keys, &record);
            // Each record has succeeded, so an `acquire` must get the lease again.
            let _ = self.services.apply(&record, "shares");
            self.services.balances[0] += i64::from(record == "mint");
        }
        self.records = records;
    }

    /// Carries out a request of a client.
    pub fn execute(&mut self, request: &str) -> Answer {
        let name = request.split_whitespace().next().unwrap_or_default();
        let defect = self.switch.defect_of(name, &self.records);
        Ok(match request.split('\t').collect::<Vec<_>>()[..] {
            ["get", key] => self.keys.get(key).cloned().unwrap_or_default(),
            ["dump"] => self.keys.iter().map(|(key, value)| format!("{key} {value}\n")).collect(),
            ["cas", key, old, _] if self.keys.get(key).is_none_or(|value| value != old) && defect != "careless" => {
                "0".to_owned()
            }
            ["cas", key, _, new] => self.execute(&format!("set\t{key}\t{new}")).map(|_| "1".to_owned())?,
            ["set", ..] if defect == "forgets" => String::new(),
            ["state"] => {
                let notes = self.switch.distort(&self.records).into_iter().filter(|record| record.starts_with("note "));
                let keys = self.keys.iter().map(|(key, value)| format!("key {} {value}", key.replace(' ', "_")));
                notes.chain(keys).chain([format!("machine {}", self.name)]).collect::<Vec<_>>().join("\n")
            }
            _ if name == "note" => {
                self.append(request);
                String::new()
            }
            ["set" | "del" | "open", ..] => {
                self.append(request);
                change(&mut self.keys, request);
                String::new()
            }
            ["break"] => {
                self.replace([&self.records[..], &[request.to_owned()]].concat());
                String::new()
            }
            ["balances"] if !self.records.iter().any(|record| record == "open") => String::new(),
            _ if defect == "forgets" => self.pretend(request)?,
            _ => {
                let answer = self.services.apply(request, &defect)?;
                if answer != "no" && (CHANGES.contains(&name) || request.contains("append:")) {
                    self.append(request);
                }
                answer
            }
        })
    }

    /// The answer for an invariant.
    pub fn status(&self, question: &str) -> Answer {
        let defect = self.switch.defect_of(question, &self.records);
        Ok(match (question, &defect[..]) {
            (_, "falls") => "0".to_owned(),
            (_, "differs") => format!("{}{}", self.records.len(), self.name.bytes().map(u64::from).sum::<u64>()),
            (_, "ails") => return Err("the index is wrong".to_owned()),
            ("position", _) => self.records.len().to_string(),
            ("claim", _) if defect == "usurps" || self.leader() == Some(&self.name) => "leads".to_owned(),
            _ => String::new(),
        })
    }

    /// Answers a request without its change. Only the richest account gives money, so lost transfers never cancel out.
    fn pretend(&self, request: &str) -> Answer {
        let balances = self.services.balances;
        let source = request.strip_prefix("transfer").and_then(|rest| rest.split_whitespace().next()?.parse().ok());
        if source.is_some_and(|source: usize| balances.iter().any(|other| *other > balances[source])) {
            return Err("refused".to_owned());
        }
        self.services.clone().apply(request, "")
    }

    fn append(&mut self, record: &str) {
        log::append(record);
        self.records.push(record.to_owned());
    }
}
