//! The machines of a plan, and the members of the system among them.
//!
//! A *node* is a machine with a program of the system. Nodes come first, then the machines of the clients, then that
//! of the operator.

use std::net::Ipv4Addr;

use harness::{Plan, system::Setup as _};

use super::{Installed, SystemFile, operator::MACHINE, settings::Holds, steps::has_check};

/// The machines of a plan. Procedures add members, and take them away.
pub struct Machines<'a> {
    pub plan: &'a Plan<Installed>,
    pub system: &'a SystemFile,
    names: Vec<String>,
    /// The addresses of the nodes, if commands get them as variables.
    pub addresses: Option<Vec<Ipv4Addr>>,
    /// For each node, whether it is no part of the system at present.
    absent: Vec<bool>,
    /// The nodes that are not absent. A run asks for them after each operation.
    members: Vec<usize>,
}

impl<'a> Machines<'a> {
    pub fn new(plan: &'a Plan<Installed>) -> Self {
        let system = &plan.setup;
        let is_free = system.nodes.iter().all(|node| node.name != MACHINE);
        let operator = (system.operator.is_needed() || has_check(plan) && is_free).then(|| MACHINE.to_owned());
        let names = system.endpoints().into_iter().chain(operator).collect();
        let absent: Vec<bool> = system.nodes.iter().map(|node| node.is_spare).collect();
        Self { plan, system, names, addresses: None, members: present(&absent), absent }
    }

    pub fn names(&self) -> &[String] {
        &self.names
    }

    pub fn name(&self, host: usize) -> String {
        self.names[host].clone()
    }

    /// The positions of all nodes.
    pub fn nodes(&self) -> std::ops::Range<usize> {
        0..self.absent.len()
    }

    /// The machine of the client with this number.
    pub fn client(&self, number: usize) -> usize {
        self.absent.len() + number
    }

    /// The machine of the operator. It exists if the system file or a check needs it.
    pub fn operator(&self) -> usize {
        self.client(self.system.client.count as usize)
    }

    pub fn has_operator(&self) -> bool {
        self.operator() < self.names.len()
    }

    pub fn is_absent(&self, node: usize) -> bool {
        self.absent[node]
    }

    pub fn set_absent(&mut self, node: usize, is_absent: bool) {
        self.absent[node] = is_absent;
        self.members = present(&self.absent);
    }

    /// The nodes that are a part of the system at present.
    pub fn members(&self) -> Vec<usize> {
        self.members.clone()
    }

    /// The members that have data.
    pub fn holders(&self) -> Vec<usize> {
        self.members().into_iter().filter(|node| self.system.nodes[*node].holds != Holds::Nothing).collect()
    }

    pub fn names_of(&self, hosts: Vec<usize>) -> Vec<String> {
        hosts.into_iter().map(|host| self.name(host)).collect()
    }

    /// The other members that are of the same kind as `node`.
    pub fn others(&self, node: usize) -> Vec<usize> {
        let nodes = &self.system.nodes;
        self.members().into_iter().filter(|other| *other != node && nodes[*other].kind == nodes[node].kind).collect()
    }

    /// The node with this name, or the nodes of this kind.
    pub fn called(&self, name: &str) -> Vec<usize> {
        match self.nodes().find(|node| self.names[*node] == name) {
            Some(node) => vec![node],
            None => self.nodes().filter(|node| self.system.nodes[*node].kind == name).collect(),
        }
    }
}

fn present(absent: &[bool]) -> Vec<usize> {
    (0..absent.len()).filter(|node| !absent[*node]).collect()
}
