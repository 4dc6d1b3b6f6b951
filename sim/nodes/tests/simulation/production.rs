//! One seeded property: the same calls have the same results in the simulator and on the host's disk and network.

use std::{io, pin::pin, sync::Arc, time::Duration};

use env::{Bytes, Delivery, Env, File, Open, Stat, read_exact_at};
use futures::{
    future::{join, join_all},
    poll,
};
use sim::{Seed, World, disk::DiskConfig, seed::Stream};

const PATHS: [&str; 7] = ["a", "b", "d", "d/a", "d/e", "a/x", "none/x"];
const OPENINGS: [Open; 5] = [Open::Read, Open::Write, Open::Create, Open::CreateNew, Open::Truncate];

fn pick<T: Copy>(stream: &mut Stream, items: &[T]) -> T {
    items[stream.below(items.len() as u64) as usize]
}

fn show<T: std::fmt::Debug>(result: io::Result<T>) -> String {
    format!("{:?}", result.map_err(|error| error.kind()))
}

async fn content(file: &dyn File) -> io::Result<Bytes> {
    read_exact_at(file, 0, file.len().await? as usize).await
}

/// Begins an append, drops it, and waits until it has taken effect.
async fn abandon_append(env: &Env, file: &dyn File, data: Bytes) -> io::Result<Bytes> {
    let end = file.len().await? + data.len() as u64;
    drop(poll!(pin!(file.append(data))));
    while file.len().await? < end {
        env.sleep(Duration::from_millis(1)).await;
    }
    content(file).await
}

/// Appends through several handles at once, and returns the sorted bytes of the file.
async fn append_together(env: &Env, data: &Bytes) -> io::Result<Vec<u8>> {
    let mut files = Vec::new();
    for _ in 0..3 {
        files.push(env.disk.open("shared", Open::Create).await?);
    }
    join_all(files.iter().map(|file| file.append(data.clone()))).await.into_iter().collect::<io::Result<Vec<_>>>()?;
    let mut bytes = content(&*files[0]).await?.to_vec();
    bytes.sort_unstable();
    Ok(bytes)
}

/// Sends frames and drops the connection at once. Returns what the peer receives, and how its stream ends.
async fn send_and_close(env: &Env, address: &str, frames: Vec<Bytes>) -> io::Result<(Vec<Bytes>, io::ErrorKind)> {
    let mut listener = env.net.listen(address).await?;
    let (there, here) = join(env.net.connect(address, Delivery::Ordered), listener.accept()).await;
    let (there, mut here, mut received) = (there?, here?, Vec::new());
    frames.into_iter().try_for_each(|frame| there.sender.send(frame))?;
    drop(there);
    loop {
        match here.receiver.recv().await {
            Ok(frame) => received.push(frame),
            Err(error) => return Ok((received, error.kind())),
        }
    }
}

/// Makes random calls, and returns a line for each.
async fn exercise(env: Env, seed: u64, address: &str) -> Vec<String> {
    let (stream, disk) = (&mut Seed::new(seed).stream(), &env.disk);
    let mut file: Arc<dyn File> = disk.open("first", Open::Create).await.expect("the disk works");
    let mut lines = Vec::new();
    for _ in 0..60 {
        let (path, other, offset) = (pick(stream, &PATHS), pick(stream, &PATHS), stream.below(40));
        let data = Bytes::from(vec![b'a' + stream.below(26) as u8; 1 + stream.below(9) as usize]);
        let (call, is_file) = (stream.below(16), matches!(disk.stat(path).await, Ok(Some(Stat::File(_)))));
        let result = match call {
            0..=2 => {
                let how = pick(stream, &OPENINGS);
                show(disk.open(path, how).await.map(|opened| (how != Open::Read).then(|| file = opened)))
            }
            3 => show(disk.create_dir(path).await),
            4 => show(disk.list(path).await),
            5 if is_file => show(disk.rename(path, other).await),
            6 => show(disk.remove(path).await),
            7 => show(disk.remove_dir(path).await),
            8 => show(disk.stat(path).await),
            9 => show(file.write_at(offset, data).await),
            10 => show(file.append(data).await),
            11 => show(file.truncate(offset).await),
            12 => show(abandon_append(&env, &*file, data).await),
            13 => show(append_together(&env, &data).await),
            14 => show(send_and_close(&env, address, vec![data; offset as usize]).await),
            _ => show(file.read_at(offset, usize::MAX).await),
        };
        lines.push(format!("call {call} on {path} and {other}: {result}"));
    }
    lines
}

#[test]
fn the_simulator_agrees_with_production() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    for seed in 1..=40 {
        let simulated = World::new(Seed::new(seed)).run(move |simulation| async move {
            simulation.process("p").run(move |handle| exercise(handle.env(()), seed, "p")).await
        });
        let simulated = simulated.expect_finished().expect("the process ends");
        let directory = tempfile::tempdir().expect("a temporary folder");
        let real = runtime.block_on(async {
            let env = env::real::env(directory.path(), None).expect("the folder is usable");
            let free = std::net::TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr()).expect("a free port");
            exercise(env, seed, &free.to_string()).await
        });
        assert_eq!(simulated.len(), real.len());
        simulated.iter().zip(&real).for_each(|(simulated, real)| assert_eq!(simulated, real, "seed {seed}"));
    }
}

#[test]
fn a_killed_peer_shows_both_ends_that_linux_has() {
    let ends = (1..=20).map(|seed| {
        let outcome = World::new(Seed::new(seed)).run(|simulation| async move {
            let server = simulation.process("server");
            server.start(|handle| async move {
                let env: Env = handle.env(());
                let _connection = env.net.listen("server").await?.accept().await?;
                std::future::pending::<io::Result<()>>().await
            });
            let client = simulation.process("client");
            let end = client.run(|handle| async move {
                let env: Env = handle.env(());
                env.sleep(Duration::from_millis(10)).await;
                let mut connection = env.net.connect("server", Delivery::Ordered).await.expect("the server listens");
                connection.receiver.recv().await.expect_err("the server sends nothing").kind()
            });
            let kill = async {
                simulation.sleep(Duration::from_secs(1)).await;
                server.kill();
            };
            join(end, kill).await.0.expect("the client ends")
        });
        outcome.expect_finished()
    });
    let ends: std::collections::BTreeSet<_> = ends.collect();
    assert_eq!(ends, [io::ErrorKind::UnexpectedEof, io::ErrorKind::ConnectionReset].into());
}

#[test]
fn a_failed_append_can_leave_a_part_as_on_linux() {
    let lengths = (1..=30).map(|seed| {
        let outcome = World::new(Seed::new(seed)).run(|simulation| async move {
            let process = simulation.process("p");
            process.disk().set_config(DiskConfig { capacity_bytes: 9, ..process.disk().config() });
            let length = process.run(|handle| async move {
                let env: Env = handle.env(());
                let file = env.disk.open("log", Open::Create).await?;
                file.append("0123456789".into()).await.expect_err("the disk is too small");
                file.len().await
            });
            length.await.expect("the process ends").expect("the file is readable")
        });
        outcome.expect_finished()
    });
    let lengths: Vec<u64> = lengths.collect();
    assert!(lengths.contains(&0) && lengths.iter().any(|length| (1..10).contains(length)), "{lengths:?}");
}
