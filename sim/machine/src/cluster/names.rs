//! Assigns IP addresses and names to the machines, writes them to `/etc/hosts`, and sets up the DNS server.

use std::{io, net::Ipv4Addr};

use super::{Cluster, HostId};
use crate::{
    ErrorContext as _, MachineError,
    kernel::net::address::ip_of,
    root,
    wire::name_server::{self, NameServer},
};

/// The netmask of the /24 network from which machines get their addresses.
const NETMASK: u32 = !255;

/// The first address within a network that a machine gets automatically. Docker uses `.1` for its gateway.
const FIRST_ASSIGNED_ADDRESS: u32 = 2;

impl Cluster {
    /// Gives machines fixed addresses and aliases, and rewrites `/etc/hosts`. Call it before the first program starts.
    ///
    /// Each of the `overrides` consists of a machine, its fixed address if it has one, and its aliases. If any address
    /// is fixed, the remaining machines get free addresses in the /24 network of the first fixed address.
    pub fn name_hosts(&mut self, overrides: Vec<(HostId, Option<Ipv4Addr>, Vec<String>)>) -> Result<(), MachineError> {
        let fixed: Vec<u32> = overrides.iter().filter_map(|(_, address, _)| address.map(u32::from)).collect();
        let is_duplicate = |ip: &u32| fixed.iter().filter(|other| *other == ip).count() > 1;
        if let Some(duplicate) = fixed.iter().copied().find(is_duplicate) {
            let problem = format!("two machines have the address {}", Ipv4Addr::from(duplicate));
            return Err(io::Error::other(problem)).context("name the machines");
        }

        // Without any fixed address there are no free ones either, so all machines keep their default addresses.
        let first_free = fixed.first().map(|first| (first & NETMASK) + FIRST_ASSIGNED_ADDRESS);
        let mut free = first_free.into_iter().flat_map(|first| first..).filter(|ip| !fixed.contains(ip));

        let mut etc_hosts = String::new();
        for (host, machine) in (0..).zip(&self.hosts) {
            let (fixed_address, aliases) = match overrides.iter().find(|(id, ..)| *id == host) {
                Some((_, address, aliases)) => (*address, aliases.as_slice()),
                None => (None, &[][..]),
            };
            let address = fixed_address.map(u32::from).or_else(|| free.next());
            // Zero means that the machine keeps its default address.
            self.memory.net().fixed.0[host as usize] = address.unwrap_or(0);

            let aliases: String =
                aliases.iter().filter(|alias| **alias != machine.name).map(|alias| format!(" {alias}")).collect();
            etc_hosts += &format!("{} {}{aliases}\n", Ipv4Addr::from(address.unwrap_or(ip_of(host))), machine.name);
        }
        root::etc::write_hosts_file(&etc_hosts).context("write the names of the hosts")
    }

    /// Returns the IPv4 address at which programs reach a machine.
    pub fn address(&mut self, host: HostId) -> Ipv4Addr {
        let fixed = self.memory.net().fixed.0[host as usize];
        Ipv4Addr::from(if fixed == 0 { ip_of(host) } else { fixed })
    }

    /// Starts the DNS server with the names in `/etc/hosts`, and points `/etc/resolv.conf` to it. Call it after
    /// [`Cluster::name_hosts`], and before the first program starts.
    ///
    /// Each of the `services` becomes an SRV record, and consists of its name, its target machine and its port.
    pub fn serve_names(&mut self, services: &[(String, HostId, u16)]) -> Result<(), MachineError> {
        let mut server = NameServer::default();
        for (address, names) in root::etc::read_hosts_file().context("read the names of the hosts")? {
            server.add_host(address, &names);
        }
        for (name, host, port) in services {
            server.add_service(name, &self.hosts[*host as usize].name, *port);
        }
        self.wire.name_server = Some(server);
        root::etc::set_name_server(name_server::IP).context("name the name server")
    }
}
