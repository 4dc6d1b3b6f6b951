//! Checks a log. Each entry must have one position, and every follower must receive all entries in position order.
//!
//! Positions need not be consecutive, because revisions and timestamps have gaps. So the model remembers the gaps that
//! followers skipped, and no entry may appear in one of them.
//!
//! An allowed loss may truncate the log anywhere after the last entry that a kept read returned, and new entries may
//! reuse the freed positions. A surviving entry keeps its position, and all entries before it must survive too.

use std::collections::BTreeMap;

use super::{Call, Draft, End, Findings, Fits, Function, Model, elements};
use crate::{event::Phase, explain::shortened, value::Value};

/// The numbers in a position, such as those of `1526919030474-55`. The beginning of the log has none.
type Position = Vec<u128>;

#[derive(Default)]
pub struct Log {
    appends: BTreeMap<Value, Append>,
    entries: BTreeMap<Position, Seen>,
    /// For a position: the lowest one from which a follower came straight to it, and that operation.
    gaps: BTreeMap<Position, (Position, usize)>,
    /// For each copy: its last final read, and the position that this has reached.
    finals: BTreeMap<Value, (usize, Position)>,
    /// The last position that a kept read has got.
    kept: Position,
}

struct Append {
    id: usize,
    phase: Phase,
    position: Option<Position>,
    /// Its place before a loss, until an operation shows that it has survived.
    former: Option<Box<Former>>,
}

struct Former {
    at: Position,
    seen: Seen,
    /// The entry before it.
    previous: Option<Value>,
}

/// An entry, as an operation has shown it.
#[derive(Clone)]
struct Seen {
    value: Value,
    position: Value,
    by: (usize, Function),
}

impl Seen {
    fn cited(&self) -> (usize, String) {
        let verb = if self.by.1 == Function::Append { "appends" } else { "gets" };
        (self.by.0, format!("{verb} {}", self.words()))
    }

    fn words(&self) -> String {
        format!("{} at position {}", shortened(&self.value), shortened(&self.position))
    }

    fn skipped(&self, follow: usize, next: &Seen) -> Draft {
        let operations = [self.cited(), (follow, format!("gets {}, but not the entry before it", next.words()))];
        Draft::new(format!("a follower skips the entry {}", self.words()), operations).about(&self.value)
    }
}

fn position(value: &Value) -> Result<Position, String> {
    let numbers = match value {
        Value::Nil => return Ok(Vec::new()),
        Value::Integer(number) => u128::try_from(*number).ok().map(|number| vec![number]),
        Value::Text(text) | Value::Number(text) if !text.contains(char::is_alphabetic) => {
            let parts = text.split(|next: char| !next.is_ascii_digit());
            parts.map(|digits| digits.parse().ok()).collect()
        }
        _ => None,
    };
    numbers
        .ok_or_else(|| format!("the position is `{}`; write a number, or numbers such as \"17-2\"", shortened(value)))
}

impl Log {
    fn follow(&mut self, call: &Call, result: &Value, findings: &mut Findings) -> Fits {
        let mut last = position(&call.argument)?;
        let mut last_shown = &call.argument;
        for pair in elements(result, "pairs of a position and an entry")? {
            let [shown, value] = elements(pair, "a position and an entry")? else {
                return Err(format!("a follower gets `{}`; write a position and an entry", shortened(pair)));
            };
            let at = position(shown)?;
            let seen = Seen { value: value.clone(), position: shown.clone(), by: (call.id, Function::Follow) };
            findings.report.judged += 1;
            if at <= last {
                let from = shortened(last_shown);
                let to = shortened(shown);
                let operations = self.entries.get(&last).map(Seen::cited).into_iter().chain([seen.cited()]);
                findings.add("goes-back", || {
                    Draft::new(format!("a follower at position {from} gets position {to} next"), operations)
                });
            } else if self.place(&at, &seen, findings) {
                let between = self.entries.range(..at.clone()).next_back().filter(|(between, _)| **between > last);
                if let Some((_, between)) = between {
                    findings.add("skipped", || between.skipped(call.id, &seen));
                }
                if self.gaps.get(&at).is_none_or(|(from, _)| last < *from) {
                    self.gaps.insert(at.clone(), (last, call.id));
                }
            }
            if call.is_kept && self.kept < at {
                self.kept.clone_from(&at);
            }
            (last, last_shown) = (at, shown);
        }
        if let Some(copy) = &call.copy {
            self.finals.insert(copy.clone(), (call.id, last));
        }
        Ok(())
    }

    /// Notes the position of an entry. Returns whether it agrees with the entries that are known.
    fn place(&mut self, at: &Position, seen: &Seen, findings: &mut Findings) -> bool {
        let mut take_former = |value: &Value| self.appends.get_mut(value)?.former.take();
        if let Some(former) = take_former(&seen.value) {
            if former.at != *at {
                let sentence = || format!("the entry {} has another position after a loss", shortened(&seen.value));
                findings
                    .add("doubled", || Draft::new(sentence(), [former.seen.cited(), seen.cited()]).about(&seen.value));
                return false;
            }
            let survivors = std::iter::successors(Some(former), |later| take_former(later.previous.as_ref()?));
            for survivor in survivors.skip(1).collect::<Vec<_>>().iter().rev() {
                self.insert(&survivor.at, &survivor.seen, findings);
            }
        }
        self.insert(at, seen, findings)
    }

    fn insert(&mut self, at: &Position, seen: &Seen, findings: &mut Findings) -> bool {
        let value = || shortened(&seen.value);
        let Some(append) = self.appends.get_mut(&seen.value) else {
            let sentence = || format!("a follower gets the entry {}, which no client has appended", value());
            findings.add("invented", || Draft::new(sentence(), [seen.cited()]).about(&seen.value));
            return false;
        };
        if let Some(known) = self.entries.get(at) {
            if known.value != seen.value {
                let position = shortened(&seen.position);
                let other = shortened(&known.value);
                let sentence = || format!("position {position} has the entry {other}, and then {}", value());
                findings
                    .add("disagreement", || Draft::new(sentence(), [known.cited(), seen.cited()]).about(&seen.value));
            }
            return known.value == seen.value;
        }
        if let Some(other) = &append.position {
            let sentence = || format!("the entry {} was appended once, but has two positions", value());
            findings.add("doubled", || {
                Draft::new(sentence(), [self.entries[other].cited(), seen.cited()]).about(&seen.value)
            });
            return false;
        }
        append.position = Some(at.clone());
        append.judge_refusal(seen, findings);
        if let Some((next, (_, follow))) = self.gaps.range(at.clone()..).next().filter(|(_, (from, _))| from < at) {
            findings.add("skipped", || seen.skipped(*follow, &self.entries[next]));
        }
        self.entries.insert(at.clone(), seen.clone());
        true
    }

    /// The positions keep the order of real time.
    fn judge_order(&self, findings: &mut Findings) {
        // Of the entries so far, the one whose append began last.
        let mut latest: Option<(usize, &Seen)> = None;
        for seen in self.entries.values() {
            let append = &self.appends[&seen.value];
            if let Some((other, before)) = latest.filter(|(other, _)| findings.precedes(append.id, *other)) {
                let first = shortened(&seen.value);
                let second = shortened(&before.value);
                let sentence =
                    format!("{first} was acknowledged before {second} was appended, but has a later position");
                let operations =
                    [(append.id, format!("appends {}", seen.words())), (other, format!("appends {}", before.words()))];
                findings.add("reordered", || Draft::new(sentence, operations).about(&seen.value));
            }
            latest = latest.filter(|(other, _)| *other > append.id).or(Some((append.id, seen)));
        }
    }
}

impl Append {
    fn judge_refusal(&self, seen: &Seen, findings: &mut Findings) {
        if self.phase == Phase::Fail {
            let value = shortened(&seen.value);
            let operations = [(self.id, format!("appends {value}, which is refused")), seen.cited()];
            findings.add("refused-write", || {
                Draft::new(format!("the log has {value}, although it has refused it"), operations).about(&seen.value)
            });
        }
    }
}

impl Model for Log {
    fn begin(&mut self, call: &Call) -> Fits {
        let append = Append { id: call.id, phase: Phase::Invoke, position: None, former: None };
        if call.function == Function::Append && self.appends.insert(call.argument.clone(), append).is_some() {
            return Err(format!("`{}` is appended twice; give each entry its own value", shortened(&call.argument)));
        }
        Ok(())
    }

    fn end(&mut self, call: &Call, end: End<'_>, findings: &mut Findings) -> Fits {
        if call.function == Function::Follow {
            return if end.phase == Phase::Ok { self.follow(call, end.result, findings) } else { Ok(()) };
        }
        let append = self.appends.get_mut(&call.argument).expect("the append has begun");
        append.phase = end.phase;
        if let Some(at) = &append.position {
            append.judge_refusal(&self.entries[at], findings);
        }
        if end.phase == Phase::Ok && *end.result != Value::Nil {
            let seen =
                Seen { value: call.argument.clone(), position: end.result.clone(), by: (call.id, call.function) };
            self.place(&position(end.result)?, &seen, findings);
        }
        Ok(())
    }

    fn lost(&self, findings: &Findings) -> Option<Draft> {
        self.finals.values().find_map(|(read, reached)| {
            let lacked = self.appends.iter().filter_map(|(value, append)| match &append.position {
                Some(at) if at <= reached => None,
                Some(at) => Some((self.entries[at].cited(), value)),
                None => {
                    (append.phase == Phase::Ok).then(|| ((append.id, format!("appends {}", shortened(value))), value))
                }
            });
            let (cited, value) = lacked.filter(|((id, _), _)| findings.precedes(*id, *read)).min()?;
            let end = self
                .entries
                .get(reached)
                .map_or("no entry".to_owned(), |last| format!("nothing after {}", last.words()));
            let sentence =
                format!("the entry {} was in the log, but the final follower does not get it", shortened(value));
            Some(Draft::new(sentence, [cited, (*read, format!("gets {end}"))]).about(value))
        })
    }

    fn forget_kept(&mut self) {
        self.kept.clear();
    }

    fn allow_loss(&mut self, findings: &mut Findings) -> u64 {
        self.judge_order(findings);
        let first_excused: Position = self.kept.iter().copied().chain([0]).collect();
        let excused = self.entries.split_off(&first_excused);
        self.gaps.split_off(&first_excused);
        self.finals.clear();
        let mut previous = self.entries.values().next_back().map(|seen| seen.value.clone());
        for (at, seen) in excused {
            let append = self.appends.get_mut(&seen.value).expect("the entry was appended");
            let previous = previous.replace(seen.value.clone());
            (append.position, append.former) = (None, Some(Box::new(Former { at, seen, previous })));
        }
        // An append without a position is kept if it was confirmed before that of a kept entry began.
        let last_kept = self.entries.values().map(|seen| self.appends[&seen.value].id).max();
        let is_kept = |append: &Append| {
            append.position.is_some()
                || (append.former.is_none() && last_kept.is_some_and(|kept| findings.precedes(append.id, kept)))
        };
        let excused = self.appends.values_mut().filter(|append| append.phase == Phase::Ok && !is_kept(append));
        excused.map(|append| append.phase = Phase::Info).count() as u64
    }

    fn finish(&mut self, findings: &mut Findings) {
        self.judge_order(findings);
    }
}
