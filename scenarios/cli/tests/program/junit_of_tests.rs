//! Checks the JUnit file that `reenact test` writes.

use crate::{read, reenact, stdout};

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
