//! Ranks the nodes by how many bytes they recently sent to each other, and finds the nodes that a client can reach.
//!
//! A leader or a primary sends each write to all other nodes, so it is usually the busiest. Plans can therefore aim
//! faults at it even if the system file has no command that finds the leader.

use std::cmp::Reverse;

use harness::plan::Nanos;
use machine::cluster::HostId;

use crate::run::state::RunState;

/// The minimum length of a time window for counting traffic. Nodes are ranked by the current and the previous window.
const WINDOW: Nanos = Nanos::millis(600);

/// Measures how many bytes each node recently sent to other nodes, so that steps can target the busiest one.
#[derive(Default)]
pub struct Traffic {
    /// The total bytes that each node had sent when the previous window began. Empty until two windows have begun.
    sent_before_previous_window: Vec<u64>,
    /// The total bytes that each node had sent when the current window began.
    sent_before_current_window: Vec<u64>,
    window_began_ns: u64,
}

impl Traffic {
    /// Starts a new window for counting the nodes' traffic, if the current one is over.
    pub fn advance_window(&mut self, run: &mut RunState<'_>) {
        let now_ns = run.now_ns();
        if now_ns >= self.window_began_ns + WINDOW.0 {
            self.sent_before_previous_window =
                std::mem::replace(&mut self.sent_before_current_window, bytes_sent_to_nodes(run));
            self.window_began_ns = now_ns;
        }
    }

    /// Returns `nodes` sorted by the bytes that they recently sent to other nodes, the busiest first.
    pub fn busiest_first(&self, run: &RunState<'_>, mut nodes: Vec<usize>) -> Vec<usize> {
        let sent = bytes_sent_to_nodes(run);
        nodes.sort_by_key(|node| Reverse(sent[*node] - self.sent_before_previous_window.get(*node).unwrap_or(&0)));
        nodes
    }
}

/// Returns the nodes with data to which the link from the machine `client` is not cut. If every such link is cut, this
/// returns all nodes with data.
pub fn reachable_data_nodes(run: &mut RunState<'_>, client: usize) -> Vec<usize> {
    let mut nodes = run.machines.data_nodes();
    nodes.retain(|node| !run.cluster.wire.link(client as HostId, *node as HostId).cut);
    if nodes.is_empty() { run.machines.data_nodes() } else { nodes }
}

/// Returns, for each node, the total number of bytes that the network has delivered from it to any node.
fn bytes_sent_to_nodes(run: &RunState<'_>) -> Vec<u64> {
    let sent_by = |from| run.machines.nodes().map(|to| run.cluster.wire.delivered(from as HostId, to as HostId)).sum();
    run.machines.nodes().map(sent_by).collect()
}
