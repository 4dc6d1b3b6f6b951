//! Runs an adapter's binary in a temporary directory.

use std::{path::Path, process::Command};

/// Runs a command in this folder, and returns the exit status and the output.
pub fn run(program: &str, arguments: &[&str], folder: &Path) -> (Option<i32>, String) {
    let output = Command::new(program).args(arguments).current_dir(folder).output().expect("the program starts");
    let text = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).concat();
    (output.status.code(), text)
}

pub fn folder() -> tempfile::TempDir {
    tempfile::tempdir().expect("a temporary folder can be created")
}
