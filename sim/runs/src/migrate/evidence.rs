//! Reads the evidence that corpora up to release 0.5.0 store among the failpoint counts.
//!
//! A key is either `evidence ` followed by a row as JSON, or an English phrase such as `judged by acknowledged`.

use std::collections::BTreeMap;

use crate::evidence::{Assertion, AssertionResult, Ending, Evidence, Row, Term};

const JSON_ROW_PREFIX: &str = "evidence ";
/// A JSON array follows: the state (`met`, `lacking` or `against`), the obligation, and the reason.
const OBLIGATION_PREFIX: &str = "obligation ";
const AIM_PREFIX: &str = "aim ";
/// Four fields follow: the result, the kind, `!` if the assertion must hold in some run or else `?`, and the message.
const ASSERTION_PREFIX: &str = "property ";
const CHECKED_PREFIX: &str = "judged by ";
const GAP_PREFIX: &str = "not judged: ";
const EXCUSE_PREFIX: &str = "excused: ";

const OPERATION_KEYS: [(Ending, &str); 3] = [
    (Ending::Succeeded, "operations succeeded"),
    (Ending::Failed, "operations failed"),
    (Ending::Unknown, "operations stayed unknown"),
];

const ASSERTION_RESULT_WORDS: [(AssertionResult, &str); 3] =
    [(AssertionResult::Declared, "declared"), (AssertionResult::Held, "held"), (AssertionResult::Failed, "failed")];

/// The reworded phrases in gaps and excuses, as `(old, current)`.
const REWORDED_PHRASES: [(&str, &str); 2] =
    [("`once = true`", "`no-redelivery = true`"), ("` judges th", "` checks th")];

impl Row {
    /// Returns `None` if the key is not evidence, such as the name of a failpoint.
    fn from_key(key: &str) -> Option<Self> {
        match key.strip_prefix(JSON_ROW_PREFIX) {
            Some(json) => serde_json::from_str(json).ok(),
            None => parse_phrase(key),
        }
    }
}

impl Evidence {
    /// Moves the evidence out of a `Coverage::points_reached` map, leaving only the failpoints and coverage marks.
    pub fn take_from_counts(counts: &mut BTreeMap<String, u64>) -> Self {
        let mut evidence = Self::default();
        counts.retain(|key, count| {
            let Some(row) = Row::from_key(key) else { return true };
            evidence.extend([(row, *count)]);
            false
        });
        evidence
    }
}

fn parse_phrase(key: &str) -> Option<Row> {
    if let Some(fields) = key.strip_prefix(OBLIGATION_PREFIX) {
        let [state, subject, why] = serde_json::from_str::<[String; 3]>(fields).ok()?;
        return Some(match state.as_str() {
            "met" => Row::Met(Term::of_words(&subject)),
            "against" => Row::Against(Term::of_words(&subject), Term::of_words(&why)),
            _ => Row::Lacking(Term::of_words(&subject), Term::of_words(&why)),
        });
    }
    if let Some(fields) = key.strip_prefix(ASSERTION_PREFIX) {
        let [result, kind, needed, name] = fields.splitn(4, ' ').collect::<Vec<_>>()[..] else { return None };
        let (result, _) = ASSERTION_RESULT_WORDS.into_iter().find(|(_, word)| *word == result)?;
        let assertion = Assertion { name: name.to_owned(), kind: kind.to_owned(), is_needed: needed == "!" };
        return Some(Row::Assertion(assertion, result));
    }
    if let Some(json) = key.strip_prefix(AIM_PREFIX) {
        return serde_json::from_str(json).ok().map(Row::Aim);
    }
    if let Some((ending, _)) = OPERATION_KEYS.into_iter().find(|(_, operation_key)| *operation_key == key) {
        return Some(Row::Operations(ending));
    }
    if let Some(checker) = key.strip_prefix(CHECKED_PREFIX) {
        return Some(Row::Checked(checker.to_owned()));
    }
    if let Some(text) = key.strip_prefix(GAP_PREFIX) {
        return Some(Row::Gap(Term::of_words(&to_current_wording(text))));
    }
    if let Some(text) = key.strip_prefix(EXCUSE_PREFIX) {
        return Some(Row::Excuse(Term::of_words(&to_current_wording(text))));
    }
    None
}

fn to_current_wording(text: &str) -> String {
    REWORDED_PHRASES.iter().fold(text.to_owned(), |text, (old, current)| text.replace(old, current))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phrases_become_rows() {
        let aim = r#"aim {"is_pair":false,"situation":"start","situations":2,"subject":"a","subjects":3,"way":"kill","is_hit":true}"#;
        let keys = [
            r#"obligation ["lacking","the role `leader`","no step found its machine"]"#,
            r#"obligation ["met","`dump`",""]"#,
            aim,
            "property held always ! a b",
            "judged by acknowledged",
            "not judged: messages that come again: `once = true` judges that",
            "excused: an exit of `db`: `restart` allows it",
            "operations stayed unknown",
        ];
        let mut old: BTreeMap<String, u64> = keys.into_iter().map(|key| (key.to_owned(), 2)).collect();
        old.insert("a-failpoint".to_owned(), 1);
        let evidence = Evidence::take_from_counts(&mut old);
        let reworded = Term::of_words("messages that come again: `no-redelivery = true` checks that");
        assert_eq!((evidence.rows().count(), evidence.count(&Row::Gap(reworded))), (keys.len(), 2));
        assert_eq!(old.keys().collect::<Vec<_>>(), ["a-failpoint"]);
    }
}
