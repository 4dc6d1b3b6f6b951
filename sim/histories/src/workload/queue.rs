//! Checks a queue. It must deliver every message that it accepted, and must not invent any. The order does not matter.
//!
//! If consumers acknowledge messages, the queue owes a message until a client tries to acknowledge it. Otherwise, one
//! delivery is enough, and each dequeue without a response may have removed one message.
//!
//! An allowed loss may undo enqueues, dequeues and acknowledgements. So each earlier message may disappear, or be
//! delivered as if it were new.

use std::collections::BTreeMap;

use super::{Call, Draft, End, Findings, Fits, Function, Model, Promise, elements};
use crate::{event::Phase, explain::shortened, value::Value};

/// The beginning of the gap of a history that lacks messages, although it is valid. See
/// [`Report::excused_messages`](super::Report::excused_messages).
pub const EXCUSED: &str = "missing messages that takes without an answer may have removed";

#[derive(Default)]
pub struct Queue {
    promise: Promise,
    messages: BTreeMap<Value, Message>,
    /// The number of messages that takes without an answer may have removed.
    unknown_takes: usize,
    /// The final take that began last, and found the queue empty.
    emptied: Option<usize>,
}

/// The operations with one value. A history may put it several times.
#[derive(Default)]
struct Message {
    /// The puts that were not refused.
    possible: usize,
    refusal: Option<usize>,
    puts: Vec<usize>,
    /// A confirmed put that a loss may have undone.
    excused: Option<usize>,
    takes: Vec<usize>,
    acknowledgements: Vec<usize>,
    /// The acknowledgements that were not refused.
    possible_acknowledgements: usize,
}

impl Queue {
    pub fn new(promise: &Promise) -> Self {
        Self { promise: promise.clone(), ..Self::default() }
    }

    fn deliver(&mut self, value: &Value, take: usize, findings: &mut Findings) {
        findings.report.judged += 1;
        let taken = |id| (id, format!("takes {}", shortened(value)));
        let Some(message) = self.messages.get_mut(value) else {
            let sentence = || format!("the queue delivers {}, which no client has put", shortened(value));
            return findings.add("invented", || Draft::new(sentence(), [taken(take)]).about(value));
        };
        message.takes.push(take);
        // The message has survived the loss, so the queue owes it again.
        if message.puts.is_empty() && message.possible == 1 {
            message.puts.extend(message.excused.take());
        }
        message.judge_refusal(value, findings);
        let settled = if self.promise.has_acknowledgements { &message.acknowledgements } else { &message.takes };
        let last = message.possible.checked_sub(1).and_then(|last| settled.get(last));
        let Some(&last) = last.filter(|last| self.promise.delivers_once && **last != take) else { return };
        if !self.promise.has_acknowledgements {
            let sentence = || format!("the queue delivers {} more often than it was put", shortened(value));
            findings.add("doubled", || Draft::new(sentence(), [taken(last), taken(take)]).about(value));
        } else if findings.precedes(last, take) {
            let sentence = || format!("the queue delivers {} after its acknowledgement", shortened(value));
            let acknowledged = || (last, format!("acknowledges {}", shortened(value)));
            findings.add("redelivered", || Draft::new(sentence(), [acknowledged(), taken(take)]).about(value));
        }
    }

    /// The confirmed puts that the queue still owes.
    fn owed(&self) -> impl Iterator<Item = (&Value, &Message, usize)> {
        self.messages.iter().flat_map(|(value, message)| {
            let has_acknowledgements = self.promise.has_acknowledgements;
            let settled = if has_acknowledgements { message.possible_acknowledgements } else { message.takes.len() };
            message.puts.iter().skip(settled).map(move |put| (value, message, *put))
        })
    }
}

impl Message {
    fn judge_refusal(&self, value: &Value, findings: &mut Findings) {
        if let (0, Some(refusal), Some(take)) = (self.possible, self.refusal, self.takes.first()) {
            findings.add("refused-write", || {
                let subject = value;
                let value = shortened(value);
                let operations =
                    [(refusal, format!("puts {value}, which is refused")), (*take, format!("takes {value}"))];
                Draft::new(format!("the queue delivers {value}, although it has refused it"), operations).about(subject)
            });
        }
    }
}

impl Model for Queue {
    fn begin(&mut self, call: &Call) -> Fits {
        if call.function == Function::Put {
            self.messages.entry(call.argument.clone()).or_default().possible += 1;
        }
        Ok(())
    }

    fn end(&mut self, call: &Call, end: End<'_>, findings: &mut Findings) -> Fits {
        let mut is_empty = false;
        match (call.function, end.phase, self.messages.get_mut(&call.argument)) {
            (Function::Put, Phase::Ok, Some(message)) => message.puts.push(call.id),
            (Function::Put, Phase::Fail, Some(message)) => {
                (message.possible, message.refusal) = (message.possible - 1, Some(call.id));
                message.judge_refusal(&call.argument, findings);
            }
            (Function::Acknowledge, Phase::Ok | Phase::Info, Some(message)) => {
                message.possible_acknowledgements += 1;
                message.acknowledgements.extend((end.phase == Phase::Ok).then_some(call.id));
            }
            (Function::Take, Phase::Ok, _) if *end.result == Value::Nil => is_empty = true,
            (Function::Take, Phase::Ok, _) => self.deliver(end.result, call.id, findings),
            (Function::Drain, Phase::Ok, _) => {
                elements(end.result, "messages")?.iter().for_each(|value| self.deliver(value, call.id, findings));
                is_empty = true;
            }
            (Function::Take, Phase::Info, _) if !self.promise.has_acknowledgements => {
                self.unknown_takes = self.unknown_takes.saturating_add(1);
            }
            (Function::Drain, Phase::Info, _) => self.unknown_takes = usize::MAX,
            _ => {}
        }
        if is_empty && call.copy.is_some() {
            self.emptied = self.emptied.max(Some(call.id));
        }
        Ok(())
    }

    fn lost(&self, findings: &Findings) -> Option<Draft> {
        let emptied = self.emptied?;
        let lost: Vec<_> = self.owed().filter(|(.., put)| findings.precedes(*put, emptied)).collect();
        let (subject, message, put) =
            lost.iter().min_by_key(|(.., put)| *put).filter(|_| lost.len() > self.unknown_takes)?;
        let value = shortened(subject);
        let take = message.takes.last();
        let fate = if take.is_some() { "never acknowledged, but it does not come again" } else { "never delivered" };
        let others = match (lost.len(), self.unknown_takes) {
            (1, _) => String::new(),
            (all, 0) => format!("; {all} messages are missing"),
            (all, unknown) => format!("; {all} messages are missing, and takes without an answer explain {unknown}"),
        };
        let mut operations = vec![(*put, format!("puts {value}"))];
        operations.extend(take.map(|take| (*take, format!("takes {value}"))));
        operations.push((emptied, "finds the queue empty".to_owned()));
        Some(Draft::new(format!("the message {value} was acknowledged and {fate}{others}"), operations).about(subject))
    }

    fn allow_loss(&mut self, _: &mut Findings) -> u64 {
        let excused = self.owed().count() as u64;
        for message in self.messages.values_mut() {
            message.excused = message.puts.drain(..).next_back().or(message.excused);
            message.takes.clear();
            // Those without an answer may still take effect.
            message.possible_acknowledgements -= message.acknowledgements.drain(..).len();
        }
        self.emptied = None;
        excused
    }

    fn finish(&mut self, findings: &mut Findings) {
        if self.owed().any(|(.., put)| self.emptied.is_none_or(|emptied| !findings.precedes(put, emptied))) {
            findings.gap("the messages that are still in the queue: no later take finds it empty");
        } else if self.owed().next().is_some() && self.lost(findings).is_none() {
            findings.report.excused_messages += self.owed().count() as u64;
            findings.gap(&format!("{EXCUSED} ({})", self.owed().count()));
        }
    }
}
