//! Checks that the items that rustdoc shows match the table of stable items in `docs/stability.md`.
//!
//! The table lists the top-level names of each crate. A module name covers everything in that module's documentation,
//! even if the crate also re-exports an item at its top level.

use std::collections::BTreeSet;

use crate::{PAGE, paths::crate_of, rules::Problem, signatures::Interface};

const TABLE_HEAD: &str = "| crate |";

pub fn check(today: &Interface, page: &str) -> Vec<Problem> {
    let is_in_module = |path: &str| {
        let others = today.listing.get(path).into_iter().flat_map(|item| &item.paths);
        let mut others = others.filter(|other| today.documented.contains(*other) && crate_of(other) == crate_of(path));
        others.any(|other| other.matches("::").count() > 1)
    };
    let shown = today.documented.iter().filter(|path| path.matches("::").count() == 1 && !is_in_module(path));
    let shown: BTreeSet<String> = shown.cloned().collect();
    let promised = promised(page);
    let problems = [
        Problem::of(
            &format!("the documentation shows items that {PAGE} does not name"),
            shown.difference(&promised).cloned(),
            "add #[doc(hidden)]; if users can rely on them, add them to the table",
        ),
        Problem::of(
            &format!("{PAGE} names items that the documentation does not show"),
            promised.difference(&shown).cloned(),
            "remove #[doc(hidden)], or correct the table",
        ),
    ];
    problems.into_iter().flatten().collect()
}

/// Returns the paths in the table. The first name in a row is that of the crate.
fn promised(page: &str) -> BTreeSet<String> {
    let rows = page.lines().skip_while(|line| !line.starts_with(TABLE_HEAD)).take_while(|line| line.starts_with('|'));
    let mut paths = BTreeSet::new();
    for row in rows {
        let mut names = row.split('`').skip(1).step_by(2);
        let Some(library) = names.next() else { continue };
        paths.extend(names.map(|name| format!("{library}::{name}")));
    }
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cases(documented: &[&str]) -> Vec<Vec<String>> {
        let page = "| `other` | `table` |\n\n| crate | items |\n|---|---|\n| `a` | `m`, `f()` |\n\n`b` has `x`.\n";
        let documented = documented.iter().map(|path| (*path).to_owned()).collect();
        let listing = crate::listing::Listing::parse("a::S a::m::S\n").unwrap();
        check(&Interface { listing, documented, ..Interface::default() }, page)
            .into_iter()
            .map(|problem| problem.cases)
            .collect()
    }

    #[test]
    fn a_module_in_the_table_stands_for_its_items() {
        assert!(cases(&["a", "a::m", "a::m::S", "a::S", "a::f()"]).is_empty());
    }

    #[test]
    fn items_that_only_one_side_has_are_reported() {
        assert_eq!(cases(&["a::m", "b::x"]), [["b::x"], ["a::f()"]]);
    }
}
