//! Hands the failures that did not end a run to the recorder, which picks the verdict among all failures.

use harness::{
    Body,
    event::NodeId,
    plan::Nanos,
    recorder::withheld::{WithheldFailure, WithoutViolation},
    system::may_accept,
};
use machine::cluster::HostId;

use super::{World, dispatch};
use crate::{
    check::PROGRAMS_GO_ON,
    facts::Fact,
    run::{
        components::servers::ServerFailure,
        state::{Phase, event_feed::FeedEvent},
    },
    spec::Installed,
};

impl World<'_> {
    /// Keeps an event that the checker `check` rejects, so that the run lists it if it ends with another failure.
    pub fn withhold(&mut self, check: &'static str, node: usize, fact: Fact) {
        let now_ns = self.now_ns();
        self.withhold_at(check, node, now_ns, fact);
    }

    /// Works like [`World::withhold`], for an event at an earlier time.
    pub fn withhold_at(&mut self, check: &'static str, host: usize, at_ns: u64, fact: Fact) {
        let failure = self.withheld_failure(check, host, at_ns, fact);
        self.withheld.push(failure);
    }

    /// Hides all further events from the invariants and the monitor, and ignores the clients' assertions.
    pub fn stop_event_feed(&mut self) {
        self.assertions.ignore_clients();
        self.run.event_feed.stop();
    }

    /// Returns the events that invariants read, and collects no more.
    pub fn close_event_feed(&mut self) -> Vec<FeedEvent> {
        self.run.event_feed.close()
    }

    /// Returns the panics and crashes that servers have recovered from so far, or whose signal handlers still hang.
    pub fn server_failures(&mut self) -> Vec<ServerFailure> {
        if self.run.phase() > Phase::Start {
            for node in self.run.machines.nodes() {
                self.run.cluster.find_stuck_crash_handlers(node as HostId);
            }
            // This fails only if the logs exceed their limit, and the run is over anyway.
            let _ = dispatch::handle_deaths(self);
        }
        let (servers, mut context) = self.servers_with_context();
        servers.poll_thread_failures(&mut context);
        servers.poll_unprinted_panics(&mut context, Nanos::ZERO);
        servers.withheld_failures(context.run)
    }

    /// Adds the withheld failures to a run that is over. Returns whether one of them became its verdict.
    pub fn report_withheld(&mut self, mut failures: Vec<ServerFailure>, without_violation: WithoutViolation) -> bool {
        if failures.is_empty() && self.withheld.is_empty() && !self.run.recorder.has_later_violations() {
            return false;
        }
        let end = self.stamp();
        self.run.recorder.finish(end);
        if let Some(violation) = self.run.recorder.violation()
            && let Some(node) = violation.node
        {
            failures.retain(|failure| !failure.is_quoted_in(node.into(), &violation.detail));
        }

        let mut withheld = std::mem::take(&mut self.withheld);
        for ServerFailure { node, at_ns, termination, .. } in &failures {
            withheld.push(self.withheld_failure(PROGRAMS_GO_ON, *node, *at_ns, termination.to_fact()));
        }
        let is_new = |fingerprint: &str| !may_accept(&self.run.system.known, fingerprint);
        let lead_ns = self.run.recorder.add_withheld(withheld, end, without_violation, &is_new);
        if lead_ns.is_some() {
            self.servers.set_verdict(failures.iter().find(|failure| Some(failure.at_ns) == lead_ns));
        }
        lead_ns.is_some()
    }

    fn withheld_failure(&self, check: &'static str, node: usize, at_ns: u64, fact: Fact) -> WithheldFailure<Installed> {
        let is_node = self.run.machines.nodes().contains(&node);
        let start_count = if is_node { self.run.start_count(node) } else { 1 };
        WithheldFailure::new(check, node as NodeId, start_count, at_ns, Body::Node(fact))
    }
}
