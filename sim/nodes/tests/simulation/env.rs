//! The contract tests of the crate `env`, run on the simulated disk and network.

use std::{future::Future, io};

use bytes::Bytes;
use env::{Delivery, Env, contract};
use futures::future::join;
use sim::{Handle, Seed, World};

/// Runs `test` in a process of each of five simulations.
fn run<F>(test: fn(Env) -> F)
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    for seed in 1..=5 {
        let world = World::new(Seed::new(seed));
        let outcome = world.run(move |simulation| async move {
            simulation.process("p").run(move |handle| test(handle.env(()))).await
        });
        assert_eq!(outcome.expect_finished(), Ok(Ok(())), "seed {seed}");
    }
}

#[test]
fn the_simulated_disk_keeps_the_contract() {
    run(|env| contract::check_disk(env.disk));
}

#[test]
fn the_simulated_network_keeps_the_contract() {
    run(|env| async move { contract::check_net(env.net, "server").await });
}

#[test]
fn a_simulated_reset_keeps_the_contract() {
    let outcome = World::new(Seed::new(1)).run(|simulation| async move {
        let (process, fabric) = (simulation.process("p"), simulation.fabric());
        let id = process.id();
        process
            .run(move |handle| {
                let fabric = fabric.clone();
                async move {
                    let (env, last): (Env, _) = (handle.env(()), Bytes::from_static(b"last"));
                    let mut listener = env.net.listen("p").await?;
                    let (there, here) = join(env.net.connect("p", Delivery::Ordered), listener.accept()).await;
                    let there = there?;
                    there.sender.send(last.clone())?;
                    fabric.reset(id, id);
                    io::Result::Ok(contract::check_reset(here?, &last).await)
                }
            })
            .await
            .map_err(|exit| format!("{exit:?}"))
    });
    let checked = outcome.expect_finished().expect("the process ends").expect("both sides connect");
    assert_eq!(checked, Ok(()));
}

#[test]
fn an_unreadable_io_count_heals() {
    async fn written(handle: Handle) -> Result<u64, io::ErrorKind> {
        let env: Env = handle.env(());
        env.io_stats.task_io_bytes().map(|bytes| bytes.written).map_err(|error| error.kind())
    }
    let outcome = World::new(Seed::new(1)).run(|simulation| async move {
        let process = simulation.process("p");
        process.disk().set_io_stats_fail(true);
        let unreadable = process.run(written).await;
        process.disk().heal();
        (unreadable, process.run(written).await)
    });
    assert_eq!(outcome.expect_finished(), (Ok(Err(io::ErrorKind::NotFound)), Ok(Ok(0))));
}
