//! Compares the search with a brute-force search that tries every order, on small random histories.
//!
//! Some histories start with many irrelevant operations, which push the others into later words of the search's bit
//! sets.

use std::cell::Cell;

use histories::{
    History, Value,
    history::{Action, Answer, Operation},
    reader::read,
    verdict::{Settings, Verdict, Violation, judge},
};
use proptest::{
    collection::vec,
    prelude::any,
    sample::select,
    test_runner::{Config, RngAlgorithm, TestRng, TestRunner},
};

const PROCESSES: usize = 4;

/// The number of random histories. Each one takes less than a millisecond.
const HISTORIES: u32 = 20_000;

/// The numbers of operations that decide nothing. With 62 and 66, the others lie on both sides of the end of a word.
const PADDINGS: &[usize] = &[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 62, 66, 200];

/// The kind of values that the clients use.
#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// They use numbers, and compare-and-set.
    Register,
    /// They use texts that grow. Some of the texts begin with others.
    Text,
    /// They use lists that grow.
    List,
}

/// A store with two keys that sometimes answers wrongly, and the lines of its history.
struct Store<'a> {
    choices: std::slice::Iter<'a, u16>,
    kind: Kind,
    /// Whether most values are written once, and none is compared.
    is_unique: bool,
    values: [Value; 2],
    earlier: Vec<Value>,
    lines: Vec<String>,
}

#[derive(Clone)]
struct Open {
    function: &'static str,
    key: usize,
    argument: Value,
    /// The result, as soon as the operation has taken effect.
    result: Option<Result<Value, ()>>,
}

impl Store<'_> {
    /// A random number below `limit`, or 0 if there are no choices left.
    fn choose(&mut self, limit: usize) -> usize {
        self.choices.next().map_or(0, |choice| usize::from(*choice) % limit)
    }

    fn value(&mut self) -> Value {
        if self.choose(12) == 11 {
            return Value::Nil;
        }
        let next = self.lines.len();
        match self.kind {
            Kind::Register if self.is_unique => Value::Integer(next as i64),
            Kind::Text if self.is_unique => Value::Text(next.to_string().into()),
            Kind::List if self.is_unique => Value::List(vec![Value::Integer(next as i64)]),
            Kind::Register => Value::Integer(self.choose(3) as i64),
            Kind::Text => Value::Text(["a", "b", "ab", ""][self.choose(4)].into()),
            Kind::List => {
                Value::List([0, 1][..self.choose(3)].iter().map(|element| Value::Integer(*element)).collect())
            }
        }
    }

    /// Adds reads of the initial value that are all open at once, and as many changes that can never take effect.
    fn pad(&mut self, count: usize) {
        let (initial, never) = (self.values[0].clone(), self.never());
        for key in 0..self.values.len() {
            let first = PROCESSES + key * 2 * count;
            for phase in ["invoke", "ok"] {
                (first..first + count).for_each(|process| self.line(process, phase, "read", key, &initial));
            }
            let change = Value::List(vec![never.clone(), initial.clone()]);
            (first + count..first + 2 * count).for_each(|process| self.line(process, "invoke", "cas", key, &change));
        }
    }

    /// A value that no key ever has.
    fn never(&self) -> Value {
        match self.kind {
            Kind::Register => Value::Integer(-1),
            Kind::Text => Value::Text("never".into()),
            Kind::List => Value::List(vec![Value::Integer(-1)]),
        }
    }

    fn run(&mut self) {
        let mut open: [Option<Open>; PROCESSES] = [const { None }; PROCESSES];
        while self.choices.len() > 0 {
            let process = self.choose(PROCESSES);
            let Some(operation) = &mut open[process] else {
                let (key, function) = (self.choose(2), ["read", "read", "write", "cas", "append"][self.choose(5)]);
                let function = match (function, self.kind) {
                    ("cas" | "append", Kind::Register) if self.is_unique => "write",
                    ("cas", _) if self.is_unique => "append",
                    ("append", Kind::Register) => "cas",
                    _ => function,
                };
                let argument = match function {
                    "read" => Value::Nil,
                    "cas" => Value::List(vec![self.value(), self.value()]),
                    "append" if self.is_unique && self.kind == Kind::List => Value::Integer(self.lines.len() as i64),
                    "append" if self.is_unique => Value::Text(self.lines.len().to_string().into()),
                    "append" if self.kind == Kind::List => Value::Integer(self.choose(2) as i64),
                    "append" => Value::Text(["a", "b", "ab"][self.choose(3)].into()),
                    _ => self.value(),
                };
                self.line(process, "invoke", function, key, &argument);
                open[process] = Some(Open { function, key, argument, result: None });
                continue;
            };
            if operation.result.is_none() && self.choices.clone().next().is_some_and(|choice| choice % 4 != 0) {
                operation.result = Some(self.apply(&operation.clone()));
            } else {
                let Open { function, key, argument, result } = open[process].take().expect("the operation is open");
                match result {
                    Some(Ok(value)) if self.choose(4) > 0 => self.line(process, "ok", function, key, &value),
                    Some(Err(())) => self.line(process, "fail", function, key, &argument),
                    _ => self.line(process, "info", function, key, &argument),
                }
            }
        }
    }

    fn apply(&mut self, operation: &Open) -> Result<Value, ()> {
        let is_wrong = self.choose(4) == 3;
        let value = &mut self.values[operation.key];
        self.earlier.push(value.clone());
        match (operation.function, &operation.argument) {
            ("read", _) if is_wrong => return Ok(self.earlier[self.earlier.len() / 2].clone()),
            ("read", _) => return Ok(value.clone()),
            // A lost update.
            _ if is_wrong => {}
            ("write", new) => *value = new.clone(),
            ("cas", Value::List(pair)) if *value == pair[0] => *value = pair[1].clone(),
            ("cas", _) => return Err(()),
            (_, added) => *value = grown(value, added),
        }
        Ok(operation.argument.clone())
    }

    fn line(&mut self, process: usize, phase: &str, function: &str, key: usize, value: &Value) {
        let line = format!("{{:process {process} :type :{phase} :f :{function} :key {key} :value {value}}}\n");
        self.lines.push(line);
    }
}

fn grown(value: &Value, added: &Value) -> Value {
    match (value, added) {
        (Value::Nil, Value::Text(_)) => added.clone(),
        (Value::Text(text), Value::Text(added)) => Value::Text(format!("{text}{added}").into()),
        (Value::List(elements), _) => Value::List([&elements[..], std::slice::from_ref(added)].concat()),
        _ => Value::List(vec![added.clone()]),
    }
}

/// Tries every order. `left` are the operations of one key that have not taken effect.
fn has_order(left: &[&Operation], value: &Value) -> bool {
    let end = |operation: &&Operation| operation.ended.map_or(usize::MAX, |(end, _)| end.event);
    let first_end = left.iter().map(end).min().unwrap_or(usize::MAX);
    if first_end == usize::MAX {
        return true;
    }
    left.iter().enumerate().filter(|(_, operation)| operation.invoked.event < first_end).any(|(position, operation)| {
        let is_same = |expected: &Value| expected == value || (is_empty(expected) && *value == Value::Nil);
        let next = match &operation.action {
            Action::Read(Some(seen)) if is_same(seen) => value.clone(),
            Action::Write(new) => new.clone(),
            Action::CompareAndSet(old, new) if is_same(old) => new.clone(),
            Action::Append(added) => grown(value, added),
            Action::Read(_) | Action::CompareAndSet(..) => return false,
        };
        let mut left = left.to_vec();
        left.remove(position);
        has_order(&left, &next)
    })
}

fn is_empty(value: &Value) -> bool {
    matches!(value, Value::Nil) || *value == Value::Text("".into()) || *value == Value::List(Vec::new())
}

/// The last event of the shortest prefix without a valid order. The first `padding` events decide nothing.
fn first_violation(history: &History, initial: &Value, padding: usize) -> Option<usize> {
    let operations = &history.operations[history.operations.partition_point(|it| it.invoked.event < padding)..];
    (padding..history.events).find(|last| {
        let known = operations.iter().filter(|operation| operation.invoked.event <= *last);
        let prefix: Vec<Operation> = known
            .map(|operation| Operation {
                ended: operation.ended.filter(|(end, _)| end.event <= *last),
                ..operation.clone()
            })
            .filter(|operation| !matches!(operation.ended, Some((_, Answer::Fail))))
            .collect();
        (0..history.keys.len()).any(|key| {
            let of_key: Vec<&Operation> = prefix.iter().filter(|operation| operation.key == key).collect();
            !has_order(&of_key, initial)
        })
    })
}

/// Whether the order explains all operations before the violation.
fn is_valid(history: &History, initial: &Value, violation: &Violation) -> bool {
    let end = |operation: &Operation| operation.ended.map_or(usize::MAX, |(end, _)| end.event);
    let key = history.operations[violation.operation].key;
    let mut value = initial.clone();
    for (place, position) in violation.order.iter().enumerate() {
        let operation = &history.operations[*position];
        value = match &operation.action {
            Action::Read(Some(seen)) if seen == &value || (is_empty(seen) && value == Value::Nil) => value,
            Action::Write(new) => new.clone(),
            Action::CompareAndSet(old, new) if old == &value || (is_empty(old) && value == Value::Nil) => new.clone(),
            Action::Append(added) => grown(&value, added),
            Action::Read(_) | Action::CompareAndSet(..) => return false,
        };
        let is_late = |later: &usize| end(&history.operations[*later]) < operation.invoked.event;
        if violation.order[place..].iter().any(is_late) {
            return false;
        }
    }
    (0..history.operations.len()).all(|position| {
        let operation = &history.operations[position];
        let is_needed = operation.key == key
            && operation.ended.is_some_and(|(end, answer)| end.event < violation.event && answer == Answer::Ok);
        violation.order.iter().filter(|other| **other == position).count() <= 1
            && (!is_needed || violation.order.contains(&position))
    })
}

#[test]
fn the_search_agrees_with_one_that_tries_every_order() {
    compare(HISTORIES / 10);
}

#[test]
#[ignore = "night: it tries every order of many histories"]
fn the_searches_agree_on_many_histories() {
    compare(HISTORIES);
}

fn compare(cases: u32) {
    let (linearizable, violations) = (Cell::new(0), Cell::new(0));
    let config = Config { cases, failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let strategy = (0..3usize, any::<bool>(), any::<bool>(), select(PADDINGS), vec(any::<u16>(), 0..90));
    let outcome = runner.run(&strategy, |(kind, is_unique, has_initial, padding, choices)| {
        let kind = [Kind::Register, Kind::Text, Kind::List][kind];
        let values = [const { Value::Nil }; 2];
        let mut store =
            Store { choices: choices.iter(), kind, is_unique, values, earlier: Vec::new(), lines: Vec::new() };
        let initial = if has_initial { store.value() } else { Value::Nil };
        store.values.fill(initial.clone());
        store.pad(padding);
        let padding = store.lines.len();
        store.run();
        let text = store.lines.concat();
        let history = read(text.as_bytes()).unwrap_or_else(|error| panic!("{error}\n{text}")).history;
        let verdict = judge(&history, &Settings { budget: 1_000_000, initial: has_initial.then(|| initial.clone()) });
        match (&verdict, first_violation(&history, &initial, padding)) {
            (Verdict::Nothing, None) => {}
            (Verdict::Linearizable, None) => linearizable.set(linearizable.get() + 1),
            (Verdict::Violation(found), Some(event)) if found.event == event && found.is_shortest => {
                assert!(is_valid(&history, &initial, found), "the order {:?} is not valid in\n{text}", found.order);
                violations.set(violations.get() + 1);
            }
            (verdict, expected) => panic!("{verdict:?}, expected a violation at {expected:?} in\n{text}"),
        }
        Ok(())
    });
    outcome.unwrap_or_else(|error| panic!("{error}"));
    let (linearizable, violations) = (linearizable.get(), violations.get());
    assert!(linearizable > cases / 10, "only {linearizable} histories are linearizable");
    assert!(violations > cases / 10, "only {violations} histories have a violation");
}
