//! Tests what large systems need: many threads and files, high limits, reserved space, multicast between machines, and
//! extended attributes.

use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket},
    thread,
    time::Duration,
};

use machine::{cluster::HostId, disk::DiskModel};
use rustix::{
    fs::{FallocateFlags, XattrFlags},
    process::{Resource, Rlimit},
};

use super::{Program, Row};
use crate::net::Stage;

pub const CHECKS: &[Row] = &[
    ("large-threads", a_message_wakes_one_of_two_thousand_threads),
    ("large-files", files_and_reserved_space_take_no_room_in_the_model),
    ("large-groups", a_datagram_for_a_group_reaches_its_members_on_other_hosts),
    ("large-attributes", attributes_survive_a_power_loss),
];

pub const PROGRAMS: &[Program] = &[
    ("large-threads", echo_in_threads),
    ("large-files", use_files),
    ("large-member", wait_for_group),
    ("large-announcer", announce),
    ("large-attributes", count_in_attribute),
];

const THREADS: u64 = 2_000;

fn echo_in_threads() -> io::Result<()> {
    let (listener, mut clients) = (TcpListener::bind("127.0.0.1:7")?, Vec::new());
    for _ in 0..THREADS {
        clients.push(TcpStream::connect("127.0.0.1:7")?);
        let (stream, _) = listener.accept()?;
        // Together, the stacks are larger than the memory of the machine.
        thread::Builder::new().stack_size(8 << 20).spawn(move || {
            let mut byte = [0];
            (&stream).read_exact(&mut byte).and_then(|()| (&stream).write_all(&byte))
        })?;
    }
    clients.iter_mut().try_for_each(|client| client.write_all(b"x").and_then(|()| client.read_exact(&mut [0])))?;
    println!("all have answered");
    Ok(())
}

fn a_message_wakes_one_of_two_thousand_threads(stage: &mut Stage, [one, _]: [HostId; 2]) {
    assert_eq!(stage.run(one, "large-threads"), "all have answered\n");
    let (_, switches) = stage.cluster.trace();
    assert!(switches < 50 * THREADS, "{switches} switches");
}

fn use_files() -> io::Result<()> {
    let wanted = Rlimit { current: Some(123_880), maximum: Some(123_880) };
    rustix::process::setrlimit(Resource::Nofile, wanted)?;
    println!("{}", rustix::process::getrlimit(Resource::Nofile) == wanted);
    for _ in 0..34_000 {
        File::create("file").and_then(|file| std::os::unix::fs::fchown(file, Some(5), None))?;
        fs::remove_file("file")?;
    }
    let reserve = |name, bytes| {
        rustix::fs::fallocate(File::create(name)?, FallocateFlags::empty(), 0, bytes).map_err(io::Error::from)
    };
    reserve("space", 60 << 30)?;
    println!("{} GiB", fs::metadata("space")?.len() >> 30);
    println!("{:?}", reserve("more", 60 << 30).map_err(|error| error.kind()));
    Ok(())
}

fn files_and_reserved_space_take_no_room_in_the_model(stage: &mut Stage, [one, _]: [HostId; 2]) {
    stage.cluster.limits.space = Some(64 << 20);
    assert_eq!(stage.run(one, "large-files"), "true\n60 GiB\nErr(StorageFull)\n");
    stage.cluster.sync_disk(one);
    stage.cluster.lose_power(one, DiskModel::Ext4, 0).expect("the disk can be laid out");
    stage.cluster.power_on(one);
    let space = stage.cluster.real_path(one, "space".as_ref()).expect("it is on the disk");
    assert_eq!(fs::metadata(space).expect("the file survives").len(), 60 << 30);
    // Only the network makes the traces of the seeds differ.
    stage.run(one, "wire-asker");
}

const GROUP: Ipv4Addr = Ipv4Addr::new(239, 1, 2, 3);

fn wait_for_group() -> io::Result<()> {
    let socket = UdpSocket::bind("0.0.0.0:7000")?;
    socket.join_multicast_v4(&GROUP, &Ipv4Addr::UNSPECIFIED)?;
    loop {
        let mut byte = [0];
        let (_, from) = socket.recv_from(&mut byte)?;
        println!("{} from {}", byte[0], from.ip());
    }
}

/// The first datagram stays on this host.
fn announce() -> io::Result<()> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    (0..2).try_for_each(|hops| {
        socket.set_multicast_ttl_v4(hops.into()).and(socket.send_to(&[hops], (GROUP, 7000))).map(drop)
    })
}

fn a_datagram_for_a_group_reaches_its_members_on_other_hosts(stage: &mut Stage, [one, two]: [HostId; 2]) {
    let members = [one, two].map(|host| stage.start(host, "large-member"));
    for is_cut in [false, true] {
        stage.cluster.wire.link(one, two).cut = is_cut;
        stage.pass(Duration::from_millis(100), None);
        assert_eq!(stage.run(one, "large-announcer"), "");
        stage.pass(Duration::from_millis(100), None);
    }
    assert_eq!(stage.output(members[0]), "0 from 10.0.0.1\n1 from 10.0.0.1\n".repeat(2));
    assert_eq!(stage.output(members[1]), "1 from 10.0.0.1\n");
}

fn count_in_attribute() -> io::Result<()> {
    File::options().create(true).append(true).open("file")?;
    for path in ["file", "."] {
        let mut count = [0];
        let _ = rustix::fs::getxattr(path, "user.count", &mut count);
        print!("{} ", count[0]);
        rustix::fs::setxattr(path, "user.count", &[count[0] + 1], XattrFlags::empty())?;
    }
    Ok(())
}

fn attributes_survive_a_power_loss(stage: &mut Stage, [one, two]: [HostId; 2]) {
    for expected in ["0 0 ", "1 1 ", "2 2 "] {
        assert_eq!([one, two].map(|host| stage.run(host, "large-attributes")), [expected; 2]);
        stage.cluster.lose_power(one, DiskModel::Kill, 0).expect("the disk can be laid out");
        stage.cluster.power_on(one);
    }
    stage.run(one, "wire-asker");
}
