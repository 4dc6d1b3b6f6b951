//! An ordinary user for programs that refuse root.
//!
//! Programs run as root unless the system file names a user. PostgreSQL, Galera and others then fail to start, as on a
//! real machine. If their log says so, the run begins anew with an ordinary user. The same plan always does the same.

use harness::{result::RunResult, run::Failure};

use super::{RunError, world::World};
use crate::spec::SystemFile;

/// The name in reports if a system starts neither as root nor as the ordinary user.
pub const NEEDS_USER: &str = "system-starts-as-root";

/// The checks that fail if a system does not start.
const OF_START: [&str; 2] = ["system-starts", "client-setup"];

/// The number of the account `user`.
pub const USER: u32 = 1000;

/// Makes a run as root, and again as the ordinary user if it needs one.
pub fn with_fit_user<T>(run: impl Fn(bool) -> (RunResult, T)) -> (RunResult, T) {
    let first = run(false);
    let second = (first.0.verdict.check == NEEDS_USER).then(|| run(true));
    second.filter(|second| !OF_START.contains(&&second.0.verdict.check[..])).unwrap_or(first)
}

/// Makes an attempt as root, and again as the ordinary user if the system refuses root.
pub fn or_as_user<T>(attempt: impl Fn(bool) -> Result<T, RunError>) -> Result<T, RunError> {
    match attempt(false) {
        Err(error) if error.check() == NEEDS_USER => attempt(true),
        result => result,
    }
}

/// Returns the system of a run. With `has_user`, the programs of all nodes run as the ordinary user.
pub fn system_of_run(mut system: SystemFile, has_user: bool) -> SystemFile {
    if has_user {
        system.nodes.iter_mut().for_each(|node| node.login.user = USER);
    }
    system
}

/// Marks the failure of a start whose cause may be root.
pub fn blame_root(world: &World<'_>, failure: Failure) -> Failure {
    let has_no_user = world.system().nodes.iter().all(|node| node.login.user == 0 && node.login.container.is_none());
    let is_blamed = world.logs().doubts_root() && has_no_user && OF_START.contains(&failure.check);
    if is_blamed { Failure { check: NEEDS_USER, ..failure } } else { failure }
}
