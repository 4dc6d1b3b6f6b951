//! The decisions that the runner leaves to a system. Most have a default that suits a simple cluster.

use std::{sync::Arc, time::Duration};

use env::BoxFuture;
use harness::{System, plan::Nanos, run::Failure, system::Setup as _};

use super::{Action, Runner, knobs, progress};
use crate::{
    ProcessId,
    disk::CrashKeep,
    fabric::Rule,
    run::{ActiveFault, Steps},
};

/// The faults that a step leaves, and how long they last. Without a time, they last until all faults end.
pub type Lasting = (Vec<ActiveFault>, Option<Nanos>);

/// Connects a system to the runner.
pub trait Hooks<S: System>: Send + Sync + 'static {
    /// The processes of the run.
    fn runner(&self) -> &Arc<Runner<S>>;

    /// Starts a process with [`Runner::start`], after changing its release if one is given.
    fn start(&self, name: &str, release: Option<&str>);

    /// Converts a step of the system to a general one. Returns `None` for [`Hooks::own_step`].
    fn general_step(&self, action: &S::Action) -> Option<Action>;

    /// Begins a step that is not general, or an `admin` step.
    fn own_step(&self, action: &S::Action, steps: &Steps<S>) -> Lasting {
        let _ = action;
        self.runner().run.recorder.step_did_nothing(steps.acting(), "the system does not implement it");
        (Vec::new(), None)
    }

    /// Decides whether a general step may begin now. The error says why it must not.
    fn admit(&self, action: &Action, steps: &Steps<S>) -> Result<(), String> {
        let _ = (action, steps);
        Ok(())
    }

    /// Whether a node has finished its start. A rolling upgrade waits for that.
    fn is_ready(&self, name: &str) -> bool {
        self.runner().is_up(name)
    }

    /// The one process that a step that is not general injects a fault into, if there is one.
    fn own_target(&self, action: &S::Action) -> Option<ProcessId> {
        let _ = action;
        None
    }

    /// The processes that suffer while the fault of a step lasts that is not general.
    fn own_sufferers(&self, action: &S::Action) -> Vec<ProcessId> {
        self.own_target(action).into_iter().collect()
    }

    /// The process that has one of the system's own roles now, such as `leader`.
    fn role(&self, role: &str) -> Option<String> {
        let _ = role;
        None
    }

    /// The nodes that `filter` concerns if it names none.
    fn peers(&self) -> Vec<String> {
        self.runner().run.plan.setup.nodes()
    }

    /// The nodes that `upgrade` restarts, in order.
    fn upgraded(&self) -> Vec<String> {
        self.peers()
    }

    /// The clients that `pause-clients` has to suspend, because they do not ask [`Runner::are_clients_paused`].
    fn suspended_clients(&self) -> Vec<String> {
        self.runner().clients()
    }

    /// Restricts the rule of a `filter` step to the messages that it names. The error says why it can have no effect.
    fn select_messages(&self, action: &S::Action, rule: Rule) -> Result<Rule, String> {
        let _ = action;
        Ok(rule)
    }

    /// The length of the prefix of a file that `damage-file` may damage. With `None`, that is all durable bytes.
    fn damageable_len(&self, node: &str, path: &str) -> Option<u64> {
        let _ = (node, path);
        None
    }

    /// Performs the step `restore`.
    fn restore(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let mut running = self.peers();
            running.retain(|name| self.runner().machine(name).process.is_running());
            running.iter().for_each(|name| self.runner().crash(name, CrashKeep::Seeded));
            running.iter().for_each(|name| self.start(name, None));
        })
    }

    /// Waits for the step `settle`. The error says why it had no effect.
    fn settle(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(progress::settle(self.runner()))
    }

    /// Starts the system and its clients. Returns how long the steps' phase lasts at least.
    fn boot(&self) -> BoxFuture<'_, Result<Duration, Failure>> {
        let plan = &self.runner().run.plan;
        plan.setup.endpoints().iter().for_each(|name| self.start(name, None));
        Box::pin(std::future::ready(Ok(knobs::get(plan, knobs::RUN_FOR).duration())))
    }

    /// The nodes that must run after all faults have ended. By default, these are the nodes that steps keep down.
    fn required(&self) -> Vec<String> {
        let mut nodes = self.runner().run.plan.setup.nodes();
        nodes.retain(|name| self.runner().machine(name).state.lock().is_kept_down);
        nodes
    }

    /// Checks that the system recovers after all faults have ended. By default, a checker must see progress.
    fn converge(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(progress::converge(self.runner(), true))
    }
}
