//! The names and the addresses of hosts, and their name server.

use std::{io, net::Ipv4Addr};

use super::{Cluster, HostId};
use crate::{
    MachineError, Tried as _,
    kernel::net::address::ip_of,
    root,
    wire::name_server::{self, NameServer},
};

impl Cluster {
    /// Gives hosts fixed addresses and further names, before any program runs. If one has a fixed address, those
    /// without one get free addresses of the same network.
    pub fn name_hosts(&mut self, further: Vec<(HostId, Option<Ipv4Addr>, Vec<String>)>) -> Result<(), MachineError> {
        let fixed: Vec<u32> = further.iter().filter_map(|(_, address, _)| address.map(u32::from)).collect();
        if let Some(twice) = fixed.iter().find(|one| fixed.iter().filter(|other| other == one).count() > 1) {
            let problem = format!("two machines have the address {}", Ipv4Addr::from(*twice));
            return Err(io::Error::other(problem)).tried("name the machines");
        }
        // The first address is that of Docker's gateway.
        let network = fixed.first().map(|first| first & !255);
        let mut free = network.into_iter().flat_map(|network| network + 2..).filter(|ip| !fixed.contains(ip));
        let mut lines = String::new();
        for (id, host) in (0..).zip(&self.hosts) {
            let own = further.iter().find(|(host, ..)| *host == id);
            let address = own.and_then(|(_, address, _)| address.map(u32::from)).or_else(|| free.next());
            self.memory.net().fixed.0[id as usize] = address.unwrap_or(0);
            let names = own.into_iter().flat_map(|(.., names)| names).filter(|name| **name != host.name);
            let names: String = names.map(|name| format!(" {name}")).collect();
            lines += &format!("{} {}{names}\n", Ipv4Addr::from(address.unwrap_or(ip_of(id))), host.name);
        }
        root::etc::set_names(&lines).tried("write the names of the hosts")
    }

    /// The IPv4 address that programs use for a host.
    pub fn address(&mut self, host: HostId) -> Ipv4Addr {
        let fixed = self.memory.net().fixed.0[host as usize];
        Ipv4Addr::from(if fixed == 0 { ip_of(host) } else { fixed })
    }

    /// Gives all hosts a name server, once they have their names and before any program runs. Each of the `services` is
    /// an SRV record: its name, its target, and its port.
    pub fn serve_names(&mut self, services: &[(String, HostId, u16)]) -> Result<(), MachineError> {
        let mut server = NameServer::default();
        for (address, names) in root::etc::names().tried("read the names of the hosts")? {
            server.add_host(address, &names);
        }
        for (name, host, port) in services {
            server.add_service(name, &self.hosts[*host as usize].name, *port);
        }
        self.wire.name_server = Some(server);
        root::etc::set_name_server(name_server::IP).tried("name the name server")
    }
}
