//! The phases of a run: boot, steps, healing and convergence.

use std::{pin::pin, sync::Arc};

use futures::future::{Either, select};
use harness::{System, run::Failure};

use super::{Hooks, nemesis::Nemesis};
use crate::run::{Steps, failed};

/// Runs all phases. Pass it to [`run`](crate::run::run), which ends them at the first violation.
///
/// Unless the system [manages its processes](System::MANAGES_PROCESSES), the first failure of a process ends them too.
pub async fn phases<S: System>(hooks: Arc<dyn Hooks<S>>) -> Result<(), Failure> {
    let sim = hooks.runner().run.sim.clone();
    if S::MANAGES_PROCESSES {
        return in_order(hooks).await;
    }
    match select(pin!(sim.first_failure()), pin!(in_order(hooks))).await {
        Either::Left((failure, _)) => Err(failed::failure(&[], &[failure], &[]).expect("a process has failed")),
        Either::Right((ended, _)) => ended,
    }
}

async fn in_order<S: System>(hooks: Arc<dyn Hooks<S>>) -> Result<(), Failure> {
    let runner = hooks.runner();
    let steps = Steps::new(runner.run.clone(), Nemesis::new(hooks.clone()));
    runner.steps.get_or_init(|| Arc::downgrade(&steps));
    let lasting = hooks.boot().await?;
    steps.begin();
    runner.run.sim.sleep(lasting).await;
    steps.finished().await;
    // A fault without an end may have begun just now. Systems that manage their processes set the length of a run.
    if !S::MANAGES_PROCESSES && (steps.has_active_faults() || !runner.failpoint_steps.lock().is_empty()) {
        runner.run.sim.sleep(runner.times.quiet).await;
    }

    runner.end_steps(&steps);
    for name in hooks.required() {
        if !runner.machine(&name).process.is_running() {
            hooks.start(&name, None);
        }
    }
    hooks.converge().await?;
    runner.require_checked_expectations()
}
