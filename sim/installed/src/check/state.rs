//! Compares the outputs of a `survives` invariant, line by line and ignoring order.
//!
//! The invariant's command dumps the system's state, which must be the same before and after a fault. A line such as
//! `job 2-1 owner=w1 until=1798675200` has these parts:
//!
//! * The first word is its *kind*, which goes into the fingerprint.
//! * The first two words are its *key*, which pairs a missing line with the one that replaced it.
//! * An optional last word `until=SECONDS` is its expiry time, after which the line may be missing.

mod varying;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use harness::{event::path_matches, text::counted, verdict::normal};

pub use self::varying::VaryingLines;
use super::SURVIVES;
use crate::{
    facts::{LineChange, WrongLines},
    log_tail::display_line,
};

/// Separates a line of state from its expiry time.
const EXPIRY_PREFIX: &str = " until=";

/// The earliest valid expiry time, as a Unix timestamp in 2001. Lines with a smaller one never expire, because dumps
/// print `-1` or `0` for that.
const EXPIRY_MIN: f64 = 1e9;

/// The number of characters of a line's first word that go into a fingerprint. A line without spaces is a single word,
/// which may be very long.
const KIND_CHARS_MAX: usize = 40;

/// The number of differing lines that a message lists. It only counts the rest.
const LISTED_DIFFERENCES_MAX: usize = 4;

/// When a message shortens two long lines, it keeps this many characters before the first one that differs.
const CONTEXT_CHARS: usize = 30;

/// The system's state as printed by a `survives` invariant: a multiset of lines, without their `until=` suffixes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StateLines(BTreeMap<String, LineInfo>);

/// How often one distinct line occurs in a state, when it expires, and where it came from.
#[derive(Clone, Copy, Debug, PartialEq)]
struct LineInfo {
    count: u64,
    /// The earliest expiry time of any occurrence, in Unix seconds. Infinite if the line never expires.
    expires_at: f64,
    /// If the state combines several shards, the first node that printed the line.
    node: Option<usize>,
}

/// One line that is missing, changed or unexpected in the output of a `survives` invariant. The derived order sorts by
/// `kind`, and then by `how`, which [`other_groups`] relies on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LineDifference {
    /// The line's first word, normalized for use in a fingerprint.
    pub kind: String,
    /// Whether the line was lost, changed or added, or belongs to a half-done operation.
    pub how: LineChange,
    /// The line's first two words.
    pub key: String,
    /// The line from the expected state, or `None` if a line was added.
    expected: Option<String>,
    /// The line that the system printed, or `None` if a line was lost.
    found: Option<String>,
}

/// Says which lines to skip when comparing two states: those that have expired, and those with a known difference.
#[derive(Clone, Copy)]
pub struct Exemptions<'a> {
    /// The current time, in Unix seconds. Lines that expire at or before it are skipped.
    pub now: f64,
    /// The keys (first two words) of the lines that are skipped because their difference is a known failure.
    pub known_keys: &'a BTreeSet<String>,
}

/// The missing and the unexpected lines that begin with the same two words.
#[derive(Default)]
struct KeyDiff<'a> {
    lost: Vec<&'a str>,
    added: Vec<&'a str>,
}

impl StateLines {
    /// Parses the output of a `survives` invariant, skipping blank lines and lines that match an `ignore` pattern. Also
    /// returns the kinds (first words) of the ignored lines.
    pub fn parse(output: &str, ignore: &[String]) -> (Self, BTreeSet<String>) {
        let mut lines = BTreeMap::new();
        let mut ignored_kinds = BTreeSet::new();
        for line in output.lines().map(|line| line.trim_end_matches('\r')).filter(|line| !line.trim().is_empty()) {
            let (line, expires_at) = split_expiry(line);
            if ignore.iter().any(|pattern| path_matches(pattern, line)) {
                ignored_kinds.insert(line_kind(line));
                continue;
            }

            let info = lines.entry(line.to_owned()).or_insert(LineInfo { count: 0, expires_at, node: None });
            info.count += 1;
            info.expires_at = info.expires_at.min(expires_at);
        }
        (Self(lines), ignored_kinds)
    }

    /// Adds the state of a node that stores only some of the data. Shards may be replicated, so a line that several
    /// nodes print is not counted again.
    pub fn merge_shard(&mut self, node: usize, shard: Self) {
        for (line, new) in shard.0 {
            let info = self.0.entry(line).or_insert(LineInfo { node: Some(node), ..new });
            info.count = info.count.max(new.count);
            info.expires_at = info.expires_at.min(new.expires_at);
        }
    }

    /// If this state combines several shards, returns the node that printed the difference's expected or found line.
    pub fn source_node(&self, difference: &LineDifference) -> Option<usize> {
        difference.expected.iter().chain(&difference.found).find_map(|line| self.0.get(line)?.node)
    }

    /// Returns the kinds (normalized first words) of the lines that have not expired at `now`, in Unix seconds.
    pub fn unexpired_kinds(&self, now: f64) -> impl Iterator<Item = String> {
        let unexpired = self.0.iter().filter(move |(_, info)| info.expires_at > now);
        let first_words: BTreeSet<&str> = unexpired.filter_map(|(line, _)| line.split_whitespace().next()).collect();
        first_words.into_iter().map(line_kind)
    }

    /// Iterates over the distinct lines in sorted order.
    fn distinct_lines(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// Returns the number of lines, including duplicates.
    pub fn count(&self) -> u64 {
        self.0.values().map(|info| info.count).sum()
    }

    /// Whether any line has not expired at `now`, in Unix seconds.
    pub fn has_unexpired_lines(&self, now: f64) -> bool {
        self.0.values().any(|info| info.expires_at > now)
    }

    /// Whether both states contain the same lines equally often. Expiry times are not compared.
    pub fn has_same_lines_as(&self, other: &Self) -> bool {
        self.0.keys().eq(other.0.keys()) && self.0.iter().all(|(line, info)| info.count == other.count_of(line))
    }

    /// Returns how often `line` occurs in this state.
    fn count_of(&self, line: &str) -> u64 {
        self.0.get(line).map_or(0, |info| info.count)
    }

    /// Returns the lines that a comparison must check, with their counts. These have not expired, and are not known to
    /// differ.
    fn checked_lines<'a>(&'a self, exemptions: Exemptions<'a>) -> impl Iterator<Item = (&'a str, u64)> {
        self.0
            .iter()
            .filter(move |(line, info)| {
                info.expires_at > exemptions.now && !exemptions.known_keys.contains(line_key(line))
            })
            .map(|(line, info)| (line.as_str(), info.count))
    }

    /// Compares this state with the `allowed` ones, and returns the sorted differences. The result is empty if this
    /// state fully matches one of them.
    ///
    /// Several states are allowed if a crash interrupted an operation. If this state is a mix of them, the differences
    /// are those from the last allowed state, marked as half-done.
    pub fn differences(&self, allowed: &[&Self], exemptions: Exemptions<'_>) -> Vec<LineDifference> {
        let from_all = self.differences_from_all(allowed, exemptions);
        if !from_all.is_empty() || allowed.len() < 2 {
            return from_all;
        }

        let mut from_each: Vec<Vec<LineDifference>> =
            allowed.iter().map(|state| self.differences_from_all(&[state], exemptions)).collect();
        if from_each.iter().any(Vec::is_empty) {
            return Vec::new();
        }
        let from_last = from_each.pop().unwrap_or_default();
        from_last.into_iter().map(|difference| LineDifference { how: LineChange::HalfDone, ..difference }).collect()
    }

    /// Returns the sorted differences that no `allowed` state explains: lines that every allowed state contains but
    /// this one lacks, and lines that this state contains but no allowed one does.
    fn differences_from_all(&self, allowed: &[&Self], exemptions: Exemptions<'_>) -> Vec<LineDifference> {
        let Some(last_allowed) = allowed.last() else { return Vec::new() };
        let is_lost_from = |state: &Self, line: &str| {
            state.0.get(line).is_some_and(|info| info.count > self.count_of(line) && info.expires_at > exemptions.now)
        };

        let mut by_key: BTreeMap<&str, KeyDiff<'_>> = BTreeMap::new();
        for (line, _) in last_allowed.checked_lines(exemptions) {
            if allowed.iter().all(|state| is_lost_from(state, line)) {
                by_key.entry(line_key(line)).or_default().lost.push(line);
            }
        }
        for (line, count) in self.checked_lines(exemptions) {
            if allowed.iter().all(|state| state.count_of(line) < count) {
                by_key.entry(line_key(line)).or_default().added.push(line);
            }
        }

        let mut differences = Vec::new();
        for (key, KeyDiff { lost, added }) in by_key {
            // An added line may replace one that is not in `lost`, because an interrupted operation could remove it.
            let replaced = || allowed.iter().rev().find_map(|state| state.replaced_line(key, self));
            for index in 0..lost.len().max(added.len()) {
                let expected = lost.get(index).copied().or_else(replaced).map(str::to_owned);
                let found = added.get(index).map(|line| (*line).to_owned());
                let how = match (&expected, &found) {
                    (Some(_), Some(_)) => LineChange::Changed,
                    (Some(_), None) => LineChange::Lost,
                    (None, _) => LineChange::Added,
                };
                differences.push(LineDifference { kind: line_kind(key), how, key: key.to_owned(), expected, found });
            }
        }
        differences.sort();
        differences
    }

    /// Returns the first line in this state that begins with the two words `key`, provided that the state `later` lacks
    /// it. A report shows it as the old version of a changed line.
    fn replaced_line(&self, key: &str, later: &Self) -> Option<&str> {
        let (line, _) = self.0.range::<str, _>((Bound::Included(key), Bound::Unbounded)).next()?;
        (line_key(line) == key && later.count_of(line) == 0).then_some(line)
    }
}

impl LineDifference {
    /// Returns the fingerprint under which this difference is reported, such as `survives/changed/data: job`.
    pub fn fingerprint(&self, invariant: &str) -> String {
        format!("{SURVIVES}/{}/{}", self.how.as_str(), site(invariant, &self.kind))
    }
}

/// Returns the last part of the fingerprint, such as `data: job`, for wrong lines of this `kind` in the output of a
/// `survives` invariant.
pub fn site(invariant: &str, kind: &str) -> String {
    format!("{invariant}: {kind}")
}

/// Groups sorted differences by their kind of line and type of change, so that each group has its own fingerprint.
/// Returns all groups except the one that contains `reported`.
pub fn other_groups(differences: &[LineDifference], reported: &LineDifference) -> Vec<WrongLines> {
    let same_group = |one: &LineDifference, other: &LineDifference| one.kind == other.kind && one.how == other.how;
    let others = differences.chunk_by(same_group).filter(|group| !same_group(&group[0], reported));
    others
        .map(|group| WrongLines { kind: group[0].kind.clone(), how: group[0].how, listing: format_differences(group) })
        .collect()
}

/// Formats the first few differences like `diff`, with `-` before each expected line and `+` before each found one.
/// Every line of the result starts with a newline, so that it can be appended to a message.
pub fn format_differences(differences: &[LineDifference]) -> String {
    let mut text = String::new();
    for LineDifference { key, expected, found, .. } in differences.iter().take(LISTED_DIFFERENCES_MAX) {
        let common_chars = match (expected, found) {
            (Some(expected), Some(found)) => expected.chars().zip(found.chars()).take_while(|(a, b)| a == b).count(),
            _ => 0,
        };
        // Cut out the middle of a long common prefix, so that the message shows where the lines differ.
        let skipped_chars = common_chars.saturating_sub(CONTEXT_CHARS);
        let is_shortened = skipped_chars > key.len() + CONTEXT_CHARS;

        for (sign, line) in [('-', expected), ('+', found)] {
            let Some(line) = line else { continue };
            let line = if is_shortened {
                format!("{key} …{}", line.chars().skip(skipped_chars).collect::<String>())
            } else {
                line.clone()
            };
            text += &format!("\n{sign} {}", display_line(&line));
        }
    }

    let unlisted = differences.len().saturating_sub(LISTED_DIFFERENCES_MAX) as u64;
    if unlisted > 0 { format!("{text}\nand {}", counted(unlisted, "further difference")) } else { text }
}

/// Splits a trailing ` until=SECONDS` off a line of state. The time is infinite if the line never expires.
fn split_expiry(line: &str) -> (&str, f64) {
    let Some((text, suffix)) = line.rsplit_once(EXPIRY_PREFIX) else { return (line, f64::INFINITY) };
    match suffix.parse::<f64>() {
        Ok(expires_at) if expires_at >= EXPIRY_MIN => (text, expires_at),
        Ok(_) => (text, f64::INFINITY),
        Err(_) => (line, f64::INFINITY),
    }
}

/// Returns a line's first word, shortened and with numbers masked, for use in a fingerprint.
fn line_kind(line: &str) -> String {
    let first_word = line.split_whitespace().next().unwrap_or_default();
    normal(&first_word.chars().take(KIND_CHARS_MAX).collect::<String>())
}

/// Returns a line up to the end of its second word. This identifies the line when two states are compared.
fn line_key(line: &str) -> &str {
    let mut end = 0;
    for word in line.split_whitespace().take(2) {
        end += line[end..].find(word).unwrap_or(0) + word.len();
    }
    &line[..end]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares the state `found` with the `allowed` ones at Unix time 2000000100. Returns each difference as its type
    /// of change and the line's first word, such as `lost user`. In the inputs, commas separate the lines.
    fn differences(allowed: &[&str], found: &str) -> String {
        let parse = |text: &str| StateLines::parse(&text.replace(", ", "\r\n"), &["idle *".to_owned()]).0;
        let allowed: Vec<StateLines> = allowed.iter().map(|text| parse(text)).collect();
        let exemptions = Exemptions { now: 2_000_000_100.0, known_keys: &["key known".to_owned()].into() };
        let differences = parse(found).differences(&allowed.iter().collect::<Vec<_>>(), exemptions);
        let describe = |difference: &LineDifference| format!("{} {}", difference.how.as_str(), difference.kind);
        differences.iter().map(describe).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn lines_are_compared_without_their_order() {
        for (before, after, expected) in [
            ("key a 1, key b 2", "key b 2, key a 1", ""),
            ("key a 1, user b", "key a 1", "lost user"),
            ("key a 1", "key a 2, role r", "changed key, added role"),
            ("row x, row x", "row x", "lost row"),
            ("key a 1, key b 1", "key a 1, key ab 1", "lost key, added key"),
            ("k17 v", "", "lost #"),
            ("idle a 1", "idle a 2", ""),
            ("key known 1", "key known 2", ""),
            ("key a 1 until=2000000099.5", "", ""),
            ("key a 1 until=2000000101", "", "lost key"),
            ("key a 1 until=2000000101", "key a 1 until=2000000300", ""),
            ("key a 1 until=2000000099", "key a 2", "changed key"),
            ("key a until=never", "", "lost key"),
            ("key a until=-1, key b until=0, key c until=nan", "", "lost key, lost key, lost key"),
        ] {
            assert_eq!(differences(&[before], after), expected, "{before} -> {after}");
        }
    }

    #[test]
    fn a_crash_leaves_all_of_an_operation_or_nothing() {
        let both = ["key a 1, key b 1, user u", "key a 2, key b 2, user u"];
        for (found, expected) in [
            (both[0], ""),
            (both[1], ""),
            ("key a 2, key b 1, user u", "half-done key"),
            ("key a 2, user u", "half-done key"),
            ("key a 2, key b 2", "lost user"),
            ("key a 3, key b 2, user u", "changed key"),
        ] {
            assert_eq!(differences(&both, found), expected, "{found}");
        }
    }

    #[test]
    fn a_long_line_is_shown_where_it_differs() {
        let lines = |end: &str| StateLines::parse(&format!("list l {}{end}", "é".repeat(900)), &[]).0;
        let differences =
            lines("new").differences(&[&lines("old")], Exemptions { now: 0.0, known_keys: &BTreeSet::new() });
        let context = "é".repeat(CONTEXT_CHARS);
        assert_eq!(format_differences(&differences), format!("\n- list l …{context}old\n+ list l …{context}new"));
    }
}
