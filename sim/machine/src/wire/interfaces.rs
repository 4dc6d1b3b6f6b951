//! Answers the Netlink requests with which programs list their machine's network interfaces, addresses and routes.
//!
//! Every machine has two interfaces, `lo` and `eth0`, each with an IPv4 and an IPv6 address. The message formats are
//! those of netlink(7) and rtnetlink(7).

use libc::{
    ARPHRD_ETHER, ARPHRD_LOOPBACK, IFA_ADDRESS, IFA_BROADCAST, IFA_F_PERMANENT, IFA_LABEL, IFA_LOCAL, IFF_BROADCAST,
    IFF_LOOPBACK, IFF_LOWER_UP, IFF_MULTICAST, IFF_RUNNING, IFF_UP, IFLA_ADDRESS, IFLA_BROADCAST, IFLA_IFNAME,
    IFLA_MTU, IFLA_OPERSTATE, IFLA_TXQLEN, RT_SCOPE_HOST, RT_SCOPE_LINK, RT_SCOPE_UNIVERSE, RT_TABLE_MAIN, RTA_DST,
    RTA_OIF, RTA_PREFSRC, RTM_GETADDR, RTM_GETLINK, RTM_GETROUTE, RTM_NEWADDR, RTM_NEWLINK, RTM_NEWROUTE, RTN_UNICAST,
    RTPROT_KERNEL,
};

use super::Wire;
use crate::{
    kernel::net::{
        address::{Address, LOOPBACK, LOOPBACK_V4, is_v4, own_ip},
        envelope::Envelope,
    },
    memory::Memory,
};

/// The type of a Netlink message that reports an error.
const NLMSG_ERROR: u16 = libc::NLMSG_ERROR as u16;
/// The type of the Netlink message that ends a list.
const NLMSG_DONE: u16 = libc::NLMSG_DONE as u16;
/// The flag that marks a Netlink message as one part of a list.
const NLM_F_MULTI: u16 = libc::NLM_F_MULTI as u16;
/// The address family that stands for any family, as the single byte that Netlink messages use.
const AF_UNSPEC: u8 = libc::AF_UNSPEC as u8;
/// The IPv4 address family, as the single byte that Netlink messages use.
const AF_INET: u8 = libc::AF_INET as u8;
/// The IPv6 address family, as the single byte that Netlink messages use.
const AF_INET6: u8 = libc::AF_INET6 as u8;
/// The operational state "unknown", which Linux reports for the loopback interface.
const IF_OPER_UNKNOWN: u8 = libc::IF_OPER_UNKNOWN as u8;
/// The operational state of an interface that can carry packets.
const IF_OPER_UP: u8 = libc::IF_OPER_UP as u8;

/// The size of `nlmsghdr`, the header of every Netlink message.
const HEADER_BYTES: usize = 16;

/// The IPv4 network that the machines are on by default, `10.0.0.0`, as an IPv4-mapped IPv6 address.
const NETWORK_V4: u128 = 0xffff_0a00_0000;

/// The IPv6 network that the machines are on, `fd00::`.
const NETWORK_V6: u128 = 0xfd00 << 112;

/// A network interface of a simulated machine. The discriminant is its interface index.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Interface {
    Lo = 1,
    Eth0 = 2,
}

impl Interface {
    /// Returns the name with a terminating NUL byte, as Netlink sends it.
    fn name(self) -> &'static [u8] {
        match self {
            Self::Lo => b"lo\0",
            Self::Eth0 => b"eth0\0",
        }
    }
}

/// The successful response to a Netlink request for a list: the type of its messages, and the payload of each one.
struct Dump {
    message_type: u16,
    payloads: Vec<Vec<u8>>,
}

impl Wire {
    /// Writes the response to a Netlink request into the socket in `slot`. Requests other than those for interfaces,
    /// addresses and routes fail with `EOPNOTSUPP`.
    pub(super) fn answer_netlink_request(&mut self, slot: u32, request: &[u8], memory: &mut Memory) {
        let socket = memory.net().sockets[slot as usize];
        let Some(header) = request.first_chunk::<HEADER_BYTES>() else { return };
        let request_type = u16::from_ne_bytes([header[4], header[5]]);
        let sequence_number = &header[8..12];
        let family = request.get(HEADER_BYTES).copied().unwrap_or(AF_UNSPEC);

        let dump = if socket.asks_for_sockets {
            // `sock_diag` is not supported. `ss` then reads `/proc/net`, as it does on a kernel without that module.
            None
        } else {
            let ipv4 = memory.net().fixed.outer(own_ip(socket.host, NETWORK_V4));
            Dump::for_request(request_type, family, socket.host, ipv4)
        };

        let encode = |message_type: u16, flags: u16, payload: &[u8]| {
            let mut message = ((HEADER_BYTES + payload.len()) as u32).to_ne_bytes().to_vec();
            message.extend(message_type.to_ne_bytes());
            message.extend(flags.to_ne_bytes());
            message.extend(sequence_number);
            message.extend(u32::from(socket.local.port).to_ne_bytes());
            message.extend(payload);
            message
        };
        let mut reply = |data: &[u8]| {
            self.write_datagram(slot, Address::default(), Address::default(), Envelope::DEFAULT, data, memory)
        };
        match dump {
            Some(Dump { message_type, payloads }) => {
                let messages: Vec<u8> =
                    payloads.iter().flat_map(|payload| encode(message_type, NLM_F_MULTI, payload)).collect();
                reply(&messages);
                reply(&encode(NLMSG_DONE, NLM_F_MULTI, &[0; 4]));
            }
            None => {
                let error = [&(-libc::EOPNOTSUPP).to_ne_bytes()[..], header].concat();
                reply(&encode(NLMSG_ERROR, 0, &error));
            }
        }
    }
}

impl Dump {
    /// Lists the interfaces, addresses or routes of the machine `host`, whose `eth0` has the address `ipv4`. Addresses
    /// and routes are limited to the address `family`, unless that is `AF_UNSPEC`. Returns `None` if the request type
    /// is not supported.
    fn for_request(request_type: u16, family: u8, host: u32, ipv4: u128) -> Option<Self> {
        match request_type {
            RTM_GETLINK => {
                let payloads = vec![link_payload(Interface::Lo, host), link_payload(Interface::Eth0, host)];
                Some(Self { message_type: RTM_NEWLINK, payloads })
            }
            RTM_GETADDR => {
                let mut payloads = vec![
                    address_payload(Interface::Lo, LOOPBACK_V4, 8),
                    address_payload(Interface::Eth0, ipv4, 24),
                    address_payload(Interface::Lo, LOOPBACK, 128),
                    address_payload(Interface::Eth0, own_ip(host, NETWORK_V6), 64),
                ];
                // Each payload starts with its address family.
                payloads.retain(|payload| family == AF_UNSPEC || payload[0] == family);
                Some(Self { message_type: RTM_NEWADDR, payloads })
            }
            RTM_GETROUTE => {
                let payloads = if family == AF_INET6 { vec![] } else { vec![route_payload(ipv4 as u32)] };
                Some(Self { message_type: RTM_NEWROUTE, payloads })
            }
            _ => None,
        }
    }
}

/// Encodes the payload of an `RTM_NEWLINK` message, which describes an interface of the machine `host`.
fn link_payload(interface: Interface, host: u32) -> Vec<u8> {
    const TRANSMIT_QUEUE_LENGTH: u32 = 1000;
    let is_loopback = interface == Interface::Lo;
    let device_type = if is_loopback { ARPHRD_LOOPBACK } else { ARPHRD_ETHER };
    let capabilities = if is_loopback { IFF_LOOPBACK } else { IFF_BROADCAST | IFF_MULTICAST };
    let flags = (IFF_UP | IFF_RUNNING | IFF_LOWER_UP | capabilities) as u32;
    let mac_address = if is_loopback { [0; 6] } else { [2, 0, 10, 0, 0, host as u8 + 1] };
    let mtu: u32 = if is_loopback { 65_536 } else { 1500 };

    // `ifinfomsg`: family, padding, device type, index, flags and change mask.
    let mut payload = vec![AF_UNSPEC, 0];
    payload.extend(device_type.to_ne_bytes());
    payload.extend((interface as u32).to_ne_bytes());
    payload.extend(flags.to_ne_bytes());
    payload.extend([0; 4]);

    push_attribute(&mut payload, IFLA_IFNAME, interface.name());
    push_attribute(&mut payload, IFLA_ADDRESS, &mac_address);
    push_attribute(&mut payload, IFLA_BROADCAST, if is_loopback { &[0; 6] } else { &[255; 6] });
    push_attribute(&mut payload, IFLA_MTU, &mtu.to_ne_bytes());
    push_attribute(&mut payload, IFLA_TXQLEN, &TRANSMIT_QUEUE_LENGTH.to_ne_bytes());
    push_attribute(&mut payload, IFLA_OPERSTATE, &[if is_loopback { IF_OPER_UNKNOWN } else { IF_OPER_UP }]);
    payload
}

/// Encodes the payload of an `RTM_NEWADDR` message, which describes one IP address of an interface.
fn address_payload(interface: Interface, ip: u128, prefix_length: u8) -> Vec<u8> {
    let family = if is_v4(ip) { AF_INET } else { AF_INET6 };
    let octets = if is_v4(ip) { (ip as u32).to_be_bytes().to_vec() } else { ip.to_be_bytes().to_vec() };
    let scope = if interface == Interface::Lo { RT_SCOPE_HOST } else { RT_SCOPE_UNIVERSE };

    // `ifaddrmsg`: family, prefix length, flags, scope and interface index.
    let mut payload = vec![family, prefix_length, IFA_F_PERMANENT as u8, scope];
    payload.extend((interface as u32).to_ne_bytes());

    push_attribute(&mut payload, IFA_ADDRESS, &octets);
    if family == AF_INET {
        push_attribute(&mut payload, IFA_LOCAL, &octets);
        if interface == Interface::Eth0 {
            push_attribute(&mut payload, IFA_BROADCAST, &[10, 0, 0, 255]);
        }
        push_attribute(&mut payload, IFA_LABEL, interface.name());
    }
    payload
}

/// Encodes the payload of an `RTM_NEWROUTE` message for a machine's only route: the one through `eth0` to the /24
/// network that contains its address `machine_ip`.
fn route_payload(machine_ip: u32) -> Vec<u8> {
    // `rtmsg`: family, destination and source prefix lengths, TOS, table, protocol, scope, type and flags.
    let mut payload = vec![AF_INET, 24, 0, 0, RT_TABLE_MAIN, RTPROT_KERNEL, RT_SCOPE_LINK, RTN_UNICAST, 0, 0, 0, 0];
    push_attribute(&mut payload, RTA_DST, &(machine_ip & !255).to_be_bytes());
    push_attribute(&mut payload, RTA_PREFSRC, &machine_ip.to_be_bytes());
    push_attribute(&mut payload, RTA_OIF, &(Interface::Eth0 as u32).to_ne_bytes());
    payload
}

/// Appends an `rtattr` to a Netlink payload: its length, its type, its value, and padding to a multiple of four bytes.
fn push_attribute(payload: &mut Vec<u8>, attribute_type: u16, value: &[u8]) {
    const ATTRIBUTE_HEADER_BYTES: u16 = 4;
    payload.extend((value.len() as u16 + ATTRIBUTE_HEADER_BYTES).to_ne_bytes());
    payload.extend(attribute_type.to_ne_bytes());
    payload.extend(value);
    payload.resize(payload.len().next_multiple_of(4), 0);
}
