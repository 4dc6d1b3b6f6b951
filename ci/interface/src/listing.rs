//! A listing of public items, and its text format.
//!
//! Each item starts with a line that lists all of its paths. Indented lines follow: the declaration, and one line for
//! each field, variant, method and implemented trait. In these lines, `@` stands for the item itself, and other types
//! are named by their first path.
//!
//! ```text
//! seeds::Seed harness::Seed
//!   fn @::split(self, &str) -> @
//!   impl Clone + Copy for @
//!   struct @
//! ```

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use anyhow::Context as _;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    items: Vec<Item>,
    /// The index of the item at each path.
    by_path: BTreeMap<String, usize>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// Never empty.
    pub paths: Vec<String>,
    pub lines: BTreeSet<String>,
}

impl Item {
    pub fn name(&self) -> &str {
        &self.paths[0]
    }
}

impl Listing {
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let mut items: Vec<Item> = Vec::new();
        for (index, line) in text.lines().enumerate() {
            if line.starts_with('#') || line.trim().is_empty() {
                continue;
            }
            let Some(line) = line.strip_prefix("  ") else {
                items.push(Item { paths: line.split(' ').map(str::to_owned).collect(), lines: BTreeSet::new() });
                continue;
            };
            let item = items.last_mut().with_context(|| format!("line {} belongs to no item", index + 1))?;
            match plain_traits(line) {
                Some(names) => item.lines.extend(names.split(" + ").map(|name| format!("impl {name} for @"))),
                None => item.lines.extend([line.to_owned()]),
            }
        }
        Ok(items.into_iter().collect())
    }

    pub fn items(&self) -> &[Item] {
        &self.items
    }

    pub fn get(&self, path: &str) -> Option<&Item> {
        self.by_path.get(path).map(|index| &self.items[*index])
    }

    /// Returns a line of another listing with the names that its types have in this one.
    pub fn translate(&self, line: &str) -> String {
        replace_paths(line, |path| self.get(path).map_or(path, Item::name).to_owned())
    }
}

impl Extend<Item> for Listing {
    fn extend<I: IntoIterator<Item = Item>>(&mut self, items: I) {
        for item in items {
            self.by_path.extend(item.paths.iter().map(|path| (path.clone(), self.items.len())));
            self.items.push(item);
        }
    }
}

impl FromIterator<Item> for Listing {
    fn from_iter<I: IntoIterator<Item = Item>>(items: I) -> Self {
        let mut listing = Self::default();
        listing.extend(items);
        listing
    }
}

impl fmt::Display for Listing {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sorted: BTreeMap<&str, &Item> = self.items.iter().map(|item| (item.name(), item)).collect();
        for item in sorted.values() {
            writeln!(out, "{}", item.paths.join(" "))?;
            for line in item.lines.iter().filter(|line| plain_traits(line).is_none()) {
                writeln!(out, "  {line}")?;
            }
            let traits: Vec<&str> = item.lines.iter().filter_map(|line| plain_traits(line)).collect();
            if !traits.is_empty() {
                writeln!(out, "  impl {} for @", traits.join(" + "))?;
            }
        }
        Ok(())
    }
}

/// Returns the traits of a line `impl A + B for @`, unless they have arguments. These traits share one line of text.
fn plain_traits(line: &str) -> Option<&str> {
    line.strip_prefix("impl ")?.strip_suffix(" for @").filter(|names| !names.contains(['<', '(']))
}

/// Replaces each path in a line that has at least two segments.
pub fn replace_paths(line: &str, mut replace: impl FnMut(&str) -> String) -> String {
    let is_in_name = |letter: char| letter.is_alphanumeric() || letter == '_';
    let (mut result, mut rest) = (String::new(), line);
    while let Some(begin) = rest.find(is_in_name) {
        let (before, tail) = rest.split_at(begin);
        let end = tail.find(|letter| !is_in_name(letter) && letter != ':').unwrap_or(tail.len());
        let path = tail[..end].trim_end_matches(':');
        result += before;
        result += &if path.contains("::") { replace(path) } else { path.to_owned() };
        rest = &tail[path.len()..];
    }
    result + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_prints_as_it_was_read() {
        let text =
            "a::S b::S\n  impl From<(dyn A + B)> for @\n  struct @\n  impl Clone + Copy for @\na::f()\n  fn @()\n";
        let listing = Listing::parse(&format!("# A comment.\n{text}")).unwrap();
        assert_eq!(listing.to_string(), text);
        assert!(listing.get("b::S").unwrap().lines.contains("impl Copy for @"));
    }

    #[test]
    fn a_line_without_an_item_is_an_error() {
        assert_eq!(Listing::parse("\n  struct @\n").unwrap_err().to_string(), "line 2 belongs to no item");
    }

    #[test]
    fn translation_renames_whole_paths_only() {
        let listing = Listing::parse("new::S old::S\n").unwrap();
        let line = "fn @<T: old::S>(old::Set, &old::S) -> <T as old::S>::Out";
        assert_eq!(listing.translate(line), "fn @<T: new::S>(old::Set, &new::S) -> <T as new::S>::Out");
    }
}
