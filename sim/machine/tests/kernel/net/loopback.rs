//! Test programs for sockets within one machine: which data has arrived when a call returns, and how a socket behaves
//! after a refused connection or a shutdown.

use std::{
    io::{self, Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream, UdpSocket},
    os::fd::{AsFd, AsRawFd as _, OwnedFd},
    thread,
    time::Duration,
};

use rustix::{
    event::{self, PollFd, PollFlags, Timespec, epoll},
    net::{self, AddressFamily, RecvFlags, SocketFlags, SocketType, sockopt},
};

const ANY_PORT: &str = "127.0.0.1:0";

/// The time that another thread gets to reach its call. The answers are the same if it needs longer.
const PAUSE: Duration = Duration::from_millis(20);

/// Prints the events that a socket has now.
fn show(what: &str, socket: impl AsFd, wanted: PollFlags) -> io::Result<()> {
    let mut all = [PollFd::new(&socket, wanted)];
    event::poll(&mut all, Some(&Timespec::default()))?;
    println!("{what}: {:?}", all[0].revents() & wanted);
    Ok(())
}

fn nonblocking_stream() -> io::Result<OwnedFd> {
    Ok(net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::NONBLOCK, None)?)
}

fn pair(listener: &TcpListener) -> io::Result<(TcpStream, TcpStream)> {
    Ok((TcpStream::connect(listener.local_addr()?)?, listener.accept()?.0))
}

pub fn arrivals() -> io::Result<()> {
    let listener = TcpListener::bind(ANY_PORT)?;
    let (mut client, server) = pair(&listener)?;
    client.write_all(b"hello")?;
    show("bytes", &server, PollFlags::IN)?;
    client.shutdown(Shutdown::Write)?;
    show("shutdown", &server, PollFlags::RDHUP)?;
    let (client, server) = pair(&listener)?;
    drop(client);
    show("close", &server, PollFlags::RDHUP)?;
    let (client, server) = pair(&listener)?;
    let mut replaced = OwnedFd::from(client);
    rustix::io::dup2(&listener, &mut replaced)?;
    show("dup2", &server, PollFlags::RDHUP)?;
    drop(replaced);
    let (client, server) = pair(&listener)?;
    sockopt::set_socket_linger(&client, Some(Duration::ZERO))?;
    drop(client);
    println!("reset: {:?}", net::recv(&server, &mut [0], RecvFlags::DONTWAIT));
    let (socket, address) = (nonblocking_stream()?, listener.local_addr()?);
    println!("{:?}", net::connect(&socket, &address));
    show("connect", &socket, PollFlags::OUT)?;
    show("queue", &listener, PollFlags::IN)?;
    drop(listener);
    println!("closed queue: {:?}", net::recv(&socket, &mut [0], RecvFlags::DONTWAIT));
    let socket = nonblocking_stream()?;
    println!("refusal: {:?} {:?}", net::connect(&socket, &address), sockopt::socket_error(&socket));
    let (sender, receiver) = (UdpSocket::bind(ANY_PORT)?, UdpSocket::bind(ANY_PORT)?);
    sender.send_to(b"hello", receiver.local_addr()?)?;
    show("datagram", &receiver, PollFlags::IN)?;
    sender.connect(receiver.local_addr()?)?;
    drop(receiver);
    sender.send(b"hello")?;
    println!("refused datagram: {:?}", sockopt::socket_error(&sender));
    Ok(())
}

pub fn reconnect() -> io::Result<()> {
    let server = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
    net::bind(&server, &ANY_PORT.parse::<std::net::SocketAddr>().map_err(io::Error::other)?)?;
    let (address, client) = (net::getsockname(&server)?, nonblocking_stream()?);
    let copy = client.try_clone()?;
    println!("{:?}", net::connect(&client, &address));
    let sets = [epoll::create(epoll::CreateFlags::empty())?, epoll::create(epoll::CreateFlags::empty())?];
    epoll::add(&sets[0], &client, epoll::EventData::new_u64(7 << 40 | 1), epoll::EventFlags::OUT)?;
    epoll::add(&sets[1], &copy, epoll::EventData::new_u64(2), epoll::EventFlags::OUT | epoll::EventFlags::ET)?;
    net::listen(&server, 1)?;
    println!("{:?} {:?}", net::connect(&client, &address), net::connect(&client, &address));
    for set in sets.iter().chain(&sets) {
        let mut events = Vec::with_capacity(4);
        epoll::wait(set, rustix::buffer::spare_capacity(&mut events), Some(&Timespec::default()))?;
        println!("{:?}", events.iter().map(|event| (event.data.u64(), event.flags)).collect::<Vec<_>>());
    }
    println!("the copy: {:?} {:?}", rustix::io::write(&copy, b"x"), rustix::io::fcntl_getfd(&copy));
    println!("{:?}", epoll::delete(&sets[0], &client));
    Ok(())
}

#[allow(unsafe_code, reason = "rustix does not have this option")]
pub fn low_water() -> io::Result<()> {
    let (mut client, mut server) = pair(&TcpListener::bind(ANY_PORT)?)?;
    let mark: libc::c_int = 4;
    // SAFETY: the number outlives the call.
    unsafe { libc::setsockopt(server.as_raw_fd(), libc::SOL_SOCKET, libc::SO_RCVLOWAT, (&raw const mark).cast(), 4) };
    client.write_all(b"abc")?;
    println!("a shorter read: {:?}", server.read(&mut [0; 2]));
    println!("without waiting: {:?}", net::recv(&server, &mut [0; 9], RecvFlags::DONTWAIT));
    client.write_all(b"d")?;
    server.set_read_timeout(Some(PAUSE))?;
    println!("after the timeout: {:?}", server.read(&mut [0; 9]));
    server.set_read_timeout(None)?;
    let writer = thread::spawn(move || {
        client.write_all(b"e")?;
        thread::sleep(PAUSE);
        client.write_all(b"fghi").map(|()| client)
    });
    println!("two writes: {:?}", server.read(&mut [0; 9]));
    writer.join().expect("it does not panic")?.write_all(b"j")?;
    println!("at the end: {:?}", server.read(&mut [0; 9]));
    Ok(())
}

pub fn udp_shutdown() -> io::Result<()> {
    let (socket, peer) = (UdpSocket::bind(ANY_PORT)?, UdpSocket::bind(ANY_PORT)?);
    thread::scope(|scope| {
        let reader = scope.spawn(|| socket.recv(&mut [0; 9]));
        thread::sleep(PAUSE);
        println!("{:?} {:?}", net::shutdown(&socket, net::Shutdown::Read), reader.join());
    });
    show("shut down", &socket, PollFlags::IN)?;
    println!("{:?}", net::recv(&socket, &mut [0; 9], RecvFlags::DONTWAIT));
    socket.connect(peer.local_addr()?)?;
    println!("{:?} {:?}", socket.send(b"x"), net::shutdown(&socket, net::Shutdown::Write));
    println!("{:?}", socket.send(b"x").map_err(|error| error.raw_os_error()));
    Ok(())
}
