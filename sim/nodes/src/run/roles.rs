//! Resolves roles: names such as `leader` that stand for whichever process has that role when a step fires.
//!
//! A plan that names roles instead of processes keeps its meaning when a change of timing elects another leader.

use harness::{
    System,
    plan::{Action as _, When},
    system::Setup as _,
};

use super::Steps;

impl<S: System> Steps<S> {
    /// Returns a step's action with processes in place of its roles. The error is a role that no process has.
    pub(super) fn resolve_roles(&self, position: usize) -> Result<S::Action, String> {
        let mut action = self.run.plan.steps[position].action.clone();
        let mut unresolved = None;
        action.each_process(&mut |name| match self.resolve(name, position) {
            Some(process) => *name = process,
            None => unresolved = Some(name.clone()),
        });
        unresolved.map_or(Ok(action), Err)
    }

    /// Returns the process that `name` stands for in the step at `position`. A role never stands for a client.
    pub(super) fn resolve(&self, name: &str, position: usize) -> Option<String> {
        if self.endpoints.iter().any(|process| process == name) {
            return Some(name.to_owned());
        }
        let nodes = self.run.plan.setup.nodes();
        let mut chain = std::iter::successors(Some(position), |position| self.predecessor(*position));
        let process = match name {
            "reporter" => {
                let reporter = chain.find_map(|position| self.run.recorder.reporter(position))?;
                self.run.sim.processes()[usize::from(reporter)].name().to_string()
            }
            "same" => chain.skip(1).find_map(|position| self.first_process(position))?,
            _ if let Some(role) = name.strip_prefix("not ") => {
                self.other_than(&self.resolve(role, position)?, &nodes)?
            }
            _ => self.actor.role(name)?,
        };
        nodes.contains(&process).then_some(process)
    }

    pub(super) fn is_role(&self, name: &str) -> bool {
        self.run.sim.processes().iter().all(|process| **process.name() != *name)
    }

    fn predecessor(&self, position: usize) -> Option<usize> {
        let number = match &self.run.plan.steps[position].when {
            When::At(_) => None,
            When::After { step, .. } => Some(*step),
            When::On(on) => on.after,
        };
        (number? as usize).checked_sub(1)
    }

    fn first_process(&self, position: usize) -> Option<String> {
        let mut first = None;
        self.fired_action(position)?.each_process(&mut |name| _ = first.get_or_insert_with(|| name.clone()));
        first
    }

    /// Returns the next running node after `node` in its group: `store-3` or `store-1` for `store-2`, but not `pd`.
    fn other_than(&self, node: &str, nodes: &[String]) -> Option<String> {
        let group = |name: &str| name.trim_end_matches(|letter: char| letter.is_ascii_digit()).to_owned();
        let position = nodes.iter().position(|name| name == node)?;
        let mut others = nodes[position + 1..].iter().chain(&nodes[..position]);
        others.find(|other| group(other) == group(node) && self.run.sim.process(other).is_running()).cloned()
    }
}
