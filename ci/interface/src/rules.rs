//! The rules that compare the current public items with those of the releases.
//!
//! Each released path must still name an item whose listing contains all of the released lines. Any other path or line
//! must be hidden, or be in the list of additions, so that a reviewer sees it.

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use anyhow::ensure;

use crate::{
    ACCEPTED, ADDED,
    listing::{Item, Listing},
    signatures::Interface,
};

/// The beginning of a line with all fields or variants of an exhaustive type. One more is a break.
pub const ALL: &str = "all ";

/// The beginning of a line with the members of a trait, or the parameters in Python, that have no default.
pub const REQUIRED: &str = "required";

/// The beginnings of lines that only some builds have.
pub const WITH_FEATURE: &str = "(feature) ";
pub const WITHOUT_FEATURE: &str = "(no feature) ";

pub struct Release {
    pub commit: &'static str,
    pub listing: Listing,
}

/// The cases of one broken rule.
#[derive(Debug)]
pub struct Problem {
    pub title: String,
    pub cases: Vec<String>,
    pub remedy: String,
}

impl Problem {
    /// Returns `None` if there is no case.
    pub fn of(title: &str, cases: impl IntoIterator<Item = String>, remedy: &str) -> Option<Self> {
        let cases: Vec<String> = cases.into_iter().collect();
        (!cases.is_empty()).then(|| Self { title: title.to_owned(), cases, remedy: remedy.to_owned() })
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:\n  {}\nremedy: {}", self.title, self.cases.join("\n  "), self.remedy)
    }
}

pub fn check(today: &Interface, releases: &[Release], added: &Listing, accepted: &BTreeSet<String>) -> Vec<Problem> {
    let new = additions(today, releases);
    let with_hidden = unreleased(&today.listing, releases);
    let breaks: Vec<String> = releases.iter().flat_map(|release| breaks(release, &today.listing)).collect();
    let is_released =
        |item: &Item| releases.iter().any(|old| item.paths.iter().any(|path| old.listing.get(path).is_some()));
    let is_closed = |line: &&String| ["fields:", "variants:"].iter().any(|end| line.contains(&format!("{ALL}{end}")));
    let exhaustive =
        new.items().iter().filter(|item| !is_released(item) && item.lines.iter().any(|line| is_closed(&line)));
    let uncommented = today
        .uncommented
        .iter()
        .filter(|(name, line)| with_hidden.get(name).is_some_and(|item| item.lines.contains(line)));
    let add = "cargo run -p interface -- add";
    let problems = [
        Problem::of(
            "released items are gone or have changed",
            breaks.iter().filter(|case| !accepted.contains(*case)).cloned(),
            "restore them, with #[deprecated] if they are obsolete; an exhaustive type or a trait cannot get a member \
             that users must name, so put that into a new type",
        ),
        Problem::of(
            "new public types cannot grow",
            exhaustive.map(|item| item.name().to_owned()),
            "make them `pub(crate)`, or add #[non_exhaustive]",
        ),
        Problem::of(
            "new public items have no comment",
            uncommented.map(|(name, line)| format!("{name}: {line}")),
            "add one; the lint `missing_docs` does not look into hidden modules",
        ),
        Problem::of(
            &format!("new public items are not in {ADDED}"),
            missing(&new, added),
            &format!("make them `pub(crate)`; if another crate needs them, hide them; if users do, run `{add}`"),
        ),
        Problem::of(&format!("{ADDED} has items that are not new"), missing(added, &new), &format!("run `{add}`")),
        Problem::of(
            &format!("{ACCEPTED} has differences that do not exist"),
            accepted.iter().filter(|case| !breaks.contains(case)).cloned(),
            "a released type changed again; restore it",
        ),
    ];
    problems.into_iter().flatten().collect()
}

/// Returns a text for each path and each line of a release that is broken today.
fn breaks(release: &Release, today: &Listing) -> Vec<String> {
    let mut cases = Vec::new();
    for old in release.listing.items() {
        let mut report = |path: &str, case: &str| cases.push(format!("{} {path}: {case}", release.commit));
        let mut first = None;
        for path in &old.paths {
            let Some(item) = today.get(path) else {
                report(path, "the path");
                continue;
            };
            match first.replace(item) {
                Some(other) if other == item => continue,
                Some(other) if is_type(item) => report(path, &format!("the same type as {}", other.name())),
                _ => {}
            }
            for line in old.lines.iter().filter(|line| !holds(&today.translate(line), item)) {
                report(path, &explain(line, item));
            }
        }
    }
    cases
}

fn is_type(item: &Item) -> bool {
    item.lines.iter().any(|line| ["struct @", "enum @", "trait @", "union @"].iter().any(|kind| line.contains(kind)))
}

/// Whether a program that relies on a line works with this item.
fn holds(line: &str, item: &Item) -> bool {
    if item.lines.contains(line) {
        return true;
    }
    if let Some(line) = [WITH_FEATURE, WITHOUT_FEATURE].iter().find_map(|mark| line.strip_prefix(mark)) {
        return holds(line, item);
    }
    match members(line) {
        Some((REQUIRED, old)) => members_today(REQUIRED, item).is_some_and(|new| new.is_subset(&old)),
        _ => line.starts_with("fn ") && item.lines.contains(&format!("const {line}")),
    }
}

/// Says how a set of members differs today. Other lines explain themselves.
fn explain(line: &str, item: &Item) -> String {
    let Some((title, old)) = members(line) else { return line.to_owned() };
    let Some(new) = members_today(title, item) else { return format!("{title}, which users could name") };
    let more = new.difference(&old).map(|name| format!(" +{name}"));
    format!("{title}:{}", String::from_iter(more.chain(old.difference(&new).map(|name| format!(" -{name}")))))
}

/// Splits a line such as `all fields: a b` into its title and its members.
fn members(line: &str) -> Option<(&str, BTreeSet<&str>)> {
    let (title, names) = line.split_once(':').filter(|(title, _)| title.starts_with(ALL) || *title == REQUIRED)?;
    Some((title, names.split_whitespace().collect()))
}

fn members_today<'a>(title: &str, item: &'a Item) -> Option<BTreeSet<&'a str>> {
    item.lines.iter().filter_map(|line| members(line)).find(|(other, _)| *other == title).map(|(_, names)| names)
}

/// Returns the new paths and lines that the next release will promise.
pub fn additions(today: &Interface, releases: &[Release]) -> Listing {
    let is_new = |path: &String| releases.iter().all(|release| release.listing.get(path).is_none());
    let documented = today.hidden.leave_out(&unreleased(&today.listing, releases));
    documented.items().iter().filter(|item| !item.lines.is_empty() || item.paths.iter().any(is_new)).cloned().collect()
}

/// Returns the items that have a new path or a new line, with only their new lines.
fn unreleased(today: &Listing, releases: &[Release]) -> Listing {
    let addition = |item: &Item| {
        let at = |path| releases.iter().filter_map(move |release| release.listing.get(path));
        let old: BTreeMap<_, &Item> =
            item.paths.iter().flat_map(|path| at(path)).map(|old| (&old.lines, old)).collect();
        let released: BTreeSet<String> = old.into_keys().flatten().map(|line| today.translate(line)).collect();
        let lines: BTreeSet<String> = item.lines.difference(&released).cloned().collect();
        let has_new_path = item.paths.iter().any(|path| at(path).next().is_none());
        (has_new_path || !lines.is_empty()).then(|| Item { paths: item.paths.clone(), lines })
    };
    today.items().iter().filter_map(addition).collect()
}

/// Returns the part of an older release that does not follow from the listing of a newer one.
pub fn lacking(older: &Listing, newer: &Listing) -> Listing {
    let part = |old: &Item| {
        let items: Vec<Option<&Item>> = old.paths.iter().map(|path| newer.get(path)).collect();
        let is_kept =
            |line: &str| items.iter().all(|item| item.is_some_and(|item| holds(&newer.translate(line), item)));
        let lines: BTreeSet<String> = old.lines.iter().filter(|line| !is_kept(line)).cloned().collect();
        let is_split = items.iter().any(|item| *item != items[0] && item.is_none_or(is_type));
        (is_split || !lines.is_empty()).then(|| Item { paths: old.paths.clone(), lines })
    };
    older.items().iter().filter_map(part).collect()
}

/// Returns a text for each line of `items` that `other` lacks. If it lacks no line, the texts are those of paths.
fn missing(items: &Listing, other: &Listing) -> Vec<String> {
    let mut cases = Vec::new();
    for item in items.items() {
        let has = |line: &String| other.get(item.name()).is_some_and(|other| other.lines.contains(line));
        let before = cases.len();
        cases.extend(item.lines.iter().filter(|line| !has(line)).map(|line| format!("{}: {line}", item.name())));
        if cases.len() == before && item.paths.iter().any(|path| other.get(path).is_none()) {
            cases.push(format!("the paths {}", item.paths.join(" ")));
        }
    }
    cases
}

/// Reads the accepted differences. Each paragraph begins with a comment that gives the reason.
pub fn parse_accepted(text: &str) -> anyhow::Result<BTreeSet<String>> {
    let mut accepted = BTreeSet::new();
    for paragraph in text.split("\n\n").map(str::trim).filter(|paragraph| !paragraph.is_empty()) {
        ensure!(paragraph.starts_with('#'), "this difference has no reason; put a comment above it: {paragraph}");
        accepted.extend(paragraph.lines().filter(|line| !line.starts_with('#')).map(|line| line.trim().to_owned()));
    }
    Ok(accepted)
}
