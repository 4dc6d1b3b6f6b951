//! Writes the operations of a plan as a shell script for a real server.
//!
//! Only the user knows how to restart that server, so the script stops at each fault and asks for it.

use std::path::Path;

use harness::{
    Plan,
    cli::called::word,
    plan::{Action as _, When},
};

use crate::spec::{
    Installed,
    operator::State,
    steps::{Action, Kind},
};

/// The most operations of a script. A longer plan is meant for `shrink`.
const OPERATIONS_MAX: usize = 20;

/// Returns the lines of the script, or none if the plan has no operations or too many. The script ends with status 1 if
/// a state differs.
pub fn of(plan: &Plan<Installed>) -> Vec<String> {
    let count: usize = plan.steps.iter().map(|step| step.action.operations().len()).sum();
    let operator = &plan.setup.operator;
    let Some(table) = operator.operations.as_ref().filter(|_| (1..=OPERATIONS_MAX).contains(&count)) else {
        return Vec::new();
    };
    let states: Vec<String> = operator.states.iter().map(reading).collect();
    let mut body = Vec::new();
    let mut is_disturbed = false;
    let mut has_applied = false;
    let mut asks = false;
    for step in &plan.steps {
        if let When::At(wait) | When::After { wait, .. } = step.when
            && wait.0 > 0
            && !body.is_empty()
        {
            body.push(format!("sleep {}", wait.duration().as_secs_f64()));
        }
        let operations = step.action.operations();
        if !operations.is_empty() {
            body.extend(std::mem::take(&mut is_disturbed).then(|| "state | diff before - || exit".to_owned()));
            let words: Vec<String> = operations.iter().map(|line| quoted(&line.0)).collect();
            body.push(format!("apply {}", words.join(" \\\n      ")));
            body.push("state > before".to_owned());
            has_applied = true;
        } else if !step.action.sort().is_passive() {
            body.push(format!("by_hand {}", quoted(&in_words(&step.action))));
            is_disturbed = has_applied;
            asks = true;
        }
    }
    body.extend(is_disturbed.then(|| "state | diff before - || exit".to_owned()));
    let mut head = vec![
        "export NODE=${NODE:-127.0.0.1}".to_owned(),
        format!("apply() {{ printf '%s\\n' \"$@\" | sh -c {}; }}", quoted(&table.apply)),
        format!("state() {{ {{ {}; }} | sort; }}", states.join("; ")),
    ];
    head.extend(asks.then(|| r#"by_hand() { echo "$1, and then press Enter"; read -r _; }"#.to_owned()));
    if plan.setup.nodes.len() > 1 && operator.states.iter().any(|state| state.has_equal_copies()) {
        body.push(
            r#"[ -z "$COPY" ] || (sleep 1; NODE=$COPY; state) | diff before -  # COPY: another member"#.to_owned(),
        );
    }
    if plan.steps.iter().any(|step| step.action.sort() == Kind::Begin) {
        head.insert(0, "# In the plan, a crash interrupts an operation. This script lets each one end.".to_owned());
    }
    [head, body].concat().iter().flat_map(|lines| lines.lines().map(str::to_owned)).collect()
}

/// The command that prints a state without its deadlines, and without the lines of `ignore`.
fn reading(state: &State) -> String {
    let mut edits = "s/ until=[-.0-9]*$//".to_owned();
    for pattern in &state.ignore {
        let escaped = pattern.chars().map(|character| match character {
            '*' => ".*".to_owned(),
            '.' | '[' | '\\' | '^' | '$' | '/' => format!("\\{character}"),
            _ => character.to_string(),
        });
        edits += &format!("; /^{}$/d", escaped.collect::<String>());
    }
    format!("sh -c {} | sed {}", quoted(&state.invariant.command.text), quoted(&edits))
}

/// The request to a person to carry out a step.
fn in_words(action: &Action) -> String {
    let node = action.target().map_or("", |node| node.as_str());
    match action {
        Action::Admin { name, .. } => format!("carry out {name} {node}").trim_end().to_owned(),
        Action::Upgrade { back: true, .. } => format!("roll back {node}"),
        Action::Kill { .. } => format!("kill {node} and start it again"),
        Action::Restart { .. } | Action::Upgrade { .. } => format!("{} {node}", action.kind()),
        _ => {
            let mut text = format!("cause the fault {}", action.kind());
            action.write(&mut text);
            text
        }
    }
}

/// A text as one word of a shell.
fn quoted(text: &str) -> String {
    word(Path::new(text))
}
