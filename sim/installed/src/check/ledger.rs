//! Tracks which values each key may have, given the clients' operations so far.
//!
//! A key may hold the value of any write that has not been superseded. An acknowledged write is superseded by any
//! acknowledged write that began after that acknowledgement. A write that gets no response may take effect at any later
//! time, so it is never superseded.
//!
//! The `acknowledged` checker reports violations of these rules. The run has its own ledger, with which it decides
//! which keys to read, and whether a replica still has to catch up.
//!
//! Operations are ordered by the sequence numbers of their events. An empty value stands for a key that does not exist.

mod appends;
mod values;

use std::collections::{BTreeMap, BTreeSet};

use harness::{
    Event,
    check::{Judged, Violation},
    event::{Body, Header},
    system::State,
};

pub use self::values::{abbreviated, decode_entries, encode_entries, normalize_value, parse_json, quoted};
use crate::{
    facts::{
        Completion, Fact, KeyFunction, Operation,
        excuse::{Excuse, Excused},
        json_to_text,
    },
    spec::Installed,
};

/// The keys in the system under test, with their values in the form that [`normalize_value`] returns.
pub type Contents = BTreeMap<String, String>;

/// The name of the rule that is violated if a key has a value that no client wrote, or whose write was refused.
pub const INVENTED: &str = "invented";

/// The name of the rule that is violated if an acknowledged write is no longer in effect.
pub const LOST_WRITE: &str = "lost-write";

/// The name of the rule that is violated if a key exists although its removal was acknowledged.
pub const LOST_REMOVAL: &str = "lost-removal";

/// Records the clients' writes to every key, and decides whether a value that was read is consistent with them.
#[derive(Default)]
pub struct Ledger {
    /// The state of every key that a client has operated on.
    keys: BTreeMap<String, KeyState>,
    /// The operations that have begun but not ended, by number.
    pending: BTreeMap<u64, PendingOperation>,
    /// The keys and values before the first operation, or `None` if they are unknown.
    initial: Option<Contents>,
    /// If `initial` is unknown, the first value read from each key that no client had written, which is assumed to be
    /// its initial value. An empty value stands for a missing key.
    inferred_initial: Contents,
    /// Whether each read must see all writes that were acknowledged before it began.
    are_reads_fresh: bool,
    /// Whether an admin task, such as a restore, was allowed to lose the data that existed before the first operation.
    may_have_lost_initial: bool,
    /// The number of client reads whose result was checked.
    pub reads_checked: u64,
    /// All events except log lines since [`Ledger::keep_history`], or `None` if that was never called.
    history: Option<Vec<Event<Installed>>>,
}

/// The writes and appends that clients have made to one key.
#[derive(Default)]
struct KeyState {
    /// The writes and `cas` operations, grouped by the value that they store. Removals store the empty value.
    writes: BTreeMap<String, WritesOfValue>,
    /// The acknowledged write that began last. The key must not go back to a value that this write superseded.
    latest: Option<AcknowledgedWrite>,
    /// The write that had to survive the last permitted loss of writes, such as a restore from a backup.
    retained: Option<AcknowledgedWrite>,
    /// The acknowledged appends, or `None` if no client has begun to append to this key.
    appends: Option<Vec<AcknowledgedWrite>>,
    /// The number of appends that had to survive the last permitted loss of writes. They come first in `appends`.
    retained_appends: usize,
    /// The values of all appends that may have taken effect, which is all that were not refused.
    possible_appends: Vec<String>,
}

/// Summarizes all writes that store the same value in the same key.
#[derive(Default)]
struct WritesOfValue {
    /// The number of these writes whose outcome is unknown, because they are pending or never got a response.
    undecided: u64,
    /// The sequence number of the event that began the first of these writes.
    first_start_seq: u64,
    /// The sequence number of the latest acknowledgement, if any of these writes was acknowledged.
    last_ack_seq: Option<u64>,
}

impl WritesOfValue {
    /// Returns the sequence number of the last event at which one of these writes may have taken effect. That is
    /// `u64::MAX` if an outcome is unknown, and `None` if all of them were refused.
    fn last_possible_effect(&self) -> Option<u64> {
        if self.undecided > 0 { Some(u64::MAX) } else { self.last_ack_seq }
    }
}

/// A write or an append that the system acknowledged, and so must not lose.
#[derive(Clone)]
struct AcknowledgedWrite {
    value: String,
    /// The sequence number of the request's event.
    start_seq: u64,
    /// The sequence number of the acknowledgement's event.
    ack_seq: u64,
}

/// A client's operation on a key that has begun but not ended.
struct PendingOperation {
    function: KeyFunction,
    key: String,
    /// The value to write or append. For a `cas`, this is the new value.
    value: String,
    /// The sequence number of the request's event.
    start_seq: u64,
    /// If reads must be fresh, the key's latest acknowledged write when this operation began. A read must not return an
    /// older value.
    latest_at_start: Option<AcknowledgedWrite>,
    /// Whether an admin task, such as a restore, was allowed to lose writes while this operation was pending. If so,
    /// the response proves nothing.
    may_be_lost: bool,
}

impl State<Installed> for Ledger {
    fn new(_: &Header) -> Self {
        Self::default()
    }

    fn on(&mut self, event: &Event<Installed>) {
        // The `acknowledged` checker has its own ledger, which reports the violations.
        let _ = self.observe(event);
        if let Some(history) = &mut self.history
            && !matches!(event.body, Body::Node(Fact::Log { .. }))
        {
            history.push(event.clone());
        }
    }
}

/// Returns the words `on MACHINE`, which begin a message about a value that the machine returned.
fn location_on(machine: &str) -> String {
    format!("on {machine}")
}

impl Ledger {
    /// Updates the ledger with an event. If the event is the response to a read, also checks the value.
    pub fn observe(&mut self, event: &Event<Installed>) -> Judged {
        if let Some(excuse) = Excuse::from_event(&event.body, Excused::Writes) {
            self.may_have_lost_initial |= excuse.kept.keys.is_none();
            let retained = excuse.kept.keys.as_ref().map(decode_entries).unwrap_or_default();
            self.allow_loss(&retained, excuse.kept.adds_keys);
        }

        match &event.body {
            Body::Node(Fact::FirstContents { entries, are_reads_fresh }) => {
                self.initial = entries.as_ref().map(decode_entries);
                self.are_reads_fresh = *are_reads_fresh;
                Ok(())
            }
            Body::Client(operation) => self.observe_operation(event.seq, operation),
            _ => Ok(()),
        }
    }

    /// Starts to store events, so that [`Ledger::as_of`] can reconstruct earlier states. A `sweep` step needs this,
    /// because it checks the effect of a power loss at earlier points in the run. So does `unstated`.
    pub fn keep_history(&mut self) {
        self.history.get_or_insert_default();
    }

    /// Returns the events since [`Ledger::keep_history`].
    pub fn history(&self) -> &[Event<Installed>] {
        self.history.as_deref().unwrap_or_default()
    }

    /// Reconstructs the ledger as it was at `time_ns`, from the events stored since [`Ledger::keep_history`].
    pub fn as_of(&self, time_ns: u64) -> Self {
        let mut earlier = Self::default();
        for event in self.history.iter().flatten().filter(|event| event.time_ns <= time_ns) {
            earlier.on(event);
        }
        earlier
    }

    /// Allows the writes so far to be lost, as in a restore from a backup. From here on, each key only needs to have
    /// its value from `retained`, or a later one. If `is_cumulative`, the data that had to survive the previous loss
    /// must survive this one, too.
    fn allow_loss(&mut self, retained: &Contents, is_cumulative: bool) {
        for operation in self.pending.values_mut() {
            operation.latest_at_start = None;
            operation.may_be_lost = true;
        }

        for (name, key) in &mut self.keys {
            let value = retained.get(name).cloned().unwrap_or_default();
            if let Some(appends) = &mut key.appends {
                let at_risk = appends.split_off(if is_cumulative { key.retained_appends } else { 0 });
                appends.extend(at_risk.into_iter().filter(|append| value.contains(&append.value)));
                key.retained_appends = appends.len();
            }

            let previously_retained = if is_cumulative { key.retained.take() } else { None };
            let newly_retained = match key.writes.get(&value) {
                Some(writes) if !value.is_empty() => Some(AcknowledgedWrite {
                    value,
                    start_seq: writes.first_start_seq,
                    ack_seq: writes.last_ack_seq.unwrap_or(writes.first_start_seq),
                }),
                _ => None,
            };
            let candidates = [previously_retained, newly_retained];
            key.retained = candidates.into_iter().flatten().max_by_key(|write| write.start_seq);
            key.latest.clone_from(&key.retained);
        }
    }

    /// Records the start or the end of an operation on a key, and checks the result of a read. `seq` is the event's
    /// sequence number.
    fn observe_operation(&mut self, seq: u64, operation: &Operation) -> Judged {
        match operation {
            Operation::Begins { number, function, key, value } => {
                self.begin_operation(seq, *number, *function, key, value);
            }
            Operation::Ends { number, answer, value, .. } => {
                let Some(pending) = self.pending.remove(number) else { return Ok(()) };
                match (pending.function, answer) {
                    (KeyFunction::Read, Completion::Ok) => return self.check_read(&pending, value),
                    (KeyFunction::Read, _) => {}
                    // The write stays undecided, so it may or may not be in effect from now on.
                    _ if *answer == Completion::Info || pending.may_be_lost => {}
                    // The system either acknowledged or refused the write.
                    _ => self.finish_write(pending, (*answer == Completion::Ok).then_some(seq)),
                }
            }
            Operation::Calls { .. } | Operation::Returns { .. } => {}
        }
        Ok(())
    }

    /// Records that the operation `number` is pending. If it is a write, the key may have its value from here on.
    fn begin_operation(&mut self, seq: u64, number: u64, function: KeyFunction, key_json: &str, argument_json: &str) {
        let key = json_to_text(&parse_json(key_json));
        let argument = parse_json(argument_json);
        let value = normalize_value(&json_to_text(if function == KeyFunction::Cas { &argument[1] } else { &argument }));

        let state = self.keys.entry(key.clone()).or_default();
        match function {
            KeyFunction::Write | KeyFunction::Cas => {
                let first_write = WritesOfValue { first_start_seq: seq, ..WritesOfValue::default() };
                state.writes.entry(value.clone()).or_insert(first_write).undecided += 1;
            }
            KeyFunction::Append => {
                state.appends.get_or_insert_default();
                state.possible_appends.push(value.clone());
            }
            KeyFunction::Read => {}
        }

        let latest_at_start = if self.are_reads_fresh { state.latest.clone() } else { None };
        let operation = PendingOperation { function, key, value, start_seq: seq, latest_at_start, may_be_lost: false };
        self.pending.insert(number, operation);
    }

    /// Checks the value that a client's read returned. Reads of a key that clients append to are not checked here.
    fn check_read(&mut self, read: &PendingOperation, result_json: &str) -> Judged {
        let key = &self.keys[&read.key];
        if key.appends.is_some() {
            return Ok(());
        }
        self.reads_checked += 1;
        let found = normalize_value(&json_to_text(&parse_json(result_json)));

        // A lagging replica may lack a key that the setup wrote, so a stale read does not show that it was missing.
        let may_show_initial_value = self.initial.is_none() && (self.are_reads_fresh || !found.is_empty());
        if may_show_initial_value && !key.writes.contains_key(&found) {
            self.inferred_initial.entry(read.key.clone()).or_insert_with(|| found.clone());
        }

        self.check_value(&read.key, &found, read.latest_at_start.as_ref(), "in a read")
    }

    /// Records the definite outcome of a write, a `cas` or an append. `ack_seq` is the sequence number of its
    /// acknowledgement, or `None` if it was refused.
    fn finish_write(&mut self, operation: PendingOperation, ack_seq: Option<u64>) {
        let PendingOperation { function, key, value, start_seq, .. } = operation;
        let key = self.keys.get_mut(&key).expect("the write has begun");
        let acknowledged = ack_seq.map(|ack_seq| AcknowledgedWrite { value: value.clone(), start_seq, ack_seq });

        if function == KeyFunction::Append {
            if let Some(append) = acknowledged {
                key.appends.get_or_insert_default().push(append);
            } else if let Some(index) = key.possible_appends.iter().rposition(|possible| *possible == value) {
                key.possible_appends.swap_remove(index);
            }
            return;
        }

        let writes = key.writes.get_mut(&value).expect("the write has begun");
        writes.undecided -= 1;
        if acknowledged.is_some() {
            writes.last_ack_seq = ack_seq;
            if key.latest.as_ref().is_none_or(|latest| latest.start_seq < start_seq) {
                key.latest = acknowledged;
            }
        }
    }

    /// Returns every key that a client has operated on, or that is known to have existed before the first operation.
    pub fn keys(&self) -> BTreeSet<&str> {
        self.keys.keys().chain(self.initial.iter().flat_map(Contents::keys)).map(String::as_str).collect()
    }

    /// Returns the key of the operation with this number, or `None` if that operation is not pending.
    pub fn pending_key(&self, number: u64) -> Option<&str> {
        self.pending.get(&number).map(|operation| operation.key.as_str())
    }

    /// Whether a write, a removal, a `cas` or an append to `key` has begun but not ended.
    pub fn has_pending_write(&self, key: &str) -> bool {
        self.pending.values().any(|operation| operation.function != KeyFunction::Read && operation.key == key)
    }

    /// Whether the key `name` is certain to exist: it has an acknowledged or an initial value, and no removal with an
    /// unknown outcome can have deleted it.
    pub fn must_exist(&self, name: &str) -> bool {
        let key = self.keys.get(name);
        let has_value = match key.and_then(|key| key.latest.as_ref()) {
            Some(latest) => !latest.value.is_empty(),
            None => self.surviving_initial_value(name).is_some(),
        };
        let removals = key.and_then(|key| key.writes.get(""));
        has_value && removals.is_none_or(|removals| removals.undecided == 0)
    }

    /// Returns the value that the key `name` had before the first operation. Returns `None` if the key did not exist,
    /// if the initial data is unknown, or if an admin task was allowed to lose it.
    fn surviving_initial_value(&self, name: &str) -> Option<&String> {
        if self.may_have_lost_initial {
            return None;
        }
        self.initial.as_ref()?.get(name)
    }

    /// Returns the keys and values from before the first operation, or `None` if they are unknown.
    pub fn initial_contents(&self) -> Option<&Contents> {
        self.initial.as_ref()
    }

    /// Returns the keys that existed before the first operation, with their values. If the initial contents are
    /// unknown, returns those inferred from reads so far.
    pub fn initial_values(&self) -> impl Iterator<Item = (&String, &String)> {
        self.initial.as_ref().unwrap_or(&self.inferred_initial).iter().filter(|(_, value)| !value.is_empty())
    }

    /// Whether a client has tried to write a value that contains a line break.
    pub fn has_multiline_value(&self) -> bool {
        self.keys.values().any(|key| key.writes.keys().any(|value| value.contains('\n')))
    }

    /// Checks the full contents that `machine` returned, and returns a result for every key that it has or should have.
    /// Returns nothing if the client reports no operations, because such a client checks its own data.
    pub fn check_contents(&self, found: &Contents, machine: &str) -> Vec<(String, Judged)> {
        if self.keys.is_empty() {
            return Vec::new();
        }

        let location = location_on(machine);
        let mut keys = self.keys();
        keys.extend(found.keys().map(String::as_str));
        keys.into_iter().map(|key| (key.to_owned(), self.check_key_at(found, key, &location))).collect()
    }

    /// Checks the value of the key `name` in the contents that `machine` returned.
    pub fn check_key(&self, found: &Contents, name: &str, machine: &str) -> Judged {
        self.check_key_at(found, name, &location_on(machine))
    }

    /// Checks the value of the key `name` in `found` against all writes so far. `location`, such as `on db`, begins the
    /// message of a violation.
    fn check_key_at(&self, found: &Contents, name: &str, location: &str) -> Judged {
        let key = self.keys.get(name);
        let value = found.get(name).map_or("", String::as_str);
        if let Some(key) = key
            && let Some(appends) = &key.appends
        {
            let initial = self.initial.as_ref().map(|initial| initial.get(name).map_or("", String::as_str));
            return key.check_appends(name, appends, initial, value, location);
        }

        self.check_value(name, value, key.and_then(|key| key.latest.as_ref()), location)?;
        self.check_initial_key_exists(name, value, location)
    }

    /// Reports a lost write if a key that existed before the first operation is missing, although no client can have
    /// removed it and no admin task was allowed to lose it. `found` is the key's current value, and `location` begins
    /// the message.
    fn check_initial_key_exists(&self, name: &str, found: &str, location: &str) -> Judged {
        let Some(initial) = self.surviving_initial_value(name) else { return Ok(()) };
        let removals = self.keys.get(name).and_then(|key| key.writes.get(""));
        let may_be_removed = removals.and_then(WritesOfValue::last_possible_effect).is_some();
        if !found.is_empty() || may_be_removed {
            return Ok(());
        }

        let name = quoted(name);
        let initial = quoted(initial);
        let detail = format!("{location}, {name} does not exist, although it was {initial} at first");
        Err(Violation::new(LOST_WRITE, detail))
    }

    /// Checks that `found` is a value that the key `name` may have had, and is not older than the acknowledged write
    /// `latest`. `location` begins the message of a violation.
    fn check_value(&self, name: &str, found: &str, latest: Option<&AcknowledgedWrite>, location: &str) -> Judged {
        let writes = self.keys.get(name).and_then(|key| key.writes.get(found));
        let matches_initial = match self.initial.as_ref().unwrap_or(&self.inferred_initial).get(name) {
            Some(initial) => initial == found,
            // If the initial contents are unknown, any value that no client wrote may be the initial one.
            None => self.initial.is_none() && writes.is_none(),
        };
        let name = quoted(name);
        let value = abbreviated(found);

        // The last event at which the key may have received this value. The initial state counts as event 0.
        let written_until = match writes.and_then(WritesOfValue::last_possible_effect) {
            Some(seq) => seq,
            None if found.is_empty() || matches_initial => 0,
            None => {
                let why = if writes.is_some() { "whose write was refused" } else { "which no client has written" };
                return Err(Violation::new(INVENTED, format!("{location}, {name} is {value}, {why}")));
            }
        };
        let Some(lost) = latest.filter(|latest| latest.start_seq > written_until) else { return Ok(()) };

        let lost_value = abbreviated(&lost.value);
        let (rule, detail) = if lost.value.is_empty() {
            (LOST_REMOVAL, format!("is {value}, although its removal was acknowledged"))
        } else if found.is_empty() {
            (LOST_WRITE, format!("does not exist, although {lost_value} was acknowledged"))
        } else {
            (LOST_WRITE, format!("is {value}, although the later value {lost_value} was acknowledged"))
        };
        Err(Violation::new(rule, format!("{location}, {name} {detail}")).against(lost.ack_seq, "this is what is lost"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a script of operations on the key `k`, and then checks `found` as that key's final value. `KEY=VALUE` gives
    /// the final value of another key instead. Returns the first rule that is violated, prefixed with `read: ` if one
    /// of the script's reads violates it.
    ///
    /// In the script, `w1=a` begins write number 1, `a1=a` an append, `c1=a` a `cas` and `r1` a read. `ok1`, `ok1=a`,
    /// `fail1` and `info1` end operation 1.
    fn violated_rule(script: &str, found: &str) -> Option<String> {
        violated_rule_from(Contents::new(), script, found)
    }

    /// Like [`violated_rule`], for a system whose setup wrote the `initial` contents.
    fn violated_rule_from(initial: Contents, script: &str, found: &str) -> Option<String> {
        let mut ledger = Ledger { initial: Some(initial), are_reads_fresh: true, ..Ledger::default() };
        for (seq, word) in (1..).zip(script.split(' ')) {
            let (head, value) = word.split_once('=').map_or((word, "null".into()), |(head, text)| (head, quoted(text)));
            let (kind, number) = head.split_at(head.len() - 1);
            let number = number.parse().expect("a word has a number");
            let begins = |function, value| Operation::Begins { number, function, key: quoted("k"), value };
            let ends = |answer, value| Operation::Ends { number, answer, value, function: None };
            let operation = match kind {
                "w" => begins(KeyFunction::Write, value),
                "a" => begins(KeyFunction::Append, value),
                "c" => begins(KeyFunction::Cas, format!("[null, {value}]")),
                "r" => begins(KeyFunction::Read, value),
                "ok" => ends(Completion::Ok, value),
                "fail" => ends(Completion::Fail, value),
                _ => ends(Completion::Info, value),
            };
            if let Err(violation) = ledger.observe_operation(seq, &operation) {
                return Some(format!("read: {}", violation.rule));
            }
        }

        let (key, value) = found.split_once('=').unwrap_or(("k", found));
        let results = ledger.check_contents(&Contents::from([(key.to_owned(), value.to_owned())]), "db");
        results.into_iter().find_map(|(_, result)| result.err()).map(|violation| violation.rule)
    }

    #[test]
    fn a_refused_removal_does_not_excuse_the_loss_of_an_initial_key() {
        for (script, expected) in [
            ("w1 fail1", Some("lost-write")),
            ("w1 ok1", None),
            ("w1 info1", None),
            ("w1", None),
            ("w1 ok1 w2 fail2", None),
        ] {
            let initial = Contents::from([("k".to_owned(), "a".to_owned())]);
            assert_eq!(violated_rule_from(initial, script, "").as_deref(), expected, "{script}");
        }
    }

    #[test]
    fn a_key_has_a_value_that_no_acknowledged_write_has_replaced() {
        for (script, found, expected) in [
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
            assert_eq!(violated_rule(script, found).as_deref(), expected, "{script}, then `{found}`");
        }
    }
}
