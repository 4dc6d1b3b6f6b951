//! Parses one entry of the `known` list, and decides which failures it accepts.
//!
//! A corpus stores its entries as text, and hashes that text into the campaign's identity. Each entry therefore keeps
//! its *stored form*, in which a prefix encodes how it matches. Only [`KnownEntry::parse`] interprets these prefixes.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{CAUSE_SEPARATOR, fault, format_entry, pattern::Pattern, quoted, suggested_entry};
use crate::{text::inline, verdict::Class};

/// Stored corpora have entries with these prefixes, which do not affect what they match.
const IGNORED_PREFIXES: [&str; 2] = ["**", "old rules for short names: "];

/// This prefix marks a `known` entry that must equal the whole fingerprint, and in which `*` is no wildcard.
pub(super) const EXACT_PREFIX: &str = "==";

/// In a corpus, this prefix marks an entry that accepts a whole verdict class, as with `--known liveness`. The name of
/// the class follows.
const CLASS_PREFIX: &str = "every failure of the class ";

/// The cause with which an entry accepts a failure in any run, although other bugs have the same fingerprint.
const ANY_CAUSE: &str = "any cause";

/// In a corpus, this control character separates an entry from its note.
const NOTE_SEPARATOR: char = '\u{1f}';

/// A failure that the user tolerates: an entry of the system file's `known` list, or a value of `--known`.
#[derive(Clone, Debug)]
pub struct KnownEntry {
    /// The entry as it is shown to the user.
    text: String,
    /// The entry as a corpus stores it, with the prefixes that encode how it matches. Entries are compared by this.
    stored: String,
    /// The parsed condition that a failure must meet.
    matcher: Matcher,
}

/// The condition that a failure must meet for a [`KnownEntry`] to accept it.
#[derive(Clone, Debug)]
enum Matcher {
    /// Accepts every failure of this verdict class.
    Class(Class),
    /// Accepts a failure if any of these interpretations does. There can be several, because the word `when` may start
    /// the cause, but may also occur within the fingerprint or the cause.
    Fingerprint(Vec<Interpretation>),
}

/// One way to split the text of a `known` entry, `PATTERN when CAUSE`, into its two parts.
#[derive(Clone, Debug)]
struct Interpretation {
    /// The pattern that the failure's fingerprint must match.
    pattern: Pattern,
    /// The step kinds, crash points and choices that the run must all include. Empty if there is no `when` clause.
    cause: Vec<String>,
}

impl KnownEntry {
    /// Parses an entry from a system file or a corpus.
    pub fn parse(stored: &str) -> Self {
        if let Some((entry, note)) = stored.split_once(NOTE_SEPARATOR) {
            return Self::parse(entry).with_note(note);
        }
        let class_name = stored.strip_prefix(CLASS_PREFIX);
        if let Some(class) = Class::ALL.iter().find(|class| class_name == Some(class.as_str())) {
            return Self::class(*class);
        }

        let after_prefix = |prefix| stored.strip_prefix(prefix).filter(|text| !text.trim().is_empty());
        let text = IGNORED_PREFIXES.into_iter().find_map(after_prefix).unwrap_or(stored);

        let mut interpretations = interpret(text, Pattern::parse);
        let exact_text = text.strip_prefix(EXACT_PREFIX);
        // Keep the other interpretations, because part of a fingerprint can also start with `==`, as in `==1==ERROR`.
        if let Some(text) = exact_text {
            interpretations.extend(interpret(text, |fingerprint| Pattern::Exact(fingerprint.to_owned())));
        }
        Self {
            text: exact_text.unwrap_or(text).to_owned(),
            stored: stored.to_owned(),
            matcher: Matcher::Fingerprint(interpretations),
        }
    }

    /// Returns an entry that accepts exactly this fingerprint, but only in runs that include everything in `cause`,
    /// such as certain kinds of steps.
    pub fn exact(fingerprint: &str, mut cause: Vec<String>) -> Self {
        if cause.is_empty() {
            cause.push(ANY_CAUSE.to_owned());
        }
        let text = format_entry(fingerprint, &cause);
        let interpretation = Interpretation { pattern: Pattern::Exact(fingerprint.to_owned()), cause };
        let stored = format!("{EXACT_PREFIX}{text}");
        Self { text, stored, matcher: Matcher::Fingerprint(vec![interpretation]) }
    }

    /// Returns an entry that accepts every failure of a verdict class.
    pub fn class(class: Class) -> Self {
        let text = format!("{CLASS_PREFIX}{class}");
        Self { stored: text.clone(), text, matcher: Matcher::Class(class) }
    }

    /// Returns the entry as it is shown to the user.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Adds a note that names the bug, unless `note` is empty.
    #[must_use]
    pub fn with_note(self, note: &str) -> Self {
        if note.is_empty() {
            return self;
        }
        Self { stored: format!("{}{NOTE_SEPARATOR}{note}", self.stored), ..self }
    }

    /// Returns the note that names the bug, on one line.
    pub fn note(&self) -> Option<String> {
        self.stored.split_once(NOTE_SEPARATOR).map(|(_, note)| inline(note))
    }

    /// Whether the entry has a `caused by` part.
    pub fn blames_fault(&self) -> bool {
        self.interpretations().iter().flat_map(|reading| &reading.cause).any(|part| fault::needs_control(part))
    }

    /// Returns a list of `caused by` parts for each way in which the rest of the entry matches a failure. The entry
    /// accepts the failure if control runs confirm all parts of one list.
    pub fn causes_to_confirm(&self, fingerprint: &str, ingredients: &[String]) -> Vec<Vec<String>> {
        let mut alternatives = Vec::new();
        for interpretation in self.accepting_interpretations(fingerprint) {
            let (to_confirm, others): (Vec<String>, Vec<String>) =
                interpretation.cause.iter().cloned().partition(|part| fault::needs_control(part));
            if others.iter().all(|wanted| has_ingredient(ingredients, wanted)) {
                alternatives.push(to_confirm);
            }
        }
        alternatives
    }

    /// Whether the entry's pattern matches a fingerprint, and its cause requires no fault that is aimed at an event.
    pub(super) fn matches_without_aimed_fault(&self, fingerprint: &str) -> bool {
        self.accepting_interpretations(fingerprint)
            .any(|interpretation| !interpretation.cause.iter().any(|part| fault::is_aimed(part)))
    }

    /// Whether the entry accepts a violation with this class and fingerprint, in a run with these ingredients (step
    /// kinds, crash points and choices).
    pub fn accepts(&self, class: Class, fingerprint: &str, ingredients: &[String]) -> bool {
        if let Matcher::Class(accepted_class) = self.matcher {
            return accepted_class == class;
        }
        self.accepting_interpretations(fingerprint).any(|interpretation| interpretation.has_cause_in(ingredients))
    }

    /// Whether the entry describes a failure in a run with these ingredients, even if it is too broad to accept it.
    pub fn resembles(&self, fingerprint: &str, ingredients: &[String]) -> bool {
        self.matching_interpretations(fingerprint).any(|interpretation| interpretation.has_cause_in(ingredients))
    }

    /// Whether the entry's pattern matches a fingerprint, ignoring any `when` clause. An entry for a whole class has no
    /// pattern, and never matches.
    pub fn matches_fingerprint(&self, fingerprint: &str) -> bool {
        self.matching_interpretations(fingerprint).next().is_some()
    }

    /// Whether the entry accepts a fingerprint in every run.
    pub(super) fn always_accepts(&self, fingerprint: &str) -> bool {
        self.accepting_interpretations(fingerprint).any(|interpretation| interpretation.has_cause_in(&[]))
    }

    /// Whether the entry accepts a whole verdict class, as `--known liveness` does.
    pub fn is_class(&self) -> bool {
        matches!(self.matcher, Matcher::Class(_))
    }

    /// Whether the entry can be read as having a `when` clause, which limits it to runs with certain steps or choices.
    pub fn may_have_cause(&self) -> bool {
        self.interpretations().iter().any(|interpretation| !interpretation.cause.is_empty())
    }

    /// If the entry fails to accept a fingerprint only because it is too broad, returns a hint with the correction.
    pub fn correction(&self, fingerprint: &str) -> Option<String> {
        if let Some(partial) = self.interpretations().iter().find(|it| it.pattern.names_part_of_word(fingerprint)) {
            let entry = quoted(&suggested_entry(fingerprint, &partial.cause));
            return Some(format!(
                "An entry of `known` gives only a part of a name. If it means this one, write {entry}."
            ));
        }
        let needs_cause =
            self.matches_fingerprint(fingerprint) && self.accepting_interpretations(fingerprint).next().is_none();
        needs_cause.then(|| {
            format!(
                "The `known` entry {} would hide other bugs too. Use the entry that `shrink` prints, or write {}.",
                quoted(&self.text),
                quoted(&format_entry(&self.text, &[ANY_CAUSE.to_owned()]))
            )
        })
    }

    /// Returns the matching interpretations that tell the failure from other bugs, by its details or by a cause.
    fn accepting_interpretations(&self, fingerprint: &str) -> impl Iterator<Item = &Interpretation> {
        self.matching_interpretations(fingerprint)
            .filter(move |it| !it.cause.is_empty() || !it.pattern.matches_shared_part(fingerprint))
    }

    /// Returns each way of reading the entry in which its pattern matches a fingerprint.
    fn matching_interpretations(&self, fingerprint: &str) -> impl Iterator<Item = &Interpretation> {
        self.interpretations().iter().filter(move |interpretation| interpretation.pattern.matches(fingerprint))
    }

    /// Returns all ways to split the entry into a pattern and a cause. An entry for a whole class has none.
    fn interpretations(&self) -> &[Interpretation] {
        match &self.matcher {
            Matcher::Class(_) => &[],
            Matcher::Fingerprint(interpretations) => interpretations,
        }
    }
}

impl Interpretation {
    fn has_cause_in(&self, ingredients: &[String]) -> bool {
        self.cause.iter().all(|wanted| has_ingredient(ingredients, wanted))
    }
}

/// Returns all ways to split the text of an entry into a pattern and a cause: one without a cause, and one for each
/// `when` in the text. `to_pattern` converts the part before `when`. Splits in which that part is blank are dropped, so
/// that a blank pattern matches nothing.
fn interpret(text: &str, to_pattern: impl Fn(&str) -> Pattern) -> Vec<Interpretation> {
    let mut splits = vec![(text, Vec::new())];
    for (offset, _) in text.match_indices(CAUSE_SEPARATOR) {
        let cause_text = &text[offset + CAUSE_SEPARATOR.len()..];
        let cause = cause_text.split(',').map(|ingredient| ingredient.trim().to_owned()).collect();
        splits.push((&text[..offset], cause));
    }
    splits.retain(|(pattern, _)| !pattern.trim().is_empty());
    splits.into_iter().map(|(pattern, cause)| Interpretation { pattern: to_pattern(pattern), cause }).collect()
}

/// Whether a run's `ingredients` (its step kinds, crash points and choices) include one that a `when` clause asks for.
/// A bare step kind matches any target, so `kill` matches `kill of db`.
fn has_ingredient(ingredients: &[String], wanted: &str) -> bool {
    let wanted = inline(wanted);
    wanted == ANY_CAUSE
        || ingredients.iter().any(|ingredient| {
            // A step kind is a single word. Other ingredients can contain " of " too, but have no step kind.
            let step_kind = ingredient.split_once(" of ").map(|(kind, _)| kind).filter(|kind| !kind.contains(' '));
            inline(ingredient) == wanted || step_kind.is_some_and(|kind| inline(kind) == wanted)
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
