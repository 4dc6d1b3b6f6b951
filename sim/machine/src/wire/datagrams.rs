//! UDP: datagrams. They may be lost, arrive twice, and overtake each other.

use std::io::{Read as _, Write as _};

use events::MessageEnd;

use super::{
    Carried, Wire,
    link::{happens, printable},
    name_server::{self, Transport},
};
use crate::{
    kernel::{
        net::{
            LOCAL_DELAY_NS, Protocol, State,
            address::{
                ANY, ANY_V4, Address, HEAD, LOOPBACK, LOOPBACK_V4, host_of, is_broadcast, is_loopback, is_multicast,
                is_v4, own_ip,
            },
        },
        version::Fix,
    },
    memory::Memory,
};

/// The most time by which the copy of a datagram is late, so that later ones can arrive before it.
const COPY_LATE_NS_MAX: u64 = 50_000_000;

/// A datagram on its way.
#[derive(Clone)]
pub struct Letter {
    sent_ns: u64,
    from_host: u32,
    to_host: u32,
    from: Address,
    to: Address,
    /// Whether it goes to a group through `lo`.
    is_local: bool,
    bytes: Vec<u8>,
}

/// The options of multicast for IPv4 and IPv6, by level and name.
const MULTICAST_LOOP: [u32; 2] = [34, 41 << 16 | 19];
const MULTICAST_HOPS: [u32; 2] = [33, 41 << 16 | 18];

fn is_for_many(ip: u128) -> bool {
    is_broadcast(ip) || is_multicast(ip)
}

impl Wire {
    /// From now on, this share of the datagrams between two hosts arrives twice. It is given in millionths.
    pub fn set_duplicate_ppm(&mut self, ppm: u32) {
        self.duplicate_ppm = ppm;
    }

    /// Takes a datagram from a program.
    pub(super) fn post_letter(&mut self, slot: u32, at_ns: u64, memory: &mut Memory) {
        let socket = memory.net().sockets[slot as usize];
        let Some(end) = self.ends.get_mut(slot as usize).and_then(Option::as_mut) else { return };
        let Ok(length) = end.stream.real().read(&mut self.buffer) else { return };
        if socket.wants_space {
            self.wake(&socket);
        }
        let Some((head, bytes)) = self.buffer[..length].split_first_chunk::<HEAD>() else { return };
        let to = Address::from_bytes(head);
        let bytes = bytes.to_vec();
        if socket.protocol == Protocol::Interfaces {
            self.describe_interfaces(slot, &bytes, memory);
            return;
        }
        let is_local = is_multicast(to.ip) && socket.multicasts_locally;
        let ip = match socket.local.ip {
            ip if !matches!(ip, ANY | ANY_V4) && !is_for_many(ip) => ip,
            _ if is_local && is_v4(to.ip) => LOOPBACK_V4,
            _ if is_local => LOOPBACK,
            _ => own_ip(socket.host, to.ip),
        };
        let is_on = |options: [u32; 2]| socket.option(options[usize::from(!is_v4(to.ip))]) != Some(0);
        let reaches = |host: &u32| match *host == socket.host {
            _ if is_broadcast(to.ip) => *host == socket.host || !is_loopback(to.ip),
            true => is_local || is_on(MULTICAST_LOOP),
            false => !is_local && is_on(MULTICAST_HOPS),
        };
        let from = Address { ip, port: socket.local.port };
        let receivers = match host_of(to.ip, socket.host) {
            _ if is_for_many(to.ip) => (0..self.hosts).filter(reaches).collect(),
            Some(host) => vec![host],
            None => vec![],
        };
        for to_host in receivers {
            let link = self.links.get(socket.host, to_host);
            let due_ns = link.arrival_ns(at_ns, bytes.len() as u64, &mut self.random);
            let letter =
                Letter { sent_ns: at_ns, from_host: socket.host, to_host, from, to, is_local, bytes: bytes.clone() };
            if to_host != socket.host && happens(self.duplicate_ppm, &mut self.random) {
                let late_ns = self.random.below(COPY_LATE_NS_MAX);
                self.send_letter(due_ns + late_ns, letter.clone());
            }
            self.send_letter(due_ns, letter);
        }
    }

    fn send_letter(&mut self, due_ns: u64, letter: Letter) {
        self.posted += 1;
        self.letters.insert((due_ns, self.posted), letter);
    }

    /// The next datagram arrives, or is lost.
    pub(super) fn deliver_letter(&mut self, memory: &mut Memory) {
        let Some(((due_ns, _), letter)) = self.letters.pop_first() else { return };
        let Letter { sent_ns, from_host, to_host, from, to, is_local, bytes } = letter;
        let is_lost = self.links.get(from_host, to_host).loses(&mut self.random)
            || self.down.contains(&to_host)
            || to_host >= self.hosts;
        self.count(from_host, to_host, bytes.len() as u64, !is_lost);
        if let Some(log) = &mut self.log {
            let fate = if is_lost { MessageEnd::Dropped } else { MessageEnd::Delivered };
            let (bytes, text) = (bytes.len() as u64, printable(&bytes));
            log.push(Carried { from: from_host, to: to_host, sent_ns, ended_ns: due_ns, fate, bytes, text });
        }
        if is_lost {
            return;
        }
        if let Some(server) = self.name_server.as_ref().filter(|_| to == name_server::ADDRESS) {
            let is_limited = memory.kernel().schedule.has(Fix::LongDnsAnswers);
            if let Some(bytes) =
                server.answer(&bytes, if is_limited { Transport::Udp } else { Transport::UnlimitedUdp })
            {
                let answer = Letter { sent_ns: due_ns, from_host, to_host, from: to, to: from, is_local, bytes };
                self.send_letter(due_ns + LOCAL_DELAY_NS, answer);
            }
            return;
        }
        if is_for_many(to.ip) {
            for slot in memory.net().all_receivers(to_host, from, to, is_local).collect::<Vec<_>>() {
                self.bytes += bytes.len() as u64;
                self.hand_over(slot, [from, to], &bytes, memory);
            }
            return;
        }
        // As on Linux, all datagrams of one sender reach the same one of the sockets that share a port.
        let choose = |count| seeds::Seed::new(from.ip as u64).split(u64::from(from.port)).value() % count;
        match memory.net().receiver(to_host, Protocol::Datagram, from, to, choose) {
            Some(slot) => {
                self.bytes += bytes.len() as u64;
                self.hand_over(slot, [from, to], &bytes, memory);
            }
            None => self.refuse(from_host, from, to, memory),
        }
    }

    /// Gives a datagram to a program. A full buffer loses it.
    pub(super) fn hand_over(&mut self, slot: u32, [from, to]: [Address; 2], bytes: &[u8], memory: &mut Memory) {
        if let Some(end) = self.end(slot) {
            let _ = end.stream.real().write(&[&from.to_bytes(), &to.to_bytes(), bytes].concat());
        }
        let socket = memory.net().sockets[slot as usize];
        self.wake(&socket);
    }

    /// Answers a datagram to a port without a socket. A connected sender gets an error, and a datagram
    /// without a port wakes it.
    fn refuse(&mut self, host: u32, from: Address, to: Address, memory: &mut Memory) {
        let sender = memory.net().receiver(host, Protocol::Datagram, to, from, |_| 0);
        let Some(slot) = sender else { return };
        let socket = &mut memory.net().sockets[slot as usize];
        if socket.state == State::Connected {
            socket.error = libc::ECONNREFUSED;
            self.hand_over(slot, Default::default(), &[], memory);
        }
    }
}
