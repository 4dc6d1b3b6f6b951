//! A small service that runs for real and in the simulator, from the same source.
//!
//! The service adds up numbers. It and its client use only [`Env`], so they run on tokio, files and
//! TCP, and with simulated processes, disks and networks. The simulation cuts the power of the
//! server and checks that no acknowledged number is lost.
//!
//! `cargo run --example service -p reenact-sim`

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "an example")]

use std::{io, path::Path, pin::pin, time::Duration};

use bytes::Bytes;
use env::{Delivery, Env, Open, read_exact_at, real};
use futures::future::{Either, select};
use sim::{Latency, Seed, Simulation, World, disk::CrashKeep, disk::DiskConfig};

const RECORD_BYTES: u64 = 8;

/// The service. It syncs each new total before it answers.
async fn serve(env: Env, address: String) -> io::Result<()> {
    let log = env.disk.open("totals", Open::Create).await?;
    env.disk.sync_dir("").await?;
    // A crash may leave half a record at the end, or zeros in its place.
    let (mut total, mut end) = (0, log.len().await? / RECORD_BYTES * RECORD_BYTES);
    while total == 0 && end > 0 {
        end -= RECORD_BYTES;
        total = decode(&read_exact_at(&*log, end, 8).await?)?;
    }
    log.truncate(if total == 0 { 0 } else { end + RECORD_BYTES }).await?;
    let mut listener = env.net.listen(&address).await?;
    loop {
        let mut connection = listener.accept().await?;
        while let Ok(number) = connection.receiver.recv().await {
            total += decode(&number)?;
            log.append(encode(total)).await?;
            log.sync().await?;
            if connection.sender.send(encode(total)).is_err() {
                break;
            }
        }
    }
}

/// Sends a number to the service and returns the new total. It tries again while the service is
/// down.
async fn add(env: Env, address: String, number: u64) -> io::Result<u64> {
    let mut connection = loop {
        match env.net.connect(&address, Delivery::Ordered).await {
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                env.sleep(Duration::from_millis(10)).await
            }
            result => break result?,
        }
    };
    connection.sender.send(encode(number))?;
    decode(&connection.receiver.recv().await?)
}

fn encode(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_le_bytes())
}

fn decode(bytes: &[u8]) -> io::Result<u64> {
    let bytes = bytes.try_into().map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "expected eight bytes"))?;
    Ok(u64::from_le_bytes(bytes))
}

/// Runs service and client on this machine, with files in `dir`. The service restarts after each
/// number. Returns the last total.
async fn run_for_real(dir: &Path) -> io::Result<u64> {
    // The kernel chooses a free port.
    let address = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let env: Env = real::env(dir, None)?;
    let mut total = 0;
    for number in 1..=3 {
        let service = pin!(serve(env.clone(), address.clone()));
        let client = pin!(add(env.clone(), address.clone(), number));
        total = match select(client, service).await {
            Either::Left((total, _)) => total?,
            Either::Right((error, _)) => return Err(error.expect_err("the service never returns")),
        };
    }
    Ok(total)
}

/// Runs service and client in a simulation that cuts the power of the server. Returns the sum of
/// the acknowledged numbers, and the total after a restart.
async fn run_simulated(simulation: Simulation) -> (u64, u64) {
    let address = || "server:80".to_owned();
    let server = simulation.process("server");
    server.start(move |handle| serve(handle.env(()), address()));
    let client = simulation.process("client");
    let mut acknowledged = 0;
    let mut power = simulation.stream("power");
    for number in 1..=20 {
        let delay = simulation.sleep(Duration::from_micros(power.range(500..=3_000)));
        let cut = async {
            delay.await;
            server.crash(CrashKeep::Seeded);
            server.restart();
        };
        let (answer, ()) = futures::join!(client.run(move |handle| add(handle.env(()), address(), number)), cut);
        if let Ok(Ok(_)) = answer {
            acknowledged += number;
        }
    }
    let total = client.run(move |handle| add(handle.env(()), address(), 0)).await;
    (acknowledged, total.expect("the client does not panic").expect("the service answers"))
}

/// Simulates one seed.
fn simulate(seed: u64) -> (u64, u64) {
    let disks = DiskConfig { sync: Latency::between(100_000, 1_000_000), ..DiskConfig::default() };
    World::new(Seed::new(seed)).disks(disks).run(run_simulated).expect_finished()
}

fn main() -> io::Result<()> {
    let dir = tempfile::tempdir()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    println!("for real: 1 + 2 + 3 = {}", runtime.block_on(run_for_real(dir.path()))?);
    for seed in 1..=5 {
        let (acknowledged, total) = simulate(seed);
        println!("simulated with seed {seed}: {acknowledged} acknowledged, {total} found after 20 power cuts");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_service_runs_for_real() {
        let dir = tempfile::tempdir().expect("a directory for the test");
        assert_eq!(run_for_real(dir.path()).await.expect("files and TCP work"), 6);
    }

    #[test]
    fn the_simulated_service_loses_no_acknowledged_number() {
        for seed in 1..=50 {
            let (acknowledged, total) = simulate(seed);
            // The service may have added a number whose answer was lost with the connection.
            assert!((acknowledged..=210).contains(&total), "seed {seed}: {acknowledged} acknowledged, {total} found");
            assert_eq!((acknowledged, total), simulate(seed), "seed {seed} gives the same result again");
        }
    }
}
