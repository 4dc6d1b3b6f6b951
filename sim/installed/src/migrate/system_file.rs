//! The old names of system file keys and values, such as a node's `holds` for `stores`.
//!
//! The parser accepts both names, so that its errors point into the user's text, and then rewrites the text with the
//! current ones. Plans, campaigns and comparisons of two files therefore never see an old name.

use std::ops::Range;

use harness::plan::{Fields, PlanError, Spot};

/// The keys that were once `holds`, each with the kind of table that has it.
const RENAMED_HOLDS: [(&str, &str); 2] = [("node", "stores"), ("invariant", "property")];

/// The old and the current name of the renamed entries of `without`.
const RENAMED_SEARCH_PARTS: [(&str, &str); 2] = [("holds", "thread-holds"), ("pairs", "overlapping-work")];

/// Returns the value of `key`, which is `stores` or `property`, or else that of `holds`. Fails if `table` has both.
pub fn key_or_holds<'a, 'i>(table: &Fields<'a, 'i>, key: &str) -> Result<Option<Spot<'a, 'i>>, PlanError> {
    match (table.spot(key), table.spot("holds")) {
        (Some(_), Some(old)) => Err(old.wrong_value(format!("this is an alias of `{key}`; remove one of them"))),
        (current, old) => Ok(current.or(old)),
    }
}

/// Returns the current name for an entry of `without` that has an old one.
pub fn renamed_search_part(entry: &Spot<'_, '_>) -> Option<&'static str> {
    let name = entry.text("").ok()?;
    RENAMED_SEARCH_PARTS.iter().find(|(old, _)| *old == name).map(|(_, current)| *current)
}

/// Whether an entry of `without` names a part of the search that was removed.
pub fn is_removed_search_part(entry: &Spot<'_, '_>) -> bool {
    entry.text("") == Ok("flapping")
}

/// Returns the byte range of each old name in a valid system file, and the TOML text to replace it with.
pub fn edits(file: &Fields<'_, '_>) -> Vec<(Range<usize>, String)> {
    let table = |name| file.spot(name)?.fields("").ok();
    let mut edits = Vec::new();
    for (kind, current) in RENAMED_HOLDS {
        let entries = table(kind).into_iter().flat_map(|entries| entries.spots());
        for (key, spot) in entries.filter_map(|(_, entry)| entry.fields("").ok()).flat_map(|entry| entry.spots()) {
            if spot.key == "holds" {
                edits.push((key.span(), current.to_owned()));
            }
        }
    }

    let Some(without) = table("run").and_then(|run| run.spot("without")) else { return edits };
    let entries = match without.items("") {
        Ok(items) => items.collect(),
        Err(_) => vec![without],
    };
    for entry in entries {
        if let Some(current) = renamed_search_part(&entry) {
            edits.push((entry.value.span(), format!("\"{current}\"")));
        }
    }
    edits
}
