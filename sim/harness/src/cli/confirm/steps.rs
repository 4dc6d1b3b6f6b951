//! Finds the steps that take effect on the old build, and no longer on the new one.
//!
//! A build may rename a log line or inline a function. Its passes then say nothing about the bug.

use std::collections::BTreeMap;

use crate::cli::campaign::pool::Done;

/// The steps of the seeds that fail on the old build.
#[derive(Default)]
pub struct Steps {
    old: BTreeMap<u64, Effects>,
    /// The number of those seeds that have passed on the new build.
    passes: usize,
    /// For each step, the number of these passes in which it has lost its effect.
    misses: BTreeMap<usize, usize>,
}

/// The steps that a run has begun, and the number of its faults of each kind.
struct Effects {
    begun: Vec<usize>,
    faults: BTreeMap<String, u64>,
}

impl Effects {
    fn of(done: &Done) -> Self {
        let begun = done.history.as_ref().map(|history| history.steps_done.clone()).unwrap_or_default();
        Self { begun, faults: done.outcome.stats.faults_fired.clone() }
    }
}

impl Steps {
    pub fn add_old_failure(&mut self, done: &Done) {
        self.old.insert(done.number, Effects::of(done));
    }

    pub fn add_new_pass(&mut self, done: &Done) {
        let (Some(old), new) = (self.old.get(&done.number), Effects::of(done)) else { return };
        self.passes += 1;
        for idle in &done.outcome.stats.idle_steps {
            // A step that begins and hits nothing may do so on both builds.
            if !new.begun.contains(&idle.step) || new.faults.get(&idle.kind) < old.faults.get(&idle.kind) {
                *self.misses.entry(idle.step).or_default() += 1;
            }
        }
    }

    /// A step that is part of each old failure, and does nothing in most passes.
    pub fn lost(&self) -> Option<usize> {
        let mut missed = self.misses.iter().filter(|(_, misses)| **misses * 2 > self.passes).map(|(step, _)| *step);
        missed.find(|step| self.old.values().all(|old| old.begun.contains(step)))
    }
}
