//! Checks that many simulations in one process leak neither tasks nor memory.
//!
//! The test is alone in its file because it measures the whole process, and the tests of one file
//! run in parallel.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use sim::{End, Handle, Seed, World};

const SECOND: Duration = Duration::from_secs(1);

/// Counts its instances.
struct Counted(Arc<AtomicUsize>);

impl Counted {
    fn new(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Ordering::SeqCst);
        Counted(count.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

#[expect(clippy::disallowed_methods, reason = "the size of the real process")]
fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/statm").expect("Linux has this file");
    let pages: u64 =
        status.split(' ').nth(1).and_then(|pages| pages.parse().ok()).expect("the second field is resident pages");
    pages * 4096
}

#[test]
fn two_hundred_simulations_leak_nothing() {
    let alive = Arc::new(AtomicUsize::new(0));
    let mut after_warm_up = 0;
    for seed in 0..200 {
        let alive_inside = alive.clone();
        let outcome = World::new(Seed::new(seed)).time_limit(5 * SECOND).run(move |simulation| async move {
            for name in ["a", "b", "c"] {
                let alive = alive_inside.clone();
                simulation.process(name).start(move |handle: Handle| {
                    let alive = alive.clone();
                    async move {
                        for _ in 0..20 {
                            let (counted, clock) = (Counted::new(&alive), handle.clock());
                            handle.spawn(async move {
                                let memory = vec![1u8; 10_000];
                                clock.sleep(Duration::from_secs(3600)).await;
                                drop((counted, memory));
                            });
                        }
                        std::future::pending::<()>().await;
                    }
                });
            }
            simulation.process("b").pause();
            // Every third simulation reaches its time limit.
            simulation.sleep(Duration::from_secs(if seed % 3 == 0 { 10 } else { 2 })).await;
        });
        assert_eq!(matches!(outcome.end, End::TimeLimit), seed % 3 == 0, "{outcome:?}");
        assert_eq!((outcome.leaked_tasks, alive.load(Ordering::SeqCst)), (0, 0), "seed {seed}");
        if seed == 50 {
            after_warm_up = resident_bytes();
        }
    }
    let grown = resident_bytes().saturating_sub(after_warm_up);
    // If only the `vec` of each task leaked, it would be 90 MB.
    assert!(grown < 4 << 20, "150 simulations leaked {grown} bytes");
}
