//! Repeats a run as an ordinary user if its programs refuse to run as root.
//!
//! Programs run as root unless the system file names a user. PostgreSQL, Galera and others then fail to start, as they
//! would on a real machine. If their log points to root as the cause, the run starts over as an ordinary user. The
//! decision depends only on the first attempt, so a plan always takes the same path.

use harness::{Outcome, run::Failure};

use super::{RunError, world::World};
use crate::spec::SystemFile;

/// The error code for a failed start that running as root may have caused. It tells the caller to retry as an ordinary
/// user, and appears in reports only if the system does not start as that user either.
pub const NEEDS_USER: &str = "system-starts-as-root";

/// The error codes for a server that does not start, and for a client's setup command that fails. Running as root can
/// cause both.
const STARTUP_CHECKS: [&str; 2] = ["system-starts", "client-setup"];

/// The user ID of the account `user` on the simulated machines, under which programs run if they refuse root.
const ORDINARY_USER_ID: u32 = 1000;

/// Calls `run(false)` to run as root, and then `run(true)` to run as an ordinary user if the programs seem to refuse
/// root. If the system does not start as that user either, returns the first attempt, and otherwise the last one.
pub fn run_as_root_or_user<T>(run: impl Fn(bool) -> (Outcome, T)) -> (Outcome, T) {
    let as_root = run(false);
    if as_root.0.verdict.check != NEEDS_USER {
        return as_root;
    }
    let as_user = run(true);
    let failed_to_start = STARTUP_CHECKS.contains(&as_user.0.verdict.check.as_str());
    if failed_to_start { as_root } else { as_user }
}

/// Calls `attempt(false)` to run as root. If its error says that the programs seem to refuse root, returns the result
/// of `attempt(true)`, which runs as an ordinary user.
pub fn try_as_root_or_user<T>(attempt: impl Fn(bool) -> Result<T, RunError>) -> Result<T, RunError> {
    match attempt(false) {
        Err(error) if error.check_name() == NEEDS_USER => attempt(true),
        result => result,
    }
}

/// Returns `system` with every node's programs running as the ordinary user if `as_ordinary_user` is set, and unchanged
/// otherwise.
pub fn apply_user(mut system: SystemFile, as_ordinary_user: bool) -> SystemFile {
    if as_ordinary_user {
        for node in &mut system.nodes {
            node.login.user = ORDINARY_USER_ID;
        }
    }
    system
}

/// Changes the error code of a startup failure to [`NEEDS_USER`] if running as root may be its cause: a program
/// complained about root or a permission, and every node runs as root and outside a container. Other failures are
/// returned as is.
pub fn flag_root_refusal(world: &World<'_>, failure: Failure) -> Failure {
    let all_run_as_root =
        world.system().nodes.iter().all(|node| node.login.user == 0 && node.login.container.is_none());
    let may_refuse_root =
        world.logs().has_root_complaint() && all_run_as_root && STARTUP_CHECKS.contains(&failure.check);
    if may_refuse_root { Failure { check: NEEDS_USER, ..failure } } else { failure }
}
