//! Links the program at a fixed address.
//!
//! Every worker and every run of installed programs starts the program again. As a position-independent executable, it
//! would first have to relocate megabytes of pointers.

use std::env;

#[expect(clippy::disallowed_methods, reason = "Cargo passes the target in an environment variable")]
fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if env::var("TARGET").is_ok_and(|target| target == "x86_64-unknown-linux-gnu") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
