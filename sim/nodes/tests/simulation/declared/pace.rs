//! Tests that a slow system gets the same verdicts as a quick one, and that faults respect its limits.

use std::{collections::BTreeSet, io, time::Duration};

use env::{Delivery, Env, Open};
use sim::cluster::{Cluster, Me, check};

use super::{SECOND, replicas::only};

env::facts! {
    /// The node has begun its start.
    Began "began" {},
    /// The node has finished its start.
    Serves "serves" {},
    /// The node is still at work.
    Beat "beat" {},
}

/// A register that replies after `delay`. If `is_late_reply_wrong`, a reply that took seconds has another value.
fn register(delay: fn(u64) -> Duration, is_late_reply_wrong: bool) -> Cluster<Fact> {
    let server = move |env: Env<Fact>, me: Me| async move {
        let (mut listener, mut value) = (env.net.listen(&me.name).await?, String::new());
        for count in 1.. {
            let mut connection = listener.accept().await?;
            let Ok(request) = connection.receiver.recv().await else { continue };
            if !request.is_empty() {
                value = String::from_utf8_lossy(&request).into_owned();
            }
            let (clock, delay) = (env.clone(), delay(count));
            let reply = if is_late_reply_wrong && delay > SECOND { "99999".to_owned() } else { value.clone() };
            env.spawn("reply", async move {
                clock.sleep(delay).await;
                let _ = connection.sender.send(reply.into());
            });
        }
        io::Result::Ok(())
    };
    async fn ask(env: &Env<Fact>, request: String) -> io::Result<Option<u64>> {
        let mut connection = env.net.connect("server", Delivery::Ordered).await?;
        connection.sender.send(request.into())?;
        Ok(String::from_utf8_lossy(&connection.receiver.recv().await?).parse().ok())
    }
    only(Cluster::new().node("server", server), "note").keys(1).linearizable(
        2,
        |env, _| env,
        |env, _| Box::pin(ask(env, String::new())),
        |env, _, value| Box::pin(async move { ask(env, value.to_string()).await.map(drop) }),
    )
}

#[test]
fn a_late_reply_is_checked() {
    let delay = |count| if count % 5 == 0 { 9 * SECOND } else { Duration::ZERO };
    register(delay, false).test_command("run --seeds 1..5", 0, "5 runs");
    register(delay, true).test_command("run --seeds 1..5", 1, "linearizable/");
}

#[test]
fn a_server_may_be_slow_but_not_silent() {
    register(|_| 7 * SECOND, false).test_command("run --seeds 1..3", 0, "3 runs");
    let stalls = |count| if count > 3 { 10_000 * SECOND } else { Duration::ZERO };
    register(stalls, false).test_command("run --seeds 1..3", 1, "recovers/no-progress");
}

#[test]
fn a_call_must_return_unless_a_fault_excuses_it() {
    let delay = |count| if count == 4 { 10_000 * SECOND } else { Duration::ZERO };
    let cluster = || {
        register(delay, false)
            .scenario("calm", |plan| _ = plan.wait(100 * SECOND).pause("server", SECOND))
            .scenario("pause", |plan| _ = plan.wait(SECOND).pause("server", SECOND))
    };
    cluster().test_command("run calm --seed 1", 1, "recovers/no-answer");
    cluster().test_command("run pause --seed 1", 0, "calls that never returned");
}

#[test]
fn the_first_seeds_find_a_server_that_ignores_rare_requests() {
    let delay = |count| if count % 200 == 0 { 10_000 * SECOND } else { Duration::ZERO };
    register(delay, false).test_command("run --seeds 1..5", 1, "recovers/no-answer");
}

async fn beat(env: Env<Fact>) {
    loop {
        env.sleep(SECOND).await;
        env.emit(Fact::Beat {});
    }
}

/// Three nodes that take `start` to become ready, of which at most one may be starting again at any time.
fn slow_starters(start: Duration, serves_again: bool) -> Cluster<Fact> {
    let node = move |env: Env<Fact>, me: Me| async move {
        env.emit(Fact::Began {});
        env.sleep(start).await;
        if serves_again || me.release == "old" {
            env.emit(Fact::Serves {});
        }
        beat(env).await;
    };
    Cluster::new().nodes("node", 3..=3, node).releases(["old", "new"]).ready("node", "serves").invariant(
        "quorum",
        || (BTreeSet::new(), BTreeSet::new()),
        |(have_served, starting), event| {
            match event.fact? {
                Fact::Began {} if have_served.contains(event.node) => starting.insert(event.node),
                Fact::Serves {} => have_served.insert(event.node) | starting.remove(event.node),
                _ => false,
            };
            check!(starting.len() <= 1, "{starting:?} are out")
        },
    )
}

#[test]
fn a_rolling_upgrade_waits_for_each_node() {
    let cluster = |serves_again| {
        slow_starters(12 * SECOND, serves_again).scenario("roll", |plan| _ = plan.on("beat").upgrade("new"))
    };
    cluster(true).test_command("run roll --seeds 1..3", 0, "3 runs");
    cluster(false).test_command("run roll --seed 1", 1, "recovers/never-ready");
}

#[test]
fn faults_take_no_more_nodes_out_than_declared() {
    let cluster = || only(slow_starters(3 * SECOND, true), "power-loss");
    cluster().test_command("run --seeds 1..60 --fail-fast --jobs 1", 1, "quorum/violated");
    cluster().at_most_out(1).test_command("run --seeds 1..60", 0, "60 runs");

    let both = |plan: &mut sim::cluster::Script| {
        plan.on("beat").wait(SECOND).power_loss("node-1", SECOND).power_loss("node-2", SECOND);
    };
    cluster().at_most_out(1).scenario("both", both).test_command("run both --seed 1", 3, "`at_most_out` forbids");
}

#[test]
fn a_property_may_not_fall_silent() {
    let cluster = |beats_again: bool| {
        let node = move |env: Env<Fact>, _| async move {
            let is_first = env.disk.open("started", Open::CreateNew).await.is_ok();
            env.disk.sync_dir("").await.expect("the disk has no errors");
            env.emit(Fact::Serves {});
            if beats_again || is_first {
                beat(env).await;
            }
            std::future::pending::<()>().await;
        };
        Cluster::new()
            .node("backup", node)
            .eventually("beats", || (), |(), event| matches!(event.fact?, Fact::Beat {}).then_some(Ok(())))
            .scenario("restart", |plan| _ = plan.on("beat").power_loss("backup", SECOND))
    };
    cluster(true).test_command("run restart --seeds 1..3", 0, "3 runs");
    cluster(false).test_command("run restart --seeds 1..3", 1, "beats/silent");
}

#[test]
fn a_rollback_does_not_hide_a_node_that_is_stuck() {
    let cluster = slow_starters(SECOND, false);
    let cluster = cluster.scenario("back", |plan| _ = plan.on("beat").upgrade("new").upgrade("old"));
    cluster.test_command("run back --seed 1", 1, "recovers/never-ready");
}

#[test]
fn random_plans_let_a_slow_timeout_expire() {
    let cluster = |is_sound: bool| {
        let node = move |env: Env<Fact>, _| async move {
            loop {
                if env.timeout(45 * SECOND, env.disk.sync_dir("")).await.is_none() && !is_sound {
                    return Err::<(), _>("the disk is gone");
                }
                env.emit(Fact::Beat {});
                env.sleep(SECOND).await;
            }
        };
        let cluster = Cluster::new().node("server", node);
        only(cluster.invariant("beats", || (), |(), event| event.fact.and(check!(true))), "hang-disk")
    };
    cluster(true).test_command("run --seeds 1..100", 0, "100 runs");
    cluster(false).test_command("run --seeds 1..100 --fail-fast --jobs 1", 1, "the disk is gone");
}

#[test]
fn a_node_must_listen_again_although_the_others_work() {
    let cluster = |listens_again: bool| {
        let node = move |env: Env<Fact>, me: Me| async move {
            let _listener =
                if listens_again || me.release == "old" { env.net.listen(&me.name).await.ok() } else { None };
            beat(env).await;
        };
        Cluster::new()
            .nodes("node", 2..=2, node)
            .releases(["old", "new"])
            .invariant("any", || (), |(), event| event.fact.and(check!(true)))
            .scenario("roll", |plan| _ = plan.on("beat").upgrade("new"))
    };
    cluster(true).test_command("run roll --seed 1", 0, "1 pass");
    cluster(false).test_command("run roll --seed 1", 1, "node-1 did not listen");
}

#[test]
fn the_last_release_meets_the_files_of_the_first() {
    let cluster = |reads_all: bool| {
        let node = move |env: Env<Fact>, me: Me| async move {
            env.disk.open(&me.release, Open::Create).await?;
            assert!(reads_all || me.release != "3" || env.disk.stat("1").await?.is_none(), "the format is too old");
            beat(env).await;
            io::Result::Ok(())
        };
        let cluster = Cluster::new().node("server", node).releases(["1", "2", "3"]);
        cluster.invariant("any", || (), |(), event| event.fact.and(check!(true)))
    };
    cluster(true).test_command("run --seeds 1..2", 0, "4 pass");
    cluster(false).test_command("run --seeds 1..2", 1, "the format is too old");
}

#[test]
fn the_power_fails_in_work_that_a_slow_timer_begins() {
    let cluster = |is_sound: bool| {
        let node = move |env: Env<Fact>, _| async move {
            assert!(is_sound || env.disk.stat("half-done").await?.is_none(), "a compaction was cut short");
            for second in 1_u64.. {
                env.sleep(SECOND).await;
                env.emit(Fact::Beat {});
                if second.is_multiple_of(45) {
                    env.disk.open("half-done", Open::Create).await?;
                    env.disk.sync_dir("").await?;
                    env.emit(Fact::Began {});
                    env.disk.remove("half-done").await?;
                    env.disk.sync_dir("").await?;
                }
            }
            io::Result::Ok(())
        };
        Cluster::new().node("server", node).invariant("any", || (), |(), event| event.fact.and(check!(true)))
    };
    cluster(true).test_command("run --seeds 1..60", 0, "60 runs");
    cluster(false).test_command("run --seeds 1..200 --fail-fast", 1, "a compaction was cut short");
}
