//! Documents that repeat what the program prints.

use std::path::Path;

use serde_json::Value;

use crate::{read, reenact, stdout};

/// The folder with the documents.
pub fn repository() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// The rows of the first table below a line, without its header.
fn table<'a>(page: &'a str, line: &str) -> Vec<&'a str> {
    let (_, rest) = page.split_once(line).unwrap_or_else(|| panic!("`{line}` is missing"));
    let is_row = |line: &&str| line.starts_with('|');
    rest.lines().skip_while(|line| !is_row(line)).take_while(is_row).skip(2).collect()
}

#[test]
fn the_readme_has_the_exit_statuses_of_the_help() {
    let help = stdout(&reenact(repository(), &["help"]), 0);
    let (_, statuses) = help.split_once("Exit status:\n").expect("the help has exit statuses");
    let row = |line: &str| {
        let (status, meaning) = line.strip_prefix("  ")?.split_once(' ')?;
        Some(format!("| {status} | {} |", meaning.trim_start()))
    };
    let printed: Vec<String> = statuses.lines().map_while(row).collect();
    assert_eq!(table(&read(repository(), "README.md"), "## Exit status"), printed);
}

#[test]
fn the_reference_is_what_the_program_prints() {
    let printed = stdout(&reenact(repository(), &["reference"]), 0);
    for row in [
        "### `reenact corpus merge ",
        "| `--only-files` |",
        "| `tombstone-store` |",
        "| `slow-link` |",
        "| `run.known` |",
    ] {
        assert!(printed.contains(row), "`{row}` is missing in the reference");
    }
    assert!(read(repository(), "docs/reference.md") == printed, "run `cargo reenact reference > docs/reference.md`");
}

#[test]
fn the_paths_in_documents_exist() {
    let is_path = |text: &&str| {
        let folder = text.split('/').next().unwrap_or_default();
        text.contains('/') && !text.contains([' ', '*', '<']) && repository().join(folder).join("Cargo.toml").is_file()
    };
    for page in ["ARCHITECTURE.md", "CONTRIBUTING.md", "README.md", "docs/events.md", "docs/your-system.md"] {
        let text = read(repository(), page);
        let paths: Vec<&str> = text.split('`').skip(1).step_by(2).filter(is_path).collect();
        let missing: Vec<&&str> = paths.iter().filter(|path| !repository().join(path).exists()).collect();
        assert!(missing.is_empty(), "{page} names files that do not exist: {missing:?}");
    }
}

#[test]
fn the_readme_has_the_number_of_defects() {
    let list = stdout(&reenact(repository(), &["list", "defects", "--json"]), 0);
    let defects: Vec<Value> = serde_json::from_str(&list).expect("a JSON array");
    let text = format!("{} switches that put historic bugs", defects.len());
    assert!(read(repository(), "README.md").contains(&text), "`{text}` is missing in README.md");
}
