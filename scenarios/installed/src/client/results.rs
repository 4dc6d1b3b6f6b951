//! Brings the results of the user's functions into the form that the checkers expect.
//!
//! All values are whole numbers. Systems return them as texts, and commands print lists in many ways: `1 2`, `{1,2}`,
//! `[1, 2]`. So a text stands for the numbers in it.

use histories::workload::Kind;
use serde_json::{Value, json};

use crate::{last_words::shown, spec::workloads::Function};

/// A result that does not have the form that its function must return.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{}` gives {}, but must give {wanted}", .function.as_str(), shown(&.result.to_string()))]
pub struct WrongResult {
    function: Function,
    result: Value,
    wanted: &'static str,
}

/// The result of a function that was called with this argument, for a workload of this kind.
pub fn shape(workload: Kind, function: Function, argument: &Value, result: &Value) -> Result<Value, WrongResult> {
    let (shaped, wanted) = match (function, workload) {
        (Function::Transact, _) => (transaction(argument, result), "one list of numbers for each read"),
        (Function::Append, _) => (Some(position(result)), ""),
        (Function::Follow, _) => (pairs(result).map(entries), "pairs of a position and a number"),
        (Function::Take, _) => (one(result), "the number of a message, or nothing"),
        (Function::Read, Kind::Set) => (numbers(result).map(Value::from), "the numbers in the set"),
        (Function::Completed, _) => (numbers(result).map(Value::from), "the numbers of the jobs that were done"),
        (Function::Read, Kind::Counter) => (one(result), "one number"),
        (Function::Read, _) => (balances(result), "each account with its balance"),
        (Function::Acquire | Function::Renew, _) => (Some(grant(result)), ""),
        _ => (Some(Value::Null), ""),
    };
    shaped.ok_or_else(|| WrongResult { function, result: result.clone(), wanted })
}

/// Whether a result shows something: an entry, a message, a lease.
pub fn has_content(result: &Value) -> bool {
    !matches!(result, Value::Null | Value::Bool(false)) && result.as_array().is_none_or(|all| !all.is_empty())
}

/// Whether a result is one of the ways in which systems say no, such as 0, `"false"` or an empty list.
pub fn looks_like_no(result: &Value) -> bool {
    !has_content(result) || result.as_f64() == Some(0.0) || result.as_str().is_some_and(|text| !super::is_yes(text))
}

/// Returns a position in a log, such as an offset, in one form: a text of digits becomes a number, and an empty text
/// becomes `null`.
pub fn position(value: &Value) -> Value {
    match value.as_str().map(str::trim) {
        Some("") => Value::Null,
        Some(text) => text.parse::<i64>().map_or_else(|_| text.into(), Value::from),
        None => value.clone(),
    }
}

fn numbers(value: &Value) -> Option<Vec<i64>> {
    match value {
        Value::Null => Some(Vec::new()),
        Value::Number(number) => Some(vec![number.as_i64()?]),
        Value::String(text) => {
            let words = text.split(|next: char| next.is_whitespace() || ",;|[]{}()\"'".contains(next));
            words.filter(|word| !word.is_empty()).map(|word| word.parse().ok()).collect()
        }
        Value::Array(all) => Some(all.iter().map(numbers).collect::<Option<Vec<_>>>()?.concat()),
        _ => None,
    }
}

fn one(value: &Value) -> Option<Value> {
    numbers(value).filter(|all| all.len() <= 1).map(|all| all.first().copied().into())
}

/// Returns the steps of a transaction with the result of each read filled in. A command prints one line for each read.
fn transaction(steps: &Value, result: &Value) -> Option<Value> {
    let mut lists = match result {
        Value::String(text) => text.lines().map(Value::from).collect(),
        Value::Null => Vec::new(),
        other => other.as_array()?.clone(),
    }
    .into_iter();
    let complete = |step: &Value| match step[0] == "r" {
        true => Some(json!(["r", step[1], numbers(&lists.next()?)?])),
        false => Some(step.clone()),
    };
    let steps: Value = steps.as_array()?.iter().map(complete).collect::<Option<_>>()?;
    lists.all(|rest| rest == "").then_some(steps)
}

/// Reads a result as pairs of a name or a position, and a number. A command prints one line for each pair.
fn pairs(result: &Value) -> Option<Vec<(Value, i64)>> {
    let pair = |first: &Value, second: &Value| Some((position(first), one(second)?.as_i64()?));
    match result {
        Value::String(text) => {
            let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
            let parts = lines.map(|line| line.split_once(|next: char| next.is_whitespace() || "|,".contains(next)));
            parts.map(|parts| parts.and_then(|(first, second)| pair(&first.into(), &second.into()))).collect()
        }
        Value::Object(all) => all.iter().map(|(first, second)| pair(&first.as_str().into(), second)).collect(),
        other => {
            let all = other.as_array()?.iter().map(|both| both.as_array().filter(|both| both.len() == 2));
            all.map(|both| both.and_then(|both| pair(&both[0], &both[1]))).collect()
        }
    }
}

fn entries(pairs: Vec<(Value, i64)>) -> Value {
    pairs.into_iter().map(|(position, entry)| json!([position, entry])).collect()
}

fn balances(result: &Value) -> Option<Value> {
    let name = |account: Value| account.as_str().map_or_else(|| account.to_string(), str::to_owned);
    Some(Value::Object(pairs(result)?.into_iter().map(|(account, sum)| (name(account), sum.into())).collect()))
}

/// Converts the result of `acquire` or `renew`: `false` for a refusal, and a fencing token or `true` for a grant.
fn grant(result: &Value) -> Value {
    match position(result) {
        Value::Null | Value::Bool(false) => Value::Bool(false),
        token if token.is_i64() => token,
        _ => Value::Bool(true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_python_and_lines_of_commands_give_the_same_result() {
        let steps = json!([["r", 1, null], ["append", 1, 7], ["r", 2, null]]);
        for result in [json!([["3", 4], null]), json!("{3,4}\r\n\r\n"), json!(["[3, 4]", []])] {
            let shaped = shape(Kind::Transactions, Function::Transact, &steps, &result);
            assert_eq!(shaped, Ok(json!([["r", 1, [3, 4]], ["append", 1, 7], ["r", 2, []]])), "{result}");
        }
        for result in [json!([[3]]), json!("3\n4\n5\n"), json!("ERROR\n\n")] {
            let error = shape(Kind::Transactions, Function::Transact, &steps, &result).expect_err("it does not fit");
            assert_eq!(error.wanted, "one list of numbers for each read");
        }
        for result in [json!([["5-1", "7"], ["6", 8]]), json!("5-1 7\n6|8\n")] {
            assert_eq!(shape(Kind::Log, Function::Follow, &Value::Null, &result), Ok(json!([["5-1", 7], [6, 8]])));
        }
    }
}
