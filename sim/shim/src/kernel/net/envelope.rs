//! The properties that travel with a datagram between the shim and the harness, besides its addresses.

/// The properties of one datagram. On the real socket, they come between the addresses and the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The source address that the sender chose with `IP_PKTINFO`, or zero.
    pub source_ip: u128,
    /// The wall-clock time of the receiving machine at which the datagram arrived.
    pub arrival_ns: u64,
    /// `UDP_SEGMENT`: the size of the datagrams into which the data is split, or zero.
    pub segment_bytes: u16,
    /// The TTL or hop limit. No router lies between two machines, so it arrives unchanged.
    pub hop_limit: u8,
    /// The TOS or traffic class, including the ECN bits.
    pub traffic_class: u8,
    /// `UDP_CORK` or `MSG_MORE`: whether the socket's next write continues this datagram.
    pub is_corked: bool,
}

impl Envelope {
    /// The size of a serialized envelope.
    pub const BYTES: usize = 32;

    /// The envelope of a socket without options.
    pub const DEFAULT: Self =
        Self { source_ip: 0, arrival_ns: 0, segment_bytes: 0, hop_limit: 64, traffic_class: 0, is_corked: false };

    /// Serializes the envelope.
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..16].copy_from_slice(&self.source_ip.to_ne_bytes());
        bytes[16..24].copy_from_slice(&self.arrival_ns.to_ne_bytes());
        bytes[24..26].copy_from_slice(&self.segment_bytes.to_ne_bytes());
        bytes[26..29].copy_from_slice(&[self.hop_limit, self.traffic_class, self.is_corked.into()]);
        bytes
    }

    /// Parses the result of [`Envelope::to_bytes`]. Returns `None` if `bytes` is too short.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (source_ip, rest) = bytes.split_first_chunk()?;
        let (arrival_ns, rest) = rest.split_first_chunk()?;
        let (segment_bytes, rest) = rest.split_first_chunk()?;
        let [hop_limit, traffic_class, is_corked] = *rest.first_chunk()?;
        Some(Self {
            source_ip: u128::from_ne_bytes(*source_ip),
            arrival_ns: u64::from_ne_bytes(*arrival_ns),
            segment_bytes: u16::from_ne_bytes(*segment_bytes),
            hop_limit,
            traffic_class,
            is_corked: is_corked != 0,
        })
    }
}
