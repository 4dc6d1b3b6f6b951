//! Test programs for address families, socket options and network interfaces.

use std::{
    io::{self, Read as _},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    os::fd::{AsFd, AsRawFd as _, OwnedFd},
    thread,
    time::Duration,
};

use rustix::net::{self, AddressFamily, SocketType, sockopt};

use super::{ANY_PORT, pair, show};

pub fn families() -> io::Result<()> {
    let listener = TcpListener::bind((Ipv6Addr::LOCALHOST, 0))?;
    println!("{}", listener.local_addr()?.ip());
    let client = TcpStream::connect(listener.local_addr()?)?;
    println!("{} {}", client.local_addr()?.ip(), listener.accept()?.1.ip());
    let both = TcpListener::bind((Ipv6Addr::UNSPECIFIED, 0))?;
    let port = both.local_addr()?.port();
    println!("{}", both.local_addr()?.ip());
    for address in [SocketAddr::from((Ipv4Addr::LOCALHOST, port)), SocketAddr::from((Ipv6Addr::LOCALHOST, port))] {
        let client = TcpStream::connect(address)?;
        let (server, from) = both.accept()?;
        println!("{} {} {}", client.peer_addr()?.ip(), from.ip(), server.local_addr()?.ip());
    }
    show("IPv4 is taken", TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).map(drop));
    let only = net::socket(AddressFamily::INET6, SocketType::STREAM, None)?;
    sockopt::set_ipv6_v6only(&only, true)?;
    net::bind(&only, &SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)))?;
    net::listen(&only, 1)?;
    let port = SocketAddr::try_from(net::getsockname(&only)?)?.port();
    show("not for IPv4", TcpStream::connect((Ipv4Addr::LOCALHOST, port)).map(drop));
    show("IPv4 is free", TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).map(drop));
    show("too late", sockopt::set_ipv6_v6only(&only, false));
    let socket = net::socket(AddressFamily::INET6, SocketType::STREAM, None)?;
    show("wrong family", net::connect(&socket, &SocketAddr::from((Ipv4Addr::LOCALHOST, port))));
    let datagrams = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?;
    let sender = UdpSocket::bind(ANY_PORT)?;
    sender.send_to(b"x", (Ipv4Addr::LOCALHOST, datagrams.local_addr()?.port()))?;
    println!("{}", datagrams.recv_from(&mut [0; 4])?.1.ip());
    Ok(())
}

/// An option as bytes, of which the program wants only some.
#[expect(unsafe_code, reason = "the safe functions ask for whole values")]
fn raw_option(socket: impl AsFd, level: i32, name: i32, room: u32) -> String {
    let (mut bytes, mut length) = ([0u8; 32], room);
    // SAFETY: the bytes and the length outlive the call, and there are at least `room` bytes.
    let result = unsafe {
        let fd = socket.as_fd().as_raw_fd();
        libc::getsockopt(fd, level, name, bytes.as_mut_ptr().cast(), &mut length)
    };
    match result {
        0 => format!("{:?}", &bytes[..length as usize]),
        _ => format!("error {:?}", io::Error::last_os_error().raw_os_error()),
    }
}

#[expect(unsafe_code, reason = "the safe functions refuse some numbers")]
pub fn options() -> io::Result<()> {
    let (client, _server) = pair()?;
    let datagrams = UdpSocket::bind(ANY_PORT)?;
    client.set_nodelay(true)?;
    client.set_ttl(17)?;
    sockopt::set_socket_keepalive(&client, true)?;
    sockopt::set_socket_linger(&client, Some(Duration::from_secs(3)))?;
    sockopt::set_socket_send_buffer_size(&client, 10_000)?;
    client.set_write_timeout(Some(Duration::from_millis(2500)))?;
    for room in [0, 1, 4, 16] {
        for (level, name) in [
            (libc::SOL_SOCKET, libc::SO_TYPE),
            (libc::SOL_SOCKET, libc::SO_ERROR),
            (libc::SOL_SOCKET, libc::SO_KEEPALIVE),
            (libc::SOL_SOCKET, libc::SO_LINGER),
            (libc::SOL_SOCKET, libc::SO_SNDBUF),
            (libc::SOL_SOCKET, libc::SO_SNDTIMEO),
            (libc::SOL_SOCKET, libc::SO_RCVTIMEO),
            (libc::SOL_SOCKET, libc::SO_DOMAIN),
            (libc::SOL_SOCKET, libc::SO_PROTOCOL),
            (libc::SOL_SOCKET, libc::SO_ACCEPTCONN),
            (libc::SOL_SOCKET, libc::SO_BROADCAST),
            (libc::SOL_SOCKET, 999),
            (libc::IPPROTO_TCP, libc::TCP_NODELAY),
            (libc::IPPROTO_TCP, libc::TCP_KEEPIDLE),
            (libc::IPPROTO_TCP, libc::TCP_KEEPINTVL),
            (libc::IPPROTO_TCP, libc::TCP_KEEPCNT),
            (libc::IPPROTO_TCP, libc::TCP_CORK),
            (libc::IPPROTO_IP, libc::IP_TTL),
            (libc::IPPROTO_IP, libc::IP_TOS),
            (libc::IPPROTO_IPV6, libc::IPV6_V6ONLY),
        ] {
            let answers = (raw_option(&client, level, name, room), raw_option(&datagrams, level, name, room));
            println!("{level} {name} {room}: {answers:?}");
        }
    }
    for (name, numbers) in [
        (libc::TCP_KEEPIDLE, [0, 1, 32_767, 32_768]),
        (libc::TCP_KEEPINTVL, [0, 1, 32_767, 32_768]),
        (libc::TCP_KEEPCNT, [0, 1, 127, 128]),
        (libc::TCP_SYNCNT, [0, 1, 127, 128]),
        (libc::TCP_USER_TIMEOUT, [-1, 0, 5, i32::MAX]),
    ] {
        let results = numbers.map(|number| {
            // SAFETY: the number outlives the call.
            let result =
                unsafe { libc::setsockopt(client.as_raw_fd(), libc::IPPROTO_TCP, name, (&raw const number).cast(), 4) };
            (result, raw_option(&client, libc::IPPROTO_TCP, name, 4))
        });
        println!("limits of {name}: {results:?}");
    }
    println!("established: {}", raw_option(&client, libc::IPPROTO_TCP, libc::TCP_INFO, 1));
    println!("no option of UDP: {}", raw_option(&datagrams, libc::IPPROTO_TCP, libc::TCP_INFO, 1));
    // Two sockets share a port if both agree.
    let shared = |shares: bool, address: &SocketAddr| -> io::Result<OwnedFd> {
        let socket = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
        sockopt::set_socket_reuseport(&socket, shares)?;
        net::bind(&socket, address)?;
        net::listen(&socket, 8)?;
        Ok(socket)
    };
    let first = shared(true, &SocketAddr::from(ANY_PORT))?;
    let address = SocketAddr::try_from(net::getsockname(&first)?)?;
    show("shared", shared(true, &address).map(drop));
    show("not shared", shared(false, &address).map(drop));
    // Several may be bound to an address that can be reused, but only one may listen.
    let reused = || -> io::Result<OwnedFd> {
        let socket = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
        sockopt::set_socket_reuseaddr(&socket, true)?;
        Ok(socket)
    };
    let (one, other) = (reused()?, reused()?);
    net::bind(&one, &SocketAddr::from(ANY_PORT))?;
    let address = net::getsockname(&one)?;
    show("bound together", net::bind(&other, &address));
    show("one listens", net::listen(&one, 1));
    show("the other does not", net::listen(&other, 1));
    show("nor does a third", reused().and_then(|third| Ok(net::bind(&third, &address)?)));
    // A connection that the server has ended first keeps the port for a while.
    let listener = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
    net::bind(&listener, &SocketAddr::from(ANY_PORT))?;
    net::listen(&listener, 1)?;
    let address = SocketAddr::try_from(net::getsockname(&listener)?)?;
    let mut client = TcpStream::connect(address)?;
    drop((net::accept(&listener)?, listener));
    println!("{}", client.read(&mut [0])?);
    drop(client);
    thread::sleep(Duration::from_millis(5));
    let bind = |reuses: bool| -> io::Result<()> {
        let socket = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
        sockopt::set_socket_reuseaddr(&socket, reuses)?;
        Ok(net::bind(&socket, &address)?)
    };
    show("a kept port", bind(false));
    show("a kept port, reused", bind(true));
    Ok(())
}

/// The loopback interface. The machine has one more, which leads to other hosts.
#[expect(unsafe_code, reason = "there is no safe form of these functions")]
pub fn interfaces() -> io::Result<()> {
    let mut found = Vec::new();
    // SAFETY: the list lives until `freeifaddrs`, and its names and addresses with it.
    unsafe {
        println!("number {}", libc::if_nametoindex(c"lo".as_ptr()));
        let mut first = std::ptr::null_mut();
        if libc::getifaddrs(&mut first) != 0 {
            return Err(io::Error::last_os_error());
        }
        let mut next = first.as_ref();
        while let Some(interface) = next {
            let name = std::ffi::CStr::from_ptr(interface.ifa_name).to_string_lossy().into_owned();
            let is_up = interface.ifa_flags & (libc::IFF_UP | libc::IFF_LOOPBACK) as u32;
            let family = interface.ifa_addr.as_ref().map_or(0, |address| address.sa_family);
            let bytes = match i32::from(family) {
                libc::AF_INET => {
                    let address = interface.ifa_addr.cast::<libc::sockaddr_in>().read_unaligned();
                    let mask = interface.ifa_netmask.cast::<libc::sockaddr_in>().read_unaligned();
                    format!("{:x} {:x}", address.sin_addr.s_addr, mask.sin_addr.s_addr)
                }
                libc::AF_INET6 => {
                    let address = interface.ifa_addr.cast::<libc::sockaddr_in6>().read_unaligned();
                    Ipv6Addr::from(address.sin6_addr.s6_addr).to_string()
                }
                _ => String::new(),
            };
            found.push((name, is_up, family, bytes));
            next = interface.ifa_next.as_ref();
        }
        libc::freeifaddrs(first);
    }
    found.sort();
    found.iter().filter(|(name, ..)| name == "lo").for_each(|interface| println!("{interface:?}"));
    println!("{:?}", std::net::ToSocketAddrs::to_socket_addrs("localhost:80")?.any(|found| found.ip().is_loopback()));
    Ok(())
}
