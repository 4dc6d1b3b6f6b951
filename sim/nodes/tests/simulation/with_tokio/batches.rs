//! Tests that the runs of a batch leave nothing behind for each other, and that a bad one harms no other.
#![expect(unsafe_code, clippy::disallowed_types, reason = "the nodes do what libraries do")]

use std::{
    cell::Cell,
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use env::Env;
use harness::pool::worker::OwnProcess;
use sim::cluster::Cluster;

use super::{Fact, PAUSE, SECOND, plan, repeats::varies, with_any_fact, with_task};

fn is_restored() -> bool {
    OwnProcess::current().is_some_and(|process| process.is_restored)
}

/// Returns a server that calls `start` with a number that depends on the seed. No step restarts it.
fn starting_with(start: impl Fn(u64) + Clone + Send + Sync + 'static) -> Cluster<Fact> {
    async fn serve(env: Env<Fact>, start: impl Fn(u64)) {
        start(env.rng.next_u64());
        loop {
            env.emit(Fact::Got { number: 0 });
            env.sleep(PAUSE).await;
        }
    }
    let server = move |env, _| serve(env, start.clone());
    with_any_fact().node("server", server).scenario("pause", |plan| _ = plan.wait(SECOND).pause("server", PAUSE))
}

#[test]
fn a_failure_that_only_a_batch_has_gives_no_verdict() {
    let cluster = starting_with(|_| assert!(!is_restored()));
    cluster.test_command("run pause --seeds 1..30 --jobs 1", 3, "30 runs: 30 without a verdict");
}

#[test]
fn a_pass_that_differs_in_a_fork_proves_nothing() {
    let cluster = with_task(|env| async move { env.emit(Fact::Got { number: is_restored().into() }) });
    cluster.test_command("run pause --seeds 1..30 --jobs 1", 3, "another outcome in a fresh process");
}

#[test]
fn each_run_of_a_batch_has_fresh_memory() {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    thread_local!(static LOCAL: Cell<u64> = const { Cell::new(0) });

    // This allocation is older than the snapshot, and has a mapping of its own.
    let shared: Arc<[AtomicU64]> = (0..100_000).map(|_| AtomicU64::new(0)).collect();
    let cluster = starting_with(move |number| {
        assert_eq!([COUNT.fetch_add(1, Relaxed), LOCAL.replace(1), shared[90_000].fetch_add(1, Relaxed)], [0; 3]);
        assert_ne!(std::env::var("TZ").as_deref(), Ok("changed"));
        // SAFETY: a run has one thread.
        unsafe { std::env::set_var("TZ", "changed") };
        for bytes in [100, 60_000, 5 << 20] {
            assert!(vec![0_u8; bytes].iter().all(|byte| *byte == 0));
            std::hint::black_box(vec![1_u8; bytes].leak());
        }
        assert!(std::panic::catch_unwind(|| assert!(number % 2 == 0)).is_ok() == (number % 2 == 0));
    });
    cluster.test_command("run pause --seeds 1..200 --jobs 1", 0, "200 pass");
}

#[test]
fn a_run_that_changes_the_kernels_state_gets_a_fork() {
    let cluster = starting_with(|number| {
        const ADDRESS: usize = 0x20_0000_0000;
        let flags = libc::MAP_PRIVATE | libc::MAP_FIXED_NOREPLACE;
        if number % 4 == 0 {
            // SAFETY: the name is a C string, and the mapping replaces no other.
            let mapped = unsafe {
                let file = libc::memfd_create(c"file".as_ptr(), 0);
                libc::mmap(std::ptr::without_provenance_mut(ADDRESS), 4096, libc::PROT_READ, flags, file, 0)
            };
            assert_eq!(mapped.addr(), ADDRESS);
        }
    });
    cluster.test_command("run pause --seeds 1..200 --jobs 1", 0, "200 pass");
}

#[test]
fn a_crash_or_a_hang_in_a_batch_fails_only_its_own_seed() {
    let aborts = || {
        starting_with(|number| {
            if number % 16 == 5 {
                std::process::abort()
            }
        })
    };
    aborts().test_command("run pause --seeds 1..60 --jobs 1", 1, "60 runs: 56 pass, 4 crash");
    let hangs = starting_with(|number| while std::hint::black_box(number % 16 == 5) {});
    hangs.test_command("run pause --seeds 1..20 --jobs 1 --run-timeout 1s", 3, "20 runs: 19 pass, 1 without a verdict");
}

#[test]
fn later_runs_of_a_batch_have_the_addresses_and_hash_keys_of_a_fork() {
    let cluster = with_task(|env| {
        let keys: HashMap<u64, ()> = (0..20).map(|key| (key, ())).collect();
        let thread = std::hash::BuildHasher::hash_one(keys.hasher(), std::thread::current().id());
        env.emit(Fact::Got { number: keys.keys().fold(thread, |sum, key| sum.rotate_left(5) ^ key) });
        varies(env)
    });
    cluster.test_command("run pause --seeds 1..400 --jobs 1", 0, "400 pass");
}

#[test]
fn a_batch_runs_no_other_plan_than_the_commands() {
    let cluster = starting_with(|_| assert!(!is_restored())).scenario("varies", |plan| {
        plan.wait(SECOND).pause("server", if is_restored() { PAUSE } else { SECOND });
    });
    cluster.test_command("run varies --seeds 1..5 --jobs 1", 0, "5 pass");
}

#[test]
fn a_mistake_that_only_some_seeds_have_is_refused() {
    let cluster = starting_with(|_| ()).scenario("rare", |plan| {
        let is_mistaken = plan.random(0..=9) == 7;
        plan.wait(SECOND).pause(if is_mistaken { "sever" } else { "server" }, PAUSE);
    });
    cluster.test_command("run rare --seeds 1..5", 2, "the scenario `rare` is invalid");
}

#[test]
fn an_experiment_uses_batches_and_repeats_their_failures() {
    let (_directory, path) = plan("{ at = '1s', do = 'pause', node = 'server', for = '1s' }");
    let replay = format!("replay {} --seeds 1..30 --jobs 1", path.display());
    starting_with(|_| ()).test_command(&replay, 0, "0 of 30 seeds fail");
    starting_with(|_| assert!(!is_restored())).test_command(&replay, 3, "did not repeat in a fresh process");
}
