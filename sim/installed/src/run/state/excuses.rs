//! Excuses, which make the checkers tolerate a failure, and gaps, which are things that the run cannot check.

use std::collections::BTreeMap;

use harness::{
    event::NodeId,
    evidence::{Row, Term},
};

use crate::{
    facts::excuse::{ExcuseReason, Excused},
    log_tail,
    spec::terms::Notice,
};

use super::RunState;

impl RunState<'_> {
    /// Tells the checkers to tolerate the failures that `cause` explains on `nodes`, and counts that for the summary.
    pub fn excuse(&mut self, cause: ExcuseReason<'_>, nodes: &[usize]) {
        // An empty disk relaxes only the checks of invariants, so without any there is nothing to record.
        if matches!(cause, ExcuseReason::EmptyDisk) && self.system.operator.invariants.is_empty() {
            return;
        }
        let first = nodes.first().copied().unwrap_or(0);
        let config = &self.system.nodes[first];
        self.count_excuse(cause.term(&config.kind, config.restart));
        self.record_fact(first, cause.into_fact(nodes, &config.kind));
    }

    /// Counts, for the summary, a failure that the run tolerated. The checkers are not told.
    pub fn count_excuse(&mut self, excuse: Term) {
        *self.excuse_and_gap_counts.entry(Row::Excuse(excuse)).or_default() += 1;
    }

    /// Records a message from a machine's log for the summary. Messages that differ only in numbers count once.
    pub fn record_notice(&mut self, notice: Notice, host: usize, message: &str) {
        /// Keeps the summary readable if each message has another key or name in it.
        const NOTICES_MAX: usize = 20;

        let kind = self.machine_kind(host);
        let rows = &mut self.excuse_and_gap_counts;
        let row = Row::Notice(notice.with(&[&kind, &log_tail::without_numbers(&self.mask.with_stand_ins(message))]));
        let fits =
            rows.contains_key(&row) || rows.keys().filter(|row| matches!(row, Row::Notice(_))).count() < NOTICES_MAX;
        rows.insert(if fits { row } else { Row::Notice(Notice::Overflow.with(&[&kind])) }, 1);
    }

    /// Records, for the summary, a known failure that does not end the run.
    pub fn record_known_failure(&mut self, fingerprint: String) {
        self.excuse_and_gap_counts.insert(Row::Known(fingerprint), 1);
    }

    /// Whether the checkers would currently tolerate this kind of failure, such as an exit, on the machine.
    pub fn is_excused(&self, host: usize, failure: Excused) -> bool {
        self.excuses.covers(host as NodeId, failure)
    }

    /// Records, for the summary, something that the run cannot check. The same gap counts only once.
    pub fn record_gap(&mut self, gap: impl Into<Term>) {
        self.excuse_and_gap_counts.insert(Row::Gap(gap.into()), 1);
    }

    /// Returns the counters for the summary that is printed after the runs: how often the run tolerated each kind of
    /// failure, and what it could not check.
    pub fn excuse_and_gap_counts(&self) -> &BTreeMap<Row, u64> {
        &self.excuse_and_gap_counts
    }
}
