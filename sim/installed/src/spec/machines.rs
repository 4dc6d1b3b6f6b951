//! Numbers the simulated machines of a run, and tracks which nodes currently belong to the system.
//!
//! A *node* is a machine that runs one of the system's programs. Nodes are numbered first, in the order of
//! `SystemFile::nodes`. The client machines follow, and last comes the *operator's machine*, which runs admin commands
//! and invariants. A variable called `host` holds such a number, and never refers to the real computer.

use std::net::Ipv4Addr;

use harness::{Plan, system::Setup as _};

use super::{
    Installed, SystemFile, knobs,
    operator::MACHINE,
    settings::StoredData,
    steps::{StepKind, has_check},
};

/// The simulated machines of a run: their names and indexes, and which nodes are currently members of the system.
/// Membership changes when an admin procedure starts a spare machine or removes a node.
pub struct Machines<'a> {
    pub plan: &'a Plan<Installed>,
    pub system: &'a SystemFile,
    /// The hostname of each machine: nodes, then clients, then the machine that runs admin commands.
    names: Vec<String>,
    /// Whether the machines get a name server.
    pub has_name_server: bool,
    /// The IP address of each node, if commands receive the addresses in environment variables.
    pub addresses: Option<Vec<Ipv4Addr>>,
    /// For each node, whether it is currently outside the system: a spare that has not started, or a lost machine.
    absent: Vec<bool>,
    /// The indexes of the nodes that are not absent. They are cached because a run needs them after every operation.
    members: Vec<usize>,
}

impl<'a> Machines<'a> {
    /// Returns the index of the release that the nodes start in. With `older`, a plan without upgrades runs the latest.
    pub fn first_release(&self) -> usize {
        let latest = self.system.release_count() - 1;
        let has_upgrade = || self.plan.steps.iter().any(|step| step.action.step_kind() == StepKind::Upgrade);
        match self.plan.knobs.get(knobs::RELEASE) as usize {
            0 if self.system.nodes.iter().all(|node| node.earlier_releases.is_none()) => 0,
            0 => latest - usize::from(has_upgrade()),
            number => latest.min(number - 1),
        }
    }

    /// Lists the machines of a plan as they are at the start of its run, when only the spare nodes are absent.
    pub fn new(plan: &'a Plan<Installed>) -> Self {
        let system = &plan.setup;

        let mut names = system.endpoints();
        let is_operator_name_free = system.nodes.iter().all(|node| node.name != MACHINE);
        if system.operator.is_needed() || (has_check(plan) && is_operator_name_free) {
            names.push(MACHINE.to_owned());
        }

        let absent: Vec<bool> = system.nodes.iter().map(|node| node.is_spare).collect();
        let has_name_server = super::dns::is_enabled(system);
        Self { plan, system, names, has_name_server, addresses: None, members: member_indexes(&absent), absent }
    }

    /// Returns the hostnames of all machines, in index order: nodes, then clients, then the machine that runs admin
    /// commands.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Returns the hostname of the simulated machine with index `host`.
    pub fn name(&self, host: usize) -> String {
        self.names[host].clone()
    }

    /// Returns the indexes of all nodes, including those that are currently absent.
    pub fn nodes(&self) -> std::ops::Range<usize> {
        0..self.absent.len()
    }

    /// Returns the machine index of a client. `number` counts the clients from 0.
    pub fn client(&self, number: usize) -> usize {
        self.absent.len() + number
    }

    /// Returns the index of the operator's machine, which runs admin commands and invariants. The index is valid only
    /// if [`Self::has_operator`] is true.
    pub fn operator(&self) -> usize {
        self.client(self.system.client.count as usize)
    }

    /// Whether the run has a separate machine for admin commands and invariants. It does if the system file has a role,
    /// an `[admin.NAME]` table or an invariant. It also does if the plan has a `check` step and no node is called
    /// `operator`.
    pub fn has_operator(&self) -> bool {
        self.operator() < self.names.len()
    }

    /// Whether a node is currently outside the system, because it is a spare that has not started or a lost machine.
    pub fn is_absent(&self, node: usize) -> bool {
        self.absent[node]
    }

    /// Records that a node left the system, or joined it if `is_absent` is false.
    pub fn set_absent(&mut self, node: usize, is_absent: bool) {
        self.absent[node] = is_absent;
        self.members = member_indexes(&self.absent);
    }

    /// Returns the indexes of the nodes that currently belong to the system, whether or not they are running.
    pub fn members(&self) -> Vec<usize> {
        self.members.clone()
    }

    /// Returns the indexes of the current members that store client data.
    pub fn data_nodes(&self) -> Vec<usize> {
        self.members().into_iter().filter(|node| self.system.nodes[*node].stores != StoredData::Nothing).collect()
    }

    /// Returns the hostnames of the simulated machines with these indexes.
    pub fn names_of(&self, hosts: Vec<usize>) -> Vec<String> {
        hosts.into_iter().map(|host| self.name(host)).collect()
    }

    /// Returns the indexes of the other current members that come from the same `[node.NAME]` table as `node`.
    pub fn peers(&self, node: usize) -> Vec<usize> {
        let nodes = &self.system.nodes;
        self.members().into_iter().filter(|other| *other != node && nodes[*other].kind == nodes[node].kind).collect()
    }

    /// Resolves a name to node indexes: the node with this hostname, or else all nodes from the table `[node.NAME]`.
    /// Absent nodes are included. The result is empty if nothing matches.
    pub fn resolve_name(&self, name: &str) -> Vec<usize> {
        match self.nodes().find(|node| self.names[*node] == name) {
            Some(node) => vec![node],
            None => self.nodes().filter(|node| self.system.nodes[*node].kind == name).collect(),
        }
    }
}

/// Returns the indexes of the nodes that are not absent from the system.
fn member_indexes(absent: &[bool]) -> Vec<usize> {
    (0..absent.len()).filter(|node| !absent[*node]).collect()
}
