//! Connects madsim's own sockets, which madsim-tokio uses, to the processes and the rules of the fabric.
//!
//! Each process has an IP address and a host name. A rule that blocks a whole link also blocks these sockets. madsim
//! cannot delay, lose or filter the messages of one link, nor break a connection.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::Duration,
};

use madsim::{net::NetSim, task::NodeId};

use crate::{latency::Latency, process::ProcessId, simulation::Core};

/// The kinds of steps that have no effect on these sockets.
pub(crate) const UNREACHABLE_STEPS: [&str; 5] = ["slow-link", "lossy", "filter", "reset", "forget"];

/// The behaviour of real sockets that these lack.
pub(crate) const SOCKET_GAPS: &str =
    "split reads, blocked writes and repeated datagrams, which madsim's sockets never have";

/// The address of the first process. The range is reserved for benchmarks, so users hardly assign it themselves.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);

/// madsim cannot take an address away, so each ended incarnation gets one of these.
const FIRST_RETIRED_ADDRESS: Ipv4Addr = Ipv4Addr::new(240, 0, 0, 0);

pub(crate) struct Sockets {
    net: Arc<NetSim>,
    /// The madsim nodes of each process, one for each incarnation.
    nodes: Vec<Vec<NodeId>>,
    retired: u32,
    /// The blocked links, by the numbers of their processes.
    blocked: BTreeSet<(usize, usize)>,
}

impl Sockets {
    pub(crate) fn new() -> Self {
        Self { net: NetSim::current(), nodes: Vec::new(), retired: 0, blocked: BTreeSet::new() }
    }

    /// Gives the next process its host name.
    fn add_process(&mut self, name: &str) {
        self.net.add_dns_record(name, address(FIRST_ADDRESS, self.nodes.len() as u32));
        self.nodes.push(Vec::new());
    }

    /// Moves the address and the blocked links of a process to its new incarnation.
    pub(crate) fn add_incarnation(&mut self, process: ProcessId, node: NodeId) {
        let number = process.number() as usize;
        if let Some(ended) = self.nodes[number].last() {
            self.net.set_ip(*ended, address(FIRST_RETIRED_ADDRESS, self.retired));
            self.retired += 1;
        }
        self.net.set_ip(node, address(FIRST_ADDRESS, process.number()));
        self.nodes[number].push(node);
        for link in self.blocked.iter().filter(|(from, to)| [*from, *to].contains(&number)) {
            self.apply(*link, NetSim::clog_link);
        }
    }

    pub(super) fn set_delay(&self, delay: Latency) {
        let range = Duration::from_nanos(delay.min_ns)..Duration::from_nanos(delay.max_ns + 1);
        self.net.update_config(|config| config.send_latency = range);
    }

    fn set_blocked(&mut self, is_blocked: impl Fn(ProcessId, ProcessId) -> bool) {
        let links = (0..self.nodes.len()).flat_map(|from| (0..self.nodes.len()).map(move |to| (from, to)));
        let links = links.filter(|(from, to)| from != to);
        let blocked = links.filter(|(from, to)| is_blocked(ProcessId::from_index(*from), ProcessId::from_index(*to)));
        let blocked: BTreeSet<_> = blocked.collect();
        blocked.difference(&self.blocked).for_each(|link| self.apply(*link, NetSim::clog_link));
        self.blocked.difference(&blocked).for_each(|link| self.apply(*link, NetSim::unclog_link));
        self.blocked = blocked;
    }

    /// Covers the sender's ended incarnations too, because madsim still delivers their last bytes.
    fn apply(&self, (from, to): (usize, usize), change: fn(&NetSim, NodeId, NodeId)) {
        if let Some(receiver) = self.nodes[to].last() {
            self.nodes[from].iter().for_each(|sender| change(&self.net, *sender, *receiver));
        }
    }
}

impl Core {
    pub(crate) fn add_host(&self, name: &str) {
        self.fabric.sockets.lock().add_process(name);
        self.update_sockets();
    }

    /// Blocks and unblocks madsim's links after a change of the rules.
    pub(super) fn update_sockets(&self) {
        let (chain, state) = (self.fabric.chain.lock(), self.fabric.state.lock());
        self.fabric.sockets.lock().set_blocked(|from, to| {
            let link = state.links.get(&(from, to));
            chain.0.blocks_link(from, to) || link.map_or(state.default_link.clogged, |(link, _)| link.is_clogged())
        });
    }

    pub(crate) fn uses_sockets(&self) -> bool {
        self.fabric.sockets.lock().net.stat().msg_count > 0
    }

    /// Whether all traffic so far has bypassed the fabric.
    pub(crate) fn uses_only_sockets(&self) -> bool {
        self.uses_sockets() && self.fabric.state.lock().next_connection == 1
    }
}

fn address(first: Ipv4Addr, position: u32) -> IpAddr {
    Ipv4Addr::from_bits(first.to_bits() + position).into()
}
