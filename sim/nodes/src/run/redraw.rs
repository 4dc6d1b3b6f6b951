//! Changes all random decisions of a run from a given time on.
//!
//! Until that time, the run is unchanged. A report reruns a plan many times in this way, to find the point after which
//! it always fails.

use std::sync::atomic::{AtomicBool, Ordering};

use harness::{run::Redraw, seed};
use madsim::rand::RngCore as _;

use crate::{Observer, TraceStep};

/// Gives all random streams other numbers from the first step at or after a time on.
pub(super) struct Redrawing {
    redraw: Redraw,
    is_done: AtomicBool,
}

impl Redrawing {
    pub(super) fn new(redraw: Redraw) -> Self {
        Self { redraw, is_done: AtomicBool::new(false) }
    }
}

impl Observer for Redrawing {
    fn observe(&self, step: &TraceStep) {
        if step.true_ns < self.redraw.at_ns || self.is_done.swap(true, Ordering::Relaxed) {
            return;
        }
        seed::redraw(self.redraw.seed);
        // The executor and raft-rs have generators of their own, which cannot get another seed. If
        // some numbers are skipped, each later decision gets a number that was meant for another.
        // Failpoints keep their numbers.
        for _ in 0..=seed::Seed::new(self.redraw.seed).split("skip").value() % 97 {
            madsim::rand::thread_rng().next_u64();
            rand_of_raft::thread_rng().next_u64();
        }
    }
}
