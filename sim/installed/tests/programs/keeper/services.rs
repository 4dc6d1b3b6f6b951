//! A server for the workloads other than keys: transactions, a log, a queue, a set, a counter, a bank and a lease.
//!
//! Its file records the requests that changed something. Most switches affect every fifth request of their kind.
//!
//! | switch | violated property |
//! |---|---|
//! | `forgets` | it acknowledges a change, but drops it |
//! | `dirty` | it refuses a change, but applies it |
//! | `doubles` | it applies a change twice |
//! | `stale` | a request is served from a state that is several changes old |
//! | `loses` | a start loses the last twenty changes |
//! | `refuses` | after a restart, it refuses changes |
//! | `rewinds`, `skips` | a follower gets the log from its beginning, or misses an entry |
//! | `ignores` | an acknowledgement has no effect |
//! | `hides` | a message that was taken is never redelivered |
//! | `burns` | a transfer debits one account without crediting the other |
//! | `shares`, `hasty`, `same-token` | the lease has two holders, expires early, or its token stays the same |

use std::{
    collections::{BTreeMap, VecDeque},
    fs::{self, File},
    io::{self, Write as _},
    time::{Duration, Instant},
};

use crate::server::listen;

/// The time that the lease lasts, and for which a message that was taken stays hidden.
const TIME: Duration = Duration::from_secs(1);

/// The data of all services.
#[derive(Clone, Default)]
pub struct State {
    lists: BTreeMap<String, Vec<String>>,
    /// The entries of the log, the elements of the set, or the amounts of the counter.
    values: Vec<String>,
    /// Each message, with the time until which it is hidden.
    messages: BTreeMap<String, Option<Instant>>,
    pub balances: [i64; 3],
    ttl: Duration,
    lease: Option<(String, Instant)>,
    token: u64,
}

pub fn serve(file: &str, switch: &str) -> io::Result<()> {
    let known = fs::read_to_string(file);
    let is_restarted = known.is_ok();
    let known = known.unwrap_or_default();
    let mut lines: Vec<&str> = known.lines().collect();
    lines.truncate(lines.len().saturating_sub(if switch == "loses" { 20 } else { 0 }));
    let mut state = State::new(TIME);
    // Each request in the file has succeeded, so an `acquire` must get the lease again.
    lines.iter().for_each(|line| drop(state.apply(line, "shares")));
    let mut log = File::options().append(true).create(true).open(file)?;
    let (mut earlier, mut counts) = (VecDeque::from([state.clone()]), BTreeMap::<String, u64>::new());
    listen(|request| {
        let name = request.split_whitespace().next().unwrap_or_default();
        let count = counts.entry(name.to_owned()).or_default();
        *count += 1;
        let is_change = !["follow", "take", "elements", "sum", "balances", "renew"].contains(&name);
        let now =
            if count.is_multiple_of(5) || ["hasty", "same-token", "hides"].contains(&switch) { switch } else { "" };
        if is_change && is_restarted && switch == "refuses" {
            return Ok(Err("read-only".to_owned()));
        }
        let old_answer = earlier[0].clone().apply(request, "");
        if is_change && now == "forgets" {
            return Ok(state.clone().apply(request, ""));
        }
        let answer = state.apply(request, now);
        if is_change && answer.as_ref().is_ok_and(|answer| answer != "no") {
            log.write_all(request.as_bytes())?;
            log.sync_data()?;
            earlier.push_back(state.clone());
            earlier.drain(..earlier.len().saturating_sub(4));
        }
        Ok(match now {
            "doubles" if is_change => state.apply(request, "").and(answer),
            "dirty" if is_change => Err("refused".to_owned()),
            "stale" => old_answer,
            _ => answer,
        })
    })
}

impl State {
    /// The state before the first request. The lease lasts for `ttl`.
    pub fn new(ttl: Duration) -> Self {
        Self { balances: [10; 3], ttl, ..Self::default() }
    }

    /// Carries out a request. Returns its answer or its refusal.
    pub fn apply(&mut self, request: &str, switch: &str) -> Result<String, String> {
        let number = |word: &str| word.parse::<i64>().map_err(|error| error.to_string());
        let now = Instant::now();
        let holder = self.lease.clone().filter(|(_, end)| now < *end).map(|(holder, _)| holder);
        let end = now + if switch == "hasty" { self.ttl / 10 } else { self.ttl };
        let words: Vec<&str> = request.split_whitespace().collect();
        Ok(match words[..] {
            ["transact", ref steps @ ..] => {
                steps.iter().filter_map(|step| self.step(step)).collect::<Vec<_>>().join("\n")
            }
            ["append" | "add" | "increase", value] => {
                self.values.push(value.to_owned());
                self.values.len().to_string()
            }
            ["follow", ref after @ ..] => {
                let after = after.first().filter(|_| switch != "rewinds").map_or(Ok(0), |after| number(after))?;
                let entries = self.values.iter().zip(1..).skip(after as usize + usize::from(switch == "skips"));
                entries.map(|(value, position)| format!("{position} {value}\n")).collect()
            }
            ["elements"] => self.values.join(" "),
            ["sum"] => self.values.iter().map(|amount| number(amount)).sum::<Result<i64, _>>()?.to_string(),
            ["put", value] => self.messages.insert(value.to_owned(), None).map_or(String::new(), |_| String::new()),
            ["take"] => {
                let is_visible = |until: &Option<Instant>| until.is_none_or(|until| until < now && switch != "hides");
                self.messages.iter_mut().find(|(_, until)| is_visible(until)).map_or(String::new(), |(value, until)| {
                    *until = Some(now + TIME);
                    format!("{value} receipt-{value}")
                })
            }
            ["acknowledge", receipt] => {
                self.messages.retain(|value, _| format!("receipt-{value}") != receipt || switch == "ignores");
                String::new()
            }
            ["balances"] => self.balances.iter().zip(0..).map(|(sum, account)| format!("{account} {sum}\n")).collect(),
            ["transfer", from, to, amount] => {
                let (from, to, amount) = (number(from)? as usize, number(to)? as usize, number(amount)?);
                if self.balances[from] < amount {
                    return Err("refused".to_owned());
                }
                self.balances[from] -= amount;
                self.balances[to] += if switch == "burns" { 0 } else { amount };
                String::new()
            }
            ["acquire", new] if holder.is_none() || switch == "shares" => {
                self.lease = Some((new.to_owned(), end));
                self.token = if switch == "same-token" { 1 } else { self.token + 1 };
                self.token.to_string()
            }
            [name @ ("renew" | "release"), own] if holder.as_deref() == Some(own) => {
                self.lease = (name == "renew").then(|| (own.to_owned(), end));
                "yes".to_owned()
            }
            _ => "no".to_owned(),
        })
    }

    /// Returns the list if the step is a read.
    fn step(&mut self, step: &str) -> Option<String> {
        let words: Vec<&str> = step.split(':').collect();
        let list = self.lists.entry(words[1].to_owned()).or_default();
        list.extend(words.get(2).map(|value| (*value).to_owned()));
        (words[0] == "read").then(|| list.join(","))
    }
}
