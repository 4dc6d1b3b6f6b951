//! Tests that runs repeat although libraries keep state in globals, and seed themselves from addresses.

use std::{
    hash::BuildHasher as _,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use env::{Delivery, Env, Open};
use madsim::time::sleep;
use sim::cluster::{Cluster, check};

use super::{Fact, PAUSE, SECOND, plan, with_task};

static CALLS: AtomicU64 = AtomicU64::new(0);

/// Reports a number that depends on everything that could vary, beside activity that the trace and the report keep.
pub(super) async fn varies(env: Env<Fact>) {
    let Ok(mut listener) = env.net.listen("server").await else { return };
    let mut number = 0;
    for round in 0_usize.. {
        let client = env.net.connect("server", Delivery::Ordered).await.expect("the process listens");
        let _ = client.sender.send(vec![0; round % 50].into());
        let _ = listener.accept().await.expect("the client has connected").receiver.recv().await;
        let file = env.disk.open(&format!("file-{}", round % 3), Open::Create).await.expect("the disk works");
        file.sync().await.expect("the disk works");
        tracing::info!(round, "a round ends");
        env.spawn("short", async {});

        let blocks: Vec<_> = (0..12).map(|size| vec![0_u8; 1 + 8 * size]).collect();
        let addresses: Vec<_> = blocks.iter().map(|block| block.as_ptr().addr()).collect();
        let branch = tokio::select! { () = async {} => 1, () = async {} => 2 };
        let state = (addresses, branch, CALLS.fetch_add(1, Relaxed), std::process::id(), number);
        number = foldhash::fast::RandomState::default().hash_one(state);
        env.emit(Fact::Got { number });
        sleep(PAUSE).await;
    }
}

/// The checker's rule depends on the numbers, so a run that differs has another verdict.
fn failing_late() -> Cluster<Fact> {
    with_task(varies).invariant(
        "late",
        || (),
        |(), event| {
            let Fact::Got { number } = *event.fact?;
            check!(event.time < 5 * SECOND || number < 1 << 32 || number % 16 != 0, "it got {number}")
        },
    )
}

#[test]
fn a_worker_starts_each_run_with_fresh_globals_and_the_same_addresses() {
    with_task(varies).test_command("determinism pause --seeds 1..4 --jobs 1", 0, "4");
}

#[test]
fn a_pass_that_does_not_repeat_proves_nothing() {
    async fn reads_host_clock(env: Env<Fact>) {
        let number = rustix::time::clock_gettime(rustix::time::ClockId::Realtime).tv_nsec as u64;
        env.emit(Fact::Got { number });
    }
    with_task(varies).test_command("run pause --seeds 1..2", 0, "2 pass");
    with_task(reads_host_clock).test_command("run pause --seeds 1..2", 3, "another outcome in a fresh process");
}

#[test]
fn a_failure_repeats_with_a_hash_and_a_report() {
    let cluster = failing_late()
        .scenario("long", |plan| _ = plan.wait(SECOND).pause("server", PAUSE).wait(20 * SECOND).pause("server", PAUSE));
    cluster.test_command("run long --seeds 1..3 --jobs 1", 1, "3 safety");
}

#[test]
fn a_log_and_a_recording_do_not_change_a_run() {
    let (directory, path) = plan("{ at = '1s', do = 'power-loss', node = 'server' }, { at = '20s', do = 'note' }");
    let replay = |options: &str| format!("replay {} {options}", path.display());
    let failure = std::panic::catch_unwind(|| failing_late().test_command(&replay(""), 0, ""));
    let text = failure.err().and_then(|panic| panic.downcast::<String>().ok()).unwrap_or_default();
    // A process for a later simulation skips the first one, and needs no expected text.
    let trace = text.lines().find(|line| line.contains("at: event")).unwrap_or("the first run did not fail");
    for options in ["--log trace", "--timeline", &format!("--record {}", directory.path().join("trace").display())] {
        failing_late().test_command(&replay(options), 1, trace);
    }
    // The search for lost writes has no result unless its runs repeat the failure.
    failing_late().test_command(&replay("--smallest-loss"), 1, "the safest disk model");
}
