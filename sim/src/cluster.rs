//! Runs a system of several processes, with steps that every system can use.
//!
//! A system names its processes with `harness::small_system!(processes: …)` and imports [`Action`].
//! Its `System::run` is then one call of [`run`].

use std::{future::Future, panic::Location, sync::Arc, time::Duration};

use env::{Env, SILENCE_MAX};
use harness::{
    Outcome, Plan, RunOptions, System,
    plan::{Endpoint, Nanos, Node},
    system::Setup as _,
};

use crate::{
    Exit, Handle, ProcessId,
    disk::CrashKeep,
    fabric::{ProcessSet, Rule, RuleAction},
    run::{self, ActiveFault, Actor, Run, RunConfig, Steps},
};

harness::actions! {
    /// A process loses power and starts again. Its disk keeps synced data and some of the rest.
    Bounce "power-loss", r#"{ at = "1s", do = "power-loss", node = "node-2", down = "500ms" }"# {
        /// The process that loses power.
        node "node": Node,
        /// How long it stays down.
        down "down": Nanos = Nanos::ZERO,
    }

    /// A process is suspended. Its clocks continue.
    Pause "pause", r#"{ at = "1s", do = "pause", node = "node-1", for = "3s" }"# {
        /// The process that is suspended.
        node "node": Node,
        /// How long it is suspended.
        lasting "for": Nanos = Nanos::millis(500),
    }

    /// No message reaches a process or leaves it.
    Isolate "isolate", r#"{ at = "4s", do = "isolate", node = "node-1", for = "2s" }"# {
        /// The process that is cut off.
        node "node": Node,
        /// How long it is cut off.
        lasting "for": Nanos = Nanos::millis(500),
    }

    /// Messages in one direction wait. They arrive in order when the fault ends.
    Clog "cut", r#"{ at = "4s", do = "cut", from = "node-1", to = "node-2", for = "1s" }"# {
        /// The sender.
        from "from": Endpoint,
        /// The receiver.
        to "to": Endpoint,
        /// How long messages wait.
        lasting "for": Nanos = Nanos::millis(500),
    }

    /// The connections of a process break once. Both ends notice it and can connect again.
    ResetConnections "reset", r#"{ at = "4s", do = "reset", node = "node-1" }"# {
        /// The process whose connections break.
        node "node": Node,
    }

    /// A firewall forgets the connections of a process: nothing passes on them any more. New ones work.
    ForgetConnections "forget", r#"{ at = "4s", do = "forget", node = "node-1" }"# {
        /// The process whose connections are forgotten.
        node "node": Node,
    }
}

/// How long a run goes on after its last step, without faults.
const QUIET: Duration = Duration::from_secs(1);

/// How long a run goes on without faults. Both ends of a forgotten connection must notice it before that.
fn quiet<S: System<Action = Action>>(plan: &Plan<S>) -> Duration {
    let forgets = plan.steps.iter().any(|step| matches!(step.action, Action::ForgetConnections { .. }));
    if forgets { SILENCE_MAX + QUIET } else { QUIET }
}

/// Runs a plan: starts all processes and clients, carries out the steps, ends all faults, and goes
/// on for another simulated second, or until forgotten connections are noticed.
///
/// `main` is the main function of each process. It gets the name of the process and its environment.
#[track_caller]
pub fn run<S, F, Fut>(plan: &Plan<S>, options: &RunOptions, main: F) -> Outcome
where
    S: System<Action = Action>,
    F: Fn(Arc<str>, Env<S::Fact>) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future + Send + 'static,
    Fut::Output: Into<Exit>,
{
    let place = Location::caller();
    run::run(plan, options, &RunConfig::of(plan), async move |run: Run<S>| {
        for name in run.plan.setup.endpoints() {
            let (main, recorder, plan) = (main.clone(), run.recorder.clone(), run.plan.clone());
            run.sim
                .process(&name)
                .start_from(place, move |handle: Handle| main(handle.name().clone(), recorder.env(&handle, &plan)));
        }
        let steps = Steps::new(run.clone(), Faults(run.clone()));
        steps.begin();
        steps.finished().await;
        steps.finish();
        run.sim.sleep(quiet(&run.plan)).await;
        Ok(())
    })
}

/// Carries out the steps.
struct Faults<S: System>(Run<S>);

impl<S: System> Faults<S> {
    fn id(&self, name: &str) -> ProcessId {
        self.0.sim.process(name).id()
    }
}

impl<S: System<Action = Action>> Actor<S> for Faults<S> {
    fn act(&self, action: &Action, steps: &Steps<S>) -> (Vec<ActiveFault>, Option<Nanos>) {
        let fabric = self.0.sim.fabric();
        let did_nothing = |why: String| self.0.recorder.step_did_nothing(steps.acting(), why);
        match action {
            Action::Bounce { node, down } => {
                let process = self.0.sim.process(node.as_str());
                process.crash(CrashKeep::Seeded);
                steps.later(*down, move |_| {
                    process.restart();
                });
                (Vec::new(), None)
            }
            Action::Pause { node, lasting } => {
                let process = self.0.sim.process(node.as_str());
                if !process.is_running() {
                    did_nothing(format!("{node} was down"));
                }
                process.pause();
                (vec![ActiveFault::Other(Box::new(move || process.resume()))], Some(*lasting))
            }
            Action::Isolate { node, lasting } => {
                (vec![ActiveFault::Network(fabric.isolate(self.id(node.as_str())))], Some(*lasting))
            }
            Action::Clog { from, to, lasting } => {
                let (from, to) = (self.id(from.as_str()), self.id(to.as_str()));
                (vec![ActiveFault::Network(fabric.add(Rule::new(from, to, RuleAction::Stall)))], Some(*lasting))
            }
            Action::ResetConnections { node } => {
                if fabric.reset(self.id(node.as_str()), ProcessSet::All) == 0 {
                    did_nothing(format!("{node} had no connection"));
                }
                (Vec::new(), None)
            }
            Action::ForgetConnections { node } => {
                if fabric.forget(self.id(node.as_str()), ProcessSet::All) == 0 {
                    did_nothing(format!("{node} had no connection"));
                }
                (Vec::new(), None)
            }
        }
    }

    fn process(&self, action: &Action) -> Option<ProcessId> {
        match action {
            Action::Bounce { node, .. }
            | Action::Pause { node, .. }
            | Action::Isolate { node, .. }
            | Action::ResetConnections { node }
            | Action::ForgetConnections { node } => Some(self.id(node.as_str())),
            Action::Clog { .. } => None,
        }
    }
}
