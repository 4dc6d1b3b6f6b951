//! Asks each machine the questions of the invariants: before the first fault, while the run goes on, and at rest.
//!
//! While faults go on, a command that fails has no answer. Before them and at rest, it must succeed.

use std::collections::BTreeMap;

use harness::{event::Text, plan::Nanos};
use machine::cluster::ProgramId;

use super::{
    Stop, World,
    programs::Reply,
    world::{Phase, Task},
};
use crate::{
    check::number,
    description::operator::{Invariant, Property},
    facts::Fact,
    last_words::{cause, shown},
};

/// The exit status with which a command says that the invariant is broken now.
const OBJECTION: i32 = 99;

/// The time that a question may take.
const ANSWER_MAX: Nanos = Nanos::secs(10);

/// The questions without an answer, and the last answers. Both are kept by invariant and machine.
#[derive(Default)]
pub struct Questions {
    open: BTreeMap<(usize, usize), (ProgramId, u64)>,
    last: BTreeMap<(usize, usize), String>,
}

/// The answers of all machines, each with the time of its question.
type Round = Vec<(usize, u64, String)>;

impl World<'_> {
    fn machines_to_ask(&self, invariant: &Invariant) -> Vec<usize> {
        let Some(name) = &invariant.node else {
            let holders = self.settings.holders();
            return if holders.is_empty() { self.settings.members().collect() } else { holders };
        };
        self.machines_called(name).into_iter().filter(|node| !self.settings.nodes[*node].is_absent).collect()
    }

    /// Asks all machines that run, or one of them, without waiting for the answers.
    pub fn ask_invariant(&mut self, number: usize, only: Option<usize>) -> Result<(), Stop> {
        let tables = self.settings.operator.clone();
        let invariant = &tables.invariants[number];
        if invariant.holds == [Property::EqualAtRest] {
            return Ok(());
        }
        for node in self.machines_to_ask(invariant) {
            let is_due = only.is_none_or(|only| only == node) && self.servers[node].program.is_some();
            if is_due
                && !self.questions.open.contains_key(&(number, node))
                && let (asked_ns, Ok(program)) = (self.cluster.now_ns(), self.start_command(&invariant.command, node)?)
            {
                self.questions.open.insert((number, node), (program, asked_ns));
            }
        }
        Ok(())
    }

    /// The same for all machines, now and again after the time of the invariant.
    pub fn ask_regularly(&mut self, number: usize) -> Result<(), Stop> {
        self.at(self.settings.operator.invariants[number].every, Task::Ask(number));
        self.ask_invariant(number, None)
    }

    /// Passes the answers on that have come.
    pub fn follow_questions(&mut self) -> Result<(), Stop> {
        let tables = self.settings.operator.clone();
        for ((number, node), (program, asked_ns)) in self.questions.open.clone() {
            let Some(reply) = self.reply(program, asked_ns + ANSWER_MAX.0)? else { continue };
            self.questions.open.remove(&(number, node));
            let invariant = &tables.invariants[number];
            let value = match reply {
                Err(why) if self.status(program) == Some(OBJECTION) => return self.objects(invariant, node, &why),
                Err(_) => String::new(),
                Ok(value) => value.trim().to_owned(),
            };
            let is_new = self.questions.last.insert((number, node), value.clone()).is_none_or(|last| last != value);
            let same = self.questions.last.iter().filter(|((known, _), last)| *known == number && **last == value);
            let same: Vec<usize> = same.map(|((_, node), _)| *node).collect();
            // Only a second answer shows that a machine has kept its value while another one had it, too.
            if invariant.holds.contains(&Property::AtMostOne) && is_new && !value.is_empty() && same.len() > 1 {
                same.into_iter().try_for_each(|node| self.ask_invariant(number, Some(node)))?;
            }
            if self.status(program) == Some(0) || invariant.holds.contains(&Property::AtMostOne) {
                self.answered(invariant, (node, asked_ns, value), false)?;
            }
        }
        Ok(())
    }

    /// Asks all machines while no fault lasts, until all answer, and agree if they have to.
    pub fn ask_at_rest(&mut self) -> Result<(), Stop> {
        self.go_on(u64::MAX, &|world| world.questions.open.is_empty())?;
        for invariant in &self.settings.operator.clone().invariants {
            let last = self.persist(|world, _| {
                let round = world.ask_round(invariant)?;
                let is_equal = |round: &Round| round.iter().all(|(_, _, value)| *value == round[0].2);
                let may_lag = invariant.holds.contains(&Property::EqualAtRest);
                Ok(if round.as_ref().is_ok_and(|round| !may_lag || is_equal(round)) { Ok(round) } else { Err(round) })
            })?;
            let is_first = self.phase != Phase::Healed;
            match last.clone().unwrap_or_else(|last| last) {
                Err((node, why)) if is_first => return self.never_holds(invariant, node, &format!("fails: {why}")),
                Err((node, why)) => return self.objects(invariant, node, &why),
                Ok(round) if round.is_empty() && !is_first => {
                    self.gaps.push(format!("the invariant `{}`: none of its machines is a member", invariant.name));
                }
                Ok(round) if is_first && last.is_err() => {
                    let values: Vec<String> = round.iter().map(|(_, _, value)| format!("`{}`", shown(value))).collect();
                    return self.never_holds(invariant, round[0].0, &format!("differs: {}", values.join(", ")));
                }
                Ok(round) => round.into_iter().try_for_each(|answer| self.answered(invariant, answer, !is_first))?,
            }
            if invariant.holds.contains(&Property::AtMostOne) && !is_first {
                let again = self.ask_round(invariant)?.unwrap_or_default();
                again.into_iter().try_for_each(|answer| self.answered(invariant, answer, false))?;
            }
        }
        self.pause(Nanos::ZERO)
    }

    fn ask_round(&mut self, invariant: &Invariant) -> Result<Result<Round, (usize, String)>, Stop> {
        let mut round = Vec::new();
        for node in self.machines_to_ask(invariant) {
            let (asked_ns, program) = (self.cluster.now_ns(), self.start_command(&invariant.command, node)?);
            let reply: Reply<String> = match program {
                Ok(program) => match self.wait_for(program, ANSWER_MAX)? {
                    Err(why) if self.status(program) == Some(OBJECTION) && self.phase == Phase::Healed => {
                        return self.objects(invariant, node, &why);
                    }
                    reply => reply,
                },
                Err(why) => Err(why),
            };
            match reply {
                Ok(value) => round.push((node, asked_ns, value.trim().to_owned())),
                Err(why) => return Ok(Err((node, why))),
            }
        }
        Ok(Ok(round))
    }

    fn answered(&mut self, invariant: &Invariant, answer: (usize, u64, String), is_at_rest: bool) -> Result<(), Stop> {
        let ((node, asked_ns, value), holds) = (answer, invariant.holds.clone());
        if self.phase < Phase::Work {
            if holds.contains(&Property::NeverFalls) && number(&value).is_none() {
                return self.never_holds(invariant, node, &format!("prints `{}`, which is no number", shown(&value)));
            }
            if holds.contains(&Property::EqualAtRest) && value.is_empty() {
                return self.never_holds(invariant, node, "prints nothing that could be compared");
            }
        }
        let (name, machine) = (Text::from(&invariant.name[..]), self.name(node));
        self.fact(node, Fact::Answered { name, value: Text::from(value), machine, holds, asked_ns, is_at_rest });
        Ok(())
    }

    fn objects<T>(&mut self, invariant: &Invariant, node: usize, why: &str) -> Result<T, Stop> {
        let (name, site) = (Text::from(&invariant.name[..]), format!("{}: {}", invariant.name, cause(why)));
        self.fact(node, Fact::Objected { name, why: Text::from(format!("on {}: {why}", self.name(node))), site });
        Err(Stop::Violated)
    }

    fn never_holds(&self, invariant: &Invariant, node: usize, problem: &str) -> Result<(), Stop> {
        let (name, machine) = (&invariant.name, self.name(node));
        Self::fail("invariant-works", format!("before any fault, the invariant `{name}` of `{machine}` {problem}"))
    }
}
