//! Configures the interfaces of a new network namespace, for programs that run on the real kernel.

use std::{io, net::Ipv4Addr, os::fd::AsRawFd as _};

use rustix::net::{AddressFamily, SocketType};

use super::check_errno;

/// The `ifr_flags` value that brings an interface up.
const FLAGS_UP: [u8; 2] = (libc::IFF_UP as u16).to_ne_bytes();

/// Brings up the loopback interface, which is down in a new network namespace.
pub fn bring_up_loopback() -> io::Result<()> {
    configure_interface(b"lo", libc::SIOCSIFFLAGS, &FLAGS_UP)
}

/// Adds `address` to this network namespace, on an interface that is connected to nothing.
///
/// Programs that look for their own address skip the loopback interface. So this creates `eth0`, and falls back to a
/// loopback alias only if the kernel supports neither dummy nor bridge interfaces.
pub fn add_address(address: Ipv4Addr) -> io::Result<()> {
    let set_up_eth0 = |kind| {
        create_eth0(kind)?;
        configure_interface(b"eth0", libc::SIOCSIFFLAGS, &FLAGS_UP)
    };
    let has_eth0 = set_up_eth0("dummy").is_ok() || set_up_eth0("bridge").is_ok();
    let interface = if has_eth0 { b"eth0" } else { b"lo:1" };
    configure_interface(interface, libc::SIOCSIFADDR, &sockaddr_in(address))?;
    configure_interface(interface, libc::SIOCSIFNETMASK, &sockaddr_in(Ipv4Addr::BROADCAST))
}

/// Encodes the start of a `struct sockaddr_in`: the family, port 0 and the address.
fn sockaddr_in(address: Ipv4Addr) -> Vec<u8> {
    [&(libc::AF_INET as u16).to_ne_bytes()[..], &[0; 2], &address.octets()].concat()
}

/// Sends a netlink request to create an interface named `eth0`, of a `kind` such as `dummy`.
///
/// It does not read the reply. The kernel handles the request during the `write`, so the next call that uses the
/// interface shows whether it worked.
fn create_eth0(kind: &str) -> io::Result<()> {
    /// The length, type and flags at the start of a `struct nlmsghdr`.
    const HEADER_START_BYTES: u32 = 8;
    /// The rest of that header and the following `struct ifinfomsg`, which are all zeroes.
    const ZEROED_BYTES: usize = 24;

    let name = netlink_attribute(libc::IFLA_IFNAME, b"eth0\0");
    let link_info = netlink_attribute(libc::IFLA_LINKINFO, &netlink_attribute(libc::IFLA_INFO_KIND, kind.as_bytes()));
    let body = [&[0; ZEROED_BYTES][..], &name, &link_info].concat();
    let length = HEADER_START_BYTES + body.len() as u32;
    let flags = (libc::NLM_F_REQUEST | libc::NLM_F_CREATE) as u16;
    let message = [&length.to_ne_bytes()[..], &libc::RTM_NEWLINK.to_ne_bytes(), &flags.to_ne_bytes(), &body].concat();

    let socket = rustix::net::socket(AddressFamily::NETLINK, SocketType::RAW, None)?;
    rustix::io::write(socket, &message)?;
    Ok(())
}

/// Encodes a netlink attribute: two bytes each for its length and type, and the value, padded to four bytes.
fn netlink_attribute(attribute_type: u16, value: &[u8]) -> Vec<u8> {
    let length = 4 + value.len();
    let mut bytes = [&(length as u16).to_ne_bytes(), &attribute_type.to_ne_bytes(), value].concat();
    bytes.resize(length.next_multiple_of(4), 0);
    bytes
}

/// Changes one setting of a network interface, with an `ioctl` such as `SIOCSIFADDR`. `value` is the part of the
/// `struct ifreq` that follows the interface name.
fn configure_interface(interface: &[u8], request: libc::c_ulong, value: &[u8]) -> io::Result<()> {
    let socket = rustix::net::socket(AddressFamily::INET, SocketType::DGRAM, None)?;
    let mut ifreq = [0; size_of::<libc::ifreq>()];
    ifreq[..interface.len()].copy_from_slice(interface);
    ifreq[libc::IFNAMSIZ..][..value.len()].copy_from_slice(value);
    // SAFETY: the buffer has the size of a `struct ifreq`, and outlives the call.
    check_errno(unsafe { libc::ioctl(socket.as_raw_fd(), request, ifreq.as_mut_ptr()) })
}
