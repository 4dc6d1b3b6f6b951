//! Normalizes the results of a workload's commands and Python functions to the JSON that the checkers expect.
//!
//! The workloads store only integers. Systems often return them as strings, though, and commands print lists in many
//! ways, such as `1 2`, `{1,2}` or `[1, 2]`. A string is therefore read as the list of integers that it contains.

use histories::workload::Kind;
use serde_json::{Value, json};

use crate::{log_tail::display_line, spec::workloads::Function};

/// The error for a workload function that returned something that cannot be interpreted, such as text in place of a
/// number.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{}` gives {}, but must give {expected}", .function.as_str(), display_result(.result))]
pub struct MalformedResult {
    function: Function,
    result: Value,
    /// Describes what the function should have returned.
    expected: &'static str,
}

/// Formats a function's result for an error message, on one line and cut off if it is long.
fn display_result(result: &Value) -> String {
    display_line(&result.to_string())
}

/// Converts the `result` of calling `function` with `argument` to the form that the workload's checker expects. For
/// functions whose result is not used, such as `put`, that is `null`.
pub fn normalize(
    workload: Kind,
    function: Function,
    argument: &Value,
    result: &Value,
) -> Result<Value, MalformedResult> {
    // `expected` describes a valid result for the error message. It is empty where the conversion cannot fail.
    let (normalized, expected) = match (function, workload) {
        (Function::Transact, _) => (fill_in_reads(argument, result), "one list of numbers for each read"),
        (Function::Append, _) => (Some(normalize_position(result)), ""),
        (Function::Follow, _) => (parse_pairs(result).map(log_entries), "pairs of a position and a number"),
        (Function::Take, _) => (parse_optional_integer(result), "the number of a message, or nothing"),
        (Function::Read, Kind::Set) => (parse_integers(result).map(Value::from), "the numbers in the set"),
        (Function::Completed, _) => (parse_integers(result).map(Value::from), "the numbers of the jobs that were done"),
        (Function::Read, Kind::Counter) => (parse_optional_integer(result), "one number"),
        (Function::Read, _) => (parse_balances(result), "each account with its balance"),
        (Function::Acquire | Function::Renew, _) => (Some(normalize_lease_result(result)), ""),
        _ => (Some(Value::Null), ""),
    };
    normalized.ok_or_else(|| MalformedResult { function, result: result.clone(), expected })
}

/// Whether a result contains anything, such as a log entry, a message or a granted lease. Only `null`, `false` and the
/// empty list do not.
pub fn has_content(result: &Value) -> bool {
    match result {
        Value::Null | Value::Bool(false) => false,
        Value::Array(items) => !items.is_empty(),
        _ => true,
    }
}

/// Whether the result of a read contains any data, as opposed to empty lists, a counter at 0, or a bank without
/// accounts.
pub fn contains_written_data(kind: Kind, result: &Value) -> bool {
    match kind {
        // Each step is `[operation, key, list]`.
        Kind::Transactions => result.as_array().is_some_and(|steps| steps.iter().any(|step| has_content(&step[2]))),
        _ => has_content(result) && *result != 0 && result.as_object().is_none_or(|accounts| !accounts.is_empty()),
    }
}

/// Whether a result is one of the values with which systems commonly refuse a request, such as 0, `"false"` or an empty
/// list.
pub fn looks_like_refusal(result: &Value) -> bool {
    !has_content(result)
        || result.as_f64() == Some(0.0)
        || result.as_str().is_some_and(|text| !super::is_affirmative(text))
}

/// Normalizes a position in a log, such as an offset. A string is trimmed, and becomes a number if it is an integer, or
/// `null` if it is empty. Other values stay as they are.
pub fn normalize_position(value: &Value) -> Value {
    match value.as_str().map(str::trim) {
        Some("") => Value::Null,
        Some(text) => text.parse::<i64>().map_or_else(|_| text.into(), Value::from),
        None => value.clone(),
    }
}

/// Returns all integers in a number, a string such as `{1,2}`, or a nested list. `null` contains none. Returns `None`
/// if the value contains anything other than integers and separators.
fn parse_integers(value: &Value) -> Option<Vec<i64>> {
    match value {
        Value::Null => Some(Vec::new()),
        Value::Number(number) => Some(vec![number.as_i64()?]),
        Value::String(text) => {
            let words = text.split(|c: char| c.is_whitespace() || ",;|[]{}()\"'".contains(c));
            words.filter(|word| !word.is_empty()).map(|word| word.parse().ok()).collect()
        }
        Value::Array(items) => Some(items.iter().map(parse_integers).collect::<Option<Vec<_>>>()?.concat()),
        _ => None,
    }
}

/// Returns the single integer in a result, or JSON `null` if the result is empty. Returns `None` if it contains several
/// integers, or anything else.
fn parse_optional_integer(value: &Value) -> Option<Value> {
    match parse_integers(value)?[..] {
        [] => Some(Value::Null),
        [integer] => Some(integer.into()),
        _ => None,
    }
}

/// Returns a transaction's `steps`, such as `["r", KEY, null]` for a read, with the list that each read returned filled
/// in from `result`. A command prints one line per read, and a Python function returns one list per read. Returns
/// `None` if the results do not fit the reads.
fn fill_in_reads(steps: &Value, result: &Value) -> Option<Value> {
    let read_results: Vec<Value> = match result {
        Value::String(text) => text.lines().map(Value::from).collect(),
        Value::Null => Vec::new(),
        other => other.as_array()?.clone(),
    };
    let mut read_results = read_results.into_iter();

    let mut completed_steps = Vec::new();
    for step in steps.as_array()? {
        if step[0] == "r" {
            let list = parse_integers(&read_results.next()?)?;
            completed_steps.push(json!(["r", step[1], list]));
        } else {
            completed_steps.push(step.clone());
        }
    }

    // Only empty lines may be left over.
    read_results.all(|extra| extra == "").then_some(Value::Array(completed_steps))
}

/// Parses a result as a list of pairs. Each pair holds a label (a log position or an account name) and an integer. A
/// command prints one pair per line. A Python function returns a dictionary or a list of pairs. Returns `None` if the
/// result has any other form.
fn parse_pairs(result: &Value) -> Option<Vec<(Value, i64)>> {
    let pair =
        |label: &Value, number: &Value| Some((normalize_position(label), parse_optional_integer(number)?.as_i64()?));
    match result {
        Value::String(text) => {
            let parse_line = |line: &str| {
                let (label, number) = line.split_once(|c: char| c.is_whitespace() || "|,".contains(c))?;
                pair(&label.into(), &number.into())
            };
            text.lines().map(str::trim).filter(|line| !line.is_empty()).map(parse_line).collect()
        }
        Value::Object(fields) => fields.iter().map(|(label, number)| pair(&label.as_str().into(), number)).collect(),
        other => {
            let parse_item = |item: &Value| match item.as_array()?.as_slice() {
                [label, number] => pair(label, number),
                _ => None,
            };
            other.as_array()?.iter().map(parse_item).collect()
        }
    }
}

/// Converts the log entries that `follow` returned to a JSON list of `[position, value]` pairs.
fn log_entries(pairs: Vec<(Value, i64)>) -> Value {
    pairs.into_iter().map(|(position, entry)| json!([position, entry])).collect()
}

/// Converts the result of the bank workload's `read` to a JSON object that maps each account to its balance. Returns
/// `None` if the result is malformed.
fn parse_balances(result: &Value) -> Option<Value> {
    let account_name = |account: Value| account.as_str().map_or_else(|| account.to_string(), str::to_owned);
    let balances = parse_pairs(result)?.into_iter().map(|(account, balance)| (account_name(account), balance.into()));
    Some(Value::Object(balances.collect()))
}

/// Converts the result of `acquire` or `renew`: `false` for a refusal, and a fencing token or `true` for a grant.
fn normalize_lease_result(result: &Value) -> Value {
    match normalize_position(result) {
        Value::Null | Value::Bool(false) => Value::Bool(false),
        token if token.is_i64() => token,
        _ => Value::Bool(true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn python_lists_and_command_output_give_the_same_result() {
        let steps = json!([["r", 1, null], ["append", 1, 7], ["r", 2, null]]);
        for result in [json!([["3", 4], null]), json!("{3,4}\r\n\r\n"), json!(["[3, 4]", []])] {
            let normalized = normalize(Kind::Transactions, Function::Transact, &steps, &result);
            assert_eq!(normalized, Ok(json!([["r", 1, [3, 4]], ["append", 1, 7], ["r", 2, []]])), "{result}");
        }
        for result in [json!([[3]]), json!("3\n4\n5\n"), json!("ERROR\n\n")] {
            let error =
                normalize(Kind::Transactions, Function::Transact, &steps, &result).expect_err("it does not fit");
            assert_eq!(error.expected, "one list of numbers for each read");
        }
        for result in [json!([["5-1", "7"], ["6", 8]]), json!("5-1 7\n6|8\n")] {
            assert_eq!(normalize(Kind::Log, Function::Follow, &Value::Null, &result), Ok(json!([["5-1", 7], [6, 8]])));
        }
    }
}
