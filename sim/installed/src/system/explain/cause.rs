//! Labels the possible causes of a failure, so that different bugs with the same fingerprint can be told apart.
//!
//! Users write these labels in the `known` entries with which they accept a failure, as in `lost-write when kill`, so
//! their wording must not change. Commas separate the labels in such an entry, and are therefore removed from the names
//! inside a label.

use std::collections::{BTreeMap, BTreeSet};

use harness::{
    Outcome, Plan,
    plan::{FactValue, Nanos, On, Step, When},
    system::FaultLabel,
};

use crate::{
    run::used,
    spec::{
        Installed,
        calls::{CALLS_FACT, SUBJECT_FIELD},
        choices,
        steps::{Action, StepKind},
    },
    system::shrink::sweeps,
};

/// A fault counts as aimed at an event if it follows the step that waits for that event within this time.
const AIM_DELAY_MAX: Nanos = Nanos::millis(100);

/// Returns a label for each thing that may have caused a run's failure. In order, these are the kinds of faults and
/// admin commands that took effect, the events that steps waited for, the function in which a program crashed, and the
/// values that the plan picked where the system file offers a choice of several.
pub fn possible_causes(plan: &Plan<Installed>, result: &Outcome) -> Vec<String> {
    labels(plan, result, |_, _| BTreeMap::new())
}

/// Returns the cause for the `known` entry of a shrunk plan. It is like [`possible_causes`], but names each guilty
/// fault together with its file or function, in a part that a control run must confirm.
pub fn suggested_cause(plan: &Plan<Installed>, result: &Outcome) -> Vec<String> {
    labels(plan, result, |plan, notes| {
        let mut faults = fault_labels(plan, notes);
        // Next to an aimed fault, the others usually only prepare or reveal the damage, as other steps could.
        if faults.values().any(|fault| fault.event.is_some()) {
            faults.retain(|_, fault| fault.event.is_some());
        }
        faults
    })
}

/// Describes each fault that took effect, by its position in the plan.
pub fn fault_labels(plan: &Plan<Installed>, notes: &used::RunNotes) -> BTreeMap<usize, FaultLabel> {
    let mut faults = BTreeMap::new();
    for &position in &notes.effective {
        let Some(step) = plan.steps.get(position) else { continue };
        let kind = step.action.step_kind();
        if kind.is_passive() || matches!(kind, StepKind::Admin | StepKind::Upgrade) {
            continue;
        }
        let node = notes.targets.get(&position).and_then(|node| plan.setup.nodes.get(*node));
        let target = node.map(|node| node.kind.clone());
        faults.insert(position, FaultLabel { kind: kind.as_str(), target, event: aimed_event(plan, step) });
    }
    faults
}

/// Describes the event at which a step is aimed. The step waits for it, or directly follows a step that does: a `mark`,
/// or the same fault on another machine.
fn aimed_event(plan: &Plan<Installed>, step: &Step<Action>) -> Option<String> {
    let numbered = |number: u64| plan.steps.get((number as usize).checked_sub(1)?);
    let marked_event = |step: &Step<Action>| match (&step.action, &step.when) {
        (Action::Mark {}, When::On(on)) => describe_event(on),
        _ => None,
    };
    match &step.when {
        When::On(on) => describe_event(on).or_else(|| marked_event(numbered(on.after?)?)),
        When::After { step: number, wait } if *wait <= AIM_DELAY_MAX => {
            let earlier = numbered(*number)?;
            let is_same_fault = *wait == Nanos::ZERO && earlier.action.step_kind() == step.action.step_kind();
            if is_same_fault { aimed_event(plan, earlier) } else { marked_event(earlier) }
        }
        _ => None,
    }
}

/// Returns a condition's event and its texts, as in `calls write meta.inf`, or `None` if it has no texts.
fn describe_event(on: &On) -> Option<String> {
    let mut words = vec![on.fact.as_str()];
    for value in on.fields.values() {
        // A text without letters is a size or a port.
        if let FactValue::Text(text) = value
            && text.contains(char::is_alphabetic)
        {
            words.push(text.trim());
        }
    }
    (words.len() > 1).then(|| words.join(" ").replace(',', "").trim().to_owned())
}

/// Returns the labels of [`possible_causes`], except that each fault that `blame` selects gets one `caused by` label.
fn labels(
    plan: &Plan<Installed>,
    result: &Outcome,
    blame: impl Fn(&Plan<Installed>, &used::RunNotes) -> BTreeMap<usize, FaultLabel>,
) -> Vec<String> {
    // If a `sweep` step found the failure, the result comes from rerunning the plan with a single power loss instead.
    let without_sweep = sweeps::with_single_power_loss(plan, result);
    let plan = without_sweep.as_ref().unwrap_or(plan);
    let notes = used::RunNotes::from_result(result);
    let nodes = &plan.setup.nodes;
    let has_several_kinds = nodes.iter().any(|node| node.kind != nodes[0].kind);

    let blamed = blame(plan, &notes);
    let is_blamed_event = |on: &On| blamed.values().any(|fault| fault.event == describe_event(on));

    let mut step_labels = BTreeSet::new();
    let mut event_labels = BTreeSet::new();
    for position in &notes.effective {
        let Some(step) = plan.steps.get(*position) else { continue };
        let target = notes.targets.get(position).and_then(|node| nodes.get(*node));
        let target_kind = if has_several_kinds { target.map(|node| node.kind.as_str()) } else { None };
        step_labels.extend(match blamed.get(position) {
            Some(fault) => Some(FaultLabel { target: target_kind.map(str::to_owned), ..fault.clone() }.to_part()),
            None => step_label(step, target_kind),
        });
        if matches!(&step.when, When::On(on) if is_blamed_event(on)) {
            continue;
        }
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
