//! The values that each key may have, after the operations of all clients so far.
//!
//! A key may have the value of a write unless an acknowledged write has replaced it, by beginning after its
//! acknowledgement. A write without an answer may take effect at any later time.

use std::collections::{BTreeMap, BTreeSet};

use harness::{
    Event,
    check::{Judged, Violation},
    event::{Body, Header},
    system::State,
};
use serde_json::Value;

use crate::{
    facts::{
        Answer, Entries, Fact, Function, Operation,
        excuse::{Excuse, Excused},
        text,
    },
    spec::Installed,
};

/// Keys and their values, in the form of [`plain`].
pub type Contents = BTreeMap<String, String>;

/// The rule that a value breaks if no client has written it.
pub const INVENTED: &str = "invented";

/// The rule that an acknowledged write stays in effect.
pub const LOST_WRITE: &str = "lost-write";

/// The rule for a key that exists although its removal was acknowledged.
pub const LOST_REMOVAL: &str = "lost-removal";

/// The writes of all keys.
#[derive(Default)]
pub struct Ledger {
    keys: BTreeMap<String, Key>,
    open: BTreeMap<u64, Open>,
    /// The contents before the first operation, if they are known.
    first: Option<Contents>,
    /// If `first` is unknown, the values that reads have found before any write gave them. An empty value stands for a
    /// missing key.
    found_first: Contents,
    are_reads_fresh: bool,
    /// Whether a procedure may have lost the contents from before the first operation.
    may_lack_first: bool,
    /// The number of reads that were checked.
    pub reads: u64,
    /// The events so far, if a sweep will ask for an earlier ledger.
    history: Option<Vec<Event<Installed>>>,
}

#[derive(Default)]
struct Key {
    values: BTreeMap<String, Written>,
    /// Of the acknowledged writes, the one that began last.
    latest: Option<Confirmed>,
    /// The write that the last excused loss of writes had to keep.
    kept: Option<Confirmed>,
    /// The acknowledged appends, if any append has begun.
    appends: Option<Vec<Confirmed>>,
    /// The number of appends that the last excused loss of writes had to keep. They come first in `appends`.
    kept_appends: usize,
    /// The appends that may have taken effect.
    possible_appends: Vec<String>,
}

/// The writes of one value.
#[derive(Default)]
struct Written {
    /// The number of writes of this value that have no answer yet, or never get one.
    unknown: u64,
    /// The event with which the first write of this value began.
    began: u64,
    /// The event of the last acknowledgement of this value.
    confirmed: Option<u64>,
}

/// An acknowledged write, with the events of its beginning and its end.
#[derive(Clone)]
struct Confirmed {
    value: String,
    began: u64,
    ended: u64,
}

struct Open {
    function: Function,
    key: String,
    value: String,
    began: u64,
    /// The latest acknowledged write when this operation began, if reads must be fresh. A read must not return an older
    /// value.
    latest: Option<Confirmed>,
    /// Whether a procedure may have lost this write while its answer was on the way.
    may_be_lost: bool,
}

impl State<Installed> for Ledger {
    fn new(_: &Header) -> Self {
        Self::default()
    }

    fn on(&mut self, event: &Event<Installed>) {
        // The checker has a ledger of its own, which reports.
        let _ = self.follow(event);
        if let Some(history) = self.history.as_mut().filter(|_| !matches!(event.body, Body::Node(Fact::Log { .. }))) {
            history.push(event.clone());
        }
    }
}

/// Returns the beginning of a message about a value that `machine` returned.
fn place_on(machine: &str) -> String {
    format!("on {machine}")
}

impl Ledger {
    /// Takes an event. Checks it if it is the answer of a read.
    pub fn follow(&mut self, event: &Event<Installed>) -> Judged {
        if let Some(excuse) = Excuse::of(&event.body, Excused::Writes) {
            self.may_lack_first |= excuse.kept.keys.is_none();
            self.fall_back(&excuse.kept.keys.as_ref().map(contents).unwrap_or_default(), excuse.kept.adds_keys);
        }
        match &event.body {
            Body::Node(Fact::FirstContents { entries, are_reads_fresh }) => {
                (self.first, self.are_reads_fresh) = (entries.as_ref().map(contents), *are_reads_fresh);
                Ok(())
            }
            Body::Client(operation) => self.operate(event.seq, operation),
            _ => Ok(()),
        }
    }

    /// Keeps the events from now on, for [`Ledger::at`].
    pub fn keep_history(&mut self) {
        self.history = Some(Vec::new());
    }

    /// The ledger as it was at a time.
    pub fn at(&self, time_ns: u64) -> Self {
        let mut earlier = Self::default();
        self.history.iter().flatten().filter(|event| event.time_ns <= time_ns).for_each(|event| earlier.on(event));
        earlier
    }

    /// Excuses a loss of writes. From now on, each key needs only its value in `kept`, or a later one. With `adds`, it
    /// also needs the value that the last loss had to keep.
    fn fall_back(&mut self, kept: &Contents, adds: bool) {
        self.open.values_mut().for_each(|open| (open.latest, open.may_be_lost) = (None, true));
        for (name, key) in &mut self.keys {
            let value = kept.get(name).cloned().unwrap_or_default();
            if let Some(appends) = &mut key.appends {
                let later = appends.split_off(if adds { key.kept_appends } else { 0 });
                appends.extend(later.into_iter().filter(|append| value.contains(&append.value)));
                key.kept_appends = appends.len();
            }
            let written = key.values.get(&value).filter(|_| !value.is_empty());
            let events = written.map(|written| (written.began, written.confirmed.unwrap_or(written.began)));
            let values =
                [key.kept.take().filter(|_| adds), events.map(|(began, ended)| Confirmed { value, began, ended })];
            key.kept = values.into_iter().flatten().max_by_key(|write| write.began);
            key.latest.clone_from(&key.kept);
        }
    }

    fn operate(&mut self, seq: u64, operation: &Operation) -> Judged {
        match operation {
            Operation::Begins { number, function, key, value } => {
                let key = text(&parsed(key));
                let value = parsed(value);
                let value = plain(&text(if *function == Function::Cas { &value[1] } else { &value }));
                let known = self.keys.entry(key.clone()).or_default();
                match function {
                    Function::Write | Function::Cas => {
                        known
                            .values
                            .entry(value.clone())
                            .or_insert(Written { began: seq, ..<_>::default() })
                            .unknown += 1;
                    }
                    Function::Append => {
                        known.appends.get_or_insert_default();
                        known.possible_appends.push(value.clone());
                    }
                    Function::Read => {}
                }
                let latest = known.latest.clone().filter(|_| self.are_reads_fresh);
                self.open
                    .insert(*number, Open { function: *function, key, value, began: seq, latest, may_be_lost: false });
                Ok(())
            }
            Operation::Ends { number, answer, value, .. } => match self.open.remove(number) {
                Some(read) if read.function == Function::Read && *answer == Answer::Ok => {
                    if self.keys[&read.key].appends.is_some() {
                        return Ok(());
                    }
                    self.reads += 1;
                    let found = plain(&text(&parsed(value)));
                    // A copy that lags may lack a key of the set-up.
                    let is_telling = self.first.is_none() && (self.are_reads_fresh || !found.is_empty());
                    if is_telling && !self.keys[&read.key].values.contains_key(&found) {
                        self.found_first.entry(read.key.clone()).or_insert_with(|| found.clone());
                    }
                    self.compare(&read.key, &found, read.latest.as_ref(), "in a read")
                }
                Some(write) if write.function != Function::Read && *answer != Answer::Info && !write.may_be_lost => {
                    self.settle(write, (*answer == Answer::Ok).then_some(seq));
                    Ok(())
                }
                _ => Ok(()),
            },
            Operation::Calls { .. } | Operation::Returns { .. } => Ok(()),
        }
    }

    /// Notes the answer to a write. `confirmed` is the event that acknowledges it, or `None` if it was refused.
    fn settle(&mut self, Open { function, key, value, began, .. }: Open, confirmed: Option<u64>) {
        let key = self.keys.get_mut(&key).expect("the write has begun");
        let write = confirmed.map(|ended| Confirmed { value: value.clone(), began, ended });
        if function == Function::Append {
            let refused = key.possible_appends.iter().rposition(|known| write.is_none() && *known == value);
            refused.into_iter().for_each(|at| drop(key.possible_appends.swap_remove(at)));
            return key.appends.get_or_insert_default().extend(write);
        }
        let written = key.values.get_mut(&value).expect("the write has begun");
        written.unknown -= 1;
        written.confirmed = confirmed.or(written.confirmed);
        if write.is_some() && key.latest.as_ref().is_none_or(|latest| latest.began < began) {
            key.latest = write;
        }
    }

    /// The keys of all operations, and those that were there before.
    pub fn keys(&self) -> BTreeSet<&str> {
        self.keys.keys().chain(self.first.iter().flat_map(Contents::keys)).map(String::as_str).collect()
    }

    /// The key of the operation with this number, until it ends.
    pub fn key_of(&self, operation: u64) -> Option<&str> {
        self.open.get(&operation).map(|open| open.key.as_str())
    }

    /// Whether a change of this key has begun, and not ended.
    pub fn is_open(&self, key: &str) -> bool {
        self.open.values().any(|open| open.function != Function::Read && open.key == key)
    }

    /// Whether a key has an acknowledged value, or one of the set-up, and no removal may be under way.
    pub fn must_exist(&self, name: &str) -> bool {
        let key = self.keys.get(name);
        let is_first = !self.may_lack_first && self.first.as_ref().is_some_and(|first| first.contains_key(name));
        let has_value = key.and_then(|key| key.latest.as_ref()).map_or(is_first, |latest| !latest.value.is_empty());
        has_value && key.and_then(|key| key.values.get("")).is_none_or(|removals| removals.unknown == 0)
    }

    /// The contents before the first operation, if they are known.
    pub fn first(&self) -> Option<&Contents> {
        self.first.as_ref()
    }

    /// The keys that had a value before the first operation, as far as that is known.
    pub fn first_values(&self) -> impl Iterator<Item = (&String, &String)> {
        self.first.as_ref().unwrap_or(&self.found_first).iter().filter(|(_, value)| !value.is_empty())
    }

    /// Whether a value with a line break was written.
    pub fn has_long_value(&self) -> bool {
        self.keys.values().any(|key| key.values.keys().any(|value| value.contains('\n')))
    }

    /// Checks each key of the contents that a machine has returned. Checks nothing if the client prints no operations,
    /// because such a client checks its own data.
    pub fn judge(&self, found: &Contents, machine: &str) -> Vec<(String, Judged)> {
        if self.keys.is_empty() {
            return Vec::new();
        }
        let place = place_on(machine);
        let mut keys = self.keys();
        keys.extend(found.keys().map(String::as_str));
        keys.into_iter().map(|key| (key.to_owned(), self.judge_at(found, key, &place))).collect()
    }

    /// Checks the value that `found` has for a single key. A violation's message names `machine`.
    pub fn judge_key(&self, found: &Contents, name: &str, machine: &str) -> Judged {
        self.judge_at(found, name, &place_on(machine))
    }

    /// Checks the value that `found` has for a single key. A violation's message begins with `place`.
    fn judge_at(&self, found: &Contents, name: &str, place: &str) -> Judged {
        let key = self.keys.get(name);
        let found = found.get(name).map_or("", String::as_str);
        let latest = key.and_then(|key| key.latest.as_ref());
        match key.and_then(|key| Some((key, key.appends.as_ref()?))) {
            Some((key, appends)) => {
                let first = self.first.as_ref().map(|first| first.get(name).map_or("", String::as_str));
                key.compare_appends(name, appends, first, found, place)
            }
            None => self.compare(name, found, latest, place).and_then(|()| self.keeps_first(name, found, place)),
        }
    }

    /// A key that was there at first must still exist, unless a client may have removed it.
    fn keeps_first(&self, name: &str, found: &str, place: &str) -> Judged {
        let removals = self.keys.get(name).and_then(|key| key.values.get(""));
        let first = self.first.as_ref().and_then(|first| first.get(name));
        let Some(first) = first.filter(|_| found.is_empty() && removals.is_none() && !self.may_lack_first) else {
            return Ok(());
        };
        let name = quoted(name);
        let first = quoted(first);
        Err(Violation::new(LOST_WRITE, format!("{place}, {name} does not exist, although it was {first} at first")))
    }

    /// Checks a value of a key. It must not be older than `latest`.
    fn compare(&self, name: &str, found: &str, latest: Option<&Confirmed>, place: &str) -> Judged {
        let written = self.keys.get(name).and_then(|key| key.values.get(found));
        let first = self.first.as_ref().unwrap_or(&self.found_first).get(name);
        let is_first = found.is_empty() || first.map_or(self.first.is_none() && written.is_none(), |old| old == found);
        // The last event after which a write may have given the key this value.
        let until = written.and_then(|written| if written.unknown > 0 { Some(u64::MAX) } else { written.confirmed });
        let name = quoted(name);
        let value = short(found);
        let Some(until) = until.or(is_first.then_some(0)) else {
            let why = if written.is_some() { "whose write was refused" } else { "which no client has written" };
            return Err(Violation::new(INVENTED, format!("{place}, {name} is {value}, {why}")));
        };
        let Some(lost) = latest.filter(|latest| latest.began > until) else { return Ok(()) };
        let (rule, detail) = match (short(&lost.value), lost.value.is_empty(), found.is_empty()) {
            (_, true, _) => (LOST_REMOVAL, format!("is {value}, although its removal was acknowledged")),
            (lost, _, true) => (LOST_WRITE, format!("does not exist, although {lost} was acknowledged")),
            (lost, ..) => (LOST_WRITE, format!("is {value}, although the later value {lost} was acknowledged")),
        };
        Err(Violation::new(rule, format!("{place}, {name} {detail}")).against(lost.ended, "this is what is lost"))
    }
}

impl Key {
    /// Each acknowledged append that no write can have replaced must be a part of the value, and nothing else.
    ///
    /// Systems join appends in their own ways. So this counts letters and digits, and ignores order and separators.
    fn compare_appends(
        &self,
        name: &str,
        appends: &[Confirmed],
        first: Option<&str>,
        found: &str,
        place: &str,
    ) -> Judged {
        let end = |written: &Written| if written.unknown > 0 { u64::MAX } else { written.confirmed.unwrap_or(0) };
        let replaced_until = self.values.values().map(end).max().unwrap_or(0);
        let name = quoted(name);
        let mut left = letters([found]);
        for append in appends.iter().filter(|append| append.began > replaced_until) {
            if !found.contains(&append.value) || !take(&mut left, &append.value) {
                let detail = format!(
                    "{place}, {name} lacks an append that was acknowledged, at or before {}",
                    quoted(&append.value)
                );
                return Err(Violation::new(LOST_WRITE, detail).against(append.ended, "this is what is lost"));
            }
        }
        let given = self.possible_appends.iter().chain(self.values.keys()).map(String::as_str);
        if first.is_some() && !take(&mut letters(given.chain(first)), found) {
            return Err(Violation::new(INVENTED, format!("{place}, {name} has more than the clients have appended")));
        }
        Ok(())
    }
}

/// How often some texts have each letter and digit.
fn letters<'a>(texts: impl IntoIterator<Item = &'a str>) -> BTreeMap<char, u64> {
    let mut counts = BTreeMap::new();
    texts.into_iter().flat_map(str::chars).for_each(|c| *counts.entry(c).or_default() += 1);
    counts
}

/// Subtracts the letters and digits of a text from `counts`. Returns false if some are missing.
fn take(counts: &mut BTreeMap<char, u64>, text: &str) -> bool {
    let take = |c| counts.get_mut(&c).filter(|count| **count > 0).map(|count| *count -= 1).is_some();
    text.chars().filter(|c| c.is_alphanumeric()).all(take)
}

/// A value in the form in which values are compared. It has no spaces at its ends, and JSON has none at all. An empty
/// one stands for a key that does not exist.
pub fn plain(value: &str) -> String {
    let value = value.trim();
    let json = Some(value).filter(|value| value.starts_with(['[', '{'])).and_then(|value| value.parse::<Value>().ok());
    json.map_or_else(|| value.to_owned(), |json| json.to_string())
}

/// The contents in a fact.
pub fn contents(entries: &Entries) -> Contents {
    entries.iter().map(|(key, value)| (text(&parsed(key)), plain(&text(&parsed(value))))).collect()
}

/// Converts contents to the form that a fact carries, in which keys and values are JSON.
pub fn entries(contents: &Contents) -> Entries {
    contents.iter().map(|(key, value)| (quoted(key).into(), quoted(value).into())).collect()
}

fn parsed(json: &str) -> Value {
    json.parse().unwrap_or_default()
}

/// A value as messages show it: a long one has only its beginning.
pub fn short(value: &str) -> String {
    const SHOWN: usize = 60;
    match value.char_indices().nth(SHOWN) {
        Some((end, _)) => format!("{}… ({} bytes)", quoted(&value[..end]), value.len()),
        None => quoted(value),
    }
}

/// A text in quotes, with escapes for control characters.
pub fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Follows operations on the key `k`: `w1=a` begins write 1, `a1=a` an append, `c1=a` a cas and `r1` a read.
    /// `ok1`, `ok1=a`, `fail1` and `info1` end it. Returns the rule that a read breaks, or else `found` at the end.
    fn rule(script: &str, found: &str) -> Option<String> {
        let mut ledger = Ledger { first: Some(Contents::new()), are_reads_fresh: true, ..Ledger::default() };
        for (seq, word) in (1..).zip(script.split(' ')) {
            let (head, value) = word.split_once('=').map_or((word, "null".into()), |(head, text)| (head, quoted(text)));
            let (kind, number) = head.split_at(head.len() - 1);
            let number = number.parse().expect("a word has a number");
            let begins = |function, value| Operation::Begins { number, function, key: quoted("k"), value };
            let ends = |answer, value| Operation::Ends { number, answer, value, function: None };
            let operation = match kind {
                "w" => begins(Function::Write, value),
                "a" => begins(Function::Append, value),
                "c" => begins(Function::Cas, format!("[null, {value}]")),
                "r" => begins(Function::Read, value),
                "ok" => ends(Answer::Ok, value),
                "fail" => ends(Answer::Fail, value),
                _ => ends(Answer::Info, value),
            };
            if let Err(violation) = ledger.operate(seq, &operation) {
                return Some(format!("read: {}", violation.rule));
            }
        }
        let found = found.split_once('=').unwrap_or(("k", found));
        let judged = ledger.judge(&Contents::from([(found.0.to_owned(), found.1.to_owned())]), "db");
        judged.into_iter().find_map(|(_, judged)| judged.err()).map(|violation| violation.rule)
    }

    #[test]
    fn a_key_has_a_value_that_no_confirmed_write_has_replaced() {
        for (script, found, wanted) in [
            ("w1=a ok1 w2=b ok2", "b", None),
            ("w1=a ok1 w2=b ok2", "a", Some("lost-write")),
            ("w1=a ok1 w2=b ok2", "", Some("lost-write")),
            ("w1=a ok1 w2=b ok2", "c", Some("invented")),
            ("w1=a ok1 w2 ok2", "a", Some("lost-removal")),
            ("w1=a w2=b ok1 ok2", "a", None),
            ("w1=a w2=b ok2 ok1", "b", None),
            ("w1=a info1 w2=b ok2", "a", None),
            ("w1=a info1", "", None),
            ("w1=a fail1", "a", Some("invented")),
            ("w1=a fail1", "other=a", Some("invented")),
            ("w1=a ok1 w2=b ok2 w3=a ok3", "a", None),
            ("w1=a ok1 c2=b ok2", "a", Some("lost-write")),
            ("a1=x ok1 a2=y info2 a3=z ok3", "xz", None),
            ("a1=x ok1 a2=y ok2", "x", Some("lost-write")),
            ("a1=x ok1 w2=b ok2", "b", None),
            ("a1=1 ok1 a2=10 ok2", "[1,10]", None),
            ("a1=1 ok1 a2=10 ok2", "10", Some("lost-write")),
            ("a1=x ok1", "xx", Some("invented")),
            ("a1=x ok1 a2=y fail2", "xy", Some("invented")),
            ("w1=a ok1 r2 ok2 w3=b ok3", "b", Some("read: lost-write")),
            ("w1=a r2 ok1 ok2", "a", None),
            ("r1 ok1=a", "", Some("read: invented")),
        ] {
            assert_eq!(rule(script, found).as_deref(), wanted, "{script}, then `{found}`");
        }
    }
}
