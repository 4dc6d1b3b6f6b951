//! Fails a command that selects a test which does not exist, or which runs no simulation.
//!
//! Rust's test runner would run nothing, and succeed. No code of ours is called then, so the check runs at the exit.
#![allow(unsafe_code)]

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use harness::{cli::output, exit, invocation::SelectedTest};

/// Whether the selected test has begun to serve as the command line.
pub(super) static IS_SERVING: AtomicBool = AtomicBool::new(false);

#[used]
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = register;

extern "C" fn register() {
    // SAFETY: `check` has the type that libc expects.
    unsafe { libc::atexit(check) };
}

extern "C" fn check() {
    if let Some(SelectedTest { name, .. }) = SelectedTest::current().filter(|_| !IS_SERVING.load(Relaxed)) {
        let remedy = "put the name of the test that calls `Cluster::test` into the alias in .cargo/config.toml";
        output::print(&format!("error: the command did not run, because no test `{name}` has a cluster; {remedy}\n"));
        // SAFETY: the call accepts any status.
        unsafe { libc::_exit(exit::USAGE.into()) };
    }
}
