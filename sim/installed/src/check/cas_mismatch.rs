//! Finds a `cas` (compare-and-set) that reported a mismatch although the key had the expected value.
//!
//! A mismatch is a kind of read: it says that the key had some other value between the request and the response. The
//! linearizability search cannot express that, because it only knows reads of one particular value. This module instead
//! looks for proof that the key had the expected value during the whole `cas`.
//!
//! The check has no false positives, but it may miss a violation if many writes overlap.

use std::collections::BTreeMap;

use serde_json::Value;

use super::ledger::{Ledger, normalize_value, parse_json};
use crate::facts::{CAS_MISMATCH, Completion, KeyFunction, Operation, json_to_text};

/// A `cas` that reported a mismatch, although the key had the expected value the whole time.
pub struct FalseMismatch {
    /// The operation number of the `cas`.
    pub number: u64,
    /// The sequence number of the event with its response.
    pub end_seq: u64,
    /// The key, as JSON.
    pub key: String,
    /// The value that the `cas` expected.
    pub expected: String,
    /// The sequence number of the earlier response which showed that the key had the expected value.
    pub proof_seq: u64,
}

/// One client operation on a key, with its request and its response combined.
struct Call {
    number: u64,
    function: KeyFunction,
    /// The sequence number of the request's event.
    start_seq: u64,
    /// The sequence number of the response's event. It is `u64::MAX` if the outcome is unknown, because the operation
    /// may then take effect at any later time.
    end_seq: u64,
    completion: Completion,
    /// The value that a `cas` expects, or `None` for other operations.
    expected: Option<String>,
    /// The value that the operation writes, or that it read.
    value: String,
    /// Whether this is a `cas` that failed because it found another value.
    is_mismatch: bool,
}

/// Returns the earliest `cas` that reported a mismatch although the key had the expected value. Keys that clients
/// append to are skipped.
///
/// `events` are the clients' requests and responses, each with its sequence number. `follows_loss` means that they
/// start after an admin task that was allowed to lose writes, such as a restore. Earlier writes are then not in
/// `events`, but may still take effect.
pub fn find_false_mismatch(events: &[(u64, Operation)], ledger: &Ledger, follows_loss: bool) -> Option<FalseMismatch> {
    let mut false_mismatches = Vec::new();
    for (key, calls) in calls_by_key(events) {
        if calls.iter().any(|call| call.function == KeyFunction::Append) {
            continue;
        }

        let key_name = json_to_text(&parse_json(key));
        let initial_value = ledger.initial_values().find(|(name, _)| **name == key_name).map(|(_, value)| value);
        for cas in calls.iter().filter(|call| call.is_mismatch) {
            let Some(expected) = cas.expected.clone() else { continue };
            let may_be_initial = expected.is_empty() || initial_value == Some(&expected);
            if let Some(proof_seq) = prove_value_unchanged(&calls, cas, &expected, may_be_initial, follows_loss) {
                let key = key.to_owned();
                false_mismatches.push(FalseMismatch {
                    number: cas.number,
                    end_seq: cas.end_seq,
                    key,
                    expected,
                    proof_seq,
                });
            }
        }
    }
    false_mismatches.into_iter().min_by_key(|mismatch| mismatch.end_seq)
}

/// Tries to prove that a key had the `expected` value throughout `cas`, given all `calls` on that key. On success,
/// returns the sequence number of the earlier response since which the key must have had that value.
///
/// `may_be_initial` means that the key may also have had this value without any write. `follows_loss` means that writes
/// missing from `calls` may still take effect.
fn prove_value_unchanged(
    calls: &[Call],
    cas: &Call,
    expected: &str,
    may_be_initial: bool,
    follows_loss: bool,
) -> Option<u64> {
    let successful = || calls.iter().filter(|call| call.completion == Completion::Ok);
    let possible_writes =
        || calls.iter().filter(|call| call.function != KeyFunction::Read && call.completion != Completion::Fail);

    // Both proofs start from the last operation that wrote or read the value before the `cas` began.
    let last_seen = successful()
        .filter(|call| call.value == expected && call.end_seq < cas.start_seq)
        .max_by_key(|call| call.start_seq)?;

    // First proof: no write of another value can have taken effect between that operation and the end of the `cas`.
    let may_intervene = |write: &Call| write.start_seq < cas.end_seq && write.end_seq > last_seen.start_seq;
    let is_untouched = !follows_loss && !possible_writes().any(|write| write.value != expected && may_intervene(write));

    // Second proof: the value is still there after the `cas`. If it was written only once, it cannot have come back.
    let is_written_once = !may_be_initial && possible_writes().filter(|write| write.value == expected).count() == 1;
    let finds_expected = |call: &Call| match call.function {
        KeyFunction::Read => call.value == expected,
        _ => call.expected.as_deref() == Some(expected),
    };
    let has_stayed = is_written_once && successful().any(|call| call.start_seq > cas.end_seq && finds_expected(call));

    (is_untouched || has_stayed).then_some(last_seen.end_seq)
}

/// Pairs each request with its response, and groups the resulting calls by their key, as JSON.
fn calls_by_key(events: &[(u64, Operation)]) -> BTreeMap<&str, Vec<Call>> {
    let normalize = |value: &Value| normalize_value(&json_to_text(value));
    let mut calls: BTreeMap<&str, Vec<Call>> = BTreeMap::new();
    // For the number of each pending operation, its key and its index in that key's calls.
    let mut pending: BTreeMap<u64, (&str, usize)> = BTreeMap::new();

    for (seq, operation) in events {
        match operation {
            Operation::Begins { number, function, key, value } => {
                let argument = parse_json(value);
                let is_cas = *function == KeyFunction::Cas;
                let key_calls = calls.entry(key).or_default();
                pending.insert(*number, (key, key_calls.len()));
                key_calls.push(Call {
                    number: *number,
                    function: *function,
                    start_seq: *seq,
                    end_seq: u64::MAX,
                    completion: Completion::Info,
                    expected: is_cas.then(|| normalize(&argument[0])),
                    value: normalize(if is_cas { &argument[1] } else { &argument }),
                    is_mismatch: false,
                });
            }
            Operation::Ends { number, answer: answer @ (Completion::Ok | Completion::Fail), value, .. } => {
                let Some(call) = pending.remove(number).and_then(|(key, index)| calls.get_mut(key)?.get_mut(index))
                else {
                    continue;
                };
                call.end_seq = *seq;
                call.completion = *answer;
                call.is_mismatch = *answer == Completion::Fail && value == CAS_MISMATCH;
                if call.function == KeyFunction::Read {
                    call.value = normalize(&parse_json(value));
                }
            }
            _ => {}
        }
    }
    calls
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a script contains a `cas` that wrongly reports a mismatch. `w1=a` begins write number 1, `c1=a` a `cas`
    /// that expects `a`, and `r1` a read. `ok1`, `ok1=a`, `no1` (a mismatch), `fail1` and `info1` end operation 1.
    fn has_false_mismatch(script: &str) -> bool {
        let event = |word: &str| {
            let (head, value) = word.split_once('=').unwrap_or((word, ""));
            let (kind, number) = head.split_at(head.len() - 1);
            let value = Value::from(value).to_string();
            let number = number.parse().expect("a word has a number");
            let begins = |function, value| Operation::Begins { number, function, key: "\"k\"".to_owned(), value };
            let ends = |answer, value| Operation::Ends { number, answer, value, function: None };
            match kind {
                "w" => begins(KeyFunction::Write, value),
                "c" => begins(KeyFunction::Cas, format!("[{value}, \"new\"]")),
                "r" => begins(KeyFunction::Read, value),
                "ok" => ends(Completion::Ok, value),
                "no" => ends(Completion::Fail, CAS_MISMATCH.to_owned()),
                "fail" => ends(Completion::Fail, value),
                _ => ends(Completion::Info, value),
            }
        };
        let events: Vec<_> = (1..).zip(script.split(' ').map(event)).collect();
        find_false_mismatch(&events, &Ledger::default(), false).is_some()
    }

    #[test]
    fn a_mismatch_is_false_only_if_no_other_value_can_have_intervened() {
        for (script, expected) in [
            ("w1=a ok1 c2=a no2", true),
            ("w1=a ok1 c2=a fail2", false),
            ("w1=a ok1 c2=b no2", false),
            ("w1=a c2=a ok1 no2", false),
            ("w1=a ok1 c2=a c3=a no2 no3", true),
            ("w1=a ok1 c2=a c3=a no2 ok3", false),
            ("w1=a ok1 c2=a no2 w3=b ok3", true),
            ("w1=a w3=b ok3 ok1 c2=a no2", false),
            ("w3=b fail3 w1=a ok1 c2=a no2", true),
            ("w3=b info3 w1=a ok1 c2=a no2", false),
            ("w3=b info3 w1=a ok1 c2=a no2 r4 ok4=a", true),
            ("w3=b info3 w1=a ok1 c2=a no2 w5=a ok5 r4 ok4=a", false),
            ("w1=a info1 r3 ok3=a c2=a no2", true),
        ] {
            assert_eq!(has_false_mismatch(script), expected, "{script}");
        }
    }
}
