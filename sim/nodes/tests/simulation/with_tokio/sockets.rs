//! Tests that restarts and network faults reach madsim's sockets.

use std::io;

use env::Env;
use harness::plan::{Endpoint, Nanos, Sides};
use madsim::{
    net::{TcpListener, TcpStream},
    task::spawn,
    time::{sleep, timeout},
};
use sim::{
    cluster::{Cluster, Me, Script, check},
    runner::Action,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{Fact, PAUSE, SECOND};

/// Sends numbers to each client. A broken server stays silent after a restart.
async fn server(env: Env<Fact>, is_sound: bool) -> io::Result<()> {
    let is_silent = !is_sound && env.disk.stat("started").await?.is_some();
    env.disk.create_dir("started").await?;
    env.disk.sync_dir("").await?;
    let listener = TcpListener::bind("0.0.0.0:7000").await?;
    loop {
        let (mut stream, _) = listener.accept().await?;
        spawn(async move {
            while !is_silent && stream.write_u64(1).await.and(stream.flush().await).is_ok() {
                sleep(PAUSE).await;
            }
        });
    }
}

async fn client(env: Env<Fact>, _: Me) {
    loop {
        sleep(PAUSE).await;
        let Ok(mut stream) = TcpStream::connect("server:7000").await else { continue };
        while let Ok(Ok(number)) = timeout(2 * SECOND, stream.read_u64()).await {
            env.emit(Fact::Got { number });
        }
    }
}

fn cluster(is_sound: bool) -> Cluster<Fact> {
    let cluster = super::with_any_fact().node("server", move |env, _| server(env, is_sound));
    cluster.clients("user", 1, client).recovers_within(20 * SECOND)
}

#[test]
fn no_byte_crosses_a_blocked_link() {
    let (server, user, lasting) = (Endpoint::new("server"), Endpoint::new("user-1"), Some(Nanos::secs(4)));
    let sides = Sides(vec![vec![server.clone()], vec![user.clone()]]);
    for (fault, status) in [
        (Action::Isolate { node: harness::plan::Node::new("server"), lasting }, 0),
        (Action::Partition { sides, symmetric: true, lasting }, 0),
        (Action::Cut { from: server.clone(), to: user.clone(), lasting }, 0),
        (Action::Cut { from: user, to: server, lasting }, 1),
    ] {
        // The restart must neither end the fault, nor release the bytes that it holds.
        let write = move |plan: &mut Script| {
            plan.wait(SECOND).step(fault.clone()).wait(SECOND).power_loss("server", PAUSE).wait(3 * SECOND);
            plan.pause("server", PAUSE);
        };
        let is_blocked = |time| (SECOND + PAUSE..5 * SECOND).contains(&time);
        let cluster = cluster(true).scenario("block", write);
        let cluster = cluster.invariant("blocked", || (), move |(), it| it.fact.and(check!(!is_blocked(it.time))));
        cluster.test_command("run block --seeds 1..2", status, if status == 0 { "2 pass" } else { "blocked/violated" });
    }
}

#[test]
fn a_server_keeps_its_name_and_must_answer_after_a_restart() {
    cluster(true).test_command("run --seeds 1..30", 0, "30 runs");
    cluster(false).test_command("run --seeds 1..30 --fail-fast --jobs 1", 1, "recovers/no-progress");
}

#[test]
fn steps_that_cannot_reach_the_sockets_are_named_and_not_drawn() {
    let line = "not checked: the steps slow-link, lossy, filter, reset, forget, which cannot reach madsim's sockets";
    cluster(true).test_command("run --seed 1", 0, line);
    let corpus = tempfile::tempdir().expect("a temporary folder");
    let fuzz = format!("fuzz --seeds 1..200 --corpus {}", corpus.path().display());
    cluster(true).test_command(&fuzz, 0, line);

    let (from, to, delay) = (Endpoint::new("server"), Endpoint::new("user-1"), Nanos::secs(1));
    let slow = Action::SlowLink { from, to, delay, lasting: Some(delay) };
    let cluster = cluster(true).scenario("slow", move |plan| _ = plan.wait(SECOND).step(slow.clone()));
    cluster.test_command("run slow --seed 1", 3, line);
}
