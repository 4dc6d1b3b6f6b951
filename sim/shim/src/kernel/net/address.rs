//! IP addresses, and the simulated machines that they belong to.
//!
//! Every address is stored as a 128-bit IPv6 address. An IPv4 address takes its IPv4-mapped form, such as
//! `::ffff:10.0.0.1`. The machine with index `n` has the addresses `10.0.0.(n + 1)` and `fd00::(n + 1)`.

use super::HOSTS;

/// The prefix `::ffff:0:0/96`, which marks an IPv4-mapped address.
const V4_PREFIX: u128 = 0xffff << 32;

/// The IPv6 wildcard address `::`. It also covers IPv4, unless the socket is IPv6-only.
pub const ANY: u128 = 0;
/// The IPv4 wildcard address `0.0.0.0`.
pub const ANY_V4: u128 = V4_PREFIX;

/// The IPv6 loopback address `::1`.
pub const LOOPBACK: u128 = 1;
/// The IPv4 loopback address `127.0.0.1`.
pub const LOOPBACK_V4: u128 = V4_PREFIX | 0x7f00_0001;

/// The IPv4 subnet that contains all simulated machines: `10.0.0.0/24`.
const CLUSTER_SUBNET_V4: u128 = V4_PREFIX | 10 << 24;
/// The IPv6 subnet that contains all simulated machines: `fd00::/64`.
const CLUSTER_SUBNET_V6: u128 = 0xfd00 << 112;

/// An address in the cluster's subnet that no machine has, so it is routable but never responds: `10.0.0.254`.
pub const UNASSIGNED_V4: u128 = CLUSTER_SUBNET_V4 | 254;

/// An IP address and a port.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Address {
    /// An IPv6 address, or an IPv4-mapped one.
    pub ip: u128,
    /// The port, in native byte order.
    pub port: u16,
}

/// The size of a serialized [`Address`], as it appears in the header of a datagram on the real socket.
pub const HEAD: usize = 18;

impl Address {
    /// Serializes the IP address and then the port, both in big-endian byte order.
    pub fn to_bytes(self) -> [u8; HEAD] {
        let mut bytes = [0; HEAD];
        bytes[..16].copy_from_slice(&self.ip.to_be_bytes());
        bytes[16..].copy_from_slice(&self.port.to_be_bytes());
        bytes
    }

    /// Parses the result of [`Address::to_bytes`].
    pub fn from_bytes(bytes: &[u8; HEAD]) -> Self {
        let mut ip = [0; 16];
        ip.copy_from_slice(&bytes[..16]);
        Self { ip: u128::from_be_bytes(ip), port: u16::from_be_bytes([bytes[16], bytes[17]]) }
    }
}

/// Returns whether `ip` is one of the broadcast addresses `255.255.255.255`, `127.255.255.255` and `10.0.0.255`.
pub const fn is_broadcast(ip: u128) -> bool {
    is_v4(ip) && matches!(ip as u32, 0xffff_ffff | 0x7fff_ffff | 0x0a00_00ff)
}

/// Returns whether `ip` is a multicast address, that is, in `224.0.0.0/4` or `ff00::/8`.
pub const fn is_multicast(ip: u128) -> bool {
    if is_v4(ip) { ip as u32 >> 28 == 0xe } else { ip >> 120 == 0xff }
}

/// Returns whether `ip` is an IPv4-mapped address.
pub const fn is_v4(ip: u128) -> bool {
    ip >> 32 == V4_PREFIX >> 32
}

/// Converts an IPv4 address to its IPv4-mapped form.
pub const fn from_v4(ip: u32) -> u128 {
    V4_PREFIX | ip as u128
}

/// Returns whether `ip` is `::1`, or in `127.0.0.0/8`.
pub const fn is_loopback(ip: u128) -> bool {
    ip == LOOPBACK || ip >> 24 == LOOPBACK_V4 >> 24
}

/// Returns the IPv4 address that the model uses for a machine. [`Fixed`] can make programs see a different one.
pub const fn ip_of(host: u32) -> u32 {
    10 << 24 | (host + 1)
}

/// Returns the source address with which a machine sends to `destination`. The source has the destination's address
/// family, and is a loopback address if the destination is.
pub const fn own_ip(host: u32, destination: u128) -> u128 {
    if is_loopback(destination) {
        if is_v4(destination) { LOOPBACK_V4 } else { LOOPBACK }
    } else if is_v4(destination) {
        from_v4(ip_of(host))
    } else {
        CLUSTER_SUBNET_V6 | (host + 1) as u128
    }
}

/// Returns whether `ip` is in one of the cluster's subnets, so that it is routable even if no machine has it.
pub const fn is_near(ip: u128) -> bool {
    is_in_cluster_subnet_v4(ip) || ip >> 64 == CLUSTER_SUBNET_V6 >> 64
}

/// Returns whether `ip` is in `10.0.0.0/24`, the IPv4 subnet of the simulated machines.
const fn is_in_cluster_subnet_v4(ip: u128) -> bool {
    ip >> 8 == CLUSTER_SUBNET_V4 >> 8
}

/// Returns the index of the machine that a program on the machine `from` reaches at `ip`. A wildcard or loopback
/// address leads to `from` itself. The cluster does not necessarily have a machine with the returned index. Returns
/// `None` if no machine could have the address.
pub const fn host_of(ip: u128, from: u32) -> Option<u32> {
    if ip == ANY || ip == ANY_V4 || is_loopback(ip) {
        return Some(from);
    }
    // For an address in neither subnet, the XOR leaves high bits set, so the range check below fails.
    let number = if is_in_cluster_subnet_v4(ip) { ip & 255 } else { ip ^ CLUSTER_SUBNET_V6 };
    if number != 0 && number <= HOSTS as u128 { Some(number as u32 - 1) } else { None }
}

/// The IPv4 address that programs use for each machine, if the user chose any, for example in a compose file. All
/// entries are zero otherwise.
///
/// The model always works with the addresses from [`ip_of`]. The shim translates each address that a program passes to
/// a call or gets back from one.
#[repr(C)]
pub struct Fixed(pub [u32; HOSTS]);

impl Fixed {
    /// Translates a machine's default address, which the model uses, into the address that the user chose and that
    /// programs see. Any other address is returned unchanged.
    pub fn outer(&self, ip: u128) -> u128 {
        let Some(host) = host_of(ip, 0) else { return ip };
        let fixed_ip = self.0[host as usize];
        if ip == from_v4(ip_of(host)) && fixed_ip != 0 { from_v4(fixed_ip) } else { ip }
    }

    /// Translates an address that a program uses into the model's form: an address that the user chose for a machine
    /// becomes that machine's default address.
    pub fn inner(&self, ip: u128) -> u128 {
        let has_fixed_addresses = self.0[0] != 0;
        if !has_fixed_addresses || !is_v4(ip) || ip == ANY_V4 {
            return ip;
        }
        match self.0.iter().position(|fixed_ip| *fixed_ip == ip as u32) {
            Some(host) => from_v4(ip_of(host as u32)),
            // This is the default address of a machine that programs know by a different one, so it must not reach that
            // machine.
            None if self.outer(ip) != ip => UNASSIGNED_V4,
            None => ip,
        }
    }
}

/// Returns whether a socket that is bound to `bound_ip` receives traffic for `ip`. `only_v6` is its `IPV6_V6ONLY`.
pub const fn covers(bound_ip: u128, only_v6: bool, ip: u128) -> bool {
    bound_ip == ip || (bound_ip == ANY_V4 && is_v4(ip)) || (bound_ip == ANY && !(only_v6 && is_v4(ip)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_resolve_to_their_machines() {
        assert_eq!(host_of(from_v4(ip_of(3)), 0), Some(3));
        assert_eq!(host_of(own_ip(3, CLUSTER_SUBNET_V6 | 9), 0), Some(3));
        assert_eq!(host_of(LOOPBACK_V4 + 7, 5), Some(5));
        assert_eq!(host_of(from_v4(0x0a00_00ff), 5), None);
        assert_eq!(host_of(from_v4(0x0800_0001), 5), None);
    }

    #[test]
    fn only_a_dual_stack_socket_receives_both_families() {
        assert!(covers(ANY, false, LOOPBACK_V4) && covers(ANY, false, LOOPBACK));
        assert!(!covers(ANY, true, LOOPBACK_V4) && !covers(ANY_V4, false, LOOPBACK));
    }
}
