//! UDP: carries datagrams, including broadcasts and multicasts. They can be lost, duplicated and reordered.
//!
//! The real socket is a Unix socket that keeps message boundaries, so the addresses travel in front of the data. The
//! shim prefixes an outgoing datagram with its destination, and the wire prefixes an incoming one with its source and
//! its destination. An [`Envelope`] follows the addresses.

use std::io::{Read as _, Write as _};

use events::MessageEnd;

use super::{
    Carried, Wire,
    link::{chance_ppm, text_preview},
    name_server::{self, Transport},
    sockets::option_key,
};
use crate::{
    kernel::net::{
        LOCAL_DELAY_NS, Protocol, Socket, State,
        address::{
            ANY, ANY_V4, Address, HEAD, LOOPBACK, LOOPBACK_V4, host_of, is_broadcast, is_loopback, is_multicast, is_v4,
            own_ip,
        },
        envelope::Envelope,
    },
    memory::Memory,
};

/// The duplicate of a datagram arrives up to this long after the original, so that later datagrams can overtake it.
const DUPLICATE_DELAY_NS_MAX: u64 = 50_000_000;

/// The kernel model's key (see [`option_key`]) for the socket option of this name. If the option is 0, an IPv4
/// multicast does not reach the sender's own machine.
const IP_MULTICAST_LOOP: u32 = option_key(libc::IPPROTO_IP, libc::IP_MULTICAST_LOOP);
/// The kernel model's key (see [`option_key`]) for the socket option of this name. If the option is 0, an IPv4
/// multicast does not reach other machines.
const IP_MULTICAST_TTL: u32 = option_key(libc::IPPROTO_IP, libc::IP_MULTICAST_TTL);
/// The kernel model's key (see [`option_key`]) for the socket option of this name. If the option is 0, an IPv6
/// multicast does not reach the sender's own machine.
const IPV6_MULTICAST_LOOP: u32 = option_key(libc::IPPROTO_IPV6, libc::IPV6_MULTICAST_LOOP);
/// The kernel model's key (see [`option_key`]) for the socket option of this name. If the option is 0, an IPv6
/// multicast does not reach other machines.
const IPV6_MULTICAST_HOPS: u32 = option_key(libc::IPPROTO_IPV6, libc::IPV6_MULTICAST_HOPS);
/// The kernel model's key for the socket option that reports refused IPv4 datagrams even without a connection.
const IP_RECVERR: u32 = option_key(libc::IPPROTO_IP, libc::IP_RECVERR);
/// The kernel model's key for the socket option that reports refused IPv6 datagrams even without a connection.
const IPV6_RECVERR: u32 = option_key(libc::IPPROTO_IPV6, libc::IPV6_RECVERR);

/// An upper bound on the size of an outgoing datagram with its header.
pub const PACKET_BYTES_MAX: usize = HEAD + Envelope::BYTES + u16::MAX as usize;

/// A UDP datagram in flight to one machine. A broadcast or multicast becomes one of these per receiving machine.
#[derive(Clone)]
pub struct Datagram {
    sent_ns: u64,
    from_host: u32,
    to_host: u32,
    from: Address,
    to: Address,
    /// Whether it is a multicast that was sent through the loopback interface.
    is_loopback_multicast: bool,
    envelope: Envelope,
    data: Vec<u8>,
}

impl Wire {
    /// Sets the probability that a datagram between two machines is duplicated, in parts per million.
    pub fn set_duplicate_ppm(&mut self, ppm: u32) {
        self.duplicate_ppm = ppm;
    }

    /// Reads the next datagram that the socket in `slot` sent, and schedules its arrival at each machine that it is
    /// addressed to. A Netlink request is answered at once instead.
    pub(super) fn send_datagram(&mut self, slot: u32, sent_ns: u64, memory: &mut Memory) {
        let sender = memory.net().sockets[slot as usize];
        let Some(Some(endpoint)) = self.endpoints.get_mut(slot as usize) else { return };
        let Ok(length) = endpoint.socket.real().read(&mut self.datagram_buffer) else { return };
        // Reading the datagram made room in the send buffer.
        if sender.wants_space {
            self.wake(&sender);
        }
        let Some((destination, rest)) = self.datagram_buffer[..length].split_first_chunk::<HEAD>() else { return };
        let Some((envelope, data)) = rest.split_at_checked(Envelope::BYTES) else { return };
        let to = Address::from_bytes(destination);
        let envelope = Envelope::from_bytes(envelope).unwrap_or(Envelope::DEFAULT);
        let data = data.to_vec();
        if sender.protocol == Protocol::Interfaces {
            self.answer_netlink_request(slot, &data, memory);
            return;
        }

        let Some((envelope, data)) = self.join_corked_writes(slot, envelope, data) else { return };
        if envelope.segment_bytes == 0 || data.is_empty() {
            self.route_datagram(&sender, sent_ns, to, envelope, &data);
        } else {
            for segment in data.chunks(envelope.segment_bytes.into()) {
                self.route_datagram(&sender, sent_ns, to, envelope, segment);
            }
        }
    }

    /// Appends a write to the unfinished datagram of the socket in `slot`, if it has one. Returns the whole datagram
    /// with the envelope of its first write, or `None` if more writes follow.
    fn join_corked_writes(&mut self, slot: u32, envelope: Envelope, data: Vec<u8>) -> Option<(Envelope, Vec<u8>)> {
        let unfinished = &mut self.endpoint(slot)?.corked;
        match unfinished {
            Some((_, earlier)) => earlier.extend(data),
            None => *unfinished = Some((envelope, data)),
        }
        if envelope.is_corked { None } else { unfinished.take() }
    }

    /// Schedules the arrival of one datagram at each machine that it is addressed to.
    fn route_datagram(&mut self, sender: &Socket, sent_ns: u64, to: Address, envelope: Envelope, data: &[u8]) {
        let is_loopback_multicast = is_multicast(to.ip) && sender.multicasts_locally;
        let ip = match envelope.source_ip {
            ANY | ANY_V4 => source_ip(sender, to.ip, is_loopback_multicast),
            chosen => chosen,
        };
        let from = Address { ip, port: sender.local.port };
        let to_hosts: Vec<u32> = if is_broadcast_or_multicast(to.ip) {
            (0..self.hosts).filter(|host| reaches_machine(sender, to.ip, is_loopback_multicast, *host)).collect()
        } else {
            host_of(to.ip, sender.host).into_iter().collect()
        };

        let from_host = sender.host;
        for to_host in to_hosts {
            let link = self.links.get(from_host, to_host);
            let arrival_ns = link.schedule_arrival(sent_ns, data.len() as u64, self.random.link(from_host, to_host));
            let datagram = Datagram {
                sent_ns,
                from_host,
                to_host,
                from,
                to,
                is_loopback_multicast,
                envelope,
                data: data.to_vec(),
            };
            if to_host != from_host && chance_ppm(self.duplicate_ppm, self.random.link(from_host, to_host)) {
                let delay_ns = self.random.link(from_host, to_host).below(DUPLICATE_DELAY_NS_MAX);
                self.enqueue_datagram(arrival_ns + delay_ns, datagram.clone());
            }
            self.enqueue_datagram(arrival_ns, datagram);
        }
    }

    /// Schedules a datagram to arrive at `arrival_ns`, after those that are already scheduled for the same time.
    fn enqueue_datagram(&mut self, arrival_ns: u64, datagram: Datagram) {
        self.datagram_sequence += 1;
        self.datagrams.insert((arrival_ns, self.datagram_sequence), datagram);
    }

    /// Takes the earliest datagram in flight, and passes it to the receiving sockets or to the name server. Drops it if
    /// its link loses it, or if the destination machine doesn't exist or has no power.
    pub(super) fn deliver_next_datagram(&mut self, memory: &mut Memory) {
        let Some(((arrival_ns, _), datagram)) = self.datagrams.pop_first() else { return };
        let Datagram { sent_ns, from_host, to_host, from, to, is_loopback_multicast, envelope, data } = datagram;
        let size = data.len() as u64;
        let is_lost = self.links.get(from_host, to_host).drops_packet(self.random.link(from_host, to_host))
            || self.down.contains(&to_host)
            || to_host >= self.hosts;
        self.count_message(from_host, to_host, size, !is_lost);
        if let Some(log) = &mut self.log {
            let fate = if is_lost { MessageEnd::Dropped } else { MessageEnd::Delivered };
            let text = text_preview(&data);
            log.push(Carried { from: from_host, to: to_host, sent_ns, ended_ns: arrival_ns, fate, bytes: size, text });
        }
        if is_lost {
            return;
        }

        if to == name_server::ADDRESS
            && let Some(server) = &self.name_server
        {
            if let Some(data) = server.respond(&data, Transport::Udp) {
                // The name server has a loopback address, so `from_host` and `to_host` are the same machine.
                let response = Datagram {
                    sent_ns: arrival_ns,
                    from_host,
                    to_host,
                    from: to,
                    to: from,
                    is_loopback_multicast,
                    envelope: Envelope::DEFAULT,
                    data,
                };
                self.enqueue_datagram(arrival_ns + LOCAL_DELAY_NS, response);
            }
            return;
        }

        if is_broadcast_or_multicast(to.ip) {
            let receivers: Vec<u32> = memory.net().all_receivers(to_host, from, to, is_loopback_multicast).collect();
            for slot in receivers {
                self.bytes += size;
                self.write_datagram(slot, from, to, envelope, &data, memory);
            }
            return;
        }

        // As on Linux, if several sockets share the port, all datagrams from one sender reach the same one.
        let pick_receiver = |count| seeds::Seed::new(from.ip as u64).split(u64::from(from.port)).value() % count;
        match memory.net().receiver(to_host, Protocol::Datagram, from, to, pick_receiver) {
            Some(slot) => {
                self.bytes += size;
                self.write_datagram(slot, from, to, envelope, &data, memory);
            }
            None => self.report_port_unreachable(from_host, from, to, memory),
        }
    }

    /// Puts a datagram into the receive buffer of the socket in `slot`, and wakes its readers. If the buffer is full,
    /// the datagram is lost.
    pub(super) fn write_datagram(
        &mut self,
        slot: u32,
        from: Address,
        to: Address,
        mut envelope: Envelope,
        data: &[u8],
        memory: &mut Memory,
    ) {
        let now_ns = memory.kernel().schedule.now_ns;
        let host = memory.net().sockets[slot as usize].host;
        envelope.arrival_ns = memory.net().clocks[host as usize].wall_ns(now_ns);
        let envelope = &envelope.to_bytes()[..];
        if let Some(endpoint) = self.endpoint(slot) {
            let _ = endpoint.socket.real().write(&[&from.to_bytes(), &to.to_bytes(), envelope, data].concat());
        }
        self.wake(&memory.net().sockets[slot as usize]);
    }

    /// Tells the sender of a datagram that no socket has the destination port, as ICMP would. A sender finds out if it
    /// is connected or has `IP_RECVERR`. It gets `ECONNREFUSED`, and an empty datagram makes it readable.
    fn report_port_unreachable(&mut self, from_host: u32, from: Address, to: Address, memory: &mut Memory) {
        // The sender is the socket that would receive a reply.
        let Some(slot) = memory.net().receiver(from_host, Protocol::Datagram, to, from, |_| 0) else { return };
        let sender = &mut memory.net().sockets[slot as usize];
        let wants_errors = sender.option(if is_v4(to.ip) { IP_RECVERR } else { IPV6_RECVERR }) == Some(1);
        if sender.state == State::Connected || wants_errors {
            sender.error = libc::ECONNREFUSED;
            self.write_datagram(slot, Address::default(), Address::default(), Envelope::DEFAULT, &[], memory);
        }
    }
}

fn is_broadcast_or_multicast(ip: u128) -> bool {
    is_broadcast(ip) || is_multicast(ip)
}

/// Returns the source address of a datagram to `to_ip`. This is the unicast address that the sender is bound to, or
/// else the address of the outgoing interface.
fn source_ip(sender: &Socket, to_ip: u128, is_loopback_multicast: bool) -> u128 {
    let bound_ip = sender.local.ip;
    if !matches!(bound_ip, ANY | ANY_V4) && !is_broadcast_or_multicast(bound_ip) {
        bound_ip
    } else if is_loopback_multicast {
        if is_v4(to_ip) { LOOPBACK_V4 } else { LOOPBACK }
    } else {
        own_ip(sender.host, to_ip)
    }
}

/// Whether a broadcast or multicast to `to_ip` reaches the machine `host`, given the sender's socket options.
fn reaches_machine(sender: &Socket, to_ip: u128, is_loopback_multicast: bool, host: u32) -> bool {
    let is_senders_machine = host == sender.host;
    if is_broadcast(to_ip) {
        return is_senders_machine || !is_loopback(to_ip);
    }
    if is_loopback_multicast {
        return is_senders_machine;
    }
    let option = if is_senders_machine {
        if is_v4(to_ip) { IP_MULTICAST_LOOP } else { IPV6_MULTICAST_LOOP }
    } else if is_v4(to_ip) {
        IP_MULTICAST_TTL
    } else {
        IPV6_MULTICAST_HOPS
    };
    // All of these options default to 1.
    sender.option(option) != Some(0)
}
