//! Multicast and broadcast: the groups that sockets have joined, and the sockets that receive such a datagram.

use super::{
    Net, Protocol, State,
    address::{Address, is_multicast, is_v4},
    ports::port_key,
};

/// The maximum number of multicast group memberships, for all sockets together.
const MEMBERSHIPS_MAX: usize = 4096;

/// One socket's membership of one multicast group, on one interface.
#[repr(C)]
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Membership {
    /// The group's multicast address.
    pub group: u128,
    /// The socket's slot.
    pub slot: u32,
    /// Whether the socket joined the group on `lo` rather than on `eth0`.
    pub is_loopback: bool,
}

/// The multicast group memberships of all sockets, in no particular order. It is empty when zeroed.
#[repr(C)]
pub(crate) struct Groups {
    count: usize,
    memberships: [Membership; MEMBERSHIPS_MAX],
}

impl Groups {
    /// Returns whether the socket in `membership` has already joined that multicast group on that interface.
    pub fn contains(&self, membership: Membership) -> bool {
        self.current().contains(&membership)
    }

    /// Adds a socket to a multicast group. Returns false if the table is full.
    pub fn join(&mut self, membership: Membership) -> bool {
        let Some(free) = self.memberships.get_mut(self.count) else { return false };
        *free = membership;
        self.count += 1;
        true
    }

    /// Removes all multicast memberships that satisfy `predicate`.
    pub fn leave(&mut self, predicate: impl Fn(&Membership) -> bool) {
        while let Some(index) = self.current().iter().position(&predicate) {
            self.count -= 1;
            self.memberships[index] = self.memberships[self.count];
        }
    }

    /// Returns the part of the membership table that is in use.
    fn current(&self) -> &[Membership] {
        &self.memberships[..self.count]
    }
}

impl Net {
    /// Returns the slots of the sockets on the machine `host` that receive a broadcast or multicast datagram.
    ///
    /// By default, a socket need not have joined the group itself, as long as any socket on its machine has.
    /// `is_local` says whether the datagram arrives on `lo`.
    pub fn all_receivers(&self, host: u32, from: Address, to: Address, is_local: bool) -> impl Iterator<Item = u32> {
        let subscribes_machine = move |membership: &Membership| {
            membership.group == to.ip
                && membership.is_loopback == is_local
                && self.sockets[membership.slot as usize].host == host
        };
        let reaches_machine = !is_multicast(to.ip) || self.groups.current().iter().any(subscribes_machine);

        self.by_port.candidates(port_key(host, Protocol::Datagram, to.port)).filter(move |slot| {
            let socket = &self.sockets[*slot as usize];
            let is_destination = socket.host == host && socket.protocol == Protocol::Datagram && socket.receives(to);
            let accepts_sender = socket.state == State::Fresh || socket.peer == from;
            let is_own = |membership: &Membership| membership.slot == *slot && subscribes_machine(membership);
            let is_v4_group = is_v4(to.ip) && is_multicast(to.ip);
            let accepts_group = !socket.only_own_groups || !is_v4_group || self.groups.current().iter().any(is_own);
            reaches_machine && is_destination && accepts_sender && accepts_group
        })
    }
}
