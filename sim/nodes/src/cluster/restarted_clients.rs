//! Starts the clients again that have returned, because one that gave up cannot show that a server stays silent.
//!
//! Such a client may expect an empty system, and the invariants may expect it to run once. So only its answers count.

use std::{future::poll_fn, sync::atomic::Ordering::Relaxed, task::Poll};

use env::{BoxFuture, event::Facts};
use harness::run::Failure;

use super::hooks::Running;
use crate::{
    fabric::Traffic,
    panics,
    runner::{Hooks as _, progress},
};

/// The totals of a client.
#[derive(Clone, Copy)]
struct Activity {
    traffic: Traffic,
    facts: u64,
}

impl<F: Facts> Running<F> {
    /// Whether the run can start its clients again. After a loss, one may know only the lost node.
    pub(super) fn can_restart_clients(&self) -> bool {
        self.operator.lost_nodes().is_empty()
            && self.runner.run.recorder.with_state(|state| state.damaged_files.is_empty())
    }

    pub(super) async fn restart_returned_clients(&self) -> Result<(), Failure> {
        let (runner, recorder) = (&self.runner, &self.runner.run.recorder);
        let has_had_faults = recorder.with_state(|state| state.before_faults.is_some());
        if !has_had_faults || !runner.restarts_clients.load(Relaxed) || recorder.has_violation() {
            return Ok(());
        }
        // The simulator does not see the traffic of madsim's sockets, so only facts show an answer there.
        let sees_traffic = !runner.run.sim.core.uses_sockets();
        let is_running = |name: &str| runner.machine(name).process.is_running();
        let mut waiting = Vec::new();
        for name in self.cluster.own_clients() {
            let before = self.activity(&name);
            if !is_running(&name) && if sees_traffic { before.traffic.answers > 0 } else { before.facts > 0 } {
                waiting.push((name, before));
            }
        }
        if waiting.is_empty() {
            return Ok(());
        }

        let has_asked = |(name, before): &(String, Activity)| {
            !sees_traffic || self.activity(name).traffic.requests > before.traffic.requests
        };
        let has_reply = |(name, before): &(String, Activity)| {
            !sees_traffic || self.activity(name).traffic.answers > before.traffic.answers
        };
        // A reply may be an error, so a client that has reported facts must do that again.
        let is_done = |client @ (name, before): &(String, Activity)| {
            has_reply(client) && (before.facts == 0 || self.activity(name).facts > before.facts)
                || !has_asked(client) && !is_running(name)
        };
        recorder.hides_facts.store(true, Relaxed);
        let limit = self.recovery_limit();
        let deadline_ns = runner.run.sim.true_ns() + runner.allow_for_faults(limit).as_nanos() as u64;
        while !waiting.is_empty() && runner.run.sim.true_ns() < deadline_ns {
            waiting.iter().filter(|(name, _)| !is_running(name)).for_each(|(name, _)| self.start(name, None));
            runner.wait_until(runner.times.quiet, || waiting.iter().all(is_done)).await;
            waiting.retain(|client| !is_done(client));
        }

        waiting.retain(has_asked);
        if let Some((name, _)) = waiting.iter().find(|client| !has_reply(client)) {
            let detail = format!("{name} was started again, and got no answer within {limit} after all faults ended");
            self.fail(progress::CHECK, "no-progress", detail);
            return Ok(());
        }
        let Some((name, _)) = waiting.first() else { return Ok(()) };
        let detail = format!("{name} was started again, but reported no fact; let it retry until the run ends");
        Err(runner.unarmed(progress::CHECK, detail))
    }

    fn activity(&self, name: &str) -> Activity {
        let process = &self.runner.machine(name).process;
        Activity { traffic: process.traffic(), facts: self.runner.run.recorder.fact_count(process.id()) }
    }
}

/// Turns an error or a panic of a client's main function into an ordinary return.
pub(super) fn ignore_failure(mut main: BoxFuture<'static, cluster::Exit>) -> BoxFuture<'static, cluster::Exit> {
    Box::pin(poll_fn(move |context| match panics::catch(|| main.as_mut().poll(context)) {
        Ok(Poll::Pending) => Poll::Pending,
        Ok(Poll::Ready(_)) | Err(_) => Poll::Ready(cluster::Exit::Done),
    }))
}
