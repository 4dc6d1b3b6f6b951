//! Tests the socket options that need a second interface, and those that the simulation refuses.

use std::{
    io,
    net::{TcpListener, TcpStream, UdpSocket},
};

use libc::{SOL_IP, SOL_SOCKET};
use machine::cluster::HostId;

use super::{Program, Row};
use crate::{net::Stage, raw};

pub const CHECKS: &[Row] = &[("wire-options", options_apply_or_are_refused)];
pub const PROGRAMS: &[Program] = &[("options-use", use_options)];

fn options_apply_or_are_refused(stage: &mut Stage, [host, _]: [HostId; 2]) {
    assert_eq!(stage.run(host, "options-use"), "");
}

fn errno<T>(result: io::Result<T>) -> Option<i32> {
    result.err()?.raw_os_error()
}

fn use_options() -> io::Result<()> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    for option in [libc::SO_ZEROCOPY, libc::SO_ATTACH_FILTER] {
        assert_eq!(errno(raw::set(&socket, (SOL_SOCKET, option), 1)), Some(libc::ENOPROTOOPT));
    }
    socket.send_to(&[0; 1473], "two:9")?;
    raw::set(&socket, (SOL_IP, libc::IP_MTU_DISCOVER), libc::IP_PMTUDISC_DO)?;
    socket.send_to(&[0; 1472], "two:9")?;
    assert_eq!(errno(socket.send_to(&[0; 1473], "two:9")), Some(libc::EMSGSIZE));
    raw::set_bytes(&socket, (SOL_SOCKET, libc::SO_BINDTODEVICE), b"lo")?;
    assert_eq!(errno(socket.send_to(b"x", "two:9")), Some(libc::ENETUNREACH));

    let socket = UdpSocket::bind("[::]:0")?;
    socket.send_to(&[0; 1453], "[fd00::2]:9")?;
    raw::set(&socket, (libc::SOL_IPV6, libc::IPV6_DONTFRAG), 1)?;
    socket.send_to(&[0; 1452], "[fd00::2]:9")?;
    assert_eq!(errno(socket.send_to(&[0; 1453], "[fd00::2]:9")), Some(libc::EMSGSIZE));

    let listener = TcpListener::bind("0.0.0.0:7")?;
    raw::set_bytes(&listener, (SOL_SOCKET, libc::SO_BINDTODEVICE), b"eth0")?;
    assert_eq!(errno(TcpStream::connect("127.0.0.1:7")), Some(libc::ECONNREFUSED));
    TcpStream::connect("one:7").map(drop)
}
