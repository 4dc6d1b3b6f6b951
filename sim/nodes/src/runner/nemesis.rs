//! Executes the general steps, and passes the others to the system.
//!
//! Faults of processes, disks and the network apply synchronously, so a step that waits for a fact takes effect exactly
//! when that fact occurs.

use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use env::SILENCE_MAX;
use failpoints::Actions;
use futures::future::{Either, select};
use harness::{
    System,
    plan::{Endpoint, Nanos, Node, When},
};

use super::{Action, DiskFault, Hooks, Lasting, Runner, faults, upgrade};
use crate::{
    ProcessId,
    run::{ActiveFault, Actor, Steps},
};

/// How long the run waits for a restore before it ends all faults. The restore continues after that.
const RESTORE_LIMIT: Duration = Duration::from_secs(10);

/// Executes the steps of a plan. [`phases`](super::phases()) creates one.
pub struct Nemesis<S: System> {
    hooks: Arc<dyn Hooks<S>>,
}

impl<S: System> Actor<S> for Nemesis<S> {
    fn act(&self, action: &S::Action, steps: &Steps<S>) -> Lasting {
        let Some(general) = self.hooks.general_step(action) else { return self.hooks.own_step(action, steps) };
        let (recorder, position) = (&self.runner().run.recorder, steps.acting());
        // Starting a process that is down ends a fault.
        let is_down = general.node().is_some_and(|node| !self.runner().machine(node.as_str()).process.is_running());
        if !general.is_fault() || (is_down && matches!(general, Action::Restart { .. })) {
            recorder.step_is_command(position);
        }
        if let Action::Crash { node, .. } | Action::Stop { node } | Action::Pause { node, .. } = &general
            && is_down
        {
            recorder.step_did_nothing(position, format!("{node} was down"));
        }
        self.begin(action, &general, steps).unwrap_or_else(|why| {
            recorder.step_did_nothing(position, why);
            (Vec::new(), None)
        })
    }

    fn admit(&self, action: &S::Action, steps: &Steps<S>) -> Result<(), String> {
        self.hooks.general_step(action).map_or(Ok(()), |general| self.hooks.admit(&general, steps))
    }

    fn process(&self, action: &S::Action) -> Option<ProcessId> {
        let Some(general) = self.hooks.general_step(action) else { return self.hooks.own_target(action) };
        Some(self.runner().id(general.node()?.as_str()))
    }

    fn sufferers(&self, action: &S::Action) -> Vec<ProcessId> {
        let Some(general) = self.hooks.general_step(action) else { return self.hooks.own_sufferers(action) };
        let id = |end: &Endpoint| self.runner().id(end.as_str());
        let node_id = |node: &Node| self.runner().id(node.as_str());
        match &general {
            // The processes of the largest side still reach each other.
            Action::Partition { sides, .. } => {
                let largest = (0..sides.0.len()).max_by_key(|side| sides.0[*side].len());
                let others = sides.0.iter().enumerate().filter(|(side, _)| Some(*side) != largest);
                others.flat_map(|(_, side)| side).map(id).collect()
            }
            Action::Cut { from, to, .. } | Action::SlowLink { from, to, .. } | Action::Lossy { from, to, .. } => {
                vec![id(from), id(to)]
            }
            Action::Filter { from: None, to: None, .. } => faults::peers(&*self.hooks, None),
            Action::Filter { from, to, .. } => from.iter().chain(to).map(node_id).collect(),
            _ => general.node().map(node_id).into_iter().collect(),
        }
    }

    fn role(&self, role: &str) -> Option<String> {
        self.hooks.role(role)
    }

    fn wait_begins(&self, position: usize) {
        let step = &self.runner().run.plan.steps[position];
        if let (When::On(on), Some(kind @ (Action::Expect {} | Action::Forbid {}))) =
            (&step.when, self.hooks.general_step(&step.action))
        {
            let runner = self.runner().clone();
            let time_is_up = move || runner.decide_expectation(position, kind == Action::Forbid {}, false);
            self.runner().run.sim.call_after(on.within.0.saturating_add(1), time_is_up);
        }
    }
}

impl<S: System> Nemesis<S> {
    /// Creates the nemesis for one run.
    pub fn new(hooks: Arc<dyn Hooks<S>>) -> Self {
        let runner = hooks.runner();
        for (position, step) in runner.run.plan.steps.iter().enumerate() {
            if matches!(hooks.general_step(&step.action), Some(Action::Expect {} | Action::Forbid {})) {
                runner.expect(position);
                runner.run.recorder.step_is_command(position);
            }
        }
        Self { hooks }
    }

    fn runner(&self) -> &Arc<Runner<S>> {
        self.hooks.runner()
    }

    /// Begins the general form of a step. The error says why it had no effect.
    fn begin(&self, own: &S::Action, action: &Action, steps: &Steps<S>) -> Result<Lasting, String> {
        let (hooks, runner, position) = (self.hooks.clone(), self.runner(), steps.acting());
        runner.lingering_ns.fetch_max(lingers_for(action).0, Relaxed);
        if let (Some(node), Some(delay)) = (action.node(), delays_for(action)) {
            runner.machine(node.as_str()).delay_until(runner.run.sim.true_ns().saturating_add(delay.0));
        }
        if let Action::PowerLoss { node, .. } | Action::Crash { node, .. } | Action::Stop { node } = action {
            runner.machine(node.as_str()).state.lock().is_kept_down = true;
        }
        match action {
            Action::PowerLoss { node, keep, down } => {
                runner.machine(node.as_str()).state.lock().outages.push(position);
                runner.crash(node.as_str(), *keep);
                let node = node.clone();
                steps.later(*down, move |steps| {
                    if !steps.is_over() && hooks.runner().machine(node.as_str()).end_outage(position) {
                        hooks.start(node.as_str(), None);
                    }
                });
            }
            Action::Crash { node, keep } => runner.crash(node.as_str(), *keep),
            Action::Stop { node } => {
                let (node, machine) = (node.clone(), runner.machine(node.as_str()).clone());
                let starts = machine.state.lock().starts;
                steps.spawn(async move {
                    // A later step at the same instant may have restarted the process.
                    if machine.state.lock().starts == starts {
                        hooks.runner().stop(node.as_str()).await;
                    }
                });
            }
            Action::Restart { node, release } => hooks.start(node.as_str(), release.as_ref().map(|it| it.as_str())),
            Action::Upgrade { release, every, nodes } => {
                upgrade::begin(&hooks, release.as_str(), *every, *nodes, steps)
            }
            Action::Wipe { node } => {
                runner.wipe(node.as_str());
                hooks.start(node.as_str(), None);
            }
            Action::Lose { node } => runner.lose(node.as_str()),
            Action::Restore {} => self.restore(steps),
            Action::PauseClients { lasting } => return Ok((vec![self.pause_clients(position)], *lasting)),
            Action::Admin { .. } => return Ok(hooks.own_step(own, steps)),
            Action::Note {} => {}
            Action::Settle {} => steps.spawn_before_followers(async move {
                if let Err(why) = hooks.settle().await {
                    hooks.runner().run.recorder.step_did_nothing(position, why);
                }
            }),
            Action::Lift { node } => {
                let is_meant =
                    |own: &S::Action| hooks.general_step(own).is_some_and(|it| is_lifted(&it, node.as_ref()));
                if steps.end_faults_of(is_meant) == 0 {
                    return Err("no such filter or hold lasted".to_owned());
                }
            }
            Action::Heal {} => {
                steps.end_faults();
                runner.heal();
            }
            Action::Expect {} | Action::Forbid {} => {
                runner.decide_expectation(position, *action == Action::Forbid {}, true);
            }
            _ => return faults::inject(&*hooks, own, action, position),
        }
        Ok((Vec::new(), None))
    }

    fn restore(&self, steps: &Steps<S>) {
        let (busy, hooks) = (steps.hold(), self.hooks.clone());
        self.runner().run.sim.spawn(async move {
            let limit = pin!(hooks.runner().run.sim.sleep(RESTORE_LIMIT));
            if let Either::Right(((), restore)) = select(hooks.restore(), limit).await {
                drop(busy);
                restore.await;
            }
        });
    }

    fn pause_clients(&self, position: usize) -> ActiveFault {
        let (runner, suspended) = (self.runner().clone(), self.hooks.suspended_clients());
        runner.client_pauses.fetch_add(1, Relaxed);
        suspended.iter().for_each(|name| runner.machine(name).pause(position));
        ActiveFault::Other(Box::new(move || {
            runner.client_pauses.fetch_sub(1, Relaxed);
            suspended.iter().for_each(|name| runner.machine(name).end_pause(position));
        }))
    }
}

/// Returns how long the effect of a step can last after its end, because a call or a frame is still waiting.
fn lingers_for(action: &Action) -> Nanos {
    match action {
        Action::SlowLink { delay, .. } => *delay,
        Action::Filter { delay, .. } | Action::DiskFault { delay, .. } => delay.unwrap_or_default(),
        Action::Forget { .. } => Nanos(SILENCE_MAX.as_nanos() as u64),
        _ => Nanos::ZERO,
    }
}

/// Returns how long a step can keep its node from reacting.
fn delays_for(action: &Action) -> Option<Nanos> {
    let lasting = match action {
        Action::Pause { lasting, .. }
        | Action::HoldTask { lasting, .. }
        | Action::HangDisk { lasting, .. }
        | Action::DiskFault { kind: DiskFault::Stall, lasting, .. } => *lasting,
        Action::Failpoint { action, .. } if action.as_str().parse::<Actions>().ok()?.waiting().is_some() => None,
        _ => return None,
    };
    Some(Nanos(lasting.map_or(u64::MAX, |lasting| lasting.0.saturating_add(lingers_for(action).0))))
}

/// Whether a step `lift` for this node, or for all, ends the fault of an action.
fn is_lifted(action: &Action, only: Option<&Node>) -> bool {
    match action {
        Action::Filter { from, to, .. } => only.is_none() || only == from.as_ref() || only == to.as_ref(),
        Action::HoldTask { node, .. } => only.is_none_or(|only| only == node),
        _ => false,
    }
}
