//! Checks that the search terminates, whatever its budget.

use histories::{
    Value,
    history::{Builder, Event, Function, Phase},
    verdict::{Settings, Verdict, judge},
};

#[test]
fn a_budget_that_pays_for_no_further_state_leaves_the_history_undecided() {
    // With so many writes without an answer, a state costs two units of the budget. Each write is read.
    let (writes, reader) = (0..250, Value::Text("reader".into()));
    let write = |value| Event::new(Value::Integer(value), Phase::Invoke, Function::Write, Value::Integer(value));
    let read = |value| {
        [Phase::Invoke, Phase::Ok].map(|phase| Event::new(reader.clone(), phase, Function::Read, Value::Integer(value)))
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
