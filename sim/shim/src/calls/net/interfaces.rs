//! The `SIOCGIF*` requests of `ioctl`, which describe network interfaces.
//!
//! Every simulated machine has two: `lo`, and `eth0`, which leads to the other machines.

use super::{ETH0_INDEX, LO_INDEX};
use crate::{
    kernel::net::address::{from_v4, ip_of},
    prelude::*,
};

/// The properties of a simulated network interface that `ioctl` can report. Addresses are IPv4, in network byte order.
struct Interface {
    index: u32,
    /// The name, including its terminating NUL.
    name: &'static [u8],
    /// The `IFF_*` flags.
    flags: u16,
    ip: [u8; 4],
    /// The point-to-point destination address, for `SIOCGIFDSTADDR`.
    destination: [u8; 4],
    broadcast: [u8; 4],
    netmask: [u8; 4],
    mtu: u32,
    /// The `ARPHRD_*` type of the hardware address.
    hardware_type: u16,
    mac: [u8; 6],
}

/// Describes `lo` and `eth0` for the machine with this IPv4 address.
fn machine_interfaces(ip: u32) -> [Interface; 2] {
    let ip = ip.to_be_bytes();
    let lo = Interface {
        index: LO_INDEX,
        name: b"lo\0",
        flags: IFF_UP | IFF_RUNNING | IFF_LOOPBACK,
        ip: [127, 0, 0, 1],
        destination: [0; 4],
        broadcast: [0; 4],
        netmask: [255, 0, 0, 0],
        mtu: 65536,
        hardware_type: ARPHRD_LOOPBACK,
        mac: [0; 6],
    };
    let eth0 = Interface {
        index: ETH0_INDEX,
        name: b"eth0\0",
        flags: IFF_UP | IFF_RUNNING | IFF_BROADCAST | IFF_MULTICAST,
        ip,
        destination: ip,
        broadcast: [10, 0, 0, 255],
        netmask: [255, 255, 255, 0],
        mtu: 1500,
        hardware_type: ARPHRD_ETHER,
        mac: [2, 0, ip[0], ip[1], ip[2], ip[3]],
    };
    [lo, eth0]
}

/// Wraps an IPv4 address in a `sockaddr_in` with port 0.
fn sockaddr(sin_addr: [u8; 4]) -> SockaddrIn {
    SockaddrIn { sin_family: AF_INET, sin_addr, ..Plain::ZERO }
}

/// Handles an `ioctl` request about the machine's network interfaces, such as `SIOCGIFADDR`. Requests that would change
/// an interface fail.
pub fn ioctl(task: &mut Task, request: u32, argument: Ptr<Ifreq>) -> Result<()> {
    let host = task.schedule().host();
    let interfaces = machine_interfaces(task.net.fixed.outer(from_v4(ip_of(host))) as u32);
    if request == SIOCGIFCONF {
        return list_interfaces(argument.cast(), &interfaces);
    }

    // `SIOCGIFNAME` selects the interface by index, and all other requests select it by name.
    let query = argument.load()?;
    let is_selected = |interface: &Interface| match request {
        SIOCGIFNAME => query.ifr_ifru.starts_with(interface.index.bytes()),
        _ => query.ifr_name.starts_with(interface.name),
    };
    let interface = interfaces.into_iter().find(is_selected).ok_or(ENODEV)?;

    let out = argument.field::<u8>(IFNAMSIZ);
    match request {
        SIOCGIFNAME => argument.cast().write(interface.name),
        SIOCGIFINDEX => out.cast().store(interface.index),
        SIOCGIFFLAGS => out.cast().store(interface.flags),
        SIOCGIFADDR => out.cast().store(sockaddr(interface.ip)),
        SIOCGIFDSTADDR => out.cast().store(sockaddr(interface.destination)),
        SIOCGIFBRDADDR => out.cast().store(sockaddr(interface.broadcast)),
        SIOCGIFNETMASK => out.cast().store(sockaddr(interface.netmask)),
        SIOCGIFMETRIC => out.cast().store(0u32),
        SIOCGIFMTU => out.cast().store(interface.mtu),
        SIOCGIFTXQLEN => out.cast().store(1000u32),
        SIOCGIFHWADDR => {
            // The result is a `sockaddr` whose family is the hardware type, and whose data is the MAC address.
            out.cast().store(SockaddrIn { sin_family: interface.hardware_type, ..Plain::ZERO })?;
            out.element(u16::BYTES).write(&interface.mac)
        }
        _ => Err(EADDRNOTAVAIL),
    }
}

/// Implements `SIOCGIFCONF`: writes the name and the address of as many interfaces as fit into the program's buffer. If
/// the buffer is null, it reports only the size that all of them need.
fn list_interfaces(argument: Ptr<Ifconf>, interfaces: &[Interface]) -> Result<()> {
    let conf = argument.load()?;
    let mut count = interfaces.len();
    if !conf.ifc_req.is_null() {
        count = count.min(conf.ifc_len as usize / Ifreq::BYTES);
        for (index, interface) in interfaces[..count].iter().enumerate() {
            let mut entry = Ifreq::ZERO;
            entry.ifr_name[..interface.name.len()].copy_from_slice(interface.name);
            entry.ifr_ifru[..SockaddrIn::BYTES].copy_from_slice(sockaddr(interface.ip).bytes());
            conf.ifc_req.element(index).store(entry)?;
        }
    }
    argument.store(Ifconf { ifc_len: (count * Ifreq::BYTES) as u32, ..conf })
}
