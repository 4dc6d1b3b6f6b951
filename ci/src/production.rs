//! Checks that the production binary contains no failpoints or defects.
//!
//! Building the whole workspace enables failpoints in every crate, so this check builds `node` alone. It uses its own
//! target directory, so that the two builds do not overwrite each other. It then searches the binary for the names of
//! all failpoints and defects. It reads those names from the sources, which saves a second build to list them.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Context;

use crate::cargo;
use crate::tokens::{Kind, Token, tokens};
use crate::workspace::Workspace;

/// The target directory of production builds.
pub const TARGET: &str = "target/production";

/// The option for a cheaper build.
pub const QUICK: &str = "--config=ci/production.toml";

const PROGRAM: &str = "target/production/release/reenact-node";

/// Builds the production program and returns its problems, one line each.
pub fn check(root: &Path) -> anyhow::Result<Vec<String>> {
    if !build(root)? {
        return Ok(vec!["the production build failed; remedy: run the command above".to_owned()]);
    }
    let program = root.join(PROGRAM);
    let output = Command::new(&program).arg("--version").stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("run {PROGRAM} --version"))?;
    let version = String::from_utf8_lossy(&output.stdout);
    let mut problems = Vec::new();
    if !version.contains("points: absent") {
        problems.push(format!("{PROGRAM} --version prints `{}` without `points: absent`", version.trim()));
    }
    let bytes = fs::read(&program).with_context(|| format!("read {PROGRAM}"))?;
    let workspace = Workspace::read(root)?;
    let node = workspace.rust_files().filter(|file| file.path.starts_with("node/") && file.path.contains("/src/"));
    let tables = node.filter(|file| file.text.contains("sites!") || file.text.contains("defects!"));
    let names: Vec<String> = tables.flat_map(|file| declared_names(&file.text)).collect();
    if names.is_empty() {
        problems.push("found no failpoints and defects in node; remedy: correct ci/src/production.rs".to_owned());
    }
    println!("searching {PROGRAM} for {} names of failpoints and defects", names.len());
    for name in names.iter().filter(|name| contains(&bytes, name.as_bytes())) {
        problems
            .push(format!("{PROGRAM} contains `{name}`; remedy: use the name only in `sites!`, `defects!` and tests"));
    }
    Ok(problems)
}

/// Builds the production program, and returns whether that has worked.
pub fn build(root: &Path) -> anyhow::Result<bool> {
    cargo::succeeds(root, &["build", "--release", "-p", "node", "--target-dir", TARGET, QUICK])
}

/// Returns the names in the tables `sites!` (`NAME: Async = "…"`) and `defects!`
/// (`NAME: "…" from "…"`) of a source.
fn declared_names(text: &str) -> Vec<String> {
    let name = |window: &[Token<'_>]| match [&window[0].kind, &window[1].kind, &window[2].kind, &window[3].kind] {
        [Kind::Punctuation(':'), Kind::Ident("Async" | "Sync"), Kind::Punctuation('='), Kind::Literal(site)] => {
            Some((*site).to_owned())
        }
        [Kind::Punctuation(':'), Kind::Literal(defect), Kind::Ident("from"), Kind::Literal(_)] => {
            Some((*defect).to_owned())
        }
        _ => None,
    };
    tokens(text).windows(4).filter_map(name).collect()
}

fn contains(bytes: &[u8], name: &[u8]) -> bool {
    let Some(first) = name.first() else { return false };
    let mut rest = bytes;
    while let Some(at) = rest.iter().position(|byte| byte == first) {
        if rest[at..].starts_with(name) {
            return true;
        }
        rest = &rest[at + 1..];
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_come_from_the_tables() {
        let text = r#"
            failpoints::sites! {
                /// "Not: Async = this".
                pub mod site in "snapshot" {
                    /// Before.
                    BEFORE_BUILD: Async = "snapshot-before-build";
                    /// While.
                    ON_LIST: Sync = "snapshot-on-list";
                }
            }
            failpoints::defects! {
                pub mod defect {
                    /// Ends the store.
                    TIKV_18030: "tikv-18030" from "tikv#18030" = "unwraps";
                }
            }
            const OTHER: &str = "other";
        "#;
        assert_eq!(declared_names(text), ["snapshot-before-build", "snapshot-on-list", "tikv-18030"]);
    }

    #[test]
    fn a_name_is_found_at_every_position() {
        assert!(contains(b"aab", b"ab"));
        assert!(contains(b"ab", b"ab"));
        assert!(!contains(b"aba", b"abb"));
        assert!(!contains(b"a", b"ab"));
        assert!(!contains(b"", b"ab"));
    }
}
