//! Requires that each kind of activity which goes on without faults also goes on after them.
//!
//! One sign of progress would hide a client that is locked out, writes that fail beside working reads, or a node that
//! never finishes its start. The recording run shows which of these the cluster can be expected to have.

use std::{sync::Arc, time::Duration};

use crate::lock::Mutex;
use env::event::Facts;
use harness::{plan::Nanos, run::PATIENCE_FACTOR};

use super::{
    hooks::Running,
    system::{Declared, installed},
};
use crate::runner::{Runner, clients::Clients, progress};

/// A count is steady if it grew in two of the last periods of the recording run's steps, once in their second half.
const PERIODS: usize = 7;
const PERIOD: Duration = Duration::from_secs(4);

/// The counts of the recording run, after each period.
pub(super) type Samples = Arc<Mutex<Vec<Vec<u64>>>>;

impl<F: Facts> Running<F> {
    /// In a recording run, begins to sample the counts.
    pub(super) fn sample_activity(&self) {
        let (runner, samples) = (self.runner.clone(), self.samples.clone());
        if runner.run.recorder.with_targets(|_| ()).is_some() {
            self.runner.run.sim.spawn(async move {
                loop {
                    let sample = counts(&runner);
                    samples.lock().push(sample);
                    runner.run.sim.sleep(PERIOD).await;
                }
            });
        }
    }

    /// In a recording run, records the steady activity. The check for progress covers a sole invariant or client.
    pub(super) fn record_steady_activity(&self) {
        let samples = self.samples.lock();
        let Some(last) = samples.last_chunk::<{ PERIODS + 1 }>() else { return };
        let is_steady = |position: usize| {
            let has_grown = |[old, new]: &&[Vec<u64>; 2]| old[position] != new[position];
            last.array_windows().filter(has_grown).count() > 1 && last[PERIODS / 2][position] != last[PERIODS][position]
        };
        let (invariants, clients) = (&self.cluster.invariants, self.cluster.own_clients());

        let mut steady = Vec::new();
        for (position, invariant) in invariants.iter().enumerate() {
            if invariants.len() > 1 && is_steady(position) {
                steady.push(invariant.name.to_owned());
            }
        }
        // If some clients wait without faults, as for a lock, others may wait after them.
        if clients.len() > 1 && (0..clients.len()).all(|number| is_steady(invariants.len() + number)) {
            steady.extend(clients);
        }

        let setup = &self.runner.run.plan.setup;
        let mut listeners = Vec::new();
        for (group, names) in self.cluster.groups.iter().zip(setup.groups()) {
            if setup.node_names().len() > 1 && names.iter().all(|name| self.is_listening(name)) {
                listeners.push(group.name.to_owned());
            }
        }
        self.runner.run.recorder.with_targets(|it| (it.lasting_properties, it.listeners) = (steady, listeners));
    }

    fn is_listening(&self, name: &str) -> bool {
        self.runner.run.sim.core.is_listening(self.runner.id(name))
    }

    /// Checks that the running nodes of the groups in `must-listen` listen.
    pub(super) async fn await_listeners(&self) {
        let setup = &self.runner.run.plan.setup;
        let groups = self.cluster.groups.iter().zip(setup.peers());
        let required = groups.filter(|(group, _)| setup.must_listen.iter().any(|name| name == group.name));
        let nodes: Vec<String> = required.flat_map(|(_, names)| names).collect();
        let is_stuck = |name: &&String| self.runner.machine(name).process.is_running() && !self.is_listening(name);

        let limit = self.runner.times.patience;
        self.recovers_within(limit, || !nodes.iter().any(|name| is_stuck(&name))).await;
        if let Some(name) = nodes.iter().find(is_stuck) {
            let detail = format!("{name} did not listen within {limit} after all faults ended");
            self.fail(progress::CHECK, "never-ready", detail);
        }
    }

    /// Checks that the invariants and the clients in `must-report` are active.
    pub(super) async fn await_steady_activity(&self) {
        let (runner, setup, clients) = (&self.runner, &self.runner.run.plan.setup, self.cluster.own_clients());
        let mut required = Vec::new();
        for (position, invariant) in self.cluster.invariants.iter().enumerate() {
            if self.has_all_checks && setup.must_report.iter().any(|name| name == invariant.name) {
                required.push((position, format!("no client reported a fact that `{}` checks", invariant.name)));
            }
        }
        // A client may use only one node.
        let has_lost_node = !self.operator.lost_nodes().is_empty();
        for (number, name) in clients.iter().enumerate() {
            if !has_lost_node && setup.must_report.contains(name) {
                required.push((self.cluster.invariants.len() + number, format!("{name} got no answer")));
            }
        }
        if required.is_empty() {
            return;
        }

        let watched: Vec<_> = clients.iter().map(|it| Clients::new(runner, vec![it.clone()]).still_running()).collect();
        let before = counts(runner);
        // The other clients may depend on one that has finished.
        let has_one_returned = || clients.iter().any(|name| !runner.machine(name).process.is_running());
        let silent = || {
            let now = counts(runner);
            required.iter().find(|(position, _)| now[*position] == before[*position] && !has_one_returned())
        };
        let limit = Nanos(runner.times.patience.0 * PATIENCE_FACTOR);
        self.recovers_within(limit, || silent().is_none()).await;
        if let Some((_, missing)) = silent()
            && !watched.iter().any(Clients::are_idle)
        {
            let detail = format!("{missing} within {limit} after all faults ended, unlike in a run without faults");
            self.fail(progress::CHECK, "no-progress", detail);
        }
    }
}

/// Returns how many facts of clients each invariant has checked, and then how many answers each client has got.
fn counts<F: Facts>(runner: &Runner<Declared<F>>) -> Vec<u64> {
    let mut counts: Vec<u64> = runner.run.recorder.with_context(|checked| checked.counts());
    for name in installed::<F>().cluster.own_clients() {
        let process = &runner.machine(&name).process;
        // A frame may be an error, so a checked fact is the better sign.
        counts.push(match runner.run.recorder.checked_fact_count(process.id()) {
            0 => process.traffic().answers,
            facts => facts,
        });
    }
    counts
}
