//! Finds the tests that run only at night: those with `#[ignore = "night: REASON"]`.
//!
//! A test binary does not list the reasons given in `#[ignore]`, so this module reads the test names from the sources.

use std::path::Path;

use crate::tokens::{Kind, tokens};
use crate::workspace::Workspace;

/// The beginning of the reason of such a test.
pub const REASON: &str = "night: ";

/// Returns the names of these tests.
pub fn tests(root: &Path) -> anyhow::Result<Vec<String>> {
    let workspace = Workspace::read(root)?;
    Ok(workspace.rust_files().filter(|file| file.text.contains(REASON)).flat_map(|file| names(&file.text)).collect())
}

fn names(text: &str) -> Vec<String> {
    let tokens = tokens(text);
    let kinds: Vec<&Kind<'_>> = tokens.iter().map(|token| &token.kind).collect();
    let name = |at: usize| {
        let [Kind::Ident("ignore"), Kind::Punctuation('='), Kind::Literal(reason), rest @ ..] = &kinds[at..] else {
            return None;
        };
        reason.strip_prefix(REASON)?;
        rest.windows(2).find_map(|pair| match pair {
            [Kind::Ident("fn"), Kind::Ident(name)] => Some((*name).to_owned()),
            _ => None,
        })
    };
    (0..kinds.len()).filter_map(name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_reason_makes_a_test_one_of_the_night() {
        let text = r#"
            #[test]
            #[ignore = "slow: it needs servers"]
            fn a_replay() {}

            #[ignore = "night: it searches many seeds"]
            #[test]
            fn a_search() {}

            // #[ignore = "night: in a comment"]
            #[test]
            fn at_night() {}
        "#;
        assert_eq!(names(text), ["a_search"]);
    }
}
