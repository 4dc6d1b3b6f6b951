//! Test programs that use sockets. Each runs on the real kernel, in a network with only the loopback interface, and on
//! a machine in a simulated cluster.

mod details;
mod files;
mod loopback;
mod messages;
mod processes;
mod servers;

use std::{
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket},
    os::fd::{AsFd, OwnedFd},
    process::{Command, ExitStatus, Stdio},
    thread,
    time::Duration,
};

use machine::{
    self, BootOptions, Program, Role,
    cluster::{Cluster, Happened, HostId},
    needs::optional::URGENT_DATA,
};
use rustix::{
    event::{self, PollFd, PollFlags, epoll},
    net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, sockopt},
};

type Row = (&'static str, fn() -> io::Result<()>);

const PROGRAMS: &[Row] = &[
    ("net-streams", streams),
    ("net-errors", errors),
    ("net-readiness", readiness),
    ("net-connecting", connecting),
    ("net-queue", queue),
    ("net-volume", volume),
    ("net-datagrams", datagrams),
    ("net-families", details::families),
    ("net-options", details::options),
    ("net-interfaces", details::interfaces),
    ("net-ends", servers::ends),
    ("net-buffers", servers::buffers),
    ("net-groups", servers::groups),
    ("net-lists", servers::lists),
    ("net-tokio", tasks),
    ("net-loopback", loopback::arrivals),
    ("net-reconnect", loopback::reconnect),
    ("net-low-water", loopback::low_water),
    ("net-udp-shutdown", loopback::udp_shutdown),
    ("net-boundaries", messages::boundaries),
    ("net-envelopes", messages::envelopes),
    ("net-option-effects", messages::option_effects),
    ("net-dont-fragment", messages::dont_fragment),
    ("net-urgent", messages::urgent),
    ("net-wait-all", messages::wait_all),
    ("net-early-times", files::early_times),
    ("net-memory-limits", files::memory_limits),
    ("net-proc-flags", files::proc_flags),
    ("net-chown-time", files::chown_time),
    ("net-dropped-capabilities", processes::dropped_capabilities),
    ("net-timer-details", processes::timer_details),
    ("net-signal-details", processes::signal_details),
    // Only the hosts of a cluster have them.
    ("net-attributes", crate::programs::attributes),
];

pub fn names() -> impl Iterator<Item = &'static str> {
    PROGRAMS.iter().map(|(name, _)| *name)
}

pub fn run(name: &str) -> bool {
    let Some((_, program)) = PROGRAMS.iter().find(|(known, _)| *known == name) else { return false };
    if machine::role() == Role::Native {
        // The programs also send to addresses that no host has.
        let interfaces = std::fs::read_to_string("/proc/self/net/dev").expect("there is a list of interfaces");
        assert_eq!(interfaces.lines().count(), 3, "the network must have no interface but the loopback one");
    }
    if let Err(error) = program() {
        println!("failed: {error}");
    }
    true
}

/// The answer of the real kernel, and those of the machine with so many seeds.
pub fn answers(name: &str, seeds: u64) -> (String, Vec<String>) {
    let run = |job: String| machine::run_isolated(&job, &[]).unwrap_or_else(|error| error.to_string());
    let expected = if name == "net-urgent" && !URGENT_DATA.is_available() {
        println!("{name}: the host lacks {}, so the machine must refuse {}", URGENT_DATA.source, URGENT_DATA.calls);
        messages::URGENT_REFUSED.to_owned()
    } else {
        run(format!("net real {name}"))
    };
    (expected, (0..seeds).map(|seed| run(format!("net {seed} {name}"))).collect())
}

/// Runs a program in an isolated process.
pub fn control(job: &str) {
    let (seed, name) = job.split_once(' ').expect("the job has a seed and a name");
    if seed == "real" {
        start_loopback().expect("the loopback interface can be started");
        let mut command = Command::new("/proc/self/exe");
        machine::set_role(&mut command, Role::Native);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the program starts");
        child.stdin.take().expect("it is piped").write_all(name.as_bytes()).expect("the program reads its name");
        let output = child.wait_with_output().expect("the program ends");
        machine::answer(&String::from_utf8_lossy(&output.stdout));
    }
    let seed = seed.parse().expect("the seed is a number");
    if crate::wire::control(seed, name) {
        return;
    }
    let mut stage = Stage::new(seed);
    let host = stage.cluster.host("host").expect("the cluster has space");
    machine::answer(&stage.run(host, name));
}

/// A cluster, and what its programs have printed.
pub struct Stage {
    pub cluster: Cluster,
    programs: Vec<(String, Option<ExitStatus>)>,
}

impl Stage {
    /// A cluster with the habits that belong to a seed.
    pub fn new(seed: u64) -> Self {
        let preempt = [0, 2, 16][seed as usize % 3];
        let options = BootOptions { seed, preempt, starve: seed % 2 == 1, ..BootOptions::default() };
        let cluster = Cluster::new(options, &[]).expect("the test can make a cluster");
        Self { cluster, programs: Vec::new() }
    }

    /// Starts a program of the tests.
    pub fn start(&mut self, host: HostId, name: &str) -> usize {
        self.programs.push((String::new(), None));
        self.cluster.start(host, &Program::own(name)).expect("the program starts")
    }

    /// Lets time pass, or waits for the end of a program.
    pub fn pass(&mut self, time: Duration, program: Option<usize>) {
        let until_ns = self.cluster.now_ns() + time.as_nanos() as u64;
        while self.cluster.now_ns() < until_ns && program.is_none_or(|program| self.programs[program].1.is_none()) {
            let result = self.cluster.go_on(until_ns);
            self.cluster.take_deaths();
            for event in self.cluster.take_events() {
                match event.what {
                    Happened::Printed(text) | Happened::Complained(text) => {
                        self.programs[event.program].0.push_str(&text)
                    }
                    Happened::Ended(status) => self.programs[event.program].1 = Some(status),
                    Happened::Missed(call) => panic!("the machine does not have the call {call}"),
                }
            }
            result.unwrap_or_else(|error| panic!("{error}, after {:?}", self.programs));
        }
    }

    /// Everything that a program has printed.
    pub fn output(&self, program: usize) -> &str {
        &self.programs[program].0
    }

    /// Runs a program of the tests to its end. Returns what it prints.
    pub fn run(&mut self, host: HostId, name: &str) -> String {
        let id = self.start(host, name);
        self.pass(Duration::from_secs(3600), Some(id));
        match &self.programs[id] {
            (output, Some(status)) if status.success() => output.clone(),
            (output, end) => format!("{output}{end:?}\n"),
        }
    }
}

/// A new network has a loopback interface that is down.
fn start_loopback() -> io::Result<()> {
    const NEW_LINK: u16 = 16;
    const REQUEST: u16 = 1;
    const UP: u32 = 1;
    let socket = net::socket(AddressFamily::NETLINK, SocketType::RAW, None)?;
    let mut message = 32u32.to_ne_bytes().to_vec();
    message.extend([NEW_LINK, REQUEST].map(u16::to_ne_bytes).concat());
    // No number, no sender, no family; the first interface; flags, and those that change.
    message.extend([0, 0, 0, 1, UP, UP].map(u32::to_ne_bytes).concat());
    net::send(&socket, &message, SendFlags::empty())?;
    Ok(())
}

const ANY_PORT: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 0);

fn show<T: std::fmt::Debug, E: Into<io::Error>>(what: &str, result: Result<T, E>) {
    match result.map_err(Into::into) {
        Ok(value) => println!("{what}: {value:?}"),
        Err(error) => println!("{what}: error {:?}", error.raw_os_error()),
    }
}

/// Two ends of a connection.
fn pair() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind(ANY_PORT)?;
    let client = TcpStream::connect(listener.local_addr()?)?;
    Ok((client, listener.accept()?.0))
}

/// Closing this socket resets the connection.
fn reset_at_end(stream: &TcpStream) -> io::Result<()> {
    Ok(sockopt::set_socket_linger(stream, Some(Duration::ZERO))?)
}

fn streams() -> io::Result<()> {
    let listener = TcpListener::bind(ANY_PORT)?;
    let address = listener.local_addr()?;
    println!("{} {}", address.ip(), address.port() != 0);
    let server = thread::spawn(move || -> io::Result<_> {
        let (mut stream, from) = listener.accept()?;
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes)?;
        stream.write_all(&bytes.repeat(2))?;
        Ok((from.ip(), stream.peer_addr()? == from))
    });
    let mut client = TcpStream::connect(address)?;
    println!("{}", client.peer_addr()? == address);
    client.write_all(b"half")?;
    client.shutdown(Shutdown::Write)?;
    show("write after the end", client.write(b"x"));
    let mut text = String::new();
    client.read_to_string(&mut text)?;
    println!("{text}");
    println!("{:?}", server.join().expect("the thread does not panic")?);

    let (client, mut server) = pair()?;
    server.write_all(b"peek and take")?;
    let mut buffer = [0; 4];
    show("peek", client.peek(&mut buffer));
    println!("{:?}", String::from_utf8_lossy(&buffer));
    let mut all = [0; 13];
    show("all", net::recv(&client, &mut all, RecvFlags::WAITALL).map(|(_, count)| count));
    println!("{:?}", String::from_utf8_lossy(&all));
    server.write_all(b"thrown away, kept")?;
    let mut nothing = [0; 13];
    show("throw away", net::recv(&client, &mut nothing, RecvFlags::TRUNC).map(|(_, count)| count));
    println!("{}", nothing == [0; 13]);
    let mut rest = [0; 9];
    show("rest", (&client).read(&mut rest));
    client.set_read_timeout(Some(Duration::from_millis(20)))?;
    show("time-out", (&client).read(&mut rest));
    drop(server);
    show("end", (&client).read(&mut rest));
    show("end again", (&client).read(&mut rest));
    Ok(())
}

fn errors() -> io::Result<()> {
    let closed = TcpListener::bind(ANY_PORT)?.local_addr()?;
    show("nobody listens", TcpStream::connect(closed));
    let listener = TcpListener::bind(ANY_PORT)?;
    let address = listener.local_addr()?;
    show("port in use", TcpListener::bind(address).map(drop));
    show("port in use for all", TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).map(drop));
    show("address of nobody", TcpListener::bind("192.0.2.1:0").map(drop));
    show("no way", TcpStream::connect("192.0.2.1:9").map(drop));
    show("receive from a listener", net::recv(&listener, &mut [0; 4], RecvFlags::empty()).map(|(_, count)| count));
    show("peer of a listener", net::getpeername(&listener).map(drop));
    show("connect a listener", net::connect(&listener, &address));
    show("end of a listener", net::shutdown(&listener, net::Shutdown::Write));

    let socket = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
    show("accept without a port", net::accept(&socket).map(drop));
    show("send without a connection", net::send(&socket, b"x", SendFlags::NOSIGNAL));
    show("receive without a connection", net::recv(&socket, &mut [0; 4], RecvFlags::empty()).map(|(_, count)| count));
    show("end without a connection", net::shutdown(&socket, net::Shutdown::Both));
    show("refused", net::connect(&socket, &closed));
    show("a second attempt", net::connect(&socket, &address));
    show("a third attempt", net::connect(&socket, &address));
    show("listen with a connection", net::listen(&socket, 1));
    show("bind again", net::bind(&socket, &SocketAddr::from(ANY_PORT)));

    // The other side closes with bytes that it has not read, which resets the connection.
    let (mut client, server) = pair()?;
    client.write_all(b"unread")?;
    thread::sleep(Duration::from_millis(5));
    drop(server);
    thread::sleep(Duration::from_millis(5));
    show("write after a reset", client.write(b"x"));
    show("write again", client.write(b"x"));
    show("read", client.read(&mut [0; 4]));
    // The other side has closed, and learns later that there is more.
    let (mut client, server) = pair()?;
    drop(server);
    thread::sleep(Duration::from_millis(5));
    show("write to a closed socket", client.write(b"x"));
    thread::sleep(Duration::from_millis(5));
    show("write again", client.write(b"x"));
    show("read", client.read(&mut [0; 4]));
    let (mut client, mut server) = pair()?;
    server.write_all(b"before")?;
    reset_at_end(&server)?;
    thread::sleep(Duration::from_millis(5));
    drop(server);
    thread::sleep(Duration::from_millis(5));
    show("error", client.take_error().map(|error| error.and_then(|error| error.raw_os_error())));
    show("name", net::getpeername(&client).map(drop));
    show("read", client.read(&mut [0; 4]).map(|count| count <= 4));
    Ok(())
}

/// The readiness of a socket, from `poll` and `epoll`.
fn print_readiness(what: &str, socket: impl AsFd) -> io::Result<()> {
    let all = PollFlags::IN | PollFlags::OUT | PollFlags::RDHUP | PollFlags::PRI;
    let mut polled = [PollFd::new(&socket, all)];
    event::poll(&mut polled, Some(&Duration::ZERO.try_into().expect("zero is a time")))?;
    let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    let flags = epoll::EventFlags::IN | epoll::EventFlags::OUT | epoll::EventFlags::RDHUP;
    epoll::add(&epoll, &socket, epoll::EventData::new_u64(1), flags)?;
    let mut events = [epoll::Event { flags, data: epoll::EventData::new_u64(0) }; 4];
    let count = epoll::wait(&epoll, &mut events, Some(&Duration::ZERO.try_into().expect("zero is a time")))?;
    let found = if count == 0 { epoll::EventFlags::empty() } else { events[0].flags };
    println!("{what}: {:?} {}", polled[0].revents(), u32::from(polled[0].revents().bits()) == found.bits());
    Ok(())
}

fn readiness() -> io::Result<()> {
    let pause = || thread::sleep(Duration::from_millis(5));
    let listener = TcpListener::bind(ANY_PORT)?;
    print_readiness("listener", &listener)?;
    let client = TcpStream::connect(listener.local_addr()?)?;
    pause();
    print_readiness("listener with a connection", &listener)?;
    let (server, _) = listener.accept()?;
    print_readiness("accepted", &listener)?;
    print_readiness("connection", &client)?;
    (&server).write_all(b"x")?;
    pause();
    print_readiness("bytes", &client)?;
    server.shutdown(Shutdown::Write)?;
    pause();
    print_readiness("bytes and end", &client)?;
    (&client).read_exact(&mut [0])?;
    print_readiness("end", &client)?;
    client.shutdown(Shutdown::Write)?;
    pause();
    print_readiness("end on both sides", &client)?;
    print_readiness("end on both sides, seen by the other", &server)?;
    for unread in [false, true] {
        let (client, server) = pair()?;
        if unread {
            (&server).write_all(b"unread")?;
            pause();
        }
        reset_at_end(&server)?;
        drop(server);
        pause();
        print_readiness("reset", &client)?;
        show("error", client.take_error().map(|error| error.and_then(|error| error.raw_os_error())));
        print_readiness("after the error", &client)?;
    }
    let (client, server) = pair()?;
    drop(server);
    pause();
    print_readiness("closed", &client)?;
    // Fills all buffers.
    let (client, server) = pair()?;
    client.set_nonblocking(true)?;
    let mut total = 0;
    loop {
        match (&client).write(&[7; 65536]) {
            Ok(count) => total += count,
            Err(_) => {
                // The bytes may be on their way.
                pause();
                if (&client).write(&[7; 65536]).map(|count| total += count).is_err() {
                    break;
                }
            }
        }
    }
    print_readiness("full", &client)?;
    let mut buffer = vec![0; total];
    (&server).read_exact(&mut buffer)?;
    pause();
    print_readiness("empty", &client)?;
    Ok(())
}

fn connecting() -> io::Result<()> {
    let listener = TcpListener::bind(ANY_PORT)?;
    let open = listener.local_addr()?;
    let closed = TcpListener::bind(ANY_PORT)?.local_addr()?;
    for address in [open, closed] {
        let socket = net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::NONBLOCK, None)?;
        // On the real kernel, the loopback interface is so fast that a refusal may come at once.
        let first = net::connect(&socket, &address).map_err(|error| error.raw_os_error());
        println!("{}", matches!(first, Err(111 | 115)));
        let mut polled = [PollFd::new(&socket, PollFlags::OUT)];
        event::poll(&mut polled, None)?;
        println!("{:?}", polled[0].revents().contains(PollFlags::ERR));
        if address == closed {
            println!("{:?}", sockopt::socket_error(&socket)?.is_err() || first == Err(111));
            continue;
        }
        print_readiness("connected", &socket)?;
        println!("{:?}", sockopt::socket_error(&socket)?);
        show("once more", net::connect(&socket, &address));
        show("and again", net::connect(&socket, &address));
        show("nothing to read", net::recv(&socket, &mut [0; 4], RecvFlags::empty()).map(|(_, count)| count));
    }
    Ok(())
}

fn queue() -> io::Result<()> {
    let listener = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
    net::bind(&listener, &SocketAddr::from(ANY_PORT))?;
    net::listen(&listener, 2)?;
    let address = net::getsockname(&listener)?;
    let clients: Vec<OwnedFd> = (0..6)
        .map(|_| {
            let socket = net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::NONBLOCK, None)?;
            let _ = net::connect(&socket, &address);
            Ok(socket)
        })
        .collect::<io::Result<_>>()?;
    thread::sleep(Duration::from_millis(50));
    let connected = clients.iter().filter(|client| net::getpeername(client).is_ok()).count();
    println!("{connected} fit into the queue");
    for _ in 0..3 {
        net::accept(&listener)?;
    }
    // The others try again after a second.
    thread::sleep(Duration::from_millis(1500));
    let connected = clients.iter().filter(|client| net::getpeername(client).is_ok()).count();
    println!("{connected} are connected");
    let waiting = clients.last().expect("there are six");
    drop(listener);
    thread::sleep(Duration::from_millis(5));
    print_readiness("the listener has closed", waiting)?;
    Ok(())
}

fn volume() -> io::Result<()> {
    const BYTES: usize = 3_000_000;
    let byte = |index: usize| (index % 251) as u8;
    let (client, server) = pair()?;
    let send = move |mut stream: TcpStream| {
        thread::spawn(move || {
            let bytes: Vec<u8> = (0..BYTES).map(byte).collect();
            bytes.chunks(70_001).try_for_each(|part| stream.write_all(part)).map(|()| stream.shutdown(Shutdown::Write))
        })
    };
    let senders = [send(client.try_clone()?), send(server.try_clone()?)];
    let receive = |mut stream: TcpStream| {
        thread::spawn(move || {
            let (mut buffer, mut total, mut is_right) = (vec![0; 10_007], 0, true);
            while let Ok(count @ 1..) = stream.read(&mut buffer) {
                is_right &= buffer[..count].iter().enumerate().all(|(index, found)| *found == byte(total + index));
                total += count;
            }
            (total, is_right)
        })
    };
    for receiver in [receive(client), receive(server)] {
        println!("{:?}", receiver.join().expect("the thread does not panic"));
    }
    for sender in senders {
        println!("{}", sender.join().expect("the thread does not panic").is_ok());
    }
    Ok(())
}

fn datagrams() -> io::Result<()> {
    let (one, other) = (UdpSocket::bind(ANY_PORT)?, UdpSocket::bind(ANY_PORT)?);
    show("sent", one.send_to(b"hello, datagram", other.local_addr()?));
    let mut buffer = [0; 5];
    let (count, from) = other.peek_from(&mut buffer)?;
    println!("{count} {}", from == one.local_addr()?);
    let received = net::recv(&other, &mut buffer, RecvFlags::TRUNC).map(|(_, count)| count);
    show("the real length", received);
    show("nothing", other.set_read_timeout(Some(Duration::from_millis(10))).and_then(|()| other.recv(&mut buffer)));
    show("empty", one.send_to(b"", other.local_addr()?));
    show("empty", other.recv_from(&mut buffer).map(|(count, _)| count));
    show("too long", one.send_to(&[0; 65_508], other.local_addr()?));
    show("long", one.send_to(&[0; 65_507], other.local_addr()?));
    show("long", other.recv(&mut [0; 65_507]));
    show("nowhere", one.send(b"x"));
    show("port zero", one.send_to(b"x", "127.0.0.1:0"));
    show("to all", one.send_to(b"x", "127.255.255.255:9"));
    show("no way", one.send_to(b"x", "192.0.2.1:9"));
    other.connect(one.local_addr()?)?;
    let third = UdpSocket::bind(ANY_PORT)?;
    third.send_to(b"from a stranger", other.local_addr()?)?;
    one.send_to(b"from the peer", other.local_addr()?)?;
    let mut buffer = [0; 32];
    let count = other.recv(&mut buffer)?;
    println!("{}", String::from_utf8_lossy(&buffer[..count]));
    show("peer", other.peer_addr().map(|peer| peer.ip()));
    drop(one);
    show("to a closed port", other.send(b"x"));
    other.set_read_timeout(None)?;
    show("its answer", other.recv(&mut buffer));
    show("to a closed port", other.send(b"x"));
    thread::sleep(Duration::from_millis(5));
    show("its answer", other.send(b"x"));
    Ok(())
}

fn tasks() -> io::Result<()> {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(3).enable_all().build()?;
    runtime.block_on(async {
        let listener = tokio::net::TcpListener::bind(ANY_PORT).await?;
        let address = listener.local_addr()?;
        let server = tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let (mut reader, mut writer) = stream.split();
                    tokio::io::copy(&mut reader, &mut writer).await
                });
            }
        });
        let clients: Vec<_> = (0..20u8)
            .map(|number| {
                tokio::spawn(async move {
                    let mut stream = tokio::net::TcpStream::connect(address).await?;
                    let mut sum = 0;
                    for _ in 0..20 {
                        stream.write_all(&[number; 100]).await?;
                        let mut bytes = [0; 100];
                        stream.read_exact(&mut bytes).await?;
                        sum += bytes.iter().map(|byte| u64::from(*byte)).sum::<u64>();
                    }
                    io::Result::Ok(sum)
                })
            })
            .collect();
        let mut total = 0;
        for client in clients {
            total += client.await.map_err(io::Error::other)??;
        }
        println!("{total}");
        server.abort();
        let pending = tokio::time::timeout(Duration::from_millis(5), std::future::pending::<()>()).await;
        println!("{}", pending.is_err());
        Ok(())
    })
}
