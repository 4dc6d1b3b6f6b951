//! Tests that this repository follows its rules. Each finding states its location and how to fix it.
//!
//! | module | contents |
//! |---|---|
//! | `style` | rules for single source files |
//! | `layers` | rules for dependencies between crates and between modules |
//! | `lockfile` | rules for `Cargo.lock` |
//! | `production` | checks that the production binary contains no failpoints or defects |
//! | `workspace` | the files that the rules read |
//! | `tokens` | the tokens and comments of a source file |

#![cfg(test)]

mod finding;
mod layers;
mod lockfile;
mod production;
mod style;
mod tokens;
mod workspace;

use crate::{finding::Finding, workspace::Workspace};

#[test]
fn the_sources_follow_the_style_rules() {
    assert_none(&style::check(&Workspace::read()));
}

#[test]
fn crates_and_modules_use_only_what_their_layers_allow() {
    assert_none(&layers::check(&Workspace::read()));
}

#[test]
fn the_changelog_begins_with_this_version() {
    let heading = include_str!("../../CHANGELOG.md").lines().find(|line| line.starts_with("## "));
    assert_eq!(heading.and_then(|heading| heading.split(' ').nth(1)), Some(env!("CARGO_PKG_VERSION")));
}

#[track_caller]
fn assert_none(findings: &[Finding]) {
    assert!(findings.is_empty(), "\n{}", findings.iter().map(|finding| format!("{finding}\n")).collect::<String>());
}
