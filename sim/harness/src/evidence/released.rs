//! Evidence in its released forms, as keys of `Coverage::points_reached`. No other file knows these keys.
//!
//! In an `Outcome` and in the corpora of 0.5.0, a key is a row as JSON behind a prefix. Releases up to 0.4.0 have
//! *marks*, which are English sentences. `--json` goes on printing those.

use std::collections::BTreeMap;

use serde_json::json;

use super::{Assertion, AssertionResult, Ending, Evidence, Row, Term};
use crate::any::AnySystem;

const PREFIX: &str = "evidence ";
const OBLIGATION: &str = "obligation ";
const AIM: &str = "aim ";
const PROPERTY: &str = "property ";
const CHECKED: &str = "judged by ";
const GAP: &str = "not judged: ";
const EXCUSE: &str = "excused: ";

const OPERATIONS: [(Ending, &str); 3] = [
    (Ending::Succeeded, "operations succeeded"),
    (Ending::Failed, "operations failed"),
    (Ending::Unknown, "operations stayed unknown"),
];

const RESULTS: [(AssertionResult, &str); 3] =
    [(AssertionResult::Declared, "declared"), (AssertionResult::Held, "held"), (AssertionResult::Failed, "failed")];

/// Phrases in the keys of earlier releases, each with the wording that the manual has for it.
const REWORDED: [(&str, &str); 2] = [("`once = true`", "`no-redelivery = true`"), ("` judges th", "` checks th")];

impl Row {
    /// Returns the key of the row in `Coverage::points_reached`.
    pub fn key(&self) -> String {
        format!("{PREFIX}{}", serde_json::to_string(self).expect("a row is plain data"))
    }

    /// Reads a key. Returns `None` for the name of a failpoint or of a coverage mark.
    fn of_key(key: &str) -> Option<Self> {
        key.strip_prefix(PREFIX).map_or_else(|| read(key), |row| serde_json::from_str(row).ok())
    }
}

impl Evidence {
    /// Reads the rows among the counts of some runs, which are those of `Coverage::points_reached`.
    pub fn of(counts: &BTreeMap<String, u64>) -> Self {
        Self::take(&mut counts.clone())
    }

    /// Moves the rows out of such counts, so that only failpoints and coverage marks stay.
    pub(crate) fn take(counts: &mut BTreeMap<String, u64>) -> Self {
        let mut evidence = Self::default();
        counts.retain(|key, count| {
            let Some(row) = Row::of_key(key) else { return true };
            evidence.extend([(row, *count)]);
            false
        });
        evidence
    }

    /// Adds the rows to the counts of a run.
    pub fn write(&self, counts: &mut BTreeMap<String, u64>) {
        counts.extend(self.rows().map(|(row, count)| (row.key(), count)));
    }
}

/// Converts a mark to a row. Returns `None` if the key is no evidence.
fn read(mark: &str) -> Option<Row> {
    let term =
        |words: &str| Term::of_words(&REWORDED.iter().fold(words.to_owned(), |it, (old, new)| it.replace(old, new)));
    if let Some(fields) = mark.strip_prefix(OBLIGATION) {
        let [state, subject, why] = serde_json::from_str::<[String; 3]>(fields).ok()?;
        return Some(match state.as_str() {
            "met" => Row::Met(Term::of_words(&subject)),
            "against" => Row::Against(Term::of_words(&subject), Term::of_words(&why)),
            _ => Row::Lacking(Term::of_words(&subject), Term::of_words(&why)),
        });
    }
    if let Some(fields) = mark.strip_prefix(PROPERTY) {
        let [result, kind, needed, name] = fields.splitn(4, ' ').collect::<Vec<_>>()[..] else { return None };
        let (result, _) = RESULTS.into_iter().find(|(_, word)| *word == result)?;
        let assertion = Assertion { name: name.to_owned(), kind: kind.to_owned(), is_needed: needed == "!" };
        return Some(Row::Assertion(assertion, result));
    }
    let aim = || serde_json::from_str(mark.strip_prefix(AIM)?).ok().map(Row::Aim);
    let operations = || OPERATIONS.into_iter().find(|(_, key)| *key == mark).map(|(ending, _)| Row::Operations(ending));
    aim()
        .or_else(operations)
        .or_else(|| mark.strip_prefix(CHECKED).map(|check| Row::Checked(check.to_owned())))
        .or_else(|| mark.strip_prefix(GAP).map(|words| Row::Gap(term(words))))
        .or_else(|| mark.strip_prefix(EXCUSE).map(|words| Row::Excuse(term(words))))
}

/// Returns the rows that `is_shown` accepts as marks, for `points_reached` in `--json`.
pub(crate) fn marks(system: &AnySystem, evidence: &Evidence, is_shown: fn(&Row) -> bool) -> BTreeMap<String, u64> {
    let shown = evidence.rows().filter(|(row, _)| is_shown(row));
    shown.filter_map(|(row, count)| Some((mark(system, row)?, count))).collect()
}

fn mark(system: &AnySystem, row: &Row) -> Option<String> {
    let words = |term: &Term| system.backend.released_words(term).unwrap_or_else(|| term.plain_words());
    let old_words = |term| REWORDED.iter().fold(words(term), |it, (old, new)| it.replace(new, old));
    let obligation = |state, subject, why: String| format!("{OBLIGATION}{}", json!([state, words(subject), why]));
    Some(match row {
        Row::Met(subject) => obligation("met", subject, String::new()),
        Row::Lacking(subject, why) => obligation("lacking", subject, words(why)),
        Row::Against(subject, why) => obligation("against", subject, words(why)),
        Row::Gap(gap) => format!("{GAP}{}", old_words(gap)),
        Row::Excuse(excuse) => format!("{EXCUSE}{}", old_words(excuse)),
        Row::Checked(check) => format!("{CHECKED}{check}"),
        Row::Operations(ending) => OPERATIONS.into_iter().find(|(own, _)| own == ending)?.1.to_owned(),
        Row::Aim(aim) => format!("{AIM}{}", serde_json::to_string(aim).ok()?),
        Row::Assertion(Assertion { name, kind, is_needed }, result) => {
            let (_, result) = RESULTS.into_iter().find(|(own, _)| own == result)?;
            format!("{PROPERTY}{result} {kind} {} {name}", if *is_needed { '!' } else { '?' })
        }
        Row::Used(_)
        | Row::Needless(_)
        | Row::Hidden
        | Row::OfPlan(..)
        | Row::Late(_)
        | Row::Reported(..)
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
    fn each_released_mark_is_a_row_and_prints_as_before() {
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
        assert_eq!(marks(AnySystem::of::<Counter>(), &evidence, |_| true), old);
    }
}
