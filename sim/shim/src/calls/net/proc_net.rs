//! Generates the socket tables `/proc/net/tcp`, `tcp6`, `udp` and `udp6` from the model.
//!
//! `lsof` and `netstat` read them, and so does `ss` on a kernel without `sock_diag`.

use core::fmt;

use super::{let_harness_catch_up, options};
use crate::{
    calls::proc::{self, FileWriter},
    kernel::net::{Protocol, Socket, State, address::Address},
    prelude::*,
};

/// Generates and opens a socket table, if `path` is below `/proc` and ends in a name such as `net/tcp`. Returns `None`
/// for any other path.
pub fn open(task: &mut Task, path: &[u8]) -> Option<Result<Fd>> {
    let mut components = path.strip_prefix(b"/proc/")?.rsplit(|byte| *byte == b'/');
    let (protocol, is_v6) = match (components.next()?, components.next()?) {
        (b"tcp", b"net") => (Protocol::Stream, false),
        (b"tcp6", b"net") => (Protocol::Stream, true),
        (b"udp", b"net") => (Protocol::Datagram, false),
        (b"udp6", b"net") => (Protocol::Datagram, true),
        _ => return None,
    };
    // Closed sockets must not be listed.
    let_harness_catch_up(task);
    Some(proc::open_generated(|out| {
        write_socket_table(task, out, protocol, is_v6);
        Ok(())
    }))
}

/// Writes this machine's active sockets of one protocol and IP version, in the format of `/proc/net/tcp`.
fn write_socket_table(task: &mut Task, out: &mut FileWriter, protocol: Protocol, is_v6: bool) {
    let (remote, width) = if is_v6 { ("remote_address", 37) } else { ("rem_address", 13) };
    write!(out, "  sl  {:width$} {remote:width$} st tx_queue rx_queue tr tm->when retrnsmt", "local_address");
    writeln!(out, "   uid  timeout inode");

    let host = task.schedule().host();
    let mut row = 0;
    for slot in 0..task.net.used as usize {
        let socket = task.net.sockets[slot];
        let is_active = match socket.state {
            State::Listening | State::Connecting | State::Connected => true,
            State::Fresh => protocol == Protocol::Datagram && socket.local.port != 0,
            State::Free | State::Refused | State::Broken => false,
        };
        if !is_active || socket.host != host || socket.protocol != protocol || socket.is_v6 != is_v6 {
            continue;
        }

        let Socket { local, peer, unsent, queued, user, .. } = socket;
        let [local, peer] = [local, peer]
            .map(|address| HexAddress { address: Address { ip: task.net.fixed.outer(address.ip), ..address }, is_v6 });
        let state = options::tcp_state(&socket);
        let inode = task.nameless.inode(socket.inode, S_IFSOCK);
        write!(out, "{row:4}: {local} {peer} {state:02X} ");
        writeln!(out, "{unsent:08X}:{queued:08X} 00:00000000 00000000 {user:5} {:8} {inode} 1 {0:016}", 0);
        row += 1;
    }
}

/// Formats an address and a port as `/proc/net/tcp` does, such as `0100007F:1F90`. The IP address is printed as 32-bit
/// words in the CPU's byte order.
struct HexAddress {
    address: Address,
    /// Whether to print all four words of the IP address, instead of only the IPv4 part.
    is_v6: bool,
}

impl fmt::Display for HexAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Address { ip, port } = self.address;
        let words = if self.is_v6 { 4 } else { 1 };
        for word in (0..words).rev() {
            write!(f, "{:08X}", ((ip >> (32 * word)) as u32).swap_bytes())?;
        }
        write!(f, ":{port:04X}")
    }
}
