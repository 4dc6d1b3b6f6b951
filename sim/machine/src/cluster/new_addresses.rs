//! Gives a machine another IPv4 address under its old name, as a pod gets when it is recreated.

use std::net::Ipv4Addr;

use super::{Cluster, HostId};
use crate::{
    ErrorContext as _, MachineError,
    kernel::net::{
        Protocol,
        address::{UNASSIGNED_V4, from_v4, ip_of},
    },
    root,
};

/// The last bytes of new addresses. They lie above those of the default addresses.
const LAST_BYTES: std::ops::Range<u32> = 101..251;

impl Cluster {
    /// Prepares a machine for [`Cluster::change_address`]. Its names leave `/etc/hosts`, which resolvers cache, so only
    /// the name server knows them. Call it after [`Cluster::serve_names`], and before the first program starts.
    pub fn make_address_dynamic(&mut self, host: HostId) -> Result<(), MachineError> {
        let address = self.address(host);
        if let Some(server) = &mut self.wire.name_server {
            server.move_host(address, address);
            root::etc::remove_from_hosts_file(address).context("write the names of the hosts")?;
        }
        Ok(())
    }

    /// Returns an address in the machine's network that no machine has. Consecutive `turn`s give different ones.
    pub fn unused_address(&mut self, host: HostId, turn: usize) -> Ipv4Addr {
        let network = self.address(host).to_bits() & !255;
        let used: Vec<Ipv4Addr> = (0..self.hosts.len() as HostId).map(|other| self.address(other)).collect();
        let mut candidates = LAST_BYTES.cycle().skip(turn).map(|last| Ipv4Addr::from(network + last));
        candidates.find(|address| !used.contains(address)).expect("there are more addresses than machines")
    }

    /// Moves a machine without programs to an unused `address`. Nothing answers at its old one from now on.
    pub fn change_address(&mut self, host: HostId, address: Ipv4Addr) {
        let old = self.address(host);
        // The shim translates addresses only if every machine has an entry.
        for other in 0..self.hosts.len() as HostId {
            let current = if other == host { address } else { self.address(other) };
            self.memory.net().fixed.0[other as usize] = current.to_bits();
        }
        if let Some(server) = &mut self.wire.name_server {
            server.move_host(old, address);
        }

        // A connected socket has already translated its peer's address, so it would follow the machine.
        let net = self.memory.net();
        for socket in &mut net.sockets[..net.used as usize] {
            if socket.protocol == Protocol::Datagram && socket.peer.ip == from_v4(ip_of(host)) {
                socket.peer.ip = UNASSIGNED_V4;
            }
        }
    }
}
