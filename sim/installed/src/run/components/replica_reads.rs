//! Tracks which replicas the final reads reached. A replica that no client reads could be empty.

use std::collections::BTreeMap;

use super::clients::any_client_contacted;
use crate::{run::state::RunState, spec::terms::Question};

/// For each node that a final read was meant for, whether one of those reads contacted it.
#[derive(Default)]
pub struct ReplicaReads(BTreeMap<usize, bool>);

impl ReplicaReads {
    /// Notes a successful read that was meant for `node`, and returns whether it contacted that node. The network must
    /// have forgotten all earlier contacts.
    pub fn note(&mut self, run: &RunState<'_>, node: usize) -> bool {
        let was_contacted = any_client_contacted(run, node);
        *self.0.entry(node).or_default() |= was_contacted;
        was_contacted
    }

    /// Asks about each kind of node that no workload has read. The only node with data needs no contact, because a
    /// proxy can get its answers nowhere else.
    pub fn ask_about_unread(&self, run: &mut RunState<'_>) {
        if run.system.client.routes || run.system.data_nodes().len() < 2 {
            return;
        }
        for (&node, &was_contacted) in &self.0 {
            let kind = run.machine_kind(node);
            let question = Question::UnreadReplica.with(&[&format!("node.{kind}.stores"), &kind]);
            if !was_contacted {
                run.obligations.ask(question);
            } else if run.system.workload_tables.len() > 1 {
                // Each run has only one of these workloads.
                run.obligations.settle(question);
            }
        }
    }
}
