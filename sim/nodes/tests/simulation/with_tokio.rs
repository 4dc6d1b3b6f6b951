//! Tests code that is written for tokio. madsim-tokio only re-exports `madsim` and `tokio`, so the tests use those.

#![expect(clippy::disallowed_methods, reason = "the nodes do what users' code does")]

#[path = "with_tokio/batches.rs"]
mod batches;
#[path = "with_tokio/mistakes.rs"]
mod mistakes;
#[path = "with_tokio/repeats.rs"]
mod repeats;
#[path = "with_tokio/sockets.rs"]
mod sockets;

use std::{
    future::pending,
    path::PathBuf,
    time::{Duration, Instant, SystemTime},
};

use env::Env;
use harness::plan::{Node, SignedNanos};
use madsim::{task::spawn, time::sleep};
use sim::{
    cluster::{Cluster, Me, check},
    runner::Action,
};

const SECOND: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(100);

env::facts! {
    /// A process has got a number.
    Got "got" { number },
}

fn with_any_fact() -> Cluster<Fact> {
    Cluster::new().invariant("any", || (), |(), event| event.fact.and(check!(true)))
}

/// Returns a server that reports facts, and meanwhile runs `task` as a task of madsim-tokio.
fn with_task<Fut: Future<Output = ()> + Send + 'static>(task: fn(Env<Fact>) -> Fut) -> Cluster<Fact> {
    let server = move |env: Env<Fact>, _| async move {
        spawn(task(env.clone()));
        for number in 0..=u64::MAX {
            env.emit(Fact::Got { number });
            env.sleep(PAUSE).await;
        }
    };
    with_any_fact().node("server", server).scenario("pause", |plan| _ = plan.wait(SECOND).pause("server", SECOND))
}

/// Writes a plan with these steps.
fn plan(steps: &str) -> (tempfile::TempDir, PathBuf) {
    let directory = tempfile::tempdir().expect("a temporary folder");
    let (path, keys) = (directory.path().join("plan.toml"), "reenact = 1\nscenario = 'hand-written'\nseed = '1'");
    std::fs::write(&path, format!("{keys}\nsteps = [{steps}]\n")).expect("the folder is writable");
    (directory, path)
}

#[test]
fn a_pause_stops_the_tasks_of_its_process() {
    async fn notices_gap(_: Env<Fact>) {
        loop {
            let before = Instant::now();
            sleep(PAUSE).await;
            assert!(before.elapsed() < 2 * PAUSE, "the task was paused");
        }
    }
    with_task(notices_gap).test_command("run pause --seed 1", 1, "the task was paused");
}

#[test]
fn the_clocks_of_std_follow_their_process() {
    async fn compare(env: Env<Fact>) {
        let (began, began_in_env) = (Instant::now(), env.now());
        let mut ticks = madsim::time::interval(PAUSE);
        loop {
            let due = ticks.tick().await;
            assert!(Instant::now() >= due && Instant::now() < due + 2 * PAUSE);
            let wall = SystemTime::UNIX_EPOCH.elapsed().expect("it is after 1970");
            assert_eq!(wall.as_nanos() as u64, env.clock.wall_ns());
            assert_eq!(began.elapsed().as_nanos() as u64, env.now().0 - began_in_env.0);
            env.sleep(PAUSE / 4).await;
            env.emit(Fact::Got { number: wall.as_secs() });
        }
    }
    let cluster = |drift_ppm| {
        let node = |env: Env<Fact>, _| async move { futures::join!(spawn(compare(env.clone())), compare(env)).1 };
        with_any_fact().nodes("node", 2..=2, node).scenario("skew", move |plan| {
            let (node, wall_step) = (Node::new("node-1"), SignedNanos(-3_600_000_000_000));
            plan.wait(SECOND).step(Action::Clock { node, drift_ppm, wall_step }).wait(5 * SECOND).step(Action::Heal {});
        })
    };
    cluster(100_000).test_command("run skew --seed 1", 0, "1 pass");
    cluster(-100_000).test_command("run skew --seed 1", 0, "1 pass");

    async fn trusts_wall_clock(_: Env<Fact>) {
        loop {
            let before = SystemTime::now();
            sleep(PAUSE).await;
            before.elapsed().expect("time went backwards");
        }
    }
    with_task(trusts_wall_clock).test_command("run random --seeds 1..100 --fail-fast --jobs 1", 1, "went backwards");
}

#[test]
fn each_log_line_has_its_time_and_its_process() {
    async fn logs(env: Env<Fact>) {
        sleep(SECOND / 2).await;
        tracing::warn!(target: "mine", "of tokio");
        log::warn!(target: "mine", "of log");
        env.spawn("logs", async { tracing::warn!(target: "mine", "of env") });
    }
    let (_directory, path) = plan("{ at = '1s', do = 'pause', node = 'server', for = '1s' }");
    for filter in ["info", "mine=warn"] {
        for source in ["tokio", "log", "env"] {
            let command = format!("replay {} --log {filter} --only server --from 0.5s --until 0.6s", path.display());
            let line = format!(" WARN node{{name=server incarnation=1}}: mine: of {source}\n");
            with_task(logs).test_command(&command, 0, &line);
        }
    }
}

#[test]
fn printing_and_counting_cpus_are_harmless() {
    async fn harmless(_: Env<Fact>) {
        assert_eq!(std::thread::available_parallelism().expect("it has a CPU").get(), 1);
        std::io::Write::write_all(&mut std::io::stdout(), b"\xff\nno newline").expect("the output is open");
        // The future is not `Send`.
        madsim::task::spawn_local(async { futures::future::ready(std::rc::Rc::new(1)).await });
    }
    with_task(harmless).test_command("run pause --seeds 1..3 --jobs 1 --run-timeout 30s", 0, "3 pass");
}

#[test]
fn a_request_to_stop_reaches_a_handler_for_ctrl_c() {
    let node = |env: Env<Fact>, _: Me| async move {
        env.emit(Fact::Got { number: 0 });
        spawn(async {
            madsim::signal::ctrl_c().await.expect("the handler is installed");
            panic!("the shutdown fails");
        });
        pending::<()>().await;
    };
    let cluster = with_any_fact().node("server", node).scenario("stop", |plan| {
        plan.wait(SECOND).step(Action::Stop { node: Node::new("server") });
    });
    cluster.test_command("run stop --seed 1", 1, "the shutdown fails");
}
