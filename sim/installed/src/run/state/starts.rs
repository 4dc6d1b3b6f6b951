//! The machines of a run, and the starts of their servers.

use std::collections::BTreeSet;

use machine::cluster::Lineage;

use super::RunState;

impl RunState<'_> {
    /// Returns the name of a simulated machine, such as `db-1`.
    pub fn machine_name(&self, host: usize) -> String {
        self.machines.name(host)
    }

    /// Returns how many times the node's server has started in this run.
    pub fn start_count(&self, node: usize) -> u32 {
        self.starts[node].count
    }

    /// Whether the latest start of the node's server ran the release from its `upgrade` key.
    pub fn is_upgraded(&self, node: usize) -> bool {
        self.starts[node].is_upgraded
    }

    /// Returns the position of the `failpoint` step whose point the latest start of a machine's server got.
    pub fn failpoint_step(&self, host: usize) -> Option<usize> {
        self.starts.get(host)?.failpoint_step
    }

    pub fn set_failpoint_step(&mut self, node: usize, position: Option<usize>) {
        self.starts[node].failpoint_step = position;
    }

    /// Whether the failpoint of a node's server has used up its hits, given the processes that have it now.
    pub fn is_failpoint_spent(&self, node: usize, holders: &BTreeSet<u32>) -> bool {
        self.starts[node].is_failpoint_spent && self.starts[node].failpoint_holders == *holders
    }

    pub fn set_failpoint_holders(&mut self, node: usize, holders: BTreeSet<u32>) {
        self.starts[node].failpoint_holders = holders;
    }

    pub fn mark_failpoint_spent(&mut self, node: usize) {
        self.starts[node].is_failpoint_spent = true;
    }

    /// Returns the lineage (the executables of a process and its ancestors) of each process that was running when a
    /// node became ready, together with that node. `is_upgraded` selects the release that the node was running. The run
    /// uses them to check that each release's programs really ran.
    pub fn ready_lineages(&self, is_upgraded: bool) -> &BTreeSet<(usize, Lineage)> {
        &self.ready_lineages[usize::from(is_upgraded)]
    }

    /// Returns the word for a machine in fingerprints: the name of its `[node.NAME]` table, such as `db`, or else
    /// `client`. An upgraded node is `upgraded db`, because each release has its own bugs.
    pub fn machine_kind(&self, host: usize) -> String {
        match self.system.nodes.get(host) {
            Some(node) if self.is_upgraded(host) => format!("upgraded {}", node.kind),
            Some(node) => node.kind.clone(),
            None => "client".to_owned(),
        }
    }
}
