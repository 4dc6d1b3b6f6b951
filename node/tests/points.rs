//! Tests that a build with failpoints refuses to serve, because it must never hold user data.

#![cfg(feature = "points")]

use std::process::Command;

#[test]
fn a_build_with_failpoints_refuses_to_serve() {
    let run = |arguments: &[&str]| {
        Command::new(env!("CARGO_BIN_EXE_reenact-node")).args(arguments).output().expect("the program starts")
    };
    let version = run(&["--version"]);
    assert!(String::from_utf8_lossy(&version.stdout).contains("points: present"), "{version:?}");
    let refused = run(&["up", "--data", "/nonexistent/none"]);
    assert_eq!(refused.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("failpoints"), "{refused:?}");
}
