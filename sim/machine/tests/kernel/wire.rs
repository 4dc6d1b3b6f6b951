//! Tests a simulated cluster: cut, lossy and slow links, connection resets, clocks and the log.

mod abandoned;
mod failed_calls;
mod files;
mod host_values;
mod large;
mod names;
mod options;
mod pollers;
mod reports;
mod space;
mod timeouts;

use std::{
    io::{self, Read as _, Write as _},
    net::{TcpListener, TcpStream, UdpSocket},
    time::{Duration, Instant, SystemTime},
};

use events::MessageEnd;
use machine::cluster::HostId;

use crate::net::Stage;

/// A check. It gets a cluster with two hosts, and fails by a panic.
type Row = (&'static str, fn(&mut Stage, [HostId; 2]));

const CHECKS: &[Row] = &[
    ("wire-cut", a_cut_loses_nothing_of_a_stream),
    ("wire-one-way", an_answer_that_is_lost_stops_the_sender),
    ("wire-slow", a_slow_link_takes_as_long_as_it_must),
    ("wire-loss", loss_concerns_datagrams_but_not_streams),
    ("wire-reset", a_reset_breaks_the_connections_of_two_hosts),
    ("wire-missing", a_missing_host_cannot_be_reached),
    ("wire-crowd", two_thousand_connections),
    ("wire-clocks", each_host_has_a_clock_of_its_own),
];

/// The seeds of a check. Those with thousands of threads or files take seconds. One thread on one host leaves a
/// seed nothing to decide.
fn seeds(name: &str) -> u64 {
    match name {
        "wire-long-answers" | "wire-options" => 1,
        _ if ["disk-", "failed-", "host-"].iter().any(|prefix| name.starts_with(prefix)) => 1,
        _ if name.starts_with("large-") || name == "cluster-full" => 2,
        _ => 3,
    }
}

fn checks() -> impl Iterator<Item = &'static Row> {
    [
        CHECKS,
        abandoned::CHECKS,
        failed_calls::CHECKS,
        files::CHECKS,
        host_values::CHECKS,
        options::CHECKS,
        large::CHECKS,
        names::CHECKS,
        pollers::CHECKS,
        reports::CHECKS,
        space::CHECKS,
        timeouts::CHECKS,
    ]
    .into_iter()
    .flatten()
}

pub fn names() -> impl Iterator<Item = &'static str> {
    checks().map(|(name, _)| *name)
}

/// Runs a check with several seeds, twice each. Returns the problem, if there is one.
pub fn check(name: &str) -> Option<String> {
    let run = |seed: u64| machine::run_isolated(&format!("net {seed} {name}"), &[]).map_err(|error| error.to_string());
    let mut hashes = Vec::new();
    for seed in 0..seeds(name) {
        let (first, second) = (run(seed), run(seed));
        match (first, second) {
            (Err(error), _) | (_, Err(error)) => return Some(format!("seed {seed}: {error}")),
            (Ok(first), Ok(second)) if first != second => {
                return Some(format!("seed {seed} has the traces {first} and {second}"));
            }
            (Ok(first), _) => hashes.push(first),
        }
    }
    hashes.dedup();
    (hashes.len() == 1 && seeds(name) > 1).then(|| "all seeds have the same trace".to_owned())
}

/// Runs a check in an isolated process. The answer is the hash of the trace.
pub fn control(seed: u64, name: &str) -> bool {
    let Some((_, check)) = checks().find(|(known, _)| *known == name) else {
        return false;
    };
    let mut stage = Stage::new(seed);
    let hosts = ["one", "two"].map(|name| stage.cluster.host(name).expect("the cluster has space"));
    check(&mut stage, hosts);
    machine::answer(&format!("{:016x}", stage.cluster.trace().0.hash))
}

type Program = (&'static str, fn() -> io::Result<()>);

/// The programs of the checks.
const PROGRAMS: &[Program] = &[
    ("wire-server", serve),
    ("wire-client", send_numbers),
    ("wire-asker", ask_once),
    ("wire-collector", collect),
    ("wire-crowd", connect_many),
    ("wire-counter", count_datagrams),
    ("wire-sender", send_datagrams),
    ("wire-clock", tell_time),
    (crate::sources::PROBE, crate::sources::probe),
];

pub fn run(name: &str) -> bool {
    let Some((_, program)) = PROGRAMS
        .iter()
        .chain(abandoned::PROGRAMS)
        .chain(failed_calls::PROGRAMS)
        .chain(files::PROGRAMS)
        .chain(host_values::PROGRAMS)
        .chain(options::PROGRAMS)
        .chain(large::PROGRAMS)
        .chain(names::PROGRAMS)
        .chain(space::PROGRAMS)
        .chain(pollers::PROGRAMS)
        .chain(reports::PROGRAMS)
        .chain(timeouts::PROGRAMS)
        .find(|(known, _)| *known == name)
    else {
        return false;
    };
    if let Err(error) = program() {
        println!("failed: {:?} {error}", error.raw_os_error());
    }
    true
}

/// Answers each connection with the number of its bytes, which must count up.
fn serve() -> io::Result<()> {
    let listener = TcpListener::bind("0.0.0.0:7")?;
    loop {
        let (mut stream, _) = listener.accept()?;
        std::thread::spawn(move || {
            let (mut buffer, mut total) = ([0; 10_000], 0usize);
            while let Ok(count @ 1..) = stream.read(&mut buffer) {
                assert!(buffer[..count].iter().enumerate().all(|(index, byte)| *byte == ((total + index) % 251) as u8));
                total += count;
            }
            let _ = stream.write_all(total.to_string().as_bytes());
        });
    }
}

const PIECES: usize = 50;
const PIECE: usize = 10_000;

/// Sends half a megabyte within five seconds.
fn send_numbers() -> io::Result<()> {
    let start = Instant::now();
    let mut stream = TcpStream::connect("10.0.0.2:7")?;
    for piece in 0..PIECES {
        let bytes: Vec<u8> = (0..PIECE).map(|index| ((piece * PIECE + index) % 251) as u8).collect();
        stream.write_all(&bytes)?;
        std::thread::sleep(Duration::from_millis(100).saturating_sub(start.elapsed() / 100));
    }
    stream.shutdown(std::net::Shutdown::Write)?;
    println!("{}", io::read_to_string(stream)?);
    Ok(())
}

fn ask_once() -> io::Result<()> {
    let mut stream = TcpStream::connect("10.0.0.2:7")?;
    stream.write_all(&[0])?;
    stream.shutdown(std::net::Shutdown::Write)?;
    println!("{}", io::read_to_string(stream)?);
    Ok(())
}

fn start(stage: &mut Stage, host: HostId, name: &str) -> usize {
    let program = stage.start(host, name);
    stage.pass(Duration::from_millis(500), None);
    program
}

fn pass(stage: &mut Stage, seconds: u64) {
    stage.pass(Duration::from_secs(seconds), None);
}

fn a_cut_loses_nothing_of_a_stream(stage: &mut Stage, [one, two]: [HostId; 2]) {
    start(stage, two, "wire-server");
    let client = start(stage, one, "wire-client");
    stage.cluster.wire.link(one, two).cut = true;
    stage.cluster.wire.link(two, one).cut = true;
    stage.cluster.wire.log = Some(Vec::new());
    pass(stage, 20);
    assert_eq!(stage.output(client), "", "nothing arrives while the links are cut");
    stage.cluster.wire.heal_all();
    let healed_ns = stage.cluster.now_ns();
    pass(stage, 60);
    let delivered = stage.cluster.wire.log.iter().flatten().filter(|carried| carried.fate == MessageEnd::Delivered);
    let first_ns = delivered.map(|carried| carried.ended_ns).min();
    assert!(first_ns >= Some(healed_ns), "the log dates an arrival at {first_ns:?}, before the heal at {healed_ns}");
    assert_eq!(stage.output(client), format!("{}\n", PIECES * PIECE));
}

fn an_answer_that_is_lost_stops_the_sender(stage: &mut Stage, [one, two]: [HostId; 2]) {
    stage.cluster.wire.log = Some(Vec::new());
    start(stage, two, "wire-server");
    let client = start(stage, one, "wire-client");
    let arrived = |stage: &Stage| {
        let log = stage.cluster.wire.log.iter().flatten();
        log.filter(|carried| carried.from == one && carried.fate == MessageEnd::Delivered)
            .map(|carried| carried.bytes)
            .sum()
    };
    let before: u64 = arrived(stage);
    stage.cluster.wire.link(two, one).cut = true;
    pass(stage, 20);
    let more = arrived(stage) - before;
    assert!(more > 0 && more < 40_000, "{more} bytes arrive without an answer");
    stage.cluster.wire.heal_all();
    pass(stage, 60);
    assert_eq!(stage.output(client), format!("{}\n", PIECES * PIECE));
}

fn a_slow_link_takes_as_long_as_it_must(stage: &mut Stage, [one, two]: [HostId; 2]) {
    start(stage, two, "wire-server");
    stage.cluster.wire.link(one, two).bytes_per_second = Some(20_000);
    let before_ns = stage.cluster.now_ns();
    assert_eq!(stage.run(one, "wire-client"), format!("{}\n", PIECES * PIECE));
    let seconds = (stage.cluster.now_ns() - before_ns) as f64 / 1e9;
    assert!((25.0..25.5).contains(&seconds), "half a megabyte with 20 kB/s takes {seconds} s");
    stage.cluster.wire.heal_all();
    stage.cluster.wire.link(one, two).delay_ns = 1_000_000_000;
    let before_ns = stage.cluster.now_ns();
    assert_eq!(stage.run(one, "wire-asker"), "1\n");
    let seconds = (stage.cluster.now_ns() - before_ns) as f64 / 1e9;
    assert!((2.0..2.1).contains(&seconds), "a request and the bytes take a second each, together {seconds} s");
}

fn count_datagrams() -> io::Result<()> {
    let socket = UdpSocket::bind("0.0.0.0:9")?;
    socket.set_read_timeout(Some(Duration::from_secs(2)))?;
    let mut count = 0;
    while socket.recv(&mut [0; 4]).is_ok() {
        count += 1;
    }
    println!("{count}");
    Ok(())
}

fn send_datagrams() -> io::Result<()> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    for _ in 0..1000 {
        socket.send_to(b"x", "10.0.0.2:9")?;
        std::thread::sleep(Duration::from_micros(100));
    }
    Ok(())
}

fn loss_concerns_datagrams_but_not_streams(stage: &mut Stage, [one, two]: [HostId; 2]) {
    stage.cluster.wire.link(one, two).loss_ppm = 100_000;
    let counter = start(stage, two, "wire-counter");
    assert_eq!(stage.run(one, "wire-sender"), "");
    pass(stage, 5);
    let count: u32 = stage.output(counter).trim().parse().expect("a number");
    assert!((850..950).contains(&count), "{count} of 1000 datagrams arrive");
    start(stage, two, "wire-server");
    assert_eq!(stage.run(one, "wire-client"), format!("{}\n", PIECES * PIECE));
}

fn a_reset_breaks_the_connections_of_two_hosts(stage: &mut Stage, [one, two]: [HostId; 2]) {
    stage.cluster.wire.log = Some(Vec::new());
    start(stage, two, "wire-server");
    let client = start(stage, one, "wire-client");
    stage.cluster.wire.reset(two, one);
    pass(stage, 10);
    assert_eq!(stage.output(client).split(' ').nth(1), Some("Some(104)"));
    assert!(stage.cluster.wire.log.iter().flatten().any(|carried| carried.fate == MessageEnd::Reset));
    assert_eq!(stage.run(one, "wire-asker"), "1\n", "new connections work");
}

fn a_missing_host_cannot_be_reached(stage: &mut Stage, [one, two]: [HostId; 2]) {
    assert!(stage.run(one, "wire-asker").contains("Some(111)"), "nobody listens");
    stage.cluster.wire.down.insert(two);
    let before_ns = stage.cluster.now_ns();
    assert!(stage.run(one, "wire-asker").contains("Some(113)"), "there is no way to the host");
    assert_eq!((stage.cluster.now_ns() - before_ns) / 1_000_000_000, 3);
    stage.cluster.wire.down.clear();
    stage.cluster.wire.link(one, two).cut = true;
    let before_ns = stage.cluster.now_ns();
    assert!(stage.run(one, "wire-asker").contains("Some(110)"), "the attempt takes too long");
    assert_eq!((stage.cluster.now_ns() - before_ns) / 1_000_000_000, 127);
}

/// Accepts connections, and answers when there are two thousand.
fn collect() -> io::Result<()> {
    let listener = TcpListener::bind("0.0.0.0:7")?;
    let streams = listener.incoming().take(CROWD).collect::<io::Result<Vec<_>>>()?;
    for mut stream in streams {
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes)?;
        stream.write_all(bytes.len().to_string().as_bytes())?;
    }
    Ok(())
}

const CROWD: usize = 2000;

/// Opens many connections, and uses all of them.
fn connect_many() -> io::Result<()> {
    let mut streams = (0..CROWD).map(|_| TcpStream::connect("10.0.0.2:7")).collect::<io::Result<Vec<_>>>()?;
    for stream in &mut streams {
        stream.write_all(&[0])?;
        stream.shutdown(std::net::Shutdown::Write)?;
    }
    let mut answers = streams.into_iter().map(io::read_to_string);
    println!("{}", answers.all(|answer| answer.is_ok_and(|answer| answer == "1")));
    Ok(())
}

fn two_thousand_connections(stage: &mut Stage, [one, two]: [HostId; 2]) {
    start(stage, two, "wire-collector");
    assert_eq!(stage.run(one, "wire-crowd"), "true\n");
}

fn tell_time() -> io::Result<()> {
    let (start, wall) = (Instant::now(), SystemTime::now());
    std::thread::sleep(Duration::from_secs(10));
    let wall = SystemTime::now().duration_since(wall).map_or(-1, |time| time.as_millis() as i64);
    println!("{} {wall}", start.elapsed().as_millis());
    Ok(())
}

fn each_host_has_a_clock_of_its_own(stage: &mut Stage, [one, two]: [HostId; 2]) {
    stage.cluster.set_clock_drift(one, 100_000);
    let (fast, right) = (start(stage, one, "wire-clock"), start(stage, two, "wire-clock"));
    stage.cluster.step_clock(two, -3_600_000_000_000);
    pass(stage, 9);
    assert_eq!(stage.output(fast), "10000 10000\n", "ten seconds of a fast clock are nine real ones");
    assert_eq!(stage.output(right), "");
    pass(stage, 2);
    assert_eq!(stage.output(right), "10000 -1\n", "the clock on the wall goes back");
    // Only the network makes the traces of the seeds differ.
    stage.run(one, "wire-asker");
}
