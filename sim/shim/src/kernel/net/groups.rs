//! Multicast: the groups that sockets have joined, and the sockets that receive a datagram for many.

use super::{
    Net, Protocol, State,
    address::{Address, is_multicast},
    port_key,
};

/// The most memberships of all sockets.
const MEMBERS: usize = 4096;

/// A socket has joined a group.
#[repr(C)]
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Member {
    pub group: u128,
    pub slot: u32,
    /// Whether it has joined on `lo`, and not on `eth0`.
    pub is_local: bool,
}

/// All memberships. All zeroes are none.
#[repr(C)]
pub(crate) struct Groups {
    used: usize,
    all: [Member; MEMBERS],
}

impl Groups {
    pub fn has(&self, member: Member) -> bool {
        self.all[..self.used].contains(&member)
    }

    /// Returns false if there is no room.
    pub fn join(&mut self, member: Member) -> bool {
        let Some(free) = self.all.get_mut(self.used) else { return false };
        (*free, self.used) = (member, self.used + 1);
        true
    }

    pub fn leave(&mut self, is_meant: impl Fn(&Member) -> bool) {
        while let Some(place) = self.all[..self.used].iter().position(&is_meant) {
            self.used -= 1;
            self.all[place] = self.all[self.used];
        }
    }
}

impl Net {
    /// The sockets of a host that receive a broadcast, or a datagram for a group. As on Linux, it is enough that any
    /// socket of the host has joined the group. `is_local` says whether the datagram comes through `lo`.
    pub fn all_receivers(&self, host: u32, from: Address, to: Address, is_local: bool) -> impl Iterator<Item = u32> {
        let is_meant = |member: &Member| {
            (member.group, member.is_local, self.sockets[member.slot as usize].host) == (to.ip, is_local, host)
        };
        let arrives = !is_multicast(to.ip) || self.groups.all[..self.groups.used].iter().any(is_meant);
        self.by_port.candidates(port_key(host, Protocol::Datagram, to.port)).filter(move |slot| {
            let socket = &self.sockets[*slot as usize];
            let fits = socket.state == State::Fresh || socket.peer == from;
            arrives && fits && socket.host == host && socket.protocol == Protocol::Datagram && socket.receives(to)
        })
    }
}
