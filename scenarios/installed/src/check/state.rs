//! Compares two answers to an invariant with `survives`, line by line.
//!
//! The first word of a line is its *kind*, which fingerprints have. The first two words are its *key*, which pairs a
//! lost line with the one in its place. A last word `until=SECONDS` is a deadline, from which the line may be missing.

mod varying;

use std::collections::{BTreeMap, BTreeSet};

use harness::{cli::output::counted, event::path_matches, verdict::normal};

pub use self::varying::Varying;
use super::SURVIVES;
use crate::{
    facts::{Change, WrongLines},
    last_words::shown,
};

/// Stands before the deadline of a line.
const UNTIL: &str = " until=";

/// The earliest deadline, in 2001. Dumps print `-1` or `0` for lines that have none.
const UNTIL_MIN: f64 = 1e9;

/// The longest kind. A line without spaces is one word.
const KIND_MAX: usize = 40;

/// The most differences that a message shows.
const SHOWN_MAX: usize = 4;

/// A message keeps this many equal characters before the first one in which two lines differ.
const CONTEXT: usize = 30;

/// The lines of an answer, without their order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Lines(BTreeMap<String, Occurrence>);

#[derive(Clone, Copy, Debug, PartialEq)]
struct Occurrence {
    count: u64,
    /// The deadline, in seconds of Unix.
    until: f64,
    /// In the union of several parts, the first node that has the line.
    node: Option<usize>,
}

/// A line that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Difference {
    pub kind: String,
    pub how: Change,
    pub key: String,
    expected: Option<String>,
    found: Option<String>,
}

/// The lines that may differ.
#[derive(Clone, Copy)]
pub struct Leeway<'a> {
    /// The present time, in seconds of Unix.
    pub now: f64,
    /// The keys whose difference is known.
    pub keys: &'a BTreeSet<String>,
}

impl Lines {
    /// Reads an answer. Returns the kinds of the lines that match a pattern of `ignore`, too.
    pub fn parse(text: &str, ignore: &[String]) -> (Self, BTreeSet<String>) {
        let (mut lines, mut ignored) = (BTreeMap::<String, Occurrence>::new(), BTreeSet::new());
        for line in text.lines().map(|line| line.trim_end_matches('\r')).filter(|line| !line.trim().is_empty()) {
            let deadline = line.rsplit_once(UNTIL).and_then(|(text, until)| Some((text, until.parse().ok()?)));
            let (line, until) = deadline.unwrap_or((line, f64::INFINITY));
            let until = if until >= UNTIL_MIN { until } else { f64::INFINITY };
            if ignore.iter().any(|pattern| path_matches(pattern, line)) {
                ignored.insert(kind(line));
                continue;
            }
            let known = lines.entry(line.to_owned()).or_insert(Occurrence { count: 0, until, node: None });
            *known = Occurrence { count: known.count + 1, until: known.until.min(until), node: None };
        }
        (Self(lines), ignored)
    }

    /// Adds the lines of a node that holds a part of the data. Parts may have copies, so equal lines count once.
    pub fn add_part(&mut self, node: usize, part: Self) {
        for (line, new) in part.0 {
            let known = self.0.entry(line).or_insert(Occurrence { node: Some(node), ..new });
            *known = Occurrence { count: known.count.max(new.count), until: known.until.min(new.until), ..*known };
        }
    }

    /// In a union of parts, returns the node that has the expected or the found line of a difference.
    pub fn holder(&self, difference: &Difference) -> Option<usize> {
        difference.expected.iter().chain(&difference.found).find_map(|line| self.0.get(line)?.node)
    }

    /// The kinds of the lines that must still be there at this time.
    pub fn kinds(&self, now: f64) -> impl Iterator<Item = String> {
        let words =
            self.0.iter().filter(move |(_, it)| it.until > now).filter_map(|(line, _)| line.split_whitespace().next());
        BTreeSet::from_iter(words).into_iter().map(kind)
    }

    pub fn count(&self) -> u64 {
        self.0.values().map(|line| line.count).sum()
    }

    /// Whether a line must still be there at this time.
    pub fn has_any_after(&self, now: f64) -> bool {
        self.0.values().any(|line| line.until > now)
    }

    /// Whether both have the same lines, whatever their deadlines are.
    pub fn has_lines_of(&self, other: &Self) -> bool {
        self.0.keys().eq(other.0.keys()) && self.0.iter().all(|(line, own)| own.count == other.count_of(line))
    }

    fn count_of(&self, line: &str) -> u64 {
        self.0.get(line).map_or(0, |line| line.count)
    }

    /// The lines that cannot have expired, and whose differences are not known.
    fn binding<'a>(&'a self, leeway: Leeway<'a>) -> impl Iterator<Item = (&'a str, u64)> {
        let is_binding = move |line: &str, until: f64| until > leeway.now && !leeway.keys.contains(key(line));
        self.0.iter().filter(move |(line, it)| is_binding(line, it.until)).map(|(line, it)| (&line[..], it.count))
    }

    /// Returns the lines that are wrong, if these lines must be wholly those of one of the `allowed` answers. The last
    /// of them is the one that messages compare with.
    pub fn differences(&self, allowed: &[&Self], leeway: Leeway<'_>) -> Vec<Difference> {
        let from_all = self.outside(allowed, leeway);
        if !from_all.is_empty() || allowed.len() < 2 {
            return from_all;
        }
        let mut from_each: Vec<Vec<Difference>> = allowed.iter().map(|one| self.outside(&[one], leeway)).collect();
        if from_each.iter().any(Vec::is_empty) {
            return Vec::new();
        }
        let half_done = |difference| Difference { how: Change::HalfDone, ..difference };
        from_each.pop().into_iter().flatten().map(half_done).collect()
    }

    /// Returns the lines that all `allowed` answers have and these lack, and those that only these have.
    fn outside(&self, allowed: &[&Self], leeway: Leeway<'_>) -> Vec<Difference> {
        let Some(last) = allowed.last() else { return Vec::new() };
        let is_kept = |one: &&Self, line: &str| {
            one.0.get(line).is_some_and(|it| it.count > self.count_of(line) && it.until > leeway.now)
        };
        let lost = last.binding(leeway).filter(|(line, _)| allowed.iter().all(|one| is_kept(one, line)));
        let added = self.binding(leeway).filter(|(line, count)| allowed.iter().all(|one| one.count_of(line) < *count));
        let mut by_key = BTreeMap::<&str, (Vec<&str>, Vec<&str>)>::new();
        lost.for_each(|(line, _)| by_key.entry(key(line)).or_default().0.push(line));
        added.for_each(|(line, _)| by_key.entry(key(line)).or_default().1.push(line));
        let mut all = Vec::new();
        for (key, (lost, added)) in by_key {
            for at in 0..lost.len().max(added.len()) {
                // An operation that a crash has interrupted may have been about to replace this line.
                let expected =
                    lost.get(at).copied().or_else(|| allowed.iter().rev().find_map(|one| one.replaced(key, self)));
                let expected = expected.map(str::to_owned);
                let found = added.get(at).map(|line| (*line).to_owned());
                let how = match (&expected, &found) {
                    (Some(_), Some(_)) => Change::Changed,
                    (Some(_), None) => Change::Lost,
                    (None, _) => Change::Added,
                };
                all.push(Difference { kind: kind(key), how, key: key.to_owned(), expected, found });
            }
        }
        all.sort();
        all
    }

    /// Returns the first line with this key, if `other` lacks it.
    fn replaced(&self, key: &str, other: &Self) -> Option<&str> {
        let after = (std::ops::Bound::Included(key), std::ops::Bound::Unbounded);
        let (line, _) = self.0.range::<str, _>(after).next()?;
        (self::key(line) == key && other.count_of(line) == 0).then_some(line)
    }
}

impl Difference {
    /// The fingerprint of this difference in the invariant `name`.
    pub fn fingerprint(&self, name: &str) -> String {
        format!("{SURVIVES}/{}/{}", self.how.as_str(), site(name, &self.kind))
    }
}

/// The end of the fingerprints of lines of this kind in the invariant `name`.
pub fn site(name: &str, kind: &str) -> String {
    format!("{name}: {kind}")
}

/// Groups sorted differences by their kind of line and their change, and returns all groups except that of `first`.
pub fn other_groups(differences: &[Difference], first: &Difference) -> Vec<WrongLines> {
    let is_alike = |one: &Difference, other: &Difference| one.kind == other.kind && one.how == other.how;
    let others = differences.chunk_by(is_alike).filter(|group| !is_alike(&group[0], first));
    others.map(|group| WrongLines { kind: group[0].kind.clone(), how: group[0].how, listing: listing(group) }).collect()
}

/// Shows differences as `diff` does: the expected lines behind `-`, and those that were found behind `+`.
pub fn listing(differences: &[Difference]) -> String {
    let mut text = String::new();
    for Difference { key, expected, found, .. } in differences.iter().take(SHOWN_MAX) {
        let pairs = expected.iter().zip(found).flat_map(|(one, other)| one.chars().zip(other.chars()));
        let equal = pairs.take_while(|(one, other)| one == other).count();
        for (sign, line) in [('-', expected), ('+', found)] {
            let Some(line) = line else { continue };
            let line = match equal.checked_sub(CONTEXT).filter(|skipped| *skipped > key.len() + CONTEXT) {
                Some(skipped) => format!("{key} …{}", line.chars().skip(skipped).collect::<String>()),
                None => line.clone(),
            };
            text += &format!("\n{sign} {}", shown(&line));
        }
    }
    let more = differences.len().saturating_sub(SHOWN_MAX) as u64;
    if more > 0 { format!("{text}\nand {}", counted(more, "further difference")) } else { text }
}

fn kind(line: &str) -> String {
    normal(&line.split_whitespace().next().unwrap_or_default().chars().take(KIND_MAX).collect::<String>())
}

fn key(line: &str) -> &str {
    let words = line.split_whitespace().take(2);
    words.fold(&line[..0], |head, word| &line[..head.len() + line[head.len()..].find(word).unwrap_or(0) + word.len()])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the differences at the time 2000000100, as `HOW KIND`. A comma stands for the end of a line.
    fn differences(allowed: &[&str], found: &str) -> String {
        let parse = |text: &str| Lines::parse(&text.replace(", ", "\r\n"), &["idle *".to_owned()]).0;
        let allowed: Vec<Lines> = allowed.iter().map(|text| parse(text)).collect();
        let leeway = Leeway { now: 2_000_000_100.0, keys: &["key known".to_owned()].into() };
        let all = parse(found).differences(&allowed.iter().collect::<Vec<_>>(), leeway);
        all.iter().map(|it| format!("{} {}", it.how.as_str(), it.kind)).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn lines_are_compared_without_their_order() {
        for (before, after, wanted) in [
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
            assert_eq!(differences(&[before], after), wanted, "{before} -> {after}");
        }
    }

    #[test]
    fn a_crash_leaves_all_of_an_operation_or_nothing() {
        let both = ["key a 1, key b 1, user u", "key a 2, key b 2, user u"];
        for (found, wanted) in [
            (both[0], ""),
            (both[1], ""),
            ("key a 2, key b 1, user u", "half-done key"),
            ("key a 2, user u", "half-done key"),
            ("key a 2, key b 2", "lost user"),
            ("key a 3, key b 2, user u", "changed key"),
        ] {
            assert_eq!(differences(&both, found), wanted, "{found}");
        }
    }

    #[test]
    fn a_long_line_is_shown_where_it_differs() {
        let lines = |end: &str| Lines::parse(&format!("list l {}{end}", "é".repeat(900)), &[]).0;
        let all = lines("new").differences(&[&lines("old")], Leeway { now: 0.0, keys: &BTreeSet::new() });
        let context = "é".repeat(CONTEXT);
        assert_eq!(listing(&all), format!("\n- list l …{context}old\n+ list l …{context}new"));
    }
}
