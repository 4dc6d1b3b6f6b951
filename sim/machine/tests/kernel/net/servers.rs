//! Test programs for the socket behaviour that large servers rely on: free ports, closed connections, buffer sizes,
//! multicast groups and socket lists.

use std::{
    fs,
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, Shutdown, TcpListener, TcpStream, UdpSocket},
    os::fd::OwnedFd,
    process::Command,
    time::Duration,
};

use rustix::{
    event::{self, PollFd, PollFlags},
    net::{self, AddressFamily, SocketType, sockopt},
};

use super::{ANY_PORT, pair, show};

pub fn ends() -> io::Result<()> {
    let address = TcpListener::bind(ANY_PORT)?.local_addr()?;
    show("listens again", TcpListener::bind(address).map(drop));
    let address = UdpSocket::bind(ANY_PORT)?.local_addr()?;
    show("binds again", UdpSocket::bind(address).map(drop));
    let (mut client, server) = pair()?;
    let mut child = Command::new("sleep").arg("100").stdin(OwnedFd::from(server)).spawn()?;
    std::thread::sleep(Duration::from_millis(20));
    child.kill()?;
    child.wait()?;
    client.set_read_timeout(Some(Duration::from_secs(30)))?;
    show("after the peer was killed", client.read(&mut [0]));
    // A descriptor whose connection has ended must not reach newer sockets.
    client.shutdown(Shutdown::Both)?;
    std::thread::sleep(Duration::from_millis(20));
    let listeners = [(); 4].map(|()| TcpListener::bind(ANY_PORT));
    let _ = client.shutdown(Shutdown::Both);
    for listener in listeners {
        show(
            "it still listens",
            TcpStream::connect(listener.as_ref().map_err(io::Error::kind)?.local_addr()?).map(drop),
        );
    }
    Ok(())
}

/// Sends until the socket stays full, then reads everything. Returns the bytes.
fn fill(piece: usize, size: Option<usize>) -> io::Result<usize> {
    let listener = TcpListener::bind(ANY_PORT)?;
    size.map_or(Ok(()), |size| sockopt::set_socket_recv_buffer_size(&listener, size))?;
    let (mut client, mut total) = (TcpStream::connect(listener.local_addr()?)?, 0);
    let (mut server, _) = listener.accept()?;
    size.map_or(Ok(()), |size| sockopt::set_socket_send_buffer_size(&client, size))?;
    client.set_nonblocking(true)?;
    let is_writable = |client: &TcpStream, millis| {
        let timeout = Duration::from_millis(millis).try_into().ok();
        event::poll(&mut [PollFd::new(client, PollFlags::OUT)], timeout.as_ref()).map(|ready| ready == 1)
    };
    let bytes: Vec<u8> = (0..piece + 251).map(|at| (at % 251) as u8).collect();
    while is_writable(&client, 300)? {
        while let Ok(sent) = client.write(&bytes[total % 251..][..piece]) {
            total += sent;
        }
    }
    let mut all = vec![0; total];
    server.read_exact(&mut all)?;
    let is_right = all.iter().enumerate().all(|(at, byte)| *byte == (at % 251) as u8);
    println!("in order: {is_right}, writable again: {}", is_writable(&client, 30_000)?);
    client.write_all(b"end")?;
    drop(client);
    println!("{}", io::read_to_string(server)?);
    Ok(total)
}

pub fn buffers() -> io::Result<()> {
    for piece in [65_536, 1_000] {
        println!("megabytes: {}", (2 << 20..8 << 20).contains(&fill(piece, None)?));
    }
    println!("kilobytes: {}", (4 << 10..96 << 10).contains(&fill(65_536, Some(4096))?));
    Ok(())
}

pub fn groups() -> io::Result<()> {
    let (group, lo) = (Ipv4Addr::new(239, 1, 2, 3), Ipv4Addr::LOCALHOST);
    let bound = |ip: Ipv4Addr| -> io::Result<UdpSocket> {
        let socket = UdpSocket::from(net::socket(AddressFamily::INET, SocketType::DGRAM, None)?);
        sockopt::set_socket_reuseaddr(&socket, true)?;
        net::bind(&socket, &std::net::SocketAddrV4::new(ip, 7000))?;
        socket.set_read_timeout(Some(Duration::from_millis(100))).map(|()| socket)
    };
    let (members, sender) = ([bound(Ipv4Addr::UNSPECIFIED)?, bound(group)?], UdpSocket::bind(ANY_PORT)?);
    sockopt::set_ip_multicast_if(&sender, &lo)?;
    let send = |what: &str| {
        show(what, sender.send_to(b"x", (group, 7000)));
        members.iter().for_each(|member| show("it receives", member.recv_from(&mut [0; 9]).map(|(_, from)| from.ip())));
    };
    send("without members");
    show("no group", members[0].join_multicast_v4(&lo, &lo));
    (0..2).for_each(|_| show("joins", members[0].join_multicast_v4(&group, &lo)));
    send("with a member");
    (0..2).for_each(|_| show("leaves", members[0].leave_multicast_v4(&group, &lo)));
    send("after it has left");
    Ok(())
}

pub fn lists() -> io::Result<()> {
    let (listener, _datagrams) = (TcpListener::bind("127.0.0.1:4444")?, UdpSocket::bind("[::1]:53")?);
    drop(TcpListener::bind("127.0.0.1:5555")?);
    let client = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
    net::bind(&client, &std::net::SocketAddrV4::new(Ipv4Addr::LOCALHOST, 4445))?;
    net::connect(&client, &listener.local_addr()?)?;
    let _server = listener.accept()?;
    for name in ["net/tcp", "self/net/udp6", "net/udp"] {
        let text = fs::read_to_string(format!("/proc/{name}"))?;
        let mut lines: Vec<Vec<_>> =
            text.lines().map(|line| line.split_whitespace().skip(1).take(3).collect()).collect();
        lines.sort();
        println!("{name}: {lines:?}");
    }
    Ok(())
}
