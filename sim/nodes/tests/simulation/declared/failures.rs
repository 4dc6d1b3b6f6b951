//! Tests which exits are excused, and what a saved failure knows about itself.

use std::{fs, path::PathBuf, time::Duration};

use env::{Env, Open, Stat};
use failpoints::point;
use futures::FutureExt as _;
use harness::{
    invocation::SelectedTest,
    plan::{Nanos, On},
};
use sim::cluster::{Cluster, Event, Me, Script, check};

use super::{Fact, SECOND, plain, serve, site, with_clients};

/// Adds a node that exits with `error`, at `delay` after its failpoint has returned.
fn exiting(delay: Duration, error: &'static str) -> Cluster<Fact> {
    let node = move |env: Env<Fact>, _| async move {
        while point!(env.points, site::BEFORE_STORE).await.is_none() {
            env.sleep(SECOND / 10).await;
        }
        env.sleep(delay).await;
        Err::<(), _>(error)
    };
    plain().node("worker", node).failpoints(site::TABLE).scenario("error", |plan| {
        plan.on("stored").failpoint("worker", "before-store", "1*return").wait(20 * SECOND).expect("stored");
    })
}

#[test]
fn an_injected_error_excuses_only_itself() {
    let run = "run error --seed 1";
    let quote = "excused an exit of `worker` after an injected error: gave up";
    exiting(Duration::ZERO, "gave up").test_command(run, 0, quote);
    exiting(9 * SECOND, "before-store failed").test_command(run, 0, "injected error: before-store failed");
    exiting(9 * SECOND, "gave up").test_command(run, 1, "gave up");
    exiting(Duration::ZERO, "the index is corrupt").test_command(run, 1, "the index is corrupt");
}

#[test]
fn panics_at_two_places_are_two_failures() {
    let node = |env: Env<Fact>, _| async move {
        env.sleep(SECOND).await;
        if env.rng.below(2) == 0 {
            std::hint::black_box(None::<()>).unwrap();
        }
        std::hint::black_box(None::<()>).unwrap();
    };
    let cluster = plain().node("worker", node).scenario("idle", |plan| _ = plan.expect("never"));
    // The second of two lines about failures follows the first one's command.
    cluster.test_command("run idle --seeds 1..10", 1, ".toml\n  FAIL process-panics");
}

#[test]
fn a_plan_runs_only_on_its_own_test() {
    let directory = tempfile::tempdir().expect("a temporary folder");
    let own = format!("simulation: {}: declared::failures::a_plan_runs_only_on_its_own_test", file!());
    for (name, status, text) in
        [(&*own, 0, "pass"), ("other: tests/sim.rs: simulate", 2, &*format!("tests = \"{own}\""))]
    {
        let path = directory.path().join("plan.toml");
        let plan = format!("reenact = 1\ntests = '{name}'\nscenario = 'hand-written'\nseed = '1'\nsteps = []\n");
        fs::write(&path, plan).expect("the folder is writable");
        plain().test_command(&format!("replay {}", path.display()), status, text);
    }
}

/// Returns a directory that is the same in each process of a test.
fn empty_directory(name: &str) -> PathBuf {
    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
    if SelectedTest::current().is_none() && path.exists() {
        fs::remove_dir_all(&path).expect("an earlier test has left it");
    }
    path
}

#[test]
fn a_slower_start_is_no_fix() {
    let cluster = |start: Duration, is_fixed: bool| {
        // The bug: a restart deletes the keys.
        let server = move |env: Env<Fact>, me: Me| async move {
            env.sleep(start).await;
            for name in env.disk.list("").await?.iter().filter(|_| !is_fixed) {
                env.disk.remove(name).await?;
            }
            serve(env, me).await
        };
        with_clients(Cluster::new().node("server", server))
            .scenario("loss", |plan| _ = plan.wait(SECOND).power_loss("server", SECOND))
    };
    let out = empty_directory("a_slower_start_is_no_fix");
    let (run, replay) = (format!("run loss --seed 1 --out {}", out.display()), out.join("loss-1.toml"));
    cluster(Duration::ZERO, false).test_command(&run, 1, "no-order");
    let kept = out.join("kept.toml");
    let shrink = format!("shrink {} -o {}", replay.display(), kept.display());
    cluster(Duration::ZERO, false).test_command(&shrink, 0, "kept.toml");
    let replay = format!("replay {}", kept.display());
    cluster(Duration::ZERO, true).test_command(&replay, 0, "pass");
    cluster(20 * SECOND, false).test_command(&replay, 3, "before its first fault");
}

#[test]
fn a_narrower_window_is_no_fix() {
    // The bug: a number is reported before it is durable, by this much more than the time of a sync.
    let cluster = |window: Option<Duration>| {
        let server = move |env: Env<Fact>, _| async move {
            let file = env.disk.open("count", Open::Create).await?;
            env.disk.sync_dir("").await?;
            let Some(Stat::File(mut bytes)) = env.disk.stat("count").await? else { unreachable!() };
            while bytes < u64::MAX {
                bytes += 1;
                if let Some(window) = window {
                    env.emit(Fact::Stored { bytes });
                    env.sleep(window).await;
                }
                file.append("x".into()).await?;
                file.sync().await?;
                if window.is_none() {
                    env.emit(Fact::Stored { bytes });
                }
                env.sleep(SECOND / 100).await;
            }
            std::io::Result::Ok(())
        };
        let grows = |last: &mut u64, event: Event<'_, Fact>| {
            let Fact::Stored { bytes } = *event.fact? else { return None };
            check!(bytes > std::mem::replace(last, bytes))
        };
        let loss = |plan: &mut Script| _ = plan.wait(SECOND).wait_up_to(SECOND).power_loss("server", SECOND);
        Cluster::new().node("server", server).invariant("grows", || 0, grows).scenario("loss", loss)
    };
    let out = empty_directory("a_narrower_window_is_no_fix");
    let (found, kept) = (out.join("loss-1.toml"), out.join("kept.toml"));
    cluster(Some(SECOND)).test_command(&format!("run loss --seed 1 --out {}", out.display()), 1, "grows");
    cluster(Some(SECOND)).test_command(&format!("shrink {} -o {}", found.display(), kept.display()), 0, "kept.toml");
    cluster(Some(Duration::ZERO)).test_command(&format!("replay {}", kept.display()), 1, "grows");
    cluster(None).test_command(&format!("replay {}", kept.display()), 0, "pass");
}

#[test]
fn an_earlier_fact_is_no_fix() {
    // The bug: a marker is durable for a moment after the fact, and the server cannot start with it.
    let cluster = |delay: Duration, is_fixed: bool| {
        let server = move |env: Env<Fact>, me: Me| async move {
            assert!(is_fixed || env.disk.stat("marker").await?.is_none(), "the marker is left");
            env.spawn("serve", serve(env.clone(), me).map(drop));
            env.sleep(SECOND).await;
            if !delay.is_zero() {
                env.emit(Fact::Stored { bytes: 99 });
                env.sleep(delay).await;
            }
            env.disk.open("marker", Open::Create).await?;
            env.disk.sync_dir("").await?;
            if delay.is_zero() {
                env.emit(Fact::Stored { bytes: 99 });
            }
            env.sleep(SECOND / 10).await;
            env.disk.remove("marker").await?;
            env.disk.sync_dir("").await?;
            std::future::pending::<std::io::Result<()>>().await
        };
        let loss = |plan: &mut Script| {
            plan.when(On::new("stored", Nanos::secs(5)).with("bytes", 99)).power_loss("reporter", SECOND);
        };
        with_clients(Cluster::new().node("server", server)).scenario("loss", loss)
    };
    let out = empty_directory("an_earlier_fact_is_no_fix");
    let (found, kept) = (out.join("loss-1.toml"), out.join("kept.toml"));
    cluster(Duration::ZERO, false).test_command(&format!("run loss --seed 1 --out {}", out.display()), 1, "is left");
    let shrink = format!("shrink {} -o {}", found.display(), kept.display());
    cluster(Duration::ZERO, false).test_command(&shrink, 0, "kept.toml");
    cluster(SECOND / 2, false).test_command(&format!("replay {}", kept.display()), 1, "is left");
    cluster(SECOND / 2, true).test_command(&format!("replay {}", kept.display()), 0, "pass");
}
