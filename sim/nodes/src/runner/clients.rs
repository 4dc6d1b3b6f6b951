//! Tells whether a user's own clients are answered, are waiting, or have finished.
//!
//! The simulator does not know their protocol. So an *answer* is a frame that a client receives. If checkers read the
//! clients' facts, it also takes such a fact, because the frame may be an error.

use harness::System;

use super::Runner;
use crate::fabric::Traffic;

/// Some clients, and their activity before this value was created. They count as one, because any of them may rest.
pub(crate) struct Clients<'a, S: System> {
    runner: &'a Runner<S>,
    names: Vec<String>,
    before: Activity,
}

#[derive(Default)]
struct Activity {
    traffic: Traffic,
    checked_facts: u64,
}

impl<'a, S: System> Clients<'a, S> {
    pub(crate) fn new(runner: &'a Runner<S>, names: Vec<String>) -> Self {
        let clients = Self { runner, names, before: Activity::default() };
        Self { before: clients.activity(), ..clients }
    }

    /// Returns those that have not returned, and watches them from now on.
    pub(crate) fn still_running(&self) -> Self {
        let names: Vec<_> = self.names.iter().filter(|name| self.is_running(name)).cloned().collect();
        names.iter().for_each(|name| self.runner.run.sim.core.recount_waits(self.runner.id(name)));
        Self::new(self.runner, names)
    }

    pub(super) fn have_returned(&self) -> bool {
        !self.names.is_empty() && !self.names.iter().any(|name| self.is_running(name))
    }

    /// Whether they got an answer, or have never needed one.
    pub(super) fn are_answered(&self) -> bool {
        let (before, now) = (self.before.traffic, self.activity().traffic);
        !self.lack_facts() && (now.answers > before.answers || now.waits == 0)
    }

    /// Whether they should have got an answer by now, and got none.
    pub(super) fn lack_answers(&self) -> bool {
        self.lack_facts() || (self.activity().traffic.answers == self.before.traffic.answers && self.are_waiting())
    }

    /// Whether they have finished without returning: they sent no request, and wait for no answer.
    pub(crate) fn are_idle(&self) -> bool {
        let has_asked = self.activity().traffic.requests > self.before.traffic.requests;
        // The simulator does not see who waits on madsim's sockets.
        !self.names.is_empty() && !self.runner.run.sim.core.uses_sockets() && !has_asked && !self.are_waiting()
    }

    /// Whether they waited for an answer during the run, and never got any.
    pub(super) fn were_never_answered(&self) -> bool {
        let Activity { traffic, checked_facts } = self.activity();
        traffic.waits > 0 && traffic.answers == 0 && checked_facts == 0
    }

    /// Returns the reason why they cannot show that the system answers after the faults, if there is one.
    pub(super) fn gap(&self, had_returned: bool) -> Option<&'static str> {
        if had_returned {
            Some("answers after the faults, in runs whose clients had already returned")
        } else if !self.names.is_empty()
            && self.runner.run.sim.core.uses_sockets()
            && self.activity().checked_facts == 0
        {
            Some("answers to clients on madsim's sockets, because no invariant reads their facts")
        } else {
            None
        }
    }

    fn are_waiting(&self) -> bool {
        let now = self.activity().traffic;
        now.is_unanswered && now.waits > self.before.traffic.waits
    }

    fn lack_facts(&self) -> bool {
        self.before.checked_facts > 0 && self.activity().checked_facts == self.before.checked_facts
    }

    fn is_running(&self, name: &str) -> bool {
        self.runner.machine(name).process.is_running()
    }

    fn activity(&self) -> Activity {
        let mut sum = Activity::default();
        for name in &self.names {
            let process = &self.runner.machine(name).process;
            sum.traffic = sum.traffic + process.traffic();
            sum.checked_facts += self.runner.run.recorder.checked_fact_count(process.id());
        }
        sum
    }
}
