//! Tests connections whose peer goes silent: when a machine gives up on them, and how programs find out.
//!
//! The expected times are those of the real kernel, measured with a socket filter that dropped all segments.

use std::{
    io::{self, Read as _, Write as _},
    net::TcpStream,
    time::{Duration, Instant},
};

use machine::cluster::HostId;
use rustix::{
    event::{self, PollFd, PollFlags, Timespec},
    net::sockopt,
};

use super::{Program, Row, pass, start};
use crate::net::Stage;

pub const CHECKS: &[Row] = &[
    ("wire-forgotten", a_forgotten_connection_is_silent_for_ever),
    ("wire-keepalive", keepalive_ends_silent_connections),
    ("wire-user-timeout", data_without_an_answer_ends_a_connection),
    ("wire-restart", keepalive_finds_a_host_that_started_again),
];

pub const PROGRAMS: &[Program] = &[
    ("wire-idle", || watch(&connect()?)),
    ("wire-idle-keepalive", || watch(&keepalive(connect()?)?)),
    ("wire-idle-user-timeout", || watch(&user_timeout(keepalive(connect()?)?, 9500)?)),
    ("wire-late-keepalive", || {
        let stream = connect()?;
        std::thread::sleep(Duration::from_millis(7500));
        watch(&keepalive(stream)?)
    }),
    ("wire-busy", || send_and_watch(connect()?)),
    ("wire-busy-keepalive", || send_and_watch(keepalive(connect()?)?)),
    ("wire-busy-user-timeout", || send_and_watch(user_timeout(connect()?, 3000)?)),
];

fn connect() -> io::Result<TcpStream> {
    TcpStream::connect("10.0.0.2:7")
}

/// Probes after 2 s, 3 s and 4 s of silence. The connection ends after 5 s.
fn keepalive(stream: TcpStream) -> io::Result<TcpStream> {
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, Duration::from_secs(2))?;
    sockopt::set_tcp_keepintvl(&stream, Duration::from_secs(1))?;
    sockopt::set_tcp_keepcnt(&stream, 3)?;
    Ok(stream)
}

fn user_timeout(stream: TcpStream, millis: u32) -> io::Result<TcpStream> {
    sockopt::set_tcp_user_timeout(&stream, millis)?;
    Ok(stream)
}

/// Waits for an event, and prints its time and everything that a program can learn of it.
fn watch(stream: &TcpStream) -> io::Result<()> {
    let start = Instant::now();
    let events = |wanted: PollFlags, waits: bool| -> io::Result<u16> {
        let mut polled = [PollFd::new(stream, wanted)];
        event::poll(&mut polled, (!waits).then(Timespec::default).as_ref())?;
        Ok(polled[0].revents().bits())
    };
    let end = events(PollFlags::IN | PollFlags::RDHUP, true)?;
    let seconds = start.elapsed().as_secs_f64();
    let now = || events(PollFlags::IN | PollFlags::OUT | PollFlags::RDHUP, false);
    let before = now()?;
    let number = |result: io::Result<usize>| result.map_or_else(|error| error.raw_os_error().unwrap_or(0), |_| 0);
    let mut reader = stream;
    let [first, second] = [(); 2].map(|()| number(reader.read(&mut [0])));
    let third = number(reader.write(b"x"));
    println!("{seconds:.1} s: {end:x} {before:x}, errors {first} {second} {third}, {:x}", now()?);
    Ok(())
}

fn send_and_watch(mut stream: TcpStream) -> io::Result<()> {
    std::thread::sleep(Duration::from_secs(1));
    stream.write_all(&[0])?;
    watch(&stream)
}

/// A program learns of a timeout once, by ETIMEDOUT. Then come an end and EPIPE.
const TIMED_OUT: &str = "2019 201d, errors 110 0 32, 2015";

fn a_forgotten_connection_is_silent_for_ever(stage: &mut Stage, [one, two]: [HostId; 2]) {
    assert_eq!(stage.cluster.forget(one, two), 0, "there is no connection yet");
    start(stage, two, "wire-server");
    let [idle, busy] = ["wire-idle", "wire-busy"].map(|name| start(stage, one, name));
    assert_eq!(stage.cluster.forget(two, one), 4, "two connections have two ends each");
    assert_eq!(stage.cluster.forget(two, one), 0, "they are forgotten already");
    assert_eq!(stage.run(one, "wire-asker"), "1\n", "new connections work");
    stage.cluster.wire.heal_all();
    pass(stage, 900);
    assert_eq!(stage.output(busy), "");
    pass(stage, 3600);
    assert_eq!(stage.output(busy), format!("924.6 s: {TIMED_OUT}\n"));
    assert_eq!(stage.output(idle), "", "without keepalive, nothing ends an idle connection");
    stage.cluster.kill(two);
    pass(stage, 10);
    assert_eq!(stage.output(idle), "", "no end arrives");
}

fn keepalive_ends_silent_connections(stage: &mut Stage, [one, two]: [HostId; 2]) {
    start(stage, two, "wire-server");
    // The second one connects half a second later.
    let programs = ["wire-idle-keepalive", "wire-idle-user-timeout"].map(|name| start(stage, one, name));
    let late = stage.start(one, "wire-late-keepalive");
    pass(stage, 4);
    // The host does not hear the answers to its probes after 6 s and 7 s, but the next one.
    stage.cluster.wire.link(two, one).cut = true;
    stage.pass(Duration::from_millis(2250), None);
    stage.cluster.wire.heal_all();
    pass(stage, 60);
    assert_eq!(programs.map(|program| stage.output(program)), ["", ""], "a short cut ends no connection");
    assert_eq!(stage.output(late), "");
    // The last answers came after 66 s and 65 s.
    stage.cluster.wire.link(one, two).cut = true;
    pass(stage, 60);
    assert_eq!(stage.output(programs[0]), format!("71.0 s: {TIMED_OUT}\n"));
    assert_eq!(stage.output(programs[1]), format!("75.0 s: {TIMED_OUT}\n"));
}

fn data_without_an_answer_ends_a_connection(stage: &mut Stage, [one, two]: [HostId; 2]) {
    start(stage, two, "wire-server");
    for is_heard in [false, true] {
        let names = ["wire-busy-user-timeout", "wire-busy-keepalive"];
        let programs = names.map(|name| start(stage, one, name));
        let (from, to) = if is_heard { (two, one) } else { (one, two) };
        stage.cluster.wire.link(from, to).cut = true;
        pass(stage, 60);
        assert_eq!(stage.output(programs[0]), format!("3.4 s: {TIMED_OUT}\n"));
        assert_eq!(stage.output(programs[1]), "", "keepalive does not concern data on its way");
        stage.cluster.wire.heal_all();
        pass(stage, 60);
    }
}

fn keepalive_finds_a_host_that_started_again(stage: &mut Stage, [one, two]: [HostId; 2]) {
    start(stage, two, "wire-server");
    let programs = ["wire-idle", "wire-idle-keepalive"].map(|name| start(stage, one, name));
    stage.cluster.lose_power(two, machine::disk::DiskModel::Kill, 0).expect("the host runs");
    stage.cluster.power_on(two);
    pass(stage, 10);
    assert_eq!(stage.output(programs[0]), "");
    assert_eq!(stage.output(programs[1]), "2.0 s: 2019 201d, errors 104 0 32, 2015\n");
}
