//! Filters out the paths and members that rustdoc does not show. New hidden items are never part of the stable API.

use std::collections::BTreeSet;

use crate::{
    listing::{Item, Listing},
    rules::{WITH_FEATURE, WITHOUT_FEATURE},
};

#[derive(Default)]
pub struct Hidden {
    pub paths: BTreeSet<String>,
    /// The lines of hidden members and implementations, with the name of their item.
    pub lines: BTreeSet<(String, String)>,
}

impl Hidden {
    /// Returns the items that have a documented path, without their hidden paths and lines.
    pub fn leave_out(&self, listing: &Listing) -> Listing {
        let documented = |item: &Item| {
            let is_documented = |line: &&String| {
                let line = [WITH_FEATURE, WITHOUT_FEATURE].iter().find_map(|it| line.strip_prefix(it)).unwrap_or(line);
                !self.lines.contains(&(item.name().to_owned(), line.to_owned()))
            };
            let paths: Vec<String> = item.paths.iter().filter(|path| !self.paths.contains(*path)).cloned().collect();
            (!paths.is_empty())
                .then(|| Item { paths, lines: item.lines.iter().filter(is_documented).cloned().collect() })
        };
        listing.items().iter().filter_map(documented).collect()
    }
}
