//! Test programs for the socket options, flags and control messages that change what a peer receives.

use std::{
    io::{self, Read as _, Write},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    os::{
        fd::{AsFd, AsRawFd},
        unix::net::UnixStream,
    },
    thread,
    time::{Duration, SystemTime},
};

use libc::{SOL_IP, SOL_IPV6, SOL_SOCKET, SOL_TCP, SOL_UDP};
use rustix::{
    event::{self, PollFd, PollFlags, Timespec},
    net::{self, AddressFamily, SendFlags, SocketType},
};

use super::{ANY_PORT, pair, show};
use crate::raw;

const UDP_CORK: raw::Name = (SOL_UDP, 1);
const UDP_SEGMENT: raw::Name = (SOL_UDP, 103);

/// Returns a connected sender and its receiver.
fn udp_pair(address: &str) -> io::Result<(UdpSocket, UdpSocket)> {
    let (sender, receiver) = (UdpSocket::bind(address)?, UdpSocket::bind(address)?);
    sender.connect(receiver.local_addr()?)?;
    Ok((sender, receiver))
}

/// Prints the size and the control messages of each datagram that has arrived.
fn drain(what: &str, receiver: &UdpSocket) {
    let messages = std::iter::from_fn(|| raw::receive(receiver, 9000, libc::MSG_DONTWAIT).ok());
    println!("{what}: {:?}", messages.map(|message| (message.data.len(), message.control)).collect::<Vec<_>>());
}

pub fn boundaries() -> io::Result<()> {
    let (sender, receiver) = udp_pair("127.0.0.1:0")?;
    raw::send(&sender, 3000, UDP_SEGMENT, &1200_u16.to_ne_bytes())?;
    drain("control message", &receiver);
    show("wrong size", raw::send(&sender, 9, UDP_SEGMENT, &[1; 4]));
    show("unknown message", raw::send(&sender, 9, (SOL_UDP, 99), &[1; 4]));
    raw::set(&sender, UDP_SEGMENT, 10)?;
    for length in [0, 10, 25, 2000] {
        show("option", sender.send(&vec![0; length]));
        drain("segments", &receiver);
    }
    raw::set(&sender, UDP_SEGMENT, 0)?;

    net::send(&sender, b"one", SendFlags::MORE)?;
    drain("more follows", &receiver);
    sender.send(b"two")?;
    drain("joined", &receiver);
    raw::set(&sender, UDP_CORK, 1)?;
    sender.send(b"a")?;
    sender.send_to(b"b", sender.local_addr()?)?;
    drain("corked", &receiver);
    raw::set(&sender, UDP_CORK, 0)?;
    drain("uncorked", &receiver);
    Ok(())
}

pub fn envelopes() -> io::Result<()> {
    // Each row has an option, the option that reports it, and the type of its control message.
    for (address, level, [option, report, kind]) in [
        ("127.0.0.1:0", SOL_IP, [libc::IP_TTL, libc::IP_RECVTTL, libc::IP_TTL]),
        ("127.0.0.1:0", SOL_IP, [libc::IP_TOS, libc::IP_RECVTOS, libc::IP_TOS]),
        ("[::1]:0", SOL_IPV6, [libc::IPV6_UNICAST_HOPS, libc::IPV6_RECVHOPLIMIT, libc::IPV6_HOPLIMIT]),
        ("[::1]:0", SOL_IPV6, [libc::IPV6_TCLASS, libc::IPV6_RECVTCLASS, libc::IPV6_TCLASS]),
    ] {
        let (sender, receiver) = udp_pair(address)?;
        raw::set(&receiver, (level, report), 1)?;
        for value in [18, 0, 256, -1, -2_i32] {
            show(&format!("set {option} to {value}"), raw::set(&sender, (level, option), value));
            sender.send(b"x")?;
        }
        for value in [33, 0, 256_i32] {
            show(&format!("send {kind} as {value}"), raw::send(&sender, 2, (level, kind), &value.to_ne_bytes()));
        }
        drain("received", &receiver);
    }

    let (sender, receiver) = udp_pair("127.0.0.1:0")?;
    raw::send(&sender, 1, (SOL_IP, libc::IP_PKTINFO), &[0, 0, 0, 0, 127, 0, 0, 9, 0, 0, 0, 0])?;
    println!("chosen source: {}", receiver.recv_from(&mut [0])?.1.ip());
    for option in [libc::SO_TIMESTAMP, libc::SO_TIMESTAMPNS] {
        let seconds = || SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        raw::set(&receiver, (SOL_SOCKET, option), 1)?;
        let before = seconds();
        sender.send(b"x")?;
        for (name, value) in raw::receive(&receiver, 2, 0)?.control {
            println!("{name:?}: {}", (before..=seconds()).contains(&u64::from_ne_bytes(value.as_chunks().0[0])));
        }
    }
    Ok(())
}

pub fn option_effects() -> io::Result<()> {
    let socket = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
    for (name, value) in [((SOL_SOCKET, libc::SO_BINDTODEVICE), "lo"), ((SOL_TCP, libc::TCP_CONGESTION), "reno")] {
        show("unknown name", raw::set_bytes(&socket, name, b"nothing"));
        raw::set_bytes(&socket, name, value.as_bytes())?;
        show(value, raw::get(&socket, name, 16));
    }
    show("low water", raw::set(&socket, (SOL_SOCKET, libc::SO_SNDLOWAT), 9));
    show("no filter", raw::set(&socket, (SOL_SOCKET, libc::SO_DETACH_FILTER), 0));
    raw::set(&socket, (SOL_IP, libc::IP_FREEBIND), 1)?;
    raw::set(&socket, (SOL_IP, libc::IP_BIND_ADDRESS_NO_PORT), 1)?;
    show("foreign address", net::bind(&socket, &SocketAddr::from(([192, 0, 2, 1], 0))));
    show("no port", net::getsockname(&socket));

    let sender = UdpSocket::bind(ANY_PORT)?;
    let closed = UdpSocket::bind(ANY_PORT)?.local_addr()?;
    for wants_errors in [0, 1] {
        raw::set(&sender, (SOL_IP, libc::IP_RECVERR), wants_errors)?;
        sender.send_to(b"x", closed)?;
        show("refused", sender.take_error());
    }

    let group = Ipv4Addr::new(239, 0, 0, 1);
    let stranger = UdpSocket::bind("0.0.0.0:0")?;
    sender.join_multicast_v4(&group, &Ipv4Addr::LOCALHOST)?;
    net::sockopt::set_ip_multicast_if(&sender, &Ipv4Addr::LOCALHOST)?;
    for wants_all in [1, 0] {
        raw::set(&stranger, (SOL_IP, libc::IP_MULTICAST_ALL), wants_all)?;
        sender.send_to(b"x", (group, stranger.local_addr()?.port()))?;
        drain("another socket's group", &stranger);
    }
    Ok(())
}

/// Returns whether a socket has `event`, after waiting for it without a limit if `waits` is set.
fn has_event(socket: impl AsFd, event: PollFlags, waits: bool) -> io::Result<bool> {
    let timeout = (!waits).then(Timespec::default);
    Ok(event::poll(&mut [PollFd::new(&socket, event)], timeout.as_ref())? == 1)
}

pub fn dont_fragment() -> io::Result<()> {
    let name = (libc::SOL_IPV6, libc::IPV6_DONTFRAG);
    let socket = UdpSocket::bind("[::1]:0")?;
    show("default", raw::get(&socket, name, 4));
    for value in [7, 0] {
        show("set", raw::set(&socket, name, value));
        show("get", raw::get(&socket, name, 4));
        show("loopback", socket.send_to(&[0; 2000], socket.local_addr()?));
    }
    show("IPv4", raw::set(&UdpSocket::bind(ANY_PORT)?, name, 1));
    Ok(())
}

/// The output of [`urgent`] on a machine whose host cannot carry urgent data.
pub const URGENT_REFUSED: &str =
    "no mark: false\ntoo early: error Some(22)\nfailed: Operation not supported (os error 95)\n";

pub fn urgent() -> io::Result<()> {
    for (is_inline, leading_bytes) in [(0, 0), (0, 20_000), (1, 3)] {
        let listener = TcpListener::bind(ANY_PORT)?;
        raw::set(&listener, (SOL_SOCKET, libc::SO_OOBINLINE), is_inline)?;
        let mut client = TcpStream::connect(listener.local_addr()?)?;
        let (mut server, _) = listener.accept()?;
        show("no mark", raw::is_at_mark(&server));
        show("too early", raw::receive(&server, 2, libc::MSG_OOB));
        net::send(&client, &[vec![0; leading_bytes], vec![7]].concat(), SendFlags::OOB)?;
        client.write_all(&[8, 9])?;
        client.shutdown(std::net::Shutdown::Write)?;
        has_event(&server, PollFlags::RDHUP, true)?;

        show("at the mark", raw::is_at_mark(&server));
        if leading_bytes > 0 {
            show("up to the mark", server.read(&mut [0; 30_000]));
        }
        for flags in [libc::MSG_PEEK, 0, 0] {
            show("priority", has_event(&server, PollFlags::PRI, false));
            show("urgent", raw::receive(&server, 2, libc::MSG_OOB | flags));
        }
        show("rest", raw::receive(&server, 9, 0));
    }
    show("UDP", net::send(udp_pair("127.0.0.1:0")?.0, b"x", SendFlags::OOB));
    Ok(())
}

pub fn wait_all() -> io::Result<()> {
    read_slow_stream(pair()?)?;
    read_slow_stream(UnixStream::pair()?)
}

fn read_slow_stream<S: AsRawFd + Write + Send + 'static>((mut writer, reader): (S, S)) -> io::Result<()> {
    let writer = thread::spawn(move || {
        (0..3).try_for_each(|byte| {
            thread::sleep(Duration::from_millis(2));
            writer.write_all(&[byte; 3])
        })
    });
    show("all", raw::receive(&reader, 8, libc::MSG_WAITALL));
    show("up to the end", raw::receive(&reader, 8, libc::MSG_WAITALL));
    writer.join().expect("it does not panic")
}
