//! An ordinary user for programs that refuse root.
//!
//! Programs run as root unless the system file names a user. PostgreSQL, Galera and others then fail to start, as on a
//! real machine. If their log says so, the run begins anew with an ordinary user. The same plan always does the same.

use harness::{Outcome, run::Failure};

use super::World;

/// The name in reports if a system starts neither as root nor as the ordinary user.
pub const NEEDS_USER: &str = "system-starts-as-root";

/// The checks that fail if a system does not start.
const OF_START: [&str; 2] = ["system-starts", "client-setup"];

/// The number of the account `user`.
pub const USER: u32 = 1000;

/// Makes a run as root, and again as the ordinary user if it needs one.
pub fn with_fit_user(run: impl Fn(bool) -> Outcome) -> Outcome {
    let first = run(false);
    let second = (first.verdict.check == NEEDS_USER).then(|| run(true));
    second.filter(|second| !OF_START.contains(&&second.verdict.check[..])).unwrap_or(first)
}

impl World<'_> {
    /// Lets the programs of all machines run as the ordinary user, if the run is to have one.
    pub fn choose_user(&mut self, has_user: bool) {
        if has_user {
            self.settings.nodes.iter_mut().for_each(|node| node.login.user = USER);
            let gap =
                "the programs as root: they fail to start, so they ran as `user`; the key `user` saves that attempt";
            self.gaps.push(gap.to_owned());
        }
    }

    /// Marks the failure of a start whose cause may be root.
    pub fn blame_root(&self, failure: Failure) -> Failure {
        let has_no_user = self.settings.nodes.iter().all(|node| node.login.user == 0 && node.login.container.is_none());
        let is_blamed = self.doubts_root && has_no_user && OF_START.contains(&failure.check);
        if is_blamed { Failure { check: NEEDS_USER, ..failure } } else { failure }
    }
}
