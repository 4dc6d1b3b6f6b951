//! Knows which test cases contain which others.
//!
//! A case's identity is the list of names that its runner reports, such as a file, a suite and a title. Its *full name*
//! joins them. For Go, Rust and Python, that loses nothing. Other runners allow any text in a name, so only the list
//! tells a subtest of `parse` from a separate case called `parse/large`.
//!
//! Full names end up in fingerprints:
//!
//! | command | case name |
//! |---|---|
//! | `pytest` | `tests/test_cart.py::test_save[1]` |
//! | `python -m unittest` | `test_cart.Cart.test_save` |
//! | `go test` | `example.com/shop/cart.TestSave/empty` |
//! | `cargo test`, `cargo nextest run` | `shop cart::saves`, or `shop::api saves` for `tests/api.rs` |
//! | `node --test` | `cart.test.js > Cart > saves` |
//! | `ctest` | the ctest test name |
//! | `mvn` | `shop.CartTest.saves` |
//! | `prove` | `t/cart.t > saves` |

use std::collections::BTreeMap;

/// The separators between a test case's name and the name of a subtest, as in `TestA/one` or `outer > inner`.
pub const SUBTEST_SEPARATORS: [&str; 2] = ["/", " > "];

/// The list of names for each full name, for runners whose names are free text.
#[derive(Default)]
pub struct Nesting(BTreeMap<String, Vec<String>>);

impl Nesting {
    /// Records the `names` of a case or suite, outermost first.
    pub fn insert(&mut self, full_name: &str, names: Vec<String>) {
        self.0.insert(full_name.to_owned(), names);
    }

    /// Whether the runner reported `inner` outside of `outer`, although its full name starts with `outer`.
    pub fn is_outside(&self, inner: &str, outer: &str) -> bool {
        match (self.names(inner), self.0.get(outer)) {
            (Some(inner), Some(outer)) => !inner.starts_with(outer),
            _ => false,
        }
    }

    /// Returns the other cases whose full names are a prefix of `full_name`, but which do not contain that case.
    pub fn false_parents<'a>(&'a self, full_name: &'a str) -> impl Iterator<Item = &'a str> {
        let prefixes = full_name.match_indices(|c: char| !c.is_alphanumeric()).map(|(end, _)| &full_name[..end]);
        prefixes.filter(|prefix| self.0.contains_key(*prefix) && self.is_outside(full_name, prefix))
    }

    /// Looks up a case. A repeated one, such as `saves #2`, has the names of the first.
    fn names(&self, full_name: &str) -> Option<&Vec<String>> {
        self.0.get(full_name).or_else(|| self.0.get(full_name.rsplit_once(" #")?.0))
    }
}
