//! Runs `linked.c`, linked both statically and dynamically.
//!
//! The other test programs are in Rust, and the dynamic loader starts them. A static program has no loader, so the
//! machine must inject the shim without its help.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use machine::Program;

const STATIC: &str = "linked-statically";

pub const NAMES: [&str; 2] = [STATIC, "linked-dynamically"];

/// The answer of the real kernel, and those of the machine.
pub fn answers(name: &str) -> (String, Vec<String>) {
    let path = path(name);
    // Rust links with this compiler, too.
    let mut compiler = Command::new("cc");
    compiler.args(["-O1", "-pthread", if name == STATIC { "-static" } else { "-no-pie" }]);
    compiler.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/kernel/linked.c")).arg("-o").arg(&path);
    assert!(compiler.status().is_ok_and(|status| status.success()), "cc cannot link `{name}`");
    let real = Command::new(&path).output().expect("the program starts");
    let answers = machine::run_isolated(&super::job(name), &[]).unwrap_or_else(|error| error.to_string());
    let real = String::from_utf8_lossy(&real.stdout).into_owned();
    (real, serde_json::from_str(&answers).unwrap_or_else(|_| vec![answers]))
}

/// The program for the machine, if the name is one of these.
pub fn program(name: &str) -> Option<Program> {
    let (arguments, environment) = (Vec::new(), Vec::new());
    NAMES.contains(&name).then(|| Program { path: path(name), arguments, input: String::new(), environment })
}

fn path(name: &str) -> PathBuf {
    super::visible_folder().join(name)
}
