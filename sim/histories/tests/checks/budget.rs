//! Checks that the search terminates, whatever its budget.

use histories::{
    Value,
    history::{Builder, Event, Function, Phase},
    verdict::{Settings, Verdict, judge},
};

#[test]
fn a_budget_that_pays_for_no_further_state_leaves_the_history_undecided() {
    // With so many writes without an answer, a state costs two units of the budget. Each write is read. Two have the
    // same value, so that the history needs a search.
    let (writes, reader) = (0..251, Value::Text("reader".into()));
    let write =
        |number| Event::new(Value::Integer(number), Phase::Invoke, Function::Write, Value::Integer(number % 250));
    let read = |value| {
        [Phase::Invoke, Phase::Ok]
            .map(|phase| Event::new(reader.clone(), phase, Function::Read, Value::Integer(value % 250)))
    };
    let mut builder = Builder::default();
    for (line, event) in (1..).zip(writes.clone().map(write).chain(writes.flat_map(read))) {
        builder.push(event, line).expect("each answer follows its operation");
    }
    let history = builder.finish().expect("all values are numbers");
    for budget in 0..20 {
        assert_eq!(judge(&history, &Settings { budget, initial: None }), Verdict::Undecided(vec![0]), "{budget}");
    }
    assert_eq!(judge(&history, &Settings { budget: 100_000, initial: None }), Verdict::Linearizable);
}

#[test]
fn distinct_values_need_no_search_however_many_clients_overlap() {
    let verdict = |last_read: i64| {
        let event = |process, phase, function, value| {
            Event::new(Value::Integer(process), phase, function, Value::Integer(value))
        };
        let all = |first, phase, function| (0..100).map(move |value| event(first + value, phase, function, value));
        let invoked = all(0, Phase::Invoke, Function::Write).chain(all(100, Phase::Invoke, Function::Read));
        let answered = all(0, Phase::Ok, Function::Write).chain(all(100, Phase::Ok, Function::Read));
        let last =
            [7, last_read].map(|value| [Phase::Invoke, Phase::Ok].map(|phase| event(0, phase, Function::Read, value)));
        let mut builder = Builder::default();
        for (line, event) in (1..).zip(invoked.chain(answered).chain(last.into_iter().flatten())) {
            builder.push(event, line).expect("each answer follows its operation");
        }
        judge(&builder.finish().expect("all values are numbers"), &Settings { budget: 1, initial: None })
    };
    assert_eq!(verdict(7), Verdict::Linearizable);
    assert!(matches!(verdict(8), Verdict::Violation(found) if found.operation == 201 && found.is_shortest));
}
