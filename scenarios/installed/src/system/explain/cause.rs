//! Labels the possible causes of a failure, so that different bugs with the same fingerprint can be told apart.
//!
//! Users write these labels in the `known` entries with which they accept a failure, as in `lost-write when kill`, so
//! their wording must not change. Commas separate the labels in such an entry, and are therefore removed from the names
//! inside a label.

use std::collections::BTreeSet;

use harness::{
    Plan,
    plan::{FactValue, Step, When},
    result::RunResult,
};

use crate::{
    run::used,
    spec::{
        Installed,
        calls::{CALLS_FACT, SUBJECT_FIELD},
        choices,
        steps::Action,
    },
    system::shrink::sweeps,
};

/// Returns a label for each thing that may have caused a run's failure. In order, these are the kinds of faults and
/// admin commands that took effect, the events that steps waited for, the function in which a program crashed, and the
/// values that the plan picked where the system file offers a choice of several.
pub fn possible_causes(plan: &Plan<Installed>, result: &RunResult) -> Vec<String> {
    // If a `sweep` step found the failure, the result comes from rerunning the plan with a single power loss instead.
    let without_sweep = sweeps::with_single_power_loss(plan, result);
    let plan = without_sweep.as_ref().unwrap_or(plan);
    let notes = used::RunNotes::from_result(result);
    let nodes = &plan.setup.nodes;
    let has_several_kinds = nodes.iter().any(|node| node.kind != nodes[0].kind);

    let mut step_labels = BTreeSet::new();
    let mut event_labels = BTreeSet::new();
    for position in &notes.effective {
        let Some(step) = plan.steps.get(*position) else { continue };
        let target = notes.targets.get(position).and_then(|node| nodes.get(*node));
        let target_kind = if has_several_kinds { target.map(|node| node.kind.as_str()) } else { None };
        step_labels.extend(step_label(step, target_kind));
        event_labels.extend(event_label(step));
        event_labels.extend(call_label(step));
    }

    let mut labels: Vec<String> = step_labels.into_iter().chain(event_labels).collect();
    if let Some(function) = &notes.function {
        labels.push(format!("in {}", function.replace(',', "")));
    }
    labels.extend(choices::find_all(&plan.setup.text).iter().map(choices::Choice::cause_label));
    labels
}

/// Returns the label that names a fault or an admin step as a possible cause of a failure, such as `kill`, `kill of db`
/// or `admin compact`. Returns `None` for other steps. `target_kind` is the kind of machine that the step hit, if the
/// system has more than one kind.
fn step_label(step: &Step<Action>, target_kind: Option<&str>) -> Option<String> {
    if let Action::Admin { name, .. } = &step.action {
        return Some(format!("admin {}", name.replace(',', "")));
    }

    let kind = step.action.step_kind();
    if kind.is_passive() {
        return None;
    }
    Some(match target_kind {
        Some(target_kind) => format!("{} of {target_kind}", kind.as_str()),
        None => kind.as_str().to_owned(),
    })
}

/// Whether this field of a step's condition says which file, or which call on it, the step waits for. `shrink` keeps
/// such fields, because a `known` entry without them would accept bugs in other files.
pub fn identifies_file_operation(fact: &str, field: &str) -> bool {
    field == "path" || fact == "file-renamed" || fact == CALLS_FACT
}

/// For a step that waits for a system call on a file, returns a label such as `at calls write meta.inf`. The label
/// without the file applies too, because existing `known` entries use it.
fn call_label(step: &Step<Action>) -> Option<String> {
    let When::On(on) = &step.when else { return None };
    let FactValue::Text(subject) = on.fields.get(SUBJECT_FIELD)? else { return None };
    // The subject of other calls is a size or a port.
    if on.fields.len() < 2 || !subject.contains(char::is_alphabetic) {
        return None;
    }
    Some(format!("{} {}", event_label(step)?, subject.replace(',', "").trim()))
}

/// Returns the label that names the event that a step waits for as a possible cause of a failure, such as
/// `at file-renamed info.yaml`. Returns `None` unless the step's condition has a text field, such as a file name or a
/// log line.
fn event_label(step: &Step<Action>) -> Option<String> {
    let When::On(on) = &step.when else { return None };
    let text = on.fields.values().find_map(|value| match value {
        FactValue::Text(text) => Some(text),
        _ => None,
    })?;
    Some(format!("at {} {}", on.fact, text.replace(',', "").trim()))
}
