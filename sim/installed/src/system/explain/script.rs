//! Turns a plan's operations into a shell script that tries to reproduce its failure on a real server.
//!
//! This is for systems with a `survives` invariant, whose output only operations may change. Only the user knows how to
//! restart the real server, so the script pauses at each fault, and asks the user to cause it.

use harness::{
    Plan,
    called::word,
    plan::{Action as _, When},
};

use crate::spec::{
    Installed,
    operator::StateInvariant,
    steps::{Action, StepKind},
};

/// The maximum number of operations in a plan for which a report includes a shell script. A longer plan should go
/// through `shrink` first.
const OPERATIONS_MAX: usize = 20;

/// The script line that exits with status 1 if the server's state differs from the one saved after the last operation.
const COMPARE_STATE: &str = "state | diff before - || exit";

/// Returns the lines of a shell script that applies the plan's operations to a real server, and checks that the faults
/// do not change its state. The script exits with status 1 if they do.
///
/// The result is empty if the plan has no operations, or more than [`OPERATIONS_MAX`].
pub fn reproduction_script(plan: &Plan<Installed>) -> Vec<String> {
    let operator = &plan.setup.operator;
    let Some(table) = &operator.operations else { return Vec::new() };
    let operation_count: usize = plan.steps.iter().map(|step| step.action.operations().len()).sum();
    if !(1..=OPERATIONS_MAX).contains(&operation_count) {
        return Vec::new();
    }

    let mut script = Vec::new();
    if plan.steps.iter().any(|step| step.action.step_kind() == StepKind::Begin) {
        script.push("# In the plan, a crash interrupts an operation. This script lets each one end.".to_owned());
    }

    // Define the shell functions that the steps use.
    let state_commands: Vec<String> = operator.states.iter().map(print_state_command).collect();
    script.push(r#"export NODE="${NODE:?set it to the address of an empty test server}""#.to_owned());
    script.push(format!("apply() {{ printf '%s\\n' \"$@\" | sh -c {}; }}", word(&table.apply)));
    script.push(format!("state() {{ {{ {}; }} | sort; }}", state_commands.join("; ")));
    if plan.steps.iter().any(|step| is_manual(&step.action)) {
        script.push(r#"by_hand() { echo "$1, and then press Enter"; read -r _; }"#.to_owned());
    }

    script.extend(step_commands(plan));
    if plan.setup.nodes.len() > 1 && operator.states.iter().any(|state| state.requires_equal_replicas()) {
        script.push(
            r#"[ -z "$COPY" ] || (sleep 1; NODE=$COPY; state) | diff before -  # COPY: another member"#.to_owned(),
        );
    }
    script.iter().flat_map(|command| command.lines().map(str::to_owned)).collect()
}

/// Translates a plan's steps into shell commands. They save the server's state after each batch of operations, and
/// compare it again after the faults that follow.
fn step_commands(plan: &Plan<Installed>) -> Vec<String> {
    let mut commands = Vec::new();
    let mut has_saved_state = false;
    let mut must_compare = false;
    for step in &plan.steps {
        if let When::At(wait) | When::After { wait, .. } = step.when
            && wait.0 > 0
            && !commands.is_empty()
        {
            commands.push(format!("sleep {}", wait.duration().as_secs_f64()));
        }

        let operations = step.action.operations();
        if !operations.is_empty() {
            if must_compare {
                commands.push(COMPARE_STATE.to_owned());
                must_compare = false;
            }
            let arguments: Vec<String> = operations.iter().map(|line| word(&line.0)).collect();
            commands.push(format!("apply {}", arguments.join(" \\\n      ")));
            commands.push("state > before".to_owned());
            has_saved_state = true;
        } else if is_manual(&step.action) {
            commands.push(format!("by_hand {}", word(&manual_instruction(&step.action))));
            must_compare = has_saved_state;
        }
    }

    if must_compare {
        commands.push(COMPARE_STATE.to_owned());
    }
    commands
}

/// Whether the user of a reproduction script has to perform this step by hand, because it is a fault or an admin task.
fn is_manual(action: &Action) -> bool {
    !action.step_kind().is_passive()
}

/// Returns a shell pipeline that prints the system's state by running a `survives` invariant's command, and removes
/// what Reenact does not compare either: the `until=` expiry times, and the lines that match an `ignore` pattern.
fn print_state_command(state: &StateInvariant) -> String {
    let mut sed_script = "s/ until=[-.0-9]*$//".to_owned();
    for pattern in &state.ignore {
        let regex = pattern.chars().map(|character| match character {
            '*' => ".*".to_owned(),
            '.' | '[' | '\\' | '^' | '$' | '/' => format!("\\{character}"),
            _ => character.to_string(),
        });
        sed_script += &format!("; /^{}$/d", regex.collect::<String>());
    }
    format!("sh -c {} | sed {}", word(&state.invariant.command.text), word(&sed_script))
}

/// Returns the instruction that asks the script's user to perform a step, such as "kill db and start it again".
fn manual_instruction(action: &Action) -> String {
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
