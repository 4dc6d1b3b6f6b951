//! Checks that reseeding one source of variation changes only what that source decides, and that unrelated activity
//! changes none of it.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read as _},
    net::UdpSocket,
    sync::Mutex,
    thread,
    time::{Duration, UNIX_EPOCH},
};

use machine::{
    disk::DiskModel,
    kernel::{
        EPOCH_NS,
        sources::{Seeds, Source},
    },
};

use crate::net::Stage;

/// The prefix of this module's jobs. The name of a source to reseed may follow, or [`NEIGHBOUR`].
pub const JOB: &str = "sources ";

/// The variant of the job in which the same program first runs on an additional machine.
const NEIGHBOUR: &str = "neighbour";

/// The name of the program that [`probe`] implements.
pub const PROBE: &str = "sources-probe";

pub fn each_source_varies_alone() -> Vec<String> {
    let observe = |variant: &str| -> BTreeMap<String, String> {
        let answer = machine::run_isolated(&format!("{JOB}{variant}"), &[]).expect("the job runs");
        answer.lines().filter_map(|line| line.split_once(' ')).map(|(name, seen)| (name.into(), seen.into())).collect()
    };
    let plain = observe("");
    let mut problems = Vec::new();
    for variant in Source::ALL.iter().map(|source| format!("{source:?}")).chain([NEIGHBOUR.to_owned()]) {
        let mut changed = observe(&variant);
        changed.retain(|source, seen| plain.get(source) != Some(seen));
        let expected = (variant != NEIGHBOUR).then_some(&variant);
        if !changed.keys().eq(expected) {
            problems.push(format!("{variant} changed {changed:?} of {plain:?}"));
        }
    }
    problems
}

/// Runs the probe in an isolated process. The answer has a line for each source, with what that source decided.
pub fn control(variant: &str) {
    let mut stage = Stage::new(0);
    if let Some(source) = Source::ALL.iter().find(|source| format!("{source:?}") == variant) {
        stage.cluster.set_seeds(Seeds::new(0).reseeded(*source, 1));
    }
    stage.cluster.set_date(EPOCH_NS);
    stage.cluster.host("receiver").expect("the cluster has space");
    if variant == NEIGHBOUR {
        let neighbour = stage.cluster.host(NEIGHBOUR).expect("the cluster has space");
        stage.run(neighbour, PROBE);
    }

    let host = stage.cluster.host("probe").expect("the cluster has space");
    stage.cluster.wire.log = Some(Vec::new());
    let output = stage.run(host, PROBE);
    let delays: Vec<u64> =
        stage.cluster.wire.log.iter().flatten().map(|packet| packet.ended_ns - packet.sent_ns).collect();

    let past = stage.cluster.past(host).expect("there are no volumes");
    let now_ns = stage.cluster.now_ns();
    let survivors = [1, 2, 3, 4].map(|draw| {
        stage.cluster.rewind(host, (&past, now_ns), DiskModel::Posix, draw).expect("the disk can be replaced");
        let disk = stage.cluster.real_path(host, "".as_ref()).expect("the machine has a disk");
        ('a'..='p').filter(|name| disk.join(name.to_string()).exists()).collect::<String>()
    });
    machine::answer(&format!("{output}Network {delays:?}\nDisk {survivors:?}"));
}

/// Uses every source of variation, and prints what it can see of them.
pub fn probe() -> io::Result<()> {
    // Once any machine has used a socket, a `close` soon gives the harness a turn, which ends in a new choice of a
    // thread. This waits for the turn that the start of the program causes.
    thread::sleep(Duration::from_millis(1));
    let order = &Mutex::new(String::new());
    let work = |name: char| {
        for _ in 0..8 {
            order.lock().expect("no thread panics").push(name);
            thread::yield_now();
        }
        let mut bytes = [0; 4];
        File::open("/dev/urandom")?.read_exact(&mut bytes).map(|()| bytes)
    };
    let bytes =
        thread::scope(|scope| ['a', 'b', 'c'].map(|name| scope.spawn(move || work(name))).map(|thread| thread.join()));
    println!("ThreadOrder {order:?}\nRandomBytes {bytes:?}");

    for name in 'a'..='p' {
        File::create(name.to_string())?;
    }
    println!("DirectoryOrder {:?}", fs::read_dir(".")?.flatten().map(|entry| entry.file_name()).collect::<Vec<_>>());
    println!("Clock {:?}", UNIX_EPOCH.elapsed().map(|time| time.as_secs()));

    let socket = UdpSocket::bind("0.0.0.0:0")?;
    println!("Ports {}", socket.local_addr()?.port());
    for _ in 0..4 {
        socket.send_to(b"x", "10.0.0.1:9")?;
        thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}
