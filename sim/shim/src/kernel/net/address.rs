//! Addresses, and the hosts to which they belong.
//!
//! An IPv4 address is the IPv6 address that stands for it, such as `::ffff:10.0.0.1`.

use super::HOSTS;

/// The beginning of an IPv4 address.
const V4: u128 = 0xffff << 32;

/// All addresses of a host: `::` and `0.0.0.0`.
pub const ANY: u128 = 0;
/// The same for IPv4 alone.
pub const ANY_V4: u128 = V4;

/// `::1` and `127.0.0.1`.
pub const LOOPBACK: u128 = 1;
/// The same for IPv4.
pub const LOOPBACK_V4: u128 = V4 | 0x7f00_0001;

/// The network of the cluster: `10.0.0.0/24` and `fd00::/64`.
const NETWORK_V4: u128 = V4 | 10 << 24;
const NETWORK: u128 = 0xfd00 << 112;

/// An address and a port.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Address {
    /// The address of the host.
    pub ip: u128,
    /// The port.
    pub port: u16,
}

/// The bytes of an address in front of a datagram.
pub const HEAD: usize = 18;

impl Address {
    /// The address as bytes.
    pub fn to_bytes(self) -> [u8; HEAD] {
        let mut bytes = [0; HEAD];
        bytes[..16].copy_from_slice(&self.ip.to_be_bytes());
        bytes[16..].copy_from_slice(&self.port.to_be_bytes());
        bytes
    }

    /// The address that these bytes are.
    pub fn from_bytes(bytes: &[u8; HEAD]) -> Self {
        let mut ip = [0; 16];
        ip.copy_from_slice(&bytes[..16]);
        Self { ip: u128::from_be_bytes(ip), port: u16::from_be_bytes([bytes[16], bytes[17]]) }
    }
}

/// Whether an address means all hosts of a network.
pub const fn is_broadcast(ip: u128) -> bool {
    is_v4(ip) && matches!(ip as u32, 0xffff_ffff | 0x7fff_ffff | 0x0a00_00ff)
}

/// Whether an address is that of a group.
pub const fn is_multicast(ip: u128) -> bool {
    if is_v4(ip) { ip as u32 >> 28 == 0xe } else { ip >> 120 == 0xff }
}

/// Whether an address belongs to IPv4.
pub const fn is_v4(ip: u128) -> bool {
    ip >> 32 == V4 >> 32
}

/// An IPv4 address in the form that this module uses.
pub const fn from_v4(ip: u32) -> u128 {
    V4 | ip as u128
}

/// Whether an address belongs to the loopback network.
pub const fn is_loopback(ip: u128) -> bool {
    ip == LOOPBACK || ip >> 24 == LOOPBACK_V4 >> 24
}

/// The IPv4 address of a host.
pub const fn ip_of(host: u32) -> u32 {
    10 << 24 | (host + 1)
}

/// The address of a host that fits to another address.
pub const fn own_ip(host: u32, other: u128) -> u128 {
    if is_loopback(other) {
        if is_v4(other) { LOOPBACK_V4 } else { LOOPBACK }
    } else if is_v4(other) {
        from_v4(ip_of(host))
    } else {
        NETWORK | (host + 1) as u128
    }
}

/// Whether there can be a host with this address.
pub const fn is_near(ip: u128) -> bool {
    ip >> 8 == NETWORK_V4 >> 8 || ip >> 64 == NETWORK >> 64
}

/// The host with an address, as a program on `from` sees it.
pub const fn host_of(ip: u128, from: u32) -> Option<u32> {
    if ip == ANY || ip == ANY_V4 || is_loopback(ip) {
        return Some(from);
    }
    let number = if ip >> 8 == NETWORK_V4 >> 8 { ip & 255 } else { ip ^ NETWORK };
    if number != 0 && number <= HOSTS as u128 { Some(number as u32 - 1) } else { None }
}

/// The IPv4 address that programs use for each host, if a compose file fixes some. All zeroes mean that it does not.
///
/// The model keeps its own addresses. The shim exchanges them where programs pass or get one.
#[repr(C)]
pub struct Fixed(pub [u32; HOSTS]);

impl Fixed {
    /// The address that programs see for one of the model.
    pub fn outer(&self, ip: u128) -> u128 {
        let host = host_of(ip, 0).filter(|host| ip == from_v4(ip_of(*host)) && self.0[*host as usize] != 0);
        host.map_or(ip, |host| from_v4(self.0[host as usize]))
    }

    /// The address of the model for one that a program uses.
    pub fn inner(&self, ip: u128) -> u128 {
        if self.0[0] == 0 || !is_v4(ip) || ip == ANY_V4 {
            return ip;
        }
        match self.0.iter().position(|fixed| *fixed == ip as u32) {
            Some(host) => from_v4(ip_of(host as u32)),
            // No host has it, but there is a way to it.
            None if self.outer(ip) != ip => from_v4(ip_of(253)),
            None => ip,
        }
    }
}

/// Whether a socket with the address `own` receives data for `ip`.
pub const fn covers(own: u128, only_v6: bool, ip: u128) -> bool {
    own == ip || own == ANY_V4 && is_v4(ip) || own == ANY && !(only_v6 && is_v4(ip))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_host_has_two_addresses() {
        assert_eq!(host_of(from_v4(ip_of(3)), 0), Some(3));
        assert_eq!(host_of(own_ip(3, NETWORK | 9), 0), Some(3));
        assert_eq!(host_of(LOOPBACK_V4 + 7, 5), Some(5));
        assert_eq!(host_of(from_v4(0x0a00_00ff), 5), None);
        assert_eq!(host_of(from_v4(0x0800_0001), 5), None);
    }

    #[test]
    fn a_socket_for_both_families_receives_both() {
        assert!(covers(ANY, false, LOOPBACK_V4) && covers(ANY, false, LOOPBACK));
        assert!(!covers(ANY, true, LOOPBACK_V4) && !covers(ANY_V4, false, LOOPBACK));
    }
}
