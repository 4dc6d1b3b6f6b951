//! Tests polling processes: a needless wake-up must not cost a context switch, and a necessary one must not be lost.

use std::{
    fs::File,
    io::{self, Read as _, Write as _},
    mem::MaybeUninit,
    net::{TcpListener, TcpStream},
    os::fd::{AsFd, OwnedFd},
    thread,
    time::{Duration, Instant},
};

use machine::cluster::HostId;
use rustix::event::{self, EventfdFlags, PollFd, PollFlags, Timespec, epoll};

use super::{Program, Row};
use crate::{net::Stage, programs::fork};

pub const CHECKS: &[Row] = &[
    ("pollers-idle", packets_and_closed_files_cause_no_switch_to_idle_processes),
    ("pollers-woken", a_process_sees_each_ready_descriptor_at_once),
];

pub const PROGRAMS: &[Program] = &[("pollers-idle", talk_beside_idle_processes), ("pollers-woken", wake_in_each_way)];

const PROCESSES: u64 = 20;
const ROUNDS: u64 = 200;

/// The longest wait for a descriptor.
const PATIENCE: Timespec = Timespec { tv_sec: 60, tv_nsec: 0 };

fn connection(listener: &TcpListener) -> io::Result<(TcpStream, TcpStream)> {
    Ok((TcpStream::connect(listener.local_addr()?)?, listener.accept()?.0))
}

fn add(set: &OwnedFd, fd: impl AsFd) -> io::Result<()> {
    Ok(epoll::add(set, fd, epoll::EventData::new_u64(0), epoll::EventFlags::IN)?)
}

fn set_with(fd: impl AsFd) -> io::Result<OwnedFd> {
    let set = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    add(&set, fd).map(|()| set)
}

fn wait_for_set(set: &OwnedFd) -> io::Result<()> {
    Ok(epoll::wait(set, &mut [MaybeUninit::uninit()], Some(&PATIENCE)).map(drop)?)
}

/// A list with one socket has a way of its own, so the descriptor is there twice.
fn poll(fd: impl AsFd, events: PollFlags) -> io::Result<()> {
    Ok(event::poll(&mut [PollFd::new(&fd, events), PollFd::new(&fd, events)], Some(&PATIENCE)).map(drop)?)
}

/// Each idle process has a connection of its own, as those of PostgreSQL do.
fn talk_beside_idle_processes() -> io::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:7")?;
    let idle = (0..PROCESSES).map(|_| connection(&listener)).collect::<io::Result<Vec<_>>>()?;
    for (_, stream) in &idle {
        fork(|| set_with(stream).and_then(|set| wait_for_set(&set)).is_err().into());
    }
    let (mut client, mut server) = connection(&listener)?;
    for _ in 0..ROUNDS {
        File::create("file")?;
        client.write_all(b"x").and_then(|()| server.read_exact(&mut [0]))?;
    }
    println!("all have arrived");
    Ok(())
}

fn packets_and_closed_files_cause_no_switch_to_idle_processes(stage: &mut Stage, [one, _]: [HostId; 2]) {
    assert_eq!(stage.run(one, "pollers-idle"), "all have arrived\n");
    let (_, switches) = stage.cluster.trace();
    assert!(switches < ROUNDS * PROCESSES / 2, "{switches} switches");
}

/// A child waits, and this process ends the wait after a wake-up in vain.
fn wake(name: &str, wait: impl FnOnce() -> io::Result<()>, end: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let start = Instant::now();
    fork(|| {
        let result = wait();
        println!("{name}: {result:?} after {} s", start.elapsed().as_secs());
        0
    });
    thread::sleep(Duration::from_millis(500));
    File::create("file")?;
    thread::sleep(Duration::from_millis(500));
    end()?;
    thread::sleep(Duration::from_secs(2));
    Ok(())
}

fn wake_in_each_way() -> io::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:7")?;
    let (mut client, server) = connection(&listener)?;
    wake("poll", || poll(&server, PollFlags::IN), || client.write_all(b"x"))?;
    let (client, server) = connection(&listener)?;
    let set = set_with(&server)?;
    wake("an inherited set", || wait_for_set(&set), || client.shutdown(std::net::Shutdown::Write))?;
    let (reader, mut writer) = io::pipe()?;
    wake("a pipe", || poll(&reader, PollFlags::IN), || writer.write_all(b"x"))?;
    let counter = File::from(event::eventfd(0, EventfdFlags::CLOEXEC)?);
    (&counter).write_all(&(u64::MAX - 1).to_ne_bytes())?;
    wake("a full eventfd", || poll(&counter, PollFlags::OUT), || (&counter).read_exact(&mut [0; 8]))?;
    // This case comes last, because no process of the host counts as idle afterwards.
    let ((mut client, server), set) = (connection(&listener)?, epoll::create(epoll::CreateFlags::CLOEXEC)?);
    wake("a shared set", || wait_for_set(&set), || add(&set, &server).and_then(|()| client.write_all(b"x")))
}

fn a_process_sees_each_ready_descriptor_at_once(stage: &mut Stage, [one, _]: [HostId; 2]) {
    let cases = ["poll", "an inherited set", "a pipe", "a full eventfd", "a shared set"];
    assert_eq!(stage.run(one, "pollers-woken"), cases.map(|name| format!("{name}: Ok(()) after 1 s\n")).concat());
}
