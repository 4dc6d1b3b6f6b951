//! Tracks when faults and outages last affected each machine, so that they excuse only what they can have caused.

use std::collections::BTreeMap;

use harness::plan::{Endpoint, Nanos};
use machine::cluster::HostId;

use super::{faults::Faults, servers::Servers};
use crate::{
    facts::excuse::Excused,
    log_tail::NetworkError,
    run::state::{Phase, RunState},
    spec::steps::Action,
};

/// How long after a fault a connection may still be refused or reset. A timeout gets the `recovery` time instead.
const AFTERMATH: Nanos = Nanos::secs(10);

/// How long a server may take to notice that a client has closed its connection.
const HANG_UP_NOTICE: Nanos = Nanos::secs(1);

pub struct Disturbances {
    nodes: Vec<NodeState>,
    /// For each host, the last time at which a fault slowed it down or affected one of its links.
    hit_ns: BTreeMap<usize, u64>,
    /// For each host, the last time at which one of Reenact's programs there may have dropped a connection.
    hung_up_ns: BTreeMap<usize, u64>,
}

#[derive(Clone, Default)]
struct NodeState {
    start_count: u32,
    /// Whether the server has restarted, and has not been seen listening since.
    is_starting: bool,
    /// The last time at which it was down, stopping or starting again.
    out_ns: Option<u64>,
    /// Whether a firewall has forgotten connections of this start. They stay silent until the server closes them.
    has_silent_connections: bool,
}

impl Disturbances {
    pub fn new(node_count: usize) -> Self {
        Self { nodes: vec![NodeState::default(); node_count], hit_ns: BTreeMap::new(), hung_up_ns: BTreeMap::new() }
    }

    /// Notes the active faults and the outages. Call it each time the programs have run.
    pub fn observe(&mut self, run: &mut RunState<'_>, faults: &Faults, servers: &Servers) {
        let now_ns = run.now_ns();
        self.hit_ns.extend(faults.affected_hosts().into_iter().map(|host| (host, now_ns)));
        for (node, state) in self.nodes.iter_mut().enumerate() {
            if state.start_count != run.start_count(node) {
                let (start_count, is_starting) = (run.start_count(node), run.phase() > Phase::Start);
                *state = NodeState { start_count, is_starting, has_silent_connections: false, ..*state };
            }
            let should_run = run.phase() > Phase::Start && !run.machines.is_absent(node);
            if should_run && !servers.is_repeated_job(node) && (state.is_starting || !servers.is_up(node)) {
                state.out_ns = Some(now_ns);
                state.is_starting &= servers.check_listening(run, node).is_err();
            }
        }
    }

    /// Notes a fault that has just taken effect on `node`. [`Self::observe`] sees those that last, and the crashes.
    /// For any other, this returns the machines that it has hit.
    pub fn note_fault(&mut self, run: &mut RunState<'_>, action: &Action, node: Option<usize>) -> Vec<usize> {
        let host = |end: &Endpoint| run.machines.names().iter().position(|name| name == end.as_str());
        let hosts = match action {
            Action::Reset { from, to } | Action::Forget { from, to } => [host(from), host(to)],
            Action::Clock { .. } | Action::KillProcess { .. } | Action::DiskFault { .. } => [node, None],
            _ => [None, None],
        };
        let hosts: Vec<usize> = hosts.into_iter().flatten().collect();
        for &host in &hosts {
            self.hit_ns.insert(host, run.now_ns());
            if let Some(state) = self.nodes.get_mut(host) {
                state.has_silent_connections |= matches!(action, Action::Forget { .. });
            }
        }
        hosts
    }

    /// Whether a fault or an outage lasts, according to the call of [`Self::observe`] at this time.
    pub fn are_active(&self, run: &RunState<'_>, faults: &Faults, now_ns: u64) -> bool {
        let is_disturbed = |(node, state): (usize, &NodeState)| {
            state.out_ns == Some(now_ns)
                || !run.machines.is_absent(node)
                    && (state.has_silent_connections || run.is_excused(node, Excused::Silence))
        };
        faults.any_active() || !faults.disk_fault_steps().is_empty() || self.nodes.iter().enumerate().any(is_disturbed)
    }

    /// Notes that a node leaves the system.
    pub fn note_loss(&mut self, node: usize, now_ns: u64) {
        self.nodes[node].out_ns = Some(now_ns);
    }

    /// Notes that a client or a readiness probe on `host` has ended, perhaps in the middle of a request.
    pub fn note_hang_up(&mut self, host: usize, now_ns: u64) {
        self.hung_up_ns.insert(host, now_ns);
    }

    /// Whether something recent can have caused this error on one of a node's connections.
    pub fn explain(&self, run: &mut RunState<'_>, node: usize, error: NetworkError) -> bool {
        if run.phase() == Phase::Start && self.nodes.len() > 1 {
            return true;
        }
        let now_ns = run.now_ns();
        let is_within = |time: Nanos, at_ns: u64| now_ns - at_ns <= time.0;
        let aftermath =
            if error == NetworkError::Timeout { run.system.limits.recovery.max(AFTERMATH) } else { AFTERMATH };
        let was_out = |other: usize| self.nodes[other].out_ns.is_some_and(|at_ns| is_within(aftermath, at_ns));
        let delivered = |from: usize, to: usize| run.cluster.wire.delivered(from as HostId, to as HostId);
        let is_peer = |host: usize| host != node && delivered(node, host) + delivered(host, node) > 0;
        let has_any = |times: &BTreeMap<usize, u64>, time: Nanos| {
            times.iter().any(|(host, at_ns)| (*host == node || is_peer(*host)) && is_within(time, *at_ns))
        };

        has_any(&self.hit_ns, aftermath)
            // A connection to a node that is down carries no bytes. Peers may still refuse a node that has restarted.
            || run.machines.nodes().any(|other| other != node && (was_out(other) || was_out(node) && is_peer(other)))
            || error != NetworkError::Unreachable && self.nodes[node].has_silent_connections
            || error == NetworkError::Closed && has_any(&self.hung_up_ns, HANG_UP_NOTICE)
    }
}
