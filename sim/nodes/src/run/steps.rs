//! Executes the steps of a plan. Each step starts at a given time, after another step, or when a fact is reported.
//!
//! A step that waits for a fact takes effect before the call that reported the fact returns.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use harness::{
    System,
    event::SimulatorEvent,
    plan::{Action as _, Nanos, When},
    recorder::StepRunner,
    system::Setup as _,
};

use super::{Run, recorder::node_id};
use crate::{ProcessId, disk::FaultGuard, fabric::RuleGuard, lock::Mutex};

/// How often [`Steps::finished`] checks whether a step is left.
const LOOK: Duration = Duration::from_millis(100);

/// Carries out the actions of one system.
pub trait Actor<S: System>: Send + Sync + 'static {
    /// Begins an action. Returns the faults that last, and for how long; without a time they last
    /// until [`Steps::end_faults`].
    fn act(&self, action: &S::Action, steps: &Steps<S>) -> (Vec<ActiveFault>, Option<Nanos>);

    /// Decides whether an action may begin now. The error says why it must not.
    fn admit(&self, action: &S::Action, steps: &Steps<S>) -> Result<(), String> {
        let _ = (action, steps);
        Ok(())
    }

    /// The process that an action concerns, if it concerns one.
    fn process(&self, action: &S::Action) -> Option<ProcessId> {
        let _ = action;
        None
    }

    /// The processes that suffer from the action while its fault lasts.
    fn sufferers(&self, action: &S::Action) -> Vec<ProcessId> {
        self.process(action).into_iter().collect()
    }

    /// The process that has one of the system's own roles now, such as `leader`.
    fn role(&self, role: &str) -> Option<String> {
        let _ = role;
        None
    }

    /// Is called when the step at `position` begins to wait for its fact.
    fn wait_begins(&self, position: usize) {
        let _ = position;
    }
}

/// An actor whose actions leave no lasting fault.
pub(super) struct Simple<F>(pub(super) F);

impl<S: System, F: Fn(&S::Action) + Send + Sync + 'static> Actor<S> for Simple<F> {
    fn act(&self, action: &S::Action, _: &Steps<S>) -> (Vec<ActiveFault>, Option<Nanos>) {
        (self.0)(action);
        (Vec::new(), None)
    }
}

/// A fault that lasts until it is ended.
pub enum ActiveFault {
    /// A rule of the network.
    Network(RuleGuard),
    /// A fault of a disk.
    Disk(FaultGuard),
    /// Any other fault, with the function that ends it.
    Other(Box<dyn FnOnce() + Send>),
}

impl ActiveFault {
    /// Why the fault has not changed anything so far, if the simulator knows that.
    fn idle(&self) -> Option<String> {
        match self {
            ActiveFault::Network(guard) if guard.hits() == 0 && !guard.blocks_sockets() => {
                Some("it changed no message".to_owned())
            }
            ActiveFault::Disk(guard) if guard.hits() == 0 => Some(format!("no call matched `{}`", guard.paths())),
            _ => None,
        }
    }

    /// Ends the fault.
    pub fn end(self) {
        match self {
            ActiveFault::Network(guard) => guard.lift(),
            ActiveFault::Disk(guard) => guard.lift(),
            ActiveFault::Other(end) => end(),
        }
    }
}

/// The steps of one run.
pub struct Steps<S: System> {
    pub(super) run: Run<S>,
    pub(super) actor: Box<dyn Actor<S>>,
    /// The names that are no roles.
    pub(super) endpoints: Vec<String>,
    state: Mutex<State>,
    /// The actions of the steps that have fired, by position, with their roles resolved.
    fired: Mutex<Vec<Option<S::Action>>>,
    /// A reference to itself, for tasks that outlive a call.
    me: Weak<Self>,
}

#[derive(Default)]
struct State {
    /// Steps that have taken effect, by position.
    done: Vec<bool>,
    /// Faults that last, by the position of their step.
    faults: BTreeMap<usize, Vec<ActiveFault>>,
    /// The steps whose actions begin at the moment. A fact that an action causes can start another.
    acting: Vec<usize>,
    /// The steps whose followers wait for [`Steps::release_followers`].
    postponed: Vec<usize>,
    /// No further step takes effect.
    over: bool,
    /// Timers and tasks that have not ended.
    outstanding: usize,
}

impl<S: System> Steps<S> {
    /// The steps of a run's plan. None takes effect before [`Steps::begin`].
    pub fn new(run: Run<S>, actor: impl Actor<S>) -> Arc<Self> {
        let state = State { done: vec![false; run.plan.steps.len()], ..State::default() };
        let (endpoints, fired) = (run.plan.setup.endpoints(), Mutex::new(vec![None; run.plan.steps.len()]));
        let (actor, state) = (Box::new(actor), Mutex::new(state));
        let steps = Arc::new_cyclic(|me| Self { run, actor, endpoints, state, fired, me: Weak::clone(me) });
        let runner: Arc<dyn StepRunner> = steps.clone();
        steps.run.recorder.set_runner(Arc::downgrade(&runner));
        steps
    }

    /// Starts the timers of the steps, and lets steps wait for their facts.
    pub fn begin(&self) {
        self.run.recorder.begin(self.run.sim.true_ns());
        self.schedule_followers(None);
    }

    /// Starts the timers and waits of the steps after the one with this number, or of those that follow no step.
    fn schedule_followers(&self, number: Option<u64>) {
        for (position, step) in self.run.plan.steps.iter().enumerate() {
            match &step.when {
                When::At(at) if number.is_none() => self.later(*at, move |steps| steps.carry_out(position)),
                When::After { step, wait } if number == Some(*step) => {
                    self.later(*wait, move |steps| steps.carry_out(position));
                }
                When::On(on) if number == on.after => {
                    if let Some(role) = on.node.as_ref().map(|node| node.as_str()).filter(|name| self.is_role(name)) {
                        let Some(name) = self.resolve(role, position) else {
                            self.run.recorder.step_did_nothing(position, format!("no process was `{role}`"));
                            continue;
                        };
                        self.run.recorder.set_awaited_process(position, node_id(self.run.sim.process(&name).id()));
                    }
                    self.actor.wait_begins(position);
                }
                _ => {}
            }
        }
    }

    pub(super) fn fired_action(&self, position: usize) -> Option<S::Action> {
        self.fired.lock()[position].clone()
    }

    /// Whether a step may still take effect, or an action has not ended.
    pub fn is_busy(&self) -> bool {
        self.state.lock().outstanding > 0 || self.run.recorder.is_waiting(self.run.sim.true_ns())
    }

    pub(crate) fn has_active_faults(&self) -> bool {
        self.state.lock().faults.values().any(|faults| !faults.is_empty())
    }

    /// Returns the actions whose faults last.
    pub(crate) fn lasting_actions(&self) -> Vec<S::Action> {
        self.state.lock().faults.keys().filter_map(|position| self.fired_action(*position)).collect()
    }

    /// Completes when no step is left.
    pub async fn finished(&self) {
        while self.is_busy() {
            self.run.sim.sleep(LOOK).await;
        }
    }

    /// Whether the steps have ended: no further one takes effect.
    pub fn is_over(&self) -> bool {
        self.state.lock().over
    }

    /// Lets no further step take effect, and ends all faults that last.
    pub fn finish(&self) {
        self.state.lock().over = true;
        self.end_faults();
    }

    /// Ends all faults that last.
    pub fn end_faults(&self) {
        let faults = std::mem::take(&mut self.state.lock().faults);
        faults.into_iter().for_each(|(position, faults)| self.end(position, faults));
    }

    /// Ends the faults of the steps whose actions `is_meant` accepts. Returns the number of these steps.
    pub fn end_faults_of(&self, is_meant: impl Fn(&S::Action) -> bool) -> usize {
        let is_meant = |position: &usize, _: &mut _| self.fired_action(*position).is_some_and(|it| is_meant(&it));
        let ended: Vec<_> = self.state.lock().faults.extract_if(.., is_meant).collect();
        let count = ended.len();
        ended.into_iter().for_each(|(position, faults)| self.end(position, faults));
        count
    }

    /// The position of the step whose action begins at the moment. Call it from [`Actor::act`].
    pub fn acting(&self) -> usize {
        *self.state.lock().acting.last().expect("an action begins")
    }

    /// Lets the steps `after` the acting one wait for [`Steps::release_followers`]. Call it from [`Actor::act`].
    pub fn postpone_followers(&self) {
        let position = self.acting();
        self.state.lock().postponed.push(position);
    }

    /// Begins the waits of the steps `after` the one at this position.
    pub fn release_followers(&self, position: usize) {
        self.run.recorder.start_waiting_after(position, self.run.sim.true_ns());
        self.schedule_followers(Some(position as u64 + 1));
    }

    fn end(&self, position: usize, faults: Vec<ActiveFault>) {
        let idle: Option<Vec<String>> = faults.iter().map(ActiveFault::idle).collect();
        if let Some(why) = idle.and_then(|idle| idle.into_iter().next()) {
            self.run.recorder.step_did_nothing(position, why);
        }
        faults.into_iter().for_each(ActiveFault::end);
        self.report(position, "ended");
        self.run.recorder.fault_ended(position, self.run.sim.true_ns());
    }

    /// Calls `then` after some time. Until then the steps count as busy.
    pub fn later(&self, wait: Nanos, then: impl FnOnce(&Arc<Self>) + Send + 'static) {
        let busy = self.hold();
        self.run.sim.call_after(wait.0, move || {
            if let Some(steps) = busy.0.upgrade() {
                then(&steps);
            }
        });
    }

    /// Runs `work` as a task. Until it ends, the steps count as busy.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let busy = self.hold();
        self.run.sim.spawn(async move {
            work.await;
            drop(busy);
        });
    }

    /// Like [`Steps::spawn`], but the steps `after` the acting one wait for `work`. Call it from [`Actor::act`].
    pub fn spawn_before_followers(&self, work: impl Future<Output = ()> + Send + 'static) {
        let (position, steps) = (self.acting(), self.me.clone());
        self.postpone_followers();
        self.spawn(async move {
            work.await;
            if let Some(steps) = steps.upgrade() {
                steps.release_followers(position);
            }
        });
    }

    /// Lets the steps count as busy until the guard is dropped.
    pub fn hold(&self) -> Busy<S> {
        self.state.lock().outstanding += 1;
        Busy(self.me.clone())
    }

    /// Tells the checkers that a fault lasts, or that it has ended.
    fn report(&self, position: usize, change: &str) {
        let action = self.fired_action(position).expect("the step has a fault");
        for process in self.actor.sufferers(&action) {
            let kind = format!("{change}: {}", action.kind());
            let event = SimulatorEvent::FaultInjected { kind: kind.as_str().into() };
            self.run.recorder.simulator(self.run.sim.stamp_now(), process, 0, event);
        }
    }

    fn carry_out(&self, position: usize) {
        {
            let mut state = self.state.lock();
            if state.over || std::mem::replace(&mut state.done[position], true) {
                return;
            }
        }
        let Run { sim, plan, recorder } = &self.run;
        let resolved = self.resolve_roles(position).map_err(|role| format!("no node had the role `{role}`"));
        let action = &match resolved.and_then(|action| self.actor.admit(&action, self).map(|()| action)) {
            Ok(action) => action,
            Err(why) => {
                recorder.step_done(position, &plan.steps[position].action, sim.true_ns());
                recorder.step_did_nothing(position, why);
                return self.release_followers(position);
            }
        };
        self.fired.lock()[position] = Some(action.clone());
        recorder.fault(action.kind());
        recorder.step_done(position, action, sim.true_ns());
        if let Some(process) = self.actor.process(action) {
            recorder.simulator(
                sim.stamp_now(),
                process,
                0,
                SimulatorEvent::FaultInjected { kind: action.kind().into() },
            );
        }
        self.state.lock().acting.push(position);
        let (faults, lasting) = self.actor.act(action, self);
        self.state.lock().acting.pop();
        if !faults.is_empty() {
            self.state.lock().faults.insert(position, faults);
            self.report(position, "lasts");
            recorder.fault_began(position, sim.true_ns());
        }
        if let Some(lasting) = lasting {
            self.later(lasting, move |steps| {
                let faults = steps.state.lock().faults.remove(&position);
                faults.into_iter().for_each(|faults| steps.end(position, faults));
            });
        }
        if !self.state.lock().postponed.contains(&position) {
            self.release_followers(position);
        }
    }
}

/// While it exists, the steps of a run count as busy.
pub struct Busy<S: System>(Weak<Steps<S>>);

impl<S: System> Drop for Busy<S> {
    fn drop(&mut self) {
        if let Some(steps) = self.0.upgrade() {
            steps.state.lock().outstanding -= 1;
        }
    }
}

impl<S: System> StepRunner for Steps<S> {
    fn run_step(&self, position: usize) {
        self.carry_out(position);
    }
}
