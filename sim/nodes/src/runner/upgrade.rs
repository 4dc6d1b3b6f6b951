//! Executes the step `upgrade`.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use harness::{
    System,
    plan::{Nanos, Node},
};

use super::{Action, Hooks, progress::POLL, state::group_name};
use crate::run::Steps;

/// Restarts the first `count` nodes as `release`. With `every`, they take turns.
pub(super) fn begin<S: System>(
    hooks: &Arc<dyn Hooks<S>>,
    release: &str,
    every: Option<Nanos>,
    count: Option<u64>,
    steps: &Steps<S>,
) {
    let mut names = hooks.upgraded();
    names.truncate(count.map_or(usize::MAX, |count| count as usize));
    match every {
        Some(every) if !S::MANAGES_PROCESSES => {
            let (hooks, release, position) = (hooks.clone(), release.to_owned(), steps.acting());
            steps.postpone_followers();
            steps.later(Nanos::ZERO, move |steps| {
                let shared = steps.clone();
                steps.spawn(async move {
                    let runner = hooks.runner();
                    while runner.is_upgrading.swap(true, Relaxed) {
                        runner.run.sim.sleep(POLL).await;
                    }
                    if let Err(why) = roll(&*hooks, &names, &release, every, &shared).await {
                        runner.run.recorder.step_did_nothing(position, why);
                    }
                    runner.is_upgrading.store(false, Relaxed);
                    shared.release_followers(position);
                });
            });
        }
        // A system that manages its processes has planned the time of each turn.
        _ => at_fixed_times(hooks, names, release, every.unwrap_or_default(), steps),
    }
}

/// Gives each node its turn when the one before is ready again. The error says why the upgrade stopped.
async fn roll<S: System>(
    hooks: &dyn Hooks<S>,
    names: &[String],
    release: &str,
    every: Nanos,
    steps: &Steps<S>,
) -> Result<(), String> {
    let runner = hooks.runner();
    let (sim, patience) = (&runner.run.sim, runner.times.patience);
    // A rollback would hide the node that is stuck, and the check after the faults must see it.
    let stuck = runner.stuck_in_upgrade.lock().clone();
    if let Some(name) = stuck.filter(|name| !hooks.is_ready(name) && !runner.machine(name).is_lost()) {
        return Err(format!("{name} was still not ready after an earlier upgrade"));
    }
    let mut next_turn_ns = 0_u64;
    for name in names.iter().filter(|name| !runner.machine(name).is_lost()) {
        sim.sleep(Nanos(next_turn_ns.saturating_sub(sim.true_ns())).duration()).await;
        let stop = Action::Stop { node: Node::new(name) };
        if !runner.wait_until(patience.duration(), || hooks.admit(&stop, steps).is_ok()).await {
            return Err(format!("too many nodes were out for {patience}, so {name} kept its release"));
        }
        next_turn_ns = sim.true_ns().saturating_add(every.0);
        runner.stop(name).await;
        hooks.start(name, Some(release));
        if !runner.wait_until(patience.duration(), || hooks.is_ready(name) || runner.machine(name).is_lost()).await {
            let why = format!("an upgrade stopped, because `{}` was not ready within {patience}", group_name(name));
            runner.run.recorder.notice(&why);
            *runner.stuck_in_upgrade.lock() = Some(name.clone());
            return Err(why);
        }
    }
    Ok(())
}

fn at_fixed_times<S: System>(
    hooks: &Arc<dyn Hooks<S>>,
    names: Vec<String>,
    release: &str,
    every: Nanos,
    steps: &Steps<S>,
) {
    for (number, name) in (0..).zip(names) {
        let (release, hooks) = (release.to_owned(), hooks.clone());
        steps.later(Nanos(every.0.saturating_mul(number)), move |steps| {
            if !steps.is_over() {
                steps.spawn(async move {
                    hooks.runner().stop(&name).await;
                    hooks.start(&name, Some(&release));
                });
            }
        });
    }
}
