//! The *calm period*, in which the clients keep working after their final reads and writes.
//!
//! A later fault excuses a call that hangs. So only this period shows whether a node that has restarted answers every
//! request, and whether calls keep failing without a fault.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use env::event::Facts;
use harness::{
    Stream,
    evidence::{Row, Term},
    failing_calls::{Probe, QUESTION},
};

use super::{CALM_CALLS, Client, Context, PAUSE};
use crate::cluster::system::installed;

/// The longest mean pause between two operations, at the pace 1.
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// The results of all clients so far.
#[derive(Clone, Copy, Default)]
pub(super) struct Counts {
    calls: u64,
    failures: u64,
    finished_clients: u64,
}

/// Returns the question about a function that keeps failing.
pub(in crate::cluster) fn describe_failing(function: &str) -> String {
    format!(
        "`{function}` kept failing although no fault was active; fix that, or call this method if your system may \
         refuse calls"
    )
}

impl<F: Facts> Client<F> {
    pub(super) async fn work_calmly(&mut self, keys: u64) {
        let Context { runner, workload, handle, env } = &*self.context.clone();
        let plan = &runner.run.plan;
        let (clients, _) = installed::<F>().cluster.registers.as_ref().expect("the cluster has such clients");
        let calls = plan.knobs.get(CALM_CALLS).div_ceil(*clients);
        if calls == 0 {
            return;
        }

        let pause = plan.knobs.get(PAUSE).duration().min(PAUSE_MAX * plan.setup.pace as u32);
        let (mut stream, began) = (handle.stream("calm-period"), env.now());
        for _ in 0..calls {
            if env.now().since(began) >= runner.times.patience.duration() {
                break;
            }
            env.sleep(Duration::from_nanos(stream.range(1..=2 * pause.as_nanos() as u64))).await;
            let has_failed = self.fails(stream.below(keys), stream.ratio(1, 2)).await;
            let mut counts = workload.calm.lock();
            (counts.calls, counts.failures) = (counts.calls + 1, counts.failures + u64::from(has_failed));
        }

        workload.calm.lock().finished_clients += 1;
        let Counts { calls, failures, finished_clients } = *workload.calm.lock();
        let probe = Probe::after(failures, calls, plan.setup.node_names().len() as u64, true);
        if let Some(probe) = probe
            && finished_clients == *clients
            && !installed::<F>().cluster.calls_may_fail
        {
            self.ask_if_failing(probe, keys, &mut stream).await;
        }
    }

    async fn ask_if_failing(&mut self, probe: Probe, keys: u64, stream: &mut Stream) {
        let Context { runner, workload, env, .. } = &*self.context.clone();
        if self.find_failing(probe, keys, stream).await.is_none() {
            return;
        }
        let began = env.now();
        while env.now().since(began) < runner.times.patience.duration() {
            workload.final_steps.fetch_add(1, Relaxed);
            env.sleep(runner.times.quiet / 4).await;
        }
        if let Some(function) = self.find_failing(probe, keys, stream).await {
            runner.run.recorder.note(Row::Unstated(Term::new(QUESTION, &["calls_may_fail", function])));
        }
    }

    /// Returns a function that fails too often. A probe that is too slow ends early.
    async fn find_failing(&mut self, probe: Probe, keys: u64, stream: &mut Stream) -> Option<&'static str> {
        let Context { runner, env, .. } = &*self.context.clone();
        for (function, is_write) in [("write", true), ("read", false)] {
            let (began, mut failures) = (env.now(), 0);
            for _ in 0..probe.calls {
                if env.now().since(began) >= 2 * runner.times.patience.duration() {
                    break;
                }
                let (key, mut attempts) = (stream.below(keys), 0);
                while attempts < probe.attempts && self.fails(key, is_write).await {
                    attempts += 1;
                }
                failures += u64::from(attempts == probe.attempts);
                if failures > probe.failures_max {
                    return Some(function);
                }
                env.sleep(PAUSE_MAX).await;
            }
        }
        None
    }

    /// Performs an operation, and returns whether it gave an error within the recovery time. A client's own timeout may
    /// give that error long after the call has become slow.
    async fn fails(&mut self, key: u64, is_write: bool) -> bool {
        let Context { runner, workload, env, .. } = &*self.context.clone();
        self.doublings = 0;
        let began = env.now();
        let result = self.perform(key, is_write).await;
        workload.final_steps.fetch_add(1, Relaxed);
        let Some(slow) = self.slow_calls.back().filter(|_| self.connection.is_none()) else { return result.is_err() };
        while !slow.task.is_finished() && env.now().since(began) < runner.times.patience.duration() {
            env.sleep(runner.times.quiet / 4).await;
            workload.final_steps.fetch_add(1, Relaxed);
        }
        slow.has_failed.load(Relaxed)
    }
}
