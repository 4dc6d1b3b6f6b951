//! Tests clients that close their socket before the connection is established.

use std::{
    io::{self, Read as _},
    net::{SocketAddr, TcpListener},
    time::Duration,
};

use machine::cluster::HostId;
use rustix::net::{self, AddressFamily, SocketFlags, SocketType};

use super::{Program, Row, pass, start};
use crate::net::Stage;

pub const CHECKS: &[Row] = &[("wire-abandoned", an_abandoned_connection_does_not_stay_open)];

pub const PROGRAMS: &[Program] = &[
    ("wire-one-by-one", serve_one_by_one),
    ("wire-gives-up-at-once", || give_up(Duration::ZERO)),
    ("wire-gives-up-later", || give_up(Duration::from_millis(500))),
];

/// Prints how each connection ends.
fn serve_one_by_one() -> io::Result<()> {
    for stream in TcpListener::bind("0.0.0.0:7")?.incoming() {
        print!("accepted, ");
        io::Write::flush(&mut io::stdout())?;
        println!("{:?}", stream?.read(&mut [0]).map_err(|error| error.kind()));
    }
    Ok(())
}

fn give_up(after: Duration) -> io::Result<()> {
    let socket = net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::NONBLOCK, None)?;
    assert_eq!(net::connect(&socket, &SocketAddr::from(([10, 0, 0, 2], 7))), Err(rustix::io::Errno::INPROGRESS));
    std::thread::sleep(after);
    Ok(())
}

fn an_abandoned_connection_does_not_stay_open(stage: &mut Stage, [one, two]: [HostId; 2]) {
    let server = start(stage, two, "wire-one-by-one");
    let seen = |stage: &mut Stage, host, client| {
        let before = stage.output(server).len();
        assert_eq!(stage.run(host, client), "");
        stage.cluster.wire.heal_all();
        pass(stage, 10);
        stage.output(server)[before..].to_owned()
    };
    stage.cluster.wire.link(one, two).delay_ns = 1_000_000_000;
    assert_eq!(seen(stage, one, "wire-gives-up-at-once"), "", "the request is on its way");
    stage.cluster.wire.link(one, two).cut = true;
    assert_eq!(seen(stage, one, "wire-gives-up-later"), "", "the request is lost");
    stage.cluster.wire.link(two, one).delay_ns = 1_000_000_000;
    assert_eq!(seen(stage, one, "wire-gives-up-later"), "accepted, Err(ConnectionReset)\n", "the answer is on its way");
    assert_eq!(seen(stage, one, "wire-gives-up-later"), "accepted, Ok(0)\n", "the connection is established");
    stage.cluster.wire.link(two, two).delay_ns = 1_000_000_000;
    assert_eq!(seen(stage, two, "wire-gives-up-at-once"), "accepted, Ok(0)\n", "both ends are on one host");
}
