//! Checks that the response to a write agrees with its `invoke`.
//!
//! The checkers take a write's value from only one of the two. If the other differs, the history is in a form that they
//! do not understand, such as a register whose responses add a version. Any verdict on it would be a guess.

use crate::{event::EventError, explain::shortened, value::Value};

/// The `ok` of a write repeats its value, or says no more than that it has succeeded.
pub fn compare(argument: &Value, line: u64, answer: &Value) -> Result<(), EventError> {
    let is_status = matches!(answer, Value::Nil | Value::Bool(true))
        || answer.word().is_some_and(|word| word.eq_ignore_ascii_case("ok"));
    if is_status || answer == argument {
        return Ok(());
    }
    let remedy = match answer {
        Value::Bool(false) => "use the type `fail` if the operation had no effect",
        _ => "write the same value in both, or leave it out of the answer",
    };
    Err(differs(argument, line, answer, remedy))
}

/// The `ok` of a transaction repeats its steps, and adds only the results of reads. The `invoke` may have no steps.
pub fn compare_steps(argument: &Value, line: u64, answer: &Value) -> Result<(), EventError> {
    let (Value::List(asked), Value::List(answered)) = (argument, answer) else { return Ok(()) };
    let is_same = |pair: (&Value, &Value)| match pair {
        (Value::List(asked), Value::List(answered)) if asked.len() == 3 && answered.len() == 3 => {
            let is_read = |step: &[Value]| matches!(step[0].word(), Some("r" | "read"));
            asked[1] == answered[1]
                && ((is_read(asked) && is_read(answered))
                    || (asked[0].word() == answered[0].word() && asked[2] == answered[2]))
        }
        (asked, answered) => asked == answered,
    };
    if asked.is_empty() || (asked.len() == answered.len() && asked.iter().zip(answered).all(is_same)) {
        return Ok(());
    }
    Err(differs(argument, line, answer, "repeat the steps in their order, and add only the result of each read"))
}

fn differs(argument: &Value, line: u64, answer: &Value, remedy: &str) -> EventError {
    let (argument, answer) = (shortened(argument), shortened(answer));
    EventError::Malformed(format!(
        "the answer has the value `{answer}`, but its operation of line {line} has `{argument}`; {remedy}"
    ))
}
