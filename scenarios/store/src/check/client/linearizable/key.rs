//! The history of one key: the versions that took effect, and the newest version that clients had
//! seen at each event.

use std::collections::BTreeMap;

use super::{CheckContext, Judged, Span, Violation, WriteState};
use crate::event::client::operation_name;

/// The most operations that a report lists.
const ORDER_MAX: usize = 12;

/// The number of answers that a report may need. Older ones are forgotten to save memory.
const ANSWERS_MIN: usize = 64;

#[derive(Default)]
pub(super) struct Key {
    /// The versions that took effect, each with the version that it expected.
    effective: BTreeMap<u64, Option<u64>>,
    floors: Floors,
    /// The last answers that have been judged.
    answers: Vec<Answer>,
    /// Set by the first read that finds nothing after a version has been seen.
    recheck: Option<Recheck>,
}

/// For each event that showed a newer version than all earlier ones: the event and the timestamp of
/// the version. Both ascend. An operation that begins after the event must not show an older
/// version.
#[derive(Clone, Default)]
struct Floors(Vec<(u64, u64)>);

/// The checker judges some answers again at the end of the run.
struct Recheck {
    /// The position of the first of these answers.
    first: usize,
    /// The floors before it.
    floors: Floors,
}

#[derive(Clone, Copy)]
struct Answer {
    span: Span,
    is_write: bool,
    /// `None` for a read that found nothing.
    timestamp: Option<u64>,
}

impl Floors {
    /// The floor of an operation that began with `event`, and the event that showed it first.
    fn at(&self, event: u64) -> (u64, u64) {
        // Most operations began recently, so the search starts at the newest floor.
        self.0.iter().rev().find(|(seq, _)| *seq < event).copied().unwrap_or_default()
    }

    fn raise(&mut self, event: u64, timestamp: u64) {
        if self.0.last().is_none_or(|(_, newest)| *newest < timestamp) {
            self.0.push((event, timestamp));
        }
    }

    /// Judges a version that took effect: it must be newer than every version that clients had seen
    /// before its write began.
    fn judge_write(&self, name: &[u8], timestamp: u64, context: &CheckContext) -> Judged {
        let Some(write) = context.client_ops().write(timestamp) else { return Ok(()) };
        let (seen_at, floor) = self.at(write.invoked);
        if timestamp > floor {
            return Ok(());
        }
        let detail = format!(
            "a write of `{}` took effect as version {timestamp}, but a client had seen version {floor} before the \
             write began",
            name.escape_ascii()
        );
        Err(Violation::new("write-behind", detail).against(seen_at, seen(floor)))
    }
}

impl Key {
    /// Forgets a version that unsafe recovery lost. It may be written again.
    pub(super) fn forget(&mut self, timestamp: u64) {
        self.effective.remove(&timestamp);
        self.floors.0.retain(|(_, seen)| *seen != timestamp);
        self.answers.retain(|answer| answer.timestamp != Some(timestamp));
        self.recheck = None;
    }

    /// All versions that took effect or that a client has seen.
    pub(super) fn versions(&self) -> Vec<u64> {
        let seen = self.floors.0.iter().map(|(_, seen)| *seen);
        self.effective.keys().copied().chain(seen).collect()
    }

    pub(super) fn has_taken_effect(&self, timestamp: u64) -> bool {
        self.effective.contains_key(&timestamp)
    }

    /// Adds a version that took effect, and judges its place between its neighbours.
    pub(super) fn took_effect(
        &mut self,
        name: &[u8],
        timestamp: u64,
        expect: Option<u64>,
        context: &CheckContext,
    ) -> Judged {
        if self.effective.insert(timestamp, expect).is_some() {
            return Ok(());
        }
        let judged = self.floors.judge_write(name, timestamp, context);
        judged.map_err(|violation| violation.without_place_in(self.order_from(timestamp)))?;
        // The version that a compare-and-swap expected took effect, too.
        if let Some(before) = expect.filter(|before| *before != 0) {
            let write = context.client_ops().write(before);
            let edit = write.filter(|write| write.state != WriteState::Failed).and_then(|write| write.edit(name));
            let Some((_, edit)) = edit.filter(|(_, edit)| edit.value.is_some() && before < timestamp) else {
                let detail = format!(
                    "the compare-and-swap of `{}` with timestamp {timestamp} replaced version {before}, which no write \
                     made",
                    name.escape_ascii()
                );
                return Err(Violation::new("swapped-from-nowhere", detail));
            };
            self.took_effect(name, before, edit.expect, context)?;
        }
        let before = self.effective.range(..timestamp).next_back().map(|(timestamp, _)| *timestamp);
        let after = self.effective.range(timestamp + 1..).next().map(|(timestamp, expect)| (*timestamp, *expect));
        let between = |swap: u64, expected: u64, other: u64| {
            let detail = format!(
                "the compare-and-swap of `{}` with timestamp {swap} expected version {expected}, but version {other} \
                 was newer",
                name.escape_ascii()
            );
            Err(Violation::new("swapped-over", detail))
        };
        match (expect, before) {
            (Some(expected), Some(other)) if expected != 0 && other != expected => {
                return between(timestamp, expected, other);
            }
            _ => {}
        }
        match after {
            Some((swap, Some(expected))) if expected != 0 && expected != timestamp => {
                between(swap, expected, timestamp)
            }
            _ => Ok(()),
        }
    }

    fn answered(&mut self, answer: Answer) {
        // The end of the run judges all answers since the first ambiguous one again.
        if self.recheck.is_none() && self.answers.len() >= 2 * ANSWERS_MIN {
            self.answers.drain(..self.answers.len() - ANSWERS_MIN);
        }
        self.answers.push(answer);
    }

    /// The operations that wrote or first read this version and newer ones, in a valid order.
    fn order_from(&self, timestamp: u64) -> Vec<String> {
        let shows = |answer: &&Answer| answer.timestamp.is_some_and(|shown| shown >= timestamp);
        let mut answers: Vec<&Answer> = self.answers.iter().filter(shows).collect();
        answers.sort_by_key(|answer| (answer.timestamp, !answer.is_write, answer.span.returned));
        answers.dedup_by_key(|answer| (answer.timestamp, answer.is_write));
        let words = |answer: &&Answer| {
            let verb = if answer.is_write { "writes" } else { "reads" };
            format!("{} {verb} version {}", operation_name(answer.span.op), answer.timestamp.unwrap_or(0))
        };
        answers.iter().take(ORDER_MAX).map(words).collect()
    }

    /// Judges a read that returned a version.
    pub(super) fn read(&mut self, name: &[u8], span: Span, timestamp: u64) -> Judged {
        let (seen_at, floor) = self.floors.at(span.invoked);
        if timestamp < floor {
            let detail = format!(
                "a read of `{}` returns version {timestamp}, but a client had seen version {floor} before the read \
                 began",
                name.escape_ascii()
            );
            let violation = Violation::new("stale-read", detail).against(seen_at, seen(floor));
            return Err(violation.without_place_in(self.order_from(timestamp)));
        }
        self.floors.raise(span.returned, timestamp);
        self.answered(Answer { span, is_write: false, timestamp: Some(timestamp) });
        Ok(())
    }

    /// Handles an acknowledged write.
    pub(super) fn write(&mut self, span: Span, timestamp: u64) {
        self.floors.raise(span.returned, timestamp);
        self.answered(Answer { span, is_write: true, timestamp: Some(timestamp) });
    }

    /// Judges a read that found nothing. It took place before the first write or after a deletion.
    pub(super) fn read_nothing(&mut self, name: &[u8], span: Span, context: &CheckContext) -> Judged {
        let (seen_at, floor) = self.floors.at(span.invoked);
        if floor == 0 {
            return Ok(());
        }
        if self.recheck.is_none() {
            self.recheck = Some(Recheck { first: self.answers.len(), floors: self.floors.clone() });
        }
        self.answered(Answer { span, is_write: false, timestamp: None });
        match self.deletion_for(name, floor, span, context) {
            Some(_) => Ok(()),
            None => Err(vanished(name, seen_at, floor).without_place_in(self.order_from(floor))),
        }
    }

    /// The oldest deletion at or above `floor` that explains a read without a value.
    fn deletion_for(&self, name: &[u8], floor: u64, span: Span, context: &CheckContext) -> Option<u64> {
        let deletions = context.client_ops().keys().deletions(name, floor..);
        deletions.filter(|timestamp| self.may_delete(*timestamp, floor, span.returned, name, context)).min()
    }

    /// Whether a deletion may have taken effect before an event, over a version at or above
    /// `floor`.
    fn may_delete(&self, timestamp: u64, floor: u64, event: u64, name: &[u8], context: &CheckContext) -> bool {
        let write = context.client_ops().write(timestamp);
        let may_have_effect = write.filter(|write| write.state != WriteState::Failed && write.stamped < event);
        let Some(write) = may_have_effect else { return false };
        let expect = write.edit(name).and_then(|(_, edit)| edit.expect);
        // A deletion at the floor itself is certain: an answer has shown it, or a read was placed
        // after it.
        timestamp == floor || self.has_taken_effect(timestamp) || expect.is_none_or(|expect| expect >= floor.max(1))
    }

    /// Judges the ambiguous answers at the end of the run, when the outcomes of all deletions are
    /// known: reads that found nothing, and compare-and-swaps that expected no value.
    pub(super) fn finish(&self, name: &[u8], context: &CheckContext) -> Judged {
        self.judge_swaps_of_nothing(name, context)?;
        let Some(recheck) = &self.recheck else { return Ok(()) };
        let mut floors = recheck.floors.clone();
        for answer in &self.answers[recheck.first..] {
            let (seen_at, floor) = floors.at(answer.span.invoked);
            let timestamp = match answer.timestamp {
                Some(timestamp) if timestamp >= floor => timestamp,
                Some(timestamp) => {
                    let name = name.escape_ascii();
                    let detail = format!(
                        "a read of `{name}` returns version {timestamp}, but version {floor} had deleted the key"
                    );
                    return Err(Violation::new("deleted-and-back", detail).against(seen_at, seen(floor)));
                }
                None => self
                    .deletion_for(name, floor, answer.span, context)
                    .ok_or_else(|| vanished(name, seen_at, floor))?,
            };
            floors.raise(answer.span.returned, timestamp);
        }
        self.effective.keys().try_for_each(|timestamp| floors.judge_write(name, *timestamp, context))
    }

    fn judge_swaps_of_nothing(&self, name: &[u8], context: &CheckContext) -> Judged {
        let mut before = None;
        for (&timestamp, expect) in &self.effective {
            if let (Some(0), Some(other)) = (expect, before) {
                let mut deletions = context.client_ops().keys().deletions(name, other..timestamp);
                if !deletions.any(|deletion| self.may_delete(deletion, other, u64::MAX, name, context)) {
                    let detail = format!(
                        "the compare-and-swap of `{}` with timestamp {timestamp} expected no value, but version \
                         {other} had one",
                        name.escape_ascii()
                    );
                    return Err(Violation::new("swapped-over", detail));
                }
            }
            before = Some(timestamp);
        }
        Ok(())
    }
}

/// Why an answer forbids older versions from then on.
fn seen(version: u64) -> String {
    format!("this answer shows version {version}, so later operations may not show an older one")
}

fn vanished(name: &[u8], seen_at: u64, floor: u64) -> Box<Violation> {
    let name = name.escape_ascii();
    let detail =
        format!("a read of `{name}` finds nothing, but a client had seen version {floor} before the read began");
    Violation::new("value-vanished", detail).against(seen_at, seen(floor))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_read_has_no_place_in_the_order_of_earlier_operations() {
        let span = |number: u64, invoked| Span { op: (7 << 40) + number, invoked, returned: invoked + 1 };
        let mut key = Key::default();
        key.write(span(1, 1), 10);
        key.write(span(2, 3), 20);
        assert_eq!(key.read(b"k", span(3, 5), 20), Ok(()));
        let violation = key.read(b"k", span(4, 7), 10).expect_err("a client had seen a newer version");
        let order = ["7-1 writes version 10", "7-2 writes version 20", "7-3 reads version 20"];
        assert_eq!(violation.order, order.map(|operation| format!("operation {operation}")));
    }
}
