//! The search's *targets*: the values that reads return, each with the operations that can start to build it.
//!
//! Looking ahead to a later read rules out many orders early. If a key only grows, its current value must be a prefix
//! of what the read returns. Otherwise, some remaining operation must replace the value with such a prefix.

use std::collections::BTreeMap;

use crate::{
    fingerprint::{State, character, symbol},
    growth::Growth,
    problem::is_empty,
    value::Value,
};

/// With more sources than this, a target rules out no order.
const SOURCES_MAX: usize = 4;

/// A value that reads return, and the shorter values that reads returned before it grew.
#[derive(Clone, Debug, Default)]
pub struct Target {
    /// The states on the way to the value, by length. A value that does not grow is the only one.
    pub prefixes: Vec<State>,
    /// Whether an absent key is as good as an empty value.
    pub or_absent: bool,
    /// The reads, by the length of their value.
    pub reads: Vec<Reads>,
    /// The operations that replace the value by one of these states, or by the target itself.
    pub sources: Vec<Source>,
    /// Whether there are more sources than the list has.
    pub has_more: bool,
}

/// An operation from which a target can begin.
#[derive(Clone, Copy, Debug)]
pub struct Source {
    /// The length of the value after the operation.
    pub length: u32,
    /// The position of the operation in the problem.
    pub op: u32,
}

/// The reads of a target that return a value of this length or a longer one.
#[derive(Clone, Copy, Debug)]
pub struct Reads {
    /// The length.
    pub length: u32,
    /// The last one that is invoked.
    pub last: u32,
}

impl Target {
    /// Whether shorter values are on the way to this one.
    pub fn grows(&self) -> bool {
        self.prefixes[0] == State::EMPTY
    }

    /// The last read to be invoked that returns a value of this length or a longer one.
    pub fn last_read(&self, length: u32) -> Option<u32> {
        let first = self.reads.partition_point(|reads| reads.length < length);
        self.reads.get(first).map(|reads| reads.last)
    }

    /// Sets the reads: pairs of a length and an operation.
    pub fn set_reads(&mut self, mut reads: Vec<(u32, u32)>) {
        reads.sort_unstable_by(|one, other| other.cmp(one));
        for (length, op) in reads {
            let longer = self.reads.last().copied();
            let last = longer.map_or(op, |reads| reads.last.max(op));
            match self.reads.last_mut().filter(|reads| reads.length == length) {
                Some(reads) => reads.last = last,
                None => self.reads.push(Reads { length, last }),
            }
        }
        self.reads.reverse();
    }

    /// Whether the target begins with this state.
    pub fn begins_with(&self, state: State) -> bool {
        self.prefixes.get(state.length as usize) == Some(&state) || (self.or_absent && state == State::ABSENT)
    }
}

/// A text or a list that grows.
#[derive(Clone, Copy)]
enum Content<'a> {
    Text(&'a str),
    List(&'a [Value]),
    /// A value that does not grow.
    Fixed,
}

impl<'a> Content<'a> {
    fn of(value: &'a Value) -> Content<'a> {
        match value {
            Value::Text(text) => Content::Text(text),
            Value::List(elements) => Content::List(elements),
            _ => Content::Fixed,
        }
    }

    fn len(self) -> usize {
        match self {
            Content::Text(text) => text.len(),
            Content::List(elements) => elements.len(),
            Content::Fixed => 0,
        }
    }

    fn begins_with(self, other: Content<'_>) -> bool {
        match (self, other) {
            (Content::Text(text), Content::Text(other)) => text.as_bytes().starts_with(other.as_bytes()),
            (Content::List(elements), Content::List(other)) => elements.starts_with(other),
            (Content::Fixed, _) | (_, Content::Fixed) => false,
            (_, other) => other.len() == 0,
        }
    }

    /// Adds the states up to this content.
    fn extend(self, prefixes: &mut Vec<State>) {
        let known = prefixes.len() - 1;
        let mut state = prefixes[known];
        let mut push = |symbol| {
            state = state.then(symbol);
            prefixes.push(state);
        };
        match self {
            Content::Text(text) => text.as_bytes()[known..].iter().for_each(|byte| push(character(*byte))),
            Content::List(elements) => elements[known..].iter().for_each(|element| push(symbol(element))),
            Content::Fixed => {}
        }
    }
}

/// Values that grow. A read mostly returns a longer form of the value that another one has returned.
/// Then both share their states, and only the new end costs time.
#[derive(Default)]
pub struct Targets<'a> {
    contents: Vec<Content<'a>>,
    targets: Vec<Target>,
    fixed: BTreeMap<State, usize>,
}

/// The number of targets to which a new value is compared.
const RECENT: usize = 4;

impl<'a> Targets<'a> {
    /// The state with this value, and the position of its target.
    pub fn place(&mut self, value: &'a Value, growth: Growth) -> (State, usize) {
        if growth == Growth::Never || *value == Value::Nil {
            return self.place_fixed(value);
        }
        let content = Content::of(value);
        let recent = self.contents.len().saturating_sub(RECENT)..self.contents.len();
        let longer = |known: &Content<'_>| known.begins_with(content) || content.begins_with(*known);
        let known = recent.rev().find(|position| longer(&self.contents[*position]));
        let position = known.unwrap_or_else(|| {
            self.contents.push(Content::List(&[]));
            self.targets.push(Target { prefixes: vec![State::EMPTY], or_absent: true, ..Target::default() });
            self.contents.len() - 1
        });
        let prefixes = &mut self.targets[position].prefixes;
        if content.len() >= prefixes.len() {
            content.extend(prefixes);
            self.contents[position] = content;
        }
        (prefixes[content.len()], position)
    }

    fn place_fixed(&mut self, value: &Value) -> (State, usize) {
        let state = State::fixed(value);
        let next = self.targets.len();
        let position = *self.fixed.entry(state).or_insert(next);
        if position == next {
            self.contents.push(Content::Fixed);
            self.targets.push(Target { prefixes: vec![state], or_absent: is_empty(value), ..Target::default() });
        }
        (state, position)
    }

    /// The targets with their sources. `resets` are the operations that replace the value, and the
    /// new values.
    pub fn with_sources(mut self, resets: &[(State, u32)]) -> Vec<Target> {
        let mut of_state: BTreeMap<State, Vec<u32>> = BTreeMap::new();
        resets.iter().for_each(|(state, op)| of_state.entry(*state).or_default().push(*op));
        let mut lengths: Vec<u32> = of_state.keys().map(|state| state.length).collect();
        lengths.dedup();
        for Target { prefixes, or_absent, sources, has_more, .. } in &mut self.targets {
            let states = lengths.iter().map_while(|length| prefixes.get(*length as usize));
            let states = states.chain(or_absent.then_some(&State::ABSENT));
            for (state, op) in states.filter_map(|state| Some((state, of_state.get(state)?))).flat_map(each_op) {
                *has_more |= sources.len() == SOURCES_MAX;
                sources.extend((!*has_more).then_some(Source { length: state.length, op }));
            }
        }
        self.targets
    }
}

fn each_op<'a>((state, ops): (&'a State, &'a Vec<u32>)) -> impl Iterator<Item = (&'a State, u32)> {
    ops.iter().map(move |op| (state, *op))
}
