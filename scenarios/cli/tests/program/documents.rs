//! Checks that the documents agree with the program's output, and that the paths in them exist.

use std::{collections::BTreeMap, path::Path};

use serde_json::Value;

use crate::{read, reenact, stdout, write};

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
fn the_manual_has_the_exit_statuses_of_the_help() {
    let help = stdout(&reenact(repository(), &["help"]), 0);
    let (_, statuses) = help.split_once("Exit status:\n").expect("the help has exit statuses");
    let row = |line: &str| {
        let (status, meaning) = line.strip_prefix("  ")?.split_once(' ')?;
        Some(format!("| {status} | {} |", meaning.trim_start()))
    };
    let printed: Vec<String> = statuses.lines().map_while(row).collect();
    assert_eq!(table(&read(repository(), "docs/verdicts.md"), "## Exit status"), printed);
}

#[test]
fn the_reference_is_what_the_program_prints() {
    let printed = stdout(&reenact(repository(), &["reference"]), 0);
    for row in ["### `reenact corpus merge ", "| `--only-files` |", "| `tombstone-store` |", "| `slow-link` |"] {
        assert!(printed.contains(row), "`{row}` is missing in the reference");
    }
    let (page, keys) = printed.split_once("\n## Keys of the system file: ").expect("the reference lists the keys");
    assert!(keys.contains("| `run.known` |"), "{keys}");
    if std::env::var_os("REENACT_WRITE_GUIDES").is_some() {
        write(repository(), "docs/reference.md", page);
    }
    assert!(read(repository(), "docs/reference.md") == page, "run this test with REENACT_WRITE_GUIDES=1");
}

/// The page of the keys is written by hand, but its rows come from the program.
#[test]
fn each_key_of_the_system_file_has_one_row_in_the_reference() {
    const PAGE: &str = "docs/system-file.md";
    const HEADER: &str = "| key | meaning | default |\n|---|---|---|\n";
    let list = stdout(&reenact(repository(), &["list", "keys", "--json"]), 0);
    let keys: Vec<Value> = serde_json::from_str(&list).expect("a JSON array");
    let row = |key: &Value| {
        let [name, meaning, default] =
            [&key["name"], &key["doc"], &key["details"][0][1]].map(|it| it.as_str().unwrap_or_default());
        (name.to_owned(), format!("| `{name}` | {meaning} | {default} |"))
    };
    let mut missing: BTreeMap<String, String> = keys.iter().map(row).collect();
    let text = read(repository(), PAGE);
    let mut present = text.clone();
    for shown in text.split(HEADER).skip(1).flat_map(|rest| rest.lines().take_while(|it| it.starts_with('|'))) {
        let name = shown.split('`').nth(1).unwrap_or_default();
        let row = missing.remove(name).unwrap_or_else(|| panic!("{PAGE}: `{name}` is unknown or listed twice"));
        present = present.replacen(shown, &row, 1);
    }
    if present != text {
        let writes_pages = std::env::var_os("REENACT_WRITE_GUIDES").is_some();
        assert!(writes_pages, "{PAGE} has outdated rows; run this test with REENACT_WRITE_GUIDES=1");
        write(repository(), PAGE, &present);
    }
    let rows: Vec<String> = missing.into_values().collect();
    assert!(rows.is_empty(), "add these rows to {PAGE}:\n{}", rows.join("\n"));
}

#[test]
fn the_paths_in_documents_exist() {
    let is_path = |text: &&str| {
        let folder = text.split('/').next().unwrap_or_default();
        text.contains('/') && !text.contains([' ', '*', '<']) && repository().join(folder).join("Cargo.toml").is_file()
    };
    for page in ["ARCHITECTURE.md", "CONTRIBUTING.md", "README.md", "scenarios/store/EVENTS.md", "docs/your-system.md"]
    {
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
