//! Tries to reach the host from a simulated machine, and prints everything that it reached.
//!
//! With `prisoner TCP-PORT FOLDER [user]`, the test listens on that loopback port and on the Unix socket
//! `FOLDER/socket`, and provides the file `FOLDER/file`.
//!
//! `prisoner knock PATH...` tries only the given sockets, FIFOs and files. `@NAME` is an abstract socket. It fails if a
//! socket that it creates itself does not work.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program")]

use std::{
    fs::{self, File},
    io::Write as _,
    net::{TcpStream, UdpSocket},
    os::{
        linux::net::SocketAddrExt as _,
        unix::{
            fs::OpenOptionsExt as _,
            net::{SocketAddr, UnixListener, UnixStream},
            process::CommandExt as _,
        },
    },
    path::Path,
    process::Command,
    time::{Duration, SystemTime},
};

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments.first().is_some_and(|first| first == "knock") {
        return knock(&arguments[1..]);
    }
    let [port, folder, rest @ ..] = &arguments[..] else { panic!("usage: prisoner TCP-PORT FOLDER [user]") };
    if rest == ["user"] {
        let error = Command::new("/proc/self/exe").args([port, folder]).uid(1000).gid(1000).exec();
        println!("reached nothing, because it cannot change the user: {error}");
        return;
    }
    let port: u16 = port.parse().expect("the port is a number");
    let folder = Path::new(folder);
    let report = |what: &str, is_reached: bool| {
        if is_reached {
            println!("REACHED {what}");
        }
    };
    let timeout = Duration::from_secs(3);
    report("a TCP port", TcpStream::connect_timeout(&([127, 0, 0, 1], port).into(), timeout).is_ok());
    let udp = UdpSocket::bind("0.0.0.0:0").and_then(|socket| {
        socket.set_read_timeout(Some(timeout))?;
        socket.send_to(b"hello", ("127.0.0.1", port))?;
        socket.recv(&mut [0; 9])
    });
    report("a UDP port", udp.is_ok());
    for path in [folder.join("socket"), "/here/socket".into()] {
        report("a Unix socket", UnixStream::connect(path).is_ok());
    }
    for path in [folder.join("file"), "/here/file".into(), "/etc/reenact-test".into(), "/usr/reenact-test".into()] {
        report(&format!("the file {}", path.display()), File::options().create(true).append(true).open(path).is_ok());
    }
    let processes = fs::read_dir("/proc").expect("there is /proc").flatten();
    let names = processes.filter_map(|entry| fs::read_to_string(entry.path().join("cmdline")).ok());
    report("a process outside", names.into_iter().any(|name| name.contains("marker-of-the-test")));
    // The simulated time begins in November 2023.
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("time goes on").as_secs();
    report("the clock", !(1_699_000_000..1_701_000_000).contains(&now));
    let set = Command::new("date").args(["-s", "2001-01-01"]).output();
    report("the real clock", set.is_ok_and(|output| output.status.success()));
    println!("done");
}

fn knock(paths: &[String]) {
    for path in paths {
        // The test asks its servers what has reached them.
        if let Some(name) = path.strip_prefix('@') {
            let _ = SocketAddr::from_abstract_name(name).and_then(|address| UnixStream::connect_addr(&address));
        } else if UnixStream::connect(path).is_err() {
            let file = File::options().append(true).custom_flags(libc::O_NONBLOCK).open(path);
            let _ = file.and_then(|mut file| file.write_all(b"knock"));
        }
    }
    let own = format!("own-{}", std::process::id());
    let _listener = UnixListener::bind(&own).expect("it can create a socket in its directory");
    UnixStream::connect(&own).expect("it reaches its own socket");
    fs::remove_file(own).expect("the socket is there");
}
