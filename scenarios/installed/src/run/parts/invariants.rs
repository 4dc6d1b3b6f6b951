//! The questions of the invariants while the run goes on. A command that fails then has no answer.

use std::collections::BTreeMap;

use harness::{event::Text, plan::Nanos};
use machine::cluster::ProgramId;

use super::{operator::Operator, programs::Programs, servers::Servers};
use crate::{
    facts::{Fact, frozen::FrozenText as _},
    last_words::cause_with_files,
    run::core::{CommandError, Core, Stop},
    spec::{
        knobs,
        machines::Machines,
        operator::{Invariant, Property},
        steps::Kind,
    },
};

/// The exit status with which a command says that the invariant is broken now.
pub const OBJECTION: i32 = 99;

/// The time that a question may take.
pub const ANSWER_MAX: Nanos = Nanos::secs(10);

/// The most times that a machine's answer leads to further questions while another machine gives the same answer to an
/// `at-most-one` invariant.
const REPEATS_MAX: u32 = 3;

/// The questions without an answer, and the last answers. Both are kept by invariant and node.
#[derive(Default)]
pub struct Questions {
    open: BTreeMap<(usize, usize), (ProgramId, u64)>,
    /// The last answers, each with the number of times that it has led to further questions.
    last: BTreeMap<(usize, usize), (String, u32)>,
    are_paused: bool,
}

/// The parts of a run that `Questions` borrows to ask an invariant.
pub struct Around<'w, 'a> {
    pub core: &'w mut Core<'a>,
    pub programs: &'w mut Programs,
    pub servers: &'w Servers,
    pub operator: &'w mut Operator,
}

/// The node, the time of the question, and the value.
pub type Answer = (usize, u64, String);

impl Questions {
    pub fn are_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Stops new questions, or allows them again.
    pub fn pause(&mut self, are_paused: bool) {
        self.are_paused = are_paused;
    }

    /// Asks all nodes that run, or one of them, without waiting for the answers.
    pub fn ask(
        &mut self,
        Around { core, programs, servers, operator }: &mut Around<'_, '_>,
        number: usize,
        only: Option<usize>,
    ) -> Result<(), Stop> {
        let invariant = &core.system.operator.invariants[number];
        if invariant.holds == [Property::EqualAtRest] || self.are_paused {
            return Ok(());
        }
        for node in nodes_to_ask(&core.machines, invariant) {
            let is_due = only.is_none_or(|only| only == node) && servers.runs(node);
            if is_due
                && !self.open.contains_key(&(number, node))
                && let (asked_ns, Ok(program)) =
                    (core.now_ns(), operator.start(core, programs, servers, &invariant.command, node)?)
            {
                self.open.insert((number, node), (program, asked_ns));
            }
        }
        Ok(())
    }

    /// Passes the answers on that have come.
    pub fn follow(&mut self, around: &mut Around<'_, '_>) -> Result<(), Stop> {
        if self.open.is_empty() {
            return Ok(());
        }
        for ((number, node), (program, asked_ns)) in self.open.clone() {
            let Some(reply) = around.programs.reply(around.core, program, asked_ns + ANSWER_MAX.0)? else { continue };
            self.open.remove(&(number, node));
            let invariant = &around.core.system.operator.invariants[number];
            let status = around.programs.status(program);
            let value = match reply {
                Err(why) if status == Some(OBJECTION) => return objects(around.core, invariant, node, &why),
                Err(_) => String::new(),
                Ok(value) => value.trim().to_owned(),
            };
            let is_claim = invariant.holds.contains(&Property::AtMostOne);
            if is_claim {
                self.rivals(number, node, &value)
                    .into_iter()
                    .try_for_each(|node| self.ask(around, number, Some(node)))?;
            }
            if status == Some(0) || is_claim {
                answered(around.core, invariant, (node, asked_ns, value), false);
            }
        }
        Ok(())
    }

    /// Notes a node's answer to an `at-most-one` invariant, and returns the nodes to ask again. Only answers that
    /// follow each other at once show that a node has kept its claim while another one had it, too.
    fn rivals(&mut self, number: usize, node: usize, value: &str) -> Vec<usize> {
        let is_new = self.last.get(&(number, node)).is_none_or(|(last, _)| last != value);
        if is_new {
            self.last.insert((number, node), (value.to_owned(), 0));
        }
        let mut same: Vec<_> =
            self.last.range_mut((number, 0)..(number + 1, 0)).filter(|(_, (last, _))| last == value).collect();
        if value.is_empty() || same.len() < 2 {
            return Vec::new();
        }
        let mut may_repeat = false;
        for ((_, known), (_, repeats)) in &mut same {
            *repeats = if is_new { 0 } else { *repeats + u32::from(*known == node) };
            may_repeat |= *known == node && *repeats <= REPEATS_MAX;
        }
        same.into_iter().filter(|_| may_repeat).map(|((_, node), _)| *node).collect()
    }
}

/// Whether only some checks and the steps `ask` ask the invariants while faults go on. A restart then asks only those
/// that are not slow.
pub fn are_rare(core: &Core<'_>) -> bool {
    core.plan.knobs.get(knobs::INVARIANTS_EVERY) > 0
}

/// Whether the step `check` at this position asks the invariants.
pub fn are_due(core: &Core<'_>, position: usize) -> bool {
    let number = core.plan.steps[..=position].iter().filter(|step| step.action.sort() == Kind::Check).count() as u64;
    !are_rare(core) || number.is_multiple_of(core.plan.knobs.get(knobs::INVARIANTS_EVERY))
}

/// The members that get the question of an invariant.
pub fn nodes_to_ask(machines: &Machines<'_>, invariant: &Invariant) -> Vec<usize> {
    match &invariant.node {
        Some(name) => machines.called(name).into_iter().filter(|node| !machines.is_absent(*node)).collect(),
        None => Some(machines.holders()).filter(|holders| !holders.is_empty()).unwrap_or_else(|| machines.members()),
    }
}

/// Gives an answer to the checker.
pub fn answered(core: &mut Core<'_>, invariant: &Invariant, (node, asked_ns, value): Answer, is_at_rest: bool) {
    let name = Text::from(&invariant.name[..]);
    let machine = core.name(node);
    let holds = invariant.holds.clone();
    core.fact(node, Fact::Answered { name, value: Text::from(value), machine, holds, asked_ns, is_at_rest });
}

/// Records that the command of an invariant has reported a violation, and ends the run.
pub fn objects<T>(core: &mut Core<'_>, invariant: &Invariant, node: usize, why: &CommandError) -> Result<T, Stop> {
    let name = Text::from(&invariant.name[..]);
    let site = format!("{}: {}", invariant.name, cause_with_files(&why.frozen_text()));
    core.fact(node, Fact::Objected { name, why: Text::from(format!("on {}: {why}", core.name(node))), site });
    Err(Stop::Violated)
}
