//! Follows the pages for first steps as a reader does, and compares the output with them.
//!
//! A block `console` has commands after `$ `, and their output, in which `…` stands for any text. The paragraph before
//! a block `diff` names the file that it changes, and one that says "save this" names a new file.

use std::{fs, os::unix::fs::symlink, path::Path, process::Command};

use crate::{documents::repository, read, write};

/// Lets `cargo reenact` start the tested program.
const CARGO: &str = "cargo() { test \"$1\" = reenact && \"$@\"; }";

/// The date that `init` and `test` write. With the present one, the runs of a page would differ from day to day.
const DATE: &str = "2026-12-01T23:00:00Z";

/// The words of a text, without the marks of continued lines.
fn words(text: &str) -> String {
    text.split_whitespace().filter(|word| *word != "|").collect::<Vec<_>>().join(" ")
}

/// The first part of the expected text that the output lacks at its place.
fn missing(expected: &str, output: &str) -> Option<String> {
    let output = words(output);
    let mut rest = &output[..];
    for part in expected.split('…').map(words) {
        let Some((_, after)) = rest.split_once(&part) else { return Some(part) };
        rest = after;
    }
    None
}

/// Runs the commands of a block. Returns their number.
fn run(directory: &Path, programs: &Path, variables: &[(&str, &Path)], block: &str) -> usize {
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").expect("the test needs a `PATH`"));
    let block = format!("\n{block}");
    let commands: Vec<&str> = block.split("\n$ ").skip(1).collect();
    for command in &commands {
        let (command, expected) = command.split_once('\n').unwrap_or((command, ""));
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("{CARGO}; exec 2>&1; {command}")]).env("PATH", &path).current_dir(directory);
        shell.env("REENACT_CACHE", directory.with_file_name("cache")).env("REENACT_DATE", DATE);
        let output = shell.envs(variables.iter().copied()).output().expect("the shell starts");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() || !expected.trim().is_empty(), "`{command}` fails:\n{text}");
        if let Some(part) = missing(expected, &text) {
            panic!("`{command}` does not print `{part}`:\n{text}");
        }
    }
    commands.len()
}

fn follow(page: &str) {
    follow_with(page, &[]);
}

fn follow_with(page: &str, variables: &[(&str, &Path)]) {
    let root = tempfile::tempdir().expect("a temporary directory");
    let (directory, programs) = (root.path().join("work"), root.path().join("bin"));
    [&directory, &programs].into_iter().for_each(|path| fs::create_dir(path).expect("the directory is writable"));
    symlink(env!("CARGO_BIN_EXE_reenact"), programs.join("reenact")).expect("the directory is writable");
    let text = read(repository(), page);
    let parts: Vec<&str> = text.split("```").collect();
    let mut commands = 0;
    for pair in parts.chunks_exact(2) {
        let paragraph = words(pair[0].trim_end().rsplit("\n\n").next().unwrap_or_default());
        let name = || paragraph.rsplit('`').nth(1).expect("the paragraph names a file");
        let (language, block) = pair[1].split_once('\n').expect("a block has lines");
        if language == "console" {
            commands += run(&directory, &programs, variables, block);
        } else if language == "diff" {
            let without = |sign| block.lines().filter(move |line| !line.starts_with(sign)).map(|line| &line[1..]);
            let [old, new] = ['+', '-'].map(|sign| without(sign).collect::<Vec<_>>().join("\n"));
            let before = read(&directory, name());
            assert!(before.contains(&old), "{} lacks:\n{old}", name());
            write(&directory, name(), &before.replace(&old, &new));
        } else if paragraph.to_lowercase().contains("save this") {
            write(&directory, name(), block);
        }
    }
    assert!(commands > 0, "{page} has no commands");
}

#[test]
fn an_output_must_have_all_parts_in_their_order() {
    let output = "2 runs: 1 pass\n  it was\n  | lost\n";
    assert_eq!(missing("2 runs: …\n  it was lost", output), None);
    assert_eq!(missing("2 runs: 2 pass\n…", output).as_deref(), Some("2 runs: 2 pass"));
    assert_eq!(missing("lost … 2 runs", output).as_deref(), Some("2 runs"));
}

#[test]
#[ignore = "slow: it needs redis"]
fn the_readme_prints_what_it_shows() {
    follow("README.md");
}

#[test]
#[ignore = "slow: it shrinks a failure"]
fn the_guide_for_the_store_prints_what_it_shows() {
    follow("docs/store.md");
}

#[test]
#[ignore = "slow: it needs servers"]
fn the_guide_for_clusters_prints_what_it_shows() {
    follow("docs/clusters.md");
}

#[test]
#[ignore = "slow: it needs redis"]
fn the_guide_for_compose_files_prints_what_it_shows() {
    // `make-image` would need minutes and a network, so this image has the same programs from the host.
    let [image, cache] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let mut save = Command::new("sh");
    save.arg(repository().join("scenarios/installed/tests/programs/save-image.sh")).current_dir(image.path());
    save.args(["debian-redis", "0", "/bin/sh", "/usr/bin/redis-server", "/usr/bin/redis-cli"]);
    assert!(save.status().expect("the shell starts").success());
    follow_with("docs/compose.md", &[("REENACT_IMAGES", image.path()), ("REENACT_CACHE", cache.path())]);
}

#[test]
#[ignore = "slow: it needs PostgreSQL"]
fn the_shop_goes_from_its_failure_to_a_confirmed_fix() {
    follow("docs/fixes.md");
}

#[test]
#[ignore = "slow: it needs pytest"]
fn a_flaky_test_goes_from_its_failure_to_a_confirmed_fix() {
    follow("docs/tests.md");
}
