//! Checks that the production binary contains no failpoints or defects.
//!
//! Building the whole workspace enables failpoints in every crate, so this check builds `node` alone. It uses its own
//! target directory, so that the two builds do not overwrite each other. It then searches the binary for the names of
//! all failpoints and defects. It reads those names from the sources, which saves a second build to list them.

use std::{fs, process::Command};

use crate::tokens::{Kind, Token, tokens};
use crate::workspace::{Workspace, root};

#[test]
#[ignore = "night: it builds the production binary"]
fn the_production_binary_contains_no_failpoint_and_no_defect() {
    let build = "build --release -p reenact-node --target-dir target/production --config ci/production.toml";
    let status = Command::new(env!("CARGO")).args(build.split(' ')).current_dir(root()).status();
    assert!(status.expect("cargo starts").success(), "`cargo {build}` fails");
    let program = root().join("target/production/release/reenact-node");
    let version = Command::new(&program).arg("--version").output().expect("the binary starts");
    assert!(String::from_utf8_lossy(&version.stdout).contains("points: absent"), "{version:?}");

    let workspace = Workspace::read();
    let node = workspace.rust_files().filter(|file| file.path.starts_with("node/") && file.path.contains("/src/"));
    let tables = node.filter(|file| file.text.contains("sites!") || file.text.contains("defects!"));
    let mut names: Vec<String> = tables.flat_map(|file| declared_names(&file.text)).collect();
    assert!(!names.is_empty(), "found no failpoints and defects in `node`");
    let bytes = fs::read(&program).expect("the binary is readable");
    names.retain(|name| memchr::memmem::find(&bytes, name.as_bytes()).is_some());
    assert!(names.is_empty(), "the binary contains {names:?}; use a name only in `sites!`, `defects!` and tests");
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
}
