//! The results that the script and the workloads record for the checkers, the report and the log.

use harness::evidence::Term;

use super::World;
use crate::{
    facts::{excuse::Cause, frozen::FrozenText},
    run::{
        core::{CommandError, NoEffect, Stop},
        parts::{clients, invariants, operator},
    },
    spec::operator::Invariant,
};

impl World<'_> {
    /// Records the node on which the step at `position` acted, or why it had no effect. The steps that follow it begin
    /// to wait.
    pub fn end_step(&mut self, position: usize, outcome: Result<Option<usize>, NoEffect>) {
        self.core.end_step(position, outcome);
    }

    /// Tells the checkers to tolerate the failures that `cause` explains on `nodes`.
    pub fn excuse(&mut self, cause: Cause<'_>, nodes: &[usize]) {
        self.core.excuse(cause, nodes);
    }

    /// Counts, for the summary, something that the run tolerated. The checkers are not told.
    pub fn count_excuse(&mut self, excuse: Term) {
        self.core.relax(excuse);
    }

    /// Passes a node's answer to an invariant to the checker.
    pub fn record_answer(&mut self, invariant: &Invariant, answer: invariants::Answer, is_at_rest: bool) {
        invariants::answered(&mut self.core, invariant, answer, is_at_rest);
    }

    /// Records the result of a client's own checks, or of `verify`. Stops the run if a failure looks like a mistake in
    /// the setup, because a control run must then decide.
    pub fn record_verdict(&mut self, host: usize, verdict: Result<(), impl FrozenText>) -> Result<(), Stop> {
        clients::judged(&mut self.core, host, verdict)
    }

    /// Records the failure of an invariant's command as a violation, and stops the run.
    pub fn fail_invariant<T>(&mut self, invariant: &Invariant, node: usize, error: &CommandError) -> Result<T, Stop> {
        invariants::objects(&mut self.core, invariant, node, error)
    }

    /// Records that a command of the admin table at position `admin` reported a violation, and stops the run.
    pub fn fail_admin_check<T>(&mut self, admin: usize, node: usize, error: &CommandError) -> Result<T, Stop> {
        operator::objects(&mut self.core, admin, node, error)
    }

    /// Prints a line about a machine if the user asked for a log. Unlike [`World::log`], it records no event.
    pub fn print_log_line(&mut self, host: usize, text: impl FnOnce() -> String) {
        self.core.log(Some(host), text);
    }
}
