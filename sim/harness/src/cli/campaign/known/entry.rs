//! One entry of `known`, parsed into a matcher.
//!
//! A corpus stores its entries as text, and hashes that text. So an entry keeps its stored form, but only
//! [`KnownEntry::parse`] interprets it.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{
    WHEN,
    pattern::{Match, Pattern, Rules},
    with_cause,
};
use crate::{cli::output::text::inline, verdict::Class};

/// Begins the stored form of an entry that follows the rules of release 0.5.0.
const STORED_OLD_RULES: &str = "**";

/// Begins the stored form of an entry that follows those rules only for the short names of cases.
const STORED_SHORT_NAMES: &str = "old rules for short names: ";

/// Begins the stored form of an entry that matches only a whole fingerprint.
const STORED_EXACT: &str = "==";

/// Begins the stored form of an entry that accepts a whole class.
const STORED_CLASS: &str = "every failure of the class ";

/// An entry of `known`, or a value of `--known`.
#[derive(Clone, Debug)]
pub struct KnownEntry {
    /// The entry as the output shows it.
    text: String,
    /// The entry as a corpus stores it.
    stored: String,
    matcher: Matcher,
    /// Whether the rules of release 0.5.0 also apply: a part of a case's name is enough, and so is its short name.
    rules: Rules,
}

#[derive(Clone, Debug)]
enum Matcher {
    /// Accepts every failure of this class.
    Class(Class),
    /// Accepts a failure if any of the readings does. There can be several, because the word `when` may begin the
    /// cause, or be a part of the fingerprint or of the cause.
    Fingerprint(Vec<Reading>),
}

/// One way to split an entry into a pattern and a cause.
#[derive(Clone, Debug)]
struct Reading {
    pattern: Pattern,
    /// The ingredients that the run must have.
    cause: Vec<String>,
}

impl KnownEntry {
    /// Parses an entry from a system file or a corpus.
    pub fn parse(stored: &str) -> Self {
        let entry =
            |text: &str, matcher, rules| Self { text: text.to_owned(), stored: stored.to_owned(), matcher, rules };
        if let Some(class) = Class::ALL.iter().find(|class| stored.strip_prefix(STORED_CLASS) == Some(class.as_str())) {
            return entry(stored, Matcher::Class(*class), Rules::Current);
        }
        let after = |start| stored.strip_prefix(start).filter(|text| !text.trim().is_empty());
        let (text, rules) = match (after(STORED_OLD_RULES), after(STORED_SHORT_NAMES)) {
            (Some(text), _) => (text, Rules::Old),
            (_, Some(text)) => (text, Rules::OldForShortNames),
            _ => (stored, Rules::Current),
        };
        let mut all = readings(text, Pattern::parse);
        let exact_text = text.strip_prefix(STORED_EXACT);
        // The other readings stay, because a part of a fingerprint may also begin like this, as in `==1==ERROR`.
        if let Some(text) = exact_text {
            all.extend(readings(text, |fingerprint| Pattern::Exact(fingerprint.to_owned())));
        }
        entry(exact_text.unwrap_or(text), Matcher::Fingerprint(all), rules)
    }

    /// Returns the entry that accepts exactly this fingerprint, in runs with all ingredients of `cause`.
    pub(crate) fn exact(fingerprint: &str, cause: Vec<String>) -> Self {
        let text = with_cause(fingerprint, &cause);
        let reading = Reading { pattern: Pattern::Exact(fingerprint.to_owned()), cause };
        let stored = format!("{STORED_EXACT}{text}");
        Self { text, stored, matcher: Matcher::Fingerprint(vec![reading]), rules: Rules::Current }
    }

    /// Returns the entry that accepts every failure of a class.
    pub(crate) fn class(class: Class) -> Self {
        let text = format!("{STORED_CLASS}{class}");
        Self { stored: text.clone(), text, matcher: Matcher::Class(class), rules: Rules::Current }
    }

    /// Makes the entry also match what it matched in release 0.5.0.
    #[must_use]
    pub fn with_old_rules(self) -> Self {
        self.with_rules(Rules::Old, STORED_OLD_RULES)
    }

    /// Makes the entry also match what it matched in release 0.5.0, for a test whose cases now have full names.
    #[doc(hidden)]
    #[must_use]
    pub fn with_old_rules_for_short_names(self) -> Self {
        self.with_rules(Rules::OldForShortNames, STORED_SHORT_NAMES)
    }

    fn with_rules(self, rules: Rules, stored_start: &str) -> Self {
        if self.rules != Rules::Current || self.is_class() || self.text.trim().is_empty() {
            return self;
        }
        Self { stored: format!("{stored_start}{}", self.stored), rules, ..self }
    }

    /// The entry as the user wrote it.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether the entry accepts a violation with this class, fingerprint and ingredients.
    pub(super) fn accepts(&self, class: Class, fingerprint: &str, ingredients: &[String]) -> bool {
        if let Matcher::Class(own) = self.matcher {
            return own == class;
        }
        let has_cause = |reading: &Reading| reading.cause.iter().all(|wanted| has_ingredient(ingredients, wanted));
        self.matches(fingerprint).any(|(reading, _)| has_cause(reading))
    }

    /// Whether the entry matches a fingerprint, whatever its cause is.
    pub(super) fn is_about(&self, fingerprint: &str) -> bool {
        self.matches(fingerprint).next().is_some()
    }

    /// Whether the entry accepts this fingerprint in every run.
    pub(super) fn always_accepts(&self, fingerprint: &str) -> bool {
        self.matches(fingerprint).any(|(reading, _)| reading.cause.is_empty())
    }

    pub(super) fn is_class(&self) -> bool {
        matches!(self.matcher, Matcher::Class(_))
    }

    /// Whether the entry may accept only some of the runs with its fingerprint.
    pub(super) fn may_have_cause(&self) -> bool {
        self.readings().iter().any(|reading| !reading.cause.is_empty())
    }

    /// Returns the exact entry for a case, if this entry accepts that case only loosely.
    pub(super) fn exact_entry(&self, fingerprint: &str) -> Option<String> {
        let (reading, _) = self.matches(fingerprint).next()?;
        let is_loose = self.matches(fingerprint).all(|(_, how)| how == Match::Loose);
        is_loose.then(|| with_cause(fingerprint, &reading.cause))
    }

    /// Returns the readings whose pattern matches a fingerprint.
    fn matches(&self, fingerprint: &str) -> impl Iterator<Item = (&Reading, Match)> {
        self.readings().iter().filter_map(move |reading| {
            let how = reading.pattern.find(fingerprint, self.rules)?;
            Some((reading, how))
        })
    }

    fn readings(&self) -> &[Reading] {
        match &self.matcher {
            Matcher::Class(_) => &[],
            Matcher::Fingerprint(readings) => readings,
        }
    }
}

/// Returns the reading without a cause, and one for each `when` in the text. An empty pattern matches nothing.
fn readings(text: &str, pattern: impl Fn(&str) -> Pattern) -> Vec<Reading> {
    let mut splits = vec![(text, Vec::new())];
    for (at, _) in text.match_indices(WHEN) {
        let cause = text[at + WHEN.len()..].split(',').map(|ingredient| ingredient.trim().to_owned());
        splits.push((&text[..at], cause.collect()));
    }
    splits.retain(|(head, _)| !head.trim().is_empty());
    splits.into_iter().map(|(head, cause)| Reading { pattern: pattern(head), cause }).collect()
}

/// Whether a run has an ingredient. `kill` also stands for `kill of db`.
fn has_ingredient(ingredients: &[String], wanted: &str) -> bool {
    let wanted = inline(wanted);
    ingredients.iter().any(|own| {
        let kind = own.split_once(" of ").map(|(kind, _)| kind).filter(|kind| !kind.contains(' '));
        inline(own) == wanted || kind.is_some_and(|kind| inline(kind) == wanted)
    })
}

impl PartialEq for KnownEntry {
    fn eq(&self, other: &Self) -> bool {
        self.stored == other.stored
    }
}

impl Eq for KnownEntry {}

impl PartialOrd for KnownEntry {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for KnownEntry {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.stored.cmp(&other.stored)
    }
}

impl Serialize for KnownEntry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.stored)
    }
}

impl<'de> Deserialize<'de> for KnownEntry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|stored| Self::parse(&stored))
    }
}
