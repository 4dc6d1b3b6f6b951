//! Converts evidence to and from its released forms, which are string keys in `Coverage::points_reached`. No other file
//! knows the format of these keys.
//!
//! There are two forms:
//! * An `Outcome` and a 0.5.0 corpus store a row as `evidence ` followed by its JSON.
//! * Releases up to 0.4.0 used *legacy keys*, which are English phrases such as `judged by acknowledged`. `--json`
//!   still prints these.

use std::collections::BTreeMap;

use serde_json::json;

use super::{Assertion, AssertionResult, Ending, Evidence, Row, Term};
use crate::any::AnySystem;

/// The prefix of a key in `Coverage::points_reached` whose remainder is a [`Row`] as JSON.
const JSON_ROW_PREFIX: &str = "evidence ";

/// The prefix of the key under which releases up to 0.4.0 counted whether runs exercised something that the system file
/// declares. A JSON array follows: the state (`met`, `lacking` or `against`), the thing, and the reason.
const OBLIGATION_PREFIX: &str = "obligation ";

/// The prefix of the key under which releases up to 0.4.0 counted a [`Row::Aim`], an attempt to hit a crash point. The
/// aim follows as JSON.
const AIM_PREFIX: &str = "aim ";

/// The prefix of the key under which releases up to 0.4.0 counted the result of a program's assertion. Four fields
/// follow, separated by spaces: the result, the kind, `!` if the assertion must hold in some run or else `?`, and the
/// message.
const ASSERTION_PREFIX: &str = "property ";

/// The prefix of the key under which releases up to 0.4.0 counted that a checker had something to check
/// ([`Row::Checked`]). The name of the checker follows.
const CHECKED_PREFIX: &str = "judged by ";

/// The prefix of the key under which releases up to 0.4.0 counted a [`Row::Gap`]. A description of what the run could
/// not check follows.
const GAP_PREFIX: &str = "not judged: ";

/// The prefix of the key under which releases up to 0.4.0 counted a [`Row::Excuse`]. A description of the event that
/// relaxed a checker follows.
const EXCUSE_PREFIX: &str = "excused: ";

/// The keys under which releases up to 0.4.0 counted client operations, for each way in which an operation can end.
const OPERATION_KEYS: [(Ending, &str); 3] = [
    (Ending::Succeeded, "operations succeeded"),
    (Ending::Failed, "operations failed"),
    (Ending::Unknown, "operations stayed unknown"),
];

/// The word for each result of an assertion, in the counter keys of releases up to 0.4.0.
const ASSERTION_RESULT_WORDS: [(AssertionResult, &str); 3] =
    [(AssertionResult::Declared, "declared"), (AssertionResult::Held, "held"), (AssertionResult::Failed, "failed")];

/// Phrases that were reworded after release 0.4.0, as `(old, current)`. They occur in the counter keys that describe
/// what a run could not check, or what relaxed a checker.
const REWORDED_PHRASES: [(&str, &str); 2] =
    [("`once = true`", "`no-redelivery = true`"), ("` judges th", "` checks th")];

impl Row {
    /// Returns the key under which `Coverage::points_reached` stores this row.
    pub fn key(&self) -> String {
        format!("{JSON_ROW_PREFIX}{}", serde_json::to_string(self).expect("a row is plain data"))
    }

    /// Parses a key of `Coverage::points_reached`, in the JSON form or as the English phrase of releases up to 0.4.0.
    /// Returns `None` if the key is not evidence, such as the name of a failpoint or a coverage mark.
    fn from_key(key: &str) -> Option<Self> {
        match key.strip_prefix(JSON_ROW_PREFIX) {
            Some(json) => serde_json::from_str(json).ok(),
            None => parse_legacy_key(key),
        }
    }
}

impl Evidence {
    /// Extracts the evidence from a `Coverage::points_reached` map, and ignores its other keys.
    pub fn of(counts: &BTreeMap<String, u64>) -> Self {
        Self::take_from_counts(&mut counts.clone())
    }

    /// Moves the evidence out of a `Coverage::points_reached` map, leaving only the failpoints and coverage marks.
    pub(crate) fn take_from_counts(counts: &mut BTreeMap<String, u64>) -> Self {
        let mut evidence = Self::default();
        counts.retain(|key, count| {
            let Some(row) = Row::from_key(key) else { return true };
            evidence.extend([(row, *count)]);
            false
        });
        evidence
    }

    /// Inserts the rows into a `Coverage::points_reached` map, replacing any counts that it has for them.
    pub fn write(&self, counts: &mut BTreeMap<String, u64>) {
        counts.extend(self.rows().map(|(row, count)| (row.key(), count)));
    }
}

/// Converts a legacy key (the English phrase that releases up to 0.4.0 stored) to a row of evidence. Returns `None` if
/// the key is not evidence.
fn parse_legacy_key(key: &str) -> Option<Row> {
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

/// Updates a text from releases up to 0.4.0 to the current wording. The text says what a run could not check, or what
/// relaxed a checker.
fn to_current_wording(text: &str) -> String {
    REWORDED_PHRASES.iter().fold(text.to_owned(), |text, (old, current)| text.replace(old, current))
}

/// Changes a text back to the wording of releases up to 0.4.0, so that the keys in `--json` stay the same. The text
/// says what a run could not check, or what relaxed a checker.
fn to_legacy_wording(text: String) -> String {
    REWORDED_PHRASES.iter().fold(text, |text, (old, current)| text.replace(current, old))
}

/// Returns the counts of the rows that `is_shown` accepts, under the English keys of releases up to 0.4.0. `--json`
/// prints them in `points_reached`. Rows without such a key are left out.
pub(crate) fn legacy_counts(
    system: &AnySystem,
    evidence: &Evidence,
    is_shown: fn(&Row) -> bool,
) -> BTreeMap<String, u64> {
    let shown = evidence.rows().filter(|(row, _)| is_shown(row));
    shown.filter_map(|(row, count)| Some((legacy_key(system, row)?, count))).collect()
}

/// Returns the English phrase under which releases up to 0.4.0 stored a row of evidence, or `None` if this kind of row
/// has no such form.
fn legacy_key(system: &AnySystem, row: &Row) -> Option<String> {
    let describe = |term: &Term| system.backend.describe_term_as_released(term).unwrap_or_else(|| term.plain_words());
    let obligation =
        |state, subject, why: String| format!("{OBLIGATION_PREFIX}{}", json!([state, describe(subject), why]));

    Some(match row {
        Row::Met(subject) => obligation("met", subject, String::new()),
        Row::Lacking(subject, why) => obligation("lacking", subject, describe(why)),
        Row::Against(subject, why) => obligation("against", subject, describe(why)),
        Row::Gap(gap) => format!("{GAP_PREFIX}{}", to_legacy_wording(describe(gap))),
        Row::Excuse(excuse) => format!("{EXCUSE_PREFIX}{}", to_legacy_wording(describe(excuse))),
        Row::Checked(checker) => format!("{CHECKED_PREFIX}{checker}"),
        Row::Operations(ending) => {
            let (_, key) = OPERATION_KEYS.into_iter().find(|(candidate, _)| candidate == ending)?;
            key.to_owned()
        }
        Row::Aim(aim) => format!("{AIM_PREFIX}{}", serde_json::to_string(aim).ok()?),
        Row::Assertion(Assertion { name, kind, is_needed }, result) => {
            let (_, result) = ASSERTION_RESULT_WORDS.into_iter().find(|(candidate, _)| candidate == result)?;
            format!("{ASSERTION_PREFIX}{result} {kind} {} {name}", if *is_needed { '!' } else { '?' })
        }
        Row::Used(_)
        | Row::Needless(_)
        | Row::Hidden
        | Row::OfPlan(..)
        | Row::Late(_)
        | Row::Reported(..)
        | Row::Notice(_)
        | Row::Varies(..)
        | Row::FinishedInAbsence(..)
        | Row::HeldAlone(_)
        | Row::Known(_) => {
            return None;
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counter::Counter;

    #[test]
    fn legacy_keys_round_trip_through_rows() {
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
        let evidence = Evidence::of(&old);
        let reworded = Term::of_words("messages that come again: `no-redelivery = true` checks that");
        assert_eq!((evidence.rows().count(), evidence.count(&Row::Gap(reworded))), (keys.len(), 2));
        old.remove("a-failpoint");
        assert_eq!(legacy_counts(AnySystem::of::<Counter>(), &evidence, |_| true), old);
    }
}
