//! The lists of sockets in `/proc/net`. `lsof` and `netstat` read them, and `ss` does on a kernel without `sock_diag`.

use core::fmt;

use super::{catch_up, options};
use crate::{
    calls::proc::{self, Text},
    kernel::net::{Protocol, Socket, State, address::Address},
    prelude::*,
};

/// Opens the list at a path, if it names one.
pub fn open(task: &mut Task, path: &[u8]) -> Option<Result<Fd>> {
    let mut parts = path.strip_prefix(b"/proc/")?.rsplit(|byte| *byte == b'/');
    let kind = match (parts.next()?, parts.next()?) {
        (b"tcp", b"net") => (Protocol::Stream, false),
        (b"tcp6", b"net") => (Protocol::Stream, true),
        (b"udp", b"net") => (Protocol::Datagram, false),
        (b"udp6", b"net") => (Protocol::Datagram, true),
        _ => return None,
    };
    catch_up(task);
    Some(proc::text_file(|text| {
        write(task, text, kind);
        Ok(())
    }))
}

fn write(task: &mut Task, text: &mut Text, (protocol, is_v6): (Protocol, bool)) {
    let (remote, width) = if is_v6 { ("remote_address", 37) } else { ("rem_address", 13) };
    write!(text, "  sl  {:width$} {remote:width$} st tx_queue rx_queue tr tm->when retrnsmt", "local_address");
    writeln!(text, "   uid  timeout inode");
    let (host, mut line) = (task.schedule().host(), 0);
    for slot in 0..task.net.used as usize {
        let socket = task.net.sockets[slot];
        let is_listed = match socket.state {
            State::Listening | State::Connecting | State::Connected => true,
            State::Fresh => protocol == Protocol::Datagram && socket.local.port != 0,
            State::Free | State::Refused | State::Broken => false,
        };
        if is_listed && (socket.host, socket.protocol, socket.is_v6) == (host, protocol, is_v6) {
            let Socket { local, peer, unsent, queued, user, .. } = socket;
            let [local, peer] = [local, peer].map(|own| Address { ip: task.net.fixed.outer(own.ip), ..own });
            let (state, inode) = (options::state(&socket), task.nameless.inode(socket.inode, S_IFSOCK));
            write!(text, "{line:4}: {} {} {state:02X} ", Hex(local, is_v6), Hex(peer, is_v6));
            writeln!(text, "{unsent:08X}:{queued:08X} 00:00000000 00000000 {user:5} {:8} {inode} 1 {0:016}", 0);
            line += 1;
        }
    }
}

/// An address as Linux prints it: in words of the processor's byte order.
struct Hex(Address, bool);

impl fmt::Display for Hex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(Address { ip, port }, is_v6) = *self;
        let words = if is_v6 { 0..4 } else { 0..1 };
        words.rev().try_for_each(|word| write!(f, "{:08X}", ((ip >> (32 * word)) as u32).swap_bytes()))?;
        write!(f, ":{port:04X}")
    }
}
