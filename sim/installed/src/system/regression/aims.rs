//! Proposes variants of a regression test for a bug that an edit has moved: to another operation on the same file, or
//! to a test case with another number.

use std::collections::BTreeSet;

use harness::{
    Plan,
    plan::{Step, When},
};

use super::stronger::RENAME;
use crate::spec::{Installed, steps::Action, test::Rerun};

/// The operations on a file besides a rename onto it, each with the field that has its path.
const FILE_OPERATIONS: [(&str, &str); 6] = [
    ("file-renamed", "from"),
    ("file-removed", "path"),
    ("file-truncated", "path"),
    ("file-created", "path"),
    ("file-written", "path"),
    ("file-synced", "path"),
];

/// A case is looked for under the numbers that differ from its own by at most this much.
const RENUMBERING_MAX: u64 = 16;

/// Returns the variants, each with the position of the step whose event it changes. The `replaced` steps, numbered from
/// 1, come from [`with_replaced_event`].
pub fn variants(plan: &Plan<Installed>, replaced: &BTreeSet<usize>) -> Vec<(Plan<Installed>, Option<usize>)> {
    let mut variants = Vec::from_iter(with_renumbered_cases(plan).map(|variant| (variant, None)));
    let (rename, new_path) = RENAME;
    for (fact, field) in FILE_OPERATIONS {
        let (mut variant, mut first) = (plan.clone(), None);
        for position in replaced.iter().map(|number| number - 1) {
            if let When::On(on) = &mut variant.steps[position].when
                && on.fact == rename
                && let Some(path) = on.fields.remove(new_path)
            {
                (on.fact, on.fields, on.nth) = (fact.to_owned(), [(field.to_owned(), path)].into(), 1);
                first.get_or_insert(position);
            }
        }
        if first.is_some() {
            variants.push((variant, first));
        }
    }
    variants
}

/// Returns the plan of a single case with that case's neighbours. Runners number the rows of a table by their position,
/// so a new row gives the failing one another name. They ignore the names that do not exist.
fn with_renumbered_cases(plan: &Plan<Installed>) -> Option<Plan<Installed>> {
    let rerun = &plan.setup.test.as_ref()?.rerun;
    let neighbours = neighbours(rerun.cases.last()?);
    if neighbours.is_empty() {
        return None;
    }
    let cases = [&rerun.cases[..], &neighbours].concat();
    Some(Plan { setup: plan.setup.with_rerun(&Rerun { cases, ..rerun.clone() })?, ..plan.clone() })
}

/// Returns the names that differ from `name` in one of its numbers, or in all of its equal numbers. Outside of
/// brackets, a number that ends a word is no position.
fn neighbours(name: &str) -> Vec<String> {
    let pieces: Vec<&[u8]> =
        name.as_bytes().chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit()).collect();
    let pieces: Vec<_> = pieces.into_iter().map(String::from_utf8_lossy).collect();
    let mut names = BTreeSet::new();
    for (index, piece) in pieces.iter().enumerate() {
        let before = pieces[..index].concat();
        let is_part_of_word = before.ends_with(char::is_alphabetic) && !before.contains('[');
        let Some(number) = piece.parse::<u64>().ok().filter(|_| !is_part_of_word) else { continue };
        let width = if piece.starts_with('0') { piece.len() } else { 0 };
        for other in number.saturating_sub(RENUMBERING_MAX)..=number.saturating_add(RENUMBERING_MAX) {
            let other = format!("{other:0width$}");
            for changes_all in [false, true] {
                let is_changed = |at: usize| at == index || (changes_all && pieces[at] == *piece);
                names.insert(
                    (0..pieces.len()).map(|at| if is_changed(at) { &*other } else { &*pieces[at] }).collect::<String>(),
                );
            }
        }
    }
    names.remove(name);
    names.into_iter().collect()
}

/// Returns a variant in which the first of the `missed` steps that waits for a file operation, and its repeats, wait
/// for a rename onto the same file. It comes with a description of that event.
///
/// A fix often replaces a removal or a rewrite with a rename. Without such a rename, the buggy code may simply not have
/// run, so no other event can stand in. The same goes for log lines and functions.
pub fn with_replaced_event(plan: &Plan<Installed>, missed: &BTreeSet<usize>) -> Option<(String, Plan<Installed>)> {
    let awaited_file = |step: &Step<Action>| {
        let When::On(on) = &step.when else { return None };
        let path = on.fields.get("path").filter(|_| on.fact.starts_with("file-"))?;
        Some((on.fact.clone(), path.clone()))
    };
    let awaited = missed.iter().find_map(|number| awaited_file(&plan.steps[number - 1]))?;
    let (old_fact, path) = &awaited;

    let (fact, field) = RENAME;
    let mut plan = plan.clone();
    for number in missed {
        let step = &mut plan.steps[number - 1];
        if awaited_file(step).as_ref() == Some(&awaited)
            && let When::On(on) = &mut step.when
        {
            fact.clone_into(&mut on.fact);
            on.fields = [(field.to_owned(), path.clone())].into();
        }
    }
    Some((format!("`{fact}` instead of `{old_fact}` of the same file"), plan))
}

#[cfg(test)]
mod tests {
    use super::neighbours;

    #[test]
    fn a_neighbour_has_another_number_of_the_same_width() {
        assert!(neighbours("größe.py::test_ipv4").is_empty());
        for (name, other) in [("é[row0-want0]", "é[row1-want1]"), ("v2.py::t[3]", "v2.py::t[4]"), ("t/#09", "t/#10")]
        {
            assert!(neighbours(name).contains(&other.to_owned()) && !neighbours(name).contains(&name.to_owned()));
        }
    }
}
