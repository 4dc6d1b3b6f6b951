//! Requests of `ioctl` that describe network interfaces: `lo`, and `eth0`, which leads to the other hosts.

use crate::{
    kernel::net::address::{from_v4, ip_of},
    prelude::*,
};

struct Interface {
    index: u32,
    name: &'static [u8],
    flags: u16,
    ip: [u8; 4],
    peer: [u8; 4],
    broadcast: [u8; 4],
    mask: [u8; 4],
    mtu: u32,
    hardware: (u16, [u8; 6]),
}

fn interfaces(ip: u32) -> [Interface; 2] {
    let (ip, up) = (ip.to_be_bytes(), IFF_UP | IFF_RUNNING);
    #[rustfmt::skip]
    let all = [
        Interface {
            index: 1, name: b"lo\0", flags: up | IFF_LOOPBACK, ip: [127, 0, 0, 1], peer: [0; 4], broadcast: [0; 4],
            mask: [255, 0, 0, 0], mtu: 65536, hardware: (ARPHRD_LOOPBACK, [0; 6]),
        },
        Interface {
            index: 2, name: b"eth0\0", flags: up | IFF_BROADCAST | IFF_MULTICAST, ip, peer: ip, broadcast: [10, 0, 0, 255],
            mask: [255, 255, 255, 0], mtu: 1500, hardware: (ARPHRD_ETHER, [2, 0, ip[0], ip[1], ip[2], ip[3]]),
        },
    ];
    all
}

fn address(sin_addr: [u8; 4]) -> SockaddrIn {
    SockaddrIn { sin_family: AF_INET, sin_addr, ..Plain::ZERO }
}

pub fn answer(task: &mut Task, request: u32, at: Ptr<Ifreq>) -> Result<()> {
    let host = task.schedule().host();
    let ip = task.net.fixed.outer(from_v4(ip_of(host))) as u32;
    if request == SIOCGIFCONF {
        return list(at.cast(), &interfaces(ip));
    }
    let (given, out) = (at.load()?, at.field::<u8>(IFNAMSIZ));
    let is_meant = |known: &Interface| match request {
        SIOCGIFNAME => given.ifr_ifru.starts_with(known.index.bytes()),
        _ => given.ifr_name.starts_with(known.name),
    };
    let found = interfaces(ip).into_iter().find(is_meant).ok_or(ENODEV)?;
    match request {
        SIOCGIFNAME => at.cast().write(found.name),
        SIOCGIFINDEX => out.cast().store(found.index),
        SIOCGIFFLAGS => out.cast().store(found.flags),
        SIOCGIFADDR => out.cast().store(address(found.ip)),
        SIOCGIFDSTADDR => out.cast().store(address(found.peer)),
        SIOCGIFBRDADDR => out.cast().store(address(found.broadcast)),
        SIOCGIFNETMASK => out.cast().store(address(found.mask)),
        SIOCGIFMETRIC => out.cast().store(0u32),
        SIOCGIFMTU => out.cast().store(found.mtu),
        SIOCGIFTXQLEN => out.cast().store(1000u32),
        SIOCGIFHWADDR => {
            out.cast().store(SockaddrIn { sin_family: found.hardware.0, ..Plain::ZERO })?;
            out.element(u16::BYTES).write(&found.hardware.1)
        }
        _ => Err(EADDRNOTAVAIL),
    }
}

/// Lists the interfaces with their addresses. A null pointer asks for the size alone.
fn list(at: Ptr<Ifconf>, all: &[Interface]) -> Result<()> {
    let given = at.load()?;
    let count = if given.ifc_req.is_null() { all.len() } else { all.len().min(given.ifc_len as usize / Ifreq::BYTES) };
    for (index, interface) in all[..count].iter().enumerate().filter(|_| !given.ifc_req.is_null()) {
        let mut entry = Ifreq::ZERO;
        entry.ifr_name[..interface.name.len()].copy_from_slice(interface.name);
        entry.ifr_ifru[..SockaddrIn::BYTES].copy_from_slice(address(interface.ip).bytes());
        given.ifc_req.element(index).store(entry)?;
    }
    at.store(Ifconf { ifc_len: (count * Ifreq::BYTES) as u32, ..given })
}
