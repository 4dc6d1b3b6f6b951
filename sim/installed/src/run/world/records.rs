//! The methods with which the script and the workloads record results for the checkers, the summary and the log.

use harness::evidence::Term;

use super::World;
use crate::{
    facts::{excuse::ExcuseReason, frozen::FrozenText},
    run::{
        components::{clients, invariants, operator},
        state::{CommandError, NoEffect, Stop},
    },
    spec::operator::Invariant,
};

impl World<'_> {
    /// Completes the plan step at `position`, and records the node that it acted on, or why it had no effect. Steps
    /// that are timed relative to it start their waits now.
    pub fn end_step(&mut self, position: usize, outcome: Result<Option<usize>, NoEffect>) {
        self.run.end_step(position, outcome);
    }

    /// Tells the checkers to tolerate the failures that `cause` explains on `nodes`, such as the exit of a server whose
    /// file was corrupted. The summary counts each such excuse.
    pub fn excuse(&mut self, cause: ExcuseReason<'_>, nodes: &[usize]) {
        self.run.excuse(cause, nodes);
    }

    /// Counts a failure that the run tolerated, so that the summary mentions it. The checkers are not told.
    pub fn count_excuse(&mut self, excuse: Term) {
        self.run.count_excuse(excuse);
    }

    /// Notes a successful final read that was meant for `node`. Returns whether it contacted that node since the
    /// network last forgot its contacts.
    pub fn note_replica_read(&mut self, node: usize) -> bool {
        self.replica_reads.note(&self.run, node)
    }

    /// Raises a question for each replica that no final read has contacted.
    pub fn ask_about_unread_replicas(&mut self) {
        self.replica_reads.ask_about_unread(&mut self.run);
    }

    /// Passes the output of an invariant's command for one node to the checker, which tests the invariant's properties.
    /// `is_at_rest` is true for the final query, after the system has recovered.
    pub fn record_invariant_output(
        &mut self,
        invariant: &Invariant,
        output: invariants::InvariantOutput,
        is_at_rest: bool,
    ) {
        invariants::record_output(&mut self.run, invariant, output, is_at_rest);
    }

    /// Records the result of a client's own checks, or of `verify`. Stops the run if a failure looks like a mistake in
    /// the setup, because a control run (the same plan without faults) must then decide.
    pub fn record_verdict(&mut self, host: usize, verdict: Result<(), impl FrozenText>) -> Result<(), Stop> {
        clients::record_verdict(&mut self.run, host, verdict)
    }

    /// Records the failure of an invariant's command as a violation, and stops the run.
    pub fn fail_invariant<T>(&mut self, invariant: &Invariant, node: usize, error: &CommandError) -> Result<T, Stop> {
        invariants::report_violation(&mut self.run, invariant, node, error)
    }

    /// Records that a command of the `[admin.NAME]` table at `table_index` reported a violation by exiting with status
    /// 99, and stops the run.
    pub fn fail_admin_check<T>(&mut self, table_index: usize, node: usize, error: &CommandError) -> Result<T, Stop> {
        operator::report_violation(&mut self.run, table_index, node, error)
    }

    /// Prints a line about a machine to standard error, if the user asked for a log. Unlike [`World::append_to_log`],
    /// it records no event.
    pub fn print_log_line(&mut self, host: usize, text: impl FnOnce() -> String) {
        self.run.print_log_line(Some(host), text);
    }
}
