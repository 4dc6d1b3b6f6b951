//! Checks that `known` entries written for release 0.5.0 still match, while entries in newer files match only whole
//! names.

use std::process::Output;

use crate::{read, reenact, stdout, write};

/// Prints one failed case as pytest does, and as TAP.
const FAILING: &str =
    "echo 'FAILED io.py::test_upload_large - timeout'; echo 'not ok - io.py::test_upload_large'; exit 1";

const WARNING: &str = "if that failure is known too, add \"test-passes/fails/io.py::test_upload_large\"";

fn warns(output: &Output) -> bool {
    String::from_utf8_lossy(&output.stderr).contains(WARNING)
}

#[test]
fn a_prefix_accepts_a_case_with_a_warning_only_under_the_old_rules() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    // Status 3 says that the only run ended in a known failure.
    for (keys, name, status, has_warning) in [
        ("", "test_upload", 3, true),
        ("", "test_upload_large", 3, false),
        ("", "test_download", 1, false),
        ("surroundings = 'isolated'\nresults = '-'", "test_upload", 1, false),
    ] {
        let known = format!("[run]\nknown = ['test-passes/fails/io.py::{name}']");
        write(folder.path(), "test.toml", &format!("[test]\ncommand = \"{FAILING}\"\n{keys}\n{known}"));
        let output = reenact(folder.path(), &["run", "test.toml", "--seed", "1", "--json"]);
        stdout(&output, status);
        assert_eq!(warns(&output), has_warning, "{keys} {name}");
    }
}

#[test]
fn a_table_from_the_command_line_keeps_the_short_names_of_its_file() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let system = "[node.db]\ncommand = 'exec sleep 100'\nready = 'true'\n\
                  [run]\ntime = '1s'\nfaults = []\nknown = ['test-passes/fails/test_total']\n";
    write(folder.path(), "system.toml", system);
    let line = "echo not ok - cart.Cart.test_total; exit 1";
    let printed = stdout(&reenact(folder.path(), &["test", "system.toml", "--isolated", "--print", "--", line]), 0);
    // The result comes as TAP, so that the test needs no runner.
    let table = printed.replace("[test]\n", "[test]\nresults = '-'\n");
    for (text, status) in [(table.clone(), 3), (table.replace("old-known-rules = true", ""), 1)] {
        write(folder.path(), "test.toml", &text);
        let json = stdout(&reenact(folder.path(), &["run", "test.toml", "--seed", "1", "--json"]), status);
        assert!(json.contains("test-passes/fails/cart.Cart.test_total"), "{json}");
    }
}

#[test]
fn a_full_name_is_no_prefix_under_the_old_rules() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let test = "[test]\ncommand = 'echo not ok - cart.Cart.test_save_all'\nresults = '-'\nold-known-rules = true";
    for (name, status) in [("cart.Cart.test_save", 1), ("test_save", 3)] {
        write(folder.path(), "test.toml", &format!("{test}\n[run]\nknown = ['test-passes/fails/{name}']"));
        stdout(&reenact(folder.path(), &["run", "test.toml", "--seed", "1", "--json"]), status);
    }
}

#[test]
fn the_junit_file_of_a_test_lists_its_seeds_beside_its_cases() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let args = ["test", "--seeds", "1..2", "--results", "-", "--junit", "junit.xml", "--", "echo ok - saves; true"];
    stdout(&reenact(folder.path(), &args), 0);
    let junit = read(folder.path(), "junit.xml");
    let counts =
        ["reenact.test", "reenact.faults"].map(|suite| junit.matches(&format!("classname=\"{suite}\"")).count());
    assert_eq!(counts, [1, 2], "{junit}");
}
