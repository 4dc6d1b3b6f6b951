//! The steps of the plan: their targets, and whether they took effect.

use harness::plan::{On, When};

use crate::spec::{faults::LINK_FAULTS, knobs, steps::Action};

use super::{NoEffect, RunState, StepTiming, Task};

impl RunState<'_> {
    /// Returns the default target of the plan step at `position`, which is the node on which its awaited event
    /// happened. A step that follows another one after a delay inherits that step's node. Returns `None` if there is no
    /// such node.
    pub fn implied_node(&self, position: usize) -> Option<usize> {
        let source = match self.plan.steps[position].when {
            // Plans number their steps from 1.
            When::After { step, .. } => step as usize - 1,
            _ => position,
        };
        self.affected_node(source)
    }

    /// Returns the node that the step at `position` acted on, or on which its awaited event happened.
    pub fn affected_node(&self, position: usize) -> Option<usize> {
        // A fact can also happen on a client's machine, which is not a node.
        self.step_hosts.get(&position).copied().filter(|host| *host < self.starts.len())
    }

    /// Returns the node whose event made the step at `position` due.
    pub fn reporter(&self, position: usize) -> Option<usize> {
        self.reporters.get(&position).copied().filter(|host| *host < self.starts.len())
    }

    /// Whether the plan's steps begin with the first start of the servers. A client's `setup` needs them before.
    pub fn steps_begin_at_start(&self) -> bool {
        self.plan.knobs.get(knobs::FROM_START) && self.system.client.setup.is_none()
    }

    /// Returns the position of the step that must finish before the step at `position` begins to wait, if any.
    pub fn preceding_step(&self, position: usize) -> Option<usize> {
        match self.plan.steps[position].when {
            When::After { step, .. } | When::On(On { after: Some(step), .. }) => Some(step as usize - 1),
            When::At(_) | When::On(_) => None,
        }
    }

    /// Returns the node that the step at `position` acted on, if the step names a node and has run.
    pub fn target_node(&self, position: usize) -> Option<usize> {
        self.plan.steps[position].action.target()?;
        self.step_hosts.get(&position).copied()
    }

    /// Returns the node that the fault of the step at `position` hit, or `None` for a fault of links.
    pub fn fault_node(&self, position: usize) -> Option<usize> {
        let is_on_links = LINK_FAULTS.contains(&self.plan.steps[position].action.step_kind());
        self.affected_node(position).filter(|_| !is_on_links)
    }

    /// Whether the step at `position` has run and had an effect.
    pub fn took_effect(&self, position: usize) -> bool {
        self.effective_steps.iter().any(|(effective, _)| *effective == position)
    }

    /// Returns the positions of the steps that took effect at or before `time_ns`, in chronological order.
    pub fn effective_steps_until(&self, time_ns: u64) -> impl Iterator<Item = usize> {
        self.effective_steps.iter().filter(move |(_, at_ns)| *at_ns <= time_ns).map(|(position, _)| *position)
    }

    /// Returns when each step took effect, in chronological order. Steps without an effect are left out.
    pub fn step_timings(&self) -> impl Iterator<Item = StepTiming> {
        let began_ns = self.faults_began_ns;
        self.effective_steps.iter().map(move |(position, at_ns)| self.journal.timing(*position, *at_ns, began_ns))
    }

    /// Records the outcome of the step at `position`: the node that it acted on, if any, or why it had no effect. In
    /// both cases, the steps that follow it begin to wait.
    pub fn end_step(&mut self, position: usize, outcome: Result<Option<usize>, NoEffect>) {
        let now_ns = self.cluster.now_ns();
        match outcome {
            Ok(node) => {
                if let Some(node) = node {
                    self.step_hosts.insert(position, node);
                }
                self.effective_steps.push((position, now_ns));
                if let Some(observer) = &mut self.observer {
                    (observer.on_step)(position, now_ns - self.faults_began_ns);
                }
            }
            Err(reason) => {
                self.recorder.step_did_nothing(position, reason.to_string());
                self.recorder.hide_step(position);
            }
        }

        let number = position as u64 + 1;
        self.recorder.start_waiting_after(position, now_ns);
        self.schedule_await_timeouts(Some(number));
        for (follower, step) in self.plan.steps.iter().enumerate() {
            if let When::After { step: preceding, wait } = step.when
                && preceding == number
            {
                self.schedule(wait, Task::Step(follower));
            }
        }
    }

    /// Schedules the timeout of each `await`, `expect` and `forbid` that begins to wait now: after the step with the
    /// 1-based number `after`, or, with `None`, at the start of the fault phase.
    pub(super) fn schedule_await_timeouts(&mut self, after: Option<u64>) {
        for (position, step) in self.plan.steps.iter().enumerate() {
            if let (When::On(on), Action::Await {} | Action::Expect {} | Action::Forbid {}) = (&step.when, &step.action)
                && on.after == after
            {
                self.schedule(on.within, Task::AwaitTimeout(position));
            }
        }
    }
}
