//! Checks a finished run for the guarantees that its system file neither gives nor denies.
//!
//! The run itself checks only what the file states, so a question neither ends it nor displaces a violation. If it
//! passes, its events go through the checkers again, as they would have been with the guarantee. A violation then
//! becomes a [`Question`].

use std::collections::BTreeSet;

use harness::{Body, Event, Plan, check::Checks, event::Header, evidence::Term, verdict::Class};
use histories::workload::Kind;

use super::{ACKNOWLEDGED, LINEARIZABLE, ledger::parse_json};
use crate::{
    client::results::contains_written_data,
    facts::{
        Completion, Fact, Operation,
        excuse::{Excuse, Excused, RetainedData},
    },
    spec::{Installed, SystemFile, operator::ProcedureAction, terms::Question, workloads},
};

/// The key that says whether reads of keys may be stale.
pub const CLIENT_KEY: &str = "client.linearizable";

/// Whether [`FinishedRun::questions`] needs the events of a run of this system.
pub fn needs_events(system: &SystemFile) -> bool {
    let mut actions = system.operator.admins.iter().flat_map(|admin| &admin.steps).map(|step| &step.action);
    system.client.has_program() && system.client.linearizable.is_none()
        || system.workload_tables.iter().any(|table| table.unstated_key.is_some())
        || actions.any(|action| {
            matches!(action, ProcedureAction::Lose { may_lose: None } | ProcedureAction::Wipe { may_lose: None })
        })
}

/// Returns the question whether a step of an admin table may lose writes.
pub fn loss_question(table: &str) -> Term {
    Question::LostWrites.with(&[&format!("admin.{table}.steps.may-lose")])
}

/// A run without a violation.
pub struct FinishedRun<'a> {
    pub plan: &'a Plan<Installed>,
    pub header: Header,
    pub events: &'a [Event<Installed>],
    /// The checkers that the user has not disabled.
    pub checkers: Vec<String>,
}

impl FinishedRun<'_> {
    pub fn questions(&self) -> Vec<Term> {
        let mut questions = Vec::new();
        let client = &self.plan.setup.client;
        if client.has_program() {
            if client.linearizable.is_none() {
                questions.extend(self.order_of_keys());
            }
            questions.extend(self.unstated_losses(ACKNOWLEDGED, |kept| kept.keys.as_ref().is_none_or(Vec::is_empty)));
        }

        if let Some(table) = workloads::selected_table(self.plan) {
            questions.extend(table.unstated_key.and_then(|key| self.workload_guarantee(table.kind, key)));
            let is_blind = |kept: &RetainedData| !self.has_read_data(table.kind, &kept.reads);
            questions.extend(self.unstated_losses(table.kind.as_str(), is_blind));
        }
        questions
    }

    /// Checks for linearizability. The history ends at each permitted loss, as it does with `linearizable = true`.
    fn order_of_keys(&self) -> Option<Term> {
        let end_at = |event: &Event<Installed>| Event { body: Body::Node(Fact::HistoryEnded {}), ..event.clone() };
        let mut events = Vec::new();
        for event in self.events {
            if Excuse::from_event(&event.body, Excused::Writes).is_some() {
                events.push(end_at(event));
            }
            events.push(event.clone());
        }
        events.extend(self.events.last().map(end_at));

        let question = match self.verdict(LINEARIZABLE, &events) {
            Class::Pass => return None,
            Class::Inconclusive => Question::UndecidedOrder,
            _ => Question::NoOrder,
        };
        Some(question.with(&[CLIENT_KEY]))
    }

    /// Checks a set, a counter or a queue as if its table set `key`.
    fn workload_guarantee(&self, kind: Kind, key: &str) -> Option<Term> {
        let is_queue = kind == Kind::Queue;
        let mut events = self.events.to_vec();
        for event in &mut events {
            if let Body::Node(Fact::WorkloadBegan { promise, .. }) = &mut event.body {
                promise.is_once = is_queue;
                promise.is_linearizable = !is_queue;
            }
        }
        let question = if is_queue { Question::Redelivered } else { Question::StaleRead };
        let is_violated = self.verdict(kind.as_str(), &events).is_violation();
        is_violated.then(|| question.with(&[&format!("workload.{}.{key}", kind.as_str())]))
    }

    /// Asks about each admin table whose steps were allowed to lose writes without saying so, if `checker` fails
    /// without that excuse. A `remember` step says so, unless it `is_blind` because it read no write.
    fn unstated_losses(&self, checker: &str, is_blind: impl Fn(&RetainedData) -> bool) -> Vec<Term> {
        let unstated_table = |event: &Event<Installed>| {
            let excuse = Excuse::from_event(&event.body, Excused::Writes)?;
            excuse.kept.unstated_in.clone().filter(|_| !excuse.kept.is_remembered || is_blind(&excuse.kept))
        };
        let tables: BTreeSet<String> = self.events.iter().filter_map(unstated_table).collect();
        let needs_excuse = |table: &&String| {
            let events = self.events.iter().filter(|event| unstated_table(event).as_ref() != Some(table));
            self.verdict(checker, events).is_violation()
        };
        tables.iter().filter(needs_excuse).map(|table| loss_question(table)).collect()
    }

    /// Whether one of these groups of reads before a loss has returned a write.
    fn has_read_data(&self, kind: Kind, groups: &[u64]) -> bool {
        let mut calls = BTreeSet::new();
        self.events.iter().any(|event| match &event.body {
            Body::Client(Operation::Calls { number, kept: Some(group), .. }) if groups.contains(group) => {
                calls.insert(*number);
                false
            }
            Body::Client(Operation::Returns { number, answer: Completion::Ok, value, .. }) => {
                calls.contains(number) && contains_written_data(kind, &parse_json(value))
            }
            _ => false,
        })
    }

    /// Returns the class of the verdict that a new instance of `checker` gives for `events`.
    fn verdict<'e>(&self, checker: &str, events: impl IntoIterator<Item = &'e Event<Installed>>) -> Class {
        if !self.checkers.iter().any(|enabled| enabled == checker) {
            return Class::Pass;
        }
        let mut checks = Checks::<Installed>::only(&self.header, &[checker]).expect("the run has this checker");
        events.into_iter().find_map(|event| checks.on(event).map(|violation| violation.class)).unwrap_or(Class::Pass)
    }
}
