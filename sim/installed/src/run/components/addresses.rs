//! Gives machines new addresses, for `new-address` steps.

use std::net::Ipv4Addr;

use machine::cluster::HostId;

use crate::{facts::Fact, run::state::RunState};

/// The addresses that machines have given up.
#[derive(Default)]
pub struct Addresses {
    /// Those that no machine has taken since, each with its last owner, the oldest first.
    free: Vec<(usize, Ipv4Addr)>,
    changes: usize,
}

impl Addresses {
    /// Moves a node whose server is down to a new address, or with `reuses` to one that another node had.
    pub fn change(&mut self, run: &mut RunState<'_>, node: usize, reuses: bool) {
        let host = node as HostId;
        let old = run.cluster.address(host);
        let new = match self.free.iter().rfind(|(owner, _)| reuses && *owner != node) {
            Some((_, address)) => *address,
            None => run.cluster.unused_address(host, self.changes),
        };
        self.changes += 1;
        self.free.retain(|(_, address)| *address != new);
        self.free.push((node, old));

        run.cluster.change_address(host, new);
        if let Some(addresses) = &mut run.machines.addresses {
            addresses[node] = new;
        }
        run.record_fact(node, Fact::AddressChanged { from: old.to_string().into(), to: new.to_string().into() });
    }
}
