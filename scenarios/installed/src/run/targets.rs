//! Finds the machines that steps name: by name, by kind, by role, or by what happened before.

use harness::plan::{Nanos, When};

use super::{Stop, World, commands::of_client, programs::Reply};
use crate::{description::operator::SAME, last_words::shown};

/// The time that the command of a role may take.
const ROLE_MAX: Nanos = Nanos::secs(5);

impl World<'_> {
    /// The machine that a step of the plan names.
    pub fn target(&mut self, position: usize, name: &str) -> Result<Reply<usize>, Stop> {
        if let Some(node) = self.machines_called(name).first() {
            return Ok(Ok(*node));
        }
        if name != SAME {
            return self.role(name);
        }
        let subject = self.subject(position).filter(|node| !self.settings.nodes[*node].is_kept_up);
        Ok(subject.ok_or_else(|| "no fact or step before it names a machine that faults may strike".to_owned()))
    }

    /// The machine of the fact that a step has waited for, or else that of the step before it.
    pub fn subject(&self, position: usize) -> Option<usize> {
        let earlier = match self.plan.steps[position].when {
            When::After { step, .. } => step as usize - 1,
            _ => position,
        };
        self.subjects.get(&earlier).copied().filter(|node| *node < self.servers.len())
    }

    /// The machine with this name, or the machines of this kind.
    pub fn machines_called(&self, name: &str) -> Vec<usize> {
        let all = || 0..self.servers.len();
        match all().find(|node| self.system.nodes[*node].name == name) {
            Some(node) => vec![node],
            None => all().filter(|node| self.settings.nodes[*node].kind == name).collect(),
        }
    }

    /// Asks which machine has a role.
    pub fn role(&mut self, name: &str) -> Result<Reply<usize>, Stop> {
        let (_, command) = self.settings.operator.roles.iter().find(|(known, _)| known == name).expect("a role");
        let program = of_client(self.plan, &self.settings, command, 0);
        let printed = self.ask(self.operator_host(), &program, ROLE_MAX)?;
        Ok(printed.map_err(|why| format!("the command of `{name}` fails: {why}")).and_then(|printed| {
            let found = self.system.nodes.iter().position(|node| node.name == printed.trim());
            found.ok_or_else(|| match printed.trim() {
                "" => format!("no machine was `{name}`"),
                other => format!("the command of `{name}` prints `{}`, which is no machine", shown(other)),
            })
        }))
    }

    /// Each role must have a machine before the first fault. Otherwise, steps that name it would test nothing.
    pub fn try_roles(&mut self) -> Result<(), Stop> {
        for (name, _) in &self.settings.operator.clone().roles {
            if let Err(why) = self.persist(|world, _| world.role(name))? {
                return Self::fail("role-works", format!("although no fault occurred, {why}"));
            }
        }
        Ok(())
    }

    /// The machine of the operator. It exists if the system file needs it.
    pub fn operator_host(&self) -> usize {
        self.servers.len() + self.system.client.count as usize
    }
}
